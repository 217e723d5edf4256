//! Rate limit that is charged to several buckets ("accounts") at once: one each for a client, its address and its identity.
//!
//! The caller stores a number for each account, the time at which the next event is due (see [`Gcra`]).

use palaver_base::{Error, Gcra};

/// Rate limit with one leaky bucket per account, such as client, address and identity. An event must pass all buckets.
#[derive(Clone, Debug, PartialEq)]
pub struct RateLimit(Vec<Gcra>);

/// State of each account's leaky bucket: the time at which its next event is due. Unused elements have no meaning.
pub type BucketStates = [f64; RateLimit::MAX_ACCOUNTS];

impl RateLimit {
    /// Maximum number of leaky buckets in one rate limit.
    pub const MAX_ACCOUNTS: usize = 4;

    /// Create a limit from the average number of events a second and the maximum burst of each account.
    ///
    /// # Errors
    /// A rate is not positive, or a burst is below one.
    pub fn new(accounts: &[(f64, f64)]) -> Result<Self, Error> {
        accounts.iter().map(|&(rate, burst)| Gcra::new(rate, burst)).collect::<Result<_, _>>().map(Self)
    }

    /// Return the rate and burst size of each leaky bucket.
    pub fn accounts(&self) -> &[Gcra] {
        &self.0
    }

    /// Check whether all accounts allow `count` events. Return their new due times, which the caller must store to charge the events, or
    /// None if an account is exhausted. `dues` provides the present due times, and is not read beyond an exhausted account.
    ///
    /// # Errors
    /// The first error that `dues` yields.
    pub fn admit<E>(
        &self,
        dues: impl IntoIterator<Item = Result<f64, E>>,
        now: f64,
        count: u32,
    ) -> Result<Option<BucketStates>, E> {
        let mut next = BucketStates::default();
        for ((next, gcra), due) in next.iter_mut().zip(&self.0).zip(dues) {
            let Some(charged) = gcra.admit(due?, now, count) else { return Ok(None) };
            *next = charged;
        }
        Ok(Some(next))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::RateLimit;

    #[test]
    fn rate_limiter_charges_an_event_to_all_of_its_buckets_or_to_none() {
        let limit = RateLimit::new(&[(1.0, 2.0), (1.0, 1.0)]).unwrap();
        let admit = |dues: [f64; 2]| limit.admit(dues.map(Ok::<_, Infallible>), 10.0, 1).unwrap();
        let after = admit([0.0, 0.0]).unwrap();
        assert_eq!(after[..2], [11.0, 11.0]);
        assert_eq!(admit([after[0], after[1]]), None, "the second account has no burst");
        assert!(admit([after[0], 0.0]).is_some());
    }

    #[test]
    fn rate_limiter_does_not_read_further_buckets_after_an_exhausted_one() {
        let limit = RateLimit::new(&[(1.0, 1.0), (1.0, 1.0)]).unwrap();
        assert_eq!(limit.admit([Ok(99.0), Err("unread")], 10.0, 1), Ok(None));
        assert_eq!(limit.admit([Ok(0.0), Err("read")], 10.0, 1), Err("read"));
    }
}
