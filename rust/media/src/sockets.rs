//! The sockets at which peers reach the SFU: one port number for UDP and TCP, at each address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use mio::net::{TcpListener, UdpSocket};
use palaver_datagrams::{DatagramSocket, OutgoingDatagram};
use palaver_sfu::{Candidate, Outbox, Protocol, TcpType, TransportTuple};
use socket2::{Domain, Socket, Type};

/// Size of the socket buffers in bytes. A key frame for hundreds of receivers is sent at once.
const BUFFER_BYTES: usize = 4 << 20;
const BACKLOG: i32 = 128;
/// Number of attempts to find a port number that is free for both UDP and TCP.
const BIND_ATTEMPTS: usize = 16;
/// Length of the IPv6 prefix that a single host usually has, in bits (RFC 7421).
const DEFAULT_IPV6_PREFIX: u8 = 64;

/// Sockets of one local address.
pub(crate) struct AddressSockets {
    /// UDP socket of each shard, in the order in which they were bound, by which the kernel numbers them.
    pub(crate) udp: Vec<DatagramSocket>,
    pub(crate) listener: Listener,
}

/// TCP listener of one local address.
pub(crate) struct Listener {
    pub(crate) tcp: TcpListener,
    /// Addresses that are advertised to peers as ICE candidates for the local address.
    pub(crate) advertised: Vec<SocketAddr>,
    /// Length of the IPv6 prefix whose TCP connections count as those of one host, in bits, from 1 to 128.
    pub(crate) ipv6_prefix: u8,
}

impl Listener {
    /// Advertise `port` in place of the bound port, for a NAT that changes the port's number.
    pub(crate) fn advertise_port(&mut self, port: u16) {
        self.advertised.iter_mut().for_each(|address| address.set_port(port));
    }
}

/// Bind UDP and TCP sockets to `port` at each of `addresses`. Peers are told the `advertised` addresses (NAT), if there are any.
pub(crate) fn open(
    addresses: &[IpAddr],
    advertised: &[IpAddr],
    port: u16,
    shards: usize,
) -> io::Result<Vec<AddressSockets>> {
    let wanted = bindings(addresses, advertised);
    let mut attempts = if port == 0 { BIND_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match open_all(&wanted, port, shards) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts > 0 => {}
            result => return result,
        }
    }
}

/// Return each local address to bind, with the addresses that are advertised for it.
///
/// IPv4 and IPv6 are independent, because often only IPv4 is behind NAT. A local address is advertised itself if `advertised` has no
/// address of its IP version. The wildcard address is bound for an IP version that only `advertised` has.
fn bindings(addresses: &[IpAddr], advertised: &[IpAddr]) -> Vec<(IpAddr, Vec<IpAddr>)> {
    let outside = |local: IpAddr| -> Vec<IpAddr> {
        advertised.iter().copied().filter(|address| address.is_ipv4() == local.is_ipv4()).collect()
    };
    let chosen = addresses.iter().map(|&local| match outside(local) {
        outside if outside.is_empty() => (local, vec![local]),
        outside => (local, outside),
    });
    let wildcards = [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)]
        .into_iter()
        .filter(|wildcard| addresses.iter().all(|local| local.is_ipv4() != wildcard.is_ipv4()))
        .map(|wildcard| (wildcard, outside(wildcard)))
        .filter(|(_, outside)| !outside.is_empty());
    chosen.chain(wildcards).collect()
}

fn open_all(wanted: &[(IpAddr, Vec<IpAddr>)], mut port: u16, shards: usize) -> io::Result<Vec<AddressSockets>> {
    let mut sockets = Vec::new();
    for (at, advertised) in wanted {
        let mut udp = Vec::new();
        for shard in 0..shards {
            // The first socket becomes shareable only after its `bind`, which must fail if another node has the port.
            let socket = bind(SocketAddr::new(*at, port), Type::DGRAM, shard > 0)?;
            socket.set_reuse_port(shards > 1)?;
            // Linux reduces a size to its limit, but other kernels may refuse the size.
            let _ = socket.set_recv_buffer_size(BUFFER_BYTES);
            let _ = socket.set_send_buffer_size(BUFFER_BYTES);
            udp.push(DatagramSocket::new(UdpSocket::from_std(socket.into()))?);
            port = udp[0].bound().port();
        }
        let tcp = bind(SocketAddr::new(*at, port), Type::STREAM, false)?;
        tcp.listen(BACKLOG)?;
        let advertised = advertised.iter().map(|&ip| SocketAddr::new(ip, port)).collect();
        let tcp = TcpListener::from_std(tcp.into());
        sockets.push(AddressSockets { udp, listener: Listener { tcp, advertised, ipv6_prefix: DEFAULT_IPV6_PREFIX } });
    }
    Ok(sockets)
}

fn bind(at: SocketAddr, kind: Type, shares_port: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), kind, None)?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?; // connections of a previous process may still be closing
    }
    socket.set_reuse_port(shares_port)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    Ok(socket)
}

/// Return the ICE candidates of the node: UDP first, then TCP for peers that UDP does not reach.
pub(crate) fn candidates(sockets: &[AddressSockets]) -> Vec<Candidate> {
    let mut distinct = Vec::new(); // several local addresses can share an advertised one
    for &address in sockets.iter().flat_map(|local| &local.listener.advertised) {
        if !distinct.contains(&address) {
            distinct.push(address);
        }
    }
    let advertised = || distinct.iter().copied();
    let udp = advertised().filter_map(|address| Candidate::host(address, "udp").ok());
    let tcp = advertised()
        .filter_map(|address| Candidate::builder().tcp().host(address).tcptype(TcpType::Passive).build().ok());
    udp.chain(tcp).collect()
}

/// Send the outbox's datagrams that are routed through this socket, each from its route's local address. Refused datagrams are lost.
pub(crate) fn send_outbox(socket: &DatagramSocket, outbox: &Outbox) {
    let own = outbox.iter().filter(|(route, _)| leaves_through(socket, route));
    socket.send(own.map(|(route, bytes)| OutgoingDatagram { from: Some(route.from.ip()), to: route.to, bytes }));
}

fn leaves_through(socket: &DatagramSocket, route: &TransportTuple) -> bool {
    let bound = socket.bound();
    let is_own =
        if bound.ip().is_unspecified() { route.from.is_ipv4() == bound.is_ipv4() } else { route.from == bound };
    route.protocol == Protocol::Udp && is_own
}
