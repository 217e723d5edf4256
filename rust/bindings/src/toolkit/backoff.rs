//! Python class for the per-peer rate limit and backoff of gossip messages.

use palaver_gossip as gossip;
use palaver_toolkit as toolkit;
use palaver_toolkit::BackoffLimits;
use pyo3::prelude::*;

use crate::convert::{self, NumberArgument, count_or, hasher, seed_or_random};
use crate::error::CoreResult;
use crate::integers;
use crate::lock::GilAwareMutex;
use crate::names::IdArgument;

/// Rate limit and backoff for messages to each peer.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct GossipBackoff(GilAwareMutex<toolkit::GossipBackoff>);

#[pymethods]
impl GossipBackoff {
    #[new]
    #[pyo3(
        signature = (*, rate = NumberArgument(20.0), burst = 10, base = NumberArgument(0.2), cap = NumberArgument(30.0), max_nodes = None, seed = None),
        text_signature = "(*, rate=20.0, burst=10, base=0.2, cap=30.0, max_nodes=1048576, seed=None)"
    )]
    fn new(
        rate: NumberArgument,
        #[pyo3(from_py_with = integers::burst)] burst: u32,
        base: NumberArgument,
        cap: NumberArgument,
        max_nodes: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = integers::maybe_seed)] seed: Option<u64>,
    ) -> CoreResult<Self> {
        let max_nodes = count_or(gossip::DEFAULT_MAX_MEMBERS, max_nodes, "nodes")?;
        let seed = seed_or_random(seed)?;
        let limits = BackoffLimits { rate: rate.0, burst, base: base.0, cap: cap.0, max_nodes };
        Ok(Self(GilAwareMutex::new(toolkit::GossipBackoff::new(limits, seed, hasher())?)))
    }

    #[pyo3(signature = (to_node_id, *, now = None))]
    fn should_send(&self, py: Python<'_>, to_node_id: IdArgument, now: Option<NumberArgument>) -> CoreResult<bool> {
        let now = convert::now(py, now)?;
        Ok(self.0.lock(py).should_send(to_node_id.0, now)?)
    }

    #[pyo3(signature = (to_node_id, *, now = None))]
    fn record_failure(&self, py: Python<'_>, to_node_id: IdArgument, now: Option<NumberArgument>) -> CoreResult<f64> {
        let now = convert::now(py, now)?;
        Ok(self.0.lock(py).record_failure(to_node_id.0, now)?)
    }

    fn record_success(&self, py: Python<'_>, to_node_id: IdArgument) {
        self.0.lock(py).record_success(&to_node_id.0);
    }

    fn forget(&self, py: Python<'_>, node_id: IdArgument) -> bool {
        self.0.lock(py).forget(&node_id.0)
    }

    fn __repr__(&self) -> &'static str {
        "GossipBackoff()"
    }
}
