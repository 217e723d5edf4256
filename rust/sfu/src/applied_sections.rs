//! Removal of the unchanged media sections from a peer's SDP, so that a renegotiation costs what it changes.
//!
//! Parsing a section of a browser takes str0m about 0.2 ms, in which the thread forwards no packet, and a participant of a large meeting
//! repeats hundreds of sections in each offer. str0m skips a section of an unknown kind, but still describes the section that it knows at
//! that position. So a placeholder of such a kind stands in for each section that str0m would not change.
//!
//! The rules below hold for the pinned release of str0m. A test compares the results with those of whole SDPs.

use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::HashSet;
use foldhash::quality::RandomState;

/// Attributes that str0m reads only when a section is new.
const CAPABILITIES: [&str; 4] = ["a=rtcp-fb:", "a=rtpmap:", "a=fmtp:", "a=extmap:"];
/// Attributes that str0m reads only from the first section of the BUNDLE group (RFC 9143 § 7.1.3).
const TRANSPORT: [&str; 4] = ["a=ice-ufrag:", "a=ice-pwd:", "a=fingerprint:", "a=setup:"];
const DIRECTIONS: [&str; 4] = ["a=sendrecv", "a=sendonly", "a=recvonly", "a=inactive"];

/// Hashes of the media sections in the last SDP of a peer that str0m has applied. A collision could only harm that peer.
#[derive(Default)]
pub(crate) struct AppliedSections {
    hasher: RandomState,
    hashes: Vec<SectionHashes>,
}

#[derive(Clone, Copy)]
struct SectionHashes {
    /// Hash of all that can change a section that str0m already has.
    state: u64,
    /// Hash of the direction, codecs and header extensions, which may conflict with those of other sections.
    capabilities: u64,
}

/// Media section of an SDP.
struct SectionText<'a> {
    text: &'a str,
    mid: &'a str,
    hashes: SectionHashes,
    /// Whether str0m needs the section even if it is unchanged: a stopped section, the data section, or one with candidates.
    is_needed: bool,
}

impl AppliedSections {
    /// Return the SDP with placeholders for its unchanged sections, and the value to keep once str0m has applied that SDP.
    ///
    /// If a changed section has capabilities that are new to the connection, one section for each set of capabilities stays whole. A trial
    /// of the result on a new connection then shows conflicts with the old sections, too.
    pub(crate) fn reduce(&self, sdp: &str) -> (String, Self) {
        let mut starts: Vec<usize> = sdp.match_indices("\nm=").map(|(at, _)| at + 1).collect();
        starts.push(sdp.len());
        let session = &sdp[..starts[0]];
        let sections: Vec<_> = starts.windows(2).map(|ends| self.read_section(&sdp[ends[0]..ends[1]])).collect();
        let tagged_mid =
            session.lines().find_map(|line| line.strip_prefix("a=group:BUNDLE ")?.split_whitespace().next());
        let is_changed =
            |index: usize| self.hashes.get(index).is_none_or(|old| old.state != sections[index].hashes.state);
        let known: HashSet<u64> = self.hashes.iter().map(|old| old.capabilities).collect();
        let may_conflict =
            (0..sections.len()).any(|index| is_changed(index) && !known.contains(&sections[index].hashes.capabilities));

        let mut reduced = session.to_owned();
        let mut included = HashSet::default();
        for (index, section) in sections.iter().enumerate() {
            let is_example = may_conflict && included.insert(section.hashes.capabilities);
            if is_example || is_changed(index) || section.is_needed || tagged_mid.is_none_or(|mid| mid == section.mid) {
                reduced.push_str(section.text);
            } else {
                reduced.extend(["m=text 9 DTLS/SCTP 0\r\na=mid:", section.mid, "\r\n"]);
            }
        }
        let hashes = sections.iter().map(|section| section.hashes).collect();
        (reduced, Self { hasher: self.hasher.clone(), hashes })
    }

