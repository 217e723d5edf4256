//! Messages and requests to one member.
//!
//! A message of the request lane begins with its kind (1 byte: 1 reply, 2 refusal, 3 request) and the id of the request (8
//! bytes). A request is bound to one process of its receiver, and is never repeated after a restart.
//!
//! A request continues with its deadline by the sender's wall clock, and its timeout (8 bytes each, milliseconds). Each transmission
//! of the lane has the time of the same clock, so the receiver knows how long a request has waited without comparing two clocks.

use std::collections::BTreeMap;

use super::batch::Lane;
use super::message_receiving::StreamKey;
use super::timers::{Alarm, Timer};
use super::wire::{DataHeader, Message};
use super::{Engine, Event};
use crate::record::read_u64;
use crate::{Error, NodeId, Time};

/// Size of the header of a request or reply, in bytes.
const HEAD: usize = 9;
/// Size of the deadline and timeout of a request, in bytes.
const TIMES: usize = 16;
/// Maximum size of all that precedes the payload in the request lane, in bytes.
pub(super) const MAX_HEAD: usize = HEAD + TIMES;
const REPLY: u8 = 1;
const REFUSAL: u8 = 2;
const REQUEST: u8 = 3;
/// Time after a stall of this process in which a packet may have waited in the socket during the stall, in seconds.
const STALL_BACKLOG: f64 = 0.5;
const MAX_PENDING: usize = 1 << 16;
/// Interval at which pending requests are checked for timeouts and lost receivers, in seconds.
const CHECK_INTERVAL: f64 = 0.02;

/// Reason why a request has no reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestFailure {
    /// No reply has arrived in time.
    Timeout,
    /// The member is unreachable, dead, or has left.
    Unreachable,
    /// The member has restarted.
    Restarted,
    /// The member's application has refused the request with this text.
    Refused(Vec<u8>),
}

#[derive(Debug, Clone, Copy)]
struct PendingRequest {
    to: NodeId,
    epoch: u64,
    deadline: Time,
}

#[derive(Debug, Clone, Default)]
pub(super) struct PendingRequests {
    by_id: BTreeMap<u64, PendingRequest>,
    alarm: Alarm,
    /// Whether a request was refused because too many are pending.
    has_refused: bool,
}

impl Engine {
    pub(super) fn send_message(&mut self, to: NodeId, payload: &[u8]) -> Result<(), Error> {
        if self.leaving.has_begun() {
            return Err(Error::Stopped);
        }
        self.check_receiver(Lane::Direct, &to, payload.len())?;
        self.append((Lane::Direct, Some(to)), payload);
        Ok(())
    }

    pub(super) fn send_request(&mut self, to: NodeId, id: u64, payload: &[u8], timeout: f64) -> Result<(), Error> {
        if self.leaving.has_begun() {
            return Err(Error::Stopped);
        }
        if self.requests.by_id.len() >= MAX_PENDING {
            self.requests.has_refused = true;
            return Err(Error::Backlog);
        }
        match self.check_receiver(Lane::Request, &to, payload.len()) {
            Err(Error::NoMember) if self.contacts.contains_key(&to) => {
                self.output.events.push(Event::RequestFailed { node: to, id, failure: RequestFailure::Unreachable });
                return Ok(());
            }
            checked => checked?,
        }
        let epoch = self.contacts.get(&to).ok_or(Error::NoMember)?.epoch;
        self.requests.by_id.insert(id, PendingRequest { to, epoch, deadline: self.clock.after(timeout) });
        let millis = (timeout * 1e3).ceil() as u64;
        let times = [self.clock.unix_millis.saturating_add(millis), millis].map(u64::to_le_bytes);
        self.append_with_header(to, REQUEST, id, &[times.as_flattened(), payload].concat());
        self.watch_requests();
        Ok(())
    }

    pub(super) fn send_reply(&mut self, to: NodeId, id: u64, payload: &[u8], is_refusal: bool) -> Result<(), Error> {
        if self.leaving.is_leaving() {
            return Err(Error::Stopped);
        }
        self.check_receiver(Lane::Request, &to, payload.len())?;
        self.append_with_header(to, if is_refusal { REFUSAL } else { REPLY }, id, payload);
        self.extend_departure_flush();
        Ok(())
    }

