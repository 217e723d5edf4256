//! Sending rounds of the message logs: which batches go to which member, and when a log drops them.

use super::batch::Lane;
use super::bulk_window::MIN_WINDOW;
use super::member_cursor::{BulkStep, MemberCursor, Transmission};
use super::message_sending::{LOG_BYTES, LogKey, WRITABLE_BYTES};
use super::outgoing_log::{MAX_LAG, OutgoingLog};
use super::packets::Transport;
use super::routes::Route;
use super::wire::{Acknowledgement, BULK_HEAD, DataHeader, Message, write_batch};
use super::{Counters, Engine, Event};
use crate::{NodeId, PairwiseLinks, Status, Time};

/// Time for which a busy origin collects messages, in seconds: for each receiver, and at least.
const COLLECTING: (f64, f64) = (50e-6, 0.001);
/// Number of datagrams after which a round of sending pauses, so that probes are answered in time.
const DATAGRAMS_PER_ROUND: u64 = 256;
/// Pause between two such rounds, in seconds. The caller gets control back, and need not wait.
const ROUND_PAUSE: f64 = 10e-6;
/// Minimum interval between two rounds that acknowledgements or timeouts cause, in seconds. A round visits every cursor.
pub(super) const ROUND_INTERVAL: f64 = 0.001;
/// Interval of rounds while a member is behind or the application waits for room, in seconds.
const WATCH_INTERVAL: f64 = 0.1;
/// Amount of bulk data that takes about as long to send as one datagram, in bytes.
const BULK_BYTES_PER_DATAGRAM: u64 = 8 << 10;
/// Maximum number of batches in flight over TCP to all receivers of a log, because each receiver's copy may wait in memory.
const BULK_BATCHES_IN_FLIGHT: u64 = 16_384;
/// Time of silence after which the newest batch is gossiped for a living member, which may be reachable through others, in seconds.
const ANNOUNCE_AFTER: f64 = 1.0;

impl Engine {
    pub(super) fn handle_acknowledgement(&mut self, sender: &NodeId, sender_epoch: u64, ack: &Acknowledgement) {
        let (key, now) = (ack.lane.log_to(sender), self.clock.now);
        let Some(log) = self.outgoing.logs.get_mut(&key) else { return };
        let is_valid = ack.epoch == self.identity.incarnation && ack.next <= log.end();
        let Some(cursor) = log.cursors.get_mut(sender).filter(|cursor| is_valid && cursor.epoch == sender_epoch) else {
            return;
        };
        if cursor.acknowledge(ack, now) {
            log.record_progress(ack.next, now);
        }
        self.send_due(key, sender);
        self.wake_log(key, now.after(ROUND_INTERVAL));
    }

    /// Run a round of a log: close its open batch, send what is due, drop what is no longer needed, and set the next alarm.
    pub(super) fn run_log(&mut self, key: LogKey) {
        let now = self.clock.now;
        let Some(log) = self.outgoing.logs.get_mut(&key) else { return };
        if !log.alarm.rings(now) {
            return;
        }
        let close_at = log.closed_at.map_or(now, |last| last.after(collecting_time(log)));
        let mut again = None;
        if close_at <= now.after(ROUND_PAUSE) {
            log.close_batch(now);
        } else if log.is_collecting() {
            again = Some(close_at);
        }
        let again = [again, self.send_round(key), self.maintain_log(key)];
        if let Some(at) = again.into_iter().flatten().min() {
            self.wake_log(key, at.max(now.after(ROUND_PAUSE)));
        }
        self.complete_flushes();
    }

    /// Send what is due to each member that is behind, up to [`DATAGRAMS_PER_ROUND`]. Return the time of the next round.
    fn send_round(&mut self, key: LogKey) -> Option<Time> {
        let log = self.outgoing.logs.get_mut(&key)?;
        let (end, resume_at) = (log.released, log.resume_at.take());
        let behind = log.cursors.iter().filter(|(_, cursor)| cursor.next < end && !cursor.is_dead);
        let mut behind: Vec<NodeId> = behind.map(|(id, _)| *id).collect();
        let first = resume_at.map_or(0, |at| behind.partition_point(|id| *id < at));
        behind.rotate_left(first);
        let work = |counters: &Counters| counters.sent + counters.stream_bytes / BULK_BYTES_PER_DATAGRAM;
        let (work_before, now) = (work(&self.counters), self.clock.now);
        let mut again = (!behind.is_empty()).then(|| now.after(WATCH_INTERVAL));
        for id in behind {
            if work(&self.counters) - work_before >= DATAGRAMS_PER_ROUND {
                self.outgoing.logs.get_mut(&key)?.resume_at = Some(id);
                return Some(now);
            }
            again = again.into_iter().chain(self.send_due(key, &id)).min();
        }
        again.map(|at| at.max(now.after(ROUND_INTERVAL)))
    }

