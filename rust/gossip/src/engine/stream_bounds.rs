//! Beginning and end of the streams that a node receives. A stream is one lane of one start of an origin.
//!
//! | the origin | the reader |
//! |---|---|
//! | leaves | takes the last numbers from the origin's record, and fetches what is missing from other members or reports a gap |
//! | restarts | holds the new stream back until the earlier one is drained, and reports later news of the earlier one as a gap |
//! | becomes unreachable, dies, or restarts without leaving | reports [`super::Event::StreamInterrupted`] if it subscribes, because nobody knows the last numbers |

use super::batch::Lane;
use super::incoming_log::IncomingLog;
use super::message_receiving::{IncomingMessages, StreamKey};
use super::{Engine, StreamStart};
use crate::{NodeId, Status, Time};

/// Time without progress for which other members are asked for further batches of a start that has crashed, in seconds. The next start's
/// stream waits meanwhile.
const TAIL_SEARCH: f64 = 0.5;
/// Number of an origin's starts above which a lane forgets the oldest one that has no batches to deliver.
const MAX_STARTS: usize = 16;

/// Failure of a stream's origin. Each step to a greater one is reported, because the origin may have sent more to others in between.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Failure {
    #[default]
    None,
    Unreachable,
    Gone,
    Restarted,
}

/// State of a stream towards its end.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StreamState {
    /// Whether the stream waits for the end of an earlier start's stream.
    pub(super) is_held: bool,
    /// Whether the origin has published the end of the stream.
    pub(super) has_ended: bool,
    failure: Failure,
    /// Time at which the node learned of a later start of the origin.
    pub(super) superseded_at: Option<Time>,
    /// Whether a later start's stream may have delivered, so that this stream only reports gaps.
    pub(super) is_closed: bool,
}

impl IncomingMessages {
    /// Return the keys of an origin's streams in one lane, earliest start first.
    fn keys_of(&self, origin: &NodeId, lane: Lane) -> Vec<StreamKey> {
        self.keys_of_origin(origin).filter(|key| key.2 == lane).collect()
    }

    /// Return the beginnings of all streams of broadcasts that do not begin at zero.
    pub(super) fn starts(&self) -> Vec<StreamStart> {
        let later = self.logs.iter().filter(|(key, log)| key.2.is_broadcast() && log.first_message() > 0);
        let start_of = |(&(origin, epoch, lane), log): (&StreamKey, &IncomingLog)| StreamStart {
            origin,
            epoch,
            lane,
            first: log.first_message(),
        };
        later.map(start_of).collect()
    }
}

impl Engine {
    /// Create the log of a stream if it is missing. Return false for an earlier start of the origin, whose log may have been removed and
    /// must not deliver its messages again.
    pub(super) fn open_incoming(&mut self, key: StreamKey) -> bool {
        if self.incoming.logs.contains_key(&key) {
            return true;
        }
        let (origin, epoch, lane) = key;
        let has_lane = self.has_lane(&origin, lane) && self.own.contact.has_lane(lane);
        if !has_lane || self.contacts.get(&origin).is_none_or(|contact| contact.epoch != epoch) {
            return false;
        }
        let mut log = IncomingLog::new(self.clock.now);
        if lane.is_broadcast() && self.subscription.is_complete() {
            log.apply_start((0, 0));
        }
        let earlier = self.incoming.keys_of(&origin, lane);
        if earlier.len() >= MAX_STARTS
            && let Some(oldest) = earlier.iter().find(|key| self.incoming.logs[key].waiting_bytes == 0)
        {
            if self.config.subscribes && lane.is_broadcast() && !self.incoming.logs[oldest].is_drained() {
                self.incoming.change(&earlier[earlier.len() - 1], |log| log.owes_interruption = true);
            }
            self.incoming.remove(oldest);
        }
        self.incoming.logs.insert(key, log);
        self.update_holds(&origin, lane);
        true
    }

