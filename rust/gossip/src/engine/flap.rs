//! Flap damping: a recovered member is shown as alive after a short hold time, and one that fails repeatedly only after it has been stable
//! for a while. The idea is BGP's route flap damping (RFC 2439), whose penalty also decays more slowly while a route is down (§ 4.2).
//!
//! This node applies the short hold itself. It only tells a flapping member of the longer one, and follows that member's record: see
//! `self_view.rs`.

use std::collections::{HashMap, HashSet};

use super::timers::Timer;
use super::{Engine, FailureCertificate};
use crate::{IdHashBuilder, NodeId, Status, Time};

/// Source of a failure. Each source has its own holds, so that this node's verdicts never affect a member's proven status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// A failure certificate.
    Proven,
    /// A verdict of this node alone, which adds no penalty.
    Local,
}

/// Flap penalties by source and member. Each failure adds one point, and [`PENALTY_DECAY`] seconds of stability remove one.
#[derive(Debug, Clone)]
pub(super) struct FlapDamping {
    by_evidence: [HashMap<NodeId, FlapState, IdHashBuilder>; 2],
    /// Other members whose records say that they are hidden.
    announced: HashSet<NodeId, IdHashBuilder>,
}

#[derive(Debug, Clone, Copy)]
struct FlapState {
    penalty: f64,
    /// Time of the member's latest failure or recovery, at which `penalty` was computed.
    at: Time,
    /// Hold time that `penalty` calls for, in seconds from the member's recovery.
    hold: f64,
    is_down: bool,
    is_hidden: bool,
    /// Number of times that the member has recovered. Identifies outdated hold timers.
    returns: u64,
}

/// Time in seconds of stability that removes one failure from the penalty.
const PENALTY_DECAY: f64 = 60.0;

/// Maximum hold time of a flapping member, in seconds.
pub(super) const MAX_HOLD: f64 = 60.0;

/// Maximum penalty above `flaps_allowed`. The hold time grows with the square of the excess, and reaches [`MAX_HOLD`] here.
const MAX_EXCESS: f64 = 3.0;

impl FlapState {
    fn penalty(&self, now: Time) -> f64 {
        let stable_for = if self.is_down { 0.0 } else { now.since(self.at) };
        (self.penalty - stable_for / PENALTY_DECAY).max(0.0)
    }

    /// Return whether a hold time above `return_hold` is running, or awaits the member.
    fn is_damped(&self, now: Time, return_hold: f64) -> bool {
        self.hold > return_hold && (self.is_down || now.since(self.at) < self.hold)
    }
}

impl FlapDamping {
    pub(super) fn new(hasher: IdHashBuilder) -> Self {
        Self {
            by_evidence: std::array::from_fn(|_| HashMap::with_hasher(hasher)),
            announced: HashSet::with_hasher(hasher),
        }
    }

    fn state(&self, evidence: Evidence, id: &NodeId) -> Option<&FlapState> {
        self.by_evidence[evidence as usize].get(id)
    }

    /// Return whether the record of another member says that the member is hidden.
    pub(super) fn is_announced(&self, id: &NodeId) -> bool {
        self.announced.contains(id)
    }

    pub(super) fn set_announced(&mut self, id: &NodeId, is_announced: bool) {
        if is_announced {
            self.announced.insert(*id);
        } else {
            self.announced.remove(id);
        }
    }

    /// Return the status that the application sees: a flapping member is shown as unreachable although it is alive.
    pub(super) fn visible(&self, evidence: Evidence, id: &NodeId, status: Status) -> Status {
        if self.is_hidden(evidence, id) { status.max(Status::Unreachable) } else { status }
    }

    /// Return whether a member is shown as unreachable although it answers.
    pub(super) fn is_hidden(&self, evidence: Evidence, id: &NodeId) -> bool {
        self.state(evidence, id).is_some_and(|flap| flap.is_hidden)
            || (evidence == Evidence::Proven && self.is_announced(id))
    }

    pub(super) fn forget(&mut self, id: &NodeId) {
        self.announced.remove(id);
        for flaps in &mut self.by_evidence {
            flaps.remove(id);
        }
    }

