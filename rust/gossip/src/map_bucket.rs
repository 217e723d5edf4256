//! Bucket of a replica of the shared map: its slots, their digests, and the eviction of old tombstones.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::ops::{AddAssign, Index, Sub};

use crate::map_clock::WriteTime;
use crate::map_entry::{KeyHash, MapEntry, MapFormat};
use crate::map_replica::{BUCKETS, MapReplica};

/// Number of newest tombstones that each bucket keeps. All buckets together have room for deleting a full map twice.
pub(crate) const BUCKET_TOMBSTONES: usize = 2 * MapReplica::MAX_KEYS / BUCKETS;

/// Fingerprint of an entry or wrapping sum of fingerprints, in each [`MapFormat`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Digest([u64; 2]);

impl Index<MapFormat> for Digest {
    type Output = u64;

    fn index(&self, format: MapFormat) -> &u64 {
        &self.0[format as usize]
    }
}

impl AddAssign for Digest {
    fn add_assign(&mut self, other: Self) {
        self.0 = [0, 1].map(|index| self.0[index].wrapping_add(other.0[index]));
    }
}

impl Sub for Digest {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self([0, 1].map(|index| self.0[index].wrapping_sub(other.0[index])))
    }
}

#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) entry: MapEntry,
    /// Share of this key in the digests. For an unpublished write, this is still the share of the previous entry.
    pub(crate) fingerprint: Digest,
    pub(crate) written: WriteTime,
    /// Whether this replica has written the entry, so that `written` is exact.
    pub(crate) is_local: bool,
    pub(crate) is_unpublished: bool,
    /// Whether the entry is leased, and its tombstone has been evicted in [`MapFormat::Plain`].
    pub(crate) is_evicted: bool,
}

impl Slot {
    pub(crate) fn new(entry: MapEntry, written: WriteTime, is_local: bool) -> Self {
        Self { entry, fingerprint: Digest::default(), written, is_local, is_unpublished: false, is_evicted: false }
    }

    /// Hash the entry, and return the difference to the previous fingerprint.
    pub(crate) fn refresh_fingerprint(&mut self) -> Digest {
        let full = self.entry.fingerprint();
        let plain = if self.is_evicted { 0 } else { self.entry.to_plain().map_or(full, |plain| plain.fingerprint()) };
        Digest([plain, full]) - replace(&mut self.fingerprint, Digest([plain, full]))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) slots: BTreeMap<KeyHash, Slot>,
    /// Timestamps and keys of the newest entries that are not permanent, and thus tombstones in [`MapFormat::Plain`].
    pub(crate) tombstones: BTreeSet<(u64, KeyHash)>,
    /// Timestamps and keys of the leased entries that are older than all of `tombstones`.
    evicted: BTreeSet<(u64, KeyHash)>,
    pub(crate) sum: Digest,
}

impl Bucket {
    /// Update the tombstones after a key's entry has changed. Return the difference that an eviction makes to the digests.
    pub(crate) fn update_tombstones(&mut self, hash: KeyHash, previous: Option<&MapEntry>, entry: &MapEntry) -> Digest {
        if let Some(previous) = previous.filter(|previous| !previous.is_permanent()) {
            self.tombstones.remove(&(previous.timestamp(), hash));
            self.evicted.remove(&(previous.timestamp(), hash));
        }
        if !entry.is_permanent() {
            self.tombstones.insert((entry.timestamp(), hash));
        }
        self.keep_newest_tombstones().unwrap_or_default()
    }

    /// Evict or restore one tombstone if their number requires that. No local clock has a part in it, so all replicas keep the same ones.
    fn keep_newest_tombstones(&mut self) -> Option<Digest> {
        if self.tombstones.len() == BUCKET_TOMBSTONES {
            return None;
        }
        let is_eviction = self.tombstones.len() > BUCKET_TOMBSTONES;
        let (timestamp, hash) = if is_eviction { self.tombstones.pop_first() } else { self.evicted.pop_last() }?;
        let slot = self.slots.get_mut(&hash)?;
        if !slot.entry.has_value() {
            return Some(Digest::default() - self.slots.remove(&hash)?.fingerprint);
        }
        slot.is_evicted = is_eviction;
        if is_eviction { &mut self.evicted } else { &mut self.tombstones }.insert((timestamp, hash));
        Some(slot.refresh_fingerprint())
    }
}
