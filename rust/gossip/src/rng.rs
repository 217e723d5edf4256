//! Random numbers that are the same on every platform: integers from xoshiro256++, and logarithms from basic arithmetic only.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, DefaultHasher};

use rand_core::{Rng as _, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// Sample size up to which [`Rng::select`] finds duplicates faster by linear search than with a hash set.
const MAX_LINEAR_SCAN: usize = 24;

/// Seeded random number generator. The same calls return the same numbers on every platform.
#[derive(Debug, Clone)]
pub struct Rng(Xoshiro256PlusPlus);

impl Rng {
    /// Create a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// Return 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Return a uniform number below `bound`, by multiplication and rejection (Lemire, 2019). `bound` must not be zero.
    pub fn below(&mut self, bound: usize) -> usize {
        let bound = bound as u64;
        let mut wide = u128::from(self.0.next_u64()) * u128::from(bound);
        if (wide as u64) < bound {
            let biased = bound.wrapping_neg() % bound;
            while (wide as u64) < biased {
                wide = u128::from(self.0.next_u64()) * u128::from(bound);
            }
        }
        (wide >> 64) as usize
    }

    /// Return a uniform number strictly between 0 and 1.
    pub fn unit(&mut self) -> f64 {
        unit(self.0.next_u64())
    }

    /// Return `k` different numbers below `n`, or all of them if `n` is smaller. Every set of `k` numbers is equally likely.
    ///
    /// Uses Floyd's method (Bentley and Floyd, 1987), which takes O(k) time and memory for any `n`. The order within the set is not random.
    pub fn select(&mut self, n: usize, k: usize) -> Vec<usize> {
        if k >= n {
            return (0..n).collect();
        }
        let mut picks = Vec::with_capacity(k);
        let mut taken: HashSet<usize, BuildHasherDefault<DefaultHasher>> = HashSet::default();
        for last in n - k..n {
            let candidate = self.below(last + 1);
            let seen = if k <= MAX_LINEAR_SCAN { picks.contains(&candidate) } else { !taken.insert(candidate) };
            let pick = if seen { last } else { candidate };
            if seen && k > MAX_LINEAR_SCAN {
                taken.insert(last);
            }
            picks.push(pick);
        }
        picks
    }

    /// Return the items at the indices that [`Self::select`] chooses.
    pub(crate) fn sample<T: Copy>(&mut self, items: &[T], k: usize) -> Vec<T> {
        self.select(items.len(), k).into_iter().map(|index| items[index]).collect()
    }

    /// Shuffle `items`. All orders are equally likely (Fisher and Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }

    /// Return a random time until the next event of a process with `rate` events a second on average. `rate` must be positive.
    pub fn waiting_time(&mut self, rate: f64) -> f64 {
        -ln(self.unit()) / rate
    }
}

/// Convert 64 random bits to a number strictly between 0 and 1: the middle of one of 2^52 equal intervals.
pub(crate) fn unit(bits: u64) -> f64 {
    ((bits >> 12) as f64 + 0.5) * (1.0 / (1_u64 << 52) as f64)
}

/// Return the natural logarithm of a positive normal number. The error is below 1e-15, relative near 1 and absolute elsewhere.
///
/// `f64::ln` may differ in the last bit between platforms, and two nodes would then disagree about the owner of a room. IEEE addition,
/// multiplication and division never differ.
pub fn ln(x: f64) -> f64 {
    let bits = x.to_bits();
    let mut exponent = (bits >> 52) as i64 - 1023;
    let mut mantissa = f64::from_bits(bits & ((1 << 52) - 1) | 1023 << 52);
    if mantissa > std::f64::consts::SQRT_2 {
        mantissa *= 0.5;
        exponent += 1;
    }
    // ln m = 2 artanh t = 2 (t + t³/3 + t⁵/5 + …) with |t| < 0.172
    let t = (mantissa - 1.0) / (mantissa + 1.0);
    let square = t * t;
    let mut sum = 0.0;
    for odd in [19.0, 17.0, 15.0, 13.0, 11.0, 9.0, 7.0, 5.0, 3.0, 1.0] {
        sum = sum * square + 1.0 / odd;
    }
    exponent as f64 * std::f64::consts::LN_2 + 2.0 * t * sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn natural_logarithm_of_the_rng_module_matches_the_standard_library() {
        let mut rng = Rng::new(1);
        for _ in 0..10_000 {
            let x = rng.unit();
            assert!((ln(x) - x.ln()).abs() < 2e-15 * x.ln().abs().max(1.0), "{x}");
        }
        assert_eq!(ln(1.0), 0.0);
        assert_eq!(ln(0.5), -std::f64::consts::LN_2);
    }

    #[test]
    fn rng_unit_interval_samples_are_strictly_between_0_and_1() {
        assert!(unit(0) > 0.0);
        assert!(unit(u64::MAX) < 1.0);
    }

    #[test]
    fn rng_sample_of_at_least_the_population_size_returns_all_indices() {
        assert_eq!(Rng::new(0).select(3, 3), [0, 1, 2]);
        assert_eq!(Rng::new(0).select(3, 9), [0, 1, 2]);
        assert!(Rng::new(0).select(0, 3).is_empty());
        assert!(Rng::new(0).select(3, 0).is_empty());
    }

    /// Pearson's χ² over the 210 sets of 4 of 10; the 99.99 % quantile at 209 degrees of freedom is 294.
    #[test]
    fn rng_sampling_returns_every_subset_with_equal_probability() {
        let mut rng = Rng::new(42);
        let mut counts = std::collections::HashMap::new();
        const ROUNDS: usize = 210 * 500;
        for _ in 0..ROUNDS {
            let mut picks = rng.select(10, 4);
            picks.sort_unstable();
            *counts.entry(picks).or_insert(0_usize) += 1;
        }
        assert_eq!(counts.len(), 210);
        let expected = 500.0;
        let chi: f64 = counts.values().map(|&c| (c as f64 - expected).powi(2) / expected).sum();
        assert!(chi < 294.0, "{chi}");
    }

    /// The first outputs of the reference implementation of xoshiro256++ seeded by splitmix64 with 0.
    #[test]
    fn rng_matches_its_published_test_vector() {
        let mut rng = Rng::new(0);
        assert_eq!(rng.0.next_u64(), 0x5317_5D61_490B_23DF);
    }
}
