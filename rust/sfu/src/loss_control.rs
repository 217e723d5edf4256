//! Loss-based congestion control for receivers that send no transport-wide feedback (RFC 8834 § 7).
//!
//! Such receivers report the share of lost packets, and some send their own bandwidth estimate (REMB). On congestion the rate falls to the
//! received bitrate. The rate rises by trying a higher layer, so viewers notice a failed attempt. Each failure doubles the backoff.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::bandwidth::BitrateBudget;
use crate::rtcp::ReceptionReport;

/// Initial and maximum rate in bits per second, so that a new receiver starts with the highest layers.
const MAX_RATE: f64 = 10e6;
const MIN_RATE: f64 = 50e3;
/// Share of lost packets that means congestion (draft-ietf-rmcat-gcc-02 § 6).
const CONGESTED_LOSS: f64 = 0.1;
/// Minimum number of packets for a meaningful loss rate.
const MIN_LOSS_SAMPLE: u32 = 20;
/// Approximate interval between receiver reports. Reports within this time after a rate reduction are outdated, and are ignored.
const REPORT_INTERVAL: Duration = Duration::from_millis(1_000);
/// Share of the sent bitrate below which a REMB means congestion. Without congestion, a REMB just follows the sent bitrate.
const CONGESTED_REMB: f64 = 0.9;
/// Headroom for varying bitrates: the factor by which the allowed rate exceeds a newly tried bitrate, and pacing exceeds the allowed rate.
const MARGIN: f64 = 1.2;
/// Time after a rate increase within which congestion counts as a failure of that increase.
const TRIAL_PERIOD: Duration = Duration::from_secs(10);
/// Time after a rate increase in which an unchanged REMB is outdated. A receiver's estimate grows only while more media arrive.
const REMB_DELAY: Duration = Duration::from_secs(3);
const INITIAL_BACKOFF: Duration = Duration::from_secs(4);
const MAX_BACKOFF: Duration = Duration::from_secs(64);

pub(crate) struct LossBasedRateController {
    /// Allowed rate in bits per second.
    rate: f64,
    /// Bitrate of the streams that are sent at present, in bits per second.
    needed: f64,
    /// Highest sequence number reported for each SSRC.
    highest: HashMap<u32, u32>,
    /// Number of packets covered by receiver reports since the loss rate was last evaluated. `lost` counts the lost ones among them.
    expected: u32,
    lost: f64,
    /// Latest REMB in bits per second.
    remb: f64,
    lowered_at: Option<Instant>,
    /// Time of the latest rate increase, and the previous rate to fall back to, in bits per second.
    raised: Option<(Instant, f64)>,
    next_probe: Option<Instant>,
    backoff: Duration,
}

impl LossBasedRateController {
    pub(crate) fn new() -> Self {
        Self {
            rate: MAX_RATE,
            needed: 0.0,
            highest: HashMap::new(),
            expected: 0,
            lost: 0.0,
            remb: f64::INFINITY,
            lowered_at: None,
            raised: None,
            next_probe: None,
            backoff: INITIAL_BACKOFF,
        }
    }

    /// Process a report block about one stream.
    pub(crate) fn record_reception(&mut self, reception: &ReceptionReport, now: Instant) {
        let before = self.highest.insert(reception.ssrc, reception.highest);
        let count = before.map_or(0, |before| reception.highest.wrapping_sub(before));
        if count > u32::from(u16::MAX) {
            return; // the stream has been restarted
        }
        self.expected += count;
        self.lost += f64::from(count) * reception.lost;
        if self.expected < MIN_LOSS_SAMPLE {
            return;
        }
        let loss = self.lost / f64::from(self.expected);
        (self.expected, self.lost) = (0, 0.0);
        if loss > CONGESTED_LOSS {
            self.lower(self.needed * (1.0 - loss), now);
        }
    }

    /// Process the receiver's own estimate (REMB), in bits per second.
    pub(crate) fn record_remb(&mut self, rate: f64, now: Instant) {
        // A receiver that sees congestion lowers its estimate. After a pause of video, the estimate rises slowly from its old value.
        let before = std::mem::replace(&mut self.remb, rate);
        let is_catching_up =
            self.raised.is_some_and(|(at, _)| rate > before || (rate == before && now < at + REMB_DELAY));
        if rate < CONGESTED_REMB * self.needed && !is_catching_up {
            self.lower(rate, now);
        }
    }

    fn lower(&mut self, rate: f64, now: Instant) {
        if self.lowered_at.is_some_and(|at| now < at + REPORT_INTERVAL) {
            return;
        }
        let mut rate = self.rate.min(rate).max(MIN_RATE);
        match self.raised.take() {
            Some((at, previous_rate)) if now < at + TRIAL_PERIOD => {
                self.backoff = (2 * self.backoff).min(MAX_BACKOFF);
                rate = rate.max(previous_rate);
            }
            _ if self.lowered_at.is_none_or(|at| now >= at + TRIAL_PERIOD) => self.backoff = INITIAL_BACKOFF,
            _ => {}
        }
        self.rate = rate;
        (self.lowered_at, self.next_probe) = (Some(now), Some(now + self.backoff));
    }

    /// Return the budget for all streams, which take `needed` bits per second at present.
    pub(crate) fn budget(&mut self, needed: f64, now: Instant) -> BitrateBudget {
        self.needed = needed;
        BitrateBudget { rate: self.rate, may_rise: self.next_probe.is_none_or(|at| now >= at) }
    }

    /// Raise the rate to allow a total bitrate of `wanted` bits per second, unless the backoff is still running.
    pub(crate) fn probe_for(&mut self, wanted: f64, now: Instant) {
        if self.next_probe.is_none_or(|at| now >= at) {
            (self.raised, self.next_probe) = (Some((now, self.rate)), Some(now + INITIAL_BACKOFF));
            self.rate = self.rate.max(MARGIN * wanted).min(MAX_RATE);
        }
    }

    /// Return the pacing rate in bits per second.
    pub(crate) fn pace(&self) -> f64 {
        (MARGIN * self.rate).min(MAX_RATE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Return whether a video of 1 Mbit/s that resumes after a REMB of 100 kbit/s stays allowed, given one REMB for each second.
    fn stays_allowed(estimates: &[f64]) -> bool {
        let (mut control, mut now) = (LossBasedRateController::new(), Instant::now());
        control.budget(1e6, now);
        control.record_remb(100e3, now);
        now += INITIAL_BACKOFF;
        control.probe_for(1e6, now);
        for &estimate in estimates {
            now += Duration::from_secs(1);
            control.record_remb(estimate, now);
        }
        control.budget(1e6, now).rate >= 1e6
    }

    #[test]
    fn resumed_video_continues_while_a_low_remb_rises_but_not_if_it_falls_or_stays() {
        assert!(stays_allowed(&[100e3, 108e3, 117e3, 126e3]));
        assert!(!stays_allowed(&[100e3, 108e3, 90e3]));
        assert!(!stays_allowed(&[100e3; 3]));
    }
}
