//! Receiving of the application's messages, and their repair from other members when the origin cannot be reached.
//!
//! A receiver keeps broadcasts until the origin has dropped them. If the origin is lost, receivers gossip its newest batch. A member that
//! finds a hole before that batch asks other members for the missing batches, and reports a gap if nobody has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::batch::{Batch, Lane, Proof};
use super::incoming_log::{Delivery, IncomingLog};
use super::member_cursor::ACK_DELAY;
use super::outgoing_log::MAX_LAG;
use super::packets::Transport;
use super::routes::Route;
use super::timers::{Alarm, Timer};
use super::wire::{DataHeader, Message, RepairRequest, SPAN};
use super::{Engine, Event, burst};
use crate::signed_body::SignedBody;
use crate::{Error, NodeId, Status};

/// Number of batches after which a receiver acknowledges at once.
const BATCHES_PER_ACK: u32 = 4;
/// Maximum size of the batches of all origins that wait for delivery, in bytes. Further ones are dropped, and sent again.
const MAX_WAITING_BYTES: usize = 8 << 20;
/// Maximum size of the delivered batches that are kept for other members, in bytes.
const MAX_RETAINED_BYTES: usize = 12 << 20;
/// Time for which a delivered batch is kept for other members, in seconds.
const RETENTION: f64 = 60.0;
/// Interval of requests for missing batches, and of looking for lost origins, in seconds.
const REPAIR_INTERVALS: (f64, f64) = (0.1, 0.5);
/// Time without data from the origin after which other members are asked for missing batches, in seconds: for a lost origin, and for one
/// that still answers probes. The latter is probably only busy, and repair by others would add to the load. Repair must begin before the
/// origin stops waiting for this node, because the others then drop the batches.
const ORIGIN_SILENCE: (f64, f64) = (0.5, MAX_LAG - 2.0);
/// Maximum time between two requests for the same batches, in seconds.
const MAX_REPAIR_PAUSE: f64 = 0.5;
/// Time after which batches that nobody has sent are reported as a gap, in seconds: while the origin may return, and after it has left or
/// restarted.
const MAX_REPAIR: (f64, f64) = (10.0, 2.0);
/// Time for which a hole waits for an origin that is unreachable but not dead, in seconds. If most members have crashed, the batches behind
/// the hole would otherwise wait for an hour.
const MAX_OUTAGE: f64 = 120.0;
/// Time for which a member that has never heard from an origin looks for earlier batches than a gossiped one, in seconds.
const START_SEARCH: f64 = 1.0;
/// Maximum number of batches in the answer to a request for repair.
const BATCHES_PER_REPAIR: usize = 32;

/// Origin of a log, the epoch of its process, and the lane.
pub(super) type StreamKey = (NodeId, u64, Lane);

#[derive(Debug, Clone)]
pub(super) struct IncomingMessages {
    pub(super) logs: BTreeMap<StreamKey, IncomingLog>,
    /// Room in the application's queue for each lane, in units of [`message_weight`].
    room: [usize; Lane::COUNT],
    waiting_bytes: usize,
    retained_bytes: usize,
    owed_acknowledgements: BTreeSet<StreamKey>,
    ack_alarm: Alarm,
    repair_alarm: Alarm,
}

impl Default for IncomingMessages {
    fn default() -> Self {
        Self {
            logs: BTreeMap::new(),
            room: [usize::MAX; Lane::COUNT],
            waiting_bytes: 0,
            retained_bytes: 0,
            owed_acknowledgements: BTreeSet::new(),
            ack_alarm: Alarm::default(),
            repair_alarm: Alarm::default(),
        }
    }
}

impl IncomingMessages {
    /// Change a log with `change`, and keep the total sizes up to date.
    pub(super) fn change<R>(&mut self, key: &StreamKey, change: impl FnOnce(&mut IncomingLog) -> R) -> Option<R> {
        let log = self.logs.get_mut(key)?;
        let before = (log.waiting_bytes, log.retained_bytes);
        let result = change(log);
        let mut excess = (self.retained_bytes - before.1 + log.retained_bytes).saturating_sub(MAX_RETAINED_BYTES);
        log.release(|_, batch| {
            let is_excess = excess > 0;
            excess = excess.saturating_sub(batch.stored_bytes());
            is_excess
        });
        self.waiting_bytes = self.waiting_bytes - before.0 + log.waiting_bytes;
        self.retained_bytes = self.retained_bytes - before.1 + log.retained_bytes;
        Some(result)
    }

