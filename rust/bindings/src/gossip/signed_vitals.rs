//! Python class `Beat`, the signed load report of a node.

use palaver_gossip as gossip;
use palaver_gossip::{Error, MembershipTable, NodeId, Time, Vitals};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::arguments::{NativeObjectArgument, boolean};
use crate::convert::{IncarnationArgument, hasher};
use crate::error::CoreResult;
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::names::id_text;
use crate::pickling::{Reduced, by_restore};

/// Signed load report of a node.
#[pyclass(name = "Beat", frozen, eq, module = "palaver.core")]
#[derive(PartialEq)]
pub(crate) struct SignedVitals(pub(crate) gossip::SignedVitals);

#[pymethods]
impl SignedVitals {
    #[new]
    #[pyo3(signature = (keys, incarnation, seq, *, load = 0, sessions = 0, draining = false))]
    fn new(
        py: Python<'_>,
        keys: NativeObjectArgument<'_, KeyManager>,
        incarnation: IncarnationArgument,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
        #[pyo3(from_py_with = integers::load)] load: u16,
        #[pyo3(from_py_with = integers::sessions)] sessions: u32,
        #[pyo3(from_py_with = boolean)] draining: bool,
    ) -> CoreResult<Self> {
        let vitals = Vitals { load, sessions, draining };
        Ok(Self(gossip::SignedVitals::sign(&keys.keys(py), incarnation.0, seq, vitals)?))
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.0.node_id())
    }

    #[getter]
    fn incarnation(&self) -> u64 {
        self.0.incarnation()
    }

    #[getter]
    fn seq(&self) -> u64 {
        self.0.seq()
    }

    #[getter]
    fn load(&self) -> u16 {
        self.0.vitals().load
    }

    #[getter]
    fn sessions(&self) -> u32 {
        self.0.vitals().sessions
    }

    #[getter]
    fn draining(&self) -> bool {
        self.0.vitals().draining
    }

    fn encode(&self) -> Vec<u8> {
        self.0.framed()
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (self.encode(),))
    }

    /// Decode a load report by merging it into a table, which also verifies the signature.
    #[classmethod]
    fn _restore(_class: &Bound<'_, PyType>, record: &[u8]) -> CoreResult<Self> {
        let mut table = MembershipTable::new(NodeId::from_bytes([0; 16]), 2, hasher())?;
        table.merge_bytes(record, Time::ZERO)?;
        let report = table.iter().find_map(|entry| table.vitals(&entry.id));
        Ok(Self(report.ok_or(Error::Decode("this must be a load report"))?.clone()))
    }

    fn __repr__(&self) -> String {
        let Vitals { load, sessions, draining } = self.0.vitals();
        let id = self.0.node_id().to_string();
        format!(
            "Beat({id:?}, seq={}, load={load}, sessions={sessions}, draining={})",
            self.0.seq(),
            if draining { "True" } else { "False" }
        )
    }
}
