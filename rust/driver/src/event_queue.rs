//! Bounded queue of events from the node's thread to the application.
//!
//! Membership changes are merged, so that at most one batch is queued, with one change for each member. So are suspicions. The number of
//! broadcasts is limited; beyond the limit, an urgent one displaces an ordinary one, and others are dropped and counted. The latest
//! [`MAX_LINKS`] links and [`MAX_OTHER_EVENTS`] other events are kept. A file descriptor is readable while the queue is not empty.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::{discriminant, take};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palaver_gossip::engine::{Change, Event};
use palaver_gossip::{NodeId, Priority};
use rustix::event::{EventfdFlags, eventfd};

/// Maximum number of queued events other than membership changes, suspicions, broadcasts and links.
const REST: usize = 256;
/// Maximum number of queued incoming links, each of which holds a file descriptor. A node whose link is dropped tries again.
const LINKS: usize = 64;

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
pub enum Notice {
    /// Event of the engine.
    Engine(Event),
    /// Number of broadcasts dropped, because the application was too slow.
    BroadcastsLost(u64),
    /// The application's event loop has sent no heartbeat for this many seconds. The node now reports that it is draining.
    Blocked(f64),
    /// The application's event loop sends heartbeats again, after a stall of this many seconds.
    Unblocked(f64),
    /// Another node's application has opened a link.
    LinkOffered {
        /// Connection for the link.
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
        why: String,
    },
}

/// Bounded queue of events for the application, with an eventfd that is readable while the queue is not empty.
#[derive(Debug)]
pub(crate) struct EventQueue {
    queued: Mutex<QueuedNotices>,
    signal: OwnedFd,
}

#[derive(Debug, Default)]
struct QueuedNotices {
    slots: VecDeque<Slot>,
    changes: BTreeMap<NodeId, Change>,
    suspicions: BTreeMap<NodeId, bool>,
    broadcasts: usize,
    bound: usize,
    lost: u64,
    total_lost: u64,
}

#[derive(Debug)]
enum Slot {
    Changes,
    Suspicions,
    Broadcast { urgent: bool, event: Event },
    Link(Notice),
    Rest(Notice),
    End(Notice),
}

impl EventQueue {
    /// Create a queue for at most `bound` broadcasts.
    pub(crate) fn new(bound: usize) -> io::Result<Self> {
        let signal = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
        Ok(Self { queued: Mutex::new(QueuedNotices { bound, ..QueuedNotices::default() }), signal })
    }

    /// Return the file descriptor that is readable while events are queued. It is closed with the queue.
    pub(crate) fn fd(&self) -> RawFd {
        self.signal.as_raw_fd()
    }

    /// Return the total number of dropped broadcasts.
    pub(crate) fn total_lost(&self) -> u64 {
        self.lock().total_lost
    }

    fn lock(&self) -> MutexGuard<'_, QueuedNotices> {
        // No code panics while the lock is held.
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queue an event, and wake the application if the queue was empty.
    pub(crate) fn push(&self, notice: Notice) {
        let mut waiting = self.lock();
        let empty = waiting.slots.is_empty();
        waiting.put(notice);
        if empty && !waiting.slots.is_empty() {
            // Fails only when the counter is full, and then it is readable anyway.
            let _ = rustix::io::write(&self.signal, &1_u64.to_ne_bytes());
        }
    }

    /// Remove and return all events in order.
    pub(crate) fn drain(&self) -> Vec<Notice> {
        let mut waiting = self.lock();
        let _ = rustix::io::read(&self.signal, &mut [0; 8]); // fails if the queue is empty
        waiting.take()
    }
}

