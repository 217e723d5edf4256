//! Detection of partitions: so many members are unreachable that the network must be at fault.
//!
//! Members that others have replaced do not count. Otherwise the old identities of a process in a crash loop would suspend all deaths,
//! their own included, and raise the quorum above the number of running members.
//!
//! A joining node cannot tell from the records which members ran at the same time, so it adopts the expected size of the member that sends
//! it the membership. A false number can only cause or suspend deaths of members with a failure certificate, which any member may declare.

use std::collections::VecDeque;

use super::{Engine, Event};
use crate::{NodeId, Status, Time, record};

/// Count of unreachable members, and the start and end time of a suspected network partition.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionDetector {
    unreachable: usize,
    /// Number of members that should be reachable, including this node: the most that have been so at the same time.
    expected: usize,
    /// Number of members that this node knew before its restart. No other member can lower `expected` below that number.
    restored: usize,
    /// Time at which `expected` was adopted from another member. The members that were found at that time count as newcomers.
    adopted_at: Option<Time>,
    /// Time of the latest arrival of a member.
    last_arrival: Time,
    /// Whether newcomers have replaced all members that this node alone shows as unreachable.
    pub(super) is_replenished: bool,
    /// Members that have joined too recently to raise `expected`, with the time of their arrival, oldest first.
    newcomers: VecDeque<(Time, NodeId)>,
    /// Start of the suspected partition.
    pub(super) since: Option<Time>,
    ended: Option<Time>,
}

/// Number of unreachable members up to which no partition is suspected, however small the cluster is.
const MAX_ISOLATED_FAILURES: usize = 3;

/// Time after which a new member raises the expected size, in probe intervals. By then, the failure of a member that it replaces is known.
const NEWCOMER_PERIODS: f64 = 5.0;

impl PartitionDetector {
    /// Update the number of unreachable members after a member's status has changed.
    pub(super) fn update_count(&mut self, before: Option<Status>, after: Option<Status>) {
        let is_counted = |status| usize::from(status == Some(Status::Unreachable));
        self.unreachable = self.unreachable.saturating_sub(is_counted(before)) + is_counted(after);
    }

    /// Return the earliest time for declaring a member dead, or None if that is allowed now. A suspected partition suspends deaths for at
    /// most `longest` seconds, and for `grace` seconds after it ends, so that unreachable members can answer.
    pub(super) fn deaths_suspended_until(&self, now: Time, longest: f64, grace: f64) -> Option<Time> {
        let end = |from: Option<Time>, seconds| from.map_or(0.0, |from| from.seconds() + seconds);
        let suspected = end(self.since, longest).min(now.seconds() + grace); // the partition may end at this moment
        Time::new(suspected.max(end(self.ended, grace))).ok().filter(|end| *end > now)
    }
}

impl Engine {
    /// Return the number of members that do not answer: those proven to be unreachable, and those that this node suspects.
    pub(super) fn unreachable_count(&self) -> usize {
        let is_unproven =
            |id: &&NodeId| self.precedence_of(id).is_some_and(|stored| stored.status() < Status::Unreachable);
        self.partition.unreachable + self.suspicions.own().filter(is_unproven).count()
    }

    /// Return the number of members that are alive and not suspected by this node, including this node.
    pub(super) fn reachable_count(&self) -> usize {
        self.size().saturating_sub(self.unreachable_count())
    }

    /// Return whether fewer members are reachable than expected.
    pub(super) fn has_shortfall(&self) -> bool {
        self.reachable_count() < self.partition.expected
    }

    /// Record that a member has joined or returned from the dead. Members that this node finds at its own start are expected at once,
    /// unless [`Self::adopt_expected_size`] follows.
    pub(super) fn record_arrival(&mut self, id: &NodeId) {
        self.partition.last_arrival = self.clock.now;
        if self.is_restoring {
            self.partition.restored = self.size();
        }
        if self.is_restoring || self.seeds.is_joining {
            self.partition.expected = self.size();
        } else if self.config.rules.partition_guard {
            self.partition.newcomers.push_back((self.clock.now, *id));
        }
    }

