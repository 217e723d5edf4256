//! Failure detection from a failed probe to the failure certificate that makes a member unreachable. `death.rs` then declares it dead.
//!
//! 1. A member whose probe has failed is suspected by the prober only. The prober signs an accusation and sends it to the subject's
//!    observers, the members that rendezvous hashing selects to verify the suspicion. Nothing is gossiped yet.
//! 2. The observers probe at once, also indirectly and over TCP. Each observer whose probe fails, too, signs and shares an accusation.
//! 3. A node with a quorum of accusations combines them into a certificate and gossips it: the subject is unreachable.
//!    Without a quorum, each prober reaches a verdict of its own (`verdict.rs`).
//!
//! A packet from a member does not show that the member receives packets, because links can fail in one direction. So a packet from a
//! suspected member only triggers a ping, and the ack clears the suspicion. One ack also triggers pings to the other suspected members,
//! because this node itself may have been disconnected. A member that a quorum has declared unreachable may not know, so it is sent the
//! failure certificate to refute.

use std::collections::HashMap;

use super::probe::{NO_PROBE, ProbeKind};
use super::timers::{EngineClock, Timer};
use super::wire::Message;
use super::{Accusation, Engine, Event, FailureCertificate};
use crate::{Error, IdHashBuilder, NodeId, Status, Time, VersionedStatus, record, rendezvous};

/// Minimum interval for sending the same accusations to the observers again, in seconds.
const NOTIFY_INTERVAL: f64 = 2.0;

/// Minimum interval between refutations of failure reports that this node cannot verify, in seconds.
const UNPROVEN_ANSWER_INTERVAL: f64 = 10.0;

/// Time that a quorum of accusers from a single zone waits for confirmation from another zone, in seconds.
const ZONE_WAIT: f64 = 1.0;

/// Maximum size of the accusations in one message in bytes, so that it fits into a packet.
const MAX_ACCUSATION_BYTES: usize = 8 * (3 + Accusation::LENGTH);

/// Minimum interval between two pings to a suspected member, in seconds.
const EXTRA_PING_INTERVAL: f64 = 1.0;

/// Number of other suspected members that are pinged at once when one suspected member has answered.
const MAX_EXTRA_PINGS: usize = 8;

/// Accusations by accused member.
#[derive(Debug, Clone)]
pub(super) struct Suspicions {
    by_subject: HashMap<NodeId, Suspicion, IdHashBuilder>,
}

#[derive(Debug, Clone, Default)]
struct Suspicion {
    incarnation: u64,
    accusations: Vec<Accusation>,
    /// Time at which this node's own probe of the member first failed. None if only other members accuse it.
    own_since: Option<Time>,
    /// Time of the latest ping to the member outside of the probe schedule.
    pinged_at: Option<Time>,
    started_at: Time,
    /// Time at which the accusations were last sent to the member's observers.
    notified_at: Option<Time>,
    /// Whether a quorum from a single zone accuses the member, and the node is waiting for confirmation from another zone.
    awaits_second_zone: bool,
}

/// Maximum number of accused members that are tracked, which bounds the memory that other members can make this node use.
const MAX_SUBJECTS: usize = 1 << 14;
/// Maximum number of accusations that are kept against one member.
const MAX_ACCUSERS: usize = 16;

/// Time in seconds after which accusations without a quorum are dropped, and this node's own suspicions verified again.
const SUSPICION_AGE: f64 = 30.0;

impl Suspicions {
    pub(super) fn new(hasher: IdHashBuilder) -> Self {
        Self { by_subject: HashMap::with_hasher(hasher) }
    }

    /// Return the number of further members that can be tracked.
    pub(super) fn room(&self) -> usize {
        MAX_SUBJECTS.saturating_sub(self.by_subject.len())
    }

    pub(super) fn contains(&self, subject: &NodeId) -> bool {
        self.by_subject.contains_key(subject)
    }

    /// Return whether this node's own probe of `subject` has failed.
    pub(super) fn is_own(&self, subject: &NodeId) -> bool {
        self.own_since(subject).is_some()
    }

    /// Return the time since which this node itself suspects `subject`.
    pub(super) fn own_since(&self, subject: &NodeId) -> Option<Time> {
        self.by_subject.get(subject)?.own_since
    }

