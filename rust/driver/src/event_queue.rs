//! Bounded queue of events from the node's thread to the application.
//!
//! Membership changes are merged, so that at most one batch is queued, with one change per member. Suspicions are merged likewise. Messages
//! are never dropped: the engine delivers only as many as [`EventQueue::room`] allows. The latest [`MAX_LINKS`] incoming links and
//! [`MAX_OTHER_EVENTS`] other events are kept. A file descriptor is readable while the queue is not empty.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::{discriminant, take};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palaver_gossip::NodeId;
use palaver_gossip::engine::{Event, Lane, MemberChange, message_weight};
use palaver_platform::Signal;

/// Maximum number of queued events other than membership changes, suspicions, messages and links.
const MAX_OTHER_EVENTS: usize = 256;
/// Maximum number of queued incoming links, each of which holds a file descriptor. A node whose link is dropped tries again.
const MAX_LINKS: usize = 64;

/// Incoming TCP connection from another node's application, with the link prefix already read. Closed when dropped.
#[derive(Debug)]
pub struct LinkSocket(pub OwnedFd);

impl PartialEq for LinkSocket {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_raw_fd() == other.0.as_raw_fd()
    }
}

/// Event that the node's thread reports to the application.
#[derive(Debug, PartialEq)]
pub enum DriverEvent {
    /// Event of the engine.
    Engine(Event),
    /// The application's event loop has sent no heartbeat for this many seconds. The node now reports that it is draining.
    Blocked(f64),
    /// The application's event loop sends heartbeats again, after a stall of this many seconds.
    Unblocked(f64),
    /// Another node has opened a TCP connection for room traffic (a link), which the application now takes over.
    LinkOffered {
        /// TCP socket of the incoming link from another node.
        socket: LinkSocket,
        /// Remote address.
        from: SocketAddr,
    },
    /// Error message of a failed write of the membership log.
    LogFailed(String),
    /// The node has stopped. No events follow.
    Stopped {
        /// Number of members that have acknowledged the departure.
        acknowledged: usize,
        /// Reason: "left", "banned", "blocked", "closed", or an error message.
        reason: String,
    },
}

/// Bounded queue of events for the application, with a descriptor that is readable while the queue is not empty.
#[derive(Debug)]
pub(crate) struct EventQueue {
    queued: Mutex<EventQueueState>,
    signal: Signal,
}

#[derive(Debug, Default)]
struct EventQueueState {
    entries: VecDeque<QueueEntry>,
    changes: BTreeMap<NodeId, MemberChange>,
    suspicions: BTreeMap<NodeId, bool>,
    /// Weight of the messages of each lane that are queued or held.
    weights: [usize; Lane::COUNT],
    max_weight: usize,
    /// Whether each lane has been full since it was last half empty, so that the engine may hold messages back.
    was_full: [bool; Lane::COUNT],
    /// Lane and weight of the drained messages that the application has not released yet, oldest first.
    held: VecDeque<(Lane, usize)>,
    has_writable: bool,
    total_lost: u64,
}

#[derive(Debug)]
enum QueueEntry {
    Changes,
    Suspicions,
    Message(Event),
    Writable,
    Link(DriverEvent),
    Other(DriverEvent),
    /// Event that the application waits for, and that is never dropped.
    Awaited(DriverEvent),
}

impl EventQueue {
    /// Create a queue with room for messages of `max_weight` in each lane.
    pub(crate) fn new(max_weight: usize) -> io::Result<Self> {
        let signal = Signal::new()?;
        Ok(Self { queued: Mutex::new(EventQueueState { max_weight, ..EventQueueState::default() }), signal })
    }

    /// Return the file descriptor that is readable while events are queued. It is closed with the queue.
    pub(crate) fn fd(&self) -> RawFd {
        self.signal.as_raw_fd()
    }

    pub(crate) fn is_forked(&self) -> bool {
        self.signal.is_forked()
    }

    pub(crate) fn total_lost(&self) -> u64 {
        self.lock().total_lost
    }

