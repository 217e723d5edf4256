//! Format of gossip packets, in a datagram or a stream.
//!
//! | bytes | field |
//! |---|---|
//! | 0–1 | magic `PV` |
//! | 2 | version, 1 |
//! | 3 | type, defined by the protocol above |
//! | 4 | flags of algorithm 2: bit 0 = the sender takes AES-256-GCM, bit 1 = this packet uses it; others are sent as 0 and ignored |
//! | 5 | algorithm: 1 = Ed25519, public key and signature in the packet; 2 = pairwise, see [`crate::PairwiseLinks`] |
//! | 6–7 | reserved: sent as 0, ignored when read |
//! | 8–15 | cluster tag |
//! | 16–31 | sender, the id of the public key |
//! | 32–39 | epoch, increases with every start of the sender |
//! | 40–47 | sequence number within the epoch |
//! | 48–79 | public key |
//! | 80–… | payload |
//! | last 64 | signature over a context string and all before |
//!
//! Numbers are little-endian. The first 48 bytes are the same for both algorithms.

use crate::record::read_u64;
use crate::signature::verify_with_key;
use crate::{Error, KeyManager, NodeId};

const MAGIC: [u8; 2] = *b"PV";
const VERSION: u8 = 1;
const ED25519: u8 = 1;
/// Value of the header's algorithm field for packets encrypted with a pairwise key.
pub(crate) const PAIRWISE: u8 = 2;
/// Offset of the flags in the header.
pub(crate) const FLAGS_AT: usize = 4;
/// Length of the header that all packets have, in bytes.
pub(crate) const HEAD: usize = 48;
/// Place of the sender's id in the header.
pub(crate) const SENDER: std::ops::Range<usize> = 16..32;
const KEY: usize = 32;
const SIGNATURE: usize = 64;
const CONTEXT: &[u8] = b"palaver envelope v1\0";

/// Tag that identifies the cluster of a packet: the start of the BLAKE3 hash of the cluster's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterTag([u8; 8]);

impl ClusterTag {
    /// Return the tag of the cluster called `name`.
    pub fn of(name: &str) -> Self {
        Self(*blake3::hash(name.as_bytes()).as_bytes().first_chunk().expect("32 is more than 8"))
    }

    /// Return the tag as bytes.
    pub fn as_bytes(&self) -> &[u8; 8] {
        &self.0
    }
}

/// Header fields of a packet that the sender chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacketHeader {
    /// Message type of the payload, which the caller defines.
    pub kind: u8,
    /// Cluster of the packet.
    pub cluster: ClusterTag,
    /// Epoch, which increases with every start of the sender.
    pub epoch: u64,
    /// Sequence number within the epoch.
    pub seq: u64,
}

impl PacketHeader {
    pub(crate) fn head(&self, algorithm: u8, sender: &NodeId) -> [u8; HEAD] {
        let mut head = [0; HEAD];
        head[..2].copy_from_slice(&MAGIC);
        (head[2], head[3], head[5]) = (VERSION, self.kind, algorithm);
        head[8..16].copy_from_slice(&self.cluster.0);
        head[SENDER].copy_from_slice(sender.as_bytes());
        head[32..40].copy_from_slice(&self.epoch.to_le_bytes());
        head[40..].copy_from_slice(&self.seq.to_le_bytes());
        head
    }

    /// Parse the header of a packet for `cluster`. The cheapest checks come first.
    pub(crate) fn read(head: &[u8; HEAD], algorithm: u8, cluster: ClusterTag) -> Result<(Self, NodeId), Error> {
        if head[..2] != MAGIC {
            return Err(Error::Decode("an envelope must begin with PV"));
        }
        if head[2] != VERSION {
            return Err(Error::Decode("the envelope is of another version"));
        }
        if head[5] != algorithm {
            return Err(Error::Decode("the envelope is protected by another algorithm"));
        }
        if head[8..16] != cluster.0 {
            return Err(Error::Decode("the envelope is for another cluster"));
        }
        let header = Self { kind: head[3], cluster, epoch: read_u64(head, 32), seq: read_u64(head, 40) };
        Ok((header, NodeId::try_from(&head[16..32])?))
    }
}

/// Signed packet. `decode` checks its form, `verify` its signature, and a [`crate::ReplayGuard`] whether it is a duplicate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipEnvelope {
    bytes: Vec<u8>,
    header: PacketHeader,
    sender: NodeId,
}

impl GossipEnvelope {
    /// Number of bytes that an envelope adds to its payload.
    pub const OVERHEAD: usize = HEAD + KEY + SIGNATURE;
    /// Maximum size of a payload: 1 MiB, for streams. A datagram should have at most 1,200 bytes in total.
    pub const MAX_PAYLOAD: usize = 1 << 20;
    /// Type of the envelopes whose payload is a whole view of the cluster.
    pub const VIEW_KIND: u8 = 1;
    /// Maximum size of a view: 64 MiB, which is 1 KiB for each of the 65,536 members that a node admits by default.
    pub const MAX_VIEW: usize = 64 << 20;

    /// Build a packet from `header` and `payload`, and sign it with the node's key. The payload is not encrypted.
    pub fn seal(keys: &KeyManager, header: PacketHeader, payload: &[u8]) -> Result<Self, Error> {
        Error::check_size("payload", payload.len(), Self::MAX_PAYLOAD)?;
        Ok(Self::sign(keys, header, payload))
    }

