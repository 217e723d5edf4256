//! Wake-up coalescing, like interrupt moderation: a busy reactor pauses briefly after RTCP or STUN, to read further packets in a batch.
//!
//! Hundreds of receivers send reports and consent checks, each at its own time, and waking up costs more than processing one of them.

use std::time::{Duration, Instant};

/// Minimum number of peers at which the reactor pauses. With fewer peers, packets are always read at once.
const MANY_PEERS: usize = 64;
/// Pause while there is also media, data channel or Python traffic. The pause delays such traffic by at most this time.
const ACTIVE_PAUSE: Duration = Duration::from_millis(2);
/// Pause while only control packets (RTCP and STUN) arrive.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// Time with control packets alone after which the reactor counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Policy that decides after each iteration of the reactor's loop whether to pause.
pub(crate) struct WakeupCoalescer {
    /// Whether RTCP or STUN has arrived in this iteration.
    has_control: bool,
    /// Whether media, a data channel message or a request from Python has arrived in this iteration.
    has_urgent: bool,
    last_urgent: Instant,
}

impl WakeupCoalescer {
    pub(crate) fn new(now: Instant) -> Self {
        Self { has_control: false, has_urgent: false, last_urgent: now }
    }

    /// Record one input. `is_control` is true for RTCP and STUN, and false for other packets and for requests from Python.
    pub(crate) fn record(&mut self, is_control: bool) {
        self.has_control |= is_control;
        self.has_urgent |= !is_control;
    }

    /// Finish an iteration of the reactor's loop. Return the time to pause before the next iteration.
    pub(crate) fn end_round(&mut self, peers: usize, now: Instant) -> Duration {
        let has_control = std::mem::take(&mut self.has_control);
        if std::mem::take(&mut self.has_urgent) {
            self.last_urgent = now;
            Duration::ZERO
        } else if !has_control || peers < MANY_PEERS {
            Duration::ZERO
        } else if now < self.last_urgent + IDLE_AFTER {
            ACTIVE_PAUSE
        } else {
            IDLE_PAUSE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_event_loop_coalesces_wake_ups_only_with_many_peers_and_nothing_but_control_packets() {
        let start = Instant::now();
        let mut wakeups = WakeupCoalescer::new(start);
        let rounds: [(u64, usize, &[bool], Duration); 7] = [
            (0, 500, &[true], ACTIVE_PAUSE),
            (10, 500, &[], Duration::ZERO),
            (20, 500, &[true, false], Duration::ZERO),
            (1_020, 500, &[true, true], IDLE_PAUSE),
            (1_040, 10, &[true], Duration::ZERO),
            (1_060, 500, &[false], Duration::ZERO),
            (1_080, 500, &[true], ACTIVE_PAUSE),
        ];
        for (millis, peers, are_control, pause) in rounds {
            are_control.iter().for_each(|&is_control| wakeups.record(is_control));
            assert_eq!(wakeups.end_round(peers, start + Duration::from_millis(millis)), pause, "at {millis} ms");
        }
    }
}
