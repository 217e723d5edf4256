//! Progress of one member in an outgoing log: a sliding window with selective acknowledgements.
//!
//! Every data message has a serial number, and an acknowledgement echoes the highest one received. A batch counts as lost once a later
//! message has been acknowledged and a little more than a round trip has passed, as in RACK (RFC 8985). Without any acknowledgement, the
//! timeout sends one batch again, whose acknowledgement then reveals the other losses.
//!
//! A busy log uses TCP instead, once a test has shown that the member can be reached that way: see [`BulkWindow`].

use std::collections::VecDeque;

use super::bulk_window::BulkWindow;
use super::wire::{Acknowledgement, SPAN};
use crate::Time;

/// Limits of the number of unacknowledged batches. The minimum is high, because random loss must not stop a log.
const WINDOW: (f64, f64) = (16.0, 64.0);
/// Longest time that a receiver delays an acknowledgement, in seconds.
pub(super) const ACK_DELAY: f64 = 0.01;
/// Maximum time between two attempts to reach a silent member, in seconds.
const MAX_TIMEOUT: f64 = 1.0;
/// Time without a sign of a working route after which a cursor is stuck: seconds, plus round trips.
const STUCK_AFTER: (f64, f64) = (0.5, 2.0);
/// Number of datagrams after which a batch is also sent over TCP, for paths that drop large datagrams.
const MAX_DATAGRAMS: u8 = 4;
/// Number of unsent batches from which one bulk message costs less than datagrams.
const MIN_BULK_BATCHES: u64 = 3;
/// Number of unsent batches that show that datagrams cannot keep up: normally, and on a path with [`HEAVY_LOSS`].
const BACKLOG_BATCHES: (u64, u64) = (WINDOW.1 as u64, SPAN as u64);
/// Share of repeated datagrams from which TCP is slower than datagrams.
const HEAVY_LOSS: f64 = 0.04;
/// Number of datagrams over which the share of repeated ones is averaged.
const LOSS_MEMORY: f64 = 128.0;
/// Number of batches within a second for which a TCP connection is worth opening without a backlog.
const BUSY_BATCHES: u64 = 256;
/// Number of batches in flight over TCP that keeps a nearby member busy. More would only fill buffers and leave the CPU's cache.
const NEARBY_BULK_BATCHES: u64 = 768;
/// Rate for which the window over TCP leaves room at any distance: about 100 MB/s.
const BULK_BATCHES_PER_SECOND: f64 = 100_000.0;
/// Time after a lost datagram for which only a backlog uses TCP, in seconds. TCP may take 0.2 s to repair a loss, ten times as long.
const LOSSY_FOR: f64 = 1.0;
/// Time for which even single batches avoid datagrams after the path has dropped those of two batches in a row, in seconds.
const AVOID_DATAGRAMS_FOR: f64 = 10.0;

#[derive(Debug, Clone, Copy)]
struct SentBatch {
    serial: u64,
    at: Time,
    sends: u8,
    is_received: bool,
}

/// Data message that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transmission {
    pub(super) serial: u64,
    /// Numbers of the batches. None only asks for an acknowledgement, and several need TCP.
    pub(super) batches: Vec<u64>,
    pub(super) is_stream: bool,
}

/// Use of the TCP connection that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BulkStep {
    /// Send an empty bulk message with this serial number.
    Test(u64),
    /// Send the batches from this number on, and report them to [`MemberCursor::record_bulk`].
    Send(u64),
}

/// Reason why the origin of broadcasts does not wait for a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lag {
    /// Nothing reaches the member. The origin waits again as soon as the member makes progress.
    Absent,
    /// The member's application or line is too slow. The origin waits again once the member has caught up.
    Slow,
}

/// Position of one process of a member in a log, and the state of the transmissions to that process.
#[derive(Debug, Clone)]
pub(super) struct MemberCursor {
    /// Epoch of the member's process.
    pub(super) epoch: u64,
    /// Numbers of the first batch and the first message that are meant for the member.
    pub(super) start: (u64, u64),
    /// Number of the first batch that the member has not passed to its application, or the oldest batch of the log if that is later.
    pub(super) next: u64,
    /// Time since which the member has owed an acknowledgement of batch `next`.
    pub(super) waiting_since: Time,
    /// Time of the latest acknowledgement, with or without progress.
    pub(super) heard_at: Time,
    /// Time of the latest sign that the route works: progress, or an acknowledgement that explains the lack of progress.
    pub(super) served_at: Time,
    /// Time at which the member last reported that its application has no room.
    pub(super) full_at: Option<Time>,
    /// Reason why the origin does not wait for the member, if there is one.
    pub(super) lag: Option<Lag>,
    /// Whether the member is dead. Its cursor stays, so that the member learns what it has missed if it returns.
    pub(super) is_dead: bool,
    /// Whether the log keeps batches for the member while it is dead.
    pub(super) may_return: bool,
    /// Batches from `next` on that have been sent as datagrams.
    sent: VecDeque<SentBatch>,
    bulk: BulkWindow,
    /// Start of the current second, and the number of new batches that have been sent as datagrams since.
    recent: (Time, u64),
    /// Number of times at which datagrams were repeated since one was last acknowledged, and the latest of those times.
    failures: (u8, Option<Time>),
    /// Share of the recent datagrams that were repetitions.
    loss: f64,
    serial: u64,
    echo: u64,
    /// Whether the member's application has no room, so that more batches would be useless.
    is_full: bool,
    window: f64,
    /// Serial number up to which further losses do not shrink the window again.
    recovery: u64,
    round_trip: f64,
    timeouts: u32,
    last_activity: Time,
    last_stream: Option<Time>,
}

