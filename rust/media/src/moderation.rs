//! Moderation of wake-ups: a busy reactor pauses briefly after control packets, so that it reads the next ones together.
//!
//! Hundreds of receivers send reports and consent checks, each at its own time, and waking up costs more than processing one of them.

use std::time::{Duration, Instant};

/// Number of peers from which the reactor pauses. Packets of a few calls are always read at once.
const MANY_PEERS: usize = 64;
/// Pause while media, messages or requests arrive, which is the most that they are delayed by.
const ACTIVE_PAUSE: Duration = Duration::from_millis(2);
/// Pause while only control packets arrive.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// Time with control packets alone after which the reactor counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Decides after each round of the reactor whether to pause.
pub(crate) struct Moderation {
    /// Whether a control packet has arrived in this round.
    has_control: bool,
    /// Whether other input has arrived in this round.
    has_urgent: bool,
    last_urgent: Instant,
}

impl Moderation {
    pub(crate) fn new(now: Instant) -> Self {
        Self { has_control: false, has_urgent: false, last_urgent: now }
    }

    /// Record a packet or a request from Python.
    pub(crate) fn record(&mut self, is_control: bool) {
        self.has_control |= is_control;
        self.has_urgent |= !is_control;
    }

    /// End a round. Return how long to pause before the next one.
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
    fn only_rounds_with_control_packets_alone_pause_a_reactor_with_many_peers() {
        let start = Instant::now();
        let mut moderation = Moderation::new(start);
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
            are_control.iter().for_each(|&is_control| moderation.record(is_control));
            assert_eq!(moderation.end_round(peers, start + Duration::from_millis(millis)), pause, "at {millis} ms");
        }
    }
}
