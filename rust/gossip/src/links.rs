//! Encrypted packets between two nodes after a handshake: X25519, then ChaCha20-Poly1305 (RFC 7748, RFC 8439).
//!
//! A packet is the authenticated header of an envelope (algorithm 2), the encrypted payload, and a 16-byte tag. Each direction has its own
//! key, derived from the shared secret and both handshake messages, so a key is valid only until one of the two nodes restarts (a new
//! epoch). The nonce is the sequence number. Each link counts its own packets, so that traffic to other peers does not move its replay
//! window. A new link begins at the total number of sealed packets, so no nonce repeats if a link is dropped and established again.
//!
//! Large packets use AES-256-GCM once both nodes have said in the header of an authentic packet that they take it.
//!
//! The X25519 keys are random for each epoch and stay in memory only: stealing a node's identity key does not reveal earlier traffic.
//! docs/internals/pairwise-links.md describes the threat model.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use curve25519_dalek::montgomery::MontgomeryPoint;
use zeroize::Zeroizing;

use crate::envelope::{FLAGS_AT, HEAD, PAIRWISE};
use crate::packet_key::{Cipher, PacketKey, TAG, has_fast_aes};
use crate::peer_restarts::RestartAwareLinks;
use crate::replay::ReplayWindow;
use crate::{ClusterTag, Error, GossipEnvelope, Hello, IdHashBuilder, KeyManager, NodeId, PacketHeader};

const CONTEXT: &str = "palaver 2026 pairwise key v1";
/// Flag of a packet whose sender can decrypt AES-256-GCM.
const TAKES_AES: u8 = 1;
/// Flag of a packet that is encrypted with AES-256-GCM.
const USES_AES: u8 = 2;
/// Size of a payload from which AES repays the derivation of its key, in bytes.
const MIN_AES_BYTES: usize = 4 << 10;

/// Decrypted packet, authenticated and not a duplicate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecryptedPacket<Payload = Vec<u8>> {
    /// Id of the sender.
    pub sender: NodeId,
    /// Header fields.
    pub header: PacketHeader,
    /// Decrypted payload.
    pub payload: Payload,
}

/// Decrypted packet whose payload can have several owners.
pub(crate) type SharedPacket = DecryptedPacket<Arc<[u8]>>;

#[derive(Clone)]
struct LinkCryptoState {
    hello: Hello,
    send_key: PacketKey,
    next_seq: u64,
    receive_key: PacketKey,
    received: Option<ReplayWindow>,
    /// Number of packets from this peer that have failed authentication.
    forged: u64,
    /// Whether an authentic packet of this peer has had the flag [`TAKES_AES`].
    takes_aes: bool,
}

/// Encrypted links from this node to all peers. Never encrypt with two copies of this struct (after a fork): nonces would repeat.
#[derive(Clone)]
pub struct PairwiseLinks {
    secret: Zeroizing<[u8; 32]>,
    hello: Hello,
    cluster: ClusterTag,
    /// Number of packets sealed for all peers. No link has used a sequence number from here on.
    next_seq: u64,
    max_peers: usize,
    links: HashMap<NodeId, RestartAwareLinks<LinkCryptoState>, IdHashBuilder>,
    dropped: DroppedLinks,
    takes_aes: bool,
}

impl std::fmt::Debug for PairwiseLinks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PairwiseLinks({}, {} peers)", self.hello.node_id(), self.links.len()) // never a key
    }
}

impl PairwiseLinks {
    /// Number of bytes before the payload of a packet.
    pub const HEAD: usize = HEAD;
    /// Number of bytes that a packet adds to its payload.
    pub const OVERHEAD: usize = HEAD + TAG;
    /// Default maximum number of peers. Each takes about 500 bytes.
    pub const DEFAULT_MAX_PEERS: usize = 1 << 16;
    /// Maximum number of forged packets for one key (RFC 9001 §6.6). After that, the peer needs a new key, which it gets by restarting.
    pub const MAX_FORGED: u64 = 1 << 36;

