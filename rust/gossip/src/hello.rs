//! Handshake message, with which two nodes agree on a shared secret: a public key for one epoch, signed by its node.
//!
//! | bytes | field |
//! |---|---|
//! | 0–1 | magic `PH` |
//! | 2 | version, 1 |
//! | 3–7 | reserved: sent as 0, ignored when read |
//! | 8–15 | cluster tag |
//! | 16–23 | epoch, increases with every start of the node |
//! | 24–55 | X25519 public key, random for each epoch |
//! | 56–87 | Ed25519 public key of the sender |
//! | 88–151 | signature over a context string and all before |
//!
//! These messages need no answer and no order. Two nodes can communicate as soon as they have each other's, so loss and repetition do no
//! harm.

use crate::record::read_u64;
use crate::signature::verify_with_key;
use crate::{ClusterTag, Error, KeyManager, NodeId};

const MAGIC: [u8; 2] = *b"PH";
const VERSION: u8 = 1;
const SIGNED: usize = 88;
const CONTEXT: &[u8] = b"palaver hello v1\0";

/// Handshake message. `decode` checks its form, `verify` its signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    bytes: [u8; Self::LENGTH],
    node_id: NodeId,
}

impl Hello {
    /// Length of the message in bytes.
    pub const LENGTH: usize = SIGNED + 64;

    pub(crate) fn sign(keys: &KeyManager, cluster: ClusterTag, epoch: u64, exchange_key: &[u8; 32]) -> Self {
        let mut hello = Self::from_record(cluster, epoch, exchange_key, keys.public_key().as_bytes());
        let signature = keys.sign(&[CONTEXT, hello.content()].concat());
        hello.bytes[SIGNED..].copy_from_slice(&signature);
        hello
    }

    /// Create a handshake message from a verified node record. It has no signature of its own.
    pub(crate) fn from_record(cluster: ClusterTag, epoch: u64, exchange_key: &[u8; 32], public_key: &[u8; 32]) -> Self {
        let mut bytes = [0; Self::LENGTH];
        bytes[..2].copy_from_slice(&MAGIC);
        bytes[2] = VERSION;
        bytes[8..16].copy_from_slice(cluster.as_bytes());
        bytes[16..24].copy_from_slice(&epoch.to_le_bytes());
        bytes[24..56].copy_from_slice(exchange_key);
        bytes[56..SIGNED].copy_from_slice(public_key);
        Self { bytes, node_id: NodeId::of_public_key(public_key) }
    }

    /// Return the message without its signature. This is an input of the key derivation.
    pub(crate) fn content(&self) -> &[u8; SIGNED] {
        self.bytes.first_chunk().expect("the length is fixed")
    }

    /// Parse a message for `cluster`. The signature is not checked.
    pub fn decode(bytes: &[u8], cluster: ClusterTag) -> Result<Self, Error> {
        let bytes: [u8; Self::LENGTH] =
            bytes.try_into().map_err(|_| Error::Decode("a handshake message must have 152 bytes"))?;
        if bytes[..2] != MAGIC || bytes[2] != VERSION {
            return Err(Error::Decode("a handshake message must begin with PH and version 1"));
        }
        if bytes[8..16] != *cluster.as_bytes() {
            return Err(Error::Decode("the handshake message is for another cluster"));
        }
        let node_id = NodeId::of_public_key(bytes[56..SIGNED].try_into().expect("32 bytes"));
        Ok(Self { bytes, node_id })
    }

    /// Return whether the signature is valid.
    #[must_use]
    pub fn verify(&self) -> bool {
        let signature = self.bytes.last_chunk().expect("the length is fixed");
        verify_with_key(self.public_key(), &[CONTEXT, self.content()].concat(), signature)
    }

    /// Return the encoded message.
    pub fn as_bytes(&self) -> &[u8; Self::LENGTH] {
        &self.bytes
    }

    /// Return the id of the sender.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// Return the sender's epoch.
    pub fn epoch(&self) -> u64 {
        read_u64(&self.bytes, 16)
    }

    /// Return the sender's Ed25519 public key.
    pub fn public_key(&self) -> &[u8; 32] {
        self.bytes[56..].first_chunk().expect("the length is fixed")
    }

    /// Return the sender's X25519 public key.
    pub(crate) fn exchange_key(&self) -> &[u8; 32] {
        self.bytes[24..].first_chunk().expect("the length is fixed")
    }
}
