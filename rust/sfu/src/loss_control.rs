//! Loss-based congestion control for receivers that send no transport-wide feedback (RFC 8834 § 7).
//!
//! Such receivers report the share of lost packets, and some send their own bandwidth estimate (REMB). On congestion the rate falls below
//! the received bitrate. Loss that remains after such a cut belongs to the link, and a cut that has not reduced the loss is undone.
//!
//! The rate rises by *attempts*, which send more video, so viewers notice a failure. Loss or a longer round trip is a failure, and
//! each failure lengthens the backoff. Attempts double the bitrate once the link has carried clearly more than at its latest congestion.
//! After two failures the link counts as *narrow*: near its capacity, attempts are small and stop at the first sign of a queue.

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::bandwidth::{BitrateBudget, SHORT_BURST};
use crate::pacer::PacingLimits;
use crate::rtcp::ReceptionReport;

/// Initial and maximum rate in bits per second, so that a new receiver starts with the highest layers.
const MAX_RATE: f64 = 10e6;
const MIN_RATE: f64 = 50e3;
/// Share of lost packets that means congestion on a link without loss of its own (draft-ietf-rmcat-gcc-02 § 6).
const CONGESTED_LOSS: f64 = 0.1;
/// Share of lost packets at which an attempt fails on a link without loss of its own. A slight excess already keeps the link's queue full.
const FAILED_ATTEMPT_LOSS: f64 = 0.04;
/// Share of lost packets that means congestion while the link's queue is long.
const FULL_QUEUE_LOSS: f64 = 0.02;
/// Rise of the round-trip time that shows a long queue. Reports show a queue seconds before they show loss.
const LONG_QUEUE: Duration = Duration::from_millis(80);
/// Share of lost packets that means congestion on any link.
const SEVERE_LOSS: f64 = 0.33;
/// Rise of the mean round-trip time that shows that a narrow link has no room for another attempt.
const FULL_LINK_QUEUE: Duration = Duration::from_millis(10);
/// Maximum age of the sender report behind a round-trip time. Sender reports go out once a second, but a full queue drops many.
const MAX_ECHO_AGE: Duration = Duration::from_millis(1_600);
/// Factor by which two measurements of the same random loss may differ.
const LOSS_TOLERANCE: f64 = 1.5;
/// Minimum number of packets for a meaningful loss rate. `CUT_LOSS_SAMPLE` applies to the check of a cut.
const MIN_LOSS_SAMPLE: f64 = 20.0;
const CUT_LOSS_SAMPLE: f64 = 100.0;
/// Minimum number of packets for a loss rate on a link with loss of its own, where smaller samples would often look like congestion.
const LOSSY_LINK_SAMPLE: f64 = 200.0;
/// Share of the received bitrate to which a cut reduces the rate, so that the link's queue drains.
const DRAIN_FACTOR: f64 = 0.85;
/// Time after a cut in which the pacer stays below the rate, and its share of the rate. Retransmissions would keep the link's queue full.
const DRAIN_TIME: Duration = Duration::from_secs(2);
const DRAIN_PACE: f64 = 0.9;
/// Time that a cut needs to take effect. Receiver reports that cover any of this time are outdated, and are ignored.
const SETTLING_TIME: Duration = Duration::from_millis(500);
/// Time after a cut in which a REMB is outdated.
const REMB_INTERVAL: Duration = Duration::from_secs(1);
/// Share of the sent bitrate below which a REMB means congestion. Without congestion, a REMB just follows the sent bitrate.
const CONGESTED_REMB: f64 = 0.9;
/// Time after an attempt or a rise of the REMB in which an unchanged REMB is outdated. A REMB grows only while more media arrive.
const REMB_DELAY: Duration = Duration::from_secs(3);
/// Headroom for varying bitrates: the factor by which the allowed rate exceeds a newly tried bitrate, and pacing exceeds the allowed rate.
const MARGIN: f64 = 1.2;
/// Time after an attempt from which a report without congestion allows the next attempt. Otherwise `TRIAL_PERIOD` or the backoff must pass.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);
/// Time after an attempt within which congestion counts as a failure of that attempt.
const TRIAL_PERIOD: Duration = Duration::from_secs(10);
/// Factor by which an attempt raises the bitrate after a successful attempt. `FAST_GROWTH` applies on a link that has become wider.
const SLOW_GROWTH: f64 = 1.3;
const FAST_GROWTH: f64 = 2.0;
/// Factor by which an attempt raises the bitrate on a narrow link, and the bitrates at which it applies, as multiples of the capacity.
const CAUTIOUS_GROWTH: f64 = 1.1;
const NEAR_CAPACITY: Range<f64> = 0.7..1.5;
/// Factor by which the sent bitrate must exceed the link's last known capacity to show that the link has become wider.
const WIDER_LINK: f64 = 1.4;
/// `WIDER_LINK` for a narrow link, whose capacity repeated cuts may have underestimated.
const WIDER_NARROW_LINK: f64 = 2.0;
/// Time from a cut to the next attempt, by the number of failed attempts. One failure is common during a short congestion.
const BACKOFFS: [Duration; 4] =
    [Duration::from_secs(4), Duration::from_millis(6_400), Duration::from_secs(16), Duration::from_secs(32)];
