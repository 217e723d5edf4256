//! The sockets at which peers reach the SFU: one port number for UDP and TCP, at each address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use mio::net::{TcpListener, UdpSocket};
use palaver_datagrams::DatagramSocket;
use palaver_sfu::{Candidate, TcpType};
use socket2::{Domain, Protocol, Socket, Type};

/// Size of the socket buffers in bytes. A key frame for hundreds of receivers is sent at once.
const BUFFER: usize = 4 << 20;
const BACKLOG: i32 = 128;
/// Number of attempts to find a port number that is free for both UDP and TCP.
const TRIES: usize = 16;

/// UDP and TCP socket of one local address.
pub(crate) struct UdpTcpSocketPair {
    pub(crate) udp: DatagramSocket,
    pub(crate) tcp: TcpListener,
    /// Addresses that are advertised to peers as ICE candidates for these sockets.
    pub(crate) advertised: Vec<SocketAddr>,
}

/// Bind UDP and TCP sockets to `port` at each of `addresses`, or at the wildcard address if `advertised` names public addresses (NAT).
pub(crate) fn open(addresses: &[IpAddr], advertised: &[IpAddr], port: u16) -> io::Result<Vec<UdpTcpSocketPair>> {
    let wanted: Vec<(IpAddr, Vec<IpAddr>)> = if advertised.is_empty() {
        addresses.iter().map(|&address| (address, vec![address])).collect()
    } else {
        let (v4, v6): (Vec<IpAddr>, Vec<IpAddr>) = advertised.iter().partition(|address| address.is_ipv4());
        let all = [(IpAddr::V4(Ipv4Addr::UNSPECIFIED), v4), (IpAddr::V6(Ipv6Addr::UNSPECIFIED), v6)];
        all.into_iter().filter(|(_, advertised)| !advertised.is_empty()).collect()
    };
    let mut tries = if port == 0 { TRIES } else { 1 };
    loop {
        tries -= 1;
        match open_all(&wanted, port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && tries > 0 => {}
            done => return done,
        }
    }
}

fn open_all(wanted: &[(IpAddr, Vec<IpAddr>)], mut port: u16) -> io::Result<Vec<UdpTcpSocketPair>> {
    let mut sockets = Vec::new();
    for (at, advertised) in wanted {
        let udp = bound(SocketAddr::new(*at, port), Type::DGRAM, Protocol::UDP)?;
        udp.set_recv_buffer_size(BUFFER)?;
        udp.set_send_buffer_size(BUFFER)?;
        let udp = DatagramSocket::new(UdpSocket::from_std(udp.into()))?;
        port = udp.bound().port();
        let tcp = bound(SocketAddr::new(*at, port), Type::STREAM, Protocol::TCP)?;
        tcp.listen(BACKLOG)?;
        let advertised = advertised.iter().map(|&ip| SocketAddr::new(ip, port)).collect();
        sockets.push(UdpTcpSocketPair { udp, tcp: TcpListener::from_std(tcp.into()), advertised });
    }
    Ok(sockets)
}

fn bound(at: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), kind, Some(protocol))?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?; // connections of a previous process may still be closing
    }
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    Ok(socket)
}

/// Return the ICE candidates of the node: UDP first, then TCP for peers that UDP does not reach.
pub(crate) fn candidates(sockets: &[UdpTcpSocketPair]) -> Vec<Candidate> {
    let advertised = || sockets.iter().flat_map(|pair| pair.advertised.iter().copied());
    let udp = advertised().filter_map(|address| Candidate::host(address, "udp").ok());
    let tcp = advertised()
        .filter_map(|address| Candidate::builder().tcp().host(address).tcptype(TcpType::Passive).build().ok());
    udp.chain(tcp).collect()
}
