//! Python class for a member's copy of the shared map.
//!
//! No Python object is created while the replica is locked, because the garbage collector may call `remove_reader`.

use palaver_gossip::MapReplica as Replica;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString};

use crate::arguments::BorrowedBytesArgument;
use crate::convert::{TextArgument, wrong_type};
use crate::error::CoreResult;
use crate::gossip::cluster_driver::ClusterDriver;
use crate::integers;

type Change<'py> = (Bound<'py, PyString>, Option<Bound<'py, PyBytes>>);

/// Copy of the shared map that a running ClusterDriver replicates.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct MapReplica {
    driver: Py<ClusterDriver>,
}

impl MapReplica {
    /// Call `action` with the locked replica. Raise StoppedError in a forked child.
    fn with<R>(&self, action: impl FnOnce(&mut Replica) -> R) -> CoreResult<R> {
        Ok(action(&mut self.driver.get().handle()?.map().lock()))
    }
}

#[pymethods]
impl MapReplica {
    #[new]
    fn new(py: Python<'_>, driver: &Bound<'_, PyAny>) -> CoreResult<Self> {
        let driver = driver.cast::<ClusterDriver>().map_err(|_| wrong_type("this must be a ClusterDriver", driver))?;
        let handle = driver.get().handle()?;
        py.detach(|| handle.open_map())??;
        Ok(Self { driver: driver.clone().unbind() })
    }

    #[getter]
    fn is_loaded(&self) -> CoreResult<bool> {
        self.with(|replica| replica.is_loaded())
    }

    #[getter]
    fn has_overflowed(&self) -> CoreResult<bool> {
        self.with(|replica| replica.has_overflowed())
    }

    #[getter]
    fn has_lost_source(&self) -> CoreResult<bool> {
        self.with(|replica| replica.has_lost_source())
    }

    #[getter]
    fn was_last_copy(&self) -> CoreResult<bool> {
        self.with(|replica| replica.was_last_copy())
    }

    fn __len__(&self) -> CoreResult<usize> {
        self.with(|replica| replica.key_count())
    }

    fn get<'py>(&self, py: Python<'py>, key: TextArgument<'_>) -> CoreResult<Option<Bound<'py, PyBytes>>> {
        Ok(self.with(|replica| replica.get(key.0))?.map(|entry| PyBytes::new(py, entry.value())))
    }

    fn set(&self, key: TextArgument<'_>, value: BorrowedBytesArgument<'_>) -> CoreResult<()> {
        Ok(self.driver.get().handle()?.write_map(key.0, Some(value.0))?)
    }

    fn delete(&self, key: TextArgument<'_>) -> CoreResult<()> {
        Ok(self.driver.get().handle()?.write_map(key.0, None)?)
    }

    fn snapshot<'py>(&self, py: Python<'py>) -> CoreResult<Bound<'py, PyDict>> {
        let snapshot = PyDict::new(py);
        for entry in self.with(|replica| replica.entries())? {
            snapshot.set_item(entry.key(), PyBytes::new(py, entry.value()))?;
        }
        Ok(snapshot)
    }

    fn add_reader(&self) -> CoreResult<u64> {
        self.with(Replica::add_reader)
    }

    fn remove_reader(&self, #[pyo3(from_py_with = integers::reader)] reader: u64) {
        let _ = self.with(|replica| replica.remove_reader(reader)); // a forked child has nothing to release
    }

    fn next_change<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = integers::reader)] reader: u64,
    ) -> CoreResult<Option<Change<'py>>> {
        let Some(change) = self.with(|replica| replica.next_change(reader))? else { return Ok(None) };
        let value = (!change.is_deleted).then(|| PyBytes::new(py, change.entry.value()));
        Ok(Some((PyString::new(py, change.entry.key()), value)))
    }
}
