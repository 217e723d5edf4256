//! Signed statement that a member cannot reach another one.
//!
//! | bytes | field |
//! |---|---|
//! | 0–31 | public key of the accuser |
//! | 32–47 | id of the accused member |
//! | 48–55 | incarnation of the accused member |
//! | 56–119 | Ed25519 signature over a context string and all before |

use crate::signed_body::{MIN_BYTES, SignedBody};
use crate::{Error, KeyManager, NodeId, record};

const CONTENT: usize = 24;
const CONTEXT: &[u8] = b"palaver accusation v1\0";

/// Signed statement that a member does not answer probes. The accused member refutes it by incrementing its incarnation number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accusation {
    pub(super) body: SignedBody,
}

impl Accusation {
    /// Size of an accusation's body in bytes.
    pub const LENGTH: usize = MIN_BYTES + CONTENT;

    /// Sign an accusation against `subject`.
    pub fn sign(keys: &KeyManager, subject: &NodeId, incarnation: u64) -> Self {
        let content = [&subject.as_bytes()[..], &incarnation.to_le_bytes()].concat();
        Self { body: SignedBody::sign(CONTEXT, keys, &content) }
    }

    /// Parse an encoded accusation without verifying the signature.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.len() != Self::LENGTH {
            return Err(Error::Decode("an accusation must have 120 bytes"));
        }
        Ok(Self { body: SignedBody::unchecked(CONTEXT, bytes) })
    }

    /// Return the id of the accused member.
    pub fn subject(&self) -> NodeId {
        NodeId::from_bytes(*self.body.content().first_chunk().expect("24 is more than 16"))
    }

    /// Return the incarnation number that the accused member had when it failed to answer.
    pub fn incarnation(&self) -> u64 {
        u64::from_le_bytes(*self.body.content().last_chunk().expect("24 is more than 8"))
    }

    /// Return the id of the accuser.
    pub fn accuser(&self) -> NodeId {
        self.body.signer()
    }

    /// Append the accusation to `out` as a gossip record.
    pub fn write(&self, out: &mut Vec<u8>) {
        record::write(out, record::KIND_ACCUSATION, self.body.as_bytes());
    }
}
