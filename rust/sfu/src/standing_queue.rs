//! Detection of a queue that another flow, such as a download, keeps filled, and the share of the link that video may take beside that flow.
//!
//! Each cut of the estimate reduces the sending rate by a third, which drains a queue of the sender's own. A queue that keeps growing slowly
//! after two cuts is *shared*: yielding further would only hand the link to the other flow. All times are in microseconds.

const SECOND: i64 = 1_000_000;
/// Number of cuts in a row without effect after which the queue is shared.
const INEFFECTIVE_CUTS: u32 = 2;
/// Maximum time between two cuts that concern the same queue.
const MAX_CUT_INTERVAL: i64 = 5 * SECOND;
/// Growth of the delay, in seconds per second, that TCP's congestion avoidance stays below. A link that has narrowed causes faster growth.
const SLOW_GROWTH: f64 = 0.2;
/// Queueing delay below which the queue counts as empty.
const EMPTY_DELAY: i64 = 15_000;
/// Time for which a shared queue must be empty until the other flow counts as ended. TCP refills the queue sooner after a loss.
const EMPTY_PERIOD: i64 = 2 * SECOND;
/// Sudden growth of a shared queue that is no congestion. A key frame causes as much.
const TOLERATED_DELAY: i64 = 60_000;

/// Share of the buffer that may be filled at the start of a probe. A probe measures nothing once the buffer overflows.
const MAX_PROBE_FILL: f64 = 0.87;
/// Minimum time for which a probe must lengthen the queue without loss to yield a capacity.
const MIN_MEASUREMENT: i64 = SECOND / 10;

/// A queue on the path that has not been empty since a cut of the estimate.
#[derive(Clone, Copy)]
pub(crate) struct StandingQueue {
    /// Transit time with an empty queue.
    base: i64,
    /// Latest delay sample, and the sample that has caused the latest cut.
    latest: DelaySample,
    at_cut: DelaySample,
    ineffective_cuts: u32,
    /// Transit time that the other flow explains. The value follows the transit time, but rises by `SLOW_GROWTH` at most.
    explained: i64,
    /// Send time of the latest packet that has waited in the queue.
    filled_at: i64,
    /// Transit time at which a packet was last lost, because the buffer was full.
    ceiling: Option<i64>,
    /// Whether the transit time has fallen since the previous sample, as it does while TCP pauses after a loss.
    is_falling: bool,
    measurement: Option<Measurement>,
}

/// Growth of a shared queue during a probe, up to the first loss.
#[derive(Clone, Copy)]
struct Measurement {
    /// Start of the probe, and the latest transit time before the start.
    from: DelaySample,
    to: DelaySample,
    /// Send time after which samples do not count.
    until: i64,
}

/// Send time and transit time of the latest packets that have arrived.
#[derive(Clone, Copy, Default)]
pub(crate) struct DelaySample {
    pub(crate) sent: i64,
    pub(crate) transit: i64,
}

impl StandingQueue {
    /// Start to observe a queue at the first cut. `base` is the transit time with an empty queue.
    pub(crate) fn new(base: i64, sample: DelaySample) -> Self {
        Self {
            base,
            latest: sample,
            at_cut: sample,
            ineffective_cuts: 0,
            explained: sample.transit,
            filled_at: sample.sent,
            ceiling: None,
            is_falling: false,
            measurement: None,
        }
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.ineffective_cuts >= INEFFECTIVE_CUTS
    }

    /// Record a further cut, and check whether the previous cut has had an effect.
    pub(crate) fn record_cut(&mut self) {
        let (growth, elapsed) = (self.latest.transit - self.at_cut.transit, self.latest.sent - self.at_cut.sent);
        let is_slow = growth > 0 && (growth as f64) < SLOW_GROWTH * elapsed as f64;
        self.ineffective_cuts = if is_slow { self.ineffective_cuts + 1 } else { 0 };
        self.at_cut = self.latest;
        self.accept_delay();
    }

    /// Record a delay sample. Return whether the queue still stands.
    pub(crate) fn record_delay(&mut self, sample: DelaySample, has_loss: bool) -> bool {
        let sample = DelaySample { sent: sample.sent.max(self.latest.sent), ..sample }; // a report may have only late packets
        self.is_falling = sample.transit < self.latest.transit - EMPTY_DELAY;
        if has_loss {
            self.ceiling = Some(sample.transit.max(self.latest.transit));
        }
        if let Some(measurement) = &mut self.measurement {
            if sample.sent <= measurement.from.sent {
                measurement.from.transit = sample.transit;
            } else if has_loss || self.is_falling {
                measurement.until = 0;
            } else if sample.sent <= measurement.until {
                measurement.to = sample;
            }
        }
        let elapsed = sample.sent - self.latest.sent;
        self.explained = sample.transit.min(self.explained + (SLOW_GROWTH * elapsed as f64) as i64);
        self.latest = sample;
        self.base = self.base.min(sample.transit);
        let is_filled = sample.transit > self.base + EMPTY_DELAY;
        if is_filled {
            self.filled_at = self.latest.sent;
        }
        if self.is_shared() {
            self.latest.sent < self.filled_at + EMPTY_PERIOD
        } else {
            is_filled && self.latest.sent < self.at_cut.sent + MAX_CUT_INTERVAL
        }
    }

    /// Treat the present delay as no sign of congestion.
    pub(crate) fn accept_delay(&mut self) {
        self.explained = self.latest.transit;
    }

    /// Return the part of the queueing delay that the other flow does not explain.
    pub(crate) fn excess_delay(&self) -> i64 {
        (self.latest.transit - self.explained - TOLERATED_DELAY).max(0)
    }

    /// Start to measure the link with a probe that lasts from `now` to `until`. Return false if the buffer has no room for a probe.
    pub(crate) fn start_measurement(&mut self, now: i64, until: i64) -> bool {
        let is_full =
            |ceiling| (self.latest.transit - self.base) as f64 > MAX_PROBE_FILL * (ceiling - self.base) as f64;
        if self.is_falling || self.ceiling.is_some_and(is_full) {
            return false;
        }
        let from = DelaySample { sent: now, ..self.latest };
        self.measurement = Some(Measurement { from, to: from, until });
        true
    }

    /// Return the link's capacity according to a probe that has added `added` to the traffic, both in bits per second. Return None if the
    /// buffer has overflowed too early, or the other flow has paused.
    ///
    /// On a busy link, the delay grows by `added / capacity` seconds per second, until TCP reacts after one round trip. The queueing delay
    /// stands in for that round trip, which errs towards a lower capacity.
    pub(crate) fn finish_measurement(&mut self, added: f64) -> Option<f64> {
        let Measurement { from, to, .. } = self.measurement.take()?;
        let (duration, growth) = (to.sent - from.sent, to.transit - from.transit);
        let unanswered = duration.min(to.transit - self.base).max(MIN_MEASUREMENT);
        (duration >= MIN_MEASUREMENT && growth > -EMPTY_DELAY)
            .then(|| added * unanswered as f64 / growth.max(EMPTY_DELAY / 3) as f64)
    }
}