    /// Send the batches that are due to one member. Return the time of the member's next timeout.
    fn send_due(&mut self, key: LogKey, id: &NodeId) -> Option<Time> {
        let is_stuck = self.outgoing.logs.get(&key)?.is_stuck(id, self.clock.now);
        let route = self.maintain_route(id, is_stuck);
        self.send_bulk(key, id, route);
        let log = self.outgoing.logs.get_mut(&key)?;
        let (end, oldest, mut due) = (log.released, log.oldest(), Vec::new());
        let cursor = log.cursors.get_mut(id)?;
        let again = cursor.poll(end, self.clock.now, &mut due);
        let header = DataHeader { lane: key.0, serial: 0, start: cursor.start, cursor: cursor.next, oldest };
        let mut batches = Vec::new();
        for Transmission { serial, batches: numbers, is_stream } in due {
            if is_stream && !self.is_reachable(id) {
                continue;
            }
            batches.clear();
            let log = self.outgoing.logs.get_mut(&key)?;
            for number in &numbers {
                let batch = log.batch_mut(*number)?;
                batch.sign(&self.identity.keys);
                write_batch(&mut batches, batch.as_bytes());
            }
            self.counters.batches += numbers.len() as u64;
            let message = self.data_message(DataHeader { serial, ..header }, &batches);
            let transport = if is_stream { Transport::Tcp } else { Transport::Udp };
            self.send_packet_by(route, id, message.kind(), message.to_packet(), transport, is_stream);
        }
        self.send_bulk(key, id, route); // a repeated datagram may have been the last attempt
        again
    }

    /// Send the bulk messages that are due to one member.
    fn send_bulk(&mut self, key: LogKey, id: &NodeId, route: Route) -> Option<()> {
        const BATCHES_AT: usize = PairwiseLinks::HEAD + BULK_HEAD;
        loop {
            let log = self.outgoing.logs.get_mut(&key)?;
            let (end, oldest) = (log.released, log.oldest());
            let limit = (BULK_BATCHES_IN_FLIGHT / log.cursors.len().max(1) as u64).max(MIN_WINDOW);
            let cursor = log.cursors.get_mut(id)?;
            let step = cursor.poll_bulk(end, limit, self.clock.now)?;
            let mut header = DataHeader { lane: key.0, serial: 0, start: cursor.start, cursor: cursor.next, oldest };
            // The batches go straight into the packet, and the header follows once its serial number is known.
            let (mut packet, mut is_burst) = (vec![0; BATCHES_AT], false);
            match step {
                BulkStep::Test(serial) => header.serial = serial,
                BulkStep::Send(first) => {
                    is_burst = key.0.is_broadcast();
                    let end = log.write_bulk(first, &self.identity.keys, is_burst, &mut packet)?;
                    header.serial = log.cursors.get_mut(id)?.record_bulk(first, end);
                    self.counters.batches += end - first;
                }
            }
            let is_test = packet.len() == BATCHES_AT;
            if !is_test || self.is_reachable(id) {
                let message = Message::Bulk { sent_at: self.clock.unix_millis, header, is_burst, batches: &[] };
                packet[PairwiseLinks::HEAD..BATCHES_AT].copy_from_slice(&message.encode());
                self.send_packet_by(route, id, message.kind(), packet, Transport::Bulk, is_test);
            }
        }
    }

    /// Drop the batches that are no longer needed, and tell a waiting application about room. Return when to look again.
    fn maintain_log(&mut self, key: LogKey) -> Option<Time> {
        let now = self.clock.now;
        let mut log = self.outgoing.logs.remove(&key)?;
        if key.0.is_broadcast() {
            let max_lag = if self.config.waits_for_readers { f64::INFINITY } else { MAX_LAG };
            log.update_lagging(now, max_lag, LOG_BYTES - WRITABLE_BYTES, |id| self.is_awaited(id));
            self.announce_for_silent_members(&mut log, key.0);
        }
        let keeps_all = key.0.is_broadcast() && self.keeps_broadcasts();
        if !(key.0.is_broadcast() && self.awaits_join() && !self.seeds.is_alone) {
            log.trim(LOG_BYTES, keeps_all, |id| self.outgoing.missed.extend([id]));
        }
        let has_refused = log.has_refused;
        self.outgoing.logs.insert(key, log);
        if has_refused && self.has_room(key) {
            self.outgoing.logs.get_mut(&key)?.has_refused = false;
            self.output.events.push(Event::Writable);
            return None;
        }
        has_refused.then(|| now.after(WATCH_INTERVAL)).or(self.outgoing.keeps_until.filter(|until| now < *until))
    }

    /// Gossip the newest batch if a living member does not answer. That member then fetches what it lacks from the others.
    fn announce_for_silent_members(&mut self, log: &mut OutgoingLog, lane: Lane) {
        let (now, end) = (self.clock.now, log.end());
        if log.announced.is_some_and(|(number, at)| number + 1 == end || now.since(at) < ANNOUNCE_AFTER) {
            return;
        }
        let is_silent = |cursor: &MemberCursor| cursor.next < end && now.since(cursor.heard_at) >= ANNOUNCE_AFTER;
        if log.cursors.iter().any(|(id, cursor)| is_silent(cursor) && self.has_status(id, Status::Alive))
            && let Some(newest) = log.batch_mut(end - 1)
        {
            newest.sign(&self.identity.keys);
            self.gossip_batch(&self.id.clone(), lane, newest.as_bytes());
            log.announced = Some((end - 1, now));
        }
    }
}

/// Return the time for which a busy log collects messages before it closes a batch, in seconds.
pub(super) fn collecting_time(log: &OutgoingLog) -> f64 {
    (COLLECTING.0 * log.cursors.len() as f64).max(COLLECTING.1)
}
