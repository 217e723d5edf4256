//! Fast-path parser for client requests in MessagePack. Accepts the same subset of values as the JSON parser in `json.rs`.

use std::borrow::Cow;
use std::ops::Range;

use crate::fast_path_parser::{Encoding, FastPathParser, is_printable};
use crate::sdp::first_bad_line;
use crate::value::{Fields, Value};

const NIL: u8 = 0xc0;
const FALSE: u8 = 0xc2;
const TRUE: u8 = 0xc3;

pub(crate) struct MsgpackCursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> MsgpackCursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    pub(crate) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let taken = self.bytes.get(self.at..self.at.checked_add(count)?)?;
        self.at += count;
        Some(taken)
    }

    fn big_endian(&mut self, bytes: usize) -> Option<u64> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Parse the length of a string, array or map. `short` and `mask` describe the fix format, whose first byte contains the length. `wide`
    /// has the format bytes for a length of one, two and four bytes.
    fn size(&mut self, short: u8, mask: u8, wide: [u8; 3]) -> Option<usize> {
        let first = self.take(1)?[0];
        if first & !mask == short {
            return Some(usize::from(first & mask));
        }
        let bytes = 1 << wide.iter().position(|byte| *byte == first && first != NIL)?;
        usize::try_from(self.big_endian(bytes)?).ok()
    }

    pub(crate) fn text(&mut self) -> Option<&'a [u8]> {
        let size = self.size(0xa0, 0x1f, [0xd9, 0xda, 0xdb])?;
        self.take(size)
    }

    fn any_text(&mut self) -> Option<Cow<'a, str>> {
        str::from_utf8(self.text()?).ok().map(Cow::Borrowed)
    }

    /// Parse a float, or an integer in one of the signed formats.
    fn signed_number(&mut self) -> Option<Value<'a>> {
        match self.take(1)?[0] {
            0xca => Value::float(f32::from_be_bytes(*self.take(4)?.first_chunk()?).into()),
            0xcb => Value::float(f64::from_bits(self.big_endian(8)?)),
            wide @ 0xd0..=0xd3 => {
                let bytes = 1 << (wide - 0xd0);
                let unused_bits = 64 - 8 * bytes;
                Some(Value::Integer((self.big_endian(bytes)? << unused_bits) as i64 >> unused_bits))
            }
            short @ 0xe0.. => Some(Value::Integer(i8::from_be_bytes([short]).into())),
            _ => None,
        }
    }

    pub(crate) fn binary(&mut self) -> Option<&'a [u8]> {
        let size = match self.take(1)?[0] {
            mark @ 0xc4..=0xc6 => self.big_endian(1 << (mark - 0xc4))?,
            _ => return None,
        };
        self.take(usize::try_from(size).ok()?)
    }
}

impl<'a> FastPathParser<'a> for MsgpackCursor<'a> {
    const ENCODING: Encoding = Encoding::MessagePack;

    fn position(&self) -> usize {
        self.at
    }

    fn is_string(&mut self) -> Option<bool> {
        Some(matches!(self.peek()?, 0xa0..0xc0 | 0xd9..=0xdb))
    }

    fn string(&mut self) -> Option<(&'a [u8], Range<usize>)> {
        let text = self.text()?;
        is_printable(text).then_some((text, self.at - text.len()..self.at))
    }

    fn sdp(&mut self, max_bytes: usize) -> Option<Range<usize>> {
        let start = self.at;
        let text = self.text().filter(|text| text.len() <= max_bytes)?;
        // Without an early exit, the loop is vectorized.
        let unusual = |byte: &u8| (*byte < 0x20) & !matches!(byte, b'\r' | b'\n' | b'\t');
        let has_controls = text.iter().fold(false, |found, byte| found | unusual(byte));
        let is_valid = !has_controls && str::from_utf8(text).is_ok() && first_bad_line(text).is_none();
        is_valid.then_some(start..self.at)
    }

    fn number(&mut self) -> Option<u64> {
        match self.take(1)?[0] {
            number @ 0..0x80 => Some(number.into()),
            wide @ 0xcc..=0xcf => self.big_endian(1 << (wide - 0xcc)),
            _ => None,
        }
    }

    fn boolean(&mut self) -> Option<bool> {
        let value = self.peek()?;
        matches!(value, FALSE | TRUE).then(|| {
            self.at += 1;
            value == TRUE
        })
    }

    fn object(&mut self, mut read: impl FnMut(&mut Self, &[u8]) -> Option<()>) -> Option<()> {
        let count = self.size(0x80, 0x0f, [NIL, 0xde, 0xdf])?;
        (0..count).try_for_each(|_| {
            let (key, _) = self.string()?;
            read(self, key)
        })
    }

    fn array(&mut self, mut read: impl FnMut(&mut Self) -> Option<()>) -> Option<Range<usize>> {
        let start = self.at;
        let count = self.size(0x90, 0x0f, [NIL, 0xdc, 0xdd])?;
        (0..count).try_for_each(|_| read(self))?;
        Some(start..self.at)
    }

    fn null_or(&mut self, read: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        if self.peek()? == NIL {
            self.at += 1;
            return Some(());
        }
        read(self)
    }

    fn value(&mut self, depth: u8) -> Option<Value<'a>> {
        match self.peek()? {
            0xa0..0xc0 | 0xd9..=0xdb => self.any_text().map(Value::Text),
            NIL => self.take(1).map(|_| Value::Null),
            FALSE | TRUE => self.boolean().map(Value::Boolean),
            0..0x80 | 0xcc..=0xcf => self.number()?.try_into().ok().map(Value::Integer),
            0x90..0xa0 | 0xdc | 0xdd => {
                let (depth, mut items) = (depth.checked_sub(1)?, Vec::new());
                self.array(|cursor| cursor.value(depth).map(|item| items.push(item)))?;
                Some(Value::Array(items))
            }
            0x80..0x90 | 0xde | 0xdf => {
                let (depth, mut fields) = (depth.checked_sub(1)?, Fields::default());
                for _ in 0..self.size(0x80, 0x0f, [NIL, 0xde, 0xdf])? {
                    fields.push(self.any_text()?, self.value(depth)?)?;
                }
                Some(Value::Object(fields))
            }
            _ => self.signed_number(),
        }
    }

    fn finish(self) -> Option<()> {
        (self.at == self.bytes.len()).then_some(())
    }
}
