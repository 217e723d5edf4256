//! Local verdicts: the status that this node shows for a member that does not answer, while no failure certificate exists.
//!
//! After most members have crashed, too few are left for a quorum. So a node probes a suspected member twice more, and then shows it as
//! unreachable on its own evidence; after `partition_hold`, at an operator's command, or when the member has been replaced, as dead. A
//! verdict is never gossiped, logged or hashed, and changes no quorum, so a node with a bad network misleads only its own application. A
//! verdict ends with the suspicion.

use std::collections::HashMap;

use super::Engine;
use super::flap::Evidence;
use super::probe::ProbeKind;
use super::timers::Timer;
use crate::{IdHashBuilder, NodeId, Status, Time};

/// Number of further probes of a suspected member before the verdict.
const RECHECKS: u8 = 2;

/// Time after which an unreachable member without a certificate is shown as dead if newcomers have replaced it, in seconds.
const REPLACED_HOLD: f64 = 15.0;

/// Local verdicts by member.
#[derive(Debug, Clone)]
pub(super) struct Verdicts {
    by_member: HashMap<NodeId, Verdict, IdHashBuilder>,
}

#[derive(Debug, Clone, Copy)]
struct Verdict {
    /// Unreachable or dead. The application may also set suspect.
    status: Status,
    since: Time,
}

impl Verdicts {
    pub(super) fn new(hasher: IdHashBuilder) -> Self {
        Self { by_member: HashMap::with_hasher(hasher) }
    }

    /// Return this node's verdict on a member, which is alive if there is none.
    pub(super) fn status(&self, id: &NodeId) -> Status {
        self.by_member.get(id).map_or(Status::Alive, |verdict| verdict.status)
    }
}

impl Engine {
    /// Schedule the next step towards a verdict on a member that has been suspected since `since` and probed `rechecks` more times.
    pub(super) fn schedule_recheck(&mut self, subject: NodeId, since: Time, rechecks: u8) {
        let timeout = self.config.probe_timeout_max;
        // A probe takes up to two timeouts, and must have ended before the next one starts.
        let wait = if rechecks < RECHECKS { self.config.probe_interval.max(2.0 * timeout) } else { timeout };
        self.schedule(wait, Timer::Recheck(subject, since, rechecks));
    }

    /// Probe a suspected member again, or show it as unreachable after the last of these probes.
    pub(super) fn recheck(&mut self, subject: NodeId, since: Time, rechecks: u8) {
        if self.suspicions.own_since(&subject) != Some(since) || !self.has_status(&subject, Status::Alive) {
            return; // the member has answered, or a certificate has arrived
        }
        if rechecks < RECHECKS {
            self.probe(subject, ProbeKind::Recheck);
            self.schedule_recheck(subject, since, rechecks + 1);
        } else {
            let is_replaced = self.address(&subject) == Some(self.identity.address);
            let verdict = if is_replaced { Status::Dead } else { Status::Unreachable };
            self.set_verdict(&subject, self.verdicts.status(&subject).max(verdict));
            self.watch_address(&subject);
            self.check_partition(); // the next scheduled probe may be nine periods away
        }
    }

    /// Change this node's verdict on a member and report the change. The status alive withdraws the verdict.
    pub(super) fn set_verdict(&mut self, id: &NodeId, status: Status) {
        let before = self.verdicts.status(id);
        if before == status {
            return;
        }
        self.record_local_change(id);
        if status == Status::Alive {
            self.verdicts.by_member.remove(id);
        } else {
            self.verdicts.by_member.insert(*id, Verdict { status, since: self.clock.now });
        }
        self.record_flap(Evidence::Local, id, Some(before), status);
        if before.max(status) == Status::Dead {
            self.update_cursors(id);
        }
    }

    /// Iterate over the members with this verdict that the cluster still considers alive, in no particular order.
    pub(super) fn unproven(&self, status: Status) -> impl Iterator<Item = NodeId> + '_ {
        let members = self.verdicts.by_member.iter().filter(move |(_, verdict)| verdict.status == status);
        members.map(|(id, _)| *id).filter(|id| self.has_status(id, Status::Alive))
    }

    /// Show members as dead that have been locally unreachable for `partition_hold`, or for [`REPLACED_HOLD`] if they are replaced.
    pub(super) fn sweep_verdicts(&mut self) {
        let limit = if self.partition.is_replenished { REPLACED_HOLD } else { f64::INFINITY };
        let hold = self.config.partition_hold.min(limit);
        let is_due = |id: &NodeId| self.clock.now.since(self.verdicts.by_member[id].since) >= hold;
        let due: Vec<NodeId> = self.unproven(Status::Unreachable).filter(is_due).collect();
        for id in due {
            self.set_verdict(&id, Status::Dead);
        }
    }
}
