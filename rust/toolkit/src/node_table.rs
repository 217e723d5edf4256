//! Operations of a membership table on a [`ProductionNode`], whose engine accepts only what signatures prove.

use std::collections::BTreeMap;

use palaver_gossip::engine::{Command, Engine, Event, LogRecord, Output, RowChanges, RowsVersion};
use palaver_gossip::{ClusterTag, Error, MemberEntry, MergeResult, NodeId, Status, Time, VersionedStatus, record};

use crate::production_node::Observation;
use crate::view::{ViewError, belongs_to, encode_view};
use crate::{GossipMessage, LocalMemberUpdate, ProductionNode};

impl ProductionNode {
    /// Return the rows that all members share, without this node's verdicts, in ascending order of id.
    pub fn proven_rows(&self) -> Vec<MemberEntry> {
        let mut rows = self.engine.table().sorted_entries(|_| true);
        for row in &mut rows {
            row.last_heartbeat = last_heartbeat(&self.engine, &row.id);
        }
        rows
    }

    /// Return the update for a copy of the rows that has `version`: see [`Engine::rows_since`].
    pub fn rows_since(&mut self, version: Option<RowsVersion>) -> RowChanges {
        self.engine.rows_since(version)
    }

    /// Encode the view of the members in all hash buckets that differ from `buckets`, or of all members.
    pub fn encode_view(&self, buckets: Option<&[u128; 256]>) -> Result<Vec<u8>, Error> {
        let table = self.engine.table();
        let rows = buckets.map_or_else(|| table.sorted_entries(|_| true), |theirs| table.differing_entries(theirs));
        encode_view(&rows, &self.engine.snapshot_of(&rows))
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
        if !message.verify() {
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
        let known = self.engine.shown_precedence(&id);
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

    /// Merge a view only if every row has its effect. `sender` has signed the view.
    fn try_merge(&mut self, view: &[u8], sender: Option<NodeId>, now: Time) -> Result<MergeResult, ViewError> {
        let (moment, mut output) = (self.moment(self.latest.max(now)), Output::default());
        let changed = self.engine.merge_view(view, sender, moment, &mut output)?;
        let result = merge_result(&self.engine, changed, &output);
        self.latest = moment.now;
        self.queue(output);
        Ok(result)
    }
}

fn last_heartbeat(engine: &Engine, id: &NodeId) -> Time {
    engine.row(id).map_or(Time::ZERO, |row| row.last_heartbeat)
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
        result.changed.push(MemberEntry { id, precedence, last_heartbeat: last_heartbeat(engine, &id) });
        record::write_status(&mut result.news, &id, precedence);
    }
    for event in &output.events {
        if let Event::Equivocation(records) = event {
            result.equivocations.push((**records).clone());
        }
    }
    result
}
