//! State that passes from a connection to its replacement, because a browser keeps its RTP streams when it starts ICE and DTLS again.
//!
//! | line of the text form | reason |
//! |---|---|
//! | `<transport-wide sequence number>`, first | libwebrtc reports a number that it has seen before with its old arrival time, which makes the link look congested |
//! | `<mid> <rid> <ssrc> [<rtx ssrc>]`, for each incoming simulcast encoding | SDP does not list these SSRCs, and libwebrtc names mid and rid in packets only until its first receiver report |

use str0m::Rtc;
use str0m::media::{Mid, Rid, Rids};
use str0m::rtp::Ssrc;

use crate::peer::Peer;

/// Number of transport-wide sequence numbers that are left for the packets that the old connection sends until it is closed.
const RESERVED_NUMBERS: u16 = 500;

/// Return the state of a connection in the text form. `mids` are its incoming sections.
pub(crate) fn export(peer: &mut Peer, mids: &[Mid]) -> String {
    let mut lines = vec![(peer.egress.estimator.next_seq() as u16).wrapping_add(RESERVED_NUMBERS).to_string()];
    for &mid in mids {
        for rid in negotiated_rids(&peer.rtc, mid) {
            if let Some(stream) = peer.rtc.direct_api().stream_rx_by_mid(mid, Some(rid)) {
                let rtx = stream.rtx().map(|rtx| format!(" {}", *rtx)).unwrap_or_default();
                lines.push(format!("{mid} {rid} {}{rtx}", *stream.ssrc()));
            }
        }
    }
    lines.join("\n")
}

/// Apply the result of `export` to a connection that has sent nothing yet. Skip encodings that the connection has not negotiated.
pub(crate) fn import(peer: &mut Peer, state: &str) {
    let mut lines = state.lines();
    if let Some(number) = lines.next().and_then(|line| line.parse().ok()) {
        peer.egress.estimator.start_numbers_at(number);
    }
    for line in lines {
        let mut words = line.split(' ');
        let (Some(mid), Some(rid)) = (words.next().map(Mid::from), words.next().map(Rid::from)) else { continue };
        let mut ssrcs = words.filter_map(|word| word.parse::<u32>().ok()).map(Ssrc::from);
        if let Some(ssrc) = ssrcs.next()
            && negotiated_rids(&peer.rtc, mid).contains(&rid)
        {
            peer.rtc.direct_api().expect_stream_rx(ssrc, ssrcs.next(), mid, Some(rid));
        }
    }
}

fn negotiated_rids(rtc: &Rtc, mid: Mid) -> Vec<Rid> {
    match rtc.media(mid).map(|media| media.rids_rx()) {
        Some(Rids::Specific(rids)) => rids.clone(),
        _ => Vec::new(),
    }
}
