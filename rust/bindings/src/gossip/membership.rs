//! Python classes for a node's membership table and the result of merging gossip into the table.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use palaver_gossip as gossip;
use palaver_gossip::{MemberEntry, NodeId, Status, Time};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyType};

use crate::arguments::{BorrowedBytesArgument, BytesArgument, exactly_one};
use crate::convert::{self, IncarnationArgument, NumberArgument, StatusArgument, count_or, row, seconds};
use crate::error::CoreResult;
use crate::gossip::members_dict::MembersDict;
use crate::gossip::node_record::NodeRecord;
use crate::gossip::signed_vitals::SignedVitals;
use crate::lock::GilAwareMutex;
use crate::members_argument::MembersArgument;
use crate::names::{IdArgument, NodeIdWithName, id_text};
use crate::pickling::{Reduced, by_restore};
use crate::toolkit::node_table::node_view;

/// Extract an optional argument for which None is a value, too.
fn given<'py>(object: &Bound<'py, PyAny>) -> PyResult<Option<Bound<'py, PyAny>>> {
    Ok(Some(object.clone()))
}

/// One node's view of the cluster, as a join-semilattice: gossip may arrive in any order, repeatedly, or in pieces.
#[pyclass(frozen, weakref, module = "palaver.core")]
pub(crate) struct MembershipTable {
    pub(crate) table: GilAwareMutex<gossip::MembershipTable>,
    members: MembersDict,
    max_members: usize,
    /// Latest time that a change was given, as the bits of its seconds. An unpickled table counts the age of its tombstones from then.
    latest: AtomicU64,
    /// `TableWriter` of palaver/core/parts.py, if the table has a store or a log.
    writer: OnceLock<Py<PyAny>>,
}

impl MembershipTable {
    fn of(table: gossip::MembershipTable, max_members: usize, latest: u64) -> Self {
        Self {
            table: GilAwareMutex::new(table),
            members: MembersDict::default(),
            max_members,
            latest: AtomicU64::new(latest),
            writer: OnceLock::new(),
        }
    }

    /// Write the changed members to the table's store or log, if there is one.
    fn persist(&self, py: Python<'_>, changed: impl Iterator<Item = NodeId>) -> PyResult<()> {
        let Some(writer) = self.writer.get() else { return Ok(()) };
        writer.bind(py).call1((changed.map(|id| id_text(py, &id)).collect::<Vec<_>>(),)).map(drop)
    }

    /// Return the time of a change: the given one, or the current one.
    fn time_of_change(&self, py: Python<'_>, given: Option<NumberArgument>) -> CoreResult<Time> {
        let now = convert::now(py, given)?;
        self.latest.fetch_max(now.seconds().to_bits(), Relaxed); // the bits of positive floats are ordered like their values
        Ok(now)
    }
}

#[pymethods]
impl MembershipTable {
    #[new]
    #[pyo3(signature = (self_node_id, *, max_members = None, store = None, log = None), text_signature = "(self_node_id, *, max_members=1048576, store=None, log=None)")]
    fn new(
        py: Python<'_>,
        self_node_id: NodeIdWithName<'_>,
        max_members: Option<&Bound<'_, PyAny>>,
        store: Option<Py<PyAny>>,
        log: Option<Py<PyAny>>,
    ) -> CoreResult<Py<Self>> {
        self_node_id.keep(py)?;
        let limit = count_or(gossip::DEFAULT_MAX_MEMBERS, max_members, "members")?;
        let table = gossip::MembershipTable::new(self_node_id.id, limit, convert::hasher())?;
        let table = Py::new(py, Self::of(table, limit, 0))?;
        if store.is_some() || log.is_some() {
            let _ = table.get().writer.set(node_view(py, "TableWriter", (&table, store, log))?.unbind());
        }
        Ok(table)
    }