    /// Return whether an accusation by `accuser` against `subject` is stored.
    pub(super) fn has_accused(&self, accuser: &NodeId, subject: &NodeId) -> bool {
        let mut accusations = self.by_subject.get(subject).into_iter().flat_map(|suspicion| &suspicion.accusations);
        accusations.any(|accusation| accusation.accuser() == *accuser)
    }

    /// Iterate over the members that this node itself suspects.
    pub(super) fn own(&self) -> impl Iterator<Item = &NodeId> {
        self.by_subject.iter().filter(|(_, suspicion)| suspicion.own_since.is_some()).map(|(subject, _)| subject)
    }

    /// Return up to `count` members suspected by this node, starting with those whose latest ping is the oldest.
    fn longest_unpinged(&self, count: usize) -> Vec<NodeId> {
        let own = self.by_subject.iter().filter(|(_, suspicion)| suspicion.own_since.is_some());
        let mut suspects: Vec<_> = own.map(|(subject, suspicion)| (suspicion.pinged_at, *subject)).collect();
        if suspects.len() > count {
            suspects.select_nth_unstable(count); // after a roll call, every member may be suspected
            suspects.truncate(count);
        }
        suspects.sort_unstable();
        suspects.into_iter().map(|(_, subject)| subject).collect()
    }

    /// Return whether this node suspects `subject` and has not pinged it again for `interval` seconds. If so, record a ping now.
    fn may_ping(&mut self, subject: &NodeId, clock: &EngineClock, interval: f64) -> bool {
        let suspicion = self.by_subject.get_mut(subject).filter(|suspicion| suspicion.own_since.is_some());
        suspicion.is_some_and(|suspicion| clock.allows(&mut suspicion.pinged_at, interval))
    }

    /// Return the entry for `subject`, which is created if necessary. Return None if too many members are tracked.
    fn entry(&mut self, subject: NodeId, incarnation: u64, now: Time) -> Option<&mut Suspicion> {
        if self.by_subject.len() >= MAX_SUBJECTS && !self.by_subject.contains_key(&subject) {
            return None;
        }
        Some(self.by_subject.entry(subject).or_insert_with(|| Suspicion {
            incarnation,
            started_at: now,
            ..Suspicion::default()
        }))
    }

    pub(super) fn accusers(&self, subject: &NodeId) -> usize {
        self.by_subject.get(subject).map_or(0, |suspicion| suspicion.accusations.len())
    }

    /// Append the accusations against `subject` to `out` as gossip records.
    pub(super) fn write(&self, subject: &NodeId, out: &mut Vec<u8>) {
        let accusations = self.by_subject.get(subject).into_iter().flat_map(|suspicion| &suspicion.accusations);
        accusations.for_each(|accusation| accusation.write(out));
    }

    /// Add an accusation with a valid signature. Return whether it is new.
    pub(super) fn add(&mut self, accusation: Accusation, now: Time) -> bool {
        let Some(suspicion) = self.entry(accusation.subject(), accusation.incarnation(), now) else { return false };
        let accuser = accusation.accuser();
        let known = suspicion.accusations.iter().any(|stored| stored.accuser() == accuser);
        if known || suspicion.incarnation != accusation.incarnation() || suspicion.accusations.len() >= MAX_ACCUSERS {
            return false;
        }
        suspicion.accusations.push(accusation);
        true
    }

    /// Drop other members' accusations after [`SUSPICION_AGE`]. Return the members that this node has suspected for that long, by id.
    fn sweep(&mut self, own: &NodeId, now: Time) -> Vec<NodeId> {
        let mut to_probe = Vec::new();
        self.by_subject.retain(|subject, suspicion| {
            if now.since(suspicion.started_at) < SUSPICION_AGE {
                return true;
            }
            if suspicion.own_since.is_some() {
                suspicion.accusations.retain(|accusation| accusation.accuser() == *own);
                suspicion.started_at = now;
                to_probe.push(*subject);
            }
            suspicion.own_since.is_some()
        });
        to_probe.sort_unstable();
        to_probe
    }
}

impl Engine {
    /// Return the number of accusers needed for a failure certificate: the configured quorum, but at most half of a small cluster.
    pub(super) fn quorum(&self) -> usize {
        self.quorum_of(self.size())
    }

