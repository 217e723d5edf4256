//! Video quality on links that are slow or lose packets.

use std::time::Duration;

use palaver_sfu::{Event, LayerSelectionReason, Quality};

use crate::studio::{Studio, layers, longest_freeze};

/// Bytes of a frame for layers of 150, 500 and 1,700 kbit/s.
const SIZES: [usize; 3] = [560, 1_875, 6_375];

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn a_bandwidth_drop_and_recovery_cause_one_short_freeze() {
    let mut studio = Studio::new(SIZES);
    studio.line.rate = Some(3e6);
    studio.go_on(10.0);
    assert_eq!(layers(&studio.go_on(5.0)), [2], "it carries the best");
    studio.line.rate = Some(0.5e6);
    let mut seen = studio.go_on(20.0);
    assert!(longest_freeze(&seen) < millis(500), "{:?}", longest_freeze(&seen));
    assert!(seen.last().unwrap().layer < 2);
    studio.line.rate = Some(3e6);
    let back = studio.now;
    seen = studio.go_on(20.0);
    assert!(longest_freeze(&seen) < millis(500), "{:?}", longest_freeze(&seen));
    let best = seen.iter().find(|picture| picture.layer == 2).unwrap();
    assert!(best.at - back < Duration::from_secs(10), "{:?}", best.at - back);
    let reasons: Vec<LayerSelectionReason> = studio.shares().iter().map(|share| share.reason).collect();
    assert!(
        reasons.contains(&LayerSelectionReason::Bandwidth) && reasons.ends_with(&[LayerSelectionReason::Requested]),
        "{reasons:?}"
    );
}

#[test]
fn layers_do_not_flap_when_the_bandwidth_lies_between_two_layers() {
    let mut studio = Studio::new(SIZES);
    studio.line.rate = Some(1e6);
    studio.go_on(10.0);
    let seen = studio.go_on(60.0);
    assert_eq!(layers(&seen), [1], "tries for more are not seen");
    assert!(longest_freeze(&seen) < millis(200), "{:?}", longest_freeze(&seen));
}

#[test]
fn a_paced_key_frame_does_not_fill_the_bottleneck_queue() {
    let mut studio = Studio::new(SIZES);
    studio.line.rate = Some(2.5e6);
    studio.go_on(15.0);
    studio.line.waited = Duration::ZERO;
    for _ in 0..5 {
        studio.wish(0, 7);
        studio.go_on(1.0);
        studio.wish(2, 7);
        studio.go_on(1.0);
    }
    assert!(studio.line.waited < millis(100), "{:?}", studio.line.waited);
}

#[test]
fn packet_loss_without_queueing_delay_lowers_the_simulcast_layer() {
    let mut studio = Studio::new(SIZES);
    (studio.line.rate, studio.line.queue) = (Some(3e6), millis(30));
    studio.go_on(10.0);
    studio.line.rate = Some(0.5e6);
    studio.go_on(5.0);
    let seen = studio.go_on(15.0);
    assert!(seen.iter().all(|picture| picture.layer < 2));
    assert!(longest_freeze(&seen) < millis(500), "{:?}", longest_freeze(&seen));
}

#[test]
fn lost_packets_are_retransmitted_without_lowering_the_simulcast_layer() {
    let mut studio = Studio::new(SIZES);
    studio.go_on(3.0);
    studio.line.loses = 25;
    let seen = studio.go_on(20.0);
    assert_eq!(layers(&seen), [2], "some loss is no reason for less");
    assert!(seen.len() > 650, "{}", seen.len());
    assert!(longest_freeze(&seen) < millis(250), "{:?}", longest_freeze(&seen));
}

