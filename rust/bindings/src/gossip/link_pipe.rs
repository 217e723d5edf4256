//! Python class for the encrypted message stream between two nodes, which passes client traffic to the fast path.

use std::cell::Cell;
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Instant;

use palaver_gossip::{LinkReader, LinkWriter, ReceivedMessage};
use palaver_platform::send_flags;
use pyo3::PyTraverseError;
use pyo3::buffer::PyBuffer;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv, send};

use crate::error::CoreException;
use crate::gossip::links::PairwiseLinks;
use crate::gossip::shared_ring::SharedRing;
use crate::names::IdArgument;
use crate::signaling::client_link::ClientTrafficLink;

const READ_BYTES: usize = 256 << 10;
/// Size of the unread data in a ring at which its reader is woken even for replicas, in bytes: a few milliseconds of work.
const WAKE_BYTES: usize = 128 << 10;

thread_local! {
    /// Reusable buffer for reading and decrypting.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Encrypted, batched message stream between this node and another one, with one socket for each direction.
///
/// Between workers, each direction continues in a `SharedRing`. The sockets then only show when the other process has ended.
#[pyclass(module = "palaver.core")]
pub(crate) struct EncryptedLinkPipe {
    pairwise: Py<PairwiseLinks>,
    wake: Py<PyAny>,
    writer: LinkWriter,
    reader: LinkReader,
    send_fd: RawFd,
    receive_fd: RawFd,
    outgoing_ring: Option<SharedRing>,
    incoming_ring: Option<SharedRing>,
    /// Whether the other process must be woken for a message that is not completely written yet.
    is_urgent: bool,
    #[pyo3(get, set)]
    client_link: Option<Py<ClientTrafficLink>>,
    #[pyo3(get)]
    bytes_in: u64,
    #[pyo3(get)]
    bytes_out: u64,
    #[pyo3(get)]
    messages_in: u64,
    #[pyo3(get)]
    messages_out: u64,
}

#[pymethods]
impl EncryptedLinkPipe {
    #[new]
    fn new(
        pairwise: Py<PairwiseLinks>,
        node: IdArgument,
        out: (RawFd, u64),
        into: (RawFd, u64),
        max_message: usize,
        wake: Py<PyAny>,
    ) -> Self {
        Self {
            pairwise,
            wake,
            writer: LinkWriter::new(node.0, out.1, Instant::now()),
            reader: LinkReader::new(node.0, into.1, max_message),
            send_fd: out.0,
            receive_fd: into.0,
            outgoing_ring: None,
            incoming_ring: None,
            is_urgent: false,
            client_link: None,
            bytes_in: 0,
            bytes_out: 0,
            messages_in: 0,
            messages_out: 0,
        }
    }

    #[getter]
    fn waiting(&self) -> usize {
        self.writer.unsent_bytes()
    }

    #[pyo3(signature = (message, /))]
    fn put(slf: &Bound<'_, Self>, message: &[u8]) -> PyResult<()> {
        slf.borrow_mut().put_parts(slf.py(), &[message]);
        Self::write_soon(slf)
    }

    fn beat(&mut self) {
        self.writer.queue_heartbeat();
    }

    pub(crate) fn write(&mut self, py: Python<'_>) -> PyResult<bool> {
        self.writer.begin_iteration();
        self.flush(py)
    }

    #[pyo3(signature = (memory, bell, /))]
    fn write_to_ring(&mut self, memory: PyBuffer<u8>, bell: RawFd) -> PyResult<()> {
        let ring = SharedRing::new(memory, bell)?;
        ring.begin(self.bytes_out);
        self.outgoing_ring = Some(ring);
        Ok(())
    }

    #[pyo3(signature = (memory, bell, /))]
    fn read_from_ring(&mut self, memory: PyBuffer<u8>, bell: RawFd) -> PyResult<()> {
        self.incoming_ring = Some(SharedRing::new(memory, bell)?);
        Ok(())
    }

    #[getter]
    fn has_unread(&self) -> bool {
        self.incoming_ring.as_ref().is_some_and(|ring| ring.follows(self.bytes_in) && ring.unread() > 0)
    }

    fn read<'py>(slf: &Bound<'py, Self>) -> PyResult<Option<Vec<Bound<'py, PyBytes>>>> {
        let py = slf.py();
        let mut scratch = SCRATCH.take();
        let messages = slf.borrow_mut().receive(py, &mut scratch);
        let unhandled = messages.map(|messages| {
            let link = slf.borrow().client_link.as_ref().map(|link| link.bind(py).clone());
            messages.map(|messages| dispatch(py, link.as_ref(), &messages, &scratch))
        });
        SCRATCH.set(scratch);
        unhandled
    }

    fn end(&mut self) {
        self.writer.close();
        self.outgoing_ring = None;
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.pairwise)?;
        visit.call(&self.wake)?;
        visit.call(&self.client_link)
    }

    fn __clear__(&mut self) {
        self.client_link = None;
    }
}

impl EncryptedLinkPipe {
    /// Queue a message that consists of these parts. The caller must then call `schedule_write` or `write` in this event loop iteration.
    pub(crate) fn put_parts(&mut self, py: Python<'_>, parts: &[&[u8]]) {
        self.is_urgent = true;
        self.put_lazily(py, parts);
    }

    /// Queue a message like `put_parts`, but let it wait in a ring until the other process reads for another reason.
    pub(crate) fn put_lazily(&mut self, py: Python<'_>, parts: &[&[u8]]) {
        if self.writer.is_closed() {
            return;
        }
        self.messages_out += 1;
        if self.writer.put(parts) {
            let _ = self.flush(py); // an error occurs again at the end of the iteration, where it is handled
        }
    }

