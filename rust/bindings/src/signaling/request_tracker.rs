//! Python class `RequestTracker`, which tracks the pending requests and the last event of a client whose room another node owns.

use palaver_signaling::{ClientMessageKind, ServerMessageKind, next_frame};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};
use pyo3::{PyTraverseError, PyVisit};

/// Base class that tracks the unanswered requests and the last event of a client whose room is on another node.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct RequestTracker {
    #[pyo3(get, set)]
    pub(crate) last_seq: Option<u64>,
    #[pyo3(get)]
    pub(crate) unanswered: Py<PyDict>,
}

impl RequestTracker {
    /// Record a message sent to the client: an event advances `last_seq`, and a reply removes its request from `unanswered`.
    pub(crate) fn record(&mut self, py: Python<'_>, kind: ServerMessageKind) -> PyResult<()> {
        match kind {
            ServerMessageKind::Event(seq) => self.last_seq = Some(seq),
            ServerMessageKind::Reply(id) => {
                let unanswered = self.unanswered.bind(py);
                if unanswered.contains(id)? {
                    unanswered.del_item(id)?;
                }
            }
        }
        Ok(())
    }
}

#[pymethods]
impl RequestTracker {
    /// Maximum number of unanswered requests stored for one client. Only a malicious client exceeds it.
    #[classattr]
    const MAX_UNANSWERED: usize = 256;

    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(py: Python<'_>, _arguments: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> Self {
        Self { last_seq: None, unanswered: PyDict::new(py).unbind() }
    }

    #[pyo3(signature = (id, message, /))]
    fn keep(&self, id: &Bound<'_, PyAny>, message: &Bound<'_, PyBytes>) -> PyResult<()> {
        let unanswered = self.unanswered.bind(id.py());
        if unanswered.len() >= Self::MAX_UNANSWERED
            && let Some(oldest) = unanswered.keys().iter().next()
        {
            unanswered.del_item(oldest)?;
        }
        unanswered.set_item(id, message)
    }

    #[pyo3(signature = (message, /))]
    pub(crate) fn keep_plain(&self, message: &Bound<'_, PyBytes>) -> PyResult<bool> {
        match ClientMessageKind::read(message.as_bytes()) {
            Some(ClientMessageKind::Request(id)) => self.keep(id.into_pyobject(message.py())?.as_any(), message)?,
            Some(ClientMessageKind::Notification) => (),
            None => return Ok(false),
        }
        Ok(true)
    }

    #[pyo3(signature = (frame, /))]
    fn hear_plain(&mut self, frame: &Bound<'_, PyBytes>) -> PyResult<bool> {
        let kind = next_frame(&mut frame.as_bytes()).and_then(|(frame, head)| ServerMessageKind::read(&frame[head..]));
        kind.map_or(Ok(false), |kind| self.record(frame.py(), kind).map(|()| true))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.unanswered)
    }
}
