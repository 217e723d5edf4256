//! Send-side bandwidth estimator for one subscriber, based on transport-wide feedback. Also sets the rate of the subscriber's pacer.
//!
//! The estimate is a measured arrival rate. The estimate falls to the recent arrival rate when a queue builds up on the path or many
//! packets are lost. A delay that does not shrink while less is sent is no queue, and becomes the new base delay of the path. The estimate
//! rises by probing: the stream is briefly padded to the bitrate of the next layer, and the layer changes only after the padding has
//! arrived at that rate. A failed probe is therefore invisible to the viewer.
//!
//! The estimate does not yield to what a lower bitrate cannot cure: the loss of the link itself (`LossMeter`), and a queue that another
//! flow keeps filled (`StandingQueue`). Beside such a flow, probes measure the link's capacity, and the estimate is about half of it.
//!
//! ```text
//! let stamp = estimator.stamp(now);                   // for each packet, before it is written
//! estimator.record_sent(size, now);                   // after each packet
//! estimator.record_feedback(first, &arrivals, now);   // for each transport-wide feedback
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::loss_meter::{LossCounts, LossMeter};
use crate::pacer::{PACKET_BITS, PacingLimits};
use crate::rtcp::CLOCK_PERIOD;
use crate::standing_queue::{DelaySample, StandingQueue};

const SECOND: i64 = 1_000_000;
/// Initial estimate in bits per second.
const INITIAL_ESTIMATE: f64 = 300e3;
/// Minimum pacing rate until the first congestion on the path, in bits per second.
const INITIAL_PACE: f64 = 2e6;
/// Pacing rate for catching up with live video, relative to the normal pacing rate, and its limits in bits per second.
const BACKLOG_FACTOR: f64 = 2.5;
const MIN_BACKLOG_PACE: f64 = 8e6;
const MAX_BACKLOG_PACE: f64 = 30e6;
/// Pacing rate for slides, relative to the estimate. The excess lets the arrival rate raise an estimate that is too low.
const SUSTAINED_FACTOR: f64 = 1.1;
/// Minimum estimate in bits per second.
const MIN_ESTIMATE: f64 = 50e3;
/// Maximum number of sent packets remembered for matching with feedback. Packets older than `LOST_AFTER` are forgotten, too.
const MAX_IN_FLIGHT: usize = 4096;
const LOST_AFTER: i64 = 2 * SECOND;
/// Number of latest packets whose minimum transit time gives the current delay. The minimum filters out bursts and jitter. On a slow path
/// fewer packets count, because packets that arrived more than `RECENT_WINDOW` before the last one are outdated.
const RECENT_PACKETS: usize = 8;
const MIN_RECENT_PACKETS: usize = 3;
const RECENT_WINDOW: i64 = SECOND * 6 / 100;
/// Window whose minimum transit time is the base delay, in microseconds. Long enough for queues to empty; clocks drift less than 1 ms.
const BASE_DELAY_WINDOW: i64 = 10 * SECOND;
/// Window for measuring the arrival rate during congestion, in microseconds. `CALM_RATE_WINDOW` applies without congestion.
const RATE_WINDOW: i64 = SECOND / 10;
const CALM_RATE_WINDOW: i64 = SECOND * 4 / 10;
/// Queueing delay that means congestion at once, in microseconds.
const SEVERE_DELAY: f64 = 60e3;
/// Queueing delay that means congestion if two reports in a row show it, in microseconds.
const LASTING_DELAY: f64 = 25e3;
/// Queueing delay below which the path counts as having no queue, in microseconds.
const NEGLIGIBLE_DELAY: f64 = 10e3;
/// Time that a reduced rate needs to take effect, in microseconds. Feedback about packets sent within this time causes no reaction.
const SETTLING_TIME: i64 = SECOND * 2 / 10;
/// Share of the measured capacity that is used while a queue drains.
const DRAIN_FACTOR: f64 = 0.7;
const PROBE_DURATION: i64 = SECOND * 4 / 10;
const FIRST_PROBE: i64 = SECOND / 5;
/// Initial backoff after a failed bandwidth probe, in microseconds. The backoff doubles with each failure, up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: i64 = 2 * SECOND;
const MAX_BACKOFF: i64 = 4 * SECOND;
/// Time without congestion after a successful probe that resets the probe backoff, in microseconds.
const STABLE_PERIOD: i64 = 20 * SECOND;
/// Time after a successful probe within which congestion counts as a failure of that probe, in microseconds.
const TRIAL_PERIOD: i64 = 5 * SECOND;
/// Rate of a probe, relative to the bitrate of the next layer.
const PROBE_MARGIN: f64 = 1.2;
/// Share of a link's capacity up to which the estimate rises beside another flow, and the share above which the streams are reduced.
const FAIR_SHARE: f64 = 0.5;
const MAX_SHARE: f64 = 0.65;
/// Share of packets lost within a second above which even a shared queue is congested.
const MAX_SHARED_LOSS: f64 = 0.3;
/// Rate of a probe that only checks the share of the link, relative to the bitrate of the streams.
const SHARE_CHECK_FACTOR: f64 = 1.5;
/// Maximum interval between two probes beside another flow, in microseconds. Probes are rare there, because they can overflow the queue.
const SHARED_PROBE_INTERVAL: i64 = 16 * SECOND;
/// Time after a successful probe in which the higher bitrate lengthens a shared queue until the other flow has slowed down, in microseconds.
const SHARED_SETTLING_TIME: i64 = 2 * SECOND;
/// Minimum time between two retransmissions of a packet, in microseconds.
const MIN_RESEND_INTERVAL: i64 = SECOND / 50;
/// Link loss above which every repeated NACK is answered, and the first NACK of a packet is answered twice.
const LOSSY_LINK: f64 = 0.03;
/// Burst allowance of the pacer without congestion. Long enough to send a typical frame of a 30 fps video at once.
const FRAME_BURST: Duration = Duration::from_millis(25);
/// Burst allowance of the pacer during a probe, while a queue drains, and for receivers without transport-wide feedback.
pub(crate) const SHORT_BURST: Duration = Duration::from_millis(5);

