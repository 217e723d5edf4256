//! One member's copy of the shared map: a last-writer-wins merge, digests, limits, and the queues of the readers of changes.
//!
//! The first byte of a key's hash selects one of 256 buckets. A bucket's digest is the sum of its entries' fingerprints, and the root is the
//! sum of all buckets. A local write enters the digests only when it is published, so writes that wait for their push cause no repair.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Error;
use crate::map_clock::{MapClock, MapTime, WriteTime, timestamp_after};
use crate::map_entry::{KeyHash, MapBatch, MapEntry, hash_key};

pub(crate) const BUCKETS: usize = 256;
/// Number of newest tombstones that each bucket keeps. All buckets together have room for deleting a full map twice.
const BUCKET_TOMBSTONES: usize = 2 * MapReplica::MAX_KEYS / BUCKETS;
/// Number of tombstones in a bucket that may have later timestamps than a new local one. With more, the new one would be evicted too soon.
const MAX_LATER_TOMBSTONES: usize = BUCKET_TOMBSTONES / 8;
/// Sustained rate of local deletions per second, at which a tombstone has a minute to spread before newer ones displace it.
const DELETION_RATE: f64 = 2_000.0;
/// Factor by which merges may exceed the limits of local writes, because several members can fill the map at the same time.
const MERGE_HEADROOM: usize = 4;

/// Bitmap of buckets.
pub(crate) type BucketSet = [u8; BUCKETS / 8];

fn bucket_of(hash: KeyHash) -> usize {
    (hash >> 120) as usize
}

#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) entry: MapEntry,
    /// Share of this key in the digests. For an unpublished write, this is still the share of the previous entry.
    pub(crate) fingerprint: u64,
    pub(crate) written: WriteTime,
    /// Whether this replica has written the entry, so that `written` is exact.
    is_local: bool,
    is_unpublished: bool,
}

#[derive(Debug, Default)]
struct Bucket {
    slots: BTreeMap<KeyHash, Slot>,
    /// Timestamps and keys of the tombstones among the slots.
    tombstones: BTreeSet<(u64, KeyHash)>,
    sum: u64,
}

/// Change of one key for a reader.
#[derive(Debug, Clone)]
pub struct MapChange {
    /// Latest entry of the key that had a value.
    pub entry: MapEntry,
    /// Whether the key has been deleted.
    pub is_deleted: bool,
}

/// Unread changes of one reader, at most one for each key that exists or that the reader believes to exist.
#[derive(Debug, Default)]
struct ChangeQueue {
    changes: BTreeMap<u64, MapChange>,
    /// Position of each key in `changes`, and whether the reader has seen a value of the key.
    positions: BTreeMap<KeyHash, (u64, bool)>,
    count: u64,
}

impl ChangeQueue {
    fn push(&mut self, hash: KeyHash, change: MapChange, has_existed: bool) {
        self.count += 1;
        let (position, is_known) = *self.positions.entry(hash).or_insert((self.count, has_existed));
        if change.is_deleted && !is_known {
            self.positions.remove(&hash);
            self.changes.remove(&position);
        } else {
            self.changes.insert(position, change);
        }
    }
}

/// Outcome of merging entries of another member.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MergeOutcome {
    pub(crate) has_changed: bool,
    /// Whether an entry was refused for lack of room.
    pub(crate) has_overflowed: bool,
}

/// Copy of the shared map. After writes, the caller must pass [`crate::engine::Command::PushMap`] to the engine if [`Self::needs_push`].
#[derive(Debug)]
pub struct MapReplica {
    buckets: Vec<Bucket>,
    root: u64,
    keys: usize,
    bytes: usize,
    clock: MapClock,
    unpublished: Vec<KeyHash>,
    /// Number of local deletions beyond [`DELETION_RATE`].
    recent_deletions: usize,
    readers: BTreeMap<u64, ChangeQueue>,
    next_reader: u64,
    has_notice: bool,
    has_overflowed: bool,
    is_loaded: bool,
    has_lost_source: bool,
    is_closed: bool,
    pub(crate) was_last_copy: bool,
    /// Whether the engine will look for unpublished writes without a command.
    pub(crate) is_push_scheduled: bool,
}

impl MapReplica {
    /// Maximum number of keys for local writes.
    pub const MAX_KEYS: usize = 1 << 16;
    /// Maximum size of all keys and values for local writes, in bytes.
    pub const MAX_BYTES: usize = 16 << 20;

