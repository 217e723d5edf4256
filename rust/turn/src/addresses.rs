//! Addresses of clients, and the virtual addresses of allocations.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Network of the relayed IPv4 addresses, 244.0.0.0/6. It is reserved (RFC 1112 § 4), so a peer's direct checks reach nobody. ICE agents
/// do not pair loopback or link-local addresses with others, and browsers may ask their user before they contact a private one.
const IPV4_NETWORK: u32 = 244 << 24;
/// Bits of a relayed address that name the server.
const SERVER_MASK: u32 = (1 << 26) - 1;
/// Network of the relayed IPv6 addresses: the discard-only prefix 100::/64 (RFC 6666).
const IPV6_NETWORK: u128 = 0x100 << 112;

/// Way by which a client's messages arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Path {
    /// UDP socket of the server.
    Udp {
        /// Index of the socket.
        socket: u8,
        /// Local address that the client sends to.
        local: IpAddr,
    },
    /// TLS connection or other stream.
    Stream {
        /// Number that no other stream of the server has had.
        id: usize,
        /// Whether the address is that of a proxy, which the limits per address do not apply to.
        is_proxy: bool,
    },
}

/// Transport of one client: the 5-tuple of RFC 8656.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Client {
    /// Socket or stream.
    pub path: Path,
    /// Remote address as the socket reports it, which may be an IPv4-mapped one.
    pub address: SocketAddr,
}

impl Client {
    /// Return the IPv4 address or IPv6 /64 that the limits per address count, or None for a proxy.
    pub fn host(&self) -> Option<IpAddr> {
        match (self.path, self.address.ip().to_canonical()) {
            (Path::Stream { is_proxy: true, .. }, _) => None,
            (_, IpAddr::V6(ip)) => Some(Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64)).into()),
            (_, ip) => Some(ip),
        }
    }

    pub(crate) fn is_stream(&self) -> bool {
        matches!(self.path, Path::Stream { .. })
    }

    /// Return the address that STUN reports to the client.
    pub(crate) fn mapped_address(&self) -> SocketAddr {
        SocketAddr::new(self.address.ip().to_canonical(), self.address.port())
    }
}

/// Return the number by which relayed addresses name the server with this id.
pub(crate) fn server_number(id: &str) -> u32 {
    u32::from_be_bytes(short_hash(id.as_bytes())) & SERVER_MASK
}

/// Return the first `N` bytes of a hash.
pub(crate) fn short_hash<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let hash = blake3::hash(bytes);
    std::array::from_fn(|index| hash.as_bytes()[index])
}

/// Address of an allocation in the cluster, which has an IPv4 and an IPv6 form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RelayedAddress {
    pub(crate) server: u32,
    pub(crate) port: u16,
}

impl RelayedAddress {
    /// Return None for an address outside the networks of relayed addresses.
    pub(crate) fn parse(address: SocketAddr) -> Option<Self> {
        let offset = match address.ip() {
            IpAddr::V4(ip) => u128::from(ip.to_bits() ^ IPV4_NETWORK),
            IpAddr::V6(ip) => ip.to_bits() ^ IPV6_NETWORK,
        };
        (offset <= SERVER_MASK.into()).then_some(Self { server: offset as u32, port: address.port() })
    }

    pub(crate) fn to_socket_address(self, is_ipv6: bool) -> SocketAddr {
        if is_ipv6 {
            (Ipv6Addr::from_bits(IPV6_NETWORK | u128::from(self.server)), self.port).into()
        } else {
            (Ipv4Addr::from_bits(IPV4_NETWORK | self.server), self.port).into()
        }
    }

    pub(crate) fn to_bytes(self) -> [u8; 6] {
        let ([a, b, c, d], [e, f]) = (self.server.to_be_bytes(), self.port.to_be_bytes());
        [a, b, c, d, e, f]
    }

    pub(crate) fn from_bytes([a, b, c, d, e, f]: [u8; 6]) -> Self {
        Self { server: u32::from_be_bytes([a, b, c, d]) & SERVER_MASK, port: u16::from_be_bytes([e, f]) }
    }
}
