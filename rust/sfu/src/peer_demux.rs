//! Lookup of the peer that a datagram belongs to, by the user name in a STUN request or by its source address.

use std::collections::VecDeque;
use std::net::SocketAddr;

use foldhash::{HashMap, HashSet};
use str0m::net::Protocol;

use crate::peer::PeerId;
use crate::sfu::is_stun;
use crate::shard::{RouteKey, Shard};
use crate::stun::local_ufrag;

/// Maximum number of source addresses of one peer, which may try several and change networks. A new address replaces the oldest.
const MAX_ADDRESSES: usize = 32;
/// Maximum number of different source addresses of one peer between ICE restarts. str0m keeps each as a candidate, and searches them all.
const MAX_NEW_ADDRESSES: usize = 256;

/// Protocol and source address of a datagram.
pub(crate) type SourceAddress = (Protocol, SocketAddr);

/// Peers by local ICE username fragment and by remote address. Keeps the routes to its shard up to date.
#[derive(Default)]
pub(crate) struct PeerDemux {
    shard: Shard,
    by_ufrag: HashMap<Vec<u8>, PeerId>,
    by_address: HashMap<SourceAddress, PeerId>,
    by_peer: HashMap<PeerId, PeerAddresses>,
}

#[derive(Default)]
struct PeerAddresses {
    ufrag: Vec<u8>,
    addresses: VecDeque<SourceAddress>,
    /// All addresses added since `ufrag` was set.
    admitted: HashSet<SourceAddress>,
    /// Addresses of the connection that had `ufrag` before, which this peer may not use.
    retired: Vec<SourceAddress>,
}

impl PeerDemux {
    pub(crate) fn new(shard: Shard) -> Self {
        Self { shard, ..Self::default() }
    }

    /// Set the ICE username fragment that a peer addresses the node by. An ICE restart changes it, and the replacement of a
    /// connection may take it over.
    pub(crate) fn set_ufrag(&mut self, ufrag: String, id: PeerId) {
        let (known, ufrag) = (self.by_peer.entry(id).or_default(), ufrag.into_bytes());
        if known.ufrag != ufrag {
            known.admitted.clear();
            known.retired.clear();
            let old = std::mem::replace(&mut known.ufrag, ufrag.clone());
            self.remove_ufrag(old, id);
            self.shard.add_route(RouteKey::Ufrag(ufrag.clone()));
            self.by_ufrag.insert(ufrag, id);
        }
    }

    /// Remove a peer's ICE username fragment, unless another peer has taken it over.
    fn remove_ufrag(&mut self, ufrag: Vec<u8>, id: PeerId) {
        if self.by_ufrag.get(&ufrag) == Some(&id) {
            self.by_ufrag.remove(&ufrag);
            self.shard.remove_route(&RouteKey::Ufrag(ufrag));
        }
    }

    /// Return the present source addresses of a peer.
    pub(crate) fn addresses_of(&self, id: PeerId) -> Vec<SourceAddress> {
        self.by_peer.get(&id).map(|known| known.addresses.iter().copied().collect()).unwrap_or_default()
    }

    /// Refuse these source addresses for a peer until its next ICE restart.
    pub(crate) fn retire(&mut self, addresses: Vec<SourceAddress>, id: PeerId) {
        if let Some(known) = self.by_peer.get_mut(&id) {
            known.retired = addresses;
        }
    }

    /// Return the peer that a datagram claims to be from, and whether that peer is known to use the source address. An unknown address
    /// needs authentication before `admit`. A STUN request is matched by user name instead of address, because NATs reassign ports.
    pub(crate) fn find(&self, protocol: Protocol, from: SocketAddr, bytes: &[u8]) -> Option<(PeerId, bool)> {
        let known = self.by_address.get(&(protocol, from)).copied();
        let id = local_ufrag(bytes).and_then(|ufrag| self.by_ufrag.get(ufrag).copied()).or(known)?;
        // A peer of another shard may have taken the address over, so that this peer has to authenticate there again.
        let is_routed = || self.shard.routes().get(&RouteKey::Address(protocol, from)) == Some(self.shard.index);
        Some((id, known == Some(id) && (!is_stun(bytes) || is_routed())))
    }

    pub(crate) fn contains(&self, protocol: Protocol, from: SocketAddr) -> bool {
        self.by_address.contains_key(&(protocol, from))
    }

    /// Return whether a peer may use this source address. An address that was replaced can always return.
    pub(crate) fn may_admit(&self, protocol: Protocol, from: SocketAddr, id: PeerId) -> bool {
        let address = (protocol, from);
        self.by_peer.get(&id).is_none_or(|PeerAddresses { admitted, retired, .. }| {
            !retired.contains(&address) && (admitted.len() < MAX_NEW_ADDRESSES || admitted.contains(&address))
        })
    }

