//! Python classes for saving and loading a node's membership snapshot and incarnation number.

use palaver_durable::StateDirectory;
use palaver_gossip as gossip;
use palaver_gossip::SavedState;
use pyo3::prelude::*;

use crate::arguments::{NativeObjectArgument, PathArgument};
use crate::convert::{IncarnationArgument, NumberArgument, wall_clock};
use crate::error::CoreResult;
use crate::gossip::membership::MembershipTable;
use crate::integers;
use crate::lock::GilAwareMutex;

/// Directory that stores a node's membership snapshot and incarnation number across restarts.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct StateStore {
    store: GilAwareMutex<StateDirectory>,
    /// Path as given by the caller.
    #[pyo3(get)]
    directory: String,
}

#[pymethods]
impl StateStore {
    #[new]
    fn new(py: Python<'_>, directory: PathArgument) -> CoreResult<Self> {
        let given = directory.0.display().to_string();
        let store = py.detach(|| StateDirectory::open(directory.0))?;
        Ok(Self { store: GilAwareMutex::new(store), directory: given })
    }

    #[pyo3(signature = (table, *, seq = 0))]
    fn save_membership(
        &self,
        py: Python<'_>,
        table: NativeObjectArgument<'_, MembershipTable>,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<()> {
        Ok(py.detach(|| {
            let snapshot = table.0.lock_detached().snapshot_bytes();
            self.store.lock_detached().save(&SavedState { snapshot, seq })
        })?)
    }

    fn load_state(&self, py: Python<'_>) -> CoreResult<Option<State>> {
        let loaded = py.detach(|| self.store.lock_detached().load())?;
        Ok(loaded.map(|(SavedState { snapshot, seq }, is_previous)| State { snapshot, seq, is_previous }))
    }

    #[pyo3(signature = (*, unix_time = None))]
    fn first_incarnation(&self, py: Python<'_>, unix_time: Option<NumberArgument>) -> CoreResult<u64> {
        let seconds = wall_clock(unix_time)? as u64; // the conversion saturates
        Ok(py.detach(|| {
            let mut store = self.store.lock_detached();
            let first = gossip::first_incarnation(store.ceiling(), seconds)?;
            store.ensure_reserved(first).map(|()| first)
        })?)
    }

    fn cover_incarnation(&self, py: Python<'_>, incarnation: IncarnationArgument) -> CoreResult<()> {
        Ok(py.detach(|| self.store.lock_detached().ensure_reserved(incarnation.0))?)
    }

    fn close(&self, py: Python<'_>) {
        self.store.lock(py).close();
    }

    fn __enter__<'py>(slf: Bound<'py, Self>) -> Bound<'py, Self> {
        slf
    }

    fn __exit__(&self, py: Python<'_>, _kind: Py<PyAny>, _error: Py<PyAny>, _traceback: Py<PyAny>) {
        self.close(py);
    }

    fn __repr__(&self) -> String {
        format!("StateStore({:?})", self.directory)
    }
}

/// Membership snapshot as loaded by `StateStore.load_state`.
#[pyclass(frozen, get_all, module = "palaver.core")]
pub(crate) struct State {
    snapshot: Vec<u8>,
    seq: u64,
    is_previous: bool,
}

#[pymethods]
impl State {
    fn __repr__(&self) -> String {
        format!("State({} bytes, seq={})", self.snapshot.len(), self.seq)
    }
}
