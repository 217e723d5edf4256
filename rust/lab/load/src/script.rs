//! Behaviour of the clients in a call, as data. All calls of a stage share one script, so a plan does not grow with their messages.

use std::sync::Arc;
use std::time::Duration;

use crate::calls::nanos;
use crate::plan::{Message, Plan};

/// Longest duration in a script, which keeps sums of nanoseconds from overflowing.
const MAX_DURATION: Duration = Duration::from_secs(100_000_000);

/// Script of calls with equally many seats. In the messages of their clients, [`crate::Part::Captured`] names a seat of the same call.
#[derive(Clone, Debug)]
pub struct Script {
    /// Index of the stage that counts the requests of the routines.
    pub stage: usize,
    /// Index of each call's first client. The clients of its other seats follow.
    pub calls: Vec<usize>,
    /// Number of clients in each call.
    pub seats: usize,
    /// Requests to send once all clients of a call have joined, each after the reply to the previous one.
    pub setup: Vec<Request>,
    /// Periodic requests.
    pub routines: Vec<Routine>,
    /// Up to 32 texts in a server's messages that switch routines on or off, until the connection ends.
    pub markers: Vec<Arc<[u8]>>,
    /// Time limit for an attempt to reconnect.
    pub reconnect_timeout: Duration,
}

/// Request of one seat. [`crate::Part::Number`] counts the requests of its client.
#[derive(Clone, Debug)]
pub struct Request {
    /// Index of the sender within its call.
    pub seat: usize,
    /// Message to send.
    pub message: Message,
    /// First bytes of the reply, or None for a notification.
    pub reply: Option<Message>,
}

/// Request that is repeated in every period.
#[derive(Clone, Debug)]
pub struct Routine {
    /// Request to send.
    pub request: Request,
    /// Length of the period. Each call has its own phase.
    pub period: Duration,
    /// Times within the period at which the request is sent.
    pub times: Vec<Duration>,
    /// Time without a received message after which the request is sent early. If set, each request restarts the period.
    pub silence: Option<Duration>,
    /// Bits of the [`Script::markers`] that the client must have received.
    pub requires: u32,
    /// Bits of the markers that the client must not have received.
    pub excludes: u32,
}

impl Routine {
    pub(crate) fn applies(&self, markers: u32) -> bool {
        markers & self.requires == self.requires && markers & self.excludes == 0
    }

    /// Return the first of `times` after `now` for a call, in nanoseconds.
    pub(crate) fn next_time(&self, call: usize, now: u64) -> u64 {
        let period = nanos(self.period);
        // Multiples of the golden ratio spread any number of calls evenly over the period.
        let phase = ((call as f64 * 0.618_033_988_749_895).fract() * period as f64) as u64;
        let waits = self.times.iter().map(|&time| period - (now + phase + period - nanos(time)) % period);
        now + waits.min().unwrap_or(period)
    }

    fn is_valid(&self) -> bool {
        !self.times.is_empty()
            && self.period <= MAX_DURATION
            && self.times.iter().all(|&time| time < self.period)
            && self.silence.is_none_or(|silence| !silence.is_zero() && silence <= self.period)
    }
}

impl Script {
    /// Check all indices and durations. Return the violated rule as the error.
    pub(crate) fn check(&self, plan: &Plan) -> Result<(), &'static str> {
        let has_clients = |&first: &usize| {
            let clients = plan.clients.get(first..first.saturating_add(self.seats));
            clients.is_some_and(|clients| clients.iter().all(|client| client.churns.is_none()))
        };
        if self.stage >= plan.stages.len() || !self.calls.iter().all(has_clients) {
            return Err("names a stage or clients that are not there all the time");
        }
        let fits = |request: &Request| {
            request.seat < self.seats
                && request.reply.iter().chain([&request.message]).all(|text| text.fits(self.seats))
        };
        if !self.setup.iter().chain(self.routines.iter().map(|routine| &routine.request)).all(fits) {
            return Err("names a seat that its calls lack");
        }
        if self.setup.iter().any(|request| request.reply.is_none()) || self.markers.len() > u32::BITS as usize {
            return Err("needs a reply to each request of its setup, and at most 32 markers");
        }
        if !self.routines.iter().all(Routine::is_valid) {
            return Err("has a routine whose times or silence do not fit into its period");
        }
        Ok(())
    }
}
