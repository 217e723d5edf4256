//! Bandwidth estimate for a publisher without transport-wide feedback, which learns its bitrate from the node (REMB).

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Interval between estimates.
const INTERVAL: Duration = Duration::from_millis(500);
/// First and lowest estimate, in bits per second.
const START_RATE: f64 = 600e3;
const MIN_RATE: f64 = 50e3;
/// Factor by which the estimate may exceed the received bitrate when it rises.
const HEADROOM: f64 = 1.5;
/// Growth in one interval, far from and near the bitrate of the latest congestion.
const FAST_GROWTH: f64 = 1.15;
const SLOW_GROWTH: f64 = 1.03;
/// Share of the received bitrate that remains after a cut, so that the link's queue drains.
const CUT: f64 = 0.8;
/// Time after a cut in which the estimate stays, because the publisher's reaction cannot be seen yet.
const SETTLING_TIME: Duration = Duration::from_secs(2);
/// Queueing delay in seconds, and share of lost packets, above which the link is congested. Below half of both, the estimate rises.
const CONGESTED_DELAY: f64 = 0.08;
const CONGESTED_LOSS: f64 = 0.25;
/// Number of intervals whose shortest delay counts as that of an empty queue. Routes change, and clocks drift.
const BASE_INTERVALS: usize = 40;
/// Period of the header extension `abs-send-time`, in seconds.
const SEND_TIME_PERIOD: f64 = 64.0;

pub(super) struct UplinkEstimator {
    /// Estimate in bits per second, or None before the end of the first interval.
    rate: Option<f64>,
    /// Start of the present interval, and its bytes of payload.
    since: Instant,
    bytes: usize,
    /// One-way delay of the latest packet in seconds, with the unknown offset between the clocks.
    latest_delay: f64,
    /// Shortest delay in the present interval and in the previous ones.
    delay: Option<f64>,
    delays: VecDeque<f64>,
    /// Time of the latest cut, and the bitrate that the link delivered then.
    congestion: Option<(Instant, f64)>,
    /// Whether the previous interval had the loss of a congested link. A single such interval may be a dropout.
    was_lossy: bool,
}

impl UplinkEstimator {
    pub(super) fn new(now: Instant) -> Self {
        let delays = VecDeque::new();
        Self {
            rate: None,
            since: now,
            bytes: 0,
            latest_delay: 0.0,
            delay: None,
            delays,
            congestion: None,
            was_lossy: false,
        }
    }

    /// Record a packet with its `abs-send-time`. Return whether the caller must call `estimate`.
    pub(super) fn record(&mut self, size: usize, sent_at: Option<Instant>, now: Instant) -> bool {
        self.bytes += size;
        if let Some(sent_at) = sent_at {
            let change = (now - sent_at).as_secs_f64() - (sent_at - now).as_secs_f64() - self.latest_delay;
            self.latest_delay += change - SEND_TIME_PERIOD * (change / SEND_TIME_PERIOD).round();
            self.delay = Some(self.delay.map_or(self.latest_delay, |delay| delay.min(self.latest_delay)));
        }
        now >= self.since + INTERVAL
    }

    /// End an interval with this share of lost packets, and return the estimate in bits per second.
    pub(super) fn estimate(&mut self, loss: f64, now: Instant) -> f64 {
        let elapsed = now - std::mem::replace(&mut self.since, now);
        let received = 8.0 * std::mem::take(&mut self.bytes) as f64 / elapsed.as_secs_f64();
        let queue = self.take_queueing_delay();
        let has_lasting_loss = std::mem::replace(&mut self.was_lossy, loss > CONGESTED_LOSS) && self.was_lossy;
        let rate = self.rate.get_or_insert(START_RATE.max(received));
        if self.congestion.is_some_and(|(at, _)| now < at + SETTLING_TIME) {
            return *rate;
        }
        let is_draining = self.delays.get(1).is_some_and(|previous| previous - self.delays[0] > CONGESTED_DELAY / 2.0);
        if (queue > CONGESTED_DELAY && !is_draining) || has_lasting_loss {
            *rate = MIN_RATE.max(CUT * received.min(*rate));
            self.congestion = Some((now, received));
        } else if queue < CONGESTED_DELAY / 2.0 && loss < CONGESTED_LOSS / 2.0 {
            let is_near_capacity = self.congestion.is_some_and(|(_, full)| (0.75..1.15).contains(&(*rate / full)));
            let raised = *rate * if is_near_capacity { SLOW_GROWTH } else { FAST_GROWTH };
            *rate = raised.min(START_RATE.max(HEADROOM * received)).max(*rate);
        }
        *rate
    }

    /// Return the time in seconds that every packet of the ending interval has waited in the link's queue.
    fn take_queueing_delay(&mut self) -> f64 {
        let Some(delay) = self.delay.take() else { return 0.0 };
        self.delays.truncate(BASE_INTERVALS - 1);
        self.delays.push_front(delay);
        delay - self.delays.iter().copied().fold(delay, f64::min)
    }
}
