//! Server side of TLS with rustls, without I/O: bytes in, bytes out.

use std::io::{self, BufRead, Read, Write};
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::{Ticketer, default_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{AlertDescription, Error, InvalidMessage, PeerIncompatible, ServerConfig, ServerConnection};

/// Maximum size of the plaintext of one TLS record, in bytes (RFC 8446 § 5.1).
const RECORD_BYTES: usize = 1 << 14;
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
    connection: ServerConnection,
    has_received: bool,
    has_peer_closed: bool,
    /// Whether the peer speaks another protocol, and therefore gets no alert.
    is_foreign: bool,
}

impl Session {
    pub(crate) fn new(config: &Config) -> Result<Self, Box<dyn std::error::Error>> {
        let mut connection = ServerConnection::new(Arc::clone(&config.0))?;
        connection.set_buffer_limit(None); // `encrypt` empties the buffer after each record
        Ok(Self { connection, has_received: false, has_peer_closed: false, is_foreign: false })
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
        self.connection.wants_write()
    }

    /// Process bytes from the socket, and append the plaintext of all complete records to `plaintext`.
    ///
    /// An error is fatal. Its text is the name of OpenSSL for the same failure if there is one, because operators search for these.
    pub(crate) fn decrypt(&mut self, received: &[u8], plaintext: &mut Vec<u8>) -> Result<(), String> {
        let is_first = !std::mem::replace(&mut self.has_received, true);
        let mut rest = received;
        while !rest.is_empty() && !self.has_peer_closed {
            self.connection.read_tls(&mut rest).map_err(|error| error.to_string())?;
            match self.connection.process_new_packets() {
                Ok(state) => self.has_peer_closed = state.peer_has_closed(),
                Err(Error::InvalidMessage(InvalidMessage::InvalidContentType)) if is_first => {
                    self.is_foreign = true;
                    let is_http = HTTP_METHODS.iter().any(|method| method.iter().zip(received).all(|(a, b)| a == b));
                    return Err(if is_http { "HTTP_REQUEST" } else { "WRONG_VERSION_NUMBER" }.to_owned());
                }
                Err(error) => return Err(reason_of(&error)),
            }
            let mut reader = self.connection.reader();
            while let Ok(record @ [_, ..]) = reader.fill_buf() {
                let size = record.len();
                plaintext.extend_from_slice(record);
                reader.consume(size);
            }
        }
        // rustls shrinks its input buffer only at the start of a read. An idle session would keep the size of its last record.
        let _ = self.connection.read_tls(&mut NoData);
        Ok(())
    }

    /// Append the records for `plaintext` to `output`, after those that already wait.
    pub(crate) fn encrypt(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        for record in plaintext.chunks(RECORD_BYTES) {
            if self.connection.writer().write_all(record).is_err() {
                return self.close(output); // the stream must not continue after a gap
            }
            self.take_output(output);
        }
    }

    /// Append `close_notify` to `output`, unless it or a fatal alert was sent before.
    pub(crate) fn close(&mut self, output: &mut Vec<u8>) {
        self.connection.send_close_notify();
        self.take_output(output);
    }

    /// Append the records that wait to be sent to `output`.
    pub(crate) fn take_output(&mut self, output: &mut Vec<u8>) {
        while self.connection.wants_write() && !self.is_foreign {
            self.connection.write_tls(output).expect("writing to a Vec cannot fail");
        }
    }
}

/// Reader that never has data, and never ends.
struct NoData;

impl Read for NoData {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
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
