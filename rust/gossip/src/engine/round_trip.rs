//! Round-trip times by zone, and the timeout of a probe (RFC 6298 §2).

use std::collections::HashMap;

/// Smoothed round-trip time and its variation, in seconds.
#[derive(Debug, Clone, Copy)]
struct RttEstimate {
    smoothed: f64,
    variation: f64,
}

/// Round-trip time estimates by availability zone. Zones beyond [`MAX_ZONES`] share one estimate.
#[derive(Debug, Clone)]
pub(super) struct RttEstimator {
    min: f64,
    max: f64,
    zones: HashMap<u64, RttEstimate>,
}

/// Maximum number of zones with an estimate of their own.
const MAX_ZONES: usize = 256;

impl RttEstimator {
    pub(super) fn new(min: f64, max: f64) -> Self {
        Self { min, max, zones: HashMap::new() }
    }

    /// Add a measured round-trip time.
    pub(super) fn record(&mut self, zone: u64, seconds: f64) {
        let first = RttEstimate { smoothed: seconds, variation: seconds / 2.0 };
        let later = |estimate: &mut RttEstimate| {
            let error = seconds - estimate.smoothed;
            estimate.smoothed += error / 8.0;
            estimate.variation += (error.abs() - estimate.variation) / 4.0;
        };
        self.zones.entry(self.key(zone)).and_modify(later).or_insert(first);
    }

    /// Return the probe timeout for members in `zone`, in seconds.
    pub(super) fn timeout(&self, zone: u64) -> f64 {
        let estimate = self.zones.get(&self.key(zone));
        estimate.map_or(self.max, |e| (e.smoothed + 4.0 * e.variation).clamp(self.min, self.max))
    }

    /// Return the smoothed round-trip time to `zone` in seconds, or None without a measurement.
    pub(super) fn smoothed(&self, zone: u64) -> Option<f64> {
        self.zones.get(&self.key(zone)).map(|estimate| estimate.smoothed)
    }

    fn key(&self, zone: u64) -> u64 {
        if self.zones.len() < MAX_ZONES || self.zones.contains_key(&zone) { zone } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_timeout_follows_the_rtt_of_each_zone_within_its_bounds() {
        let mut trips = RttEstimator::new(0.1, 0.5);
        assert_eq!(trips.timeout(1), 0.5);
        for _ in 0..50 {
            trips.record(1, 0.001);
            trips.record(2, 0.2);
        }
        assert_eq!(trips.timeout(1), 0.1);
        assert!((0.2..0.25).contains(&trips.timeout(2)));
        trips.record(2, 9.0);
        assert_eq!(trips.timeout(2), 0.5);
    }
}
