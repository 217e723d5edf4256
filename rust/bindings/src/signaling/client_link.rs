//! Fast path for client traffic between the node that holds the client's socket and the room's owner.

use palaver_signaling::{FastPathOutcome, NodeMessage, ReplicatedConnection, ReplicatedEvent, TEXT, classify_frames};
use pyo3::PyTraverseError;
use pyo3::buffer::PyBuffer;
use pyo3::gc::PyVisit;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

use crate::gossip::link_pipe::EncryptedLinkPipe;
use crate::signaling::client_frames::{join, process_messages};
use crate::signaling::fast_path::{Entry, FastPath};
use crate::signaling::heartbeat_cache::HeartbeatReplyCache;
use crate::signaling::outbox::{FrameSink, Outbox};
use crate::signaling::relay_replication::{apply_connection, apply_event, apply_relays};
use crate::signaling::request_tracker::RequestTracker;

/// Fast path of a link to another node, which forwards client messages in both directions and applies relayed events to room replicas.
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct ClientTrafficLink {
    member: Py<PyAny>,
    pub(crate) send: Py<PyAny>,
    pub(crate) pipe: Option<Py<EncryptedLinkPipe>>,
    replicas: Py<PyDict>,
    /// Clients connected to the other node whose rooms this node owns, by the client number that the other node assigned.
    #[pyo3(get)]
    remote_clients: Py<PyDict>,
    /// Clients connected to this node whose rooms the other node owns, by client number.
    #[pyo3(get)]
    proxies: Py<PyDict>,
}

#[pymethods]
impl ClientTrafficLink {
    #[new]
    fn new(
        py: Python<'_>,
        member: Py<PyAny>,
        send: Py<PyAny>,
        pipe: Option<Py<EncryptedLinkPipe>>,
        copies: Py<PyDict>,
    ) -> Self {
        let [remote_clients, proxies] = [(); 2].map(|()| PyDict::new(py).unbind());
        Self { member, send, pipe, replicas: copies, remote_clients, proxies }
    }

    #[pyo3(signature = (message, /))]
    fn take(&self, message: &Bound<'_, PyBytes>) -> PyResult<bool> {
        self.take_bytes(message.py(), message.as_bytes())
    }

    fn flush(&self, py: Python<'_>) -> PyResult<bool> {
        self.pipe.as_ref().map_or(Ok(false), |pipe| pipe.borrow_mut(py).write(py))
    }

    #[pyo3(signature = (client, outbox, /))]
    fn tell(&self, client: u64, outbox: &Bound<'_, Outbox>) -> PyResult<()> {
        let py = outbox.py();
        loop {
            let frames = outbox.borrow_mut().take_oldest(py);
            if frames.is_empty() {
                return self.schedule_write(py);
            }
            let frames: Vec<_> = frames.iter().map(|frame| frame.as_bytes(py)).collect();
            let size = frames.iter().map(|frame| frame.len()).sum();
            self.forward(py, &NodeMessage::client_frames_header(client, size), &frames)?;
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.member)?;
        visit.call(&self.send)?;
        visit.call(&self.pipe)?;
        [&self.replicas, &self.remote_clients, &self.proxies].into_iter().try_for_each(|dict| visit.call(dict))
    }
}

impl ClientTrafficLink {
    /// Process a message of the other node. Return false if it needs the slow path.
    pub(crate) fn take_bytes(&self, py: Python<'_>, message: &[u8]) -> PyResult<bool> {
        match NodeMessage::read(message) {
            Some(NodeMessage::Relays(relays)) => {
                apply_relays(relays, self.replicas.bind(py), self.member.bind(py)).map(|()| true)
            }
            Some(NodeMessage::MessageFromClient(client, message)) => self.handle_message(py, client, message),
            Some(NodeMessage::FramesToClient(client, frames)) => self.deliver_frames(py, client, frames),
            None => self.apply_change(py, message),
        }
    }

    /// Apply a single event or peer-to-peer connection to its replica. Return false if the message needs the slow path.
    fn apply_change(&self, py: Python<'_>, message: &[u8]) -> PyResult<bool> {
        let (replicas, owner) = (self.replicas.bind(py), self.member.bind(py));
        if let Some(change) = ReplicatedEvent::read(message) {
            return apply_event(&change, replicas, owner);
        }
        ReplicatedConnection::read(message).map_or(Ok(false), |change| apply_connection(&change, replicas, owner))
    }

