//! Probes of members: directly, then through other members and over a stream (SWIM §4.1; Lifeguard §III; memberlist's TCP fallback).

use std::collections::HashMap;

use super::Engine;
use super::config::DetectionProtocol;
use super::packets::Transport;
use super::timers::Timer;
use super::wire::{Message, PING, Ping};
use crate::{Error, MemberEntry, NodeId, Status, Time, record};

/// Running probes, and indirect probes on behalf of others.
#[derive(Debug, Clone, Default)]
pub(super) struct ProbeTracker {
    next_nonce: u32,
    running: HashMap<u32, Probe>,
    indirect_probes: HashMap<u32, IndirectProbe>,
    /// Offset in milliseconds that is subtracted from Unix time to compute the number of the current probe period. Set by the first probe.
    base: Option<u64>,
}

#[derive(Debug, Clone)]
struct Probe {
    target: NodeId,
    incarnation: u64,
    started_at: Time,
    /// Whether the indirect probes have started.
    is_indirect: bool,
    /// Whether the probe was scheduled, and not triggered by an accusation. Only scheduled probes affect the local health score.
    is_scheduled: bool,
    helpers: Vec<NodeId>,
    nacks: usize,
}

#[derive(Debug, Clone)]
struct IndirectProbe {
    requester: NodeId,
    nonce: u32,
    subject: NodeId,
    started_at: Time,
}

/// Maximum number of simultaneous indirect probes, which bounds the work that other members can cause.
const MAX_INDIRECT_PROBES: usize = 1 << 10;

/// Time in seconds after which an indirect probe is removed. No answer comes that late.
const INDIRECT_PROBE_TTL: f64 = 10.0;

/// Nonce of pings that are not part of a probe. Their ack still clears a suspicion.
pub(super) const NO_PROBE: u32 = 0;

/// Maximum number of simultaneous probes caused by accusations.
const MAX_PROBES: usize = 1 << 8;

impl ProbeTracker {
    fn nonce(&mut self) -> u32 {
        self.next_nonce = self.next_nonce.wrapping_add(1);
        self.next_nonce
    }

    /// Count a nack from a member that was asked for an indirect probe. A nack shows that this node's own network works (Lifeguard).
    pub(super) fn record_nack(&mut self, nonce: u32, sender: &NodeId) {
        if let Some(probe) = self.running.get_mut(&nonce)
            && probe.helpers.contains(sender)
        {
            probe.nacks += 1;
        }
    }

    pub(super) fn sweep(&mut self, now: Time) {
        self.indirect_probes.retain(|_, request| now.since(request.started_at) < INDIRECT_PROBE_TTL);
    }
}

/// Local health score (Lifeguard §III-A), with which a node that misses many answers suspects itself first. 0 is healthy; timeouts and the
/// probe interval grow with the score.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalHealth {
    score: u32,
    max: u32,
}

impl LocalHealth {
    /// Maximum score (Lifeguard's S), at which timeouts and the probe interval are nine times their normal length.
    pub(super) const MAX: u32 = 8;

    pub(super) fn new(max: u32) -> Self {
        Self { score: 0, max }
    }

    /// Raise the score for signs that this node itself is unhealthy: unanswered probes, missing nacks, accusations against it, stalls.
    pub(super) fn record_failures(&mut self, by: u32) {
        self.score = (self.score + by).min(self.max);
    }

    pub(super) fn record_success(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Return the multiplier that lengthens probe timeouts and the probe interval while this node is unhealthy: 1 for a healthy node.
    pub(super) fn factor(&self) -> f64 {
        f64::from(self.score + 1)
    }
}

impl Engine {
    /// Probe the next member, and schedule the following probe.
    pub(super) fn probe_next(&mut self) {
        let interval = self.config.probe_interval;
        self.schedule(interval * self.health.factor(), Timer::NextProbe);
        self.check_partition();
        if self.config.rules.byzantine {
            self.send_false_records();
        }
        let millis = (interval * 1000.0) as u64;
        let now = self.clock.unix_millis;
        // Offset by half a period, so that a timer that fires slightly early still computes the right period number.
        let base = *self.probes.base.get_or_insert(now % millis.max(1) + millis / 2);
        let number = (now + 2 * millis - base.min(now)) / millis.max(1);
        if let Some(target) = self.peers.next_target(number, &mut self.rng) {
            self.counters.probes += 1;
            self.probe(target, true);
        }
    }

