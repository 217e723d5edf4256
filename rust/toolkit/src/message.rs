//! A node's view of the cluster as a signed message.

use std::sync::OnceLock;

use palaver_gossip::record::{self, TlvRecord};
use palaver_gossip::{ClusterTag, Error, GossipEnvelope, KeyManager, MemberEntry, Time};

use crate::encode_view;

/// Type of envelopes that contain a [`GossipMessage`].
pub const MESSAGE_KIND: u8 = GossipEnvelope::VIEW_KIND;

/// Signed membership snapshot. Heartbeat times are local to each node, so they are omitted and decode as zero.
#[derive(Debug, Clone)]
pub struct GossipMessage {
    envelope: GossipEnvelope,
    snapshot: Vec<MemberEntry>,
    /// Result of the signature check, which hashes the whole message.
    is_authentic: OnceLock<bool>,
}

impl PartialEq for GossipMessage {
    fn eq(&self, other: &Self) -> bool {
        self.envelope == other.envelope
    }
}

impl GossipMessage {
    /// Encode and sign a snapshot, with those of the signed `records` that are about its members.
    pub fn sign(
        keys: &KeyManager,
        (snapshot, records): (&[MemberEntry], &[u8]),
        cluster: &str,
        epoch: u64,
        seq: u64,
    ) -> Result<Self, Error> {
        let mut snapshot: Vec<MemberEntry> =
            snapshot.iter().map(|entry| MemberEntry { last_heartbeat: Time::ZERO, ..*entry }).collect();
        snapshot.sort_unstable_by_key(|entry| (entry.id, entry.precedence));
        let payload = encode_view(&snapshot, records)?;
        let envelope = GossipEnvelope::seal_view(keys, ClusterTag::of(cluster), epoch, seq, &payload)?;
        Ok(Self { envelope, snapshot, is_authentic: true.into() })
    }

    /// Parse a message. The signature is not checked: see [`GossipMessage::verify`].
    pub fn decode(bytes: &[u8], cluster: ClusterTag) -> Result<Self, Error> {
        let envelope = GossipEnvelope::decode(bytes, cluster)?;
        if envelope.header().kind != MESSAGE_KIND {
            return Err(Error::Decode("the envelope holds no gossip message"));
        }
        let snapshot = record::read(envelope.payload())?
            .into_iter()
            .filter_map(|record| match record {
                TlvRecord::Status(id, precedence) => Some(MemberEntry { id, precedence, last_heartbeat: Time::ZERO }),
                TlvRecord::Node(_) | TlvRecord::SignedVitals(_) | TlvRecord::Unknown => None,
            })
            .collect();
        Ok(Self { envelope, snapshot, is_authentic: OnceLock::new() })
    }

    /// Return whether the signature is valid. The signature is checked at most once.
    #[must_use]
    pub fn verify(&self) -> bool {
        *self.is_authentic.get_or_init(|| self.envelope.verify())
    }

    /// Return the signed envelope.
    pub fn envelope(&self) -> &GossipEnvelope {
        &self.envelope
    }

    /// Return whether the message has signed records besides its rows.
    pub fn has_records(&self) -> bool {
        self.envelope.payload().len() > self.snapshot.len() * record::STATUS_RECORD_LENGTH
    }

    /// Return the snapshot in ascending order of id.
    pub fn snapshot(&self) -> &[MemberEntry] {
        &self.snapshot
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palaver_gossip::{Status, VersionedStatus};

    #[test]
    fn a_membership_snapshot_round_trips_through_a_signed_gossip_message_except_for_heartbeat_times() {
        let keys = KeyManager::from_seed(&[1; 32]);
        let precedence = VersionedStatus::new(4, Status::Suspect).unwrap();
        let entry = MemberEntry { id: keys.node_id(), precedence, last_heartbeat: Time::new(9.0).unwrap() };
        let tag = ClusterTag::of("");
        let sent = GossipMessage::sign(&keys, (&[entry], &[]), "", 1, 2).unwrap();
        let read = GossipMessage::decode(sent.envelope().as_bytes(), tag).unwrap();
        assert_eq!(read, sent);
        assert_eq!(read.snapshot(), [MemberEntry { last_heartbeat: Time::ZERO, ..entry }]);
        assert!(read.envelope().verify());
    }
}
