//! Gossip: sending changes to a few members at once, soon after they arrive and then at intervals.

use super::Engine;
use super::links::OVERHEAD;
use super::timers::Timer;
use super::wire::Message;
use crate::{ChangeKey, NodeId, Priority, Time};

#[derive(Debug, Clone, Default)]
pub(super) struct GossipSchedule {
    next: Option<Time>,
    last: Time,
    /// Members still to be picked as gossip targets in the current round-robin pass. Only used in small clusters.
    round: Vec<NodeId>,
}

/// Maximum cluster size for choosing gossip targets round-robin. Small clusters retransmit a change so few times that random targets would
/// miss a member for one in a thousand changes.
const MAX_ROUND_ROBIN: usize = 64;

/// Number of times that each member forwards a record that was merely re-signed. One member in e^5 ≈ 150 misses the record (Demers 1987,
/// §1.4) and gets it by anti-entropy, hours before the old one expires.
pub(super) const RENEWAL_SENDS: u8 = 5;

/// Transmission limit for a queued record that means "no limit": the cluster size alone determines how often the record is gossiped.
pub(super) const NO_LIMIT: u8 = u8::MAX;

impl Engine {
    /// Add a record about `subject` to the gossip buffer, to be sent at most `times` times. If the buffer is full, anti-entropy delivers
    /// the record.
    pub(super) fn queue(&mut self, subject: NodeId, priority: Priority, record: &[u8], times: u8) {
        let key = ChangeKey { kind: record[0], subject };
        if matches!(self.buffer.add_limited_change(key, priority, record, times), Ok(true)) {
            self.schedule_gossip();
        }
    }

    fn schedule_gossip(&mut self) {
        let quick = if self.is_other_protocol() { 0.0 } else { self.config.quick_gossip };
        let at = if quick > 0.0 {
            // Soon, but together with other changes that are arriving, and never as a burst of packets.
            self.clock.after(quick * self.rng.unit()).max(self.gossip_schedule.last.after(quick))
        } else {
            // At the usual interval, with a random phase for the first message.
            self.clock.after(self.config.gossip_interval * self.rng.unit())
        };
        let sooner = self.gossip_schedule.next.is_none_or(|next| quick > 0.0 && at < next);
        if sooner {
            self.gossip_schedule.next = Some(at);
            self.timers.set(at, Timer::Gossip);
        }
    }

    /// Send a round of gossip if the scheduled time has come.
    pub(super) fn gossip(&mut self) {
        // An earlier timer may have sent this round already.
        if self.gossip_schedule.next.is_some_and(|next| next <= self.clock.now) {
            self.gossip_now();
        }
    }

    /// Send queued changes to a few members at once, and schedule the next round.
    pub(super) fn gossip_now(&mut self) {
        self.gossip_schedule.next = None;
        self.gossip_schedule.last = self.clock.now;
        let mut records = Vec::new();
        for target in self.gossip_targets() {
            records.clear();
            let room = self.record_space(0);
            self.buffer.next_batch(room, |change| records.extend_from_slice(change));
            if records.is_empty() {
                // The longest broadcasts fit only without this node's record in front, which `send` then omits.
                let room = self.config.packet_bytes - OVERHEAD;
                self.buffer.next_batch(room, |change| records.extend_from_slice(change));
            }
            if records.is_empty() {
                return;
            }
            self.send(&target, &Message::Gossip { records: &records });
        }
        // Unreachable members may still receive packets. Their copy does not count, so that reachable members do not get fewer.
        if !self.is_other_protocol()
            && self.unreachable_count() > 0
            && let Some(unreachable) = self.random_member(false)
        {
            // The failure reports about the member matter most, because it must refute them.
            let gossip_bytes = records.len();
            self.write_evidence(&unreachable, &mut records);
            if records.len() > self.record_space(0) {
                self.send(&unreachable, &Message::Gossip { records: &records[gossip_bytes..] });
                records.truncate(gossip_bytes);
            }
            self.send(&unreachable, &Message::Gossip { records: &records });
        }
        if !self.buffer.is_empty() {
            let at = self.clock.after(self.config.gossip_interval);
            self.gossip_schedule.next = Some(at);
            self.timers.set(at, Timer::Gossip);
        }
    }

    /// Return a few reachable members. In a large cluster with zones, all but one are of the node's own zone.
    fn gossip_targets(&mut self) -> Vec<NodeId> {
        let (count, members) = (self.config.gossip_fanout, self.peers.ids().len());
        let reachable =
            if self.is_other_protocol() { members } else { members.saturating_sub(self.unreachable_count()) };
        if !self.is_other_protocol() && reachable <= MAX_ROUND_ROBIN {
            return self.next_members(count);
        }
        let own_zone = self.own.contact.zone;
        let has_unreachable = reachable < members;
        // Enough candidates to contain some that are reachable, and some in other zones.
        let tries = (if own_zone == 0 { count } else { 3 * count }) * members.div_ceil(reachable.max(1));
        let mut picks = self.target_rng.sample(self.peers.ids(), tries);
        if own_zone != 0 || has_unreachable {
            // The order within a selection is not random.
            self.rng.shuffle(&mut picks);
        }
        if has_unreachable && picks.iter().any(|id| self.is_reachable(id)) {
            picks.retain(|id| self.is_reachable(id));
        }
        if own_zone != 0 {
            let remote = picks.iter().position(|id| self.zone_hash(id) != own_zone).map(|at| picks.remove(at));
            picks.sort_by_key(|id| self.zone_hash(id) != own_zone); // stable sort: keeps the random order within each group
            picks.splice(0..0, remote);
        }
        picks.truncate(count);
        picks
    }

    /// Return a random reachable member, or an unreachable one if `reachable` is false.
    pub(super) fn random_member(&mut self, reachable: bool) -> Option<NodeId> {
        let members = self.peers.ids();
        let (before, from_there) = members.split_at(self.rng.below(members.len()));
        from_there.iter().chain(before).copied().find(|id| self.is_reachable(id) == reachable)
    }

    /// Return the next `count` gossip targets in round-robin order. Unreachable members are skipped if any member is reachable.
    fn next_members(&mut self, count: usize) -> Vec<NodeId> {
        let mut members: Vec<NodeId> = self.peers.ids().to_vec();
        if self.unreachable_count() > 0 && members.iter().any(|id| self.is_reachable(id)) {
            members.retain(|id| self.is_reachable(id));
        }
        let mut picks: Vec<NodeId> = Vec::with_capacity(count);
        while picks.len() < count.min(members.len()) {
            let Some(id) = self.gossip_schedule.round.pop() else {
                self.gossip_schedule.round.extend_from_slice(&members);
                self.rng.shuffle(&mut self.gossip_schedule.round);
                continue;
            };
            if !picks.contains(&id) && members.binary_search(&id).is_ok() {
                picks.push(id);
            }
        }
        picks
    }
}
