//! Server side of TLS with rustls, without I/O: bytes in, bytes out.
//!
//! Uses the unbuffered API of rustls, so that an idle session has no buffers. The input buffer of the other API grows to 32 KiB for a full
//! record, and fragments the heap when it shrinks.

use std::mem;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::{Ticketer, default_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{AlertDescription, Error, InvalidMessage, PeerIncompatible, ServerConfig};

/// Maximum size of the plaintext of one TLS record, in bytes (RFC 8446 § 5.1).
const RECORD_BYTES: usize = 1 << 14;
/// Space for the header and the tag of a record, and for a key update before it, in bytes.
const RECORD_OVERHEAD: usize = 64;
/// Maximum size of the records of an incomplete handshake message, in bytes. rustls limits only the message itself, to 64 KiB.
const MAX_INCOMPLETE_BYTES: usize = (1 << 16) + RECORD_BYTES;
/// First bytes by which OpenSSL recognizes plain HTTP at a TLS port.
const HTTP_METHODS: [&[u8]; 4] = [b"GET ", b"POST ", b"HEAD ", b"PUT "];

/// Certificate chain, private key and ticket keys that all sessions of a gateway share.
pub(crate) struct Config(Arc<ServerConfig>);

impl Config {
    /// Read the certificates in `chain` and the first private key in `key`, both PEM. Return the reason if rustls cannot use them.
    pub(crate) fn new(chain: &[u8], key: &[u8]) -> Result<Self, Box<dyn std::error::Error>> {
        let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?;
        let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key)?)?;
        config.ticketer = Ticketer::new()?;
        Ok(Self(Arc::new(config)))
    }
}

/// TLS state of one connection.
pub(crate) struct Session {
    connection: UnbufferedServerConnection,
    /// Received bytes that rustls has not consumed: an incomplete record, or the records of an incomplete handshake message.
    incoming: Vec<u8>,
    /// Handshake messages and alerts that wait for `take_output`.
    outgoing: Vec<u8>,
    has_received: bool,
    has_peer_closed: bool,
    /// Whether a fatal error has occurred, after which rustls must not be called again.
    has_failed: bool,
}

impl Session {
    pub(crate) fn new(config: &Config) -> Result<Self, Box<dyn std::error::Error>> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(Arc::clone(&config.0))?,
            incoming: Vec::new(),
            outgoing: Vec::new(),
            has_received: false,
            has_peer_closed: false,
            has_failed: false,
        })
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Return whether the peer has sent `close_notify`.
    pub(crate) fn has_peer_closed(&self) -> bool {
        self.has_peer_closed
    }

    /// Return whether handshake messages or alerts wait for `take_output`.
    pub(crate) fn has_output(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Process bytes from the socket, and append the plaintext of all complete records to `plaintext`.
    ///
    /// An error is fatal. Its text is the name of OpenSSL for the same failure if there is one, because operators search for these.
    pub(crate) fn decrypt(&mut self, received: &[u8], plaintext: &mut Vec<u8>) -> Result<(), String> {
        if self.has_failed || self.has_peer_closed {
            return Ok(()); // data after close_notify are ignored (RFC 8446 § 6.1)
        }
        let is_first = !mem::replace(&mut self.has_received, true);
        self.incoming.extend_from_slice(received);
        let reason = match self.process(plaintext) {
            Ok(()) if self.incoming.len() <= MAX_INCOMPLETE_BYTES => return Ok(()),
            Ok(()) => "EXCESSIVE_MESSAGE_SIZE".to_owned(),
            Err(Error::InvalidMessage(InvalidMessage::InvalidContentType)) if is_first => {
                // The peer speaks another protocol, and gets no alert.
                let is_http = HTTP_METHODS.iter().any(|method| method.iter().zip(received).all(|(a, b)| a == b));
                if is_http { "HTTP_REQUEST" } else { "WRONG_VERSION_NUMBER" }.to_owned()
            }
            Err(error) => {
                self.take_alerts();
                reason_of(&error)
            }
        };
        self.has_failed = true;
        Err(reason)
    }

    /// Append the records for `plaintext` to `output`. The handshake must be complete, and `take_output` must come first.
    pub(crate) fn encrypt(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        let size = plaintext.len() + plaintext.len().div_ceil(RECORD_BYTES) * RECORD_OVERHEAD;
        self.write(output, size, |traffic, space| traffic.encrypt(plaintext, space));
    }

    /// Append `close_notify` to `output`, unless the handshake is incomplete or has failed.
    pub(crate) fn close(&mut self, output: &mut Vec<u8>) {
        self.take_output(output);
        self.write(output, RECORD_OVERHEAD, |traffic, space| traffic.queue_close_notify(space));
    }

    /// Append the records that wait to be sent to `output`.
    pub(crate) fn take_output(&mut self, output: &mut Vec<u8>) {
        output.extend_from_slice(&mem::take(&mut self.outgoing));
    }

    /// Let rustls consume all complete records of `incoming`.
    fn process(&mut self, plaintext: &mut Vec<u8>) -> Result<(), Error> {
        let mut consumed = 0;
        loop {
            let UnbufferedStatus { discard, state } =
                self.connection.process_tls_records(&mut self.incoming[consumed..]);
            consumed += discard;
            match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        consumed += record.discard;
                        plaintext.extend_from_slice(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(mut data) => {
                    append_encoded(&mut self.outgoing, |space| data.encode(space))
                }
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.has_peer_closed = true,
                _ => break,
            }
        }
        if consumed > 0 {
            self.incoming = self.incoming[consumed..].to_vec();
        }
        Ok(())
    }

    /// Move the alerts that rustls has queued after an error to `outgoing`. rustls returns them before it looks at any input.
    fn take_alerts(&mut self) {
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(mut data)) = self.connection.process_tls_records(&mut []).state
        {
            append_encoded(&mut self.outgoing, |space| data.encode(space));
        }
    }

    /// Append the records that `write` creates to `output`. `size` is an estimate of their size, in bytes.
    fn write(
        &mut self,
        output: &mut Vec<u8>,
        size: usize,
        mut write: impl FnMut(&mut WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) {
        if self.has_failed || size == 0 {
            return;
        }
        // `incoming` has no complete record, but rustls refers to the parts of an incomplete handshake message in it.
        let Ok(ConnectionState::WriteTraffic(mut traffic)) =
            self.connection.process_tls_records(&mut self.incoming).state
        else {
            return;
        };
        let start = output.len();
        output.resize(start + size, 0);
        let mut written = write(&mut traffic, &mut output[start..]);
        if let Err(EncryptError::InsufficientSize(needed)) = written {
            output.resize(start + needed.required_size, 0);
            written = write(&mut traffic, &mut output[start..]);
        }
        output.truncate(start + written.as_ref().map_or(0, |&size| size));
        if written.is_err() {
            // The keys of TLS 1.2 are used up, and rustls has queued close_notify. The stream must not continue after a gap.
            self.take_alerts();
            self.take_output(output);
            self.has_failed = true;
        }
    }
}

