//! Server side of TLS with rustls, without I/O: bytes in, bytes out.
//!
//! Uses the unbuffered API of rustls, so that an idle session has no buffers. The input buffer of the other API grows to 32 KiB for a full
//! record, and fragments the heap when it shrinks.
//!
//! A *movable* session of TLS 1.3 leaves rustls at the end of its handshake, and continues in a `RecordLayer`, whose state another
//! process can import.

use std::cell::Cell;
use std::fs::File;
use std::mem;
use std::sync::Arc;

use palaver_tls::{RecordError, RecordLayer};
use rustls::crypto::aws_lc_rs::{Ticketer, default_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{AlertDescription, Error, HandshakeKind, InvalidMessage, KeyLog, PeerIncompatible, ServerConfig};
use zeroize::Zeroizing;

use crate::tls::shared_ticketer::SharedTicketer;

/// Maximum size of the plaintext of one TLS record, in bytes (RFC 8446 § 5.1).
const RECORD_BYTES: usize = 1 << 14;
/// Space for the header and the tag of a record, and for a key update before it, in bytes.
const RECORD_OVERHEAD: usize = 64;
/// Maximum size of the records of an incomplete handshake message, in bytes. rustls limits only the message itself, to 64 KiB.
const MAX_INCOMPLETE_BYTES: usize = (1 << 16) + RECORD_BYTES;
/// First bytes by which OpenSSL recognizes plain HTTP at a TLS port.
const HTTP_METHODS: [&[u8]; 4] = [b"GET ", b"POST ", b"HEAD ", b"PUT "];

/// Traffic secrets of the client and of the server.
type Secrets = [Zeroizing<Vec<u8>>; 2];

thread_local! {
    /// Secrets that rustls has derived in the current call of `process_tls_records`.
    static SECRETS: Cell<Option<Secrets>> = const { Cell::new(None) };
}

/// Key log that puts the traffic secrets of TLS 1.3 into `SECRETS`. rustls reveals them in no other way, and a KeyUpdate needs them.
#[derive(Debug)]
struct SecretCollector;

impl KeyLog for SecretCollector {
    fn log(&self, label: &str, _client_random: &[u8], secret: &[u8]) {
        if let Some(side) =
            ["CLIENT_TRAFFIC_SECRET_0", "SERVER_TRAFFIC_SECRET_0"].iter().position(|&name| name == label)
        {
            let mut secrets = SECRETS.take().unwrap_or_default();
            secrets[side] = secret.to_vec().into();
            SECRETS.set(Some(secrets));
        }
    }
}

/// Certificate chain, private key and ticket keys that all sessions of a gateway share.
pub(crate) struct Config(Arc<ServerConfig>);

impl Config {
    /// Read the certificates in `chain` and the first private key in `key`, both PEM. Return the reason if rustls cannot use them.
    pub(crate) fn new(
        chain: &[u8],
        key: &[u8],
        is_movable: bool,
        ticket_secrets: Option<File>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let certificates = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?;
        let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(certificates, PrivateKeyDer::from_pem_slice(key)?)?;
        config.ticketer = match ticket_secrets {
            Some(memory) => Arc::new(SharedTicketer::new(memory, chain)),
            None => Ticketer::new()?,
        };
        if is_movable {
            (config.key_log, config.enable_secret_extraction) = (Arc::new(SecretCollector), true);
        }
        Ok(Self(Arc::new(config)))
    }
}

/// Implementation of the records of a session.
enum Layer {
    /// With the secrets of a movable session, from their derivation until the end of the handshake.
    Rustls(Box<UnbufferedServerConnection>, Option<Secrets>),
    Movable(RecordLayer),
    /// State after a fatal error, in which nothing is encrypted or decrypted.
    Ended {
        is_handshaking: bool,
    },
}

/// TLS state of one connection.
pub(crate) struct Session {
    layer: Layer,
    /// Received bytes that the layer has not consumed: an incomplete record, or the records of an incomplete handshake message.
    incoming: Vec<u8>,
    /// Handshake messages and alerts that wait for `take_output`.
    outgoing: Vec<u8>,
    has_received: bool,
    has_peer_closed: bool,
    /// Kind of the handshake, from the ClientHello on. An imported session has had its handshake in another process.
    handshake: Option<HandshakeKind>,
}

impl Session {
    pub(crate) fn new(config: &Config) -> Result<Self, Box<dyn std::error::Error>> {
        Ok(Self {
            layer: Layer::Rustls(Box::new(UnbufferedServerConnection::new(Arc::clone(&config.0))?), None),
            incoming: Vec::new(),
            outgoing: Vec::new(),
            has_received: false,
            has_peer_closed: false,
            handshake: None,
        })
    }

    /// Continue a session from the results of `export`.
    pub(crate) fn import(mut state: &[u8], outgoing: &[u8]) -> Option<Self> {
        let layer = RecordLayer::import(&mut state)?;
        Some(Self {
            has_peer_closed: layer.has_peer_closed(),
            layer: Layer::Movable(layer),
            incoming: state.to_vec(),
            outgoing: outgoing.to_vec(),
            has_received: true,
            handshake: None,
        })
    }

    /// Return the state of a movable session and the bytes that wait to be sent, or None. The state has the secrets and an incomplete
    /// record. Afterwards, only this session or only the imported one may be used.
    pub(crate) fn export(&self) -> Option<(Zeroizing<Vec<u8>>, &[u8])> {
        let Layer::Movable(layer) = &self.layer else { return None };
        let mut state = Zeroizing::new(Vec::with_capacity(128 + self.incoming.len()));
        layer.export(&mut state);
        state.extend_from_slice(&self.incoming);
        Some((state, &self.outgoing))
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        match &self.layer {
            Layer::Rustls(connection, _) => connection.is_handshaking(),
            Layer::Movable(_) => false,
            Layer::Ended { is_handshaking } => *is_handshaking,
        }
    }

    /// Return whether the handshake has resumed an earlier session, or None if this process has seen no handshake.
    pub(crate) fn is_resumed(&self) -> Option<bool> {
        self.handshake.map(|kind| kind == HandshakeKind::Resumed)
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
        if matches!(self.layer, Layer::Ended { .. }) || self.has_peer_closed {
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
        self.layer = Layer::Ended { is_handshaking: self.is_handshaking() };
        Err(reason)
    }

    /// Append the waiting records and those for `plaintext` to `output`. The handshake must be complete, unless `plaintext` is empty.
    pub(crate) fn encrypt(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        self.take_output(output);
        if let Layer::Movable(layer) = &mut self.layer {
            return layer.seal(plaintext, output);
        }
        let size = plaintext.len() + plaintext.len().div_ceil(RECORD_BYTES) * RECORD_OVERHEAD;
        self.write(output, size, |traffic, space| traffic.encrypt(plaintext, space));
    }

    /// Append `close_notify` to `output`, unless the handshake is incomplete or has failed.
    pub(crate) fn close(&mut self, output: &mut Vec<u8>) {
        self.take_output(output);
        if let Layer::Movable(layer) = &mut self.layer {
            return layer.close(None, output);
        }
        self.write(output, RECORD_OVERHEAD, |traffic, space| traffic.queue_close_notify(space));
    }

    /// Append the records that wait to be sent to `output`.
    pub(crate) fn take_output(&mut self, output: &mut Vec<u8>) {
        output.extend_from_slice(&mem::take(&mut self.outgoing));
    }

    /// Consume all complete records of `incoming`.
    fn process(&mut self, plaintext: &mut Vec<u8>) -> Result<(), Error> {
        let mut consumed = 0;
        while let Layer::Rustls(connection, secrets) = &mut self.layer {
            self.handshake = connection.handshake_kind();
            // rustls stops to send its tickets right after the client's Finished, so it has not read a KeyUpdate yet.
            if secrets.is_some() && !connection.is_handshaking() && !connection.wants_write() {
                self.leave_rustls()?;
                break;
            }
            let UnbufferedStatus { discard, state } = connection.process_tls_records(&mut self.incoming[consumed..]);
            *secrets = SECRETS.take().or(secrets.take());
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
        if let Layer::Movable(layer) = &mut self.layer {
            consumed += layer.open(&mut self.incoming[consumed..], plaintext).map_err(|error| {
                layer.close(Some(error), &mut self.outgoing);
                rustls_error(error)
            })?;
            self.has_peer_closed = layer.has_peer_closed();
        }
        if consumed > 0 {
            self.incoming = self.incoming[consumed..].to_vec();
        }
        Ok(())
    }

    fn leave_rustls(&mut self) -> Result<(), Error> {
        let ended = Layer::Ended { is_handshaking: true };
        let Layer::Rustls(connection, Some([client, server])) = mem::replace(&mut self.layer, ended) else {
            return Err(Error::HandshakeNotComplete);
        };
        let (keys, connection) = connection.dangerous_into_kernel_connection()?;
        let suite = connection.negotiated_cipher_suite().suite().into();
        let layer = RecordLayer::new(suite, (&client, keys.rx.0), (&server, keys.tx.0));
        self.layer = Layer::Movable(layer.ok_or(PeerIncompatible::NoCipherSuitesInCommon)?);
        Ok(())
    }

    /// Move the alerts that rustls has queued after an error to `outgoing`. rustls returns them before it looks at any input.
    fn take_alerts(&mut self) {
        while let Layer::Rustls(connection, _) = &mut self.layer
            && connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(mut data)) = connection.process_tls_records(&mut []).state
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
        let (Layer::Rustls(connection, _), 1..) = (&mut self.layer, size) else { return };
        // `incoming` has no complete record, but rustls refers to the parts of an incomplete handshake message in it.
        let Ok(ConnectionState::WriteTraffic(mut traffic)) = connection.process_tls_records(&mut self.incoming).state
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
            self.layer = Layer::Ended { is_handshaking: false };
        }
    }
}

fn rustls_error(error: RecordError) -> Error {
    match error {
        RecordError::BadRecordMac => Error::DecryptError,
        RecordError::RecordOverflow => Error::PeerSentOversizedRecord,
        RecordError::UnexpectedMessage => InvalidMessage::UnexpectedMessage("a record after the handshake").into(),
        RecordError::AlertReceived(alert) => Error::AlertReceived(alert.into()),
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
