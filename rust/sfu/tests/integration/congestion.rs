//! Congestion control on links with heavy loss, a policer or a competing flow.

use std::time::Duration;

use crate::studio::{Picture, Studio, bitrate, frozen_time, layers};

/// Bytes of a frame for layers of 150, 500 and 1,700 kbit/s.
const SIZES: [usize; 3] = [560, 1_875, 6_375];

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Return a studio after about 4 s on a link with this rate, a round trip of 40 ms, and a buffer of `queue` milliseconds.
fn start_call(rate: f64, queue: u64, seed: u64) -> Studio {
    let mut studio = Studio::new(SIZES);
    (studio.line.rate, studio.line.delay, studio.line.queue) = (Some(rate), millis(20), millis(queue));
    studio.line.seed = seed;
    studio.go_on(4.0 + 0.135 * seed as f64);
    studio
}

/// Return a studio whose free link has a round trip of 100 ms, and starts to lose 15 % of the packets in bursts of `burst` milliseconds.
fn start_lossy_call(burst: u64, seed: u64) -> Studio {
    let mut studio = Studio::new(SIZES);
    (studio.line.rate, studio.line.delay, studio.line.seed) = (Some(10e6), millis(50), seed);
    studio.patience = millis(1_000); // browsers wait even longer for retransmissions
    studio.go_on(4.0);
    (studio.line.loss, studio.line.burst) = (0.15, millis(burst));
    studio
}

/// Advance the time. Return the frames shown, and the bitrates that the unit has sent and that the download has received.
fn measure(studio: &mut Studio, seconds: f64) -> (Vec<Picture>, f64, f64) {
    let downloaded = |studio: &Studio| studio.line.download.as_ref().map_or(0, |download| download.delivered);
    let before = downloaded(studio);
    studio.line.departures.clear();
    let seen = studio.go_on(seconds);
    let sent: usize = studio.line.departures.iter().map(|&(_, size)| size).sum();
    (seen, sent as f64 * 8.0 / seconds, (downloaded(studio) - before) as f64 * 8.0 / seconds)
}

/// Assert that the viewer gets the middle layer without a standing queue, 5 s after the link has narrowed to about 1 Mbit/s.
fn assert_yields(studio: &mut Studio, case: &str) {
    studio.go_on(5.0);
    let (seen, sent, _) = measure(studio, 10.0);
    let mut ages: Vec<f64> = seen.iter().map(|picture| studio.age(picture)).collect();
    ages.sort_by(f64::total_cmp);
    let (video, frozen, age) = (bitrate(&seen, 10.0), frozen_time(&seen), ages[ages.len() / 2]);
    let result = format!("{case}: {video:.0} of {sent:.0} bit/s shown, {frozen:?} frozen, {age:.2} s late");
    println!("{result}");
    assert!(seen.iter().all(|picture| picture.layer < 2), "{result}");
    let max_frozen = millis(if studio.line.loss > 0.0 { 3_000 } else { 500 });
    assert!(video > 300e3 && sent < 1.1e6 && frozen < max_frozen && age < 0.25, "{result}");
}

#[test]
fn heavy_loss_on_a_free_link_keeps_the_bitrate() {
    // The viewer's library, str0m, omits the losses between two feedback reports, so the unit overlooks most bursts and sends single copies.
    for (burst, max_frozen) in [(0, 1_200), (20, 4_000)] {
        let runs = [0, 1, 2].map(|seed| start_lossy_call(burst, seed).go_on(30.0));
        let results = runs.map(|seen| (bitrate(&seen, 30.0).round(), frozen_time(&seen)));
        println!("bursts of {burst} ms: {results:?}");
        assert!(results.iter().all(|&(video, _)| video > 1.2e6), "bursts of {burst} ms: {results:?}");
        // The viewer's library gives up on a packet after 100 newer ones, so single runs include a wait for a key frame.
        let mean_frozen = results.iter().map(|&(_, frozen)| frozen).sum::<Duration>() / 3;
        assert!(mean_frozen < millis(max_frozen), "bursts of {burst} ms: {results:?}");
    }
}

#[test]
fn random_loss_is_repaired_with_bounded_traffic_even_if_feedback_is_lost() {
    // Each row has the share of the viewer's datagrams that is lost, and the maximum frozen time in milliseconds.
    for (return_loss, max_frozen) in [(0.0, 1_000), (0.15, 4_000)] {
        let results = [0, 1, 2].map(|seed| {
            let mut studio = start_lossy_call(0, seed);
            (studio.line.delay, studio.line.return_loss) = (millis(35), return_loss);
            let (seen, sent, _) = measure(&mut studio, 30.0);
            (bitrate(&seen, 30.0).round(), sent.round(), frozen_time(&seen))
        });
        let result = format!("{return_loss} of the feedback lost: {results:?}");
        println!("{result}");
        // The video needs 2.05 Mbit/s with its headers and with one retransmission for each loss. Second copies add 0.26 Mbit/s.
        assert!(results.iter().all(|&(video, sent, _)| video > 1.2e6 && sent < 2.45e6), "{result}");
        let mean_frozen = results.iter().map(|&(.., frozen)| frozen).sum::<Duration>() / 3;
        assert!(mean_frozen < millis(max_frozen), "{result}");
    }
}

