//! Prompt recheck of suspected members that still send packets.
//!
//! A packet from a member does not show that the member receives packets, because links can fail in one direction. So a packet from a
//! suspected member only triggers a ping, and the ack clears the suspicion. One ack also triggers pings to the other suspected members,
//! because this node itself may have been disconnected. A member that a quorum has declared unreachable may not know, so it is sent the
//! failure certificate to refute.

use super::Engine;
use super::probe::NO_PROBE;
use super::wire::Message;
use crate::{NodeId, Status, VersionedStatus};

/// Minimum interval between two pings to a suspected member, in seconds.
const EXTRA_PING_INTERVAL: f64 = 1.0;

/// Number of other suspected members that are pinged at once when one suspected member has answered.
pub(super) const MAX_EXTRA_PINGS: usize = 8;

impl Engine {
    /// Ping a suspected member again after a packet from `sender`. If `sender` counts as unreachable or dead, also send it the failure
    /// reports about itself, unless `uninformed` is false: for a ping or ack, whose exchange already carries those reports.
    pub(super) fn recheck_sender(&mut self, sender: &NodeId, uninformed: bool) {
        if self.is_other_protocol() {
            return;
        }
        let status = self.precedence_of(sender).map(VersionedStatus::status);
        if uninformed && matches!(status, Some(Status::Unreachable | Status::Dead)) && self.may_answer(sender) {
            let mut records = Vec::new();
            self.write_evidence(sender, &mut records);
            self.send(sender, &Message::Gossip { records: &records });
        }
        if self.suspicions.is_own(sender) {
            self.ping_suspects(&[*sender]);
        } else if self.last_extra_ping.is_none_or(|last| self.clock.now.since(last) >= EXTRA_PING_INTERVAL) {
            self.ping_suspects(&self.suspicions.longest_unpinged(1));
        }
    }

    pub(super) fn ping_suspects(&mut self, suspects: &[NodeId]) {
        for subject in suspects {
            if self.suspicions.may_ping(subject, &self.clock, EXTRA_PING_INTERVAL) {
                self.last_extra_ping = Some(self.clock.now);
                self.ping(subject, NO_PROBE, false, false);
            }
        }
    }
}