impl QueuedNotices {
    fn put(&mut self, notice: Notice) {
        match notice {
            Notice::Engine(Event::View(changes)) => {
                if self.changes.is_empty() {
                    self.slots.push_back(Slot::Changes);
                }
                for change in changes {
                    self.changes
                        .entry(change.node)
                        .and_modify(|held| *held = Change { before: held.before, ..change })
                        .or_insert(change);
                }
            }
            Notice::Engine(Event::Suspected { node, suspect }) => {
                if self.suspicions.is_empty() {
                    self.slots.push_back(Slot::Suspicions);
                }
                self.suspicions.insert(node, suspect);
            }
            Notice::Engine(event @ Event::Broadcast { priority, .. }) => {
                self.put_broadcast(priority == Priority::Gone, event);
            }
            link @ Notice::LinkOffered { .. } => self.put_latest(Slot::Link(link), LINKS),
            end @ Notice::Stopped { .. } => self.slots.push_back(Slot::End(end)),
            rest => self.put_latest(Slot::Rest(rest), REST),
        }
    }

    /// Append an entry. If `max` entries of the same variant are queued already, drop the oldest of them.
    fn put_latest(&mut self, place: Slot, most: usize) {
        let is_alike = |other: &Slot| discriminant(other) == discriminant(&place);
        if self.slots.iter().filter(|other| is_alike(other)).count() == most {
            self.remove(is_alike);
        }
        self.slots.push_back(place);
    }

    fn put_broadcast(&mut self, urgent: bool, event: Event) {
        if self.broadcasts < self.bound {
            self.broadcasts += 1;
        } else {
            self.lost += 1;
            self.total_lost += 1;
            if !urgent || !self.remove(|place| matches!(place, Slot::Broadcast { urgent: false, .. })) {
                return;
            }
        }
        self.slots.push_back(Slot::Broadcast { urgent, event });
    }

    /// Remove the first matching entry. Return whether there was one.
    fn remove(&mut self, is_it: impl Fn(&Slot) -> bool) -> bool {
        let at = self.slots.iter().position(is_it);
        at.and_then(|at| self.slots.remove(at)).is_some()
    }

