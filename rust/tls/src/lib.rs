//! Record layer of established TLS 1.3 connections (RFC 8446 § 5) and encryption of session tickets, without I/O.
//!
//! rustls does the handshake, but cannot continue a connection in another process. After the handshake, the state of a connection is
//! only a secret and a sequence number for each direction, so this layer can export it. All cryptography is that of AWS-LC.

#[cfg(test)]
#[path = "../../lab/fuzz/checks/tls.rs"]
mod fuzz_checks;
mod record_layer;
mod ticket_cipher;
mod traffic_keys;

pub use record_layer::{RecordError, RecordLayer};
pub use ticket_cipher::{TicketCipher, TicketSalt, TicketSecret};
