//! Fast path for the common fields of all client requests (JSON-RPC 2.0 § 4).

use std::ops::Range;

use crate::fast_path_parser::FastPathParser;

const MAX_ID_NUMBER: u64 = i64::MAX as u64;
const MAX_ID_CHARACTERS: usize = 64;
const MAX_NAME: usize = 128;
const MAX_QUEUE: u64 = 7;

/// Id of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestId<'a> {
    /// Integer from 0 to 2^63 - 1.
    Number(u64),
    /// At most 64 characters of printable ASCII.
    Text(&'a str),
}

/// JSON-RPC fields that all requests have: `jsonrpc` and `id`.
#[derive(Default)]
pub(crate) struct JsonRpcEnvelopeFields<'a> {
    version: Option<()>,
    id: Option<RequestId<'a>>,
    /// Only validated, because a client with a stopped queue has no fast path.
    queue: Option<u64>,
}

impl<'a> JsonRpcEnvelopeFields<'a> {
    /// Parse the value of the top-level field `key`. Return None if the message needs the slow path.
    pub(crate) fn field<P: FastPathParser<'a>>(&mut self, cursor: &mut P, key: &[u8]) -> Option<()> {
        match key {
            b"jsonrpc" => set_once(&mut self.version, (cursor.string()?.0 == b"2.0").then_some(())?),
            b"id" => set_once(&mut self.id, request_id(cursor)?),
            b"queue" => set_once(&mut self.queue, number_up_to(cursor, MAX_QUEUE)?),
            b"restart" | b"traceparent" => None,
            _ => cursor.scalar(),
        }
    }

    /// Return the request's id, `Some(None)` for a notification, or None if the `jsonrpc` field is missing.
    pub(crate) fn finish(self) -> Option<Option<RequestId<'a>>> {
        self.version.map(|()| self.id)
    }
}

/// Store a parsed value in an empty field. Return None if the field was already set, because a duplicate key needs the slow path.
pub(crate) fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

fn request_id<'a>(cursor: &mut impl FastPathParser<'a>) -> Option<RequestId<'a>> {
    if cursor.is_string()? {
        let (text, _) = cursor.string()?;
        return (text.len() <= MAX_ID_CHARACTERS).then_some(RequestId::Text(str::from_utf8(text).ok()?));
    }
    Some(RequestId::Number(number_up_to(cursor, MAX_ID_NUMBER)?))
}

/// Parse a name or id of printable ASCII. Return it with its range in the message.
pub(crate) fn name<'a>(cursor: &mut impl FastPathParser<'a>) -> Option<(&'a [u8], Range<usize>)> {
    cursor.string().filter(|(name, _)| (1..=MAX_NAME).contains(&name.len()))
}

pub(crate) fn number_up_to<'a>(cursor: &mut impl FastPathParser<'a>, limit: u64) -> Option<u64> {
    cursor.number().filter(|number| *number <= limit)
}
