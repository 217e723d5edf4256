//! Python class for signed snapshots of a membership table.

use palaver_gossip::{ClusterTag, Error};
use palaver_toolkit as toolkit;
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::arguments::{BytesArgument, NativeObjectArgument, boolean};
use crate::convert::{self, TextArgument};
use crate::error::CoreResult;
use crate::gossip::envelope::GossipEnvelope;
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::members_argument::MembersArgument;
use crate::names::id_text;
use crate::pickling::{Reduced, by_restore};
use crate::toolkit::node_table::{ViewArgument, signed_members};

/// Signed snapshot of one node's membership table, in a GossipEnvelope.
#[pyclass(frozen, eq, module = "palaver.core")]
#[derive(PartialEq)]
pub(crate) struct GossipMessage {
    pub(crate) message: toolkit::GossipMessage,
    #[pyo3(get)]
    pub(crate) cluster: String,
}

#[pymethods]
impl GossipMessage {
    #[new]
    #[pyo3(signature = (membership_snapshot, keys, *, cluster = TextArgument(""), epoch = 0, seq = 0), text_signature = "(membership_snapshot, keys, *, cluster='', epoch=0, seq=0)")]
    fn new(
        py: Python<'_>,
        membership_snapshot: ViewArgument<'_>,
        keys: NativeObjectArgument<'_, KeyManager>,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = integers::epoch)] epoch: u64,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<Self> {
        let entries = membership_snapshot.members.into_kept(py)?;
        // Node records name no cluster, so a message for another cluster must not carry them there.
        let proof = membership_snapshot.proof.filter(|(name, _)| toolkit::belongs_to(cluster.0, name));
        let records = proof.map(|(_, records)| records).unwrap_or_default();
        let keys = keys.keys(py);
        let message = py.detach(|| toolkit::GossipMessage::sign(&keys, (&entries, &records), cluster.0, epoch, seq));
        Ok(Self { message: message?, cluster: cluster.0.to_owned() })
    }

    #[staticmethod]
    #[pyo3(signature = (data, *, cluster = TextArgument(""), verify = true), text_signature = "(data, *, cluster='', verify=True)")]
    fn decode(
        py: Python<'_>,
        data: BytesArgument,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = boolean)] verify: bool,
    ) -> CoreResult<Self> {
        let message = toolkit::GossipMessage::decode(&data, ClusterTag::of(cluster.0))?;
        if verify && !py.detach(|| message.verify()) {
            return Err(Error::Signature.into());
        }
        Ok(Self { message, cluster: cluster.0.to_owned() })
    }

    fn encode(&self) -> &[u8] {
        self.message.envelope().as_bytes()
    }

    #[getter]
    fn sender_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.message.envelope().sender())
    }

    #[getter]
    fn membership_snapshot<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let rows = self.message.snapshot().iter().copied();
        if self.message.has_records() {
            signed_members(py, rows, &self.cluster, self.message.envelope().payload())
        } else {
            convert::members(py, rows).map(Bound::into_any)
        }
    }

    #[getter]
    fn signature(&self) -> &[u8] {
        self.message.envelope().signature()
    }

    #[getter]
    fn envelope(&self) -> GossipEnvelope {
        GossipEnvelope { envelope: self.message.envelope().clone(), cluster: self.cluster.clone() }
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        let members = convert::members(py, self.message.snapshot().iter().copied())?;
        by_restore::<Self>(py, (self.encode(), &self.cluster, members))
    }

    /// Decode without verifying, because the original may be unverified, too. `members` has the long names, which the packet lacks.
    #[classmethod]
    fn _restore(
        class: &Bound<'_, PyType>,
        data: BytesArgument,
        cluster: TextArgument<'_>,
        members: MembersArgument<'_>,
    ) -> CoreResult<Self> {
        members.keep_names(class.py())?;
        Self::decode(class.py(), data, cluster, false)
    }

    fn __repr__(&self) -> String {
        let (sender, members) = (self.message.envelope().sender().to_string(), self.message.snapshot().len());
        format!("GossipMessage(from {sender:?}, {members} members)")
    }
}
