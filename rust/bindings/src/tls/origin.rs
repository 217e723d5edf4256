//! Origins of a TLS session: the configuration of a gateway, a handshake in this process, or the state from another one.

use std::fs::File;
use std::os::fd::{BorrowedFd, RawFd};

use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::error::CoreError;
use crate::tls::session::{Config, Session};

/// State of a stream that moves to another process: the session, the unread plaintext, and the unsent ciphertext.
pub(crate) type ExportedStream<'py> = (Bound<'py, PyBytes>, Bound<'py, PyBytes>, Bound<'py, PyBytes>);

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

/// Session, unread plaintext and unsent ciphertext of a socket that leaves a `HandshakePool`, until a `SocketStream` takes them.
#[pyclass(module = "palaver.core")]
pub(crate) struct TlsHandshake(pub(crate) Option<(Session, Vec<u8>, Vec<u8>)>);

/// Return session, unread plaintext and unsent ciphertext for a [`TlsHandshake`], a [`TlsServerConfig`] or an [`ExportedStream`].
pub(crate) fn start_session(origin: &Bound<'_, PyAny>) -> PyResult<(Session, Vec<u8>, Vec<u8>)> {
    let parts = if let Ok(handshake) = origin.cast::<TlsHandshake>() {
        handshake.borrow_mut().0.take()
    } else if let Ok(config) = origin.cast::<TlsServerConfig>() {
        Some((config.get().new_session()?, Vec::new(), Vec::new()))
    } else {
        let (state, unread, unsent): ExportedStream<'_> = origin.extract()?;
        let session = Session::import(state.as_bytes(), unsent.as_bytes());
        session.map(|session| (session, unread.as_bytes().to_vec(), Vec::new()))
    };
    parts.ok_or_else(|| CoreError::new_err("the TLS state cannot be imported"))
}
