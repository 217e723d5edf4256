//! Selection of gossip targets: random, weighted, or by zone.

use palaver_gossip::{Error, Rng};

/// Random selection of targets. The same seed and calls give the same selection on every platform.
#[derive(Debug, Clone)]
pub struct FanoutStrategy {
    rng: Rng,
}

impl FanoutStrategy {
    /// Create a strategy from a seed.
    pub fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed) }
    }

    /// Return `k` distinct random indices below `n`, weighted by `weights` if given.
    pub fn select(&mut self, n: usize, k: usize, weights: Option<&[f64]>) -> Result<Vec<usize>, Error> {
        match weights {
            None => Ok(self.rng.select(n, k)),
            Some(weights) => self.select_weighted(n, weights, k),
        }
    }

    /// Return `k` different numbers below `n` according to their weights. A greater weight is selected earlier and more often, and weight 0
    /// never.
    ///
    /// Uses the method of Efraimidis and Spirakis (2006): each number gets a random waiting time at a rate of its weight, and the `k`
    /// shortest win. Takes O(n) time. Weights must be finite and not negative.
    fn select_weighted(&mut self, n: usize, weights: &[f64], k: usize) -> Result<Vec<usize>, Error> {
        check_weights(weights, n)?;
        let mut waiting_times: Vec<(f64, usize)> = Vec::with_capacity(weights.len());
        for (index, &weight) in weights.iter().enumerate() {
            if weight > 0.0 {
                waiting_times.push((self.rng.waiting_time(weight), index));
            }
        }
        let order = |a: &(f64, usize), b: &(f64, usize)| a.0.total_cmp(&b.0);
        if k < waiting_times.len() {
            waiting_times.select_nth_unstable_by(k, order);
            waiting_times.truncate(k);
        }
        waiting_times.sort_unstable_by(order);
        Ok(waiting_times.into_iter().map(|(_, index)| index).collect())
    }

    /// Select `k` distinct gossip targets as indices into `local`, which is true for nodes in the local zone: one target from another zone,
    /// the others from the local zone. `weights` apply to both groups as in [`Self::select`].
    ///
    /// A change thus spreads within the zone, and also reaches another zone in each round. If one group has too few nodes, the other group
    /// fills in. Takes O(n) time.
    pub fn select_zoned(&mut self, local: &[bool], k: usize, weights: Option<&[f64]>) -> Result<Vec<usize>, Error> {
        weights.map_or(Ok(()), |weights| check_weights(weights, local.len()))?;
        let eligible = (0..local.len()).filter(|&index| weights.is_none_or(|weights| weights[index] > 0.0));
        let (near, far): (Vec<usize>, Vec<usize>) = eligible.partition(|&index| local[index]);
        let (local_count, remote_count) = self.split(&near, &far, k);
        let mut picks = Vec::with_capacity(local_count + remote_count);
        for (side, k) in [(near, local_count), (far, remote_count)] {
            let weights = weights.map(|weights| side.iter().map(|&index| weights[index]).collect::<Vec<_>>());
            picks.extend(self.select(side.len(), k, weights.as_deref())?.into_iter().map(|i| side[i]));
        }
        Ok(picks)
    }

    /// Return how many of `k` nodes are selected from the node's own zone, and how many from others.
    fn split(&mut self, near: &[usize], far: &[usize], k: usize) -> (usize, usize) {
        let remote_count = match k {
            0 => 0,
            // Always picking the local zone would isolate zones, and always picking another would maximize cross-zone traffic.
            1 => usize::from(near.is_empty() || self.rng.below(REMOTE_DIVISOR) == 0),
            _ => 1,
        };
        let remote_count = remote_count.max(k.saturating_sub(near.len())).min(far.len());
        ((k - remote_count.min(k)).min(near.len()), remote_count)
    }
}