    /// Apply the origin's word on the first batch and message that are meant for this node.
    pub(super) fn begin_stream(&mut self, key: StreamKey, start: (u64, u64)) {
        if self.open_incoming(key) {
            if let Some(Some(gap)) = self.incoming.change(&key, |log| log.apply_start(start)) {
                self.report_delivery(&key, gap);
            }
            self.deliver(&key);
        }
    }

    /// Let the streams of a member that has left before the subscription begin at their end, unless they have begun already.
    pub(super) fn skip_departed_streams(&mut self, origin: &NodeId) {
        let Some(contact) = self.contacts.get(origin) else { return };
        let (epoch, Some(ends)) = (contact.epoch, contact.stream_ends) else { return };
        for (lane, end) in Lane::BROADCASTS.into_iter().zip(ends.0) {
            if end.1 > 0 && !self.incoming.logs.contains_key(&(*origin, epoch, lane)) {
                self.begin_stream((*origin, epoch, lane), end);
            }
        }
    }

    /// Update the streams of a member whose record or status has changed.
    pub(super) fn update_streams(&mut self, origin: &NodeId) {
        let Some(contact) = self.contacts.get(origin) else { return };
        let (epoch, ends, is_member) = (contact.epoch, contact.stream_ends, self.is_current_member(origin));
        let end_of = |lane: Lane| ends.and_then(|ends| ends.0.get(lane as usize).copied());
        if self.subscription.is_complete() {
            for lane in Lane::BROADCASTS {
                if is_member || end_of(lane).is_some_and(|end| end.1 > 0) {
                    self.open_incoming((*origin, epoch, lane));
                }
            }
        }
        let (now, subscribes, is_banned) =
            (self.clock.now, self.config.subscribes, self.has_status(origin, Status::Banned));
        for key in self.incoming.keys_of_origin(origin).collect::<Vec<_>>() {
            let (is_current, end) = (key.1 == epoch, end_of(key.2));
            let failure = match (is_current, is_member, self.is_awaited(origin)) {
                (false, ..) => Failure::Restarted,
                (_, false, _) => Failure::Gone,
                (_, _, false) => Failure::Unreachable,
                _ => Failure::None,
            };
            self.incoming.change(&key, |log| {
                if let Some(end) = end.filter(|_| is_current && !is_banned) {
                    log.record_written(end, now);
                    log.state.has_ended = true;
                }
                let is_interrupted =
                    std::mem::replace(&mut log.state.failure, failure) < failure && !log.state.has_ended;
                log.owes_interruption |= is_interrupted && subscribes && matches!(key.2, Lane::Ordinary | Lane::Topic);
                log.state.superseded_at = (!is_current).then(|| log.state.superseded_at.unwrap_or(now));
                log.state.is_closed &= !is_current;
            });
            if failure != Failure::None {
                self.deliver(&key);
                self.close_if_drained(&key);
                self.wake_repair(0.0);
            }
        }
    }

    /// Close the stream of an earlier start once it has nothing more to deliver, which releases the next start's stream.
    pub(super) fn close_if_drained(&mut self, key: &StreamKey) {
        let Some(log) = self.incoming.logs.get_mut(key) else { return };
        let wait = if key.2.is_broadcast() && !log.state.has_ended { TAIL_SEARCH } else { 0.0 };
        let is_due = log.state.superseded_at.is_some_and(|at| self.clock.now.since(at.max(log.progress_at)) >= wait);
        if is_due && !log.state.is_closed && log.is_drained() {
            log.state.is_closed = true;
            self.update_holds(&key.0, key.2);
        }
    }

    /// Hold each stream of an origin's lane that follows an open one, and deliver what the released streams have waiting.
    fn update_holds(&mut self, origin: &NodeId, lane: Lane) {
        let mut follows_open = false;
        for key in self.incoming.keys_of(origin, lane) {
            let Some(log) = self.incoming.logs.get_mut(&key) else { continue };
            let is_released = std::mem::replace(&mut log.state.is_held, follows_open) && !follows_open;
            follows_open |= !log.state.is_closed;
            if is_released && self.deliver(&key) {
                self.owe_acknowledgement(key, true);
            }
        }
    }
}
