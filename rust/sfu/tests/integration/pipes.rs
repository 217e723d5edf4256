//! Video through a pipe between two units, on a simulated network in virtual time. `forwarding.rs` covers audio.

use std::net::SocketAddr;
use std::time::Duration;

use palaver_sfu::Event;

use crate::studio::origin::{RECEIVER, SENDER, receiving_end, sending_end};
use crate::studio::{Picture, Studio, SvcMode, layers, longest_freeze};

pub(crate) const SIZES: [usize; 3] = [300, 1_000, 3_000];
/// Time between two frames of the camera, in seconds.
const FRAME: f64 = 0.03;

/// Return a studio whose viewer already receives the highest layer through pipe 1, over a network with this one-way delay.
fn settled(delay_millis: u64) -> Studio {
    let mut studio = Studio::piped(SIZES, None, None);
    studio.origin().set_network(delay_millis, 0, 0);
    studio.watch_pipe(1);
    studio.go_on(5.0);
    studio.events.clear();
    studio
}

pub(crate) fn keyframe_requests(studio: &Studio) -> u32 {
    studio.encodings.iter().map(|encoding| encoding.asked).sum()
}

/// Check that the frames are consecutive ones of the highest layer, for about this number of seconds.
pub(crate) fn assert_uninterrupted(seen: &[Picture], seconds: f64) {
    assert!(seen.len() as f64 > 0.8 * seconds / FRAME, "{} frames", seen.len());
    assert_eq!(layers(seen), [2]);
    for pair in seen.windows(2) {
        assert!((pair[1].filmed - pair[0].filmed - FRAME).abs() < 0.001, "{pair:?}");
    }
}

#[test]
fn a_viewer_at_another_media_node_chooses_among_simulcast_and_spatial_layers() {
    for svc in [None, Some(SvcMode::Key)] {
        let mut studio = Studio::piped(SIZES, svc, None);
        studio.origin().set_network(150, 0, 0);
        studio.watch_pipe(1);
        assert_eq!(layers(&studio.go_on(6.0)).last(), Some(&2));
        studio.wish(0, u8::MAX);
        let seen = studio.go_on(2.0);
        assert_eq!(layers(&seen), [2, 0]);
        assert!(longest_freeze(&seen) < Duration::from_millis(100));
    }
}

#[test]
fn inter_node_media_pipe_carries_media_only_on_demand_and_with_little_overhead() {
    let mut studio = settled(20);
    let sent_during = |studio: &mut Studio, seconds| {
        let before = studio.origin().sfu.pipe_traffic().sent;
        let seen = studio.go_on(seconds);
        ((studio.origin().sfu.pipe_traffic().sent - before) as f64, seen)
    };
    let payload = SIZES.iter().sum::<usize>() as f64 * 3.0 / FRAME;
    let (bytes, _) = sent_during(&mut studio, 3.0);
    assert!((payload..1.07 * payload).contains(&bytes), "{bytes} for {payload}");

    studio.sfu.set_pipe_wanted(RECEIVER, false, studio.now);
    studio.go_on(0.1);
    assert!(sent_during(&mut studio, 3.0).0 < 300.0);
    studio.sfu.set_pipe_wanted(RECEIVER, true, studio.now);
    let (_, seen) = sent_during(&mut studio, 1.0);
    assert!(seen.len() > 25 && seen[0].is_key);
    assert!(!studio.events.contains(&Event::PipeSilent(1)));
}

#[test]
fn loss_and_reordering_between_nodes_cost_the_viewer_no_frame() {
    for (delay, jitter, loses) in [(2, 0, 10), (20, 15, 20), (150, 10, 50)] {
        let mut studio = settled(delay);
        studio.origin().set_network(delay, jitter, loses);
        let requests = keyframe_requests(&studio);
        let seen = studio.go_on(5.0);
        assert_uninterrupted(&seen, 5.0);
        // The viewer asks for a key frame after waiting for 300 ms, which is one round trip of the slowest network.
        assert!(keyframe_requests(&studio) == requests || delay == 150);
    }
}

