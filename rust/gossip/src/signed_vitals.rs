//! Signed report of a node's load: the part of its state that changes all the time.
//!
//! | bytes | field |
//! |---|---|
//! | 0–31 | public key |
//! | 32–39 | incarnation |
//! | 40–47 | sequence number within the incarnation |
//! | 48–49 | load in thousandths of the node's capacity |
//! | 50–53 | sessions |
//! | 54 | bit 0: draining, accepts nothing new |
//! | 55–118 | Ed25519 signature over a context string and all before |
//!
//! Numbers are little-endian. A report also shows that its node is alive at that incarnation.

use crate::record::read_u64;
use crate::signed_body::{MIN_BYTES, SignedBody};
use crate::{Error, KeyManager, MAX_INCARNATION, NodeId, Status, VersionedStatus, record};

const CONTENT: usize = 23;
const CONTEXT: &[u8] = b"palaver beat v1\0";

/// Load of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Vitals {
    /// Load in thousandths of the node's capacity. Above 1,000 the node is overloaded.
    pub load: u16,
    /// Number of sessions.
    pub sessions: u32,
    /// Whether the node is draining, and accepts nothing new.
    pub draining: bool,
}

impl Vitals {
    /// Encode the load as it appears in signed reports, pings and acks.
    pub(crate) fn to_bytes(self) -> [u8; 7] {
        let mut bytes = [0; 7];
        bytes[..2].copy_from_slice(&self.load.to_le_bytes());
        bytes[2..6].copy_from_slice(&self.sessions.to_le_bytes());
        bytes[6] = u8::from(self.draining);
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8; 7]) -> Self {
        Self {
            load: u16::from_le_bytes([bytes[0], bytes[1]]),
            sessions: u32::from_le_bytes([bytes[2], bytes[3], bytes[4], bytes[5]]),
            draining: bytes[6] & 1 != 0,
        }
    }
}

/// Signed load report of a node. `decode` does not check the signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedVitals {
    pub(crate) body: SignedBody,
}

impl SignedVitals {
    /// Sign a report with sequence number `seq` within an incarnation.
    pub fn sign(keys: &KeyManager, incarnation: u64, seq: u64, vitals: Vitals) -> Result<Self, Error> {
        let alive = VersionedStatus::new(incarnation, Status::Alive)?;
        let mut content = [0; CONTENT];
        content[..8].copy_from_slice(&alive.incarnation().to_le_bytes());
        content[8..16].copy_from_slice(&seq.to_le_bytes());
        content[16..].copy_from_slice(&vitals.to_bytes());
        Ok(Self { body: SignedBody::sign(CONTEXT, keys, &content) })
    }

    /// Parse the body of a record. The signature is not checked.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.len() != MIN_BYTES + CONTENT {
            return Err(Error::Decode("a load report must have 119 bytes"));
        }
        let report = Self { body: SignedBody::unchecked(CONTEXT, bytes) };
        if report.incarnation() > MAX_INCARNATION {
            return Err(Error::Incarnation);
        }
        Ok(report)
    }

    /// Return the id of the reporting node.
    pub fn node_id(&self) -> NodeId {
        self.body.signer()
    }

    /// Return the node's incarnation.
    pub fn incarnation(&self) -> u64 {
        read_u64(self.body.content(), 0)
    }

    /// Return the sequence number within the incarnation.
    pub fn seq(&self) -> u64 {
        read_u64(self.body.content(), 8)
    }

    /// Return the reported load.
    pub fn vitals(&self) -> Vitals {
        Vitals::from_bytes(self.body.content().last_chunk().expect("23 is more than 7"))
    }

    /// Return whether this report replaces `other`, a report of the same node. At equal incarnation and sequence number, the greater
    /// encoding wins, so that all nodes agree.
    pub fn is_later_than(&self, other: &Self) -> bool {
        let order = |report: &Self| (report.incarnation(), report.seq());
        (order(self), self.body.as_bytes()) > (order(other), other.body.as_bytes())
    }

    /// Return the report as a record with a type-length header, for `merge_bytes` and packets.
    pub fn framed(&self) -> Vec<u8> {
        record::framed(record::KIND_VITALS, self.body.as_bytes())
    }
}