#[test]
fn connection_quality_is_reported_once_and_then_after_loss_or_delay_in_either_direction() {
    let qualities = |studio: &Studio, id| -> Vec<Quality> {
        let of_peer = |event: &Event| {
            if let &Event::Quality(peer, quality) = event { (peer == id).then_some(quality) } else { None }
        };
        studio.events.iter().filter_map(of_peer).collect()
    };
    let mut studio = Studio::new(SIZES);
    let (camera, viewer) = (studio.source().peer, studio.outlet().peer);
    studio.go_on(10.0);
    for peer in [camera, viewer] {
        assert!(matches!(qualities(&studio, peer)[..], [Quality { loss: 0, .. }]), "{:?}", qualities(&studio, peer));
    }
    studio.camera_loses = 10;
    studio.go_on(14.0);
    assert!((7..=16).contains(&qualities(&studio, camera).last().unwrap().loss), "{:?}", qualities(&studio, camera));
    // The simulated viewer counts retransmitted packets as received, so it reports only a part of this loss.
    (studio.camera_loses, studio.line.loss, studio.line.delay) = (0, 0.2, millis(150));
    studio.go_on(20.0);
    assert!(qualities(&studio, camera).last().unwrap().loss < 2, "{:?}", qualities(&studio, camera));
    let reports = qualities(&studio, viewer);
    assert!(reports.iter().any(|report| report.loss >= 2), "{reports:?}");
    assert!(reports.iter().any(|report| (millis(200)..millis(450)).contains(&report.round_trip)), "{reports:?}");
}

#[test]
fn uplink_loss_of_a_publisher_does_not_lower_the_layer_of_subscribers() {
    let mut studio = Studio::settled(SIZES);
    studio.camera_loses = 8;
    let seen = studio.go_on(20.0);
    assert_eq!(layers(&seen), [2]);
    assert!(studio.shares().is_empty(), "nobody is told of less");
}

#[test]
fn video_resumes_quickly_after_an_uplink_outage_of_the_publisher() {
    let mut studio = Studio::settled(SIZES);
    studio.is_silent = true; // a browser requests a key frame only after seconds
    studio.camera_loses = 1;
    studio.go_on(1.2);
    studio.camera_loses = 0;
    let back = studio.now;
    let seen = studio.go_on(2.0);
    assert!(seen[0].at - back < millis(500), "{:?}", seen[0].at - back);
}

#[test]
fn a_late_joiner_receives_video_immediately() {
    let mut studio = Studio::new(SIZES);
    let joined = studio.now;
    let seen = studio.go_on(2.0);
    assert!(seen[0].at - joined < millis(100), "{:?}", seen[0].at - joined);
    let best = seen.iter().find(|picture| picture.layer == 2).unwrap();
    assert!(best.at - joined < millis(1500), "{:?}", best.at - joined);
}

#[test]
fn bandwidth_probing_stops_when_a_subscriber_sends_no_more_feedback() {
    let mut studio = Studio::new(SIZES);
    studio.go_on(0.3);
    studio.is_silent = true;
    studio.go_on(4.0);
    let before = studio.line.sent;
    studio.go_on(1.0);
    assert!(studio.line.sent - before < 90, "{}", studio.line.sent - before);
}

/// Bandwidth in bits per second that is sufficient for the highest, the middle and the lowest layer.
const RATES: [f64; 3] = [3e6, 1e6, 0.3e6];

/// Return a studio after 13 s on a link with this rate and delay, and the layer that the viewer receives.
fn steady(rate: f64, delay: Duration, jitter: Duration) -> (Studio, u8) {
    let mut studio = Studio::new(SIZES);
    (studio.line.rate, studio.line.delay, studio.line.jitter) = (Some(rate), delay, jitter);
    studio.go_on(12.0);
    let layer = studio.go_on(1.0).last().unwrap().layer;
    (studio, layer)
}

#[test]
fn a_step_increase_in_network_delay_causes_at_most_one_short_layer_downgrade() {
    for rate in RATES {
        for (step, jitter) in [(30, 0), (80, 0), (150, 0), (30, 10), (80, 10), (150, 10)] {
            let case = format!("{step} ms more at {rate} bit/s with {jitter} ms of jitter");
            let (mut studio, layer) = steady(rate, millis(20), millis(jitter));
            studio.line.delay += millis(step);
            let changed = studio.now;
            let seen = studio.go_on(12.0);
            assert!(layers(&seen).len() <= 3, "{case}: {:?}", layers(&seen));
            assert!(longest_freeze(&seen) < millis(650), "{case}: {:?}", longest_freeze(&seen));
            let smaller = seen.iter().rfind(|picture| picture.layer < layer).map(|picture| picture.at - changed);
            assert!(smaller.is_none_or(|after| after < millis(3_000)), "{case}: smaller for {smaller:?}");
        }
    }
}

