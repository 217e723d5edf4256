//! Parsed node record, shared by all views that contain the record.

use std::net::SocketAddr;
use std::sync::Arc;

use super::{EngineConfig, Lane};
use crate::membership::StoredRecord;
use crate::node_record::{StreamPositions, TagsField};
use crate::{AdmissionTicket, ClusterTag, Hello, NodeId, NodeRecord, VersionedStatus};

/// Verified and parsed record of a member: its address, keys, protocol versions and admission ticket.
#[derive(Debug, Clone)]
pub(super) struct VerifiedNodeRecord {
    pub(super) id: NodeId,
    pub(super) public_key: [u8; 32],
    pub(super) precedence: VersionedStatus,
    pub(super) issued_at: u64,
    pub(super) address: Option<SocketAddr>,
    pub(super) epoch: u64,
    pub(super) exchange_key: Option<[u8; 32]>,
    /// Range of protocol versions. A record that a program has made with [`NodeRecord::sign`] names none, and fits any node.
    pub(super) versions: (u8, u8),
    pub(super) program: Option<u64>,
    /// Hash of the member's region and zone, or zero if both are unknown.
    pub(super) zone: u64,
    pub(super) is_hidden: bool,
    pub(super) ticket: Option<Box<AdmissionTicket>>,
    pub(super) tags: TagsField,
    pub(super) stream_ends: Option<StreamPositions>,
    pub(super) stored: Arc<StoredRecord>,
}

impl VerifiedNodeRecord {
    pub(super) fn of(record: &NodeRecord) -> Self {
        let handshake_info = record.handshake_info();
        Self {
            id: record.node_id(),
            public_key: *record.public_key(),
            precedence: record.precedence(),
            issued_at: record.issued_at(),
            address: record.address().parse().ok(),
            epoch: handshake_info.map_or(0, |info| info.epoch),
            exchange_key: handshake_info.map(|info| info.exchange_key),
            versions: handshake_info.map_or(EngineConfig::VERSIONS, |info| info.versions),
            program: handshake_info.and_then(|info| info.program),
            zone: record.metadata().zone_hash(),
            is_hidden: handshake_info.is_some_and(|info| info.is_hidden),
            ticket: record.admission().map(|ticket| Box::new(*ticket)),
            tags: record.tags.clone(),
            stream_ends: record.stream_ends,
            stored: Arc::new(StoredRecord::of(record)),
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.stored.bytes
    }

    /// Return whether the member's release knows a lane.
    pub(super) fn has_lane(&self, lane: Lane) -> bool {
        lane != Lane::Topic || self.versions.1 >= 5
    }

    /// Return whether `body` is an older record of the same member. The signature of such a record does not matter.
    pub(super) fn supersedes(&self, body: &[u8]) -> bool {
        NodeRecord::peek_version(body).is_some_and(|theirs| theirs < (self.precedence.incarnation(), self.issued_at))
    }

    /// Build the member's handshake message from this record, for deriving link keys. Return None if the record has no X25519 key.
    pub(super) fn hello(&self, cluster: ClusterTag) -> Option<Hello> {
        self.exchange_key.map(|exchange_key| Hello::from_record(cluster, self.epoch, &exchange_key, &self.public_key))
    }
}
