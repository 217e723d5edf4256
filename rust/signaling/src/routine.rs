//! Recognition of the frames that a client sends only to stay in its call, which may wait for the node's next tick.
//!
//! | protocol | routine frames |
//! |---|---|
//! | Palaver | `heartbeat` with `mayWait`, `audioLevel`, and `networkQuality` without `peer` |
//! | LiveKit | `ping` and `ping_req` |
//! | PeerJS, y-webrtc | `HEARTBEAT`, `ping` |
//! | WebSocket | a pong without a payload |
//!
//! A client derives its round-trip time from the timestamp that a reply repeats, so the wait is added to that timestamp.

use std::ops::Range;

use crate::client_frames::ClientFrame;
use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_parser::{BINARY, FINAL, LENGTH_16, MASKED, PONG, TEXT};
use crate::frame_writer::MessageEncoder;
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::request::{JsonRpcEnvelopeFields, number_up_to, set_once};

/// Maximum size of a routine payload, in bytes.
const MAX_PAYLOAD: usize = 256;
/// Maximum number of frames that wait for one client. A client that sends more gains nothing from the tick.
const MAX_FRAMES: usize = 4;
/// Highest timestamp of a heartbeat to which a wait can be added, in milliseconds. The protocol allows twice as much.
const MAX_TIMESTAMP: u64 = 1 << 52;
/// Size of a Protobuf varint with the Unix time of the years 1971 to 2109 in milliseconds, in bytes.
const VARINT_BYTES: usize = 6;

/// Client's clock in a payload, in milliseconds, with its position.
#[derive(Clone, Debug)]
struct Timestamp {
    millis: u64,
    range: Range<usize>,
    /// None for a Protobuf varint.
    encoding: Option<Encoding>,
}

#[derive(Debug)]
struct RoutineFrame {
    opcode: u8,
    payload: Vec<u8>,
    timestamp: Option<Timestamp>,
    arrived_ms: u64,
}

/// Routine frames of one client that wait, oldest first. Times are milliseconds on any monotonic clock.
#[derive(Debug, Default)]
pub struct RoutineFrames(Vec<RoutineFrame>);

impl RoutineFrames {
    /// Return whether no frame waits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keep the bytes of one read if they are complete routine frames, and return whether they are. Otherwise change nothing.
    pub fn keep(&mut self, mut bytes: &[u8], now_ms: u64) -> bool {
        let count = self.0.len();
        while self.0.len() < MAX_FRAMES
            && let Some((frame, length)) = read_frame(bytes, now_ms)
        {
            self.0.push(frame);
            bytes = &bytes[length..];
        }
        if !bytes.is_empty() {
            self.0.truncate(count);
        }
        self.0.len() > count
    }

    /// Return the frames as their client would have sent them at `now_ms`.
    pub fn into_bytes(self, now_ms: u64) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(MAX_PAYLOAD);
        for RoutineFrame { opcode, mut payload, timestamp, arrived_ms } in self.0 {
            if let Some(Timestamp { millis, range, encoding }) = timestamp {
                payload.splice(range, encode_timestamp(millis + now_ms.saturating_sub(arrived_ms), encoding));
            }
            match u8::try_from(payload.len()) {
                Ok(size @ ..LENGTH_16) => bytes.extend([FINAL | opcode, MASKED | size]),
                _ => bytes
                    .extend([FINAL | opcode, MASKED | LENGTH_16].iter().chain(&(payload.len() as u16).to_be_bytes())),
            }
            bytes.extend([0; 4]); // a masking key that leaves the payload as it is
            bytes.extend(payload);
        }
        bytes
    }
}