#[test]
fn publisher_retransmissions_are_forwarded_over_the_inter_node_media_pipe() {
    let mut studio = settled(20);
    studio.camera_loses = 41;
    assert_uninterrupted(&studio.go_on(3.0), 3.0);
}

#[test]
fn inter_node_media_pipe_recovers_a_lost_last_frame_before_the_video_goes_idle() {
    // A keepalive also reveals the loss. With these offsets, one of the losses is far from the next keepalive.
    for offset in [0.0, 0.15, 0.3] {
        let mut studio = settled(20);
        studio.go_on(offset);
        studio.origin().there.loses = 1;
        studio.go_on(FRAME);
        studio.origin().there.loses = 0;
        studio.encodings.iter_mut().for_each(|encoding| encoding.is_on = false);
        let last = studio.go_on(0.3).pop().unwrap();
        // A retransmitted frame takes at least three one-way delays, and the frames before it take one.
        assert!(studio.age(&last) > 0.06, "{last:?}");
    }
}

#[test]
fn video_continues_after_an_inter_node_outage_too_long_for_retransmissions() {
    let mut studio = settled(20);
    studio.origin().set_network(20, 0, 1);
    studio.go_on(1.5);
    studio.origin().set_network(20, 0, 0);
    studio.go_on(2.0);
    let seen = studio.go_on(1.0);
    assert!(seen.len() > 30 && seen.iter().all(|picture| studio.age(picture) < 0.2));
}

#[test]
fn inter_node_media_pipe_ignores_corrupted_and_replayed_datagrams() {
    let mut studio = settled(20);
    studio.origin().is_noisy = true;
    assert_uninterrupted(&studio.go_on(2.0), 2.0);

    studio.origin().sfu.close_pipe(1);
    studio.go_on(0.1);
    let received = studio.sfu.pipe_traffic().received;
    assert_eq!(received, studio.origin().sent.iter().map(|bytes| bytes.len() as u64).sum());
    for _ in 0..5 {
        studio.origin.as_ref().unwrap().replay(&mut studio.sfu, studio.now);
        assert!(studio.go_on(0.5).is_empty());
    }
    assert_eq!(studio.sfu.pipe_traffic().received, received);
    assert!(studio.events.contains(&Event::PipeSilent(1)));
}

#[test]
fn replacing_an_inter_node_media_pipe_loses_no_frame_and_needs_no_key_frame() {
    for is_sender_first in [false, true] {
        let mut studio = settled(50);
        studio.origin().set_network(50, 10, 30);
        let (requests, mut seen) = (keyframe_requests(&studio), Vec::new());
        for is_sender in [is_sender_first, !is_sender_first] {
            let now = studio.now;
            if is_sender {
                studio.origin().sfu.open_sending_pipe(SENDER, &sending_end(2), now);
            } else {
                studio.sfu.open_receiving_pipe(RECEIVER, &receiving_end(2), now);
            }
            seen.extend(studio.go_on(2.5));
        }
        assert_uninterrupted(&seen, 5.0);
        assert_eq!(keyframe_requests(&studio), requests);
        assert!(studio.origin().events.contains(&Event::PipeClosed(1)));
        studio.events.retain(|event| matches!(event, Event::PipeClosed(_) | Event::PipeSilent(_)));
        assert_eq!(studio.events, [Event::PipeClosed(1)]);
        assert_eq!((studio.sfu.pipe_count(), studio.origin().sfu.pipe_count()), (1, 1));
    }
}

#[test]
fn a_viewer_continues_with_a_key_frame_when_another_inter_node_pipe_takes_over_its_track() {
    let mut studio = settled(20);
    let mut seen = studio.go_on(0.5);
    studio.origin().sfu.remove_peer(SENDER);
    studio.watch_pipe(2);
    seen.extend(studio.go_on(1.5));
    assert!(seen.len() > 55 && seen.iter().any(|picture| picture.is_key), "{}", seen.len());
    assert!(seen.windows(2).all(|pair| (1..45_000).contains(&pair[1].time.wrapping_sub(pair[0].time))));
}

