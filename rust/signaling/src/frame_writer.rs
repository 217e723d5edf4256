//! Encoder for the replies and events of the fast path, as JSON or MessagePack in WebSocket frames.

use crate::fast_path_parser::Encoding;
use crate::relay_frames::EventPosition;
use crate::request::RequestId;

const FINAL_TEXT: u8 = 0x81;
const FINAL_BINARY: u8 = 0x82;
/// Maximum payload size that fits into the 7-bit length field of a WebSocket frame, in bytes.
const MAX_SHORT_PAYLOAD: u8 = 125;

/// Return the header of a server frame (RFC 6455 § 5.2), and its length.
pub(crate) fn header(encoding: Encoding, size: u16) -> ([u8; 4], usize) {
    let first = match encoding {
        Encoding::Json => FINAL_TEXT,
        Encoding::MessagePack => FINAL_BINARY,
    };
    let [high, low] = size.to_be_bytes();
    if size <= MAX_SHORT_PAYLOAD.into() { ([first, low, 0, 0], 2) } else { ([first, 126, high, low], 4) }
}

/// Encode a JSON-RPC reply as a WebSocket frame, or return None above 64 KiB. `result` writes a result object with `fields` members.
pub(crate) fn reply(
    encoding: Encoding,
    id: RequestId<'_>,
    fields: u8,
    result: impl FnOnce(&mut MessageEncoder),
) -> Option<Vec<u8>> {
    let mut body = MessageEncoder::new(encoding, 192);
    body.open(3);
    body.key("jsonrpc");
    body.text(b"2.0");
    body.key("id");
    match id {
        RequestId::Number(number) => body.number(number),
        RequestId::Text(text) => body.text(text.as_bytes()),
    }
    body.key("result");
    body.open(fields);
    result(&mut body);
    body.close();
    body.close();
    body.into_frame()
}

pub(crate) struct MessageEncoder {
    pub(crate) encoding: Encoding,
    pub(crate) bytes: Vec<u8>,
}

impl MessageEncoder {
    pub(crate) fn new(encoding: Encoding, capacity: usize) -> Self {
        Self { encoding, bytes: Vec::with_capacity(capacity) }
    }

    /// Start an object with at most 15 fields.
    pub(crate) fn open(&mut self, fields: u8) {
        self.bytes.push(match self.encoding {
            Encoding::Json => b'{',
            Encoding::MessagePack => 0x80 | fields,
        });
    }

    /// Start a notification, and write its params up to the event's position. The event has `fields` further fields.
    pub(crate) fn open_event(&mut self, method: &[u8], fields: u8, at: EventPosition) {
        self.open(3);
        self.key("jsonrpc");
        self.text(b"2.0");
        self.key("method");
        self.text(method);
        self.key("params");
        self.open(3 + fields);
        for (key, number) in [("epoch", at.epoch), ("seq", at.seq), ("prev", at.prev)] {
            self.key(key);
            self.number(number);
        }
    }

    /// Return the written message as a WebSocket frame, or None above 64 KiB.
    pub(crate) fn into_frame(self) -> Option<Vec<u8>> {
        let (header, size) = header(self.encoding, u16::try_from(self.bytes.len()).ok()?);
        Some([&header[..size], &self.bytes].concat())
    }

    /// Write bytes that are encoded already.
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn close(&mut self) {
        if self.encoding == Encoding::Json {
            self.bytes.push(b'}');
        }
    }

    pub(crate) fn key(&mut self, key: &str) {
        if self.encoding == Encoding::MessagePack {
            return self.text(key.as_bytes());
        }
        if self.bytes.last() != Some(&b'{') {
            self.bytes.push(b',');
        }
        self.text(key.as_bytes());
        self.bytes.push(b':');
    }

    /// Write a text of at most 255 bytes, without characters that JSON escapes.
    pub(crate) fn text(&mut self, text: &[u8]) {
        let size = u8::try_from(text.len()).unwrap_or(u8::MAX);
        match (self.encoding, size) {
            (Encoding::Json, _) => {
                self.bytes.push(b'"');
                self.bytes.extend_from_slice(text);
                return self.bytes.push(b'"');
            }
            (Encoding::MessagePack, 0..32) => self.bytes.push(0xa0 | size),
            (Encoding::MessagePack, _) => self.bytes.extend_from_slice(&[0xd9, size]),
        }
        self.bytes.extend_from_slice(text);
    }

    /// Write a text of any length and content. JSON gets only the escapes that RFC 8259 § 7 requires.
    pub(crate) fn any_text(&mut self, text: &str) {
        let mut rest = text.as_bytes();
        if self.encoding == Encoding::MessagePack {
            if rest.len() < 32 {
                return self.text(rest);
            }
            self.sized_number(0xd9, rest.len() as u64);
            return self.raw(rest);
        }
        self.bytes.push(b'"');
        while let Some(at) = rest.iter().position(|byte| matches!(byte, 0..b' ' | b'"' | b'\\')) {
            self.raw(&rest[..at]);
            match rest[at] {
                byte @ (b'"' | b'\\') => self.raw(&[b'\\', byte]),
                0x08 => self.raw(br"\b"),
                0x0c => self.raw(br"\f"),
                b'\n' => self.raw(br"\n"),
                b'\r' => self.raw(br"\r"),
                b'\t' => self.raw(br"\t"),
                byte => self.raw(format!(r"\u{byte:04x}").as_bytes()),
            }
            rest = &rest[at + 1..];
        }
        self.raw(rest);
        self.bytes.push(b'"');
    }

    pub(crate) fn write_true(&mut self) {
        match self.encoding {
            Encoding::Json => self.bytes.extend_from_slice(b"true"),
            Encoding::MessagePack => self.bytes.push(0xc3),
        }
    }

    pub(crate) fn number(&mut self, number: u64) {
        if self.encoding == Encoding::Json {
            return push_digits(&mut self.bytes, number);
        }
        match u8::try_from(number) {
            Ok(short @ 0..0x80) => self.bytes.push(short),
            _ => self.sized_number(0xcc, number),
        }
    }

    /// Write a MessagePack number or length in one, two, four or eight bytes. `mark` is the format byte of the one-byte variant.
    pub(crate) fn sized_number(&mut self, mark: u8, number: u64) {
        let size = (u64::BITS - number.leading_zeros()).div_ceil(8).max(1).next_power_of_two();
        self.bytes.push(mark + size.trailing_zeros() as u8);
        self.bytes.extend_from_slice(&number.to_be_bytes()[8 - size as usize..]);
    }
}

fn push_digits(text: &mut Vec<u8>, mut number: u64) {
    let mut digits = [b'0'; 20];
    let mut first = digits.len();
    loop {
        first -= 1;
        digits[first] += u8::try_from(number % 10).unwrap_or(0);
        number /= 10;
        if number == 0 {
            break;
        }
    }
    text.extend_from_slice(&digits[first..]);
}
