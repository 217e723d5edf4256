//! Packet loss on the path to one subscriber, divided into the loss of the link itself and the loss that congestion adds.
//!
//! A full queue or a policer drops packets that come faster than the bottleneck passes them. A *spaced* packet, which follows a pause in
//! which the bottleneck could pass a packet, finds room there. A radio link loses spaced packets as often as others. The loss among spaced
//! packets, such as the first of each frame, is therefore the loss that would remain at a lower bitrate.

use std::collections::VecDeque;

/// Window for measuring the recent loss, in microseconds.
const WINDOW: i64 = 1_000_000;
/// Share of packets lost beyond the link loss above which the path is congested, if more than `MIN_SAMPLE` packets were reported.
const CONGESTED_LOSS: f64 = 0.1;
const MIN_SAMPLE: u32 = 20;
/// Maximum share of packets whose loss is attributed to the link. Flows that overload a policer together lose spaced packets, too.
const MAX_LINK_LOSS: f64 = 0.25;
/// Amount by which the loss within a second can exceed the link loss by chance, relative to the link loss.
const LOSS_VARIATION: f64 = 0.7;
/// Weight of one spaced packet in the smoothed link loss, which thus covers about four seconds of a video.
const SMOOTHING: f64 = 1.0 / 128.0;

#[derive(Default)]
pub(crate) struct LossMeter {
    /// Time in microseconds and counts of each transport-wide feedback within `WINDOW`.
    reports: VecDeque<(i64, LossCounts)>,
    /// Sum of the counts in `reports`.
    recent: LossCounts,
    /// Smoothed share of the spaced packets that were lost.
    link_loss: f64,
}

/// Numbers of reported and of lost packets, in total and among the spaced packets.
#[derive(Clone, Copy, Default)]
pub(crate) struct LossCounts {
    packets: u32,
    lost: u32,
    spaced: u32,
    spaced_lost: u32,
}

impl LossCounts {
    pub(crate) fn add(&mut self, is_lost: bool, is_spaced: bool) {
        self.packets += 1;
        self.lost += u32::from(is_lost);
        self.spaced += u32::from(is_spaced);
        self.spaced_lost += u32::from(is_spaced && is_lost);
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.lost > 0
    }

    fn combine(self, other: Self, operation: fn(u32, u32) -> u32) -> Self {
        Self {
            packets: operation(self.packets, other.packets),
            lost: operation(self.lost, other.lost),
            spaced: operation(self.spaced, other.spaced),
            spaced_lost: operation(self.spaced_lost, other.spaced_lost),
        }
    }
}

impl LossMeter {
    /// Record the counts of one transport-wide feedback. `now` is in microseconds.
    pub(crate) fn record(&mut self, counts: LossCounts, now: i64) {
        self.reports.push_back((now, counts));
        self.recent = self.recent.combine(counts, u32::saturating_add);
        while let Some(&(_, expired)) = self.reports.front().filter(|(at, _)| at + WINDOW < now) {
            self.recent = self.recent.combine(expired, u32::saturating_sub);
            self.reports.pop_front();
        }
        let weight = (SMOOTHING * f64::from(counts.spaced)).min(1.0);
        let loss = f64::from(counts.spaced_lost) / f64::from(counts.spaced.max(1));
        self.link_loss = (self.link_loss + weight * (loss - self.link_loss)).min(MAX_LINK_LOSS);
    }

    /// Forget the recent losses, which have caused a reduction of the bitrate and must not count again.
    pub(crate) fn clear_recent(&mut self) {
        self.reports.clear();
        self.recent = LossCounts::default();
    }

    #[cfg(test)]
    pub(crate) fn recent_lost(&self) -> u32 {
        self.recent.lost
    }

    /// Return the share of packets that the link loses at any bitrate.
    pub(crate) fn link_loss(&self) -> f64 {
        self.link_loss
    }

    /// Return the share of recent packets that congestion has cost, or 0 if the loss is too low to indicate congestion.
    pub(crate) fn congestion_loss(&self) -> f64 {
        let LossCounts { packets, lost, spaced, spaced_lost } = self.recent;
        if packets <= MIN_SAMPLE {
            return 0.0;
        }
        // The smoothed value lags behind a link that has just become worse.
        let link_loss =
            (f64::from(spaced_lost) / f64::from(spaced.max(MIN_SAMPLE))).clamp(self.link_loss, MAX_LINK_LOSS);
        let excess = (f64::from(lost) / f64::from(packets) - link_loss) / (1.0 - link_loss);
        if excess > CONGESTED_LOSS + LOSS_VARIATION * link_loss { excess } else { 0.0 }
    }
}
