//! Python class with the operations of a membership table on a ProductionNode, and the dicts that carry signed records.

use palaver_gossip::engine::{Row, RowChanges, RowsVersion};
use palaver_gossip::{self as gossip, Error, MemberEntry, NodeId, Status, Time};
use palaver_toolkit::{self as toolkit, Observation, ViewError};
use pyo3::call::PyCallArgs;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString};

use crate::arguments::{BorrowedBytesArgument, BytesArgument};
use crate::convert::{self, IncarnationArgument, NumberArgument, StatusArgument, random, seconds, status_text};
use crate::error::{ArgumentError, CoreException, CoreResult, SignatureError};
use crate::gossip::membership::Merged;
use crate::gossip::node_record::NodeRecord;
use crate::gossip::signed_vitals::SignedVitals;
use crate::lock::{GilAwareMutex, GilCell};
use crate::members_argument::MembersArgument;
use crate::names::{IdArgument, id_text};
use crate::reused_dict::ReusedDict;

impl From<ViewError> for CoreException {
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::Engine(error) => error.into(),
            ViewError::Stranger(_) => SignatureError::new_err(error.to_string()).into(),
            ViewError::Unproven { .. } | ViewError::OtherCluster(_) => ArgumentError::new_err(error.to_string()).into(),
        }
    }
}

/// Call a function or class of palaver/core/node_views.py.
pub(crate) fn node_view<'py>(
    py: Python<'py>,
    function: &str,
    arguments: impl PyCallArgs<'py>,
) -> PyResult<Bound<'py, PyAny>> {
    static MODULE: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let module = MODULE.get_or_try_init(py, || py.import(module_name!("node_views")).map(Bound::unbind))?;
    module.bind(py).getattr(function)?.call1(arguments)
}

/// Convert rows to a Python dict that also carries their signed records.
pub(crate) fn signed_members<'py>(
    py: Python<'py>,
    rows: impl IntoIterator<Item = MemberEntry>,
    cluster: &str,
    records: &[u8],
) -> PyResult<Bound<'py, PyAny>> {
    node_view(py, "signed_members", (convert::members(py, rows)?, cluster, records))
}

/// Dict of members or MembershipTable as an argument.
pub(crate) struct ViewArgument<'py> {
    pub(crate) members: MembersArgument<'py>,
    /// Cluster name and signed records, if the dict comes from a node.
    pub(crate) proof: Option<(String, Vec<u8>)>,
}

impl<'py> FromPyObject<'_, 'py> for ViewArgument<'py> {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let (py, members) = (object.py(), object.extract()?);
        let proof = if object.is_exact_instance_of::<PyDict>() {
            None
        } else if let Some(table) = NodeTable::of(&object) {
            Some(table.get().read(py, |node| (node.cluster().to_owned(), node.engine().snapshot())))
        } else {
            let proof = object.getattr(intern!(py, "_proof")).ok();
            let proof = proof.and_then(|proof| proof.extract::<(String, BytesArgument)>().ok());
            proof.map(|(cluster, records)| (cluster, records.to_vec()))
        };
        Ok(Self { members, proof })
    }
}

/// Version of a copy of the rows, the changed rows, and the removed members or None: see [`RowChanges`].
type RowUpdate<'py> = (RowsVersion, Bound<'py, PyDict>, Option<Vec<Bound<'py, PyString>>>);

fn write_rows<'py>(dict: Bound<'py, PyDict>, rows: &[Row]) -> PyResult<Bound<'py, PyDict>> {
    let py = dict.py();
    for row in rows {
        let value = (row.incarnation, status_text(py, row.status), row.last_heartbeat.seconds());
        dict.set_item(id_text(py, &row.id), value)?;
    }
    Ok(dict)
}

