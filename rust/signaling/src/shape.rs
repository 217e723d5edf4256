//! Quick analysis of a JSON message before it is decoded (RFC 8259).

/// Properties of a JSON message that tell the decoder which checks it can skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JsonDecodeHints {
    /// Whether the message contains only printable ASCII and white space, and no escapes. Its texts then need no validation.
    pub is_plain: bool,
    /// Number of opening brackets, including those in strings. This is an upper bound for the nesting depth.
    pub openers: usize,
}

/// Analyse a JSON message in O(bytes) time, about 16 bytes at once.
pub fn json_shape(message: &[u8]) -> JsonDecodeHints {
    let mut unusual = 0u8;
    let mut openers = 0;
    for block in message.chunks(128) {
        // The counter of a block is a byte, so that the loop is vectorized.
        let mut opening = 0u8;
        for byte in block {
            unusual |= byte & 0x80 | u8::from(*byte == b'\\') | u8::from(*byte == 0x7f);
            opening += u8::from(*byte | 0x20 == b'{');
        }
        openers += usize::from(opening);
    }
    JsonDecodeHints { is_plain: unusual == 0, openers }
}

#[cfg(test)]
mod tests {
    use super::{JsonDecodeHints, json_shape};

    #[test]
    fn json_prescan_detects_ascii_text_without_escapes_and_counts_opening_brackets() {
        let cases: [(&[u8], bool, usize); 6] = [
            (b"", true, 0),
            (b"{\"a\":[1]}", true, 2),
            (b"{\"a\":\"\\n\"}", false, 1),
            (b"\x7f", false, 0),
            ("[\"ü\"]".as_bytes(), false, 1),
            (&[b'['; 300], true, 300),
        ];
        for (message, is_plain, openers) in cases {
            assert_eq!(json_shape(message), JsonDecodeHints { is_plain, openers });
        }
    }
}
