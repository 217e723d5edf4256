//! Priority queue of updates to gossip. The most urgent and least sent come first, and each is sent a limited number of times.
//!
//! Changes with the same priority and transmission count form a linked list within one slab. So a newer change replaces the old one about
//! the same subject in O(1).

use std::collections::HashMap;

use crate::{Error, IdHashBuilder, NodeId, Status};

/// Priority of a queued gossip update, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Priority {
    /// This node announces that it is alive after it was reported as failed. Urgent, because others may act on that report at any time.
    Refutation = 0,
    /// A node is dead, has left or is banned.
    Gone = 1,
    /// A node is suspect or unreachable.
    Suspect = 2,
    /// A node is alive, or has new data.
    Alive = 3,
    /// Message of the application.
    Application = 4,
}

impl Priority {
    /// All priorities, most urgent first.
    pub const ALL: [Self; 5] = [Self::Refutation, Self::Gone, Self::Suspect, Self::Alive, Self::Application];

    /// Return the priority of an application broadcast. Urgent ones, such as token revocations, rank with deaths and bans.
    pub(crate) fn of_broadcast(is_urgent: bool) -> Self {
        if is_urgent { Self::Gone } else { Self::Application }
    }

    /// Return the priority of the news that a member now has `status`.
    pub fn of(status: Status) -> Self {
        match status {
            Status::Dead | Status::Left | Status::Banned => Self::Gone,
            Status::Suspect | Status::Unreachable => Self::Suspect,
            Status::Alive => Self::Alive,
        }
    }

    /// Return the name used in Python.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Refutation => "refutation",
            Self::Gone => "gone",
            Self::Suspect => "suspect",
            Self::Alive => "alive",
            Self::Application => "application",
        }
    }
}

impl std::str::FromStr for Priority {
    type Err = Error;

    fn from_str(word: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|priority| priority.as_str() == word).ok_or(Error::Priority)
    }
}

/// Identity of a queued gossip update. A newer update with the same key replaces the older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ChangeKey {
    /// Record type of the update. Part of the key, so that an update of a node's status does not replace a queued update of its address.
    pub kind: u8,
    /// Id of the node that the update is about, or of the application's broadcast.
    pub subject: NodeId,
}

impl ChangeKey {
    /// Return the key of an update that the application queues itself. The key never collides with that of a membership record.
    pub fn of_application(subject: NodeId) -> Self {
        Self { kind: 0, subject } // no record has this kind
    }
}

#[derive(Debug, Clone)]
struct QueuedChange {
    key: ChangeKey,
    bytes: Box<[u8]>,
    priority: Priority,
    sent: u8,
    /// Maximum number of times to gossip this change. The limit that follows from the cluster size applies if it is lower.
    times: u8,
    previous: u32,
    next: u32,
}

/// First and last slab index of a linked list of changes with equal priority and transmission count.
#[derive(Debug, Clone, Copy)]
struct ChangeLinkedList {
    first: u32,
    last: u32,
}

const NONE: u32 = u32::MAX;
const EMPTY: ChangeLinkedList = ChangeLinkedList { first: NONE, last: NONE };

/// Upper bound on a change's transmission count. Each priority has one linked list per count. Enough for clusters of 10^15 members.
const MAX_SENDS: usize = 64;

/// Maximum number of changes that `next_batch` skips for being too large before it stops filling the packet.
const MAX_SKIPPED: usize = 16;

/// Initial capacity for the changes of one packet: more than fit into 1,200 bytes.
const PACKET_CHANGES: usize = 128;

/// Priority queue of updates that are piggybacked on outgoing gossip packets, each a limited number of times.
#[derive(Debug, Clone)]
pub struct BroadcastBuffer {
    capacity: usize,
    members: usize,
    index: HashMap<ChangeKey, u32, IdHashBuilder>,
    slab: Vec<QueuedChange>,
    free: Vec<u32>,
    lists: [[ChangeLinkedList; MAX_SENDS]; 5],
    occupied: [u64; 5],
    packet_slots: Vec<u32>,
}

