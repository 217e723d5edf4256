//! Histogram of durations.

/// Number of values in each bucket, and their sum. A bucket contains values above the previous bound, up to and including its own.
#[derive(Clone, Debug, PartialEq)]
pub struct Histogram {
    /// Upper bounds of the buckets, as given.
    pub bounds: Vec<f64>,
    /// Number of values in each bucket.
    pub counts: Vec<u64>,
    /// Sum of all values.
    pub sum: f64,
}

impl Histogram {
    /// Create a histogram with ascending bounds. Values above the last one have an additional bucket.
    pub fn new(bounds: Vec<f64>) -> Self {
        let counts = vec![0; bounds.len() + 1];
        Self { bounds, counts, sum: 0.0 }
    }

    /// Add a value.
    pub fn observe(&mut self, value: f64) {
        let bucket = self.bounds.iter().position(|bound| value <= *bound).unwrap_or(self.bounds.len());
        self.counts[bucket] += 1;
        self.sum += value;
    }
}

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn histogram_bucket_bounds_are_inclusive() {
        let mut histogram = Histogram::new(vec![1.0, 2.0]);
        [0.5, 1.0, 1.5, 2.5].into_iter().for_each(|value| histogram.observe(value));
        assert_eq!((histogram.counts, histogram.sum), (vec![2, 1, 1], 5.5));
    }
}
