//! The generic cell rate algorithm (ITU-T I.371 Annex A): a leaky bucket whose state is a single number.

use crate::Error;

/// Rate limit with a burst size. The caller stores the state of each bucket.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Gcra {
    interval: f64,
    tolerance: f64,
}

/// Tolerance for rounding errors in seconds. A clock that has run for a year has a resolution of 4e-9.
const ROUNDING: f64 = 1e-6;

impl Gcra {
    /// Create a limit of `rate` events a second on average, with up to `burst` events at once.
    ///
    /// # Errors
    /// `rate` is not positive, or `burst` is below one.
    pub fn new(rate: f64, burst: f64) -> Result<Self, Error> {
        Error::check_positive("rate", rate)?;
        Error::check_positive("burst", burst)?;
        if burst < 1.0 {
            return Err(Error::TooSmall { what: "burst", min: 1.0, got: burst });
        }
        let interval = 1.0 / rate;
        Ok(Self { interval, tolerance: (burst - 1.0) * interval + ROUNDING })
    }

    /// Return the average time between events in seconds.
    pub fn interval(&self) -> f64 {
        self.interval
    }

    /// Return the burst tolerance in seconds: how far a bucket's theoretical arrival time (`due`) may be ahead of the current time.
    pub fn tolerance(&self) -> f64 {
        self.tolerance
    }

    /// Return a bucket's new theoretical arrival time after `count` events at once, or None if they exceed the limit. `due` starts at 0.
    pub fn admit(&self, due: f64, now: f64, count: u32) -> Option<f64> {
        let due = due.max(now);
        let count = f64::from(count);
        (due - now + (count - 1.0) * self.interval <= self.tolerance).then_some(due + count * self.interval)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Gcra;

    proptest! {
        /// A burst is admitted at once, and then one event in each interval.
        #[test]
        fn gcra_admits_a_burst_and_then_the_steady_rate(rate in 0.1_f64..1e4, burst in 1_u32..200, start in 0.0_f64..1e6) {
            let gcra = Gcra::new(rate, f64::from(burst)).unwrap();
            let mut due = 0.0;
            for _ in 0..burst {
                due = gcra.admit(due, start, 1).unwrap();
            }
            prop_assert_eq!(gcra.admit(due, start, 1), None);
            prop_assert_eq!(gcra.admit(due, start + 0.9 * gcra.interval(), 1), None);
            prop_assert!(gcra.admit(due, start + gcra.interval(), 1).is_some());
        }

        /// Events are admitted together if and only if they would be one by one, with the same resulting state.
        #[test]
        fn gcra_admitting_a_batch_equals_admitting_its_events_one_by_one(
            rate in 0.1_f64..1e4, burst in 1_u32..50, count in 1_u32..60, ahead in 0.0_f64..60.0,
        ) {
            let gcra = Gcra::new(rate, f64::from(burst)).unwrap();
            let (now, due) = (1000.0, 1000.0 + ahead.floor() * gcra.interval());
            let together = gcra.admit(due, now, count);
            let alone = (0..count).try_fold(due, |due, _| gcra.admit(due, now, 1));
            match (together, alone) {
                (Some(together), Some(alone)) => prop_assert!((together - alone).abs() < 1e-6 * (1.0 + 1.0 / rate)),
                (together, alone) => prop_assert_eq!(together, alone),
            }
        }
    }

    #[test]
    fn gcra_rejects_invalid_rates_and_bursts() {
        for (rate, burst) in [(0.0, 1.0), (-1.0, 1.0), (f64::NAN, 1.0), (1.0, 0.5), (1.0, f64::INFINITY)] {
            assert!(Gcra::new(rate, burst).is_err(), "{rate} {burst}");
        }
    }
}
