//! Python classes for the TLS configuration of a gateway, and for the TLS layer between a socket's transport and its protocol.

use std::fs::File;
use std::os::fd::{BorrowedFd, RawFd};
use std::{mem, ptr};

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::error::CoreError;
use crate::signaling::client_frames::bytes_of;
use crate::tls::session::{Config, Session};

/// State of a stream that moves to another process: the session, the unread plaintext, and the unsent ciphertext.
type ExportedStream<'py> = (Bound<'py, PyBytes>, Bound<'py, PyBytes>, Bound<'py, PyBytes>);

/// Certificate chain, private key and ticket keys of a gateway.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct TlsServerConfig(Config);

#[pymethods]
impl TlsServerConfig {
    #[new]
    #[pyo3(signature = (chain, key, is_movable = false, ticket_secrets = -1))]
    fn new(chain: &[u8], key: &[u8], is_movable: bool, ticket_secrets: RawFd) -> PyResult<Self> {
        // SAFETY: the descriptor is only duplicated. If it is not open, that fails with EBADF.
        let memory =
            (ticket_secrets >= 0).then(|| unsafe { BorrowedFd::borrow_raw(ticket_secrets) }.try_clone_to_owned());
        let memory = memory.transpose()?.map(File::from);
        Config::new(chain, key, is_movable, memory).map(Self).map_err(|error| CoreError::new_err(error.to_string()))
    }
}

impl TlsServerConfig {
    pub(crate) fn new_session(&self) -> PyResult<Session> {
        Session::new(&self.0).map_err(|error| CoreError::new_err(error.to_string()))
    }
}

/// Session, unread plaintext and unsent ciphertext of a socket that leaves a `HandshakePool`, until a [`TlsStream`] takes them.
#[pyclass(module = "palaver.core")]
pub(crate) struct TlsHandshake(pub(crate) Option<(Session, Vec<u8>, Vec<u8>)>);

/// Base class for the TLS layer of one socket. Decrypts what a plain transport reads, and passes the plaintext to another protocol.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct TlsStream {
    /// None after the TURN server or another process has taken the connection over.
    session: Option<Session>,
    /// Buffer into which the transport reads. All streams of an event loop can share one.
    buffer: Py<PyAny>,
    /// Plaintext that the protocol has not taken yet, because it has paused reading.
    unread: Vec<u8>,
    /// Ciphertext that the socket did not accept in a direct write. It precedes all later output.
    unsent: Vec<u8>,
    #[pyo3(get, set, name = "_protocol")]
    protocol: Option<Py<PyAny>>,
    #[pyo3(get, set, name = "_direct_descriptor")]
    direct_descriptor: RawFd,
    #[pyo3(get, set, name = "_is_paused")]
    is_paused: bool,
    #[pyo3(get, set, name = "_is_closing")]
    is_closing: bool,
}

impl TlsStream {
    /// Return the descriptor to which the output of `encrypt_into` may be written now, or a negative number.
    pub(crate) fn writable_descriptor(&self) -> RawFd {
        if self.is_closing || !self.unsent.is_empty() { -1 } else { self.direct_descriptor }
    }

    /// Append the records for `plaintext` to `output`. The caller must write them, and pass what remains to `keep_unsent`.
    pub(crate) fn encrypt_into(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        if let Some(session) = &mut self.session {
            session.encrypt(plaintext, output);
        }
    }

    pub(crate) fn keep_unsent(&mut self, ciphertext: &[u8]) {
        self.unsent.extend_from_slice(ciphertext);
    }

    /// Return the established session, and append the unread plaintext to `plaintext`. The stream neither reads nor writes afterwards.
    #[cfg(feature = "turn")]
    pub(crate) fn take_session(&mut self, plaintext: &mut Vec<u8>) -> PyResult<Session> {
        let is_ready = !self.is_closing && self.unsent.is_empty();
        let Some(session) = self.session.take_if(|session| is_ready && !session.is_handshaking()) else {
            return Err(crate::error::ArgumentError::new_err("the TLS stream has no established, idle session"));
        };
        plaintext.append(&mut self.unread);
        self.is_closing = true;
        Ok(session)
    }

    fn has_peer_closed(&self) -> bool {
        self.session.as_ref().is_some_and(Session::has_peer_closed)
    }

    /// Return the unsent ciphertext, followed by what `append` adds.
    fn output<'py>(&mut self, py: Python<'py>, append: impl FnOnce(&mut Session, &mut Vec<u8>)) -> Bound<'py, PyBytes> {
        let mut output = mem::take(&mut self.unsent);
        if let Some(session) = &mut self.session {
            append(session, &mut output);
        }
        PyBytes::new(py, &output)
    }

    /// Return the protocol if it is to get plaintext now. Discard the plaintext of a stream that is closing.
    fn ready_protocol<'py>(&mut self, py: Python<'py>) -> Option<Bound<'py, PyAny>> {
        if self.is_closing {
            self.unread = Vec::new();
        }
        let is_ready = !self.is_paused && !self.unread.is_empty();
        self.protocol.as_ref().filter(|_| is_ready).map(|protocol| protocol.bind(py).clone())
    }

    /// Move as much plaintext as fits into a protocol's buffer, and return its size.
    fn fill(&mut self, buffer: &Bound<'_, PyAny>) -> PyResult<usize> {
        let view = PyBuffer::<u8>::get(buffer)?;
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
}

