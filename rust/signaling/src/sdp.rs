//! Syntax check of an SDP (RFC 8866 § 5) before it is relayed or applied.
//!
//! `palaver/signaling/media_negotiator.py` reports errors to clients. `sdp_sections` splits an SDP that is applied on this node
//! into the same lines; a test in `tests/properties` compares the two.

use memchr::{memchr, memchr2, memchr3};

/// Return the number, from 1, of the first line that is not `<type>=<value>`, or None if all lines are valid. Takes O(bytes) time.
///
/// Line 1 must be `v=0`, with a line end. Lines end with CRLF or, as § 5 tolerates, with LF, which is optional for the last one. Values
/// must not contain CR, LF or NUL.
pub fn first_bad_line(sdp: &[u8]) -> Option<usize> {
    let mut rest = sdp;
    for number in 1.. {
        let (line, end) = rest.split_at(memchr3(b'\r', b'\n', 0, rest).unwrap_or(rest.len()));
        if !is_line(line, number == 1) {
            return Some(number);
        }
        rest = match end {
            [b'\n', rest @ ..] | [b'\r', b'\n', rest @ ..] => rest,
            [] if number > 1 => return None,
            _ => return Some(number),
        };
        if rest.is_empty() {
            return None;
        }
    }
    None
}

/// Return the length of an SDP in a JSON string. `rest` starts behind the opening quote. Return None unless the SDP can be forwarded
/// unchanged: a valid string (RFC 8259 § 7) of at most `max_bytes`, in which every line is `<type>=<value>`. Escaped control characters and
/// lone surrogates need the slow path, too. Takes O(bytes) time.
pub(crate) fn valid_json_prefix(rest: &[u8], max_bytes: usize) -> Option<usize> {
    common_json_prefix(rest, max_bytes).or_else(|| any_json_prefix(rest, max_bytes))
}

/// Vectorized variant of [`valid_json_prefix`] for SDP as browsers write it: ASCII in which only line ends are escaped. Each byte is
/// checked together with the next three, so 2 KB take less than half the time of a search for each line end.
fn common_json_prefix(rest: &[u8], max_bytes: usize) -> Option<usize> {
    let length = memchr(b'"', rest).filter(|length| *length <= max_bytes)?;
    let text = &rest[..length];
    let shifted = |distance: usize| rest.get(distance..length + distance);
    let (second, third, fourth) = (shifted(1)?, shifted(2)?, shifted(3)?); // an SDP is never at the very end of a message
    let mut unusual = !(text.starts_with(br"v=0\r\n") || text.starts_with(br"v=0\n"));
    for (((first, second), third), fourth) in text.iter().zip(second).zip(third).zip(fourth) {
        let (escapes, ends_line) = (*first == b'\\', *second == b'n');
        let begins_line = third.is_ascii_lowercase() & (*fourth == b'=') | (*third == b'"');
        let ends_with_crlf = (*second == b'r') & (*third == b'\\') & (*fourth == b'n');
        unusual |= !matches!(first, b' '..=0x7f) | escapes & !(ends_line & begins_line | ends_with_crlf);
    }
    (!unusual).then_some(length)
}

fn any_json_prefix(rest: &[u8], max_bytes: usize) -> Option<usize> {
    let window = &rest[..rest.len().min(max_bytes + 1)];
    let (mut line, mut at) = (0, 0);
    loop {
        at += memchr2(b'\\', b'"', &window[at..])?;
        let ending = match &window[at..] {
            [b'"', ..] => break,
            [b'\\', b'r', b'\\', b'n', ..] => 4,
            [b'\\', b'n', ..] => 2,
            [b'\\', b'"' | b'\\' | b'/' | b't' | b'b' | b'f', ..] if line > 0 => {
                at += 2;
                continue;
            }
            [b'\\', b'u', escape @ ..] if line > 0 => {
                at += 2 + escaped_character(escape)?;
                continue;
            }
            _ => return None,
        };
        if !is_line(&window[line..at], line == 0) {
            return None;
        }
        at += ending;
        line = at;
    }
    let text = &window[..at];
    // Without an early exit, the loop is vectorized.
    let has_controls = text.iter().fold(false, |found, byte| found | (*byte < 0x20));
    let is_whole = line > 0 && (line == at || is_line(&text[line..], false));
    (is_whole && !has_controls && str::from_utf8(text).is_ok()).then_some(at)
}

/// Return the length of a `\u` escape behind the `\u`, which includes a second escape for a surrogate pair (RFC 8259 § 7). Return None for
/// control characters and lone surrogates.
fn escaped_character(escape: &[u8]) -> Option<usize> {
    match utf16_unit(escape)? {
        0..0x20 | 0xdc00..0xe000 => None,
        0xd800..0xdc00 => {
            let low = utf16_unit(escape.get(4..)?.strip_prefix(br"\u")?)?;
            (0xdc00..0xe000).contains(&low).then_some(10)
        }
        _ => Some(4),
    }
}

