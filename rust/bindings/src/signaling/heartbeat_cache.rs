//! Python classes that answer a client's heartbeats locally when another node owns the client's room.

use std::sync::atomic::{AtomicBool, Ordering};

use palaver_signaling as signaling;
use palaver_signaling::{Encoding, Heartbeat, HeartbeatIntervals, RequestId};
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString};

use crate::signaling::fast_path::unix_millis;
use crate::signaling::request_tracker::RequestTracker;

/// Clocks, intervals and counters that all HeartbeatReplyCache objects of a node share.
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct HeartbeatReplyContext {
    node_urls: Py<PyAny>,
    clock: Py<PyAny>,
    wall: Py<PyAny>,
    calls: Py<PyDict>,
    intervals: HeartbeatIntervals,
    is_behind: AtomicBool,
}

#[pymethods]
impl HeartbeatReplyContext {
    #[new]
    const fn new(
        doors: Py<PyAny>,
        clock: Py<PyAny>,
        wall: Py<PyAny>,
        calls: Py<PyDict>,
        owner_hears: f64,
        at_most: f64,
    ) -> Self {
        let intervals = HeartbeatIntervals { max_interval: owner_hears, min_interval: at_most };
        Self { node_urls: doors, clock, wall, calls, intervals, is_behind: AtomicBool::new(false) }
    }

    fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.node_urls)?;
        visit.call(&self.clock)?;
        visit.call(&self.wall)?;
        visit.call(&self.calls)
    }
}

/// Cache that answers a client's heartbeats on behalf of the node that owns its room, except heartbeats that acknowledge new events.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct HeartbeatReplyCache {
    context: Py<HeartbeatReplyContext>,
    requests: Py<RequestTracker>,
    encoding: Encoding,
    cache: signaling::HeartbeatReplyCache,
    /// Request id of the latest heartbeat forwarded to the room's owner, and the URLs for reconnecting that clients were given at that
    /// time. Later heartbeats are answered locally only after that request has its reply, and while the URLs stay the same.
    forwarded: Option<(Py<PyAny>, Py<PyAny>)>,
}

#[pymethods]
impl HeartbeatReplyCache {
    #[new]
    fn new(caches: Py<HeartbeatReplyContext>, dialogue: Py<RequestTracker>, binary: bool) -> Self {
        let encoding = if binary { Encoding::MessagePack } else { Encoding::Json };
        let cache = signaling::HeartbeatReplyCache::new(caches.get().intervals);
        Self { context: caches, requests: dialogue, encoding, cache, forwarded: None }
    }

    #[pyo3(signature = (message, /))]
    pub(crate) fn answer<'py>(&mut self, py: Python<'py>, message: &[u8]) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let requests = self.requests.borrow(py);
        let (context, Some(last_seq)) = (self.context.get(), requests.last_seq) else { return Ok(None) };
        let Some(heartbeat) = Heartbeat::read(message, self.encoding) else { return Ok(None) };
        let Some(id) = heartbeat.id else { return Ok(None) };
        let now: f64 = context.clock.call0(py)?.extract(py)?;
        let node_urls = context.node_urls.call0(py)?;
        let is_early = self.cache.is_early(now);
        let is_owner_current = self.cache.may_answer(now, heartbeat.seq_seen, last_seq)
            && match &self.forwarded {
                Some((forwarded, urls_before)) => {
                    urls_before.bind(py).eq(&node_urls)? && !requests.unanswered.bind(py).contains(forwarded)?
                }
                None => false,
            };
        if is_owner_current || (!is_early && context.is_behind.load(Ordering::Relaxed)) {
            let calls = context.calls.bind(py);
            calls.set_item("heartbeat", calls.as_any().get_item("heartbeat")?.add(1)?)?;
            let reply = heartbeat.reply(unix_millis(py, &context.wall)?, last_seq);
            return Ok(reply.map(|reply| PyBytes::new(py, &reply)));
        }
        let id = match id {
            RequestId::Number(number) => number.into_pyobject(py)?.into_any().unbind(),
            RequestId::Text(text) => PyString::new(py, text).into_any().unbind(),
        };
        self.cache.record_forwarded(now, heartbeat.seq_seen, last_seq);
        self.forwarded = Some((id, node_urls));
        Ok(None)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.context)?;
        visit.call(self.forwarded.as_ref().map(|(_, node_urls)| node_urls))?;
        visit.call(&self.requests)
    }
}