/// Append a handshake message or an alert to `output`. `encode` reports the size that it needs if it gets too little space.
fn append_encoded(output: &mut Vec<u8>, mut encode: impl FnMut(&mut [u8]) -> Result<usize, EncodeError>) {
    if let Err(EncodeError::InsufficientSize(needed)) = encode(&mut []) {
        let start = output.len();
        output.resize(start + needed.required_size, 0);
        encode(&mut output[start..]).expect("the space has the required size");
    }
}

/// Return the name that OpenSSL has for an error, or else the text of rustls. Return "" if the peer has only closed the connection.
fn reason_of(error: &Error) -> String {
    let name = match error {
        Error::AlertReceived(alert) => match alert {
            AlertDescription::CloseNotify => "",
            AlertDescription::UnknownCA => "TLSV1_ALERT_UNKNOWN_CA",
            AlertDescription::BadCertificate => "SSLV3_ALERT_BAD_CERTIFICATE",
            AlertDescription::CertificateExpired => "SSLV3_ALERT_CERTIFICATE_EXPIRED",
            AlertDescription::CertificateRevoked => "SSLV3_ALERT_CERTIFICATE_REVOKED",
            AlertDescription::CertificateUnknown => "SSLV3_ALERT_CERTIFICATE_UNKNOWN",
            AlertDescription::UnsupportedCertificate => "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE",
            AlertDescription::HandshakeFailure => "SSLV3_ALERT_HANDSHAKE_FAILURE",
            AlertDescription::DecryptError => "TLSV1_ALERT_DECRYPT_ERROR",
            AlertDescription::ProtocolVersion => "TLSV1_ALERT_PROTOCOL_VERSION",
            _ => return error.to_string(),
        },
        Error::PeerIncompatible(mismatch) => match mismatch {
            // Clients without the extension for signature algorithms are older than TLS 1.2.
            PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled => "UNSUPPORTED_PROTOCOL",
            PeerIncompatible::NoCipherSuitesInCommon => "NO_SHARED_CIPHER",
            PeerIncompatible::NoKxGroupsInCommon => "NO_SUITABLE_KEY_SHARE",
            PeerIncompatible::NoSignatureSchemesInCommon => "NO_SHARED_SIGNATURE_ALGORITHMS",
            _ => return error.to_string(),
        },
        Error::DecryptError => "DECRYPTION_FAILED_OR_BAD_RECORD_MAC",
        _ => return error.to_string(),
    };
    name.to_owned()
}
