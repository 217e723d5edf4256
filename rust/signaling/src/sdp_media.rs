//! Detection of the media kinds in an SDP, and removal of those that a participant may not send or receive.
//!
//! The direction of a section is narrowed (RFC 3264 § 6.1). A data channel is always bidirectional, so it is rejected (§ 6) if one
//! direction is not allowed. So are sections of unknown kinds, for which no rule exists.

use std::collections::HashSet;

/// Set of media kinds, with one bit for each.
pub type MediaKind = u8;
/// Audio (m=audio).
pub const AUDIO: MediaKind = 1;
/// Video (m=video).
pub const VIDEO: MediaKind = 2;
/// Data channels (m=application).
pub const DATA: MediaKind = 4;

/// Media kinds in each direction, from the perspective of the SDP's creator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MediaKindsByDirection {
    /// Kinds that are sent.
    pub sends: MediaKind,
    /// Kinds that are received.
    pub receives: MediaKind,
}

/// Direction attribute of a media section, as (sends, receives).
type Direction = (bool, bool);

const DIRECTIONS: [(&str, Direction); 4] = [
    ("sendrecv", (true, true)),
    ("sendonly", (true, false)),
    ("recvonly", (false, true)),
    ("inactive", (false, false)),
];
/// Direction of a section without the attribute (RFC 8866 § 6.7).
const DEFAULT: Direction = (true, true);

/// Return the media kinds that the creator of a valid SDP sends and receives. Takes O(bytes) time.
pub fn media_of(sdp: &str) -> MediaKindsByDirection {
    let (session, sections) = split_sections(sdp);
    let inherited = session.direction.unwrap_or(DEFAULT);
    let mut kinds = MediaKindsByDirection::default();
    for section in sections.iter().filter(|section| !section.is_stopped()) {
        let (sends, receives) = if section.kind == DATA { DEFAULT } else { section.direction.unwrap_or(inherited) };
        kinds.sends |= if sends { section.kind } else { 0 };
        kinds.receives |= if receives { section.kind } else { 0 };
    }
    kinds
}

/// Return a valid SDP without the media that its creator has no right to, or None if no change is needed. Takes O(bytes) time.
pub fn narrow(sdp: &str, rights: MediaKindsByDirection) -> Option<String> {
    let (session, sections) = split_sections(sdp);
    let inherited = session.direction.unwrap_or(DEFAULT);
    let changes: Vec<_> = sections.iter().map(|section| section.change(inherited, rights)).collect();
    if changes.iter().all(|change| *change == SectionChange::Nothing) {
        return None;
    }
    let rejected: HashSet<_> = sections
        .iter()
        .zip(&changes)
        .filter_map(|(section, change)| section.mid.filter(|_| *change == SectionChange::Reject))
        .collect();
    let mut out = String::with_capacity(sdp.len() + 12 * sections.len());
    for line in session.lines() {
        match line.strip_prefix("a=group:BUNDLE") {
            Some(members) if !rejected.is_empty() => push_group(&mut out, members, &rejected),
            _ => out.push_str(line),
        }
    }
    for (section, change) in sections.iter().zip(changes) {
        match change {
            SectionChange::Nothing => out.push_str(section.text),
            SectionChange::SetDirection(direction) => section.push_directed(&mut out, direction),
            SectionChange::Reject => section.push_rejected(&mut out),
        }
    }
    Some(out)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SectionChange {
    Nothing,
    SetDirection(Direction),
    Reject,
}

/// Part of an SDP: the session-level lines, or one media section.
#[derive(Default)]
struct Section<'a> {
    text: &'a str,
    /// Kind of the section, or 0 for the session and for unknown kinds.
    kind: MediaKind,
    port: &'a str,
    /// Direction from the section's last `a=sendrecv`, `a=sendonly`, `a=recvonly` or `a=inactive` line, or None without such a line.
    direction: Option<Direction>,
    direction_lines: usize,
    mid: Option<&'a str>,
    is_bundle_only: bool,
}

fn split_sections(sdp: &str) -> (Section<'_>, Vec<Section<'_>>) {
    let mut edges = vec![0];
    edges.extend(sdp.match_indices("\nm=").map(|(end, _)| end + 1));
    edges.push(sdp.len());
    let mut all: Vec<_> = edges.windows(2).map(|edges| Section::parse(&sdp[edges[0]..edges[1]])).collect();
    let session = all.remove(0);
    (session, all)
}

/// Return the direction attribute in a line, also in the variants that some clients accept.
fn direction_of(line: &str) -> Option<Direction> {
    let word = line.strip_prefix("a=")?.trim_start().split([':', ' ', '\t', '\r', '\n']).next()?;
    DIRECTIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word)).map(|(_, direction)| *direction)
}

impl<'a> Section<'a> {
    fn parse(text: &'a str) -> Self {
        let first = text.lines().next().and_then(|line| line.get(2..)).unwrap_or_default();
        let mut words = first.split_whitespace();
        let kind = words.next().map_or(0, |kind| match kind.to_ascii_lowercase().as_str() {
            "audio" => AUDIO,
            "video" => VIDEO,
            "application" => DATA,
            _ => 0,
        });
        let mut section = Self { text, kind, port: words.next().unwrap_or_default(), ..Self::default() };
        text.split_inclusive('\n').for_each(|line| section.add_line(line));
        section
    }

    fn add_line(&mut self, line: &'a str) {
        if let Some(direction) = direction_of(line) {
            self.direction = Some(direction);
            self.direction_lines += 1;
        } else if let Some(mid) = line.strip_prefix("a=mid:") {
            self.mid = mid.split_whitespace().next();
        } else if is_bundle_only(line) {
            self.is_bundle_only = true;
        }
    }

