//! Python functions that split JWS tokens and compute HS256 signatures.

use palaver_signaling as signaling;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// Return the decoded header, payload and signature of a token in JWS compact form (RFC 7515 § 7.1), without verification.
#[pyfunction]
#[pyo3(signature = (token, /))]
pub(crate) fn token_parts<'py>(py: Python<'py>, token: &[u8]) -> Option<[Bound<'py, PyBytes>; 3]> {
    Some(signaling::token_parts(token)?.map(|part| PyBytes::new(py, &part)))
}

/// Return the HMAC-SHA256 signature of a token (RFC 7518 § 3.2), 32 bytes.
#[pyfunction]
#[pyo3(signature = (signed, secret, /))]
pub(crate) fn hs256<'py>(py: Python<'py>, signed: &[u8], secret: &[u8]) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &signaling::hs256(signed, secret))
}
