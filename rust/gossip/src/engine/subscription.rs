//! Subscription: a reader asks each start of each member where its streams of broadcasts begin.
//!
//! The request has the reader's record in front, so a member that answers also sends to the reader. Until [`Event::Subscribed`], an answer
//! sets the beginning of a stream. All other streams count from zero, and an answer then reveals the broadcasts that the reader has missed.

use std::collections::BTreeMap;

use super::batch::Lane;
use super::packets::Transport;
use super::timers::{Alarm, Timer};
use super::wire::Message;
use super::{Engine, Event};
use crate::node_record::StreamPositions;
use crate::{Error, NodeId, Status, Time};

/// Time after which the subscription completes without the members that have not answered, in seconds.
const MAX_WAIT: f64 = 2.0;
/// First and longest pause between two requests to one member, in seconds.
const RETRY_PAUSE: (f64, f64) = (0.1, 4.0);
/// Maximum number of requests at once, so that the answers fit into the socket's buffer.
const REQUESTS_PER_ROUND: usize = 128;
/// Pause between two full rounds, in seconds.
const ROUND_PAUSE: f64 = 0.01;

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Phase {
    /// The node has not joined yet, or does not subscribe.
    #[default]
    Inactive,
    /// The node waits for answers until this time.
    Asking(Time),
    Complete,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Subscription {
    phase: Phase,
    /// Living members that have not answered, with the time of the next request and the pause after that request, in seconds.
    unanswered: BTreeMap<NodeId, (Time, f64)>,
    /// Epoch of each member's latest start that has answered.
    answered: BTreeMap<NodeId, u64>,
    alarm: Alarm,
}

impl Subscription {
    pub(super) fn is_complete(&self) -> bool {
        self.phase == Phase::Complete
    }
}

impl Engine {
    /// Begin to ask all members, after the node has joined or founded the cluster.
    pub(super) fn subscribe(&mut self) {
        if self.config.subscribes && self.subscription.phase == Phase::Inactive {
            self.subscription.phase = Phase::Asking(self.clock.after(MAX_WAIT));
            for id in self.peers.ids().to_vec() {
                self.update_subscription(&id);
            }
            self.wake_subscription(self.clock.now);
        }
    }

    /// Begin or cease to ask a member whose record or status has changed, or that was forgotten.
    pub(super) fn update_subscription(&mut self, id: &NodeId) {
        if self.subscription.phase == Phase::Inactive {
            return;
        }
        if !self.contacts.contains_key(id) {
            self.subscription.answered.remove(id);
        }
        if self.has_status(id, Status::Alive) && self.is_awaited(id) && self.owes_answer(id) {
            self.subscription.unanswered.insert(*id, (self.clock.now, RETRY_PAUSE.0));
        } else if self.subscription.unanswered.remove(id).is_none() {
            return;
        }
        self.wake_subscription(self.clock.now);
    }

    /// Return whether the current start of a member has not answered.
    fn owes_answer(&self, id: &NodeId) -> bool {
        self.contacts.get(id).is_some_and(|contact| self.subscription.answered.get(id) != Some(&contact.epoch))
    }

    fn wake_subscription(&mut self, at: Time) {
        if self.subscription.alarm.advance_to(at) {
            self.timers.set(at, Timer::Subscription);
        }
    }

    /// Send the requests that are due, and complete the subscription once all members have answered or the time is up.
    pub(super) fn continue_subscription(&mut self) {
        let (now, soon) = (self.clock.now, self.clock.after(1e-5));
        if !self.subscription.alarm.rings(now) || self.leaving.is_leaving() {
            return;
        }
        let mut due = Vec::new();
        let unanswered = self.subscription.unanswered.iter_mut();
        for (id, (at, pause)) in unanswered.filter(|(_, (at, _))| *at <= soon).take(REQUESTS_PER_ROUND) {
            (*at, *pause) = (now.after(*pause), (*pause * 1.5).min(RETRY_PAUSE.1));
            due.push(*id);
        }
        for id in due {
            self.send_as(&id, &Message::StartsRequest, Transport::Udp, true);
        }
        if let Some(at) = self.subscription.unanswered.values().map(|(at, _)| *at).min() {
            self.wake_subscription(at.max(now.after(ROUND_PAUSE)));
        }
        match self.subscription.phase {
            Phase::Asking(until) if until > soon && !self.subscription.unanswered.is_empty() => {
                self.wake_subscription(until);
            }
            Phase::Asking(_) => self.complete_subscription(),
            Phase::Inactive | Phase::Complete => {}
        }
    }

    fn complete_subscription(&mut self) {
        let mut known: Vec<NodeId> = self.contacts.keys().copied().collect();
        known.sort_unstable();
        known.iter().for_each(|id| self.skip_departed_streams(id));
        self.subscription.phase = Phase::Complete;
        let unconfirmed = known.iter().filter(|id| self.is_current_member(id) && self.owes_answer(id));
        let event = Event::Subscribed { starts: self.incoming.starts(), unconfirmed: unconfirmed.copied().collect() };
        self.output.events.push(event);
        known.iter().for_each(|id| self.update_streams(id));
    }

    /// Tell a member where this node's streams begin for its start `epoch`. A dead member has no cursors, and asks again after its return.
    ///
    /// The gossip in the answer names other newcomers, so that members which join at the same time also wait for each other.
    pub(super) fn handle_starts_request(&mut self, sender: &NodeId, epoch: u64) {
        let start_in = |lane| {
            let cursor = self.open_log((lane, None)).cursors.get(sender);
            cursor.filter(|cursor| cursor.epoch == epoch).map(|cursor| cursor.start)
        };
        if let [Some(ordinary), Some(urgent), topic] = Lane::BROADCASTS.map(start_in) {
            let starts = StreamPositions([ordinary, urgent, topic.unwrap_or_default()]);
            let records = self.piggybacked_records(sender, StreamPositions::MAX_BYTES);
            self.send(sender, &Message::Starts { starts, records: &records });
        }
    }

    pub(super) fn handle_starts(
        &mut self,
        sender: &NodeId,
        epoch: u64,
        starts: &StreamPositions,
        records: &[u8],
    ) -> Result<(), Error> {
        if self.record_answer(sender, epoch) {
            for (lane, start) in Lane::BROADCASTS.into_iter().zip(starts.0) {
                self.begin_stream((*sender, epoch, lane), start);
            }
        }
        self.ingest(records)
    }

    /// Record that a start of a member has answered. Return whether that answer was awaited.
    fn record_answer(&mut self, sender: &NodeId, epoch: u64) -> bool {
        let is_current = self.contacts.get(sender).is_some_and(|contact| contact.epoch == epoch);
        let is_awaited = is_current && self.subscription.unanswered.remove(sender).is_some();
        if is_awaited {
            self.subscription.answered.insert(*sender, epoch);
            if self.subscription.unanswered.is_empty() {
                self.wake_subscription(self.clock.now);
            }
        }
        is_awaited
    }
}
