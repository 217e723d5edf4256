//! Division of an SDP into its session part and its media sections (RFC 8866 § 5), for `palaver/sdp/text.py`.
//!
//! Lines may end with CR LF or LF, and blanks at the end of a line are ignored. The results have CR LF *before* each line, so that a
//! search for a line's beginning needs no special case for the first line.

use std::borrow::Cow;

use memchr::memchr_iter;

const CAPABILITIES: [&str; 4] = ["a=rtcp-fb:", "a=rtpmap:", "a=fmtp:", "a=extmap:"];
const DIRECTIONS: [&str; 4] = ["sendrecv", "sendonly", "recvonly", "inactive"];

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

/// Return the session-level lines and the media sections of an SDP. Takes O(bytes) time.
pub fn split_sections(sdp: &str) -> (String, Vec<SdpSection>) {
    let sdp = sdp.trim_end_matches(is_blank);
    let (mut session, mut sections) = (String::new(), Vec::<SdpSection>::new());
    let mut start = 0;
    for (index, end) in memchr_iter(b'\n', sdp.as_bytes()).chain([sdp.len()]).enumerate() {
        let line = clean(&sdp[start..end]);
        start = end + 1;
        if line.starts_with("m=") {
            sections.push(SdpSection { line: index + 1, media_line: line.into_owned(), ..SdpSection::default() });
        } else if let Some(section) = sections.last_mut() {
            section.push(&line);
        } else {
            session.extend(["\r\n", &line]);
        }
    }
    (session, sections)
}

impl SdpSection {
    fn push(&mut self, line: &str) {
        if CAPABILITIES.iter().any(|name| line.starts_with(name)) {
            self.capabilities.push_str("\r\n");
            self.capabilities.push_str(line);
            return;
        }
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