/// State of a ProductionNode, with the operations of a membership table for its attribute `membership`.
///
/// The node keeps dicts that refer to this object. A reference from here to the node would form a cycle that is never freed.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct NodeTable {
    pub(super) id: NodeId,
    pub(super) cluster: String,
    /// MetricsTracker that gets the node's observations.
    pub(super) tracker: Py<PyAny>,
    pub(super) local: GilAwareMutex<toolkit::ProductionNode>,
    /// Latest dict of the attribute `members`, and the version of its rows.
    pub(super) members: GilCell<Option<(ReusedDict, RowsVersion)>>,
}

impl NodeTable {
    /// Return the table behind `object` if the object is the `membership` of a node.
    pub(crate) fn of<'py>(object: &Bound<'py, PyAny>) -> Option<Bound<'py, Self>> {
        object.cast::<PyDict>().ok()?.getattr(intern!(object.py(), "_table")).ok()?.cast_into().ok()
    }

    /// Run `action` on the node with the GIL released. In a forked process, restart the engine first.
    pub(crate) fn with_node<R: Send, E: Send + From<Error> + Into<CoreException>>(
        &self,
        py: Python<'_>,
        now: Option<NumberArgument>,
        action: impl FnOnce(&mut toolkit::ProductionNode, Time) -> Result<R, E> + Send,
    ) -> CoreResult<R> {
        let (now, process) = (convert::now(py, now)?, std::process::id());
        let is_forked = self.local.lock(py).is_forked(process);
        let new_secrets = is_forked.then(|| Ok::<_, PyErr>((random()?, random()?))).transpose()?;
        let result: Result<_, E> = py.detach(|| {
            let mut local = self.local.lock_detached();
            if let Some((exchange_secret, seed)) = new_secrets {
                local.restart_after_fork(process, exchange_secret, u64::from_le_bytes(seed), now)?;
            }
            Ok((action(&mut local, now)?, local.take_observations()))
        });
        let (result, observations) = result.map_err(Into::into)?;
        observations.into_iter().try_for_each(|(member, observation)| self.track(py, &member, observation))?;
        Ok(result)
    }

    /// Pass an observation to the node's MetricsTracker.
    fn track(&self, py: Python<'_>, member: &NodeId, observation: Observation) -> PyResult<()> {
        let (method, member) = (|name| self.tracker.bind(py).getattr(name), id_text(py, member));
        match observation {
            Observation::Gossip => method(intern!(py, "record_gossip"))?.call1((member,)),
            Observation::Heartbeat(at) => method(intern!(py, "record_heartbeat"))?.call1((member, at.seconds())),
            Observation::Suspicion => method(intern!(py, "record_suspicion"))?.call1((member,)),
            Observation::Removal => method(intern!(py, "forget"))?.call1((member,)),
        }
        .map(drop)
    }

    /// Run `action` on the node with the GIL released, without changing the node.
    pub(crate) fn read<R: Send>(&self, py: Python<'_>, action: impl FnOnce(&toolkit::ProductionNode) -> R + Send) -> R {
        py.detach(|| action(&self.local.lock_detached()))
    }
}

