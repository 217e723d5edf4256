//! One member's copy of the shared map: a last-writer-wins merge, an index of the keys, digests and limits.
//!
//! The first byte of a key's hash selects one of 256 buckets. A bucket's digest is the sum of its entries' fingerprints, and the root is the
//! sum of all buckets. A local write enters the digests only when it is published, so writes that wait for their push cause no repair.
//! There is one set of digests for each [`MapFormat`].

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Error;
use crate::map_bucket::{BUCKET_TOMBSTONES, Bucket, Digest, Slot};
use crate::map_clock::{MapClock, MapTime, WriteTime, timestamp_after};
use crate::map_entry::{KeyHash, Lease, MapBatch, MapEntry, MapFormat, Writer, hash_key};
use crate::map_leases::{Leases, Lifetime};
use crate::map_readers::{ChangeQueue, MapChange};

pub(crate) const BUCKETS: usize = 256;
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
    root: Digest,
    /// Keys that have a value. Overwriting a value does not touch this index.
    keys: BTreeMap<Box<str>, KeyHash>,
    leases: Leases,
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
            root: Digest::default(),
            keys: BTreeMap::new(),
            leases: Leases::default(),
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
        self.slot(hash_key(key)).map(|slot| &slot.entry).filter(|entry| entry.has_value()).cloned()
    }

    fn slot(&self, hash: KeyHash) -> Option<&Slot> {
        self.buckets[bucket_of(hash)].slots.get(&hash)
    }

    /// Return the entries that have a value, and whose keys begin with `prefix`. Equal replicas return the same order.
    pub fn entries(&self, prefix: &str) -> Vec<MapEntry> {
        self.select(prefix).into_iter().map(|(_, entry)| entry.clone()).collect()
    }

    fn select(&self, prefix: &str) -> Vec<(KeyHash, &MapEntry)> {
        if prefix.is_empty() {
            let slots = self.buckets.iter().flat_map(|bucket| &bucket.slots);
            return slots.map(|(hash, slot)| (*hash, &slot.entry)).filter(|(_, entry)| entry.has_value()).collect();
        }
        self.key_range(prefix).filter_map(|(_, hash)| Some((*hash, &self.slot(*hash)?.entry))).collect()
    }

    /// Iterate over the keys that have a value, and begin with `prefix`.
    pub fn keys(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.key_range(prefix).map(|(key, _)| &**key)
    }

    fn key_range(&self, prefix: &str) -> impl Iterator<Item = (&Box<str>, &KeyHash)> + use<'_> {
        // The first string beyond the prefix has the next character in the last place that has one.
        let end = prefix
            .char_indices()
            .rev()
            .find_map(|(at, character)| (character..=char::MAX).nth(1).map(|next| format!("{}{next}", &prefix[..at])));
        self.keys.range::<str, _>((Bound::Included(prefix), end.as_deref().map_or(Bound::Unbounded, Bound::Excluded)))
    }

    /// Return the number of keys that have a value.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Return whether any entry can outlive its writer.
    pub(crate) fn has_lasting_entries(&self) -> bool {
        self.keys.len() > self.leases.ephemeral_count()
    }

    /// Set a key, or delete the key if there is no value. The write replaces the entry that this replica has, whatever its timestamp.
    pub fn write(&mut self, key: &str, value: Option<&[u8]>, lifetime: Lifetime, time: MapTime) -> Result<(), Error> {
        if self.is_closed {
            return Err(Error::Stopped);
        }
        let lease = self.leases.grant(lifetime)?.filter(|_| value.is_some());
        self.expire(time);
        let hash = hash_key(key);
        let stored = self.slot(hash);
        let is_deletion = value.is_none() || lease.is_some(); // a leased write deletes the permanent value
        let timestamp = self.next_timestamp(hash, stored, is_deletion).ok_or(Error::LastTimestamp)?;
        let entry = MapEntry::new(timestamp, key, value)?;
        let entry = lease.map(|lease| entry.with_lease(lease)).unwrap_or(entry);
        self.check_room(stored, &entry, 1)?;
        let is_renewal = lease.is_some() && stored.is_some_and(|slot| !slot.entry.is_permanent());
        if is_deletion && !is_renewal {
            if self.recent_deletions >= Self::MAX_KEYS {
                let what = "shared map's list of recent deletions and new keys that end";
                return Err(Error::Full { what, limit: Self::MAX_KEYS });
            }
            self.recent_deletions += 1;
        }
        self.store(hash, entry, self.clock.ago(0), true);
        Ok(())
    }

    /// Return whether any entry has a time to live.
    pub fn has_deadlines(&self) -> bool {
        self.leases.next_deadline().is_some()
    }

    /// Advance the clock, and end the entries that are older than their time to live. Return the seconds until the next one expires.
    pub fn expire(&mut self, time: MapTime) -> Option<f64> {
        self.clock.set(time);
        loop {
            let (deadline, hash) = self.leases.next_deadline()?;
            if let Some(remaining) = deadline.checked_sub(self.clock.millis()) {
                return Some((remaining as f64 + 1.0) / 1e3);
            }
            self.convert(hash, MapEntry::to_expired);
        }
    }

    /// Name this member as the writer of its ephemeral entries. The name may change only while no other member has any of them.
    pub(crate) fn set_own_writer(&mut self, writer: Writer) {
        let Some(previous) = self.leases.own.replace(writer) else { return };
        for hash in self.leases.keys_of(previous) {
            self.convert(hash, |entry| entry.with_lease(Lease { writer: Some(writer), ..entry.lease() }));
        }
    }

    /// Accept the ephemeral entries of another member from now on.
    pub(crate) fn add_writer(&mut self, writer: Writer) {
        self.leases.present.insert(writer);
    }

    /// End the ephemeral entries of another member, and refuse them until [`Self::add_writer`].
    pub(crate) fn remove_writer(&mut self, writer: Writer) {
        self.leases.present.remove(&writer);
        for hash in self.leases.keys_of(writer) {
            self.convert(hash, MapEntry::to_tombstone);
        }
    }

    /// Replace a leased entry by another form of the same write.
    fn convert(&mut self, hash: KeyHash, form: impl FnOnce(&MapEntry) -> MapEntry) {
        let slot = self.slot(hash).expect("each lease belongs to a slot");
        self.store(hash, form(&slot.entry), slot.written, slot.is_local);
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
        self.expire(time);
        let (root, mut has_overflowed) = (self.root, false);
        for (index, entry) in batch.entries.into_iter().enumerate() {
            let (hash, age) = (entry.key_hash(), batch.ages.get(index).copied());
            let (stored, entry) = (self.slot(hash), self.leases.admit(entry, age.unwrap_or(0)));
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
        let is_new_key = entry.has_value() && !stored.is_some_and(MapEntry::has_value);
        if is_new_key && self.keys.len() >= factor * Self::MAX_KEYS {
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
            .and_modify(|slot| {
                self.leases.remove(hash, slot.entry.lease(), slot.written);
                previous = Some(replace(&mut slot.entry, entry.clone()));
                (slot.written, slot.is_local, slot.is_evicted) = (written, is_local, false);
            })
            .or_insert_with(|| Slot::new(entry.clone(), written, is_local));
        self.leases.insert(hash, entry.lease(), written);
        let mut difference = Digest::default();
        if !is_local {
            difference = slot.refresh_fingerprint();
        } else if !replace(&mut slot.is_unpublished, true) {
            self.unpublished.push(hash);
        }
        difference += bucket.update_tombstones(hash, previous.as_ref(), &entry);
        self.add_to_digests(hash, difference);
        self.bytes = self.bytes + entry.size() - previous.as_ref().map_or(0, MapEntry::size);
        self.record_change(hash, previous.filter(MapEntry::has_value), entry);
    }

    fn add_to_digests(&mut self, hash: KeyHash, difference: Digest) {
        self.buckets[bucket_of(hash)].sum += difference;
        self.root += difference;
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

    /// Prepare entries for a message. Ages are included only if a timestamp is from the future, or an entry has a time to live.
    pub(crate) fn batch(&mut self, entries: Vec<(MapEntry, WriteTime)>, time: MapTime) -> MapBatch {
        self.clock.set(time);
        let ages = entries.iter().map(|(_, written)| self.clock.age(*written));
        let needs_ages = entries
            .iter()
            .zip(ages.clone())
            .any(|((entry, _), age)| self.clock.is_from_future(entry.timestamp(), age) || entry.lease().ttl.is_some());
        let ages = if needs_ages { ages.collect() } else { Vec::new() };
        MapBatch { entries: entries.into_iter().map(|(entry, _)| entry).collect(), ages }
    }

    /// Allow further local deletions, because `seconds` have passed.
    pub(crate) fn age_deletions(&mut self, seconds: f64) {
        self.recent_deletions = self.recent_deletions.saturating_sub((seconds * DELETION_RATE) as usize);
    }

    /// Return the hash of all published entries and tombstones.
    pub fn root(&self) -> u64 {
        self.root[MapFormat::Leases]
    }

    pub(crate) fn root_in(&self, format: MapFormat) -> u64 {
        self.root[format]
    }

    /// Return whether a root proves that this replica has everything that the root's replica has.
    pub(crate) fn covers(&self, root: u64) -> bool {
        root == self.root[MapFormat::Leases] || root == self.root[MapFormat::Plain]
    }

    pub(crate) fn sums(&self, format: MapFormat) -> Vec<u64> {
        self.buckets.iter().map(|bucket| bucket.sum[format]).collect()
    }

    /// Return the buckets in which a replica with these sums may have entries that this one lacks.
    pub(crate) fn differing_buckets(&self, sums: &[u64], format: MapFormat) -> BucketSet {
        let mut differing = BucketSet::default();
        for (index, (bucket, &sum)) in self.buckets.iter().zip(sums).enumerate() {
            differing[index / 8] |= u8::from(sum != 0 && sum != bucket.sum[format]) << (index % 8);
        }
        differing
    }

    /// Iterate in ascending order over the key hashes of some buckets within a non-empty range, with their slots.
    pub(crate) fn scan(
        &self,
        buckets: BucketSet,
        range: RangeInclusive<KeyHash>,
        format: MapFormat,
    ) -> impl Iterator<Item = (KeyHash, &Slot)> {
        (bucket_of(*range.start())..=bucket_of(*range.end()))
            .filter(move |index| buckets[index / 8] & 1 << (index % 8) != 0)
            .flat_map(move |index| self.buckets[index].slots.range(range.clone()))
            .filter(move |(_, slot)| format == MapFormat::Leases || !slot.is_evicted)
            .map(|(hash, slot)| (*hash, slot))
    }

    /// Register a reader of the changes of the keys with a prefix, which begin with the current entries. Return the reader's id.
    pub fn add_reader(&mut self, prefix: &str) -> u64 {
        let queue = ChangeQueue::new(prefix, self.select(prefix));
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
        self.readers.get_mut(&reader)?.pop()
    }

    /// Update the index of the keys, and queue a change for the readers unless the value is the same as before. `previous` has a value.
    fn record_change(&mut self, hash: KeyHash, previous: Option<MapEntry>, entry: MapEntry) {
        let (has_existed, is_deleted) = (previous.is_some(), !entry.has_value());
        let entry = match (previous, is_deleted) {
            (None, true) => return,
            (None, false) => {
                self.keys.insert(entry.key().into(), hash);
                entry
            }
            (Some(previous), true) => {
                self.keys.remove(previous.key());
                previous
            }
            (Some(previous), false) if previous.value() == entry.value() => return,
            (Some(_), false) => entry,
        };
        let change = MapChange { entry, is_deleted };
        for queue in self.readers.values_mut() {
            self.has_notice |= queue.push(hash, &change, has_existed);
        }
    }

    /// Return whether the application must be woken: since the previous call, an idle reader has got a change, or the replica has been
    /// loaded, has lost its source or has overflowed.
    pub fn take_notice(&mut self) -> bool {
        take(&mut self.has_notice)
    }

    /// Return whether the replica has copied the map from another member, or no reachable member has the map.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Return whether the copy is incomplete, and all holders of the whole map have been absent for long. The loading continues.
    pub fn has_lost_source(&self) -> bool {
        self.has_lost_source
    }

    /// Return whether the member's departure was incomplete only because no other holder remained.
    pub fn was_last_copy(&self) -> bool {
        self.was_last_copy
    }

    pub(crate) fn set_lost_source(&mut self, has_lost_source: bool) {
        self.has_notice |= replace(&mut self.has_lost_source, has_lost_source) != has_lost_source;
    }

    /// End the loading. An application may call this after [`Self::has_lost_source`], to continue with the entries that have arrived.
    pub fn finish_loading(&mut self) {
        (self.is_loaded, self.has_lost_source, self.has_notice) = (true, false, true);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeId, Rng, Time};

    const TIME: MapTime = MapTime { now: Time::ZERO, unix_micros: 0 };

    fn merged(entries: Vec<MapEntry>, writer: Writer) -> MapReplica {
        let mut replica = MapReplica::new();
        replica.add_writer(writer);
        replica.merge(MapBatch { entries, ages: Vec::new() }, TIME);
        replica
    }

    #[test]
    fn digests_agree_in_any_order_and_with_a_holder_without_leases_although_tombstones_are_evicted() {
        let (mut rng, writer) = (Rng::new(1), (NodeId::from_bytes([1; 16]), 1));
        let keys = (0..).map(|number: u32| number.to_string()).filter(|key| bucket_of(hash_key(key)) == 0);
        let mut entries = Vec::new();
        for key in keys.take(BUCKET_TOMBSTONES + 200) {
            let entry = MapEntry::new(rng.bits() % 1_000, &key, Some(b"value")).unwrap();
            let leased = entry.with_lease(Lease { ttl: None, writer: Some(writer) });
            entries.push([entry.to_tombstone(), entry.to_expired(), leased][rng.bits() as usize % 3].clone());
        }
        let (leased, ended): (Vec<_>, Vec<_>) = entries.iter().cloned().partition(MapEntry::has_value);
        let permanent = leased.iter().take(50).map(|entry| MapEntry::new(1_000, entry.key(), Some(b"")).unwrap());
        entries.extend(permanent);
        entries.extend(ended); // as a repair would bring the tombstones that have room again
        let mut replica = merged(entries.clone(), writer);
        let reversed = merged(entries.iter().rev().cloned().collect(), writer);
        let plain =
            merged(entries.iter().rev().cloned().map(|entry| entry.to_plain().unwrap_or(entry)).collect(), writer);
        assert_eq!((replica.key_count(), plain.key_count()), (leased.len(), 50));
        assert_eq!((replica.root, replica.root_in(MapFormat::Plain)), (reversed.root, plain.root()));
        replica.remove_writer(writer);
        assert_eq!((replica.key_count(), replica.root_in(MapFormat::Plain)), (50, plain.root()));
        assert_eq!(replica.buckets[0].slots.len(), BUCKET_TOMBSTONES + 50);
        replica.add_writer(writer);
        replica.merge(MapBatch { entries: reversed.entries(""), ages: Vec::new() }, TIME);
        assert_eq!(replica.root, reversed.root);
    }

    #[test]
    fn ephemeral_entries_follow_a_change_of_the_own_epoch() {
        let (mut replica, id) = (MapReplica::new(), NodeId::from_bytes([1; 16]));
        replica.set_own_writer((id, 1));
        replica.write("key", Some(b"value"), Lifetime { ttl: None, is_ephemeral: true }, TIME).unwrap();
        replica.set_own_writer((id, 2));
        assert_eq!(merged(replica.publish(TIME).entries, (id, 2)).get("key").unwrap().value(), b"value");
    }
}