    /// Return the quorum of a cluster with `size` members.
    pub(super) fn quorum_of(&self, size: usize) -> usize {
        self.config.quorum.min(size.div_ceil(2)).max(1)
    }

    /// Suspect a member that has not answered a probe, without telling other members, and start the wait for a verdict.
    pub(super) fn suspect_locally(&mut self, subject: &NodeId, incarnation: u64) {
        let now = self.clock.now;
        if let Some(suspicion) = self.suspicions.entry(*subject, incarnation, now)
            && suspicion.own_since.is_none()
        {
            suspicion.own_since = Some(now);
            self.members_version += 1;
            self.output.events.push(Event::Suspected { node: *subject, suspect: true });
            self.schedule_recheck(*subject, now, 0);
        }
    }

    /// Suspect a member after its direct and indirect probes have failed: sign an accusation, and send it to the member's observers.
    pub(super) fn suspect(&mut self, subject: &NodeId, incarnation: u64) {
        if VersionedStatus::new(incarnation, Status::Suspect).is_err() {
            return; // at the maximum incarnation, the subject could not refute the accusation
        }
        if self.is_other_protocol() || !self.suspicions.has_accused(&self.id, subject) {
            let accusation = Accusation::sign(&self.identity.keys, subject, incarnation);
            self.counters.accusations += 1;
            if self.is_other_protocol() {
                self.handle_simulated_accusation(accusation);
                return;
            }
            self.suspicions.add(accusation, self.clock.now);
        }
        self.suspect_locally(subject, incarnation);
        self.certify(subject, incarnation, false);
        self.notify_observers(subject);
    }

    /// Remove all accusations against a member, and this node's suspicion and verdict.
    pub(super) fn drop_suspicion(&mut self, subject: &NodeId) {
        self.members_version += 1;
        self.suspicions.by_subject.remove(subject);
        self.set_verdict(subject, Status::Alive);
    }

    /// End this node's suspicion against a member that has answered.
    pub(super) fn clear_suspicion(&mut self, subject: &NodeId) {
        if !self.is_other_protocol() && self.suspicions.is_own(subject) {
            self.drop_suspicion(subject);
            self.output.events.push(Event::Suspected { node: *subject, suspect: false });
            self.ping_suspects(&self.suspicions.longest_unpinged(MAX_EXTRA_PINGS));
        }
    }

    /// Ping a suspected member again after a packet from `sender`. If `sender` counts as unreachable or dead, also send it the failure
    /// reports about itself, unless `needs_evidence` is false: for a ping or ack, whose exchange already carries those reports.
    pub(super) fn recheck_sender(&mut self, sender: &NodeId, needs_evidence: bool) {
        if self.is_other_protocol() {
            return;
        }
        let status = self.precedence_of(sender).map(VersionedStatus::status);
        if needs_evidence && matches!(status, Some(Status::Unreachable | Status::Dead)) && self.may_answer(sender) {
            let mut records = Vec::new();
            self.write_evidence(sender, &mut records);
            self.send(sender, &Message::Gossip { records: &records });
        }
        if self.suspicions.is_own(sender) {
            self.ping_suspects(&[*sender]);
        } else if self.last_extra_ping.is_none_or(|last| self.clock.now.since(last) >= EXTRA_PING_INTERVAL) {
            self.ping_suspects(&self.suspicions.longest_unpinged(1));
        }
    }

    fn ping_suspects(&mut self, suspects: &[NodeId]) {
        for subject in suspects {
            if self.suspicions.may_ping(subject, &self.clock, EXTRA_PING_INTERVAL) {
                self.last_extra_ping = Some(self.clock.now);
                self.ping(subject, NO_PROBE);
            }
        }
    }

