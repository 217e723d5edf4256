//! Native part of the asyncio transport of a client's socket, with or without TLS.
//!
//! No stream is borrowed during a call of Python, because a protocol may write, pause, close, or replace itself in any callback.

use std::mem::{self, MaybeUninit};
use std::net::Shutdown;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::{io, ptr};

use mio::Interest;
use mio::net::TcpStream;
use palaver_platform::send_flags;
use palaver_signaling::RoutineFrames;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::{PyException, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{RecvFlags, recv, send};

use crate::error::CoreError;
use crate::gateway::socket_poller::{Readiness, SocketPoller};
use crate::tls::origin::{ExportedStream, start_session};
use crate::tls::session::Session;

/// Maximum number of bytes that are read from a socket in one turn of the event loop, so that other clients get their turn.
pub(super) const READ_BYTES: usize = 16 << 10;

/// State of a stream, which only advances. Only an open stream accepts writes, and passes data to its protocol.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum State {
    Open,
    /// Incoming data are discarded until the peer closes.
    Lingering,
    /// Nothing is read, and the stream closes when everything is sent.
    Flushing,
    /// `connection_lost` is scheduled or done. The descriptor stays open until that call, because an outbox may still write to it.
    Closed,
}

/// Base class for the transport of one socket. Owns the socket, and passes its plaintext to a `BufferedProtocol`.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct SocketStream {
    /// None after `connection_lost`.
    socket: Option<(TcpStream, Py<SocketPoller>)>,
    /// None without TLS. A closed stream gives its session up.
    session: Option<Box<Session>>,
    protocol: Option<Py<PyAny>>,
    /// Plaintext that the protocol has not taken yet. The socket is not read meanwhile, which bounds the memory.
    unread: Vec<u8>,
    /// Frames that wait for the poller's `deliver_routine`, or for other data of this socket. Empty unless `unread` is.
    routine: RoutineFrames,
    /// Whether the stream carries a WebSocket whose routine frames may wait.
    #[pyo3(get, set)]
    defers_routine: bool,
    /// Bytes that the socket has not accepted. They precede all later output.
    unsent: Vec<u8>,
    state: State,
    is_paused: bool,
    /// Whether the poller has reported data that were not read.
    has_skipped_read: bool,
    /// Whether the stream waits for the socket to become writable, and has paused its protocol.
    is_blocked: bool,
    /// Whether the sending direction ends after `unsent`.
    #[pyo3(get, name = "_has_sent_eof")]
    has_sent_eof: bool,
}

impl SocketStream {
    /// Return the descriptor to which the output of `encrypt_into` may be written now, or a negative number.
    pub(crate) fn writable_descriptor(&self) -> RawFd {
        if self.may_write() && self.unsent.is_empty() { self.descriptor() } else { -1 }
    }

    /// Append the records for `plaintext` to `output`. The caller must write them, and pass what remains to `keep_unsent`.
    pub(crate) fn encrypt_into(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        if let Some(session) = &mut self.session {
            session.encrypt(plaintext, output);
        }
    }

    /// Keep ciphertext for `send_pending`.
    pub(crate) fn keep_unsent(&mut self, ciphertext: &[u8]) {
        self.unsent.extend_from_slice(ciphertext);
    }

    /// Return the established session, append the unread plaintext to `plaintext`, and abort the stream.
    #[cfg(feature = "turn")]
    pub(crate) fn take_session(slf: &Bound<'_, Self>, plaintext: &mut Vec<u8>) -> PyResult<Box<Session>> {
        let mut stream = slf.borrow_mut();
        let is_ready = stream.writable_descriptor() >= 0;
        let Some(session) = stream.session.take_if(|session| is_ready && !session.is_handshaking()) else {
            return Err(crate::error::ArgumentError::new_err("the stream has no established, idle TLS session"));
        };
        plaintext.append(&mut stream.unread);
        drop(stream);
        Self::abort(slf).map(|()| session)
    }

    pub(super) fn handle_event(slf: &Bound<'_, Self>, readiness: Readiness) -> PyResult<()> {
        Self::guarded(slf, || {
            if readiness.is_writable && slf.borrow().is_blocked {
                Self::send_unsent(slf)?;
            }
            if readiness.is_readable { Self::read(slf, readiness.has_ended) } else { Ok(()) }
        })
    }

