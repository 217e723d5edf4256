//! Sending of the application's messages: one numbered log for each lane, sent directly to each receiver, which acknowledges it.
//!
//! Each member that is in the view when a broadcast is taken gets the broadcast once and in order, or a gap in its place. A full log refuses
//! further messages. An idle log has no timer and sends nothing. docs/internals/gossip.md has the reasons.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::batch::Lane;
use super::gossip::NO_LIMIT;
use super::log_rounds::{ROUND_INTERVAL, collecting_time};
use super::member_cursor::MemberCursor;
use super::outgoing_log::OutgoingLog;
use super::timers::Timer;
use super::{Engine, EngineConfig, Event};
use crate::node_record::StreamPositions;
use crate::{Error, MessageId, NodeId, Priority, Status, Time, record};

/// Capacity of each log of broadcasts, and of all logs for single members together, in bytes.
pub(super) const LOG_BYTES: usize = 4 << 20;
/// Room from which a log of broadcasts that was full is writable again, in bytes.
pub(super) const WRITABLE_BYTES: usize = LOG_BYTES / 4;
/// Capacity of a log for one member, in bytes, so that one stalled member leaves room for the others.
const MEMBER_LOG_BYTES: usize = 1 << 20;
/// Round-trip time that is assumed for a member without a measurement, in seconds.
const DEFAULT_ROUND_TRIP: f64 = 0.02;
/// Time for which the founder of a cluster keeps its broadcasts for members that have started before it, in seconds: after the founding,
/// and at most after the first member has appeared.
const FOUNDER_RETENTION: (f64, f64) = (30.0, 3.0);

/// Lane of a log, and its receiver unless the log has broadcasts.
pub(super) type LogKey = (Lane, Option<NodeId>);

