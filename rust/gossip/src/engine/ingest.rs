//! Validation and merging of received records. Nothing enters the membership table in any other way.
//!
//! | record | accepted if |
//! |---|---|
//! | node, alive or left | signed by its subject, admitted, not too old, and newer than the known record |
//! | certificate | a quorum of members has signed accusations of the subject's current incarnation |
//! | status dead | there is a certificate for that incarnation |
//! | ban | signed by an administrator; never expires |
//! | vitals, batch | signed by their origin, which is a member |
//!
//! Accepted new records are merged, logged and gossiped on. A node never accepts a report about itself, but refutes it.

use std::sync::Arc;

use super::contact::VerifiedNodeRecord;
use super::flap::Evidence;
use super::gossip::{NO_LIMIT, RENEWAL_SENDS};
use super::{Accusation, Ban, Engine, Event, FailureCertificate};
use crate::record::{self, RawTlvRecord};
use crate::signed_body::SignedBody;
use crate::{ChangeKey, Error, MemberEntry, NodeId, NodeRecord, Priority, SignedVitals, Status, Time, VersionedStatus};

/// Minimum cluster size assumed when computing how often a change is gossiped. The 4 transmissions of a cluster of nine would miss a member
/// for one in 200 changes, and anti-entropy does not repair lost broadcasts.
const MIN_ASSUMED_MEMBERS: usize = 1_000;

/// Maximum number of members that are reported for signing conflicting records.
const MAX_EQUIVOCATORS: usize = 1 << 10;

impl Engine {
    /// Validate and merge received records. Stop with an error at the first malformed record, for which the sender is at fault.
    pub(super) fn ingest(&mut self, records: &[u8]) -> Result<(), Error> {
        for part in record::split(records) {
            let part = part?;
            if part.kind == record::KIND_HOLD {
                self.handle_hold_notice(part.body()); // only a member's own packet can carry a notice
            } else {
                self.handle_record(&part)?;
            }
        }
        Ok(())
    }

    pub(super) fn handle_record(&mut self, part: &RawTlvRecord<'_>) -> Result<(), Error> {
        match part.kind {
            record::KIND_NODE => self.handle_node_record(part.body())?,
            record::KIND_STATUS => {
                let (subject, precedence) = part.status()?;
                self.handle_status(&subject, precedence);
            }
            record::KIND_CERTIFICATE => self.handle_certificate(FailureCertificate::decode(part.body())?),
            record::KIND_BAN => self.handle_ban(Ban::decode(part.body(), self.cluster)?)?,
            record::KIND_VITALS => self.handle_vitals(part)?,
            record::KIND_BATCH | record::KIND_TOPIC_BATCH => self.handle_forwarded(part.body(), true)?,
            record::KIND_EXPECTED_SIZE => self.adopt_expected_size(part.body()),
            record::KIND_ACCUSATION if self.is_other_protocol() => {
                self.handle_simulated_accusation(Accusation::decode(part.body())?);
            }
            _ => drop(part.parse()?), // skipped, unless it is marked as critical
        }
        Ok(())
    }

    /// Merge a node record. Return an error if the record is forged or malformed; ignore one that is known, expired or not admitted.
    pub(super) fn handle_node_record(&mut self, body: &[u8]) -> Result<(), Error> {
        let id = SignedBody::signer_of(body)?;
        if id == self.id {
            return self.handle_own_record(body);
        }
        if self.contacts.get(&id).is_some_and(|known| known.bytes() == body || known.supersedes(body)) {
            return Ok(());
        }
        let contact = self.signatures.verify_node_record(body)?;
        if self.has_tombstone(&contact) {
            return Ok(());
        }
        if self.admit(&contact).is_err() {
            // Not necessarily the sender's fault: bans, clocks and admission lists can differ between members. Accept the sender's other
            // records.
            return Ok(());
        }
        self.merge_node_record(&contact)
    }

