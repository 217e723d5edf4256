//! Timers of the engine, and its clock, which excludes the time for which this process has stalled. Cancelled timers stay in the heap:
//! their handlers check whether they still apply.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::flap::Evidence;
use super::message_sending::LogKey;
use crate::{NodeId, Time};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Start of a protocol period: probe the next member.
    NextProbe,
    /// Timeout of the probe with this nonce: try indirect probes, or suspect the target if those have failed, too.
    ProbeTimeout(u32),
    /// Timeout of an indirect probe on behalf of another member: send that member a nack.
    IndirectProbeTimeout(u32),
    Gossip,
    /// Declare an unreachable member dead.
    DeathTimeout(NodeId, u64),
    /// End of the wait for accusers from a second availability zone: declare the member unreachable on the accusations of one zone.
    SecondZoneTimeout(NodeId, u64),
    /// Next step towards a local verdict on a member, with the start of the suspicion and the number of further probes so far.
    Recheck(NodeId, Time, u8),
    /// Probe the next batch of members in a roll call.
    RollCall,
    /// Contact a dead member or a seed, so that partitions heal.
    Heal,
    /// Re-sign this node's record before it expires.
    Renewal,
    /// Report the batched membership changes to the application.
    ViewReport,
    /// Remove old tombstones, suspicions and the like.
    Sweep,
    /// Retry joining through the seeds.
    Join,
    /// Ask silent seeds why they do not answer.
    Inquiries,
    /// Retransmit the leave message, or stop the node after the leave timeout.
    Leave,
    /// End of flap damping for a recovered member: show it as alive, unless it has failed again.
    FlapHoldEnd(Evidence, NodeId, u64),
    /// Check whether this node is still hidden.
    SelfView,
    /// Gossip this node's load if it has changed significantly.
    LoadReport,
    /// Start another anti-entropy exchange, after one that has transferred many records.
    AntiEntropy,
    /// Check an anti-entropy exchange that has got no reply yet.
    SyncCheck,
    /// Run a round of an outgoing log.
    Send(LogKey),
    /// Send the delayed acknowledgements of batches.
    Acknowledge,
    /// Look for holes in incoming logs, and for lost origins.
    Repair,
    /// Ask members where their streams begin.
    Subscription,
    /// Greet the addresses of seeds that have just left.
    VacantSeed,
    /// Timeout of a flush.
    Flush,
    /// Look for requests that have failed.
    Requests,
    /// Compare the shared map with another holder.
    MapRound,
    /// End of the pause after a push of writes to the shared map.
    MapPush,
    /// End of the time to live of an entry of the shared map.
    MapExpiry,
    /// Timeout of the request with this id in a repair of the shared map.
    MapRepair(u64),
    /// Sign a record with the tags that have changed since the last one.
    PublishTags,
    /// Ask for the tags that members' records have only the hash of.
    FetchTags,
}

/// Time of a recurring timer that can be moved forward. Timers that it has superseded stay in the heap, and do not ring.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Alarm(Option<Time>);

impl Alarm {
    /// Set the alarm to `at` unless it rings sooner. Return whether the caller must set a timer.
    pub(super) fn advance_to(&mut self, at: Time) -> bool {
        let is_sooner = self.0.is_none_or(|set| at < set);
        if is_sooner {
            self.0 = Some(at);
        }
        is_sooner
    }

    /// Return whether the alarm is due, and clear it if so.
    pub(super) fn rings(&mut self, now: Time) -> bool {
        self.0.take_if(|at| at.seconds() <= now.seconds() + ROUNDING).is_some()
    }
}

/// Tolerance for rounding errors of the clock conversion, in seconds, so that a timer is due at its own deadline.
pub(super) const ROUNDING: f64 = 1e-6;

/// Timers of one engine, by the engine's own clock.
#[derive(Debug, Clone, Default)]
pub(super) struct Timers {
    /// Timers with a serial number, so that simultaneous ones fire in the order in which they were set.
    heap: BinaryHeap<Reverse<(Time, u64, Timer)>>,
    count: u64,
}

impl Timers {
    pub(super) fn set(&mut self, at: Time, timer: Timer) {
        self.count += 1;
        self.heap.push(Reverse((at, self.count, timer)));
    }

    pub(super) fn next(&self) -> Option<Time> {
        self.heap.peek().map(|Reverse((at, ..))| *at)
    }

    /// Remove and return the next timer that is due at `now`.
    pub(super) fn pop(&mut self, now: Time) -> Option<Timer> {
        if self.next()?.seconds() > now.seconds() + ROUNDING {
            return None;
        }
        self.heap.pop().map(|Reverse((.., timer))| timer)
    }
}

/// Number of process stalls that the clock remembers, for converting past times to the caller's clock.
const MAX_STALLS: usize = 16;

/// The engine's clock: monotonic time without the stalls of this process, so that no timer expires during one.
#[derive(Debug, Clone)]
pub(super) struct EngineClock {
    /// Current time, without the stalls of this process.
    pub(super) now: Time,
    /// Unix time in milliseconds.
    pub(super) unix_millis: u64,
    /// Total duration of all stalls in seconds.
    paused: f64,
    /// Latest stalls of this process, each as (start in engine time, total duration of all earlier stalls), in seconds.
    pauses: VecDeque<(f64, f64)>,
}