    fn new() -> Self {
        Self {
            buckets: (0..BUCKETS).map(|_| Bucket::default()).collect(),
            root: 0,
            keys: 0,
            bytes: 0,
            clock: MapClock::default(),
            unpublished: Vec::new(),
            recent_deletions: 0,
            readers: BTreeMap::new(),
            next_reader: 0,
            has_notice: false,
            has_overflowed: false,
            is_loaded: false,
            has_lost_source: false,
            is_closed: false,
            was_last_copy: false,
            is_push_scheduled: false,
        }
    }

    /// Return the entry of a key that has a value.
    pub fn get(&self, key: &str) -> Option<MapEntry> {
        self.slot(hash_key(key)).map(|slot| &slot.entry).filter(|entry| !entry.is_tombstone()).cloned()
    }

    fn slot(&self, hash: KeyHash) -> Option<&Slot> {
        self.buckets[bucket_of(hash)].slots.get(&hash)
    }

    /// Return all entries that have a value, in the order of their keys' hashes.
    pub fn entries(&self) -> Vec<MapEntry> {
        let slots = self.buckets.iter().flat_map(|bucket| bucket.slots.values());
        slots.filter(|slot| !slot.entry.is_tombstone()).map(|slot| slot.entry.clone()).collect()
    }

    /// Return the number of keys that have a value.
    pub fn key_count(&self) -> usize {
        self.keys
    }

    /// Set a key, or delete the key if there is no value. The write replaces the entry that this replica has, whatever its timestamp.
    pub fn write(&mut self, key: &str, value: Option<&[u8]>, time: MapTime) -> Result<(), Error> {
        if self.is_closed {
            return Err(Error::Stopped);
        }
        self.clock.set(time);
        let hash = hash_key(key);
        let stored = self.slot(hash);
        let timestamp = self.next_timestamp(hash, stored, value.is_none()).ok_or(Error::LastTimestamp)?;
        let entry = MapEntry::new(timestamp, key, value)?;
        self.check_room(stored, &entry, 1)?;
        if entry.is_tombstone() {
            if self.recent_deletions >= Self::MAX_KEYS {
                return Err(Error::Full { what: "shared map's list of recent deletions", limit: Self::MAX_KEYS });
            }
            self.recent_deletions += 1;
        }
        self.store(hash, entry, self.clock.ago(0), true);
        Ok(())
    }

    /// Return the timestamp for a local write, or None if the write would need one beyond the last.
    fn next_timestamp(&self, hash: KeyHash, stored: Option<&Slot>, is_deletion: bool) -> Option<u64> {
        let lowest =
            stored.map_or(Some(0), |slot| timestamp_after(slot.entry.timestamp(), self.clock.age(slot.written)))?;
        let timestamp = lowest.max(self.clock.next_timestamp());
        let tombstones = &self.buckets[bucket_of(hash)].tombstones;
        if is_deletion && tombstones.range((timestamp, 0)..).nth(MAX_LATER_TOMBSTONES).is_some() {
            return timestamp_after(tombstones.last()?.0, 0);
        }
        Some(timestamp)
    }

    /// Return a local write with a timestamp above that of a rival entry, if the rival's age proves that the local write is the later one.
    fn restamp(&self, slot: &Slot, rival: &MapEntry, age: u64) -> Option<MapEntry> {
        let delay = self.clock.delay_after(slot.written, age).filter(|_| slot.is_local)?;
        Some(slot.entry.with_timestamp(timestamp_after(rival.timestamp(), delay)?))
    }

    /// Merge the entries of another member. Local writes may need a push afterwards.
    pub(crate) fn merge(&mut self, batch: MapBatch, time: MapTime) -> MergeOutcome {
        self.clock.set(time);
        let (root, mut has_overflowed) = (self.root, false);
        for (index, entry) in batch.entries.into_iter().enumerate() {
            let (hash, age) = (entry.key_hash(), batch.ages.get(index).copied());
            let stored = self.slot(hash);
            if stored.is_some_and(|stored| stored.entry >= entry) {
                continue;
            }
            if let (Some(slot), Some(age)) = (stored, age)
                && let Some(own) = self.restamp(slot, &entry, age)
            {
                self.store(hash, own, slot.written, true);
                continue;
            }
            match self.check_room(stored, &entry, MERGE_HEADROOM) {
                Ok(()) => self.store(hash, entry, self.clock.ago(age.unwrap_or(0)), false),
                Err(_) => has_overflowed = true,
            }
        }
        self.has_notice |= has_overflowed && !replace(&mut self.has_overflowed, true);
        MergeOutcome { has_changed: self.root != root, has_overflowed }
    }

