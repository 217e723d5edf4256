//! Detection of partitions: so many members are unreachable that the network must be at fault.

use super::{Engine, Event};
use crate::{NodeId, Status, Time};

/// Count of unreachable members, and the start and end time of a suspected network partition.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionDetector {
    unreachable: usize,
    /// Start of the suspected partition.
    pub(super) since: Option<Time>,
    ended: Option<Time>,
}

/// Number of unreachable members up to which no partition is suspected, however small the cluster is.
const MAX_ISOLATED_FAILURES: usize = 3;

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

    /// Check whether too many members are unreachable, and report the start or end of a partition.
    pub(super) fn check_partition(&mut self) {
        if !self.config.rules.partition_guard {
            return;
        }
        let others = self.peers.ids().len();
        let unreachable = self.unreachable_count();
        let is_partition = unreachable > MAX_ISOLATED_FAILURES.max((self.config.mass_share * others as f64) as usize);
        if is_partition && self.partition.since.is_none() {
            self.partition.since = Some(self.clock.now);
            self.output.events.push(Event::PartitionSuspected { unreachable, members: others + 1 });
        } else if !is_partition && self.partition.since.is_some() {
            self.partition.since = None;
            self.partition.ended = Some(self.clock.now);
            self.output.events.push(Event::PartitionEnded);
        }
    }
}
