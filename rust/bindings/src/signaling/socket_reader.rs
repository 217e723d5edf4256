//! Native part of the asyncio protocol of a client's WebSocket, so that no Python code runs for a message on the fast path.

use palaver_signaling::{FastPathOutcome, starts_with_partial_message};
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::signaling::client_frames::bytes_of;
use crate::signaling::fast_path::{Entry, FastPath};
use crate::signaling::frame_parser::FrameParser;

/// Base class with the counters of the messages that the clients of a gateway have sent.
#[pyclass(subclass, module = "palaver.core")]
#[derive(Default)]
pub(crate) struct InputCounters {
    #[pyo3(get, set)]
    messages_in: usize,
    #[pyo3(get, set)]
    bytes_in: usize,
}

#[pymethods]
impl InputCounters {
    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(_arguments: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> Self {
        Self::default()
    }
}

impl InputCounters {
    const fn add(&mut self, messages: usize, bytes: usize) {
        self.messages_in += messages;
        self.bytes_in += bytes;
    }
}

/// Base class for the protocol of a client's socket. Offers received data to the fast path, and the rest to the subclass.
#[pyclass(subclass, module = "palaver.core")]
pub(crate) struct SocketReader {
    #[pyo3(get, name = "_connection")]
    connection: Py<PyAny>,
    #[pyo3(get, name = "_table")]
    table: Py<PyAny>,
    #[pyo3(get, set, name = "_parser")]
    parser: Py<FrameParser>,
    #[pyo3(get, set, name = "_has_activity")]
    has_activity: bool,
    buffer: Py<PyAny>,
    counters: Py<InputCounters>,
}

#[pymethods]
impl SocketReader {
    #[new]
    #[pyo3(signature = (connection, table, /))]
    fn new(connection: Py<PyAny>, table: Bound<'_, PyAny>) -> PyResult<Self> {
        let py = table.py();
        Ok(Self {
            connection,
            parser: Py::new(py, FrameParser::new(None))?,
            has_activity: true,
            buffer: table.getattr(intern!(py, "read_buffer"))?.unbind(),
            counters: table.getattr(intern!(py, "counters"))?.cast_into()?.unbind(),
            table: table.unbind(),
        })
    }

    #[pyo3(signature = (sizehint, /))]
    fn get_buffer(&self, sizehint: &Bound<'_, PyAny>) -> Py<PyAny> {
        self.buffer.clone_ref(sizehint.py())
    }

    #[pyo3(signature = (nbytes, /))]
    fn buffer_updated(slf: &Bound<'_, Self>, nbytes: usize) -> PyResult<()> {
        let py = slf.py();
        slf.borrow_mut().has_activity = true;
        if !Self::may_read(slf)? {
            let data = slf.borrow().buffer.clone_ref(py);
            return slf.call_method1(intern!(py, "_defer"), (data, nbytes)).map(drop);
        }
        let mut consumed = Self::report_failure(slf, Self::read_fast_path(slf, nbytes))?;
        if consumed < nbytes {
            consumed = Self::read_in_pieces(slf, consumed, nbytes)?;
        }
        if consumed < nbytes {
            let data = slf.borrow().buffer.clone_ref(py);
            slf.call_method1(intern!(py, "_read"), (data, consumed, nbytes))?;
        }
        Ok(())
    }

    #[pyo3(name = "_may_read")]
    fn may_read(slf: &Bound<'_, Self>) -> PyResult<bool> {
        let py = slf.py();
        let may_read = slf.borrow().table.bind(py).getattr(intern!(py, "may_read"))?;
        Ok(may_read.is_none()
            || may_read.call0()?.is_truthy()?
            || !slf.borrow().connection.bind(py).getattr(intern!(py, "is_open"))?.is_truthy()?)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.connection)?;
        visit.call(&self.table)?;
        visit.call(&self.buffer)?;
        visit.call(&self.counters)
    }
}

impl SocketReader {
    /// Pass an exception of the fast path to the subclass, which closes the connection. Nothing then counts as handled.
    fn report_failure(slf: &Bound<'_, Self>, handled: PyResult<usize>) -> PyResult<usize> {
        match handled {
            Err(error) if error.is_instance_of::<PyException>(slf.py()) => {
                slf.call_method1(intern!(slf.py(), "_fast_path_failed"), (error,)).map(|_| 0)
            }
            handled => handled,
        }
    }

