//! A sender on a poor link: what its viewer sees, and to whom the loss is charged.

use std::time::Duration;

use str0m::rtp::rtcp::Rtcp;

use crate::two_links::{Layers, NACK, RTX, SENDER, TRANSPORT_NUMBER, TwoLinks, VIEWER};

/// Start a call of an encoder that ignores key frame requests, and whose key frames have 200 packets.
fn encoder(omitted: &[&str], bitrate: usize) -> TwoLinks {
    let mut call = TwoLinks::new(Layers::Single, omitted, &[]);
    (call.bitrate, call.keyframe_bytes) = (bitrate, 220_000);
    call.run(10.0);
    call
}

#[test]
fn lost_video_is_repaired_with_and_without_rtx_at_high_bitrates() {
    for omitted in [&[][..], &[RTX, TRANSPORT_NUMBER]] {
        for bitrate in [1_600_000, 6_000_000] {
            let mut call = encoder(omitted, bitrate);
            call.sender.lose(0.01);
            let seen = call.run(40.0);
            assert!(seen.shown > 0.99 && seen.frozen <= 0.4, "1 %, {bitrate} bit/s, without {omitted:?}: {seen:?}");
            call.sender.lose(0.05);
            let seen = call.run(20.0);
            assert!(seen.shown > 0.95, "5 %, {bitrate} bit/s, without {omitted:?}: {seen:?}");
        }
    }
}

#[test]
fn an_encoder_that_reads_one_datagram_for_each_frame_is_not_flooded_with_requests() {
    let mut call = encoder(&[TRANSPORT_NUMBER, "abs-send-time", "goog-remb"], 6_000_000);
    (call.reads_once_per_frame, call.sender.line.loss) = (true, 0.05);
    let seen = call.run(20.0);
    assert!(seen.shown > 0.95, "{seen:?}");
}

#[test]
fn reordered_video_is_neither_lost_nor_forwarded_out_of_order() {
    for omitted in [&[][..], &[RTX], &[RTX, NACK]] {
        let mut call = TwoLinks::new(Layers::Single, omitted, &[RTX]);
        call.run(10.0); // without RTX, the unit needs the round-trip time from the first reports
        call.sender.line.jitter = Duration::from_millis(30);
        let seen = call.run(10.0);
        assert!(seen.shown > 0.99 && call.viewer.rtp.is_sorted_by_key(|header| header.sequence_number), "{seen:?}");
        assert_eq!((call.keyframe_requests(), call.rated_loss(SENDER)), (0, 0), "without {omitted:?}");
    }
}

#[test]
fn a_dropout_of_a_second_costs_an_encoder_no_frame() {
    for omitted in [&[][..], &[RTX]] {
        let mut call = encoder(omitted, 2_500_000);
        call.sender.lose(1.0);
        let during = call.run(1.0);
        call.sender.lose(0.0);
        let after = call.run(9.0);
        assert!(during.shown + 9.0 * after.shown > 9.9 && after.frozen < 0.5, "{during:?}, {after:?}");
    }
}

#[test]
fn a_sender_without_retransmissions_is_asked_for_a_key_frame_at_once() {
    let mut call = TwoLinks::new(Layers::Single, &[RTX, NACK], &[]);
    (call.adapts, call.sender.line.loss) = (true, 1.0);
    call.run(0.05);
    call.sender.line.loss = 0.0;
    let seen = call.run(3.0); // the viewer requests no key frames
    assert!(seen.shown > 0.88 && call.keyframe_requests() == 1, "{seen:?}");
}

#[test]
fn loss_is_reported_before_repair_and_charged_only_to_its_own_link() {
    for omitted in [&[][..], &[RTX], &[RTX, NACK]] {
        let mut call = TwoLinks::new(Layers::Single, omitted, &[TRANSPORT_NUMBER]);
        call.sender.line.loss = 0.15;
        call.run(10.0);
        call.run(10.0);
        let reported: Vec<f64> = (call.sender.rtcp.iter())
            .filter_map(|rtcp| if let Rtcp::ReceiverReport(report) = rtcp { report.reports.get(0) } else { None })
            .map(|block| f64::from(block.fraction_lost) / 256.0)
            .collect();
        let mean = reported.iter().sum::<f64>() / reported.len() as f64;
        let rated = [SENDER, VIEWER].map(|peer| call.rated_loss(peer));
        assert!(
            (0.12..0.18).contains(&mean) && matches!(rated, [11..=19, 0]),
            "without {omitted:?}: {mean}, {rated:?}"
        );
        call.sender.line.loss = 0.0;
        assert!(call.run(16.0).shown > 0.85 && call.rated_loss(SENDER) < 2, "the trouble ends with its cause");
    }
}

