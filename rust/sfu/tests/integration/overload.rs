//! Video on a shard whose thread reports that it is behind, in virtual time. `forwarding.rs` covers audio.

use std::time::Duration;

use palaver_sfu::{Event, LayerSelectionReason, Section};

use crate::pipes::{SIZES, assert_uninterrupted, keyframe_requests};
use crate::studio::{Studio, SvcMode, layers, longest_freeze};

/// Delay of an overloaded thread, in milliseconds.
const LATE: u64 = 100;

/// Give the camera's unit an audience that is worth shedding, and let the viewer reach the highest layer.
fn settled(mut studio: Studio) -> Studio {
    let (source, outlet, now) = (studio.source(), studio.outlet(), studio.now);
    for number in 0..160 {
        studio.camera_unit().subscribe(source, Section { peer: 101 + 2 * number, ..outlet }, now);
    }
    assert_eq!(layers(&studio.go_on(6.0)).last(), Some(&2));
    studio.events.clear();
    studio
}

/// Return the layers of which the viewer was told since the previous call that an overload has caused them.
fn reduced_layers(studio: &mut Studio) -> Vec<i8> {
    let reduced = studio.shares().into_iter().filter(|status| status.reason == LayerSelectionReason::Overload);
    let mut layers: Vec<i8> = reduced.map(|status| status.spatial).collect();
    layers.dedup();
    layers
}

#[test]
fn overloaded_shard_lowers_layers_then_pauses_video_and_restores_it_afterwards() {
    for studio in [Studio::new(SIZES), Studio::with_svc(SIZES, SvcMode::Key), Studio::with_plain_viewer(SIZES)] {
        let mut studio = settled(studio);
        let mut seen = Vec::new();
        for _ in 0..7 {
            seen.extend(studio.go_on_with_delay(0.5, LATE));
            seen.extend(studio.go_on_with_delay(1.5, 0));
        }
        assert_eq!(layers(&seen), [2, 1, 0]);
        assert_eq!(reduced_layers(&mut studio), [1, 0, -1]);
        assert_eq!(studio.sfu.overload_status().limited_videos, 1);

        assert_eq!(layers(&studio.go_on_with_delay(60.0, 0)), [0, 1, 2]);
        let reasons: Vec<_> = studio.shares().into_iter().map(|status| status.reason).collect();
        assert!(!reasons.contains(&LayerSelectionReason::Publisher), "{reasons:?}");
        assert_eq!(reasons.last(), Some(&LayerSelectionReason::Requested));
        assert!(!studio.sfu.overload_status().is_overloaded);
    }
}

#[test]
fn short_stall_of_a_shard_changes_no_video() {
    let mut studio = settled(Studio::new(SIZES));
    let requests = keyframe_requests(&studio);
    let seen = [studio.go_on_with_delay(0.4, 2_000), studio.go_on_with_delay(3.0, 0)].concat();
    assert_uninterrupted(&seen, 3.4);
    assert_eq!((keyframe_requests(&studio), studio.camera_limit), (requests, None));
    assert_eq!(studio.sfu.overload_status(), Default::default());
}

#[test]
fn publisher_is_asked_for_a_lower_bitrate_only_while_its_video_is_limited() {
    let mut studio = settled(Studio::new(SIZES));
    studio.go_on_with_delay(1.8, LATE);
    assert!(studio.camera_limit.is_some_and(|bitrate| bitrate < 1_000_000), "{:?}", studio.camera_limit);
    studio.go_on_with_delay(35.0, 0);
    assert!(studio.camera_limit.take().is_some_and(|bitrate| bitrate > 100_000_000));
    studio.go_on_with_delay(3.0, 0);
    assert_eq!(studio.camera_limit, None);
}

#[test]
fn video_that_was_dropped_before_decryption_resumes_after_a_rollover_without_retransmissions() {
    let mut studio = settled(Studio::new([300, 1_000, 30_000]));
    studio.go_on_with_delay(6.0, LATE);
    let (requests, resent, shed) =
        (keyframe_requests(&studio), studio.camera_resent, studio.sfu.overload_status().shed_packets);
    assert!(studio.go_on_with_delay(40.0, LATE).is_empty());
    assert!(studio.sfu.overload_status().shed_packets - shed > 40_000, "the top layer has passed half of its numbers");
    assert_eq!(keyframe_requests(&studio), requests);

    assert_eq!(layers(&studio.go_on_with_delay(70.0, 0)).last(), Some(&2));
    assert_eq!(studio.camera_resent, resent);
    assert!(keyframe_requests(&studio) <= requests + 9, "{} requests", keyframe_requests(&studio) - requests);
    let is_lossy = |event: &&Event| matches!(event, Event::Quality(_, quality) if quality.loss > 0);
    assert_eq!(studio.events.iter().find(is_lossy), None, "no connection is to blame");

    studio.camera_loses = 201;
    assert!(longest_freeze(&studio.go_on_with_delay(2.0, 0)) < Duration::from_millis(200));
    assert!(studio.camera_resent > resent, "lost packets are requested again");
}

#[test]
fn shard_that_is_behind_neither_probes_nor_raises_a_layer() {
    let mut studio = Studio::new([100, 200, 400]); // too little work to be limited
    studio.wish(0, u8::MAX);
    studio.line.rate = Some(60e3);
    studio.go_on(5.0);
    studio.go_on_with_delay(2.0, LATE);
    studio.line.rate = None;
    studio.wish(2, u8::MAX);
    assert_eq!(layers(&studio.go_on_with_delay(8.0, LATE)), [0]);
    assert_eq!(studio.sfu.overload_status().limited_videos, 0);
    assert_eq!(layers(&studio.go_on_with_delay(10.0, 0)).last(), Some(&2));
}

#[test]
fn viewers_behind_a_pipe_learn_that_the_shard_of_the_publisher_is_overloaded() {
    let (mut piped, mut sharded) = (Studio::piped(SIZES, None, None), Studio::sharded(SIZES, None, None));
    piped.watch_pipe(1);
    sharded.sfu.subscribe(sharded.source(), sharded.outlet(), sharded.now);
    for studio in [piped, sharded] {
        let mut studio = settled(studio);
        studio.go_on_with_delay(6.0, LATE);
        assert_eq!(reduced_layers(&mut studio).last(), Some(&-1));
        assert_eq!(layers(&studio.go_on_with_delay(50.0, 0)).last(), Some(&2));
        assert_eq!(studio.shares().last().map(|status| status.reason), Some(LayerSelectionReason::Requested));
    }
}
