//! Python class for encoding, decoding and verifying signed gossip packets.

use palaver_gossip as gossip;
use palaver_gossip::{ClusterTag, Error, PacketHeader};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString, PyType};

use crate::arguments::{BytesArgument, NativeObjectArgument, boolean};
use crate::convert::{TextArgument, text, with_rule};
use crate::error::{ArgumentError, CoreException, CoreResult};
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::names::id_text;
use crate::payload::{self, MARKER, PayloadArgument};
use crate::pickling::{Reduced, by_restore};

/// Type number of packets whose type is a name. Their body is [`MARKER`], [`NAME_TAG`], the name's length in one byte, the name and the
/// payload. No encoded payload begins like this, so programs can still use the number.
const NAMED_KIND: u8 = 0;
/// Byte after [`MARKER`] that announces the name of a type.
const NAME_TAG: u8 = b't';

/// Type of an envelope as an argument, a number or a name.
struct TypeArgument {
    kind: u8,
    /// Bytes that precede the payload. Empty for a number.
    prefix: Vec<u8>,
}

impl<'py> FromPyObject<'_, 'py> for TypeArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        if !object.is_instance_of::<PyString>() {
            let kind =
                integers::type_(&object).map_err(|error| with_rule(error, "a type is a str or an int", &object))?;
            return Ok(Self { kind, prefix: Vec::new() });
        }
        let name = text(object)?.as_bytes();
        let length = u8::try_from(name.len())
            .map_err(|_| ArgumentError::new_err("the name of a type has at most 255 bytes; nothing was changed"))?;
        Ok(Self { kind: NAMED_KIND, prefix: [MARKER, &[NAME_TAG, length], name].concat() })
    }
}

/// Gossip packet, signed by its sender.
#[pyclass(frozen, eq, module = "palaver.core")]
#[derive(PartialEq)]
pub(crate) struct GossipEnvelope {
    pub(crate) envelope: gossip::GossipEnvelope,
    /// Name of the cluster, which is needed to decode a copy. The packet has only its hash.
    pub(crate) cluster: String,
}

impl GossipEnvelope {
    /// Return the name of the type and the encoded payload, or None if the type is a number.
    fn split_name(&self) -> Option<(&str, &[u8])> {
        let (NAMED_KIND, [NAME_TAG, length, rest @ ..]) =
            (self.envelope.header().kind, self.envelope.payload().strip_prefix(MARKER)?)
        else {
            return None;
        };
        let (name, payload) = rest.split_at_checked(usize::from(*length))?;
        Some((std::str::from_utf8(name).ok()?, payload))
    }

    fn encoded_payload(&self) -> &[u8] {
        self.split_name().map_or(self.envelope.payload(), |(_, payload)| payload)
    }
}

#[pymethods]
impl GossipEnvelope {
    #[new]
    #[pyo3(signature = (r#type, payload, keys, *, cluster = TextArgument(""), epoch = 0, seq = 0), text_signature = "(type, payload, keys, *, cluster='', epoch=0, seq=0)")]
    fn new(
        py: Python<'_>,
        r#type: TypeArgument,
        payload: PayloadArgument,
        keys: NativeObjectArgument<'_, KeyManager>,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = integers::epoch)] epoch: u64,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<Self> {
        let header = PacketHeader { kind: r#type.kind, cluster: ClusterTag::of(cluster.0), epoch, seq };
        let keys = keys.keys(py);
        let named = (!r#type.prefix.is_empty()).then(|| [&r#type.prefix[..], &payload[..]].concat());
        let sealed = py.detach(|| gossip::GossipEnvelope::seal(&keys, header, named.as_deref().unwrap_or(&payload)));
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
    fn r#type<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        match self.split_name() {
            Some((name, _)) => name.into_bound_py_any(py),
            None => self.envelope.header().kind.into_bound_py_any(py),
        }
    }

    #[getter]
    fn payload<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        payload::decode(PyBytes::new(py, self.encoded_payload()))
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
        let (header, size) = (self.envelope.header(), self.encoded_payload().len());
        let kind = self.split_name().map_or_else(|| header.kind.to_string(), |(name, _)| format!("{name:?}"));
        let sender = self.envelope.sender().to_string();
        format!("GossipEnvelope(type={kind}, {size} bytes from {sender:?}, epoch={}, seq={})", header.epoch, header.seq)
    }
}
