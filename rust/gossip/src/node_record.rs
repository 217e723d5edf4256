//! The signed record of a node about itself: address, name and status.
//!
//! | bytes | field |
//! |---|---|
//! | 0–31 | public key |
//! | 32–39 | incarnation |
//! | 40–47 | signing time, milliseconds of Unix time by the node's own clock |
//! | 48 | 0 alive, 4 left |
//! | 49–… | fields: tag, length, value (text, [`KeyExchangeParams`], [`AdmissionTicket`], tags, ends of streams, program, hidden); ascending; unknown ones are kept |
//! | last 64 | Ed25519 signature over a context string and all before |

use crate::id::hash128;
use crate::record::read_u64;
use crate::signed_body::SignedBody;
use crate::{Error, KeyManager, NodeId, NodeMetadata, Status, VersionedStatus, record};

const FIXED: usize = 49;
const SIGNATURE: usize = 64;
const CONTEXT: &[u8] = b"palaver node record v1\0";

const TAG_NAME: u8 = 1;
const TAG_REGION: u8 = 2;
const TAG_ZONE: u8 = 3;
const TAG_ADDRESS: u8 = 4;
const TAG_HANDSHAKE: u8 = 5;
const TAG_ADMISSION: u8 = 6;
const TAG_LINKS: u8 = 7;
const TAG_TAGS: u8 = 8;
const TAG_TAGS_HASH: u8 = 9;
const TAG_STREAM_ENDS: u8 = 10;
const TAG_TOPIC_END: u8 = 11;
const TAG_PROGRAM: u8 = 12;
const TAG_HIDDEN: u8 = 13;

/// Numbers of a batch and of its first message, for each of a node's lanes of broadcasts.
///
/// The position of topics is encoded apart and only if it is not zero, in a field or record that members without topics skip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StreamPositions(pub(crate) [(u64, u64); 3]);

impl StreamPositions {
    /// Size of the positions of ordinary and urgent broadcasts, in bytes.
    pub(crate) const BYTES: usize = 32;
    /// Size of all positions in a message, in bytes.
    pub(crate) const MAX_BYTES: usize = Self::BYTES + 3 + 16;
    /// Greatest valid number, so that no arithmetic with the numbers overflows.
    const MAX: u64 = 1 << 62;

    /// Append the positions of ordinary and urgent broadcasts.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.0[..2].iter().copied().flat_map(Self::encode_one));
    }

    pub(crate) fn topic_bytes(&self) -> Option<[u8; 16]> {
        (self.0[2] != (0, 0)).then(|| Self::encode_one(self.0[2]))
    }

    /// Parse the output of [`Self::write`]. Return None for a wrong length or a number above 2^62.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (ordinary, urgent) = bytes.split_at_checked(16)?;
        Some(Self([Self::decode_one(ordinary)?, Self::decode_one(urgent)?, (0, 0)]))
    }

    /// Add the output of [`Self::topic_bytes`]. Return None as [`Self::decode`] does.
    pub(crate) fn with_topic(self, bytes: &[u8]) -> Option<Self> {
        Some(Self([self.0[0], self.0[1], Self::decode_one(bytes)?]))
    }

    fn encode_one((batch, message): (u64, u64)) -> [u8; 16] {
        (u128::from(message) << 64 | u128::from(batch)).to_le_bytes()
    }

    fn decode_one(bytes: &[u8]) -> Option<(u64, u64)> {
        let position = (bytes.len() == 16).then(|| (read_u64(bytes, 0), read_u64(bytes, 8)))?;
        (position.0.max(position.1) <= Self::MAX).then_some(position)
    }
}

/// Form in which a node record has the tags of its node. See [`crate::engine::Tags`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum TagsField {
    #[default]
    None,
    /// Encoded tags of at most 255 bytes.
    Inline(Vec<u8>),
    /// BLAKE3 hash of encoded tags that are too large for the record.
    Hash([u8; 32]),
}

impl TagsField {
    fn encoded(&self) -> Option<(u8, &[u8])> {
        match self {
            Self::None => None,
            Self::Inline(tags) => Some((TAG_TAGS, tags)),
            Self::Hash(hash) => Some((TAG_TAGS_HASH, hash)),
        }
    }