/// Number of failed attempts from which a link counts as narrow.
const NARROW_LINK_FAILURES: usize = 2;

pub(crate) struct LossBasedRateController {
    /// Allowed rate in bits per second.
    rate: f64,
    /// Bitrate of the streams that are sent at present, in bits per second.
    needed: f64,
    /// Bitrate that the link carried at the latest congestion, in bits per second.
    capacity: f64,
    /// Share of packets that the link loses without congestion.
    link_loss: f64,
    /// Extended highest sequence number reported for each SSRC, and the time of the first report with that number. None after a pause.
    reported: HashMap<u32, (u32, Option<Instant>)>,
    /// Number of packets covered by receiver reports since the loss rate was last evaluated. `lost` counts the lost ones among them.
    expected: f64,
    lost: f64,
    /// Shortest round-trip time so far, and the two latest ones, the newer first. A single long one may be jitter.
    min_round_trip: Duration,
    round_trips: [Duration; 2],
    /// Exponential average of the round-trip time.
    mean_round_trip: Duration,
    /// Round-trip time before the latest series of attempts, until a cut has drained their queue.
    base_round_trip: Option<Duration>,
    /// Latest REMB in bits per second.
    remb: f64,
    /// Time until which an unchanged REMB is outdated.
    remb_outdated_until: Option<Instant>,
    lowered_at: Option<Instant>,
    /// Latest cut for packet loss, until its effect has been measured.
    unchecked_cut: Option<Cut>,
    /// Latest attempt, unless a cut has followed.
    attempt: Option<Attempt>,
    next_attempt: Option<Instant>,
    /// Number of failed attempts since the link was last wide, as an index into `BACKOFFS`.
    failures: usize,
    /// Whether the latest budget was within `DRAIN_TIME` after a cut.
    is_draining: bool,
}

#[derive(Clone, Copy)]
struct Cut {
    /// Share of lost packets that caused the cut.
    loss: f64,
    /// Rate to restore if the loss stays, in bits per second. None if an attempt has just failed at that rate.
    previous_rate: Option<f64>,
}

#[derive(Clone, Copy)]
struct Attempt {
    at: Instant,
    /// Bitrate that was sent before the attempt, in bits per second.
    previous_needed: f64,
    /// Whether the attempt undoes a cut, on the assumption that the loss belongs to the link.
    undoes_cut: bool,
}

impl LossBasedRateController {
    pub(crate) fn new() -> Self {
        Self {
            rate: MAX_RATE,
            needed: 0.0,
            capacity: MAX_RATE,
            link_loss: 0.0,
            reported: HashMap::new(),
            expected: 0.0,
            lost: 0.0,
            min_round_trip: Duration::MAX,
            round_trips: [Duration::ZERO; 2],
            mean_round_trip: Duration::ZERO,
            base_round_trip: None,
            remb: f64::INFINITY,
            remb_outdated_until: None,
            lowered_at: None,
            unchecked_cut: None,
            attempt: None,
            next_attempt: None,
            failures: 0,
            is_draining: false,
        }
    }

