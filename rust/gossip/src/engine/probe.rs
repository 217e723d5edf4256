//! Probes of members: directly, then through other members and over a stream (SWIM §4.1; Lifeguard §III; memberlist's TCP fallback).

use std::collections::HashMap;

use super::Engine;
use super::config::DetectionProtocol;
use super::packets::Transport;
use super::timers::Timer;
use super::wire::{Message, PING, Ping};
use crate::{Error, NodeId, Status, Time, record};

/// Running probes, and indirect probes on behalf of others.
#[derive(Debug, Clone, Default)]
pub(super) struct ProbeTracker {
    /// Sender of the latest ping or ack.
    pub(super) heartbeat_sender: Option<NodeId>,
    next_nonce: u32,
    running: HashMap<u32, Probe>,
    indirect_probes: HashMap<u32, IndirectProbe>,
    /// Offset in milliseconds that is subtracted from Unix time to compute the number of the current probe period. Set by the first probe.
    base: Option<u64>,
}

/// Reason for a probe.
///
/// | kind | indirect probes | slowed by the local health score | a failure leads to an accusation |
/// |---|---|---|---|
/// | scheduled | after a timeout | yes | yes |
/// | extra | after a timeout | yes | only after nacks from all helpers |
/// | accused | at once | yes | yes |
/// | roll call, recheck | at once | no | only after nacks from all helpers |
///
/// A roll call covers all members, so without the nacks, three nodes with lossy links would sign a certificate against each of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeKind {
    /// The target's turn has come.
    Scheduled,
    /// Many turns fall on unreachable members, and the target has been silent for long.
    Extra,
    /// Another member has accused the target.
    Accused,
    /// Most members seem to have failed.
    RollCall,
    /// This node suspects the target already.
    Recheck,
}

impl ProbeKind {
    /// Return whether the probe is part of a protocol period, so that its target is expected to answer.
    fn is_periodic(self) -> bool {
        matches!(self, Self::Scheduled | Self::Extra)
    }

    /// Return whether the probe may be one of many with which this node looks for members that still answer.
    fn is_search(self) -> bool {
        matches!(self, Self::RollCall | Self::Recheck)
    }
}

