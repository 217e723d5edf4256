//! The table of peers, and the scheduling of their timers, polls and outgoing packets.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use foldhash::HashMap;

use crate::peer::{Peer, PeerId};

/// Interval at which paced packets are sent.
const TICK: Duration = Duration::from_millis(4);

#[derive(Default)]
pub(crate) struct Peers {
    /// Peers by id. Boxed because they are large, and the table has free slots.
    by_id: HashMap<PeerId, Box<Peer>>,
    timers: BinaryHeap<Reverse<(Instant, PeerId)>>,
    to_poll: Vec<PeerId>,
    /// Peers with packets to send, in order of scheduling. `scheduled_at` is the time at which this queue became non-empty.
    scheduled: VecDeque<PeerId>,
    pub(crate) scheduled_at: Option<Instant>,
    /// Peers whose packets wait for the pacer. The peers are scheduled again at `next_tick`.
    paced: Vec<PeerId>,
    pub(crate) next_tick: Option<Instant>,
}

impl Peers {
    pub(crate) fn get(&mut self, id: PeerId) -> Option<&mut Peer> {
        self.by_id.get_mut(&id).map(Box::as_mut)
    }

    pub(crate) fn insert(&mut self, id: PeerId, peer: Box<Peer>) {
        self.by_id.insert(id, peer);
    }

    pub(crate) fn remove(&mut self, id: PeerId) {
        self.by_id.remove(&id);
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = PeerId> {
        self.by_id.keys().copied()
    }

    /// Mark a peer whose str0m connection may have output.
    pub(crate) fn mark_for_poll(&mut self, id: PeerId) {
        if let Some(peer) = self.by_id.get_mut(&id)
            && !std::mem::replace(&mut peer.needs_poll, true)
        {
            self.to_poll.push(id);
        }
    }

    pub(crate) fn mark_all_for_poll(&mut self) {
        self.to_poll = self.by_id.keys().copied().collect();
        for peer in self.by_id.values_mut() {
            peer.needs_poll = true;
        }
    }

    /// Return the next peer whose str0m connection may have output, and unmark it.
    pub(crate) fn next_to_poll(&mut self) -> Option<PeerId> {
        let id = self.to_poll.pop()?;
        if let Some(peer) = self.by_id.get_mut(&id) {
            peer.needs_poll = false;
        }
        Some(id)
    }

    /// Schedule a peer for sending.
    pub(crate) fn schedule(&mut self, id: PeerId, now: Instant) {
        if let Some(peer) = self.by_id.get_mut(&id)
            && !std::mem::replace(&mut peer.is_scheduled, true)
        {
            self.scheduled.push_back(id);
            self.scheduled_at.get_or_insert(now);
        }
    }

    /// Return the peer whose packets have waited longest, and unmark it.
    pub(crate) fn next_scheduled(&mut self) -> Option<PeerId> {
        let Some(id) = self.scheduled.pop_front() else {
            self.scheduled_at = None;
            return None;
        };
        if let Some(peer) = self.by_id.get_mut(&id) {
            peer.is_scheduled = false;
        }
        Some(id)
    }

    /// Retry a peer at the next tick, because its pacer allows no more packets now.
    pub(crate) fn retry_at_tick(&mut self, id: PeerId, now: Instant) {
        if let Some(peer) = self.by_id.get_mut(&id)
            && !std::mem::replace(&mut peer.is_paced, true)
        {
            self.paced.push(id);
            self.next_tick.get_or_insert(now + TICK);
        }
    }

    /// Set the time of str0m's next timeout for a peer, in place of the previous one.
    pub(crate) fn set_timer(&mut self, id: PeerId, due: Instant) {
        if let Some(peer) = self.by_id.get_mut(&id).filter(|peer| peer.due != Some(due)) {
            peer.due = Some(due);
            self.timers.push(Reverse((due, id)));
        }
    }

    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((due, _))| *due)
    }

    /// Schedule the paced peers for sending if the tick is due, and mark peers with an expired str0m timeout for polling.
    pub(crate) fn wake(&mut self, now: Instant) {
        if self.next_tick.is_some_and(|due| due <= now) {
            self.next_tick = None;
            for id in std::mem::take(&mut self.paced) {
                if let Some(peer) = self.by_id.get_mut(&id) {
                    peer.is_paced = false;
                    self.schedule(id, now);
                }
            }
        }
        while let Some(&Reverse((due, id))) = self.timers.peek()
            && due <= now
        {
            self.timers.pop();
            if let Some(peer) = self.by_id.get_mut(&id).filter(|peer| peer.due == Some(due)) {
                peer.due = None;
                self.mark_for_poll(id);
            }
        }
    }
}
