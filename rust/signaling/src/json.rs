//! Fast-path parser for a subset of JSON (RFC 8259): printable ASCII strings without escapes, integers, and the usual values in
//! the data of a message. All methods return None for everything else, which needs the slow path.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memchr2;

use crate::fast_path_parser::{Encoding, FastPathParser, is_printable};
use crate::sdp::valid_json_prefix;
use crate::value::{Fields, Value};

/// Maximum length of a number in the data of a message, in characters. The shortest form of any float without an exponent fits.
const MAX_NUMBER: usize = 32;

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

    /// Parse a string with any characters and escapes (§ 7). Return None for a lone surrogate.
    fn any_text(&mut self) -> Option<Cow<'a, str>> {
        self.eat(b'"')?;
        let mut text = Cow::Borrowed("");
        loop {
            let rest = self.rest();
            let length = memchr2(b'"', b'\\', rest)?;
            // Without an early exit, the loop is vectorized.
            if rest[..length].iter().fold(false, |found, byte| found | (*byte < b' ')) {
                return None;
            }
            text += str::from_utf8(&rest[..length]).ok()?;
            self.at += length + 1;
            if rest[length] == b'"' {
                return Some(text);
            }
            text.to_mut().push(self.escaped()?);
        }
    }

    /// Parse the part of an escape that follows its backslash.
    fn escaped(&mut self) -> Option<char> {
        let letter = *self.rest().first()?;
        self.at += 1;
        match letter {
            b'"' | b'\\' | b'/' => Some(letter.into()),
            b'b' => Some('\x08'),
            b'f' => Some('\x0c'),
            b'n' => Some('\n'),
            b'r' => Some('\r'),
            b't' => Some('\t'),
            b'u' => {
                let first = self.code_unit()?;
                char::from_u32(first.into()).or_else(|| {
                    self.rest().starts_with(b"\\u").then(|| self.at += 2)?;
                    char::decode_utf16([first, self.code_unit()?]).next()?.ok()
                })
            }
            _ => None,
        }
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().get(..4).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))?;
        self.at += 4;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    }

    /// Parse an integer or a decimal fraction (§ 6). An exponent stays unread, so that the enclosing value fails.
    fn any_number(&mut self) -> Option<Value<'a>> {
        let rest = self.rest();
        let length = rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.')).count();
        let text = str::from_utf8(&rest[..length]).ok().filter(|_| length <= MAX_NUMBER)?;
        self.at += length;
        let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
        if matches!(digits, [b'0', b'0'..=b'9', ..] | [b'.', ..] | [.., b'.']) {
            return None;
        }
        if digits.contains(&b'.') { Value::float(text.parse().ok()?) } else { text.parse().ok().map(Value::Integer) }
    }
}

impl<'a> FastPathParser<'a> for JsonCursor<'a> {
    const ENCODING: Encoding = Encoding::Json;

    fn position(&self) -> usize {
        self.at
    }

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

    fn value(&mut self, depth: u8) -> Option<Value<'a>> {
        match self.peek()? {
            b'"' => self.any_text().map(Value::Text),
            b'n' => self.null_or(|_| None).map(|()| Value::Null),
            b't' | b'f' => self.boolean().map(Value::Boolean),
            b'[' => {
                let (depth, mut items) = (depth.checked_sub(1)?, Vec::new());
                self.array(|cursor| cursor.value(depth).map(|item| items.push(item)))?;
                Some(Value::Array(items))
            }
            b'{' => {
                let (depth, mut fields) = (depth.checked_sub(1)?, Fields::default());
                self.at += 1;
                self.list(b'}', |cursor| {
                    let key = cursor.any_text()?;
                    cursor.eat(b':')?;
                    fields.push(key, cursor.value(depth)?)
                })?;
                Some(Value::Object(fields))
            }
            _ => self.any_number(),
        }
    }

    fn finish(mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }
}
