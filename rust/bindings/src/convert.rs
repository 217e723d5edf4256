//! Conversion between Python and core values, and the only access to the clock and the system's random numbers.

use std::borrow::Cow;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::time::{SystemTime, UNIX_EPOCH};

use palaver_gossip::{Error, IdHashBuilder, MemberEntry, Status, Time};
use pyo3::exceptions::{PyOSError, PyOverflowError, PyTypeError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::sync::critical_section::with_critical_section;
use pyo3::types::{PyByteArray, PyDict, PyInt, PyString};

use crate::error::{CoreException, CoreResult};
use crate::names::id_text;

pub(crate) struct IncarnationArgument(pub(crate) u64);

impl<'py> FromPyObject<'_, 'py> for IncarnationArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        let number = object.cast::<PyInt>().map_err(|_| wrong_type("an incarnation must be an int", &object))?;
        Ok(Self(number.extract().map_err(|_| Error::Incarnation)?))
    }
}

pub(crate) struct StatusArgument(pub(crate) Status);

impl<'py> FromPyObject<'_, 'py> for StatusArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        let word = object.cast::<PyString>().map_err(|_| wrong_type("a status is a str", &object))?;
        Ok(Self(word.to_str().unwrap_or_default().parse()?)) // a str that is not valid Unicode is no status
    }
}

/// Return the UTF-8 form of a str. Fails for lone surrogates, which have none.
pub(crate) fn text<'a>(object: Borrowed<'a, '_, PyAny>) -> CoreResult<&'a str> {
    if !object.is_instance_of::<PyString>() {
        return Err(wrong_type("a text is a str", &object).into());
    }
    Ok(object.extract().map_err(|_| Error::Surrogate)?)
}

#[derive(Clone, Copy)]
pub(crate) struct TextArgument<'a>(pub(crate) &'a str);

impl<'a, 'py> FromPyObject<'a, 'py> for TextArgument<'a> {
    type Error = CoreException;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> CoreResult<Self> {
        text(object).map(Self)
    }
}

/// Argument that is bytes, or a str that is encoded as UTF-8.
pub(crate) struct BytesOrText<'a>(pub(crate) Cow<'a, [u8]>);

impl<'a, 'py> FromPyObject<'a, 'py> for BytesOrText<'a> {
    type Error = CoreException;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> CoreResult<Self> {
        if let Ok(bytes) = object.extract::<&[u8]>() {
            Ok(Self(bytes.into()))
        } else if object.is_instance_of::<PyString>() {
            Ok(Self(text(object)?.as_bytes().into()))
        } else if let Ok(bytes) = object.cast::<PyByteArray>() {
            Ok(Self(bytes.to_vec().into()))
        } else {
            Err(wrong_type("this must be bytes or str", &object).into())
        }
    }
}

/// Extract a non-negative int. `what` names the counted objects in errors.
pub(crate) fn count(number: &Bound<'_, PyAny>, what: &'static str) -> CoreResult<usize> {
    let number =
        number.cast::<PyInt>().map_err(|_| wrong_type(&format!("the number of {what} must be an int"), number))?;
    Ok(number.extract().map_err(|_| Error::Count { what })?)
}

/// Extract a non-negative int, or return `default` if the argument is absent.
pub(crate) fn count_or(default: usize, number: Option<&Bound<'_, PyAny>>, what: &'static str) -> CoreResult<usize> {
    number.map_or(Ok(default), |number| count(number, what))
}

/// Float argument. An int that is too large for a float becomes infinite, so that the range check of the caller rejects it.
#[derive(Clone, Copy)]
pub(crate) struct NumberArgument(pub(crate) f64);

impl<'py> FromPyObject<'_, 'py> for NumberArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        match object.extract() {
            Ok(number) => Ok(Self(number)),
            Err(error) if error.is_instance_of::<PyOverflowError>(object.py()) => {
                Ok(Self(if object.lt(0).unwrap_or(false) { f64::NEG_INFINITY } else { f64::INFINITY }))
            }
            Err(error) => Err(with_rule(error, "this must be a number", &object)),
        }
    }
}

