//! Choice of the simulcast or spatial layer that a viewer receives.

use std::time::Duration;

use palaver_sfu::{Event, LayerSelectionReason, State};
use str0m::media::{Direction, MediaKind, Simulcast, SimulcastLayer};
use str0m::rtp::RtpWrite;

use crate::studio::{Picture, Studio, SvcMode, layers, longest_freeze};

/// Bytes of a frame, the same for each layer.
const SIZES: [usize; 3] = [1200; 3];
/// Bytes of a frame in each spatial layer: about 130, 400 and 1,200 kbit/s.
const SVC_SIZES: [usize; 3] = [500, 1500, 4500];
const SVC_MODES: [SvcMode; 2] = [SvcMode::Key, SvcMode::Full];

/// Check that a decoder would never freeze: each change of layer starts with a key frame, and RTP time increases.
fn shown(pictures: &[Picture]) {
    for pair in pictures.windows(2) {
        assert!(pair[0].layer == pair[1].layer || pair[1].is_key, "{pair:?}");
        assert!((1..27_000).contains(&pair[1].time.wrapping_sub(pair[0].time)), "time goes on: {pair:?}");
    }
}

#[test]
fn a_subscriber_receives_one_simulcast_layer_and_switches_at_key_frames() {
    let mut studio = Studio::settled(SIZES);
    let mut seen = studio.go_on(1.0);
    assert_eq!(layers(&seen), [2], "the best that there is");
    for layer in [0, 2, 1] {
        studio.wish(layer, 7);
        seen.extend(studio.go_on(1.0));
    }
    assert_eq!(layers(&seen), [2, 0, 2, 1]);
    assert!(seen.len() > 125, "no picture is lost: {}", seen.len());
    shown(&seen);
    let spatial: Vec<i8> = studio.shares().iter().map(|share| share.spatial).collect();
    assert_eq!(spatial, [0, 2, 1], "and it is told");
}

#[test]
fn temporal_layers_are_dropped_without_sequence_gaps() {
    let mut studio = Studio::settled(SIZES);
    for (temporal, least, most) in [(0, 7, 10), (2, 30, 34), (1, 15, 18)] {
        studio.wish(0, temporal);
        studio.go_on(0.5);
        let seen = studio.go_on(1.0);
        shown(&seen);
        assert!(seen.iter().all(|picture| picture.temporal <= temporal));
        assert!((least..=most).contains(&seen.len()), "{temporal}: {}", seen.len());
    }
}

#[test]
fn a_subscriber_falls_back_while_the_publisher_stops_a_layer_and_then_returns() {
    let mut studio = Studio::settled(SIZES);
    let mut seen = studio.go_on(1.0);
    studio.encodings[2].is_on = false;
    seen.extend(studio.go_on(2.0));
    studio.encodings[2].is_on = true;
    seen.extend(studio.go_on(1.0));
    assert_eq!(layers(&seen), [2, 1, 2]);
    for pair in seen.windows(2) {
        assert!(pair[1].time.wrapping_sub(pair[0].time) < 80_000, "it stands still for less than a second");
    }
    let reasons: Vec<LayerSelectionReason> = studio.shares().iter().map(|share| share.reason).collect();
    assert_eq!(reasons, [LayerSelectionReason::Publisher, LayerSelectionReason::Requested]);
}

#[test]
fn key_frames_are_requested_only_for_the_subscribed_layer() {
    let mut studio = Studio::settled(SIZES);
    let before = studio.encodings.each_ref().map(|encoding| encoding.asked);
    studio.wish(1, 7);
    studio.go_on(5.0);
    let after = studio.encodings.each_ref().map(|encoding| encoding.asked);
    assert_eq!([0, 1, 2].map(|layer| after[layer] - before[layer]), [0, 1, 0]);
}

#[test]
fn layer_switches_request_at_most_one_key_frame_per_second_and_layer() {
    let mut studio = Studio::settled(SIZES);
    let before = studio.encodings.each_ref().map(|encoding| encoding.asked);
    for step in 0..40 {
        studio.wish(step % 2, 7);
        studio.go_on(0.25);
    }
    for (encoding, before) in studio.encodings.iter().zip(before).take(2) {
        assert!((8..=10).contains(&(encoding.asked - before)), "in 10 s: {}", encoding.asked - before);
    }
}

