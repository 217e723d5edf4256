//! Forwarding of the packets of a frame together, so that the kernel can send them as one message.

use std::time::Duration;

use crate::studio::{Studio, longest_freeze};

/// Bytes of a frame for each layer. The highest layer has four packets of 1,000 bytes.
const SIZES: [usize; 3] = [560, 1_200, 4_000];
/// Number of other subscribers with which the packets of a frame wait for each other.
const CROWD: u64 = 7;

/// Return a studio whose viewer receives the highest layer beside other subscribers.
fn studio_with(other_subscribers: u64) -> Studio {
    let mut studio = Studio::settled(SIZES);
    studio.add_absent_subscribers(other_subscribers);
    studio.go_on(1.0);
    studio.line.departures.clear();
    studio
}

/// Return the sizes of the RTP packets that left for the viewer, in groups that left at the same time.
fn bursts(studio: &Studio) -> Vec<Vec<usize>> {
    let groups = studio.line.departures.chunk_by(|first, second| first.0 == second.0);
    groups.map(|group| group.iter().map(|&(_, size)| size).collect()).collect()
}

#[test]
fn the_pacer_sends_a_video_frame_of_ordinary_size_without_delay() {
    let mut studio = studio_with(0);
    let frames = studio.go_on(3.0);
    assert_eq!(bursts(&studio).iter().map(Vec::len).collect::<Vec<_>>(), vec![4; frames.len()]);
}

#[test]
fn slightly_shorter_rtp_packets_are_padded_to_equal_size_only_with_many_subscribers() {
    for (others, shorter_by, difference) in [(CROWD, 1, 0), (CROWD, 32, 0), (CROWD, 33, 33), (CROWD - 1, 5, 5)] {
        let mut studio = studio_with(others);
        studio.encodings[2].first_packet_shorter_by = shorter_by;
        let frames = studio.go_on(1.5);
        assert_eq!(frames.len(), 50);
        assert!(frames.iter().all(|frame| frame.bytes == SIZES[2] - shorter_by), "the viewer removes the padding");
        for sizes in bursts(&studio) {
            assert_eq!(sizes, [sizes[1] - difference, sizes[1], sizes[1], sizes[1]], "{others}, {shorter_by}");
        }
    }
}

#[test]
fn sfu_holds_an_incomplete_video_frame_briefly_with_many_subscribers_and_not_at_all_with_few() {
    // Time advances in steps of 5 ms.
    for (others, wait) in [(CROWD, Duration::from_millis(5)), (CROWD - 1, Duration::ZERO)] {
        let mut studio = studio_with(others);
        studio.encodings[2].omits_last_packet = true;
        let captured = studio.next_frame;
        studio.go_on(0.03);
        let waits: Vec<Duration> = studio.line.departures.iter().map(|&(at, _)| at - captured).collect();
        assert_eq!(waits, [wait; 3]);
    }
}

#[test]
fn lost_packets_and_layer_changes_cause_no_freeze_among_many_subscribers() {
    let mut studio = studio_with(CROWD);
    studio.encodings.iter_mut().for_each(|encoding| encoding.first_packet_shorter_by = 7);
    (studio.line.loses, studio.camera_loses) = (25, 41);
    let mut frames = Vec::new();
    for layer in [0, 2, 1, 2] {
        studio.wish(layer, 7);
        frames.extend(studio.go_on(3.0));
        assert_eq!(frames.last().unwrap().layer, layer);
    }
    assert!(longest_freeze(&frames) < Duration::from_millis(250), "{:?}", longest_freeze(&frames));
}
