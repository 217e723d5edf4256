//! Watchdog for the application: a node whose event loop has stalled must not look healthy to nodes that would send work to it.

/// Watchdog that measures the time since the last heartbeat of the application's event loop. Stalls of the whole process do not count.
#[derive(Debug)]
pub(crate) struct LoopWatchdog {
    blocked_after: f64,
    leave_after: f64,
    heartbeats: u64,
    last_check: f64,
    silence: f64,
    pub(crate) is_blocked: bool,
}

/// State change of the application's event loop, with the seconds since its latest heartbeat.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum WatchdogEvent {
    Blocked(f64),
    Unblocked(f64),
    /// The event loop has been blocked for so long that the node must leave the cluster.
    Expired(f64),
}

/// Maximum interval between checks, in seconds. Any gap beyond twice this interval is a process stall, not blamed on the event loop.
pub(crate) const CHECK_INTERVAL: f64 = 0.5;

impl LoopWatchdog {
    pub(crate) fn new(blocked_after: f64, leave_after: f64) -> Self {
        Self { blocked_after, leave_after, heartbeats: 0, last_check: 0.0, silence: 0.0, is_blocked: false }
    }

    /// Return whether the watchdog is armed, which the first heartbeat of the application's event loop does.
    pub(crate) fn is_armed(&self) -> bool {
        self.heartbeats > 0
    }

    /// Return the state change of the application's event loop since the last call, if any. `heartbeats` is the total count so far.
    pub(crate) fn check(&mut self, heartbeats: u64, now: f64) -> Option<WatchdogEvent> {
        let gap = (now - self.last_check).clamp(0.0, 2.0 * CHECK_INTERVAL);
        self.last_check = now;
        if heartbeats == self.heartbeats {
            if !self.is_armed() {
                return None;
            }
            self.silence += gap;
            if self.silence > self.leave_after {
                return Some(WatchdogEvent::Expired(self.silence));
            }
            if self.silence > self.blocked_after && !self.is_blocked {
                self.is_blocked = true;
                return Some(WatchdogEvent::Blocked(self.silence));
            }
            return None;
        }
        self.heartbeats = heartbeats;
        let silent = std::mem::take(&mut self.silence);
        std::mem::take(&mut self.is_blocked).then_some(WatchdogEvent::Unblocked(silent + gap))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_reports_blocked_unblocked_and_expired_after_the_first_heartbeat() {
        let mut watchdog = LoopWatchdog::new(3.0, 10.0);
        assert_eq!(watchdog.check(0, 100.0), None);
        assert_eq!(watchdog.check(1, 100.5), None);
        let mut now = 100.5;
        let mut changes = Vec::new();
        while changes.is_empty() {
            now += CHECK_INTERVAL;
            changes.extend(watchdog.check(1, now));
        }
        assert_eq!(changes, [WatchdogEvent::Blocked(3.5)]);
        assert!(watchdog.is_blocked);
        assert_eq!(watchdog.check(2, now + CHECK_INTERVAL), Some(WatchdogEvent::Unblocked(4.0)));
        assert!(!watchdog.is_blocked);
        now += CHECK_INTERVAL;
        let mut last = None;
        for _ in 0..21 {
            now += CHECK_INTERVAL;
            last = watchdog.check(2, now).or(last);
        }
        assert_eq!(last, Some(WatchdogEvent::Expired(10.5)));
    }

    #[test]
    fn the_watchdog_ignores_a_stall_of_the_whole_process() {
        let mut watchdog = LoopWatchdog::new(3.0, 10.0);
        watchdog.check(1, 5.0);
        assert_eq!(watchdog.check(1, 3_600.0), None);
        assert_eq!(watchdog.check(2, 3_600.5), None);
    }
}