    /// Create an empty set of links. `secret` is the X25519 private key. It must be random, be used only once and never be stored: two
    /// `PairwiseLinks` with the same secret would reuse nonces.
    pub fn new(
        keys: &KeyManager,
        cluster: ClusterTag,
        epoch: u64,
        secret: [u8; 32],
        max_peers: usize,
        hasher: IdHashBuilder,
    ) -> Result<Self, Error> {
        Error::check_capacity("list of links", max_peers, usize::MAX)?;
        let exchange_key = MontgomeryPoint::mul_base_clamped(secret).to_bytes();
        Ok(Self {
            secret: Zeroizing::new(secret),
            hello: Hello::sign(keys, cluster, epoch, &exchange_key),
            cluster,
            next_seq: 0,
            max_peers,
            links: HashMap::with_hasher(hasher),
            dropped: DroppedLinks::new(max_peers, hasher),
            takes_aes: false,
        })
    }

    /// Use AES-256-GCM for large packets to and from the peers that do the same, if it is fast in this build and on this processor.
    pub(crate) fn with_aes(self) -> Self {
        Self { takes_aes: has_fast_aes(), ..self }
    }

    /// Return this node's handshake message, which peers need.
    pub fn hello(&self) -> &Hello {
        &self.hello
    }

    /// Establish a link from the handshake message of a peer that the caller has admitted. A repeated message changes nothing, and a
    /// message of a later epoch replaces the link. A message of an earlier epoch, or a different one of the same epoch, is rejected.
    pub fn establish(&mut self, theirs: &Hello) -> Result<(), Error> {
        self.link(theirs, Hello::verify, false)
    }

    /// Establish an encrypted link from a verified node record. If the peer has restarted, the new link replaces the old one only after a
    /// packet has been decrypted with the new link. Until then both links exist, and outgoing packets use the one established last.
    pub(crate) fn establish_from_record(&mut self, theirs: &Hello) -> Result<(), Error> {
        self.link(theirs, |_| true, true)
    }

    fn link(&mut self, theirs: &Hello, verify: impl Fn(&Hello) -> bool, keep_previous: bool) -> Result<(), Error> {
        let node_id = theirs.node_id();
        if let Some(epochs) = self.links.get_mut(&node_id) {
            if epochs.select(|link| link.hello.content() == theirs.content()) {
                return Ok(());
            }
            if epochs.latest.hello.epoch() >= theirs.epoch() {
                return Err(Error::StaleHello);
            }
        } else if self.links.len() >= self.max_peers {
            return Err(Error::Full { what: "list of links", limit: self.max_peers });
        }
        let is_outdated = self.dropped.get(&node_id).is_some_and(|link| link.epoch > theirs.epoch());
        if is_outdated || node_id == self.hello.node_id() {
            return Err(Error::StaleHello);
        }
        if !verify(theirs) {
            return Err(Error::Signature);
        }
        let shared = Zeroizing::new(MontgomeryPoint(*theirs.exchange_key()).mul_clamped(*self.secret).to_bytes());
        if *shared == [0; 32] {
            return Err(Error::PublicKey); // a point of small order, with which everybody knows the secret
        }
        let key = |from: &Hello, to: &Hello| {
            let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
            hasher.update(&*shared).update(from.content()).update(to.content());
            PacketKey::new(hasher.finalize().as_bytes())
        };
        let (send_key, receive_key) = (key(&self.hello, theirs), key(theirs, &self.hello));
        let before = self.dropped.take(&node_id).filter(|link| link.epoch == theirs.epoch());
        let (received, forged) = before.map_or((None, 0), |link| (link.received, link.forged));
        let link = LinkCryptoState {
            hello: theirs.clone(),
            send_key,
            next_seq: self.next_seq,
            receive_key,
            received,
            forged,
            takes_aes: false,
        };
        let epochs = match self.links.remove(&node_id).filter(|_| keep_previous) {
            Some(epochs) => epochs.add_later(link),
            None => RestartAwareLinks::of(link),
        };
        self.links.insert(node_id, epochs);
        Ok(())
    }

    /// Encrypt a payload for a peer.
    pub fn seal(&mut self, peer: &NodeId, kind: u8, payload: &[u8]) -> Result<Vec<u8>, Error> {
        let mut packet = Vec::with_capacity(Self::OVERHEAD + payload.len());
        packet.resize(HEAD, 0);
        packet.extend_from_slice(payload);
        self.seal_in_place(peer, kind, &mut packet, 0)?;
        Ok(packet)
    }