    /// Add a source address of a peer, after the peer has authenticated there.
    pub(crate) fn admit(&mut self, protocol: Protocol, from: SocketAddr, id: PeerId) {
        let address = (protocol, from);
        self.shard.add_route(RouteKey::Address(protocol, from));
        if let Some(before) = self.by_address.insert(address, id)
            && let Some(known) = self.by_peer.get_mut(&before)
        {
            known.addresses.retain(|other| *other != address);
        }
        let known = self.by_peer.entry(id).or_default();
        known.addresses.push_back(address);
        known.admitted.insert(address);
        if known.addresses.len() > MAX_ADDRESSES
            && let Some(oldest) = known.addresses.pop_front()
        {
            self.by_address.remove(&oldest);
            self.shard.remove_route(&RouteKey::Address(oldest.0, oldest.1));
        }
    }

    /// Add the target address of one of the node's own connectivity checks, so that responses are routed. Skip an address already in use.
    pub(crate) fn expect(&mut self, protocol: Protocol, from: SocketAddr, id: PeerId) {
        if self.shard.routes().get(&RouteKey::Address(protocol, from)).is_none() {
            self.admit(protocol, from, id);
        }
    }

    pub(crate) fn forget(&mut self, id: PeerId) {
        let Some(known) = self.by_peer.remove(&id) else { return };
        self.remove_ufrag(known.ufrag, id);
        for (protocol, from) in known.addresses {
            self.by_address.remove(&(protocol, from));
            self.shard.remove_route(&RouteKey::Address(protocol, from));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEDIA: [u8; 20] = [128; 20];

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn found(demux: &PeerDemux, port: u16) -> Option<PeerId> {
        demux.find(Protocol::Udp, at(port), &MEDIA).map(|(id, _)| id)
    }

    #[test]
    fn udp_demultiplexer_evicts_the_oldest_address_of_a_peer_at_the_limit() {
        let mut demux = PeerDemux::default();
        for port in 1..=100 {
            demux.admit(Protocol::Udp, at(port), 7);
        }
        assert_eq!((found(&demux, 68), found(&demux, 69), found(&demux, 100)), (None, Some(7), Some(7)));
        assert_eq!(demux.by_address.len(), MAX_ADDRESSES);
    }

    #[test]
    fn udp_demultiplexer_keeps_an_address_of_a_removed_peer_that_another_peer_took_over() {
        let mut demux = PeerDemux::default();
        demux.admit(Protocol::Udp, at(1), 7);
        demux.admit(Protocol::Udp, at(1), 8);
        demux.forget(7);
        assert_eq!(found(&demux, 1), Some(8));
        demux.forget(8);
        assert!(demux.by_address.is_empty() && demux.by_peer.is_empty());
    }

    #[test]
    fn an_address_is_routed_to_the_shard_whose_peer_has_authenticated_there_last() {
        let shards = Shard::group(2);
        let [mut first, mut second] = [0, 1].map(|index| PeerDemux::new(shards[index].clone()));
        let route = || shards[0].routes().get(&RouteKey::Address(Protocol::Udp, at(1)));
        let check = [&[0; 20][..], b"\0\x06\0\x09node:peer"].concat();
        first.set_ufrag("node".to_owned(), 2);
        first.admit(Protocol::Udp, at(1), 2);
        second.expect(Protocol::Udp, at(1), 3);
        assert_eq!((route(), first.find(Protocol::Udp, at(1), &check)), (Some(0), Some((2, true))));
        second.admit(Protocol::Udp, at(1), 3);
        assert_eq!((route(), first.find(Protocol::Udp, at(1), &check)), (Some(1), Some((2, false))));
        first.forget(2);
        assert_eq!(route(), Some(1));
        second.forget(3);
        assert_eq!(shards[0].routes().iter().count(), 0);
    }

    #[test]
    fn udp_demultiplexer_replaces_the_ice_ufrag_of_a_peer_with_its_new_one() {
        let mut demux = PeerDemux::default();
        for ufrag in ["first", "first", "second"] {
            demux.set_ufrag(ufrag.to_owned(), 7);
        }
        assert_eq!(demux.by_ufrag.keys().collect::<Vec<_>>(), [b"second"]);
        demux.forget(7);
        assert!(demux.by_ufrag.is_empty());
    }

    #[test]
    fn replacement_keeps_the_ice_ufrag_and_refuses_the_old_addresses_until_an_ice_restart() {
        let mut demux = PeerDemux::default();
        demux.set_ufrag("node".to_owned(), 7);
        demux.admit(Protocol::Udp, at(1), 7);
        demux.set_ufrag("node".to_owned(), 8);
        demux.retire(demux.addresses_of(7), 8);
        demux.forget(7);
        assert_eq!(demux.by_ufrag.get(&b"node"[..]), Some(&8));
        assert_eq!(demux.shard.routes().get(&RouteKey::Ufrag(b"node".to_vec())), Some(0));
        assert_eq!([1, 2].map(|port| demux.may_admit(Protocol::Udp, at(port), 8)), [false, true]);
        demux.set_ufrag("restarted".to_owned(), 8);
        assert!(demux.may_admit(Protocol::Udp, at(1), 8));
    }
}
