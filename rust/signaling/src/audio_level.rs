//! Fast path for the `audioLevel` with which a client reports that its user starts, continues or stops speaking.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::reply;
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::request::{JsonRpcEnvelopeFields, RequestId, set_once};
use crate::value::Value;

/// Highest `holdMs` that the protocol allows.
const MAX_HOLD_MS: i64 = 10_000;

/// Report of a client about the speech of its user.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AudioLevel<'a> {
    encoding: Encoding,
    id: Option<RequestId<'a>>,
    /// Level of the microphone, at most 1. It is 0 only at the end of speech.
    pub level: f64,
    /// Time for which the user counts as speaking, in milliseconds. 0 ends the speech.
    pub hold_ms: Option<u64>,
}

impl<'a> AudioLevel<'a> {
    /// Parse a message. Return None if it needs the slow path: another method, an error, silence, or any further parameter.
    pub fn read(message: &'a [u8], encoding: Encoding) -> Option<Self> {
        match encoding {
            Encoding::Json => read(JsonCursor::new(message)),
            Encoding::MessagePack => read(MsgpackCursor::new(message)),
        }
    }

    /// Return the reply as a WebSocket frame, or None for a notification.
    pub fn reply(&self) -> Option<Vec<u8>> {
        reply(self.encoding, self.id?, self.hold_ms.is_some().into(), |result| {
            if let Some(hold_ms) = self.hold_ms {
                result.key("holdMs");
                result.number(hold_ms);
            }
        })
    }
}

fn read<'a, P: FastPathParser<'a>>(mut cursor: P) -> Option<AudioLevel<'a>> {
    let mut envelope = JsonRpcEnvelopeFields::default();
    let (mut method, mut level, mut hold_ms) = (None, None, None);
    cursor.object(|cursor, key| match key {
        b"method" => set_once(&mut method, (cursor.string()?.0 == b"audioLevel").then_some(())?),
        b"params" if level.is_some() || hold_ms.is_some() => None,
        b"params" => cursor.object(|cursor, key| match (key, cursor.value(1)?) {
            (b"level", Value::Float(number)) if number > 0.0 && number <= 1.0 => set_once(&mut level, number),
            (b"level", Value::Integer(0)) => set_once(&mut level, 0.0),
            (b"holdMs", Value::Integer(number @ 0..=MAX_HOLD_MS)) => set_once(&mut hold_ms, number.unsigned_abs()),
            _ => None,
        }),
        _ => envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    method?;
    let level = level.filter(|&level| level > 0.0 || hold_ms == Some(0))?;
    Some(AudioLevel { encoding: P::ENCODING, id: envelope.finish()?, level, hold_ms })
}
