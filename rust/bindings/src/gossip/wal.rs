//! Python class for the write-ahead log that restores changes after a crash.

use std::time::Duration;

use palaver_durable::{Log, LogDamage, SharedLog, SyncPolicy};
use palaver_gossip::replay;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::arguments::PathArgument;
use crate::convert::{NumberArgument, TextArgument, random, seconds};
use crate::error::{ArgumentError, CoreResult};
use crate::integers;
use crate::listed::ListArgument;
use crate::payload::{self, PayloadArgument};

/// Write-ahead log: `append` before acknowledging a change, `replay` after a crash.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct WriteAheadLog {
    log: SharedLog,
    /// Path as given by the caller.
    #[pyo3(get)]
    path: String,
    #[pyo3(get)]
    torn_bytes: usize,
    #[pyo3(get)]
    quarantined: Option<String>,
}

#[pymethods]
impl WriteAheadLog {
    #[new]
    #[pyo3(signature = (path, *, policy = TextArgument("interval"), interval = NumberArgument(0.2), first_seq = 1), text_signature = "(path, *, policy='interval', interval=0.2, first_seq=1)")]
    fn new(
        py: Python<'_>,
        path: PathArgument,
        policy: TextArgument<'_>,
        interval: NumberArgument,
        #[pyo3(from_py_with = integers::first_seq)] first_seq: u64,
    ) -> CoreResult<Self> {
        let policy = match policy.0 {
            "always" => SyncPolicy::Always,
            "interval" => SyncPolicy::Interval,
            "never" => SyncPolicy::Never,
            _ => {
                let message = "a policy must be one of always, interval, never; nothing was changed";
                return Err(ArgumentError::new_err(message).into());
            }
        };
        let interval = Duration::try_from_secs_f64(seconds(interval)?.seconds()).unwrap_or(Duration::MAX);
        let salt = u64::from_le_bytes(random()?);
        let (log, LogDamage { torn_bytes, quarantined }) =
            py.detach(|| Log::open(&path.0, policy, interval, salt, first_seq))?;
        let quarantined = quarantined.map(|path| path.display().to_string());
        Ok(Self { log: SharedLog::new(log), path: path.0.display().to_string(), torn_bytes, quarantined })
    }

    #[getter]
    fn next_seq(&self, py: Python<'_>) -> CoreResult<u64> {
        Ok(py.detach(|| self.log.with(|log| Ok(log.next_seq())))?)
    }

    #[getter]
    fn is_synced(&self, py: Python<'_>) -> CoreResult<bool> {
        Ok(py.detach(|| self.log.with(|log| Ok(log.is_synced())))?)
    }

    #[pyo3(signature = (change, *, kind = 0))]
    fn append(
        &self,
        py: Python<'_>,
        change: PayloadArgument,
        #[pyo3(from_py_with = integers::kind)] kind: u8,
    ) -> CoreResult<u64> {
        Ok(py.detach(|| self.log.with(|log| log.append(&[&*change], kind)))?)
    }

    #[pyo3(signature = (changes, *, kind = 0))]
    fn append_many(
        &self,
        py: Python<'_>,
        changes: ListArgument<PayloadArgument>,
        #[pyo3(from_py_with = integers::kind)] kind: u8,
    ) -> CoreResult<()> {
        py.detach(|| self.log.with(|log| log.append(&changes.0, kind)))?;
        Ok(())
    }

    fn replay<'py>(&self, py: Python<'py>) -> CoreResult<Vec<(u64, u8, Bound<'py, PyAny>)>> {
        let bytes = py.detach(|| self.log.with(|log| log.read()))?;
        let read = replay(&bytes)?;
        read.frames
            .iter()
            .map(|frame| Ok((frame.seq, frame.kind, payload::decode(PyBytes::new(py, frame.change))?)))
            .collect()
    }

    fn sync(&self, py: Python<'_>) -> CoreResult<()> {
        Ok(py.detach(|| self.log.sync())?)
    }

    fn reset(&self, py: Python<'_>) -> CoreResult<()> {
        let salt = u64::from_le_bytes(random()?);
        Ok(py.detach(|| self.log.with(|log| log.reset(salt)))?)
    }

    fn close(&self, py: Python<'_>) -> CoreResult<()> {
        Ok(py.detach(|| self.log.close())?)
    }

    fn __enter__<'py>(slf: Bound<'py, Self>) -> Bound<'py, Self> {
        slf
    }

    fn __exit__(&self, py: Python<'_>, _kind: Py<PyAny>, _error: Py<PyAny>, _traceback: Py<PyAny>) -> CoreResult<()> {
        self.close(py)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let next_seq = self.next_seq(py).map(|seq| format!(", next_seq={seq}")).unwrap_or_default();
        format!("WriteAheadLog({:?}{next_seq})", self.path)
    }
}
