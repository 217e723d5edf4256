//! Congestion control on links with heavy loss, a policer or a competing flow.

use std::time::Duration;

use crate::studio::{Studio, bitrate, frozen_time};

/// Bytes of a frame for layers of 150, 500 and 1,700 kbit/s.
const SIZES: [usize; 3] = [560, 1_875, 6_375];

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn a_download_beside_the_video_gets_its_share_of_the_link() {
    let mut studio = Studio::settled(SIZES);
    (studio.line.rate, studio.line.delay, studio.line.queue) = (Some(5e6), millis(20), millis(500));
    studio.line.start_download();
    let seen = studio.go_on(30.0);
    let download = studio.line.download.as_ref().unwrap().delivered as f64 * 8.0 / 30.0;
    assert!((2.5e6..5e6).contains(&download), "{download} bit/s");
    assert!(bitrate(&seen, 30.0) > 100e3 && frozen_time(&seen) < millis(15_000), "{:?}", frozen_time(&seen));
}
