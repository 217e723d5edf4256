//! Log of the messages that this node sends in one lane, to all members or to one, with a cursor for each receiver.
//!
//! A batch stays until all receivers have acknowledged it, or until its room is needed and only lagging or dead members lack it. The newest
//! batch always stays, because its numbers tell a returning member how many messages it has missed.
//!
//! | a receiver of broadcasts | lag |
//! |---|---|
//! | is unreachable, or no route to it has worked for [`MAX_LAG`] | absent |
//! | reports a full queue, and has made no progress or been behind the fastest receiver for [`MAX_LAG`] | slow |
//! | keeps the log full while half of the receivers are idle, for [`MAX_LAG`] longer than they are busy | slow |
//!
//! Distance alone is no lag: connections that share the origin's full uplink drift far apart, but then most receivers are busy.

use std::collections::{BTreeMap, VecDeque};

use super::batch::{Batch, BatchWriter, Lane};
use super::burst;
use super::member_cursor::{Lag, MemberCursor};
use super::timers::Alarm;
use super::wire::write_batch;
use crate::{KeyManager, NodeId, Time};

/// Time after which the origin of broadcasts stops waiting for a member, in seconds.
pub(super) const MAX_LAG: f64 = 5.0;
/// Time for which the report of a full queue counts, in seconds. The origin asks such a member once a second.
const FULL_FOR: f64 = 2.0;

/// Time for which the log has been full while half of its receivers were idle, less all other time.
#[derive(Debug, Clone, Copy, Default)]
struct HoldUp {
    seconds: f64,
    is_growing: bool,
    measured_at: Option<Time>,
}

#[derive(Debug, Clone)]
struct LoggedBatch {
    batch: Batch,
    /// Total size of all earlier batches of the log, in bytes.
    offset: u64,
    /// Time at which the fastest member acknowledged the batch.
    first_acknowledged: Option<Time>,
    /// End and signature of the burst that begins with this batch. All receivers get the same bursts, so each is signed once.
    burst: Option<Box<(u64, [u8; burst::SIGNATURE])>>,
}

#[derive(Debug, Clone)]
pub(super) struct OutgoingLog {
    pub(super) cursors: BTreeMap<NodeId, MemberCursor>,
    pub(super) alarm: Alarm,
    /// Time at which [`Self::close_batch`] last released messages.
    pub(super) closed_at: Option<Time>,
    /// Member at which the next round of sending begins, if the last round was cut short.
    pub(super) resume_at: Option<NodeId>,
    /// Number of the batch that was last gossiped for a silent member, and when.
    pub(super) announced: Option<(u64, Time)>,
    /// Whether a message was refused for lack of room, so that the application waits for [`super::Event::Writable`].
    pub(super) has_refused: bool,
    /// Number of the first batch that is still being collected, and must not be sent yet.
    pub(super) released: u64,
    writer: BatchWriter,
    batches: VecDeque<LoggedBatch>,
    /// Total size of all batches that were ever closed, in bytes.
    written: u64,
    /// Number of the oldest batch that a member lacks for whom the origin waits.
    needed_from: u64,
    /// Number of the first batch that no member has acknowledged.
    leader: u64,
    hold_up: HoldUp,
}

impl OutgoingLog {
    pub(super) fn new(epoch: u64, lane: Lane) -> Self {
        Self {
            cursors: BTreeMap::new(),
            alarm: Alarm::default(),
            closed_at: None,
            resume_at: None,
            announced: None,
            has_refused: false,
            released: 0,
            writer: BatchWriter::new(epoch, lane),
            batches: VecDeque::new(),
            written: 0,
            needed_from: 0,
            leader: 0,
            hold_up: HoldUp::default(),
        }
    }

    /// Return the number of the batch after the newest closed one.
    pub(super) fn end(&self) -> u64 {
        self.writer.next_batch
    }

    pub(super) fn oldest(&self) -> u64 {
        self.end() - self.batches.len() as u64
    }

    pub(super) fn next_message(&self) -> u64 {
        self.writer.next_message
    }

    /// Return whether messages wait for [`Self::close_batch`].
    pub(super) fn is_collecting(&self) -> bool {
        self.writer.open_bytes() > 0 || self.released < self.end()
    }

    fn logged(&self, number: u64) -> Option<&LoggedBatch> {
        self.batches.get(number.checked_sub(self.oldest())? as usize)
    }

