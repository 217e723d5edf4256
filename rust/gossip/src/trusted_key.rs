//! Faster Ed25519 verification for public keys that are used often: a precomputed table for the key saves a third of the time.
//!
//! A table takes 30 KiB, and computing it costs as much as a hundred verifications. So a key gets one only after a hundred verifications,
//! and the number of tables is limited.

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use crate::signature::PrecomputedKey;
use crate::{PublicKey, SignedMessage, verify};

/// Maximum number of precomputed key tables in one `KeyManager`, 8 MiB in total. Revoking a key releases its table.
const MAX_TABLES: usize = 256;

/// Number of verifications with one key after which its table is precomputed. By then they have cost as much as the table does.
const PRECOMPUTE_AFTER: u32 = 100;

/// Shared count of the precomputed tables that speed up Ed25519 verification, which limits them to [`MAX_TABLES`].
#[derive(Debug, Clone, Default)]
pub(crate) struct PrecomputedTableQuota(Arc<AtomicUsize>);

/// Trusted public key, which gets a precomputed table for faster verification once it is used often.
pub(crate) struct TrustedKey {
    pub(crate) key: PublicKey,
    checks: AtomicU32,
    multiples: OnceLock<PrecomputedKey>,
    tables: PrecomputedTableQuota,
}

impl TrustedKey {
    pub(crate) fn new(key: PublicKey, tables: PrecomputedTableQuota) -> Self {
        Self { key, checks: AtomicU32::new(0), multiples: OnceLock::new(), tables }
    }

    /// Verify a signature. The result is the same as that of [`verify`].
    pub(crate) fn verify(&self, data: &[u8], signature: &[u8; 64]) -> bool {
        let signed = SignedMessage { data, signature, public_key: &self.key };
        if let Some(multiples) = self.multiples.get() {
            return multiples.verify(&signed);
        }
        // Only one thread gets this number, so only one computes the table. After an overflow there is another attempt.
        if self.checks.fetch_add(1, Ordering::Relaxed) == PRECOMPUTE_AFTER && self.tables.try_reserve() {
            let made = self.multiples.set(PrecomputedKey::of(&self.key));
            debug_assert!(made.is_ok(), "only one thread computes the table");
        }
        verify(&signed)
    }
}

impl PrecomputedTableQuota {
    /// Count one more precomputed table. Return false if the limit is reached.
    fn try_reserve(&self) -> bool {
        let more = |count| (count < MAX_TABLES).then_some(count + 1);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }
}

impl Drop for TrustedKey {
    fn drop(&mut self) {
        if self.multiples.get().is_some() {
            self.tables.0.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyManager;

    #[test]
    fn a_frequently_used_public_key_gets_a_precomputed_verification_table_and_frees_it_on_drop() {
        let (signer, tables) = (KeyManager::from_seed(&[1; 32]), PrecomputedTableQuota::default());
        let key = TrustedKey::new(signer.public_key().clone(), tables.clone());
        let signature = signer.sign(b"x");
        for _ in 0..=PRECOMPUTE_AFTER {
            assert_eq!(tables.0.load(Ordering::Relaxed), 0);
            assert!(key.verify(b"x", &signature));
        }
        assert_eq!(tables.0.load(Ordering::Relaxed), 1);
        assert!(key.verify(b"x", &signature) && !key.verify(b"y", &signature));
        drop(key);
        assert_eq!(tables.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn the_number_of_precomputed_signature_verification_tables_is_bounded() {
        let tables = PrecomputedTableQuota::default();
        assert_eq!((0..2 * MAX_TABLES).filter(|_| tables.try_reserve()).count(), MAX_TABLES);
    }
}