    fn read_section<'a>(&self, text: &'a str) -> SectionText<'a> {
        let (mut state, mut capabilities) = (self.hasher.build_hasher(), self.hasher.build_hasher());
        let mut lines = text.lines();
        let media_line = lines.next().unwrap_or_default();
        let mut words = media_line.split(' ');
        let (kind, port) = (words.next(), words.next());
        let mut is_needed = !matches!(kind, Some("m=audio" | "m=video")) || port == Some("0");
        let (mut mid, mut has_transport_feedback) = ("", false);
        (kind, port).hash(&mut state);
        media_line.hash(&mut capabilities);
        for line in lines {
            if CAPABILITIES.iter().any(|name| line.starts_with(name)) {
                line.hash(&mut capabilities);
                has_transport_feedback |= line.ends_with(" transport-cc"); // which any section enables for the connection
            } else if !TRANSPORT.iter().any(|name| line.starts_with(name)) {
                line.hash(&mut state);
                if DIRECTIONS.contains(&line) {
                    line.hash(&mut capabilities);
                }
                mid = line.strip_prefix("a=mid:").unwrap_or(mid);
                is_needed |= line.starts_with("a=candidate:");
            }
        }
        has_transport_feedback.hash(&mut state);
        let hashes = SectionHashes { state: state.finish(), capabilities: capabilities.finish() };
        SectionText { text, mid, hashes, is_needed }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use str0m::change::SdpOffer;
    use str0m::crypto::from_feature_flags;

    use super::*;
    use crate::peer::Peer;

    /// Formats of the m= line and their attributes, by kind of media. The payload types of all variants fit together.
    const CODECS: [(&str, &str, &str); 5] = [
        ("audio", "111", "a=rtpmap:111 opus/48000/2\r\na=rtcp-fb:111 transport-cc\r\n"),
        ("audio", "0 111", "a=rtpmap:0 PCMU/8000\r\na=rtpmap:111 opus/48000/2\r\n"),
        ("video", "96 97", "a=rtpmap:96 VP8/90000\r\na=rtpmap:97 rtx/90000\r\na=fmtp:97 apt=96\r\n"),
        ("video", "98 96", "a=rtpmap:98 VP9/90000\r\na=fmtp:98 profile-id=0\r\na=rtpmap:96 VP8/90000\r\n"),
        ("video", "96", "a=extmap:4 urn:ietf:params:rtp-hdrext:sdes:mid\r\na=rtpmap:96 VP8/90000\r\n"),
    ];

    #[derive(Clone, Copy, Default)]
    struct Section {
        codecs: usize,
        direction: usize,
        ssrc: usize,
        has_simulcast: bool,
        is_stopped: bool,
    }

    fn offer(sections: &[Section], ufrag: usize) -> String {
        let live = sections.iter().enumerate().filter(|(_, section)| !section.is_stopped);
        let mids: Vec<String> = live.map(|(mid, _)| mid.to_string()).collect();
        let mut sdp = format!("v=0\r\no=- 1 2 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\na=group:BUNDLE {}\r\n", mids.join(" "));
        for (mid, section) in sections.iter().enumerate() {
            let (kind, formats, attributes) = CODECS[section.codecs];
            let (port, direction) =
                if section.is_stopped { (0, "a=inactive") } else { (9, DIRECTIONS[section.direction]) };
            sdp += &format!(
                "m={kind} {port} UDP/TLS/RTP/SAVPF {formats}\r\nc=IN IP4 0.0.0.0\r\na=mid:{mid}\r\n{direction}\r\na=rtcp-mux\r\n\
                 a=ice-ufrag:user{ufrag}\r\na=ice-pwd:a-password-of-twenty-two\r\na=fingerprint:sha-256 00:01\r\na=setup:actpass\r\n\
                 {attributes}a=ssrc:{} cname:c\r\n",
                1 + 100 * mid + section.ssrc
            );
            if section.has_simulcast {
                sdp += "a=rid:q send\r\na=rid:f send\r\na=simulcast:send q;f\r\n";
            }
        }
        sdp
    }

    /// Return what a peer has negotiated: its answer without the random values, and the section of each expected SSRC.
    fn negotiated(peer: &mut Peer, answer: &str, sections: &[Section]) -> Vec<String> {
        let random = ["o=", "a=msid", "a=ssrc", "a=ice-ufrag:", "a=ice-pwd:"];
        let name =
            |line: &str| random.iter().find(|name| line.starts_with(**name)).map_or(line, |name| name).to_owned();
        let mut api = peer.rtc.direct_api();
        let ssrcs = sections.iter().enumerate().map(|(mid, section)| (1 + 100 * mid + section.ssrc) as u32);
        let streams = ssrcs.map(|ssrc| format!("{:?}", api.stream_rx(&ssrc.into()).map(|stream| stream.mid())));
        answer.lines().map(name).chain(streams).collect()
    }

    fn placeholders(applied: &AppliedSections, sdp: &str) -> Vec<String> {
        let (reduced, _) = applied.reduce(sdp);
        reduced.split("m=text ").skip(1).filter_map(|rest| Some(rest.lines().nth(1)?[6..].to_owned())).collect()
    }

    #[test]
    fn reduced_offers_negotiate_the_same_as_whole_offers() -> Result<(), str0m::RtcError> {
        let certificate =
            from_feature_flags().dtls_provider.generate_certificate().expect("aws-lc-rs generates certificates");
        let mut skipped = 0;
        for seed in 1..=40_u64 {
            let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let mut below = |limit: usize| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 33) as usize % limit
            };
            let [mut reduced, mut whole] = [(); 2].map(|()| Peer::new(&certificate, &[], false, Instant::now()));
            let (mut sections, mut ufrag, mut applied) = (vec![Section::default()], 0, AppliedSections::default());
            for step in 0..30 {
                let index = below(sections.len());
                let is_audio = sections[index].codecs < 2;
                match below(9) {
                    0 => sections[index].direction = below(4),
                    1 => sections[index].codecs = if is_audio { below(2) } else { 2 + below(3) },
                    2 => sections[index].ssrc += 1,
                    3 => sections[index].has_simulcast = !is_audio,
                    4 => sections[index].is_stopped = index > 0,
                    5 => ufrag += 1,
                    _ => sections.push(Section { codecs: below(5), direction: below(4), ..Section::default() }),
                }
                let sdp = offer(&sections, ufrag);
                let text;
                (text, applied) = applied.reduce(&sdp);
                skipped += text.matches("m=text").count();
                let answer = reduced.answer(SdpOffer::from_sdp_string(&text)?)?;
                let expected = whole.answer(SdpOffer::from_sdp_string(&sdp)?)?;
                assert_eq!(
                    negotiated(&mut reduced, &answer, &sections),
                    negotiated(&mut whole, &expected, &sections),
                    "seed {seed}, step {step}"
                );
            }
        }
        assert!(skipped > 2_000, "only {skipped} sections were skipped");
        Ok(())
    }

    #[test]
    fn only_changed_sections_and_the_tagged_one_stay_whole() {
        let mut sections = vec![Section { codecs: 2, direction: 2, ..Section::default() }; 4];
        let (_, applied) = AppliedSections::default().reduce(&offer(&sections, 0));
        assert_eq!(placeholders(&applied, &offer(&sections, 1)), ["1", "2", "3"], "an ICE restart");
        sections[2].ssrc += 1;
        sections.push(sections[0]);
        assert_eq!(placeholders(&applied, &offer(&sections, 0)), ["1", "3"]);
    }

    #[test]
    fn a_section_with_new_capabilities_keeps_one_old_section_of_each_kind_whole() {
        let mut sections: Vec<_> = [0, 0, 2, 2].map(|codecs| Section { codecs, ..Section::default() }).into();
        let (_, applied) = AppliedSections::default().reduce(&offer(&sections, 0));
        sections.push(Section { codecs: 3, ..Section::default() });
        assert_eq!(placeholders(&applied, &offer(&sections, 0)), ["1", "3"]);
    }
}
