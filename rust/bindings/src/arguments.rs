//! Extractors for arguments that PyO3 can convert itself, with error messages in the style of the core.

use std::ops::Deref;
use std::path::PathBuf;

use palaver_gossip::Error;
use pyo3::PyClass;
use pyo3::exceptions::{PyTypeError, PyUnicodeEncodeError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::pyclass::boolean_struct::True;
use pyo3::types::{PyDict, PyTuple};

use crate::convert::{with_rule, wrong_type};
use crate::error::CoreException;
use crate::toolkit::production_node::ProductionNode;

/// Python `bytes` argument that stays valid while the GIL is released.
pub(crate) struct BytesArgument<T = PyBackedBytes>(pub(crate) T);

/// Bytes borrowed from an immutable Python object.
pub(crate) type BorrowedBytesArgument<'a> = BytesArgument<&'a [u8]>;

impl<T: Deref<Target = [u8]>> Deref for BytesArgument<T> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for BytesArgument {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl<'a, 'py, T: FromPyObject<'a, 'py>> FromPyObject<'a, 'py> for BytesArgument<T> {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        object.extract().map(Self).map_err(|_| wrong_type("this must be bytes", &object))
    }
}

/// Argument that must be an instance of the native class `T`.
pub(crate) struct NativeObjectArgument<'a, T>(&'a T);

impl<T> Deref for NativeObjectArgument<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0
    }
}

impl<'a, 'py, T: PyClass<Frozen = True> + Sync> FromPyObject<'a, 'py> for NativeObjectArgument<'a, T> {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let found = object.cast::<T>();
        let found = found.map_err(|_| wrong_type(&format!("this must be a {}", T::NAME), &object))?;
        Ok(Self(found.get()))
    }
}

/// Run `super().__init__` of a Python subclass: pass a new `T` to `adopt`. For `T` itself, `__new__` has done everything.
pub(crate) fn initialize<'py, T: PyClass>(
    instance: &Bound<'py, T>,
    (args, kwargs): (&Bound<'py, PyTuple>, Option<&Bound<'py, PyDict>>),
    adopt: impl FnOnce(Bound<'py, T>),
) -> PyResult<()> {
    if !instance.as_any().is_exact_instance_of::<T>() && !instance.as_any().is_instance_of::<ProductionNode>() {
        adopt(instance.py().get_type::<T>().call(args, kwargs)?.cast_into()?);
    }
    Ok(())
}

pub(crate) struct PathArgument(pub(crate) PathBuf);

impl<'py> FromPyObject<'_, 'py> for PathArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        object.extract().map(Self).map_err(|error: PyErr| {
            if error.is_instance_of::<PyUnicodeEncodeError>(object.py()) {
                CoreException::from(Error::Surrogate).into()
            } else {
                with_rule(error, "a path is a str or an os.PathLike of one", &object)
            }
        })
    }
}

/// Return the value of an optional argument that has two names. Raise TypeError if both were given.
pub(crate) fn at_most_one<T>(values: [Option<T>; 2], [name, alias]: [&str; 2]) -> PyResult<Option<T>> {
    match values {
        [Some(_), Some(_)] => {
            Err(PyTypeError::new_err(format!("pass {name} or {alias}, not both; nothing was changed")))
        }
        [value, None] | [None, value] => Ok(value),
    }
}

/// Return the value of a required argument that has two names. Raise TypeError unless exactly one was given.
pub(crate) fn exactly_one<T>(values: [Option<T>; 2], names: [&str; 2]) -> PyResult<T> {
    at_most_one(values, names)?
        .ok_or_else(|| PyTypeError::new_err(format!("the argument {} is missing; nothing was changed", names[1])))
}

pub(crate) fn boolean(given: &Bound<'_, PyAny>) -> PyResult<bool> {
    given.extract().map_err(|_| wrong_type("this must be a bool", given))
}

pub(crate) fn optional_boolean(given: &Bound<'_, PyAny>) -> PyResult<Option<bool>> {
    if given.is_none() { Ok(None) } else { boolean(given).map(Some) }
}
