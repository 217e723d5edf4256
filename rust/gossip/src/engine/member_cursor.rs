//! Progress of one member in an outgoing log: a sliding window with selective acknowledgements.
//!
//! Every data message has a serial number, and an acknowledgement echoes the highest one received. A batch counts as lost once a later
//! message has been acknowledged and a little more than a round trip has passed, as in RACK (RFC 8985). Without any acknowledgement, the
//! timeout sends one batch again, whose acknowledgement then reveals the other losses.

use std::collections::VecDeque;

use super::wire::{Acknowledgement, SPAN};
use crate::Time;

/// Limits of the number of unacknowledged batches. The minimum is high, because random loss must not stop a log.
const WINDOW: (f64, f64) = (16.0, 64.0);
/// Longest time that a receiver delays an acknowledgement, in seconds.
pub(super) const ACK_DELAY: f64 = 0.01;
/// Maximum time between two attempts to reach a silent member, in seconds.
const MAX_TIMEOUT: f64 = 1.0;
/// Number of datagrams after which a batch is also sent over TCP, for paths that drop large datagrams.
const MAX_DATAGRAMS: u8 = 4;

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
    /// Whether the member has fallen so far behind that the origin does not wait for it.
    pub(super) is_lagging: bool,
    /// Whether the member is dead. Its cursor stays, so that the member learns what it has missed if it returns.
    pub(super) is_dead: bool,
    /// Batches from `next` on that have been sent.
    sent: VecDeque<SentBatch>,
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
            is_lagging: false,
            is_dead: false,
            sent: VecDeque::new(),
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
        if news > 0 || self.is_full != ack.is_full || !ack.is_full {
            self.timeouts = 0;
        }
        (self.is_full, self.heard_at, self.last_activity) = (ack.is_full, now, now);
        let has_moved = self.advance(ack.next);
        if has_moved {
            self.waiting_since = now;
        }
        has_moved
    }

    /// Append the transmissions that are due to `due`, for a log that ends before batch `end`. Return when to call again, if ever.
    pub(super) fn poll(&mut self, end: u64, now: Time, due: &mut Vec<Transmission>) -> Option<Time> {
        if self.next >= end || self.is_dead {
            return None;
        }
        let mut again = None;
        if !self.is_full {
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
        due.push(Transmission { serial, batches: vec![self.next + index as u64], is_stream: false });
        if sends >= MAX_DATAGRAMS && self.last_stream.is_none_or(|last| now.since(last) >= 2.0 * self.timeout()) {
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
        }
    }
}
