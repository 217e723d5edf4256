//! Division of an SDP into its session part and its media sections (RFC 8866 § 5), for `palaver/protocol/sdp/text.py`.
//!
//! Lines may end with CR LF or LF, and blanks at the end of a line are ignored. The results have CR LF *before* each line, so that a
//! search for a line's beginning needs no special case for the first line.

use std::borrow::Cow;
use std::collections::VecDeque;

use memchr::memchr;

const CAPABILITIES: [&str; 4] = ["a=rtcp-fb:", "a=rtpmap:", "a=fmtp:", "a=extmap:"];
const DIRECTIONS: [&str; 4] = ["sendrecv", "sendonly", "recvonly", "inactive"];
/// Number of runs that are remembered. Browsers write two in each section, and audio and video usually alternate.
const REMEMBERED_RUNS: usize = 6;

/// Media section of an SDP.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SdpSection {
    /// Number of the m= line, from 1.
    pub line: usize,
    /// The m= line, which may be malformed.
    pub media_line: String,
    /// First value of a=mid that is not empty.
    pub mid: Option<String>,
    /// Direction that the section states, such as "sendonly".
    pub direction: Option<&'static str>,
    /// Lines that describe codecs and header extensions. They make up most of an SDP, and are equal in many sections.
    pub capabilities: String,
    /// All other lines after the m= line.
    pub body: String,
}

/// Consecutive lines of capabilities. Where an SDP repeats them, one comparison replaces the reading of a hundred lines.
struct Run<'a> {
    /// Text as in the SDP, with the last line end.
    original: &'a str,
    lines: usize,
    cleaned: String,
}

impl<'a> Run<'a> {
    /// Read the lines of capabilities at the beginning of a text.
    fn read(text: &'a str) -> Self {
        let (mut rest, mut lines, mut cleaned) = (text, 0, String::new());
        while is_capability(rest) {
            cleaned.push_str("\r\n");
            cleaned.push_str(&take_line(&mut rest));
            lines += 1;
        }
        Self { original: &text[..text.len() - rest.len()], lines, cleaned }
    }
}

/// Return the session-level lines and the media sections of an SDP. Takes O(bytes) time.
pub fn split_sections(sdp: &str) -> (String, Vec<SdpSection>) {
    let mut rest = sdp.trim_end_matches(is_blank);
    let (mut session, mut sections) = (String::new(), Vec::<SdpSection>::new());
    let mut runs = VecDeque::<Run<'_>>::new();
    let mut number = 1;
    while !rest.is_empty() {
        if let Some(section) = sections.last_mut().filter(|_| is_capability(rest)) {
            let index = runs.iter().position(|run| rest.starts_with(run.original)).unwrap_or_else(|| {
                runs.truncate(REMEMBERED_RUNS - 1);
                runs.push_front(Run::read(rest));
                0
            });
            section.capabilities.push_str(&runs[index].cleaned);
            number += runs[index].lines;
            rest = &rest[runs[index].original.len()..];
            continue;
        }
        let line = take_line(&mut rest);
        if line.starts_with("m=") {
            sections.push(SdpSection { line: number, media_line: line.into_owned(), ..SdpSection::default() });
        } else if let Some(section) = sections.last_mut() {
            section.push_to_body(&line);
        } else {
            session.extend(["\r\n", &line]);
        }
        number += 1;
    }
    (session, sections)
}

fn is_capability(text: &str) -> bool {
    CAPABILITIES.iter().any(|name| text.starts_with(name))
}

/// Remove the first line from a text, and return the line as `clean` does.
fn take_line<'a>(text: &mut &'a str) -> Cow<'a, str> {
    let line;
    (line, *text) = text.split_at(memchr(b'\n', text.as_bytes()).map_or(text.len(), |end| end + 1));
    clean(line)
}

impl SdpSection {
    fn push_to_body(&mut self, line: &str) {
        self.body.push_str("\r\n");
        self.body.push_str(line);
        let Some(attribute) = line.strip_prefix("a=") else { return };
        if let Some(mid) = attribute.strip_prefix("mid:") {
            let mid = mid.trim_matches(is_blank);
            if self.mid.is_none() && !mid.is_empty() {
                self.mid = Some(mid.to_owned());
            }
        } else if self.direction.is_none() {
            self.direction = DIRECTIONS.into_iter().find(|&direction| direction == attribute);
        }
    }
}

/// Return a line without blanks at its end. Characters that end a line for Python's `splitlines`, but not in SDP, become spaces.
fn clean(line: &str) -> Cow<'_, str> {
    let line = line.trim_end_matches(is_blank);
    // A fold has no early exit, so the compiler can vectorize it.
    if line.bytes().fold(true, |is_plain, byte| is_plain & (b' '..=b'~').contains(&byte)) {
        return Cow::Borrowed(line);
    }
    Cow::Owned(line.replace(['\r', '\x0b', '\x0c', '\x1c', '\x1d', '\x1e', '\u{85}', '\u{2028}', '\u{2029}'], " "))
}

/// Return whether Python's `strip` removes a character.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || ('\x1c'..='\x1f').contains(&character)
}
