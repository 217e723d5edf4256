//! Flap damping: a recovered member is shown as alive after a short hold time, and one that fails repeatedly only after it has been stable
//! for a while. The idea is BGP's route flap damping (RFC 2439), whose penalty also decays more slowly while a route is down (§ 4.2).

use std::collections::HashMap;

use super::Engine;
use super::timers::Timer;
use crate::{IdHashBuilder, NodeId, Status, Time};

/// Source of a failure. Each source has its own penalties, so that this node's verdicts never affect a member's proven status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// A failure certificate.
    Proven,
    /// A verdict of this node alone.
    Local,
}

/// Flap penalties by source and member. Each failure adds one point, and [`PENALTY_DECAY`] seconds of stability remove one.
#[derive(Debug, Clone)]
pub(super) struct FlapDamping {
    by_evidence: [HashMap<NodeId, FlapState, IdHashBuilder>; 2],
}

#[derive(Debug, Clone, Copy)]
struct FlapState {
    penalty: f64,
    /// Time of the member's latest failure or recovery, at which `penalty` was computed.
    at: Time,
    is_down: bool,
    is_hidden: bool,
    /// Number of times that the member has recovered. Identifies outdated hold timers.
    returns: u64,
}

/// Time in seconds of stability that removes one failure from the penalty.
const PENALTY_DECAY: f64 = 60.0;

impl FlapState {
    fn penalty(&self, now: Time) -> f64 {
        let stable_for = if self.is_down { 0.0 } else { now.since(self.at) };
        (self.penalty - stable_for / PENALTY_DECAY).max(0.0)
    }
}

impl FlapDamping {
    pub(super) fn new(hasher: IdHashBuilder) -> Self {
        Self { by_evidence: std::array::from_fn(|_| HashMap::with_hasher(hasher)) }
    }

    /// Return the status that the application sees: a flapping member is shown as unreachable although it is alive.
    pub(super) fn visible(&self, evidence: Evidence, id: &NodeId, status: Status) -> Status {
        if self.is_hidden(evidence, id) { status.max(Status::Unreachable) } else { status }
    }

    /// Return whether a member is shown as unreachable although it answers.
    pub(super) fn is_hidden(&self, evidence: Evidence, id: &NodeId) -> bool {
        self.by_evidence[evidence as usize].get(id).is_some_and(|flap| flap.is_hidden)
    }

    pub(super) fn forget(&mut self, id: &NodeId) {
        for flaps in &mut self.by_evidence {
            flaps.remove(id);
        }
    }

    /// Remove the entries of members whose flap penalty has decayed.
    pub(super) fn sweep(&mut self, now: Time) {
        for flaps in &mut self.by_evidence {
            flaps.retain(|_, flap| flap.is_hidden || flap.penalty(now) > 0.1);
        }
    }
}

impl Engine {
    /// Update a member's flap penalty after a status change. A recovered member is shown as unreachable for a hold time.
    pub(super) fn record_flap(&mut self, evidence: Evidence, id: &NodeId, before: Option<Status>, after: Status) {
        let is_failed = |status: Status| matches!(status, Status::Unreachable | Status::Dead);
        let failed = before == Some(Status::Alive) && is_failed(after);
        // A member that has failed may have had another status since, for example because the news of its leave came late.
        let is_down = self.flaps.by_evidence[evidence as usize].get(id).is_some_and(|flap| flap.is_down);
        let returned = (is_down || before.is_some_and(is_failed)) && after == Status::Alive;
        if !failed && !returned {
            return;
        }
        let (now, allowed) = (self.clock.now, self.config.flaps_allowed);
        let new = FlapState { penalty: 0.0, at: now, is_down: returned, is_hidden: false, returns: 0 };
        let flap = self.flaps.by_evidence[evidence as usize].entry(*id).or_insert(new);
        // The cap keeps the hold time bounded, however often the member fails.
        let penalty = (flap.penalty(now) + f64::from(u8::from(failed))).min(allowed + 0.5);
        let returns = flap.returns + u64::from(returned);
        let damped = if penalty > allowed { (penalty - allowed / 2.0) * PENALTY_DECAY } else { 0.0 };
        let hold = damped.max(self.config.return_hold);
        *flap = FlapState { penalty, at: now, is_down: failed, is_hidden: hold > 0.0, returns };
        if returned && hold > 0.0 {
            self.schedule(hold, Timer::FlapHoldEnd(evidence, *id, returns));
        }
    }

    /// Show a recovered member as alive when its flap damping delay ends. `returns` is the member's recovery count when the timer was set;
    /// a different count now means that the timer is obsolete.
    pub(super) fn end_flap_hold(&mut self, evidence: Evidence, id: NodeId, returns: u64) {
        let Some(&flap) = self.flaps.by_evidence[evidence as usize].get(&id) else { return };
        if flap.returns != returns {
            return;
        }
        if !flap.is_down && self.has_status(&id, Status::Alive) {
            self.record_local_change(&id);
        }
        self.flaps.by_evidence[evidence as usize].insert(id, FlapState { is_hidden: false, ..flap });
    }
}
