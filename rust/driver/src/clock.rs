//! System clocks.

use std::time::{SystemTime, UNIX_EPOCH};

use palaver_gossip::Time;
use palaver_gossip::engine::ClockReading;
use rustix::time::{ClockId, clock_gettime};

/// Return the monotonic clock in seconds, as Python's `time.monotonic` does.
pub(crate) fn monotonic() -> f64 {
    seconds(ClockId::Monotonic)
}

/// Return the CPU time of this thread in seconds.
pub(crate) fn thread_cpu() -> f64 {
    seconds(ClockId::ThreadCPUTime)
}

fn seconds(clock: ClockId) -> f64 {
    let time = clock_gettime(clock);
    time.tv_sec as f64 + time.tv_nsec as f64 * 1e-9
}

fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Return the current time for the engine.
pub(crate) fn moment() -> ClockReading {
    // The kernel's clock is finite and not negative.
    ClockReading { now: Time::new(monotonic()).unwrap_or(Time::ZERO), unix_millis: unix_millis() }
}