    /// Return whether a tombstone invalidates a record.
    pub(super) fn has_tombstone(&self, contact: &VerifiedNodeRecord) -> bool {
        self.config.rules.tombstones
            && self.tombstones.get(&contact.id).is_some_and(|tombstone| tombstone.covers(contact))
    }

    /// Merge the record of another member, which the caller has verified and admitted.
    pub(super) fn merge_node_record(&mut self, contact: &Arc<VerifiedNodeRecord>) -> Result<(), Error> {
        let id = contact.id;
        if let Some(before) = self.contacts.get(&id) {
            let (stored, new) = (before.stored.sort_key, contact.stored.sort_key);
            if new.equivocates(&stored) && self.equivocators.len() < MAX_EQUIVOCATORS && self.equivocators.insert(id) {
                let pair = (NodeRecord::decode(before.bytes())?, NodeRecord::decode(contact.bytes())?);
                self.output.events.push(Event::Equivocation(Box::new(pair)));
            }
            if new <= stored {
                return Ok(());
            }
        }
        let current = self.precedence_of(&id);
        self.table.check_capacity_for(&id)?;
        self.merge_status(&id, contact.precedence);
        self.table.store_record(&id, Arc::clone(&contact.stored));
        self.record_program(contact);
        self.tombstones.remove(&id);
        self.admission_deadlines.remove(&id);
        let before = self.contacts.insert(id, Arc::clone(contact));
        self.status_changed(&id, current);
        self.log_and_gossip_node(contact, before.as_deref(), Priority::of(contact.precedence.status()));
        Ok(())
    }

    /// Handle a received node record that is signed with this node's key. A record that is newer than the current one predates a restart or
    /// comes from another process with the same key, and is overridden with a higher incarnation.
    fn handle_own_record(&mut self, body: &[u8]) -> Result<(), Error> {
        let own = (self.incarnation(), self.own.contact.issued_at);
        if body == self.own.contact.bytes() || NodeRecord::peek_version(body).is_none_or(|theirs| theirs < own) {
            return Ok(());
        }
        let contact = self.signatures.verify_node_record(body)?;
        if contact.exchange_key != self.own.contact.exchange_key && contact.epoch != self.own.contact.epoch {
            self.output.events.push(Event::IdentityConflict);
        }
        self.advance_incarnation(contact.precedence.incarnation())
    }

    /// Merge an unsigned status record. Only "dead" is accepted this way, and only after a failure certificate.
    fn handle_status(&mut self, subject: &NodeId, precedence: VersionedStatus) {
        let current = self.precedence_of(subject);
        let rules = &self.config.rules;
        let is_certified =
            self.certificates.get(subject).is_some_and(|stored| stored.incarnation() == precedence.incarnation());
        let is_other_protocol = self.is_other_protocol();
        let is_same_incarnation = current.is_some_and(|stored| stored.incarnation() == precedence.incarnation());
        if *subject == self.id && is_same_incarnation && precedence.status() == Status::Dead {
            self.refute_unverified(precedence.incarnation());
            return;
        }
        let is_newer = current.is_some_and(|stored| precedence > stored);
        let is_accepted = match precedence.status() {
            Status::Dead => (is_certified || is_other_protocol || !rules.certified_deaths) && is_same_incarnation,
            Status::Suspect => is_other_protocol && is_same_incarnation,
            Status::Alive => !rules.own_revival_only && is_newer,
            Status::Unreachable | Status::Left | Status::Banned => false,
        } || (!rules.own_incarnation_only && is_newer);
        if is_accepted && is_newer && *subject != self.id {
            self.set_status(subject, precedence);
        }
    }

    /// Store a member's new status, which the caller has validated, and gossip it.
    pub(super) fn set_status(&mut self, subject: &NodeId, precedence: VersionedStatus) {
        let current = self.precedence_of(subject);
        if self.merge_status(subject, precedence) {
            self.status_changed(subject, current);
            let mut record = Vec::new();
            record::write_status(&mut record, subject, precedence);
            self.log_and_gossip(*subject, Priority::of(precedence.status()), &record, NO_LIMIT);
        }
    }

