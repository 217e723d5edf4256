//! Python class for a voter's copy of the replicated map.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use palaver_consensus::{Changes, Replica, Row, VoterId, Voters};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::error::CoreError;
use crate::lock::GilAwareMutex;

type Status = (u64, Vec<Voters>, u64, bool, u64);
type Output = (Vec<(VoterId, Vec<u8>)>, Option<Vec<Row>>, Vec<(u64, bool)>, Option<Status>, f64);

/// Raft node that does no I/O.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct RaftReplica(GilAwareMutex<Replica>);

#[pymethods]
impl RaftReplica {
    #[new]
    fn new(voter: VoterId, rows: BTreeMap<i64, Vec<u8>>, seed: u64, now: f64) -> PyResult<Self> {
        let replica = run_at(now, |now| Replica::open(voter, &rows, seed, now))?;
        Ok(Self(GilAwareMutex::new(replica)))
    }

    fn poll(&self, py: Python<'_>, now: f64) -> PyResult<Output> {
        let output = run_at(now, |now| self.0.lock(py).poll(now))?;
        let status = output
            .status
            .map(|status| (status.leader_term, status.groups, status.index, status.is_committed, status.term));
        let deadline = output.deadline.map_or(f64::INFINITY, |deadline| deadline.as_secs_f64());
        Ok((output.messages, output.batch, output.results, status, deadline))
    }

    fn set_linked(&self, py: Python<'_>, peer: VoterId, is_linked: bool) {
        self.0.lock(py).set_linked(peer, is_linked);
    }

    fn receive(&self, py: Python<'_>, sender: VoterId, message: &[u8]) {
        self.0.lock(py).receive(sender, message.to_vec());
    }

    fn confirm_batch(&self, py: Python<'_>) {
        self.0.lock(py).confirm_batch();
    }

    fn initialize(&self, py: Python<'_>, voters: Voters) {
        self.0.lock(py).initialize(voters);
    }

    #[pyo3(signature = (after_term=None))]
    fn campaign(&self, py: Python<'_>, after_term: Option<u64>) {
        self.0.lock(py).campaign(after_term);
    }

    fn transfer_leadership(&self, py: Python<'_>, successor: VoterId) {
        self.0.lock(py).transfer_leadership(successor);
    }

    fn confirm(&self, py: Python<'_>, ticket: u64, term: u64) {
        self.0.lock(py).confirm(ticket, term);
    }

    fn write(&self, py: Python<'_>, ticket: u64, term: u64, changes: Changes) {
        self.0.lock(py).write(ticket, term, changes);
    }

    fn change_voters(&self, py: Python<'_>, ticket: u64, voters: Voters) {
        self.0.lock(py).change_voters(ticket, voters);
    }

    fn values(&self, py: Python<'_>) -> BTreeMap<String, String> {
        self.0.lock(py).values()
    }
}

/// Run openraft, and raise its failure or panic as CoreError.
fn run_at<T>(now: f64, step: impl FnOnce(Duration) -> Result<T, String>) -> PyResult<T> {
    let now = Duration::try_from_secs_f64(now).map_err(|error| PyValueError::new_err(error.to_string()))?;
    let result = catch_unwind(AssertUnwindSafe(|| step(now)))
        .unwrap_or_else(|_| Err("an assertion of openraft has failed".into()));
    result.map_err(CoreError::new_err)
}
