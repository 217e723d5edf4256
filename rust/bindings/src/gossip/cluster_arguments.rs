//! Arguments of cluster nodes: keys, addresses, and settings by name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::str::FromStr;

use palaver_driver::Seed;
use palaver_gossip::engine::{AdmissionPolicy, EngineConfig, Tags};
use palaver_gossip::{AdmissionTicket, Error, MessageId, PublicKey};
use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::arguments::{BorrowedBytesArgument, BytesArgument};
use crate::convert::{DictItems, TextArgument, text, with_rule};
use crate::error::{ArgumentError, CoreException, CoreResult};
use crate::listed::ListArgument;

/// Optional argument with a list of Ed25519 public keys.
pub(crate) type PublicKeys = Option<ListArgument<BytesArgument>>;

fn key(bytes: &BytesArgument) -> CoreResult<[u8; 32]> {
    let key = *Error::check_length("public key", bytes)?;
    PublicKey::from_bytes(&key)?;
    Ok(key)
}

fn keys<C: FromIterator<[u8; 32]>>(given: ListArgument<BytesArgument>) -> CoreResult<C> {
    given.0.iter().map(key).collect()
}

/// Build the admission rules from Python's lists of public keys: see [`AdmissionPolicy::of`].
pub(crate) fn admission(
    authorities: PublicKeys,
    allowed: PublicKeys,
    administrators: PublicKeys,
) -> CoreResult<AdmissionPolicy> {
    let administrators = administrators.map(keys).transpose()?.unwrap_or_default();
    Ok(AdmissionPolicy::of(authorities.map(keys).transpose()?, allowed.map(keys).transpose()?, administrators)?)
}

pub(crate) fn admission_ticket(given: Option<BorrowedBytesArgument<'_>>) -> Result<Option<AdmissionTicket>, Error> {
    given.map(|bytes| AdmissionTicket::from_bytes(&bytes)).transpose()
}

/// Parse a str, or a tuple of host and port. The error message has `rule` before the text, and `advice` after it.
fn parse_address<T: FromStr>(object: Borrowed<'_, '_, PyAny>, rule: &str, advice: &str) -> CoreResult<T> {
    let text: Cow<'_, str> = match object.cast::<PyTuple>().ok().and_then(|pair| pair.extract::<(String, i64)>().ok()) {
        Some((host, port)) if host.contains(':') => format!("[{host}]:{port}").into(),
        Some((host, port)) => format!("{host}:{port}").into(),
        None => text(object)?.into(),
    };
    text.parse()
        .map_err(|_| ArgumentError::new_err(format!("{rule}, not {text:?}{advice}; nothing was changed")).into())
}

pub(crate) struct Address(pub(crate) SocketAddr);

impl<'py> FromPyObject<'_, 'py> for Address {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        parse_address(object, "an address must be IP:PORT or [IPv6]:PORT", ": resolve host names first").map(Self)
    }
}

pub(crate) fn addresses(given: ListArgument<Address>) -> Vec<SocketAddr> {
    given.0.into_iter().map(|Address(address)| address).collect()
}

/// Seed argument, which may be a host name with a port.
pub(crate) struct SeedArgument(Seed);

impl<'py> FromPyObject<'_, 'py> for SeedArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        parse_address(object, "a seed must be HOST:PORT, IP:PORT or [IPv6]:PORT", "").map(Self)
    }
}

pub(crate) fn seed_list(given: ListArgument<SeedArgument>) -> Vec<Seed> {
    given.0.into_iter().map(|SeedArgument(seed)| seed).collect()
}

/// Apply a Python dict of engine settings to `config`, and validate the result.
pub(crate) fn configure(config: &mut EngineConfig, settings: Option<DictItems<'_>>) -> CoreResult<()> {
    let Some(DictItems(settings)) = settings else { return Ok(()) };
    for (name, value) in settings {
        let TextArgument(name) = name.extract()?;
        if let Some(field) = config.number(name) {
            *field = number(name, "a number", &value)?;
        } else if let Some(field) = config.count(name) {
            *field = number(name, "an int", &value)?;
        } else {
            return Err(ArgumentError::new_err(format!(
                "there is no setting {name:?} of the engine; nothing was changed"
            ))
            .into());
        }
    }
    Ok(config.check()?)
}

/// Extract the value of the setting `name`. `kind` describes the expected type in the error message.
fn number<'py, T>(name: &str, kind: &str, value: &Bound<'py, PyAny>) -> PyResult<T>
where
    T: for<'a> FromPyObject<'a, 'py, Error = PyErr>,
{
    value.extract().map_err(|error: PyErr| {
        if error.is_instance_of::<PyOverflowError>(value.py()) {
            ArgumentError::new_err(format!("{name} is too large or negative; nothing was changed"))
        } else {
            with_rule(error, &format!("{name} must be {kind}"), value)
        }
    })
}

/// Convert a dict of texts to tags.
pub(crate) fn tags(given: Option<DictItems<'_>>) -> CoreResult<Tags> {
    let mut pairs = BTreeMap::new();
    for (name, value) in given.map(|given| given.0).unwrap_or_default() {
        pairs.insert(
            name.extract::<TextArgument<'_>>()?.0.to_owned(),
            value.extract::<TextArgument<'_>>()?.0.to_owned(),
        );
    }
    Ok(Tags::new(&pairs)?)
}

/// Convert a text argument whose default differs from every value, so that None is refused.
pub(crate) fn given_text(given: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    Ok(Some(given.extract::<TextArgument<'_>>()?.0.to_owned()))
}

/// Return the text that identifies the calling program.
pub(crate) fn this_program(py: Python<'_>) -> PyResult<String> {
    py.import(module_name!("program"))?.getattr("identify_program")?.call0()?.extract()
}

pub(crate) fn program_hash(name: &str) -> u64 {
    u64::from_le_bytes(*MessageId::of(name.as_bytes()).as_bytes().first_chunk().expect("an id has 16 bytes"))
}