    pub(super) fn remove(&mut self, key: &StreamKey) {
        if let Some(log) = self.logs.remove(key) {
            self.waiting_bytes -= log.waiting_bytes;
            self.retained_bytes -= log.retained_bytes;
        }
    }

    pub(super) fn keys_of_origin(&self, origin: &NodeId) -> impl Iterator<Item = StreamKey> {
        self.logs.range((*origin, 0, Lane::Ordinary)..=(*origin, u64::MAX, Lane::Request)).map(|(key, _)| *key)
    }

    /// Remove the logs of a member that was forgotten.
    pub(super) fn forget(&mut self, origin: &NodeId) {
        let keys: Vec<StreamKey> = self.keys_of_origin(origin).collect();
        keys.iter().for_each(|key| self.remove(key));
    }
}

/// Return the room that a message of `size` bytes takes in the application's queue: one unit, and one more for every 2 KiB.
pub fn message_weight(size: usize) -> usize {
    1 + (size >> 11)
}

impl Engine {
    /// Handle batches from their origin, whose process has the epoch `epoch`.
    pub(super) fn handle_data(
        &mut self,
        origin: &NodeId,
        epoch: u64,
        header: &DataHeader,
        mut batches: Vec<Batch>,
        is_bulk: bool,
        route: Route,
    ) -> Result<(), Error> {
        let (key, now) = ((*origin, epoch, header.lane), self.clock.now);
        let public_key = self.contacts.get(origin).ok_or(Error::NoLink)?.public_key;
        let is_own = |batch: &Batch| batch.proof != Proof::Signature || batch.as_bytes().starts_with(&public_key);
        if !batches.iter().all(|batch| (batch.epoch, batch.lane) == (epoch, header.lane) && is_own(batch)) {
            return Err(Error::Decode("a batch must belong to the log of its data message"));
        }
        if self.bans.contains_key(origin) || !self.open_incoming(key) {
            return Ok(());
        }
        if let Some(Some(gap)) = self.incoming.change(&key, |log| log.apply_header(header, is_bulk, route, now)) {
            self.report_delivery(&key, gap);
        }
        self.deliver(&key); // the header may have given up a hole
        let is_next = |batch: &Batch| self.incoming.logs.get(&key).is_some_and(|log| log.is_next(batch.number));
        let can_delay = !is_bulk && batches.len() == 1 && is_next(&batches[0]);
        batches.retain(|batch| is_bulk || batch.number < header.cursor + SPAN as u64);
        self.take_batches(&key, batches);
        self.owe_acknowledgement(key, !can_delay);
        Ok(())
    }

    /// Store the unknown batches of one message unless memory is short, and deliver what has become deliverable.
    fn take_batches(&mut self, key: &StreamKey, mut batches: Vec<Batch>) {
        let Some(log) = self.incoming.logs.get(key) else { return };
        batches.retain(|batch| log.lacks(batch.number));
        let Some(end) = batches.last().map(Batch::end) else { return };
        let (now, offered, room) = (self.clock.now, batches.len(), self.incoming.room[key.2 as usize]);
        if self.incoming.waiting_bytes >= MAX_WAITING_BYTES {
            // Only batches that are due pass, so that each log exceeds the limit by one message at most.
            let has_room = !log.state.is_held && room > 0;
            let run = batches.chunk_by(|a, b| a.number + 1 == b.number).next();
            batches.truncate(run.filter(|run| has_room && log.is_next(run[0].number)).map_or(0, <[Batch]>::len));
        }
        let mut deliveries = Vec::new();
        self.incoming.change(key, |log| {
            if log.state.is_closed {
                log.record_written(end, now);
                log.skip_hole();
                return;
            }
            if batches.len() < offered {
                log.record_written(end, now);
            }
            if !batches.is_empty() {
                deliveries = log.insert(batches, room, now);
            }
        });
        deliveries.into_iter().for_each(|delivery| self.report_delivery(key, delivery));
        self.deliver(key);
        self.wake_repair(REPAIR_INTERVALS.0);
    }

    /// Pass the messages of a log to the application while it has room. Return whether a batch was delivered.
    pub(super) fn deliver(&mut self, key: &StreamKey) -> bool {
        let (now, mut deliveries, mut has_delivered) = (self.clock.now, Vec::new(), false);
        while self.incoming.room[key.2 as usize] > 0
            && self.incoming.change(key, |log| log.deliver_batch(now, |delivery| deliveries.push(delivery)))
                == Some(true)
        {
            has_delivered = true;
            deliveries.drain(..).for_each(|delivery| self.report_delivery(key, delivery));
        }
        has_delivered
    }