    /// Refuse an entry that makes the map grow beyond `factor` times a limit.
    fn check_room(&self, stored: Option<&Slot>, entry: &MapEntry, factor: usize) -> Result<(), Error> {
        let stored = stored.map(|slot| &slot.entry);
        let is_new_key = !entry.is_tombstone() && stored.is_none_or(MapEntry::is_tombstone);
        if is_new_key && self.keys >= factor * Self::MAX_KEYS {
            return Err(Error::Full { what: "shared map's table of keys", limit: Self::MAX_KEYS });
        }
        let growth = entry.size().saturating_sub(stored.map_or(0, MapEntry::size));
        if growth > 0 && self.bytes + growth > factor * Self::MAX_BYTES {
            return Err(Error::Full { what: "shared map's space in bytes", limit: Self::MAX_BYTES });
        }
        Ok(())
    }

    fn store(&mut self, hash: KeyHash, entry: MapEntry, written: WriteTime, is_local: bool) {
        self.clock.observe(entry.timestamp());
        let bucket = &mut self.buckets[bucket_of(hash)];
        let mut previous = None;
        let slot = (bucket.slots.entry(hash))
            .and_modify(|slot| previous = Some(replace(&mut slot.entry, entry.clone())))
            .or_insert_with(|| Slot { entry: entry.clone(), fingerprint: 0, written, is_local, is_unpublished: false });
        (slot.written, slot.is_local) = (written, is_local);
        let mut difference = 0;
        if !is_local {
            difference = slot.refresh_fingerprint();
        } else if !replace(&mut slot.is_unpublished, true) {
            self.unpublished.push(hash);
        }
        if let Some(tombstone) = previous.take_if(|previous| previous.is_tombstone()) {
            bucket.tombstones.remove(&(tombstone.timestamp(), hash));
        }
        if entry.is_tombstone() {
            bucket.tombstones.insert((entry.timestamp(), hash));
            difference = difference.wrapping_sub(bucket.evict_tombstone().map_or(0, |slot| slot.fingerprint));
        }
        self.add_to_digests(hash, difference);
        self.keys = self.keys + usize::from(!entry.is_tombstone()) - usize::from(previous.is_some());
        self.bytes = self.bytes + entry.size() - previous.as_ref().map_or(0, MapEntry::size);
        self.notify_readers(hash, previous, entry);
    }

    fn add_to_digests(&mut self, hash: KeyHash, difference: u64) {
        let bucket = &mut self.buckets[bucket_of(hash)];
        bucket.sum = bucket.sum.wrapping_add(difference);
        self.root = self.root.wrapping_add(difference);
    }

    /// Return whether local writes wait for a push that the engine has not scheduled.
    pub fn needs_push(&self) -> bool {
        !self.is_push_scheduled && !self.unpublished.is_empty()
    }

    /// Add the local writes since the previous call to the digests, and return the latest entry of each written key.
    pub(crate) fn publish(&mut self, time: MapTime) -> MapBatch {
        let mut entries = Vec::with_capacity(self.unpublished.len());
        for hash in take(&mut self.unpublished) {
            let Some(slot) = self.buckets[bucket_of(hash)].slots.get_mut(&hash) else { continue };
            slot.is_unpublished = false;
            entries.push((slot.entry.clone(), slot.written));
            let difference = slot.refresh_fingerprint();
            self.add_to_digests(hash, difference);
        }
        self.batch(entries, time)
    }

    /// Prepare entries for a message. Ages are included only if a timestamp is from the future.
    pub(crate) fn batch(&mut self, entries: Vec<(MapEntry, WriteTime)>, time: MapTime) -> MapBatch {
        self.clock.set(time);
        let ages = entries.iter().map(|(_, written)| self.clock.age(*written));
        let needs_ages =
            entries.iter().zip(ages.clone()).any(|((entry, _), age)| self.clock.is_from_future(entry.timestamp(), age));
        let ages = if needs_ages { ages.collect() } else { Vec::new() };
        MapBatch { entries: entries.into_iter().map(|(entry, _)| entry).collect(), ages }
    }

    /// Allow further local deletions, because `seconds` have passed.
    pub(crate) fn age_deletions(&mut self, seconds: f64) {
        self.recent_deletions = self.recent_deletions.saturating_sub((seconds * DELETION_RATE) as usize);
    }

    /// Return the hash of all published entries and tombstones.
    pub fn root(&self) -> u64 {
        self.root
    }

    pub(crate) fn sums(&self) -> Vec<u64> {
        self.buckets.iter().map(|bucket| bucket.sum).collect()
    }

