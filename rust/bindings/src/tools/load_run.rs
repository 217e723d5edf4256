//! Python class that runs the load generator of `palaver bench` on a native thread.

use palaver_load as load;
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::load_plan;
use crate::convert::set_fields;
use crate::error::ArgumentError;
use crate::lock::{GilAwareMutex, wait_until};

/// Load generator that executes a plan on a native thread, so that the benchmark does not measure Python.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct LoadRun(GilAwareMutex<load::Run>);

#[pymethods]
impl LoadRun {
    #[new]
    fn new(py: Python<'_>, #[pyo3(from_py_with = load_plan::plan)] plan: load::Plan) -> PyResult<Self> {
        let started = py.detach(|| load::Run::start(plan));
        Ok(Self(GilAwareMutex::new(started.map_err(|error| ArgumentError::new_err(error.to_string()))?)))
    }

    fn progress<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let progress = self.0.lock(py).progress();
        let dict = PyDict::new(py);
        dict.set_item("phase", progress.phase.name())?;
        set_fields! { dict, progress:
            ready, failed, sent, arrived, replies, cycles, others, errors, closed, bytes_in, bytes_out, cpu
        }
        Ok(dict)
    }

    fn go(&self, py: Python<'_>) {
        self.0.lock(py).go();
    }

    fn take_round<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        let found = self.0.lock(py).take_round();
        found.map(|found| report(py, found)).transpose()
    }

    fn stop(&self, py: Python<'_>) {
        self.0.lock(py).stop();
    }

    fn is_finished(&self, py: Python<'_>) -> bool {
        self.0.lock(py).is_finished()
    }

    fn finish<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        wait_until(py, || self.0.lock_detached().is_finished())?;
        let Some(done) = py.detach(|| self.0.lock_detached().finish()) else {
            return Err(ArgumentError::new_err("the load run has already finished"));
        };
        report(py, done.map_err(|error| PyOSError::new_err(error.to_string()))?)
    }
}

fn report(py: Python<'_>, report: load::Report) -> PyResult<Bound<'_, PyDict>> {
    let dict = PyDict::new(py);
    let stages = report.stages.into_iter().map(|figures| {
        let dict = PyDict::new(py);
        set_fields! { dict, figures:
            name, sent, arrived, in_time, replies, refused, lost, cut, undrained, limited, overdue, left_out, latency,
            reply_latency, lateness
        }
        Ok(dict)
    });
    dict.set_item("stages", stages.collect::<PyResult<Vec<_>>>()?)?;
    set_fields! { dict, report:
        ready, failed, ready_after, ready_since_start, settled, errors, closes, pauses, anew, moves, others, measured, cpu,
        waited, entry, entry_cpu, entry_waited, stopped
    }
    Ok(dict)
}
