//! The state of a rate limit whose costs are known only after the work is done.

use std::time::{Duration, Instant};

/// Leaky bucket that measures its content as the time that the content takes to drain.
#[derive(Default)]
pub(crate) struct LeakyBucket {
    drained_at: Option<Instant>,
}

impl LeakyBucket {
    pub(crate) fn add(&mut self, cost: Duration, now: Instant) {
        self.drained_at = Some(self.drained_at.map_or(now, |at| at.max(now)) + cost);
    }

    pub(crate) fn exceeds(&self, burst: Duration, now: Instant) -> bool {
        self.drained_at.is_some_and(|at| at > now + burst)
    }
}
