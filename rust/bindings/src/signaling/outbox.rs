//! Queues of outgoing WebSocket frames, one per client, which are flushed in batched socket writes.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;
use std::os::fd::RawFd;
use std::slice;

use palaver_platform::{BatchSender, MAX_BATCH, SocketWrite};
use palaver_signaling::FrameQueue;
use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::gateway::socket_stream::SocketStream;
use crate::signaling::client_frames::join;

/// Size of the concatenated or encrypted frames at which a batch of socket writes ends, in bytes.
const JOINED_BYTES: usize = 1 << 20;
/// Maximum number of keepalives that one call queues: about 5 ms of writes. Spreads the clients that have fallen quiet together.
const MAX_KEEPALIVES: usize = 1024;

/// Base class for the queue of outgoing WebSocket frames of one client, which are joined into few writes.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct Outbox {
    shared: Py<Outboxes>,
    frames: FrameQueue<Py<PyBytes>>,
    #[pyo3(get, set)]
    descriptor: RawFd,
    #[pyo3(get, set)]
    tls: Option<Py<SocketStream>>,
    #[pyo3(get, set)]
    is_clear: bool,
    #[pyo3(get, set)]
    is_slow: bool,
    #[pyo3(get, set)]
    binary: bool,
    /// Whether this outbox is in the list that the next `Outboxes.flush` writes.
    is_due: bool,
    /// Whether the client gets keepalives.
    is_kept_alive: bool,
    /// Whether this outbox is in `Outboxes::kept_alive`.
    is_scheduled: bool,
    /// Value of `Outboxes::now_ms` at the latest message or keepalive.
    sent_at_ms: u64,
}

impl Outbox {
    /// Remove and return the oldest frames for one write, up to the frame with which their size reaches `Outboxes::piece_bytes`.
    pub(crate) fn take_oldest(&mut self, py: Python<'_>) -> Vec<Py<PyBytes>> {
        let mut outboxes = self.shared.borrow_mut(py);
        let (frames, size) = self.frames.take_oldest(outboxes.piece_bytes, |frame| frame.as_bytes(py).len());
        outboxes.bytes_out += size as u64;
        frames
    }

    /// Return the descriptor to which the result of `take_all` may be written, or a negative number.
    fn writable_descriptor(&self, py: Python<'_>) -> RawFd {
        self.tls.as_ref().map_or(self.descriptor, |tls| tls.borrow(py).writable_descriptor())
    }

    /// Empty the queue for one socket write. Several frames are concatenated at the end of `joined`, and so are TLS records.
    fn take_all(&mut self, py: Python<'_>, joined: &mut Vec<u8>, plaintext: &mut Vec<u8>) -> WriteBuffer {
        let start = joined.len();
        let Some(tls) = &self.tls else {
            let single = self.frames.take_all(|frame| joined.extend_from_slice(frame.as_bytes(py)));
            return single.map_or_else(|| WriteBuffer::Joined(start..joined.len()), WriteBuffer::Frame);
        };
        plaintext.clear();
        let single = self.frames.take_all(|frame| plaintext.extend_from_slice(frame.as_bytes(py)));
        tls.borrow_mut(py).encrypt_into(single.as_ref().map_or(plaintext, |frame| frame.as_bytes(py)), joined);
        WriteBuffer::Joined(start..joined.len())
    }

    /// Return what the transport must write after the socket has not accepted `rest`. Ciphertext stays in the TLS stream instead, so
    /// that it is neither encrypted again nor overtaken.
    fn remainder<'py>(&self, py: Python<'py>, rest: &[u8]) -> Bound<'py, PyBytes> {
        let Some(tls) = &self.tls else { return PyBytes::new(py, rest) };
        tls.borrow_mut(py).keep_unsent(rest);
        PyBytes::new(py, b"")
    }
}

/// Bytes for one socket write: a single frame, or a range in the buffer of concatenated or encrypted frames.
enum WriteBuffer {
    Frame(Py<PyBytes>),
    Joined(Range<usize>),
}

