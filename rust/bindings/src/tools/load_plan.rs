//! Conversion of a load plan from the attributes of `palaver.cli.bench.plan.Plan`.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use palaver_load as load;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::convert::wrong_type;
use crate::error::ArgumentError;

/// Type that can be converted from an attribute of a Python load plan.
trait FromLoadPlanField: Sized {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self>;
}

fn field<T: FromLoadPlanField>(object: &Bound<'_, PyAny>, name: &str) -> PyResult<T> {
    let py = object.py();
    match T::read(&object.getattr(name)?, name) {
        Err(error) if error.is_instance_of::<PyTypeError>(py) => {
            let owner = object.get_type().name()?;
            let failure = PyTypeError::new_err(format!("failed to extract field {owner}.{name}"));
            failure.set_cause(py, Some(error));
            Err(failure)
        }
        read => read,
    }
}

/// Implement [`FromLoadPlanField`] for structs whose fields have the same names in Python.
macro_rules! read_by_name {
    ($($struct:ident { $($name:ident),+ })+) => {$(
        impl FromLoadPlanField for load::$struct {
            fn read(given: &Bound<'_, PyAny>, _: &str) -> PyResult<Self> {
                Ok(Self { $($name: field(given, stringify!($name))?),+ })
            }
        }
    )+};
}

read_by_name! {
    Client { target, headers, opening, back, goodbye, source, reads, words, churns }
    Flow { stage, sender, receivers, messages, prologue, epilogue, arrival, reply, burst, limit, inquiry }
    Inquiry { fence, fenced, requests }
    Message { parts, binary }
    Request { seat, message, reply }
    Returns { codes, ticket, never }
    Routine { request, period, times, silence, requires, excludes }
    Script { stage, calls, seats, setup, routines, markers, reconnect_timeout }
    Step { send, expect, capture }
    Timing { connect, settle, warm_up, measure, drain, rounds }
    Tls { name, roots, verified, resumes }
}

/// Implement [`FromLoadPlanField`] for each pair `type: extracted`: PyO3 extracts the second type, which is converted to the first.
macro_rules! read_as {
    ($($type:ty: $extracted:ty),+) => {$(
        impl FromLoadPlanField for $type {
            fn read(given: &Bound<'_, PyAny>, _: &str) -> PyResult<Self> {
                let extracted: $extracted = given.extract()?;
                Ok(extracted.into())
            }
        }
    )+};
}

read_as! {
    bool: bool, u16: u16, u32: u32, u64: u64, usize: usize, f64: f64, String: String,
    Arc<str>: &str, Arc<[u8]>: Cow<'_, [u8]>, Vec<u8>: Cow<'_, [u8]>
}

impl<T: FromLoadPlanField> FromLoadPlanField for Option<T> {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self> {
        if given.is_none() { Ok(None) } else { T::read(given, name).map(Some) }
    }
}

impl<T: FromLoadPlanField> FromLoadPlanField for Vec<T> {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self> {
        given.try_iter()?.map(|item| T::read(&item?, name)).collect()
    }
}

impl FromLoadPlanField for load::Part {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self> {
        if let Ok(bytes) = FromLoadPlanField::read(given, name) {
            Ok(Self::Bytes(bytes))
        } else if let Ok(client) = given.extract() {
            Ok(Self::Captured(client))
        } else if let Ok(word) = given.cast::<PyString>() {
            Ok(if word == "ticket" { Self::Ticket } else { Self::Word })
        } else if given.is(given.py().Ellipsis()) {
            Ok(Self::Number)
        } else if given.is_none() {
            Ok(Self::Seen)
        } else {
            let rule = "a part of a message is bytes, the index of a client, a word, ..., or None";
            Err(wrong_type(rule, given))
        }
    }
}

impl FromLoadPlanField for load::Stage {
    fn read(given: &Bound<'_, PyAny>, _: &str) -> PyResult<Self> {
        let pace = load::Pace::new(field(given, "window")?, field(given, "rate")?, field(given, "churn")?);
        let pace = pace.map_err(|error| ArgumentError::new_err(error.to_string()))?;
        Ok(Self { name: field(given, "name")?, pace })
    }
}

impl FromLoadPlanField for Duration {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self> {
        let value: f64 = given.extract()?;
        Self::try_from_secs_f64(value)
            .map_err(|_| ArgumentError::new_err(format!("timing.{name} must be seconds from 0, not {value}")))
    }
}

impl FromLoadPlanField for IpAddr {
    fn read(given: &Bound<'_, PyAny>, name: &str) -> PyResult<Self> {
        address(given.extract()?, name)
    }
}

fn address(text: &str, what: &str) -> PyResult<IpAddr> {
    text.parse().map_err(|_| ArgumentError::new_err(format!("{what} must be an IP address, not {text:?}")))
}

pub(super) fn plan(given: &Bound<'_, PyAny>) -> PyResult<load::Plan> {
    let host: String = field(given, "host")?;
    Ok(load::Plan {
        address: SocketAddr::new(address(&host, "host")?, field(given, "port")?),
        other_hosts: field(given, "other_hosts")?,
        host: field(given, "authority")?,
        tls: field(given, "tls")?,
        clients: field(given, "clients")?,
        stages: field(given, "stages")?,
        flows: field(given, "flows")?,
        scripts: field(given, "scripts")?,
        connecting: field(given, "connecting")?,
        first_clients: field(given, "first_clients")?,
        error: field(given, "error")?,
        reason: field(given, "reason")?,
        refused: field(given, "refused")?,
        after: field(given, "after")?,
        moved: field(given, "moved")?,
        numbered: field(given, "numbered")?,
        returns: field(given, "returns")?,
        timing: field(given, "timing")?,
    })
}
