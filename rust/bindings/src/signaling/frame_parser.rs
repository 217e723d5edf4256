//! Python class for incremental parsing of a client's WebSocket frames.

use palaver_signaling::{FrameFailure, MessageLimits};
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::signaling::client_frames::bytes_of;

pyo3::import_exception!(palaver.core.errors, FrameError);
pyo3::import_exception!(palaver.core.errors, MessageSizeError);

fn to_exception(failure: FrameFailure) -> PyErr {
    let arguments = (failure.to_string(), failure.close_code());
    match failure {
        FrameFailure::TooManyBytes(_) => MessageSizeError::new_err(arguments),
        _ => FrameError::new_err(arguments),
    }
}

/// Result of `FrameParser.parse`: end offset, complete messages, their total size, and opcode and payload of a control frame.
type ParseResult<'py> = (usize, Vec<Bound<'py, PyBytes>>, usize, Option<(u8, Bound<'py, PyBytes>)>);

/// Incremental parser for a client's WebSocket frames (RFC 6455 § 5).
#[pyclass(module = "palaver.core")]
pub(crate) struct FrameParser(palaver_signaling::FrameParser);

#[pymethods]
impl FrameParser {
    #[new]
    #[pyo3(signature = (binary = None))]
    pub(crate) fn new(binary: Option<bool>) -> Self {
        Self(binary.map_or_else(Default::default, palaver_signaling::FrameParser::resumed))
    }

    #[getter]
    fn binary(&self) -> Option<bool> {
        self.0.is_binary()
    }

    #[getter]
    pub(crate) const fn is_between_messages(&self) -> bool {
        self.0.is_between_messages()
    }

    #[pyo3(signature = (buffer, start, end, max_bytes, max_fragments, /))]
    pub(crate) fn parse<'py>(
        &mut self,
        py: Python<'py>,
        buffer: PyBuffer<u8>,
        start: usize,
        end: usize,
        max_bytes: usize,
        max_fragments: u32,
    ) -> PyResult<ParseResult<'py>> {
        let bytes = bytes_of(&buffer, end)?;
        let bytes = bytes.get(start..).ok_or_else(|| PyValueError::new_err("start must not exceed end"))?;
        let limits = MessageLimits { bytes: max_bytes, fragments: max_fragments };
        let (mut messages, mut payload) = (Vec::new(), 0);
        let parsed = self.0.parse(bytes, limits, |message| {
            messages.push(PyBytes::new(py, message));
            payload += message.len();
        });
        let (consumed, control) = parsed.map_err(to_exception)?;
        let control = control.map(|frame| (frame.opcode, PyBytes::new(py, &frame.payload)));
        Ok((start + consumed, messages, payload, control))
    }
}