    /// Write the queued messages at once if nothing was written for a while, or at the end of this event loop iteration.
    pub(crate) fn schedule_write(slf: &Bound<'_, Self>) -> PyResult<()> {
        let mut pipe = slf.borrow_mut();
        let is_done =
            pipe.writer.is_due() || pipe.writer.is_idle(Instant::now()) && pipe.flush(slf.py()).unwrap_or(false);
        drop(pipe);
        if is_done { Ok(()) } else { Self::write_soon(slf) }
    }

    fn write_soon(slf: &Bound<'_, Self>) -> PyResult<()> {
        let mut pipe = slf.borrow_mut();
        if pipe.writer.write_soon() {
            let wake = pipe.wake.clone_ref(slf.py());
            drop(pipe);
            wake.call0(slf.py())?;
        }
        Ok(())
    }

    /// Write as much as the socket or the ring accepts. Return whether that was everything.
    fn flush(&mut self, py: Python<'_>) -> PyResult<bool> {
        let is_written = !self.writer.is_closed() && self.write_packets(py)?;
        if let Some(ring) = &self.outgoing_ring
            && (self.is_urgent || !is_written || ring.unread() >= WAKE_BYTES)
        {
            ring.wake_reader();
        }
        self.is_urgent &= !is_written;
        Ok(is_written)
    }

    fn write_packets(&mut self, py: Python<'_>) -> PyResult<bool> {
        let (socket, pairwise) = (borrow_fd(self.send_fd), self.pairwise.get());
        while self.writer.has_more(Instant::now) {
            if self.writer.sealed().is_empty() {
                pairwise.check_process()?;
                self.writer.seal(&mut pairwise.links.lock(py)).map_err(CoreException::from)?;
            }
            let written = match &self.outgoing_ring {
                Some(ring) => Ok(ring.write(self.writer.sealed())),
                None => send(socket, self.writer.sealed(), send_flags()),
            };
            match written {
                Ok(0) | Err(Errno::AGAIN | Errno::INTR) => return Ok(false),
                Ok(count) => {
                    self.writer.advance(count);
                    self.bytes_out += count as u64;
                }
                Err(error) => return Err(io::Error::from(error).into()),
            }
        }
        Ok(true)
    }

    /// Read the next bytes of the stream into `buffer`, and return their number, which is 0 at the end of the connection.
    fn read_bytes(&self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let from_socket = |buffer: &mut [u8]| Ok(recv(borrow_fd(self.receive_fd), buffer, RecvFlags::DONTWAIT)?.0);
        let Some(ring) = &self.incoming_ring else { return from_socket(buffer) };
        let from_ring = |buffer: &mut [u8]| ring.read(if ring.follows(self.bytes_in) { buffer } else { &mut [] });
        let (count, may_have_more) = match from_ring(buffer) {
            0 => match from_socket(buffer)? {
                0 => (from_ring(buffer), false), // the writer may have written and ended since the first look
                count => (count, true),
            },
            count => (count, count == buffer.len()),
        };
        if may_have_more && ring.unread() > 0 {
            ring.wake_reader();
        }
        Ok(count)
    }

    /// Return the next complete messages, or None at the end of the connection.
    fn receive(&mut self, py: Python<'_>, scratch: &mut Vec<u8>) -> PyResult<Option<Vec<ReceivedMessage>>> {
        let offset = self.reader.prepare_buffer(scratch, READ_BYTES);
        let count = match self.read_bytes(&mut scratch[offset..offset + READ_BYTES]) {
            Ok(0) => return Ok(None),
            Ok(count) => count,
            Err(Errno::AGAIN | Errno::INTR) => return Ok(Some(Vec::new())),
            Err(error) => return Err(io::Error::from(error).into()),
        };
        let mut links = self.pairwise.get().links.lock(py);
        let messages =
            self.reader.read_messages(&mut links, &mut scratch[..offset + count]).map_err(CoreException::from)?;
        drop(links);
        self.bytes_in += count as u64;
        self.messages_in += messages.len() as u64;
        Ok(Some(messages))
    }
}

/// Pass received messages to the fast path (`ClientTrafficLink`) until one needs the slow path. Return that message and all later ones for Python.
/// An exception for one message is reported to `sys.unraisablehook`, and does not affect the others.
fn dispatch<'py>(
    py: Python<'py>,
    link: Option<&Bound<'py, ClientTrafficLink>>,
    messages: &[ReceivedMessage],
    bytes: &[u8],
) -> Vec<Bound<'py, PyBytes>> {
    let mut unhandled = Vec::new();
    for message in messages {
        let message = match message {
            ReceivedMessage::InPlace(range) => &bytes[range.clone()],
            ReceivedMessage::Assembled(message) => message,
        };
        let is_handled = match link {
            Some(link) if unhandled.is_empty() => link.get().take_bytes(py, message).unwrap_or_else(|error| {
                error.write_unraisable(py, Some(link));
                true
            }),
            _ => false,
        };
        if !is_handled {
            unhandled.push(PyBytes::new(py, message));
        }
    }
    unhandled
}

fn borrow_fd<'a>(descriptor: RawFd) -> BorrowedFd<'a> {
    // SAFETY: the creator of the pipe keeps both sockets open until it has called `end`, and does not read from a closed one. An invalid
    // descriptor would only cause EBADF.
    unsafe { BorrowedFd::borrow_raw(descriptor) }
}