    /// Build and sign a packet of the type [`Self::VIEW_KIND`].
    pub fn seal_view(keys: &KeyManager, cluster: ClusterTag, epoch: u64, seq: u64, view: &[u8]) -> Result<Self, Error> {
        Error::check_size("view", view.len(), Self::MAX_VIEW)?;
        Ok(Self::sign(keys, PacketHeader { kind: Self::VIEW_KIND, cluster, epoch, seq }, view))
    }

    fn sign(keys: &KeyManager, header: PacketHeader, payload: &[u8]) -> Self {
        let sender = keys.node_id();
        let mut bytes = Vec::with_capacity(Self::OVERHEAD + payload.len());
        bytes.extend_from_slice(&header.head(ED25519, &sender));
        bytes.extend_from_slice(keys.public_key().as_bytes());
        bytes.extend_from_slice(payload);
        let signature = keys.sign(&[CONTEXT, &bytes].concat());
        bytes.extend_from_slice(&signature);
        Self { bytes, header, sender }
    }

    /// Parse a packet for `cluster`. The signature is not checked.
    pub fn decode(bytes: &[u8], cluster: ClusterTag) -> Result<Self, Error> {
        let limit = if bytes.get(3) == Some(&Self::VIEW_KIND) { Self::MAX_VIEW } else { Self::MAX_PAYLOAD };
        if !(Self::OVERHEAD..=Self::OVERHEAD + limit).contains(&bytes.len()) {
            return Err(Error::Decode(
                "an envelope must have 144 bytes and a payload of at most 1 MiB, or a view of 64 MiB",
            ));
        }
        let head = bytes.first_chunk().expect("longer than a head");
        let (header, sender) = PacketHeader::read(head, ED25519, cluster)?;
        Ok(Self { bytes: bytes.to_vec(), header, sender })
    }

    /// Return whether the signature is valid, and the public key belongs to the sender's id.
    #[must_use]
    pub fn verify(&self) -> bool {
        let data = [CONTEXT, &self.bytes[..self.bytes.len() - SIGNATURE]].concat();
        NodeId::of_public_key(self.public_key()) == self.sender
            && verify_with_key(self.public_key(), &data, self.signature())
    }

    /// Return the encoded packet.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Return the header fields.
    pub fn header(&self) -> &PacketHeader {
        &self.header
    }

    /// Return the id of the claimed sender.
    pub fn sender(&self) -> NodeId {
        self.sender
    }

    /// Return the payload.
    pub fn payload(&self) -> &[u8] {
        &self.bytes[HEAD + KEY..self.bytes.len() - SIGNATURE]
    }

    /// Return the public key in the packet.
    pub fn public_key(&self) -> &[u8; KEY] {
        self.bytes[HEAD..].first_chunk().expect("seal and decode made sure of the length")
    }

    /// Return the signature.
    pub fn signature(&self) -> &[u8; SIGNATURE] {
        self.bytes.last_chunk().expect("seal and decode made sure of the length")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::damaged;

    fn header() -> PacketHeader {
        PacketHeader { kind: 7, cluster: ClusterTag::of("test"), epoch: 3, seq: u64::MAX }
    }

    fn sealed() -> GossipEnvelope {
        GossipEnvelope::seal(&KeyManager::from_seed(&[1; 32]), header(), b"payload").unwrap()
    }

    #[test]
    fn a_signed_gossip_envelope_round_trips_and_verifies() {
        let envelope = GossipEnvelope::decode(sealed().as_bytes(), ClusterTag::of("test")).unwrap();
        assert_eq!(envelope, sealed());
        assert_eq!((envelope.payload(), *envelope.header()), (&b"payload"[..], header()));
        assert_eq!(envelope.sender(), KeyManager::from_seed(&[1; 32]).node_id());
        assert!(envelope.verify());
    }

    #[test]
    fn a_flipped_bit_or_truncation_invalidates_a_signed_gossip_envelope() {
        for bad in damaged(sealed().as_bytes()) {
            let read = GossipEnvelope::decode(&bad, ClusterTag::of("test"));
            assert!(!read.is_ok_and(|envelope| envelope.verify()), "{bad:02x?}");
        }
    }

    #[test]
    fn a_gossip_packet_of_another_cluster_is_rejected() {
        assert!(GossipEnvelope::decode(sealed().as_bytes(), ClusterTag::of("prod")).is_err());
    }

    #[test]
    fn a_gossip_envelope_with_the_id_of_another_sender_fails_verification() {
        let mut bytes = sealed().as_bytes().to_vec();
        let length = bytes.len();
        bytes[16..32].copy_from_slice(KeyManager::from_seed(&[2; 32]).node_id().as_bytes());
        let signature = KeyManager::from_seed(&[1; 32]).sign(&[CONTEXT, &bytes[..length - SIGNATURE]].concat());
        bytes[length - SIGNATURE..].copy_from_slice(&signature);
        assert!(!GossipEnvelope::decode(&bytes, ClusterTag::of("test")).unwrap().verify());
    }

    #[test]
    fn an_oversized_gossip_envelope_payload_is_rejected() {
        let keys = KeyManager::from_seed(&[1; 32]);
        let long = vec![0; GossipEnvelope::MAX_PAYLOAD + 1];
        assert!(matches!(GossipEnvelope::seal(&keys, header(), &long), Err(Error::TooLong { .. })));
        assert!(GossipEnvelope::seal(&keys, header(), &long[1..]).is_ok());
    }
}