    /// Process a message that the other node forwarded from its client to a room owned here. Return false if it needs the slow path.
    fn handle_message(&self, py: Python<'_>, client: u64, message: &[u8]) -> PyResult<bool> {
        let Some(remote) = self.remote_clients.bind(py).get_item(client)? else { return Ok(false) };
        let Ok(path) = remote.getattr(intern!(py, "fast_path"))?.cast_into::<FastPath>() else {
            return Ok(false);
        };
        let result = path.borrow_mut().process(py, message, Entry::Direct);
        match result {
            Ok(result) => Ok(result != FastPathOutcome::SlowPath),
            Err(error) => remote.call_method1(intern!(py, "fail"), (error,)).map(|_| true),
        }
    }

    fn deliver_frames(&self, py: Python<'_>, client: u64, frames: &[u8]) -> PyResult<bool> {
        let Some(proxy) = self.proxies.bind(py).get_item(client)? else { return Ok(false) };
        let proxy = proxy.cast_into::<ClientProxy>()?;
        let ClientProxy { sink, requests, .. } = proxy.get();
        let sink = FrameSink::of(sink.bind(py));
        if sink.is_slow()? {
            return Ok(false);
        }
        let Some(frames) = classify_frames(frames) else { return Ok(false) };
        for (frame, kind) in frames {
            requests.borrow_mut(py).record(py, kind)?;
            sink.send_frame(&PyBytes::new(py, frame), false)?;
        }
        Ok(true)
    }

    /// Send `head` followed by `parts` to the other node as one message. The caller must call `schedule_write` afterwards.
    fn forward(&self, py: Python<'_>, head: &[u8], parts: &[&[u8]]) -> PyResult<()> {
        let parts: Vec<_> = [head].into_iter().chain(parts.iter().copied()).collect();
        match &self.pipe {
            Some(pipe) => pipe.borrow_mut(py).put_parts(py, &parts),
            None => drop(self.send.call1(py, (join(py, &parts)?,))?),
        }
        Ok(())
    }

    fn schedule_write(&self, py: Python<'_>) -> PyResult<()> {
        self.pipe.as_ref().map_or(Ok(()), |pipe| EncryptedLinkPipe::schedule_write(pipe.bind(py)))
    }
}

/// Fast path that forwards the messages of a client connected here to the node that owns the client's room.
#[pyclass(frozen, subclass, module = "palaver.core")]
pub(crate) struct ClientProxy {
    link: Py<ClientTrafficLink>,
    client: u64,
    sink: Py<PyAny>,
    requests: Py<RequestTracker>,
    heartbeats: Py<HeartbeatReplyCache>,
}

#[pymethods]
impl ClientProxy {
    #[new]
    const fn new(
        link: Py<ClientTrafficLink>,
        client: u64,
        sink: Py<PyAny>,
        dialogue: Py<RequestTracker>,
        heartbeats: Py<HeartbeatReplyCache>,
    ) -> Self {
        Self { link, client, sink, requests: dialogue, heartbeats }
    }

    #[pyo3(signature = (message, /))]
    fn pass_on(&self, message: &Bound<'_, PyBytes>) -> PyResult<bool> {
        let is_handled = self.forward(message)?;
        self.link.get().schedule_write(message.py())?;
        Ok(is_handled)
    }

    #[pyo3(signature = (buffer, size, max_payload, /))]
    fn take(
        &self,
        py: Python<'_>,
        buffer: PyBuffer<u8>,
        size: usize,
        max_payload: usize,
    ) -> PyResult<(usize, usize, usize)> {
        let processed = process_messages(py, &buffer, size, TEXT, max_payload, |message| {
            Ok(if self.forward(&message)? { FastPathOutcome::Handled } else { FastPathOutcome::SlowPath })
        })?;
        self.link.get().schedule_write(py)?;
        Ok((processed.bytes, processed.messages, processed.payload))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.link)?;
        visit.call(&self.sink)?;
        visit.call(&self.requests)?;
        visit.call(&self.heartbeats)
    }
}

impl ClientProxy {
    fn forward(&self, message: &Bound<'_, PyBytes>) -> PyResult<bool> {
        let (py, bytes) = (message.py(), message.as_bytes());
        if let Some(reply) = self.heartbeats.borrow_mut(py).answer(py, bytes)? {
            FrameSink::of(self.sink.bind(py)).send_frame(&reply, false)?;
            return Ok(true);
        }
        if !self.requests.borrow(py).keep_plain(message)? {
            return Ok(false);
        }
        let head = NodeMessage::client_message_header(self.client, bytes.len());
        self.link.get().forward(py, &head, &[bytes])?;
        Ok(true)
    }
}
