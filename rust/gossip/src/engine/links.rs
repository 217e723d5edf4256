//! Encrypted links to other nodes, which accept each packet once.

use std::collections::HashMap;

use super::config::{EngineConfig, PacketEncryption};
use super::contact::VerifiedNodeRecord;
use super::identity::Identity;
use crate::envelope::{HEAD, PAIRWISE};
use crate::links::SharedPacket;
use crate::peer_restarts::RestartAwareLinks;
use crate::replay::ReplayWindow;
use crate::{
    ClusterTag, DecryptedPacket, Error, IdHashBuilder, KeyExchangeParams, NodeId, PacketHeader, PairwiseLinks,
};

/// Encrypted links from this node to its peers, real or simulated.
#[derive(Debug, Clone)]
pub(super) enum RealOrSimulatedLinks {
    /// Real encryption.
    Pairwise(Box<PairwiseLinks>),
    /// Checksums instead of encryption, for simulations.
    Simulated(Box<SimulatedLinks>),
}

/// Bytes that encryption and header add to each payload.
pub(super) const OVERHEAD: usize = PairwiseLinks::OVERHEAD;

impl RealOrSimulatedLinks {
    pub(super) fn new(
        config: &EngineConfig,
        identity: &Identity,
        cluster: ClusterTag,
        hasher: IdHashBuilder,
    ) -> Result<Self, Error> {
        let (keys, epoch, max_peers) = (&identity.keys, identity.incarnation, config.max_links);
        Ok(match config.rules.encryption {
            PacketEncryption::Pairwise => {
                let links = PairwiseLinks::new(keys, cluster, epoch, identity.exchange_secret, max_peers, hasher)?;
                Self::Pairwise(Box::new(if config.allows_aes { links.with_aes() } else { links }))
            }
            PacketEncryption::Simulated => Self::Simulated(Box::new(SimulatedLinks {
                own: keys.node_id(),
                cluster,
                epoch,
                next_seq: 0,
                max_peers,
                replay_window: config.rules.replay_window,
                peers: HashMap::with_hasher(hasher),
            })),
        })
    }

    /// Return the epoch, X25519 key and protocol versions that this node publishes in its record.
    pub(super) fn handshake_info(&self, config: &EngineConfig) -> KeyExchangeParams {
        let (versions, takes_links, program) = (config.rules.versions, config.takes_links, config.program);
        match self {
            Self::Pairwise(links) => {
                let hello = links.hello();
                KeyExchangeParams {
                    epoch: hello.epoch(),
                    exchange_key: *hello.exchange_key(),
                    versions,
                    takes_links,
                    program,
                    is_hidden: false,
                }
            }
            Self::Simulated(links) => KeyExchangeParams {
                epoch: links.epoch,
                exchange_key: [1; 32],
                versions,
                takes_links,
                program,
                is_hidden: false,
            },
        }
    }

    /// Derive the link keys for a member from its verified record. Fails if the member has restarted since it signed the record.
    pub(super) fn establish(&mut self, contact: &VerifiedNodeRecord, cluster: ClusterTag) -> Result<(), Error> {
        match self {
            Self::Pairwise(links) => links.establish_from_record(&contact.hello(cluster).ok_or(Error::NoLink)?),
            Self::Simulated(links) => links.establish(contact),
        }
    }

    pub(super) fn contains(&self, peer: &NodeId) -> bool {
        match self {
            Self::Pairwise(links) => links.contains(peer),
            Self::Simulated(links) => links.peers.contains_key(peer),
        }
    }

    /// Encrypt a packet in place. `packet` must hold [`HEAD`] free bytes and then the payload.
    pub(super) fn seal(&mut self, peer: &NodeId, kind: u8, mut packet: Vec<u8>) -> Result<Vec<u8>, Error> {
        match self {
            Self::Pairwise(links) => links.seal_in_place(peer, kind, &mut packet, 0)?,
            Self::Simulated(links) => links.seal(peer, kind, &mut packet)?,
        }
        Ok(packet)
    }

    pub(super) fn open(&mut self, packet: &[u8]) -> Result<Option<SharedPacket>, Error> {
        match self {
            Self::Pairwise(links) => links.open_shared(packet),
            Self::Simulated(links) => links.open(packet),
        }
    }

    pub(super) fn forget(&mut self, peer: &NodeId) {
        match self {
            Self::Pairwise(links) => drop(links.forget(peer)),
            Self::Simulated(links) => drop(links.peers.remove(peer)),
        }
    }