impl WriteBuffer {
    fn bytes<'a>(&'a self, py: Python<'a>, joined: &'a [u8]) -> &'a [u8] {
        match self {
            Self::Frame(frame) => frame.as_bytes(py),
            Self::Joined(range) => &joined[range.clone()],
        }
    }
}

/// Connection to which a client's frames are sent: a native [`Outbox`], or a Python object with the same interface.
pub(crate) enum FrameSink<'a, 'py> {
    Outbox(&'a Bound<'py, Outbox>),
    Other(&'a Bound<'py, PyAny>),
}

impl<'a, 'py> FrameSink<'a, 'py> {
    pub(crate) fn of(sink: &'a Bound<'py, PyAny>) -> Self {
        sink.cast().map_or(Self::Other(sink), Self::Outbox)
    }

    pub(crate) fn binary(&self) -> PyResult<bool> {
        match self {
            Self::Outbox(outbox) => Ok(outbox.borrow().binary),
            Self::Other(sink) => sink.getattr(intern!(sink.py(), "binary"))?.is_truthy(),
        }
    }

    pub(crate) fn is_slow(&self) -> PyResult<bool> {
        match self {
            Self::Outbox(outbox) => Ok(outbox.borrow().is_slow),
            Self::Other(sink) => sink.getattr(intern!(sink.py(), "is_slow"))?.is_truthy(),
        }
    }

    pub(crate) fn send_frame(&self, frame: &Bound<'py, PyBytes>, droppable: bool) -> PyResult<bool> {
        match self {
            Self::Outbox(outbox) => Outbox::send_frame(outbox, frame, droppable),
            Self::Other(sink) => sink.call_method1(intern!(sink.py(), "send_frame"), (frame, droppable))?.is_truthy(),
        }
    }
}

#[pymethods]
impl Outbox {
    #[new]
    #[pyo3(signature = (outboxes, /))]
    fn new(outboxes: Py<Outboxes>) -> Self {
        Self {
            shared: outboxes,
            frames: FrameQueue::default(),
            descriptor: -1,
            tls: None,
            is_clear: true,
            is_slow: false,
            binary: false,
            is_due: false,
            is_kept_alive: false,
            is_scheduled: false,
            sent_at_ms: 0,
        }
    }

    #[getter]
    fn waiting_bytes(&self) -> usize {
        self.frames.bytes()
    }

    #[pyo3(signature = (frame, droppable = false))]
    fn send_frame(slf: &Bound<'_, Self>, frame: &Bound<'_, PyBytes>, droppable: bool) -> PyResult<bool> {
        let (py, size) = (slf.py(), frame.as_bytes().len());
        let outbox = slf.borrow();
        let may_join = outbox.is_clear && outbox.frames.bytes() + size <= outbox.shared.borrow(py).long_bytes;
        drop(outbox);
        if !may_join && !slf.call_method1(intern!(py, "admit_frame"), (size, droppable))?.is_truthy()? {
            return Ok(false);
        }
        Self::push_frame(slf, frame)?;
        let Self { shared, sent_at_ms, .. } = &mut *slf.borrow_mut();
        let mut outboxes = shared.borrow_mut(py);
        outboxes.messages_out += 1;
        *sent_at_ms = outboxes.now_ms;
        Ok(true)
    }

    #[pyo3(signature = (is_enabled, /))]
    fn set_keepalives(slf: &Bound<'_, Self>, is_enabled: bool) {
        let mut outbox = slf.borrow_mut();
        outbox.is_kept_alive = is_enabled;
        if is_enabled && !mem::replace(&mut outbox.is_scheduled, true) {
            let mut outboxes = outbox.shared.borrow_mut(slf.py());
            let now_ms = outboxes.now_ms;
            outboxes.kept_alive.entry(now_ms).or_default().push(slf.clone().unbind());
        }
    }