    /// Stop expecting a member that has left. The number of members is no upper limit to rely on, because it includes replaced members.
    pub(super) fn record_departure(&mut self, id: &NodeId) {
        if self.has_shortfall() && self.partition.newcomers.iter().all(|(_, newcomer)| newcomer != id) {
            self.partition.expected -= 1;
        }
    }

    /// Append the expected size to `out` as a record, unless a joining node would count the same number.
    pub(super) fn write_expected_size(&self, out: &mut Vec<u8>) {
        if self.config.rules.partition_guard && self.partition.expected < self.known() {
            record::write(out, record::KIND_EXPECTED_SIZE, &(self.partition.expected as u64).to_le_bytes());
        }
    }

    /// Adopt the expected size from the body of a record, if this node is joining.
    pub(super) fn adopt_expected_size(&mut self, body: &[u8]) {
        if self.seeds.is_joining
            && let Some(size) = body.first_chunk().and_then(|bytes| usize::try_from(u64::from_le_bytes(*bytes)).ok())
        {
            self.partition.expected = size.max(self.partition.restored).min(self.size());
            self.partition.adopted_at = Some(self.clock.now);
        }
    }

    /// Update the expected size, and return by how many members the `reachable` ones fall short of it.
    fn update_shortfall(&mut self, reachable: usize, members: usize, tolerated: usize) -> usize {
        let (now, age) = (self.clock.now, NEWCOMER_PERIODS * self.config.probe_interval);
        let is_recent = |time: Time| now.since(time) < age;
        self.partition.newcomers.retain(|(arrived_at, _)| is_recent(*arrived_at));
        if reachable > self.partition.expected && !self.partition.adopted_at.is_some_and(is_recent) {
            let newcomers = self.partition.newcomers.iter().map(|(_, id)| id);
            // With many changes, a failure can stay undetected for longer than `age`, so only members with a recent heartbeat count.
            let established = if members.saturating_sub(reachable) + newcomers.len() > tolerated {
                let is_heard = |id: &&NodeId| {
                    self.is_reachable(id) && self.table.get(id).is_some_and(|entry| is_recent(entry.last_heartbeat))
                };
                (self.peers.ids().iter().filter(is_heard).count() + 1)
                    .saturating_sub(newcomers.filter(is_heard).count())
            } else {
                reachable.saturating_sub(newcomers.filter(|id| self.is_reachable(id)).count())
            };
            self.partition.expected = self.partition.expected.max(established);
        }
        self.partition.expected = self.partition.expected.min(members);
        self.partition.expected.saturating_sub(reachable)
    }

    /// Return whether a member has arrived since the latest heartbeat of `id`.
    fn precedes_arrival(&self, id: &NodeId) -> bool {
        self.table.get(id).is_some_and(|entry| entry.last_heartbeat < self.partition.last_arrival)
    }

    /// Check whether too many members are unreachable, and report the start or end of a partition.
    pub(super) fn check_partition(&mut self) {
        if !self.config.rules.partition_guard {
            return;
        }
        let members = self.size() - self.unproven(Status::Dead).count();
        let reachable = self.reachable_count();
        let unreachable = members.saturating_sub(reachable);
        let tolerated = MAX_ISOLATED_FAILURES.max((self.config.mass_share * (members - 1) as f64) as usize);
        let shortfall = self.update_shortfall(reachable, members, tolerated);
        self.partition.is_replenished =
            shortfall == 0 && reachable > 1 && self.unproven(Status::Unreachable).all(|id| self.precedes_arrival(&id));
        // In a small cluster, a few silent members are the majority, and the others cannot prove anything.
        let lacks_quorum = reachable < self.quorum() && 2 * self.unproven(Status::Unreachable).count() > members;
        let is_partition = shortfall > tolerated || (lacks_quorum && !self.partition.is_replenished);
        if is_partition && self.partition.since.is_none() {
            self.partition.since = Some(self.clock.now);
            self.output.events.push(Event::PartitionSuspected { unreachable, members });
        } else if !is_partition && self.partition.since.is_some() {
            self.partition.since = None;
            self.partition.ended = Some(self.clock.now);
            self.output.events.push(Event::PartitionEnded);
        }
    }
}
