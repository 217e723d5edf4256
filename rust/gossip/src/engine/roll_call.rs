//! Roll call: probes of many members at once, after a sign that most of the cluster has failed.
//!
//! Scheduled probes find one failure per period, and the local health score slows them ninefold when nobody answers. So when a probe fails
//! and at least half of its helpers are silent, too, the node probes the other members in batches, for as long as most of a batch is
//! silent. If more members answer, there are enough of them to share the work.

use super::Engine;
use super::probe::ProbeKind;
use super::timers::Timer;
use crate::{NodeId, Time};

/// Number of members that are probed at once.
const BATCH: usize = 32;

/// Minimum time between the starts of two roll calls, in probe intervals.
const MIN_PERIODS: f64 = 5.0;

/// Progress of the current or latest roll call.
#[derive(Debug, Clone, Default)]
pub(super) struct RollCall {
    started_at: Option<Time>,
    /// Whether a roll call is running or scheduled.
    is_active: bool,
    /// Members that have not been probed yet, in random order.
    waiting: Vec<NodeId>,
    /// Members that are being probed.
    batch: Vec<NodeId>,
    /// Up to [`BATCH`] members that have answered. They are the helpers for further probes, because most other members would be silent.
    pub(super) responders: Vec<NodeId>,
}

impl Engine {
    /// Start a roll call as soon as the rate limit allows.
    pub(super) fn request_roll_call(&mut self) {
        if self.is_other_protocol() || std::mem::replace(&mut self.roll_call.is_active, true) {
            return;
        }
        let elapsed = self.roll_call.started_at.map_or(f64::INFINITY, |start| self.clock.now.since(start));
        self.schedule(MIN_PERIODS * self.config.probe_interval - elapsed, Timer::RollCall);
    }

    /// Start the roll call or evaluate its latest batch, and probe the next batch.
    pub(super) fn continue_roll_call(&mut self) {
        let probed = std::mem::take(&mut self.roll_call.batch);
        if probed.is_empty() {
            self.roll_call.started_at = Some(self.clock.now);
            self.roll_call.responders.clear();
            self.roll_call.waiting = self.peers.ids().to_vec();
            self.rng.shuffle(&mut self.roll_call.waiting);
        }
        let answered: Vec<NodeId> = probed.iter().copied().filter(|id| self.has_answered_roll_call(id)).collect();
        if 3 * answered.len() > probed.len() {
            self.roll_call.waiting.clear();
        }
        self.roll_call.responders.extend(answered);
        self.roll_call.responders.truncate(BATCH);

        let mut longest_timeout = 0.0;
        while self.roll_call.batch.len() < BATCH
            && let Some(id) = self.roll_call.waiting.pop()
        {
            if self.is_reachable(&id) {
                self.roll_call.batch.push(id);
                self.probe(id, ProbeKind::RollCall);
                longest_timeout = self.direct_timeout(&id).max(longest_timeout);
            }
        }
        self.roll_call.is_active = !self.roll_call.batch.is_empty();
        if self.roll_call.is_active {
            self.schedule(2.0 * longest_timeout, Timer::RollCall);
        }
    }

    fn has_answered_roll_call(&self, id: &NodeId) -> bool {
        self.table.get(id).is_some_and(|entry| Some(entry.last_heartbeat) >= self.roll_call.started_at)
    }
}
