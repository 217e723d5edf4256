//! Queries for the members of the cluster, and reports of their changes to the application.
//!
//! Changes are batched, so that the failure of a rack is one event for the application and not forty.

use std::net::SocketAddr;
use std::sync::Arc;

use super::contact::VerifiedNodeRecord;
use super::flap::Evidence;
use super::timers::Timer;
use super::{Engine, Event, MemberChange};
use crate::{NodeId, NodeMetadata, NodeRecord, Status, Time, VersionedStatus, Vitals};

/// One member as the application sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Id of the member.
    pub id: NodeId,
    /// Status as this node sees it: see [`Engine::status`].
    pub status: Status,
    /// Status by the records and certificates that all members share, after flap damping. This node's own verdict has no part in it.
    pub proven_status: Status,
    /// Whether the member has stopped answering this node.
    pub suspected: bool,
    /// Whether the member is shown as unreachable although it answers. For this node: whether the others show it as unreachable.
    pub hidden: bool,
    /// Incarnation, which increases when the member refutes an accusation.
    pub incarnation: u64,
    /// Display name.
    pub name: String,
    /// Gossip address.
    pub address: Option<SocketAddr>,
    /// Region and zone.
    pub metadata: NodeMetadata,
    /// Load, as reported by the member.
    pub vitals: Vitals,
    /// Time of the latest packet that this node has received from the member, by the caller's clock. Zero stands for never.
    pub last_heartbeat: Time,
    /// Smoothed round-trip time to the member's zone in seconds, if known.
    pub round_trip: Option<f64>,
    /// Whether the member's application accepts TCP links from other nodes.
    pub takes_links: bool,
    /// Tags that the member has published.
    pub tags: super::Tags,
}

/// [`Member::status`] and [`Member::proven_status`] of one member. A change of either is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShownStatus {
    local: Status,
    proven: Status,
}

impl Engine {
    /// Return the id of this node.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Return the hash of the membership table. Nodes with equal hashes have equal tables.
    pub fn root(&self) -> u128 {
        self.table.root()
    }

    /// Return the number of known members, including this node, dead and departed ones.
    pub fn known(&self) -> usize {
        self.table.len()
    }

    /// Return the number of members whose proven status is alive or unreachable, including this node.
    pub fn size(&self) -> usize {
        self.peers.ids().len() + 1
    }

    /// Return the status of a member for the application: the proven status, or this node's own verdict if that is worse. A member that has
    /// returned is shown as unreachable until it is stable, and so is this node while the others hide it.
    pub fn status(&self, id: &NodeId) -> Option<Status> {
        Some(self.shown_status(id, self.precedence_of(id)?.status()).local)
    }

    /// Return [`Self::status`], but for this node the status that it has declared. Rows reach other nodes, which would take a hidden node's
    /// own row for a failure report.
    pub(super) fn row_status(&self, id: &NodeId) -> Option<Status> {
        if *id == self.id { self.precedence_of(id).map(VersionedStatus::status) } else { self.status(id) }
    }

    /// Apply flap damping and this node's verdict to the status that the membership table has for a member.
    fn shown_status(&self, id: &NodeId, stored: Status) -> ShownStatus {
        let is_hidden_self = self.self_view.is_hidden && *id == self.id;
        let stored = if is_hidden_self { stored.max(Status::Unreachable) } else { stored };
        let proven = self.flaps.visible(Evidence::Proven, id, stored);
        let verdict = self.flaps.visible(Evidence::Local, id, self.verdicts.status(id));
        ShownStatus { local: proven.max(verdict), proven }
    }