impl EngineClock {
    pub(super) fn new(now: Time, unix_millis: u64) -> Self {
        Self { now, unix_millis, paused: 0.0, pauses: VecDeque::new() }
    }

    /// Advance to `now`. If the timer at `due` is more than `limit` late, return the delay in seconds and exclude it from engine time.
    pub(super) fn advance(&mut self, now: Time, due: Option<Time>, limit: f64) -> Option<f64> {
        let inner = now.seconds() - self.paused;
        let late = due.map_or(0.0, |due| inner - due.seconds());
        if late > limit {
            if self.pauses.len() == MAX_STALLS {
                self.pauses.pop_front();
            }
            self.pauses.push_back((inner - late, self.paused));
            self.paused += late;
        }
        let inner = Time::new((now.seconds() - self.paused).max(self.now.seconds()));
        self.now = inner.expect("not below a time that was valid");
        (late > limit).then_some(late)
    }

    /// Convert a past engine time to the caller's clock. Zero stands for never, and remains zero.
    pub(super) fn to_caller(&self, past: Time) -> Time {
        if past == Time::ZERO {
            return past;
        }
        let later = self.pauses.iter().find(|(at, _)| *at > past.seconds());
        let paused = later.map_or(self.paused, |(_, before)| *before);
        past.after(paused)
    }

    /// Return the duration of a stall that has ended within the last `seconds`, or zero.
    pub(super) fn recent_stall(&self, seconds: f64) -> f64 {
        let recent = self.pauses.back().filter(|(at, _)| self.now.seconds() - at < seconds);
        recent.map_or(0.0, |(_, before)| self.paused - before)
    }

    /// Convert a future engine time to the caller's clock.
    pub(super) fn future_to_caller(&self, inner: Time) -> Time {
        inner.after(self.paused)
    }

    /// Return the engine time that is `seconds` from now.
    pub(super) fn after(&self, seconds: f64) -> Time {
        self.now.after(seconds.max(0.0))
    }

    /// Throttle an action to one per `seconds`: return whether `last` is that long ago, and set `last` to now if so.
    pub(super) fn allows(&self, last: &mut Option<Time>, seconds: f64) -> bool {
        let allows = last.is_none_or(|last| self.now.since(last) >= seconds);
        if allows {
            *last = Some(self.now);
        }
        allows
    }

    pub(super) fn unix_seconds(&self) -> u64 {
        self.unix_millis / 1000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(seconds: f64) -> Time {
        Time::new(seconds).unwrap()
    }

    #[test]
    fn timers_fire_by_deadline_and_ties_in_insertion_order() {
        let mut timers = Timers::default();
        for (at, timer) in [(2.0, Timer::Heal), (1.0, Timer::ViewReport), (1.0, Timer::Join)] {
            timers.set(time(at), timer);
        }
        assert_eq!(timers.pop(time(0.5)), None);
        let order: Vec<_> = std::iter::from_fn(|| timers.pop(time(3.0))).collect();
        assert_eq!(order, [Timer::ViewReport, Timer::Join, Timer::Heal]);
    }

    #[test]
    fn gossip_engine_clock_skips_a_process_stall_but_not_a_small_delay() {
        let mut clock = EngineClock::new(time(10.0), 0);
        assert_eq!(clock.advance(time(11.9), Some(time(11.0)), 1.0), None);
        assert_eq!(clock.now, time(11.9));
        assert_eq!(clock.advance(time(32.0), Some(time(12.0)), 1.0), Some(20.0));
        assert_eq!(clock.now, time(12.0));
        assert_eq!(clock.future_to_caller(time(13.0)), time(33.0));
    }

    #[test]
    fn gossip_engine_clock_adds_skipped_process_stalls_when_converting_past_times_to_the_callers_clock() {
        let mut clock = EngineClock::new(time(10.0), 0);
        for (now, due) in [(120.0, 20.0), (135.0, 34.0), (1_050.0, 50.0)] {
            clock.advance(time(now), Some(time(due)), 2.0);
        }
        let converted = [0.0, 15.0, 20.0, 30.0, 50.0].map(|past| clock.to_caller(time(past)).seconds());
        assert_eq!(converted, [0.0, 15.0, 120.0, 130.0, 1_050.0]);
        for pause in 0..40 {
            let due = clock.now;
            clock.advance(time(2_000.0 + 100.0 * f64::from(pause)), Some(due), 1.0);
        }
        assert_eq!(clock.pauses.len(), MAX_STALLS);
        assert_eq!(clock.to_caller(clock.now), time(5_900.0));
    }

    #[test]
    fn a_gossip_timer_is_due_at_its_deadline_after_any_process_stalls() {
        let mut clock = EngineClock::new(time(0.1), 0);
        let mut rng = crate::rng::Rng::new(1);
        let mut now = 0.1;
        for _ in 0..1_000 {
            let mut timers = Timers::default();
            timers.set(clock.after(rng.unit()), Timer::Heal);
            now += 3.0 * rng.unit();
            clock.advance(time(now), timers.next(), 1.0);
            if let Some(due) = timers.next() {
                now = now.max(clock.future_to_caller(due).seconds());
                clock.advance(time(now), timers.next(), 1.0);
                assert_eq!(timers.pop(clock.now), Some(Timer::Heal));
            }
        }
    }
}
