//! Duplicate detection for messages. Recent ids are kept in two sets, and the older set is dropped whole, which bounds memory cheaply.

use std::collections::HashSet;

use crate::id::hash128;
use crate::{Error, IdHashBuilder};

/// Id of a message: the first 128 bits of the BLAKE3 hash of its identifying data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MessageId([u8; 16]);

impl MessageId {
    /// Create an id from a hash that the caller has computed.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Return the id as bytes.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Return the id of a message with this identifying data.
    pub fn of(bytes: &[u8]) -> Self {
        Self(hash128(bytes))
    }
}

/// Set of message ids that contains at least the last `capacity` ones, and never more than twice as many.
///
/// New ids go into the young generation. When it is full, it replaces the old one. Call `track` only for messages whose sender has been
/// authenticated, or a stranger could claim an id before the real message arrives.
#[derive(Debug, Clone)]
pub struct MessageCache {
    capacity: usize,
    young: HashSet<MessageId, IdHashBuilder>,
    old: HashSet<MessageId, IdHashBuilder>,
    in_both: usize,
}

impl MessageCache {
    /// Default capacity: a minute of 1,000 messages a second.
    pub const DEFAULT_CAPACITY: usize = 1 << 16;

    /// Maximum capacity. 2^26 ids take 4.6 GB: two tables with 2^27 slots of 17 bytes.
    pub const MAX_CAPACITY: usize = 1 << 26;

    /// Create an empty cache, and allocate all of its memory.
    pub fn new(capacity: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_capacity("message cache", capacity, Self::MAX_CAPACITY)?;
        let generation = || {
            let mut ids = HashSet::with_hasher(hasher);
            ids.try_reserve(capacity).map_err(|_| Error::Memory { what: "message cache" })?;
            Ok(ids)
        };
        Ok(Self { capacity, young: generation()?, old: generation()?, in_both: 0 })
    }

    /// Return the number of most recent ids that the cache is guaranteed to remember.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Return the number of ids in the cache, at most twice the capacity.
    pub fn len(&self) -> usize {
        self.young.len() + self.old.len() - self.in_both
    }

    /// Return whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.young.is_empty() && self.old.is_empty()
    }

    /// Return whether `id` has been seen, without recording it.
    pub fn is_duplicate(&self, id: &MessageId) -> bool {
        self.young.contains(id) || self.old.contains(id)
    }

    /// Mark `id` as seen. Return whether the id is new.
    pub fn track(&mut self, id: MessageId) -> bool {
        if self.young.contains(&id) {
            return false;
        }
        let new = !self.old.contains(&id);
        if self.young.len() == self.capacity {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.in_both = 0;
        } else if !new {
            self.in_both += 1;
        }
        self.young.insert(id);
        new
    }

    /// Remove all ids, but keep the memory.
    pub fn clear(&mut self) {
        self.young.clear();
        self.old.clear();
        self.in_both = 0;
    }
}
