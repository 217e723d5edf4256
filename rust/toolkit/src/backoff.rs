//! Rate limits for each peer, with exponential backoff while a peer does not answer.

use std::collections::HashMap;

use palaver_gossip::{Error, Gcra, IdHashBuilder, NodeId, Rng, Time};

/// Limits for [`GossipBackoff`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BackoffLimits {
    /// Average number of messages a second to one peer.
    pub rate: f64,
    /// Maximum number of messages at once to a peer.
    pub burst: u32,
    /// Maximum backoff after the first failure, in seconds. It doubles with each further failure.
    pub base: f64,
    /// Maximum backoff after any number of failures, in seconds.
    pub cap: f64,
    /// Maximum number of peers.
    pub max_nodes: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct PeerBackoffState {
    /// State of the peer's rate limiter: the time at which its next message is due (see [`Gcra::admit`]).
    due: f64,
    paused_until: f64,
    failures: u32,
}

/// Rate limiter that decides for each peer whether gossip may be sent now. Probes must ignore it, so that they detect a returning peer.
#[derive(Debug, Clone)]
pub struct GossipBackoff {
    limits: BackoffLimits,
    gcra: Gcra,
    rng: Rng,
    peers: HashMap<NodeId, PeerBackoffState, IdHashBuilder>,
}

impl GossipBackoff {
    /// Create a limiter without any peers.
    pub fn new(limits: BackoffLimits, seed: u64, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_positive("base", limits.base)?;
        Error::check_positive("cap", limits.cap)?;
        Error::check_capacity("gossip backoff", limits.max_nodes, usize::MAX)?;
        let gcra = Gcra::new(limits.rate, f64::from(limits.burst))?;
        Ok(Self { limits, gcra, rng: Rng::new(seed), peers: HashMap::with_hasher(hasher) })
    }

    /// Return whether a message may be sent to `id` now. If so, it is counted and must be sent.
    pub fn should_send(&mut self, id: NodeId, now: Time) -> Result<bool, Error> {
        let now = now.seconds();
        let gcra = self.gcra;
        let peer = self.peer(id)?;
        if now < peer.paused_until {
            return Ok(false);
        }
        let Some(due) = gcra.admit(peer.due, now, 1) else { return Ok(false) };
        peer.due = due;
        Ok(true)
    }

    /// Record that `id` did not accept a message or did not answer. Return the pause until the next attempt in seconds.
    ///
    /// The pause is random between zero and base · 2^failures (full jitter), so that peers that fail together are not contacted together
    /// (Brooker, 2015).
    pub fn record_failure(&mut self, id: NodeId, now: Time) -> Result<f64, Error> {
        let (base, cap) = (self.limits.base, self.limits.cap);
        let share = self.rng.unit();
        let peer = self.peer(id)?;
        let longest = (base * 2_f64.powi(peer.failures.min(64) as i32)).min(cap);
        peer.failures = peer.failures.saturating_add(1);
        let pause = share * longest;
        peer.paused_until = now.seconds() + pause;
        Ok(pause)
    }

    /// Record that `id` has answered, which resets its backoff.
    pub fn record_success(&mut self, id: &NodeId) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.failures = 0;
            peer.paused_until = 0.0;
        }
    }

    /// Forget a peer that is gone. Return whether it was known.
    pub fn forget(&mut self, id: &NodeId) -> bool {
        self.peers.remove(id).is_some()
    }

    fn peer(&mut self, id: NodeId) -> Result<&mut PeerBackoffState, Error> {
        if self.peers.len() >= self.limits.max_nodes && !self.peers.contains_key(&id) {
            return Err(Error::Full { what: "gossip backoff", limit: self.limits.max_nodes });
        }
        Ok(self.peers.entry(id).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(seconds: f64) -> Time {
        Time::new(seconds).unwrap()
    }

    fn backoff(limits: BackoffLimits) -> GossipBackoff {
        GossipBackoff::new(limits, 7, IdHashBuilder::new(1)).unwrap()
    }

    const LIMITS: BackoffLimits = BackoffLimits { rate: 20.0, burst: 10, base: 0.2, cap: 30.0, max_nodes: 10 };
    const PEER: NodeId = NodeId::from_bytes([1; 16]);

    #[test]
    fn backoff_allows_a_burst_and_then_the_steady_rate() {
        let mut backoff = backoff(BackoffLimits { rate: 10.0, burst: 5, ..LIMITS });
        let mut sent = 0;
        for millisecond in 0..10_000 {
            sent += usize::from(backoff.should_send(PEER, time(1.0 + f64::from(millisecond) / 1000.0)).unwrap());
        }
        assert_eq!(sent, 5 + 99);
    }

    #[test]
    fn gossip_backoff_limits_the_rate_of_each_peer_separately() {
        let mut backoff = backoff(BackoffLimits { burst: 1, ..LIMITS });
        assert!(backoff.should_send(PEER, time(1.0)).unwrap());
        assert!(!backoff.should_send(PEER, time(1.0)).unwrap());
        assert!(backoff.should_send(NodeId::from_bytes([2; 16]), time(1.0)).unwrap());
    }

    #[test]
    fn backoff_doubles_up_to_the_cap_and_resets_on_success() {
        let limits = BackoffLimits { base: 1.0, cap: 60.0, ..LIMITS };
        let mut longest = [0_f64; 10];
        for seed in 0..400 {
            let mut backoff = GossipBackoff::new(limits, seed, IdHashBuilder::new(1)).unwrap();
            for longest in &mut longest {
                *longest = longest.max(backoff.record_failure(PEER, time(0.0)).unwrap());
            }
        }
        for (failures, longest) in longest.iter().enumerate() {
            let bound = 2_f64.powi(failures as i32).min(60.0);
            assert!(*longest <= bound && *longest > 0.95 * bound, "{failures}: {longest}");
        }
        let mut backoff = backoff(limits);
        let pause = backoff.record_failure(PEER, time(5.0)).unwrap();
        assert!(!backoff.should_send(PEER, time(5.0 + pause * 0.99)).unwrap());
        backoff.record_success(&PEER);
        assert!(backoff.should_send(PEER, time(5.0 + pause * 0.99)).unwrap());
    }

    #[test]
    fn gossip_backoff_tracks_a_bounded_number_of_peers() {
        let mut backoff = backoff(BackoffLimits { max_nodes: 1, ..LIMITS });
        assert!(backoff.should_send(PEER, time(1.0)).is_ok());
        let other = NodeId::from_bytes([2; 16]);
        assert!(backoff.should_send(other, time(1.0)).is_err());
        assert!(backoff.forget(&PEER) && backoff.should_send(other, time(1.0)).is_ok());
    }
}
