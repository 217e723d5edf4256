//! Operations of a membership table on a [`ProductionNode`], whose engine accepts only what signatures prove.
//!
//! | row that is newer than the node's view | effect |
//! |---|---|
//! | with its signed records | merged and gossiped on |
//! | suspect, unreachable or dead, for a member's current incarnation | the node's own verdict, until the member answers a probe |
//! | suspect, unreachable or dead, for the node itself | refuted |
//! | any other | [`ViewError::Unproven`], and no row is merged |

use std::collections::BTreeMap;

use palaver_gossip::engine::{Command, Engine, Event, Input, LogRecord, Member, Output};
use palaver_gossip::{ClusterTag, Error, MemberEntry, MergeResult, NodeId, Status, Time, VersionedStatus, record};

use crate::production_node::Observation;
use crate::view::{ViewError, belongs_to, claims, encode_view};
use crate::{GossipMessage, LocalMemberUpdate, ProductionNode};

const NEEDS_RECORD: &str = "this needs the member's own signed record, which must be admitted here and must not have expired; the \
    membership of a node, its snapshot() and its gossip_message() contain such records, and a plain dict does not";
const NEEDS_BAN: &str = "this needs a ban that an administrator has signed";
const JUST_REFUTED: &str = "it is this node itself, which has just refuted another report without proof";
const NO_SUSPICION: &str = "this node cannot suspect further members";

impl ProductionNode {
    /// Return the rows that all members share, without this node's verdicts, in ascending order of id.
    pub fn proven_rows(&self) -> Vec<MemberEntry> {
        let with_heartbeat = |member: Member| {
            let entry = self.engine.table().get(&member.id)?;
            Some(MemberEntry { last_heartbeat: member.last_heartbeat, ..entry })
        };
        self.engine.members().into_iter().filter_map(with_heartbeat).collect()
    }

    /// Encode the view of the members in all hash buckets that differ from `buckets`, or of all members.
    pub fn encode_view(&self, buckets: Option<&[u128; 256]>) -> Result<Vec<u8>, Error> {
        let mut rows = self.proven_rows();
        if let Some(theirs) = buckets {
            let own = self.engine.table().buckets();
            rows.retain(|row| {
                let bucket = usize::from(row.id.as_bytes()[0]);
                own[bucket] != theirs[bucket]
            });
        }
        encode_view(&rows, &self.engine.snapshot())
    }

    /// Return this node's view as a message that is signed with the node's key.
    pub fn gossip_message(&mut self) -> Result<GossipMessage, Error> {
        self.messages_signed += 1;
        let Self { engine, identity, messages_signed, .. } = &*self;
        let (rows, records) = (self.proven_rows(), engine.snapshot());
        let view = (&rows[..], &records[..]);
        GossipMessage::sign(&identity.keys, view, self.cluster(), identity.incarnation, *messages_signed)
    }

    /// Merge the view of another node. The caller vouches for its failures without proof.
    pub fn merge(&mut self, view: &[u8], now: Time) -> Result<MergeResult, ViewError> {
        self.try_merge(view, None, now)
    }

    /// Merge the view in a member's message. `cluster` is the name with which the message was signed or decoded.
    ///
    /// A failure without proof only makes its member suspect, so that one faulty sender cannot take others out of the view.
    pub fn receive_message(&mut self, message: &GossipMessage, cluster: &str, now: Time) -> Result<(), ViewError> {
        let envelope = message.envelope();
        if !belongs_to(cluster, self.cluster()) || envelope.header().cluster != ClusterTag::of(cluster) {
            return Err(ViewError::OtherCluster(cluster.to_owned()));
        }
        if !envelope.verify() {
            return Err(Error::Signature.into());
        }
        self.try_merge(envelope.payload(), Some(envelope.sender()), now)?;
        self.observe_peer(Observation::Gossip, envelope.sender()); // no heartbeat, because anybody can replay a message
        Ok(())
    }