    /// Start a probe of `target`, unless one is running. A scheduled probe waits for a direct ack first; a probe that verifies
    /// a suspicion also starts the indirect probes at once.
    pub(super) fn probe(&mut self, target: NodeId, is_scheduled: bool) {
        let running = &self.probes.running;
        if running.values().any(|probe| probe.target == target) || (!is_scheduled && running.len() >= MAX_PROBES) {
            return;
        }
        let Some(incarnation) = self.incarnation_of(&target) else { return };
        let nonce = self.probes.nonce();
        let started_at = self.clock.now;
        let probe =
            Probe { target, incarnation, started_at, is_indirect: false, is_scheduled, helpers: Vec::new(), nacks: 0 };
        self.probes.running.insert(nonce, probe);

        self.ping(&target, nonce);
        if is_scheduled {
            let wait = self.direct_timeout(&target) * self.health.factor();
            self.schedule(wait, Timer::ProbeTimeout(nonce));
        } else {
            self.probe_indirectly(nonce);
        }
    }

    fn direct_timeout(&self, target: &NodeId) -> f64 {
        if self.is_other_protocol() {
            self.config.probe_timeout_max
        } else {
            self.round_trips.timeout(self.zone_hash(target))
        }
    }

    /// Continue a probe after a timeout: start the indirect probes, or end it as failed.
    pub(super) fn probe_timed_out(&mut self, nonce: u32) {
        if self.probes.running.get(&nonce).is_some_and(|probe| !probe.is_indirect) {
            self.probe_indirectly(nonce);
        } else if let Some(probe) = self.probes.running.remove(&nonce) {
            self.probe_failed(&probe);
        }
    }

    fn probe_indirectly(&mut self, nonce: u32) {
        let Some(target) = self.probes.running.get(&nonce).map(|probe| probe.target) else { return };
        let mut helpers = self.target_rng.sample(self.peers.ids(), self.config.indirect_probes + 1);
        helpers.retain(|id| *id != target && self.is_reachable(id));
        helpers.truncate(self.config.indirect_probes);
        for id in &helpers {
            self.send(id, &Message::PingRequest { nonce, subject: target });
        }
        if self.config.rules.detection != DetectionProtocol::Swim {
            self.ping_with_own_record(&target, nonce, Transport::Tcp);
        }
        let direct = self.direct_timeout(&target);
        let wait = if self.is_other_protocol() {
            self.config.probe_interval - direct
        } else {
            self.ping_with_own_record(&target, nonce, Transport::Udp); // the first ping may have been lost, or encrypted for an earlier epoch
            helpers.iter().map(|id| self.direct_timeout(id)).fold(direct, f64::max) + direct
        };
        self.schedule(wait * self.health.factor(), Timer::ProbeTimeout(nonce));
        if let Some(probe) = self.probes.running.get_mut(&nonce) {
            probe.is_indirect = true;
            probe.helpers = helpers;
        }
    }

    fn probe_failed(&mut self, probe: &Probe) {
        let Some(current) = self.precedence_of(&probe.target) else { return };
        let confirms = self.is_other_protocol() && current.status() == Status::Suspect;
        if current.incarnation() != probe.incarnation || current.status() != Status::Alive && !confirms {
            return; // it has answered in the meantime, or no answer was expected
        }
        if probe.is_scheduled && !confirms {
            self.counters.probes_failed += 1;
            // If other members have no answer either, the target is at fault, and not this node (Lifeguard §III-A).
            let missing = probe.helpers.len().saturating_sub(probe.nacks);
            self.health.record_failures(if probe.helpers.is_empty() { 1 } else { missing as u32 });
        }
        self.suspect(&probe.target, probe.incarnation);
    }

    /// Send a ping with piggybacked gossip, and with the failure reports about the target, so that the target can refute them.
    pub(super) fn ping(&mut self, target: &NodeId, nonce: u32) {
        let records = self.piggybacked_records(target);
        let message = Message::Ping(self.ping_payload(nonce, &records));
        self.send(target, &message);
    }

    /// Send a ping that carries this node's record instead of gossip, for a target that may not be able to decrypt packets without it.
    pub(super) fn ping_with_own_record(&mut self, target: &NodeId, nonce: u32, transport: Transport) {
        let mut records = Vec::new();
        self.write_evidence(target, &mut records);
        let message = Message::Ping(self.ping_payload(nonce, &records));
        self.send_as(target, &message, transport, true);
    }

