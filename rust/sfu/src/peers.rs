//! The table of peers, and the scheduling of their timers, polls and outgoing packets.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use foldhash::HashMap;

use crate::peer::{Peer, PeerId};
use crate::tracks::Section;
use crate::working_set::WorkingSet;

/// Interval at which paced packets are sent.
const TICK: Duration = Duration::from_millis(4);
/// Maximum number of listeners that get an audio packet without waiting for the rest of its batch.
const FEW_LISTENERS: usize = 4;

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

    /// Add the state that an audio packet for a subscriber's section touches to a working set.
    pub(crate) fn add_to_working_set(&self, subscriber: Section, working_set: &mut WorkingSet) {
        if let Some(peer) = working_set.add_entry(&self.by_id, &subscriber.peer) {
            working_set.add(&peer.is_scheduled);
            peer.egress.add_to_working_set(subscriber.mid, working_set);
        }
    }

    /// Return whether at most `FEW_LISTENERS` peers are scheduled for sending, and none of them receives video.
    pub(crate) fn schedules_only_few_listeners(&self) -> bool {
        let is_listener = |id| self.by_id.get(id).is_none_or(|peer| !peer.egress.has_video);
        self.scheduled.len() <= FEW_LISTENERS && self.scheduled.iter().all(is_listener)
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
    ///
    /// Each RTP packet can postpone the timeout. The earlier entry then stays in the heap, and is renewed when it expires.
    pub(crate) fn set_timer(&mut self, id: PeerId, due: Instant) {
        let Some(peer) = self.by_id.get_mut(&id) else { return };
        peer.due = Some(due);
        if peer.timer.is_none_or(|timer| due < timer) {
            peer.timer = Some(due);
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
        while let Some(&Reverse((timer, id))) = self.timers.peek()
            && timer <= now
        {
            self.timers.pop();
            let Some(peer) = self.by_id.get_mut(&id).filter(|peer| peer.timer == Some(timer)) else { continue };
            peer.timer = None;
            match peer.due.take() {
                Some(due) if due > now => self.set_timer(id, due),
                _ => self.mark_for_poll(id),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use str0m::crypto::from_feature_flags;

    use super::*;

    #[test]
    fn a_peer_is_polled_at_its_latest_timeout_and_postponing_adds_no_timer() {
        let (mut peers, start) = (Peers::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let certificate = from_feature_flags().dtls_provider.generate_certificate().expect("a certificate");
        peers.insert(7, Box::new(Peer::new(&certificate, &[], false, start)));
        (10..=50).for_each(|millis| peers.set_timer(7, at(millis)));
        assert_eq!(peers.timers.len(), 1);
        let polls = |peers: &mut Peers, times: std::ops::Range<u64>| {
            let is_polled = |&millis: &u64| {
                peers.wake(at(millis));
                peers.next_to_poll().is_some()
            };
            times.filter(is_polled).collect::<Vec<_>>()
        };
        assert_eq!(polls(&mut peers, 0..100), [50]);
        [150, 110, 120].into_iter().for_each(|millis| peers.set_timer(7, at(millis)));
        assert_eq!(polls(&mut peers, 100..200), [120]);
        assert_eq!(peers.next_timer(), None);
    }
}
