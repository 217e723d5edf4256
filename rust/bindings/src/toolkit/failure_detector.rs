//! Python class for the phi-accrual failure detector.

use palaver_gossip as gossip;
use palaver_toolkit as toolkit;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple};

use crate::arguments::initialize;
use crate::convert::{self, NumberArgument, count_or, hasher, seconds};
use crate::error::CoreResult;
use crate::lock::GilAwareMutex;
use crate::names::{IdArgument, NodeIdWithName, id_text};

/// Phi-accrual failure detector (Hayashibara et al. 2004).
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct FailureDetector(GilAwareMutex<toolkit::FailureDetector>);

#[pymethods]
impl FailureDetector {
    #[new]
    #[pyo3(
        signature = (*, threshold = NumberArgument(toolkit::FailureDetector::DEFAULT_THRESHOLD),
                     expected_interval = NumberArgument(toolkit::FailureDetector::DEFAULT_INTERVAL), max_nodes = None),
        text_signature = "(*, threshold=8.0, expected_interval=1.0, max_nodes=1048576)"
    )]
    fn new(
        threshold: NumberArgument,
        expected_interval: NumberArgument,
        max_nodes: Option<&Bound<'_, PyAny>>,
    ) -> CoreResult<Self> {
        let limit = count_or(gossip::DEFAULT_MAX_MEMBERS, max_nodes, "nodes")?;
        let detector = toolkit::FailureDetector::new(threshold.0, expected_interval.0, limit, hasher());
        Ok(Self(GilAwareMutex::new(detector?)))
    }

    #[pyo3(signature = (*args, **kwargs))]
    fn __init__(slf: &Bound<'_, Self>, args: &Bound<'_, PyTuple>, kwargs: Option<&Bound<'_, PyDict>>) -> PyResult<()> {
        initialize(slf, (args, kwargs), |base| slf.get().0.swap(slf.py(), &base.get().0))
    }

    #[pyo3(signature = (node_id, *, now = None))]
    fn record_heartbeat(
        &self,
        py: Python<'_>,
        node_id: NodeIdWithName<'_>,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        let now = convert::now(py, now)?;
        self.0.lock(py).check_capacity_for(&node_id.id)?; // first, because a rejected id must not be remembered
        node_id.keep(py)?;
        Ok(self.0.lock(py).record_heartbeat(node_id.id, now)?)
    }

    #[pyo3(signature = (node_id, *, now = None))]
    fn check_suspicion(&self, py: Python<'_>, node_id: IdArgument, now: Option<NumberArgument>) -> PyResult<bool> {
        let now = convert::now(py, now)?;
        Ok(self.0.lock(py).check_suspicion(&node_id.0, now))
    }

    #[pyo3(signature = (node_id, *, now = None))]
    fn phi(&self, py: Python<'_>, node_id: IdArgument, now: Option<NumberArgument>) -> PyResult<f64> {
        let now = convert::now(py, now)?;
        Ok(self.0.lock(py).phi(&node_id.0, now))
    }

    #[pyo3(signature = (*, now = None))]
    fn suspects<'py>(&self, py: Python<'py>, now: Option<NumberArgument>) -> PyResult<Vec<Bound<'py, PyString>>> {
        let now = convert::now(py, now)?;
        let suspects = self.0.lock(py).suspects(now);
        Ok(suspects.iter().map(|id| id_text(py, id)).collect())
    }

    fn shift(&self, py: Python<'_>, pause: NumberArgument) -> CoreResult<()> {
        let pause = seconds(pause)?;
        Ok(self.0.lock(py).shift(pause)?)
    }

    fn forget(&self, py: Python<'_>, node_id: IdArgument) -> bool {
        self.0.lock(py).forget(&node_id.0)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.0.lock(py).len()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("FailureDetector({} nodes)", self.0.lock(py).len())
    }
}
