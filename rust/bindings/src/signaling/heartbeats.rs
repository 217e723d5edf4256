//! Answers to heartbeats on the fast path, if they do not change the room's state.

use palaver_signaling::{AcknowledgedPosition, FastPathOutcome, Heartbeat};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::signaling::fast_path::{FastPath, FastPathContext, IndexedLimit, SLOW_PATH};
use crate::signaling::histogram::Histogram;
use crate::signaling::outbox::FrameSink;
use crate::signaling::rate_limit::charge;

/// Fast-path handler for the heartbeats of a node's clients, with its rate limit, wall clock and duration histogram.
pub(crate) struct HeartbeatResponder {
    pub(crate) rate: IndexedLimit,
    pub(crate) wall: Py<PyAny>,
    pub(crate) seconds: Py<Histogram>,
    /// Callable that returns whether a client needs a new list of nodes to reconnect to.
    pub(crate) has_news: Py<PyAny>,
}

impl HeartbeatResponder {
    /// Answer a heartbeat, unless it acknowledges new events or otherwise needs the slow path. The checks run in the slow path's order.
    pub(crate) fn answer(
        &self,
        py: Python<'_>,
        shared: &FastPathContext,
        path: &FastPath,
        heartbeat: &Heartbeat<'_>,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let sender = path.sender.borrow(py);
        let (last_seq, corked) = (sender.last_seq, sender.corked);
        drop(sender);
        if corked
            || !is_known(path, py, heartbeat.seq_seen, last_seq)?
            || self.has_news.call1(py, (&path.sink,))?.is_truthy(py)?
        {
            return SLOW_PATH;
        }
        let (limit, index) = &self.rate;
        let Some(due) = limit.get().check(py, *now, 1, *index, &path.meters)? else { return SLOW_PATH };
        charge(py, &due, *index, &path.meters)?;
        let reply = reply(py, heartbeat, &self.wall, last_seq)?;
        let mut outcome = FastPathOutcome::Handled;
        if let Some(reply) = reply
            && !FrameSink::of(path.sink.bind(py)).send_frame(&reply, false)?
        {
            outcome = FastPathOutcome::Close;
        }
        shared.count(py, intern!(py, "heartbeat"), &self.seconds, now)?;
        Ok(outcome)
    }
}

/// Encode the reply to a heartbeat as a WebSocket frame, or return None for a notification. `wall` returns Unix time in seconds.
pub(crate) fn reply<'py>(
    py: Python<'py>,
    heartbeat: &Heartbeat<'_>,
    wall: &Py<PyAny>,
    last_seq: u64,
) -> PyResult<Option<Bound<'py, PyBytes>>> {
    let seconds: f64 = wall.call0(py)?.extract(py)?;
    let reply = heartbeat.reply((seconds * 1000.0) as u64, last_seq);
    Ok(reply.map(|reply| PyBytes::new(py, &reply)))
}

/// Return whether the room already knows that the client has received the events up to `seen` (see `SessionManager.acknowledge`).
fn is_known(path: &FastPath, py: Python<'_>, seen: Option<u64>, last_seq: u64) -> PyResult<bool> {
    let Some(seen) = seen else { return Ok(true) };
    let sender = path.sender.bind(py);
    let known = AcknowledgedPosition {
        seen: sender.getattr(intern!(py, "seq_seen"))?.extract()?,
        done: sender.getattr(intern!(py, "seq_done"))?.extract()?,
    };
    Ok(known.covers(seen, last_seq, path.log.borrow(py).tail.seq()))
}