    /// Remove the entries of members whose flap penalty has decayed.
    pub(super) fn sweep(&mut self, now: Time) {
        for flaps in &mut self.by_evidence {
            flaps.retain(|_, flap| flap.is_down || flap.is_hidden || flap.penalty(now) > 0.1);
        }
    }
}

impl Engine {
    /// Update a member's flap penalty after a status change. A recovered member is shown as unreachable for `return_hold`.
    pub(super) fn record_flap(&mut self, evidence: Evidence, id: &NodeId, before: Option<Status>, after: Status) {
        let failed = before == Some(Status::Alive)
            && matches!(after, Status::Unreachable | Status::Dead)
            && (evidence == Evidence::Local || self.counts_as_flap(id));
        // A member that has failed may have had another status since, for example because the news of its leave came late.
        let is_down = self.flaps.state(evidence, id).is_some_and(|flap| flap.is_down);
        let returned = is_down && after == Status::Alive;
        if !failed && !returned {
            return;
        }
        let (now, allowed) = (self.clock.now, self.config.flaps_allowed);
        // The verdicts of a hidden node have come from its own outage.
        let is_own_fault = returned && evidence == Evidence::Local && self.self_view.is_hidden;
        let short_hold = if is_own_fault { 0.0 } else { self.config.return_hold };
        let new = FlapState { penalty: 0.0, at: now, hold: 0.0, is_down: false, is_hidden: false, returns: 0 };
        let flap = self.flaps.by_evidence[evidence as usize].entry(*id).or_insert(new);
        let points = f64::from(u8::from(failed && evidence == Evidence::Proven));
        let penalty = (flap.penalty(now) + points).min(allowed + MAX_EXCESS);
        let excess = (penalty - allowed).max(0.0) / MAX_EXCESS;
        let hold = (MAX_HOLD * excess * excess).max(short_hold);
        let returns = flap.returns + u64::from(returned);
        *flap = FlapState { penalty, at: now, hold, is_down: failed, is_hidden: short_hold > 0.0, returns };
        if returned && short_hold > 0.0 {
            self.schedule(short_hold, Timer::FlapHoldEnd(evidence, *id, returns));
        }
    }

    /// Return whether a proven failure is the member's own. A log replays old failures all at once, and after a partition, the other side
    /// brings certificates against members that this node has reached all the time.
    fn counts_as_flap(&self, id: &NodeId) -> bool {
        !self.is_restoring && self.certificates.get(id).is_none_or(|certificate| self.has_stable_accuser(certificate))
    }

    pub(super) fn has_stable_accuser(&self, certificate: &FailureCertificate) -> bool {
        certificate.accusations.iter().any(|accusation| self.is_stable(&accusation.accuser()))
    }

    /// Return whether a member has neither failed nor is hidden after a failure, apart from this node's verdicts.
    pub(super) fn is_stable(&self, id: &NodeId) -> bool {
        let has_failed = self.flaps.state(Evidence::Proven, id).is_some_and(|flap| flap.is_down || flap.is_hidden);
        !has_failed && !self.flaps.is_announced(id)
    }

    /// Return the time for which a member that has recovered should stay hidden, in seconds.
    pub(super) fn remaining_hold(&self, id: &NodeId) -> f64 {
        let (now, short) = (self.clock.now, self.config.return_hold);
        let remaining = |evidence| {
            let flap = self.flaps.state(evidence, id).filter(|flap| !flap.is_down)?;
            let hold = if flap.is_damped(now, short) && self.damps_most() { short } else { flap.hold };
            Some(hold - now.since(flap.at))
        };
        [Evidence::Proven, Evidence::Local].into_iter().filter_map(remaining).fold(0.0, f64::max)
    }

    /// Return whether more than half of the members seem to flap, which means that this node's side of the network does.
    fn damps_most(&self) -> bool {
        let flaps = self.flaps.by_evidence[Evidence::Proven as usize].iter();
        let damped = flaps.filter(|(_, flap)| flap.is_damped(self.clock.now, self.config.return_hold));
        2 * damped.filter(|(id, _)| self.is_current_member(id)).count() > self.size()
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
