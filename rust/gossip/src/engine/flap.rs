//! Flap damping: a recovered member is shown as alive after a short hold time, and one that fails repeatedly only after it has been stable
//! for a while. The idea is BGP's route flap damping (RFC 2439), whose penalty also decays more slowly while a route is down (§ 4.2).

use std::collections::HashMap;

use super::Engine;
use super::timers::Timer;
use crate::{IdHashBuilder, NodeId, Status, Time};

/// Flap penalties by member. Each failure adds one point, and [`PENALTY_DECAY`] seconds of stability remove one.
#[derive(Debug, Clone)]
pub(super) struct FlapDamping {
    by_member: HashMap<NodeId, FlapState, IdHashBuilder>,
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
        Self { by_member: HashMap::with_hasher(hasher) }
    }

    /// Return the status that the application sees: a flapping member is shown as unreachable although it is alive.
    pub(super) fn visible(&self, id: &NodeId, status: Status) -> Status {
        if self.is_hidden(id) { status.max(Status::Unreachable) } else { status }
    }

    /// Return whether a member is shown as unreachable although it answers.
    pub(super) fn is_hidden(&self, id: &NodeId) -> bool {
        self.by_member.get(id).is_some_and(|flap| flap.is_hidden)
    }

    pub(super) fn forget(&mut self, id: &NodeId) {
        self.by_member.remove(id);
    }

    /// Remove the entries of members whose flap penalty has decayed.
    pub(super) fn sweep(&mut self, now: Time) {
        self.by_member.retain(|_, flap| flap.is_hidden || flap.penalty(now) > 0.1);
    }
}

impl Engine {
    /// Update a member's flap penalty after a status change. A recovered member is shown as unreachable for a hold time.
    pub(super) fn record_flap(&mut self, id: &NodeId, before: Option<Status>, after: Status) {
        let is_failed = |status: Status| matches!(status, Status::Unreachable | Status::Dead);
        let failed = before == Some(Status::Alive) && is_failed(after);
        let returned = before.is_some_and(is_failed) && after == Status::Alive;
        if !failed && !returned {
            return;
        }
        let (now, allowed) = (self.clock.now, self.config.flaps_allowed);
        let new = FlapState { penalty: 0.0, at: now, is_down: returned, is_hidden: false, returns: 0 };
        let flap = self.flaps.by_member.entry(*id).or_insert(new);
        // The cap keeps the hold time bounded, however often the member fails.
        let penalty = (flap.penalty(now) + f64::from(u8::from(failed))).min(allowed + 0.5);
        let returns = flap.returns + u64::from(returned);
        let damped = if penalty > allowed { (penalty - allowed / 2.0) * PENALTY_DECAY } else { 0.0 };
        let hold = damped.max(self.config.return_hold);
        *flap = FlapState { penalty, at: now, is_down: failed, is_hidden: hold > 0.0, returns };
        if returned && hold > 0.0 {
            self.schedule(hold, Timer::FlapHoldEnd(*id, returns));
        }
    }

    /// Show a recovered member as alive when its flap damping delay ends. `returns` is the member's recovery count when the timer was set;
    /// a different count now means that the timer is obsolete.
    pub(super) fn end_flap_hold(&mut self, id: NodeId, returns: u64) {
        let Some(flap) = self.flaps.by_member.get_mut(&id) else { return };
        if flap.returns != returns {
            return;
        }
        flap.is_hidden = false;
        if self.has_status(&id, Status::Alive) {
            self.record_view_change(&id, Some(Status::Unreachable));
        }
    }
}