    /// Return the number of bytes that the field adds to a record.
    pub(crate) fn encoded_size(&self) -> usize {
        self.encoded().map_or(0, |(_, value)| 2 + value.len())
    }
}

/// Fields of a node record from which peers derive link keys without a handshake round trip. They change with every restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyExchangeParams {
    /// Epoch, which increases with every start of the node.
    pub epoch: u64,
    /// X25519 public key, random for this epoch.
    pub exchange_key: [u8; 32],
    /// Lowest and highest supported version of the protocol.
    pub versions: (u8, u8),
    /// Whether the application accepts TCP links from other nodes. Release 0.1 does not, and has no such field.
    pub takes_links: bool,
    /// Hash of the node's program, if the cluster has no name of its own. The record of a departure has none.
    pub program: Option<u64>,
    /// Whether the node has been flapping, and asks all members to show it as unreachable.
    pub is_hidden: bool,
}

/// Authority's signed, expiring permission for one node key to join the cluster. See [`crate::engine::AdmissionPolicy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdmissionTicket {
    /// Expiry in seconds of Unix time.
    pub not_after: u64,
    /// Ed25519 signature of the authority.
    pub signature: [u8; 64],
}

impl AdmissionTicket {
    /// Encoded size of a ticket in bytes.
    pub const BYTES: usize = 72;

    /// Encode the ticket: the expiry, little-endian, and the signature.
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.not_after.to_le_bytes());
        bytes[8..].copy_from_slice(&self.signature);
        bytes
    }

    /// Parse a ticket in the format of [`to_bytes`](Self::to_bytes). The signature is not checked, because it depends on the cluster.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let bytes: &[u8; Self::BYTES] = Error::check_length("ticket", bytes)?;
        let signature = *bytes.last_chunk().expect("72 is more than 64");
        Ok(Self { not_after: read_u64(bytes, 0), signature })
    }
}

const HANDSHAKE_BYTES: usize = 42;

/// Signed record of a node about itself. `decode` does not check the signature; `verify` does.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeRecord {
    pub(crate) body: SignedBody,
    precedence: VersionedStatus,
    issued_at: u64,
    name: String,
    address: String,
    metadata: NodeMetadata,
    handshake_info: Option<KeyExchangeParams>,
    admission: Option<AdmissionTicket>,
    pub(crate) tags: TagsField,
    /// Positions after the last broadcasts of a node that has left.
    pub(crate) stream_ends: Option<StreamPositions>,
}

/// Sort key of a node's records: the greatest one is current.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordSortKey {
    incarnation: u64,
    issued_at: u64,
    digest: [u8; 16],
}

impl NodeRecord {
    /// Maximum size of a record in bytes, so that it fits into a packet.
    pub const MAX_LENGTH: usize = 1024;
    /// Maximum length of a name or address in bytes. A host name has at most 253 characters, and a port 5.
    pub const MAX_TEXT: usize = 255;

    /// Create and sign a node's record about itself. The status in `precedence` must be alive or left.
    pub fn sign(
        keys: &KeyManager,
        precedence: VersionedStatus,
        issued_at: u64,
        name: &str,
        address: &str,
        metadata: &NodeMetadata,
    ) -> Result<Self, Error> {
        Self::sign_full(keys, precedence, issued_at, name, address, metadata, None, None, &TagsField::None)
    }

