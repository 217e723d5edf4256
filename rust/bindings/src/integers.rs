//! Extractors for integer arguments. Their errors contain the argument's name and range.

use palaver_gossip::Error;
use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;

use crate::convert::with_rule;
use crate::error::CoreException;

/// Extract an integer from 0 to the maximum of its type.
fn integer<T: TryFrom<u64>>(given: &Bound<'_, PyAny>, what: &'static str, max: u64) -> PyResult<T> {
    let number: PyResult<u64> = given.extract();
    match number.map(T::try_from) {
        Ok(Ok(number)) => Ok(number),
        Err(error) if !error.is_instance_of::<PyOverflowError>(given.py()) => {
            Err(with_rule(error, &format!("{what} must be an int"), given))
        }
        Ok(Err(_)) | Err(_) => Err(CoreException::from(Error::Whole { what, max }).into()),
    }
}

/// Define a range-checked `from_py_with` extractor for each listed integer argument, and optionally a second one that also accepts None.
macro_rules! integer_arguments {
    ($($name:ident $(, $optional:ident)?: $number:ty, $what:literal;)+) => {$(
        pub(crate) fn $name(given: &Bound<'_, PyAny>) -> PyResult<$number> {
            integer(given, $what, <$number>::MAX as u64)
        }

        $(pub(crate) fn $optional(given: &Bound<'_, PyAny>) -> PyResult<Option<$number>> {
            if given.is_none() { Ok(None) } else { $name(given).map(Some) }
        })?
    )+};
}

integer_arguments! {
    burst: u32, "burst";
    epoch: u64, "epoch";
    first_seq: u64, "first_seq";
    issued_at: u64, "issued_at";
    kind: u8, "kind";
    load, maybe_load: u16, "load";
    members: usize, "members";
    not_after: u64, "not_after";
    queue: usize, "queue";
    reader: u64, "reader";
    request_id: u64, "request_id";
    seed, maybe_seed: u64, "seed";
    seq: u64, "seq";
    sessions, maybe_sessions: u32, "sessions";
    type_: u8, "type";
}

#[cfg(feature = "tools")]
integer_arguments! { nodes, maybe_nodes: usize, "nodes"; }
