//! Overload detection for the thread of a shard, and the budget of work that the thread then keeps to.
//!
//! A thread is overloaded if its input waits, or is lost, for several samples in a row without the delay shrinking. A busy thread that keeps
//! up is not overloaded, and neither is one that catches up after a stall. The thread's capacity is unknown and can change, so the budget
//! is found by trial: it falls by a factor on overload, and grows again after a backoff. `tracks::shedding` fits the video into the budget.

use std::time::{Duration, Instant};

/// Minimum duration of a `LoadSample`. A stall of any length yields a single sample.
pub const LOAD_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Delay from which a thread counts as behind. The jitter buffers of audio hide a shorter one.
const MAX_DELAY: Duration = Duration::from_millis(40);
/// Number of late samples in a row that show an overload. A lower budget needs as long to take effect, because it causes key frames.
const LATE_SAMPLES: u32 = 5;
/// Number of late samples that lower the budget of a thread that already sheds, if it loses input or has a delay of `SEVERE_DELAY`.
const SEVERE_SAMPLES: u32 = 3;
const SEVERE_DELAY: Duration = Duration::from_millis(150);
/// Share by which the delay must shrink with each sample for the thread to count as catching up.
const CATCH_UP_SHARE: f64 = 0.05;
/// Budget after an overload, relative to the work that has caused the overload.
const DECREASE: f64 = 0.7;
/// Smallest budget, in packets per second. Growth by a factor would not leave a budget of zero.
const MIN_BUDGET: f64 = 600.0;
/// Busy share from which a thread counts as full. Lost input of a less busy thread has other causes, such as a wrong checksum.
const FULL: f64 = 0.8;
/// Busy share that the growth of the budget must not be expected to exceed.
const MAX_BUSY: f64 = 0.9;
/// Weight of the latest sample in the average busy share.
const SMOOTHING: f64 = 0.1;
/// Time after a late sample in which no video rises.
const SETTLING_TIME: Duration = Duration::from_secs(2);
/// Limits of the time from an overload to the first growth of the budget. The time doubles when growth has caused the overload.
const MIN_BACKOFF: Duration = Duration::from_secs(4);
const MAX_BACKOFF: Duration = Duration::from_secs(32);
/// Time without overload after which the backoff starts at its minimum again.
const STABLE_PERIOD: Duration = Duration::from_secs(60);
/// Interval at which the budget grows. A higher layer needs a key frame, and often a bandwidth probe, before it causes load.
const GROWTH_INTERVAL: Duration = Duration::from_secs(2);
/// Share by which the budget grows at first. Every second growth in a row adds the same share.
const GROWTH: f64 = 0.1;
/// Interval at which the budget is divided again, because tracks and subscribers come and go.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);

/// Measurement of how well the thread of a shard has kept up with its work since the previous sample.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadSample {
    /// Time for which the oldest unfinished work has waited. Zero if the thread has finished all work at least once.
    pub delay: Duration,
    /// Whether the kernel has dropped datagrams for the thread.
    pub has_lost_input: bool,
    /// Share of the time in which the thread did not wait for work, from 0 to 1.
    pub busy: f64,
}

/// Work that a shard may do, in forwarded packets per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct WorkBudget {
    pub(crate) work: f64,
    /// Whether videos may get higher layers if the budget allows it.
    pub(crate) may_rise: bool,
}

/// Controller of a shard's `WorkBudget`. The caller must apply each budget that `record` returns, and then call `record_plan`.
#[derive(Default)]
pub(crate) struct OverloadController {
    /// Number of late samples in a row, and the delay of the first one.
    streak: Option<(u32, Duration)>,
    /// Moving average of `LoadSample::busy`.
    busy: f64,
    shedding: Option<Shedding>,
    /// Time of the latest overload, and the backoff that has followed. Outlasts `shedding`, whose end may cause the next overload.
    last_overload: Option<(Instant, Duration)>,
}

