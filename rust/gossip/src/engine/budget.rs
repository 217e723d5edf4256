//! Limits on invalid signatures from each source: verification takes about 35 µs of CPU time, and a forgery costs the sender nothing.
//!
//! Only invalid signatures count, so a valid join is not charged. A member is charged for the records that it forwards, because it must
//! verify them first. Non-members are charged by source address, and also all together, because addresses can be forged. Once a source has
//! exceeded its limit, everything that would need verification is rejected unread. Packets of members with a known record need no signature
//! and are still accepted.

use std::collections::HashMap;
use std::net::SocketAddr;

use super::Engine;
use crate::{Error, Gcra, NodeId, Time};

/// Rate limit on invalid signatures from one member or address, as (per second, burst).
const SOURCE_LIMIT: (f64, f64) = (10.0, 50.0);
/// Rate limit on invalid signatures from all non-members together, as (per second, burst). Verifying them takes 2 % of a core.
const STRANGERS_LIMIT: (f64, f64) = (500.0, 1_000.0);
/// Maximum number of non-member addresses with a rate limit of their own. Further ones only count towards the shared limit.
const MAX_STRANGERS: usize = 1_024;

/// Sender that is charged for invalid signatures: an authenticated member, or the source address of a non-member.
#[derive(Debug, Clone, Copy)]
pub(super) enum SignatureBudgetKey {
    Member(NodeId),
    Stranger(SocketAddr),
}

/// Rate limiter for invalid signatures: per member, per non-member address, and for all non-members together.
#[derive(Debug, Clone)]
pub(super) struct SignatureBudget {
    per_source: Gcra,
    shared_limit: Gcra,
    members: HashMap<NodeId, f64>,
    strangers: HashMap<SocketAddr, f64>,
    strangers_total: f64,
}

impl Default for SignatureBudget {
    fn default() -> Self {
        let rate = |(rate, burst)| Gcra::new(rate, burst).expect("constants above one");
        Self {
            per_source: rate(SOURCE_LIMIT),
            shared_limit: rate(STRANGERS_LIMIT),
            members: HashMap::new(),
            strangers: HashMap::new(),
            strangers_total: 0.0,
        }
    }
}

impl SignatureBudget {
    fn allows(&self, source: SignatureBudgetKey, now: f64) -> bool {
        let has_budget = |due: Option<&f64>| self.per_source.admit(due.copied().unwrap_or(0.0), now, 1).is_some();
        match source {
            SignatureBudgetKey::Member(id) => has_budget(self.members.get(&id)),
            SignatureBudgetKey::Stranger(from) => {
                has_budget(self.strangers.get(&from)) && self.shared_limit.admit(self.strangers_total, now, 1).is_some()
            }
        }
    }

    fn charge(&mut self, source: SignatureBudgetKey, count: u64, now: f64) {
        if count == 0 {
            return;
        }
        let later = |due: f64, rate: &Gcra| due.max(now) + count as f64 * rate.interval();
        match source {
            SignatureBudgetKey::Member(id) => {
                let due = self.members.entry(id).or_default();
                *due = later(*due, &self.per_source);
            }
            SignatureBudgetKey::Stranger(from) => {
                self.strangers_total = later(self.strangers_total, &self.shared_limit);
                if self.strangers.len() >= MAX_STRANGERS {
                    self.strangers.retain(|_, due| *due > now);
                }
                if self.strangers.len() < MAX_STRANGERS || self.strangers.contains_key(&from) {
                    let due = self.strangers.entry(from).or_default();
                    *due = later(*due, &self.per_source);
                }
            }
        }
    }

    /// Remove the rate limiter state of senders whose budget has refilled completely.
    pub(super) fn sweep(&mut self, now: Time) {
        self.members.retain(|_, due| *due > now.seconds());
        self.strangers.retain(|_, due| *due > now.seconds());
    }
}

impl Engine {
    /// Run `act`, which may verify signatures from `source`, and charge invalid ones to the rate limit of `source`. Fail without running
    /// `act` if that limit is exceeded. A non-member is also charged for input that is rejected for any other reason.
    pub(super) fn with_budget<R>(
        &mut self,
        source: SignatureBudgetKey,
        act: impl FnOnce(&mut Self) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let now = self.clock.now.seconds();
        if !self.budget.allows(source, now) {
            self.counters.throttled += 1;
            return Err(Error::Signature);
        }
        let before = self.signatures.invalid_count();
        let result = act(self);
        let invalid = self.signatures.invalid_count() - before;
        self.counters.bad_signatures += invalid;
        let refused = matches!((source, &result), (SignatureBudgetKey::Stranger(_), Err(_)));
        self.budget.charge(source, invalid.max(u64::from(refused)), now);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stranger(n: u32) -> SignatureBudgetKey {
        SignatureBudgetKey::Stranger(SocketAddr::from((n.to_be_bytes(), 1)))
    }

    /// Return how many of `count` invalid signatures were verified at `now`.
    fn checked(budget: &mut SignatureBudget, source: impl Fn(u32) -> SignatureBudgetKey, count: u32, now: f64) -> u32 {
        let mut checked = 0;
        for n in 0..count {
            if budget.allows(source(n), now) {
                budget.charge(source(n), 1, now);
                checked += 1;
            }
        }
        checked
    }

    #[test]
    fn a_gossip_sender_is_limited_to_a_burst_of_fifty_bad_signatures_and_then_ten_per_second() {
        let mut budget = SignatureBudget::default();
        let liar = |_| SignatureBudgetKey::Member(NodeId::from_bytes([1; 16]));
        assert_eq!(checked(&mut budget, liar, 1_000, 5.0), 50);
        assert_eq!(checked(&mut budget, liar, 1_000, 6.0), 10);
        assert!(budget.allows(SignatureBudgetKey::Member(NodeId::from_bytes([2; 16])), 6.0));
        assert_eq!(checked(&mut budget, |_| stranger(1), 1_000, 6.0), 50);
    }

    #[test]
    fn unknown_gossip_senders_share_one_bad_signature_rate_limit_with_bounded_memory() {
        let mut budget = SignatureBudget::default();
        assert_eq!(checked(&mut budget, stranger, 1_000_000, 5.0), 1_000);
        for second in 6..20 {
            assert_eq!(checked(&mut budget, stranger, 10_000, f64::from(second)), 500);
        }
        assert!(budget.strangers.len() <= MAX_STRANGERS);
        budget.sweep(Time::new(100.0).unwrap());
        assert!(budget.strangers.is_empty());
    }

    #[test]
    fn every_bad_signature_in_a_gossip_message_counts_against_the_senders_rate_limit() {
        let mut budget = SignatureBudget::default();
        budget.charge(stranger(1), 60, 5.0);
        assert!(!budget.allows(stranger(1), 5.9));
        assert!(budget.allows(stranger(1), 6.2));
    }
}