    /// Return the members that probe `subject` when another member suspects it. These observers are the same on all nodes with equal
    /// membership tables, and span two zones if possible. Members that this node suspects are skipped, so that the accusations of a few
    /// survivors meet.
    pub(super) fn observers(&self, subject: &NodeId) -> Vec<NodeId> {
        let members = self.peers.ids().iter().copied().chain([self.id]);
        let candidates = members.filter(|id| id != subject && self.is_reachable(id));
        let nodes: Vec<(NodeId, u32)> = candidates.map(|id| (id, 1)).collect();
        let mut observers = rendezvous(subject.as_bytes(), &nodes, self.config.observers);
        if let Some(first) = observers.first().map(|id| self.zone_hash(id))
            && observers.iter().all(|id| self.zone_hash(id) == first)
        {
            let others: Vec<_> = nodes.into_iter().filter(|(id, _)| self.zone_hash(id) != first).collect();
            let remote = rendezvous(subject.as_bytes(), &others, 2);
            observers.truncate(self.config.observers - remote.len().min(self.config.observers));
            observers.extend(remote);
        }
        observers
    }

    /// Send the accusations against a member to its observers and to the other accusers.
    fn notify_observers(&mut self, subject: &NodeId) {
        let Some(suspicion) = self.suspicions.by_subject.get_mut(subject) else { return };
        if !self.clock.allows(&mut suspicion.notified_at, NOTIFY_INTERVAL) {
            return;
        }
        let mut receivers: Vec<NodeId> = suspicion.accusations.iter().map(Accusation::accuser).collect();
        let mut records = Vec::new();
        self.suspicions.write(subject, &mut records);
        records.truncate(MAX_ACCUSATION_BYTES);
        receivers.extend(self.observers(subject));
        receivers.sort_unstable();
        receivers.dedup();
        receivers.retain(|id| *id != self.id && id != subject);
        for id in receivers {
            self.send(&id, &Message::Accuse { records: &records });
        }
    }

    pub(super) fn handle_accusations(&mut self, sender: &NodeId, records: &[u8]) -> Result<(), Error> {
        for part in record::split(records) {
            let part = part?;
            if part.kind == record::KIND_ACCUSATION {
                self.handle_accusation(sender, &Accusation::decode(part.body())?)?;
            }
        }
        Ok(())
    }

    fn handle_accusation(&mut self, sender: &NodeId, accusation: &Accusation) -> Result<(), Error> {
        let (subject, incarnation) = (accusation.subject(), accusation.incarnation());
        let Some(current) = self.precedence_of(&subject) else { return Ok(()) };
        if subject == self.id || current.incarnation() < incarnation {
            return Ok(()); // this node is evidently alive, or the subject's new record has not arrived yet
        }
        if current.incarnation() > incarnation || current.status() >= Status::Unreachable {
            self.send_missed_records(sender, &subject);
            return Ok(());
        }
        let accuser = accusation.accuser();
        if !self.is_current_member(&accuser) || accuser == self.id || accuser == subject {
            return Ok(());
        }
        if !self.signatures.verify(&accusation.body) {
            return Err(Error::Signature);
        }
        if !self.suspicions.add(accusation.clone(), self.clock.now) {
            return Ok(());
        }
        self.certify(&subject, incarnation, false);
        if self.suspicions.is_own(&subject) && self.suspicions.has_accused(&self.id, &subject) {
            self.notify_observers(&subject);
        } else {
            self.probe(subject, ProbeKind::Accused);
        }
        Ok(())
    }

    /// Send `to` the current records about `subject`, because `to` has accused an outdated incarnation or a member that has already failed.
    fn send_missed_records(&mut self, to: &NodeId, subject: &NodeId) {
        if !self.may_answer(to) {
            return;
        }
        let mut records = Vec::new();
        if let Some(contact) = self.contacts.get(subject) {
            record::write(&mut records, record::KIND_NODE, contact.bytes());
        }
        self.write_evidence(subject, &mut records);
        self.send(to, &Message::Gossip { records: &records });
        if let Some(stored) = self.precedence_of(subject)
            && matches!(stored.status(), Status::Unreachable | Status::Dead)
        {
            // The receiver may not know the accusers in the certificate, because they have been banned or forgotten since.
            let mut records = Vec::new();
            Accusation::sign(&self.identity.keys, subject, stored.incarnation()).write(&mut records);
            self.send(to, &Message::Accuse { records: &records });
        }
    }

