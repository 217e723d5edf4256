//! The viewer's simulated access link: a bottleneck with a queue or a policer, loss, delay, and a competing download.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::download::{Download, SEGMENT};
use super::is_rtp;

/// Size of the policer's token bucket, in seconds at the policer's rate.
const POLICER_BURST: f64 = 0.05;

/// The viewer's access link. Rate, loss and queue apply to datagrams towards the viewer, the delay to both directions.
pub(crate) struct Line {
    /// Rate in bits per second, or None for an unlimited one.
    pub(crate) rate: Option<f64>,
    /// Rate in bits per second above which datagrams are dropped without queueing, or None.
    pub(crate) policer: Option<f64>,
    /// Propagation delay in each direction. After a change to a shorter delay, new datagrams overtake older ones.
    pub(crate) delay: Duration,
    /// Maximum random delay of a datagram.
    pub(crate) jitter: Duration,
    noise: u32,
    /// Interval of losses: every n-th datagram is lost. 0 for none.
    pub(crate) loses: u32,
    /// Fraction of the datagrams towards the viewer that is lost at random.
    pub(crate) loss: f64,
    /// Mean duration of the bursts in which `loss` occurs. Zero for independent losses.
    pub(crate) burst: Duration,
    /// Fraction of the viewer's datagrams that is lost at random.
    pub(crate) return_loss: f64,
    /// State of the random number generator for losses. Any value is a valid seed.
    pub(crate) seed: u64,
    /// Start and end of the current or next burst of loss.
    next_burst: Option<(Instant, Instant)>,
    /// Maximum queueing delay. Datagrams that would wait longer are dropped.
    pub(crate) queue: Duration,
    /// Time at which the queue is empty.
    pub(crate) free: Instant,
    /// Time at which the policer's token bucket is full.
    refilled: Instant,
    /// CUBIC flow that shares the link.
    pub(crate) download: Option<Download>,
    pub(crate) sent: u32,
    /// Time and size of each RTP packet towards the viewer.
    pub(crate) departures: Vec<(Instant, usize)>,
    /// Datagrams in flight to and from the viewer, by arrival time and number.
    pub(crate) under_way: BTreeMap<(Instant, u32), Vec<u8>>,
    pub(crate) on_the_way_back: BTreeMap<(Instant, u32), Vec<u8>>,
    sent_back: u32,
    /// Whether STUN messages bypass the bottleneck. The simulated viewer ends its ICE session if it loses some responses.
    pub(crate) spares_stun: bool,
    /// Maximum queueing delay so far.
    pub(crate) waited: Duration,
}

impl Line {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            rate: None,
            policer: None,
            delay: Duration::ZERO,
            jitter: Duration::ZERO,
            noise: 1,
            loses: 0,
            loss: 0.0,
            burst: Duration::ZERO,
            return_loss: 0.0,
            seed: 0,
            next_burst: None,
            queue: Duration::from_millis(300),
            free: now,
            refilled: now,
            download: None,
            sent: 0,
            spares_stun: false,
            departures: Vec::new(),
            under_way: BTreeMap::new(),
            on_the_way_back: BTreeMap::new(),
            sent_back: 0,
            waited: Duration::ZERO,
        }
    }

    /// Start a download in slow start. Setting `download` to None ends the download.
    pub(crate) fn start_download(&mut self) {
        self.download = Some(Download::new());
    }

    /// Copy the state of the queue and the policer from a line with the same bottleneck. `start` and `other_start` are the same moment by
    /// the clocks of the two lines.
    pub(crate) fn copy_backlog(&mut self, start: Instant, other: &Self, other_start: Instant) {
        self.free = start + other.free.saturating_duration_since(other_start);
        self.refilled = start + other.refilled.saturating_duration_since(other_start);
    }

    /// Let the download process its acknowledgements and fill its congestion window.
    pub(super) fn run_download(&mut self, now: Instant) {
        let Some(mut download) = self.download.take() else { return };
        download.receive_acknowledgements(now);
        while download.can_send() {
            let departure = self.enqueue(SEGMENT, now);
            download.record_sent(now, self.free.max(now) + 2 * self.delay, departure.is_none());
        }
        self.download = Some(download);
    }

    /// Send a datagram towards the viewer.
    pub(crate) fn carry(&mut self, bytes: &[u8], now: Instant) {
        self.sent += 1;
        self.departures.extend(is_rtp(bytes).then_some((now, bytes.len())));
        if self.loses > 0 && self.sent.is_multiple_of(self.loses) {
            return;
        }
        let departure = if self.spares_stun && bytes[0] < 4 { Some(now) } else { self.enqueue(bytes.len(), now) };
        if let Some(departure) = departure {
            let due = departure + self.delay + self.next_jitter();
            self.under_way.insert((due, self.sent), bytes.to_vec());
        }
    }

    /// Send a datagram of the viewer towards the node.
    pub(crate) fn carry_back(&mut self, bytes: &[u8], now: Instant) {
        self.sent_back += 1;
        if self.return_loss > 0.0 && self.draw_uniform() < self.return_loss {
            return;
        }
        let due = now + self.delay + self.next_jitter();
        self.on_the_way_back.insert((due, self.sent_back), bytes.to_vec());
    }

    /// Return the time at which a packet of `size` bytes leaves the bottleneck, or None if the packet is dropped.
    fn enqueue(&mut self, size: usize, now: Instant) -> Option<Instant> {
        let (bits, waits) = (size as f64 * 8.0, self.free.saturating_duration_since(now));
        if self.draw_loss(now) || waits > self.queue {
            return None;
        }
        if let Some(rate) = self.policer {
            if self.refilled > now + Duration::from_secs_f64(POLICER_BURST) {
                return None;
            }
            self.refilled = self.refilled.max(now) + Duration::from_secs_f64(bits / rate);
        }
        self.waited = self.waited.max(waits);
        self.free = self.free.max(now) + Duration::from_secs_f64(self.rate.map_or(0.0, |rate| bits / rate));
        Some(self.free)
    }

    /// Return whether a packet is lost. Bursts and the gaps between bursts have exponential durations (Gilbert's model).
    fn draw_loss(&mut self, now: Instant) -> bool {
        if self.loss == 0.0 || self.burst.is_zero() {
            return self.loss > 0.0 && self.draw_uniform() < self.loss;
        }
        let (mut start, mut end) = self.next_burst.unwrap_or((now, now));
        while end <= now {
            start = end + self.burst.mul_f64(self.draw_exponential() * (1.0 - self.loss) / self.loss);
            end = start + self.burst.mul_f64(self.draw_exponential());
        }
        self.next_burst = Some((start, end));
        start <= now
    }

    /// Return a random number from 0 up to 1 (SplitMix64).
    pub(crate) fn draw_uniform(&mut self) -> f64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn draw_exponential(&mut self) -> f64 {
        -(1.0 - self.draw_uniform()).ln()
    }

    fn next_jitter(&mut self) -> Duration {
        self.noise = self.noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        self.jitter * (self.noise >> 16) / (1 << 16)
    }
}
