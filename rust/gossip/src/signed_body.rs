//! Common form of all signed records: the signer's public key, the content, and the signature.

use crate::{Error, KeyManager, NodeId, PublicKey, SignedMessage};

const KEY: usize = 32;
const SIGNATURE: usize = 64;

/// Minimum size of a signed body in bytes: key and signature.
pub(crate) const MIN_BYTES: usize = KEY + SIGNATURE;

/// Encoded signed record (public key, content, signature), with the context string that separates its signature from other record types.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SignedBody {
    context: &'static [u8],
    bytes: Box<[u8]>,
}

impl SignedBody {
    /// Build a record from `content` and sign it. The signature also covers the public key, and `context` for domain separation.
    pub(crate) fn sign(context: &'static [u8], keys: &KeyManager, content: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(MIN_BYTES + content.len());
        bytes.extend_from_slice(keys.public_key().as_bytes());
        bytes.extend_from_slice(content);
        let signature = keys.sign(&[context, &bytes].concat());
        bytes.extend_from_slice(&signature);
        Self { context, bytes: bytes.into() }
    }

    /// Wrap an encoded record. The signature is not checked.
    ///
    /// # Panics
    /// If there are fewer than [`MIN_BYTES`] bytes, which all callers have checked.
    pub(crate) fn unchecked(context: &'static [u8], bytes: &[u8]) -> Self {
        assert!(bytes.len() >= MIN_BYTES, "the caller has refused bodies without room for key and signature");
        Self { context, bytes: bytes.into() }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Return the bytes between key and signature.
    pub(crate) fn content(&self) -> &[u8] {
        &self.bytes[KEY..self.bytes.len() - SIGNATURE]
    }

    /// Return the public key of the claimed signer.
    pub(crate) fn public_key(&self) -> &[u8; KEY] {
        self.bytes.first_chunk().expect("at least MIN_BYTES")
    }

    pub(crate) fn signer(&self) -> NodeId {
        NodeId::of_public_key(self.public_key())
    }

    pub(crate) fn signature(&self) -> &[u8; SIGNATURE] {
        self.bytes.last_chunk().expect("at least MIN_BYTES")
    }

    /// Return the node id of the claimed signer of an encoded record, without verifying the signature.
    pub(crate) fn signer_of(body: &[u8]) -> Result<NodeId, Error> {
        body.first_chunk().map(NodeId::of_public_key).ok_or(Error::Decode("a signed record must begin with a key"))
    }

    /// Return whether all signatures are valid, verified in one batch.
    pub(crate) fn verify_all(bodies: &[&Self]) -> bool {
        let keys: Result<Vec<_>, _> = bodies.iter().map(|body| PublicKey::from_bytes(body.public_key())).collect();
        let Ok(keys) = keys else { return false };
        let signed = |body: &&Self| [body.context, &body.bytes[..body.bytes.len() - SIGNATURE]].concat();
        let data: Vec<_> = bodies.iter().map(signed).collect();
        let items: Vec<_> = std::iter::zip(&keys, &data)
            .zip(bodies)
            .map(|((public_key, data), body)| SignedMessage { data, signature: body.signature(), public_key })
            .collect();
        crate::verify_batch(&items).into_iter().all(|valid| valid)
    }
}
