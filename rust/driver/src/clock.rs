//! System clocks.

use std::time::{SystemTime, UNIX_EPOCH};

use palaver_gossip::engine::ClockReading;
use palaver_gossip::{MapTime, Time};
pub(crate) use palaver_platform::monotonic;
use rustix::time::{ClockId, clock_gettime};

/// Return the CPU time of this thread in seconds.
pub(crate) fn thread_cpu() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 * 1e-9
}

fn unix_micros() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// Return the current time for a write to the shared map.
pub(crate) fn map_time() -> MapTime {
    // The kernel's clock is finite and not negative.
    MapTime { now: Time::new(monotonic()).unwrap_or(Time::ZERO), unix_micros: unix_micros() }
}

/// Return the current time for the engine.
pub(crate) fn moment() -> ClockReading {
    let MapTime { now, unix_micros } = map_time();
    ClockReading { now, unix_millis: unix_micros / 1_000 }
}