#[test]
fn videos_of_one_publisher_stay_in_sync_when_one_is_late() {
    let mut studio = Studio::settled(SIZES);
    studio.encodings[0].delay = Duration::from_millis(300);
    studio.watch_twice();
    studio.wish(0, 7);
    studio.wish_beside(2);
    studio.go_on(5.0);
    studio.seen_beside();
    let (late, in_time) = (studio.go_on(2.0), studio.seen_beside());
    assert_eq!((layers(&late), layers(&in_time)), (vec![0], vec![2]));
    // Error of the capture time that a receiver computes from the sender reports.
    let errors = late.iter().chain(&in_time).map(|picture| picture.reported.unwrap() - picture.filmed);
    let (least, most) = errors.fold((f64::MAX, f64::MIN), |(least, most), error| (least.min(error), most.max(error)));
    assert!(most - least < 0.04, "up to {} s apart", most - least);
}

#[test]
fn simulcast_encodings_may_be_declared_in_any_order() {
    for (sizes, ascending) in [([6_000, 2_000, 600], [2, 1, 0]), ([2_000, 600, 6_000], [1, 0, 2])] {
        let mut studio = Studio::settled(sizes);
        for (spatial, encoding) in ascending.into_iter().enumerate() {
            studio.wish(spatial as u8, 7);
            studio.go_on(1.5);
            assert_eq!(layers(&studio.go_on(1.0)), [encoding], "layer {spatial} of {sizes:?}");
        }
    }
}

#[test]
fn simulcast_encodings_are_ranked_by_resolution_before_bitrate() {
    let mut studio = Studio::new([600, 2_000, 6_000]);
    for (encoding, lines) in studio.encodings.iter_mut().zip([720, 360, 180]) {
        (encoding.lines, encoding.needs_key) = (Some(lines), true);
    }
    studio.go_on(3.0);
    assert_eq!(layers(&studio.go_on(1.0)), [0]);
}

#[test]
fn an_svc_viewer_receives_only_the_spatial_layers_that_it_needs() {
    for (mode, bytes) in [(SvcMode::Key, SVC_SIZES), (SvcMode::Full, [500, 2000, 6500])] {
        let mut studio = Studio::with_svc(SVC_SIZES, mode);
        let gaps = studio.sequence_gaps();
        let mut seen = studio.go_on(1.0);
        for layer in [0, 1, 2, 1] {
            studio.wish(layer, 7);
            seen.extend(studio.go_on(3.0));
        }
        assert_eq!(layers(&seen), [2, 0, 1, 2, 1], "{mode:?}");
        assert!(seen.len() > 425, "{mode:?} has lost pictures: {}", seen.len());
        shown(&seen);
        for picture in seen.iter().filter(|picture| !picture.is_key) {
            assert_eq!(picture.bytes, bytes[usize::from(picture.layer)], "{mode:?}: {picture:?}");
        }
        assert_eq!(studio.sequence_gaps(), gaps, "{mode:?}");
        let reported: Vec<i8> = studio.shares().iter().map(|status| status.spatial).collect();
        assert_eq!(reported, [0, 1, 2, 1], "{mode:?}");
    }
}

#[test]
fn two_viewers_of_an_svc_stream_receive_different_spatial_and_temporal_layers() {
    let mut studio = Studio::with_svc(SVC_SIZES, SvcMode::Key);
    studio.watch_twice();
    studio.wish(0, 1);
    studio.go_on(3.0);
    studio.seen_beside();
    let (asked, gaps) = (studio.encodings[0].asked, studio.sequence_gaps());
    let (small, large) = (studio.go_on(3.0), studio.seen_beside());
    assert_eq!((layers(&small), layers(&large)), (vec![0], vec![2]));
    assert_eq!((small.len(), large.len()), (50, 100));
    assert_eq!((studio.encodings[0].asked, studio.sequence_gaps()), (asked, gaps));
}

#[test]
fn the_spatial_layer_follows_the_bandwidth_of_the_viewer() {
    for mode in SVC_MODES {
        let mut studio = Studio::with_svc(SVC_SIZES, mode);
        studio.line.rate = Some(900e3);
        studio.go_on(15.0);
        assert_eq!(layers(&studio.go_on(3.0)), [1], "{mode:?}");
        let status = studio.shares().pop().unwrap();
        assert_eq!((status.spatial, status.reason), (1, LayerSelectionReason::Bandwidth), "{mode:?}");
        studio.line.rate = None;
        assert_eq!(layers(&studio.go_on(30.0)).last(), Some(&2), "{mode:?}");
    }
}

#[test]
fn an_svc_viewer_follows_a_publisher_that_stops_and_restarts_its_highest_layer() {
    // Only K-SVC without a new key picture leaves the viewer without a decodable layer for a moment.
    let cases = [(SvcMode::Key, true, 150), (SvcMode::Full, false, 150), (SvcMode::Key, false, 1000)];
    for (mode, sends_key_picture, max_freeze) in cases {
        let mut studio = Studio::with_svc(SVC_SIZES, mode);
        let mut seen = studio.go_on(1.0);
        (studio.encodings[2].is_on, studio.encodings[0].needs_key) = (false, sends_key_picture);
        seen.extend(studio.go_on(2.0));
        (studio.encodings[2].is_on, studio.encodings[0].needs_key) = (true, true);
        seen.extend(studio.go_on(4.0));
        assert_eq!(layers(&seen), [2, 1, 2], "{mode:?}");
        let freeze = longest_freeze(&seen);
        assert!(freeze < Duration::from_millis(max_freeze), "{mode:?}, {sends_key_picture}: {freeze:?}");
        assert_eq!(studio.shares()[0].reason, LayerSelectionReason::Publisher);
    }
}