    pub(super) fn report_delivery(&mut self, key: &StreamKey, delivery: Delivery) {
        let (origin, epoch, lane) = *key;
        let room = &mut self.incoming.room[lane as usize];
        *room = room.saturating_sub(delivery.weight());
        let event = match delivery {
            Delivery::Message { payload, .. } if lane == Lane::Request => {
                return self.handle_request_or_reply(key, &payload.into_vec());
            }
            Delivery::Message { payload, .. } if lane == Lane::Direct => {
                Event::Message { origin, payload: payload.into_vec() }
            }
            Delivery::Message { number, payload } => Event::Broadcast { origin, epoch, lane, payload, number },
            Delivery::Gap { first, count } if lane.is_broadcast() => {
                Event::BroadcastsLost { origin, epoch, lane, first, count }
            }
            Delivery::Gap { .. } => return, // the sender has been told
            Delivery::Interruption => Event::StreamInterrupted { origin, epoch, lane },
        };
        self.output.events.push(event);
    }

    /// Set the room in the application's queue for each lane, and deliver what has waited for it.
    pub(super) fn set_queue_room(&mut self, room: [usize; Lane::COUNT]) {
        let before = std::mem::replace(&mut self.incoming.room, room);
        let was_blocked = |lane: Lane| before[lane as usize] == 0 && room[lane as usize] > 0;
        if !Lane::ALL.into_iter().any(was_blocked) {
            return;
        }
        let mut keys: Vec<_> = self.incoming.logs.iter().filter(|(key, _)| was_blocked(key.2)).collect();
        // The log that has waited longest comes first, so that a busy origin cannot take all room every time.
        keys.sort_by_key(|(_, log)| log.progress_at);
        let now = self.clock.now;
        let is_active = |log: &IncomingLog| !log.is_drained() || log.heard_at.is_some_and(|at| now.since(at) < 2.0);
        for key in keys.into_iter().filter(|(_, log)| is_active(log)).map(|(key, _)| *key).collect::<Vec<_>>() {
            if self.deliver(&key) || self.incoming.room[key.2 as usize] > 0 {
                self.owe_acknowledgement(key, true);
            }
        }
    }

    /// Return the room that is left in the application's queue for each lane.
    pub fn queue_room(&self) -> [usize; Lane::COUNT] {
        self.incoming.room
    }

    pub(super) fn owe_acknowledgement(&mut self, key: StreamKey, is_urgent: bool) {
        let Some(log) = self.incoming.logs.get_mut(&key) else { return };
        log.unacknowledged += 1;
        if is_urgent || log.unacknowledged >= BATCHES_PER_ACK {
            self.acknowledge(&key);
        } else {
            self.incoming.owed_acknowledgements.insert(key);
            let at = self.clock.after(ACK_DELAY);
            if self.incoming.ack_alarm.advance_to(at) {
                self.timers.set(at, Timer::Acknowledge);
            }
        }
    }

    fn acknowledge(&mut self, key: &StreamKey) {
        let is_full = self.incoming.room[key.2 as usize] == 0;
        if let Some(log) = self.incoming.logs.get_mut(key).filter(|log| log.unacknowledged > 0) {
            let ack = log.acknowledgement(key.2, key.1, is_full || log.state.is_held);
            let route = log.route;
            self.send_by(route, &key.0, &Message::DataAck(ack));
        }
    }

    /// Send all acknowledgements that were delayed.
    pub(super) fn send_acknowledgements(&mut self) {
        self.incoming.ack_alarm.rings(self.clock.now);
        for key in std::mem::take(&mut self.incoming.owed_acknowledgements) {
            self.acknowledge(&key);
        }
    }

    // --- repair without the origin ---

    /// Handle a batch that a member other than its origin has sent: as gossip, which is passed on, or as the answer to a request.
    pub(super) fn handle_forwarded(&mut self, bytes: &[u8], is_gossip: bool) -> Result<(), Error> {
        let (batch, origin) = (Batch::decode(bytes, true)?, SignedBody::signer_of(bytes)?);
        let key = (origin, batch.epoch, batch.lane);
        let is_member = self.precedence_of(&origin).is_some_and(|stored| stored.status() < Status::Banned);
        let is_news = self
            .incoming
            .logs
            .get(&key)
            .is_none_or(|log| if is_gossip { log.announced < Some(batch.number) } else { log.lacks(batch.number) });
        if !is_member || origin == self.id || !is_news {
            return Ok(());
        }
        if !self.signatures.verify(&batch.signed_body()) {
            return Err(Error::Signature);
        }
        // A node that subscribes does not guess where a stream begins.
        let awaits_start =
            self.config.subscribes && !self.subscription.is_complete() && !self.incoming.logs.contains_key(&key);
        if awaits_start || !self.open_incoming(key) {
            return Ok(());
        }
        if is_gossip {
            self.incoming.change(&key, |log| log.announced = Some(batch.number));
            self.gossip_batch(&origin, batch.lane, bytes);
        }
        self.take_forwarded(key, vec![batch], is_gossip);
        Ok(())
    }