    pub(super) fn batch_mut(&mut self, number: u64) -> Option<&mut Batch> {
        let index = number.checked_sub(self.oldest())?;
        self.batches.get_mut(index as usize).map(|logged| &mut logged.batch)
    }

    /// Return the number of messages that are not complete before batch `number`.
    pub(super) fn messages_from(&self, number: u64) -> u64 {
        self.logged(number).map_or(0, |logged| self.next_message() - logged.batch.first_message)
    }

    fn bytes_from(&self, number: u64) -> usize {
        let offset = self.logged(number.max(self.oldest())).map_or(self.written, |logged| logged.offset);
        (self.written - offset) as usize + self.writer.open_bytes()
    }

    /// Return the size of the messages that cannot be dropped, in bytes.
    pub(super) fn needed_bytes(&self) -> usize {
        self.bytes_from(self.needed_from)
    }

    /// Append a message. Return whether it has filled a burst, which can be sent at once.
    pub(super) fn append(&mut self, message: &[u8], now: Time) -> bool {
        let mut full = Vec::new();
        self.writer.append(message, |batch| full.push(batch));
        full.into_iter().for_each(|batch| self.store(batch, now));
        let has_filled = self.end() - self.released >= burst::MAX_BATCHES;
        if has_filled {
            self.released += burst::MAX_BATCHES;
        }
        has_filled
    }

    /// Close the open batch, so that all messages can be sent.
    pub(super) fn close_batch(&mut self, now: Time) {
        if let Some(batch) = self.writer.close() {
            self.store(batch, now);
        }
        if self.released < self.end() {
            (self.released, self.closed_at) = (self.end(), Some(now));
        }
    }

    /// Append the payload of a bulk message that begins with batch `first` to `out`: a burst, or batches that can be forwarded singly.
    ///
    /// Return the number of the batch after the last one.
    pub(super) fn write_bulk(
        &mut self,
        first: u64,
        keys: &KeyManager,
        is_burst: bool,
        out: &mut Vec<u8>,
    ) -> Option<u64> {
        let (index, start) = (first.checked_sub(self.oldest())? as usize, out.len());
        let known = self.batches.get(index)?.burst.as_deref().copied().filter(|_| is_burst);
        let limit = self.released.min(first + burst::MAX_BATCHES);
        let begins_burst = |number: &u64| self.logged(*number).is_some_and(|logged| logged.burst.is_some());
        let end = known.map_or_else(|| (first + 1..limit).find(begins_burst).unwrap_or(limit), |(end, _)| end);
        out.reserve(self.bytes_from(first) - self.bytes_from(end) + 2 * burst::SIGNATURE);
        if is_burst {
            out.resize(start + burst::SIGNATURE, 0);
        }
        for LoggedBatch { batch, .. } in self.batches.range_mut(index..index + (end - first) as usize) {
            if is_burst && batch.number + 1 < end {
                write_batch(out, batch.content());
            } else {
                batch.sign(keys);
                write_batch(out, batch.as_bytes());
            }
        }
        if is_burst {
            let (signature, batches) = out[start..].split_at_mut(burst::SIGNATURE);
            let burst = self.batches[index].burst.get_or_insert_with(|| Box::new((end, burst::sign(keys, batches))));
            signature.copy_from_slice(&burst.1);
        }
        Some(end)
    }

    fn store(&mut self, batch: Batch, now: Time) {
        for cursor in self.cursors.values_mut().filter(|cursor| cursor.next == batch.number) {
            (cursor.waiting_since, cursor.heard_at, cursor.served_at) = (now, now, now);
        }
        let offset = self.written;
        self.written += batch.stored_bytes() as u64;
        self.batches.push_back(LoggedBatch { batch, offset, first_acknowledged: None, burst: None });
    }

    /// Record that a member has acknowledged all batches before `next`.
    pub(super) fn record_progress(&mut self, next: u64, now: Time) {
        let oldest = self.oldest();
        for number in self.leader.max(oldest)..next {
            self.batches[(number - oldest) as usize].first_acknowledged = Some(now);
        }
        self.leader = self.leader.max(next);
    }

    pub(super) fn is_stuck(&self, id: &NodeId, now: Time) -> bool {
        self.cursors.get(id).is_some_and(|cursor| cursor.is_stuck(self.released, now))
    }

