//! Local monotonic time. The core never reads a clock: callers pass the time.

use std::fmt;

use crate::Error;

/// Time of a local monotonic clock in seconds, finite and not negative. Stored as the bits of the float, which have the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Time(u64);

impl Time {
    /// Start of the clock. As the time of a heartbeat, it stands for never.
    pub const ZERO: Self = Self(0);

    /// Create a time. Fails if `seconds` is negative or not finite.
    pub fn new(seconds: f64) -> Result<Self, Error> {
        if seconds.is_finite() && seconds >= 0.0 {
            Ok(Self((seconds + 0.0).to_bits())) // adding zero turns -0.0 into 0.0, so that equal times have equal bits
        } else {
            Err(Error::Time(seconds))
        }
    }

    /// Return the time in seconds.
    pub fn seconds(self) -> f64 {
        f64::from_bits(self.0)
    }

    /// Return the time this number of seconds later, or the same time if the result would be invalid.
    pub fn after(self, seconds: f64) -> Self {
        Self::new(self.seconds() + seconds).unwrap_or(self)
    }

    /// Return the number of seconds since `earlier`, or zero if that is in the future.
    pub fn since(self, earlier: Self) -> f64 {
        (self.seconds() - earlier.seconds()).max(0.0)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.seconds(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_timestamps_reject_negative_and_non_finite_values() {
        for bad in [-1.0, f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert!(Time::new(bad).is_err());
        }
        assert_eq!(Time::new(-0.0).map(|t| t.seconds().to_bits()), Ok(0));
    }
}
