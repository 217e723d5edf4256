//! Queries for the members of the cluster, as the application sees them.

use std::net::SocketAddr;

use super::Engine;
use crate::{NodeId, NodeMetadata, NodeRecord, Status, Time, VersionedStatus, Vitals};

/// One member as the application sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Id of the member.
    pub id: NodeId,
    /// Status after flap damping: see [`Engine::status`].
    pub status: Status,
    /// Whether the member has stopped answering this node.
    pub suspected: bool,
    /// Incarnation, which increases when the member refutes an accusation.
    pub incarnation: u64,
    /// Display name.
    pub name: String,
    /// Gossip address.
    pub address: Option<SocketAddr>,
    /// Region and zone.
    pub place: NodeMetadata,
    /// Load, as reported by the member.
    pub vitals: Vitals,
    /// Time of the latest packet that this node has received from the member, by the caller's clock. Zero stands for never.
    pub last_heartbeat: Time,
    /// Smoothed round-trip time to the member's zone in seconds, if known.
    pub round_trip: Option<f64>,
    /// Whether the member's application accepts TCP links from other nodes.
    pub takes_links: bool,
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

    /// Return the number of alive and unreachable members, including this node.
    pub fn size(&self) -> usize {
        self.order.members().len() + 1
    }

    /// Iterate over ids and statuses of all known members, in no particular order.
    pub fn statuses(&self) -> impl Iterator<Item = (NodeId, Status)> + '_ {
        self.table.iter().map(|entry| (entry.id, self.flaps.visible(&entry.id, entry.precedence.status())))
    }

    /// Iterate over ids and statuses without flap damping, which is local to each node. Nodes with equal views get equal results, so
    /// decisions that all must agree on, such as room ownership, use these statuses.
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

    /// Return one member.
    pub fn member(&self, id: &NodeId) -> Option<Member> {
        let entry = self.table.get(id)?;
        let record = self.table.record(id);
        let record = record.as_ref();
        let own = *id == self.id;
        Some(Member {
            id: *id,
            status: self.status(id)?,
            suspected: self.suspicions.is_own(id),
            incarnation: entry.precedence.incarnation(),
            name: record.map(|record| record.name().to_owned()).unwrap_or_default(),
            address: record.and_then(|record| record.address().parse().ok()),
            place: record.map(|record| record.metadata().clone()).unwrap_or_default(),
            vitals: if own { self.own.vitals } else { self.vitals.get(id).copied().unwrap_or_default() },
            last_heartbeat: self.clock.to_caller(if own { self.clock.now } else { entry.last_heartbeat }),
            round_trip: self.round_trips.smoothed(self.contacts.get(id).map_or(0, |contact| contact.zone)),
            takes_links: record.and_then(NodeRecord::handshake_info).is_some_and(|info| info.takes_links),
        })
    }

    /// Return all members in ascending order of id, including this node.
    pub fn members(&self) -> Vec<Member> {
        let mut ids: Vec<NodeId> = self.table.iter().map(|entry| entry.id).collect();
        ids.sort_unstable();
        ids.iter().filter_map(|id| self.member(id)).collect()
    }
}