pub(crate) fn seconds(NumberArgument(seconds): NumberArgument) -> CoreResult<Time> {
    Ok(Time::new(seconds)?)
}

/// Return the given time, or `time.monotonic()`.
pub(crate) fn now(py: Python<'_>, given: Option<NumberArgument>) -> CoreResult<Time> {
    static MONOTONIC: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    match given {
        Some(given) => seconds(given),
        None => seconds(MONOTONIC.import(py, "time", "monotonic")?.call0()?.extract()?),
    }
}

/// Return the given Unix time in seconds, or the system's.
pub(crate) fn wall_clock(given: Option<NumberArgument>) -> CoreResult<f64> {
    match given {
        Some(given) => Ok(seconds(given)?.seconds()),
        None => Ok(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64())),
    }
}

/// Items of a dict, copied before they are converted, because extracting a number can run Python code that changes the dict.
pub(crate) struct DictItems<'py>(pub(crate) Vec<(Bound<'py, PyAny>, Bound<'py, PyAny>)>);

impl<'py> FromPyObject<'_, 'py> for DictItems<'py> {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let dict = object.cast::<PyDict>().map_err(|_| wrong_type("this must be a dict", &object))?;
        Ok(Self(with_critical_section(&dict, || dict.iter().collect())))
    }
}

/// Convert table entries to the Python dict `{id: (incarnation, status, last_heartbeat)}`.
pub(crate) fn members<'py>(
    py: Python<'py>,
    rows: impl IntoIterator<Item = MemberEntry>,
) -> PyResult<Bound<'py, PyDict>> {
    let members = PyDict::new(py);
    for entry in rows {
        members.set_item(id_text(py, &entry.id), row(py, &entry))?;
    }
    Ok(members)
}

/// Convert a table entry to the Python tuple `(incarnation, status, last_heartbeat)`.
pub(crate) fn row<'py>(py: Python<'py>, entry: &MemberEntry) -> (u64, Bound<'py, PyString>, f64) {
    let MemberEntry { precedence, last_heartbeat, .. } = entry;
    (precedence.incarnation(), status_text(py, precedence.status()), last_heartbeat.seconds())
}

pub(crate) fn status_text(py: Python<'_>, status: Status) -> Bound<'_, PyString> {
    static WORDS: PyOnceLock<[Py<PyString>; 6]> = PyOnceLock::new();
    let words = WORDS.get_or_init(py, || Status::ALL.map(|status| PyString::intern(py, status.as_str()).unbind()));
    words[status as usize].bind(py).clone()
}

/// Return a hasher with a random seed, which is unknown outside of the process.
pub(crate) fn hasher() -> IdHashBuilder {
    IdHashBuilder::new(RandomState::new().hash_one(0))
}

/// Return random bytes from the operating system.
pub(crate) fn random<const N: usize>() -> PyResult<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| PyOSError::new_err(format!("cannot get random bytes from the system: {error}")))?;
    Ok(bytes)
}

/// Return the given seed, or a random one from the operating system.
pub(crate) fn seed_or_random(seed: Option<u64>) -> PyResult<u64> {
    seed.map_or_else(|| random().map(u64::from_le_bytes), Ok)
}

/// Copy the listed fields of a struct into a Python dict, with the field names as keys.
macro_rules! set_fields {
    ($dict:ident, $struct:ident: $($name:ident),+) => {
        $($dict.set_item(stringify!($name), $struct.$name)?;)+
    };
}
pub(crate) use set_fields;

/// Reword a TypeError of PyO3 as "`rule`, not (type of `got`)". Return other errors unchanged.
pub(crate) fn with_rule(error: PyErr, rule: &str, got: &Bound<'_, PyAny>) -> PyErr {
    if error.is_instance_of::<PyTypeError>(got.py()) { wrong_type(rule, got) } else { error }
}

pub(crate) fn wrong_type(rule: &str, got: &Bound<'_, PyAny>) -> PyErr {
    let name = got.get_type().name().map_or_else(|_| "another type".to_owned(), |name| name.to_string());
    PyTypeError::new_err(format!("{rule}, not {name}; nothing was changed"))
}
