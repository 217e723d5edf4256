//! Python class for the state of one cluster member.

use palaver_gossip::{NodeId, Status, Time, VersionedStatus};
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::arguments::NativeObjectArgument;
use crate::convert::{self, IncarnationArgument, NumberArgument, StatusArgument, seconds, status_text};
use crate::error::CoreResult;
use crate::gossip::metadata::NodeMetadata;
use crate::lock::GilAwareMutex;
use crate::names::{NodeIdWithName, id_text};
use crate::pickling::{Reduced, by_constructor};

/// Id, incarnation, status, location and last heartbeat of one cluster member.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct Node {
    id: NodeId,
    precedence: VersionedStatus,
    last_heartbeat: GilAwareMutex<Time>,
    #[pyo3(get)]
    pub(crate) metadata: NodeMetadata,
}

#[pymethods]
impl Node {
    #[new]
    #[pyo3(
        signature = (node_id, incarnation = IncarnationArgument(0), status = StatusArgument(Status::Alive),
                     last_heartbeat = NumberArgument(0.0), metadata = None),
        text_signature = "(node_id, incarnation=0, status='alive', last_heartbeat=0.0, metadata=None)"
    )]
    fn new(
        py: Python<'_>,
        node_id: NodeIdWithName<'_>,
        incarnation: IncarnationArgument,
        status: StatusArgument,
        last_heartbeat: NumberArgument,
        metadata: Option<NativeObjectArgument<'_, NodeMetadata>>,
    ) -> CoreResult<Self> {
        node_id.keep(py)?;
        let metadata = metadata.map(|given| given.clone()).unwrap_or_default();
        let precedence = VersionedStatus::new(incarnation.0, status.0)?;
        let last_heartbeat = GilAwareMutex::new(seconds(last_heartbeat)?);
        Ok(Self { id: node_id.id, precedence, last_heartbeat, metadata })
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.id)
    }

    #[getter]
    fn incarnation(&self) -> u64 {
        self.precedence.incarnation()
    }

    #[getter]
    fn status<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        status_text(py, self.precedence.status())
    }

    #[getter]
    fn last_heartbeat(&self, py: Python<'_>) -> f64 {
        self.last_heartbeat.lock(py).seconds()
    }

    #[pyo3(signature = (now = None))]
    fn heartbeat(&self, py: Python<'_>, now: Option<NumberArgument>) -> CoreResult<f64> {
        let now = convert::now(py, now)?;
        let mut last = self.last_heartbeat.lock(py);
        *last = last.max(now);
        Ok(last.seconds())
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        let fields =
            (self.node_id(py), self.incarnation(), self.status(py), self.last_heartbeat(py), self.metadata.clone());
        by_constructor::<Self>(py, fields)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!(
            "Node({:?}, incarnation={}, status={:?}, last_heartbeat={:.3})",
            id_text(py, &self.id).to_string(),
            self.incarnation(),
            self.precedence.status().as_str(),
            self.last_heartbeat(py),
        )
    }
}
