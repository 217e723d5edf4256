//! Joining the cluster, at the start and after a partition, and the removal of members that have left or died.

use std::collections::HashMap;
use std::net::SocketAddr;

use super::machine::Tombstone;
use super::probe::NO_PROBE;
use super::timers::Timer;
use super::{Engine, Event};
use crate::{Error, NodeId, Status, Time, record};

/// Seed addresses, and the progress of joining the cluster through them.
#[derive(Debug, Clone, Default)]
pub(super) struct SeedState {
    given: Vec<SocketAddr>,
    /// Addresses of members that were saved before the last restart.
    remembered: Vec<SocketAddr>,
    /// Member last found at each address. This cache avoids a search through all members, which would dominate the work of an idle node.
    occupants: HashMap<SocketAddr, NodeId>,
    /// Number of join attempts since the latest packet from a member.
    pub(super) attempts: u32,
    pub(super) joining: bool,
    pub(super) refusal_reported: Option<Time>,
}

/// Number of unanswered join attempts after which [`Event::Alone`] is reported.
const ALONE_AFTER: u32 = 3;

/// Maximum delay between join attempts, in seconds. The delay starts at one second.
const MAX_BACKOFF: f64 = 10.0;

/// Minimum interval between reports of refused nodes, in seconds.
pub(super) const REFUSAL_REPORT_INTERVAL: f64 = 60.0;

/// Minimum age at which the own record is re-signed, in seconds. A cluster that starts or recovers has more urgent records to send.
const MIN_RENEWAL_AGE: f64 = 60.0;

/// Return the age in seconds below which this node skips the renewal of its signed record: at most half of `resign_interval`.
pub(super) fn min_renewal_age(resign_interval: f64) -> f64 {
    MIN_RENEWAL_AGE.min(resign_interval / 2.0)
}

impl Engine {
    pub(super) fn join(&mut self, mut seeds: Vec<SocketAddr>) {
        seeds.retain(|address| *address != self.identity.address);
        seeds.truncate(super::EngineConfig::MAX_SEEDS);
        self.seeds.given = seeds;
        self.seeds.occupants.clear();
        self.seeds.attempts = 0;
        self.seeds.joining = !self.seeds.given.is_empty() || !self.seeds.remembered.is_empty();
        self.contact_seeds();
    }

    /// Send a handshake to all seeds, and schedule a retry. Retries end when a seed has sent its membership.
    pub(super) fn contact_seeds(&mut self) {
        if !self.seeds.joining {
            return;
        }
        for address in self.seeds.given.clone() {
            self.send_greeting(address);
        }
        for index in self.fanout.select(self.seeds.remembered.len(), 3) {
            self.send_greeting(self.seeds.remembered[index]);
        }
        self.seeds.attempts += 1;
        if self.seeds.attempts == ALONE_AFTER {
            self.output.events.push(Event::Alone);
        }
        let pause = f64::from(self.seeds.attempts).min(MAX_BACKOFF);
        let jitter = 0.75 + 0.5 * self.rng.unit();
        self.schedule(pause * jitter, Timer::Join);
    }

    /// Load the membership records saved before a restart. Valid ones are merged, and all their addresses serve as further seeds.
    pub(super) fn restore(&mut self, records: &[u8]) -> Result<(), Error> {
        if let Some(Err(error)) = record::split(records).find(Result::is_err) {
            return Err(error);
        }
        let mut addresses = Vec::new();
        self.restoring = true;
        for part in record::split(records).map_while(Result::ok) {
            // A record that is too old or no longer admitted is no error here, and its address is still useful.
            let _ = self.handle_record(&part);
            if part.kind == record::KIND_NODE
                && addresses.len() < self.config.max_members
                && let Ok(contact) = self.checks.contact(part.body())
                && contact.id != self.id
            {
                addresses.extend(contact.address);
            }
        }
        self.restoring = false;
        let keep = self.fanout.select(addresses.len(), super::EngineConfig::MAX_SEEDS);
        self.seeds.occupants.clear();
        self.seeds.remembered = keep.into_iter().map(|index| addresses[index]).collect();
        Ok(())
    }

