//! The effect of each kind of feedback, header extension and source group that the unit accepts for video, in both directions.
//!
//! `forwarding` has the audio level and NACK for audio, and the tests of `dependencies.rs` have the dependency descriptor.

use std::collections::HashSet;
use std::time::Duration;

use palaver_sfu::Event;
use str0m::bwe::Bitrate;
use str0m::media::KeyframeRequestKind;
use str0m::rtp::rtcp::Rtcp;

use crate::two_links::{Layers, NACK, RTX, SENDER, TRANSPORT_NUMBER, TwoLinks, VIEWER};

struct Row {
    peer: u64,
    /// Text of the SDP line.
    line: &'static str,
    /// Other lines that the offer lacks, because they would have the same effect.
    without: &'static [&'static str],
    has_effect: fn(&mut TwoLinks) -> bool,
}

const PLI: &str = "nack pli";
const FIR: &str = "ccm fir";
const REMB: &str = "goog-remb";
const MID: &str = "sdes:mid";
const RID: &str = "sdes:rtp-stream-id";
const REPAIRED_RID: &str = "repaired-rtp-stream-id";
const SEND_TIME: &str = "abs-send-time";
const FID: &str = "ssrc-group:FID";
const SIM: &str = "ssrc-group:SIM";

/// Lines without which their effect is absent.
const NEEDED: [Row; 17] = [
    Row { peer: SENDER, line: NACK, without: &[], has_effect: repairs_uplink },
    Row { peer: SENDER, line: NACK, without: &[RTX], has_effect: repairs_uplink },
    Row { peer: SENDER, line: FID, without: &[MID], has_effect: repairs_uplink },
    Row { peer: SENDER, line: REPAIRED_RID, without: &[], has_effect: repairs_uplink },
    Row { peer: SENDER, line: RID, without: &[], has_effect: forwards_higher_layer },
    Row { peer: SENDER, line: SIM, without: &[], has_effect: forwards_higher_layer },
    Row { peer: SENDER, line: MID, without: &["a=ssrc"], has_effect: |call| call.run(2.0).shown > 0.9 },
    Row { peer: SENDER, line: PLI, without: &[], has_effect: passes_pli_on },
    Row { peer: SENDER, line: FIR, without: &[PLI], has_effect: turns_pli_into_fir },
    Row { peer: SENDER, line: "transport-cc", without: &[], has_effect: reports_arrivals },
    Row { peer: SENDER, line: TRANSPORT_NUMBER, without: &[], has_effect: reports_arrivals },
    Row { peer: SENDER, line: REMB, without: &[TRANSPORT_NUMBER], has_effect: keeps_uplink_queue_short },
    Row { peer: SENDER, line: SEND_TIME, without: &[TRANSPORT_NUMBER], has_effect: keeps_uplink_queue_short },
    Row { peer: VIEWER, line: NACK, without: &[RTX], has_effect: repairs_downlink },
    Row { peer: VIEWER, line: MID, without: &[], has_effect: |call| call.viewer.rtp[0].ext_vals.mid.is_some() },
    Row { peer: VIEWER, line: TRANSPORT_NUMBER, without: &[], has_effect: numbers_packets },
    Row { peer: VIEWER, line: SEND_TIME, without: &[TRANSPORT_NUMBER], has_effect: stamps_packets },
];

/// Lines about feedback that the unit follows even if the viewer has not announced it.
const FOLLOWED: [Row; 5] = [
    Row { peer: VIEWER, line: FID, without: &[MID], has_effect: repairs_downlink },
    Row { peer: VIEWER, line: PLI, without: &[], has_effect: passes_pli_on },
    Row { peer: VIEWER, line: FIR, without: &[], has_effect: turns_fir_into_pli },
    Row { peer: VIEWER, line: REMB, without: &[TRANSPORT_NUMBER], has_effect: obeys_estimate },
    Row { peer: VIEWER, line: "transport-cc", without: &[], has_effect: keeps_downlink_queue_short },
];

