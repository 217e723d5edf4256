//! Encryption of session tickets (RFC 8446 § 4.6.1) with secrets that several processes share.
//!
//! A ticket is a random salt, followed by the session's state in AES-256-GCM. HKDF derives a key for each ticket from the secret, the
//! salt and the certificate chain, so the processes need no common counter for nonces.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::digest::{Digest, SHA256, digest};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk};

use crate::traffic_keys::TAG_BYTES;

/// Random secret from which the keys of tickets are derived.
pub type TicketSecret = [u8; 32];
/// Random bytes at the start of a ticket. No two tickets may have the same salt.
pub type TicketSalt = [u8; 24];

/// Cipher for the tickets of one certificate chain. A ticket is invalid with any other chain.
#[derive(Debug)]
pub struct TicketCipher {
    chain_hash: Digest,
}

impl TicketCipher {
    /// Create the cipher for a certificate chain in any encoding that all processes use.
    pub fn new(chain: &[u8]) -> Self {
        Self { chain_hash: digest(&SHA256, chain) }
    }

    /// Return the ticket for the state of a session.
    pub fn seal(&self, secret: &TicketSecret, salt: &TicketSalt, state: &[u8]) -> Option<Vec<u8>> {
        let (key, nonce) = self.derive(secret, salt)?;
        let mut ticket = Vec::with_capacity(salt.len() + state.len() + TAG_BYTES);
        ticket.extend_from_slice(salt);
        ticket.extend_from_slice(state);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut ticket[salt.len()..]).ok()?;
        ticket.extend_from_slice(tag.as_ref());
        Some(ticket)
    }

    /// Return the state in a ticket, or None if the ticket was not sealed with this secret and chain.
    pub fn open(&self, secret: &TicketSecret, ticket: &[u8]) -> Option<Vec<u8>> {
        let (salt, ciphertext) = ticket.split_first_chunk()?;
        let (key, nonce) = self.derive(secret, salt)?;
        let mut state = ciphertext.to_vec();
        let size = key.open_in_place(nonce, Aad::empty(), &mut state).ok()?.len();
        state.truncate(size);
        Some(state)
    }

    fn derive(&self, secret: &TicketSecret, salt: &TicketSalt) -> Option<(LessSafeKey, Nonce)> {
        // Workers of different releases can run together, and rustls does not promise a stable encoding of the state.
        let info = [salt, self.chain_hash.as_ref(), env!("CARGO_PKG_VERSION").as_bytes()];
        let key = Prk::new_less_safe(HKDF_SHA256, secret).expand(&info, &AES_256_GCM).ok()?.into();
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_opens_only_unchanged_and_with_its_secret_and_chain() {
        let (cipher, secret) = (TicketCipher::new(b"chain"), [1; 32]);
        let ticket = cipher.seal(&secret, &[2; 24], b"state").expect("a ticket");
        assert_eq!(TicketCipher::new(b"chain").open(&secret, &ticket), Some(b"state".to_vec()));
        assert_eq!(TicketCipher::new(b"other").open(&secret, &ticket), None);
        assert_eq!(cipher.open(&[3; 32], &ticket), None);
        for index in 0..ticket.len() {
            let mut damaged = ticket.clone();
            damaged[index] ^= 1;
            assert_eq!(cipher.open(&secret, &damaged), None);
            assert_eq!(cipher.open(&secret, &ticket[..index]), None);
        }
    }
}
