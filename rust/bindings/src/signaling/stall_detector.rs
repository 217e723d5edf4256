//! Detection of periods in which the process did not run. Native, because the gateway checks before every read.

use pyo3::prelude::*;
use pyo3::{PyTraverseError, PyVisit};

/// Detector of periods in which this process did not run, as in a live migration of its virtual machine.
#[pyclass(module = "palaver.core")]
pub(crate) struct ProcessStallDetector {
    clock: Py<PyAny>,
    stall_seconds: f64,
    checked_at: f64,
    woke_at: f64,
    /// Whether the callback of `guard` has returned true since the last stall.
    has_recovered: bool,
}

impl ProcessStallDetector {
    fn now(slf: &Bound<'_, Self>) -> PyResult<f64> {
        let clock = slf.borrow().clock.clone_ref(slf.py());
        clock.call0(slf.py())?.extract(slf.py())
    }
}

#[pymethods]
impl ProcessStallDetector {
    #[new]
    fn new(clock: Bound<'_, PyAny>, stall_seconds: f64) -> PyResult<Self> {
        let checked_at = clock.call0()?.extract()?;
        Ok(Self { clock: clock.unbind(), stall_seconds, checked_at, woke_at: f64::NEG_INFINITY, has_recovered: true })
    }

    fn check(slf: &Bound<'_, Self>) -> PyResult<bool> {
        let now = Self::now(slf)?;
        let mut detector = slf.borrow_mut();
        let has_stalled = now - detector.checked_at > detector.stall_seconds;
        if has_stalled {
            (detector.woke_at, detector.has_recovered) = (now, false);
        }
        detector.checked_at = now;
        Ok(has_stalled)
    }

    #[getter]
    fn has_recently_stalled(slf: &Bound<'_, Self>) -> PyResult<bool> {
        let now = Self::now(slf)?;
        let detector = slf.borrow();
        Ok(now - detector.woke_at < detector.stall_seconds)
    }

    #[pyo3(signature = (may_continue, /))]
    fn guard(slf: &Bound<'_, Self>, may_continue: &Bound<'_, PyAny>) -> PyResult<bool> {
        let now = Self::now(slf)?;
        let mut detector = slf.borrow_mut();
        if detector.has_recovered && now - detector.checked_at <= detector.stall_seconds {
            detector.checked_at = now;
            return Ok(true);
        }
        drop(detector); // the callback calls `check`
        let has_recovered = may_continue.call0()?.is_truthy()?;
        slf.borrow_mut().has_recovered = has_recovered;
        Ok(has_recovered)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.clock)
    }
}