impl Lane {
    /// Return the key of the log that sends this lane's messages to a member.
    pub(super) fn log_to(self, id: &NodeId) -> LogKey {
        (self, (!self.is_broadcast()).then_some(*id))
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct OutgoingMessages {
    pub(super) logs: BTreeMap<LogKey, OutgoingLog>,
    /// Members that may have missed a message since the last flush.
    pub(super) missed: BTreeSet<NodeId>,
    /// Members that have died since the join. A log of broadcasts that is opened later also keeps its batches for these members.
    pub(super) witnessed_deaths: BTreeSet<NodeId>,
    /// Whether the node has ever joined or founded a cluster.
    pub(super) has_joined: bool,
    /// Time until which a founder keeps its broadcasts for members that have started before it.
    pub(super) keeps_until: Option<Time>,
}

impl Engine {
    /// Return whether the members that the first join will reveal must still get all broadcasts.
    pub(super) fn awaits_join(&self) -> bool {
        self.seeds.is_joining && !self.outgoing.has_joined
    }

    /// Return whether unknown members may have started before this node, so that logs keep all broadcasts that they have room for.
    pub(super) fn keeps_broadcasts(&self) -> bool {
        (self.seeds.is_joining && !self.seeds.has_met_cluster)
            || self.outgoing.keeps_until.is_some_and(|until| self.clock.now < until)
    }

    /// Begin to keep the broadcasts of a founder.
    pub(super) fn keep_first_broadcasts(&mut self) {
        if !self.seeds.has_met_cluster {
            self.outgoing.keeps_until.get_or_insert(self.clock.after(FOUNDER_RETENTION.0));
        }
    }

    /// Return the positions after this node's last broadcasts, for the record of its departure. The flush has closed all batches.
    pub(super) fn stream_ends(&self) -> StreamPositions {
        let end_of = |lane| self.outgoing.logs.get(&(lane, None)).map_or((0, 0), |log| (log.end(), log.next_message()));
        StreamPositions(Lane::BROADCASTS.map(end_of))
    }

    /// Return the room in a lane of broadcasts, in bytes. A broadcast is accepted if any room is left.
    pub fn room(&self, lane: Lane) -> usize {
        let used = self.outgoing.logs.get(&(lane, None)).map_or(0, OutgoingLog::needed_bytes);
        LOG_BYTES.saturating_sub(used)
    }

    /// Take a broadcast. Fails if the payload is too long, the lane has no room, or the node is leaving.
    pub(super) fn broadcast(&mut self, lane: Lane, payload: &[u8]) -> Result<(), Error> {
        Error::check_size("broadcast", payload.len(), lane.max_message())?;
        if self.leaving.has_begun() {
            return Err(Error::Stopped);
        }
        if self.room(lane) == 0 {
            self.await_room((lane, None));
            return Err(Error::Backlog);
        }
        self.append((lane, None), payload);
        Ok(())
    }

    /// Handle the end of a join: the view is complete, so broadcasts need no longer be kept for unknown members.
    pub(super) fn finish_join(&mut self) {
        self.outgoing.has_joined = true;
        self.wake_broadcast_logs(self.clock.now);
    }

    pub(super) fn wake_broadcast_logs(&mut self, at: Time) {
        for lane in Lane::BROADCASTS {
            self.wake_log((lane, None), at);
        }
    }

    /// Check that a message can be sent to one member. Fails for an unknown member or a full log.
    pub(super) fn check_receiver(&mut self, lane: Lane, to: &NodeId, size: usize) -> Result<(), Error> {
        Error::check_size("message", size, EngineConfig::MAX_MESSAGE)?;
        if *to == self.id || !self.is_current_member(to) {
            return Err(Error::NoMember);
        }
        if self.has_room((lane, Some(*to))) {
            return Ok(());
        }
        self.await_room((lane, Some(*to)));
        Err(Error::Backlog)
    }

    pub(super) fn has_room(&self, key: LogKey) -> bool {
        if key.0.is_broadcast() {
            return self.room(key.0) >= WRITABLE_BYTES;
        }
        let used = self.outgoing.logs.get(&key).map_or(0, OutgoingLog::needed_bytes);
        let total =
            || self.outgoing.logs.range((Lane::Direct, None)..).map(|(_, log)| log.needed_bytes()).sum::<usize>();
        used < 1 << 12 || (used < MEMBER_LOG_BYTES && total() < LOG_BYTES)
    }

    /// Report [`Event::Writable`] once a log has room again.
    fn await_room(&mut self, key: LogKey) {
        self.open_log(key).has_refused = true;
        self.wake_log(key, self.clock.after(ROUND_INTERVAL));
    }

    /// Return a log, and create it with its cursors if it is new.
    pub(super) fn open_log(&mut self, key: LogKey) -> &mut OutgoingLog {
        if let Entry::Vacant(vacant) = self.outgoing.logs.entry(key) {
            vacant.insert(OutgoingLog::new(self.identity.incarnation, key.0));
            let everybody = || self.peers.ids().iter().chain(&self.outgoing.witnessed_deaths).copied().collect();
            for id in key.1.map_or_else(everybody, |id| vec![id]) {
                self.update_cursor(key, &id);
            }
        }
        self.outgoing.logs.get_mut(&key).expect("only the log of a forgotten member is removed")
    }

    /// Append a message to a log. An idle log sends it at once, and a busy one collects further messages first.
    pub(super) fn append(&mut self, key: LogKey, message: &[u8]) {
        let now = self.clock.now;
        let log = self.open_log(key);
        let close_at = log.closed_at.map_or(now, |last| last.after(collecting_time(log)));
        let has_filled = log.append(message, now);
        self.wake_log(key, if has_filled { now } else { close_at.max(now) });
    }

    pub(super) fn wake_log(&mut self, key: LogKey, at: Time) {
        if self.outgoing.logs.get_mut(&key).is_some_and(|log| log.alarm.advance_to(at)) {
            self.timers.set(at, Timer::Send(key));
        }
    }

    /// Add, replace or retire the cursors of a member whose record or status has changed, or that was forgotten.
    pub(super) fn update_cursors(&mut self, id: &NodeId) {
        if let Some(until) = self.outgoing.keeps_until.as_mut().filter(|_| !self.peers.ids().is_empty()) {
            *until = (*until).min(self.clock.after(FOUNDER_RETENTION.1));
        }
        if !self.is_current_member(id) {
            self.routes.forget(id);
        }
        if self.outgoing.logs.is_empty() {
            return;
        }
        for lane in Lane::ALL {
            self.update_cursor(lane.log_to(id), id);
        }
        if !self.contacts.contains_key(id) {
            self.outgoing.missed.remove(id);
        }
    }

    fn update_cursor(&mut self, key: LogKey, id: &NodeId) {
        let (now, awaits_join) = (self.clock.now, self.awaits_join());
        let is_member = self.is_current_member(id) && self.verdicts.status(id) != Status::Dead;
        let contact = self.contacts.get(id);
        let round_trip = contact.and_then(|contact| self.round_trips.smoothed(contact.zone));
        let epoch = contact.map(|contact| contact.epoch);
        // An epoch grows with the wall clock. A skewed clock costs a member some broadcasts from before its start, or a gap.
        let is_older = self.keeps_broadcasts() && epoch.is_some_and(|epoch| epoch < self.identity.incarnation);
        // The sender of a message to one member is told of the death, and may have given the work to another member.
        let may_return = key.0.is_broadcast() && (self.is_current_member(id) || self.has_status(id, Status::Dead));
        let was_member = self.is_current_member(id) || self.outgoing.witnessed_deaths.contains(id);
        let has_lane = contact.is_none_or(|contact| contact.has_lane(key.0));
        let needs_cursor = has_lane && (is_member || (may_return && was_member));
        let Some(log) = self.outgoing.logs.get_mut(&key) else { return };
        let current = log.cursors.get(id).map(|cursor| (cursor.epoch, cursor.is_dead, cursor.may_return));
        if current == epoch.map(|epoch| (epoch, !is_member, may_return)) || (current.is_none() && !needs_cursor) {
            return;
        }
        log.close_batch(now);
        let mut unconfirmed = 0;
        if let Some(mut cursor) = log.cursors.remove(id) {
            unconfirmed = if cursor.is_dead { 0 } else { log.messages_from(cursor.next) };
            if epoch == Some(cursor.epoch) {
                (cursor.is_dead, cursor.may_return) = (!is_member, may_return);
                (cursor.waiting_since, cursor.served_at) = (now, now);
                log.cursors.insert(*id, cursor);
            }
        }
        if let Some(epoch) = epoch.filter(|_| needs_cursor && !log.cursors.contains_key(id)) {
            let gets_everything = key.0.is_broadcast() && (awaits_join || is_older);
            let start = if gets_everything { (0, 0) } else { (log.end(), log.next_message()) };
            let mut cursor = MemberCursor::new(epoch, start, round_trip.unwrap_or(DEFAULT_ROUND_TRIP), now);
            (cursor.is_dead, cursor.may_return) = (!is_member, may_return);
            if gets_everything {
                unconfirmed = u64::from(cursor.advance(log.oldest()));
            }
            log.cursors.insert(*id, cursor);
        }
        if unconfirmed > 0 && key.0 != Lane::Request {
            self.outgoing.missed.insert(*id);
            if key.0 == Lane::Direct {
                self.output.events.push(Event::MessagesUnconfirmed { node: *id, count: unconfirmed });
            }
        }
        if key.1.is_some() && !self.contacts.contains_key(id) {
            self.outgoing.logs.remove(&key);
        }
        self.wake_log(key, now);
    }

    /// Queue a signed batch for gossip. It replaces an older batch of the same origin and lane.
    pub(super) fn gossip_batch(&mut self, origin: &NodeId, lane: Lane, batch: &[u8]) {
        let subject = batch_subject(origin, lane);
        let priority = Priority::of_broadcast(lane == Lane::Urgent);
        let kind = if lane == Lane::Topic { record::KIND_TOPIC_BATCH } else { record::KIND_BATCH };
        self.queue(subject, priority, &record::framed(kind, batch), NO_LIMIT);
    }
}

/// Return the subject under which the gossip buffer keeps the newest batch of an origin and lane.
pub(super) fn batch_subject(origin: &NodeId, lane: Lane) -> NodeId {
    NodeId::from_bytes(*MessageId::of(&[&origin.as_bytes()[..], &[lane.encode()]].concat()).as_bytes())
}
