//! Verification of signatures, with a shared cache for simulations.
//!
//! A single node verifies each record once, because its membership table keeps verified records. A thousand simulated nodes in one process
//! would verify each record a thousand times with the same result, so they share a cache. The checks are the same.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use super::contact::VerifiedNodeRecord;
use crate::id::hash128;
use crate::signed_body::SignedBody;
use crate::{Error, NodeRecord};

/// Results of signature checks that simulated nodes share. Unbounded, because the cache lives only as long as the simulation.
#[derive(Debug, Clone, Default)]
pub struct SharedSignatureCache(Arc<Mutex<CachedVerifications>>);

#[derive(Debug, Default)]
struct CachedVerifications {
    contacts: HashMap<[u8; 16], Result<Arc<VerifiedNodeRecord>, Error>>,
    bodies: HashMap<[u8; 16], bool>,
}

/// Signature verification, with the shared cache if there is one.
#[derive(Debug, Clone)]
pub(super) struct SignatureChecker {
    shared: Option<SharedSignatureCache>,
    enabled: bool,
    checked: Cell<u64>,
    invalid: Cell<u64>,
}

impl SignatureChecker {
    pub(super) fn new(shared: Option<SharedSignatureCache>, enabled: bool) -> Self {
        Self { shared, enabled, checked: Cell::new(0), invalid: Cell::new(0) }
    }

    /// Return the number of checks so far.
    pub(super) fn checked_count(&self) -> u64 {
        self.checked.get()
    }

    /// Return the number of invalid signatures so far.
    pub(super) fn invalid_count(&self) -> u64 {
        self.invalid.get()
    }

    /// Parse the body of a node record and verify its signature.
    pub(super) fn verify_node_record(&self, body: &[u8]) -> Result<Arc<VerifiedNodeRecord>, Error> {
        let read = || {
            let record = NodeRecord::decode(body)?;
            if self.enabled && !record.verify() {
                return Err(Error::Signature);
            }
            Ok(Arc::new(VerifiedNodeRecord::of(&record)))
        };
        let contact = match self.shared_cache() {
            Some(mut shared_cache) => shared_cache.contacts.entry(hash128(body)).or_insert_with(read).clone(),
            None => read(),
        };
        self.checked.set(self.checked.get() + 1);
        self.invalid.set(self.invalid.get() + u64::from(matches!(contact, Err(Error::Signature))));
        contact
    }

    /// Return whether the signature of a record is valid, and count invalid ones.
    pub(super) fn verify(&self, body: &SignedBody) -> bool {
        let check = || !self.enabled || SignedBody::verify_all(&[body]);
        let is_valid = match self.shared_cache() {
            Some(mut shared_cache) => *shared_cache.bodies.entry(hash128(body.as_bytes())).or_insert_with(check),
            None => check(),
        };
        self.checked.set(self.checked.get() + 1);
        self.invalid.set(self.invalid.get() + u64::from(!is_valid));
        is_valid
    }

    fn shared_cache(&self) -> Option<std::sync::MutexGuard<'_, CachedVerifications>> {
        // A poisoned lock is harmless, because entries are inserted in one step.
        Some(self.shared.as_ref()?.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner))
    }
}
