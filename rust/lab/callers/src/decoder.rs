//! Simulated video decoder: it shows complete frames in order, from a key frame on.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use crate::packet_metadata::PacketMetadata;

/// Time without a new frame after which a browser requests a key frame.
const KEY_FRAME_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum number of frames that wait for an earlier one.
const MAX_WAITING: usize = 300;

#[derive(Default)]
pub(crate) struct Decoder {
    waiting: BTreeMap<(u32, u8), FrameParts>,
    shown: Option<(u32, u8)>,
    shown_at: Option<Instant>,
    asked: Option<Instant>,
    statistics: VideoStatistics,
}

struct FrameParts {
    have: u128,
    is_key: bool,
    all: u8,
}

/// Statistics since the downlink was last changed.
#[derive(Default, Clone, Copy)]
pub(crate) struct VideoStatistics {
    since: Option<Instant>,
    pub(crate) frames: u64,
    /// Number of frames that were never shown, between others that were.
    pub(crate) missed: u64,
    /// Longest time without a new frame.
    pub(crate) freeze: Duration,
    /// Current simulcast layer, the highest one so far, and the time until its first frame.
    pub(crate) layer: u8,
    pub(crate) best: u8,
    pub(crate) best_after: Duration,
}

impl fmt::Display for VideoStatistics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { frames, missed, freeze, layer, best, best_after, .. } = self;
        let (freeze, best_after) = (freeze.as_secs_f64(), best_after.as_secs_f64());
        write!(
            formatter,
            "frames={frames} missed={missed} freeze={freeze:.3} layer={layer} best={best} best_after={best_after:.3}"
        )
    }
}

impl Decoder {
    pub(crate) fn reset_statistics(&mut self, now: Instant) {
        self.statistics = VideoStatistics { since: Some(now), ..VideoStatistics::default() };
    }

    /// Return the statistics, including the present time without a new frame.
    pub(crate) fn statistics(&self, now: Instant) -> VideoStatistics {
        let still = self.shown_at.or(self.statistics.since).map_or(Duration::ZERO, |at| now - at);
        VideoStatistics { freeze: self.statistics.freeze.max(still), ..self.statistics }
    }

    /// Process a packet. Return whether to request a key frame.
    pub(crate) fn add_packet(&mut self, metadata: &PacketMetadata, now: Instant) -> bool {
        if self.shown.is_none_or(|(shown, _)| metadata.frame > shown) {
            let parts = self.waiting.entry((metadata.frame, metadata.layer)).or_insert(FrameParts {
                have: 0,
                is_key: metadata.is_key,
                all: metadata.parts,
            });
            parts.have |= 1 << (metadata.part % 128);
            while let Some(next) = self.next() {
                self.show(next, now);
            }
            if self.waiting.len() > MAX_WAITING {
                self.waiting.pop_first();
            }
        }
        let is_stuck = self.shown_at.is_none_or(|at| now - at > KEY_FRAME_TIMEOUT);
        let asks = is_stuck && self.asked.is_none_or(|at| now - at > KEY_FRAME_TIMEOUT);
        if asks {
            self.asked = Some(now);
        }
        asks
    }

    /// Return a complete frame that can be shown now: a key frame, or the successor of the last one.
    fn next(&self) -> Option<(u32, u8)> {
        let follows = |frame: u32, layer: u8| self.shown.is_some_and(|(last, on)| on == layer && frame == last + 1);
        self.waiting
            .iter()
            .find(|((frame, layer), parts)| parts.is_whole() && (parts.is_key || follows(*frame, *layer)))
            .map(|(&name, _)| name)
    }

    fn show(&mut self, (frame, layer): (u32, u8), now: Instant) {
        self.waiting = self.waiting.split_off(&(frame + 1, 0));
        self.statistics = self.statistics(now);
        let before = self.shown.map_or(frame, |(before, _)| before + 1);
        let seen = &mut self.statistics;
        if seen.frames == 0 || layer > seen.best {
            seen.best = layer;
            seen.best_after = seen.since.map_or(Duration::ZERO, |since| now - since);
        }
        seen.frames += 1;
        seen.missed += u64::from(frame - before);
        seen.layer = layer;
        self.shown = Some((frame, layer));
        self.shown_at = Some(now);
    }
}

impl FrameParts {
    fn is_whole(&self) -> bool {
        self.have.count_ones() == u32::from(self.all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(frame: u32, layer: u8, is_key: bool, part: u8) -> PacketMetadata {
        PacketMetadata { frame, layer, is_key, is_voice: false, part, parts: 2, made: Duration::ZERO }
    }

    #[test]
    fn simulated_video_decoder_decodes_only_complete_frames_in_order_from_a_key_frame() {
        let (mut decoder, now) = (Decoder::default(), Instant::now());
        let mut take = |each: PacketMetadata| {
            decoder.add_packet(&each, now);
            decoder.shown
        };
        assert_eq!(take(part(1, 0, false, 0)), None);
        assert_eq!(take(part(1, 0, false, 1)), None, "no key frame yet");
        assert_eq!(take(part(2, 0, true, 0)), None);
        assert_eq!(take(part(2, 0, true, 1)), Some((2, 0)));
        take(part(4, 0, false, 0));
        assert_eq!(take(part(4, 0, false, 1)), Some((2, 0)), "the third is missing");
        take(part(3, 0, false, 1));
        assert_eq!(take(part(3, 0, false, 0)), Some((4, 0)));
        take(part(5, 1, false, 0));
        assert_eq!(take(part(5, 1, false, 1)), Some((4, 0)), "another layer begins with a key frame");
        take(part(6, 1, true, 0));
        assert_eq!(take(part(6, 1, true, 1)), Some((6, 1)));
    }

    #[test]
    fn simulated_video_decoder_measures_freezes_and_requests_a_key_frame_when_stalled() {
        let (mut decoder, now) = (Decoder::default(), Instant::now());
        let at = |ms: u64| now + Duration::from_millis(ms);
        decoder.reset_statistics(now);
        assert!(decoder.add_packet(&part(1, 0, true, 0), now), "nothing is shown yet");
        decoder.add_packet(&part(1, 0, true, 1), at(10));
        assert!(!decoder.add_packet(&part(2, 0, false, 0), at(40)));
        assert!(decoder.add_packet(&part(3, 0, false, 0), at(400)));
        decoder.add_packet(&part(2, 0, false, 1), at(510));
        assert_eq!(decoder.statistics.freeze, Duration::from_millis(500));
        assert_eq!(decoder.statistics(at(1200)).freeze, Duration::from_millis(690), "it stands still now");
        decoder.add_packet(&part(9, 2, true, 0), at(600));
        decoder.add_packet(&part(9, 2, true, 1), at(600));
        assert_eq!((decoder.statistics.layer, decoder.statistics.best_after), (2, Duration::from_millis(600)));
        assert_eq!(decoder.statistics.missed, 6, "3 to 8");
    }
}