    /// Contact one dead member or unused seed, so that partitions heal without an operator.
    pub(super) fn heal(&mut self) {
        self.schedule(self.config.heal_interval, Timer::Heal);
        if !self.config.rules.heal || self.leaving.is_leaving() {
            return;
        }
        let dead = self.proven_statuses().filter(|(_, status)| *status == Status::Dead);
        let mut dead: Vec<NodeId> = dead.map(|(id, _)| id).collect();
        dead.sort_unstable();
        let seeds = self.unused_seeds();
        let Some(pick) = self.fanout.select(dead.len() + seeds.len(), 1).first().copied() else { return };
        match dead.get(pick) {
            Some(id) => self.ping(id, NO_PROBE, false, true),
            None => self.send_greeting(seeds[pick - dead.len()]),
        }
    }

    /// Return the seed addresses at which no member is known.
    fn unused_seeds(&mut self) -> Vec<SocketAddr> {
        let all = self.seeds.given.iter().chain(&self.seeds.remembered);
        let mut empty: Vec<SocketAddr> = all.filter(|address| !self.is_occupied(address)).copied().collect();
        if !empty.is_empty() {
            let members = self.order.members().iter();
            let addresses = members.filter_map(|id| self.address(id).map(|address| (address, *id)));
            let found: HashMap<_, _> = addresses.filter(|(address, _)| empty.contains(address)).collect();
            empty.retain(|address| !found.contains_key(address));
            self.seeds.occupants.extend(found);
        }
        empty
    }

    /// Return whether the member last found at a seed address is still there.
    fn is_occupied(&self, seed: &SocketAddr) -> bool {
        self.seeds
            .occupants
            .get(seed)
            .is_some_and(|id| self.address(id) == Some(*seed) && self.order.members().binary_search(id).is_ok())
    }

    /// Re-sign this node's record before it expires, unless it was signed recently. All nodes re-sign after a partition, and further
    /// renewals, gossiped at low priority, would delay the convergence of the membership tables.
    pub(super) fn renew_record(&mut self) {
        let interval = self.config.resign_interval;
        let jitter = 0.9 + 0.2 * self.rng.unit();
        self.schedule(interval * jitter, Timer::Renewal);
        self.renew_if_older(min_renewal_age(interval));
    }

    /// Sign this node's record again if it is at least `age` seconds old.
    fn renew_if_older(&mut self, age: f64) {
        let millis = self.clock.unix_millis.saturating_sub(self.own.contact.issued_at);
        if !self.leaving.is_leaving() && millis as f64 >= age * 1000.0 {
            let _ = self.publish_record(self.incarnation(), Status::Alive); // cannot fail, because the same fields were signed before
        }
    }

    /// Remove dead and departed members whose records have expired, and other outdated state.
    pub(super) fn sweep(&mut self) {
        let now = self.clock.now;
        self.renew_if_older(2.0 * self.config.resign_interval); // timers do not advance while a machine sleeps
        self.budget.sweep(now);
        let is_old = |id: &NodeId| self.contacts.get(id).is_none_or(|contact| self.is_old(contact.issued_at));
        let departed = self.proven_statuses().filter(|(_, status)| matches!(status, Status::Dead | Status::Left));
        let mut old: Vec<NodeId> = departed.map(|(id, _)| id).filter(|id| *id != self.id && is_old(id)).collect();
        old.sort_unstable();
        for id in old {
            self.replace_with_tombstone(&id);
        }
        let age = self.config.tombstone_age;
        self.tombstones.retain(|_, tombstone| now.since(tombstone.since) < age);
        let interval = super::packets::ANSWER_INTERVAL;
        self.last_replies.retain(|id, answered_at| {
            let keep = now.since(*answered_at) < interval;
            if !keep && !self.contacts.contains_key(id) {
                self.links.forget(id); // exchanged a greeting, but never joined
            }
            keep
        });
        self.flaps.sweep(now);
        self.probes.sweep(now);
        self.sweep_suspicions();
        self.check_partition();
    }

    fn replace_with_tombstone(&mut self, id: &NodeId) {
        let Some(precedence) = self.precedence_of(id) else { return };
        self.record_view_change(id, Some(precedence.status()));
        self.partition.count(Some(precedence.status()), None);
        self.table.forget(id);
        self.contacts.remove(id);
        self.certificates.remove(id);
        self.vitals.remove(id);
        self.flaps.forget(id);
        self.broadcasts.replay_guard.forget(id);
        self.links.forget(id);
        if self.tombstones.len() < self.config.max_members {
            let (removed_at, since) = (self.clock.unix_millis, self.clock.now);
            self.tombstones.insert(*id, Tombstone { precedence, removed_at, since });
        }
    }
}