#[derive(Debug, Clone)]
struct Probe {
    target: NodeId,
    incarnation: u64,
    started_at: Time,
    /// Whether the indirect probes have started.
    is_indirect: bool,
    kind: ProbeKind,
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

/// Maximum number of simultaneous probes outside of the schedule.
const MAX_PROBES: usize = 1 << 8;

/// Share of unreachable members above which each period has [`EXTRA_PROBES`].
const WASTED_TURNS: f64 = 0.25;

/// Number of reachable members that are probed out of turn in each period while many members are unreachable.
const EXTRA_PROBES: usize = 2;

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
            self.probe(target, ProbeKind::Scheduled);
        }
        if !self.is_other_protocol() && self.unreachable_count() as f64 > WASTED_TURNS * self.peers.ids().len() as f64 {
            self.probe_longest_silent();
        }
    }

    /// Probe those of a few reachable members that have been silent for longest. This makes up for the turns of members that are known to
    /// have failed, which would delay the detection of the next failure.
    fn probe_longest_silent(&mut self) {
        let mut members = self.reachable_members(2 * EXTRA_PROBES);
        members.sort_by_key(|id| self.table.get(id).map(|entry| entry.last_heartbeat));
        for id in members.into_iter().take(EXTRA_PROBES) {
            self.counters.probes += 1;
            self.probe(id, ProbeKind::Extra);
        }
    }

    /// Return up to `count` reachable members that follow a random place in the probe order.
    fn reachable_members(&mut self, count: usize) -> Vec<NodeId> {
        let members = self.peers.ids();
        let (before, from_there) = members.split_at(self.target_rng.below(members.len()));
        from_there.iter().chain(before).copied().filter(|id| self.is_reachable(id)).take(count).collect()
    }

    /// Start a probe of `target`, unless one is running.
    pub(super) fn probe(&mut self, target: NodeId, kind: ProbeKind) {
        let is_scheduled = kind == ProbeKind::Scheduled;
        let running = &self.probes.running;
        if running.values().any(|probe| probe.target == target) || (!is_scheduled && running.len() >= MAX_PROBES) {
            return;
        }
        let Some(incarnation) = self.incarnation_of(&target) else { return };
        let nonce = self.probes.nonce();
        let started_at = self.clock.now;
        let probe = Probe { target, incarnation, started_at, is_indirect: false, kind, helpers: Vec::new(), nacks: 0 };
        self.probes.running.insert(nonce, probe);

        self.ping(&target, nonce);
        if kind.is_periodic() {
            let wait = self.direct_timeout(&target) * self.health.factor();
            self.schedule(wait, Timer::ProbeTimeout(nonce));
        } else {
            self.probe_indirectly(nonce);
        }
    }

    pub(super) fn direct_timeout(&self, target: &NodeId) -> f64 {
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

    /// Return the members to ask for an indirect probe of `target`.
    fn helpers(&mut self, target: &NodeId, kind: ProbeKind) -> Vec<NodeId> {
        let count = self.config.indirect_probes;
        let known = if kind.is_search() { &self.roll_call.responders[..] } else { self.peers.ids() };
        let mut helpers = self.target_rng.sample(known, count + 1);
        helpers.retain(|id| id != target && self.is_reachable(id));
        if helpers.is_empty() && kind != ProbeKind::RollCall && !self.is_other_protocol() {
            helpers = self.reachable_members(count + 1);
            helpers.retain(|id| id != target);
        }
        helpers.truncate(count);
        helpers
    }

    fn probe_indirectly(&mut self, nonce: u32) {
        let Some(&Probe { target, kind, .. }) = self.probes.running.get(&nonce) else { return };
        let helpers = self.helpers(&target, kind);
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
        let factor = if kind.is_search() { 1.0 } else { self.health.factor() };
        self.schedule(wait * factor, Timer::ProbeTimeout(nonce));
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
        if probe.kind.is_periodic() && !confirms {
            self.counters.probes_failed += 1;
            // If other members have no answer either, the target is at fault, and not this node (Lifeguard §III-A).
            let missing = probe.helpers.len().saturating_sub(probe.nacks);
            self.health.record_failures(if probe.helpers.is_empty() { 1 } else { missing as u32 });
            if 2 * probe.nacks <= probe.helpers.len() {
                self.request_roll_call();
            }
        }
        let is_confirmed = probe.nacks >= probe.helpers.len().max(1);
        if is_confirmed && probe.kind.is_search() {
            self.health.record_success(); // earlier helpers were silent because they had failed, and this node's network works
        }
        let has_accused = self.suspicions.has_accused(&self.id, &probe.target);
        if is_confirmed || has_accused || matches!(probe.kind, ProbeKind::Scheduled | ProbeKind::Accused) {
            self.suspect(&probe.target, probe.incarnation);
        } else {
            self.suspect_locally(&probe.target, probe.incarnation);
        }
    }

    /// Send a ping with piggybacked gossip, and with the failure reports about the target, so that the target can refute them.
    pub(super) fn ping(&mut self, target: &NodeId, nonce: u32) {
        let records = self.piggybacked_records(target, PING);
        let message = Message::Ping(self.ping_payload(nonce, &records));
        self.send(target, &message);
    }

    /// Send a ping that carries this node's record instead of gossip, for a target that may not be able to decrypt packets without it.
    pub(super) fn ping_with_own_record(&mut self, target: &NodeId, nonce: u32, transport: Transport) {
        let mut records = Vec::new();
        self.write_evidence(target, &mut records);
        self.write_hold_notice(target, &mut records);
        let message = Message::Ping(self.ping_payload(nonce, &records));
        self.send_as(target, &message, transport, true);
    }

    fn ping_payload<'a>(&mut self, nonce: u32, records: &'a [u8]) -> Ping<'a> {
        Ping { nonce, root: self.table.cached_root(), vitals: self.own.vitals, records }
    }

    /// Return the records that follow `used` bytes of a message: the failure reports about `target`, then as much gossip as fits.
    pub(super) fn piggybacked_records(&mut self, target: &NodeId, used: usize) -> Vec<u8> {
        let mut records = Vec::new();
        self.write_evidence(target, &mut records);
        self.write_hold_notice(target, &mut records);
        let room = self.record_space(used).saturating_sub(records.len());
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
        let mut records = self.piggybacked_records(sender, PING);
        self.write_clock_sample(&mut records, self.record_space(PING));
        let ack = Message::Ack(self.ping_payload(ping.nonce, &records));
        self.send_as(sender, &ack, transport, false);
        self.compare_roots(sender, ping.root);
        Ok(())
    }

    pub(super) fn handle_ack(&mut self, sender: &NodeId, ack: &Ping<'_>, transport: Transport) -> Result<(), Error> {
        self.ingest(ack.records)?;
        self.record_activity(sender, ack);
        self.confirm_return();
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
        self.compare_clocks(sender, ack.records, probe.started_at);
        if probe.target == *sender && !probe.is_indirect && transport == Transport::Udp {
            self.round_trips.record(self.zone_hash(sender), self.clock.now.since(probe.started_at));
        }
        if probe.kind.is_periodic() {
            self.health.record_success();
        }
        self.clear_suspicion(&probe.target);
        if probe.target == *sender {
            self.declare_predecessors_dead(sender);
        }
        Ok(())
    }

    /// Update a member's last heartbeat and load from its ping or ack.
    fn record_activity(&mut self, sender: &NodeId, ping: &Ping<'_>) {
        self.record_heartbeat(sender);
        self.store_vitals(*sender, ping.vitals);
        self.probes.heartbeat_sender = Some(*sender);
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
