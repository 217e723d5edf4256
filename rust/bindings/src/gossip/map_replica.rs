//! Python class for a member's copy of the shared map.
//!
//! No Python object is created while the replica is locked, because the garbage collector may call `remove_reader`.

use palaver_gossip::{Lifetime, MapReplica as Replica};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList, PyString};

use crate::arguments::{BorrowedBytesArgument, boolean};
use crate::convert::{NumberArgument, TextArgument, wrong_type};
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
        Ok(self.driver.get().handle()?.read_map(action))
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

    fn finish_loading(&self) -> CoreResult<()> {
        self.with(Replica::finish_loading)
    }

    fn __contains__(&self, key: TextArgument<'_>) -> CoreResult<bool> {
        self.with(|replica| replica.get(key.0).is_some())
    }

    fn __len__(&self) -> CoreResult<usize> {
        self.with(|replica| replica.key_count())
    }

    fn get<'py>(&self, py: Python<'py>, key: TextArgument<'_>) -> CoreResult<Option<Bound<'py, PyBytes>>> {
        Ok(self.with(|replica| replica.get(key.0))?.map(|entry| PyBytes::new(py, entry.value())))
    }

    #[pyo3(signature = (key, value, ttl = None, ephemeral = false))]
    fn set(
        &self,
        key: TextArgument<'_>,
        value: BorrowedBytesArgument<'_>,
        ttl: Option<NumberArgument>,
        #[pyo3(from_py_with = boolean)] ephemeral: bool,
    ) -> CoreResult<()> {
        let lifetime = Lifetime { ttl: ttl.map(|ttl| ttl.0), is_ephemeral: ephemeral };
        Ok(self.driver.get().handle()?.write_map(key.0, Some(value.0), lifetime)?)
    }

    fn delete(&self, key: TextArgument<'_>) -> CoreResult<()> {
        Ok(self.driver.get().handle()?.write_map(key.0, None, Lifetime::default())?)
    }

    fn count(&self, prefix: TextArgument<'_>) -> CoreResult<usize> {
        self.with(|replica| if prefix.0.is_empty() { replica.key_count() } else { replica.keys(prefix.0).count() })
    }

    fn keys<'py>(&self, py: Python<'py>, prefix: TextArgument<'_>) -> CoreResult<Bound<'py, PyList>> {
        let (mut text, mut ranges) = (String::new(), Vec::new());
        self.with(|replica| {
            for key in replica.keys(prefix.0) {
                ranges.push(text.len()..text.len() + key.len());
                text.push_str(key);
            }
        })?;
        Ok(PyList::new(py, ranges.into_iter().map(|range| &text[range]))?)
    }

    fn values<'py>(&self, py: Python<'py>, prefix: TextArgument<'_>) -> CoreResult<Bound<'py, PyList>> {
        let entries = self.with(|replica| replica.entries(prefix.0))?;
        Ok(PyList::new(py, entries.into_iter().map(|entry| PyBytes::new(py, entry.value())))?)
    }

    fn snapshot<'py>(&self, py: Python<'py>, prefix: TextArgument<'_>) -> CoreResult<Bound<'py, PyDict>> {
        let snapshot = PyDict::new(py);
        for entry in self.with(|replica| replica.entries(prefix.0))? {
            snapshot.set_item(entry.key(), PyBytes::new(py, entry.value()))?;
        }
        Ok(snapshot)
    }

    fn add_reader(&self, prefix: TextArgument<'_>) -> CoreResult<u64> {
        self.with(|replica| replica.add_reader(prefix.0))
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