    /// Handle a burst that a member other than its origin has sent as the answer to a request.
    pub(super) fn handle_forwarded_burst(&mut self, bytes: &Arc<[u8]>) -> Result<(), Error> {
        let batches = burst::decode(bytes, 0)?;
        let body = burst::signed_body(bytes);
        let key = (body.signer(), batches[0].epoch, batches[0].lane);
        let is_member = self.precedence_of(&key.0).is_some_and(|stored| stored.status() < Status::Banned);
        let is_news =
            self.incoming.logs.get(&key).is_some_and(|log| batches.iter().any(|batch| log.lacks(batch.number)));
        if is_member && is_news {
            if !self.signatures.verify(&body) {
                return Err(Error::Signature);
            }
            self.take_forwarded(key, batches, false);
        }
        Ok(())
    }

    /// Store verified batches that another member has sent, and ask for more if a hole remains.
    fn take_forwarded(&mut self, key: StreamKey, batches: Vec<Batch>, is_gossip: bool) {
        let before = self.incoming.logs.get(&key).map(IncomingLog::next);
        self.take_batches(&key, batches);
        if let Some(log) = self.incoming.logs.get(&key).filter(|log| Some(log.next()) != before) {
            let needs_more = !is_gossip && log.has_hole() && log.next() >= log.asked_until;
            self.owe_acknowledgement(key, false);
            if needs_more {
                self.ask_for_repair(&key);
            }
        }
    }

    /// Send the batches that a member asks for. Batches with an invalid signature are not sent, because their sender would be blamed.
    pub(super) fn handle_repair_request(&mut self, sender: &NodeId, request: &RepairRequest) {
        let Some(log) = self.incoming.logs.get(&(request.origin, request.epoch, request.lane)) else { return };
        let stored = log.stored_from(request.from).take(BATCHES_PER_REPAIR).filter(|batch| batch.lane.is_broadcast());
        let (mut batches, mut bursts) = (Vec::new(), Vec::<Batch>::new());
        for batch in stored {
            match batch.burst() {
                None => batches.push(batch.signed_body()),
                Some(burst) if bursts.last().and_then(Batch::burst).is_some_and(|last| std::ptr::eq(last, burst)) => {}
                Some(_) => bursts.push(batch.clone()),
            }
        }
        let burst_bodies: Vec<SignedBody> = bursts.iter().filter_map(Batch::burst).map(burst::signed_body).collect();
        if SignedBody::verify_all(&batches.iter().chain(&burst_bodies).collect::<Vec<_>>()) {
            self.counters.batches += (batches.len() + bursts.len()) as u64;
            for burst in bursts.iter().filter_map(Batch::burst) {
                self.send_as(sender, &Message::ForwardedBurst { burst }, Transport::Bulk, false);
            }
            for batch in batches {
                self.send(sender, &Message::Forwarded { batch: batch.as_bytes() });
            }
        }
    }

    /// Return whether a member's release knows a lane.
    pub(super) fn has_lane(&self, id: &NodeId, lane: Lane) -> bool {
        self.contacts.get(id).is_some_and(|contact| contact.has_lane(lane))
    }

    /// Ask a random member for the batches from a hole on. Return false if no member can be asked.
    fn ask_for_repair(&mut self, key: &StreamKey) -> bool {
        let (origin, epoch, lane) = *key;
        let members = self.peers.ids();
        let (before, from_there) = members.split_at(self.target_rng.below(members.len().max(1)).min(members.len()));
        let can_help = |id: &&NodeId| **id != origin && self.is_reachable(id) && self.has_lane(id, lane);
        let Some(helper) = from_there.iter().chain(before).find(can_help).copied() else { return false };
        let Some(log) = self.incoming.logs.get_mut(key) else { return false };
        let from = log.next();
        (log.asked_until, log.asked_at) = (from + BATCHES_PER_REPAIR as u64, Some(self.clock.now));
        self.send(&helper, &Message::RepairRequest(RepairRequest { origin, epoch, lane, from }));
        true
    }

