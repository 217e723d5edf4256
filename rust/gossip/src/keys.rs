//! A node's own key pair, and the keys of others that it trusts or has revoked.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ed25519_dalek::{Signer, SigningKey};

use crate::trusted_key::{PrecomputedTableQuota, TrustedKey};
use crate::{Error, NodeId, PublicKey, SignedMessage, verify, verify_batch};

/// Signature to verify, with its data and public key, as received from an untrusted source. Not even the lengths have been checked.
#[derive(Debug, Clone, Copy)]
pub struct UnverifiedSignature<'a> {
    /// Signed data.
    pub data: &'a [u8],
    /// Signature.
    pub signature: &'a [u8],
    /// Public key.
    pub public_key: &'a [u8],
}

/// Ed25519 key pair of a node, with the trusted and revoked keys of others.
#[derive(Clone)]
pub struct KeyManager {
    signing: SigningKey,
    public: PublicKey,
    retired: Vec<PublicKey>,
    trusted: HashMap<[u8; 32], Arc<TrustedKey>>,
    tables: PrecomputedTableQuota,
    revoked: HashSet<[u8; 32]>,
}

impl std::fmt::Debug for KeyManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "KeyManager({})", self.node_id()) // never the private key
    }
}

impl KeyManager {
    /// Maximum number of this node's rotated-out keys whose signatures remain valid.
    pub const MAX_RETIRED: usize = 4;
    /// Maximum number of trusted keys, and of revoked ones.
    pub const MAX_KEYS: usize = 1 << 16;

