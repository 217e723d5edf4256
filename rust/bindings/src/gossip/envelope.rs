//! Python class for encoding, decoding and verifying signed gossip packets.

use palaver_gossip as gossip;
use palaver_gossip::{ClusterTag, Error, PacketHeader};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::arguments::{BytesArgument, NativeObjectArgument, boolean};
use crate::convert::TextArgument;
use crate::error::CoreResult;
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::names::id_text;
use crate::pickling::{Reduced, by_restore};

/// Gossip packet, signed by its sender.
#[pyclass(frozen, eq, module = "palaver.core")]
#[derive(PartialEq)]
pub(crate) struct GossipEnvelope {
    pub(crate) envelope: gossip::GossipEnvelope,
    /// Name of the cluster, which is needed to decode a copy. The packet has only its hash.
    pub(crate) cluster: String,
}

#[pymethods]
impl GossipEnvelope {
    #[new]
    #[pyo3(signature = (r#type, payload, keys, *, cluster = TextArgument(""), epoch = 0, seq = 0), text_signature = "(type, payload, keys, *, cluster='', epoch=0, seq=0)")]
    fn new(
        py: Python<'_>,
        #[pyo3(from_py_with = integers::type_)] r#type: u8,
        payload: BytesArgument,
        keys: NativeObjectArgument<'_, KeyManager>,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = integers::epoch)] epoch: u64,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<Self> {
        let header = PacketHeader { kind: r#type, cluster: ClusterTag::of(cluster.0), epoch, seq };
        let keys = keys.keys(py);
        let sealed = py.detach(|| gossip::GossipEnvelope::seal(&keys, header, &payload));
        Ok(Self { envelope: sealed?, cluster: cluster.0.to_owned() })
    }

    #[staticmethod]
    #[pyo3(signature = (data, *, cluster = TextArgument(""), verify = true), text_signature = "(data, *, cluster='', verify=True)")]
    fn decode(
        py: Python<'_>,
        data: BytesArgument,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = boolean)] verify: bool,
    ) -> CoreResult<Self> {
        let envelope = gossip::GossipEnvelope::decode(&data, ClusterTag::of(cluster.0))?;
        if verify && !py.detach(|| envelope.verify()) {
            return Err(Error::Signature.into());
        }
        Ok(Self { envelope, cluster: cluster.0.to_owned() })
    }

    fn encode(&self) -> &[u8] {
        self.envelope.as_bytes()
    }

    fn verify(&self, py: Python<'_>) -> bool {
        py.detach(|| self.envelope.verify())
    }

    #[getter]
    fn r#type(&self) -> u8 {
        self.envelope.header().kind
    }

    #[getter]
    fn payload(&self) -> &[u8] {
        self.envelope.payload()
    }

    #[getter]
    fn signature(&self) -> &[u8] {
        self.envelope.signature()
    }

    #[getter]
    fn public_key(&self) -> &[u8] {
        self.envelope.public_key()
    }

    #[getter]
    fn sender_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.envelope.sender())
    }

    #[getter]
    fn epoch(&self) -> u64 {
        self.envelope.header().epoch
    }

    #[getter]
    fn seq(&self) -> u64 {
        self.envelope.header().seq
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (self.encode(), &self.cluster))
    }

    /// Decode without verifying, because the original may be unverified, too.
    #[classmethod]
    fn _restore(class: &Bound<'_, PyType>, data: BytesArgument, cluster: TextArgument<'_>) -> CoreResult<Self> {
        Self::decode(class.py(), data, cluster, false)
    }

    fn __repr__(&self) -> String {
        let (header, size) = (self.envelope.header(), self.envelope.payload().len());
        let sender = self.envelope.sender().to_string();
        format!(
            "GossipEnvelope(type={}, {size} bytes from {sender:?}, epoch={}, seq={})",
            header.kind, header.epoch, header.seq
        )
    }
}