    fn ping_payload<'a>(&mut self, nonce: u32, records: &'a [u8]) -> Ping<'a> {
        Ping { nonce, root: self.table.cached_root(), vitals: self.own.vitals, records }
    }

    /// Return the records for a ping or ack: the failure reports about `target`, then as much gossip as fits.
    fn piggybacked_records(&mut self, target: &NodeId) -> Vec<u8> {
        let mut records = Vec::new();
        self.write_evidence(target, &mut records);
        let room = self.record_space(PING).saturating_sub(records.len());
        self.buffer.next_batch(room, |change| records.extend_from_slice(change));
        records
    }

    /// Append all failure reports and bans about a member to `out`, so that the member can refute them (Lifeguard's buddy system).
    pub(super) fn write_evidence(&self, subject: &NodeId, out: &mut Vec<u8>) {
        let Some(current) = self.precedence_of(subject) else { return };
        if current.status() == Status::Suspect {
            self.suspicions.write(subject, out);
        }
        if let Some(certificate) = self.certificates.get(subject) {
            certificate.write(out);
        }
        if current.status() == Status::Dead {
            record::write_status(out, subject, current);
        }
        if let Some(ban) = self.bans.get(subject) {
            ban.write(out);
        }
    }

    pub(super) fn handle_ping(&mut self, sender: &NodeId, ping: &Ping<'_>, transport: Transport) -> Result<(), Error> {
        self.ingest(ping.records)?;
        self.record_activity(sender, ping);
        if self.leaving.has_stopped {
            return Ok(());
        }
        let records = self.piggybacked_records(sender);
        let ack = Message::Ack(self.ping_payload(ping.nonce, &records));
        self.send_as(sender, &ack, transport, false);
        self.compare_roots(sender, ping.root);
        Ok(())
    }

    pub(super) fn handle_ack(&mut self, sender: &NodeId, ack: &Ping<'_>, transport: Transport) -> Result<(), Error> {
        self.ingest(ack.records)?;
        self.record_activity(sender, ack);
        self.compare_roots(sender, ack.root);
        if self.probes.indirect_probes.get(&ack.nonce).is_some_and(|request| request.subject == *sender)
            && let Some(IndirectProbe { requester, nonce, .. }) = self.probes.indirect_probes.remove(&ack.nonce)
        {
            self.clear_suspicion(sender);
            let ack = Message::Ack(self.ping_payload(nonce, &[]));
            self.send(&requester, &ack);
            return Ok(());
        }
        let Some(probe) = self.probes.running.get(&ack.nonce) else {
            self.clear_suspicion(sender); // late, or to a ping outside of probes; it still shows that the member receives packets
            return Ok(());
        };
        if probe.target != *sender && !probe.helpers.contains(sender) {
            return Ok(());
        }
        let Some(probe) = self.probes.running.remove(&ack.nonce) else { return Ok(()) };
        if probe.target == *sender && !probe.is_indirect && transport == Transport::Udp {
            self.round_trips.record(self.zone_hash(sender), self.clock.now.since(probe.started_at));
        }
        if probe.is_scheduled {
            self.health.record_success();
        }
        self.clear_suspicion(&probe.target);
        Ok(())
    }

    /// Update a member's last heartbeat and load from its ping or ack.
    fn record_activity(&mut self, sender: &NodeId, ping: &Ping<'_>) {
        if let Some(entry) = self.table.get(sender) {
            self.table.merge_entry(&MemberEntry { last_heartbeat: self.clock.now, ..entry }, self.clock.now);
        }
        self.vitals.insert(*sender, ping.vitals);
    }

    pub(super) fn handle_ping_request(&mut self, requester: &NodeId, nonce: u32, subject: &NodeId) {
        if *subject == self.id
            || self.probes.indirect_probes.len() >= MAX_INDIRECT_PROBES
            || !self.contacts.contains_key(subject)
        {
            return;
        }
        let own_nonce = self.probes.nonce();
        let request = IndirectProbe { requester: *requester, nonce, subject: *subject, started_at: self.clock.now };
        self.probes.indirect_probes.insert(own_nonce, request);
        self.ping(subject, own_nonce);
        if self.config.rules.detection != DetectionProtocol::Swim {
            // Before the requester gives up (Lifeguard: at 80 % of the timeout).
            let wait = 0.8 * self.direct_timeout(subject);
            self.schedule(wait, Timer::IndirectProbeTimeout(own_nonce));
        }
    }

    /// Send a nack to the member that requested an indirect probe, because the target has not answered in time.
    pub(super) fn indirect_probe_timed_out(&mut self, nonce: u32) {
        if let Some(&IndirectProbe { requester, nonce, .. }) = self.probes.indirect_probes.get(&nonce) {
            self.send(&requester, &Message::Nack { nonce });
        }
    }
}
