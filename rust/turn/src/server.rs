//! The server's state, and the path of a relayed packet.

use std::hash::BuildHasher;
use std::net::{IpAddr, SocketAddr};

use foldhash::HashMap;
use foldhash::quality::FixedState;
use palaver_base::Gcra;
use turn_types::attribute::{Data, XorPeerAddress};
use turn_types::channel::ChannelData;
use turn_types::message::SEND;
use turn_types::stun::attribute::AttributeStaticType;
use turn_types::stun::message::MessageClass;

use crate::addresses::{Client, RelayedAddress, server_number, short_hash};
use crate::allocation::{Allocation, AllocationId};
use crate::allocations::{Allocations, Limits};
use crate::codec::{self, MAX_PAYLOAD_BYTES};
use crate::credentials::{Keys, Nonces, Revocations, digest_of};
use crate::forwarding::{DIRECT, ForwardingKeys, PASSED_ON, PeerPacket};
use crate::outbox::{Destination, Event, Outbox};
use crate::quotas::{AnonymousLimits, Quotas};
use crate::stats::{DropReason, Stats};

/// Maximum rate at which one allocation sends, in bytes a second (100 Mbit/s). One second of it may come at once.
const BANDWIDTH_BYTES: f64 = 12_500_000.0;
/// Size that a smaller packet counts as, in bytes. This limits an allocation to 25,000 packets a second.
const MIN_CHARGED_BYTES: usize = 500;
/// Maximum rate of unauthenticated UDP replies of one kind to one address, per second. The source of such a request may be forged.
const REPLY_RATE: f64 = 200.0;
/// Number of such replies at once. A browser needs one for each connection, and many browsers may share an address.
const REPLY_BURST: u32 = 1000;
/// Number of buckets that all addresses share for the limit of replies.
const REPLY_BUCKETS: usize = 1 << 14;

/// Current time, in seconds.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Time on a clock that never jumps, from 0 on.
    pub monotonic: f64,
    /// Time since the Unix epoch, which only the expiry of credentials is compared with.
    pub unix: u64,
}

/// STUN and TURN server of one process.
///
/// The caller passes in what its sockets receive, calls `expire` about once a second, and empties `outbox` after any of these calls.
pub struct Server {
    /// Output that waits for the caller.
    pub outbox: Outbox,
    /// Counters, to which the caller adds the drops and refusals of its sockets.
    pub stats: Stats,
    /// Whether new allocations are granted.
    pub is_accepting: bool,
    /// Number by which relayed addresses name this server.
    pub(crate) number: u32,
    pub(crate) allocations: Allocations,
    pub(crate) quotas: Quotas,
    pub(crate) keys: Keys,
    pub(crate) nonces: Nonces,
    pub(crate) revocations: Revocations,
    /// Internal address of each engine, by announced address.
    pub(crate) engines: HashMap<SocketAddr, SocketAddr>,
    /// Addresses of the other servers, by number.
    servers: HashMap<u32, SocketAddr>,
    forwarding_keys: ForwardingKeys,
    bandwidth: Gcra,
    reply_limit: Gcra,
    reply_hasher: FixedState,
    reply_buckets: Vec<f64>,
    /// Random number from which the transaction ids of Data indications count.
    first_indication: u64,
}

impl Server {
    /// Create a server without keys, engines or other servers. `id` is unique in the cluster, and `secret` is random.
    pub fn new(id: &str, secret: [u8; 32]) -> Self {
        let random = |purpose: &str| u64::from_be_bytes(short_hash(&[purpose.as_bytes(), &secret].concat()));
        Self {
            outbox: Outbox::default(),
            stats: Stats::default(),
            is_accepting: true,
            number: server_number(id),
            allocations: Allocations::new(random("port") as u16),
            quotas: Quotas::default(),
            keys: Keys::default(),
            nonces: Nonces { secret },
            revocations: Revocations::default(),
            engines: HashMap::default(),
            servers: HashMap::default(),
            forwarding_keys: ForwardingKeys::default(),
            bandwidth: Gcra::new(BANDWIDTH_BYTES, BANDWIDTH_BYTES).expect("the constants are positive"),
            reply_limit: Gcra::new(REPLY_RATE, REPLY_BURST.into()).expect("the constants are positive"),
            reply_hasher: FixedState::with_seed(random("buckets")),
            reply_buckets: vec![0.0; REPLY_BUCKETS],
            first_indication: random("indications"),
        }
    }

    /// Return the limits for new allocations.
    pub fn limits(&self) -> Limits {
        self.allocations.limits
    }

    /// Replace the limits for new allocations.
    pub fn set_limits(&mut self, limits: Limits) {
        self.allocations.limits = limits;
    }

    /// Replace the limits of anonymous clients. The bytes that an address has used in its current hour keep counting.
    pub fn set_anonymous_limits(&mut self, limits: AnonymousLimits) {
        self.quotas.limits = limits;
    }

    /// Return the addresses whose anonymous clients have used up their bytes, each with the seconds until it gets new ones.
    pub fn exhausted_addresses(&self, now: Now) -> Vec<(IpAddr, f64)> {
        self.quotas.exhausted(now.monotonic)
    }