impl BroadcastBuffer {
    /// Maximum size of a change in bytes, so that it fits into a packet of 1,200 bytes.
    pub const MAX_CHANGE: usize = 1_050;
    /// Default maximum number of changes.
    pub const DEFAULT_CAPACITY: usize = 1 << 16;

    /// Create an empty buffer for at most `capacity` changes.
    pub fn new(capacity: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_capacity("broadcast buffer", capacity, NONE as usize - 1)?;
        Ok(Self {
            capacity,
            members: 1,
            index: HashMap::with_hasher(hasher),
            slab: Vec::new(),
            free: Vec::new(),
            lists: [[EMPTY; MAX_SENDS]; 5],
            occupied: [0; 5],
            packet_slots: Vec::with_capacity(PACKET_CHANGES),
        })
    }

    /// Set the number of members. Changes are sent more often in a larger cluster.
    pub fn set_members(&mut self, members: usize) {
        self.members = members;
    }

    /// Return the cluster size given to [`Self::set_members`].
    pub fn members(&self) -> usize {
        self.members
    }

    /// Return how often each change is sent: 4 · ⌈log10(n + 1)⌉ times, so that it reaches all members with high probability (SWIM §4.1,
    /// memberlist's factor).
    pub fn transmit_limit(&self) -> u8 {
        let digits = self.members.max(1).ilog10() + 1;
        (4 * digits).min(MAX_SENDS as u32 - 1) as u8
    }

    /// Add a change, which replaces an older one with the same key.
    ///
    /// A full buffer evicts its least urgent, most often sent change. Return false, and add nothing, if the buffer is full and all queued
    /// changes are more urgent than the new one.
    pub fn add_change(&mut self, key: ChangeKey, priority: Priority, bytes: &[u8]) -> Result<bool, Error> {
        self.add_limited_change(key, priority, bytes, u8::MAX)
    }

    /// Add a change like [`Self::add_change`], but send it at most `times` times. For changes that anti-entropy or a resend also delivers.
    pub fn add_limited_change(
        &mut self,
        key: ChangeKey,
        priority: Priority,
        bytes: &[u8],
        times: u8,
    ) -> Result<bool, Error> {
        Error::check_size("change", bytes.len(), Self::MAX_CHANGE)?;
        if let Some(&slot) = self.index.get(&key) {
            self.unlink(slot);
            let change = &mut self.slab[slot as usize];
            if change.bytes.len() == bytes.len() {
                change.bytes.copy_from_slice(bytes); // no allocation; typically only the incarnation differs
            } else {
                change.bytes = bytes.into();
            }
            (change.priority, change.sent, change.times) = (priority, 0, times);
            self.link(slot);
            return Ok(true);
        }
        if self.is_full() {
            let Some(worst) = self.least_urgent().filter(|&slot| self.slab[slot as usize].priority >= priority) else {
                return Ok(false);
            };
            self.unlink(worst);
            self.release(worst);
        }
        let change = QueuedChange { key, bytes: bytes.into(), priority, sent: 0, times, previous: NONE, next: NONE };
        let slot = if let Some(slot) = self.free.pop() {
            self.slab[slot as usize] = change;
            slot
        } else {
            self.slab.push(change);
            self.free.reserve(self.slab.len()); // so that `next_batch`, which releases slots, does not allocate
            u32::try_from(self.slab.len() - 1).expect("the capacity is below u32::MAX")
        };
        self.index.insert(key, slot);
        self.link(slot);
        Ok(true)
    }

