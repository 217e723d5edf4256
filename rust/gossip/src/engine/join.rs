//! Joining the cluster, at the start and after a partition.

use std::collections::HashMap;
use std::net::SocketAddr;

use super::packets::Transport;
use super::probe::NO_PROBE;
use super::timers::{Alarm, Timer};
use super::{Engine, EngineConfig, Event};
use crate::{Error, NodeId, NodeRecord, Status, Time, record};

/// Seed addresses, and the progress of joining the cluster through them.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they occur in any combination")]
pub(super) struct SeedState {
    pub(super) configured: Vec<SocketAddr>,
    /// Addresses of members that were saved before the last restart.
    pub(super) remembered: Vec<SocketAddr>,
    /// Member last found at each address. This cache avoids a search through all members, which would dominate the work of an idle node.
    occupants: HashMap<SocketAddr, NodeId>,
    /// Nodes that have made contact during the join, and have not been asked for their membership.
    reserves: Vec<NodeId>,
    /// Number of join attempts since the latest packet from a member.
    pub(super) attempts: u32,
    pub(super) is_joining: bool,
    /// Whether the node has ever received the membership from another node.
    pub(super) has_met_cluster: bool,
    /// Whether no seed has answered or sent its membership in time, so that broadcasts no longer wait for the first join.
    pub(super) is_alone: bool,
    /// Whether the node founds a cluster if no seed answers: it has no configured seeds, or is among them.
    pub(super) may_found: bool,
    /// Addresses of seeds that have just left, each with the time until which it is greeted.
    vacant: Vec<(SocketAddr, Time)>,
    /// Time of the next attempt. New seeds replace it, so that two series of attempts never run side by side.
    alarm: Alarm,
}

/// Number of unanswered join attempts after which [`Event::Alone`] is reported.
const ALONE_AFTER: u32 = 3;

/// Maximum delay between join attempts, in seconds. The delay starts at one second.
const MAX_BACKOFF: f64 = 10.0;

/// Interval and duration of greeting the address of a seed that has left, in seconds. A seed may restart without seeds of its own.
const VACANT_SEED_SEARCH: (f64, f64) = (0.5, 30.0);

/// Expected number of members that greet the address of a seed that has left.
const VACANT_SEED_SEEKERS: usize = 8;

impl Engine {
    pub(super) fn join(&mut self, mut seeds: Vec<SocketAddr>) {
        self.seeds.may_found = seeds.is_empty() || seeds.contains(&self.identity.address);
        seeds.retain(|address| *address != self.identity.address);
        seeds.truncate(EngineConfig::MAX_SEEDS);
        self.seeds.configured = seeds;
        self.seeds.occupants.clear();
        self.seeds.attempts = 0;
        self.seeds.is_joining = !self.seeds.configured.is_empty() || !self.seeds.remembered.is_empty();
        if !self.seeds.is_joining {
            self.found_cluster();
        }
        self.contact_seeds();
        self.begin_diagnosis();
    }

    /// Complete a join, because the node has the membership of a seed.
    pub(super) fn complete_join(&mut self) {
        if std::mem::take(&mut self.seeds.is_joining) {
            self.output.events.push(Event::Joined);
            self.seeds.has_met_cluster = true;
            self.seeds.reserves.clear();
            self.finish_join();
            self.subscribe();
        }
    }

    /// Ask a node that has made contact during the join for its membership, or keep it in reserve if another one is being asked.
    pub(super) fn join_through(&mut self, id: &NodeId) {
        self.begin_sync(id);
        let reserves = &mut self.seeds.reserves;
        if self.syncs.peer() != Some(*id) && !reserves.contains(id) && reserves.len() < EngineConfig::MAX_SEEDS {
            reserves.push(*id);
        }
        self.replace_departed_seed();
    }

    /// Turn to another seed if the one that is being asked has left.
    pub(super) fn replace_departed_seed(&mut self) {
        if self.seeds.is_joining && self.syncs.peer().is_some_and(|peer| self.has_status(&peer, Status::Left)) {
            self.turn_to_reserve();
        }
    }

    /// Ask a seed from the reserve instead of the current one. Return false if there is none.
    pub(super) fn turn_to_reserve(&mut self) -> bool {
        while let Some(id) = self.seeds.reserves.pop() {
            if self.has_status(&id, Status::Alive) && self.syncs.peer() != Some(id) {
                self.start_round(&id);
                return true;
            }
        }
        false
    }

    /// Let broadcasts continue without the join, so that a full log does not block the application for ever.
    pub(super) fn release_broadcasts(&mut self) {
        self.seeds.is_alone = true;
        self.wake_broadcast_logs(self.clock.now);
    }

    /// Stop waiting for seeds. A node that restarts cannot tell whether a cluster exists, so it keeps its first broadcasts for a while.
    fn found_cluster(&mut self) {
        self.keep_first_broadcasts();
        // The broadcasts of a node that gets its seeds only after its start still wait for the join.
        if self.seeds.is_joining || !self.outgoing.logs.is_empty() {
            self.finish_join();
        }
        self.subscribe();
    }

    pub(super) fn retry_join(&mut self) {
        if self.seeds.alarm.rings(self.clock.now) {
            self.contact_seeds();
        }
    }