#[pymethods]
impl NodeTable {
    #[getter]
    fn self_node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.id)
    }

    #[getter]
    fn members<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let rows_since = |version| py.detach(|| self.local.lock_detached().rows_since(version));
        let previous = self.members.with(py, Option::take);
        let mut updated = None;
        if let Some((kept, version)) = &previous
            && let changes = rows_since(Some(*version))
            && let Some(dict) = kept.for_writing(py)?
            && changes.removed.is_some_and(|removed| removed.is_empty())
        {
            let size = dict.len();
            // A new member would be out of order.
            updated = Some((write_rows(dict, &changes.rows)?, changes.version)).filter(|(dict, _)| dict.len() == size);
        }
        let (dict, version) = match updated {
            Some(updated) => updated,
            None => {
                let changes = rows_since(None);
                (write_rows(ReusedDict::empty(py)?, &changes.rows)?, changes.version)
            }
        };
        let new = (ReusedDict::keep(&dict), version);
        drop(self.members.with(py, |members| members.replace(new)));
        Ok(dict)
    }

    fn _rows_since<'py>(&self, py: Python<'py>, version: Option<RowsVersion>) -> PyResult<RowUpdate<'py>> {
        let RowChanges { version, rows, removed } = py.detach(|| self.local.lock_detached().rows_since(version));
        let removed = removed.map(|ids| ids.iter().map(|id| id_text(py, id)).collect());
        Ok((version, write_rows(PyDict::new(py), &rows)?, removed))
    }

    fn _count_signature_checks(&self, py: Python<'_>) -> u64 {
        self.read(py, |node| node.engine().signature_checks())
    }

    #[getter]
    fn root(&self, py: Python<'_>) -> [u8; 16] {
        self.read(py, |node| node.engine().root()).to_le_bytes()
    }

    #[getter]
    fn buckets(&self, py: Python<'_>) -> Vec<u8> {
        gossip::write_buckets(&self.read(py, |node| node.engine().table().buckets()))
    }

    fn snapshot<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (rows, records) = self.read(py, |node| (node.proven_rows(), node.engine().snapshot()));
        signed_members(py, rows, &self.cluster, &records)
    }

    pub(crate) fn snapshot_bytes(&self, py: Python<'_>) -> CoreResult<Vec<u8>> {
        Ok(self.read(py, |node| node.encode_view(None))?)
    }

    fn difference(&self, py: Python<'_>, buckets: BorrowedBytesArgument<'_>) -> CoreResult<Vec<u8>> {
        let theirs = gossip::read_buckets(&buckets)?;
        Ok(self.read(py, |node| node.encode_view(Some(&theirs)))?)
    }

    fn record(&self, py: Python<'_>, node_id: IdArgument) -> Option<NodeRecord> {
        self.read(py, |node| node.engine().table().record(&node_id.0)).map(NodeRecord)
    }

    fn beat(&self, py: Python<'_>, node_id: IdArgument) -> Option<SignedVitals> {
        self.read(py, |node| node.engine().table().vitals(&node_id.0).cloned()).map(SignedVitals)
    }

    #[pyo3(signature = (incoming, *, now = None))]
    fn merge<'py>(
        &self,
        py: Python<'py>,
        incoming: ViewArgument<'py>,
        now: Option<NumberArgument>,
    ) -> CoreResult<Bound<'py, PyAny>> {
        let cluster = &self.cluster;
        let (name, records) = incoming.proof.unwrap_or_else(|| (cluster.clone(), Vec::new()));
        if !toolkit::belongs_to(&name, cluster) {
            return Err(ViewError::OtherCluster(name).into());
        }
        let view = toolkit::encode_view(&incoming.members.entries, &records)?;
        let (records, merged) = self.with_node(py, now, |node, now| {
            node.merge(&view, now).map(|merged| (node.engine().snapshot_of(&merged.changed), merged))
        })?;
        Ok(signed_members(py, merged.changed, cluster, &records)?)
    }

    #[pyo3(signature = (data, *, now = None))]
    fn merge_bytes(&self, py: Python<'_>, data: BytesArgument, now: Option<NumberArgument>) -> CoreResult<Merged> {
        self.with_node(py, now, |node, now| node.merge(&data, now)).map(Merged)
    }

    #[pyo3(
        signature = (node_id, incarnation = None, status = StatusArgument(Status::Alive), last_heartbeat = None, *, now = None),
        text_signature = "($self, node_id, incarnation=None, status='alive', last_heartbeat=None, *, now=None)"
    )]
    fn update(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        incarnation: Option<IncarnationArgument>,
        status: StatusArgument,
        last_heartbeat: Option<NumberArgument>,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        if last_heartbeat.map(seconds).transpose()?.is_some() {
            let message = "a node records a heartbeat at `now`, so omit last_heartbeat; nothing was changed";
            return Err(ArgumentError::new_err(message).into());
        }
        let incarnation = incarnation.map(|given| given.0);
        self.with_node(py, now, |node, now| node.update_member(node_id.0, incarnation, status.0, now))
    }
}
