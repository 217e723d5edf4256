//! Duplicate detection for messages. Recent ids are kept in two sets, and the older set is dropped whole, which bounds memory cheaply.

use hashbrown::HashTable;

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

/// Set of ids in the order of their arrival. A table of indices fits better into the processor's cache than one of ids.
#[derive(Debug, Clone, Default)]
struct Generation {
    ids: Vec<MessageId>,
    indices: HashTable<u32>,
}

impl Generation {
    fn with_capacity(capacity: usize) -> Option<Self> {
        let mut new = Self::default();
        new.ids.try_reserve_exact(capacity).ok()?;
        new.indices.try_reserve(capacity, |_| unreachable!("the table is empty")).ok()?;
        Some(new)
    }

    #[inline(always)]
    fn contains(&self, hash: u64, id: &MessageId) -> bool {
        self.indices.find(hash, |&index| self.ids[index as usize] == *id).is_some()
    }

    fn clear(&mut self) {
        self.ids.clear();
        self.indices.clear();
    }
}

/// Set of message ids that contains at least the last `capacity` ones, and never more than twice as many.
///
/// New ids go into the young generation. When it is full, it replaces the old one. Call `track` only for messages whose sender has been
/// authenticated, or a stranger could claim an id before the real message arrives.
#[derive(Debug, Clone)]
pub struct MessageCache {
    capacity: usize,
    hasher: IdHashBuilder,
    young: Generation,
    old: Generation,
    in_both: usize,
}

impl MessageCache {
    /// Default capacity: a minute of 1,000 messages a second.
    pub const DEFAULT_CAPACITY: usize = 1 << 16;

    /// Maximum capacity. 2^26 ids take 3.5 GB: twice 16 bytes each, and two tables with 2^27 slots of 5 bytes.
    pub const MAX_CAPACITY: usize = 1 << 26;

    /// Create an empty cache, and allocate all of its memory.
    pub fn new(capacity: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_capacity("message cache", capacity, Self::MAX_CAPACITY)?;
        let generation = || Generation::with_capacity(capacity).ok_or(Error::Memory { what: "message cache" });
        Ok(Self { capacity, hasher, young: generation()?, old: generation()?, in_both: 0 })
    }

    /// Return the number of most recent ids that the cache is guaranteed to remember.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Return the number of ids in the cache, at most twice the capacity.
    pub fn len(&self) -> usize {
        self.young.ids.len() + self.old.ids.len() - self.in_both
    }

    /// Return whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.young.ids.is_empty() && self.old.ids.is_empty()
    }

    /// Return whether `id` has been seen, without recording it.
    #[inline]
    pub fn is_duplicate(&self, id: &MessageId) -> bool {
        let hash = self.hasher.hash(&id.0);
        self.young.contains(hash, id) || self.old.contains(hash, id)
    }

    /// Mark `id` as seen. Return whether the id is new.
    #[inline]
    pub fn track(&mut self, id: MessageId) -> bool {
        let hash = self.hasher.hash(&id.0);
        if self.young.contains(hash, &id) {
            return false;
        }
        let new = !self.old.contains(hash, &id);
        if self.young.ids.len() == self.capacity {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.in_both = 0;
        } else if !new {
            self.in_both += 1;
        }
        let Generation { ids, indices } = &mut self.young;
        indices.insert_unique(hash, ids.len() as u32, |&index| self.hasher.hash(&ids[index as usize].0)); // below MAX_CAPACITY
        ids.push(id);
        new
    }

    /// Remove all ids, but keep the memory.
    pub fn clear(&mut self) {
        self.young.clear();
        self.old.clear();
        self.in_both = 0;
    }
}