    fn lines(&self) -> impl Iterator<Item = &'a str> {
        self.text.split_inclusive('\n')
    }

    /// Return whether a section is disabled. Port 0 means that, unless the section is bundle-only (RFC 9143 § 6).
    fn is_stopped(&self) -> bool {
        self.port.is_empty() || self.port == "0" && !self.is_bundle_only
    }

    fn change(&self, inherited: Direction, rights: MediaKindsByDirection) -> SectionChange {
        let may = (rights.sends & self.kind != 0, rights.receives & self.kind != 0);
        if may == (true, true) || self.is_stopped() {
            return SectionChange::Nothing;
        }
        if !matches!(self.kind, AUDIO | VIDEO) {
            return SectionChange::Reject;
        }
        let direction = self.direction.unwrap_or(inherited);
        let left = (direction.0 && may.0, direction.1 && may.1);
        if self.direction == Some(left) && self.direction_lines == 1 {
            SectionChange::Nothing
        } else {
            SectionChange::SetDirection(left)
        }
    }

    /// Write the section with this direction attribute at its end, in place of all others.
    fn push_directed(&self, out: &mut String, direction: Direction) {
        let end = if self.text.contains("\r\n") { "\r\n" } else { "\n" };
        self.lines().filter(|line| direction_of(line).is_none()).for_each(|line| out.push_str(line));
        if !out.ends_with('\n') {
            out.push_str(end);
        }
        let name = DIRECTIONS.iter().find(|(_, known)| *known == direction).map_or("inactive", |(name, _)| *name);
        out.extend(["a=", name, end]);
    }

    fn push_rejected(&self, out: &mut String) {
        let mut lines = self.lines();
        let media = lines.next().unwrap_or_default();
        let mut words: Vec<_> = media[2..].split_whitespace().collect();
        if let Some(port) = words.get_mut(1) {
            *port = "0";
        }
        out.extend(["m=", &words.join(" "), &media[media.trim_end().len()..]]);
        lines.filter(|line| !is_bundle_only(line)).for_each(|line| out.push_str(line));
    }
}

fn is_bundle_only(line: &str) -> bool {
    line.strip_prefix("a=bundle-only").is_some_and(|rest| rest.trim().is_empty())
}

/// Write a BUNDLE group without rejected sections, as RFC 9143 § 7.3.3 requires. An empty group is omitted.
fn push_group(out: &mut String, members: &str, rejected: &HashSet<&str>) {
    let mut left = members.split_whitespace().filter(|member| !rejected.contains(member)).peekable();
    if left.peek().is_some() {
        out.push_str("a=group:BUNDLE");
        left.for_each(|member| out.extend([" ", member]));
        out.push_str(&members[members.trim_end().len()..]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: MediaKindsByDirection =
        MediaKindsByDirection { sends: AUDIO | VIDEO | DATA, receives: AUDIO | VIDEO | DATA };

    fn flow(sends: MediaKind, receives: MediaKind) -> MediaKindsByDirection {
        MediaKindsByDirection { sends, receives }
    }

    #[test]
    fn sdp_media_directions_are_restricted_to_the_participants_permissions() {
        let sdp = "v=0\r\nm=audio 9 x 0\r\na=mid:0\r\nm=video 9 x 1\r\na=recvonly\r\na=mid:1\r\n";
        assert_eq!(media_of(sdp), flow(AUDIO, AUDIO | VIDEO));
        assert_eq!(narrow(sdp, ALL), None);
        assert_eq!(narrow(sdp, flow(AUDIO, AUDIO | VIDEO)), None);
        let out = narrow(sdp, flow(0, AUDIO)).unwrap();
        assert_eq!(out, "v=0\r\nm=audio 9 x 0\r\na=mid:0\r\na=recvonly\r\nm=video 9 x 1\r\na=mid:1\r\na=inactive\r\n");
    }

    #[test]
    fn an_sdp_data_channel_section_is_rejected_unless_sending_and_receiving_are_permitted() {
        let sdp = "v=0\na=group:BUNDLE 0 1\nm=video 9 x 1\na=mid:0\nm=application 0 x y\na=bundle-only\na=mid:1\n";
        assert_eq!(media_of(sdp), flow(VIDEO | DATA, VIDEO | DATA));
        let out = narrow(sdp, flow(VIDEO | DATA, VIDEO)).unwrap();
        assert_eq!(out, "v=0\na=group:BUNDLE 0\nm=video 9 x 1\na=mid:0\nm=application 0 x y\na=mid:1\n");
        assert_eq!(media_of(&out), flow(VIDEO, VIDEO));
    }

    proptest! {
        #[test]
        fn permission_filtered_sdp_contains_exactly_the_offered_media_that_are_permitted(
            lines in prop::collection::vec(
                r"(m=(audio|VIDEO|application|text|) ?(0|9)? x|a= ?(sendrecv|SendOnly|recvonly|inactive)[ :]?x?|a=bundle-only|a=mid:[01]|a=group:BUNDLE[ 01]{0,4})\r?",
                0..12,
            ),
            sends in 0_u8..8,
            receives in 0_u8..8,
        ) {
            let sdp = format!("v=0\n{}", lines.iter().map(|line| format!("{line}\n")).collect::<String>());
            let rights = flow(sends, receives);
            let out = narrow(&sdp, rights);
            let left = media_of(out.as_deref().unwrap_or(&sdp));
            let both = sends & receives & DATA;
            let offered = media_of(&sdp);
            let may = |right: MediaKind| right & !DATA | both;
            prop_assert_eq!(left, flow(offered.sends & may(sends), offered.receives & may(receives)));
            if let Some(out) = out {
                prop_assert_eq!(narrow(&out, rights), None);
            }
        }
    }
}
