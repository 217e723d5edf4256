//! Merge of a view that the application has received itself: either every row has its effect, or nothing changes.
//!
//! | row that is newer than the node's view | effect |
//! |---|---|
//! | with its signed records | merged and gossiped on |
//! | suspect, unreachable or dead, for a member's current incarnation | the node's own verdict, until the member answers a probe |
//! | suspect, unreachable or dead, for the node itself | refuted |
//! | any other | [`MergeRefusal::Unproven`] |
//!
//! A [`MergePlan`] first makes every check that can fail, and only reads the engine. The engine then carries the plan out with the code of
//! `ingest.rs`, which still decides what enters the table. A record is skipped unverified only if it can have no effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::contact::VerifiedNodeRecord;
use super::{Accusation, Ban, ClockReading, Engine, FailureCertificate, Output};
use crate::record::{self, RawTlvRecord};
use crate::signed_body::SignedBody;
use crate::{Error, MAX_INCARNATION, NodeId, NodeRecord, SignedVitals, Status, VersionedStatus};

const NEEDS_RECORD: &str = "this needs the member's own signed record, which must be admitted here and must not have expired; the \
    membership of a node, its snapshot() and its gossip_message() contain such records, and a plain dict does not";
const NEEDS_BAN: &str = "this needs a ban that an administrator has signed";
const JUST_REFUTED: &str = "it is this node itself, which has just refuted another report without proof";
const NO_SUSPICION: &str = "this node cannot suspect further members";

/// Reason why [`Engine::merge_view`] has changed nothing.
#[derive(Debug, Clone, PartialEq)]
pub enum MergeRefusal {
    /// A record is malformed or forged, the table is full, or the node has stopped.
    Invalid(Error),
    /// The node cannot adopt a member's status.
    Unproven {
        /// Id of the member.
        member: NodeId,
        /// Status that was claimed.
        status: Status,
        /// Rule that the claim violates.
        reason: &'static str,
    },
    /// The sender of the view is not admitted, is unknown or is banned.
    Stranger(NodeId),
}

impl From<Error> for MergeRefusal {
    fn from(error: Error) -> Self {
        Self::Invalid(error)
    }
}

/// Record that may change the engine.
enum Step<'a> {
    /// Node record that has been verified and admitted.
    Admitted(Arc<VerifiedNodeRecord>),
    Other(RawTlvRecord<'a>),
}

/// The checked records of a view, and the state that the engine will have after them.
#[derive(Default)]
struct MergePlan<'a> {
    steps: Vec<(NodeId, Step<'a>)>,
    /// Statuses that the view claims, and that the table does not have yet.
    claims: Vec<(NodeId, VersionedStatus)>,
    /// Failures that become verdicts, unless a certificate proves them.
    failures: Vec<(NodeId, VersionedStatus)>,
    /// Rows after the node records and bans. Certificates can make a status worse, which satisfies only more claims.
    rows: BTreeMap<NodeId, VersionedStatus>,
    contacts: BTreeMap<NodeId, Arc<VerifiedNodeRecord>>,
    /// Subjects of the new certificates, each with its certificate if a quorum of members is named in it.
    accused: BTreeMap<NodeId, Option<FailureCertificate>>,
    new_members: usize,
}

impl Engine {
    /// Merge the status rows and signed records of a view, and return the changed members. Records that are not about members are skipped.
    ///
    /// `sender` has signed the view, and a failure without proof then only makes its member suspect. Without a sender, the caller vouches
    /// for such failures.
    pub fn merge_view(
        &mut self,
        view: &[u8],
        sender: Option<NodeId>,
        moment: ClockReading,
        output: &mut Output,
    ) -> Result<BTreeMap<NodeId, VersionedStatus>, MergeRefusal> {
        if self.has_stopped() {
            return Err(Error::Stopped.into());
        }
        // The checks need the new time, but a refusal must not even move the clock.
        let clock = self.clock.clone();
        self.advance_clock(moment);
        let plan = MergePlan::of(self, view, sender);
        self.clock = clock;
        let plan = plan?;
        self.begin_input(moment, output);
        let changed = self.carry_out(plan);
        self.end_input(output);
        Ok(changed?)
    }

    /// Return a member's incarnation and status as the application sees them.
    pub fn shown_precedence(&self, id: &NodeId) -> Option<VersionedStatus> {
        VersionedStatus::new(self.incarnation_of(id)?, self.row_status(id)?).ok()
    }

