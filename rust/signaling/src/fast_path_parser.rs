//! Common interface of the fast-path parsers for JSON and MessagePack. Outside of SDP and the data of messages, they
//! accept only printable ASCII strings and integers.

use std::ops::Range;

use crate::value::Value;

/// Encoding of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// JSON (RFC 8259) in text frames.
    Json,
    /// MessagePack in binary frames.
    MessagePack,
}

/// Parser for the simple values of one encoding. All reading methods return None for values that need the slow path.
pub(crate) trait FastPathParser<'a>: Sized {
    const ENCODING: Encoding;

    /// Return the read position in the message.
    fn position(&self) -> usize;

    fn is_string(&mut self) -> Option<bool>;

    /// Parse a text of printable ASCII. Return it with its range in the message.
    fn string(&mut self) -> Option<(&'a [u8], Range<usize>)>;

    /// Validate an SDP (RFC 8866 § 5) of at most `max_bytes`. Return the range of the encoded text.
    fn sdp(&mut self, max_bytes: usize) -> Option<Range<usize>>;

    fn number(&mut self) -> Option<u64>;

    /// Parse a Boolean. The read position does not change if the next value has another type.
    fn boolean(&mut self) -> Option<bool>;

    /// Parse an object. `read` must parse the value for each key.
    fn object(&mut self, read: impl FnMut(&mut Self, &[u8]) -> Option<()>) -> Option<()>;

    /// Parse an array. `read` must parse each element. Return the range of the array.
    fn array(&mut self, read: impl FnMut(&mut Self) -> Option<()>) -> Option<Range<usize>>;

    /// Parse null, or a value with `read`.
    fn null_or(&mut self, read: impl FnOnce(&mut Self) -> Option<()>) -> Option<()>;

    /// Parse any value that is nested at most `depth` levels deep.
    fn value(&mut self, depth: u8) -> Option<Value<'a>>;

    /// Skip a null, Boolean, integer or printable ASCII string.
    fn scalar(&mut self) -> Option<()> {
        self.null_or(|cursor| {
            if cursor.is_string()? {
                return cursor.string().map(|_| ());
            }
            cursor.boolean().map(|_| ()).or_else(|| cursor.number().map(|_| ()))
        })
    }

    /// Return None unless this is the end of the message.
    fn finish(self) -> Option<()>;
}

/// Return whether a text is printable ASCII. Without an early exit, the loop is vectorized.
pub(crate) fn is_printable(text: &[u8]) -> bool {
    !text.iter().fold(false, |unusual, byte| unusual | !matches!(byte, b' '..=b'~'))
}