    fn lock(&self) -> MutexGuard<'_, EventQueueState> {
        // No code panics while the lock is held.
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the room for further messages in each lane.
    pub(crate) fn room(&self) -> [usize; Lane::COUNT] {
        let queued = self.lock();
        queued.weights.map(|weight| queued.max_weight.saturating_sub(weight))
    }

    pub(crate) fn push(&self, event: DriverEvent) {
        self.push_all([event]);
    }

    /// Make the descriptor readable until the next drain, without an event.
    pub(crate) fn wake(&self) {
        self.signal.set();
    }

    /// Queue events, and wake the application if the queue was empty.
    pub(crate) fn push_all(&self, events: impl IntoIterator<Item = DriverEvent>) {
        let mut queued = self.lock();
        let was_empty = queued.entries.is_empty();
        events.into_iter().for_each(|event| queued.put(event));
        if was_empty && !queued.entries.is_empty() {
            self.signal.set();
        }
    }

    /// Remove all events. With `hold`, broadcasts, gaps and direct messages keep their room until [`Self::release`].
    ///
    /// Also return whether a full lane has become half empty, so that the node's thread must be woken.
    pub(crate) fn drain(&self, hold: bool) -> (Vec<DriverEvent>, bool) {
        let mut queued = self.lock();
        self.signal.clear();
        let (events, mut has_new_room) = (queued.take(), false);
        for (lane, weight) in events.iter().filter_map(place_of) {
            if hold && lane != Lane::Request {
                queued.held.push_back((lane, weight));
            } else {
                has_new_room |= queued.free(lane, weight);
            }
        }
        (events, has_new_room)
    }

    /// Free the room of the oldest held message. Return whether a full lane has become half empty.
    pub(crate) fn release(&self) -> bool {
        let mut queued = self.lock();
        queued.held.pop_front().is_some_and(|(lane, weight)| queued.free(lane, weight))
    }
}

/// Return the lane and the weight of an event that takes room in a lane.
fn place_of(event: &DriverEvent) -> Option<(Lane, usize)> {
    let DriverEvent::Engine(event) = event else { return None };
    let (lane, size) = match event {
        Event::Broadcast { lane, payload, .. } => (*lane, payload.len()),
        Event::BroadcastsLost { lane, .. } | Event::StreamInterrupted { lane, .. } => (*lane, 0),
        Event::Message { payload, .. } => (Lane::Direct, payload.len()),
        Event::Request { payload, .. } | Event::Reply { payload, .. } => (Lane::Request, payload.len()),
        Event::RequestFailed { .. } => (Lane::Request, 0),
        _ => return None,
    };
    Some((lane, message_weight(size)))
}

impl EventQueueState {
    /// Free room in a lane. Return whether the lane was full and is now half empty.
    ///
    /// Waking the node's thread for each free place would cost more than the message. A slow reader's progress is seen at the next timer.
    fn free(&mut self, lane: Lane, weight: usize) -> bool {
        self.weights[lane as usize] -= weight;
        self.weights[lane as usize] <= self.max_weight / 2 && take(&mut self.was_full[lane as usize])
    }

    fn put(&mut self, event: DriverEvent) {
        let place = place_of(&event);
        match event {
            DriverEvent::Engine(Event::View(changes)) => {
                if self.changes.is_empty() {
                    self.entries.push_back(QueueEntry::Changes);
                }
                for change in changes {
                    self.changes
                        .entry(change.node)
                        .and_modify(|queued| *queued = MemberChange { before: queued.before, ..change })
                        .or_insert(change);
                }
            }
            DriverEvent::Engine(Event::Suspected { node, suspect }) => {
                if self.suspicions.is_empty() {
                    self.entries.push_back(QueueEntry::Suspicions);
                }
                self.suspicions.insert(node, suspect);
            }
            DriverEvent::Engine(event) if place.is_some() => self.put_message(event, place),
            DriverEvent::Engine(Event::Writable) => {
                if !std::mem::replace(&mut self.has_writable, true) {
                    self.entries.push_back(QueueEntry::Writable);
                }
            }
            link @ DriverEvent::LinkOffered { .. } => self.put_latest(QueueEntry::Link(link), MAX_LINKS),
            DriverEvent::Stopped { .. } | DriverEvent::Engine(Event::Subscribed { .. } | Event::Flushed { .. }) => {
                self.entries.push_back(QueueEntry::Awaited(event));
            }
            rest => self.put_latest(QueueEntry::Other(rest), MAX_OTHER_EVENTS),
        }
    }

