//! Mutex and cell that make the Python classes thread-safe, and a wait that signals interrupt.

use std::cell::RefCell;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::sync::MutexExt;

/// Longest time for which a wait delays Python's signal handlers.
pub(crate) const SIGNAL_INTERVAL: Duration = Duration::from_millis(5);

/// Wait without the GIL until `is_done` holds. Raise the exception of a signal handler, such as KeyboardInterrupt.
pub(crate) fn wait_until(py: Python<'_>, is_done: impl Fn() -> bool + Sync) -> PyResult<()> {
    while !py.detach(&is_done) {
        py.detach(|| std::thread::sleep(SIGNAL_INTERVAL));
        py.check_signals()?;
    }
    Ok(())
}

/// Value that the GIL protects, for calls to which a mutex would add a quarter of their time.
#[derive(Default)]
pub(crate) struct GilCell<T>(RefCell<T>);

// SAFETY: each access needs a `Python` token, and a library for the stable ABI loads only into an interpreter with a GIL.
unsafe impl<T: Send> Sync for GilCell<T> {}

impl<T> GilCell<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(RefCell::new(value))
    }

    /// Run an `action` that neither runs Python code nor releases the GIL.
    #[inline(always)]
    pub(crate) fn with<R>(&self, _py: Python<'_>, action: impl FnOnce(&mut T) -> R) -> R {
        action(&mut self.0.borrow_mut())
    }
}

/// Value that only one thread can access at a time. The lock must never be held while Python code runs.
pub(crate) struct GilAwareMutex<T>(Mutex<T>);

impl<T> GilAwareMutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Acquire the lock, with the GIL released while waiting.
    pub(crate) fn lock(&self, py: Python<'_>) -> MutexGuard<'_, T> {
        // A panic has already been reported to its caller, and others may continue.
        self.0.lock_py_attached(py).unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn swap(&self, py: Python<'_>, other: &Self) {
        std::mem::swap(&mut *self.lock(py), &mut other.lock(py));
    }

    /// Return the mutex, for threads that have released the GIL.
    pub(crate) fn mutex(&self) -> &Mutex<T> {
        &self.0
    }

    /// Acquire the lock in a thread that has released the GIL.
    pub(crate) fn lock_detached(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
