//! Measurement of the wall time in which the media thread does not wait for work.
//!
//! CPU time would make a thread look idle that the scheduler or a CPU limit keeps from running.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Total busy time of one thread, which other threads can read even while that thread is stalled.
#[derive(Default)]
pub(crate) struct BusyTime(Mutex<Periods>);

#[derive(Default)]
struct Periods {
    /// Total duration of the busy periods that have ended.
    finished: Duration,
    /// Start of the current busy period. While the thread waits, this is the end of its timeout.
    busy_from: Option<Instant>,
}

impl BusyTime {
    /// Run `wait`, which blocks for at most `timeout`, and count that time as idle. Any delay beyond the timeout counts as busy.
    pub(crate) fn idle<T>(&self, timeout: Duration, wait: impl FnOnce() -> T) -> T {
        if timeout.is_zero() {
            return wait();
        }
        self.lock().begin_wait(timeout, Instant::now());
        let result = wait();
        self.lock().end_wait(Instant::now());
        result
    }

    pub(crate) fn total(&self) -> Duration {
        self.lock().total(Instant::now())
    }

    fn lock(&self) -> MutexGuard<'_, Periods> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Periods {
    fn begin_wait(&mut self, timeout: Duration, now: Instant) {
        (self.finished, self.busy_from) = (self.total(now), Some(now + timeout));
    }

    fn end_wait(&mut self, now: Instant) {
        self.busy_from = self.busy_from.min(Some(now));
    }

    fn total(&self, now: Instant) -> Duration {
        self.finished + self.busy_from.map_or(Duration::ZERO, |from| now.saturating_duration_since(from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_thread_load_counts_work_and_late_wake_ups_as_busy_but_not_waiting() {
        let (mut periods, start, millis) = (Periods::default(), Instant::now(), Duration::from_millis);
        periods.begin_wait(millis(100), start);
        periods.end_wait(start + millis(40));
        periods.begin_wait(millis(10), start + millis(45));
        assert_eq!(periods.total(start + millis(50)), millis(5));
        assert_eq!(periods.total(start + millis(75)), millis(25), "the thread has not woken up yet");
        periods.end_wait(start + millis(85));
        assert_eq!(periods.total(start + millis(86)), millis(36));
    }
}
