//! Fast path for `sendMessage` to a whole room: the request, its reply, and the event `message` in both encodings.
//!
//! The fields and their limits are those of `palaver/protocol/methods/conversation.py` and `palaver/protocol/events.py`;
//! `tests/properties/test_fast_messages.py` compares the two paths.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::{MessageEncoder, reply};
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::relay_frames::EventPosition;
use crate::request::{JsonRpcEnvelopeFields, RequestId, name, set_once};
use crate::value::{MAX_DEPTH, Value};

/// Maximum size of a message's data as JSON, in bytes.
const MAX_DATA: usize = 16 * 1024;
/// Maximum size of a request that is parsed, in bytes. Bounds the memory of the parsed data.
const MAX_REQUEST: usize = 2 * MAX_DATA;
/// Number of fields of the event, without those of its position in the log.
const EVENT_FIELDS: u8 = 6;

/// Client request to send a reliable message to all other participants, without retaining it.
#[derive(Clone, Debug, PartialEq)]
pub struct RoomMessage<'a> {
    encoding: Encoding,
    request: Option<RequestId<'a>>,
    /// Topic of the message, in printable ASCII.
    pub topic: &'a str,
    /// Message id that the client has chosen, in printable ASCII.
    pub id: Option<&'a str>,
    data: Value<'a>,
    data_as_json: Vec<u8>,
}

/// Fields that the node adds to a message when it accepts the message.
#[derive(Clone, Copy, Debug)]
pub struct MessageStamp<'a> {
    /// Peer id of the sender.
    pub from: &'a str,
    /// Identity of the sender.
    pub identity: &'a str,
    /// Id of the message.
    pub id: &'a str,
    /// Time of the message, in milliseconds since the Unix epoch.
    pub at: u64,
}

impl<'a> RoomMessage<'a> {
    /// Parse a request in O(bytes) time. Return None if it needs the slow path: another method, an error, a repeated field, `to`, `keep`,
    /// `lossy`, a topic or id that is not printable ASCII, or unusual data such as a number with an exponent.
    pub fn read(message: &'a [u8], encoding: Encoding) -> Option<Self> {
        match encoding {
            _ if message.len() > MAX_REQUEST => None,
            Encoding::Json => read(JsonCursor::new(message)),
            Encoding::MessagePack => read(MsgpackCursor::new(message)),
        }
    }

    /// Return the reply as a WebSocket frame, or None for a notification.
    pub fn reply(&self, stamp: &MessageStamp<'_>) -> Option<Vec<u8>> {
        reply(self.encoding, self.request?, 2, |result| write_id_and_time(result, stamp))
    }

    /// Encode the fields of the event, which are the same for all receivers.
    pub fn body(&self, encoding: Encoding, stamp: &MessageStamp<'_>) -> MessageBody {
        let mut body = MessageEncoder::new(encoding, 256 + self.data_as_json.len());
        body.open(EVENT_FIELDS);
        for (key, text) in [("from", stamp.from), ("identity", stamp.identity), ("topic", self.topic)] {
            body.key(key);
            body.any_text(text);
        }
        body.key("data");
        match encoding {
            Encoding::Json => body.raw(&self.data_as_json),
            Encoding::MessagePack => self.data.write(&mut body),
        }
        write_id_and_time(&mut body, stamp);
        body.close();
        MessageBody(body)
    }
}

/// Encoded fields of a `message` event.
pub struct MessageBody(MessageEncoder);

impl MessageBody {
    /// Return the fields as one encoded object, as the room's log keeps them.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// Return the WebSocket frame for one receiver, or None above 64 KiB, which only the names in the stamp can cause.
    pub fn frame(&self, at: EventPosition) -> Option<Vec<u8>> {
        let Self(MessageEncoder { encoding, bytes }) = self;
        let mut event = MessageEncoder::new(*encoding, 128 + bytes.len());
        event.open_event(b"message", EVENT_FIELDS, at);
        if *encoding == Encoding::Json {
            event.raw(b",");
        }
        event.raw(&bytes[1..]);
        event.close();
        event.into_frame()
    }
}

fn write_id_and_time(encoder: &mut MessageEncoder, stamp: &MessageStamp<'_>) {
    encoder.key("id");
    encoder.any_text(stamp.id);
    encoder.key("at");
    encoder.number(stamp.at);
}

fn read<'a, P: FastPathParser<'a>>(mut cursor: P) -> Option<RoomMessage<'a>> {
    let mut envelope = JsonRpcEnvelopeFields::default();
    let [mut method, mut params] = [None; 2];
    let (mut topic, mut id, mut data) = (None, None, None);
    cursor.object(|cursor, key| match key {
        b"method" => set_once(&mut method, (cursor.string()?.0 == b"sendMessage").then_some(())?),
        b"params" => {
            set_once(&mut params, ())?;
            cursor.object(|cursor, key| match key {
                b"topic" => set_once(&mut topic, name(cursor)?.0),
                b"data" => set_once(&mut data, cursor.value(MAX_DEPTH)?),
                b"id" if id.is_none() => cursor.null_or(|cursor| set_once(&mut id, name(cursor)?.0)),
                b"id" => None,
                b"to" => cursor.null_or(|_| None),
                b"keep" | b"lossy" => (!cursor.boolean()?).then_some(()),
                _ => cursor.scalar(),
            })
        }
        _ => envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    method?;
    let (request, topic, data) = (envelope.finish()?, str::from_utf8(topic?).ok()?, data?);
    let id = id.map(str::from_utf8).transpose().ok()?;
    let mut json = MessageEncoder::new(Encoding::Json, 256);
    data.write(&mut json);
    let data_as_json = Some(json.bytes).filter(|json| json.len() <= MAX_DATA)?;
    Some(RoomMessage { encoding: P::ENCODING, request, topic, id, data, data_as_json })
}
