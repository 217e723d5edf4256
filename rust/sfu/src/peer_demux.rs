//! Lookup of the peer that a datagram belongs to, by the user name in a STUN request or by its source address.

use std::collections::VecDeque;
use std::net::SocketAddr;

use foldhash::{HashMap, HashSet};
use str0m::net::Protocol;

use crate::peer::PeerId;
use crate::stun::local_ufrag;

/// Maximum number of source addresses of one peer, which may try several and change networks. A new address replaces the oldest.
const MAX_ADDRESSES: usize = 32;
/// Maximum number of different source addresses of one peer between ICE restarts. str0m keeps each as a candidate, and searches them all.
const MAX_NEW_ADDRESSES: usize = 256;

/// Protocol and source address of a datagram.
type SourceAddress = (Protocol, SocketAddr);

/// Peers by local ICE username fragment and by remote address.
#[derive(Default)]
pub(crate) struct PeerDemux {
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
}

impl PeerDemux {
    /// Set the ICE username fragment that a peer addresses the node by. An ICE restart changes it.
    pub(crate) fn set_ufrag(&mut self, ufrag: String, id: PeerId) {
        let (known, ufrag) = (self.by_peer.entry(id).or_default(), ufrag.into_bytes());
        if known.ufrag != ufrag {
            self.by_ufrag.remove(&known.ufrag);
            known.ufrag.clone_from(&ufrag);
            known.admitted.clear();
            self.by_ufrag.insert(ufrag, id);
        }
    }

    /// Return the peer that a datagram claims to be from, and whether that peer is known to use the source address. An unknown address
    /// needs authentication before `admit`. A STUN request is matched by user name instead of address, because NATs reassign ports.
    pub(crate) fn find(&self, protocol: Protocol, from: SocketAddr, bytes: &[u8]) -> Option<(PeerId, bool)> {
        let known = self.by_address.get(&(protocol, from)).copied();
        let id = local_ufrag(bytes).and_then(|ufrag| self.by_ufrag.get(ufrag).copied()).or(known)?;
        Some((id, known == Some(id)))
    }

    pub(crate) fn contains(&self, protocol: Protocol, from: SocketAddr) -> bool {
        self.by_address.contains_key(&(protocol, from))
    }

    /// Return whether a peer may use this source address. An address that was replaced can always return.
    pub(crate) fn may_admit(&self, protocol: Protocol, from: SocketAddr, id: PeerId) -> bool {
        let admitted = self.by_peer.get(&id).map(|known| &known.admitted);
        admitted.is_none_or(|admitted| admitted.len() < MAX_NEW_ADDRESSES || admitted.contains(&(protocol, from)))
    }

    /// Add a source address of a peer, after the peer has authenticated there.
    pub(crate) fn admit(&mut self, protocol: Protocol, from: SocketAddr, id: PeerId) {
        let address = (protocol, from);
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
        }
    }

    /// Add the target address of one of the node's own connectivity checks, so that responses are routed. Skip an address already in use.
    pub(crate) fn expect(&mut self, protocol: Protocol, from: SocketAddr, id: PeerId) {
        if !self.contains(protocol, from) {
            self.admit(protocol, from, id);
        }
    }

    pub(crate) fn forget(&mut self, id: PeerId) {
        let Some(known) = self.by_peer.remove(&id) else { return };
        self.by_ufrag.remove(&known.ufrag);
        for address in known.addresses {
            self.by_address.remove(&address);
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
    fn udp_demultiplexer_replaces_the_ice_ufrag_of_a_peer_with_its_new_one() {
        let mut demux = PeerDemux::default();
        for ufrag in ["first", "first", "second"] {
            demux.set_ufrag(ufrag.to_owned(), 7);
        }
        assert_eq!(demux.by_ufrag.keys().collect::<Vec<_>>(), [b"second"]);
        demux.forget(7);
        assert!(demux.by_ufrag.is_empty());
    }
}
