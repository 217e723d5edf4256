//! Fast path for the `audioLevel` that a client without `holdMs` repeats every second while its user speaks.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::reply;
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::request::{JsonRpcEnvelopeFields, RequestId, set_once};
use crate::value::Value;

/// Report of a client that its user speaks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AudioLevel<'a> {
    encoding: Encoding,
    id: Option<RequestId<'a>>,
    /// Level of the microphone, above 0 and at most 1.
    pub level: f64,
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
        reply(self.encoding, self.id?, 0, |_| ())
    }
}

fn read<'a, P: FastPathParser<'a>>(mut cursor: P) -> Option<AudioLevel<'a>> {
    let mut envelope = JsonRpcEnvelopeFields::default();
    let (mut method, mut level) = (None, None);
    cursor.object(|cursor, key| match key {
        b"method" => set_once(&mut method, (cursor.string()?.0 == b"audioLevel").then_some(())?),
        b"params" if level.is_some() => None,
        b"params" => cursor.object(|cursor, key| match (key, cursor.value(1)?) {
            (b"level", Value::Float(number)) if number > 0.0 && number <= 1.0 => set_once(&mut level, number),
            _ => None,
        }),
        _ => envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    method?;
    Some(AudioLevel { encoding: P::ENCODING, id: envelope.finish()?, level: level? })
}
