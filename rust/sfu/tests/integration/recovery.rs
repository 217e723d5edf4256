//! Congestion control for a viewer that sends receiver reports but no transport-wide feedback.

use std::time::Duration;

use crate::studio::{Picture, Studio, layers};

/// Return a studio whose viewer receives eight cameras of 160 kbit/s.
fn watch_eight_cameras() -> Studio {
    let mut studio = Studio::with_plain_viewer([600, 0, 0]);
    studio.line.delay = Duration::from_millis(20);
    studio.line.spares_stun = true;
    studio.watch_twice();
    for _ in 2..8 {
        studio.watch_in_new_section(studio.source());
    }
    studio.go_on(4.0);
    studio
}

/// Return whether all cameras have shown nearly all their frames of `seconds`.
fn have_full_frame_rate(cameras: &[Vec<Picture>], seconds: f64) -> bool {
    cameras.iter().all(|pictures| pictures.len() as f64 > 30.0 * seconds)
}

#[test]
fn eight_cameras_have_their_full_frame_rate_within_twenty_seconds_after_congestion() {
    for narrow_seconds in [3.0, 6.0, 8.0, 10.0] {
        let mut studio = watch_eight_cameras();
        studio.line.rate = Some(300e3);
        studio.go_on(narrow_seconds);
        studio.line.rate = None;
        let seconds = (0..20).find(|_| have_full_frame_rate(&studio.watch_all(1.0), 1.0));
        assert!(seconds.is_some(), "after {narrow_seconds} s of congestion");
        assert!(have_full_frame_rate(&studio.watch_all(4.0), 4.0), "after {narrow_seconds} s of congestion");
    }
}

#[test]
fn attempts_on_a_link_that_stays_narrow_leave_its_queue_short_most_of_the_time() {
    let mut late_percents = Vec::new();
    for rate in [300e3, 600e3, 1e6] {
        let mut studio = watch_eight_cameras();
        // The eight videos have one source, so each request sends eight key frames. Together they are as large as one camera's.
        studio.encodings[0].key_size = 2;
        studio.line.rate = Some(rate);
        studio.go_on(40.0);
        studio.events.clear();
        // Speech bypasses the pacer, so only the link's queue can delay or drop speech.
        let mut frames = 0;
        let is_queue_long = |_: &u32| {
            frames += studio.watch_all(0.1).iter().map(Vec::len).sum::<usize>();
            studio.line.free > studio.now + Duration::from_millis(150)
        };
        late_percents.push((0..800).filter(is_queue_long).count() / 8);
        let pauses = studio.shares().iter().filter(|status| status.spatial < 0).count();
        let used = frames as f64 * 600.0 * 8.0 / 80.0 / rate;
        // A failed attempt pauses the cameras that it has resumed.
        assert!(pauses <= 14, "{rate} bit/s: {pauses} pauses");
        assert!(used > 0.45, "{rate} bit/s: {used} of the link is used");
    }
    assert!(late_percents.iter().sum::<usize>() <= 3 * 10, "speech is late for {late_percents:?} % of the time");
}

#[test]
fn loss_that_a_lower_rate_does_not_reduce_leaves_the_best_layer() {
    for (seed, (loss, burst)) in (0..).zip([(0.05, 20), (0.15, 0), (0.15, 20), (0.2, 0)]) {
        let mut studio = Studio::with_plain_viewer([560, 1_875, 6_375]);
        studio.line.delay = Duration::from_millis(50);
        studio.go_on(3.0);
        (studio.line.loss, studio.line.burst, studio.line.seed) = (loss, Duration::from_millis(burst), seed);
        studio.go_on(15.0);
        let seen = studio.go_on(30.0);
        let best = seen.iter().filter(|picture| picture.layer == 2).count();
        assert!(best * 10 > seen.len() * 8, "{loss} lost in bursts of {burst} ms: {:?}", layers(&seen));
    }
}

#[test]
fn congestion_on_a_lossy_link_still_lowers_the_layer() {
    let mut studio = Studio::with_plain_viewer([560, 1_875, 6_375]);
    (studio.line.delay, studio.line.loss) = (Duration::from_millis(20), 0.15);
    studio.go_on(20.0);
    studio.line.rate = Some(800e3);
    studio.go_on(5.0);
    let seen = studio.go_on(40.0);
    let lower = seen.iter().filter(|picture| picture.layer < 2).count();
    assert!(lower > 900, "{lower} of 1,333 frames in the layers {:?}", layers(&seen));
}
