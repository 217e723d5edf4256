//! Calls of Python code that are safe in a daemon thread when the interpreter ends.
//!
//! Before Python 3.14, a thread that wants the GIL during finalization ends with `pthread_exit`. That unwinds its stack, which aborts the
//! process at the first Rust frame. PyO3 guards only its own attaching, but any Python code can release the GIL and take it again. These
//! functions block such a thread forever, as Python 3.14 does.

use pyo3::prelude::*;
use pyo3::types::{PyIterator, PyTuple};
use pyo3::{BoundObject, ffi};

#[allow(clashing_extern_declarations, reason = "PyO3 declares these functions as never unwinding")]
unsafe extern "C-unwind" {
    fn PyObject_CallObject(callable: *mut ffi::PyObject, arguments: *mut ffi::PyObject) -> *mut ffi::PyObject;
    fn PyIter_Next(iterator: *mut ffi::PyObject) -> *mut ffi::PyObject;
}

/// Guard that stops the unwinding of a thread by blocking the thread.
struct BlockOnUnwind;

impl Drop for BlockOnUnwind {
    fn drop(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

/// Call `function` through a pointer. For a direct call, the compiler would merge the declarations above with those of PyO3, assume that
/// nothing unwinds, and remove the guard.
fn guarded<F: Copy>(function: F, call: impl FnOnce(F) -> *mut ffi::PyObject) -> *mut ffi::PyObject {
    let guard = BlockOnUnwind;
    let result = call(std::hint::black_box(function));
    std::mem::forget(guard);
    result
}

/// Call a Python callable with a tuple of arguments.
pub(crate) fn call<'py>(
    callable: &Bound<'py, PyAny>,
    arguments: impl IntoPyObject<'py, Target = PyTuple>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = callable.py();
    let arguments = arguments.into_pyobject(py).map_err(Into::into)?.into_bound();
    let function: unsafe extern "C-unwind" fn(_, _) -> _ = PyObject_CallObject;
    // SAFETY: the thread is attached, `arguments` is a tuple, and the result is a new reference or null with an exception.
    unsafe {
        let result = guarded(function, |function| function(callable.as_ptr(), arguments.as_ptr()));
        Bound::from_owned_ptr_or_err(py, result)
    }
}

/// Return the items of a Python iterator, which may be a generator.
pub(crate) fn items(iterator: Bound<'_, PyIterator>) -> impl Iterator<Item = PyResult<Bound<'_, PyAny>>> {
    let function: unsafe extern "C-unwind" fn(_) -> _ = PyIter_Next;
    std::iter::from_fn(move || {
        let py = iterator.py();
        // SAFETY: the thread is attached, and the result is a new reference, or null at the end and with an exception.
        let item = unsafe { Bound::from_owned_ptr_or_opt(py, guarded(function, |next| next(iterator.as_ptr()))) };
        item.map(Ok).or_else(|| PyErr::take(py).map(Err))
    })
}
