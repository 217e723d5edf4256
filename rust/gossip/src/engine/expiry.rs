//! Expiry of signed records: a node renews its own record in time, and removes dead and departed members whose records have expired.

use super::Engine;
use super::contact::VerifiedNodeRecord;
use super::packets::ANSWER_INTERVAL;
use super::timers::Timer;
use crate::{NodeId, Status, Time, VersionedStatus};

/// Interval for removing old tombstones, suspicions and the like, in seconds.
pub(super) const SWEEP_INTERVAL: f64 = 10.0;

/// Minimum age at which the own record is re-signed, in seconds. A cluster that starts or recovers has more urgent records to send.
const MIN_RENEWAL_AGE: f64 = 60.0;

/// Return the age in seconds below which this node skips the renewal of its signed record: at most half of `resign_interval`.
pub(super) fn min_renewal_age(resign_interval: f64) -> f64 {
    MIN_RENEWAL_AGE.min(resign_interval / 2.0)
}

/// Data kept about a forgotten member, so that old records cannot bring it back.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tombstone {
    precedence: VersionedStatus,
    /// Unix time at which the member's last record has expired, in milliseconds. The local clock may be wrong at the removal.
    expired_at: u64,
    since: Time,
}

impl Tombstone {
    /// Return whether the tombstone invalidates a record: one of the same or an earlier incarnation, signed before `expired_at`.
    pub(super) fn covers(&self, contact: &VerifiedNodeRecord) -> bool {
        self.precedence >= contact.precedence && contact.issued_at <= self.expired_at
    }
}

impl Engine {
    /// Re-sign this node's record before it expires, unless it was signed recently. All nodes re-sign after a partition, and further
    /// renewals, gossiped at low priority, would delay the convergence of the membership tables.
    pub(super) fn renew_record(&mut self) {
        let interval = self.config.resign_interval;
        let jitter = 0.9 + 0.2 * self.rng.unit();
        self.schedule(interval * jitter, Timer::Renewal);
        self.renew_if_older(min_renewal_age(interval));
    }

    /// Sign this node's record again if it is at least `age` seconds old, or dated in the future.
    fn renew_if_older(&mut self, age: f64) {
        let millis = self.clock.unix_millis.saturating_sub(self.own.contact.issued_at);
        if !self.leaving.is_leaving() && (millis as f64 >= age * 1000.0 || self.is_own_record_postdated()) {
            let _ = self.publish_record(self.incarnation(), Status::Alive); // cannot fail, because the same fields were signed before
        }
    }

    /// Remove dead and departed members whose records have expired, and other outdated state. Schedule the next sweep.
    pub(super) fn sweep(&mut self) {
        let now = self.clock.now;
        self.renew_if_older(2.0 * self.config.resign_interval); // timers do not advance while a machine sleeps
        self.budget.sweep(now);
        self.sweep_clock_jumps();
        let is_expired = |id: &NodeId| self.contacts.get(id).is_none_or(|contact| self.has_surely_expired(contact));
        let departed = self.proven_statuses().filter(|(_, status)| matches!(status, Status::Dead | Status::Left));
        let departed = departed.map(|(id, _)| id).chain(self.unproven(Status::Dead));
        let mut old: Vec<NodeId> = departed.filter(|id| *id != self.id && is_expired(id)).collect();
        old.sort_unstable();
        for id in old {
            self.replace_with_tombstone(&id);
        }
        let age = self.config.tombstone_age;
        self.tombstones.retain(|_, tombstone| now.since(tombstone.since) < age);
        self.last_replies.retain(|id, answered_at| {
            let keep = now.since(*answered_at) < ANSWER_INTERVAL;
            if !keep && !self.contacts.contains_key(id) {
                self.links.forget(id); // exchanged a greeting, but never joined
            }
            keep
        });
        self.admission_deadlines.retain(|id, _| self.contacts.contains_key(id));
        self.flaps.sweep(now);
        self.probes.sweep(now);
        self.sweep_suspicions();
        self.sweep_verdicts();
        self.sweep_watched_addresses();
        self.check_partition();
        self.schedule(SWEEP_INTERVAL, Timer::Sweep);
    }

    fn replace_with_tombstone(&mut self, id: &NodeId) {
        let Some(precedence) = self.precedence_of(id) else { return };
        self.record_view_change(id, Some(precedence.status()));
        self.partition.update_count(Some(precedence.status()), None);
        self.drop_suspicion(id);
        self.peers.remove(id);
        self.table.forget(id);
        let issued_at = self.contacts.remove(id).map(|contact| contact.issued_at);
        self.certificates.remove(id);
        self.vitals.remove(id);
        self.flaps.forget(id);
        self.update_cursors(id);
        self.update_subscription(id);
        self.update_tags(id);
        self.outgoing.witnessed_deaths.remove(id);
        self.incoming.forget(id);
        self.links.forget(id);
        if self.tombstones.len() < self.config.max_members {
            let lifetime = (self.config.record_age * 1000.0) as u64;
            let expired_at = issued_at.map_or(self.clock.unix_millis, |issued_at| issued_at.saturating_add(lifetime));
            self.tombstones.insert(*id, Tombstone { precedence, expired_at, since: self.clock.now });
        }
    }
}