/// Check that there are `n` weights, finite and not negative.
fn check_weights(weights: &[f64], n: usize) -> Result<(), Error> {
    if weights.len() != n {
        return Err(Error::Pairs { what: "weight", expected: n, got: weights.len() });
    }
    match weights.iter().find(|weight| !(weight.is_finite() && **weight >= 0.0)) {
        Some(&got) => Err(Error::TooSmall { what: "a weight", min: 0.0, got }),
        None => Ok(()),
    }
}

/// Inverse of the probability with which a selection of a single gossip target picks another zone.
const REMOTE_DIVISOR: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_peer_selection_is_proportional_to_the_peers_weights() {
        let mut strategy = FanoutStrategy::new(5);
        let mut counts = [0_f64; 4];
        for _ in 0..60_000 {
            counts[strategy.select_weighted(4, &[1.0, 0.0, 2.0, 3.0], 1).unwrap()[0]] += 1.0;
        }
        assert_eq!(counts[1], 0.0);
        for (index, expected) in [(0, 10_000.0), (2, 20_000.0), (3, 30_000.0)] {
            assert!((counts[index] - expected).abs() < 5.0 * f64::sqrt(expected), "{counts:?}");
        }
        let mut all = strategy.select_weighted(4, &[1.0, 0.0, 2.0, 3.0], 9).unwrap();
        all.sort_unstable();
        assert_eq!(all, [0, 2, 3]);
        assert!(strategy.select_weighted(1, &[f64::NAN], 1).is_err());
    }

    #[test]
    fn zone_aware_gossip_selects_one_remote_peer_and_the_rest_from_the_local_zone() {
        let mut strategy = FanoutStrategy::new(5);
        let local: Vec<bool> = (0..30).map(|i| i % 3 == 0).collect();
        for _ in 0..100 {
            let picks = strategy.select_zoned(&local, 4, None).unwrap();
            assert_eq!(picks.len(), 4);
            assert_eq!(picks.iter().filter(|&&i| local[i]).count(), 3);
        }
    }

    #[test]
    fn zone_aware_gossip_fills_a_shortage_of_local_or_remote_peers_from_the_other_group() {
        let mut strategy = FanoutStrategy::new(5);
        let mut count = |local: &[bool], k| strategy.select_zoned(local, k, None).unwrap().len();
        assert_eq!(count(&[true; 5], 3), 3);
        assert_eq!(count(&[false; 5], 3), 3);
        assert_eq!(count(&[true, false, false, false], 3), 3);
        assert_eq!(count(&[true, true, false], 9), 3);
        assert_eq!(count(&[true, false], 0), 0);
    }

    #[test]
    fn zone_aware_gossip_applies_selection_weights_to_both_local_and_remote_peers() {
        let mut strategy = FanoutStrategy::new(5);
        let local: Vec<bool> = (0..30).map(|i| i < 15).collect();
        let weights: Vec<f64> = (0..30).map(|i| f64::from(i % 3)).collect();
        let mut counts = [0_u32; 30];
        for _ in 0..3_000 {
            let picks = strategy.select_zoned(&local, 2, Some(&weights)).unwrap();
            assert_eq!(picks.iter().map(|&i| local[i]).collect::<Vec<_>>(), [true, false]);
            picks.into_iter().for_each(|i| counts[i] += 1);
        }
        let of_weight = |weight: usize| counts.iter().skip(weight).step_by(3).sum::<u32>();
        assert_eq!(of_weight(0), 0);
        assert!((1_700..2_300).contains(&of_weight(1)), "{counts:?}");
        assert!(strategy.select_zoned(&local, 2, Some(&[1.0])).is_err());
        assert!(strategy.select_zoned(&local, 2, Some(&[-1.0; 30])).is_err());
        assert_eq!(strategy.select_zoned(&local, 30, Some(&weights)).unwrap().len(), 20);
    }

    #[test]
    fn zone_aware_gossip_with_fanout_one_selects_a_remote_peer_one_time_in_four() {
        let mut strategy = FanoutStrategy::new(5);
        let remote_count =
            (0..10_000).filter(|_| strategy.select_zoned(&[true, false], 1, None) == Ok(vec![1])).count();
        assert!((2_300..2_700).contains(&remote_count), "{remote_count}");
    }
}