#[test]
fn the_rating_of_a_lossy_sender_does_not_improve_while_its_link_is_down() {
    let mut call = TwoLinks::new(Layers::Single, &[], &[]);
    call.sender.lose(0.15);
    call.run(20.0);
    call.sender.lose(1.0);
    call.sender.line.spares_stun = false;
    call.run(8.0);
    assert!(call.rated_loss(SENDER) >= 10, "{}", call.rated_loss(SENDER));
}

#[test]
fn a_viewer_is_still_charged_with_its_own_loss_behind_a_lossy_sender() {
    let mut call = TwoLinks::new(Layers::Single, &[RTX, NACK], &[RTX, NACK]);
    (call.sender.line.loss, call.viewer.line.loss) = (0.15, 0.08);
    call.run(30.0);
    assert!((3..=11).contains(&call.rated_loss(VIEWER)), "{}", call.rated_loss(VIEWER));
}

#[test]
fn a_sender_without_transport_feedback_follows_the_capacity_of_its_link() {
    let mut call = TwoLinks::new(Layers::Single, &[TRANSPORT_NUMBER], &[]);
    call.adapts = true;
    for (rate, loss, expected) in [(None, 0.05, 2_000..2_001), (Some(400e3), 0.0, 220..450), (None, 0.0, 2_000..2_001)]
    {
        (call.sender.line.rate, call.sender.line.loss) = (rate, loss);
        call.run(15.0);
        let seen = call.run(20.0);
        assert!(
            expected.contains(&(call.bitrate / 1_000)) && seen.shown > 0.95,
            "{rate:?}: {}, {seen:?}",
            call.bitrate
        );
    }
}

/// Start a call of a sender that answers key frame requests, and whose link has this one-way delay.
fn camera(omitted: &[&str], delay_millis: u64) -> TwoLinks {
    let mut call = TwoLinks::new(Layers::Single, omitted, &[]);
    (call.adapts, call.sender.line.delay) = (true, Duration::from_millis(delay_millis));
    call.run(10.0);
    call
}

#[test]
fn a_key_frame_behind_an_unrepaired_gap_is_forwarded_and_no_other_is_requested() {
    for omitted in [&[][..], &[RTX], &[RTX, NACK]] {
        let mut call = camera(omitted, 50);
        call.withhold_frame(9.0);
        call.run(0.08);
        call.needs_keyframe = true;
        let seen = call.run(3.0);
        assert_eq!((seen.frozen, call.keyframe_requests()), (0.0, 0), "without {omitted:?}");
    }
}

#[test]
fn a_key_frame_behind_a_gap_that_is_repaired_at_once_costs_no_frame() {
    let mut call = camera(&[], 50);
    call.withhold_frame(0.04);
    let before = call.run(0.04);
    call.needs_keyframe = true;
    assert_eq!((before.shown, call.run(3.0).shown), (1.0, 1.0));
}

#[test]
fn a_lost_retransmission_on_a_long_route_causes_no_key_frame_request() {
    let mut call = camera(&[], 150);
    call.withhold_frame(0.66);
    assert_eq!((call.run(3.0).shown, call.keyframe_requests()), (1.0, 0));
}

#[test]
fn an_unrepaired_gap_on_a_short_route_causes_one_key_frame_request_when_the_hold_ends() {
    let mut call = camera(&[], 20);
    call.withhold_frame(9.0);
    let seen = call.run(3.0);
    assert!(seen.frozen < 0.85 && call.keyframe_requests() == 1, "{seen:?}");
}

#[test]
fn lost_padding_neither_stops_the_video_nor_leaves_a_gap() {
    for losses in [&[true][..], &[true, false], &[false, true, true]] {
        let mut call = camera(&[RTX], 50);
        losses.iter().for_each(|&is_lost| call.pad(is_lost));
        assert_eq!((call.run(3.0).frozen, call.keyframe_requests()), (0.0, 0), "{losses:?}");
        assert!(call.viewer.has_consecutive_numbers(), "{losses:?}");
    }
}