    /// Sign the record of a running node, including its handshake fields (epoch, X25519 key) and admission ticket.
    #[expect(clippy::too_many_arguments, reason = "the fields of the record, each once")]
    pub(crate) fn sign_full(
        keys: &KeyManager,
        precedence: VersionedStatus,
        issued_at: u64,
        name: &str,
        address: &str,
        metadata: &NodeMetadata,
        handshake_info: Option<&KeyExchangeParams>,
        admission: Option<&AdmissionTicket>,
        tags: &TagsField,
    ) -> Result<Self, Error> {
        if !matches!(precedence.status(), Status::Alive | Status::Left) {
            return Err(Error::OwnStatus);
        }
        let mut bytes = Vec::with_capacity(128);
        bytes.extend_from_slice(&precedence.incarnation().to_le_bytes());
        bytes.extend_from_slice(&issued_at.to_le_bytes());
        bytes.push(precedence.status() as u8);
        let fields = [
            (TAG_NAME, "name", name),
            (TAG_REGION, "region", metadata.region()),
            (TAG_ZONE, "zone", metadata.zone()),
            (TAG_ADDRESS, "address", address),
        ];
        for (tag, what, text) in fields {
            if text.len() > Self::MAX_TEXT || text.chars().any(char::is_control) {
                return Err(Error::Text { what, max: Self::MAX_TEXT });
            }
            if !text.is_empty() {
                bytes.extend_from_slice(&[tag, text.len() as u8]);
                bytes.extend_from_slice(text.as_bytes());
            }
        }
        if let Some(info) = handshake_info {
            bytes.extend_from_slice(&[TAG_HANDSHAKE, HANDSHAKE_BYTES as u8, info.versions.0, info.versions.1]);
            bytes.extend_from_slice(&info.epoch.to_le_bytes());
            bytes.extend_from_slice(&info.exchange_key);
        }
        if let Some(ticket) = admission {
            bytes.extend_from_slice(&[TAG_ADMISSION, AdmissionTicket::BYTES as u8]);
            bytes.extend_from_slice(&ticket.to_bytes());
        }
        if handshake_info.is_some_and(|info| info.takes_links) {
            bytes.extend_from_slice(&[TAG_LINKS, 0]);
        }
        if let Some((tag, value)) = tags.encoded() {
            bytes.extend_from_slice(&[tag, value.len() as u8]);
            bytes.extend_from_slice(value);
        }
        if let Some(program) = handshake_info.and_then(|info| info.program)
            && precedence.status() == Status::Alive
        {
            bytes.extend_from_slice(&[TAG_PROGRAM, 8]);
            bytes.extend_from_slice(&program.to_le_bytes());
        }
        if handshake_info.is_some_and(|info| info.is_hidden) {
            bytes.extend_from_slice(&[TAG_HIDDEN, 0]);
        }
        Self::decode(SignedBody::sign(CONTEXT, keys, &bytes).as_bytes())
    }

    /// Sign the record again with the ends of its node's streams. A record without room for them stays as it is.
    pub(crate) fn with_stream_ends(self, keys: &KeyManager, ends: &StreamPositions) -> Self {
        let mut bytes = [self.body.content(), &[TAG_STREAM_ENDS, StreamPositions::BYTES as u8]].concat();
        ends.write(&mut bytes);
        if let Some(end) = ends.topic_bytes() {
            bytes.extend_from_slice(&[TAG_TOPIC_END, end.len() as u8]);
            bytes.extend_from_slice(&end);
        }
        Self::decode(SignedBody::sign(CONTEXT, keys, &bytes).as_bytes()).unwrap_or(self)
    }