struct Shedding {
    /// Budget in forwarded packets per second.
    work: f64,
    late_at: Instant,
    next_plan: Instant,
    next_growth: Instant,
    /// Number of times that the budget has grown since the latest overload.
    growths: u32,
}

impl OverloadController {
    /// Return whether the shard is behind, or has a budget because it was.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.shedding.is_some()
    }

    /// Process a sample. Return the budget if it has to be divided now. `work` returns the shard's present work.
    pub(crate) fn record(
        &mut self,
        sample: LoadSample,
        work: impl FnOnce() -> f64,
        now: Instant,
    ) -> Option<WorkBudget> {
        self.busy += SMOOTHING * (sample.busy - self.busy);
        if self.falls_behind(sample) {
            self.decrease(work(), now);
        }
        let shedding = self.shedding.as_mut()?;
        if self.streak.is_some() {
            shedding.late_at = now;
        }
        let may_rise = now >= shedding.late_at + SETTLING_TIME;
        if may_rise && now >= shedding.next_growth && self.busy < FULL {
            shedding.growths += 1;
            shedding.work *= (1.0 + GROWTH * f64::from(shedding.growths.div_ceil(2))).min(MAX_BUSY / self.busy);
            (shedding.next_growth, shedding.next_plan) = (now + GROWTH_INTERVAL, now);
        }
        (now >= shedding.next_plan).then(|| {
            shedding.next_plan = now + PLAN_INTERVAL;
            WorkBudget { work: shedding.work, may_rise }
        })
    }

    /// Record whether the latest budget has left any video limited. Shedding ends once it has not, and the thread has kept up for a while.
    pub(crate) fn record_plan(&mut self, has_limits: bool, now: Instant) {
        self.shedding.take_if(|shedding| !has_limits && now >= shedding.late_at + MIN_BACKOFF);
    }

    /// Add a sample to the streak of late ones. Return whether the streak shows an overload.
    fn falls_behind(&mut self, sample: LoadSample) -> bool {
        let is_losing = sample.has_lost_input && sample.busy >= FULL;
        if sample.delay < MAX_DELAY && !is_losing {
            self.streak = None;
            return false;
        }
        let is_severe = self.shedding.is_some() && (is_losing || sample.delay >= SEVERE_DELAY);
        let needed = if is_severe { SEVERE_SAMPLES } else { LATE_SAMPLES };
        let (count, first_delay) = self.streak.map_or((1, sample.delay), |(count, delay)| (count + 1, delay));
        if count < needed {
            self.streak = Some((count, first_delay));
            return false;
        }
        self.streak = Some((1, sample.delay));
        is_losing || sample.delay >= first_delay.mul_f64(1.0 - CATCH_UP_SHARE * f64::from(needed - 1))
    }

    fn decrease(&mut self, work: f64, now: Instant) {
        let has_risen = self.shedding.as_ref().is_none_or(|shedding| shedding.growths > 0);
        let backoff = match self.last_overload.filter(|&(at, _)| now < at + STABLE_PERIOD) {
            Some((_, backoff)) if has_risen => (2 * backoff).min(MAX_BACKOFF),
            Some((_, backoff)) => backoff,
            None => MIN_BACKOFF,
        };
        self.last_overload = Some((now, backoff));
        self.shedding = Some(Shedding {
            work: (DECREASE * work).max(MIN_BUDGET),
            late_at: now,
            next_plan: now,
            next_growth: now + backoff,
            growths: 0,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Initial capacity of a thread, in packets per second.
    const CAPACITY: f64 = 100e3;

    /// Model of a thread whose work is the smaller of demand and budget. Work is relative to `CAPACITY`.
    struct Thread {
        controller: OverloadController,
        now: Instant,
        demand: f64,
        capacity: f64,
        /// Whether the thread has a CPU quota, under which it looks idle until it falls behind.
        has_quota: bool,
        budget: f64,
        /// Waiting time of the oldest input, in seconds.
        delay: f64,
        longest_delay: f64,
        decreases: u32,
    }

    impl Thread {
        fn new(demand: f64, has_quota: bool) -> Self {
            Self {
                controller: OverloadController::default(),
                now: Instant::now(),
                demand,
                capacity: 1.0,
                has_quota,
                budget: f64::INFINITY,
                delay: 0.0,
                longest_delay: 0.0,
                decreases: 0,
            }
        }

        fn work(&self) -> f64 {
            self.demand.min(self.budget)
        }

        fn run(&mut self, seconds: u32) {
            (self.longest_delay, self.decreases) = (0.0, 0);
            for _ in 0..10 * seconds {
                self.now += LOAD_SAMPLE_INTERVAL;
                let (work, load) = (self.work(), self.work() / self.capacity);
                self.delay = (self.delay + LOAD_SAMPLE_INTERVAL.as_secs_f64() * (1.0 - 1.0 / load)).max(0.0);
                self.longest_delay = self.longest_delay.max(self.delay);
                let calm_busy = if self.has_quota { 0.1 } else { load };
                let busy = if self.delay > 0.0 { 1.0 } else { calm_busy };
                let sample = LoadSample { delay: Duration::from_secs_f64(self.delay), has_lost_input: false, busy };
                if let Some(budget) = self.controller.record(sample, || work * CAPACITY, self.now) {
                    let budget = budget.work / CAPACITY;
                    self.decreases += u32::from(budget < work - 1e-9);
                    self.controller.record_plan(budget < self.demand, self.now);
                    self.budget = if self.controller.is_overloaded() { budget } else { f64::INFINITY };
                }
            }
        }
    }

    #[test]
    fn busy_thread_that_catches_up_after_a_stall_is_not_overloaded() {
        for (demand, stall) in [(0.99, 0.0), (0.8, 0.3), (0.6, 1.0), (0.2, 5.0)] {
            let mut thread = Thread { delay: stall, ..Thread::new(demand, false) };
            thread.run(10);
            assert_eq!((thread.decreases, thread.delay), (0, 0.0), "at a load of {demand}");
        }
    }

    #[test]
    fn thread_at_twice_its_capacity_catches_up_within_seconds_and_then_keeps_a_steady_budget() {
        let mut thread = Thread::new(2.0, false);
        thread.run(3);
        assert!(thread.longest_delay < 0.4 && thread.delay == 0.0, "{} s", thread.longest_delay);
        thread.run(300);
        assert_eq!((thread.decreases, thread.longest_delay), (0, 0.0));
        assert!(thread.work() >= FULL && thread.controller.is_overloaded());
    }

    #[test]
    fn thread_with_a_cpu_quota_tries_a_higher_budget_rarely_and_briefly() {
        let mut thread = Thread::new(2.0, true);
        thread.run(60);
        thread.run(300);
        assert!(thread.decreases <= 8 && thread.longest_delay < 0.2, "{} {}", thread.decreases, thread.longest_delay);
    }

    #[test]
    fn shedding_ends_when_the_load_goes_or_the_capacity_returns() {
        for (demand, capacity, seconds) in [(0.5, 1.0, 5), (2.0, 3.0, 20)] {
            let mut thread = Thread::new(2.0, false);
            thread.run(30);
            (thread.demand, thread.capacity) = (demand, capacity);
            thread.run(seconds);
            assert!(!thread.controller.is_overloaded());
            assert_eq!((thread.decreases, thread.work()), (0, demand));
        }
    }

    #[test]
    fn lost_input_is_an_overload_only_if_it_lasts_and_the_thread_is_full() {
        for (samples, busy, is_overloaded) in [(5, 0.9, true), (4, 0.9, false), (50, 0.3, false)] {
            let (mut controller, now) = (OverloadController::default(), Instant::now());
            for _ in 0..samples {
                controller.record(LoadSample { delay: Duration::ZERO, has_lost_input: true, busy }, || 1.0, now);
            }
            assert_eq!(controller.is_overloaded(), is_overloaded);
        }
    }
}