#[pymethods]
impl TlsStream {
    #[new]
    #[pyo3(signature = (config, buffer, /, *_arguments))]
    fn new(config: &Bound<'_, PyAny>, buffer: Py<PyAny>, _arguments: &Bound<'_, PyTuple>) -> PyResult<Self> {
        let parts = if let Ok(handshake) = config.cast::<TlsHandshake>() {
            handshake.borrow_mut().0.take()
        } else if let Ok(config) = config.cast::<TlsServerConfig>() {
            Some((config.get().new_session()?, Vec::new(), Vec::new()))
        } else {
            let (state, unread, unsent): ExportedStream<'_> = config.extract()?;
            let session = Session::import(state.as_bytes(), unsent.as_bytes());
            session.map(|session| (session, unread.as_bytes().to_vec(), Vec::new()))
        };
        let (session, unread, unsent) = parts.ok_or_else(|| CoreError::new_err("the TLS state cannot be imported"))?;
        Ok(Self {
            session: Some(session),
            buffer,
            unread,
            unsent,
            protocol: None,
            direct_descriptor: -1,
            is_paused: false,
            is_closing: false,
        })
    }

    #[pyo3(signature = (sizehint, /))]
    fn get_buffer(&self, sizehint: &Bound<'_, PyAny>) -> Py<PyAny> {
        self.buffer.clone_ref(sizehint.py())
    }

    #[pyo3(signature = (nbytes, /))]
    fn buffer_updated(slf: &Bound<'_, Self>, nbytes: usize) -> PyResult<()> {
        let py = slf.py();
        let (result, has_output) = {
            let Self { session: Some(session), buffer, unread, .. } = &mut *slf.borrow_mut() else { return Ok(()) };
            let buffer = PyBuffer::get(buffer.bind(py))?;
            (session.decrypt(bytes_of(&buffer, nbytes)?, unread), session.has_output())
        };
        if has_output {
            slf.call_method0(intern!(py, "send_pending"))?;
        }
        match result {
            Ok(()) => Self::deliver(slf),
            Err(reason) => slf.call_method1(intern!(py, "_fail"), (reason,)).map(drop),
        }
    }

    #[pyo3(name = "_export", signature = (transfer, /))]
    fn export(slf: &Bound<'_, Self>, transfer: &Bound<'_, PyAny>) -> PyResult<bool> {
        let (py, mut stream) = (slf.py(), slf.borrow_mut());
        let session = stream.session.as_ref().filter(|_| !stream.is_closing);
        let Some((state, outgoing)) = session.and_then(Session::export) else { return Ok(false) };
        let unsent = PyBytes::new(py, &[&stream.unsent, outgoing].concat());
        let exported: ExportedStream<'_> = (PyBytes::new(py, &state), PyBytes::new(py, &stream.unread), unsent);
        // The session is absent during the call, and stays so after an exception, because no nonce may be used twice.
        let session = stream.session.take();
        drop(stream);
        let is_moved = transfer.call1((exported,))?.is_truthy()?;
        let mut stream = slf.borrow_mut();
        if is_moved {
            (stream.is_closing, stream.unread, stream.unsent) = (true, Vec::new(), Vec::new());
        } else {
            stream.session = session;
        }
        Ok(is_moved)
    }

    #[pyo3(name = "_deliver")]
    fn deliver(slf: &Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        // Each call of the protocol may pause the stream, close it, or replace the protocol.
        loop {
            let Some(protocol) = slf.borrow_mut().ready_protocol(py) else { break };
            let buffer = protocol.call_method1(intern!(py, "get_buffer"), (-1,))?;
            let size = slf.borrow_mut().fill(&buffer)?;
            protocol.call_method1(intern!(py, "buffer_updated"), (size,))?;
        }
        let has_ended = {
            let stream = slf.borrow();
            stream.has_peer_closed() && (stream.is_closing || !stream.is_paused)
        };
        if has_ended {
            slf.call_method0(intern!(py, "_close_notify_received"))?;
        }
        Ok(())
    }

    #[getter(_has_unread)]
    fn has_unread(&self) -> bool {
        !self.unread.is_empty() || self.has_peer_closed()
    }

    #[getter(_has_unsent)]
    fn has_unsent(&self) -> bool {
        !self.unsent.is_empty() || self.session.as_ref().is_some_and(Session::has_output)
    }

    #[getter(_is_handshaking)]
    fn is_handshaking(&self) -> bool {
        self.session.as_ref().is_some_and(Session::is_handshaking)
    }

    #[getter]
    fn session_reused(&self) -> Option<bool> {
        self.session.as_ref().and_then(Session::is_resumed)
    }

    #[pyo3(name = "_encrypt", signature = (plaintext, /))]
    fn encrypt<'py>(&mut self, py: Python<'py>, plaintext: &[u8]) -> Bound<'py, PyBytes> {
        self.output(py, |session, output| session.encrypt(plaintext, output))
    }

    #[pyo3(name = "_close_notify")]
    fn close_notify<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        self.output(py, Session::close)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.buffer)?;
        visit.call(&self.protocol)
    }

    fn __clear__(&mut self) {
        self.protocol = None;
    }
}