    /// Decide for which members the origin of broadcasts waits, by the table of this module with `max_lag` seconds.
    ///
    /// The log counts as full while a member lacks more than `full_bytes`.
    pub(super) fn update_lagging(
        &mut self,
        now: Time,
        max_lag: f64,
        full_bytes: usize,
        is_alive: impl Fn(&NodeId) -> bool,
    ) {
        let is_held_up = self.measure_hold_up(now, max_lag, full_bytes);
        let (end, oldest, batches) = (self.end(), self.oldest(), &self.batches);
        let written = self.written + self.writer.open_bytes() as u64;
        let mut slowest = None::<u64>;
        for (id, cursor) in self.cursors.iter_mut().filter(|(_, cursor)| cursor.is_awaited()) {
            if cursor.next < end {
                let lacked = &batches[cursor.next.saturating_sub(oldest) as usize];
                let since = lacked.first_acknowledged.map_or(cursor.waiting_since, |at| at.min(cursor.waiting_since));
                let reads_slowly =
                    now.since(since) >= max_lag && cursor.full_at.is_some_and(|at| now.since(at) < FULL_FOR);
                if reads_slowly || (is_held_up && written - lacked.offset > full_bytes as u64) {
                    cursor.lag = Some(Lag::Slow);
                } else if now.since(cursor.served_at) >= max_lag || !is_alive(id) {
                    cursor.lag = Some(Lag::Absent);
                }
            }
            if cursor.lag.is_none() {
                slowest = Some(slowest.map_or(cursor.next, |slowest| slowest.min(cursor.next)));
            }
        }
        // If the origin waits for nobody, it could outrun a member for ever, so any progress counts as catching up.
        for (id, cursor) in self.cursors.iter_mut().filter(|(_, cursor)| cursor.lag.is_some()) {
            let is_moving = now.since(cursor.waiting_since) < 1.0;
            let is_back = cursor.lag == Some(Lag::Absent) || slowest.is_none_or(|slowest| cursor.next >= slowest);
            if ((is_moving && is_back) || max_lag.is_infinite()) && is_alive(id) {
                cursor.lag = None;
            }
        }
    }

    /// Update [`HoldUp`]. Return whether it has reached `max_lag` seconds, and begin again if so.
    fn measure_hold_up(&mut self, now: Time, max_lag: f64, full_bytes: usize) -> bool {
        let elapsed = self.hold_up.measured_at.map_or(0.0, |at| now.since(at));
        let seconds = (self.hold_up.seconds + if self.hold_up.is_growing { elapsed } else { -elapsed }).max(0.0);
        let awaited = || self.cursors.values().filter(|cursor| cursor.is_awaited());
        let idle = || awaited().filter(|cursor| cursor.next >= self.released).count();
        let is_full = awaited().map(|cursor| cursor.next).min().is_some_and(|next| self.bytes_from(next) > full_bytes);
        let is_reached = seconds >= max_lag;
        self.hold_up = HoldUp {
            seconds: if is_reached { 0.0 } else { seconds },
            is_growing: is_full && 2 * idle() >= awaited().count(),
            measured_at: Some(now),
        };
        is_reached
    }

    /// Drop the batches that all members have acknowledged, and those of lagging and dead members beyond `capacity` bytes.
    ///
    /// With `keeps_all`, drop only batches beyond `capacity`. Call `missed` for each living member that lacks a dropped batch.
    pub(super) fn trim(&mut self, capacity: usize, keeps_all: bool, mut missed: impl FnMut(NodeId)) {
        let end = self.end();
        let first_lacked = |counts: fn(&MemberCursor) -> bool| {
            self.cursors.values().filter(|cursor| counts(cursor)).map(|cursor| cursor.next).min().unwrap_or(end)
        };
        let wanted_from = if keeps_all { 0 } else { first_lacked(|cursor| !cursor.is_dead || cursor.may_return) };
        self.needed_from = first_lacked(MemberCursor::is_awaited);
        while self.batches.len() > 1
            && (self.oldest() < wanted_from || (self.oldest() < self.needed_from && self.bytes_from(0) > capacity))
        {
            self.batches.pop_front();
        }
        if self.batches.len() == 1 {
            self.batches.shrink_to(4);
        }
        let oldest = self.oldest();
        for (id, cursor) in &mut self.cursors {
            if cursor.advance(oldest) && !cursor.is_dead {
                missed(*id);
            }
        }
    }
}