    /// Set a member's status from the caller's own knowledge, and return whether the status was new. The status alive records a heartbeat.
    pub fn update_member(
        &mut self,
        id: NodeId,
        incarnation: Option<u64>,
        status: Status,
        now: Time,
    ) -> Result<bool, ViewError> {
        let known = shown(&self.engine, &id);
        let claim = VersionedStatus::new(incarnation.or(known.map(VersionedStatus::incarnation)).unwrap_or(0), status)?;
        if id == self.engine.id() && status == Status::Left && claim.incarnation() == self.engine.incarnation() {
            self.update(LocalMemberUpdate { status: Some(status), ..Default::default() }, now)?;
            return Ok(known < Some(claim));
        }
        if known < Some(claim) {
            let row = MemberEntry { id, precedence: claim, last_heartbeat: Time::ZERO };
            self.merge(&encode_view(&[row], &[])?, now)?;
        } else if status == Status::Alive {
            self.command(Command::Observe { node: id, status }, now)?;
            self.observe_peer(Observation::Heartbeat(self.latest), id);
        }
        Ok(known < Some(claim))
    }

    /// Merge a view into a copy of the engine, and keep the copy only if every row has had its effect. `sender` has signed the view.
    fn try_merge(&mut self, view: &[u8], sender: Option<NodeId>, now: Time) -> Result<MergeResult, ViewError> {
        if self.engine.has_stopped() {
            return Err(Error::Stopped.into());
        }
        let claims = claims(view)?;
        let (mut trial, mut output) = (self.engine.clone(), Output::default());
        let moment = self.moment(self.latest.max(now));
        trial.handle(Input::Command(Command::Merge(view.to_vec())), moment, &mut output)?;
        if let Some(sender) = sender
            && trial.status(&sender).is_none_or(|status| status == Status::Banned)
        {
            return Err(ViewError::Stranger(sender));
        }
        let mut changed = BTreeMap::new();
        for (id, claim) in claims {
            let is_failure = (Status::Suspect..=Status::Dead).contains(&claim.status());
            let is_current = trial.incarnation_of(&id) == Some(claim.incarnation());
            let status = if is_failure && sender.is_some() { Status::Suspect } else { claim.status() };
            let required = Some(VersionedStatus::new(claim.incarnation(), status)?);
            if is_failure && is_current && shown(&trial, &id) < required {
                trial.handle(Input::Command(Command::Observe { node: id, status }), moment, &mut output)?;
                changed.extend(shown(&trial, &id).map(|precedence| (id, precedence)));
            }
            if shown(&trial, &id) < required {
                let reason = match claim.status() {
                    Status::Banned if is_current => NEEDS_BAN,
                    _ if !is_failure || !is_current => NEEDS_RECORD,
                    _ if id == trial.id() => JUST_REFUTED,
                    _ => NO_SUSPICION,
                };
                return Err(ViewError::Unproven { member: id, status: claim.status(), reason });
            }
        }
        for entry in trial.table().iter() {
            if self.engine.table().get(&entry.id).is_none_or(|before| before.precedence != entry.precedence) {
                changed.entry(entry.id).or_insert(entry.precedence);
            }
        }
        let result = merge_result(&trial, changed, &output);
        (self.engine, self.latest) = (trial, moment.now);
        self.queue(output);
        Ok(result)
    }
}

/// Return a member's incarnation and status as the application sees them.
fn shown(engine: &Engine, id: &NodeId) -> Option<VersionedStatus> {
    VersionedStatus::new(engine.incarnation_of(id)?, engine.status(id)?).ok()
}

/// Describe a merge by the members that it has changed and by the engine's output.
fn merge_result(engine: &Engine, changed: BTreeMap<NodeId, VersionedStatus>, output: &Output) -> MergeResult {
    let mut result = MergeResult { news: Vec::new(), changed: Vec::new(), equivocations: Vec::new() };
    for logged in &output.log {
        if let LogRecord::Membership(records) = logged {
            result.news.extend_from_slice(records);
        }
    }
    for (id, precedence) in changed {
        let last_heartbeat = engine.member(&id).map_or(Time::ZERO, |member| member.last_heartbeat);
        result.changed.push(MemberEntry { id, precedence, last_heartbeat });
        record::write_status(&mut result.news, &id, precedence);
    }
    for event in &output.events {
        if let Event::Equivocation(records) = event {
            result.equivocations.push((**records).clone());
        }
    }
    result
}
