//! State that passes from a connection to its replacement, because a browser keeps its RTP streams when it starts ICE and DTLS again.
//!
//! | line of the text form | reason |
//! |---|---|
//! | `<transport-wide sequence number>`, first | libwebrtc reports a number that it has seen before with its old arrival time, which makes the link look congested |
//! | `<ufrag> <password> <remote ufrag> <remote password>`, second | an answer may change its ICE credentials only if the offer does (RFC 8839 § 4.4.2), which Firefox enforces |
//! | `<protocol>/<address> ...`, third | with unchanged credentials, only the source address tells the checks of the peer's old transport from those of its new one |
//! | `<mid> <rid> <ssrc> [<rtx ssrc>]`, for each incoming simulcast encoding | SDP does not list these SSRCs, and libwebrtc names mid and rid in packets only until its first receiver report |

use str0m::media::{Mid, Rid, Rids};
use str0m::net::Protocol;
use str0m::rtp::Ssrc;
use str0m::{IceCreds, Rtc};

use crate::peer::Peer;
use crate::peer_demux::SourceAddress;

/// Number of transport-wide sequence numbers that are left for the packets that the old connection sends until it is closed.
const RESERVED_NUMBERS: u16 = 500;

/// Return the state of a connection in the text form. `mids` are its incoming sections.
pub(crate) fn export(peer: &mut Peer, addresses: &[SourceAddress], mids: &[Mid]) -> String {
    let number = (peer.egress.estimator.next_seq() as u16).wrapping_add(RESERVED_NUMBERS);
    let remote = peer.remote_credentials.as_ref().map(|remote| format!("{} {}", remote.ufrag, remote.pass));
    let credentials = format!("{} {} {}", peer.ufrag(), peer.password(), remote.unwrap_or_default());
    let addresses: Vec<String> = addresses.iter().map(|(protocol, address)| format!("{protocol}/{address}")).collect();
    let mut lines = vec![number.to_string(), credentials, addresses.join(" ")];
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

/// Return the node's ICE credentials and the peer's old source addresses from the result of `export`, unless the peer has restarted ICE.
/// `offered` are the credentials in the peer's offer.
pub(crate) fn read_ice_session(state: &str, offered: &IceCreds) -> Option<(IceCreds, Vec<SourceAddress>)> {
    let mut lines = state.lines().skip(1);
    let mut words = lines.next()?.split(' ').map(str::to_owned);
    let mut read_credentials = || Some(IceCreds { ufrag: words.next()?, pass: words.next()? });
    let (local, remote) = (read_credentials()?, read_credentials()?);
    let addresses = lines.next().unwrap_or_default().split(' ').filter_map(|word| {
        let (protocol, address) = word.split_once('/')?;
        Some((Protocol::try_from(protocol).ok()?, address.parse().ok()?))
    });
    (remote == *offered).then(|| (local, addresses.collect()))
}

/// Apply the result of `export` to a connection that has sent nothing yet. Skip encodings that the connection has not negotiated.
pub(crate) fn import(peer: &mut Peer, state: &str) {
    let mut lines = state.lines();
    if let Some(number) = lines.next().and_then(|line| line.parse().ok()) {
        peer.egress.estimator.start_numbers_at(number);
    }
    for line in lines.skip(2) {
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
