//! Payloads that are bytes or a dict. `python/palaver/core/payloads.py` defines the encoding, which leaves ordinary bytes unchanged.

use std::ops::Deref;

use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict};

use crate::convert::wrong_type;

/// Prefix of encoded payloads, equal to `MARKER` in payloads.py.
pub(crate) const MARKER: &[u8] = b"\xffpalaver\xff";

/// Argument that is bytes or a dict, in encoded form.
pub(crate) struct PayloadArgument(PyBackedBytes);

impl Deref for PayloadArgument {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for PayloadArgument {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl<'py> FromPyObject<'_, 'py> for PayloadArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        match object.extract::<PyBackedBytes>() {
            Ok(bytes) if !bytes.starts_with(MARKER) => Ok(Self(bytes)),
            Err(_) if !object.is_instance_of::<PyDict>() => Err(wrong_type("this must be bytes or a dict", &object)),
            _ => Ok(Self(convert("encode_payload", &object)?.extract()?)),
        }
    }
}

/// Return the Python bytes or dict of an encoded payload.
pub(crate) fn decode(data: Bound<'_, PyBytes>) -> PyResult<Bound<'_, PyAny>> {
    if data.as_bytes().starts_with(MARKER) { convert("decode_payload", &data) } else { Ok(data.into_any()) }
}

/// Call a function of payloads.py.
#[cold]
fn convert<'py>(function: &str, value: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    value.py().import(module_name!("payloads"))?.getattr(function)?.call1((value,))
}