    /// Merge a status into the table. Return whether it is new. The caller must then call [`Self::status_changed`].
    pub(super) fn merge_status(&mut self, id: &NodeId, precedence: VersionedStatus) -> bool {
        let entry = MemberEntry { id: *id, precedence, last_heartbeat: Time::ZERO };
        self.table.merge_entry(&entry, self.clock.now).is_some()
    }

    /// Verify a failure certificate, and mark its member as unreachable. A certificate against this node is refuted.
    pub(super) fn handle_certificate(&mut self, certificate: FailureCertificate) {
        let (subject, incarnation) = (certificate.subject(), certificate.incarnation());
        let Some(current) = self.precedence_of(&subject) else { return };
        if current.incarnation() != incarnation {
            return; // refuted, or for an unknown incarnation
        }
        if self.certificates.contains_key(&subject) {
            return self.upgrade_certificate(certificate);
        }
        if subject == self.id {
            if self.is_valid_certificate(&certificate) {
                self.accept_own_failure(&certificate);
                self.refute_failure(incarnation)
            } else {
                self.refute_unverified(incarnation)
            }
            return;
        }
        if !self.is_valid_certificate(&certificate) {
            self.reuse_accusations(&certificate, current);
            return;
        }
        let Ok(unreachable) = VersionedStatus::new(incarnation, Status::Unreachable) else { return };
        let accusers = certificate.accusations.len();
        let mut record = Vec::new();
        certificate.write(&mut record);
        self.certificates.insert(subject, certificate);
        if self.merge_status(&subject, unreachable) {
            self.status_changed(&subject, Some(current));
            self.start_death_timeout(&subject, incarnation, accusers);
            self.watch_address(&subject);
        }
        self.log_and_gossip(subject, Priority::Suspect, &record, NO_LIMIT);
    }

    /// Replace a stored certificate that has only the quorum of a small cluster by one with more accusers. A joining node counts dead
    /// members into its quorum until it has accepted their certificates, and would otherwise have to prove each of those failures again.
    fn upgrade_certificate(&mut self, certificate: FailureCertificate) {
        let subject = certificate.subject();
        let stored = self.certificates.get(&subject).map_or(0, |stored| stored.accusations.len());
        if stored < self.config.quorum {
            let certificate = FailureCertificate::of(certificate.accusations);
            if certificate.accusations.len() > stored && self.is_valid_certificate(&certificate) {
                self.certificates.insert(subject, certificate);
            }
        }
    }

    /// Return whether a failure certificate has valid signatures of a quorum of distinct members.
    pub(super) fn is_valid_certificate(&self, certificate: &FailureCertificate) -> bool {
        let subject = certificate.subject();
        let accusations = &certificate.accusations;
        let mut accusers: Vec<NodeId> = accusations.iter().map(Accusation::accuser).collect();
        if self.config.rules.count_accusers {
            accusers.retain(|id| *id != subject && self.was_member(id));
            accusers.sort_unstable();
            accusers.dedup();
        }
        accusers.len() >= self.quorum() && accusations.iter().all(|accusation| self.signatures.verify(&accusation.body))
    }

    /// Return whether accusations of `id` count in a certificate. The accuser may have left since: a proof must remain valid for members
    /// that join later, or views would never converge.
    fn was_member(&self, id: &NodeId) -> bool {
        *id == self.id || (self.contacts.contains_key(id) && !self.bans.contains_key(id))
    }

    /// Return whether `id` is a member that is neither dead, left nor banned. Only such members may make new accusations.
    pub(super) fn is_current_member(&self, id: &NodeId) -> bool {
        self.precedence_of(id).is_some_and(|stored| stored.status() < Status::Dead)
            && (*id == self.id || self.contacts.contains_key(id))
    }