pub(crate) struct BandwidthEstimator {
    start: Instant,
    /// Recently sent packets, oldest first. `first` is the transport-wide sequence number of the oldest.
    sent: VecDeque<SentPacketInfo>,
    first: u64,
    /// Start and minimum transit time of each recent second, in microseconds. Transit times include the offset of the receiver's clock.
    base_delays: VecDeque<(i64, i64)>,
    /// (Arrival time, one-way transit time) of the latest packets, in microseconds, for measuring the queueing delay.
    transits: VecDeque<(i64, i64)>,
    /// (Arrival time in microseconds by the receiver's clock, size in bytes) of recent packets, for measuring the arrival rate.
    arrived: VecDeque<(i64, u32)>,
    loss: LossMeter,
    estimate: Estimate,
    /// Time of the latest transport-wide feedback, in microseconds since `start`.
    last_feedback: i64,
    /// Total bitrate of the streams that are currently sent, in bits per second.
    needed: f64,
    /// Budget last divided among the streams, for detecting a change. None if the receiver had sent no feedback for a second at that time.
    allocated: Option<BitrateBudget>,
    /// Arrival rate within `CALM_RATE_WINDOW` at the latest feedback, in bits per second.
    calm_rate: f64,
    /// Queueing delay in microseconds. In a shared queue, only the part that the other flow does not explain.
    delay: f64,
    bad_reports: u32,
    /// Time at which the bandwidth estimate was last reduced, in microseconds since `start`.
    lowered_at: i64,
    /// Time at which a probe last found the streams within their share of a shared link, in microseconds since `start`.
    share_checked_at: i64,
    /// Whether the latest probe found the streams above their share of a shared link.
    is_over_share: bool,
    /// Round-trip time including the queue, in microseconds.
    round_trip: i64,
    suspicion: Option<SuspectedCongestion>,
    standing_queue: Option<StandingQueue>,
    probe: Option<Probe>,
}

#[derive(Clone, Copy)]
struct SentPacketInfo {
    at: i64,
    size: u32,
    /// Whether the packet has arrived according to the latest report, or None before the first report.
    has_arrived: Option<bool>,
    /// Time since the previous packet was sent, in microseconds.
    pause: u32,
}

/// Bandwidth estimate and the schedule for probing.
#[derive(Clone, Copy)]
struct Estimate {
    /// Estimate in bits per second.
    rate: f64,
    /// Minimum pacing rate in bits per second. High until the first congestion, so that the first key frames leave quickly.
    min_pace: f64,
    /// Time of the latest successful probe. None once the higher rate has caused congestion or has lasted for `STABLE_PERIOD`.
    raised_at: Option<i64>,
    next_probe: i64,
    /// Time until which no video gets a higher layer after congestion. A paused video does not wait for it.
    held_until: i64,
    /// Backoff after the next failed probe, in microseconds.
    backoff: i64,
}

/// State of a suspected congestion: the delay has risen, so the sender stays below the estimated capacity to drain the queue on the path.
///
/// If the delay does not shrink, the cause was no queue but a longer route (another network, a handover between cells), and the earlier
/// estimate is restored.
#[derive(Clone, Copy)]
struct SuspectedCongestion {
    /// Maximum queueing delay since the congestion was first suspected, in microseconds.
    peak: f64,
    /// Value at which the queueing delay has levelled off, in microseconds. `level_at` is the send time of the first packet at that level.
    level: f64,
    level_at: i64,
    /// Estimate before the rate was reduced, which is restored after a false alarm.
    before: Estimate,
    /// Whether the padding of a bandwidth probe has caused the delay, in which case the previous estimate still holds.
    is_from_probe: bool,
    /// Whether the videos must switch to lower layers at once. Otherwise only the pacing rate is reduced until the queue shrinks.
    is_urgent: bool,
}

#[derive(Clone, Copy)]
struct Probe {
    rate: f64,
    until: i64,
}

/// Transport-wide sequence number and departure time that a packet carries to its receiver.
#[derive(Clone, Copy)]
pub(crate) struct TransportSequenceStamp {
    /// Sequence number, or None for a packet that the receiver is not to report.
    pub(crate) seq: Option<u16>,
    /// Time in seconds as a fixed-point number with 18 fractional bits, of which the lower 24 bits are sent (abs-send-time).
    pub(crate) time: u32,
}

