//! Fast-path parser for a subset of JSON (RFC 8259): printable ASCII strings without escapes, and integers. All methods return None for
//! everything else, which needs the slow path.

use std::ops::Range;

use memchr::memchr2;

use crate::fast_path_parser::{Encoding, FastPathParser, is_printable};
use crate::sdp::valid_json_prefix;

/// Read position in a JSON message. All reading methods skip white space first.
pub(crate) struct JsonCursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> JsonCursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Return the next byte that is not white space.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.bytes.get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    fn eat(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    fn list(&mut self, end: u8, mut read: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if self.eat(end).is_some() {
            return Some(());
        }
        loop {
            read(self)?;
            if self.eat(b',').is_none() {
                return self.eat(end);
            }
        }
    }
}

impl<'a> FastPathParser<'a> for JsonCursor<'a> {
    const ENCODING: Encoding = Encoding::Json;

    fn is_string(&mut self) -> Option<bool> {
        Some(self.peek()? == b'"')
    }

    fn string(&mut self) -> Option<(&'a [u8], Range<usize>)> {
        self.eat(b'"')?;
        let start = self.at;
        let length = memchr2(b'"', b'\\', self.rest()).filter(|length| self.rest()[*length] == b'"')?;
        self.at += length + 1;
        let text = &self.bytes[start..start + length];
        is_printable(text).then_some((text, start..start + length))
    }

    fn sdp(&mut self, max_bytes: usize) -> Option<Range<usize>> {
        self.eat(b'"')?;
        let start = self.at - 1;
        self.at += valid_json_prefix(self.rest(), max_bytes)? + 1;
        Some(start..self.at)
    }

    /// Parse an integer of at most 19 digits, without a sign, fraction or exponent.
    fn number(&mut self) -> Option<u64> {
        let first = self.peek()?;
        let rest = self.rest();
        let length = rest.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(rest.len());
        if !(1..=19).contains(&length) || first == b'0' && length > 1 {
            return None;
        }
        self.at += length;
        match rest.get(length) {
            Some(b'.' | b'e' | b'E') => None,
            _ => Some(rest[..length].iter().fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))),
        }
    }

    fn boolean(&mut self) -> Option<bool> {
        self.peek()?;
        let value = self.rest().starts_with(b"true");
        if !value && !self.rest().starts_with(b"false") {
            return None;
        }
        self.at += if value { 4 } else { 5 };
        Some(value)
    }

    fn object(&mut self, mut read: impl FnMut(&mut Self, &[u8]) -> Option<()>) -> Option<()> {
        self.eat(b'{')?;
        self.list(b'}', |cursor| {
            let (key, _) = cursor.string()?;
            cursor.eat(b':')?;
            read(cursor, key)
        })
    }

    fn array(&mut self, read: impl FnMut(&mut Self) -> Option<()>) -> Option<Range<usize>> {
        self.eat(b'[')?;
        let start = self.at - 1;
        self.list(b']', read)?;
        Some(start..self.at)
    }

    fn null_or(&mut self, read: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        if self.peek()? == b'n' && self.rest().starts_with(b"null") {
            self.at += 4;
            return Some(());
        }
        read(self)
    }

    fn finish(mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }
}