impl MemberCursor {
    /// Create a cursor at `start`. `round_trip` is a first estimate in seconds.
    pub(super) fn new(epoch: u64, start: (u64, u64), round_trip: f64, now: Time) -> Self {
        Self {
            epoch,
            start,
            next: start.0,
            waiting_since: now,
            heard_at: now,
            served_at: now,
            full_at: None,
            lag: None,
            is_dead: false,
            may_return: false,
            sent: VecDeque::new(),
            bulk: BulkWindow::default(),
            recent: (now, 0),
            failures: (0, None),
            loss: 0.0,
            serial: 0,
            echo: 0,
            is_full: false,
            window: WINDOW.0,
            recovery: 0,
            round_trip,
            timeouts: 0,
            last_activity: now,
            last_stream: None,
        }
    }

    /// Return whether the origin waits for the member when the log is full.
    pub(super) fn is_awaited(&self) -> bool {
        !self.is_dead && self.lag.is_none()
    }

    /// Move the cursor forward to batch `next`. Return whether it has moved.
    pub(super) fn advance(&mut self, next: u64) -> bool {
        let Some(steps) = next.checked_sub(self.next).filter(|steps| *steps > 0) else { return false };
        self.sent.drain(..self.sent.len().min(steps as usize));
        self.next = next;
        true
    }

    /// Apply an acknowledgement, whose numbers the caller has checked against the end of the log. Return whether the cursor has moved.
    pub(super) fn acknowledge(&mut self, ack: &Acknowledgement, now: Time) -> bool {
        if ack.echo > self.echo && ack.echo <= self.serial {
            if let Some(batch) = self.sent.iter().find(|batch| batch.serial == ack.echo) {
                self.round_trip += (now.since(batch.at) - self.round_trip) / 4.0;
            }
            self.echo = ack.echo;
        }
        let mut news = 0;
        for (number, batch) in (self.next..).zip(&mut self.sent) {
            if !batch.is_received && ack.covers(number) {
                batch.is_received = true;
                news += 1;
            }
        }
        self.window = (self.window + f64::from(news) / 4.0).min(WINDOW.1);
        if news > 0 {
            self.failures.0 = 0;
        }
        if news > 0 || self.is_full != ack.is_full || !ack.is_full {
            self.timeouts = 0;
        }
        (self.is_full, self.heard_at, self.last_activity) = (ack.is_full, now, now);
        let has_moved = self.advance(ack.next);
        if has_moved {
            self.waiting_since = now;
        }
        if has_moved || ack.is_full || self.bulk.is_busy() {
            self.served_at = now;
        }
        if ack.is_full {
            self.full_at = Some(now);
        }
        self.bulk.acknowledge(ack, self.next, self.round_trip, now);
        has_moved
    }

    /// Return whether the route to the member seems broken, for a log that ends before batch `end`.
    pub(super) fn is_stuck(&self, end: u64, now: Time) -> bool {
        let polling_pause = if self.is_full { MAX_TIMEOUT } else { 0.0 };
        let patience = STUCK_AFTER.0 + STUCK_AFTER.1 * self.round_trip + polling_pause;
        self.next < end && !self.is_dead && now.since(self.served_at) >= patience
    }

    /// End all backoff, because the route has changed.
    pub(super) fn retry(&mut self) {
        self.bulk.reset();
        self.timeouts = 0;
    }

    /// Return the next use of TCP for a log that ends before batch `end`, with at most `limit` batches in flight. Call before `poll`.
    pub(super) fn poll_bulk(&mut self, end: u64, limit: u64, now: Time) -> Option<BulkStep> {
        if self.next >= end || self.is_dead || self.is_full {
            return None;
        }
        if !self.bulk.is_busy() {
            let unsent = (end - self.next).saturating_sub(self.sent.len() as u64);
            let is_lossy = self.has_failed_within(LOSSY_FOR, now);
            let backlog = if is_lossy && self.loss >= HEAVY_LOSS { BACKLOG_BATCHES.1 } else { BACKLOG_BATCHES.0 };
            let needs_tcp = unsent >= backlog || self.are_datagrams_dropped(now);
            if !needs_tcp && (unsent < MIN_BULK_BATCHES || is_lossy) {
                return None;
            }
            if !self.bulk.is_trusted(now) {
                let recent = if now.since(self.recent.0) < 1.0 { self.recent.1 } else { 0 };
                let is_worthwhile = needs_tcp || recent >= BUSY_BATCHES;
                return is_worthwhile.then(|| self.bulk.begin_test(now)).flatten().map(BulkStep::Test);
            }
            self.sent.clear();
            self.last_activity = now;
        }
        let limit = limit.min(NEARBY_BULK_BATCHES + (self.round_trip * BULK_BATCHES_PER_SECOND) as u64);
        self.bulk.next_batch(self.next, limit).filter(|first| *first < end).map(BulkStep::Send)
    }