    fn carry_out(&mut self, plan: MergePlan<'_>) -> Result<BTreeMap<NodeId, VersionedStatus>, Error> {
        let before: Vec<_> = plan.steps.iter().map(|(id, _)| (*id, self.precedence_of(id))).collect();
        for (_, step) in &plan.steps {
            match step {
                Step::Admitted(contact) => self.merge_node_record(contact)?,
                Step::Other(part) => self.handle_record(part)?,
            }
        }
        let mut changed = BTreeMap::new();
        for (id, failure) in plan.failures {
            if !self.has_stopped() && self.shown_precedence(&id) < Some(failure) {
                self.observe(&id, failure.status());
                changed.extend(self.shown_precedence(&id).map(|shown| (id, shown)));
            }
        }
        for (id, before) in before {
            if let Some(after) = self.precedence_of(&id).filter(|after| Some(*after) != before) {
                changed.entry(id).or_insert(after);
            }
        }
        Ok(changed)
    }
}

impl<'a> MergePlan<'a> {
    fn of(engine: &Engine, view: &'a [u8], sender: Option<NodeId>) -> Result<Self, MergeRefusal> {
        let mut plan = Self::default();
        for part in record::split(view) {
            let part = part?;
            match part.kind {
                record::KIND_NODE => plan.add_node_record(engine, part)?,
                record::KIND_STATUS => plan.add_status(engine, part)?,
                record::KIND_CERTIFICATE => plan.add_certificate(engine, part)?,
                record::KIND_BAN => plan.add_ban(engine, part)?,
                record::KIND_VITALS => plan.add_vitals(engine, part)?,
                _ => drop(part.parse()?), // skipped, unless it is marked as critical
            }
        }
        if let Some(sender) = sender
            && (plan.row(engine, &sender).is_none() || plan.is_banned(engine, &sender))
        {
            return Err(MergeRefusal::Stranger(sender));
        }
        for (id, claim) in std::mem::take(&mut plan.claims) {
            plan.check_claim(engine, id, claim, sender.is_some())?;
        }
        plan.check_suspicion_room(engine)?;
        Ok(plan)
    }

    fn row(&self, engine: &Engine, id: &NodeId) -> Option<VersionedStatus> {
        self.rows.get(id).copied().or_else(|| engine.precedence_of(id))
    }

    fn is_banned(&self, engine: &Engine, id: &NodeId) -> bool {
        self.row(engine, id).is_some_and(|row| row.status() == Status::Banned)
    }

    /// Return the latest record of another member.
    fn contact<'b>(&'b self, engine: &'b Engine, id: &NodeId) -> Option<&'b Arc<VerifiedNodeRecord>> {
        self.contacts.get(id).or_else(|| engine.contacts.get(id)).filter(|_| !self.is_banned(engine, id))
    }

    /// Advance a member's row. Fail if the member is new and the table is full.
    fn advance_row(&mut self, engine: &Engine, id: NodeId, precedence: VersionedStatus) -> Result<(), Error> {
        let before = self.row(engine, &id);
        if before.is_none() {
            self.new_members += 1;
            engine.table.check_room(self.new_members)?;
        }
        self.rows.insert(id, before.map_or(precedence, |before| before.max(precedence)));
        Ok(())
    }

    fn add_node_record(&mut self, engine: &Engine, part: RawTlvRecord<'a>) -> Result<(), Error> {
        let (id, body) = (SignedBody::signer_of(part.body())?, part.body());
        let known = if id == engine.id { Some(&engine.own.contact) } else { self.contact(engine, &id) };
        if known.is_some_and(|known| known.bytes() == body) {
            return Ok(());
        }
        let is_outdated = known.is_some_and(|known| known.supersedes(body));
        self.claims.push((id, NodeRecord::decode(body)?.precedence()));
        if is_outdated {
            return Ok(());
        }
        let contact = engine.signatures.verify_node_record(body)?;
        if id == engine.id {
            let next = contact.precedence.incarnation().checked_add(1).ok_or(Error::Incarnation)?;
            let status = if engine.leaving.is_leaving() { Status::Left } else { Status::Alive };
            self.advance_row(engine, id, VersionedStatus::new(next, status)?)?;
            self.steps.push((id, Step::Other(part)));
        } else if self.is_banned(engine, &id) || engine.has_tombstone(&contact) {
            return Ok(());
        } else if engine.refusal_of(&contact).is_some() {
            self.steps.push((id, Step::Other(part))); // for the event that reports the refusal
        } else {
            if self.contact(engine, &id).is_none_or(|known| contact.stored.sort_key > known.stored.sort_key) {
                self.advance_row(engine, id, contact.precedence)?;
                self.contacts.insert(id, Arc::clone(&contact));
            }
            self.steps.push((id, Step::Admitted(contact)));
        }
        Ok(())
    }

    fn add_status(&mut self, engine: &Engine, part: RawTlvRecord<'a>) -> Result<(), Error> {
        let (id, claim) = part.status()?;
        if self.row(engine, &id) < Some(claim) {
            self.claims.push((id, claim));
            self.steps.push((id, Step::Other(part)));
        }
        Ok(())
    }