    /// Encrypt in place. `packet[start..]` must hold [`PairwiseLinks::HEAD`] free bytes and then the payload; the tag is appended.
    pub fn seal_in_place(&mut self, peer: &NodeId, kind: u8, packet: &mut Vec<u8>, start: usize) -> Result<(), Error> {
        Error::check_size("payload", packet.len() - start - HEAD, GossipEnvelope::MAX_PAYLOAD)?;
        let link = self.links.get_mut(peer).ok_or(Error::NoLink)?.selected_mut();
        let Some(following) = self.next_seq.checked_add(1) else {
            return Err(Error::Full { what: "numbering of packets", limit: usize::MAX });
        };
        let header = PacketHeader { kind, cluster: self.cluster, epoch: self.hello.epoch(), seq: link.next_seq };
        let mut head = header.head(PAIRWISE, &self.hello.node_id());
        if self.takes_aes {
            let uses_aes = link.takes_aes && packet.len() - start - HEAD >= MIN_AES_BYTES;
            head[FLAGS_AT] = if uses_aes { TAKES_AES | USES_AES } else { TAKES_AES };
        }
        packet[start..start + HEAD].copy_from_slice(&head);
        let tag = link.send_key.seal(cipher_of(&head), link.next_seq, &head, &mut packet[start + HEAD..]);
        packet.extend_from_slice(&tag);
        (link.next_seq, self.next_seq) = (link.next_seq + 1, following);
        Ok(())
    }

    /// Decrypt a packet from a peer. Return `None` for a duplicate, or if it is 1,024 or more packets older than the newest.
    ///
    /// The cheapest checks come first: length, header, cluster, link, epoch, replay window, cipher. Only authentic packets are recorded.
    pub fn open(&mut self, packet: &[u8]) -> Result<Option<DecryptedPacket>, Error> {
        let (head, sealed, tag) = split_packet(packet)?;
        self.open_parts(head, tag, || sealed.to_vec(), Vec::as_mut_slice)
    }

    /// Decrypt a packet as [`Self::open`] does, into a buffer that logs can keep without another copy.
    pub(crate) fn open_shared(&mut self, packet: &[u8]) -> Result<Option<SharedPacket>, Error> {
        let (head, sealed, tag) = split_packet(packet)?;
        self.open_parts(head, tag, || Arc::from(sealed), Arc::make_mut)
    }

    /// Decrypt a packet in place. Return the sender and the payload.
    pub fn open_in_place<'a>(&mut self, packet: &'a mut [u8]) -> Result<Option<(NodeId, &'a mut [u8])>, Error> {
        let (head, _, tag) = split_packet(packet)?;
        let (head, tag, end) = (*head, *tag, packet.len() - TAG);
        let sealed = &mut packet[HEAD..end];
        let opened = self.open_parts(&head, &tag, move || sealed, |sealed| &mut **sealed)?;
        Ok(opened.map(|opened| (opened.sender, opened.payload)))
    }

    /// Check and decrypt a packet. `sealed` returns the encrypted data, and is called only after all other checks.
    fn open_parts<B>(
        &mut self,
        head: &[u8; HEAD],
        tag: &[u8; TAG],
        sealed: impl FnOnce() -> B,
        bytes_of: impl FnOnce(&mut B) -> &mut [u8],
    ) -> Result<Option<DecryptedPacket<B>>, Error> {
        let (header, sender) = PacketHeader::read(head, PAIRWISE, self.cluster)?;
        let epochs = self.links.get_mut(&sender).ok_or(Error::NoLink)?;
        let (epoch, seq) = (header.epoch, header.seq);
        // Without such a link, the packet is of an earlier epoch, or of one without a handshake so far.
        let link = epochs.find_mut(|link| link.hello.epoch() == epoch).ok_or(Error::NoLink)?;
        if link.forged >= Self::MAX_FORGED {
            return Err(Error::NoLink);
        }
        if link.received.as_ref().is_some_and(|window| !window.is_new(epoch, seq)) {
            return Ok(None);
        }
        let mut payload = sealed();
        if !link.receive_key.open(cipher_of(head), seq, head, tag, bytes_of(&mut payload)) {
            link.forged += 1;
            return Err(Error::Signature);
        }
        link.takes_aes |= head[FLAGS_AT] & TAKES_AES != 0;
        link.received.get_or_insert_with(|| ReplayWindow::starting_at(epoch, seq)).accept(epoch, seq);
        epochs.confirm(|link| link.hello.epoch() == epoch);
        Ok(Some(DecryptedPacket { sender, header, payload }))
    }

    /// Drop the link to a node that is gone. Return whether there was one. The state of its replay window is kept, so old packets stay
    /// invalid after a new handshake.
    pub fn forget(&mut self, peer: &NodeId) -> bool {
        let Some(epochs) = self.links.remove(peer) else { return false };
        let LinkCryptoState { hello, received, forged, .. } = epochs.latest;
        self.dropped.insert(*peer, DroppedLink { epoch: hello.epoch(), received, forged });
        true
    }

    /// Return whether a packet from `peer` has been decrypted. A handshake message can be a replay, but a packet proves that the peer is
    /// running and has received this node's handshake message.
    pub fn is_confirmed(&self, peer: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|epochs| epochs.latest.received.is_some())
    }

    /// Return whether there is a link to the node.
    pub fn contains(&self, peer: &NodeId) -> bool {
        self.links.contains_key(peer)
    }

    /// Return the number of links.
    pub fn len(&self) -> usize {
        self.links.len()
    }

    /// Return whether there are no links.
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }
}