    /// Record a bulk message with the batches from `first` to before `end`, and return its serial number.
    pub(super) fn record_bulk(&mut self, first: u64, end: u64) -> u64 {
        self.bulk.record_sent(first, end)
    }

    fn has_failed_within(&self, seconds: f64, now: Time) -> bool {
        self.failures.1.is_some_and(|at| now.since(at) < seconds)
    }

    /// Return whether the path seems to drop every datagram of the size of a batch.
    fn are_datagrams_dropped(&self, now: Time) -> bool {
        let failures = self.failures.0;
        let is_stuck = || self.sent.iter().any(|batch| !batch.is_received && batch.sends >= MAX_DATAGRAMS);
        (failures >= MAX_DATAGRAMS - 1 && is_stuck())
            || (failures >= 2 * (MAX_DATAGRAMS - 1) && self.has_failed_within(AVOID_DATAGRAMS_FOR, now))
    }

    /// Append the transmissions that are due to `due`, for a log that ends before batch `end`. Return when to call again, if ever.
    pub(super) fn poll(&mut self, end: u64, now: Time, due: &mut Vec<Transmission>) -> Option<Time> {
        if self.next >= end || self.is_dead {
            return None;
        }
        let mut again = None;
        if !self.is_full && !self.bulk.is_busy() {
            again = self.resend_overtaken(now, due);
            self.send_new(end, now, due);
        }
        if now.since(self.last_activity) >= self.timeout() * 0.999 {
            self.timeouts += 1;
            self.last_activity = now;
            match self.sent.iter().position(|batch| !batch.is_received).filter(|_| !self.is_full) {
                Some(index) => self.resend(index, now, due),
                None => due.push(Transmission { serial: self.next_serial(), batches: Vec::new(), is_stream: false }),
            }
        }
        let timeout = self.last_activity.after(self.timeout());
        Some(again.map_or(timeout, |again: Time| again.min(timeout)))
    }

    fn timeout(&self) -> f64 {
        let first = 2.0 * (self.round_trip + ACK_DELAY);
        (first * f64::from(1_u32 << self.timeouts.min(8))).min(MAX_TIMEOUT.max(first))
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Resend the batches that later messages have overtaken. Return the time at which the next one will count as lost.
    fn resend_overtaken(&mut self, now: Time, due: &mut Vec<Transmission>) -> Option<Time> {
        let (patience, mut again) = (1.5 * self.round_trip + 0.001, None::<Time>);
        for index in 0..self.sent.len() {
            let batch = self.sent[index];
            if batch.is_received || batch.serial >= self.echo {
                continue;
            }
            if now.since(batch.at) >= patience * 0.999 {
                self.resend(index, now, due);
            } else {
                let at = batch.at.after(patience);
                again = Some(again.map_or(at, |again| again.min(at)));
            }
        }
        again
    }

    fn resend(&mut self, index: usize, now: Time, due: &mut Vec<Transmission>) {
        if self.sent[index].serial > self.recovery {
            (self.window, self.recovery) = ((self.window / 2.0).max(WINDOW.0), self.serial);
        }
        let (serial, sends) = (self.next_serial(), self.sent[index].sends.saturating_add(1));
        self.sent[index] = SentBatch { serial, at: now, sends, is_received: false };
        self.loss += (1.0 - self.loss) / LOSS_MEMORY;
        self.failures = (self.failures.0.saturating_add(u8::from(self.failures.1 != Some(now))), Some(now));
        due.push(Transmission { serial, batches: vec![self.next + index as u64], is_stream: false });
        // The lasting connection gets the first chance, because a connection for each attempt would burden an overloaded member.
        if sends >= 2 * MAX_DATAGRAMS && self.last_stream.is_none_or(|last| now.since(last) >= 2.0 * self.timeout()) {
            self.last_stream = Some(now);
            let missing = (self.next..).zip(&self.sent).filter(|(_, batch)| !batch.is_received);
            due.push(Transmission { serial, batches: missing.map(|(number, _)| number).collect(), is_stream: true });
        }
    }

    fn send_new(&mut self, end: u64, now: Time, due: &mut Vec<Transmission>) {
        let mut outstanding = self.sent.iter().filter(|batch| !batch.is_received).count();
        while self.next + (self.sent.len() as u64) < end && self.sent.len() < SPAN && outstanding < self.window as usize
        {
            if outstanding == 0 {
                self.last_activity = now;
            }
            let serial = self.next_serial();
            due.push(Transmission { serial, batches: vec![self.next + self.sent.len() as u64], is_stream: false });
            self.sent.push_back(SentBatch { serial, at: now, sends: 1, is_received: false });
            outstanding += 1;
            self.loss -= self.loss / LOSS_MEMORY;
            self.recent = if now.since(self.recent.0) < 1.0 { (self.recent.0, self.recent.1 + 1) } else { (now, 1) };
        }
    }
}