#[test]
fn inter_node_media_pipe_traverses_a_nat_and_follows_a_port_rebinding() {
    let mut studio = Studio::piped(SIZES, None, None);
    studio.origin().edge_outside = SocketAddr::from(([198, 51, 100, 1], 40_000));
    studio.watch_pipe(1);
    assert!(studio.go_on(1.0).len() > 25);
    studio.origin().edge_outside.set_port(40_001);
    studio.go_on(1.5);
    assert!(studio.go_on(1.0).len() > 30);
}

#[test]
fn the_first_viewer_at_a_node_starts_with_the_cached_frames_of_an_encoder() {
    let mut studio = Studio::piped([5_000, 0, 0], None, Some(332));
    studio.origin().set_network(50, 0, 100);
    studio.go_on(4.0);
    let joined = studio.now;
    studio.watch_pipe(1);
    let seen = studio.go_on(3.0);
    assert!(seen[0].is_key && seen[0].at < joined + Duration::from_secs(1), "{:?}", seen.first());
    assert!(seen.windows(2).all(|pair| pair[1].filmed - pair[0].filmed < 1.5 * FRAME));

    // Lip sync needs sender reports that agree with the capture times.
    let live = studio.go_on(1.5);
    assert!(live.len() > 40 && live.iter().all(|picture| studio.age(picture) < 0.4));
    let offset = |picture: &Picture| picture.reported.unwrap() - picture.filmed;
    assert!(live.iter().all(|picture| (offset(picture) - offset(&live[0])).abs() < 0.04));
}

#[test]
fn a_silent_inter_node_media_pipe_is_reported_once_and_closed_at_both_ends_after_30_seconds() {
    let mut studio = settled(20);
    studio.encodings.iter_mut().for_each(|encoding| encoding.is_on = false);
    let pipe_events = |studio: &mut Studio, seconds| {
        studio.go_on(seconds);
        let events = std::mem::take(&mut studio.events).into_iter();
        events.filter(|event| matches!(event, Event::PipeClosed(_) | Event::PipeSilent(_))).collect::<Vec<_>>()
    };
    studio.now += Duration::from_secs(4); // both threads stall
    studio.next_frame = studio.now;
    assert_eq!(pipe_events(&mut studio, 3.0), []);

    studio.origin().back.loses = 1; // the sender's probes still arrive
    assert_eq!(pipe_events(&mut studio, 1.4), []);
    assert_eq!(pipe_events(&mut studio, 1.0), [Event::PipeSilent(1)]);
    assert_eq!(pipe_events(&mut studio, 26.0), []);
    assert_eq!(pipe_events(&mut studio, 3.0), [Event::PipeClosed(1)]);
    assert_eq!((studio.sfu.pipe_count(), studio.origin().sfu.pipe_count()), (0, 0));

    studio.sfu.open_receiving_pipe(RECEIVER, &receiving_end(2), studio.now);
    assert_eq!(pipe_events(&mut studio, 3.8), []);
    assert_eq!(pipe_events(&mut studio, 0.5), [Event::PipeSilent(2)]);
}

#[test]
fn a_pipe_reports_its_recovery_from_each_dropout_and_its_video_continues() {
    let mut studio = settled(20);
    studio.patience = Duration::from_secs(60);
    for id in [1, 1, 2] {
        if id == 2 {
            studio.watch_pipe(id); // the room's owner replaces a pipe that has recovered
            assert_uninterrupted(&studio.go_on(1.0), 1.0);
        }
        studio.origin().set_network(20, 0, 1);
        studio.go_on(2.4);
        studio.origin().set_network(20, 0, 0);
        assert!(!studio.go_on(1.0).is_empty());
        studio.events.retain(|event| matches!(event, Event::PipeSilent(_) | Event::PipeRecovered(_)));
        assert_eq!(std::mem::take(&mut studio.events), [Event::PipeSilent(id), Event::PipeRecovered(id)]);
        studio.go_on(5.0);
    }
}
