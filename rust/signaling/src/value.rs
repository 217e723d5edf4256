//! The `data` of a room message as a tree, which is written in either encoding with the same bytes as by the codecs in Python.

use std::borrow::Cow;

use crate::fast_path_parser::Encoding;
use crate::frame_writer::MessageEncoder;

/// Maximum nesting of a value on the fast path. The slow path checks the higher limit of the protocol.
pub(crate) const MAX_DEPTH: u8 = 16;
/// Maximum number of fields in one object, which bounds the search for duplicate keys.
const MAX_FIELDS: usize = 64;

/// Value that both JSON and MessagePack can represent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    Text(Cow<'a, str>),
    Array(Vec<Self>),
    Object(Fields<'a>),
}

/// Fields of an object in their original order, with unique keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Fields<'a>(Vec<(Cow<'a, str>, Value<'a>)>);

impl<'a> Fields<'a> {
    /// Append a field. Return None if the object needs the slow path, because the key is a duplicate or there are too many.
    pub(crate) fn push(&mut self, key: Cow<'a, str>, value: Value<'a>) -> Option<()> {
        let is_new = self.0.len() < MAX_FIELDS && self.0.iter().all(|(other, _)| *other != key);
        is_new.then(|| self.0.push((key, value)))
    }
}

impl Value<'_> {
    /// Return a float, or None if it is not finite or encoders disagree on whether to write it with an exponent.
    pub(crate) fn float(number: f64) -> Option<Self> {
        (number == 0.0 || (1e-4..1e15).contains(&number.abs())).then_some(Self::Float(number))
    }

    pub(crate) fn write(&self, encoder: &mut MessageEncoder) {
        match encoder.encoding {
            Encoding::Json => self.write_json(encoder),
            Encoding::MessagePack => self.write_msgpack(encoder),
        }
    }

    fn write_json(&self, encoder: &mut MessageEncoder) {
        match self {
            Self::Null => encoder.raw(b"null"),
            Self::Boolean(value) => encoder.raw(if *value { b"true" } else { b"false" }),
            Self::Integer(number) => {
                if *number < 0 {
                    encoder.raw(b"-");
                }
                encoder.number(number.unsigned_abs());
            }
            Self::Float(number) => encoder.raw(format!("{number:?}").as_bytes()),
            Self::Text(text) => encoder.any_text(text),
            Self::Array(items) => {
                encoder.raw(b"[");
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        encoder.raw(b",");
                    }
                    item.write_json(encoder);
                }
                encoder.raw(b"]");
            }
            Self::Object(Fields(fields)) => {
                encoder.raw(b"{");
                for (index, (key, value)) in fields.iter().enumerate() {
                    if index > 0 {
                        encoder.raw(b",");
                    }
                    encoder.any_text(key);
                    encoder.raw(b":");
                    value.write_json(encoder);
                }
                encoder.raw(b"}");
            }
        }
    }

    fn write_msgpack(&self, encoder: &mut MessageEncoder) {
        match self {
            Self::Null => encoder.raw(&[0xc0]),
            Self::Boolean(value) => encoder.raw(&[0xc2 + u8::from(*value)]),
            Self::Integer(number @ 0..) => encoder.number(number.unsigned_abs()),
            Self::Integer(number @ -32..0) => encoder.raw(&number.to_be_bytes()[7..]),
            Self::Integer(number) => {
                let size = (i64::BITS + 1 - number.leading_ones()).div_ceil(8).next_power_of_two();
                encoder.raw(&[0xd0 + size.trailing_zeros() as u8]);
                encoder.raw(&number.to_be_bytes()[8 - size as usize..]);
            }
            Self::Float(number) => {
                encoder.raw(&[0xcb]);
                encoder.raw(&number.to_be_bytes());
            }
            Self::Text(text) => encoder.any_text(text),
            Self::Array(items) => {
                write_count(encoder, 0x90, 0xdc, items.len());
                items.iter().for_each(|item| item.write_msgpack(encoder));
            }
            Self::Object(Fields(fields)) => {
                write_count(encoder, 0x80, 0xde, fields.len());
                for (key, value) in fields {
                    encoder.any_text(key);
                    value.write_msgpack(encoder);
                }
            }
        }
    }
}

/// Write the header of a MessagePack array or map with fewer than 65,536 elements. `short` and `wide` are its two format bytes.
fn write_count(encoder: &mut MessageEncoder, short: u8, wide: u8, count: usize) {
    let [.., high, low] = count.to_be_bytes();
    if count < 16 { encoder.raw(&[short | low]) } else { encoder.raw(&[wide, high, low]) }
}
