//! Membership table: one node's view of the cluster. Merging is a join-semilattice, so the order of gossip does not matter.
//!
//! Members are stored in parallel arrays, and a hash table maps ids to indices. The digest (a root and 256 bucket sums) is updated with
//! every change: equal roots mean equal views.

use std::sync::Arc;

use hashbrown::HashTable;

use crate::digest::TableDigest;
use crate::{Error, IdHashBuilder, NodeId, NodeRecord, RecordSortKey, SignedVitals, Status, Time, VersionedStatus};

/// Default maximum number of members: 2^20.
pub const DEFAULT_MAX_MEMBERS: usize = 1 << 20;

/// Incarnation, status and last heartbeat of one member.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MemberEntry {
    /// Id of the node.
    pub id: NodeId,
    /// Incarnation and status, which are gossiped.
    pub precedence: VersionedStatus,
    /// Time of the member's latest sign of life, by the local clock. Not part of the hash with which nodes compare their tables.
    pub last_heartbeat: Time,
}

/// One node's view of all members.
#[derive(Debug, Clone)]
pub struct MembershipTable {
    hasher: IdHashBuilder,
    max_members: usize,
    is_leaving: bool,
    slots: HashTable<u32>,
    /// Id, status and last heartbeat of each member. Stored apart from the rest, because every merge reads them.
    rows: Vec<MemberEntry>,
    changed_at: Vec<Time>,
    records: Vec<Option<Arc<StoredRecord>>>,
    vitals: Vec<Option<Box<SignedVitals>>>,
    digest: TableDigest,
}

/// Current signed record of a node. Shared, because many views in one process may contain it.
#[derive(Debug)]
pub(crate) struct StoredRecord {
    pub(crate) sort_key: RecordSortKey,
    pub(crate) bytes: Box<[u8]>,
}

/// Record digest used for a member whose signed record is unknown.
const NO_RECORD: [u8; 16] = [0; 16];

impl StoredRecord {
    pub(crate) fn of(record: &NodeRecord) -> Self {
        Self { sort_key: record.sort_key(), bytes: record.as_bytes().into() }
    }
}

/// Row of the local node in the table.
const OWN: usize = 0;

impl MembershipTable {
    /// Upper limit for a table's `max_members`, because row indices have 32 bits.
    pub const MAX_MEMBERS: usize = u32::MAX as usize;

    /// Create a table with its own node only, which is alive at incarnation 0.
    pub fn new(self_id: NodeId, max_members: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_capacity("membership table", max_members, Self::MAX_MEMBERS)?;
        let mut table = Self {
            hasher,
            max_members,
            is_leaving: false,
            slots: HashTable::new(),
            rows: Vec::new(),
            changed_at: Vec::new(),
            records: Vec::new(),
            vitals: Vec::new(),
            digest: TableDigest::new(),
        };
        let alive = VersionedStatus::new(0, Status::Alive)?;
        table.insert(MemberEntry { id: self_id, precedence: alive, last_heartbeat: Time::ZERO }, Time::ZERO);
        Ok(table)
    }

    /// Return the id of the local node, which owns this table.
    pub fn self_id(&self) -> NodeId {
        self.rows[OWN].id
    }

    /// Return the number of known members, including this node.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Return false, because a table always contains its own node.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Return the entry of the member `id`.
    pub fn get(&self, id: &NodeId) -> Option<MemberEntry> {
        self.find(id).map(|row| self.entry(row))
    }