    /// Append an entry. If `max` entries of the same variant are queued already, drop the oldest of them.
    fn put_latest(&mut self, entry: QueueEntry, max: usize) {
        let is_alike = |other: &QueueEntry| discriminant(other) == discriminant(&entry);
        if self.entries.iter().filter(|other| is_alike(other)).count() == max
            && let Some(oldest) = self.entries.iter().position(is_alike)
        {
            self.entries.remove(oldest);
        }
        self.entries.push_back(entry);
    }

    fn put_message(&mut self, event: Event, place: Option<(Lane, usize)>) {
        let Some((lane, weight)) = place else { return };
        if let Event::BroadcastsLost { count, .. } = event {
            self.total_lost = self.total_lost.saturating_add(count);
        }
        self.weights[lane as usize] += weight;
        self.was_full[lane as usize] |= self.weights[lane as usize] >= self.max_weight;
        self.entries.push_back(QueueEntry::Message(event));
    }

    fn take(&mut self) -> Vec<DriverEvent> {
        self.has_writable = false;
        let mut events = Vec::with_capacity(self.entries.len());
        for entry in self.entries.drain(..) {
            match entry {
                QueueEntry::Changes => {
                    let changes: Vec<MemberChange> = take(&mut self.changes)
                        .into_values()
                        .filter(|change| change.before.is_some() || change.after.is_some())
                        .collect();
                    if !changes.is_empty() {
                        events.push(DriverEvent::Engine(Event::View(changes)));
                    }
                }
                QueueEntry::Suspicions => {
                    for (node, suspect) in take(&mut self.suspicions) {
                        events.push(DriverEvent::Engine(Event::Suspected { node, suspect }));
                    }
                }
                QueueEntry::Message(event) => events.push(DriverEvent::Engine(event)),
                QueueEntry::Writable => events.push(DriverEvent::Engine(Event::Writable)),
                QueueEntry::Link(event) | QueueEntry::Other(event) | QueueEntry::Awaited(event) => events.push(event),
            }
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palaver_gossip::Status::{self, Alive, Dead, Unreachable};
    use palaver_gossip::Time;
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    fn id(byte: u8) -> NodeId {
        NodeId::from_bytes([byte; 16])
    }

    fn view(node: u8, before: Option<Status>, after: Option<Status>, incarnation: u64) -> DriverEvent {
        DriverEvent::Engine(Event::View(vec![MemberChange { node: id(node), before, after, incarnation }]))
    }

    fn broadcast(number: u8, urgent: bool) -> DriverEvent {
        DriverEvent::Engine(Event::Broadcast {
            origin: id(1),
            epoch: 1,
            lane: Lane::of_broadcast(urgent),
            payload: vec![number].into(),
            number: number.into(),
        })
    }

    fn readable(queue: &EventQueue) -> bool {
        let mut fds = [PollFd::new(&queue.signal, PollFlags::IN)];
        poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).unwrap() == 1
    }

    #[test]
    fn event_queue_file_descriptor_is_readable_exactly_while_events_are_queued() {
        let queue = EventQueue::new(4).unwrap();
        assert!(!readable(&queue));
        queue.push(DriverEvent::Engine(Event::Joined));
        queue.push(DriverEvent::Engine(Event::Alone));
        assert!(readable(&queue));
        assert_eq!(queue.drain(false).0, [DriverEvent::Engine(Event::Joined), DriverEvent::Engine(Event::Alone)]);
        assert!(!readable(&queue));
        assert_eq!(queue.drain(false).0, []);
    }

    #[test]
    fn event_queue_coalesces_changes_of_one_member_at_the_position_of_the_first() {
        let queue = EventQueue::new(4).unwrap();
        queue.push(view(1, None, Some(Alive), 3));
        queue.push(DriverEvent::Engine(Event::Joined));
        queue.push(view(2, Some(Alive), Some(Unreachable), 1));
        queue.push(view(1, Some(Alive), Some(Dead), 4));
        queue.push(view(3, None, Some(Alive), 1));
        queue.push(view(3, Some(Alive), None, 0));
        let changes = vec![
            MemberChange { node: id(1), before: None, after: Some(Dead), incarnation: 4 },
            MemberChange { node: id(2), before: Some(Alive), after: Some(Unreachable), incarnation: 1 },
        ];
        assert_eq!(
            queue.drain(false).0,
            [DriverEvent::Engine(Event::View(changes)), DriverEvent::Engine(Event::Joined)]
        );
        queue.push(view(1, Some(Dead), Some(Alive), 5));
        assert_eq!(queue.drain(false).0, [view(1, Some(Dead), Some(Alive), 5)]);
    }

    #[test]
    fn drained_messages_occupy_event_queue_capacity_until_released_in_order() {
        let queue = EventQueue::new(3).unwrap();
        let message = |size| DriverEvent::Engine(Event::Message { origin: id(1), payload: vec![0; size] });
        let request =
            DriverEvent::Engine(Event::Request { origin: id(1), id: 1, payload: Vec::new(), deadline: Time::ZERO });
        queue.push_all([broadcast(1, true), message(4_096), message(0), request]);
        assert_eq!(queue.room(), [3, 2, 3, 0, 2]);
        assert_eq!(queue.drain(true).0.len(), 4);
        assert_eq!(queue.room(), [3, 2, 3, 0, 3]);
        let released = [(); 4].map(|()| (queue.release(), queue.room()));
        assert_eq!(released, [(false, [3, 3, 3, 0, 3]), (true, [3, 3, 3, 2, 3]), (false, [3; 5]), (false, [3; 5])]);
    }

    #[test]
    fn an_undrained_event_queue_stays_bounded_and_keeps_the_stopped_event() {
        let queue = EventQueue::new(8).unwrap();
        for round in 0..10_000_u32 {
            let node = (round % 5) as u8;
            queue.push(view(node, Some(Alive), Some(Dead), u64::from(round)));
            queue.push(DriverEvent::Engine(Event::Suspected { node: id(node), suspect: round % 2 == 0 }));
            queue.push(DriverEvent::Engine(Event::Paused(f64::from(round))));
        }
        queue.push(DriverEvent::Stopped { acknowledged: 2, reason: "left".to_owned() });
        let events = queue.drain(false).0;
        assert_eq!(events.len(), 1 + 5 + MAX_OTHER_EVENTS + 1);
        assert!(events.contains(&DriverEvent::Engine(Event::Paused(9_999.0))));
        assert_eq!(events.last(), Some(&DriverEvent::Stopped { acknowledged: 2, reason: "left".to_owned() }));
    }
    #[test]
    fn event_queue_keeps_the_latest_incoming_inter_node_connections_and_closes_older_ones() {
        let queue = EventQueue::new(4).unwrap();
        let from = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut others = Vec::new();
        for _ in 0..=MAX_LINKS {
            let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
            queue.push(DriverEvent::LinkOffered { socket: LinkSocket(theirs.into()), from });
            others.push(ours);
        }
        let is_closed = |end: &std::os::unix::net::UnixStream| {
            end.set_nonblocking(true).unwrap();
            matches!(rustix::io::read(end, &mut [0; 1]), Ok(0))
        };
        assert_eq!(others.iter().position(is_closed), Some(0));
        assert_eq!(others.iter().filter(|end| is_closed(end)).count(), 1);
        assert_eq!(queue.drain(false).0.len(), MAX_LINKS);
        assert!(others.iter().all(is_closed)); // they were closed, not returned by `drain`
    }
}