    /// Ignore the next report about new packets of a stream. A receiver notices the packets lost before a pause only when the pause ends.
    pub(crate) fn record_resumed(&mut self, ssrc: u32) {
        self.reported.entry(ssrc).and_modify(|(_, since)| *since = None);
    }

    /// Process a report block about one stream.
    pub(crate) fn record_reception(&mut self, reception: &ReceptionReport, now: Instant) {
        if self.reported.get(&reception.ssrc).is_some_and(|&(highest, _)| highest == reception.highest) {
            return;
        }
        if let Some(round_trip) = reception.round_trip(now)
            && reception.echo_age(now).is_some_and(|age| self.is_echo_current(age, now))
        {
            self.record_round_trip(round_trip, now);
        }
        let previous = self.reported.insert(reception.ssrc, (reception.highest, Some(now)));
        let Some((before, Some(since))) = previous else { return };
        // A larger difference means that the stream has been restarted.
        let Ok(count) = u16::try_from(reception.highest.wrapping_sub(before)) else { return };
        if self.lowered_at.is_none_or(|at| since >= at + SETTLING_TIME) {
            self.expected += f64::from(count);
            self.lost += f64::from(count) * reception.lost;
            self.evaluate_loss(now);
        }
    }

    /// Return whether a sender report of this age has met the link's present queue.
    fn is_echo_current(&self, age: Duration, now: Instant) -> bool {
        age < MAX_ECHO_AGE && self.lowered_at.is_none_or(|at| now >= at + SETTLING_TIME + age)
    }

    /// End an attempt that has lengthened the link's queue, which delays speech.
    fn record_round_trip(&mut self, round_trip: Duration, now: Instant) {
        self.min_round_trip = self.min_round_trip.min(round_trip);
        self.round_trips = [round_trip, self.round_trips[0]];
        self.mean_round_trip = (3 * self.mean_round_trip + round_trip) / 4;
        if !self.base_round_trip.is_some_and(|base| self.has_queue_above(base)) {
            return;
        }
        if let Some(attempt) = self.attempt_on_trial(now) {
            self.lower(attempt.previous_needed, 1.0, now);
        } else if self.lowered_at.is_none_or(|at| now >= at + ATTEMPT_INTERVAL) {
            // One more cut drains a queue that the attempt has left. A queue that stays after that belongs to another flow.
            self.base_round_trip = None;
            let capacity = self.capacity.max(self.needed);
            self.lower(self.needed, DRAIN_FACTOR, now);
            self.capacity = capacity;
        }
    }

    fn has_queue_above(&self, base: Duration) -> bool {
        self.round_trips.iter().all(|round_trip| round_trip.saturating_sub(base) > LONG_QUEUE)
    }

    /// React to the loss rate once the reports cover enough packets.
    fn evaluate_loss(&mut self, now: Instant) {
        let loss = self.lost / self.expected;
        if self.expected < self.sample_size(loss) {
            return;
        }
        (self.expected, self.lost) = (0.0, 0.0);
        let attempt = self.attempt_on_trial(now);
        let mut allowed = match attempt {
            _ if self.has_queue_above(self.min_round_trip) => FULL_QUEUE_LOSS,
            Some(_) => FAILED_ATTEMPT_LOSS,
            None => CONGESTED_LOSS,
        };
        if let Some(cut) = self.unchecked_cut.take().filter(|cut| loss > cut.loss / 2.0) {
            match cut.previous_rate {
                Some(rate) if loss.max(cut.loss) < SEVERE_LOSS && loss < LOSS_TOLERANCE * cut.loss => {
                    self.link_loss = loss;
                    return self.start_attempt(rate, true, now);
                }
                Some(_) => {}
                // Only a cut below the earlier bitrate can show whether the remaining loss belongs to the link.
                None => allowed = 0.0,
            }
        }
        if loss > SEVERE_LOSS.min(LOSS_TOLERANCE * self.link_loss + allowed) {
            let previous_rate = attempt.is_none().then_some(self.rate);
            self.lower(self.needed * (1.0 - loss), DRAIN_FACTOR, now);
            self.unchecked_cut = Some(Cut { loss, previous_rate });
            return;
        }
        if loss < self.link_loss / 2.0 {
            self.link_loss = (self.link_loss + loss) / 2.0;
        }
        if self.is_queue_short() && self.attempt.is_some_and(|attempt| now >= attempt.at + ATTEMPT_INTERVAL) {
            self.next_attempt = None;
        }
    }