    /// Return the buckets in which a replica with these sums may have entries that this one lacks.
    pub(crate) fn differing_buckets(&self, sums: &[u64]) -> BucketSet {
        let mut differing = BucketSet::default();
        for (index, (bucket, &sum)) in self.buckets.iter().zip(sums).enumerate() {
            differing[index / 8] |= u8::from(sum != 0 && sum != bucket.sum) << (index % 8);
        }
        differing
    }

    /// Iterate in ascending order over the key hashes of some buckets within a non-empty range, with their slots.
    pub(crate) fn scan(
        &self,
        buckets: BucketSet,
        range: RangeInclusive<KeyHash>,
    ) -> impl Iterator<Item = (KeyHash, &Slot)> {
        (bucket_of(*range.start())..=bucket_of(*range.end()))
            .filter(move |index| buckets[index / 8] & 1 << (index % 8) != 0)
            .flat_map(move |index| self.buckets[index].slots.range(range.clone()))
            .map(|(hash, slot)| (*hash, slot))
    }

    /// Register a reader of changes, which begin with all current entries. Return the reader's id.
    pub fn add_reader(&mut self) -> u64 {
        let mut queue = ChangeQueue::default();
        for entry in self.entries() {
            queue.push(entry.key_hash(), MapChange { entry, is_deleted: false }, false);
        }
        self.next_reader += 1;
        self.readers.insert(self.next_reader, queue);
        self.next_reader
    }

    /// Drop a reader with its unread changes.
    pub fn remove_reader(&mut self, reader: u64) {
        self.readers.remove(&reader);
    }

    /// Remove and return the oldest unread change of a reader.
    pub fn next_change(&mut self, reader: u64) -> Option<MapChange> {
        let queue = self.readers.get_mut(&reader)?;
        let (_, change) = queue.changes.pop_first()?;
        queue.positions.remove(&change.entry.key_hash());
        Some(change)
    }

    /// Queue a change for all readers, unless the value is the same as before. `previous` is no tombstone.
    fn notify_readers(&mut self, hash: KeyHash, previous: Option<MapEntry>, entry: MapEntry) {
        let (has_existed, is_deleted) = (previous.is_some(), entry.is_tombstone());
        let entry = match (previous, is_deleted) {
            (None, true) => return,
            (Some(previous), true) => previous,
            (Some(previous), false) if previous.value() == entry.value() => return,
            (_, false) => entry,
        };
        for queue in self.readers.values_mut() {
            self.has_notice |= queue.changes.is_empty();
            queue.push(hash, MapChange { entry: entry.clone(), is_deleted }, has_existed);
        }
    }

    /// Return whether the application must be woken: since the previous call, an idle reader has got a change, or the replica has been
    /// loaded or has overflowed.
    pub fn take_notice(&mut self) -> bool {
        take(&mut self.has_notice)
    }

    /// Return whether the replica has copied the map from another member, or no reachable member has the map.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Return whether the loading has ended because all holders were lost before the copy was complete.
    pub fn has_lost_source(&self) -> bool {
        self.has_lost_source
    }

    /// Return whether the member's departure was incomplete only because no other holder remained.
    pub fn was_last_copy(&self) -> bool {
        self.was_last_copy
    }

    pub(crate) fn finish_loading(&mut self, has_lost_source: bool) {
        self.has_lost_source = has_lost_source;
        (self.is_loaded, self.has_notice) = (true, true);
    }

    /// Return whether an entry of another member has ever been refused for lack of room.
    pub fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Refuse all further local writes.
    pub fn close(&mut self) {
        self.is_closed = true;
    }
}

impl Slot {
    /// Hash the entry, and return the difference to the previous fingerprint.
    fn refresh_fingerprint(&mut self) -> u64 {
        let fingerprint = self.entry.fingerprint();
        fingerprint.wrapping_sub(replace(&mut self.fingerprint, fingerprint))
    }
}

impl Bucket {
    /// Remove the oldest tombstone if there are too many. The choice depends on no local clock, so all replicas keep the same ones.
    fn evict_tombstone(&mut self) -> Option<Slot> {
        if self.tombstones.len() <= BUCKET_TOMBSTONES {
            return None;
        }
        self.slots.remove(&self.tombstones.pop_first()?.1)
    }
}

/// Replica that the application's threads share with the engine, so that reads and writes need no change of threads.
#[derive(Debug, Clone)]
pub struct MapHandle(Arc<Mutex<MapReplica>>);

impl MapHandle {
    /// Lock the replica.
    pub fn lock(&self) -> MutexGuard<'_, MapReplica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner) // no code panics while the lock is held
    }
}

impl PartialEq for MapHandle {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Default for MapHandle {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(MapReplica::new())))
    }
}
