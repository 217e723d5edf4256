//! Python class for the signed record with a node's address, name and location.

use palaver_gossip as gossip;
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::arguments::NativeObjectArgument;
use crate::convert::{IncarnationArgument, StatusArgument, TextArgument, status_text};
use crate::error::CoreResult;
use crate::gossip::keys::KeyManager;
use crate::gossip::metadata::NodeMetadata;
use crate::integers;
use crate::names::id_text;
use crate::pickling::{Reduced, by_restore};

/// Signed statement of a node about its address, name and location.
#[pyclass(frozen, eq, module = "palaver.core")]
#[derive(PartialEq)]
pub(crate) struct NodeRecord(pub(crate) gossip::NodeRecord);

#[pymethods]
impl NodeRecord {
    #[new]
    #[pyo3(
        signature = (keys, incarnation, issued_at, *, status = StatusArgument(gossip::Status::Alive), name = TextArgument(""),
                     address = TextArgument(""), metadata = None),
        text_signature = "(keys, incarnation, issued_at, *, status='alive', name='', address='', metadata=None)"
    )]
    #[allow(clippy::too_many_arguments)] // the keywords of the Python call
    fn new(
        py: Python<'_>,
        keys: NativeObjectArgument<'_, KeyManager>,
        incarnation: IncarnationArgument,
        #[pyo3(from_py_with = integers::issued_at)] issued_at: u64,
        status: StatusArgument,
        name: TextArgument<'_>,
        address: TextArgument<'_>,
        metadata: Option<NativeObjectArgument<'_, NodeMetadata>>,
    ) -> CoreResult<Self> {
        let place = metadata.map(|given| given.0.clone()).unwrap_or_default();
        let precedence = gossip::VersionedStatus::new(incarnation.0, status.0)?;
        let record = gossip::NodeRecord::sign(&keys.keys(py), precedence, issued_at, name.0, address.0, &place);
        Ok(Self(record?))
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.0.node_id())
    }

    #[getter]
    fn public_key(&self) -> &[u8] {
        self.0.public_key()
    }

    #[getter]
    fn incarnation(&self) -> u64 {
        self.0.precedence().incarnation()
    }

    #[getter]
    fn status<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        status_text(py, self.0.precedence().status())
    }

    #[getter]
    fn issued_at(&self) -> u64 {
        self.0.issued_at()
    }

    #[getter]
    fn name(&self) -> &str {
        self.0.name()
    }

    #[getter]
    fn address(&self) -> &str {
        self.0.address()
    }

    #[getter]
    fn metadata(&self) -> NodeMetadata {
        NodeMetadata(self.0.metadata().clone())
    }

    fn encode(&self) -> Vec<u8> {
        self.0.framed()
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (self.0.as_bytes(),))
    }

    #[classmethod]
    fn _restore(_class: &Bound<'_, PyType>, body: &[u8]) -> CoreResult<Self> {
        let record = gossip::NodeRecord::decode(body)?;
        if record.verify() { Ok(Self(record)) } else { Err(gossip::Error::Signature.into()) }
    }

    fn __repr__(&self) -> String {
        format!(
            "NodeRecord({:?}, name={:?}, address={:?}, incarnation={})",
            self.0.node_id().to_string(),
            self.0.name(),
            self.0.address(),
            self.0.precedence().incarnation(),
        )
    }
}