/// Return the UTF-16 code unit of four hex digits.
pub(crate) fn utf16_unit(digits: &[u8]) -> Option<u32> {
    digits.get(..4)?.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))
}

/// Return whether a line is `<type>=<value>`. The first line must contain the version.
fn is_line(line: &[u8], is_first: bool) -> bool {
    if is_first { line == b"v=0" } else { matches!(line, [b'a'..=b'z', b'=', ..]) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{any_json_prefix, common_json_prefix, first_bad_line, valid_json_prefix};

    fn is_valid(quoted: &[u8], max_bytes: usize) -> bool {
        let Some((b'"', rest)) = quoted.split_first() else { return false };
        valid_json_prefix(rest, max_bytes).is_some_and(|length| length + 1 == rest.len())
    }

    #[test]
    fn json_escaped_sdp_is_accepted_only_if_valid_after_decoding() {
        let good = [
            r#""v=0\na=\u00fc\ud83d\uDE00\u2028""#,
            r#""v=0\r\na=x\r\n""#,
            r#""v=0\na=x\t\"\\\/""#,
            r#""v=0\r\n""#,
            r#""v=0\na=ü\n""#,
        ];
        for quoted in good {
            assert!(is_valid(quoted.as_bytes(), 100), "{quoted}");
            assert!(!is_valid(quoted.as_bytes(), 5), "{quoted}");
        }
        let bad = [
            r#""v=0""#,
            r#""v=0\r""#,
            r#""v=0\na=\u000a""#,
            r#""v=0\na=\u0000""#,
            r#""v=0\na=\ud83d""#,
            r#""v=0\na=\ud83d\u0041""#,
            r#""v=0\na=\ude00""#,
            r#""v=0\na=\u00f""#,
            r#""v=0\na=\u00fg""#,
            r#""v=0\n\u0061=x\n""#,
            r#""v=0\u000aa=x""#,
            r#""v=0\na=x\ra=y\n""#,
            r#""v=0\nA=x\n""#,
            r#""v=0\n\n""#,
            r#""v=0\na=\x\n""#,
            "\"v=0\\na=\t\"",
            r"7",
            r#"""#,
            "null",
        ];
        for quoted in bad {
            assert!(!is_valid(quoted.as_bytes(), 100), "{quoted}");
        }
        assert!(!is_valid(b"\"v=0\\na=\xff\"", 100));
    }

    proptest! {
        #[test]
        fn typical_browser_sdp_is_validated_by_the_vectorized_fast_path(
            lines in prop::collection::vec(r"[a-z]=[ !#-\[\]-~]{0,40}", 0..9),
            end in r"(\\r)?\\n",
        ) {
            let sdp = format!("v=0{end}{}", lines.iter().map(|line| format!("{line}{end}")).collect::<String>());
            let message = format!("{sdp}\"}}}}");
            prop_assert_eq!(common_json_prefix(message.as_bytes(), sdp.len()), Some(sdp.len()));
            prop_assert_eq!(common_json_prefix(message.as_bytes(), sdp.len() - 1), None);
        }

        #[test]
        fn vectorized_sdp_validation_agrees_with_the_general_validator(
            text in r#"v=0(\\r)?\\n([a-b]=|(\\r)?\\n[a-b]=|\\r|\\n|[a-cnrA=ü"\\\t]){0,9}"}}"#,
        ) {
            if let Some(length) = common_json_prefix(text.as_bytes(), 60) {
                prop_assert_eq!(any_json_prefix(text.as_bytes(), 60), Some(length), "{}", text);
            }
        }
    }

    #[test]
    fn sdp_lines_end_with_crlf_or_lf_and_the_last_terminator_is_optional() {
        for good in ["v=0\r\n", "v=0\n", "v=0\r\no=-\r\na=x\r\n", "v=0\na=x", "v=0\r\na=\nm=1\r\n"] {
            assert_eq!(first_bad_line(good.as_bytes()), None, "{good:?}");
        }
    }

    #[test]
    fn sdp_validation_reports_the_number_of_the_first_invalid_line() {
        let cases = [
            ("", 1),
            ("v=0", 1),
            ("v=1\n", 1),
            ("v=0\n\n", 2),
            ("v=0\r\r\n", 1),
            ("v=0\na=x\r", 2),
            ("v=0\na=x\ra=y\n", 2),
            ("v=0\na=x\nA=y\n", 3),
            ("v=0\na=x\na\n", 3),
            ("v=0\na=x\0\n", 2),
        ];
        for (bad, line) in cases {
            assert_eq!(first_bad_line(bad.as_bytes()), Some(line), "{bad:?}");
        }
    }
}
