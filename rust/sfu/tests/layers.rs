//! Choice of simulcast layers for a viewer whose bandwidth is sufficient for all of them.
#![allow(clippy::unwrap_used)]

mod studio;

use std::time::Duration;

use palaver_sfu::LayerSelectionReason;
use studio::{Picture, Studio, layers};

/// Bytes of a frame, the same for each layer.
const SIZES: [usize; 3] = [1200; 3];

/// Check that a decoder would never freeze: each change of layer starts with a key frame, and RTP time increases.
fn shown(pictures: &[Picture]) {
    for pair in pictures.windows(2) {
        assert!(pair[0].layer == pair[1].layer || pair[1].is_key, "{pair:?}");
        assert!((1..27_000).contains(&pair[1].time.wrapping_sub(pair[0].time)), "time goes on: {pair:?}");
    }
}

#[test]
fn a_receiver_gets_one_layer_and_changes_at_key_frames() {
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
fn temporal_layers_are_left_out_without_a_gap() {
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
fn a_layer_that_its_publisher_ends_is_replaced_by_the_next_and_comes_back() {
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
fn a_publisher_is_asked_for_key_frames_of_what_is_watched_and_no_more() {
    let mut studio = Studio::settled(SIZES);
    let before = studio.encodings.each_ref().map(|encoding| encoding.asked);
    studio.wish(1, 7);
    studio.go_on(5.0);
    let after = studio.encodings.each_ref().map(|encoding| encoding.asked);
    assert_eq!([0, 1, 2].map(|layer| after[layer] - before[layer]), [0, 1, 0]);
}

#[test]
fn a_receiver_that_sees_another_layer_costs_a_key_frame_a_second_at_most() {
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
fn encodings_may_be_described_in_any_order() {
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
fn the_resolution_of_an_encoding_counts_more_than_its_bytes() {
    let mut studio = Studio::new([600, 2_000, 6_000]);
    for (encoding, lines) in studio.encodings.iter_mut().zip([720, 360, 180]) {
        (encoding.lines, encoding.needs_key) = (Some(lines), true);
    }
    studio.go_on(3.0);
    assert_eq!(layers(&studio.go_on(1.0)), [0]);
}
