//! Fast path for a client's messages to its whole room: rate limits, the reply, the log entry and the fan-out.

use std::sync::atomic::{AtomicU64, Ordering};

use palaver_signaling::{Encoding, EventPosition, MessageStamp, RoomMessage};
use pyo3::exceptions::PyValueError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyString};
use pyo3::{PyTraverseError, intern};

use crate::signaling::fast_path::IndexedLimit;
use crate::signaling::histogram::Histogram;
use crate::signaling::log_tail::EventLogTail;
use crate::signaling::room_event_listener::{RoomEventListener, broadcast};

/// Time of the messages that are charged to the turn budget together, in seconds. A charge for each message would add a tenth to its
/// cost. The room of the last message pays for all, so rooms pay in proportion to their use.
const CHARGE_SECONDS: f64 = 0.001;

/// Limits and Python functions for the room messages of all clients of a node.
pub(crate) struct RoomMessageContext {
    pub(crate) rate: IndexedLimit,
    pub(crate) bytes: ByteLimit,
    pub(crate) seconds: Py<Histogram>,
    pub(crate) accept: Py<PyAny>,
    pub(crate) turns: Py<PyAny>,
    /// Time that has not been charged to the turn budget yet, in seconds, as the bits of an `f64`.
    pub(crate) uncharged: AtomicU64,
}

/// Rate limit for the bytes that an identity broadcasts: seconds per byte, seconds of burst, and the index of its bucket state.
#[derive(Clone, Copy, FromPyObject)]
pub(crate) struct ByteLimit(f64, f64, usize);

impl ByteLimit {
    /// Return the bucket state after `size` more bytes, or None above the limit (see `AdmissionController._charge_bytes`).
    pub(crate) fn check(self, identity: &Bound<'_, PyList>, size: usize, now: f64) -> PyResult<Option<f64>> {
        let Self(byte_seconds, burst_seconds, index) = self;
        let due: f64 = identity.get_item(index)?.extract()?;
        let ahead = due.max(now) - now + size as f64 * byte_seconds;
        Ok((ahead <= burst_seconds).then_some(now + ahead))
    }

    pub(crate) fn charge(self, identity: &Bound<'_, PyList>, due: f64) -> PyResult<()> {
        identity.set_item(self.2, due)
    }
}

/// Message that its room has accepted: the sender's peer id and identity, the message's id and time, and the room's sessions.
#[derive(FromPyObject)]
pub(crate) struct AcceptedMessage<'py>(
    Bound<'py, PyString>,
    Bound<'py, PyString>,
    Bound<'py, PyString>,
    u64,
    Vec<Bound<'py, RoomEventListener>>,
);

impl<'py> AcceptedMessage<'py> {
    pub(crate) fn stamp(&self) -> PyResult<MessageStamp<'_>> {
        let Self(from, identity, id, at, _) = self;
        Ok(MessageStamp { from: from.to_str()?, identity: identity.to_str()?, id: id.to_str()?, at: *at })
    }

    /// Append the event to the room's log, and queue it for all sessions except `sender`.
    pub(crate) fn publish(
        &self,
        message: &RoomMessage<'_>,
        log: &Bound<'py, EventLogTail>,
        sender: &Bound<'py, RoomEventListener>,
    ) -> PyResult<()> {
        let (py, Self(from, .., sessions), stamp) = (log.py(), self, self.stamp()?);
        let (json, mut msgpack) = (message.body(Encoding::Json, &stamp), None);
        EventLogTail::push_chat(log, from, &stamp, message.id.is_some(), json.as_bytes())?;
        let (epoch, seq) = (log.borrow().tail.epoch(), log.borrow().tail.seq());
        broadcast(sessions, Some(sender), seq, false, true, |binary, prev| {
            let body = if binary {
                &*msgpack.get_or_insert_with(|| message.body(Encoding::MessagePack, &stamp))
            } else {
                &json
            };
            let frame = body.frame(EventPosition { epoch, seq, prev });
            Ok(PyBytes::new(py, &frame.ok_or_else(|| PyValueError::new_err("the sender's names are too long"))?))
        })
        .map(drop)
    }
}

impl RoomMessageContext {
    /// Read the clock that measures the work of a turn of the event loop, in seconds.
    pub(crate) fn work_clock(&self, py: Python<'_>) -> PyResult<f64> {
        self.turns.call_method0(py, intern!(py, "clock"))?.extract(py)
    }

    /// Count the time since the reading `began` of `work_clock` against the turn budget, for the room of `sender`.
    pub(crate) fn charge_turn(&self, sender: &Bound<'_, RoomEventListener>, began: f64) -> PyResult<()> {
        let py = sender.py();
        let now = self.work_clock(py)?;
        let seconds = f64::from_bits(self.uncharged.swap(0, Ordering::Relaxed)) + (now - began);
        if seconds < CHARGE_SECONDS {
            self.uncharged.store(seconds.to_bits(), Ordering::Relaxed);
            return Ok(());
        }
        let room = sender.getattr(intern!(py, "room_id"))?;
        self.turns.call_method1(py, intern!(py, "charge"), (room, now - seconds)).map(drop)
    }

    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.seconds)?;
        visit.call(&self.accept)?;
        visit.call(&self.turns)
    }
}
