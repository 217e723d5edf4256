//! Exchange of membership data with an application that carries gossip or detects failures itself.

use super::Engine;
use super::probe::ProbeKind;
use crate::{MembershipTable, NodeId, Status};

impl Engine {
    /// Return the membership table, which has neither verdicts nor flap damping. Its heartbeat times leave out stalls of the process.
    pub fn table(&self) -> &MembershipTable {
        &self.table
    }

    /// Return the sender of the latest ping or ack, unless an earlier call has returned it.
    pub fn take_heartbeat_sender(&mut self) -> Option<NodeId> {
        self.probes.heartbeat_sender.take()
    }

    /// Apply the application's own knowledge of a member: see [`super::Command::Observe`].
    pub(super) fn observe(&mut self, id: &NodeId, status: Status) {
        let Some(entry) = self.table.get(id) else { return };
        let incarnation = entry.precedence.incarnation();
        match (entry.precedence.status(), status) {
            (_, Status::Left | Status::Banned) => {}
            (_, Status::Alive) => self.record_heartbeat(id),
            _ if *id == self.id => self.refute_unverified(incarnation),
            (Status::Unreachable, Status::Dead) => self.force_leave(*id),
            (Status::Alive, _) if status > self.verdicts.status(id) => {
                self.suspect_locally(id, incarnation);
                // Only the end of a suspicion withdraws a verdict.
                if self.suspicions.is_own(id) {
                    self.set_verdict(id, status);
                    self.probe(*id, ProbeKind::Recheck);
                }
            }
            _ => {}
        }
    }
}