    /// Assemble a message that comes in several fragments or reads, as an SDP often does, and offer it to the connection's `FastPath`. Return
    /// the position in the buffer at which the subclass continues.
    fn read_in_pieces(slf: &Bound<'_, Self>, start: usize, end: usize) -> PyResult<usize> {
        let (py, reader) = (slf.py(), slf.borrow());
        let connection = reader.connection.bind(py).clone();
        let Ok(path) = connection.getattr(intern!(py, "fast_path"))?.cast_into::<FastPath>() else { return Ok(start) };
        let buffer = PyBuffer::get(reader.buffer.bind(py))?;
        let is_partial = !reader.parser.borrow(py).is_between_messages()
            || starts_with_partial_message(&bytes_of(&buffer, end)?[start..]);
        if !is_partial || !connection.getattr(intern!(py, "is_open"))?.is_truthy()? {
            return Ok(start);
        }
        let settings = reader.table.bind(py).getattr(intern!(py, "settings"))?;
        let max_bytes = settings.getattr(intern!(py, "max_message_bytes"))?;
        let max_bytes = max_bytes.mul(connection.getattr(intern!(py, "message_size_factor"))?)?.extract()?;
        let max_fragments = settings.getattr(intern!(py, "max_fragments"))?.extract()?;
        let parsed = reader.parser.borrow_mut(py).parse(py, buffer, start, end, max_bytes, max_fragments);
        drop(reader);
        let (position, messages, _, control) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => return slf.call_method1(intern!(py, "_reject"), (error,)).map(|_| end),
        };
        let rest = &messages[Self::report_failure(slf, Self::offer(slf, &path, &messages))?..];
        if rest.is_empty() && control.is_none() {
            return Ok(position);
        }
        let payload: usize = rest.iter().map(|message| message.as_bytes().len()).sum();
        let may_continue = slf.call_method1(intern!(py, "_handle_parsed"), (rest, payload, control))?;
        Ok(if may_continue.is_truthy()? { position } else { end })
    }

    /// Offer messages to a fast path until it declines one. Return the number of handled messages.
    fn offer(slf: &Bound<'_, Self>, path: &Bound<'_, FastPath>, messages: &[Bound<'_, PyBytes>]) -> PyResult<usize> {
        let py = slf.py();
        for (index, message) in messages.iter().enumerate() {
            let outcome = path.try_borrow_mut()?.process(py, message.as_bytes(), Entry::Direct)?;
            if outcome == FastPathOutcome::SlowPath {
                return Ok(index);
            }
            slf.borrow().counters.borrow_mut(py).add(1, message.as_bytes().len());
            if outcome == FastPathOutcome::Close {
                return Ok(index + 1);
            }
        }
        Ok(messages.len())
    }

    /// Offer the first `size` bytes of the buffer to the connection's fast path, if it has one. Return the number of bytes consumed.
    fn read_fast_path(slf: &Bound<'_, Self>, size: usize) -> PyResult<usize> {
        let py = slf.py();
        let reader = slf.borrow();
        let fast_path = reader.connection.bind(py).getattr(intern!(py, "fast_path"))?;
        if fast_path.is_none() || !reader.parser.borrow(py).is_between_messages() {
            return Ok(0);
        }
        let settings = reader.table.bind(py).getattr(intern!(py, "settings"))?;
        let max_payload: usize = settings.getattr(intern!(py, "max_message_bytes"))?.extract()?;
        let buffer = reader.buffer.bind(py).clone();
        drop(reader); // the fast path may call Python code that closes the connection
        let (consumed, messages, payload): (usize, usize, usize) = match fast_path.cast::<FastPath>() {
            Ok(path) => path.try_borrow_mut()?.take(py, PyBuffer::get(&buffer)?, size, max_payload)?,
            Err(_) => fast_path.call_method1(intern!(py, "take"), (buffer, size, max_payload))?.extract()?,
        };
        slf.borrow().counters.borrow_mut(py).add(messages, payload);
        Ok(consumed)
    }
}
