//! Extraction of complete WebSocket messages from a client's receive buffer on the fast path.

use std::io::Write;

use palaver_signaling::{FastPathOutcome, ProcessedFrameTotals, is_plain, process_frames};
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// Unmask the complete WebSocket messages at the start of `buffer`. Return the payloads, their total size, and the bytes consumed.
#[pyfunction]
#[pyo3(signature = (buffer, size, opcode, max_payload, /))]
pub(crate) fn take_messages<'py>(
    py: Python<'py>,
    buffer: PyBuffer<u8>,
    size: usize,
    opcode: u8,
    max_payload: usize,
) -> PyResult<(Vec<Bound<'py, PyBytes>>, usize, usize)> {
    let mut messages = Vec::new();
    let totals = process_messages(py, &buffer, size, opcode, max_payload, |message| {
        messages.push(message);
        Ok(FastPathOutcome::Handled)
    })?;
    Ok((messages, totals.payload, totals.bytes))
}

/// Unmask each WebSocket message in `buffer` and pass it to `take` as `bytes`, up to the first one that needs the slow path.
pub(crate) fn process_messages<'py>(
    py: Python<'py>,
    buffer: &PyBuffer<u8>,
    size: usize,
    opcode: u8,
    max_payload: usize,
    mut take: impl FnMut(Bound<'py, PyBytes>) -> PyResult<FastPathOutcome>,
) -> PyResult<ProcessedFrameTotals> {
    process_frames(bytes_of(buffer, size)?, opcode, max_payload, |frame| {
        let message = PyBytes::new_with(py, frame.size(), |into| {
            frame.unmask(into);
            Ok(())
        })?;
        if is_plain(opcode, message.as_bytes()) { take(message) } else { Ok(FastPathOutcome::SlowPath) }
    })
}

/// Concatenate slices to one Python `bytes` object.
pub(crate) fn join<'py>(py: Python<'py>, parts: &[&[u8]]) -> PyResult<Bound<'py, PyBytes>> {
    PyBytes::new_with(py, parts.iter().map(|part| part.len()).sum(), |mut into| {
        Ok(parts.iter().try_for_each(|part| into.write_all(part))?)
    })
}

/// Return the first `size` bytes of a buffer with a client's data.
pub(crate) fn bytes_of(buffer: &PyBuffer<u8>, size: usize) -> PyResult<&[u8]> {
    if size > buffer.len_bytes() || !buffer.is_c_contiguous() {
        return Err(PyValueError::new_err("the buffer must be contiguous and have at least `size` bytes"));
    }
    // SAFETY: the exporter keeps the memory while `buffer` lives, and it is contiguous with at least `size` bytes. Only the caller writes
    // to the buffer, and not before this call returns.
    Ok(unsafe { std::slice::from_raw_parts(buffer.buf_ptr().cast::<u8>(), size) })
}
