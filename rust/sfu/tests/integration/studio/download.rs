//! A bulk TCP transfer with CUBIC congestion control (RFC 9438), which competes with the video for the link.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Size of a segment in bytes.
pub(super) const SEGMENT: usize = 1_500;
/// Factor by which a loss reduces the congestion window (RFC 9438 § 4.6).
const BETA: f64 = 0.7;
/// Growth of the congestion window, in segments per second cubed (RFC 9438 § 5.1).
const GROWTH: f64 = 0.4;
/// Increase of the round trip that ends slow start (RFC 9406 § 4.3).
const SLOW_START_DELAY: Duration = Duration::from_millis(16);

pub(crate) struct Download {
    /// Number of bytes that have been acknowledged.
    pub(crate) delivered: usize,
    /// Congestion window in segments.
    window: f64,
    /// Current congestion avoidance stage, or None during slow start.
    epoch: Option<Epoch>,
    shortest_round_trip: Duration,
    in_flight: VecDeque<Segment>,
}

struct Epoch {
    start: Instant,
    /// Window at the plateau of the cubic function, in segments.
    plateau: f64,
    /// Time from `start` to the plateau, in seconds.
    plateau_after: f64,
    /// Window that Reno would have, in segments (RFC 9438 § 4.3).
    reno_window: f64,
}

struct Segment {
    sent: Instant,
    /// Time at which the sender learns whether the segment has arrived.
    reported: Instant,
    is_lost: bool,
}

impl Download {
    pub(super) fn new() -> Self {
        Self { delivered: 0, window: 10.0, epoch: None, shortest_round_trip: Duration::MAX, in_flight: VecDeque::new() }
    }

    pub(super) fn can_send(&self) -> bool {
        self.in_flight.len() < self.window as usize
    }

    pub(super) fn record_sent(&mut self, sent: Instant, reported: Instant, is_lost: bool) {
        self.in_flight.push_back(Segment { sent, reported, is_lost });
    }

    pub(super) fn receive_acknowledgements(&mut self, now: Instant) {
        while self.in_flight.front().is_some_and(|segment| segment.reported <= now) {
            let segment = self.in_flight.pop_front().unwrap();
            if !segment.is_lost {
                self.delivered += SEGMENT;
                self.grow_window(segment.reported - segment.sent, now);
            } else if self.epoch.as_ref().is_none_or(|epoch| segment.sent >= epoch.start) {
                self.start_epoch((self.window * BETA).max(2.0), now);
            }
        }
    }

    fn grow_window(&mut self, round_trip: Duration, now: Instant) {
        self.shortest_round_trip = self.shortest_round_trip.min(round_trip);
        if let Some(epoch) = &mut self.epoch {
            let elapsed = (now + round_trip - epoch.start).as_secs_f64();
            let target = epoch.plateau + GROWTH * (elapsed - epoch.plateau_after).powi(3);
            epoch.reno_window += 3.0 * (1.0 - BETA) / (1.0 + BETA) / self.window;
            self.window = epoch.reno_window.max(self.window + (target / self.window - 1.0).clamp(0.0, 0.5));
        } else if self.window >= 16.0 && round_trip > self.shortest_round_trip + SLOW_START_DELAY {
            self.start_epoch(self.window, now);
        } else {
            self.window += 1.0;
        }
    }

    /// Continue with a congestion window of `window` segments, which grows back to the present window.
    fn start_epoch(&mut self, window: f64, now: Instant) {
        let plateau_after = ((self.window - window) / GROWTH).cbrt();
        self.epoch = Some(Epoch { start: now, plateau: self.window, plateau_after, reno_window: window });
        self.window = window;
    }
}