#[test]
fn lost_packets_of_an_svc_stream_are_repaired_without_key_frames() {
    for mode in SVC_MODES {
        let mut studio = Studio::with_svc(SVC_SIZES, mode);
        studio.wish(1, 7);
        studio.go_on(2.0);
        let asked = studio.encodings[0].asked;
        (studio.camera_loses, studio.line.loses) = (37, 41);
        let seen = studio.go_on(6.0);
        assert_eq!(layers(&seen), [1], "{mode:?}");
        assert!(seen.len() > 170, "{mode:?}: {} of 200 pictures", seen.len());
        assert_eq!(studio.encodings[0].asked, asked, "{mode:?}");
    }
}

/// The studio checks each datagram of the unit for a repeated nonce, in all tests. This test visits the states that could cause one.
#[test]
fn no_srtp_nonce_is_used_twice_across_renegotiations() {
    let mut studio = Studio::settled([1_200, 4_000, 12_000]);
    studio.line.loses = 25;
    studio.watch_twice(); // str0m would take the SSRC of any section for its reports
    // The viewer publishes, too, so that str0m sends RTCP with the key that the unit uses for its sender reports.
    let own = studio.renegotiate(|changes| changes.add_media(MediaKind::Video, Direction::SendOnly, None, None, None));
    type Step = fn(&mut Studio);
    let steps: [(&str, Step); 14] = [
        ("retransmissions", |_| {}),
        ("a lower layer with fewer frames", |studio| studio.wish(0, 0)),
        ("probes for a higher layer", |studio| studio.wish(2, 2)),
        ("padded frames", |studio| {
            studio.add_absent_subscribers(8);
            studio.encodings.iter_mut().for_each(|encoding| encoding.first_packet_shorter_by = 9);
        }),
        ("an inactive section", |studio| {
            let mid = studio.outlet().mid;
            studio.sfu.unsubscribe(studio.source(), studio.outlet(), studio.now);
            studio.renegotiate(|changes| changes.set_direction(mid, Direction::Inactive));
            studio.go_on(1.0);
            studio.renegotiate(|changes| changes.set_direction(mid, Direction::RecvOnly));
            studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
        }),
        ("an ICE restart by the viewer", |studio| drop(studio.renegotiate(|changes| changes.ice_restart(true)))),
        ("an ICE restart by the unit", |studio| studio.answer_offer(&[], true)),
        ("a section that the unit adds", |studio| studio.answer_offer(&[MediaKind::Video], false)),
        ("a stopped and reused section", |studio| studio.replace_section(None)),
        ("a refused offer", |studio| assert!(studio.sfu.answer(2, "v=0\r\n", studio.now).is_err())),
        ("another layer", |studio| studio.wish(1, 2)),
        ("a publisher that repeats its sequence numbers", |studio| studio.restart_encoder(1, 20)),
        ("a section that asks for simulcast", |studio| {
            let mut simulcast = Simulcast::new();
            ["a", "b", "c"].into_iter().for_each(|rid| simulcast.add_recv_layer(SimulcastLayer::new(rid)));
            studio.replace_section(Some(simulcast));
        }),
        ("an offer without a change", |studio| studio.answer_offer(&[], false)),
    ];
    let mut seq = 0;
    for (name, step) in steps {
        step(&mut studio);
        studio.line.departures.clear();
        for _ in 0..40 {
            seq += 1;
            let packet = RtpWrite::new(96.into(), seq.into(), seq as u32 * 9_000, studio.now, vec![0x10; 100]);
            studio.viewer.rtc.direct_api().stream_tx_by_mid(own, None).unwrap().write_rtp(packet);
            studio.go_on(0.1);
        }
        assert!(studio.line.departures.len() > 20, "no video after {name}");
    }
    let (viewer, _) = *studio.nonces.rtp.keys().next().unwrap();
    let reports = studio.nonces.rtcp.iter().filter(|((to, _), _)| *to == viewer);
    let (own_reports, by_str0m): (Vec<u8>, Vec<u8>) =
        reports.map(|(_, (_, kind))| kind).partition(|&&kind| kind == 200);
    assert!(own_reports.len() == 4 && !by_str0m.is_empty(), "{own_reports:?}, {by_str0m:?}");
    assert!(studio.nonces.rtp.len() >= 7, "four sections, and retransmissions in at least three");
}