    /// Send a handshake to all seeds, and schedule a retry. Retries end when a seed has sent its membership.
    fn contact_seeds(&mut self) {
        if !self.seeds.is_joining {
            return;
        }
        // The application should learn of a problem before it learns that the cluster is founded.
        let attempts_before_founding = 1 + u32::from(self.is_diagnosis_pending());
        if self.seeds.may_found && self.seeds.attempts >= attempts_before_founding && self.awaits_join() {
            self.found_cluster();
        }
        for address in self.seeds.configured.clone() {
            self.send_greeting(address);
        }
        for address in self.target_rng.sample(&self.seeds.remembered, 3) {
            self.send_greeting(address);
        }
        self.seeds.attempts += 1;
        if self.seeds.attempts == ALONE_AFTER {
            self.output.events.push(Event::Alone);
            self.release_broadcasts();
        }
        let pause = f64::from(self.seeds.attempts).min(MAX_BACKOFF);
        let jitter = 0.75 + 0.5 * self.rng.unit();
        let at = self.clock.after(pause * jitter);
        self.seeds.alarm = Alarm::default();
        self.seeds.alarm.advance_to(at);
        self.timers.set(at, Timer::Join);
    }

    /// Load the membership records saved before a restart. Valid ones are merged, and all their addresses serve as further seeds.
    pub(super) fn restore(&mut self, records: &[u8]) -> Result<(), Error> {
        if let Some(Err(error)) = record::split(records).find(Result::is_err) {
            return Err(error);
        }
        let mut addresses = Vec::new();
        self.is_restoring = true;
        for part in record::split(records).map_while(Result::ok) {
            // A record that is too old or no longer admitted is no error here, and its address is still useful.
            let _ = self.handle_record(&part);
            if part.kind == record::KIND_NODE
                && addresses.len() < self.config.max_members
                && let Some(address) = self.signed_address(part.body())
            {
                addresses.push(address);
            }
        }
        self.is_restoring = false;
        if !addresses.is_empty() {
            // The records may be only a part of the membership.
            let earlier: Vec<_> =
                self.seeds.remembered.iter().filter(|seed| !addresses.contains(seed)).copied().collect();
            addresses.extend(earlier);
            self.seeds.occupants.clear();
            self.seeds.remembered = self.target_rng.sample(&addresses, EngineConfig::MAX_SEEDS);
        }
        Ok(())
    }

    /// Return the address in a valid node record of another node. A record that the table has is not verified again.
    fn signed_address(&self, body: &[u8]) -> Option<SocketAddr> {
        let id = NodeRecord::peek_id(body).ok().filter(|id| *id != self.id)?;
        match self.contacts.get(&id) {
            Some(known) if known.bytes() == body => known.address,
            _ => self.signatures.verify_node_record(body).ok()?.address,
        }
    }

    /// Begin to greet the address of a member that has left, if that address is a seed.
    pub(super) fn watch_vacant_seed(&mut self, id: &NodeId) {
        let Some(address) = self.address(id).filter(|address| self.seeds.configured.contains(address)) else { return };
        if self.target_rng.below(self.size()) < VACANT_SEED_SEEKERS {
            self.watch_vacant_address(address, VACANT_SEED_SEARCH.1);
        }
    }

    /// Greet an address until a member is there, for at most `seconds`.
    pub(super) fn watch_vacant_address(&mut self, address: SocketAddr, seconds: f64) {
        if self.seeds.vacant.is_empty() {
            self.schedule(VACANT_SEED_SEARCH.0, Timer::VacantSeed);
        }
        self.seeds.vacant.retain(|(other, _)| *other != address);
        self.seeds.vacant.push((address, self.clock.after(seconds)));
    }

    /// Greet the addresses of seeds that have left. A node that has answered gets a ping, because a greeting does not make it know this one.
    pub(super) fn greet_vacant_seeds(&mut self) {
        for (address, until) in std::mem::take(&mut self.seeds.vacant) {
            if let Some(id) = self.peers.ids().iter().find(|id| self.address(id) == Some(address)).copied() {
                self.ping_with_own_record(&id, NO_PROBE, Transport::Udp);
            } else if self.clock.now < until && !self.leaving.is_leaving() {
                self.send_greeting(address);
                self.seeds.vacant.push((address, until));
            }
        }
        if !self.seeds.vacant.is_empty() {
            self.schedule(VACANT_SEED_SEARCH.0, Timer::VacantSeed);
        }
    }

    /// Return the seed addresses at which no member is known: the configured ones, and the remembered ones.
    pub(super) fn unused_seeds(&mut self) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let all = self.seeds.configured.iter().chain(&self.seeds.remembered);
        let mut unused: Vec<SocketAddr> = all.filter(|address| !self.is_occupied(address)).copied().collect();
        if !unused.is_empty() {
            let members = self.peers.ids().iter();
            let addresses = members.filter_map(|id| self.address(id).map(|address| (address, *id)));
            let found: HashMap<_, _> = addresses.filter(|(address, _)| unused.contains(address)).collect();
            unused.retain(|address| !found.contains_key(address));
            self.seeds.occupants.extend(found);
        }
        unused.into_iter().partition(|address| self.seeds.configured.contains(address))
    }

    /// Return whether the member last found at a seed address is still there.
    fn is_occupied(&self, seed: &SocketAddr) -> bool {
        self.seeds
            .occupants
            .get(seed)
            .is_some_and(|id| self.address(id) == Some(*seed) && self.peers.ids().binary_search(id).is_ok())
    }
}
