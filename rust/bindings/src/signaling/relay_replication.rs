//! Replication of relayed offers, answers and ICE candidates, and of chat messages, from a room's owner to the room's replica.

use std::mem;

use palaver_signaling as signaling;
use palaver_signaling::{ReplicatedConnection, ReplicatedEvent, ReplicatedRelayMessage};
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString, PyTuple};

use crate::error::CoreException;
use crate::signaling::client_link::ClientTrafficLink;
use crate::signaling::log_tail::EventLogTail;

/// Queue of the fast path's events for the room replicas on another node.
#[pyclass(module = "palaver.core")]
pub(crate) struct RelayReplicationQueue {
    link: Py<ClientTrafficLink>,
    /// Relayed events that wait to be sent through Python, because the link has no native `EncryptedLinkPipe`.
    batcher: signaling::RelayBatcher,
    /// Reusable buffer for the header of one replicated event.
    head: Vec<u8>,
    /// Whether events have been queued since the last call of `leave`.
    has_news: bool,
}

impl RelayReplicationQueue {
    pub(crate) fn push(&mut self, py: Python<'_>, relay: &ReplicatedRelayMessage<'_>) {
        self.has_news = true;
        let Some(pipe) = &self.link.get().pipe else { return self.batcher.push(relay) };
        self.head.clear();
        relay.begin_message(&mut self.head);
        pipe.borrow_mut(py).put_lazily(py, &[&self.head, relay.frame]);
    }

    pub(crate) fn push_message(&mut self, py: Python<'_>, message: Vec<u8>) {
        self.has_news = true;
        if !self.put(py, &message) {
            self.batcher.push_message(message);
        }
    }
}

#[pymethods]
impl RelayReplicationQueue {
    #[new]
    #[pyo3(signature = (link, /))]
    fn new(link: Py<ClientTrafficLink>) -> Self {
        Self { link, batcher: signaling::RelayBatcher::default(), head: Vec::new(), has_news: false }
    }

    #[pyo3(signature = (message, /))]
    fn put(&self, py: Python<'_>, message: &[u8]) -> bool {
        let pipe = self.link.get().pipe.as_ref();
        pipe.map(|pipe| pipe.borrow_mut(py).put_lazily(py, &[message])).is_some()
    }

    fn leave(slf: &Bound<'_, Self>) -> PyResult<bool> {
        let py = slf.py();
        let mut queue = slf.borrow_mut();
        let has_news = mem::take(&mut queue.has_news);
        let (messages, link) = (queue.batcher.take(), queue.link.clone_ref(py));
        drop(queue);
        messages.iter().try_for_each(|message| link.get().send.call1(py, (PyBytes::new(py, message),)).map(|_| ()))?;
        Ok(has_news)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.link)
    }
}

/// Append an event from a room's `owner` to the room's replica in `replicas`. Return false unless the event is the replica's next one.
pub(crate) fn apply_event(
    change: &ReplicatedEvent<'_>,
    replicas: &Bound<'_, PyDict>,
    owner: &Bound<'_, PyAny>,
) -> PyResult<bool> {
    let py = replicas.py();
    let Some(replica) = replicas.get_item(change.room)? else { return Ok(false) };
    let log = replica.getattr(intern!(py, "log"))?.cast_into::<EventLogTail>()?;
    if log.borrow().tail.seq().wrapping_add(1) != change.seq || !replica.getattr(intern!(py, "owner"))?.eq(owner)? {
        return Ok(false);
    }
    log.borrow_mut().keep(PyBytes::new(py, change.event).into_any(), change.event.len())?;
    replica.setattr(intern!(py, "old"), change.old)?;
    if let Some(reply) = change.reply {
        replica.call_method1(intern!(py, "add_reply"), reply)?;
    }
    Ok(true)
}

/// Store a peer-to-peer connection from a room's `owner` in the room's replica. Return false if `replicas` has no replica of that owner.
pub(crate) fn apply_connection(
    change: &ReplicatedConnection<'_>,
    replicas: &Bound<'_, PyDict>,
    owner: &Bound<'_, PyAny>,
) -> PyResult<bool> {
    let py = replicas.py();
    let Some(replica) = replicas.get_item(change.room)? else { return Ok(false) };
    if !replica.getattr(intern!(py, "owner"))?.eq(owner)? {
        return Ok(false);
    }
    replica.getattr(intern!(py, "progress"))?.call_method1(intern!(py, "pop"), (change.key.join("\n"), py.None()))?;
    let connections = replica.getattr(intern!(py, "peer_connections"))?;
    connections.set_item(PyTuple::new(py, change.key)?, PyBytes::new(py, change.record)).map(|()| true)
}

/// Decode relayed events from a room's `owner`, and append each to the log of the room's replica in `replicas`.
pub(crate) fn apply_relays(mut relays: &[u8], replicas: &Bound<'_, PyDict>, owner: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = replicas.py();
    let (mut room, mut replica, mut to) = ("", None, PyString::new(py, ""));
    while let Some(relay) = ReplicatedRelayMessage::read(&mut relays).map_err(CoreException::from)? {
        if relay.room != room {
            room = relay.room;
            replica = match replicas.get_item(room)? {
                Some(replica) if replica.getattr(intern!(py, "owner"))?.eq(owner)? => {
                    let log = replica.getattr(intern!(py, "log"))?.cast_into::<EventLogTail>()?;
                    Some((log, replica.getattr(intern!(py, "progress"))?))
                }
                _ => None,
            };
        }
        let Some((log, progress)) = &replica else { continue };
        let mut log = log.borrow_mut();
        if log.tail.seq().wrapping_add(1) != relay.seq {
            log.tail.restart_after(relay.seq.saturating_sub(1));
        }
        if to != relay.to {
            to = PyString::new(py, relay.to);
        }
        log.push_frame(relay.frame, &to, None)?;
        drop(log);
        if !relay.negotiation.is_empty() {
            progress.set_item(relay.negotiation, PyBytes::new(py, &relay.progress))?;
        }
    }
    Ok(())
}
