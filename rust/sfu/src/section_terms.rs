//! The parts of a peer's SDP that str0m does not keep: the RTCP feedback that the peer supports, and simulcast by a source group.

use foldhash::HashMap;
use str0m::media::{KeyframeRequestKind, Mid};
use str0m::rtp::Ssrc;

use crate::pipe_format::MAX_LAYERS;

/// Terms of one media section. Feedback counts for all codecs of the section if any codec has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct SectionTerms {
    pub(crate) has_nack: bool,
    pub(crate) has_remb: bool,
    has_pli: bool,
    has_fir: bool,
    /// SSRCs of the simulcast layers in `a=ssrc-group:SIM`, which senders without rids use.
    pub(crate) layers: Vec<Ssrc>,
}

impl SectionTerms {
    fn parse(section: &str) -> Self {
        let mut terms = Self::default();
        for line in section.lines() {
            if let Some(ssrcs) = line.strip_prefix("a=ssrc-group:SIM ") {
                let ssrcs = ssrcs.split_ascii_whitespace().filter_map(|ssrc| ssrc.parse::<u32>().ok());
                terms.layers = ssrcs.map(Ssrc::from).take(MAX_LAYERS).collect();
            }
            match line.trim_end().strip_prefix("a=rtcp-fb:").and_then(|value| value.split_once(' ')) {
                Some((_, "nack")) => terms.has_nack = true,
                Some((_, "nack pli")) => terms.has_pli = true,
                Some((_, "ccm fir")) => terms.has_fir = true,
                Some((_, "goog-remb")) => terms.has_remb = true,
                _ => {}
            }
        }
        terms
    }

    /// Return the message that asks the peer for a key frame. Some encoders follow a PLI without having offered it.
    pub(crate) fn keyframe_request(&self) -> KeyframeRequestKind {
        if self.has_fir && !self.has_pli { KeyframeRequestKind::Fir } else { KeyframeRequestKind::Pli }
    }
}

/// Terms of all sections of a connection.
#[derive(Default)]
pub(crate) struct ConnectionTerms(HashMap<Mid, SectionTerms>);

impl ConnectionTerms {
    /// Read an SDP that `AppliedSections` has reduced. A section that has become a placeholder keeps its terms.
    pub(crate) fn read(&mut self, sdp: &str) {
        let sections = sdp.split("\nm=").skip(1).filter_map(|section| {
            let mid = Mid::from(section.lines().find_map(|line| line.strip_prefix("a=mid:"))?);
            let terms = if section.starts_with("text ") { self.0.remove(&mid)? } else { SectionTerms::parse(section) };
            Some((mid, terms))
        });
        self.0 = sections.collect();
    }

    pub(crate) fn get(&self, mid: Mid) -> Option<&SectionTerms> {
        self.0.get(&mid)
    }
}