    #[pyo3(signature = (size, droppable, /))]
    fn admit_frame(&self, size: usize, droppable: bool) -> bool {
        let _ = (size, droppable); // the Python subclass overrides this method
        false
    }

    #[pyo3(signature = (frame, /))]
    fn push_frame(slf: &Bound<'_, Self>, frame: &Bound<'_, PyBytes>) -> PyResult<()> {
        let mut outbox = slf.borrow_mut();
        outbox.frames.push(frame.clone().unbind(), frame.as_bytes().len());
        drop(outbox);
        Self::flush_soon(slf)
    }

    fn flush_soon(slf: &Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        let mut outbox = slf.borrow_mut();
        if outbox.is_due {
            return Ok(());
        }
        let shared = outbox.shared.clone_ref(py).into_bound(py);
        let mut outboxes = shared.borrow_mut();
        if outboxes.due.is_empty() {
            let wake = outboxes.wake.clone_ref(py);
            drop((outbox, outboxes));
            wake.call0(py)?; // if this raises an exception, the next frame tries again
            (outbox, outboxes) = (slf.borrow_mut(), shared.borrow_mut());
        }
        outbox.is_due = true;
        outboxes.due.push(slf.clone().unbind());
        Ok(())
    }

    fn take_frames<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let frames = self.take_oldest(py);
        join(py, &frames.iter().map(|frame| frame.as_bytes(py)).collect::<Vec<_>>())
    }

    fn drop_frames(&mut self) {
        self.frames.clear();
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.shared)?;
        visit.call(&self.tls)
    }
}

/// State that all client outboxes of one event loop share: the list of outboxes with frames to write, and counters.
#[pyclass(module = "palaver.core")]
pub(crate) struct Outboxes {
    wake: Py<PyAny>,
    #[pyo3(get, set)]
    long_bytes: usize,
    piece_bytes: usize,
    #[pyo3(get)]
    messages_out: u64,
    #[pyo3(get)]
    bytes_out: u64,
    due: Vec<Py<Outbox>>,
    /// Time of the latest `send_keepalives`, which saves each message a call of the clock.
    now_ms: u64,
    /// Outboxes that get keepalives, by the time since which they may be quiet. A message moves no entry until that entry is due.
    kept_alive: BTreeMap<u64, Vec<Py<Outbox>>>,
    /// Reusable buffer for the bytes of a batch. It keeps its size, because growing again would fault in new pages in every turn.
    joined: Vec<u8>,
    /// Reusable buffer in which the frames of one outbox are concatenated before their encryption.
    plaintext: Vec<u8>,
    sender: BatchSender,
}

impl Outboxes {
    /// Return the outboxes without a message for `quiet_ms`, and schedule their next checks. Closed outboxes are returned for the last time.
    fn take_quiet(&mut self, py: Python<'_>, quiet_ms: u64) -> Vec<Py<Outbox>> {
        let mut quiet = Vec::new();
        while quiet.len() < MAX_KEEPALIVES
            && let Some(mut oldest) = self.kept_alive.first_entry()
            && self.now_ms.saturating_sub(*oldest.key()) >= quiet_ms
        {
            let Some(handle) = oldest.get_mut().pop() else {
                oldest.remove();
                continue;
            };
            let mut outbox = handle.borrow_mut(py);
            outbox.is_scheduled = outbox.is_kept_alive;
            if !outbox.is_scheduled || self.now_ms.saturating_sub(outbox.sent_at_ms) >= quiet_ms {
                outbox.sent_at_ms = self.now_ms;
                quiet.push(handle.clone_ref(py));
            }
            if outbox.is_scheduled {
                self.kept_alive.entry(outbox.sent_at_ms).or_default().push(handle.clone_ref(py));
            }
        }
        quiet
    }