#[test]
fn a_step_decrease_in_network_delay_keeps_the_simulcast_layer() {
    for rate in RATES {
        for step in [30, 80, 150] {
            let (mut studio, layer) = steady(rate, millis(20 + step), millis(5));
            studio.line.delay -= millis(step);
            let seen = studio.go_on(12.0);
            assert_eq!(layers(&seen), [layer], "{step} ms less at {rate} bit/s");
            assert!(longest_freeze(&seen) < millis(500), "{step} ms, {rate}: {:?}", longest_freeze(&seen));
        }
    }
}

#[test]
fn slowly_growing_delay_is_not_mistaken_for_congestion() {
    for rate in RATES {
        for millis_per_second in [5, 15, 30] {
            let (mut studio, layer) = steady(rate, millis(20), millis(5));
            let mut seen = Vec::new();
            for _ in 0..100 {
                studio.line.delay += Duration::from_micros(50 * millis_per_second);
                seen.extend(studio.go_on(0.05));
            }
            assert_eq!(layers(&seen), [layer], "{millis_per_second} ms a second more at {rate} bit/s");
        }
    }
}

#[test]
fn a_bandwidth_drop_lowers_the_simulcast_layer_within_a_second() {
    for (before, after) in [(3e6, 1.5e6), (3e6, 1e6), (3e6, 0.5e6), (1e6, 0.4e6)] {
        for jitter in [0, 10] {
            let case = format!("from {before} to {after} bit/s with {jitter} ms of jitter");
            let (mut studio, layer) = steady(before, millis(10), millis(jitter));
            studio.line.rate = Some(after);
            let changed = studio.now;
            let seen = studio.go_on(10.0);
            let smaller = seen.iter().find(|picture| picture.layer < layer).unwrap().at - changed;
            assert!(smaller < millis(700), "{case}: {smaller:?}");
            assert_eq!(layers(&seen).len(), 2, "{case}: {:?}", layers(&seen));
            assert!(longest_freeze(&seen) < millis(300), "{case}: {:?}", longest_freeze(&seen));
        }
    }
}

#[test]
fn bandwidth_below_the_lowest_encoding_reduces_the_frame_rate() {
    for rate in [120e3, 160e3, 200e3] {
        let (mut studio, _) = steady(rate, millis(20), millis(5));
        studio.events.clear();
        let seen = studio.go_on(30.0);
        assert!(longest_freeze(&seen) < millis(600), "{rate} bit/s: {:?}", longest_freeze(&seen));
        assert!((350..900).contains(&seen.len()), "{rate} bit/s: {} of 1,000 frames", seen.len());
        let shares = studio.shares();
        assert!(
            shares.iter().all(|share| (share.spatial, share.reason) == (0, LayerSelectionReason::Bandwidth)),
            "{shares:?}"
        );
    }
}

#[test]
fn two_videos_share_a_slow_link_without_freezing() {
    for rate in [160e3, 200e3, 300e3, 500e3] {
        let (mut studio, _) = steady(rate, millis(20), millis(5));
        studio.watch_twice();
        studio.go_on(5.0);
        studio.seen_beside();
        for seen in [studio.go_on(30.0), studio.seen_beside()] {
            assert!(longest_freeze(&seen) < millis(1_500), "{rate} bit/s: {:?}", longest_freeze(&seen));
        }
        let fewer = studio.shares().into_iter().any(|share| share.spatial == 0 && share.temporal < 2);
        assert!(fewer || rate > 400e3, "the lower frame rate is announced at {rate} bit/s");
    }
}