    /// Return the sender that an undecrypted packet claims.
    pub(super) fn claimed_sender(packet: &[u8], cluster: ClusterTag) -> Result<NodeId, Error> {
        let head = packet.first_chunk::<HEAD>().ok_or(Error::Decode("a packet must have a 48-byte header"))?;
        PacketHeader::read(head, PAIRWISE, cluster).map(|(_, sender)| sender)
    }
}

/// Links for simulations: sizes, headers and replay windows of [`PairwiseLinks`], but a checksum instead of encryption.
#[derive(Debug, Clone)]
pub(super) struct SimulatedLinks {
    own: NodeId,
    cluster: ClusterTag,
    epoch: u64,
    next_seq: u64,
    max_peers: usize,
    replay_window: bool,
    peers: HashMap<NodeId, RestartAwareLinks<SimulatedLink>, IdHashBuilder>,
}

#[derive(Debug, Clone)]
struct SimulatedLink {
    epoch: u64,
    next_seq: u64,
    received: Option<Box<ReplayWindow>>,
}

const TAG: usize = 16;

impl SimulatedLinks {
    fn establish(&mut self, contact: &VerifiedNodeRecord) -> Result<(), Error> {
        if contact.exchange_key.is_none() {
            return Err(Error::NoLink);
        }
        if let Some(epochs) = self.peers.get_mut(&contact.id) {
            if epochs.select(|link| link.epoch == contact.epoch) {
                return Ok(());
            }
            if epochs.latest.epoch > contact.epoch {
                return Err(Error::StaleHello);
            }
        } else if self.peers.len() >= self.max_peers {
            return Err(Error::Full { what: "list of links", limit: self.max_peers });
        }
        let link = SimulatedLink { epoch: contact.epoch, next_seq: self.next_seq, received: None };
        let epochs = match self.peers.remove(&contact.id) {
            Some(epochs) => epochs.add_later(link),
            None => RestartAwareLinks::of(link),
        };
        self.peers.insert(contact.id, epochs);
        Ok(())
    }

    fn seal(&mut self, peer: &NodeId, kind: u8, packet: &mut Vec<u8>) -> Result<(), Error> {
        let link = self.peers.get_mut(peer).ok_or(Error::NoLink)?.selected_mut();
        let header = PacketHeader { kind, cluster: self.cluster, epoch: self.epoch, seq: link.next_seq };
        packet[..HEAD].copy_from_slice(&header.head(PAIRWISE, &self.own));
        let tag = checksum(packet, peer, link.epoch);
        packet.extend_from_slice(&tag);
        link.next_seq += 1;
        self.next_seq += 1;
        Ok(())
    }

    fn open(&mut self, packet: &[u8]) -> Result<Option<SharedPacket>, Error> {
        let Some(head) = packet.first_chunk::<HEAD>().filter(|_| packet.len() >= OVERHEAD) else {
            return Err(Error::Decode("a packet must have at least 64 bytes"));
        };
        let (header, sender) = PacketHeader::read(head, PAIRWISE, self.cluster)?;
        let epochs = self.peers.get_mut(&sender).ok_or(Error::NoLink)?;
        let link = epochs.find_mut(|link| link.epoch == header.epoch).ok_or(Error::NoLink)?;
        let (content, tag) = packet.split_at(packet.len() - TAG);
        if checksum(content, &self.own, self.epoch) != *tag {
            return Err(Error::Signature);
        }
        let (epoch, seq) = (header.epoch, header.seq);
        let new =
            link.received.get_or_insert_with(|| Box::new(ReplayWindow::starting_at(epoch, seq))).accept(epoch, seq);
        epochs.confirm(|link| link.epoch == header.epoch);
        let opened = DecryptedPacket { sender, header, payload: content[HEAD..].into() };
        Ok((new || !self.replay_window).then_some(opened))
    }
}

/// Return the checksum that replaces the authentication tag in simulations. It covers the receiver's id and epoch.
fn checksum(content: &[u8], receiver: &NodeId, epoch: u64) -> [u8; TAG] {
    let mut sums = [epoch, u64::from_le_bytes(*receiver.as_bytes().first_chunk().expect("16 bytes"))];
    for chunk in content.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        let wide = u128::from(sums[0] ^ u64::from_le_bytes(word)) * 0x9E37_79B9_7F4A_7C15;
        sums = [sums[1] ^ wide as u64, sums[0].wrapping_add((wide >> 64) as u64)];
    }
    let mut tag = [0; TAG];
    tag[..8].copy_from_slice(&sums[0].to_le_bytes());
    tag[8..].copy_from_slice(&sums[1].to_le_bytes());
    tag
}