    /// Replace the secrets of credentials, by id. The one with the id `own` signs the datagrams for other servers.
    pub fn set_keys(&mut self, keys: impl IntoIterator<Item = (String, Vec<u8>)>, own: &str) {
        self.keys = Keys(keys.into_iter().collect());
        self.forwarding_keys = ForwardingKeys::new(&self.keys, own);
    }

    /// Replace the media engines: pairs of announced and internal address.
    pub fn set_engines(&mut self, engines: impl IntoIterator<Item = (SocketAddr, SocketAddr)>) {
        self.engines = engines.into_iter().collect();
    }

    /// Replace the addresses of the other servers, by id. A loopback address means a server of this host.
    pub fn set_servers(&mut self, servers: impl IntoIterator<Item = (String, SocketAddr)>) {
        self.servers = servers.into_iter().map(|(id, address)| (server_number(&id), address)).collect();
    }

    /// Refuse the credentials of a participant or a whole room that expire by the Unix time `until`, and end their allocations.
    pub fn revoke(&mut self, room: &str, participant: Option<&str>, until: u64) {
        let subject = digest_of(room, participant);
        self.revocations.add(subject, until);
        self.end_where(|Allocation { user, .. }| {
            user.expiry <= until && [user.room, user.participant].contains(&subject)
        });
    }

    /// End all allocations.
    pub fn close_allocations(&mut self) {
        self.end_where(|_| true);
    }

    /// End the allocations that were not refreshed in time, forget old revocations, and renew the bytes of anonymous clients.
    pub fn expire(&mut self, now: Now) {
        self.end_where(|allocation| allocation.expiry <= now.monotonic);
        self.revocations.expire(now.unix);
        self.quotas.expire(now.monotonic);
    }

    /// End a client's allocation, if it has one.
    pub fn end_allocation(&mut self, client: &Client) {
        if let Some(allocation) = self.allocations.remove(client) {
            if let Some(anonymous) = &allocation.anonymous {
                self.quotas.remove_allocation(anonymous.quota);
            }
            self.stats.allocations[usize::from(client.is_stream())] -= 1;
            self.outbox.events.push(Event::Ended(*client, allocation.id));
        }
    }

    /// Handle a datagram from a socket for clients, or one message from a stream.
    pub fn receive(&mut self, client: &Client, bytes: &[u8], now: Now) {
        let result = match bytes.first() {
            Some(0x40..0x80) => self.receive_channel_data(client, bytes, now),
            Some(&(DIRECT | PASSED_ON)) if !client.is_stream() => return self.receive_from_server(bytes),
            _ => self.receive_stun(client, bytes, now),
        };
        self.count_drop(result);
    }

    /// Handle a datagram that claims to be from another server.
    pub fn receive_from_server(&mut self, datagram: &[u8]) {
        let result = match self.forwarding_keys.verify(datagram) {
            None => Err(DropReason::BadSignature),
            Some(packet) if packet.to.server == self.number => self.deliver_from_peer(&packet),
            Some(packet) => match self.servers.get(&packet.to.server) {
                Some(&sibling) if sibling.ip().is_loopback() && datagram[0] == DIRECT => {
                    self.outbox.push(Destination::Server(sibling), |output| {
                        output.push(PASSED_ON);
                        output.extend_from_slice(&datagram[1..]);
                    });
                    Ok(())
                }
                _ => Err(DropReason::Unreachable),
            },
        };
        self.count_drop(result);
    }

    /// Handle an engine's datagram to the source address that it knows from `Destination::Engine` with these fields.
    pub fn receive_from_engine(&mut self, allocation: AllocationId, announced: SocketAddr, payload: &[u8]) {
        let result =
            self.deliver(allocation.port, |receiver| (receiver.id == allocation).then_some(announced), payload);
        self.count_drop(result);
    }

    /// Charge an unauthenticated reply to the client's address. Streams have no limit, because their addresses cannot be forged.
    ///
    /// Binding responses count separately, so that the keep-alives of many clients behind one NAT do not hold up new allocations.
    pub(crate) fn admit_reply(&mut self, client: &Client, is_binding: bool, now: Now) -> Result<(), DropReason> {
        if !client.is_stream() {
            let bucket = self.reply_hasher.hash_one((client.host(), is_binding)) as usize % REPLY_BUCKETS;
            let due = &mut self.reply_buckets[bucket];
            *due = self.reply_limit.admit(*due, now.monotonic, 1).ok_or(DropReason::ReplyLimit)?;
        }
        Ok(())
    }

    fn count_drop(&mut self, result: Result<(), DropReason>) {
        if let Err(reason) = result {
            self.stats.count_drops(reason, 1);
        }
    }

    fn end_where(&mut self, has_ended: impl Fn(&Allocation) -> bool) {
        let ended = self.allocations.iter().filter(|allocation| has_ended(allocation));
        for client in ended.map(|allocation| allocation.client).collect::<Vec<_>>() {
            self.end_allocation(&client);
        }
    }