    /// Write one batch of the outboxes in `due` to their sockets. Append to `unwritten` the outboxes that an asyncio transport must take
    /// over, each with the bytes that its socket did not accept.
    fn write_batch<'py>(
        &mut self,
        py: Python<'py>,
        due: &mut slice::Iter<'_, Py<Outbox>>,
        unwritten: &mut Vec<(Py<Outbox>, Bound<'py, PyBytes>)>,
    ) {
        let mut batch = Vec::with_capacity(due.len().min(MAX_BATCH));
        while batch.len() < MAX_BATCH
            && self.joined.len() <= JOINED_BYTES
            && let Some(handle) = due.next()
        {
            let mut outbox = handle.borrow_mut(py);
            outbox.is_due = false;
            let waiting = outbox.frames.bytes();
            let descriptor = outbox.writable_descriptor(py);
            if outbox.is_clear && descriptor >= 0 && (1..=self.piece_bytes).contains(&waiting) {
                self.bytes_out += waiting as u64;
                batch.push((handle, descriptor, outbox.take_all(py, &mut self.joined, &mut self.plaintext)));
            } else {
                unwritten.push((handle.clone_ref(py), PyBytes::new(py, b"")));
            }
        }
        // The connection runs on this thread, and keeps `descriptor` open while `is_clear` is set.
        let mut writes: Vec<_> = batch
            .iter()
            .map(|&(_, descriptor, ref data)| SocketWrite {
                descriptor,
                bytes: data.bytes(py, &self.joined),
                sent: None,
            })
            .collect();
        self.sender.send(&mut writes);
        for (write, (outbox, ..)) in writes.iter().zip(&batch) {
            let rest = &write.bytes[write.sent.unwrap_or(0)..];
            if !rest.is_empty() {
                unwritten.push((outbox.clone_ref(py), outbox.borrow(py).remainder(py, rest)));
            }
        }
        self.joined.clear();
    }
}

#[pymethods]
impl Outboxes {
    #[new]
    fn new(wake: Py<PyAny>, long_bytes: usize, piece_bytes: usize) -> Self {
        Self {
            wake,
            long_bytes,
            piece_bytes,
            messages_out: 0,
            bytes_out: 0,
            due: Vec::new(),
            now_ms: 0,
            kept_alive: BTreeMap::new(),
            joined: Vec::new(),
            plaintext: Vec::new(),
            sender: BatchSender::default(),
        }
    }

    #[pyo3(signature = (now, quiet_seconds, frames, /))]
    fn send_keepalives(
        slf: &Bound<'_, Self>,
        now: f64,
        quiet_seconds: f64,
        frames: Option<[Bound<'_, PyBytes>; 2]>,
    ) -> PyResult<()> {
        let py = slf.py();
        slf.borrow_mut().now_ms = (now * 1000.0) as u64;
        let quiet = slf.borrow_mut().take_quiet(py, (quiet_seconds * 1000.0) as u64);
        let Some(frames) = frames else { return Ok(()) };
        for handle in quiet {
            let Outbox { is_kept_alive, is_clear, is_due, binary, .. } = *handle.borrow(py);
            if is_kept_alive && is_clear && !is_due {
                Outbox::push_frame(handle.bind(py), &frames[usize::from(binary)])?;
            }
        }
        Ok(())
    }

    fn flush<'py>(slf: &Bound<'py, Self>) -> Vec<(Py<Outbox>, Bound<'py, PyBytes>)> {
        let mut outboxes = slf.borrow_mut();
        let (all, mut unwritten) = (mem::take(&mut outboxes.due), Vec::new());
        let mut due = all.iter();
        while due.len() > 0 {
            outboxes.write_batch(slf.py(), &mut due, &mut unwritten);
        }
        drop(outboxes);
        unwritten // only now, because freeing an outbox while it is borrowed would fail
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.wake)?;
        self.due.iter().chain(self.kept_alive.values().flatten()).try_for_each(|outbox| visit.call(outbox))
    }

    fn __clear__(&mut self) {
        self.due.clear();
        self.kept_alive.clear();
    }
}
