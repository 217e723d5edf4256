//! Fast path for client heartbeats whose numbers are all integers.
//!
//! The fields and their limits are those of `palaver/protocol/methods/session.py`; a test in `tests/unit/signaling` compares
//! the two.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::reply;
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::request::{JsonRpcEnvelopeFields, RequestId, number_up_to, set_once};

const MAX_CLOCK: u64 = 1 << 53;
const MAX_COUNT: u64 = (1 << 53) - 1;
const MAX_MILLIS: u64 = 1_000_000_000;

/// Heartbeat of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat<'a> {
    encoding: Encoding,
    /// Id of the request, or None for a notification, which gets no reply.
    pub id: Option<RequestId<'a>>,
    t: u64,
    /// Sequence number of the latest room event that the client has received, if given.
    pub seq_seen: Option<u64>,
}

impl<'a> Heartbeat<'a> {
    /// Maximum size in bytes of messages that are parsed as a heartbeat. Longer ones are rare.
    const MAX_BYTES: usize = 256;

    /// Parse a message. Return None if it needs the slow path: another method, an error, a repeated field, or a number that is no integer.
    pub fn read(message: &'a [u8], encoding: Encoding) -> Option<Self> {
        match encoding {
            _ if message.len() > Self::MAX_BYTES => None,
            Encoding::Json => read(JsonCursor::new(message)),
            Encoding::MessagePack => read(MsgpackCursor::new(message)),
        }
    }

    /// Return the reply as a WebSocket frame, or None for a notification. `server_time` is Unix time in milliseconds, and `seq` is the
    /// number of the last room event sent to the client.
    pub fn reply(&self, server_time: u64, seq: u64) -> Option<Vec<u8>> {
        reply(self.encoding, self.id?, 3, |result| {
            for (key, number) in [("t", self.t), ("serverTime", server_time), ("seq", seq)] {
                result.key(key);
                result.number(number);
            }
        })
    }
}

fn read<'a, P: FastPathParser<'a>>(mut cursor: P) -> Option<Heartbeat<'a>> {
    let mut envelope = JsonRpcEnvelopeFields::default();
    let [mut method, mut rtt, mut may_wait] = [None; 3];
    let [mut t, mut seq_seen] = [None; 2];
    cursor.object(|cursor, key| match key {
        b"method" => set_once(&mut method, (cursor.string()?.0 == b"heartbeat").then_some(())?),
        b"params" => cursor.object(|cursor, key| match key {
            b"t" => set_once(&mut t, number_up_to(cursor, MAX_CLOCK)?),
            b"rttMs" => set_once(&mut rtt, cursor.null_or(|cursor| number_up_to(cursor, MAX_MILLIS).map(|_| ()))?),
            b"seqSeen" => set_once(&mut seq_seen, number_up_to(cursor, MAX_COUNT)?),
            b"mayWait" => set_once(&mut may_wait, cursor.boolean().map(drop)?),
            _ => cursor.scalar(),
        }),
        _ => envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    method?;
    Some(Heartbeat { encoding: P::ENCODING, id: envelope.finish()?, t: t?, seq_seen })
}

#[cfg(test)]
mod tests {
    use super::{Encoding, Heartbeat, RequestId};

    fn json(message: &str) -> Option<Heartbeat<'_>> {
        Heartbeat::read(message.as_bytes(), Encoding::Json)
    }

    #[test]
    fn fast_path_parses_and_answers_a_client_heartbeat() {
        let id = "i".repeat(64);
        for (id, long) in [("7", false), (&format!("\"{id}\""), true)] {
            let text = format!(
                r#"{{"jsonrpc":"2.0","id":{id},"method":"heartbeat","params":{{"t":5,"rttMs":0,"seqSeen":9}}}}"#
            );
            let heartbeat = json(&text).unwrap();
            assert_eq!(heartbeat.seq_seen, Some(9));
            let reply = heartbeat.reply(1_700_000_000_000, 10).unwrap();
            let expected =
                format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{"t":5,"serverTime":1700000000000,"seq":10}}}}"#);
            let header = if long { 4 } else { 2 };
            assert_eq!((reply[0], usize::from(reply[header - 1])), (0x81, expected.len()));
            assert_eq!(&reply[header..], expected.as_bytes());
        }
    }

    #[test]
    fn fast_path_does_not_answer_a_heartbeat_sent_as_a_json_rpc_notification() {
        let heartbeat = json(r#"{"jsonrpc":"2.0","method":"heartbeat","params":{"t":5}}"#).unwrap();
        assert_eq!((heartbeat.id, heartbeat.seq_seen, heartbeat.reply(1, 2)), (None, None, None));
    }

    #[test]
    fn client_heartbeats_of_non_standard_form_need_the_slow_path() {
        let good = r#"{"jsonrpc":"2.0","id":7,"method":"heartbeat","params":{"t":5}}"#;
        assert_eq!(json(good).unwrap().id, Some(RequestId::Number(7)));
        for (before, after) in [
            ("heartbeat", "leave"),
            (r#""t":5"#, ""),
            (r#""t":5"#, r#""t":5.5"#),
            (r#""t":5"#, r#""t":-5"#),
            (r#""t":5"#, r#""t":5,"t":5"#),
            (r#""t":5"#, r#""t":5,"seqSeen":null,"seqSeen":5"#),
            (r#""id":7"#, r#""id":7,"traceparent":"00""#),
            ("2.0", "1.0"),
        ] {
            assert_eq!(json(&good.replace(before, after)), None, "{after}");
        }
    }
}
