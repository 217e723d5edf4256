//! Session tickets that all workers of a machine accept.

use std::fs::File;
use std::os::unix::fs::FileExt;

use palaver_tls::{TicketCipher, TicketSalt, TicketSecret};
use rustls::server::ProducesTickets;
use zeroize::Zeroizing;

/// Maximum lifetime of a ticket, in seconds: twice `ROTATION_SECONDS` of `cli/ticket_secrets.py`.
const LIFETIME_SECONDS: u32 = 12 * 3600;

/// Ticketer whose secrets are in shared memory, where the supervisor rotates them.
///
/// The secrets are read for each ticket, so even an idle worker keeps no expired one. A read during a rotation may mix two secrets,
/// which only costs a client a full handshake.
#[derive(Debug)]
pub(crate) struct SharedTicketer {
    memory: File,
    cipher: TicketCipher,
}

impl SharedTicketer {
    pub(crate) fn new(memory: File, chain: &[u8]) -> Self {
        Self { memory, cipher: TicketCipher::new(chain) }
    }

    /// Return the current secret and the previous one.
    fn read_secrets(&self) -> Option<Zeroizing<[TicketSecret; 2]>> {
        let mut secrets = Zeroizing::new([TicketSecret::default(); 2]);
        self.memory.read_exact_at(secrets.as_flattened_mut(), 0).ok()?;
        Some(secrets)
    }
}

impl ProducesTickets for SharedTicketer {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        LIFETIME_SECONDS
    }

    fn encrypt(&self, state: &[u8]) -> Option<Vec<u8>> {
        let mut salt = TicketSalt::default();
        getrandom::fill(&mut salt).ok()?;
        self.cipher.seal(&self.read_secrets()?[0], &salt, state)
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        self.read_secrets()?.iter().find_map(|secret| self.cipher.open(secret, ticket))
    }
}
