//! State of the TCP connection over which one member gets the bulk of a log.
//!
//! The kernel repairs losses and controls congestion. The window here only bounds the data that waits in buffers. The engine never sees the
//! connection: an acknowledgement echoes the serial number of the latest bulk message, and that reveals everything.
//!
//! | observation | conclusion | action |
//! |---|---|---|
//! | an empty test message is echoed | TCP works | send bulk messages |
//! | a message is echoed, but an earlier batch is missing | a connection broke, or a buffer was full | send again from that batch |
//! | the member answers datagrams, but echoes nothing new | TCP is blocked, or suffers from heavy loss | send datagrams, and test later |

use std::collections::VecDeque;

use super::burst::MAX_BATCHES;
use super::wire::Acknowledgement;
use crate::Time;

/// First size of the window, in batches. Every acknowledged batch adds one.
pub(super) const MIN_WINDOW: u64 = 2 * MAX_BATCHES;
/// Time after the latest echo for which TCP is used without another test, in seconds.
const TRUSTED_FOR: f64 = 5.0;
/// Limits of the pause before the next test, in seconds. Every failure doubles the pause.
const TEST_PAUSE: (f64, f64) = (1.0, 32.0);
/// Time without progress after which TCP is given up: seconds, plus round trips. One retransmission timeout of Linux (0.2 s) is tolerated.
const PATIENCE: (f64, f64) = (0.3, 6.0);

#[derive(Debug, Clone, Copy)]
struct SentMessage {
    serial: u64,
    /// Number of the batch after the last one of the message.
    end: u64,
    batches: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct BulkWindow {
    in_flight: VecDeque<SentMessage>,
    batches_in_flight: u64,
    /// Size of the window beyond [`MIN_WINDOW`], in batches.
    growth: u64,
    serial: u64,
    /// Highest serial number that was echoed or given up.
    echo: u64,
    echoed_at: Option<Time>,
    next_test: Option<Time>,
    /// Time before the next test beyond the minimum, in seconds.
    extra_pause: f64,
    stalled_since: Option<Time>,
}

impl BulkWindow {
    /// Return whether bulk messages are on their way, so that later batches must follow them.
    pub(super) fn is_busy(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Return whether TCP has worked lately.
    pub(super) fn is_trusted(&self, now: Time) -> bool {
        self.echoed_at.is_some_and(|at| now.since(at) < TRUSTED_FOR)
    }

    /// Return the serial number for a test message, unless the previous test or failure is too recent.
    pub(super) fn begin_test(&mut self, now: Time) -> Option<u64> {
        if self.next_test.is_some_and(|at| now < at) {
            return None;
        }
        self.postpone_test(now, self.echo < self.serial);
        self.growth = 0;
        self.serial += 1;
        Some(self.serial)
    }

    fn postpone_test(&mut self, now: Time, has_failed: bool) {
        let pause = ((TEST_PAUSE.0 + self.extra_pause) * if has_failed { 2.0 } else { 1.0 }).min(TEST_PAUSE.1);
        (self.next_test, self.extra_pause) = (Some(now.after(pause)), pause - TEST_PAUSE.0);
    }

    /// Return the first unsent batch for a member whose cursor is at `next`, if a window of at most `limit` batches has room.
    pub(super) fn next_batch(&self, next: u64, limit: u64) -> Option<u64> {
        let has_room = self.batches_in_flight < (MIN_WINDOW + self.growth).min(limit);
        has_room.then(|| self.in_flight.back().map_or(next, |last| last.end.max(next)))
    }

    /// Record a message with the batches from `first` to before `end`, and return its serial number.
    pub(super) fn record_sent(&mut self, first: u64, end: u64) -> u64 {
        self.serial += 1;
        self.in_flight.push_back(SentMessage { serial: self.serial, end, batches: end - first });
        self.batches_in_flight += end - first;
        self.serial
    }

    /// Apply an acknowledgement, after which the member's cursor is at `next`. `round_trip` is in seconds.
    pub(super) fn acknowledge(&mut self, ack: &Acknowledgement, next: u64, round_trip: f64, now: Time) {
        let is_news = ack.bulk_echo > self.echo && ack.bulk_echo <= self.serial;
        if is_news {
            (self.echo, self.echoed_at, self.next_test) = (ack.bulk_echo, Some(now), None);
        }
        while let Some(done) = self.in_flight.front().filter(|sent| sent.end <= next && sent.serial <= self.echo) {
            self.batches_in_flight -= done.batches;
            self.growth += done.batches;
            self.extra_pause *= 0.95;
            self.in_flight.pop_front();
        }
        let is_waiting = !ack.is_full && !ack.covers(next);
        let Some(oldest) = self.in_flight.front().filter(|_| is_waiting) else {
            self.stalled_since = None;
            return;
        };
        if oldest.serial <= ack.bulk_echo {
            self.rewind();
        } else if is_news {
            self.stalled_since = None;
        } else if now.since(*self.stalled_since.get_or_insert(now)) >= PATIENCE.0 + PATIENCE.1 * round_trip {
            self.rewind();
            (self.echo, self.echoed_at) = (self.serial, None);
            self.postpone_test(now, true);
        }
    }

    /// Forget all that is known about the connection, because the route has changed.
    pub(super) fn reset(&mut self) {
        *self = Self { serial: self.serial, echo: self.serial, ..Self::default() };
    }

    /// Forget the messages in flight, so that their batches are sent again.
    fn rewind(&mut self) {
        self.in_flight.clear();
        (self.batches_in_flight, self.growth, self.stalled_since) = (0, 0, None);
    }
}