fn cipher_of(head: &[u8; HEAD]) -> Cipher {
    if head[FLAGS_AT] & USES_AES == 0 { Cipher::ChaCha } else { Cipher::Aes }
}

type PacketParts<'a> = (&'a [u8; HEAD], &'a [u8], &'a [u8; TAG]);

fn split_packet(packet: &[u8]) -> Result<PacketParts<'_>, Error> {
    packet
        .split_first_chunk()
        .and_then(|(head, rest)| rest.split_last_chunk().map(|(sealed, tag)| (head, sealed, tag)))
        .filter(|(_, sealed, _)| sealed.len() <= GossipEnvelope::MAX_PAYLOAD)
        .ok_or(Error::Decode("a pairwise packet must have 64 bytes and a payload of at most 1 MiB"))
}

/// Epoch, replay window and forgery count of an encrypted link at the time when it was dropped.
#[derive(Debug, Clone)]
struct DroppedLink {
    epoch: u64,
    received: Option<ReplayWindow>,
    forged: u64,
}

/// Bounded store of the replay protection state of recently dropped links, so that replays of old packets are still rejected after a new
/// handshake with the peer.
#[derive(Debug, Clone)]
struct DroppedLinks {
    limit: usize,
    count: u64,
    peers: HashMap<NodeId, (u64, DroppedLink), IdHashBuilder>,
    oldest_first: VecDeque<(u64, NodeId)>,
}

impl DroppedLinks {
    fn new(limit: usize, hasher: IdHashBuilder) -> Self {
        Self { limit, count: 0, peers: HashMap::with_hasher(hasher), oldest_first: VecDeque::new() }
    }

    /// Store the state of a dropped link, and evict the oldest one if the store is full.
    fn insert(&mut self, peer: NodeId, link: DroppedLink) {
        self.count += 1;
        self.peers.insert(peer, (self.count, link));
        self.oldest_first.push_back((self.count, peer));
        // A peer whose link was dropped again has a later entry in `oldest_first`, and stays until that entry is evicted.
        if self.oldest_first.len() > self.limit
            && let Some((count, peer)) = self.oldest_first.pop_front()
            && self.peers.get(&peer).is_some_and(|(latest, _)| *latest == count)
        {
            self.peers.remove(&peer);
        }
    }

    fn get(&self, peer: &NodeId) -> Option<&DroppedLink> {
        self.peers.get(peer).map(|(_, link)| link)
    }