    /// Create a failure certificate if a quorum accuses `subject`. Unless `any_zone` is set, first wait for accusers from two zones.
    pub(super) fn certify(&mut self, subject: &NodeId, incarnation: u64, any_zone: bool) {
        let Some(suspicion) = self.suspicions.by_subject.get(subject) else { return };
        if suspicion.incarnation != incarnation {
            return;
        }
        let accusations: Vec<Accusation> =
            suspicion.accusations.iter().filter(|a| self.is_current_member(&a.accuser())).cloned().collect();
        if accusations.len() < self.quorum() {
            return;
        }
        if !any_zone && !self.spans_zones(&accusations) {
            if let Some(suspicion) = self.suspicions.by_subject.get_mut(subject)
                && !std::mem::replace(&mut suspicion.awaits_second_zone, true)
            {
                self.schedule(ZONE_WAIT, Timer::SecondZoneTimeout(*subject, incarnation));
            }
            return;
        }
        let certificate = FailureCertificate::of(accusations);
        // An insufficient certificate would lead to `reuse_accusations` and back here. A member that accuses itself would cause endless
        // recursion that way.
        if self.is_valid_certificate(&certificate) {
            self.handle_certificate(certificate);
        }
    }

    /// Keep the accusations of a failure certificate that lacks a quorum because it dates from a smaller cluster. Further accusations may
    /// complete the quorum, so probe the member at once.
    pub(super) fn reuse_accusations(&mut self, certificate: &FailureCertificate, current: VersionedStatus) {
        if current.status() != Status::Alive || self.is_other_protocol() {
            return;
        }
        for accusation in &certificate.accusations {
            let accuser = accusation.accuser();
            if accuser != certificate.subject()
                && self.is_current_member(&accuser)
                && self.signatures.verify(&accusation.body)
            {
                self.suspicions.add(accusation.clone(), self.clock.now);
            }
        }
        let subject = certificate.subject();
        self.certify(&subject, certificate.incarnation(), false);
        if self.is_reachable(&subject) && !self.is_restoring {
            self.probe(subject, ProbeKind::Accused);
        }
    }

    /// Return whether the accusers are from two zones, or all members are in one.
    fn spans_zones(&self, accusations: &[Accusation]) -> bool {
        let mut zones = accusations.iter().map(|accusation| self.zone_hash(&accusation.accuser()));
        let Some(first) = zones.next() else { return false };
        let is_first = |id: &NodeId| self.zone_hash(id) == first;
        zones.any(|zone| zone != first) || (is_first(&self.id) && self.peers.ids().iter().all(is_first))
    }

    /// Refute a report that this node is unreachable or dead, by incrementing the incarnation.
    pub(super) fn refute_failure(&mut self, incarnation: u64) {
        if incarnation == self.incarnation() && self.config.rules.refute && !self.leaving.is_leaving() {
            self.counters.refutations += 1;
            self.health.record_failures(1);
            let _ = self.advance_incarnation(incarnation); // fails only at the last incarnation, which nobody can accuse
        }
    }

    /// Refute a failure report that this node cannot verify, because it may not know the accusers after a long partition. Rate-limited, so
    /// that a malicious member cannot keep the cluster busy.
    pub(super) fn refute_unverified(&mut self, incarnation: u64) {
        if self.clock.allows(&mut self.own.last_unverified_refutation, UNPROVEN_ANSWER_INTERVAL) {
            self.refute_failure(incarnation);
        }
    }

    /// Return whether [`Self::refute_unverified`] would act now.
    pub(super) fn may_refute_unverified(&self) -> bool {
        let mut last = self.own.last_unverified_refutation;
        self.clock.allows(&mut last, UNPROVEN_ANSWER_INTERVAL)
    }

    /// Gossip this node's record with an incarnation above `incarnation`, which overrides all earlier accusations.
    pub(super) fn advance_incarnation(&mut self, incarnation: u64) -> Result<(), Error> {
        let next = incarnation.max(self.incarnation()).checked_add(1).ok_or(Error::Incarnation)?;
        let status = if self.leaving.is_leaving() { Status::Left } else { Status::Alive };
        self.publish_record(next, status)
    }

    /// Drop old accusations without a quorum. Members that this node itself suspects are probed again, and stay suspected if they do not
    /// answer.
    pub(super) fn sweep_suspicions(&mut self) {
        if !self.is_other_protocol() {
            for subject in self.suspicions.sweep(&self.id, self.clock.now) {
                self.probe(subject, ProbeKind::Recheck);
            }
        }
    }
}
