//! Python base class for the duration histograms of the metrics.

use palaver_signaling as signaling;
use pyo3::prelude::*;

/// Histogram of durations: counts per bucket, and the sum.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct Histogram(signaling::Histogram);

#[pymethods]
impl Histogram {
    #[new]
    #[pyo3(signature = (bounds, /))]
    fn new(bounds: Vec<f64>) -> Self {
        Self(signaling::Histogram::new(bounds))
    }

    #[getter]
    fn bounds(&self) -> &[f64] {
        &self.0.bounds
    }

    #[getter]
    fn counts(&self) -> &[u64] {
        &self.0.counts
    }

    #[getter]
    fn sum(&self) -> f64 {
        self.0.sum
    }

    #[pyo3(signature = (value, /))]
    pub(crate) fn observe(&mut self, value: f64) {
        self.0.observe(value);
    }
}