    /// Parse the body of a record. The signature is not checked.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if !(FIXED + SIGNATURE..=Self::MAX_LENGTH).contains(&bytes.len()) {
            return Err(Error::Decode("a node record must have 113 to 1,024 bytes"));
        }
        let status = match bytes[48] {
            0 => Status::Alive,
            4 => Status::Left,
            _ => return Err(Error::Decode("a node's own status must be alive or left")),
        };
        let mut record = Self {
            body: SignedBody::unchecked(CONTEXT, bytes),
            precedence: VersionedStatus::new(read_u64(bytes, 32), status)?,
            issued_at: read_u64(bytes, 40),
            name: String::new(),
            address: String::new(),
            metadata: NodeMetadata::default(),
            handshake_info: None,
            admission: None,
            tags: TagsField::None,
            stream_ends: None,
        };
        record.read_fields(&bytes[FIXED..bytes.len() - SIGNATURE])?;
        Ok(record)
    }

    fn read_fields(&mut self, mut rest: &[u8]) -> Result<(), Error> {
        let (mut region, mut zone, mut last) = ("", "", 0);
        while let [tag, length, tail @ ..] = rest {
            let (value, tail) = tail
                .split_at_checked(usize::from(*length))
                .ok_or(Error::Decode("a node record ends within a field"))?;
            if *tag <= last {
                return Err(Error::Decode("the field tags of a node record must be in ascending order"));
            }
            let text = || str::from_utf8(value).map_err(|_| Error::Decode("text in a node record must be UTF-8"));
            match *tag {
                TAG_NAME => text()?.clone_into(&mut self.name),
                TAG_REGION => region = text()?,
                TAG_ZONE => zone = text()?,
                TAG_ADDRESS => text()?.clone_into(&mut self.address),
                TAG_HANDSHAKE => self.handshake_info = Some(parse_handshake_info(value)?),
                TAG_ADMISSION => {
                    let malformed = Error::Decode("the admission ticket in a node record must have 72 bytes");
                    self.admission = Some(AdmissionTicket::from_bytes(value).or(Err(malformed))?);
                }
                TAG_LINKS => self.handshake_info.iter_mut().for_each(|info| info.takes_links = true),
                TAG_HIDDEN => self.handshake_info.iter_mut().for_each(|info| info.is_hidden = true),
                // Any value is valid here, because all members must accept the same records.
                TAG_TAGS => self.tags = TagsField::Inline(value.to_vec()),
                TAG_TAGS_HASH => self.tags = value.try_into().map_or(TagsField::None, TagsField::Hash),
                TAG_STREAM_ENDS if self.precedence.status() == Status::Left => {
                    self.stream_ends = StreamPositions::decode(value);
                }
                TAG_TOPIC_END => self.stream_ends = self.stream_ends.and_then(|ends| ends.with_topic(value)),
                TAG_PROGRAM => {
                    let program = value.try_into().ok().map(u64::from_le_bytes);
                    self.handshake_info.iter_mut().for_each(|info| info.program = program);
                }
                _ => {} // a field of a later version, which is kept in the encoded record
            }
            (last, rest) = (*tag, tail);
        }
        if !rest.is_empty() {
            return Err(Error::Decode("a node record ends within a field"));
        }
        if self.name.chars().chain(self.address.chars()).any(char::is_control) {
            return Err(Error::Decode("text in a node record must have no control characters"));
        }
        self.metadata = NodeMetadata::new(region, zone)?;
        Ok(())
    }

    /// Return whether two encoded node records differ only in their signing time and signature.
    pub(crate) fn is_renewal(body: &[u8], before: &[u8]) -> bool {
        body.len() == before.len()
            && body.len() > FIXED + SIGNATURE
            && body[..40] == before[..40]
            && body[FIXED - 1..body.len() - SIGNATURE] == before[FIXED - 1..body.len() - SIGNATURE]
    }

    /// Return incarnation and signing time of an encoded record without parsing it, which is enough to drop outdated ones.
    pub(crate) fn peek_version(body: &[u8]) -> Option<(u64, u64)> {
        (body.len() > FIXED).then(|| (read_u64(body, 32), read_u64(body, 40)))
    }

    /// Return the node id in an encoded record, without parsing or verifying the record.
    pub fn peek_id(body: &[u8]) -> Result<NodeId, Error> {
        SignedBody::signer_of(body)
    }

    /// Return whether the signature is valid for the key that the node id is derived from.
    #[must_use]
    pub fn verify(&self) -> bool {
        SignedBody::verify_all(&[&self.body])
    }

    /// Return the public key.
    pub fn public_key(&self) -> &[u8; 32] {
        self.body.public_key()
    }

    /// Return the node id derived from the public key.
    pub fn node_id(&self) -> NodeId {
        NodeId::of_public_key(self.public_key())
    }

    /// Return the encoded record.
    pub fn as_bytes(&self) -> &[u8] {
        self.body.as_bytes()
    }

    /// Return the record with its type-length header, for `merge_bytes` and packets.
    pub fn framed(&self) -> Vec<u8> {
        record::framed(record::KIND_NODE, self.as_bytes())
    }

    /// Return the incarnation, and whether the node is alive or has left.
    pub fn precedence(&self) -> VersionedStatus {
        self.precedence
    }

    /// Return the signing time in milliseconds of Unix time by the node's own clock.
    pub fn issued_at(&self) -> u64 {
        self.issued_at
    }

    /// Return the display name, which may be empty.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Return the gossip address, which may be empty.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Return the node's epoch, X25519 key and protocol versions, if the record has them.
    pub fn handshake_info(&self) -> Option<&KeyExchangeParams> {
        self.handshake_info.as_ref()
    }

    /// Return the admission ticket, if there is one.
    pub fn admission(&self) -> Option<&AdmissionTicket> {
        self.admission.as_ref()
    }

    /// Return the node's region and zone.
    pub fn metadata(&self) -> &NodeMetadata {
        &self.metadata
    }

    /// Return the sort key: incarnation, signing time, and a digest so that all nodes choose the same record.
    pub fn sort_key(&self) -> RecordSortKey {
        let (incarnation, digest) = (self.precedence.incarnation(), hash128(self.as_bytes()));
        RecordSortKey { incarnation, issued_at: self.issued_at, digest }
    }
}

