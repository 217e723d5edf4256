//! Local health (Lifeguard §III-A): a node that misses many answers should suspect itself first.

/// Lifeguard's local health multiplier. 0 is healthy; timeouts and the probe interval grow with the score.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalHealth {
    score: u32,
    max: u32,
}

impl LocalHealth {
    /// Maximum score (Lifeguard's S), at which timeouts and the probe interval are nine times their normal length.
    pub(super) const MAX: u32 = 8;

    pub(super) fn new(max: u32) -> Self {
        Self { score: 0, max }
    }

    /// Raise the score for signs that this node itself is unhealthy: unanswered probes, missing nacks, accusations against it, stalls.
    pub(super) fn record_failures(&mut self, by: u32) {
        self.score = (self.score + by).min(self.max);
    }

    pub(super) fn record_success(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Return the multiplier that lengthens probe timeouts and the probe interval while this node is unhealthy: 1 for a healthy node.
    pub(super) fn factor(&self) -> f64 {
        f64::from(self.score + 1)
    }
}
