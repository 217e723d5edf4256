//! Python classes for saving and loading a node's membership snapshot and incarnation number.

use std::sync::MutexGuard;

use palaver_durable::{StateDirectory, StorageError};
use palaver_fork::ForkAwareMutex;
use palaver_gossip as gossip;
use palaver_gossip::SavedState;
use pyo3::prelude::*;
use pyo3::types::PyType;

use crate::arguments::{NativeObjectArgument, PathArgument};
use crate::convert::{IncarnationArgument, NumberArgument, wall_clock};
use crate::error::CoreResult;
use crate::gossip::membership::MembershipTable;
use crate::integers;
use crate::pickling::{Reduced, by_restore};
use crate::toolkit::node_table::{NodeTable, node_view};

/// Directory that stores a node's membership snapshot and incarnation number across restarts.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct StateStore {
    store: ForkAwareMutex<StateDirectory>,
    /// Path as given by the caller.
    #[pyo3(get)]
    directory: String,
    /// Table that `save_membership` saves by default.
    table: Option<Py<PyAny>>,
}

impl StateStore {
    /// Lock the store. The caller must have released the GIL.
    fn lock(&self) -> Result<MutexGuard<'_, StateDirectory>, StorageError> {
        self.store.lock().map_err(|_| StorageError::locked_at_fork(self.directory.as_ref()))
    }

    /// Lock the store for a change, which a forked child may make only after its parent has closed the store.
    fn lock_for_writing(&self) -> Result<MutexGuard<'_, StateDirectory>, StorageError> {
        let mut store = self.lock()?;
        store.claim()?;
        Ok(store)
    }
}

#[pymethods]
impl StateStore {
    #[new]
    #[pyo3(signature = (directory, table = None))]
    fn new(py: Python<'_>, directory: PathArgument, table: Option<Bound<'_, PyAny>>) -> CoreResult<Self> {
        if let Some(table) = table.as_ref().filter(|table| NodeTable::of(table).is_none()) {
            table.extract::<NativeObjectArgument<'_, MembershipTable>>()?;
        }
        let given = directory.0.display().to_string();
        let store = py.detach(|| StateDirectory::open(directory.0))?;
        Ok(Self { store: ForkAwareMutex::new(store), directory: given, table: table.map(Bound::unbind) })
    }

    #[pyo3(signature = (table = None, *, seq = 0))]
    fn save_membership<'py>(
        slf: &Bound<'py, Self>,
        table: Option<Bound<'py, PyAny>>,
        #[pyo3(from_py_with = integers::seq)] seq: u64,
    ) -> CoreResult<()> {
        let (py, store) = (slf.py(), slf.get());
        let table = table.or_else(|| store.table.as_ref().map(|table| table.bind(py).clone()));
        let table = &table.map_or_else(|| node_view(py, "table_of_store", (slf,)), Ok)?;
        // The store comes first, because a forked child may never get the table's lock.
        py.detach(|| store.lock_for_writing().map(drop))?;
        let snapshot = if let Some(table) = NodeTable::of(table) {
            table.get().snapshot_bytes(py)?
        } else {
            let table: NativeObjectArgument<'_, MembershipTable> = table.extract()?;
            py.detach(|| table.table.lock_detached().snapshot_bytes())
        };
        Ok(py.detach(|| store.lock_for_writing()?.save(&SavedState { snapshot, seq }))?)
    }

    fn load_state(&self, py: Python<'_>) -> CoreResult<Option<State>> {
        let loaded = py.detach(|| self.lock()?.load())?;
        Ok(loaded.map(|(SavedState { snapshot, seq }, is_previous)| State { snapshot, seq, is_previous }))
    }

    #[pyo3(signature = (*, unix_time = None))]
    fn first_incarnation(&self, py: Python<'_>, unix_time: Option<NumberArgument>) -> CoreResult<u64> {
        let seconds = wall_clock(unix_time)? as u64; // the conversion saturates
        Ok(py.detach(|| {
            let mut store = self.lock_for_writing()?;
            let first = gossip::first_incarnation(store.ceiling(), seconds)?;
            store.ensure_reserved(first).map(|()| first)
        })?)
    }

    fn cover_incarnation(&self, py: Python<'_>, incarnation: IncarnationArgument) -> CoreResult<()> {
        Ok(py.detach(|| self.lock_for_writing()?.ensure_reserved(incarnation.0))?)
    }

    fn close(&self, py: Python<'_>) {
        let _ = py.detach(|| self.lock().map(|mut store| store.close())); // a child that cannot lock it holds nothing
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
    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (&self.snapshot, self.seq, self.is_previous))
    }

    #[classmethod]
    fn _restore(_class: &Bound<'_, PyType>, snapshot: &[u8], seq: u64, is_previous: bool) -> Self {
        Self { snapshot: snapshot.to_vec(), seq, is_previous }
    }

    fn __repr__(&self) -> String {
        format!("State({} bytes, seq={})", self.snapshot.len(), self.seq)
    }
}
