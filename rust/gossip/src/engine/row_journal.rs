//! Journal of the members whose rows have changed, with which an application updates its copy of the rows at the cost of the changes.
//!
//! The journal starts with the first call of [`Engine::rows_since`], so a node whose application keeps no copy pays nothing for it.

use std::collections::VecDeque;

use super::Engine;
use super::timers::EngineClock;
use crate::{MemberEntry, NodeId, Status, Time};

/// Number of changes that the journal of a small cluster keeps. A larger one keeps one for each member, because a new copy is cheaper then.
const MIN_CAPACITY: usize = 256;

/// The fields of a [`super::Member`] that a membership table has, too.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Row {
    /// Id of the member.
    pub id: NodeId,
    /// Incarnation of the member.
    pub incarnation: u64,
    /// Status as this node sees it: see [`Engine::status`]. This node's own row is never hidden.
    pub status: Status,
    /// Time of the latest packet from the member, by the caller's clock. Zero stands for never.
    pub last_heartbeat: Time,
}

/// Position in the journal: the first incarnation of the engine, and the number of changes so far.
pub type RowsVersion = (u64, u64);

/// Update for a copy of the rows.
#[derive(Debug, Clone, PartialEq)]
pub struct RowChanges {
    /// Version of the copy after the update.
    pub version: RowsVersion,
    /// New and changed rows, in ascending order of id.
    pub rows: Vec<Row>,
    /// Members to remove from the copy, or None if `rows` replaces the whole copy.
    pub removed: Option<Vec<NodeId>>,
}

/// Ids of the latest changed rows, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct RowJournal {
    ids: VecDeque<NodeId>,
    /// Number of changes so far, including those that have been dropped.
    count: u64,
}

impl Engine {
    /// Return the row of one member.
    pub fn row(&self, id: &NodeId) -> Option<Row> {
        let entry = self.table.get(id)?;
        let (incarnation, status) = (entry.precedence.incarnation(), self.row_status(id)?);
        Some(Row { id: *id, incarnation, status, last_heartbeat: self.last_heartbeat_of(&entry) })
    }

    /// Return the rows of all members, in ascending order of id.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = self.table.iter().filter_map(|entry| self.row(&entry.id)).collect();
        rows.sort_unstable_by_key(|row| row.id);
        rows
    }

    /// Return the update for a copy of the rows that has `version`. Without a version, or for one that is too old, return all rows.
    pub fn rows_since(&mut self, version: Option<RowsVersion>) -> RowChanges {
        let journal = self.row_journal.get_or_insert_default();
        let current = (self.identity.incarnation, journal.count);
        let missed = version.filter(|given| given.0 == current.0).and_then(|given| current.1.checked_sub(given.1));
        let Some(missed) = missed.filter(|missed| *missed <= journal.ids.len() as u64) else {
            return RowChanges { version: current, rows: self.rows(), removed: None };
        };
        let mut ids: Vec<NodeId> = journal.ids.iter().rev().take(missed as usize).copied().collect();
        ids.push(self.id); // this node's heartbeat is its clock
        ids.sort_unstable();
        ids.dedup();
        let rows = ids.iter().filter_map(|id| self.row(id)).collect();
        ids.retain(|id| self.table.get(id).is_none());
        RowChanges { version: current, rows, removed: Some(ids) }
    }

    /// Return the time of a member's latest heartbeat by the caller's clock.
    pub(super) fn last_heartbeat_of(&self, entry: &MemberEntry) -> Time {
        self.clock.to_caller(if entry.id == self.id { self.clock.now } else { entry.last_heartbeat })
    }

    /// Record that a member is alive now.
    pub(super) fn record_heartbeat(&mut self, id: &NodeId) {
        if let Some(entry) = self.table.get(id) {
            self.table.merge_entry(&MemberEntry { last_heartbeat: self.clock.now, ..entry }, self.clock.now);
            self.record_row_change(id);
        }
    }

    /// Add a member to the journal. Every change of a [`Row`] needs this call.
    pub(super) fn record_row_change(&mut self, id: &NodeId) {
        let Some(journal) = &mut self.row_journal else { return };
        if journal.ids.len() >= self.table.len().max(MIN_CAPACITY) {
            journal.ids.pop_front();
        }
        journal.ids.push_back(*id);
        journal.count += 1;
    }

    /// Add the members to the journal whose heartbeat times a stall has moved on the caller's clock. `before` is the clock without the stall.
    pub(super) fn record_moved_heartbeats(&mut self, before: &EngineClock) {
        let has_moved = |time: Time| before.to_caller(time) != self.clock.to_caller(time);
        let moved: Vec<MemberEntry> = self.table.iter().filter(|entry| has_moved(entry.last_heartbeat)).collect();
        for entry in moved {
            self.record_row_change(&entry.id);
        }
    }
}
