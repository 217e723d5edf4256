//! Replay protection for dropped encrypted links, so that replays of old packets are still rejected after a new handshake with the peer.

use std::collections::{HashMap, VecDeque};

use crate::replay::ReplayWindow;
use crate::{IdHashBuilder, NodeId};

/// Epoch, replay window and forgery count of an encrypted link at the time when it was dropped.
#[derive(Debug, Clone)]
pub(crate) struct DroppedLink {
    pub(crate) epoch: u64,
    pub(crate) received: Option<ReplayWindow>,
    pub(crate) forged: u64,
}

/// Bounded store of the replay protection state of recently dropped links, by peer.
#[derive(Debug, Clone)]
pub(crate) struct DroppedLinks {
    limit: usize,
    count: u64,
    peers: HashMap<NodeId, (u64, DroppedLink), IdHashBuilder>,
    oldest_first: VecDeque<(u64, NodeId)>,
}

impl DroppedLinks {
    pub(crate) fn new(limit: usize, hasher: IdHashBuilder) -> Self {
        Self { limit, count: 0, peers: HashMap::with_hasher(hasher), oldest_first: VecDeque::new() }
    }

    /// Store the state of a dropped link, and evict the oldest one if the store is full.
    pub(crate) fn remember(&mut self, peer: NodeId, link: DroppedLink) {
        self.count += 1;
        self.peers.insert(peer, (self.count, link));
        self.oldest_first.push_back((self.count, peer));
        if self.oldest_first.len() > self.limit
            && let Some((count, peer)) = self.oldest_first.pop_front()
            && self.peers.get(&peer).is_some_and(|(latest, _)| *latest == count)
        // not dropped again since
        {
            self.peers.remove(&peer);
        }
    }

    pub(crate) fn get(&self, peer: &NodeId) -> Option<&DroppedLink> {
        self.peers.get(peer).map(|(_, link)| link)
    }

    /// Remove and return the replay protection state of a peer's dropped link, so that a new link to that peer can continue from it.
    pub(crate) fn recall(&mut self, peer: &NodeId) -> Option<DroppedLink> {
        self.peers.remove(peer).map(|(_, link)| link)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_partings_are_remembered_whoever_comes_and_goes() {
        let mut dropped = DroppedLinks::new(3, IdHashBuilder::new(1));
        let id = |n: u8| NodeId::from_bytes([n; 16]);
        for n in [0, 1, 0, 2, 3, 0, 4, 5, 0] {
            let _ = dropped.recall(&id(n));
            dropped.remember(id(n), DroppedLink { epoch: u64::from(n), received: None, forged: 0 });
            assert!(dropped.peers.len() <= 3 && dropped.oldest_first.len() <= 3);
        }
        assert_eq!((0..6).filter(|&n| dropped.get(&id(n)).is_some()).collect::<Vec<_>>(), [0, 4, 5]);
    }
}
