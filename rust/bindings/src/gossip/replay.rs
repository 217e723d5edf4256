//! Python class for the sliding windows that reject replayed packets.

use palaver_gossip as gossip;
use pyo3::prelude::*;

use crate::convert::{count_or, hasher};
use crate::error::CoreResult;
use crate::integers;
use crate::lock::GilAwareMutex;
use crate::names::IdArgument;

/// Replay protection: accepts each packet of each sender once, with a window of 1,024 numbers per sender (RFC 4303, §3.4.3).
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct ReplayGuard(GilAwareMutex<gossip::ReplayGuard>);

#[pymethods]
impl ReplayGuard {
    #[new]
    #[pyo3(signature = (*, max_senders = None), text_signature = "(*, max_senders=65536)")]
    fn new(max_senders: Option<&Bound<'_, PyAny>>) -> CoreResult<Self> {
        let limit = count_or(gossip::DEFAULT_MAX_SENDERS, max_senders, "senders")?;
        Ok(Self(GilAwareMutex::new(gossip::ReplayGuard::new(limit, hasher())?)))
    }

    fn accept(
        &self,
        py: Python<'_>,
        sender_id: IdArgument,
        #[pyo3(from_py_with = integers::epoch)] epoch: u64,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<bool> {
        Ok(self.0.lock(py).accept(sender_id.0, epoch, seq)?)
    }

    fn forget(&self, py: Python<'_>, sender_id: IdArgument) -> bool {
        self.0.lock(py).forget(&sender_id.0)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.0.lock(py).len()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("ReplayGuard({} senders)", self.0.lock(py).len())
    }
}