    /// Return the message that carries batches to a member. That of the request lane has the time of sending.
    pub(super) fn data_message<'a>(&self, header: DataHeader, batches: &'a [u8]) -> Message<'a> {
        if header.lane == Lane::Request {
            Message::TimedData { sent_at: self.clock.unix_millis, header, batches }
        } else {
            Message::Data { header, batches }
        }
    }

    /// Record the time at which the origin of a stream has sent a packet that arrives now.
    pub(super) fn record_origin_clock(&mut self, key: StreamKey, sent_at: u64) {
        // Only after a stall are the two wall clocks compared, and they can add no more than the stall.
        let stall = (self.clock.recent_stall(STALL_BACKLOG) * 1e3) as u64;
        let origin_time = sent_at + self.clock.unix_millis.saturating_sub(sent_at).min(stall);
        if self.open_incoming(key) {
            let now = self.clock.now;
            self.incoming.change(&key, |log| log.origin_clock = Some((origin_time, now)));
        }
    }

    /// Pass a request to the application, unless its sender has stopped waiting.
    fn handle_request(&mut self, key: &StreamKey, id: u64, message: &[u8]) {
        let Some((times, payload)) = message.split_first_chunk::<TIMES>() else { return };
        let (deadline, timeout) = (read_u64(times, 0), read_u64(times, 8) as f64 / 1e3);
        let remaining_by =
            |(origin_time, at)| deadline.saturating_sub(origin_time) as f64 / 1e3 - self.clock.now.since(at);
        let origin_clock = self.incoming.logs.get(key).and_then(|log| log.origin_clock);
        let remaining = origin_clock.map_or(timeout, remaining_by).min(timeout);
        if remaining > 0.0 {
            let deadline = self.clock.future_to_caller(self.clock.after(remaining));
            self.output.events.push(Event::Request { origin: key.0, id, payload: payload.to_vec(), deadline });
        }
    }

    /// Append a request or reply, and send it without collecting further ones, because somebody waits for it.
    fn append_with_header(&mut self, to: NodeId, kind: u8, id: u64, payload: &[u8]) {
        let (key, now) = ((Lane::Request, Some(to)), self.clock.now);
        self.append(key, &[&[kind], &id.to_le_bytes()[..], payload].concat());
        if let Some(log) = self.outgoing.logs.get_mut(&key) {
            log.closed_at = None;
        }
        self.wake_log(key, now);
    }

    /// Handle a message of the request lane. Late replies and unknown kinds are ignored.
    pub(super) fn handle_request_or_reply(&mut self, key: &StreamKey, message: &[u8]) {
        let Some((head, payload)) = message.split_first_chunk::<HEAD>() else { return };
        let (origin, id) = (key.0, read_u64(head, 1));
        if head[0] == REQUEST {
            return self.handle_request(key, id, payload);
        }
        let payload = payload.to_vec();
        let is_awaited = self.requests.by_id.get(&id).is_some_and(|request| request.to == origin);
        let event = match head[0] {
            REPLY if is_awaited => Event::Reply { origin, id, payload },
            REFUSAL if is_awaited => {
                Event::RequestFailed { node: origin, id, failure: RequestFailure::Refused(payload) }
            }
            _ => return,
        };
        self.requests.by_id.remove(&id);
        self.output.events.push(event);
    }

    fn watch_requests(&mut self) {
        let at = self.clock.after(CHECK_INTERVAL);
        if !self.requests.by_id.is_empty() && self.requests.alarm.advance_to(at) {
            self.timers.set(at, Timer::Requests);
        }
    }

    /// Fail the requests whose time is up, or whose receiver is lost.
    pub(super) fn check_requests(&mut self) {
        if !self.requests.alarm.rings(self.clock.now) {
            return;
        }
        let failure_of = |request: &PendingRequest| {
            if self.contacts.get(&request.to).is_some_and(|contact| contact.epoch != request.epoch) {
                Some(RequestFailure::Restarted)
            } else if !self.is_awaited(&request.to) {
                Some(RequestFailure::Unreachable)
            } else {
                (request.deadline <= self.clock.now).then_some(RequestFailure::Timeout)
            }
        };
        let failed =
            self.requests.by_id.iter().filter_map(|(id, request)| Some((request.to, *id, failure_of(request)?)));
        for (node, id, failure) in failed.collect::<Vec<_>>() {
            self.requests.by_id.remove(&id);
            self.output.events.push(Event::RequestFailed { node, id, failure });
        }
        if self.requests.by_id.len() < MAX_PENDING && std::mem::take(&mut self.requests.has_refused) {
            self.output.events.push(Event::Writable);
        }
        self.watch_requests();
    }
}
