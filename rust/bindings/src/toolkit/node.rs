//! Python class for the state of one cluster member.

use std::sync::OnceLock;

use palaver_gossip::{NodeId, Status, Time, VersionedStatus};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple};

use crate::arguments::{NativeObjectArgument, initialize};
use crate::convert::{self, IncarnationArgument, NumberArgument, StatusArgument, seconds, status_text};
use crate::error::CoreResult;
use crate::gossip::metadata::NodeMetadata;
use crate::lock::GilAwareMutex;
use crate::names::{NodeIdWithName, id_text};
use crate::pickling::{Reduced, by_constructor};

/// Id, incarnation, status, location and last heartbeat of one cluster member.
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct Node {
    id: NodeId,
    precedence: VersionedStatus,
    last_heartbeat: GilAwareMutex<Time>,
    pub(crate) metadata: NodeMetadata,
    /// Node that the `super().__init__` of a Python subclass has created, and whose fields apply instead.
    base: OnceLock<Py<Node>>,
}

impl Node {
    pub(crate) fn of(id: NodeId, precedence: VersionedStatus, last_heartbeat: Time, metadata: NodeMetadata) -> Self {
        Self { id, precedence, last_heartbeat: GilAwareMutex::new(last_heartbeat), metadata, base: OnceLock::new() }
    }

    pub(crate) fn record(&self) -> &Self {
        self.base.get().map_or(self, Py::get)
    }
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
        Ok(Self::of(node_id.id, VersionedStatus::new(incarnation.0, status.0)?, seconds(last_heartbeat)?, metadata))
    }

    #[pyo3(signature = (*args, **kwargs))]
    fn __init__(slf: &Bound<'_, Self>, args: &Bound<'_, PyTuple>, kwargs: Option<&Bound<'_, PyDict>>) -> PyResult<()> {
        initialize(slf, (args, kwargs), |base| drop(slf.get().base.set(base.unbind())))
    }

    #[getter]
    fn metadata(&self) -> NodeMetadata {
        self.record().metadata.clone()
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.record().id)
    }

    #[getter]
    fn incarnation(&self) -> u64 {
        self.record().precedence.incarnation()
    }

    #[getter]
    fn status<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        status_text(py, self.record().precedence.status())
    }

    #[getter]
    fn last_heartbeat(&self, py: Python<'_>) -> f64 {
        self.record().last_heartbeat.lock(py).seconds()
    }

    #[pyo3(signature = (now = None))]
    fn heartbeat(&self, py: Python<'_>, now: Option<NumberArgument>) -> CoreResult<f64> {
        let now = convert::now(py, now)?;
        let mut last = self.record().last_heartbeat.lock(py);
        *last = last.max(now);
        Ok(last.seconds())
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        let fields = (self.node_id(py), self.incarnation(), self.status(py), self.last_heartbeat(py), self.metadata());
        by_constructor::<Self>(py, fields)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!(
            "Node({:?}, incarnation={}, status={:?}, last_heartbeat={:.3})",
            self.node_id(py).to_string(),
            self.incarnation(),
            self.record().precedence.status().as_str(),
            self.last_heartbeat(py),
        )
    }
}
