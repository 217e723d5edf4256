//! TCP connections of peers (ICE-TCP, RFC 6544), with limits on their number, buffers, idle time and share of the reactor's time.
//!
//! Anybody can connect. A connection is *pending* until the SFU has accepted an ICE connectivity check from it, which needs the password
//! from an SDP of the node. Pending connections have tight limits of their own, so they cannot displace the connections of peers.
//!
//! The first shard accepts all connections. A pending connection moves to another shard when a check names a peer of that shard.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use palaver_sfu::{Datagram, Protocol, Shard};

use crate::framing::{first_packet, take_packets};
use crate::sockets::Listener;

/// Maximum number of connections of all shards. A further one replaces a pending connection, or is closed at once if there is none.
const MAX_CONNECTIONS: usize = 4096;
/// Maximum number of pending connections at the first shard, and at all other shards together. A further one replaces the oldest of the
/// host that has the most.
const MAX_PENDING: usize = 256;
/// Time after which a pending connection is closed. Peers send a connectivity check as soon as they are connected.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of packets after which a pending connection is closed.
const MAX_PENDING_PACKETS: usize = 128;
/// Maximum number of bytes buffered for a slow peer. Further packets are dropped, as over UDP.
const MAX_BUFFERED_BYTES: usize = 256 << 10;
/// Idle time after which a connection is closed. A peer sends consent checks every five seconds (RFC 7675).
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of connections accepted from one listener in a turn of the reactor.
pub(crate) const ACCEPTS_PER_TURN: usize = 16;
/// Maximum number of steps for one connection in a turn of the reactor. A step is one `read` or one packet.
pub(crate) const STEPS_PER_CONNECTION: usize = 64;
/// Maximum number of steps for all connections in a turn of the reactor.
const STEPS_PER_TURN: usize = 512;
/// Maximum size of one `read`, in bytes. A connection buffers at most one read and one incomplete packet.
const READ_BYTES: usize = 16 << 10;