/// Return the frame at the start of `bytes` with its length, if the frame is complete and routine.
fn read_frame(bytes: &[u8], arrived_ms: u64) -> Option<(RoutineFrame, usize)> {
    let opcode = bytes.first()? & 0x0F;
    let (frame, length) = ClientFrame::read(bytes, opcode, MAX_PAYLOAD)?;
    let payload = &mut [0; MAX_PAYLOAD][..frame.size()];
    frame.unmask(payload);
    let timestamp = match (opcode, &*payload) {
        (PONG, []) | (TEXT, br#"{"type":"HEARTBEAT"}"# | br#"{"type":"ping"}"#) => None,
        (TEXT, _) => read_request(JsonCursor::new(payload))?,
        // LiveKit's SignalRequest has `ping` in field 14, and `ping_req` in field 16, with the timestamp in its field 1.
        (BINARY, [0x70, varint @ ..]) => read_varint(varint).filter(|_| varint.len() == VARINT_BYTES).map(|_| None)?,
        (BINARY, [0x82, 0x01, size, 0x08, rest @ ..]) if usize::from(*size) == 1 + rest.len() => {
            Some(Timestamp { millis: read_varint(rest)?, range: 4..4 + VARINT_BYTES, encoding: None })
        }
        (BINARY, _) => read_request(MsgpackCursor::new(payload))?,
        _ => return None,
    };
    Some((RoutineFrame { opcode, payload: payload.to_vec(), timestamp, arrived_ms }, length))
}

/// Return the timestamp of a routine request, if it has one, or None for any other message.
fn read_request<'a, P: FastPathParser<'a>>(mut cursor: P) -> Option<Option<Timestamp>> {
    let mut envelope = JsonRpcEnvelopeFields::default();
    let (mut method, mut timestamp, mut may_wait) = (None, None, false);
    cursor.object(|cursor, key| match key {
        b"method" => match cursor.string()?.0 {
            name @ (b"heartbeat" | b"audioLevel" | b"networkQuality") => set_once(&mut method, name),
            _ => None,
        },
        b"params" => cursor.object(|cursor, key| match key {
            b"t" => {
                let (start, millis) = (cursor.position(), number_up_to(cursor, MAX_TIMESTAMP)?);
                let range = start..cursor.position();
                set_once(&mut timestamp, Timestamp { millis, range, encoding: Some(P::ENCODING) })
            }
            b"mayWait" => cursor.boolean().map(|value| may_wait = value),
            b"peer" => None,
            _ => cursor.value(0).map(drop),
        }),
        _ => envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    if method? == b"heartbeat" { timestamp.filter(|_| may_wait).map(Some) } else { Some(None) }
}

/// Parse a varint of `VARINT_BYTES` at the start of `bytes`.
fn read_varint(bytes: &[u8]) -> Option<u64> {
    let varint = bytes.get(..VARINT_BYTES)?;
    let has_size = varint.iter().position(|byte| byte & 0x80 == 0) == Some(VARINT_BYTES - 1);
    has_size.then(|| varint.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7F)))
}

fn encode_timestamp(millis: u64, encoding: Option<Encoding>) -> Vec<u8> {
    let Some(encoding) = encoding else {
        let byte_at = |index| (millis >> (7 * index)) as u8 & 0x7F | u8::from(index < VARINT_BYTES - 1) << 7;
        return (0..VARINT_BYTES).map(byte_at).collect();
    };
    let mut encoder = MessageEncoder::new(encoding, 20);
    encoder.number(millis);
    encoder.bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(opcode: u8, payload: &[u8], mask: [u8; 4]) -> Vec<u8> {
        let size = match u8::try_from(payload.len()) {
            Ok(size @ ..126) => vec![0x80 | size],
            _ => [&[0x80 | 126][..], &(payload.len() as u16).to_be_bytes()].concat(),
        };
        let masked: Vec<_> = payload.iter().zip(mask.iter().cycle()).map(|(byte, key)| byte ^ key).collect();
        [&[0x80 | opcode][..], &size, &mask, &masked].concat()
    }

    fn request(method: &str, params: &str) -> Vec<u8> {
        format!(r#"{{"jsonrpc":"2.0","id":7,"method":"{method}","params":{{{params}}}}}"#).into_bytes()
    }

    /// Return the bytes that leave the queue after a wait of 30 ms, or None if they do not wait.
    fn after_wait(bytes: &[u8]) -> Option<Vec<u8>> {
        let mut frames = RoutineFrames::default();
        frames.keep(bytes, 1000).then(|| frames.into_bytes(1030))
    }

    #[test]
    fn routine_frames_wait_and_their_timestamps_include_the_wait() {
        let long = format!(r#""mayWait":true,"padding":"{}","t":"#, "x".repeat(41));
        let quality = request("networkQuality", r#""rttMs":20,"lossUp":0.25,"browser":"Chrome/156","relay":null"#);
        let msgpack = |t: &[u8]| [b"\x82\xa6method\xa9heartbeat\xa6params\x82\xa7mayWait\xc3\xa1t", t].concat();
        let cases: [(u8, Vec<u8>, Option<Vec<u8>>); 10] = [
            (PONG, vec![], None),
            (TEXT, br#"{"type":"HEARTBEAT"}"#.into(), None),
            (TEXT, br#"{"type":"ping"}"#.into(), None),
            (TEXT, request("audioLevel", r#""level":0.5,"holdMs":7000"#), None),
            (TEXT, quality, None),
            (
                TEXT,
                request("heartbeat", r#""t": 5,"mayWait":true"#),
                Some(request("heartbeat", r#""t":35,"mayWait":true"#)),
            ),
            (TEXT, request("heartbeat", &format!("{long}99")), Some(request("heartbeat", &format!("{long}129")))),
            (BINARY, msgpack(b"\x7f"), Some(msgpack(b"\xcc\x9d"))),
            (BINARY, b"\x70\xff\x80\x80\x80\x80\x34".into(), None),
            (
                BINARY,
                b"\x82\x01\x09\x08\xff\x80\x80\x80\x80\x34\x10\x14".into(),
                Some(b"\x82\x01\x09\x08\x9d\x81\x80\x80\x80\x34\x10\x14".into()),
            ),
        ];
        for (opcode, sent, changed) in cases {
            let expected = frame(opcode, changed.as_ref().unwrap_or(&sent), [0; 4]);
            assert_eq!(after_wait(&frame(opcode, &sent, [1, 2, 3, 4])), Some(expected), "{}", sent.escape_ascii());
        }
    }

    #[test]
    fn other_frames_do_not_wait() {
        let level = frame(TEXT, &request("audioLevel", r#""level":0.5"#), [9; 4]);
        let cases = [
            vec![],
            frame(PONG, b"?", [9; 4]),
            frame(0x9, b"", [9; 4]),
            frame(0x8, b"", [9; 4]),
            frame(TEXT, &request("heartbeat", r#""t":5"#), [9; 4]),
            frame(TEXT, &request("heartbeat", r#""t":5,"mayWait":false"#), [9; 4]),
            frame(TEXT, &request("heartbeat", r#""t":5.5,"mayWait":true"#), [9; 4]),
            frame(TEXT, &request("networkQuality", r#""peer":"p","hasData":true"#), [9; 4]),
            frame(TEXT, &request("sendMessage", r#""method":"audioLevel""#), [9; 4]),
            frame(TEXT, br#"{"type":"OFFER"}"#, [9; 4]),
            frame(BINARY, b"\x82\x01\x02\x08\x05", [9; 4]),
            frame(BINARY, b"\x70\xff\x80\x80\x80\x80\x34\x0a\x00", [9; 4]),
            level[..level.len() - 1].to_vec(),
            [&[level[0] & 0x7F], &level[1..]].concat(),
            [&level[..], &frame(TEXT, &request("leave", ""), [9; 4])].concat(),
            level.repeat(MAX_FRAMES + 1),
        ];
        for bytes in cases {
            assert_eq!(after_wait(&bytes), None, "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn each_frame_has_its_own_wait_and_a_declined_read_leaves_the_others() {
        let heartbeat = |t: u64| frame(TEXT, &request("heartbeat", &format!(r#""t":{t},"mayWait":true"#)), [0; 4]);
        let mut frames = RoutineFrames::default();
        assert!(frames.keep(&heartbeat(100), 0) && frames.keep(&heartbeat(200), 60));
        assert!(!frames.keep(&[heartbeat(300), vec![0x81]].concat(), 70));
        assert_eq!(frames.into_bytes(80), [heartbeat(180), heartbeat(220)].concat());
    }
}
