//! Received broadcasts that become Python objects only when the program reads them.
//!
//! Thousands of objects that are created at once leave the CPU's cache before they are read. Created one by one, they reuse the same memory.

use std::vec;

use palaver_driver::DriverEvent;
use palaver_gossip::engine::{Event, Lane, Payload};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyIndexError;
use pyo3::prelude::*;

use crate::gossip::cluster_driver::ClusterDriver;
use crate::gossip::events::{broadcast_received, driver_event};
use crate::lock::GilAwareMutex;
use crate::names::id_text;

/// Consecutive broadcasts of one stream, which keep their room in the driver's queue until they are taken.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct BroadcastRun {
    driver: Py<ClusterDriver>,
    origin: Py<PyAny>,
    epoch: Py<PyAny>,
    urgent: bool,
    /// Payloads with their numbers.
    unread: GilAwareMutex<vec::IntoIter<(Payload, u64)>>,
}

impl BroadcastRun {
    /// Drain a driver and hold its messages. Return its events, with runs in place of the broadcasts.
    pub(crate) fn drain<'py>(driver: &Bound<'py, ClusterDriver>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        let (py, handle) = (driver.py(), driver.get().handle()?);
        let (mut events, mut objects) = (py.detach(|| handle.drain(true)).into_iter(), Vec::new());
        while let Some(event) = events.next() {
            let DriverEvent::Engine(Event::Broadcast { origin, epoch, lane, payload, number }) = event else {
                objects.push(driver_event(py, event)?);
                continue;
            };
            let (stream, mut unread) = ((origin, epoch, lane), vec![(payload, number)]);
            while let [DriverEvent::Engine(Event::Broadcast { origin, epoch, lane, payload, number }), ..] =
                events.as_mut_slice()
                && (*origin, *epoch, *lane) == stream
            {
                unread.push((std::mem::take(payload), *number));
                events.next();
            }
            let run = Self {
                driver: driver.clone().unbind(),
                origin: id_text(py, &origin).into_py_any(py)?,
                epoch: epoch.into_py_any(py)?,
                urgent: lane == Lane::Urgent,
                unread: GilAwareMutex::new(unread.into_iter()),
            };
            objects.push(run.into_bound_py_any(py)?);
        }
        Ok(objects)
    }
}

#[pymethods]
impl BroadcastRun {
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let driver = self.driver.get().handle()?;
        let next = self.unread.lock(py).next();
        let (payload, number) = next.ok_or_else(|| PyIndexError::new_err("all broadcasts have been taken"))?;
        driver.release();
        broadcast_received(self.origin.bind(py), self.epoch.bind(py), self.urgent, payload, number)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.unread.lock(py).len()
    }
}
