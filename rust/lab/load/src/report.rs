//! Results of a run.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

/// Maximum number of different refusals. All others are counted as "others".
const MAX_REASONS: usize = 32;
/// Number of bytes kept of the first message with each refusal.
const SAMPLE: usize = 300;
/// Maximum duration in nanoseconds: 100 s. Longer ones are recorded as this value.
const LONGEST: u64 = 100_000_000_000;

/// Histogram of durations with a precision of 0.1 %.
pub(crate) struct Durations(Histogram<u64>);

impl Default for Durations {
    fn default() -> Self {
        Self(Histogram::new_with_bounds(100, LONGEST, 3).expect("the bounds are constants that fit"))
    }
}

impl Durations {
    pub(crate) fn add(&mut self, nanoseconds: u64) {
        self.0.saturating_record(nanoseconds);
    }

    pub(crate) fn clear(&mut self) {
        self.0.reset();
    }

    fn buckets(&self) -> Vec<(u64, u64)> {
        self.0.iter_recorded().map(|step| (step.value_iterated_to(), step.count_at_value())).collect()
    }
}

/// Results of a stage during the measurement. Histograms consist of pairs: a duration in nanoseconds, and how often it occurred.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// Name of the stage.
    pub name: String,
    /// Messages sent, or clients connected in a churning stage.
    pub sent: u64,
    /// Messages among them that were delivered by the end of the run.
    pub arrived: u64,
    /// Messages delivered during the measurement, whenever they were sent.
    pub in_time: u64,
    /// Replies received.
    pub replies: u64,
    /// Messages refused while in transit.
    pub refused: u64,
    /// Deliveries and replies lost: a later request was answered before them, or there was no progress for ten seconds.
    pub lost: u64,
    /// Deliveries and replies lost because the sender was disconnected.
    pub cut: u64,
    /// Deliveries, replies and joins missing at the end of the draining phase.
    pub undrained: u64,
    /// Time of the first refused or lost message since the start of the measurement, and the number of messages delivered after that.
    pub limited: Option<(u64, u64)>,
    /// Open-loop messages (or bursts) that were due, but not sent, at the end of the measurement.
    pub overdue: u64,
    /// Open-loop messages skipped, because too many were in transit.
    pub left_out: u64,
    /// Latency from sending to delivery, from the scheduled time in an open loop, or the duration of joining in a churning stage.
    pub latency: Vec<(u64, u64)>,
    /// Latency of replies.
    pub reply_latency: Vec<(u64, u64)>,
    /// Delay of open-loop messages before sending.
    pub lateness: Vec<(u64, u64)>,
}

/// Report of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Results of all stages, in the order of the plan.
    pub stages: Vec<Figures>,
    /// Clients that joined, without churning ones.
    pub ready: u64,
    /// Clients that could not join.
    pub failed: u64,
    /// Duration of joining for each client, without churning ones.
    pub ready_after: Vec<(u64, u64)>,
    /// Time from the start of the run until each client had joined.
    pub ready_since_start: Vec<(u64, u64)>,
    /// Time from the start of the run until all clients had joined and no more data arrived, in nanoseconds.
    pub settled: u64,
    /// Refusals: reason, number, first message, and maximum time before a retry in milliseconds.
    pub errors: Vec<(String, u64, String, Option<u64>)>,
    /// Close codes of connections that should have stayed open (1006: no close frame), and their numbers.
    pub closes: Vec<(u16, u64)>,
    /// Time from disconnection until a client had joined again.
    pub pauses: Vec<(u64, u64)>,
    /// Clients that had to start a new session when they reconnected.
    pub anew: u64,
    /// Redirect targets for joining clients ([`crate::Plan::moved`]), and their numbers.
    pub moves: Vec<(String, u64)>,
    /// Unexpected messages received.
    pub others: u64,
    /// Duration of the measurement in nanoseconds.
    pub measured: u64,
    /// CPU time of the load thread during the measurement, in nanoseconds.
    pub cpu: u64,
    /// Time for which the load thread was ready to run during the measurement, but had no processor, in nanoseconds.
    pub waited: u64,
    /// Duration of the connecting phase in nanoseconds.
    pub entry: u64,
    /// CPU time of the load thread during that phase, in nanoseconds.
    pub entry_cpu: u64,
    /// Time for which the load thread waited for a processor during that phase, in nanoseconds.
    pub entry_waited: u64,
    /// Whether the caller stopped the run early.
    pub stopped: bool,
}

/// Results of a stage during a run.
#[derive(Default)]
pub(crate) struct Stage {
    /// All results except name, limit and histograms.
    pub(crate) figures: Figures,
    /// Time of the first refused or lost message, and the number of messages delivered before.
    limited: Option<(u64, u64)>,
    pub(crate) latency: Durations,
    pub(crate) reply_latency: Durations,
    pub(crate) lateness: Durations,
}

impl Stage {
    /// Reset the results at `now`. A limit that was reached before counts from `now` on.
    pub(crate) fn clear(&mut self, now: u64) {
        self.figures = Figures::default();
        self.limited = self.limited.map(|_| (now, 0));
        self.latency.clear();
        self.reply_latency.clear();
        self.lateness.clear();
    }

    pub(crate) fn limit(&mut self, now: u64) {
        self.limited.get_or_insert((now, self.figures.in_time));
    }

    /// Return the results of a measurement that started at `began`.
    pub(crate) fn report(&self, name: &str, began: u64) -> Figures {
        let since = |(at, before): (u64, u64)| (at.saturating_sub(began), self.figures.in_time - before);
        Figures {
            name: name.into(),
            limited: self.limited.map(since),
            latency: self.latency.buckets(),
            reply_latency: self.reply_latency.buckets(),
            lateness: self.lateness.buckets(),
            ..self.figures.clone()
        }
    }
}

struct Refusals {
    count: u64,
    sample: String,
    after: Option<u64>,
}

/// Results that do not belong to a stage.
#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) ready_after: Durations,
    pub(crate) ready_since_start: Durations,
    pub(crate) pauses: Durations,
    pub(crate) anew: u64,
    errors: BTreeMap<String, Refusals>,
    closes: BTreeMap<u16, u64>,
}

impl Notes {
    /// Count a refusal. `after` is the time before a retry in milliseconds.
    pub(crate) fn refused(&mut self, reason: &str, message: &[u8], after: Option<u64>) {
        let full = self.errors.len() >= MAX_REASONS && !self.errors.contains_key(reason);
        let reason = if full { "others" } else { reason };
        let sample = || String::from_utf8_lossy(&message[..message.len().min(SAMPLE)]).into_owned();
        let found = self.errors.entry(reason.into());
        let found = found.or_insert_with(|| Refusals { count: 0, sample: sample(), after: None });
        found.count += 1;
        found.after = found.after.max(after);
    }

    pub(crate) fn closed(&mut self, code: u16) {
        *self.closes.entry(code).or_default() += 1;
    }

    pub(crate) fn write(&self, report: &mut Report) {
        report.ready_after = self.ready_after.buckets();
        report.ready_since_start = self.ready_since_start.buckets();
        (report.pauses, report.anew) = (self.pauses.buckets(), self.anew);
        report.errors = self
            .errors
            .iter()
            .map(|(reason, found)| (reason.clone(), found.count, found.sample.clone(), found.after))
            .collect();
        report.closes = self.closes.iter().map(|(&code, &count)| (code, count)).collect();
    }
}
