//! Wake-up coalescing, like interrupt moderation: a reactor with many peers pauses briefly, to read further packets in a batch.
//!
//! Each peer sends its audio, reports and consent checks at its own time, and waking up costs more than processing one of them.

use std::time::{Duration, Instant};

/// Minimum number of peers at which the reactor pauses. With fewer peers, packets are always read at once.
const MANY_PEERS: usize = 32;
/// Minimum interval between the starts of two turns while there is media or data channel traffic, which waits at most this long.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(2);
/// Minimum interval while only control packets (RTCP and STUN) arrive.
const IDLE_INTERVAL: Duration = Duration::from_millis(20);
/// Time with control packets alone after which the reactor counts as idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Kind of input, from the least urgent to the most urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Input {
    /// RTCP, STUN or the status of a pipe.
    Control,
    /// Any other packet, or a message of another shard.
    Media,
    /// Request from Python, which is often followed by the next one.
    Request,
}

/// Policy that decides after each turn of the reactor whether to pause.
pub(crate) struct WakeupCoalescer {
    /// Most urgent input of this turn.
    input: Option<Input>,
    last_active: Instant,
}

impl Input {
    pub(crate) fn of(datagram: &palaver_sfu::Datagram<'_>) -> Self {
        if datagram.is_control() { Self::Control } else { Self::Media }
    }
}

impl WakeupCoalescer {
    pub(crate) fn new(now: Instant) -> Self {
        Self { input: None, last_active: now }
    }

    pub(crate) fn record(&mut self, input: Input) {
        self.input = self.input.max(Some(input));
    }

    /// Finish a turn that began at `started_at`. Return the earliest time for the next turn.
    pub(crate) fn end_turn(&mut self, peers: usize, started_at: Instant) -> Instant {
        let input = self.input.take();
        if input > Some(Input::Control) {
            self.last_active = started_at;
        }
        if peers < MANY_PEERS || matches!(input, None | Some(Input::Request)) {
            started_at
        } else if started_at < self.last_active + IDLE_AFTER {
            started_at + ACTIVE_INTERVAL
        } else {
            started_at + IDLE_INTERVAL
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Input::{Control, Media, Request};
    use super::*;

    #[test]
    fn media_event_loop_coalesces_wake_ups_only_with_many_peers_and_not_after_requests() {
        let start = Instant::now();
        let mut wakeups = WakeupCoalescer::new(start);
        let turns: [(u64, usize, &[Input], Duration); 7] = [
            (0, 500, &[Control], ACTIVE_INTERVAL),
            (10, 500, &[], Duration::ZERO),
            (20, 500, &[Request, Media], Duration::ZERO),
            (1_020, 500, &[Control, Control], IDLE_INTERVAL),
            (1_040, 10, &[Control], Duration::ZERO),
            (1_060, 500, &[Media], ACTIVE_INTERVAL),
            (1_080, 500, &[Control], ACTIVE_INTERVAL),
        ];
        for (millis, peers, inputs, interval) in turns {
            inputs.iter().for_each(|&input| wakeups.record(input));
            let now = start + Duration::from_millis(millis);
            assert_eq!(wakeups.end_turn(peers, now), now + interval, "at {millis} ms");
        }
    }
}
