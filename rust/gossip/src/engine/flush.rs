//! Flushes: waiting until the messages that were taken so far have been acknowledged.

use std::collections::BTreeSet;

use super::batch::Lane;
use super::message_sending::LogKey;
use super::timers::Timer;
use super::{Engine, Event};
use crate::{NodeId, Status, Time};

/// Flush that waits for acknowledgements.
#[derive(Debug, Clone)]
pub(super) struct PendingFlush {
    /// Id from the application, or None for the flush before a departure.
    id: Option<u64>,
    deadline: Time,
    /// Time until which the flush waits for the first join.
    join_deadline: Time,
    /// Number of batches that each log had when the flush began.
    ends: Vec<(LogKey, u64)>,
    /// Number of pushes of the shared map when the flush began.
    map_pushes: u64,
}

impl Engine {
    /// Begin a flush that ends after at most `timeout` seconds, or after `join_timeout` while no seed has answered.
    pub(super) fn flush(&mut self, id: Option<u64>, timeout: f64, join_timeout: f64) {
        let (deadline, join_deadline) = (self.clock.after(timeout), self.clock.after(join_timeout));
        let (ends, map_pushes) = (self.close_batches(), self.flush_map(id.is_none()));
        self.flushes.push(PendingFlush { id, deadline, join_deadline, ends, map_pushes });
        self.complete_flushes();
        if self.flushes.last().is_some_and(|flush| flush.id == id) {
            self.schedule(timeout, Timer::Flush);
            if join_timeout < timeout {
                self.schedule(join_timeout, Timer::Flush);
            }
        }
    }

    /// Let the flush before a departure also wait for the replies that the application has given since.
    pub(super) fn extend_departure_flush(&mut self) {
        if let Some(at) = self.flushes.iter().position(|flush| flush.id.is_none()) {
            self.flushes[at].ends = self.close_batches();
        }
    }

    /// Close and send the open batches of all logs. Return the number of batches of each log that has any.
    fn close_batches(&mut self) -> Vec<(LogKey, u64)> {
        let now = self.clock.now;
        let mut ends = Vec::new();
        for (key, log) in &mut self.outgoing.logs {
            log.close_batch(now);
            ends.extend((log.end() > 0).then_some((*key, log.end())));
        }
        ends.iter().for_each(|(key, _)| self.wake_log(*key, now));
        ends
    }

    /// Iterate over the members that still owe an acknowledgement for a flush.
    fn debtors<'a>(&'a self, flush: &'a PendingFlush) -> impl Iterator<Item = NodeId> + 'a {
        // A request to an unreachable member has failed, and its caller knows that.
        let is_open = move |(lane, to): &LogKey| *lane != Lane::Request || to.is_some_and(|to| self.is_awaited(&to));
        let ends = flush.ends.iter().filter(move |(key, _)| is_open(key));
        let logs = ends.filter_map(|(key, end)| Some((self.outgoing.logs.get(key)?, *end)));
        logs.flat_map(|(log, end)| {
            log.cursors.iter().filter(move |(_, cursor)| cursor.next < end && !cursor.is_dead).map(|(id, _)| *id)
        })
        .chain(self.map_debtors(flush.map_pushes))
    }

    /// End the flushes that have the acknowledgements of all reachable members, or whose time is up.
    pub(super) fn complete_flushes(&mut self) {
        for flush in std::mem::take(&mut self.flushes) {
            let has_broadcasts = flush.ends.iter().any(|(key, _)| key.0.is_broadcast());
            let awaits_join = self.awaits_join() && has_broadcasts;
            let soon = self.clock.after(1e-5);
            let is_waiting = (awaits_join && soon < flush.join_deadline)
                || self.debtors(&flush).any(|id| self.is_awaited(&id))
                || (flush.id.is_none() && self.awaits_map_handover());
            if is_waiting && soon < flush.deadline {
                self.flushes.push(flush);
                continue;
            }
            let mut unconfirmed: BTreeSet<NodeId> = self.debtors(&flush).collect();
            unconfirmed.extend(&self.outgoing.missed);
            match flush.id {
                Some(id) => {
                    if self.flushes.is_empty() {
                        self.outgoing.missed.clear();
                    }
                    let unconfirmed = unconfirmed.into_iter().collect();
                    let awaits_join = awaits_join || (has_broadcasts && self.is_shut_out());
                    self.output.events.push(Event::Flushed { id, unconfirmed, awaits_join });
                }
                None => {
                    // A member that has left expects nothing more.
                    let counts = |id: &NodeId| !self.has_status(id, Status::Left);
                    self.announce_departure(
                        !awaits_join && !unconfirmed.iter().any(counts) && self.finish_map_handover(),
                    );
                }
            }
        }
    }
}
