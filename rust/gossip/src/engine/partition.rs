//! Detection of partitions: so many members are unreachable that the network must be at fault.
//!
//! Members that others have replaced do not count. Otherwise the old identities of a process in a crash loop would suspend all deaths,
//! their own included, and raise the quorum above the number of running members.

use std::collections::VecDeque;

use super::{Engine, Event};
use crate::{NodeId, Status, Time};

/// Count of unreachable members, and the start and end time of a suspected network partition.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionDetector {
    unreachable: usize,
    /// Number of members that should be reachable, including this node: the most that have been so at the same time.
    expected: usize,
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

    /// Record that a member has joined or returned from the dead. Members that this node finds at its own start are expected at once.
    pub(super) fn record_arrival(&mut self, id: &NodeId) {
        if self.is_restoring || self.seeds.is_joining {
            self.partition.expected = self.size();
        } else if self.config.rules.partition_guard {
            self.partition.newcomers.push_back((self.clock.now, *id));
        }
    }

    /// Update the expected size, and return by how many members the `reachable` ones fall short of it.
    fn update_shortfall(&mut self, reachable: usize, members: usize) -> usize {
        let (now, age) = (self.clock.now, NEWCOMER_PERIODS * self.config.probe_interval);
        self.partition.newcomers.retain(|(arrived_at, _)| now.since(*arrived_at) < age);
        if reachable > self.partition.expected {
            let newcomers = self.partition.newcomers.iter().filter(|(_, id)| self.is_reachable(id)).count();
            self.partition.expected = self.partition.expected.max(reachable.saturating_sub(newcomers));
        }
        self.partition.expected = self.partition.expected.min(members);
        self.partition.expected.saturating_sub(reachable)
    }

    /// Check whether too many members are unreachable, and report the start or end of a partition.
    pub(super) fn check_partition(&mut self) {
        if !self.config.rules.partition_guard {
            return;
        }
        let members = self.size() - self.unproven(Status::Dead).count();
        let reachable = self.size().saturating_sub(self.unreachable_count());
        let unreachable = members.saturating_sub(reachable);
        let tolerated = MAX_ISOLATED_FAILURES.max((self.config.mass_share * (members - 1) as f64) as usize);
        // In a small cluster, a few silent members are the majority, and the others cannot prove anything.
        let lacks_quorum = reachable < self.quorum() && 2 * self.unproven(Status::Unreachable).count() > members;
        let is_partition = self.update_shortfall(reachable, members) > tolerated || lacks_quorum;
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
