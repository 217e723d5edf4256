//! Leaving the cluster, and the departure of other members.

use std::collections::BTreeSet;

use super::message_sending::batch_subject;
use super::timers::Timer;
use super::wire::Message;
use super::{Engine, Event};
use crate::{ChangeKey, Error, NodeId, Status, Time, record};

#[derive(Debug, Clone, Default)]
pub(super) struct LeaveProgress {
    /// Time of the command to leave. The node first flushes its messages.
    begun_at: Option<Time>,
    announced_at: Option<Time>,
    is_flushed: bool,
    /// Members that have been sent the leave message, but have not acknowledged it.
    unacknowledged: Vec<NodeId>,
    acknowledged: usize,
    /// Whether the node has stopped, and sends nothing any more.
    pub(super) has_stopped: bool,
}

/// Interval for retransmitting the leave message, in seconds.
const RETRY_INTERVAL: f64 = 0.25;

/// Number of times that pending broadcasts and bans are sent before the node stops, so that they are not lost with it. Other members spread
/// them further.
const MIN_FINAL_SENDS: u8 = 4;

/// Share of the timeout of a departure that is left for the announcement after the flush. A longer timeout than the configured one only
/// extends the flush.
const ANNOUNCEMENT_SHARE: f64 = 0.4;

impl LeaveProgress {
    /// Return whether the node has announced its departure.
    pub(super) fn is_leaving(&self) -> bool {
        self.announced_at.is_some()
    }

    /// Return whether the node flushes for its departure or has announced it, and takes no more messages other than replies.
    pub(super) fn has_begun(&self) -> bool {
        self.begun_at.is_some()
    }
}

impl Engine {
    /// Flush for most of `timeout` seconds, announce the departure to enough members, and stop.
    pub(super) fn leave(&mut self, timeout: f64) {
        if !self.leaving.has_begun() {
            self.leaving.begun_at = Some(self.clock.now);
            let usual = timeout.min(self.config.leave_timeout);
            self.flush(None, timeout - ANNOUNCEMENT_SHARE * usual, (1.0 - ANNOUNCEMENT_SHARE) * usual);
        }
    }

    /// Announce the departure after its flush has ended. `is_flushed`: all messages and the shared map are acknowledged.
    pub(super) fn announce_departure(&mut self, is_flushed: bool) {
        self.send_acknowledgements();
        if self.publish_record(self.incarnation(), Status::Left).is_err() {
            // Only the very last incarnation cannot leave, and it is never used. Peers would detect a failure.
            self.leaving.has_stopped = true;
            return;
        }
        (self.leaving.announced_at, self.leaving.is_flushed) = (Some(self.clock.now), is_flushed);
        let members: Vec<NodeId> = self.peers.ids().iter().filter(|id| self.is_reachable(id)).copied().collect();
        self.leaving.unacknowledged = self.target_rng.sample(&members, self.config.leave_acknowledgements);
        self.repeat_leave();
    }

    pub(super) fn repeat_leave(&mut self) {
        let (Some(begun_at), Some(announced_at)) = (self.leaving.begun_at, self.leaving.announced_at) else { return };
        let timeout = self.config.leave_timeout;
        let deadline = begun_at.after(timeout).max(announced_at.after(ANNOUNCEMENT_SHARE * timeout));
        // A member that leaves at the same time may stop before it acknowledges.
        let remaining = self.leaving.unacknowledged.iter().filter(|id| !self.has_status(id, Status::Left));
        self.leaving.unacknowledged = remaining.copied().collect();
        if self.is_departure_complete() || self.clock.now >= deadline {
            self.stop();
            return;
        }
        let records = record::framed(record::KIND_NODE, self.own.contact.bytes());
        for id in self.leaving.unacknowledged.clone() {
            self.send(&id, &Message::Leave { records: &records });
        }
        self.schedule(RETRY_INTERVAL, Timer::Leave);
    }

    /// Return whether enough members have acknowledged the departure, and pending broadcasts have been sent.
    fn is_departure_complete(&self) -> bool {
        let kinds = [record::KIND_BATCH, record::KIND_TOPIC_BATCH, record::KIND_BAN];
        // An origin that has left has flushed its own batches. Where workers come and go, such batches would delay each departure by seconds.
        let departed = self.incoming.logs.keys().filter(|(origin, ..)| self.has_status(origin, Status::Left));
        let flushed: BTreeSet<NodeId> = departed.map(|(origin, _, lane)| batch_subject(origin, *lane)).collect();
        let is_awaited = |key: &ChangeKey| kinds.contains(&key.kind) && !flushed.contains(&key.subject);
        let has_sent_broadcasts =
            self.peers.ids().is_empty() || !self.buffer.has_pending_sends(is_awaited, MIN_FINAL_SENDS);
        self.leaving.unacknowledged.is_empty() && has_sent_broadcasts
    }

    fn stop(&mut self) {
        if !self.leaving.has_stopped {
            self.send_acknowledgements();
            self.gossip_now();
            self.leaving.has_stopped = true;
            let LeaveProgress { acknowledged, is_flushed, .. } = self.leaving;
            self.output.events.push(Event::Stopped { acknowledged, banned: false, is_flushed });
        }
    }

    pub(super) fn handle_leave(&mut self, sender: &NodeId, records: &[u8]) -> Result<(), Error> {
        self.ingest(records)?;
        if self.has_status(sender, Status::Left) {
            self.send(sender, &Message::LeaveAck);
        }
        Ok(())
    }

    pub(super) fn handle_leave_ack(&mut self, sender: &NodeId) {
        if let Some(at) = self.leaving.unacknowledged.iter().position(|id| id == sender) {
            self.leaving.unacknowledged.remove(at);
            self.leaving.acknowledged += 1;
            if self.is_departure_complete() {
                self.stop();
            }
        }
    }
}