    fn receive_channel_data(&mut self, client: &Client, bytes: &[u8], now: Now) -> Result<(), DropReason> {
        let message = ChannelData::parse(bytes).map_err(|_| DropReason::Malformed)?;
        self.relay(client, |sender| sender.peer_of(message.id()), message.data(), now)
    }

    fn receive_stun(&mut self, client: &Client, bytes: &[u8], now: Now) -> Result<(), DropReason> {
        let message = codec::parse_stun(bytes).ok_or(DropReason::Malformed)?;
        match message.class() {
            MessageClass::Request => self.answer(client, &message, now),
            MessageClass::Indication if message.has_method(SEND) => {
                let peer = message.attribute::<XorPeerAddress>().map_err(|_| DropReason::Malformed)?;
                let peer = peer.addr(message.transaction_id());
                let data = message.raw_attribute(Data::TYPE).ok_or(DropReason::Malformed)?;
                self.relay(client, |sender| sender.is_permitted(peer.ip()).then_some(peer), &data.value, now)
            }
            MessageClass::Indication => Ok(()), // a keep-alive
            _ => Err(DropReason::Malformed),
        }
    }

    /// Send a client's packet to the peer that `find_peer` returns for its allocation. No other function sends to engines, or signs
    /// datagrams for other servers.
    fn relay(
        &mut self,
        client: &Client,
        find_peer: impl FnOnce(&Allocation) -> Option<SocketAddr>,
        payload: &[u8],
        now: Now,
    ) -> Result<(), DropReason> {
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(DropReason::Malformed);
        }
        let sender = self.allocations.of_client(client).ok_or(DropReason::NoAllocation)?;
        let peer = find_peer(sender).ok_or(DropReason::NoPermission)?;
        let charge = payload.len().max(MIN_CHARGED_BYTES) as u32;
        sender.bandwidth_due =
            self.bandwidth.admit(sender.bandwidth_due, now.monotonic, charge).ok_or(DropReason::Bandwidth)?;
        if let Some(anonymous) = &mut sender.anonymous {
            let to = RelayedAddress::parse(peer).ok_or(DropReason::Unreachable)?; // engines serve no anonymous client
            self.quotas.charge(anonymous.quota, payload)?;
            anonymous.add_peer(to);
        }
        let from = RelayedAddress { server: self.number, port: sender.id.port };
        if let Some(&internal) = self.engines.get(&peer) {
            let engine = Destination::Engine { allocation: sender.id, announced: peer, internal };
            let relayed = from.to_socket_address(sender.is_ipv6);
            self.outbox.push(engine, |output| codec::write_for_engine(output, payload, relayed));
        } else {
            let to = RelayedAddress::parse(peer).ok_or(DropReason::Unreachable)?;
            let packet = PeerPacket { room: sender.user.room, from, to, payload };
            if to.server == self.number {
                self.deliver_from_peer(&packet)?;
            } else {
                let server = self.servers.get(&to.server).filter(|_| self.forwarding_keys.can_sign());
                let server = Destination::Server(*server.ok_or(DropReason::Unreachable)?);
                self.outbox.push(server, |output| self.forwarding_keys.write(output, &packet));
            }
        }
        self.stats.count_packet(false, payload);
        Ok(())
    }

    fn deliver_from_peer(&mut self, packet: &PeerPacket<'_>) -> Result<(), DropReason> {
        let find_source = |receiver: &Allocation| {
            (receiver.user.room == packet.room).then(|| packet.from.to_socket_address(receiver.is_ipv6))
        };
        self.deliver(packet.to.port, find_source, packet.payload)
    }

    /// Send a packet to the client of the allocation at `port`. `find_source` returns the address that this client knows the sender by, or
    /// None if the sender must not reach it.
    fn deliver(
        &mut self,
        port: u16,
        find_source: impl FnOnce(&Allocation) -> Option<SocketAddr>,
        payload: &[u8],
    ) -> Result<(), DropReason> {
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(DropReason::Malformed);
        }
        let receiver = self.allocations.at_port(port).ok_or(DropReason::Unreachable)?;
        let source = find_source(receiver).ok_or(DropReason::Unreachable)?;
        if let Some(anonymous) = &receiver.anonymous {
            RelayedAddress::parse(source)
                .filter(|peer| anonymous.peers.contains(peer))
                .ok_or(DropReason::NoPermission)?;
            self.quotas.charge(anonymous.quota, payload)?;
        }
        let (client, is_padded) = (Destination::Client(receiver.client), receiver.client.is_stream());
        if let Some(channel) = receiver.channel_of(source) {
            self.outbox.push(client, |output| codec::write_channel_data(output, channel, payload, is_padded));
        } else if receiver.is_permitted(source.ip()) {
            let id = u128::from(self.first_indication) + u128::from(self.stats.packets[1]);
            self.outbox.push(client, |output| codec::write_data_indication(output, id.into(), source, payload));
        } else {
            return Err(DropReason::NoPermission);
        }
        self.stats.count_packet(true, payload);
        Ok(())
    }
}