/// Number of frames in ten seconds.
const LONG_KEY_INTERVAL: u16 = 332;
/// Bytes of a frame at 2.4 Mbit/s.
const ENCODER_SIZE: usize = 9_000;

/// Subscribe the viewer. Return the frames of the next `seconds`, after checking that the first one comes within a second.
fn join_late(studio: &mut Studio, seconds: f64) -> Vec<Picture> {
    let joined = studio.now;
    studio.sfu.subscribe(studio.source(), studio.outlet(), joined);
    let seen = studio.go_on(seconds);
    assert!(seen.first().is_some_and(|first| first.is_key && first.at < joined + Duration::from_secs(1)));
    seen
}

#[test]
fn a_late_viewer_of_an_external_encoder_gets_cached_video_immediately_and_catches_up_with_live() {
    for is_viewer_plain in [false, true] {
        let mut studio = Studio::with_encoder(ENCODER_SIZE, LONG_KEY_INTERVAL, is_viewer_plain);
        (studio.line.rate, studio.line.delay) = (Some(50e6), Duration::from_millis(20));
        studio.go_on(4.8); // the cache of a layer holds a little over six seconds
        let catching_up = join_late(&mut studio, 2.5);
        let live = studio.go_on(2.5); // with the next key frame
        assert!(live.len() > 80 && live.iter().all(|picture| studio.age(picture) < 0.2), "{live:?}");

        // A jitter buffer adds no delay if timestamps advance like arrival times.
        let seen = [&catching_up[..], &live].concat();
        shown(&seen);
        for picture in &seen {
            let stamped = f64::from(picture.time.wrapping_sub(seen[0].time)) / 90e3;
            assert!((stamped - (picture.at - seen[0].at).as_secs_f64()).abs() < 0.25, "{picture:?}");
        }
        // Lip sync needs the publisher's own timestamps, and sender reports that agree with them.
        assert!(live.iter().all(|picture| picture.time == (picture.filmed * 1e3).round() as u32 * 90));
        let offset = |picture: &Picture| picture.reported.unwrap() - picture.filmed;
        assert!(live.iter().all(|picture| (offset(picture) - offset(&live[0])).abs() < 0.02));
    }
}

#[test]
fn a_late_viewer_on_a_slow_link_gets_a_cached_frame_and_is_live_from_the_next_key_frame() {
    let mut studio = Studio::with_encoder(ENCODER_SIZE, LONG_KEY_INTERVAL, false);
    (studio.line.rate, studio.line.delay) = (Some(3.5e6), Duration::from_millis(20));
    studio.go_on(4.0);
    join_late(&mut studio, 6.5);
    let live = studio.go_on(1.0);
    assert!(live.len() > 30 && live.iter().all(|picture| studio.age(picture) < 0.3), "{live:?}");
}

#[test]
fn a_late_viewer_of_cached_video_jumps_to_live_at_the_next_key_frame() {
    let mut studio = Studio::with_encoder(ENCODER_SIZE, LONG_KEY_INTERVAL, false);
    studio.go_on(8.3);
    let seen = join_late(&mut studio, 1.2);
    assert!(seen.is_sorted_by(|earlier, later| earlier.time < later.time));
    assert!(seen.len() < usize::from(LONG_KEY_INTERVAL) && studio.age(seen.last().unwrap()) < 0.2);
}

#[test]
fn video_sent_while_a_track_was_paused_is_never_forwarded_to_a_later_subscriber() {
    let mut studio = Studio::with_encoder(100, 100, false);
    studio.sfu.set_paused(studio.source(), true);
    studio.go_on(3.0);
    studio.sfu.set_paused(studio.source(), false);
    studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
    let seen = studio.go_on(3.0);
    assert!(seen.first().is_some_and(|first| first.filmed > 4.0), "{:?}", seen.first());
}

#[test]
fn a_new_viewer_of_a_browser_publisher_gets_no_cached_frames() {
    let mut studio = Studio::new(SIZES);
    let seen = studio.go_on(1.0);
    assert!(seen.len() > 25 && seen.iter().all(|picture| studio.age(picture) < 0.2));
}

#[test]
fn a_publishing_encoder_that_sends_no_ice_checks_stays_connected_while_it_sends_media() {
    let mut studio = Studio::with_encoder(100, LONG_KEY_INTERVAL, false);
    studio.camera_omits_checks = true;
    studio.go_on(40.0);
    assert!(join_late(&mut studio, 1.0).len() > 25);
    studio.encodings[0].is_on = false;
    studio.go_on(40.0);
    assert!(studio.events.contains(&Event::State(1, State::Failed)));
}