    #[getter]
    fn self_node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.table.lock(py).self_id())
    }

    #[getter]
    fn members<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        self.members.read(py, &self.table)
    }

    fn snapshot<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let rows: Vec<MemberEntry> = self.table.lock(py).iter().collect(); // copied first, because creating Python objects can run Python code
        convert::members(py, rows)
    }

    fn get<'py>(&self, py: Python<'py>, node_id: IdArgument) -> Option<(u64, Bound<'py, PyString>, f64)> {
        let found = self.table.lock(py).get(&node_id.0);
        found.map(|entry| row(py, &entry))
    }

    #[pyo3(signature = (incoming = None, *, incoming_table = None, now = None), text_signature = "($self, incoming=..., *, incoming_table=..., now=None)")]
    fn merge<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = given)] incoming: Option<Bound<'py, PyAny>>,
        #[pyo3(from_py_with = given)] incoming_table: Option<Bound<'py, PyAny>>,
        now: Option<NumberArgument>,
    ) -> CoreResult<Bound<'py, PyDict>> {
        let incoming = exactly_one([incoming, incoming_table], ["incoming", "incoming_table"])?;
        if !incoming.is_instance_of::<PyDict>() && !incoming.is_instance_of::<Self>() {
            let data = node_view(py, "encode_changes", (incoming,))?;
            return Ok(self.merge_bytes(py, data.extract()?, now)?.changed(py)?);
        }
        let (incoming, now) = (incoming.extract::<MembersArgument>()?, self.time_of_change(py, now)?);
        self.table.lock(py).check_capacity(&incoming.entries)?; // first, because rejected ids must not be remembered
        incoming.keep_names(py)?;
        let news = self.table.lock(py).merge(&incoming.entries, now)?;
        self.members.mark_stale(py, incoming.entries.iter().map(|entry| entry.id));
        self.persist(py, news.iter().map(|entry| entry.id))?;
        Ok(convert::members(py, news)?)
    }

    #[pyo3(signature = (data, *, now = None))]
    fn merge_bytes(&self, py: Python<'_>, data: BytesArgument, now: Option<NumberArgument>) -> CoreResult<Merged> {
        let now = self.time_of_change(py, now)?;
        let (merged, ids) = py.detach(|| {
            let unverified = self.table.lock_detached().parse_new_records(&data)?;
            let verified = unverified.verify()?; // slow, so the table is not locked
            let ids = verified.ids();
            self.table.lock_detached().merge_verified(verified, now).map(|merged| (merged, ids))
        })?;
        self.members.mark_stale(py, ids.into_iter());
        self.persist(py, merged.changed.iter().map(|entry| entry.id))?;
        Ok(Merged(merged))
    }

    fn snapshot_bytes(&self, py: Python<'_>) -> Vec<u8> {
        py.detach(|| self.table.lock_detached().snapshot_bytes())
    }

    fn difference(&self, py: Python<'_>, buckets: BorrowedBytesArgument<'_>) -> CoreResult<Vec<u8>> {
        let theirs = gossip::read_buckets(&buckets)?;
        Ok(py.detach(|| self.table.lock_detached().difference(&theirs)))
    }

    #[getter]
    fn buckets(&self, py: Python<'_>) -> Vec<u8> {
        gossip::write_buckets(&self.table.lock(py).buckets())
    }

    fn beat(&self, py: Python<'_>, node_id: IdArgument) -> Option<SignedVitals> {
        self.table.lock(py).vitals(&node_id.0).cloned().map(SignedVitals)
    }

    fn record(&self, py: Python<'_>, node_id: IdArgument) -> Option<NodeRecord> {
        self.table.lock(py).record(&node_id.0).map(NodeRecord)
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
        let (now, heartbeat) = (self.time_of_change(py, now)?, last_heartbeat.map(seconds).transpose()?);
        let incarnation = incarnation.map(|given| given.0);
        self.table.lock(py).check_capacity_for(&node_id.id)?;
        node_id.keep(py)?;
        let is_new = self.table.lock(py).update(node_id.id, incarnation, status.0, heartbeat, now)?;
        self.members.mark_stale(py, std::iter::once(node_id.id));
        self.persist(py, is_new.then_some(node_id.id).into_iter())?;
        Ok(is_new)
    }

    #[pyo3(signature = (age = NumberArgument(86400.0), *, now = None), text_signature = "($self, age=86400.0, *, now=None)")]
    fn expire<'py>(
        &self,
        py: Python<'py>,
        age: NumberArgument,
        now: Option<NumberArgument>,
    ) -> PyResult<Vec<Bound<'py, PyString>>> {
        let (age, now) = (seconds(age)?, convert::now(py, now)?);
        let expired = self.table.lock(py).expire(age, now);
        if !expired.is_empty() {
            self.members.clear(py);
        }
        self.persist(py, expired.iter().copied())?;
        Ok(expired.iter().map(|id| id_text(py, id)).collect())
    }

    #[getter]
    fn root(&self, py: Python<'_>) -> [u8; 16] {
        self.table.lock(py).root().to_le_bytes()
    }

    fn __copy__(&self, py: Python<'_>) -> Self {
        Self::of(self.table.lock(py).clone(), self.max_members, self.latest.load(Relaxed))
    }

    #[pyo3(signature = (_memo, /))]
    fn __deepcopy__(&self, py: Python<'_>, _memo: &Bound<'_, PyAny>) -> Self {
        self.__copy__(py)
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        let (rows, signed) = py.detach(|| {
            let table = self.table.lock_detached();
            let mut signed = Vec::new();
            for entry in table.iter() {
                signed.extend(table.record(&entry.id).iter().flat_map(gossip::NodeRecord::framed));
                signed.extend(table.vitals(&entry.id).into_iter().flat_map(gossip::SignedVitals::framed));
            }
            (table.iter().collect::<Vec<_>>(), signed)
        });
        let latest = f64::from_bits(self.latest.load(Relaxed));
        by_restore::<Self>(py, (convert::members(py, rows)?, signed, self.max_members, latest))
    }

    /// Create a table from its members, of which the first is the own node, and from their signed records and load reports.
    #[classmethod]
    fn _restore(
        class: &Bound<'_, PyType>,
        members: MembersArgument<'_>,
        signed: &[u8],
        max_members: usize,
        latest: NumberArgument,
    ) -> CoreResult<Self> {
        let (entries, latest) = (members.into_kept(class.py())?, seconds(latest)?);
        let own = entries.first().ok_or(gossip::Error::Decode("a table must contain its own node"))?;
        let mut table = gossip::MembershipTable::new(own.id, max_members, convert::hasher())?;
        // A merge would refute the own node's departure.
        table.update(own.id, Some(own.precedence.incarnation()), own.precedence.status(), Some(Time::ZERO), latest)?;
        table.merge(&entries, latest)?;
        class.py().detach(|| table.merge_bytes(signed, Time::ZERO))?; // at time zero, load reports count as no heartbeat
        Ok(Self::of(table, max_members, latest.seconds().to_bits()))
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.table.lock(py).len()
    }

    fn __contains__(&self, py: Python<'_>, node_id: IdArgument) -> bool {
        self.table.lock(py).get(&node_id.0).is_some()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let table = self.table.lock(py);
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
pub(crate) struct Merged(pub(crate) gossip::MergeResult);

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

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (self.news(), self.changed(py)?, self.equivocations()))
    }

    #[classmethod]
    fn _restore(
        class: &Bound<'_, PyType>,
        news: &[u8],
        changed: MembersArgument<'_>,
        equivocations: Vec<(Py<NodeRecord>, Py<NodeRecord>)>,
    ) -> CoreResult<Self> {
        let changed = changed.into_kept(class.py())?;
        let equivocations = equivocations.iter().map(|(one, other)| (one.get().0.clone(), other.get().0.clone()));
        Ok(Self(gossip::MergeResult { news: news.to_vec(), changed, equivocations: equivocations.collect() }))
    }

    fn __repr__(&self) -> String {
        format!("Merged({} changed, {} bytes of news)", self.0.changed.len(), self.0.news.len())
    }
}
