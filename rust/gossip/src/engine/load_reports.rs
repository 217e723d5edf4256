//! Gossip of the node's own load.

use super::Engine;
use super::gossip::NO_LIMIT;
use super::timers::Timer;
use crate::{Priority, SignedVitals, Vitals};

/// Minimum interval between gossiped load reports, in seconds. In between, only pings and acks carry the load.
const VITALS_INTERVAL: f64 = 5.0;

impl Engine {
    /// Set this node's load, which is piggybacked on pings and acks. A significant change is also gossiped.
    pub(super) fn set_vitals(&mut self, vitals: Vitals) {
        self.own.vitals = vitals;
        if !self.own.is_load_report_scheduled && differs_significantly(&vitals, &self.own.gossiped_vitals) {
            self.gossip_vitals();
        }
    }

    /// Gossip a signed load report if this node's load has changed significantly since the last one.
    pub(super) fn gossip_vitals(&mut self) {
        self.own.is_load_report_scheduled = false;
        if !differs_significantly(&self.own.vitals, &self.own.gossiped_vitals) || self.leaving.is_leaving() {
            return;
        }
        self.own.vitals_seq += 1;
        let (incarnation, seq) = (self.incarnation(), self.own.vitals_seq);
        if let Ok(report) = SignedVitals::sign(&self.identity.keys, incarnation, seq, self.own.vitals) {
            self.own.gossiped_vitals = self.own.vitals;
            self.own.is_load_report_scheduled = true;
            self.schedule(VITALS_INTERVAL, Timer::LoadReport);
            self.queue(self.id, Priority::Application, &report.framed(), NO_LIMIT);
        }
    }
}

/// Return whether the load has changed enough to gossip it: the draining flag, 10 % of the capacity, or about 20 % of the sessions.
fn differs_significantly(now: &Vitals, gossiped: &Vitals) -> bool {
    now.draining != gossiped.draining
        || now.load.abs_diff(gossiped.load) >= 100
        || now.sessions.abs_diff(gossiped.sessions) > 10 + gossiped.sessions / 5
}
