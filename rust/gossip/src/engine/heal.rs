//! Healing of partitions without an operator: at each interval, a node contacts one dead member or unused seed.
//!
//! Most dead members of a cluster of short-lived workers will never answer. So most attempts go to the configured seeds, and to the latest
//! dead members that no newcomer has replaced.

use std::collections::VecDeque;

use super::Engine;
use super::packets::Transport;
use super::probe::NO_PROBE;
use super::timers::Timer;
use crate::rng::ln;
use crate::{NodeId, Status};

/// Members whose deaths left the cluster smaller than expected, latest first.
pub(super) type RecentLosses = VecDeque<NodeId>;

/// Maximum length of [`RecentLosses`]. An entry further back would hardly ever be chosen.
const MAX_RECENT_LOSSES: usize = 16;

/// Probability of choosing a recent loss instead of moving on to the one before.
const LATEST_SHARE: f64 = 0.4;

/// Maximum weight of the seeds, and of the recent losses, in the choice between both. With this limit, neither crowds out the other.
const MAX_WEIGHT: usize = 3;

/// Share of attempts for which all dead members and unused seeds are equally likely, so that old partitions heal, too.
const UNIFORM_SHARE: f64 = 0.125;

impl Engine {
    /// Remember a member that has just died: for the logs, and for healing unless another member has replaced it. Deaths from before this
    /// node's start have no order.
    pub(super) fn record_loss(&mut self, id: &NodeId) {
        if self.is_restoring || self.seeds.is_joining {
            return;
        }
        self.outgoing.witnessed_deaths.insert(*id);
        if self.has_shortfall() {
            self.recent_losses.retain(|other| other != id);
            self.recent_losses.push_front(*id);
            self.recent_losses.truncate(MAX_RECENT_LOSSES);
        }
    }

    /// Contact one dead member or unused seed, and schedule the next attempt.
    pub(super) fn heal(&mut self) {
        self.schedule(self.config.heal_interval, Timer::Heal);
        if !self.config.rules.heal || self.leaving.is_leaving() {
            return;
        }
        let (mut seeds, remembered) = self.unused_seeds();
        let mut dead: Vec<NodeId> =
            self.recent_losses.iter().copied().filter(|id| self.has_status(id, Status::Dead)).collect();
        let (dead_weight, seed_weight) = (dead.len().min(MAX_WEIGHT), seeds.len().min(MAX_WEIGHT));
        let pick = if dead_weight + seed_weight == 0 || self.target_rng.unit() < UNIFORM_SHARE {
            dead = self.proven_statuses().filter(|(_, status)| *status == Status::Dead).map(|(id, _)| id).collect();
            dead.sort_unstable();
            seeds.extend(remembered);
            let Some(pick) = self.target_rng.select(dead.len() + seeds.len(), 1).first().copied() else { return };
            pick
        } else if self.target_rng.below(dead_weight + seed_weight) < dead_weight {
            // The rank is geometrically distributed.
            self.target_rng.waiting_time(-ln(1.0 - LATEST_SHARE)) as usize % dead.len()
        } else {
            dead.len() + self.target_rng.below(seeds.len())
        };
        match dead.get(pick) {
            Some(id) => self.ping_with_own_record(id, NO_PROBE, Transport::Udp),
            None => self.send_greeting(seeds[pick - dead.len()]),
        }
    }
}