    /// Iterate over ids and statuses of all known members, in no particular order.
    pub fn statuses(&self) -> impl Iterator<Item = (NodeId, Status)> + '_ {
        self.table.iter().map(|entry| (entry.id, self.shown_status(&entry.id, entry.precedence.status()).local))
    }

    /// Iterate over ids and statuses as stored, without flap damping and this node's verdicts. Nodes with equal roots get equal results.
    pub fn proven_statuses(&self) -> impl Iterator<Item = (NodeId, Status)> + '_ {
        self.table.iter().map(|entry| (entry.id, entry.precedence.status()))
    }

    /// Return whether a partition is suspected, so that no member is declared dead.
    pub fn is_partition_suspected(&self) -> bool {
        self.partition.since.is_some()
    }

    /// Return the known incarnation of a member.
    pub fn incarnation_of(&self, id: &NodeId) -> Option<u64> {
        self.precedence_of(id).map(VersionedStatus::incarnation)
    }

    /// Return a member's incarnation and status as stored in the membership table, without flap damping.
    pub(super) fn precedence_of(&self, id: &NodeId) -> Option<VersionedStatus> {
        self.table.get(id).map(|entry| entry.precedence)
    }

    /// Return whether the membership table has this status for a member, without flap damping.
    pub(super) fn has_status(&self, id: &NodeId, status: Status) -> bool {
        self.precedence_of(id).is_some_and(|stored| stored.status() == status)
    }

    /// Return the latest record of a member, or of this node.
    pub(super) fn contact_of(&self, id: &NodeId) -> Option<&Arc<VerifiedNodeRecord>> {
        if *id == self.id { Some(&self.own.contact) } else { self.contacts.get(id) }
    }

    pub(super) fn address(&self, id: &NodeId) -> Option<SocketAddr> {
        self.contacts.get(id)?.address
    }

    pub(super) fn zone_hash(&self, id: &NodeId) -> u64 {
        self.contact_of(id).map_or(0, |contact| contact.zone)
    }

    /// Return whether a member is alive and not suspected by this node.
    pub(super) fn is_reachable(&self, id: &NodeId) -> bool {
        self.has_status(id, Status::Alive) && !self.suspicions.is_own(id)
    }

    /// Return whether a sender waits for a member: one that is shown as alive, or answers again although flap damping still hides that.
    pub(super) fn is_awaited(&self, id: &NodeId) -> bool {
        self.status(id) == Some(Status::Alive) || self.is_reachable(id)
    }

    /// Return one member.
    pub fn member(&self, id: &NodeId) -> Option<Member> {
        let entry = self.table.get(id)?;
        let record = self.table.record(id);
        let record = record.as_ref();
        let is_own = *id == self.id;
        let shown = self.shown_status(id, entry.precedence.status());
        Some(Member {
            id: *id,
            status: shown.local,
            proven_status: shown.proven,
            suspected: self.suspicions.is_own(id),
            hidden: shown.local == Status::Unreachable && self.is_reachable(id),
            incarnation: entry.precedence.incarnation(),
            name: record.map(|record| record.name().to_owned()).unwrap_or_default(),
            address: record.and_then(|record| record.address().parse().ok()),
            metadata: record.map(|record| record.metadata().clone()).unwrap_or_default(),
            vitals: if is_own { self.own.vitals } else { self.vitals.get(id).copied().unwrap_or_default() },
            last_heartbeat: self.last_heartbeat_of(&entry),
            round_trip: self.round_trips.smoothed(self.contacts.get(id).map_or(0, |contact| contact.zone)),
            takes_links: record.and_then(NodeRecord::handshake_info).is_some_and(|info| info.takes_links),
            tags: self.tags(id),
        })
    }

    /// Return all members in ascending order of id, including this node.
    pub fn members(&self) -> Vec<Member> {
        self.members_where(|_, _| true)
    }

    /// Return the members whose id and status are `wanted`, in ascending order of id.
    pub fn members_where(&self, wanted: impl Fn(&NodeId, Status) -> bool) -> Vec<Member> {
        self.ids_where(wanted).iter().filter_map(|id| self.member(id)).collect()
    }

    /// Return the ids of [`Self::members_where`].
    pub fn ids_where(&self, wanted: impl Fn(&NodeId, Status) -> bool) -> Vec<NodeId> {
        let mut ids: Vec<NodeId> =
            self.statuses().filter(|(id, status)| wanted(id, *status)).map(|(id, _)| id).collect();
        ids.sort_unstable();
        ids
    }

    /// Return a number that increases with each change of another [`Member`], except for its heartbeat and round trip.
    pub fn members_version(&self) -> u64 {
        self.members_version
    }

    /// Store the load that a member has reported.
    pub(super) fn store_vitals(&mut self, id: NodeId, vitals: Vitals) {
        self.members_version += u64::from(self.vitals.insert(id, vitals).unwrap_or_default() != vitals);
    }

    /// Add a member to the next batch of membership changes for the application. `before` is its previous status in the membership table.
    pub(super) fn record_view_change(&mut self, id: &NodeId, before: Option<Status>) {
        self.record_row_change(id);
        self.members_version += 1;
        if self.status_before.is_empty() {
            self.schedule(self.config.view_window, Timer::ViewReport);
        }
        let before = before.map(|status| self.shown_status(id, status));
        self.status_before.entry(*id).or_insert(before);
    }

    /// Add a member to the next batch of membership changes. Call this before changing the member's verdict or flap damping.
    pub(super) fn record_local_change(&mut self, id: &NodeId) {
        self.record_view_change(id, self.precedence_of(id).map(VersionedStatus::status));
    }

    /// Report the batch of membership changes to the application.
    pub(super) fn report_view(&mut self) {
        let mut changed: Vec<_> = self.status_before.drain().collect();
        changed.sort_unstable_by_key(|(id, _)| *id);
        let own = self.id;
        for (id, _) in changed.iter().filter(|(id, _)| *id != own) {
            // This node's own verdicts change no record.
            self.update_streams(id);
            self.update_subscription(id);
            self.update_map_writer(id);
        }
        let changes: Vec<MemberChange> = changed
            .into_iter()
            .filter_map(|(node, before)| {
                let after = self.precedence_of(&node).map(|stored| self.shown_status(&node, stored.status()));
                let is_hidden =
                    [Evidence::Proven, Evidence::Local].iter().any(|evidence| self.flaps.is_hidden(*evidence, &node));
                (before != after || after.is_some() && !is_hidden && node != own).then(|| MemberChange {
                    node,
                    before: before.map(|shown| shown.local),
                    after: after.map(|shown| shown.local),
                    incarnation: self.incarnation_of(&node).unwrap_or(0),
                })
            })
            .collect();
        if !changes.is_empty() {
            self.output.events.push(Event::View(changes));
        }
    }
}
