//! Transition of a member from unreachable to dead: Lifeguard's timeout, its suspension during partitions, and an operator's override.
//!
//! A member that a quorum's failure certificate (`suspicion.rs`) has made unreachable is dead after the timeout, unless the member refutes
//! the certificate with its next incarnation, or so many members are unreachable that the network must be at fault.
//!
//! An unreachable member is dead at once when another member answers a probe at its address. An announced address proves nothing, because
//! two machines can have the same private address and a faulty member can announce any. So the rule never applies to a member that still
//! answers, and only skips a wait that any member may skip with the certificate.

use std::f64::consts::LN_10;

use super::Engine;
use super::config::DetectionProtocol;
use super::timers::Timer;
use crate::rng::ln;
use crate::{NodeId, Status, VersionedStatus};

/// Maximum random delay added to death timeouts after a suspected partition, in seconds. With this jitter, one node declares a member dead
/// and gossips that, instead of all nodes at once.
const SUSPENDED_DEATHS_SPREAD: f64 = 4.0;

/// Lower bound of log10(cluster size) in the death timeout. With it, a process that stalls for five seconds (a debugger, a VM snapshot)
/// returns before it is declared dead. Lifeguard alone allows four seconds in a cluster of ten.
const MIN_SCALE: f64 = 2.0;

impl Engine {
    /// Start the timeout after which an unreachable member is dead. Independent accusers shorten it (Lifeguard §III-B).
    pub(super) fn start_death_timeout(&mut self, subject: &NodeId, incarnation: u64, accusers: usize) {
        let (alpha, beta, needed) = match self.config.rules.detection {
            DetectionProtocol::Observers => {
                (self.config.dead_factor, self.config.dead_factor_unconfirmed, self.config.quorum - 1)
            }
            DetectionProtocol::Memberlist => (4.0, 6.0, 2),
            DetectionProtocol::Swim => (5.0, 1.0, 1),
        };
        let confirmations = accusers.saturating_sub(1).min(needed) as f64;
        let confirmed = if needed == 0 { 1.0 } else { ln(1.0 + confirmations) / ln(1.0 + needed as f64) };
        let factor = beta - (beta - 1.0) * confirmed;
        // Jitter lets one node time out first and gossip the death to the others.
        let jitter = if self.is_other_protocol() { 1.0 } else { 1.0 + 0.2 * self.rng.unit() };
        let wait = alpha * self.time_scale() * factor * jitter;
        self.schedule(wait, Timer::DeathTimeout(*subject, incarnation));
    }

    /// Return log10(cluster size) × `probe_interval` in seconds, with a lower bound: the base of the timeouts for declaring a member dead.
    /// The value grows with the time that gossip needs to reach all members.
    fn time_scale(&self) -> f64 {
        let members = self.size() as f64;
        let min_scale = if self.is_other_protocol() { 1.0 } else { MIN_SCALE };
        (ln(members) / LN_10).max(min_scale) * self.config.probe_interval
    }

    /// Declare an unreachable member dead after its timeout, unless a partition is suspected.
    pub(super) fn declare_dead(&mut self, subject: NodeId, incarnation: u64) {
        let waiting = if self.is_other_protocol() { Status::Suspect } else { Status::Unreachable };
        if self.precedence_of(&subject) != VersionedStatus::new(incarnation, waiting).ok() {
            return;
        }
        self.check_partition();
        let grace = self.config.dead_factor * self.time_scale();
        let hold = self.config.partition_hold;
        if let Some(end) = self.partition.deaths_suspended_until(self.clock.now, hold, grace) {
            let again = end.after(SUSPENDED_DEATHS_SPREAD * self.rng.unit());
            self.timers.set(again, Timer::DeathTimeout(subject, incarnation));
            return;
        }
        if let Ok(dead) = VersionedStatus::new(incarnation, Status::Dead) {
            self.set_status(&subject, dead);
        }
    }

    /// Remember the address of a member that has become unreachable, to notice when another member takes that address.
    pub(super) fn watch_address(&mut self, id: &NodeId) {
        self.watched_addresses.extend(self.address(id).map(|address| (address, *id)));
    }

    /// Declare the unreachable members dead whose address belongs to `successor`, which has just answered a probe.
    pub(super) fn declare_predecessors_dead(&mut self, successor: &NodeId) {
        let Some(address) = self.address(successor) else { return };
        let ids = (address, NodeId::from_bytes([0; 16]))..=(address, NodeId::from_bytes([0xFF; 16]));
        for (_, id) in self.watched_addresses.range(ids).copied().collect::<Vec<_>>() {
            if id != *successor && self.address(&id) == Some(address) {
                self.watched_addresses.remove(&(address, id));
                self.force_leave(id);
            }
        }
    }

    /// Stop watching the addresses of members that have returned, moved or died.
    pub(super) fn sweep_watched_addresses(&mut self) {
        let mut watched = std::mem::take(&mut self.watched_addresses);
        watched.retain(|(address, id)| {
            self.address(id) == Some(*address) && self.is_current_member(id) && !self.is_reachable(id)
        });
        self.watched_addresses = watched;
    }

    /// Declare an unreachable member dead without waiting for a timeout. Without a failure certificate, only this node shows the death.
    pub(super) fn force_leave(&mut self, subject: NodeId) {
        if let Some(stored) = self.precedence_of(&subject)
            && stored.status() == Status::Unreachable
            && let Ok(dead) = VersionedStatus::new(stored.incarnation(), Status::Dead)
        {
            self.set_status(&subject, dead);
        } else if self.verdicts.status(&subject) == Status::Unreachable {
            self.set_verdict(&subject, Status::Dead);
            self.check_partition();
        }
    }
}
