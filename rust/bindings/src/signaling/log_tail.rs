//! Python base class for the bounded buffer of a room's newest events.

use palaver_signaling as signaling;
use palaver_signaling::{
    LogEntryView, MessageStamp, OfferAnswer, ReplicatedConnection, ReplicatedEvent, ReplicatedRelayMessage,
};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyString};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::signaling::client_frames::join;
use crate::signaling::relay_replication::RelayReplicationQueue;

/// Base class for a room's event log, which keeps its newest entries, limited by number and size.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct EventLogTail {
    pub(crate) tail: signaling::EventLogTail<Py<PyString>, Py<PyAny>>,
    dirty: Option<DirtyFlag>,
    /// Name of the room, and the queue that takes relayed events to the room's replica.
    replica: Option<(String, Py<RelayReplicationQueue>)>,
    /// Whether the queue also takes chat messages.
    replicates_chat: bool,
}

/// Offer/answer state of two peers for the room's replica: the key that identifies the pair, and the encoded state.
pub(crate) type NegotiationUpdate<'a> = (&'a str, [u8; OfferAnswer::BYTES]);

/// Marker for a room whose log has changes that are not replicated yet. The first change appends the room's `name` to `names`, the shared
/// list of rooms to replicate. `EventLogTail::settle` clears the marker.
struct DirtyFlag {
    names: Py<PyList>,
    name: Py<PyString>,
    is_reported: bool,
}

impl EventLogTail {
    /// Append an event frame for the peer `to`. If the room's replica is up to date, queue the event and the new offer/answer state
    /// `changed` for the replica, and return true. Otherwise mark the room for later replication, and return false.
    pub(crate) fn push_frame(
        &mut self,
        frame: &[u8],
        to: &Bound<'_, PyString>,
        changed: Option<NegotiationUpdate<'_>>,
    ) -> PyResult<bool> {
        let is_replicated = self.tail.push_frame(frame, to.clone().unbind());
        let Some((room, queue)) = self.replica.as_ref().filter(|_| is_replicated) else {
            return self.stir(to.py()).map(|()| false);
        };
        let (negotiation, progress) = changed.unwrap_or_default();
        let relay =
            ReplicatedRelayMessage { room, seq: self.tail.seq(), to: to.to_str()?, frame, negotiation, progress };
        queue.borrow_mut(to.py()).push(to.py(), &relay);
        Ok(true)
    }

    /// Queue a new peer-to-peer connection for the room's replica. Return false if the replica is not up to date.
    pub(crate) fn replicate_connection(&self, py: Python<'_>, key: [&str; 3], opener: &str) -> bool {
        let Some((room, queue)) = self.replica.as_ref().filter(|_| self.is_replicated()) else { return false };
        let record = &ReplicatedConnection::first_record(key, opener);
        queue.borrow_mut(py).push_message(py, ReplicatedConnection { room, key, record }.encode());
        true
    }

    /// Return whether the room has a replica, and no change that waits for its replication.
    fn is_replicated(&self) -> bool {
        let is_clean = self.dirty.as_ref().is_some_and(|dirty| !dirty.is_reported);
        is_clean && self.replica.is_some() && self.tail.replicated_seq() == Some(self.tail.seq())
    }

    /// Append a chat message for all peers except its sender. `body` has the event's fields as JSON. If `takes_chat` is true, queue the
    /// message for the replica, together with the reply if the client has chosen the id. Otherwise mark the room for later replication.
    pub(crate) fn push_chat(
        log: &Bound<'_, Self>,
        sender: &Bound<'_, PyString>,
        stamp: &MessageStamp<'_>,
        has_own_id: bool,
        body: &[u8],
    ) -> PyResult<()> {
        let py = log.py();
        let entry = log.call_method1(intern!(py, "message_entry"), (sender, PyBytes::new(py, body)))?;
        if !log.borrow().takes_chat() {
            return log.borrow_mut().keep(entry, body.len());
        }
        let old = log.getattr(intern!(py, "old"))?.extract()?;
        let Self { tail, replica: Some((room, queue)), .. } = &mut *log.borrow_mut() else { return Ok(()) };
        if !tail.push(entry.unbind(), body.len()) {
            return Err(PyValueError::new_err("the size is too large"));
        }
        tail.set_replicated(true);
        let event = &ReplicatedEvent::chat_record(stamp.from, body);
        let reply = has_own_id.then_some((stamp.from, stamp.id, stamp.at));
        queue.borrow_mut(py).push_message(py, ReplicatedEvent { room, seq: tail.seq(), old, event, reply }.encode());
        Ok(())
    }
}

