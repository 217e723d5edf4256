//! The monotonic clock, and a timer that is more precise than the milliseconds of epoll.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::time::{Duration, Instant};

#[cfg(not(target_vendor = "apple"))]
use libc::CLOCK_MONOTONIC as PYTHON_CLOCK;
#[cfg(target_vendor = "apple")]
use libc::CLOCK_UPTIME_RAW as PYTHON_CLOCK; // the clock of mach_absolute_time

/// Return the monotonic clock in seconds, as Python's `time.monotonic` does.
pub fn monotonic() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is writable. The call cannot fail with a valid clock.
    unsafe { libc::clock_gettime(PYTHON_CLOCK, &raw mut time) };
    time.tv_sec as f64 + time.tv_nsec as f64 * 1e-9
}

/// Timer of an event loop, which must poll `descriptor` if there is one, and wait no longer than `poll_timeout`.
pub struct Timer {
    descriptor: Option<OwnedFd>,
    /// Expiry of a timer without a descriptor.
    due: Option<Instant>,
}

impl Timer {
    /// Create a timer that is not set.
    pub fn new() -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if crate::selection::is_linux() {
            use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};
            let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
            return Ok(Self { descriptor: Some(timer), due: None });
        }
        Ok(Self { descriptor: None, due: None })
    }

    /// Return the descriptor that becomes readable when the timer expires.
    pub fn descriptor(&self) -> Option<RawFd> {
        self.descriptor.as_ref().map(AsRawFd::as_raw_fd)
    }

    /// Wake the event loop once after `delay`.
    pub fn set(&mut self, delay: Duration) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if let Some(timer) = &self.descriptor {
            use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};
            let delay = delay.max(Duration::from_nanos(1)); // 0 would disable the timer
            let once =
                Itimerspec { it_interval: Timespec::default(), it_value: delay.try_into().map_err(io::Error::other)? };
            timerfd_settime(timer, TimerfdTimerFlags::empty(), &once)?;
            return Ok(());
        }
        self.due = Instant::now().checked_add(delay);
        Ok(())
    }

    /// Return the timeout for the next poll, at most `longest`.
    pub fn poll_timeout(&mut self, longest: Duration) -> Duration {
        let left = self.due.map_or(longest, |due| due.saturating_duration_since(Instant::now()));
        self.due.take_if(|_| left.is_zero());
        left.min(longest)
    }
}