    fn take(&mut self) -> Vec<Notice> {
        self.broadcasts = 0;
        let mut taken = Vec::with_capacity(self.slots.len());
        let lost = take(&mut self.lost);
        if lost > 0 {
            taken.push(Notice::BroadcastsLost(lost)); // first, because later notices may depend on a dropped one
        }
        for place in self.slots.drain(..) {
            match place {
                Slot::Changes => {
                    let changes: Vec<Change> = take(&mut self.changes)
                        .into_values()
                        .filter(|change| change.before.is_some() || change.after.is_some())
                        .collect();
                    if !changes.is_empty() {
                        taken.push(Notice::Engine(Event::View(changes)));
                    }
                }
                Slot::Suspicions => {
                    let notices = take(&mut self.suspicions).into_iter();
                    taken.extend(notices.map(|(node, suspect)| Notice::Engine(Event::Suspected { node, suspect })));
                }
                Slot::Broadcast { event, .. } => taken.push(Notice::Engine(event)),
                Slot::Link(notice) | Slot::Rest(notice) | Slot::End(notice) => taken.push(notice),
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palaver_gossip::Status::{self, Alive, Dead, Unreachable};
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    fn id(byte: u8) -> NodeId {
        NodeId::from_bytes([byte; 16])
    }

    fn view(node: u8, before: Option<Status>, after: Option<Status>, incarnation: u64) -> Notice {
        Notice::Engine(Event::View(vec![Change { node: id(node), before, after, incarnation }]))
    }

    fn broadcast(number: u8, priority: Priority) -> Notice {
        Notice::Engine(Event::Broadcast { origin: id(1), priority, payload: vec![number] })
    }

    fn payloads(notices: &[Notice]) -> Vec<u8> {
        let payload = |notice: &Notice| match notice {
            Notice::Engine(Event::Broadcast { payload, .. }) => Some(payload[0]),
            _ => None,
        };
        notices.iter().filter_map(payload).collect()
    }

    fn readable(queue: &EventQueue) -> bool {
        let mut fds = [PollFd::new(&queue.signal, PollFlags::IN)];
        poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).unwrap() == 1
    }

    #[test]
    fn the_descriptor_is_readable_exactly_while_something_waits() {
        let queue = EventQueue::new(4).unwrap();
        assert!(!readable(&queue));
        queue.push(Notice::Engine(Event::Joined));
        queue.push(Notice::Engine(Event::Alone));
        assert!(readable(&queue));
        assert_eq!(queue.drain(), [Notice::Engine(Event::Joined), Notice::Engine(Event::Alone)]);
        assert!(!readable(&queue));
        assert_eq!(queue.drain(), []);
    }

    #[test]
    fn changes_of_a_member_that_wait_become_one_in_the_place_of_the_first() {
        let queue = EventQueue::new(4).unwrap();
        queue.push(view(1, None, Some(Alive), 3));
        queue.push(Notice::Engine(Event::Joined));
        queue.push(view(2, Some(Alive), Some(Unreachable), 1));
        queue.push(view(1, Some(Alive), Some(Dead), 4));
        queue.push(view(3, None, Some(Alive), 1));
        queue.push(view(3, Some(Alive), None, 0));
        let changes = vec![
            Change { node: id(1), before: None, after: Some(Dead), incarnation: 4 },
            Change { node: id(2), before: Some(Alive), after: Some(Unreachable), incarnation: 1 },
        ];
        assert_eq!(queue.drain(), [Notice::Engine(Event::View(changes)), Notice::Engine(Event::Joined)]);
        queue.push(view(1, Some(Dead), Some(Alive), 5));
        assert_eq!(queue.drain(), [view(1, Some(Dead), Some(Alive), 5)]);
    }

    #[test]
    fn urgent_broadcasts_displace_ordinary_ones_and_the_lost_are_counted() {
        let queue = EventQueue::new(3).unwrap();
        for number in 0..5 {
            queue.push(broadcast(number, Priority::Application)); // 3 and 4 are dropped
        }
        queue.push(broadcast(9, Priority::Gone)); // 0 is dropped
        let notices = queue.drain();
        assert_eq!(notices[0], Notice::BroadcastsLost(3));
        assert_eq!(payloads(&notices), [1, 2, 9]);
        for number in 0..5 {
            queue.push(broadcast(number, Priority::Gone)); // 3 and 4 are dropped, because all others are urgent, too
        }
        let notices = queue.drain();
        assert_eq!(notices[0], Notice::BroadcastsLost(2));
        assert_eq!(payloads(&notices), [0, 1, 2]);
        assert_eq!(queue.total_lost(), 5);
    }

    #[test]
    fn an_application_that_never_drains_costs_bounded_memory_and_hears_the_end() {
        let queue = EventQueue::new(8).unwrap();
        for round in 0..10_000_u32 {
            let node = (round % 5) as u8;
            queue.push(view(node, Some(Alive), Some(Dead), u64::from(round)));
            queue.push(Notice::Engine(Event::Suspected { node: id(node), suspect: round % 2 == 0 }));
            queue.push(broadcast(node, Priority::Application));
            queue.push(Notice::Engine(Event::Paused(f64::from(round))));
        }
        queue.push(Notice::Stopped { acknowledged: 2, why: "left".to_owned() });
        let notices = queue.drain();
        assert_eq!(notices.len(), 1 + 1 + 5 + 8 + REST + 1);
        assert!(notices.contains(&Notice::Engine(Event::Paused(9_999.0))));
        assert_eq!(notices.last(), Some(&Notice::Stopped { acknowledged: 2, why: "left".to_owned() }));
    }
    #[test]
    fn of_links_the_latest_wait_and_the_others_are_closed() {
        let queue = EventQueue::new(4).unwrap();
        let from = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut others = Vec::new();
        for _ in 0..=LINKS {
            let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
            queue.push(Notice::LinkOffered { socket: LinkSocket(theirs.into()), from });
            others.push(ours);
        }
        let is_closed = |end: &std::os::unix::net::UnixStream| {
            end.set_nonblocking(true).unwrap();
            matches!(rustix::io::read(end, &mut [0; 1]), Ok(0))
        };
        assert_eq!(others.iter().position(is_closed), Some(0));
        assert_eq!(others.iter().filter(|end| is_closed(end)).count(), 1);
        assert_eq!(queue.drain().len(), LINKS);
        assert!(others.iter().all(is_closed)); // they were closed, not returned by `drain`
    }
}
