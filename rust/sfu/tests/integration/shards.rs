//! Video whose camera and viewer are on different shards of a node, in virtual time. `forwarding.rs` covers audio.

use std::time::Duration;

use crate::pipes::{SIZES, assert_uninterrupted, keyframe_requests};
use crate::studio::{Studio, SvcMode, layers, longest_freeze};

fn watch(studio: &mut Studio) {
    studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
}

/// Return a studio whose viewer already receives the highest layer.
fn settled(svc: Option<SvcMode>) -> Studio {
    let mut studio = Studio::sharded(SIZES, svc, None);
    watch(&mut studio);
    assert_eq!(layers(&studio.go_on(5.0)).last(), Some(&2));
    studio
}

#[test]
fn a_viewer_on_another_shard_chooses_among_simulcast_and_spatial_layers() {
    for svc in [None, Some(SvcMode::Key)] {
        let mut studio = settled(svc);
        studio.wish(0, u8::MAX);
        let seen = studio.go_on(2.0);
        assert_eq!(layers(&seen).last(), Some(&0));
        assert!(longest_freeze(&seen) < Duration::from_millis(100));
    }
}

#[test]
fn retransmissions_of_a_publisher_reach_a_viewer_on_another_shard() {
    let mut studio = settled(None);
    studio.camera_loses = 41;
    assert_uninterrupted(&studio.go_on(3.0), 3.0);
}

#[test]
fn the_first_viewer_on_a_shard_starts_with_the_cached_frames_of_an_encoder() {
    let mut studio = Studio::sharded([5_000, 0, 0], None, Some(332));
    studio.go_on(4.0);
    let joined = studio.now;
    watch(&mut studio);
    let seen = studio.go_on(3.0);
    assert!(seen[0].is_key && seen[0].at < joined + Duration::from_secs(1), "{:?}", seen.first());
    assert!(studio.age(seen.last().unwrap()) < 0.2);
}

#[test]
fn a_shard_gets_no_packets_after_its_last_viewer_has_unsubscribed_or_left_or_the_shard_has_crashed() {
    let ends: [fn(&mut Studio); 3] = [
        |studio| studio.sfu.unsubscribe(studio.source(), studio.outlet(), studio.now),
        |studio| studio.sfu.remove_peer(2),
        |studio| studio.sfu.reset(),
    ];
    for end in ends {
        let mut studio = settled(None);
        end(&mut studio);
        studio.go_on(0.1);
        studio.origin().holds_messages = true;
        studio.go_on(1.0);
        assert!(studio.origin().messages.is_empty());
        assert_eq!(studio.origin().sfu.peer_count(), 1);
    }
}

#[test]
fn a_viewer_that_subscribes_again_sees_nothing_that_was_under_way_between_the_shards() {
    let mut studio = settled(None);
    studio.origin().holds_messages = true;
    studio.encodings.iter_mut().for_each(|encoding| encoding.needs_key = true);
    studio.go_on(0.25);
    studio.sfu.unsubscribe(studio.source(), studio.outlet(), studio.now);
    watch(&mut studio);
    studio.origin().holds_messages = false;
    let seen = studio.go_on(2.0);
    assert!(seen.len() > 40 && seen.iter().all(|picture| studio.age(picture) < 0.2), "{seen:?}");
}

#[test]
fn the_interval_of_key_frame_requests_follows_the_audience_of_all_shards() {
    let requests = |audience| {
        let mut studio = Studio::sharded([5_000, 0, 0], None, Some(10_000));
        let (source, now) = (studio.source(), studio.now);
        studio.origin().sfu.set_paused(source, true); // without cached frames, the viewer keeps asking
        for number in 0..audience {
            studio.origin().sfu.subscribe(source, palaver_sfu::Section { peer: 1_001 + 2 * number, ..source }, now);
        }
        studio.add_absent_subscribers(audience);
        watch(&mut studio);
        studio.go_on(7.0);
        keyframe_requests(&studio)
    };
    assert_eq!(requests(200), 4, "one request in two seconds");
    assert!(requests(0) > 10);
}