    /// Create a manager from a 32-byte seed (RFC 8032 §5.1.5). The caller must generate the seed at random.
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        let signing = SigningKey::from_bytes(seed);
        let public = PublicKey::from_bytes(signing.verifying_key().as_bytes())
            .expect("a public key made from a clamped scalar is a canonical point of large order");
        Self {
            signing,
            public,
            retired: Vec::new(),
            trusted: HashMap::new(),
            tables: PrecomputedTableQuota::default(),
            revoked: HashSet::new(),
        }
    }

    /// Return the Ed25519 private key (its 32-byte seed), which must be kept secret: it is the node's identity.
    pub fn private_key(&self) -> &[u8; 32] {
        self.signing.as_bytes()
    }

    /// Return the public key.
    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    /// Return the id of the node with this key.
    pub fn node_id(&self) -> NodeId {
        NodeId::of_public_key(self.public.as_bytes())
    }

    /// Sign `data`. Signatures are deterministic.
    pub fn sign(&self, data: &[u8]) -> [u8; 64] {
        self.signing.sign(data).to_bytes()
    }

    /// Replace the key pair, which changes the node id. Signatures of the old key stay valid until it is revoked or [`Self::MAX_RETIRED`]
    /// newer keys have followed, so that others have time to learn the new one.
    pub fn rotate(&mut self, seed: &[u8; 32]) {
        let Self { signing, public, .. } = Self::from_seed(seed);
        self.signing = signing;
        self.retired.insert(0, std::mem::replace(&mut self.public, public));
        self.retired.truncate(Self::MAX_RETIRED);
    }

    /// Return whether `signature` is valid for the node's current key, or for an earlier key kept by [`Self::rotate`].
    #[must_use]
    pub fn verify_own(&self, data: &[u8], signature: &[u8]) -> bool {
        let Ok(signature) = signature.try_into() else { return false };
        std::iter::once(&self.public)
            .chain(&self.retired)
            .filter(|key| !self.revoked.contains(key.as_bytes()))
            .any(|public_key| verify(&SignedMessage { data, signature, public_key }))
    }

    /// Return whether `signature` is valid for any trusted key. The time grows with the number of these keys.
    #[must_use]
    pub fn verify_trusted(&self, data: &[u8], signature: &[u8]) -> bool {
        signature.try_into().is_ok_and(|signature| self.trusted.values().any(|key| key.verify(data, signature)))
    }

    /// Return whether any key has been trusted, and not revoked.
    pub fn has_trusted_keys(&self) -> bool {
        !self.trusted.is_empty()
    }

    /// Return whether a signature is valid. Faster than [`Self::verify_many`] for a trusted key that signs often.
    #[must_use]
    pub fn verify_one(&self, claim: &UnverifiedSignature<'_>) -> bool {
        let (Ok(bytes), Ok(signature)) = (claim.public_key.try_into(), claim.signature.try_into()) else {
            return false;
        };
        match self.trusted.get::<[u8; 32]>(bytes) {
            Some(trusted) => trusted.verify(claim.data, signature), // a revoked key is never trusted
            None => self.parse_unrevoked(bytes).is_some_and(|public_key| {
                verify(&SignedMessage { data: claim.data, signature, public_key: &public_key })
            }),
        }
    }

    /// Return for each signature whether it is valid. Malformed ones and those of revoked keys are not.
    #[must_use]
    pub fn verify_many(&self, claims: &[UnverifiedSignature<'_>]) -> Vec<bool> {
        let keys: Vec<_> = claims.iter().map(|claim| self.parse_unrevoked(claim.public_key)).collect();
        let mut valid = vec![false; claims.len()];
        let (indices, items): (Vec<_>, Vec<_>) = claims
            .iter()
            .zip(&keys)
            .enumerate()
            .filter_map(|(index, (claim, key))| {
                let (signature, public_key) = (claim.signature.try_into().ok()?, key.as_ref()?);
                Some((index, SignedMessage { data: claim.data, signature, public_key }))
            })
            .unzip();
        for (index, is_valid) in indices.into_iter().zip(verify_batch(&items)) {
            valid[index] = is_valid;
        }
        valid
    }

    /// Parse a public key for verifying a signature. Return None if the key is malformed or revoked. Trusted keys are already parsed.
    fn parse_unrevoked(&self, bytes: &[u8]) -> Option<PublicKey> {
        let bytes: &[u8; 32] = bytes.try_into().ok()?;
        if self.revoked.contains(bytes) {
            return None;
        }
        let trusted = self.trusted.get(bytes).map(|trusted| trusted.key.clone());
        trusted.or_else(|| PublicKey::from_bytes(bytes).ok())
    }

    /// Trust a key. Return false if it has been revoked, which is permanent.
    pub fn trust(&mut self, bytes: &[u8]) -> Result<bool, Error> {
        let key = *Error::check_length("public key", bytes)?;
        if self.revoked.contains(&key) {
            return Ok(false);
        }
        if !self.trusted.contains_key(&key) {
            if self.trusted.len() >= Self::MAX_KEYS {
                return Err(Error::Full { what: "list of trusted keys", limit: Self::MAX_KEYS });
            }
            let trusted = TrustedKey::new(PublicKey::from_bytes(&key)?, self.tables.clone());
            self.trusted.insert(key, Arc::new(trusted));
        }
        Ok(true)
    }

    /// Revoke a key permanently. All of its signatures become invalid.
    pub fn revoke(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let key = *Error::check_length("public key", bytes)?;
        if self.revoked.len() >= Self::MAX_KEYS && !self.revoked.contains(&key) {
            return Err(Error::Full { what: "list of revoked keys", limit: Self::MAX_KEYS });
        }
        self.trusted.remove(&key);
        self.revoked.insert(key);
        Ok(())
    }

    /// Return whether a key is the node's own or trusted, and not revoked.
    pub fn is_trusted(&self, bytes: &[u8]) -> Result<bool, Error> {
        let key = *Error::check_length("public key", bytes)?;
        let known = self.public.as_bytes() == &key || self.trusted.contains_key(&key);
        Ok(known && !self.revoked.contains(&key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager(n: u8) -> KeyManager {
        KeyManager::from_seed(&[n; 32])
    }

    fn holds(verifier: &KeyManager, signer: &KeyManager) -> bool {
        let signature = signer.sign(b"x");
        let claim =
            UnverifiedSignature { data: b"x", signature: &signature, public_key: signer.public_key().as_bytes() };
        verifier.verify_many(&[claim]) == [true]
    }

    #[test]
    fn signatures_of_a_retired_node_key_stay_valid_for_four_key_rotations() {
        let mut manager = manager(1);
        let (old_id, signature) = (manager.node_id(), manager.sign(b"x"));
        for n in 2..6 {
            manager.rotate(&[n; 32]);
            assert!(manager.verify_own(b"x", &signature));
        }
        assert_ne!(manager.node_id(), old_id);
        manager.rotate(&[6; 32]);
        assert!(!manager.verify_own(b"x", &signature));
    }

    #[test]
    fn a_revoked_key_fails_verification_and_cannot_be_trusted_again() {
        let (mut verifier, signer) = (manager(1), manager(2));
        let key = signer.public_key().as_bytes();
        assert!(holds(&verifier, &signer));
        assert_eq!(verifier.trust(key), Ok(true));
        assert_eq!(verifier.is_trusted(key), Ok(true));
        assert!(holds(&verifier, &signer));
        verifier.revoke(key).unwrap();
        assert!(!holds(&verifier, &signer));
        assert_eq!(verifier.trust(key), Ok(false));
        assert_eq!(verifier.is_trusted(key), Ok(false));
    }

    #[test]
    fn a_signing_key_can_still_be_revoked_after_it_was_rotated_out() {
        let mut manager = manager(1);
        let (old, signature) = (*manager.public_key().as_bytes(), manager.sign(b"x"));
        manager.rotate(&[2; 32]);
        manager.revoke(&old).unwrap();
        assert!(!manager.verify_own(b"x", &signature));
    }

    #[test]
    fn key_manager_with_full_key_lists_rejects_another_key_and_stays_unchanged() {
        use curve25519_dalek::constants::ED25519_BASEPOINT_POINT as BASE;

        let mut manager = manager(1);
        let mut point = BASE;
        let mut next_key = || {
            point += BASE;
            point.compress().to_bytes()
        };
        for _ in 0..KeyManager::MAX_KEYS {
            assert_eq!(manager.trust(&next_key()), Ok(true));
        }
        let one_more = next_key();
        assert!(matches!(manager.trust(&one_more), Err(Error::Full { .. })));
        assert_eq!(manager.is_trusted(&one_more), Ok(false));
        assert_eq!(manager.trust(&(BASE + BASE).compress().to_bytes()), Ok(true)); // already trusted
        for n in 0..KeyManager::MAX_KEYS as u64 {
            let mut key = [0xAA; 32];
            key[..8].copy_from_slice(&n.to_le_bytes());
            manager.revoke(&key).unwrap();
        }
        assert!(matches!(manager.revoke(&one_more), Err(Error::Full { .. })));
        assert_eq!(manager.trusted.len(), KeyManager::MAX_KEYS);
    }

    #[test]
    fn an_invalid_public_key_cannot_be_trusted() {
        assert!(matches!(manager(1).trust(b"short"), Err(Error::Length { .. })));
        assert_eq!(manager(1).trust(&[0; 32]), Err(Error::PublicKey));
    }
}