#[test]
fn video_rises_to_the_best_layer_despite_heavy_loss() {
    for burst in [0, 20] {
        let mut studio = Studio::new(SIZES);
        (studio.line.delay, studio.line.loss, studio.line.burst) = (millis(50), 0.15, millis(burst));
        let seen = studio.go_on(12.0);
        assert!(layers(&seen).ends_with(&[2]), "bursts of {burst} ms: {:?}", layers(&seen));
    }
}

#[test]
fn video_yields_to_a_narrow_link_with_any_buffer() {
    for queue in [20, 100, 500, 1_500] {
        let mut studio = start_call(5e6, queue, 0);
        studio.line.rate = Some(1e6);
        assert_yields(&mut studio, &format!("buffer of {queue} ms"));
    }
}

#[test]
fn video_yields_to_a_policer() {
    for rate in [0.8e6, 1e6, 1.4e6] {
        let mut studio = start_call(10e6, 300, 0);
        studio.line.policer = Some(rate);
        assert_yields(&mut studio, &format!("policer at {rate} bit/s"));
    }
}

#[test]
fn video_yields_when_a_lossy_link_narrows() {
    for (burst, queue) in [(0, Some(20)), (20, Some(500)), (0, None)] {
        let mut studio = start_lossy_call(burst, 3);
        studio.go_on(6.0);
        match queue {
            Some(queue) => (studio.line.rate, studio.line.queue) = (Some(1e6), millis(queue)),
            None => studio.line.policer = Some(1e6),
        }
        assert_yields(&mut studio, &format!("bursts of {burst} ms, buffer of {queue:?} ms"));
    }
}

#[test]
fn video_and_a_download_share_the_link() {
    // Each row has the link's rate, its buffer in milliseconds, a seed, and the minimum bitrates of the video and of the download.
    for (rate, queue, seed, min_video, min_download) in [
        (5e6, 500, 0, 1e6, 2.5e6),
        (5e6, 500, 1, 1e6, 2.5e6),
        (5e6, 100, 0, 1e6, 2.5e6),
        (10e6, 200, 0, 1e6, 7e6),
        (2e6, 500, 0, 300e3, 1.2e6),
        (1e6, 500, 0, 100e3, 350e3),
    ] {
        let mut studio = start_call(rate, queue, seed);
        studio.line.start_download();
        let (seen, _, download) = measure(&mut studio, 30.0);
        let video = bitrate(&seen, 30.0);
        let result = format!("{rate} bit/s, {queue} ms, seed {seed}: video {video:.0}, download {download:.0} bit/s");
        println!("{result}");
        assert!(video > min_video && download > min_download, "{result}");
    }
}

#[test]
fn video_yields_when_the_link_narrows_at_or_after_the_end_of_a_download() {
    for (queue, pause) in [(500, 0.0), (1_500, 0.0), (500, 4.0)] {
        let mut studio = start_call(5e6, queue, 0);
        studio.line.start_download();
        studio.go_on(12.0);
        studio.line.download = None;
        studio.go_on(pause);
        studio.line.rate = Some(1e6);
        assert_yields(&mut studio, &format!("buffer of {queue} ms, {pause} s after the download"));
    }
}

#[test]
fn video_leaves_a_download_its_share_when_their_link_narrows() {
    for rate in [2.4e6, 1.5e6] {
        let mut studio = start_call(5e6, 500, 0);
        studio.line.start_download();
        studio.go_on(10.0);
        studio.line.rate = Some(rate);
        studio.go_on(25.0);
        let (seen, _, download) = measure(&mut studio, 10.0);
        let result = format!("{rate} bit/s: video {:.0}, download {download:.0} bit/s", bitrate(&seen, 10.0));
        println!("{result}");
        assert!(download > 0.4 * rate && bitrate(&seen, 10.0) > 100e3, "{result}");
    }
}

#[test]
fn two_viewers_share_a_bottleneck() {
    // Each row has the bottleneck's rate, its buffer in milliseconds or None for a policer, and the minimum bitrate of each video.
    for (rate, queue, min_video) in [(5e6, Some(300), 1.4e6), (1.5e6, Some(500), 350e3), (1.5e6, None, 300e3)] {
        let mut studios = [0, 1].map(|seed| start_call(5e6, queue.unwrap_or(300), seed));
        for studio in &mut studios {
            *if queue.is_some() { &mut studio.line.rate } else { &mut studio.line.policer } = Some(rate);
        }
        let starts = [studios[0].now, studios[1].now];
        let mut seen = [Vec::new(), Vec::new()];
        for step in 0..5_000 {
            // The viewers take turns in being first at the bottleneck.
            for index in [step % 2, 1 - step % 2] {
                seen[index].extend(studios[index].go_on(0.005));
                let [this, other] = studios.get_disjoint_mut([index, 1 - index]).unwrap();
                other.line.copy_backlog(starts[1 - index], &this.line, starts[index]);
            }
        }
        let results = seen.map(|seen| (bitrate(&seen, 25.0).round(), frozen_time(&seen)));
        println!("{rate} bit/s, {queue:?} ms: {results:?}");
        let is_served = |&(video, frozen): &(f64, Duration)| video > min_video && frozen < millis(4_000);
        assert!(results.iter().all(is_served), "{rate} bit/s, {queue:?} ms: {results:?}");
    }
}
