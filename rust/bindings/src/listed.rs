//! Extraction of sequences as lists.

use palaver_gossip::Error;
use pyo3::conversion::FromPyObjectOwned;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::convert::{NumberArgument, wrong_type};
use crate::error::{CoreException, CoreResult};

/// Sequence argument, copied to a Vec. The claimed length is not trusted: `range(10**13)` is a sequence, and `__len__` can be wrong.
pub(crate) struct ListArgument<T>(pub(crate) Vec<T>);

impl<'py, T: FromPyObjectOwned<'py>> FromPyObject<'_, 'py> for ListArgument<T> {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        check_sequence(&object)?;
        let mut list = Vec::new();
        for item in object.try_iter()? {
            list.try_reserve(1).map_err(|_| Error::Memory { what: "list" })?;
            list.push(item?.extract::<T>().map_err(Into::<PyErr>::into)?);
        }
        Ok(Self(list))
    }
}

/// Extract `count` numbers. A sequence of another length is rejected before its elements are read.
pub(crate) fn numbers(sequence: &Bound<'_, PyAny>, count: usize, what: &'static str) -> CoreResult<Vec<f64>> {
    check_sequence(sequence)?;
    let pairs = |got| Error::Pairs { what, expected: count, got };
    let length = sequence.len().unwrap_or(usize::MAX); // an error means that it is longer than any list
    if length != count {
        return Err(pairs(length).into());
    }
    let mut list = Vec::with_capacity(count);
    for number in sequence.try_iter()?.take(count + 1) {
        list.push(number?.extract::<NumberArgument>()?.0);
    }
    if list.len() == count { Ok(list) } else { Err(pairs(list.len()).into()) }
}

/// Raise TypeError for a str or dict, which are iterable but rarely intended, and for objects without a length, which may be endless.
fn check_sequence(object: &Bound<'_, PyAny>) -> PyResult<()> {
    let endless = object.len().is_err_and(|error| error.is_instance_of::<PyTypeError>(object.py()));
    if endless || object.is_instance_of::<PyString>() || object.is_instance_of::<PyDict>() {
        return Err(wrong_type("this must be a sequence", object));
    }
    Ok(())
}
