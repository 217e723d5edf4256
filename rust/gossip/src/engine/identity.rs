//! Keys, address and incarnation of the local node, for one start of the process.

use std::net::SocketAddr;
use std::sync::Arc;

use super::contact::VerifiedNodeRecord;
use crate::node_record::{StreamPositions, TagsField};
use crate::{AdmissionTicket, Error, KeyExchangeParams, KeyManager, NodeMetadata, NodeRecord, VersionedStatus};

/// Identity and secrets of a node. The caller generates all secrets.
#[derive(Debug, Clone)]
pub struct Identity {
    /// Ed25519 key pair. The node id is a hash of the public key.
    pub keys: KeyManager,
    /// Display name of at most 255 bytes. May be empty.
    pub name: String,
    /// Gossip address that other members use.
    pub address: SocketAddr,
    /// Region and zone of the node.
    pub metadata: NodeMetadata,
    /// First incarnation number, from [`crate::first_incarnation`]. Also serves as this process's epoch (restart counter) in packets.
    pub incarnation: u64,
    /// Highest incarnation number that is already reserved on disk, if any.
    pub ceiling: Option<u64>,
    /// X25519 private key. Must be random for each start of the process, and never be stored.
    pub exchange_secret: [u8; 32],
    /// Ticket for clusters in which authorities admit members.
    pub ticket: Option<AdmissionTicket>,
}

impl Identity {
    pub(super) fn sign(
        &self,
        precedence: VersionedStatus,
        issued_at: u64,
        handshake_info: &KeyExchangeParams,
        tags: &TagsField,
        stream_ends: Option<StreamPositions>,
    ) -> Result<Arc<VerifiedNodeRecord>, Error> {
        let Self { keys, name, metadata, ticket, .. } = self;
        let (address, ticket) = (self.address.to_string(), ticket.as_ref());
        let mut record = NodeRecord::sign_full(
            keys,
            precedence,
            issued_at,
            name,
            &address,
            metadata,
            Some(handshake_info),
            ticket,
            tags,
        )?;
        if let Some(ends) = stream_ends {
            record = record.with_stream_ends(keys, &ends);
        }
        Ok(Arc::new(VerifiedNodeRecord::of(&record)))
    }
}