/// Available bitrate for audio and video, in bits per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct BitrateBudget {
    pub(crate) rate: f64,
    /// Whether streams may change to higher layers if the budget allows it.
    pub(crate) may_rise: bool,
}

impl BandwidthEstimator {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            start: now,
            sent: VecDeque::new(),
            first: 1,
            base_delays: VecDeque::new(),
            transits: VecDeque::new(),
            arrived: VecDeque::new(),
            loss: LossMeter::default(),
            estimate: Estimate {
                rate: INITIAL_ESTIMATE,
                min_pace: INITIAL_PACE,
                raised_at: None,
                next_probe: FIRST_PROBE,
                held_until: 0,
                backoff: INITIAL_BACKOFF,
            },
            last_feedback: -2 * SECOND,
            needed: 0.0,
            allocated: None,
            calm_rate: 0.0,
            delay: 0.0,
            bad_reports: 0,
            lowered_at: -SECOND,
            share_checked_at: -SHARED_PROBE_INTERVAL,
            is_over_share: false,
            round_trip: 0,
            suspicion: None,
            standing_queue: None,
            probe: None,
        }
    }

    fn micros(&self, now: Instant) -> i64 {
        now.saturating_duration_since(self.start).as_micros() as i64
    }

    // --- sending ---

    /// Return the transport-wide sequence number and abs-send-time for a packet that is sent now.
    pub(crate) fn stamp(&self, now: Instant) -> TransportSequenceStamp {
        let time = (self.micros(now) << 18) / SECOND;
        TransportSequenceStamp { seq: Some(self.next_seq() as u16), time: time as u32 & 0xff_ffff }
    }

    pub(crate) fn next_seq(&self) -> u64 {
        self.first + self.sent.len() as u64
    }

    /// Set the first transport-wide sequence number. Must be called before any packet is sent.
    pub(crate) fn start_numbers_at(&mut self, number: u16) {
        self.first = (1 << 16) + u64::from(number); // feedback may begin at an earlier number, across the wraparound
    }

    /// Record a sent packet of `size` bytes that carried the transport-wide sequence number of `stamp`.
    pub(crate) fn record_sent(&mut self, size: usize, now: Instant) {
        let at = self.micros(now);
        while self.sent.len() == MAX_IN_FLIGHT || self.sent.front().is_some_and(|sent| sent.at + LOST_AFTER < at) {
            self.sent.pop_front();
            self.first += 1;
        }
        let pause = self.sent.back().map_or(LOST_AFTER, |previous| at - previous.at) as u32;
        self.sent.push_back(SentPacketInfo { at, size: size as u32, has_arrived: None, pause });
    }

    /// Return whether a bandwidth probe is running, so that idle time must be filled with padding. Abort a probe without feedback.
    pub(crate) fn is_probing(&mut self, now: Instant) -> bool {
        let now = self.micros(now);
        let Some(probe) = self.probe else { return false };
        let is_shared = self.shared_queue().is_some();
        if now > probe.until + if is_shared { LOST_AFTER } else { SECOND } {
            self.probe = None;
            self.back_off(now);
        }
        // Padding until the feedback has passed a shared queue would overflow the queue.
        self.probe.is_some() && !(is_shared && now > probe.until)
    }

    /// Return the pacer's limits: above the bitrate of the streams, so that key frames pass quickly, but lower while a queue drains.
    pub(crate) fn pace(&self) -> PacingLimits {
        let Estimate { rate, min_pace, .. } = self.estimate;
        let limits = match self.probe {
            Some(probe) => PacingLimits { rate: probe.rate, burst: SHORT_BURST },
            None if self.suspicion.is_some() => PacingLimits { rate: DRAIN_FACTOR * rate, burst: SHORT_BURST },
            None => PacingLimits { rate: (1.5 * rate.max(self.needed)).max(min_pace), burst: FRAME_BURST },
        };
        // The estimate counts what arrives, so the retransmissions for a lossy link come on top.
        PacingLimits { rate: limits.rate / (1.0 - self.loss.link_loss()), ..limits }
    }

    /// Return the pacer's limits for a burst that takes seconds to send, such as a slide. The normal pace would fill the path's queue.
    pub(crate) fn sustained_pace(&self) -> PacingLimits {
        let normal = self.pace();
        let rate = (SUSTAINED_FACTOR * self.estimate.rate.max(self.needed)).max(self.estimate.min_pace);
        let rate = rate / (1.0 - self.loss.link_loss());
        if self.probe.is_some() { normal } else { PacingLimits { rate: rate.min(normal.rate), ..normal } }
    }

    /// Return the pacer's limits for catching up with live video: much faster than normal, as long as feedback shows no congestion.
    pub(crate) fn backlog_pace(&self, now: Instant) -> PacingLimits {
        let normal = self.pace();
        let was_congested = self.estimate.min_pace < INITIAL_PACE || self.suspicion.is_some();
        if was_congested || self.probe.is_some() || self.is_silent(now) {
            return normal;
        }
        let rate = (BACKLOG_FACTOR * normal.rate).clamp(MIN_BACKLOG_PACE, MAX_BACKLOG_PACE);
        PacingLimits { rate: rate.max(normal.rate), ..normal }
    }

    /// Return the minimum time between two retransmissions of a packet.
    ///
    /// Receivers repeat a NACK about every 100 ms, also while the retransmission still waits in a long queue. Further copies only lengthen
    /// that queue, unless the link itself loses packets.
    pub(crate) fn resend_interval(&self) -> Duration {
        let interval = if self.loss.link_loss() > LOSSY_LINK { 0 } else { self.round_trip * 3 / 4 };
        Duration::from_micros(interval.clamp(MIN_RESEND_INTERVAL, SECOND) as u64)
    }

    /// Return whether the link loses packets by itself and has shown no congestion recently, so that redundant packets help.
    pub(crate) fn is_lossy_without_congestion(&self, now: Instant) -> bool {
        self.loss.link_loss() > LOSSY_LINK
            && self.suspicion.is_none()
            && self.standing_queue.is_none()
            && self.micros(now) >= self.estimate.held_until
    }

    /// Return the share of packets that the link loses at any bitrate.
    pub(crate) fn link_loss(&self) -> f64 {
        self.loss.link_loss()
    }

    // --- feedback ---

    /// Process feedback about packets from sequence number `first` on. `arrivals` has their arrival times by the receiver's clock in
    /// microseconds, or None for lost packets.
    pub(crate) fn record_feedback(&mut self, first: u16, arrivals: &[Option<i64>], now: Instant) {
        let now = self.micros(now);
        self.last_feedback = now;
        let next = self.next_seq();
        let Some(first) = next.checked_sub(u64::from((next as u16).wrapping_sub(first))) else { return };
        let wraps = self.wraps_before(arrivals);
        let (mut counts, mut newest) = (LossCounts::default(), 0);
        // The bottleneck is at least as fast as the arrival rate. While a queue stands, other flows can take the room that a pause leaves.
        let spacing = if self.delay > LASTING_DELAY { f64::INFINITY } else { SECOND as f64 * 8.0 / self.calm_rate };
        let (mut previous_size, mut repeated) = (0, 0);
        for (number, arrival) in (first..).zip(arrivals) {
            let Some(sent) = number.checked_sub(self.first).and_then(|index| self.sent.get_mut(index as usize)) else {
                continue;
            };
            let larger_size = sent.size.max(std::mem::replace(&mut previous_size, sent.size));
            // After a late packet, such as retransmitted audio with its old number, libwebrtc reports all later packets again.
            match sent.has_arrived.replace(arrival.is_some()) {
                None => counts.add(arrival.is_none(), f64::from(sent.pause) >= spacing * f64::from(larger_size)),
                Some(has_arrived) if has_arrived == arrival.is_some() => {
                    repeated += 1;
                    continue;
                }
                Some(_) => {}
            }
            let Some(arrival) = *arrival else { continue };
            let arrival = arrival + wraps;
            newest = newest.max(sent.at);
            self.transits.push_back((arrival, arrival - sent.at));
            self.arrived.push_back((arrival, sent.size));
        }
        let Some(&(last, _)) = self.arrived.back().filter(|_| repeated < arrivals.len()) else { return };
        let recent = if self.probe.is_some() { MIN_RECENT_PACKETS } else { RECENT_PACKETS };
        while self.transits.len() > recent
            || (self.transits.len() > MIN_RECENT_PACKETS
                && self.transits.front().is_some_and(|transit| transit.0 + RECENT_WINDOW < last))
        {
            self.transits.pop_front();
        }
        let Some(transit) = self.transits.iter().map(|&(_, transit)| transit).min() else { return };
        match self.base_delays.back_mut() {
            Some((since, shortest)) if now < *since + SECOND => *shortest = (*shortest).min(transit),
            _ => self.base_delays.push_back((now, transit)),
        }
        pop_while(&mut self.base_delays, |&(since, _)| since + BASE_DELAY_WINDOW < now);
        let shortest = self.base_delays.iter().map(|&(_, transit)| transit).min().unwrap_or(transit);
        self.delay = (transit - shortest) as f64;
        self.observe_standing_queue(DelaySample { sent: newest, transit }, counts.has_loss(), now);
        self.round_trip = if newest > 0 { now - newest } else { self.round_trip };
        self.loss.record(counts, now);
        pop_while(&mut self.arrived, |&(at, _)| at + CALM_RATE_WINDOW < last);
        self.arrived.drain(..self.arrived.len().saturating_sub(MAX_IN_FLIGHT)); // a malicious receiver can make up any arrival times
        self.calm_rate = self.arrival_rate(CALM_RATE_WINDOW);
        self.update_estimate(DelaySample { sent: newest, transit }, now);
    }

    fn shared_queue(&self) -> Option<&StandingQueue> {
        self.standing_queue.as_ref().filter(|queue| queue.is_shared())
    }

    /// Pass a delay sample to the standing queue, and discount the delay that another flow causes.
    fn observe_standing_queue(&mut self, sample: DelaySample, has_loss: bool, now: i64) {
        let Some(queue) = &mut self.standing_queue else { return };
        // A delay that is constant for the whole window belongs to a longer route.
        let is_level = self.base_delays.len() as i64 >= BASE_DELAY_WINDOW / SECOND
            && self
                .base_delays
                .iter()
                .all(|&(_, transit)| ((transit - sample.transit).abs() as f64) < NEGLIGIBLE_DELAY);
        if !queue.record_delay(sample, has_loss) || is_level {
            if queue.is_shared() {
                (self.estimate.next_probe, self.estimate.backoff) = (now, INITIAL_BACKOFF);
            }
            self.standing_queue = None;
        } else if queue.is_shared() {
            if self.probe.is_some() || self.estimate.raised_at.is_some_and(|at| now < at + SHARED_SETTLING_TIME) {
                queue.accept_delay();
            }
            self.delay = queue.excess_delay() as f64;
        }
    }

    /// Return the offset to add to these arrival times because the receiver's clock has wrapped since the first report.
    fn wraps_before(&self, arrivals: &[Option<i64>]) -> i64 {
        let Some((&(last, _), arrival)) = self.arrived.back().zip(arrivals.iter().flatten().next()) else {
            return 0;
        };
        (last - arrival + CLOCK_PERIOD / 2).div_euclid(CLOCK_PERIOD) * CLOCK_PERIOD
    }

    /// Update the estimate after a report.
    fn update_estimate(&mut self, sample: DelaySample, now: i64) {
        let newest = sample.sent;
        let mut loss = self.loss.congestion_loss();
        // The other flow makes a shared queue overflow every few seconds, and the loss of a probe is part of its result.
        if self.shared_queue().is_some() && (loss < MAX_SHARED_LOSS || self.probe.is_some()) {
            loss = 0.0;
        }
        let packet_time = PACKET_BITS / self.estimate.rate * SECOND as f64;
        let is_slow = self.delay > packet_time + LASTING_DELAY;
        let is_full = self.delay > packet_time + SEVERE_DELAY || loss > 0.0;
        self.bad_reports = if is_full || is_slow { self.bad_reports + 1 } else { 0 };
        if let Some(mut suspicion) = self.suspicion {
            let has_grown = suspicion.record_delay(self.delay, newest, self.lowered_at);
            self.suspicion = Some(suspicion);
            if loss == 0.0 && suspicion.has_drained(self.delay, packet_time) {
                self.end_suspicion(suspicion);
            } else if loss == 0.0 && newest > suspicion.level_at + SETTLING_TIME {
                self.accept_route(suspicion, now);
            } else if newest > self.lowered_at + SETTLING_TIME && (has_grown || loss > 0.0)
                || is_full && self.has_collapsed()
            {
                self.handle_congestion(sample, loss, true, now);
            }
        } else if self.probe.is_some() && is_slow || is_full || self.bad_reports >= 2 {
            let is_urgent =
                is_full && self.probe.is_none() && (loss > 0.0 || self.bad_reports >= 2 || self.is_delay_growing());
            self.handle_congestion(sample, loss, is_urgent, now);
        }
        if let Some(probe) = self.probe
            && newest >= probe.until
            && self.bad_reports == 0
        {
            self.probe = None;
            self.finish_probe(probe, now);
        }
        if self.suspicion.is_none() && self.bad_reports == 0 && self.shared_queue().is_none() {
            self.estimate.rate = self.estimate.rate.max(self.calm_rate);
        }
        if self.estimate.raised_at.is_some_and(|at| now > at + STABLE_PERIOD) {
            (self.estimate.backoff, self.estimate.raised_at) = (INITIAL_BACKOFF, None);
        }
    }

    /// Cut the estimate, unless the previous cuts have shown that the queue belongs to another flow. In that case, undo the latest cuts.
    fn handle_congestion(&mut self, sample: DelaySample, loss: f64, is_urgent: bool, now: i64) {
        if self.probe.is_none() && self.delay > LASTING_DELAY && self.shared_queue().is_none() {
            match &mut self.standing_queue {
                Some(queue) => queue.record_cut(),
                None => self.standing_queue = Some(StandingQueue::new(sample.transit - self.delay as i64, sample)),
            }
            if self.shared_queue().is_some() {
                self.estimate = self.suspicion.take().map_or(self.estimate, |suspicion| suspicion.before);
                // A probe has to show how much of the link is a fair share, before any stream rises.
                self.estimate.rate = self.estimate.rate.min(self.needed).max(MIN_ESTIMATE);
                (self.estimate.next_probe, self.estimate.held_until) = (now, now);
                (self.share_checked_at, self.is_over_share) = (-SHARED_PROBE_INTERVAL, false);
                (self.estimate.backoff, self.delay, self.bad_reports) = (INITIAL_BACKOFF, 0.0, 0);
                return;
            }
        }
        self.lower(loss, is_urgent, now);
    }

    /// Set the estimate according to the rate at which a probe has arrived.
    fn finish_probe(&mut self, probe: Probe, now: i64) {
        let is_success = match self.standing_queue.as_mut().filter(|queue| queue.is_shared()) {
            None => self.arrival_rate(PROBE_DURATION - SECOND / 20) > 0.9 * probe.rate,
            Some(queue) => {
                self.loss.clear_recent();
                let capacity = queue.finish_measurement(probe.rate - self.needed);
                let Some(capacity) = capacity else { return self.back_off(now) };
                self.take_share(capacity, probe, now);
                FAIR_SHARE * capacity >= probe.rate / PROBE_MARGIN
            }
        };
        if is_success {
            self.estimate.rate = self.estimate.rate.max(probe.rate);
            self.estimate.raised_at = Some(now);
        } else {
            self.back_off(now);
        }
    }

    /// Limit the estimate to a fair share of a link with this capacity. Reduce the streams if two probes in a row find them too large.
    fn take_share(&mut self, capacity: f64, probe: Probe, now: i64) {
        let was_over_share = std::mem::replace(&mut self.is_over_share, self.needed > MAX_SHARE * capacity);
        if !self.is_over_share {
            self.share_checked_at = now;
        } else if was_over_share {
            self.lower(0.0, true, now);
            self.is_over_share = false;
        } else {
            return;
        }
        self.estimate.rate = (FAIR_SHARE * capacity).min(probe.rate).max(MIN_ESTIMATE);
    }

    /// Return whether the path's capacity has fallen far below an estimate that still admits all streams. This can happen right after a
    /// slight reduction, such as one for a key frame. Waiting for that reduction to take effect would let the queue overflow.
    fn has_collapsed(&self) -> bool {
        self.estimate.rate > self.needed && self.is_delay_growing() && self.capacity() < self.needed / 2.0
    }

    /// Return whether the transit time grows within the latest packets.
    fn is_delay_growing(&self) -> bool {
        let shortest = |from, to| self.transits.range(from..to).map(|&(_, transit)| transit).min();
        let (half, all) = (self.transits.len() / 2, self.transits.len());
        let (Some(before), Some(after)) = (shortest(0, half), shortest(half, all)) else { return false };
        after as f64 > before as f64 + NEGLIGIBLE_DELAY
    }

    /// Handle a drained queue: restore the previous estimate if only a probe had caused the queue, and otherwise keep the lower rate.
    fn end_suspicion(&mut self, suspicion: SuspectedCongestion) {
        if suspicion.is_urgent {
            self.suspicion = None;
        } else if suspicion.is_from_probe {
            self.estimate.rate = suspicion.before.rate;
            self.suspicion = None;
        } else {
            self.suspicion = Some(SuspectedCongestion { is_urgent: true, ..suspicion }); // until the streams have been reduced
        }
    }

    /// Adopt the present delay as the base delay, because it does not shrink while less is sent.
    fn accept_route(&mut self, suspicion: SuspectedCongestion, now: i64) {
        if self.delay > DRAIN_FACTOR * suspicion.peak {
            self.estimate = suspicion.before; // there was no queue at all
        }
        let transit = self.transits.iter().map(|&(_, transit)| transit).min();
        self.base_delays = transit.map(|transit| (now, transit)).into_iter().collect();
        self.standing_queue.iter_mut().for_each(StandingQueue::accept_delay);
        (self.suspicion, self.delay, self.bad_reports) = (None, 0.0, 0);
    }

    /// Return the arrival rate during the last `within` microseconds of the receiver's clock, in bits per second.
    fn arrival_rate(&self, within: i64) -> f64 {
        self.arrivals(within).map_or(0.0, |(bytes, duration, _)| to_rate(bytes, duration))
    }

    /// Return the recent arrival rate in bits per second without the longest gap, which a change to a longer route can cause.
    fn capacity(&self) -> f64 {
        self.arrivals(RATE_WINDOW).map_or(0.0, |(bytes, duration, (size, gap))| to_rate(bytes - size, duration - gap))
    }

    /// Measure the packets that arrived in the last `within` microseconds. Return their total bytes, the time that they span, and the
    /// longest gap between two arrivals as (size of the packet after the gap, duration of the gap).
    fn arrivals(&self, within: i64) -> Option<(u32, i64, (u32, i64))> {
        let &(last, _) = self.arrived.back()?;
        let from = self.arrived.partition_point(|&(at, _)| at + within < last);
        let from = from.min(self.arrived.len().saturating_sub(4));
        let pairs = self.arrived.range(from..).zip(self.arrived.range(from + 1..));
        let gaps = pairs.map(|(before, after)| (after.1, after.0 - before.0));
        let bytes = gaps.clone().map(|(size, _)| size).sum();
        Some((bytes, last - self.arrived[from].0, gaps.max_by_key(|&(_, gap)| gap)?))
    }

    /// Reduce the estimate to the arrival rate, or in proportion to the loss, and record a `SuspectedCongestion`.
    fn lower(&mut self, loss: f64, is_urgent: bool, now: i64) {
        let before = self.suspicion.map_or(self.estimate, |suspicion| suspicion.before);
        let is_from_probe = self.probe.take().is_some();
        let was_raised = self.estimate.raised_at.take_if(|at| now < *at + TRIAL_PERIOD).is_some();
        if is_from_probe || was_raised {
            self.back_off(now);
        }
        let rate = if self.delay > LASTING_DELAY {
            0.9 * self.estimate.rate.min(self.capacity())
        } else {
            self.estimate.rate * (1.0 - loss / 2.0)
        };
        (self.estimate.rate, self.estimate.min_pace) = (rate.max(MIN_ESTIMATE), MIN_ESTIMATE);
        self.estimate.held_until = now + INITIAL_BACKOFF;
        self.lowered_at = now;
        self.suspicion = Some(SuspectedCongestion {
            peak: self.delay,
            level: self.delay,
            level_at: now,
            before,
            is_from_probe,
            is_urgent,
        });
        self.loss.clear_recent();
    }

    fn back_off(&mut self, now: i64) {
        self.estimate.next_probe = now + self.estimate.backoff;
        let limit = if self.shared_queue().is_some() { SHARED_PROBE_INTERVAL } else { MAX_BACKOFF };
        self.estimate.backoff = (2 * self.estimate.backoff).min(limit);
    }

    // --- allocation ---

    /// Return the bitrate budget, which is at least the streams' current bitrate `needed` (bits per second) unless congestion is certain.
    pub(crate) fn budget(&mut self, needed: f64, now: Instant) -> BitrateBudget {
        self.needed = needed;
        let budget = self.current_budget(now);
        self.allocated = (!self.is_silent(now)).then_some(budget);
        budget
    }

    /// Return whether the budget differs from the one that was allocated last. Most feedback leaves the budget as it is.
    pub(crate) fn has_new_budget(&self, now: Instant) -> bool {
        self.allocated != Some(self.current_budget(now))
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.micros(now) > self.last_feedback + SECOND
    }

    fn current_budget(&self, now: Instant) -> BitrateBudget {
        let Estimate { rate, next_probe, held_until, .. } = self.estimate;
        let is_urgent = self.suspicion.is_some_and(|suspicion| suspicion.is_urgent);
        BitrateBudget {
            rate: if is_urgent { rate } else { rate.max(self.needed) },
            may_rise: self.suspicion.is_none()
                && self.probe.is_none()
                && self.micros(now) >= next_probe.max(held_until),
        }
    }

    /// Return a bitrate to probe for although no stream can rise, if the share of a link beside another flow is due for a check.
    pub(crate) fn share_check(&self, now: Instant) -> Option<f64> {
        let is_due = self.shared_queue().is_some() && self.micros(now) > self.share_checked_at + SHARED_PROBE_INTERVAL;
        is_due.then_some(SHARE_CHECK_FACTOR * self.needed)
    }

    /// Start a probe for a total bitrate of `wanted`, if one is due. Without packets for padding, the estimate is raised at once.
    /// Return whether a probe has started.
    ///
    /// If the bitrate `resumes_video`, a probe starts as soon as the queue has drained: a receiver that stalls for a moment, as many do
    /// while they apply an offer, looks like congestion, too.
    pub(crate) fn probe_for(&mut self, wanted: f64, resumes_video: bool, can_pad: bool, now: Instant) -> bool {
        let (is_silent, now) = (self.is_silent(now), self.micros(now));
        let Estimate { next_probe, held_until, .. } = self.estimate;
        let due = if resumes_video && can_pad { next_probe } else { next_probe.max(held_until) };
        if is_silent || self.suspicion.is_some() || self.probe.is_some() || now < due {
            return false;
        }
        let rate = (PROBE_MARGIN * wanted).max(MIN_ESTIMATE);
        if can_pad {
            if let Some(queue) = self.standing_queue.as_mut().filter(|queue| queue.is_shared())
                && !queue.start_measurement(now, now + PROBE_DURATION)
            {
                return false;
            }
            self.probe = Some(Probe { rate, until: now + PROBE_DURATION });
        } else {
            (self.estimate.rate, self.estimate.raised_at) = (self.estimate.rate.max(rate), Some(now));
        }
        can_pad
    }
}

