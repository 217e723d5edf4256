//! Support for `pickle` and `copy` in the classes that are values. `python/palaver/core/pickling.py` has the classes that refuse.

use pyo3::prelude::*;
use pyo3::{IntoPyObjectExt, PyTypeInfo};

/// Result of `__reduce__`: a callable that creates the copy, and its arguments.
pub(crate) type Reduced<'py> = PyResult<(Bound<'py, PyAny>, Bound<'py, PyAny>)>;

/// Describe a copy as a call of the class `T` with a tuple of `arguments`.
pub(crate) fn by_constructor<'py, T: PyTypeInfo>(py: Python<'py>, arguments: impl IntoPyObject<'py>) -> Reduced<'py> {
    Ok((py.get_type::<T>().into_any(), arguments.into_bound_py_any(py)?))
}

/// Describe a copy as a call of `T._restore` with a tuple of `arguments`. Pickles may be stored, so later releases must accept the same.
pub(crate) fn by_restore<'py, T: PyTypeInfo>(py: Python<'py>, arguments: impl IntoPyObject<'py>) -> Reduced<'py> {
    Ok((py.get_type::<T>().getattr("_restore")?, arguments.into_bound_py_any(py)?))
}
