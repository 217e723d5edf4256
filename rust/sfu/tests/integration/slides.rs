//! A shared screen beside two cameras on a link of 1 Mbit/s.

use std::time::Duration;

use crate::studio::{Picture, Studio, layers, longest_freeze};

/// Bytes of a frame for cameras with one layer of 150 kbit/s, and with further layers of 450 and 1,700 kbit/s.
const CAMERAS: [[usize; 3]; 2] = [[560, 0, 0], [560, 1_690, 6_375]];
/// Index of the viewer's section for the screen.
const SCREEN: usize = 2;

/// Return a studio in which slides have been shared for 20 s. The link has had its rate from the start, or only for the last 10 s.
fn present_slides(cameras: [usize; 3], starts_narrow: bool) -> Studio {
    let mut studio = Studio::new(cameras);
    (studio.line.rate, studio.line.delay) = (starts_narrow.then_some(1e6), Duration::from_millis(20));
    studio.watch_twice();
    assert_eq!(studio.share_screen(), SCREEN);
    studio.go_on(10.0);
    studio.line.rate = Some(1e6);
    studio.go_on(10.0);
    studio.line.waited = Duration::ZERO;
    studio
}

/// Return the age of the frame that was shown latest after its capture, in seconds.
fn max_age(studio: &Studio, pictures: &[Picture]) -> f64 {
    pictures.iter().map(|picture| studio.age(picture)).fold(0.0, f64::max)
}

#[test]
fn slides_stay_sharp_without_delaying_speech_or_stopping_cameras() {
    for (cameras, starts_narrow) in CAMERAS.into_iter().flat_map(|cameras| [(cameras, true), (cameras, false)]) {
        let case = format!("cameras of {cameras:?} bytes, narrow from the start: {starts_narrow}");
        let mut studio = present_slides(cameras, starts_narrow);
        let seen = studio.watch_all(36.0);
        assert_eq!(layers(&seen[SCREEN]), [1], "{case}");
        assert!(seen[SCREEN].len() > 165, "{case}: {} of 180 frames", seen[SCREEN].len());
        assert!(max_age(&studio, &seen[SCREEN]) < 2.5, "{case}: {} s late", max_age(&studio, &seen[SCREEN]));
        // Speech bypasses the pacer, so only the link's queue can delay speech.
        assert!(studio.line.waited < Duration::from_millis(100), "{case}: {:?}", studio.line.waited);
        for camera in &seen[..SCREEN] {
            assert!(camera.len() > 1_000, "{case}: {} of 1,200 frames", camera.len());
            assert!(longest_freeze(camera) < Duration::from_millis(300), "{case}: {:?}", longest_freeze(camera));
        }
    }
}

#[test]
fn slides_stay_sharp_if_the_screen_sends_nothing_between_them() {
    let mut studio = present_slides(CAMERAS[1], true);
    studio.shared_screen.as_mut().unwrap().frame_interval = Duration::from_secs(6);
    studio.go_on(6.0);
    let seen = studio.watch_all(40.0);
    assert_eq!(layers(&seen[SCREEN]), [1]);
    assert!(seen[SCREEN].len() >= 6 && max_age(&studio, &seen[SCREEN]) < 2.5, "{:?}", seen[SCREEN]);
}

#[test]
fn a_screen_steps_down_while_it_plays_a_video_and_is_sharp_again_afterwards() {
    let mut studio = present_slides(CAMERAS[1], true);
    studio.shared_screen.as_mut().unwrap().plays_video = true;
    let change = studio.watch_all(4.0);
    assert_eq!(layers(&change[SCREEN]), [1, 0]);
    assert!(longest_freeze(&change[0]) < Duration::from_millis(500), "{:?}", longest_freeze(&change[0]));
    studio.go_on(2.0);
    let seen = studio.watch_all(20.0);
    assert_eq!(layers(&seen[SCREEN]), [0]);
    assert!(max_age(&studio, &seen[SCREEN]) < 1.0, "{} s late", max_age(&studio, &seen[SCREEN]));
    studio.shared_screen.as_mut().unwrap().plays_video = false;
    studio.go_on(10.0);
    assert_eq!(layers(&studio.watch_all(20.0)[SCREEN]), [1]);
}
