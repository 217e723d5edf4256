//! Parser for the room that a client names in the URL of its WebSocket.

use pyo3::prelude::*;

/// Return the value of `?room=` in the first bytes of a request for `path`, or None if it is missing, empty or incomplete.
#[pyfunction]
pub(crate) fn room_hint(start: &[u8], path: &str) -> Option<String> {
    let rest = start.strip_prefix(b"GET ")?.strip_prefix(path.as_bytes())?.strip_prefix(b"?")?;
    let query = rest.split_inclusive(|&byte| byte == b' ').next()?;
    match query.split_inclusive(|&byte| byte == b'&').find_map(|parameter| parameter.strip_prefix(b"room="))? {
        [value @ .., b' ' | b'&'] if !value.is_empty() => Some(unescape(value)),
        _ => None,
    }
}

/// Decode a value of application/x-www-form-urlencoded. An invalid escape stays as it is.
fn unescape(mut value: &[u8]) -> String {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let mut decoded = Vec::with_capacity(value.len());
    while let Some(&byte) = value.split_off_first() {
        if let (b'%', [high, low, rest @ ..]) = (byte, value)
            && let (Some(high), Some(low)) = (digit(high), digit(low))
        {
            decoded.push((high << 4 | low) as u8);
            value = rest;
        } else {
            decoded.push(if byte == b'+' { b' ' } else { byte });
        }
    }
    String::from_utf8_lossy(&decoded).into_owned()
}