impl Row {
    fn has_effect_without(&self, further: &[&'static str]) -> bool {
        let layers = match self.line {
            RID | REPAIRED_RID => Layers::Rids,
            SIM => Layers::SourceGroup,
            _ => Layers::Single,
        };
        let omitted = |peer| if peer == self.peer { [self.without, further].concat() } else { Vec::new() };
        (self.has_effect)(&mut TwoLinks::new(layers, &omitted(SENDER), &omitted(VIEWER)))
    }
}

fn repairs_uplink(call: &mut TwoLinks) -> bool {
    call.sender.line.loss = 0.03;
    call.run(6.0).shown > 0.9
}

fn repairs_downlink(call: &mut TwoLinks) -> bool {
    call.viewer.line.loss = 0.03;
    call.run(6.0).shown > 0.9
}

fn forwards_higher_layer(call: &mut TwoLinks) -> bool {
    call.sfu.events.iter().any(|event| matches!(event, Event::Layer(_, status) if status.spatial == 1))
}

fn sender_gets(call: &mut TwoLinks, is_expected: fn(&Rtcp) -> bool) -> bool {
    call.run(1.0);
    call.sender.rtcp.iter().any(is_expected)
}

fn request_keyframe(call: &mut TwoLinks, kind: KeyframeRequestKind) -> &mut TwoLinks {
    call.run(0.5); // a request soon after a key frame is ignored
    call.viewer.rtc.direct_api().stream_rx_by_mid(call.viewer.mid, None).unwrap().request_keyframe(kind);
    call
}

fn passes_pli_on(call: &mut TwoLinks) -> bool {
    sender_gets(request_keyframe(call, KeyframeRequestKind::Pli), |rtcp| matches!(rtcp, Rtcp::Pli(_)))
}

fn turns_pli_into_fir(call: &mut TwoLinks) -> bool {
    sender_gets(request_keyframe(call, KeyframeRequestKind::Pli), |rtcp| matches!(rtcp, Rtcp::Fir(_)))
}

fn turns_fir_into_pli(call: &mut TwoLinks) -> bool {
    sender_gets(request_keyframe(call, KeyframeRequestKind::Fir), |rtcp| matches!(rtcp, Rtcp::Pli(_)))
}

fn reports_arrivals(call: &mut TwoLinks) -> bool {
    sender_gets(call, |rtcp| matches!(rtcp, Rtcp::Twcc(_)))
}

fn numbers_packets(call: &mut TwoLinks) -> bool {
    call.viewer.rtp.iter().all(|header| header.ext_vals.transport_cc.is_some())
}

fn stamps_packets(call: &mut TwoLinks) -> bool {
    call.viewer.rtp.iter().all(|header| header.ext_vals.abs_send_time.is_some())
}

fn keeps_uplink_queue_short(call: &mut TwoLinks) -> bool {
    (call.adapts, call.sender.line.rate, call.sender.line.queue) = (true, Some(600e3), Duration::from_secs(20));
    call.run(15.0);
    call.sender.line.free < call.now + Duration::from_millis(500)
}

fn keeps_downlink_queue_short(call: &mut TwoLinks) -> bool {
    (call.viewer.line.rate, call.viewer.line.queue) = (Some(600e3), Duration::from_secs(20));
    call.run(15.0);
    call.viewer.line.free < call.now + Duration::from_millis(500)
}

/// Return whether a low estimate spreads the packets over more moments. An only video is paced, but never paused.
fn obeys_estimate(call: &mut TwoLinks) -> bool {
    let [fast, slow] = [20_000, 200].map(|kilobits| {
        let mut api = call.viewer.rtc.direct_api();
        api.stream_rx_by_mid(call.viewer.mid, None).unwrap().request_remb(Bitrate::kbps(kilobits));
        call.viewer.line.departures.clear();
        call.run(2.0);
        call.viewer.line.departures.chunk_by(|one, next| one.0 == next.0).count()
    });
    slow > 2 * fast
}

#[test]
fn each_negotiated_line_has_its_effect() {
    let failed = NEEDED.iter().chain(&FOLLOWED).filter(|row| !row.has_effect_without(&[]));
    assert_eq!(failed.map(|row| (row.peer, row.line)).collect::<Vec<_>>(), []);
}

#[test]
fn no_effect_occurs_without_its_line() {
    let failed = NEEDED.iter().filter(|row| row.has_effect_without(&[row.line]));
    assert_eq!(failed.map(|row| (row.peer, row.line)).collect::<Vec<_>>(), []);
}

#[test]
fn transport_feedback_names_the_stream_that_is_sent_and_no_unused_source() {
    // str0m's choice depends on the order of a hash map, which differs for each call.
    for loss in [0.0, 0.0, 0.03, 0.03] {
        let mut call = TwoLinks::new(Layers::SingleWithUnusedSources, &[], &[]);
        let sent = call.sender.rtc.direct_api().stream_tx_by_mid(call.sender.mid, None).unwrap().ssrc();
        call.sender.line.loss = loss; // with loss, the unit also corrects the receiver reports
        call.run(3.0);
        let named = call.sender.rtcp.iter().filter_map(|rtcp| match rtcp {
            Rtcp::Twcc(feedback) => Some(feedback.ssrc),
            _ => None,
        });
        assert_eq!(named.collect::<HashSet<_>>(), HashSet::from([sent]));
    }
}

#[test]
fn each_line_of_an_answer_has_a_row() {
    let call = TwoLinks::new(Layers::Rids, &[], &[]);
    for (peer, answer) in [(SENDER, call.sender.answer), (VIEWER, call.viewer.answer)] {
        let is_term =
            |line: &&str| ["a=rtcp-fb", "a=extmap:", "a=ssrc-group"].iter().any(|name| line.starts_with(name));
        for line in answer.split_inclusive('\n').filter(is_term) {
            // A viewer gets one layer, and so no rids.
            let applies = |row: &&Row| row.peer == peer || [RID, REPAIRED_RID].contains(&row.line);
            assert!(
                NEEDED.iter().chain(&FOLLOWED).filter(applies).any(|row| line.contains(row.line)),
                "{peer}: {line}"
            );
        }
    }
}