    fn handle_vitals(&mut self, part: &RawTlvRecord<'_>) -> Result<(), Error> {
        let report = SignedVitals::decode(part.body())?;
        let id = report.node_id();
        let is_current = self.contacts.get(&id).is_some_and(|c| c.precedence.incarnation() == report.incarnation());
        if !is_current || self.table.vitals(&id).is_some_and(|stored| !report.is_later_than(stored)) {
            return Ok(());
        }
        if !self.signatures.verify(&report.body) {
            return Err(Error::Signature);
        }
        self.store_vitals(id, report.vitals());
        self.table.merge_vitals(&id, Box::new(report), self.clock.now);
        self.record_row_change(&id);
        self.queue(id, Priority::Application, part.whole, NO_LIMIT);
        Ok(())
    }

    /// Append a newly merged record to the write-ahead log and gossip it, unless the record is being restored from disk.
    pub(super) fn log_and_gossip(&mut self, subject: NodeId, priority: Priority, record: &[u8], times: u8) {
        if !self.is_restoring {
            self.pending_log.extend_from_slice(record);
            self.counters.records += 1;
            self.queue(subject, priority, record, times);
        }
    }

    /// Log and gossip a node record. A mere renewal (same content, newer signing time) is sent less often, because renewals are most of the
    /// traffic in an idle cluster.
    pub(super) fn log_and_gossip_node(
        &mut self,
        contact: &VerifiedNodeRecord,
        before: Option<&VerifiedNodeRecord>,
        priority: Priority,
    ) {
        let is_renewal = before.is_some_and(|before| NodeRecord::is_renewal(contact.bytes(), before.bytes()));
        let times = if is_renewal { RENEWAL_SENDS } else { NO_LIMIT };
        let record = record::framed(record::KIND_NODE, contact.bytes());
        self.log_and_gossip(contact.id, priority, &record, times);
    }

    /// Update suspicions, probe targets, partition detection, flap damping and the application's view after a member's status has changed.
    pub(super) fn status_changed(&mut self, id: &NodeId, before: Option<VersionedStatus>) {
        let Some(after) = self.precedence_of(id) else { return };
        self.record_view_change(id, before.map(VersionedStatus::status)); // before the verdict and flap damping change
        if before.is_none_or(|before| before.incarnation() < after.incarnation()) {
            self.drop_suspicion(id);
            self.certificates.remove(id);
            for kind in [record::KIND_CERTIFICATE, record::KIND_STATUS] {
                self.buffer.withdraw(&ChangeKey { kind, subject: *id });
            }
        }
        let (before, status) = (before.map(VersionedStatus::status), after.status());
        self.partition.update_count(before, Some(status));
        if status < Status::Dead {
            self.peers.add(*id);
            if before.is_none_or(|before| before >= Status::Dead) {
                self.record_arrival(id);
            }
        } else {
            self.peers.remove(id);
            self.drop_suspicion(id);
            match (before, status) {
                (Some(Status::Alive | Status::Unreachable), Status::Dead) => self.record_loss(id),
                (Some(Status::Alive), Status::Left) => self.record_departure(id),
                _ => {}
            }
        }
        let min_members = if self.is_other_protocol() { 1 } else { MIN_ASSUMED_MEMBERS };
        self.buffer.set_members(self.size().max(min_members));
        self.record_flap(Evidence::Proven, id, before, status);
        self.flaps.set_announced(id, self.contacts.get(id).is_some_and(|contact| contact.is_hidden));
        if status == Status::Left && before.is_some_and(|before| before < Status::Dead) {
            self.watch_vacant_seed(id);
            self.record_holder_departure(id);
            self.replace_departed_seed();
        }
        self.update_cursors(id);
        self.update_streams(id);
        self.update_subscription(id);
        self.update_tags(id);
    }
}