/// Receiver of the packets of all connections.
pub(crate) trait PacketSink {
    fn receive(&mut self, datagram: &Datagram<'_>);

    /// Return whether a peer has passed an ICE connectivity check from this address.
    fn is_peer(&self, address: SocketAddr) -> bool;

    /// Return the index of the shard that has to process a packet, if that is another one.
    fn other_shard(&self, datagram: &Datagram<'_>) -> Option<usize>;
}

/// Counter of the connections of all shards, each of which holds a reference.
#[derive(Default)]
pub(crate) struct ConnectionCount(Arc<()>);

pub(crate) struct Connection {
    _counted: Arc<()>,
    socket: TcpStream,
    from: SocketAddr,
    /// IPv4 address or IPv6 prefix of `from`.
    host: IpAddr,
    /// Local candidate that the peer has connected to.
    to: SocketAddr,
    received: Vec<u8>,
    unsent: Vec<u8>,
    /// Time at which the connection is closed. Only packets of a peer postpone this time.
    expires_at: Instant,
    /// Number of packets received so far, or None once the connection is no longer pending.
    pending_packets: Option<usize>,
    /// Whether the connection is in `TcpConnections::ready`.
    is_ready: bool,
}

pub(crate) struct TcpConnections {
    by_token: HashMap<Token, Connection>,
    by_address: HashMap<SocketAddr, Token>,
    pending: PendingConnections,
    /// Connections that may have input, served round-robin. epoll does not report input again that was left unread.
    ready: VecDeque<Token>,
    next_token: usize,
    max_pending: usize,
}

impl TcpConnections {
    pub(crate) fn new(first_token: usize, shard: &Shard) -> Self {
        Self {
            by_token: HashMap::new(),
            by_address: HashMap::new(),
            pending: PendingConnections::default(),
            ready: VecDeque::new(),
            next_token: first_token,
            max_pending: if shard.index == 0 { MAX_PENDING } else { MAX_PENDING.div_ceil(shard.count - 1) },
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_token.len()
    }

    /// Accept one turn's share of new connections. Return whether more may be waiting.
    pub(crate) fn accept(
        &mut self,
        listener: &Listener,
        count: &ConnectionCount,
        registry: &Registry,
        now: Instant,
    ) -> bool {
        for _ in 0..ACCEPTS_PER_TURN {
            let (socket, from) = match listener.tcp.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
                Err(_) => return false, // none is left, or no file descriptor is free; the next connection attempt leads here again
            };
            if Arc::strong_count(&count.0) > MAX_CONNECTIONS {
                let Some(replaced) = self.pending.next_to_replace() else { continue };
                self.close(replaced);
            }
            let _ = socket.set_nodelay(true); // an optimization only
            let connection = Connection {
                _counted: count.0.clone(),
                socket,
                from,
                host: host(from, listener.ipv6_prefix),
                to: listener.advertised[0],
                received: Vec::new(),
                unsent: Vec::new(),
                expires_at: now + PENDING_TIMEOUT,
                pending_packets: Some(0),
                is_ready: false,
            };
            self.add(connection, registry);
        }
        true
    }

    /// Take a pending connection, which is new or comes from another shard.
    pub(crate) fn add(&mut self, mut connection: Connection, registry: &Registry) {
        if self.pending.count >= self.max_pending
            && let Some(replaced) = self.pending.next_to_replace()
        {
            self.close(replaced);
        }
        let token = Token(self.next_token);
        self.next_token += 1;
        // A new registration reports that the socket is writable, which also leads to the packets that the connection has buffered.
        if registry.register(&mut connection.socket, token, Interest::READABLE | Interest::WRITABLE).is_ok() {
            self.by_address.insert(connection.from, token);
            self.pending.insert(connection.host, token);
            self.by_token.insert(token, connection);
        }
    }

    /// Queue a connection that epoll has reported for `receive`.
    pub(crate) fn mark_ready(&mut self, token: Token) {
        if let Some(connection) = self.by_token.get_mut(&token)
            && !std::mem::replace(&mut connection.is_ready, true)
        {
            self.ready.push_back(token);
        }
    }

    pub(crate) fn has_input(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Return whether more connections have input left than one turn can give their share. A few flooding peers delay nobody else.
    pub(crate) fn is_behind(&self) -> bool {
        self.ready.len() * STEPS_PER_CONNECTION > STEPS_PER_TURN
    }

    /// Read one turn's share of packets from the ready connections. Return the connections that move, each with its new shard.
    pub(crate) fn receive(
        &mut self,
        sink: &mut impl PacketSink,
        registry: &Registry,
        now: Instant,
    ) -> Vec<(usize, Connection)> {
        let (mut steps_left, mut moving) = (STEPS_PER_TURN, Vec::new());
        for _ in 0..self.ready.len() {
            if steps_left < STEPS_PER_CONNECTION {
                break;
            }
            let Some(token) = self.ready.pop_front() else { break };
            let Some(connection) = self.by_token.get_mut(&token) else { continue };
            connection.is_ready = false;
            let mut steps = 0;
            let outcome = connection.write().and_then(|()| connection.read(&mut steps, sink, now));
            steps_left -= steps;
            if connection.pending_packets.is_some() && sink.is_peer(connection.from) {
                (connection.pending_packets, connection.expires_at) = (None, now + IDLE_TIMEOUT);
                self.pending.remove(connection.host, token);
            }
            if outcome.is_err() || connection.pending_packets.is_some_and(|count| count >= MAX_PENDING_PACKETS) {
                self.close(token);
            } else if let Ok(Some(shard)) = outcome {
                let _ = registry.deregister(&mut connection.socket); // on failure, this shard ignores the socket's events
                moving.extend(self.remove(token).map(|connection| (shard, connection)));
            } else if steps == STEPS_PER_CONNECTION {
                self.mark_ready(token);
            }
        }
        moving
    }

    pub(crate) fn send(&mut self, to: SocketAddr, packet: &[u8]) {
        let Some(&token) = self.by_address.get(&to) else { return };
        let Some(connection) = self.by_token.get_mut(&token) else { return };
        let Ok(length) = u16::try_from(packet.len()) else { return };
        if connection.unsent.len() < MAX_BUFFERED_BYTES {
            connection.unsent.extend_from_slice(&length.to_be_bytes());
            connection.unsent.extend_from_slice(packet);
            if connection.write().is_err() {
                self.close(token);
            }
        }
    }

    /// Close the connections that have timed out, and the connections whose peer has left or moved to other addresses.
    pub(crate) fn sweep(&mut self, sink: &impl PacketSink, now: Instant) {
        let is_over = |connection: &Connection| {
            now >= connection.expires_at || (connection.pending_packets.is_none() && !sink.is_peer(connection.from))
        };
        let over = self.by_token.iter().filter(|(_, connection)| is_over(connection));
        for token in over.map(|(&token, _)| token).collect::<Vec<_>>() {
            self.close(token);
        }
    }

    fn close(&mut self, token: Token) {
        drop(self.remove(token));
    }

    fn remove(&mut self, token: Token) -> Option<Connection> {
        let connection = self.by_token.remove(&token)?;
        self.pending.remove(connection.host, token);
        if self.by_address.get(&connection.from) == Some(&token) {
            self.by_address.remove(&connection.from);
        }
        Some(connection)
    }
}

impl Connection {
    /// Pass packets to `sink` until the socket is empty or `steps` has reached `STEPS_PER_CONNECTION`. An error ends the connection.
    /// Return the index of another shard if the connection is pending, and its next packet is for that shard.
    fn read(&mut self, steps: &mut usize, sink: &mut impl PacketSink, now: Instant) -> io::Result<Option<usize>> {
        let (from, to) = (self.from, self.to);
        let mut scratch = [0; READ_BYTES];
        loop {
            if self.pending_packets.is_some()
                && !sink.is_peer(from)
                && let Some(bytes) = first_packet(&self.received)
                && let Some(shard) = sink.other_shard(&Datagram { protocol: Protocol::Tcp, from, to, bytes })
            {
                return Ok(Some(shard));
            }
            let before = *steps;
            let handle = |bytes: &[u8]| {
                *steps += 1;
                sink.receive(&Datagram { protocol: Protocol::Tcp, from, to, bytes });
            };
            let packets = take_packets(&mut self.received, STEPS_PER_CONNECTION - before, handle)
                .ok_or(ErrorKind::InvalidData)?;
            match &mut self.pending_packets {
                Some(count) => *count += packets,
                None if packets > 0 => self.expires_at = now + IDLE_TIMEOUT,
                None => {}
            }
            if *steps == STEPS_PER_CONNECTION {
                return Ok(None);
            }
            *steps += 1;
            match self.socket.read(&mut scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    self.received.reserve_exact(count);
                    self.received.extend_from_slice(&scratch[..count]);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn write(&mut self) -> io::Result<()> {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Tokens of the pending connections by host. An older connection has a smaller token.
#[derive(Default)]
struct PendingConnections {
    by_host: HashMap<IpAddr, BTreeSet<Token>>,
    count: usize,
}

impl PendingConnections {
    fn insert(&mut self, host: IpAddr, token: Token) {
        self.count += usize::from(self.by_host.entry(host).or_default().insert(token));
    }

    fn remove(&mut self, host: IpAddr, token: Token) {
        let Some(tokens) = self.by_host.get_mut(&host) else { return };
        self.count -= usize::from(tokens.remove(&token));
        if tokens.is_empty() {
            self.by_host.remove(&host);
        }
    }

    /// Return the oldest connection of the host with the most connections, so that a flood from one host replaces only its own.
    fn next_to_replace(&self) -> Option<Token> {
        self.by_host.values().max_by_key(|tokens| (tokens.len(), Reverse(tokens.first())))?.first().copied()
    }
}

/// Return the IPv4 address or the IPv6 prefix of a socket address. One host may use all addresses of its prefix.
fn host(address: SocketAddr, ipv6_prefix: u8) -> IpAddr {
    match address.ip() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << (128 - ipv6_prefix))).into(),
        ip => ip,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream as Client};

    use mio::{Events, Poll};

    use super::*;
    use crate::sockets;

    /// Listener on loopback. Each connection is accepted before the next one is made, so tokens count the connections from 0.
    struct Port {
        poll: Poll,
        listener: Listener,
        count: ConnectionCount,
        connections: TcpConnections,
        sink: Sink,
        now: Instant,
    }

    #[derive(Default)]
    struct Sink {
        peers: Vec<SocketAddr>,
        senders: Vec<SocketAddr>,
    }

    impl PacketSink for Sink {
        fn receive(&mut self, datagram: &Datagram<'_>) {
            self.senders.push(datagram.from);
        }

        fn is_peer(&self, address: SocketAddr) -> bool {
            self.peers.contains(&address)
        }

        fn other_shard(&self, _: &Datagram<'_>) -> Option<usize> {
            None
        }
    }

    impl Port {
        fn new() -> Self {
            let listener =
                sockets::open(&[Ipv4Addr::LOCALHOST.into()], &[], 0, 1).expect("a free port").remove(0).listener;
            let (poll, connections) = (Poll::new().expect("epoll"), TcpConnections::new(0, &Shard::default()));
            Self {
                poll,
                listener,
                count: ConnectionCount::default(),
                connections,
                sink: Sink::default(),
                now: Instant::now(),
            }
        }

        fn connect(&mut self, is_peer: bool, bytes: &[u8]) -> Client {
            let mut client = Client::connect(self.listener.advertised[0]).expect("a listener");
            client.write_all(bytes).expect("space in the socket");
            self.sink.peers.extend(client.local_addr().ok().filter(|_| is_peer));
            let before = self.connections.next_token;
            while self.connections.next_token == before {
                self.connections.accept(&self.listener, &self.count, self.poll.registry(), self.now);
            }
            client
        }

        /// Run one turn, and return the sender of each packet.
        fn turn(&mut self) -> Vec<SocketAddr> {
            let mut events = Events::with_capacity(1024);
            self.poll.poll(&mut events, Some(Duration::ZERO)).expect("epoll");
            events.iter().for_each(|event| self.connections.mark_ready(event.token()));
            self.connections.receive(&mut self.sink, self.poll.registry(), self.now);
            std::mem::take(&mut self.sink.senders)
        }

        fn is_open(&self, number: usize) -> bool {
            self.connections.by_token.contains_key(&Token(number))
        }
    }

    #[test]
    fn ice_tcp_reads_a_bounded_number_of_packets_per_peer_and_iteration_and_loses_none() {
        for frame in [&[0, 0][..], &[0, 1, 128], &[&[0, 40][..], &[128; 40]].concat()] {
            let mut port = Port::new();
            let _client = port.connect(true, &frame.repeat(1_000));
            let mut total = 0;
            while total < 1_000 {
                let packets = port.turn().len();
                assert!(packets <= STEPS_PER_CONNECTION, "{packets} packets in one turn");
                assert!(port.is_open(0));
                total += packets;
            }
            assert_eq!(total, 1_000);
        }
    }

    #[test]
    fn ice_tcp_serves_many_flooding_connections_round_robin() {
        let mut port = Port::new();
        let _floods: Vec<Client> = (0..32).map(|_| port.connect(true, &[0; 20_000])).collect();
        let quiet = port.connect(true, &[0, 1, 128]);
        let turns: Vec<Vec<SocketAddr>> = (0..8).map(|_| port.turn()).collect();
        assert!(turns.iter().all(|senders| senders.len() <= STEPS_PER_TURN));
        assert!(turns.concat().contains(&quiet.local_addr().expect("an address")));
    }

    #[test]
    fn an_ice_tcp_connection_that_sends_too_many_packets_before_a_valid_ice_check_is_closed() {
        let mut port = Port::new();
        let _client = port.connect(false, &[0; 20_000]);
        let mut total = 0;
        while port.is_open(0) {
            total += port.turn().len();
            assert!(total < MAX_PENDING_PACKETS + STEPS_PER_CONNECTION);
        }
        assert_eq!(port.connections.pending.count, 0);
    }

    #[test]
    fn only_packets_of_a_known_peer_keep_an_ice_tcp_connection_open() {
        let mut port = Port::new();
        let mut clients = [port.connect(false, &[]), port.connect(true, &[]), port.connect(true, &[])];
        port.now += PENDING_TIMEOUT - Duration::from_secs(1);
        clients.iter_mut().for_each(|client| client.write_all(&[0, 1, 128]).expect("an open connection"));
        let mut total = 0;
        while total < clients.len() {
            total += port.turn().len();
        }
        port.sink.peers.pop();
        port.connections.sweep(&port.sink, port.now + Duration::from_secs(1));
        assert_eq!([0, 1, 2].map(|number| port.is_open(number)), [false, true, false]);
        port.connections.sweep(&port.sink, port.now + IDLE_TIMEOUT);
        assert!(port.connections.by_token.is_empty() && port.connections.by_address.is_empty());
    }

    #[test]
    fn pending_ice_tcp_connections_evict_each_other_but_never_an_established_one() {
        let mut port = Port::new();
        let _peer = port.connect(true, &[0, 1, 128]);
        while port.turn().is_empty() {}
        let _idle: Vec<Client> = (0..MAX_PENDING + 10).map(|_| port.connect(false, &[])).collect();
        assert_eq!(port.connections.len(), 1 + MAX_PENDING);
        assert_eq!([0, 10, 11].map(|number| port.is_open(number)), [true, false, true]);
    }

    #[test]
    fn ice_tcp_evicts_the_oldest_pending_connection_of_the_host_that_has_the_most() {
        let addresses = ["192.0.2.1:1", "[2001:db8::1]:1", "[2001:db8::2]:1", "[2001:db8:1::1]:1"];
        for (ipv6_prefix, replaced) in [(64, 1), (128, 0)] {
            let mut pending = PendingConnections::default();
            for (number, address) in addresses.into_iter().enumerate() {
                pending.insert(host(address.parse().expect("an address"), ipv6_prefix), Token(number));
            }
            assert_eq!(pending.next_to_replace(), Some(Token(replaced)));
        }
    }
}
