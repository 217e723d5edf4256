//! Native part of the asyncio protocol of a client's WebSocket, so that no Python code runs for a message on the fast path.

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::signaling::fast_path::FastPath;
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
        let consumed = match Self::read_fast_path(slf, nbytes) {
            Ok(consumed) => consumed,
            Err(error) if error.is_instance_of::<PyException>(py) => {
                slf.call_method1(intern!(py, "_fast_path_failed"), (error,))?;
                0
            }
            Err(error) => return Err(error),
        };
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
        let reader = slf.borrow();
        let mut counters = reader.counters.borrow_mut(py);
        counters.messages_in += messages;
        counters.bytes_in += payload;
        Ok(consumed)
    }
}
