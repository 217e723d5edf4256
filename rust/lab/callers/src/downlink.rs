//! Simulated downlink of a client: a queue with a limited rate and length.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Maximum time of a packet in the queue, as in a home router.
const MAX_DELAY: Duration = Duration::from_millis(300);
/// Size of the IP and UDP headers in bytes.
const HEADERS: usize = 28;

#[derive(Default)]
pub(crate) struct Downlink {
    /// Rate in bits per second, or 0 for an unlimited one.
    rate: u32,
    free: Option<Instant>,
    queue: VecDeque<QueuedPacket>,
}

struct QueuedPacket {
    due: Instant,
    from: SocketAddr,
    packet: Vec<u8>,
}

impl Downlink {
    pub(crate) fn set_rate(&mut self, rate: u32) {
        self.rate = rate;
        self.free = None;
    }

    pub(crate) fn is_open(&self) -> bool {
        self.rate == 0 && self.queue.is_empty()
    }

    pub(crate) fn push(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
        let free = self.free.map_or(now, |free| free.max(now));
        if free - now <= MAX_DELAY {
            let bits = ((packet.len() + HEADERS) * 8) as f64;
            let through = if self.rate == 0 { 0.0 } else { bits / f64::from(self.rate) };
            let due = free + Duration::from_secs_f64(through);
            self.free = Some(due);
            self.queue.push_back(QueuedPacket { due, from, packet: packet.to_vec() });
        }
    }

    /// Return the next packet that has passed the queue.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<(SocketAddr, Vec<u8>)> {
        self.queue.front().filter(|first| first.due <= now)?;
        self.queue.pop_front().map(|first| (first.from, first.packet))
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.queue.front().map(|first| first.due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_slow_downlink_delays_packets_and_drops_them_beyond_its_queue_limit() {
        let (mut line, now) = (Downlink::default(), Instant::now());
        let from = SocketAddr::from(([127, 0, 0, 1], 1));
        assert!(line.is_open());
        line.set_rate(80_000);
        for _ in 0..100 {
            line.push(from, &[0; 972], now);
        }
        assert_eq!(line.pop(now + Duration::from_millis(99)), None);
        let later = now + Duration::from_secs(10);
        assert_eq!(std::iter::from_fn(|| line.pop(later)).count(), 4, "0.1 s each, the last behind 0.3 s");
    }
}
