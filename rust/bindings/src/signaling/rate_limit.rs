//! Python class for leaky-bucket rate limits whose state is stored in Python lists.

use palaver_signaling as signaling;
use palaver_signaling::BucketStates;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyList;

use crate::error::CoreResult;

/// Rate limit that charges each event to several leaky buckets at once, such as those of a client, its address and its identity.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct RateLimit(signaling::RateLimit);

#[pymethods]
impl RateLimit {
    #[new]
    #[pyo3(signature = (*accounts))]
    fn new(accounts: Vec<(f64, f64)>) -> CoreResult<Self> {
        let (most, got) = (signaling::RateLimit::MAX_ACCOUNTS, accounts.len());
        if !(1..=most).contains(&got) {
            return Err(PyValueError::new_err(format!("the number of accounts must be 1 to {most}, not {got}")).into());
        }
        Ok(Self(signaling::RateLimit::new(&accounts)?))
    }

    #[getter]
    fn intervals(&self) -> Vec<f64> {
        self.0.accounts().iter().map(|gcra| gcra.interval()).collect()
    }

    #[getter]
    fn tolerances(&self) -> Vec<f64> {
        self.0.accounts().iter().map(|gcra| gcra.tolerance()).collect()
    }

    #[pyo3(signature = (now, count, place, /, *meters))]
    fn admit(&self, py: Python<'_>, now: f64, count: u32, place: usize, meters: Vec<Py<PyList>>) -> PyResult<bool> {
        let due = self.check(py, now, count, place, &meters)?;
        due.map_or(Ok(false), |due| charge(py, &due, place, &meters).map(|()| true))
    }

    fn __repr__(&self) -> String {
        format!("RateLimit({} accounts)", self.0.accounts().len())
    }
}

impl RateLimit {
    /// Check whether all leaky buckets allow `count` events. Each Python list in `meters` holds one bucket's state at index `place`. Return
    /// the new states for [`charge`], or None if a bucket is exhausted.
    pub(crate) fn check(
        &self,
        py: Python<'_>,
        now: f64,
        count: u32,
        place: usize,
        meters: &[Py<PyList>],
    ) -> PyResult<Option<BucketStates>> {
        let accounts = self.0.accounts().len();
        if meters.len() > accounts {
            let message = format!("there are {accounts} accounts, not {}", meters.len());
            return Err(PyValueError::new_err(message));
        }
        self.0.admit(meters.iter().map(|meter| meter.bind(py).get_item(place)?.extract()), now, count)
    }
}

/// Charge an allowed event: store the new bucket states from [`RateLimit::check`] at index `place` of the Python lists `meters`.
pub(crate) fn charge(py: Python<'_>, due: &BucketStates, place: usize, meters: &[Py<PyList>]) -> PyResult<()> {
    due.iter().zip(meters).try_for_each(|(due, meter)| meter.bind(py).set_item(place, due))
}
