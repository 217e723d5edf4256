//! Wake-up coalescing: a busy reactor pauses between its rounds, because waking up costs more than relaying a packet.

use std::time::Duration;

/// Rate from which the reactor pauses, in relayed packets a second. At lower rates, a pause would gather too few packets.
const BUSY_RATE: f64 = 2000.0;
/// Minimum interval between the starts of two rounds of a busy reactor, in seconds. A packet waits at most about this long.
const ROUND_SECONDS: f64 = 0.001;
/// Time over which the rate is measured, in seconds.
const WINDOW_SECONDS: f64 = 0.05;

/// Policy that decides after each round whether to pause.
#[derive(Default)]
pub(crate) struct WakeupCoalescer {
    window_start: f64,
    packets_before_window: u64,
    is_busy: bool,
}

impl WakeupCoalescer {
    /// Return the pause after a round that has lasted from `start` to `end`. `packets` is the number of all relayed packets so far.
    pub(crate) fn end_round(&mut self, packets: u64, start: f64, end: f64) -> Duration {
        let window = end - self.window_start;
        if window >= WINDOW_SECONDS {
            let is_busy = (packets - self.packets_before_window) as f64 >= BUSY_RATE * window;
            *self = Self { window_start: end, packets_before_window: packets, is_busy };
        }
        Duration::from_secs_f64(if self.is_busy { (start + ROUND_SECONDS - end).max(0.0) } else { 0.0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reactor_pauses_only_while_it_relays_many_packets() {
        let mut coalescer = WakeupCoalescer::default();
        assert!(coalescer.end_round(100, 0.1, 0.1).is_zero());
        assert_eq!(coalescer.end_round(1100, 0.2, 0.2).as_micros().div_ceil(10), 100);
        assert!(coalescer.end_round(1200, 0.2, 0.202).is_zero(), "a long round needs no pause");
        assert!(coalescer.end_round(1201, 0.4, 0.4).is_zero());
    }
}
