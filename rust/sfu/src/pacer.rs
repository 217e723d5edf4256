//! The pacer, a token bucket that spreads the packets for one receiver over time.

use std::time::{Duration, Instant};

/// Size of a large packet in bits.
pub(crate) const PACKET_BITS: f64 = 1200.0 * 8.0;

/// Limits for sending to one receiver.
#[derive(Clone, Copy)]
pub(crate) struct PacingLimits {
    /// Bitrate in bits per second.
    pub(crate) rate: f64,
    /// Burst allowance: the maximum idle time that the pacer makes up for by sending packets back to back.
    pub(crate) burst: Duration,
}

pub(crate) struct Pacer {
    /// Earliest time for the next packet.
    next_packet: Instant,
}

impl Pacer {
    pub(crate) fn new(now: Instant) -> Self {
        Self { next_packet: now }
    }

    /// Account for a sent packet of `size` bytes.
    pub(crate) fn record_sent(&mut self, size: usize, pace: PacingLimits, now: Instant) {
        let oldest_credit = now.checked_sub(pace.burst).unwrap_or(now);
        self.next_packet = self.next_packet.max(oldest_credit) + Duration::from_secs_f64(size as f64 * 8.0 / pace.rate);
    }

    pub(crate) fn allows_packet(&self, now: Instant) -> bool {
        self.next_packet <= now
    }
}