    /// Pass the routine frames that wait to the protocol.
    pub(super) fn deliver_routine(slf: &Bound<'_, Self>) -> PyResult<()> {
        if slf.borrow_mut().end_wait(slf.py()) { Self::catch_up(slf) } else { Ok(()) }
    }

    /// Run code that calls the protocol. After an exception, abort the stream, and report the exception to the subclass.
    fn guarded(slf: &Bound<'_, Self>, run: impl FnOnce() -> PyResult<()>) -> PyResult<()> {
        run().or_else(|error| {
            Self::abort(slf)?;
            if !error.is_instance_of::<PyException>(slf.py()) {
                return Err(error);
            }
            slf.call_method1(intern!(slf.py(), "_protocol_failed"), (error,)).map(drop)
        })
    }

    fn rearm(&mut self, py: Python<'_>) {
        let interest = if self.is_blocked { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        if let Some((socket, poller)) = &mut self.socket {
            poller.borrow(py).rearm(socket, interest);
        }
    }

    /// Let the event loop call a method of this stream, with `error` if there is one.
    fn call_soon(slf: &Bound<'_, Self>, name: &Bound<'_, PyString>, error: Option<PyErr>) -> PyResult<()> {
        let py = slf.py();
        let event_loop = slf.borrow().socket.as_ref().map(|(_, poller)| poller.borrow(py).event_loop.clone_ref(py));
        let (Some(event_loop), method) = (event_loop, slf.getattr(name)?) else { return Ok(()) };
        match error {
            None => event_loop.call_method1(py, intern!(py, "call_soon"), (method,)).map(drop),
            Some(error) => event_loop.call_method1(py, intern!(py, "call_soon"), (method, error)).map(drop),
        }
    }

    /// Close the stream without sending anything more.
    fn end(slf: &Bound<'_, Self>, error: Option<PyErr>) -> PyResult<()> {
        let mut stream = slf.borrow_mut();
        if mem::replace(&mut stream.state, State::Closed) == State::Closed {
            return Ok(());
        }
        (stream.unread, stream.unsent) = Default::default();
        drop(stream);
        Self::call_soon(slf, intern!(slf.py(), "_finish"), error)
    }

    // --- reading ---

    fn has_close_notify(&self) -> bool {
        self.session.as_deref().is_some_and(Session::has_peer_closed)
    }

    fn read(slf: &Bound<'_, Self>, has_ended: bool) -> PyResult<()> {
        let mut stream = slf.borrow_mut();
        stream.has_skipped_read = stream.is_paused || !stream.unread.is_empty() || stream.state >= State::Flushing;
        let (Some((socket, _)), false) = (&stream.socket, stream.has_skipped_read) else { return Ok(()) };
        let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
        let received = match recv(socket, &mut buffer, RecvFlags::empty()) {
            Ok(((received, _), 1..)) => received,
            Err(Errno::AGAIN) => return Ok(()),
            Ok(_) => {
                drop(stream);
                Self::deliver_routine(slf)?;
                return Self::shut_down(slf);
            }
            Err(error) => {
                drop(stream);
                return Self::end(slf, Some(io::Error::from(error).into()));
            }
        };
        let Self { session, unread, .. } = &mut *stream;
        let (result, has_output) = match session {
            Some(session) => (session.decrypt(received, unread), session.has_output()),
            None => {
                unread.extend_from_slice(received);
                (Ok(()), false)
            }
        };
        if (has_ended || received.len() == READ_BYTES) && !stream.has_close_notify() {
            stream.rearm(slf.py());
        }
        let is_deferred = !has_ended && stream.defer(slf.py());
        if !is_deferred {
            stream.end_wait(slf.py());
        }
        drop(stream);
        if has_output {
            Self::send_pending(slf)?;
        }
        match result {
            Ok(()) if is_deferred => Ok(()),
            Ok(()) => Self::deliver(slf),
            Err(reason) => Self::end(slf, Some(CoreError::new_err(reason))),
        }
    }

    /// Move `unread` to `routine` if all of it may wait, and return whether it may.
    fn defer(&mut self, py: Python<'_>) -> bool {
        let may_defer = self.defers_routine && !self.has_close_notify();
        let (Some((socket, poller)), true) = (&self.socket, may_defer) else { return false };
        let (mut poller, is_first) = (poller.borrow_mut(py), self.routine.is_empty());
        if !poller.defers_routine || !self.routine.keep(&self.unread, poller.now_ms()) {
            return false;
        }
        if is_first {
            poller.deferred.push_back(socket.as_raw_fd());
        }
        self.unread = Vec::new();
        true
    }

    /// Put the routine frames in front of `unread`, and return whether there were any.
    fn end_wait(&mut self, py: Python<'_>) -> bool {
        let (Some((_, poller)), true) = (&self.socket, self.has_routine()) else { return false };
        let earlier = mem::take(&mut self.routine).into_bytes(poller.borrow(py).now_ms());
        let later = mem::replace(&mut self.unread, earlier);
        self.unread.extend(later);
        true
    }

    /// Pass the waiting plaintext to the protocol, until the protocol pauses the stream.
    fn deliver(slf: &Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        loop {
            let Some(protocol) = slf.borrow_mut().ready_protocol(py) else { break };
            let buffer = PyBuffer::get(&protocol.call_method1(py, intern!(py, "get_buffer"), (-1,))?.into_bound(py))?;
            let size = slf.borrow_mut().fill(&buffer)?;
            drop(buffer);
            protocol.call_method1(py, intern!(py, "buffer_updated"), (size,))?;
        }
        let mut stream = slf.borrow_mut();
        if stream.is_paused || stream.state >= State::Flushing {
            return Ok(());
        }
        if mem::take(&mut stream.has_skipped_read) {
            stream.rearm(py);
        }
        let ends = (stream.has_close_notify(), stream.has_sent_eof);
        drop(stream);
        match ends {
            (false, _) => Ok(()),
            (true, true) => Self::shut_down(slf),
            (true, false) => Self::call_soon(slf, intern!(py, "_shut_down"), None), // after the last replies
        }
    }

    /// Return the protocol if it is to get plaintext now. Discard the plaintext of a stream that is closing.
    fn ready_protocol(&mut self, py: Python<'_>) -> Option<Py<PyAny>> {
        if self.is_closing() {
            self.unread = Vec::new();
        }
        if self.is_paused || self.unread.is_empty() { None } else { self.protocol(py) }
    }

    /// Move as much plaintext as fits into a protocol's buffer, and return its size.
    fn fill(&mut self, view: &PyBuffer<u8>) -> PyResult<usize> {
        if view.readonly() || !view.is_c_contiguous() || view.len_bytes() == 0 {
            return Err(PyValueError::new_err(
                "get_buffer must return a writable, contiguous buffer that is not empty",
            ));
        }
        let size = view.len_bytes().min(self.unread.len());
        // SAFETY: the exporter keeps at least `size` writable bytes while `view` lives, and its protocol does not use them before
        // `buffer_updated`. Python has no access to `unread`, so the two do not overlap.
        unsafe { ptr::copy_nonoverlapping(self.unread.as_ptr(), view.buf_ptr().cast(), size) };
        self.unread = self.unread.split_off(size); // an idle stream keeps no memory
        Ok(size)
    }

    // --- writing ---

    fn may_write(&self) -> bool {
        self.state == State::Open && !self.has_sent_eof
    }

    /// Append the waiting records of TLS and `data` to `unsent`, and `close_notify` after the last data. Return whether the socket
    /// should be written to now.
    fn queue(&mut self, data: &[u8], is_last: bool) -> bool {
        if !self.may_write() {
            return false;
        }
        self.has_sent_eof = is_last;
        if let Some(session) = &mut self.session {
            session.encrypt(data, &mut self.unsent);
            if is_last && !session.is_handshaking() {
                session.close(&mut self.unsent);
            }
        } else {
            self.unsent.extend_from_slice(data);
        }
        !self.is_blocked
    }

    /// Write as much of `unsent` as the socket accepts, and close the sending direction after the last byte.
    fn write_socket(&mut self) -> io::Result<()> {
        let Some((socket, _)) = &self.socket else { return Ok(()) };
        while !self.unsent.is_empty() {
            match send(socket, &self.unsent, send_flags()) {
                Ok(sent) => self.unsent = self.unsent.split_off(sent),
                Err(Errno::AGAIN) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        if self.has_sent_eof && self.state < State::Flushing { socket.shutdown(Shutdown::Write) } else { Ok(()) }
    }

    /// Write to the socket, and then pause or resume the protocol, or finish a close.
    fn send_unsent(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, mut stream) = (slf.py(), slf.borrow_mut());
        let result = stream.write_socket();
        let is_blocked = !stream.unsent.is_empty();
        if result.is_err() || (stream.state >= State::Flushing && !is_blocked) {
            drop(stream);
            return Self::end(slf, result.err().map(PyErr::from));
        }
        if mem::replace(&mut stream.is_blocked, is_blocked) == is_blocked {
            return Ok(());
        }
        stream.rearm(py);
        let Some(protocol) = stream.protocol(py) else { return Ok(()) };
        drop(stream);
        let callback = if is_blocked { intern!(py, "pause_writing") } else { intern!(py, "resume_writing") };
        protocol.call_method0(py, callback).map(drop)
    }
}

#[pymethods]
impl SocketStream {
    #[new]
    #[pyo3(signature = (poller, descriptor, tls, /, *_arguments))]
    fn new(
        poller: Bound<'_, SocketPoller>,
        descriptor: RawFd,
        tls: Option<&Bound<'_, PyAny>>,
        _arguments: &Bound<'_, PyTuple>,
    ) -> PyResult<Self> {
        if descriptor < 0 {
            return Err(io::Error::from(Errno::BADF).into());
        }
        // SAFETY: the caller gives up an open descriptor, as for Python's `socket(fileno=…)`.
        let mut socket = unsafe { TcpStream::from_raw_fd(descriptor) };
        let (session, unread, unsent) = match tls.map(start_session).transpose()? {
            Some((session, unread, unsent)) => (Some(Box::new(session)), unread, unsent),
            None => Default::default(),
        };
        ioctl_fionbio(&socket, true).map_err(io::Error::from)?;
        let _ = socket.set_nodelay(true); // macOS refuses options for a connection that was reset
        poller.borrow().register(&mut socket)?;
        Ok(Self {
            socket: Some((socket, poller.unbind())),
            session,
            protocol: None,
            unread,
            routine: RoutineFrames::default(),
            defers_routine: false,
            unsent,
            state: State::Open,
            is_paused: false,
            has_skipped_read: false,
            is_blocked: false,
            has_sent_eof: false,
        })
    }

    #[pyo3(signature = (protocol, /))]
    fn start(slf: &Bound<'_, Self>, protocol: &Bound<'_, PyAny>) -> PyResult<()> {
        let (py, mut stream) = (slf.py(), slf.borrow_mut());
        let (Some((socket, poller)), None) = (&stream.socket, &stream.protocol) else {
            return Err(PyValueError::new_err("the stream has been started already"));
        };
        let (descriptor, poller) = (socket.as_raw_fd(), poller.bind(py).clone());
        stream.protocol = Some(protocol.clone().unbind());
        drop(stream);
        Self::guarded(slf, || {
            SocketPoller::add(&poller, descriptor, slf.clone().unbind())?;
            protocol.call_method1(intern!(py, "connection_made"), (slf,))?;
            let reader = slf.borrow().protocol(py);
            Self::deliver(slf)?;
            // If the data have led to another protocol, its response takes the session tickets along.
            let is_same = slf.borrow().protocol.as_ref().map(Py::as_ptr) == reader.as_ref().map(Py::as_ptr);
            if is_same || !slf.borrow().unsent.is_empty() { Self::send_pending(slf) } else { Ok(()) }
        })
    }

    #[getter]
    fn descriptor(&self) -> RawFd {
        self.socket.as_ref().map_or(-1, |(socket, _)| socket.as_raw_fd())
    }

    #[getter]
    fn has_routine(&self) -> bool {
        !self.routine.is_empty()
    }

    #[getter]
    fn is_handshaking(&self) -> bool {
        self.session.as_deref().is_some_and(Session::is_handshaking)
    }

    #[getter]
    fn session_reused(&self) -> Option<bool> {
        self.session.as_deref().and_then(Session::is_resumed)
    }

    #[pyo3(name = "get_protocol")]
    fn protocol(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.protocol.as_ref().map(|protocol| protocol.clone_ref(py))
    }

    #[pyo3(signature = (protocol, /))]
    fn set_protocol(slf: &Bound<'_, Self>, protocol: &Bound<'_, PyAny>) -> PyResult<()> {
        let _previous = slf.borrow_mut().protocol.replace(protocol.clone().unbind());
        if slf.borrow().is_blocked {
            protocol.call_method0(intern!(slf.py(), "pause_writing"))?;
        }
        Ok(())
    }

    fn pause_reading(&mut self) {
        self.is_paused = !self.is_closing();
    }

    fn resume_reading(slf: &Bound<'_, Self>) -> PyResult<()> {
        let mut stream = slf.borrow_mut();
        let is_behind = stream.has_skipped_read || !stream.unread.is_empty() || stream.has_close_notify();
        let was_paused = mem::take(&mut stream.is_paused);
        drop(stream);
        if was_paused && is_behind { Self::call_soon(slf, intern!(slf.py(), "_catch_up"), None) } else { Ok(()) }
    }

    #[pyo3(name = "_catch_up")]
    fn catch_up(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::guarded(slf, || Self::deliver(slf))
    }

    #[pyo3(name = "_write", signature = (data, /))]
    fn write(slf: &Bound<'_, Self>, data: &[u8]) -> PyResult<()> {
        if slf.borrow_mut().queue(data, false) { Self::send_unsent(slf) } else { Ok(()) }
    }

    fn send_pending(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::write(slf, b"")
    }

    #[pyo3(signature = (data = None, /))]
    fn write_eof(slf: &Bound<'_, Self>, data: Option<&[u8]>) -> PyResult<()> {
        if slf.borrow_mut().queue(data.unwrap_or_default(), true) { Self::send_unsent(slf) } else { Ok(()) }
    }

    fn get_write_buffer_size(&self) -> usize {
        self.unsent.len()
    }

    #[pyo3(name = "move", signature = (transfer, /))]
    fn export(slf: &Bound<'_, Self>, transfer: &Bound<'_, PyAny>) -> PyResult<bool> {
        let (py, mut stream) = (slf.py(), slf.borrow_mut());
        let session = stream.session.as_deref().filter(|_| stream.may_write());
        let Some((state, outgoing)) = session.and_then(Session::export) else { return Ok(false) };
        let unsent = PyBytes::new(py, &[&stream.unsent, outgoing].concat());
        let exported: ExportedStream<'_> = (PyBytes::new(py, &state), PyBytes::new(py, &stream.unread), unsent);
        // Nothing is encrypted during the call, or after an exception, because no nonce may be used twice.
        stream.has_sent_eof = true;
        drop(stream);
        let is_moved = transfer.call1((exported,)).and_then(|result| result.is_truthy());
        if matches!(is_moved, Ok(false)) {
            slf.borrow_mut().has_sent_eof = false;
        } else {
            slf.borrow_mut().session = None;
            Self::abort(slf)?;
        }
        is_moved
    }

    fn is_closing(&self) -> bool {
        self.state != State::Open
    }

    #[pyo3(name = "_linger")]
    fn linger(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::write_eof(slf, None)?;
        if !slf.borrow().is_closing() {
            slf.borrow_mut().state = State::Lingering;
        }
        Self::resume_reading(slf)
    }

    #[pyo3(name = "_shut_down")]
    fn shut_down(slf: &Bound<'_, Self>) -> PyResult<()> {
        let mut stream = slf.borrow_mut();
        if stream.state >= State::Flushing {
            return Ok(());
        }
        stream.queue(b"", true);
        stream.state = State::Flushing;
        drop(stream);
        Self::send_unsent(slf)
    }

    fn abort(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::end(slf, None)
    }

    #[pyo3(name = "_finish", signature = (error = None, /))]
    fn finish(slf: &Bound<'_, Self>, error: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        let py = slf.py();
        let protocol = slf.borrow_mut().protocol.take();
        let result = protocol.map(|protocol| protocol.call_method1(py, intern!(py, "connection_lost"), (error,)));
        let socket = slf.borrow_mut().socket.take();
        slf.borrow_mut().session = None;
        if let Some((socket, poller)) = socket {
            SocketPoller::remove(poller.bind(py), socket)?;
        }
        result.transpose().map(drop)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(self.socket.as_ref().map(|(_, poller)| poller))?;
        visit.call(&self.protocol)
    }

    fn __clear__(&mut self) {
        (self.state, self.protocol, self.socket) = (State::Closed, None, None);
    }
}
