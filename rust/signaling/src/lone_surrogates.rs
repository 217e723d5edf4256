//! Replacement of lone surrogates with U+FFFD. They occur when a program cuts an emoji in two: JavaScript, Java and C# count UTF-16 units,
//! and an emoji has two. UTF-8 cannot encode one alone, and browsers replace it in the same way.

use memchr::memchr;

use crate::fast_path_parser::Encoding;
use crate::sdp::utf16_unit;

/// Return the message with U+FFFD for each lone surrogate, or None if there is none. The message keeps its length, and other encoding
/// errors are not repaired. Takes O(bytes) time.
pub fn replace_lone_surrogates(message: &[u8], encoding: Encoding) -> Option<Vec<u8>> {
    let (offsets, replacement): (Vec<usize>, &[u8]) = match encoding {
        Encoding::Json => (lone_json_surrogates(message), br"\ufffd"),
        Encoding::MessagePack => (lone_msgpack_surrogates(message).unwrap_or_default(), "\u{fffd}".as_bytes()),
    };
    let mut repaired = (!offsets.is_empty()).then(|| message.to_vec())?;
    for at in offsets {
        repaired[at..at + replacement.len()].copy_from_slice(replacement);
    }
    Some(repaired)
}

/// Return the offsets of escapes for lone surrogates (RFC 8259 § 7).
fn lone_json_surrogates(message: &[u8]) -> Vec<usize> {
    let escaped = |at: usize| utf16_unit(message.get(at..)?.strip_prefix(br"\u")?);
    let (mut offsets, mut at) = (Vec::new(), 0);
    while let Some(distance) = message.get(at..).and_then(|rest| memchr(b'\\', rest)) {
        at += distance;
        at += match (escaped(at), escaped(at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                offsets.push(at);
                6
            }
            _ => 2, // the second backslash of `\\` starts no escape
        }
    }
    offsets
}

/// Return the offsets of surrogates encoded as UTF-8, which some MessagePack encoders produce, or None if the message is truncated. The
/// scan needs no recursion, because the elements of arrays and maps directly follow their header.
fn lone_msgpack_surrogates(message: &[u8]) -> Option<Vec<usize>> {
    let (mut offsets, mut at) = (Vec::new(), 0);
    while let Some(&first) = message.get(at) {
        at += 1;
        let mut size = |bytes: usize| {
            let size = message.get(at..at + bytes)?.iter().fold(0, |size, byte| size << 8 | usize::from(*byte));
            at += bytes;
            Some(size)
        };
        let length = match first {
            0xa0..=0xbf => usize::from(first & 0x1f),
            0xd9..=0xdb => size(1 << (first - 0xd9))?,
            0xc4..=0xc6 => size(1 << (first - 0xc4))?,
            0xc7..=0xc9 => size(1 << (first - 0xc7))? + 1,
            0xca | 0xce | 0xd2 | 0xdd | 0xdf => 4,
            0xcb | 0xcf | 0xd3 => 8,
            0xcc | 0xd0 => 1,
            0xcd | 0xd1 | 0xdc | 0xde => 2,
            0xd4..=0xd8 => (1 << (first - 0xd4)) + 1,
            _ => 0,
        };
        let value = message.get(at..at + length)?;
        if matches!(first, 0xa0..=0xbf | 0xd9..=0xdb) {
            let surrogates =
                value.windows(3).enumerate().filter(|(_, three)| matches!(three, [0xed, 0xa0..=0xbf, 0x80..=0xbf]));
            offsets.extend(surrogates.map(|(offset, _)| at + offset));
        }
        at += length;
    }
    Some(offsets)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Encoding, replace_lone_surrogates};

    #[test]
    fn lone_surrogates_are_replaced_in_json() {
        for (text, repaired) in [
            (r"see you \ud83d", r"see you \ufffd"),
            (r"\uDE00!", r"\ufffd!"),
            (r"\ud83d\ud83d\ude00\ude00", r"\ufffd\ud83d\ude00\ufffd"),
            (r"\\\ud83d\n", r"\\\ufffd\n"),
            (r"\ud83d\\ude00", r"\ufffd\\ude00"),
        ] {
            assert_eq!(replace_lone_surrogates(text.as_bytes(), Encoding::Json), Some(repaired.into()), "{text}");
        }
        for text in [r"\ud83d\ude00", r"\\ud83d", r"\ud83", r"\u00e9", "\\", "😀"] {
            assert_eq!(replace_lone_surrogates(text.as_bytes(), Encoding::Json), None, "{text}");
        }
    }

    #[test]
    fn lone_surrogates_are_replaced_only_in_messagepack_strings() {
        let half = [0xed, 0xa0, 0xbd];
        for head in [&[0x92, 0xa3][..], &[0xcb, 0, 0, 0, 0, 0, 0, 0, 0, 0xd9, 3], &[0xda, 0, 3], &[0xdb, 0, 0, 0, 3]] {
            let repaired = [head, "\u{fffd}".as_bytes(), &[7]].concat();
            assert_eq!(replace_lone_surrogates(&[head, &half, &[7]].concat(), Encoding::MessagePack), Some(repaired));
        }
        for head in [&[0xc4, 3][..], &[0xc7, 3, 0], &[0xcb, 0, 0, 0, 0, 0], &[0xce, 0], &[0xd6, 0, 0], &[0xa4]] {
            assert_eq!(replace_lone_surrogates(&[head, &half].concat(), Encoding::MessagePack), None, "{head:?}");
        }
    }

    proptest! {
        #[test]
        fn lone_utf16_surrogate_replacement_preserves_length_and_is_idempotent(bytes in prop::collection::vec(prop_oneof![
            any::<u8>(), Just(b'\\'), Just(b'u'), Just(b'd'), Just(b'8'), Just(0xed), Just(0xa0), Just(0xbf),
        ], 0..40)) {
            for encoding in [Encoding::Json, Encoding::MessagePack] {
                if let Some(repaired) = replace_lone_surrogates(&bytes, encoding) {
                    prop_assert_eq!(repaired.len(), bytes.len());
                    prop_assert_eq!(replace_lone_surrogates(&repaired, encoding), None);
                }
            }
        }
    }
}