    /// Iterate over all rows: this node first, the others in no particular order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = MemberEntry> + '_ {
        self.rows.iter().copied()
    }

    /// Merge entries received from other nodes. Return the entries whose incarnation or status has advanced, with their new values.
    ///
    /// The operation is commutative, associative and idempotent for a fixed `now`. The last heartbeat becomes max(own, min(theirs, now)).
    /// The local node refutes a failure report about itself with the next incarnation, unless it has left. If the table would become too
    /// large, nothing is merged.
    pub fn merge(&mut self, incoming: &[MemberEntry], now: Time) -> Result<Vec<MemberEntry>, Error> {
        self.check_capacity(incoming)?;
        // Usually nothing is new, and no list is needed. Creating one in advance would cause a store-forwarding stall when it is returned.
        for (at, entry) in incoming.iter().enumerate() {
            if let Some(row) = self.merge_entry(entry, now) {
                return Ok(self.merge_rest(row, &incoming[at + 1..], now));
            }
        }
        Ok(Vec::new())
    }

    /// Merge the remaining entries after [`Self::merge`] has found the first change, in row `first`. Return all changed entries.
    #[inline(never)]
    fn merge_rest(&mut self, first: usize, rest: &[MemberEntry], now: Time) -> Vec<MemberEntry> {
        let mut news = vec![self.entry(first)];
        for entry in rest {
            if let Some(row) = self.merge_entry(entry, now) {
                news.push(self.entry(row));
            }
        }
        news
    }

    /// Set a member's status from local knowledge, by the same rules as [`Self::merge`]. Return whether the status was new.
    ///
    /// `incarnation` defaults to the known one, or 0. `last_heartbeat` defaults to `now` for the status alive, and is otherwise unchanged.
    /// Setting the local node to left makes it leave the cluster, unless `incarnation` is outdated.
    pub fn update(
        &mut self,
        id: NodeId,
        incarnation: Option<u64>,
        status: Status,
        last_heartbeat: Option<Time>,
        now: Time,
    ) -> Result<bool, Error> {
        let known = || self.get(&id).map_or(0, |entry| entry.precedence.incarnation());
        let precedence = VersionedStatus::new(incarnation.unwrap_or_else(known), status)?;
        let default_heartbeat = if status == Status::Alive { now } else { Time::ZERO };
        let statement = MemberEntry { id, precedence, last_heartbeat: last_heartbeat.unwrap_or(default_heartbeat) };
        self.check_capacity_for(&id)?;
        // A statement that is already outdated has no effect.
        self.is_leaving |= id == self.self_id() && status == Status::Left && precedence > self.rows[OWN].precedence;
        Ok(self.merge_entry(&statement, now).is_some())
    }

    /// Forget the members that have been dead, left or banned for `age` seconds. Return their ids.
    ///
    /// `age` must be longer than any message may be delayed and any node be disconnected, because an old statement would make the member
    /// known again. Clusters use a day.
    pub fn expire(&mut self, age: Time, now: Time) -> Vec<NodeId> {
        let mut expired = Vec::new();
        let mut row = self.rows.len();
        while row > OWN + 1 {
            row -= 1; // from the end, so that the row that is moved here has been checked already
            if self.rows[row].precedence.status() >= Status::Dead && now.since(self.changed_at[row]) >= age.seconds() {
                expired.push(self.rows[row].id);
                self.remove(row);
            }
        }
        expired
    }

    /// Remove a member from the table. The local node is never removed.
    pub(crate) fn forget(&mut self, id: &NodeId) {
        if let Some(row) = self.find(id).filter(|&row| row != OWN) {
            self.remove(row);
        }
    }

    /// Return the hash of the whole table. Two tables with the same members, incarnations, statuses and records have the same hash.
    pub fn root(&self) -> u128 {
        self.digest.root()
    }

    /// Return the hash of the whole table, like [`Self::root`], and cache it until the table changes.
    pub fn cached_root(&mut self) -> u128 {
        self.digest.hash_queued();
        self.digest.root()
    }

    /// Return the hashes of 256 buckets of members, by the first byte of the id. Anti-entropy compares them to find differences.
    pub fn buckets(&self) -> [u128; 256] {
        self.digest.buckets()
    }

    /// Return the signed record of a node, if it is known.
    pub fn record(&self, id: &NodeId) -> Option<NodeRecord> {
        let stored = self.stored_record(id)?;
        Some(NodeRecord::decode(&stored.bytes).expect("only records that decode are held"))
    }

    pub(crate) fn stored_record(&self, id: &NodeId) -> Option<&StoredRecord> {
        self.records[self.find(id)?].as_deref()
    }

    /// Return the latest load report of a node, if any. Load reports change all the time, so they are not part of the table's hash.
    pub fn vitals(&self, id: &NodeId) -> Option<&SignedVitals> {
        self.vitals[self.find(id)?].as_deref()
    }

    /// Merge a verified load report of a member. Return whether it is the latest, which also counts as a sign of life now.
    pub(crate) fn merge_vitals(&mut self, id: &NodeId, report: Box<SignedVitals>, now: Time) -> bool {
        let Some(row) = self.find(id) else { return false };
        if self.vitals[row].as_deref().is_some_and(|stored| !report.is_later_than(stored)) {
            return false;
        }
        self.vitals[row] = Some(report);
        self.rows[row].last_heartbeat = self.rows[row].last_heartbeat.max(now);
        true
    }

    /// Store a member's verified node record, unless the table has the same or a newer one. Return whether the record was stored.
    pub(crate) fn store_record(&mut self, id: &NodeId, record: Arc<StoredRecord>) -> bool {
        let Some(row) = self.find(id) else { return false };
        if self.records[row].as_deref().is_some_and(|stored| stored.sort_key >= record.sort_key) {
            return false;
        }
        self.records[row] = Some(record);
        self.update_digest(row);
        true
    }

    pub(crate) fn entry(&self, row: usize) -> MemberEntry {
        self.rows[row]
    }

    pub(crate) fn find(&self, id: &NodeId) -> Option<usize> {
        self.slots
            .find(self.hasher.hash(id.as_bytes()), |&row| self.rows[row as usize].id == *id)
            .map(|&row| row as usize)
    }

    /// Check that merging `incoming` would not exceed the table's member limit. New members are counted exactly only near that limit.
    #[inline]
    pub fn check_capacity(&self, incoming: &[MemberEntry]) -> Result<(), Error> {
        if self.len() + incoming.len() <= self.max_members {
            return Ok(());
        }
        self.check_capacity_exactly(incoming)
    }

    /// Check that merging an entry for `id` would not exceed the table's member limit.
    pub fn check_capacity_for(&self, id: &NodeId) -> Result<(), Error> {
        if self.len() < self.max_members || self.find(id).is_some() { Ok(()) } else { Err(self.full()) }
    }

    /// Check that the table has room for `count` new members.
    pub(crate) fn check_room(&self, count: usize) -> Result<(), Error> {
        if self.len() + count <= self.max_members { Ok(()) } else { Err(self.full()) }
    }

    fn full(&self) -> Error {
        Error::Full { what: "membership table", limit: self.max_members }
    }

    #[cold]
    fn check_capacity_exactly(&self, incoming: &[MemberEntry]) -> Result<(), Error> {
        let mut unknown: Vec<NodeId> = incoming.iter().map(|e| e.id).filter(|id| self.find(id).is_none()).collect();
        unknown.sort_unstable();
        unknown.dedup();
        self.check_room(unknown.len())
    }

    /// Merge one entry. Return the member's row if its incarnation or status has advanced.
    pub(crate) fn merge_entry(&mut self, statement: &MemberEntry, now: Time) -> Option<usize> {
        let heartbeat = statement.last_heartbeat.min(now);
        let Some(row) = self.find(&statement.id) else {
            return Some(self.insert(MemberEntry { last_heartbeat: heartbeat, ..*statement }, now));
        };
        let precedence = self.effective_precedence(row, statement.precedence);
        let stored = &mut self.rows[row];
        stored.last_heartbeat = stored.last_heartbeat.max(heartbeat);
        if precedence <= stored.precedence {
            return None;
        }
        stored.precedence = precedence;
        self.changed_at[row] = self.changed_at[row].max(now);
        self.update_digest(row);
        Some(row)
    }

    /// Return the incarnation and status to store for a report about `row`. A failure report about the local node is refuted instead.
    fn effective_precedence(&self, row: usize, precedence: VersionedStatus) -> VersionedStatus {
        match (row, self.is_leaving) {
            (OWN, false) => precedence.refuted(),
            (OWN, true) => precedence.departed(),
            _ => precedence,
        }
    }

    /// Return whether the table has exactly this encoded incarnation and status for `id`.
    pub(crate) fn has_exactly(&self, id: &NodeId, bits: u64) -> bool {
        self.find(id).is_some_and(|row| self.rows[row].precedence.bits() == bits)
    }

    /// Return whether merging `precedence` would add the member `id`, or advance its incarnation or status.
    pub(crate) fn is_news(&self, id: &NodeId, precedence: VersionedStatus) -> bool {
        self.find(id).is_none_or(|row| self.effective_precedence(row, precedence) > self.rows[row].precedence)
    }

    fn insert(&mut self, entry: MemberEntry, now: Time) -> usize {
        let row = self.rows.len();
        let index = u32::try_from(row).expect("max_members is at most u32::MAX");
        let Self { hasher, slots, rows, .. } = self;
        rows.push(entry);
        slots.insert_unique(hasher.hash(entry.id.as_bytes()), index, |&other| {
            hasher.hash(rows[other as usize].id.as_bytes())
        });
        self.changed_at.push(now);
        self.records.push(None);
        self.vitals.push(None);
        self.digest.push(&entry.id, entry.precedence, &NO_RECORD);
        row
    }

    /// Remove a row. The last one takes its place.
    fn remove(&mut self, row: usize) {
        let last = self.rows.len() - 1;
        let hash = |id: &NodeId| self.hasher.hash(id.as_bytes());
        if let Ok(slot) = self.slots.find_entry(hash(&self.rows[row].id), |&other| other as usize == row) {
            slot.remove();
        }
        if let Some(slot) = self.slots.find_mut(hash(&self.rows[last].id), |&other| other as usize == last) {
            *slot = row as u32; // less than an index that has 32 bits
        }
        self.digest.swap_remove(row, &self.rows[row].id);
        self.rows.swap_remove(row);
        self.changed_at.swap_remove(row);
        self.records.swap_remove(row);
        self.vitals.swap_remove(row);
    }

    fn update_digest(&mut self, row: usize) {
        let record = self.records[row].as_deref().map_or(&NO_RECORD, |stored| stored.sort_key.digest());
        self.digest.change(row, &self.rows[row].id, self.rows[row].precedence, record);
    }
}