    /// Return whether the attempts so far have left the link's queue short enough for another one.
    fn is_queue_short(&self) -> bool {
        let Some(base) = self.base_round_trip else { return true };
        if self.is_near_capacity() {
            self.mean_round_trip <= base + FULL_LINK_QUEUE
        } else {
            self.round_trips[0] <= base + LONG_QUEUE / 2
        }
    }

    fn is_narrow(&self) -> bool {
        self.failures >= NARROW_LINK_FAILURES
    }

    /// Return whether the link is narrow, and carries about as much as at its latest congestion.
    fn is_near_capacity(&self) -> bool {
        self.is_narrow() && NEAR_CAPACITY.contains(&(self.needed / self.capacity))
    }

    /// Return the number of packets that are needed to trust a measured share of lost packets.
    fn sample_size(&self, loss: f64) -> f64 {
        if loss > SEVERE_LOSS + self.link_loss {
            MIN_LOSS_SAMPLE
        } else if self.unchecked_cut.is_some() {
            CUT_LOSS_SAMPLE
        } else if self.link_loss > FAILED_ATTEMPT_LOSS / 2.0 {
            LOSSY_LINK_SAMPLE
        } else {
            MIN_LOSS_SAMPLE
        }
    }

    /// Process the receiver's own estimate (REMB), in bits per second.
    pub(crate) fn record_remb(&mut self, rate: f64, now: Instant) {
        // A receiver that sees congestion lowers its estimate. After congestion, the estimate rises slowly from its old value.
        let before = std::mem::replace(&mut self.remb, rate);
        if rate > before {
            self.remb_outdated_until = Some(now + REMB_DELAY);
        }
        let is_outdated = (rate >= before && self.remb_outdated_until.is_some_and(|until| now < until))
            || self.lowered_at.is_some_and(|at| now < at + REMB_INTERVAL);
        if rate < CONGESTED_REMB * self.needed && !is_outdated {
            self.lower(rate, 1.0, now);
        }
    }

    /// Cut the rate to a share of the link's `capacity` in bits per second. After a failed attempt, keep the earlier streams.
    fn lower(&mut self, capacity: f64, share: f64, now: Instant) {
        let mut floor = MIN_RATE;
        if let Some(Attempt { previous_needed, undoes_cut, .. }) = self.attempt_on_trial(now) {
            self.failures = (self.failures + 1).min(BACKOFFS.len() - 1);
            // The earlier streams need a little headroom, which must not admit the added ones.
            floor = floor.max((1.05 * previous_needed).min((previous_needed + self.needed) / 2.0));
            if undoes_cut {
                self.link_loss = 0.0;
            }
        } else if self.lowered_at.is_none_or(|at| now >= at + TRIAL_PERIOD) && !self.is_near_capacity() {
            self.failures = 0;
        }
        (self.rate, self.capacity) = (self.rate.min((share * capacity).max(floor)), capacity.max(floor));
        (self.lowered_at, self.next_attempt) = (Some(now), Some(now + BACKOFFS[self.failures]));
        (self.attempt, self.unchecked_cut, self.expected, self.lost) = (None, None, 0.0, 0.0);
    }

    fn attempt_on_trial(&self, now: Instant) -> Option<Attempt> {
        self.attempt.filter(|attempt| now < attempt.at + TRIAL_PERIOD)
    }

    /// Return the budget for all streams, which take `needed` bits per second at present.
    pub(crate) fn budget(&mut self, needed: f64, now: Instant) -> BitrateBudget {
        self.needed = needed;
        self.is_draining = self.lowered_at.is_some_and(|at| now < at + DRAIN_TIME);
        let may_rise = self.attempt.is_some() || self.next_attempt.is_none_or(|at| now >= at);
        BitrateBudget { rate: self.rate, may_rise }
    }