impl SuspectedCongestion {
    /// Record the queueing delay of a report, and return whether the delay exceeds its previous peak. `newest` is the send time of the
    /// latest packet that has arrived. Packets sent before `lowered_at`, the time of the rate reduction, cannot show a stable delay.
    fn record_delay(&mut self, delay: f64, newest: i64, lowered_at: i64) -> bool {
        let has_grown = delay > self.peak + NEGLIGIBLE_DELAY;
        if newest <= lowered_at || (delay - self.level).abs() > NEGLIGIBLE_DELAY {
            (self.level, self.level_at) = (delay, newest);
        }
        self.peak = self.peak.max(delay);
        self.is_urgent |= has_grown;
        has_grown
    }

    /// Return whether the queue has drained. `packet_time` is the transmission time of a large packet.
    fn has_drained(&self, delay: f64, packet_time: f64) -> bool {
        delay < NEGLIGIBLE_DELAY || (delay < packet_time + NEGLIGIBLE_DELAY && delay < DRAIN_FACTOR * self.peak)
    }
}

fn to_rate(bytes: u32, micros: i64) -> f64 {
    f64::from(bytes) * 8.0 * SECOND as f64 / micros.max(SECOND / 50) as f64
}

fn pop_while<T>(queue: &mut VecDeque<T>, is_expired: impl Fn(&T) -> bool) {
    while queue.front().is_some_and(&is_expired) {
        queue.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Send a packet of 1,200 bytes every 10 ms (1 Mbit/s) for 4 s to a receiver whose clock starts at `clock`.
    fn carry(clock: i64) -> BandwidthEstimator {
        let start = Instant::now();
        let mut estimator = BandwidthEstimator::new(start);
        for report in 0..40 {
            let first = estimator.next_seq() as u16;
            let mut arrivals = Vec::new();
            for packet in 0..10 {
                let at = (report * 10 + packet) * SECOND / 100;
                estimator.record_sent(1_200, start + Duration::from_micros(at as u64));
                arrivals.push(Some(at + 20_000));
            }
            // Only the first arrival time wraps; the others are encoded as differences.
            let reference = arrivals[0].unwrap_or_default() + clock;
            let wrapped = reference.rem_euclid(CLOCK_PERIOD) - reference + clock;
            let arrivals: Vec<Option<i64>> = arrivals.iter().map(|at| at.map(|at| at + wrapped)).collect();
            estimator.record_feedback(first, &arrivals, start + Duration::from_millis(100 * report as u64 + 120));
        }
        estimator
    }

    #[test]
    fn bandwidth_estimation_survives_a_wraparound_of_the_receiver_clock() {
        for clock in [0, CLOCK_PERIOD - SECOND, CLOCK_PERIOD - 2 * SECOND - 50_000] {
            let estimator = carry(clock);
            let rate = estimator.estimate.rate;
            assert!((0.9e6..1.1e6).contains(&rate), "{rate} bit/s from {clock} on");
            assert!(estimator.arrived.len() < 60, "{} arrivals are kept", estimator.arrived.len());
        }
    }

    #[test]
    fn packets_that_are_reported_again_count_once() {
        let now = Instant::now();
        let mut estimator = BandwidthEstimator::new(now);
        (0..4).for_each(|_| estimator.record_sent(100, now));
        estimator.record_feedback(1, &[None, Some(10), None, Some(20)], now);
        estimator.record_feedback(1, &[Some(30), Some(10), None, Some(20)], now);
        assert_eq!(estimator.arrived.len(), 3);
        assert_eq!(estimator.loss.recent_lost(), 2);
    }

    #[test]
    fn only_a_paused_video_is_probed_for_right_after_a_stall_of_the_receiver() {
        let start = Instant::now();
        let at = |micros: i64| start + Duration::from_micros(micros as u64);
        let mut estimator = BandwidthEstimator::new(start);
        // The receiver gets a packet every 50 ms, and is up to 300 ms late between 1 s and 1.6 s.
        for sent in (0..2 * SECOND).step_by(50_000) {
            let first = estimator.next_seq() as u16;
            let delay = (300_000 - (sent - 1_300_000).abs()).max(0);
            estimator.record_sent(600, at(sent));
            estimator.record_feedback(first, &[Some(sent + delay)], at(sent));
        }
        let now = at(2 * SECOND);
        assert!(estimator.estimate.rate < INITIAL_ESTIMATE && estimator.suspicion.is_none());
        assert!(!estimator.probe_for(200e3, false, true, now));
        assert!(estimator.probe_for(200e3, true, true, now));
    }

    #[test]
    fn a_bandwidth_collapse_right_after_a_small_drop_lowers_the_estimate_before_the_queue_overflows() {
        let start = Instant::now();
        let at = |micros: i64| start + Duration::from_micros(micros as u64);
        let mut estimator = BandwidthEstimator::new(start);
        estimator.estimate.rate = 2.9e6;
        // A video of 1.6 Mbit/s has a key frame of 30 packets after 1 s. At 1.12 s the path's 3 Mbit/s fall to 0.5 Mbit/s.
        let mut departures: Vec<i64> = (0..300).map(|packet| packet * 6_000).chain([SECOND; 30]).collect();
        departures.sort_unstable();
        let (mut path_free, mut in_flight) = (0, VecDeque::new());
        let (mut departures, mut first) = (departures.into_iter().peekable(), 1);
        for now in (0..=1_350_000).step_by(50_000) {
            while let Some(sent) = departures.next_if(|&sent| sent <= now) {
                estimator.record_sent(1_200, at(sent));
                path_free = path_free.max(sent) + if path_free < 1_120_000 { 3_200 } else { 19_200 };
                in_flight.push_back(path_free);
            }
            let count = in_flight.partition_point(|&arrival| arrival <= now);
            let arrivals: Vec<Option<i64>> = in_flight.drain(..count).map(Some).collect();
            estimator.record_feedback(first, &arrivals, at(now));
            first += count as u16;
            let budget = estimator.budget(1.6e6, at(now)).rate;
            assert!(now > 1_120_000 || budget >= 1.6e6, "{budget} bit/s before the collapse");
        }
        assert!(estimator.budget(1.6e6, at(1_350_000)).rate < 0.5e6);
    }
}