#[test]
fn large_key_frames_are_delivered_over_a_slow_link() {
    for (rate, key_size) in [(500e3, 60), (500e3, 100), (300e3, 60)] {
        let mut studio = Studio::new(SIZES);
        studio.encodings.iter_mut().for_each(|encoding| encoding.key_size = key_size);
        (studio.line.rate, studio.line.delay) = (Some(rate), millis(20));
        studio.watch_twice();
        studio.go_on(10.0);
        studio.seen_beside();
        for seen in [studio.go_on(20.0), studio.seen_beside()] {
            assert!(seen.len() > 300, "{rate} bit/s: {} pictures", seen.len());
            assert!(longest_freeze(&seen) < millis(1_500), "{rate} bit/s: {:?}", longest_freeze(&seen));
        }
    }
}

#[test]
fn the_large_key_frame_of_one_video_does_not_hold_up_another() {
    let mut studio = Studio::new(SIZES);
    studio.encodings[1].key_size = 60;
    (studio.line.rate, studio.line.delay) = (Some(1.2e6), millis(20));
    studio.wish(0, 7);
    studio.watch_twice();
    studio.wish_beside(0);
    studio.go_on(10.0);
    studio.wish_beside(1); // its key frame takes 0.8 s
    let seen = studio.go_on(10.0);
    assert_eq!(layers(&studio.seen_beside()), [0, 1]);
    assert!(longest_freeze(&seen) < millis(300), "{:?}", longest_freeze(&seen));
}

#[test]
fn a_subscriber_without_transport_feedback_gets_the_best_layer_that_fits() {
    for (rate, best) in [(3e6, 2), (1e6, 1), (0.3e6, 0)] {
        let mut studio = Studio::with_plain_viewer(SIZES);
        (studio.line.rate, studio.line.delay) = (Some(rate), millis(20));
        studio.go_on(20.0);
        let seen = studio.go_on(60.0);
        let most = seen.iter().filter(|picture| picture.layer == best).count();
        assert!(most > 1_600, "{rate} bit/s: {most} of 2,000 pictures are as good as possible");
        assert!(longest_freeze(&seen) < millis(2_500), "{rate} bit/s: {:?}", longest_freeze(&seen));
    }
}

#[test]
fn remb_limits_a_subscriber_without_transport_feedback() {
    let mut studio = Studio::with_plain_viewer(SIZES);
    studio.go_on(5.0);
    assert_eq!(layers(&studio.go_on(2.0)), [2]);
    studio.estimate(700_000);
    studio.go_on(1.0);
    assert_eq!(layers(&studio.go_on(2.0)), [1]);
    let seen = studio.go_on(10.0);
    assert_eq!(seen.last().unwrap().layer, 2, "it is tried again without new complaints");
}

#[test]
fn videos_of_key_frames_only_are_allocated_by_their_measured_bitrate() {
    // Two videos of about 45 kbit/s fit into 200 kbit/s, and two of 560 kbit/s do not fit into 700.
    for (size, estimate, fit) in [(8, 200_000, true), (330, 700_000, false)] {
        let mut studio = Studio::with_encoder(size, 1, true);
        studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
        studio.watch_twice();
        studio.go_on(3.0);
        studio.estimate(estimate);
        studio.go_on(1.0);
        studio.seen_beside();
        let playing = [studio.go_on(2.0), studio.seen_beside()].iter().filter(|seen| seen.len() > 50).count();
        assert_eq!(playing, if fit { 2 } else { 1 }, "with {estimate} bit/s");
    }
}

#[test]
fn videos_with_few_frames_are_not_paused_before_their_bitrate_is_measured() {
    // Two videos of 18 kbit/s, which send a key frame each second, fit into 200 kbit/s.
    let mut studio = Studio::with_encoder(0, 1, true);
    (studio.encodings[0].size, studio.encodings[0].is_on) = (360, true);
    studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
    studio.watch_twice();
    for second in 0..4 {
        studio.next_frame = studio.now;
        let mut seen = studio.go_on(0.01);
        studio.next_frame += Duration::from_secs(2);
        studio.estimate(200_000);
        seen.extend(studio.go_on(0.99));
        assert_eq!((seen.len(), studio.seen_beside().len()), (1, 1), "in second {second}");
    }
}