    /// Pass the changes for a packet of `max_bytes` to `take`, most urgent first, and count one transmission for each. Return their total
    /// size.
    ///
    /// Within a priority, the least sent changes come first, then the oldest.
    pub fn next_batch(&mut self, max_bytes: usize, mut take: impl FnMut(&[u8])) -> usize {
        let (limit, mut room, mut skipped) = (self.transmit_limit(), max_bytes, 0);
        'packet: for priority in 0..self.lists.len() {
            let mut waiting = self.occupied[priority];
            while waiting != 0 {
                let list = waiting.trailing_zeros() as usize;
                waiting &= waiting - 1;
                let mut slot = self.lists[priority][list].first;
                while slot != NONE {
                    let change = &self.slab[slot as usize];
                    let next = change.next;
                    if change.bytes.len() <= room {
                        room -= change.bytes.len();
                        take(&change.bytes);
                        self.unlink(slot);
                        self.packet_slots.push(slot);
                    } else {
                        skipped += 1;
                        if skipped == MAX_SKIPPED {
                            break 'packet;
                        }
                    }
                    slot = next;
                }
            }
        }
        // Requeue only now, so that no change is in one packet twice.
        let mut packet_slots = std::mem::take(&mut self.packet_slots);
        for slot in packet_slots.drain(..) {
            let change = &mut self.slab[slot as usize];
            change.sent += 1;
            if change.sent < limit.min(change.times) { self.link(slot) } else { self.release(slot) }
        }
        self.packet_slots = packet_slots; // reuse the allocation for the next packet
        max_bytes - room
    }

    /// Remove a change that has become obsolete. Return whether it was there.
    pub fn withdraw(&mut self, key: &ChangeKey) -> bool {
        let Some(&slot) = self.index.get(key) else { return false };
        self.unlink(slot);
        self.release(slot);
        true
    }

    /// Return whether a queued change whose key `is_selected` accepts has been gossiped fewer than `times` times.
    pub fn has_pending_sends(&self, is_selected: impl Fn(&ChangeKey) -> bool, times: u8) -> bool {
        let mut slots = self.index.values().map(|&slot| &self.slab[slot as usize]);
        slots.any(|change| change.sent < times && is_selected(&change.key))
    }

    /// Return whether a new change would displace another one.
    pub fn is_full(&self) -> bool {
        self.index.len() == self.capacity
    }

    /// Return the number of changes.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Return whether there are no changes.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Return the slot of the change to evict from a full buffer: lowest priority first, then most sent, then oldest.
    fn least_urgent(&self) -> Option<u32> {
        let priority = (0..self.lists.len()).rev().find(|&priority| self.occupied[priority] != 0)?;
        let list = 63 - self.occupied[priority].leading_zeros() as usize;
        Some(self.lists[priority][list].first)
    }

    /// Append a change to the linked list for its priority and transmission count.
    fn link(&mut self, slot: u32) {
        let change = &self.slab[slot as usize];
        let (priority, sent) = (change.priority as usize, usize::from(change.sent));
        let last = std::mem::replace(&mut self.lists[priority][sent].last, slot);
        let change = &mut self.slab[slot as usize];
        (change.previous, change.next) = (last, NONE);
        match last {
            NONE => self.lists[priority][sent].first = slot,
            last => self.slab[last as usize].next = slot,
        }
        self.occupied[priority] |= 1 << sent;
    }

    fn unlink(&mut self, slot: u32) {
        let change = &self.slab[slot as usize];
        let (priority, sent) = (change.priority as usize, usize::from(change.sent));
        let (previous, next) = (change.previous, change.next);
        let list = &mut self.lists[priority][sent];
        match previous {
            NONE => list.first = next,
            previous => self.slab[previous as usize].next = next,
        }
        match next {
            NONE => list.last = previous,
            next => self.slab[next as usize].previous = previous,
        }
        if self.lists[priority][sent].first == NONE {
            self.occupied[priority] &= !(1 << sent);
        }
    }

    fn release(&mut self, slot: u32) {
        let change = &mut self.slab[slot as usize];
        change.bytes = Box::default();
        self.index.remove(&change.key);
        self.free.push(slot);
    }
}
