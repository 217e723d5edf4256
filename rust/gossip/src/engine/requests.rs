//! Messages and requests to one member.
//!
//! A message of the request lane begins with its kind (1 byte: 0 request, 1 reply, 2 refusal) and the id of the request (8 bytes). A request
//! is bound to one process of its receiver, and is never repeated after a restart.

use std::collections::BTreeMap;

use super::batch::Lane;
use super::timers::{Alarm, Timer};
use super::{Engine, Event};
use crate::record::read_u64;
use crate::{Error, NodeId, Status, Time};

/// Size of the header of a request or reply, in bytes.
pub(super) const HEAD: usize = 9;
const REQUEST: u8 = 0;
const REPLY: u8 = 1;
const REFUSAL: u8 = 2;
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
        self.check_receiver(Lane::Direct, &to, payload.len())?;
        self.append((Lane::Direct, Some(to)), payload);
        Ok(())
    }

    pub(super) fn send_request(&mut self, to: NodeId, id: u64, payload: &[u8], timeout: f64) -> Result<(), Error> {
        if self.requests.by_id.len() >= MAX_PENDING {
            self.requests.has_refused = true;
            return Err(Error::Backlog);
        }
        self.check_receiver(Lane::Request, &to, payload.len())?;
        let epoch = self.contacts.get(&to).ok_or(Error::NoMember)?.epoch;
        self.requests.by_id.insert(id, PendingRequest { to, epoch, deadline: self.clock.after(timeout) });
        self.append_with_header(to, REQUEST, id, payload);
        self.watch_requests();
        Ok(())
    }

    pub(super) fn send_reply(&mut self, to: NodeId, id: u64, payload: &[u8], is_refusal: bool) -> Result<(), Error> {
        self.check_receiver(Lane::Request, &to, payload.len())?;
        self.append_with_header(to, if is_refusal { REFUSAL } else { REPLY }, id, payload);
        Ok(())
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
    pub(super) fn handle_request_or_reply(&mut self, origin: NodeId, message: &[u8]) {
        let Some((head, payload)) = message.split_first_chunk::<HEAD>() else { return };
        let (id, payload) = (read_u64(head, 1), payload.to_vec());
        let is_awaited = self.requests.by_id.get(&id).is_some_and(|request| request.to == origin);
        let event = match head[0] {
            REQUEST => return self.output.events.push(Event::Request { origin, id, payload }),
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
            } else if self.status(&request.to) != Some(Status::Alive) {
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