    pub(super) fn wake_repair(&mut self, seconds: f64) {
        let at = self.clock.after(seconds);
        if self.incoming.repair_alarm.advance_to(at) {
            self.timers.set(at, Timer::Repair);
        }
    }

    /// Look after all logs that hold batches: gossip those of lost origins, fill or give up holes, and drop old batches.
    pub(super) fn repair(&mut self) {
        if !self.incoming.repair_alarm.rings(self.clock.now) {
            return;
        }
        let now = self.clock.now;
        for key in self.incoming.logs.keys().copied().collect::<Vec<_>>() {
            self.incoming.change(&key, |log| log.release(|at, _| now.since(at) >= RETENTION));
            self.close_if_drained(&key);
            let log = &self.incoming.logs[&key];
            let (state, has_restarted) = (log.state, log.state.superseded_at.is_some());
            if log.is_drained() && log.retained_bytes == 0 {
                // A closed log stays as long as other members may announce a batch that it must report as lost.
                if state.is_closed && state.superseded_at.is_some_and(|at| now.since(at) >= RETENTION) {
                    self.incoming.remove(&key);
                    continue;
                } else if !has_restarted {
                    continue;
                }
            }
            let is_lost = has_restarted || !self.is_reachable(&key.0);
            let silence = if is_lost { ORIGIN_SILENCE.0 } else { ORIGIN_SILENCE.1 };
            let needs_repair = log.has_hole() && log.heard_at.is_none_or(|at| now.since(at) >= silence);
            // Gossip of the newest batch queues behind the record of the restart, and may come after the stream is closed.
            let seeks_tail =
                key.2.is_broadcast() && has_restarted && !state.is_closed && !state.has_ended && log.is_drained();
            let is_urgent = log.has_hole() || (has_restarted && !state.is_closed);
            self.wake_repair(if is_urgent { REPAIR_INTERVALS.0 } else { REPAIR_INTERVALS.1 });
            if key.2.is_broadcast() && is_lost {
                self.announce_newest(&key);
            }
            if needs_repair {
                self.repair_hole(&key, has_restarted || !self.is_current_member(&key.0));
            } else if seeks_tail {
                self.ask_for_repair(&key);
            }
        }
    }

    fn announce_newest(&mut self, key: &StreamKey) {
        let Some(log) = self.incoming.logs.get_mut(key) else { return };
        let newest = log.stored_from(0).rfind(|batch| batch.proof == Proof::Signature);
        let Some(newest) = newest.filter(|batch| log.announced < Some(batch.number)) else {
            return;
        };
        let (number, body) = (newest.number, newest.signed_body());
        log.announced = Some(number);
        if !self.bans.contains_key(&key.0) && SignedBody::verify_all(&[&body]) {
            self.gossip_batch(&key.0, key.2, body.as_bytes());
        }
    }

    fn repair_hole(&mut self, key: &StreamKey, is_origin_gone: bool) {
        let (log, now) = (&self.incoming.logs[key], self.clock.now);
        // Each request makes a member verify and send many batches, so requests become rarer while they have no effect.
        let pause = (now.since(log.progress_at) / 2.0).min(MAX_REPAIR_PAUSE);
        if log.asked_at.is_some_and(|at| now.since(at) < pause) {
            return;
        }
        let has_asked = key.2.is_broadcast() && self.ask_for_repair(key);
        let is_reachable = !is_origin_gone && self.is_reachable(&key.0);
        let Some(log) = self.incoming.logs.get_mut(key) else { return };
        let awaits_origin = !is_reachable && !log.is_start_unknown() && now.since(log.progress_at) < MAX_OUTAGE;
        if !is_origin_gone && (awaits_origin || !has_asked) {
            log.cut_off_at = now; // the origin can fill the hole after the outage
        }
        let patience = if log.is_start_unknown() {
            START_SEARCH
        } else if log.state.has_ended || log.state.superseded_at.is_some() {
            MAX_REPAIR.1
        } else {
            MAX_REPAIR.0
        };
        if now.since(log.progress_at.max(log.cut_off_at)) >= patience {
            // A living origin makes new holes faster than they could expire one by one.
            let skips_all = is_reachable && !log.is_start_unknown();
            self.incoming.change(key, if skips_all { IncomingLog::skip_all_holes } else { IncomingLog::skip_hole });
            self.deliver(key);
        }
    }
}