    /// Remove and return the replay protection state of a peer's dropped link, so that a new link to that peer can continue from it.
    fn take(&mut self, peer: &NodeId) -> Option<DroppedLink> {
        self.peers.remove(peer).map(|(_, link)| link)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;

    fn keys(n: u8) -> KeyManager {
        KeyManager::from_seed(&[n; 32])
    }

    pub(crate) fn id(n: u8) -> NodeId {
        keys(n).node_id()
    }

    fn links(n: u8, epoch: u64, secret: u8) -> PairwiseLinks {
        let (cluster, hasher) = (ClusterTag::of("test"), IdHashBuilder::new(1));
        PairwiseLinks::new(&keys(n), cluster, epoch, [secret; 32], 10, hasher).unwrap()
    }

    fn greet(one: &mut PairwiseLinks, other: &mut PairwiseLinks) {
        one.establish(other.hello()).unwrap();
        other.establish(one.hello()).unwrap();
    }

    /// Return the link sets of two test nodes that have completed a handshake with each other.
    pub(crate) fn pair() -> (PairwiseLinks, PairwiseLinks) {
        let (mut a, mut b) = (links(1, 5, 11), links(2, 7, 12));
        greet(&mut a, &mut b);
        (a, b)
    }

    /// Pass a payload of `size` bytes from one node to the other, and return the cipher of its packet.
    fn transfer(from: &mut PairwiseLinks, to: &mut PairwiseLinks, size: usize) -> Cipher {
        let payload = vec![9; size];
        let packet = from.seal(&to.hello().node_id(), 1, &payload).unwrap();
        assert!(to.open(&packet).unwrap().unwrap().payload == payload);
        cipher_of(packet.first_chunk().unwrap())
    }

    #[test]
    fn only_large_packets_between_two_nodes_that_take_aes_use_it() {
        let fastest = if has_fast_aes() { Cipher::Aes } else { Cipher::ChaCha };
        let (mut a, mut b) = (links(1, 5, 11).with_aes(), links(2, 7, 12).with_aes());
        greet(&mut a, &mut b);
        assert_eq!(transfer(&mut a, &mut b, MIN_AES_BYTES), Cipher::ChaCha, "the peer has sent nothing yet");
        assert_eq!(transfer(&mut b, &mut a, MIN_AES_BYTES - 1), Cipher::ChaCha);
        assert_eq!(transfer(&mut a, &mut b, MIN_AES_BYTES), fastest);
        let mut downgraded = links(2, 8, 22);
        greet(&mut a, &mut downgraded);
        for _ in 0..2 {
            assert_eq!(transfer(&mut a, &mut downgraded, MIN_AES_BYTES), Cipher::ChaCha);
            assert_eq!(transfer(&mut downgraded, &mut a, MIN_AES_BYTES), Cipher::ChaCha);
        }
    }

    #[test]
    fn a_packet_with_a_changed_cipher_flag_is_rejected_and_changes_no_cipher() {
        let (mut a, mut b) = (links(1, 5, 11).with_aes(), links(2, 7, 12));
        greet(&mut a, &mut b);
        for flag in [TAKES_AES, USES_AES] {
            let mut packet = b.seal(&id(1), 1, &[9; MIN_AES_BYTES]).unwrap();
            packet[FLAGS_AT] ^= flag;
            assert_eq!(a.open(&packet), Err(Error::Signature));
        }
        assert_eq!(transfer(&mut a, &mut b, MIN_AES_BYTES), Cipher::ChaCha);
    }

    #[test]
    fn gossip_to_other_peers_does_not_push_a_reordered_packet_out_of_the_replay_window() {
        let (mut a, mut b) = pair();
        greet(&mut a, &mut links(3, 1, 13));
        let overtaken = a.seal(&id(2), 0, b"first").unwrap();
        (0..2_000).for_each(|_| drop(a.seal(&id(3), 0, b"").unwrap()));
        assert!(b.open(&a.seal(&id(2), 0, b"second").unwrap()).unwrap().is_some());
        assert_eq!(b.open(&overtaken).unwrap().unwrap().payload, b"first");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn only_the_addressed_peer_can_decrypt_a_gossip_packet(kind: u8, payload in prop::collection::vec(any::<u8>(), 0..1200)) {
            let (mut a, mut b) = pair();
            let packet = a.seal(&id(2), kind, &payload).unwrap();
            let opened = b.open(&packet).unwrap().unwrap();
            prop_assert_eq!((opened.sender, opened.header.kind, opened.header.epoch), (id(1), kind, 5));
            prop_assert_eq!(opened.payload, payload);
            prop_assert_eq!(a.open(&packet), Err(Error::NoLink)); // sent back: there is no link to oneself
            let mut third = links(3, 1, 13);
            greet(&mut a, &mut third);
            prop_assert_eq!(third.open(&packet), Err(Error::Signature));
        }

        #[test]
        fn a_corrupted_gossip_packet_is_rejected_without_consuming_its_sequence_number(bit in 0_usize..8 * 100) {
            let (mut a, mut b) = pair();
            let good = a.seal(&id(2), 1, &[9; 36]).unwrap();
            let mut packet = good.clone();
            // Flags and reserved bytes are authenticated, too.
            packet[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(b.open(&packet).is_err());
            prop_assert!(b.open(&good).unwrap().is_some());
        }

        #[test]
        fn gossip_replay_window_accepts_the_same_packets_as_a_set_based_model(order in prop::collection::vec(0_usize..1_500, 1..200)) {
            let (mut a, mut b) = pair();
            let packets: Vec<Vec<u8>> = (0..1_500).map(|_| a.seal(&id(2), 1, b"x").unwrap()).collect();
            let (mut taken, mut newest) = (HashSet::new(), 0);
            for number in order {
                newest = newest.max(number);
                let new = newest - number < 1_024 && taken.insert(number);
                prop_assert_eq!(b.open(&packets[number]).unwrap().is_some(), new);
            }
        }

        #[test]
        fn a_gossip_handshake_with_a_flipped_bit_is_rejected(bit in 0_usize..8 * Hello::LENGTH) {
            let mut bytes = *links(1, 5, 11).hello().as_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let established =
                Hello::decode(&bytes, ClusterTag::of("test")).and_then(|hello| links(2, 1, 12).establish(&hello));
            prop_assert!(established.is_err());
        }
    }

    #[test]
    fn a_gossip_handshake_of_a_later_epoch_replaces_the_session_and_an_earlier_one_is_rejected() {
        let (mut a, mut b) = pair();
        let old = a.seal(&id(2), 1, b"old").unwrap();
        let mut reborn = links(1, 6, 21);
        greet(&mut reborn, &mut b);
        let packet = reborn.seal(&id(2), 1, b"new").unwrap();
        assert_eq!(b.open(&old), Err(Error::NoLink));
        assert_eq!(b.open(&packet).unwrap().unwrap().payload, b"new");
        assert_eq!(b.establish(&a.hello().clone()), Err(Error::StaleHello));
        assert_eq!(b.establish(&links(1, 6, 22).hello().clone()), Err(Error::StaleHello));
        assert_eq!(b.open(&packet).unwrap(), None);
    }

    #[test]
    fn a_repeated_gossip_handshake_does_not_reset_the_replay_window() {
        let (mut a, mut b) = pair();
        let packet = a.seal(&id(2), 1, b"x").unwrap();
        assert!(b.open(&packet).unwrap().is_some());
        greet(&mut a, &mut b);
        assert_eq!(b.open(&packet).unwrap(), None);
    }

    #[test]
    fn gossip_encryption_never_reuses_a_nonce_even_after_a_peer_was_forgotten() {
        let (mut a, b) = pair();
        let first = a.seal(&id(2), 1, b"x").unwrap();
        assert!(a.forget(&id(2)));
        assert_eq!(a.seal(&id(2), 1, b"x"), Err(Error::NoLink));
        a.establish(b.hello()).unwrap();
        assert_ne!(a.seal(&id(2), 1, b"x").unwrap(), first);
    }

    #[test]
    fn encrypted_gossip_sessions_to_the_local_node_or_beyond_the_limit_are_rejected() {
        let mut a = links(1, 5, 11);
        let own = a.hello().clone();
        assert_eq!(a.establish(&own), Err(Error::StaleHello));
        for n in 2..12 {
            a.establish(links(n, 1, n).hello()).unwrap();
        }
        assert!(matches!(a.establish(links(12, 1, 12).hello()), Err(Error::Full { .. })));
        assert!(matches!(a.establish(links(11, 2, 12).hello()), Ok(())));
        assert_eq!(a.len(), 10);
    }

    #[test]
    fn gossip_encryption_rejects_an_oversized_payload() {
        let (mut a, _) = pair();
        assert!(matches!(a.seal(&id(2), 1, &vec![0; (1 << 20) + 1]), Err(Error::TooLong { .. })));
    }

    #[test]
    fn gossip_replay_protection_survives_dropping_the_session_with_a_peer() {
        let (mut a, mut b) = pair();
        let (old, packet) = (a.hello().clone(), a.seal(&id(2), 1, b"x").unwrap());
        assert!(b.open(&packet).unwrap().is_some());
        assert!(b.forget(&id(1)));
        b.establish(&old).unwrap();
        assert_eq!(b.open(&packet).unwrap(), None);

        let mut reborn = links(1, 6, 21);
        greet(&mut reborn, &mut b);
        assert!(b.forget(&id(1)));
        assert_eq!(b.establish(&old), Err(Error::StaleHello));
    }

    #[test]
    fn a_gossip_session_is_confirmed_by_an_encrypted_packet_and_not_by_the_handshake() {
        let (mut a, mut b) = pair();
        assert!(!b.is_confirmed(&id(1)));
        b.open(&a.seal(&id(2), 1, b"x").unwrap()).unwrap();
        assert!(b.is_confirmed(&id(1)) && !a.is_confirmed(&id(2)));
    }

    /// Identity misbinding: a node that signs another node's X25519 key as its own gets different secrets.
    #[test]
    fn gossip_session_keys_differ_between_node_ids_that_use_the_same_key_exchange_secret() {
        let (mut a, b) = pair();
        // the same secret as node 2, but the identity of node 3
        let mut thief = links(3, 5, 12);
        thief.establish(a.hello()).unwrap();
        let mut victim = links(1, 5, 11);
        victim.establish(thief.hello()).unwrap();
        victim.establish(b.hello()).unwrap();
        let for_thief = victim.seal(&id(3), 1, b"x").unwrap();
        let mut b = b;
        assert!(b.open(&for_thief).is_err());
        let for_b = a.seal(&id(2), 1, b"x").unwrap();
        assert!(thief.open(&for_b).is_err());
        assert!(thief.open(&for_thief).unwrap().is_some());
    }

    #[test]
    fn too_many_forged_packets_disable_a_gossip_session_key_until_a_later_epoch() {
        let (mut a, mut b) = pair();
        let mut forged = a.seal(&id(2), 1, b"x").unwrap();
        *forged.last_mut().unwrap() ^= 1;
        b.links.get_mut(&id(1)).unwrap().latest.forged = PairwiseLinks::MAX_FORGED - 1;
        assert_eq!(b.open(&forged), Err(Error::Signature));
        assert!(b.forget(&id(1)));
        b.establish(a.hello()).unwrap();
        assert_eq!(b.open(&a.seal(&id(2), 1, b"x").unwrap()), Err(Error::NoLink));
        let mut reborn = links(1, 6, 21);
        greet(&mut reborn, &mut b);
        assert!(b.open(&reborn.seal(&id(2), 1, b"x").unwrap()).unwrap().is_some());
    }

    #[test]
    fn gossip_key_exchange_rejects_a_public_key_of_small_order() {
        for weak in [[0; 32], std::array::from_fn(|byte| u8::from(byte == 0))] {
            let hello = Hello::sign(&keys(3), ClusterTag::of("test"), 1, &weak);
            assert_eq!(links(1, 1, 2).establish(&hello), Err(Error::PublicKey));
        }
    }

    #[test]
    fn replay_state_is_kept_only_for_the_most_recently_dropped_gossip_sessions() {
        let mut dropped = DroppedLinks::new(3, IdHashBuilder::new(1));
        for n in [0, 1, 0, 2, 3, 0, 4, 5, 0] {
            let _ = dropped.take(&id(n));
            dropped.insert(id(n), DroppedLink { epoch: u64::from(n), received: None, forged: 0 });
            assert!(dropped.peers.len() <= 3 && dropped.oldest_first.len() <= 3);
        }
        assert_eq!((0..6).filter(|&n| dropped.get(&id(n)).is_some()).collect::<Vec<_>>(), [0, 4, 5]);
    }
}
