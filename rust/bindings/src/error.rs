//! Conversion of core errors to Python exceptions, which palaver/core/errors.py defines.

use palaver_driver::{NodeStopped, StartError};
use palaver_durable::{FileError, StorageError};
use palaver_gossip::Error;
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;

macro_rules! import_exceptions {
    ($($name:ident),*) => {$(
        #[cfg(not(feature = "standalone"))]
        pyo3::import_exception!(palaver.core.errors, $name);
        #[cfg(feature = "standalone")]
        pyo3::import_exception!(palaver_core.errors, $name);
    )*};
}
import_exceptions!(ArgumentError, CapacityError, CoreError, DecodeError, SignatureError, StoppedError);

/// Result of a binding. The operator `?` accepts both Python exceptions and core errors.
pub(crate) type CoreResult<T> = Result<T, CoreException>;

/// Python exception that can be created from any error of the native crates, so that `?` converts them.
pub(crate) struct CoreException(PyErr);

impl From<PyErr> for CoreException {
    fn from(exception: PyErr) -> Self {
        Self(exception)
    }
}

impl From<CoreException> for PyErr {
    fn from(CoreException(exception): CoreException) -> Self {
        exception
    }
}

impl From<Error> for CoreException {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        Self(match error {
            Error::Decode(_) => DecodeError::new_err(message),
            Error::Stopped => StoppedError::new_err(message),
            Error::Signature | Error::NoLink | Error::StaleHello => SignatureError::new_err(message),
            Error::Full { .. }
            | Error::Backlog
            | Error::Memory { .. }
            | Error::NoIncarnation
            | Error::LastTimestamp => CapacityError::new_err(message),
            _ => ArgumentError::new_err(message),
        })
    }
}

/// Convert file errors to OSError with errno and filename.
impl From<StorageError> for CoreException {
    fn from(failure: StorageError) -> Self {
        match failure.into_file_error() {
            Ok(FileError { errno, reason, path }) => Self(PyOSError::new_err((
                errno,
                format!("{reason}; nothing was acknowledged"),
                path.display().to_string(),
            ))),
            Err(error) => error.into(),
        }
    }
}

impl From<StartError> for CoreException {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Disk(failure) => failure.into(),
            StartError::Refused(error) => error.into(),
            StartError::Bind(_, ref system) | StartError::System(ref system) => Self(match system.raw_os_error() {
                Some(errno) => PyOSError::new_err((errno, error.to_string())),
                None => PyOSError::new_err(error.to_string()),
            }),
            StartError::Exposed(_) | StartError::Unspecified(_) => Self(ArgumentError::new_err(error.to_string())),
        }
    }
}

impl From<NodeStopped> for CoreException {
    fn from(ended: NodeStopped) -> Self {
        Self(StoppedError::new_err(ended.to_string()))
    }
}