    /// Add a failure certificate. An invalid one is no error, because the accusers may be unknown to this node.
    fn add_certificate(&mut self, engine: &Engine, part: RawTlvRecord<'a>) -> Result<(), Error> {
        let certificate = FailureCertificate::decode(part.body())?;
        let (subject, incarnation) = (certificate.subject(), certificate.incarnation());
        self.steps.push((subject, Step::Other(part)));
        if self.row(engine, &subject).is_some_and(|row| row.incarnation() == incarnation) {
            let is_member = |id: &NodeId| *id != subject && (*id == engine.id || self.contact(engine, id).is_some());
            let accusers: BTreeSet<NodeId> =
                certificate.accusations.iter().map(Accusation::accuser).filter(is_member).collect();
            let has_quorum = accusers.len() >= engine.quorum_of(engine.size() + self.contacts.len());
            self.accused.insert(subject, has_quorum.then_some(certificate));
        }
        Ok(())
    }

    fn add_ban(&mut self, engine: &Engine, part: RawTlvRecord<'a>) -> Result<(), Error> {
        let ban = Ban::decode(part.body(), engine.cluster)?;
        if !self.is_banned(engine, &ban.subject()) {
            engine.verify_ban(&ban)?;
            self.advance_row(engine, ban.subject(), VersionedStatus::new(MAX_INCARNATION, Status::Banned)?)?;
            self.steps.push((ban.subject(), Step::Other(part)));
        }
        Ok(())
    }

    fn add_vitals(&mut self, engine: &Engine, part: RawTlvRecord<'a>) -> Result<(), Error> {
        let report = SignedVitals::decode(part.body())?;
        let id = report.node_id();
        if self.contact(engine, &id).is_some_and(|contact| contact.precedence.incarnation() == report.incarnation())
            && engine.table.vitals(&id).is_none_or(|stored| report.is_later_than(stored))
        {
            if !engine.signatures.verify(&report.body) {
                return Err(Error::Signature);
            }
            self.steps.push((id, Step::Other(part)));
        }
        Ok(())
    }

    /// Check that the node will show at least the claimed status, and plan the verdict that this may need.
    fn check_claim(
        &mut self,
        engine: &Engine,
        id: NodeId,
        claim: VersionedStatus,
        is_hearsay: bool,
    ) -> Result<(), MergeRefusal> {
        let is_failure = (Status::Suspect..=Status::Dead).contains(&claim.status());
        let status = if is_failure && is_hearsay { Status::Suspect } else { claim.status() };
        let (required, row) = (VersionedStatus::new(claim.incarnation(), status)?, self.row(engine, &id));
        if row >= Some(required) {
            return Ok(());
        }
        let is_current = row.is_some_and(|row| row.incarnation() == claim.incarnation());
        let may_refute = || claim.incarnation() == engine.incarnation() && engine.may_refute_unverified();
        let reason = match claim.status() {
            Status::Banned if is_current => NEEDS_BAN,
            _ if !is_failure || !is_current => NEEDS_RECORD,
            _ if id == engine.id && !may_refute() && !self.is_certified(engine, &id) => JUST_REFUTED,
            _ => {
                self.failures.push((id, required));
                return Ok(());
            }
        };
        Err(MergeRefusal::Unproven { member: id, status: claim.status(), reason })
    }

    /// Return whether the view has a valid certificate against the current incarnation of a member.
    fn is_certified(&self, engine: &Engine, id: &NodeId) -> bool {
        self.accused.get(id).and_then(Option::as_ref).is_some_and(|certificate| {
            self.row(engine, id).is_some_and(|row| row.incarnation() == certificate.incarnation())
                && certificate.accusations.iter().all(|accusation| engine.signatures.verify(&accusation.body))
        })
    }

    /// Check that there is room for the suspicions behind the verdicts. Certificates without a quorum take room, too.
    fn check_suspicion_room(&self, engine: &Engine) -> Result<(), MergeRefusal> {
        let room = engine.suspicions.room();
        if self.failures.len() + self.accused.len() <= room {
            return Ok(());
        }
        let mut subjects: BTreeSet<&NodeId> =
            self.failures.iter().map(|(id, _)| id).chain(self.accused.keys()).collect();
        subjects.retain(|id| {
            let is_alive = self.row(engine, id).is_some_and(|row| row.status() == Status::Alive);
            // A new incarnation frees the room of the old suspicion, and others may take that room first.
            let is_tracked = engine.suspicions.contains(id) && !self.rows.contains_key(*id);
            **id != engine.id && is_alive && !is_tracked && !self.is_certified(engine, id)
        });
        match self.failures.iter().rev().find(|(id, _)| subjects.contains(id)) {
            Some(&(member, failure)) if subjects.len() > room => {
                Err(MergeRefusal::Unproven { member, status: failure.status(), reason: NO_SUSPICION })
            }
            _ => Ok(()),
        }
    }
}