#[pymethods]
impl EventLogTail {
    #[new]
    #[pyo3(signature = (epoch, max_entries, max_bytes, seq = 0))]
    fn new(epoch: u64, max_entries: usize, max_bytes: usize, seq: u64) -> Self {
        let tail = signaling::EventLogTail::new(epoch, seq, max_entries, max_bytes);
        Self { tail, dirty: None, replica: None, replicates_chat: false }
    }

    #[getter]
    fn epoch(&self) -> u64 {
        self.tail.epoch()
    }

    #[getter]
    fn seq(&self) -> u64 {
        self.tail.seq()
    }

    #[pyo3(signature = (entry, size, /))]
    pub(crate) fn keep(&mut self, entry: Bound<'_, PyAny>, size: usize) -> PyResult<()> {
        let py = entry.py();
        if !self.tail.push(entry.unbind(), size) {
            return Err(PyValueError::new_err("the size is too large"));
        }
        self.stir(py)
    }

    #[pyo3(signature = (frame, to, /))]
    fn keep_frame(&mut self, frame: &[u8], to: &Bound<'_, PyString>) -> PyResult<()> {
        self.push_frame(frame, to, None).map(|_| ())
    }

    #[pyo3(signature = (seq, /))]
    fn leap(&mut self, seq: u64) {
        self.tail.restart_after(seq);
    }

    #[pyo3(signature = (copies, name, /, with_chat = false))]
    fn follow(&mut self, copies: Option<Py<RelayReplicationQueue>>, name: String, with_chat: bool) {
        self.replicates_chat = with_chat;
        self.tail.set_replicated(copies.is_some());
        self.replica = copies.map(|queue| (name, queue));
    }

    #[getter]
    fn takes_chat(&self) -> bool {
        self.replicates_chat && self.is_replicated()
    }

    #[getter]
    fn copied(&self) -> Option<u64> {
        self.tail.replicated_seq()
    }

    #[pyo3(signature = (names, name, /))]
    fn report(&mut self, names: Option<Py<PyList>>, name: Py<PyString>) {
        self.dirty = names.map(|names| DirtyFlag { names, name, is_reported: false });
    }

    pub(crate) fn stir(&mut self, py: Python<'_>) -> PyResult<()> {
        match &mut self.dirty {
            Some(dirty) if !dirty.is_reported => {
                dirty.is_reported = true;
                dirty.names.bind(py).append(&dirty.name)
            }
            _ => Ok(()),
        }
    }

    fn settle(&mut self) {
        if let Some(dirty) = &mut self.dirty {
            dirty.is_reported = false;
        }
    }

    #[pyo3(signature = (entries, /))]
    fn shorten(&mut self, entries: usize) {
        self.tail.shorten(entries);
    }

    #[pyo3(signature = (count, /))]
    fn newest<'py>(&self, py: Python<'py>, count: usize) -> PyResult<Bound<'py, PyList>> {
        let newest = PyList::empty(py);
        for entry in self.tail.newest(count) {
            newest.append(match entry {
                LogEntryView::Object(entry) => entry.bind(py).clone(),
                LogEntryView::Frame(to, (front, rest)) => {
                    (to.bind(py), join(py, &[front, rest])?).into_bound_py_any(py)?
                }
            })?;
        }
        Ok(newest)
    }

    fn __len__(&self) -> usize {
        self.tail.count()
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(self.dirty.as_ref().map(|dirty| &dirty.names))?;
        visit.call(self.replica.as_ref().map(|(_, queue)| queue))?;
        self.tail.objects().try_for_each(|entry| visit.call(entry))
    }

    fn __clear__(&mut self) {
        (self.dirty, self.replica) = (None, None);
        self.tail.shorten(0);
    }
}
