//! Python classes for a node's membership table and the result of merging gossip into the table.

use palaver_gossip as gossip;
use palaver_gossip::{MemberEntry, Status};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::arguments::{BorrowedBytesArgument, BytesArgument};
use crate::convert::{self, DictItems, IncarnationArgument, NumberArgument, StatusArgument, count_or, row, seconds};
use crate::error::CoreResult;
use crate::gossip::node_record::NodeRecord;
use crate::gossip::signed_vitals::SignedVitals;
use crate::lock::GilAwareMutex;
use crate::names::{IdArgument, NodeIdWithName, id_text};

/// One node's view of the cluster, as a join-semilattice: gossip may arrive in any order, repeatedly, or in pieces.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct MembershipTable(pub(crate) GilAwareMutex<gossip::MembershipTable>);

#[pymethods]
impl MembershipTable {
    #[new]
    #[pyo3(signature = (self_node_id, *, max_members = None), text_signature = "(self_node_id, *, max_members=1048576)")]
    fn new(
        py: Python<'_>,
        self_node_id: NodeIdWithName<'_>,
        max_members: Option<&Bound<'_, PyAny>>,
    ) -> CoreResult<Self> {
        self_node_id.keep(py)?;
        let limit = count_or(gossip::DEFAULT_MAX_MEMBERS, max_members, "members")?;
        let table = gossip::MembershipTable::new(self_node_id.id, limit, convert::hasher())?;
        Ok(Self(GilAwareMutex::new(table)))
    }

    #[getter]
    fn self_node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.0.lock(py).self_id())
    }

    #[getter]
    fn members<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.snapshot(py)
    }

    fn snapshot<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let rows: Vec<MemberEntry> = self.0.lock(py).iter().collect(); // copied first, because creating Python objects can run Python code
        convert::members(py, rows)
    }

    fn get<'py>(&self, py: Python<'py>, node_id: IdArgument) -> Option<(u64, Bound<'py, PyString>, f64)> {
        let found = self.0.lock(py).get(&node_id.0);
        found.map(|entry| row(py, &entry))
    }

    #[pyo3(signature = (incoming, *, now = None))]
    fn merge<'py>(
        &self,
        py: Python<'py>,
        incoming: DictItems<'py>,
        now: Option<NumberArgument>,
    ) -> CoreResult<Bound<'py, PyDict>> {
        let ((entries, names), now) = (convert::entries(&incoming)?, convert::now(py, now)?);
        self.0.lock(py).check_capacity(&entries)?; // first, because rejected ids must not be remembered
        names.iter().try_for_each(|id| id.keep(py))?;
        let news = self.0.lock(py).merge(&entries, now)?;
        Ok(convert::members(py, news)?)
    }

    #[pyo3(signature = (data, *, now = None))]
    fn merge_bytes(&self, py: Python<'_>, data: BytesArgument, now: Option<NumberArgument>) -> CoreResult<Merged> {
        let now = convert::now(py, now)?;
        let merged = py.detach(|| {
            let unverified = self.0.lock_detached().parse_new_records(&data)?;
            let verified = unverified.verify()?; // slow, so the table is not locked
            self.0.lock_detached().merge_verified(verified, now)
        });
        Ok(Merged(merged?))
    }

    fn snapshot_bytes(&self, py: Python<'_>) -> Vec<u8> {
        py.detach(|| self.0.lock_detached().snapshot_bytes())
    }

    fn difference(&self, py: Python<'_>, buckets: BorrowedBytesArgument<'_>) -> CoreResult<Vec<u8>> {
        let theirs = gossip::read_buckets(&buckets)?;
        Ok(py.detach(|| self.0.lock_detached().difference(&theirs)))
    }

    #[getter]
    fn buckets(&self, py: Python<'_>) -> Vec<u8> {
        gossip::write_buckets(&self.0.lock(py).buckets())
    }

    fn beat(&self, py: Python<'_>, node_id: IdArgument) -> Option<SignedVitals> {
        self.0.lock(py).vitals(&node_id.0).cloned().map(SignedVitals)
    }

    fn record(&self, py: Python<'_>, node_id: IdArgument) -> Option<NodeRecord> {
        self.0.lock(py).record(&node_id.0).map(NodeRecord)
    }

    #[pyo3(
        signature = (node_id, incarnation = None, status = StatusArgument(Status::Alive), last_heartbeat = None, *, now = None),
        text_signature = "($self, node_id, incarnation=None, status='alive', last_heartbeat=None, *, now=None)"
    )]
    fn update(
        &self,
        py: Python<'_>,
        node_id: NodeIdWithName<'_>,
        incarnation: Option<IncarnationArgument>,
        status: StatusArgument,
        last_heartbeat: Option<NumberArgument>,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        let (now, heartbeat) = (convert::now(py, now)?, last_heartbeat.map(seconds).transpose()?);
        let incarnation = incarnation.map(|given| given.0);
        self.0.lock(py).check_capacity_for(&node_id.id)?;
        node_id.keep(py)?;
        let updated = self.0.lock(py).update(node_id.id, incarnation, status.0, heartbeat, now);
        Ok(updated?)
    }

    #[pyo3(signature = (age = NumberArgument(86400.0), *, now = None), text_signature = "($self, age=86400.0, *, now=None)")]
    fn expire<'py>(
        &self,
        py: Python<'py>,
        age: NumberArgument,
        now: Option<NumberArgument>,
    ) -> PyResult<Vec<Bound<'py, PyString>>> {
        let (age, now) = (seconds(age)?, convert::now(py, now)?);
        let expired = self.0.lock(py).expire(age, now);
        Ok(expired.iter().map(|id| id_text(py, id)).collect())
    }

    #[getter]
    fn root(&self, py: Python<'_>) -> [u8; 16] {
        self.0.lock(py).root().to_le_bytes()
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.0.lock(py).len()
    }

    fn __contains__(&self, py: Python<'_>, node_id: IdArgument) -> bool {
        self.0.lock(py).get(&node_id.0).is_some()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let table = self.0.lock(py);
        let alive = table.iter().filter(|entry| entry.precedence.status() == Status::Alive).count();
        format!(
            "MembershipTable({:?}, {} members, {alive} alive, root {:08x})",
            id_text(py, &table.self_id()).to_string(),
            table.len(),
            table.root() as u32,
        )
    }
}

/// Result of `MembershipTable.merge_bytes`: the changed members, and the records to forward.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct Merged(gossip::MergeResult);

#[pymethods]
impl Merged {
    #[getter]
    fn news(&self) -> &[u8] {
        &self.0.news
    }

    #[getter]
    fn changed<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        convert::members(py, self.0.changed.iter().copied())
    }

    #[getter]
    fn equivocations(&self) -> Vec<(NodeRecord, NodeRecord)> {
        self.0.equivocations.iter().map(|(one, other)| (NodeRecord(one.clone()), NodeRecord(other.clone()))).collect()
    }

    fn __repr__(&self) -> String {
        format!("Merged({} changed, {} bytes of news)", self.0.changed.len(), self.0.news.len())
    }
}