    /// Raise the rate to allow a total bitrate of at least `wanted` bits per second, if an attempt is due.
    pub(crate) fn probe_for(&mut self, wanted: f64, now: Instant) {
        // An attempt would end the check of the latest cut, which needs more time if the loss continues at a low packet rate.
        let grace = if self.unchecked_cut.is_some() && self.lost > 0.0 { BACKOFFS[0] } else { Duration::ZERO };
        if self.next_attempt.is_some_and(|at| now < at + grace) {
            return;
        }
        let wider = if self.is_narrow() { WIDER_NARROW_LINK } else { WIDER_LINK };
        let growth = if self.attempt.is_none() {
            1.0
        } else if self.needed > wider * self.capacity {
            // `capacity` may be too low, so only a successful doubling ends the backoff.
            if self.needed > FAST_GROWTH * WIDER_LINK * self.capacity {
                self.failures = 0;
            }
            FAST_GROWTH
        } else if self.is_near_capacity() {
            CAUTIOUS_GROWTH
        } else {
            SLOW_GROWTH
        };
        self.start_attempt(MARGIN * wanted.max(growth * self.needed), false, now);
    }

    fn start_attempt(&mut self, rate: f64, undoes_cut: bool, now: Instant) {
        self.rate = self.rate.max(rate).min(MAX_RATE);
        if self.attempt_on_trial(now).is_none() {
            self.base_round_trip = Some(self.round_trips[0].max(self.round_trips[1]));
        }
        self.attempt = Some(Attempt { at: now, previous_needed: self.needed, undoes_cut });
        let wait = if self.is_near_capacity() { BACKOFFS[self.failures] } else { TRIAL_PERIOD };
        (self.next_attempt, self.remb_outdated_until) = (Some(now + wait), Some(now + REMB_DELAY));
        (self.unchecked_cut, self.expected, self.lost) = (None, 0.0, 0.0);
    }

    /// Return the pacer's limits, which also keep key frames and retransmissions from exceeding the rate by much.
    pub(crate) fn pace(&self) -> PacingLimits {
        let factor = if self.is_draining { DRAIN_PACE } else { MARGIN };
        PacingLimits { rate: (factor * self.rate).min(MAX_RATE).max(factor * self.needed), burst: SHORT_BURST }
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
        now += BACKOFFS[0];
        control.budget(80e3, now);
        control.probe_for(1e6, now);
        control.budget(1e6, now);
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

    #[test]
    fn one_unchanged_remb_between_rising_ones_causes_no_cut() {
        assert!(stays_allowed(&[100e3, 108e3, 117e3, 126e3, 126e3, 136e3]));
    }

    #[test]
    fn round_trips_from_old_sender_reports_or_from_before_a_cut_are_ignored() {
        let (mut control, start) = (LossBasedRateController::new(), Instant::now());
        let millis = Duration::from_millis;
        assert!(control.is_echo_current(millis(1_000), start));
        assert!(!control.is_echo_current(millis(2_000), start));
        control.lower(1e6, 1.0, start);
        assert!(!control.is_echo_current(millis(1_000), start + millis(1_200)));
        assert!(control.is_echo_current(millis(300), start + millis(1_200)));
    }

    #[test]
    fn packets_lost_before_a_pause_do_not_count_against_the_resumed_stream() {
        let (mut control, start) = (LossBasedRateController::new(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let report = |highest, lost| ReceptionReport { ssrc: 1, lost, total_lost: 0, highest, echo: None };
        control.budget(1e6, start);
        control.record_reception(&report(100, 0.0), at(0));
        control.record_resumed(1);
        control.record_reception(&report(100, 0.0), at(20));
        control.record_reception(&report(200, 0.25), at(21));
        assert!(control.budget(1e6, at(21)).rate > 1e6);
        control.record_reception(&report(300, 0.25), at(22));
        assert!(control.budget(1e6, at(22)).rate < 1e6);
    }
}