impl RecordSortKey {
    /// Return the digest that identifies the record.
    pub fn digest(&self) -> &[u8; 16] {
        &self.digest
    }

    /// Return whether these are different records with the same incarnation and timestamp, which proves misbehaviour of their signer.
    pub fn equivocates(&self, other: &Self) -> bool {
        (self.incarnation, self.issued_at) == (other.incarnation, other.issued_at) && self.digest != other.digest
    }
}

fn parse_handshake_info(value: &[u8]) -> Result<KeyExchangeParams, Error> {
    let value: &[u8; HANDSHAKE_BYTES] =
        value.try_into().map_err(|_| Error::Decode("the handshake field of a node record must have 42 bytes"))?;
    let (low, high) = (value[0], value[1]);
    if low > high {
        return Err(Error::Decode("a node's minimum version must not exceed its maximum"));
    }
    let exchange_key = *value.last_chunk().expect("42 is more than 32");
    Ok(KeyExchangeParams {
        epoch: read_u64(value, 2),
        exchange_key,
        versions: (low, high),
        takes_links: false,
        program: None,
        is_hidden: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_record_counts_as_a_renewal_only_if_just_its_signing_time_differs() {
        let keys = KeyManager::from_seed(&[1; 32]);
        let record = |incarnation, status, issued_at, name: &str| {
            let precedence = VersionedStatus::new(incarnation, status).unwrap();
            let place = NodeMetadata::new("eu", "eu-1").unwrap();
            NodeRecord::sign(&keys, precedence, issued_at, name, "192.0.2.1:7946", &place).unwrap()
        };
        let first = record(5, Status::Alive, 1_000, "a");
        let renews = |later: &NodeRecord| NodeRecord::is_renewal(later.as_bytes(), first.as_bytes());
        assert!(renews(&record(5, Status::Alive, 2_000, "a")));
        assert!(!renews(&record(6, Status::Alive, 2_000, "a")));
        assert!(!renews(&record(5, Status::Left, 2_000, "a")));
        assert!(!renews(&record(5, Status::Alive, 2_000, "b")));
        assert!(!renews(&record(5, Status::Alive, 2_000, "ab")));
        assert!(!NodeRecord::is_renewal(b"", b"") && !NodeRecord::is_renewal(&[0; 100], &[0; 100]));
    }

    #[test]
    fn node_record_encodes_the_inter_node_link_capability_only_if_the_node_has_it() {
        let keys = KeyManager::from_seed(&[1; 32]);
        let alive = VersionedStatus::new(5, Status::Alive).unwrap();
        let takes_links = |takes_links| {
            let handshake_info = KeyExchangeParams {
                epoch: 1,
                exchange_key: [2; 32],
                versions: (1, 1),
                takes_links,
                program: None,
                is_hidden: false,
            };
            let place = NodeMetadata::default();
            let record =
                NodeRecord::sign_full(&keys, alive, 0, "", "", &place, Some(&handshake_info), None, &TagsField::None)
                    .unwrap();
            (record.as_bytes().len(), record.handshake_info().unwrap().takes_links)
        };
        assert_eq!((takes_links(false), takes_links(true)), ((157, false), (159, true)));
    }
}
