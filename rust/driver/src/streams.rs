//! Messages over TCP. Each connection carries one message, preceded by its length (4 bytes, little-endian).
//!
//! A connection that starts with [`LINK_PREFIX`] instead is a link for room traffic, and is passed to the application if it accepts links.
//!
//! The number and duration of connections are limited in each direction. At the limit, the oldest connection from the address with the most
//! connections is closed. Memory is allocated as data arrives, and not according to the claimed length.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use palaver_fork::ParentOnly;

use crate::counters::DriverCounters;

/// Maximum size of a message in bytes: an anti-entropy reply with 256 KiB of records, and its headers.
pub(crate) const MAX_MESSAGE: usize = 300 << 10;
const MAX_INBOUND: usize = 128;
const MAX_OUTBOUND: usize = 64;
/// Time limit for receiving a message, in seconds.
const INBOUND_TIMEOUT: f64 = 10.0;
/// Time limit for sending a message, in seconds. By then, the engine has given up and contacted another member.
const OUTBOUND_TIMEOUT: f64 = 5.0;
const MAX_ACCEPTS: usize = 64;
const LENGTH: usize = 4;
/// First four bytes of a connection that is an application link. Invalid as a length, so older nodes close the connection.
const LINK_PREFIX: [u8; LENGTH] = *b"PLNK";
const SCRATCH: usize = 64 << 10;

/// Return the IPv4 address or the /64 prefix of a socket address. One host may use all addresses of its prefix (RFC 7421).
fn host(address: SocketAddr) -> IpAddr {
    match address.ip().to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

/// Open TCP connections of the gossip port, each of which carries one message.
#[derive(Debug, Default)]
pub(crate) struct TcpStreams {
    /// Whether connections that start with [`LINK_PREFIX`] are passed to the application. Otherwise they are closed.
    pub(crate) takes_links: bool,
    inbound: HashMap<Token, InboundStream>,
    outbound: HashMap<Token, OutboundStream>,
    next_token: usize,
    scratch: Vec<u8>,
}

#[derive(Debug)]
struct InboundStream {
    socket: ParentOnly<TcpStream>,
    from: SocketAddr,
    bytes: Vec<u8>,
    opened_at: f64,
}

#[derive(Debug)]
struct OutboundStream {
    socket: ParentOnly<TcpStream>,
    bytes: Vec<u8>,
    written: usize,
    opened_at: f64,
}

pub(crate) enum ReceivedStream {
    Message(Vec<u8>),
    /// Connection that has started with [`LINK_PREFIX`], to be handed over to the application.
    Link(OwnedFd),
}

impl TcpStreams {
    /// Create an empty set of connections, whose poll tokens start after `first`.
    pub(crate) fn new(first: usize) -> Self {
        Self { next_token: first, scratch: vec![0; SCRATCH], ..Self::default() }
    }

    pub(crate) fn open_count(&self) -> usize {
        self.inbound.len() + self.outbound.len()
    }

    fn token(&mut self) -> Token {
        self.next_token += 1;
        Token(self.next_token)
    }

    /// Accept new connections. Return whether more may be waiting.
    pub(crate) fn accept(
        &mut self,
        listener: &TcpListener,
        registry: &Registry,
        now: f64,
        counters: &mut DriverCounters,
    ) -> bool {
        for _ in 0..MAX_ACCEPTS {
            match accept(listener) {
                Ok((mut socket, from)) => {
                    if self.inbound.len() >= MAX_INBOUND {
                        self.evict_inbound();
                        counters.connections_dropped += 1;
                    }
                    let token = self.token();
                    if registry.register(&mut *socket, token, Interest::READABLE).is_ok() {
                        self.inbound.insert(token, InboundStream { socket, from, bytes: Vec::new(), opened_at: now });
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(_) => return true, // out of file descriptors, for example; try again at the next tick
            }
        }
        true
    }

    /// Close the oldest incoming connection from the host that has the most.
    fn evict_inbound(&mut self) {
        let mut per_address: HashMap<IpAddr, usize> = HashMap::new();
        for inbound in self.inbound.values() {
            *per_address.entry(host(inbound.from)).or_default() += 1;
        }
        let count = |inbound: &InboundStream| per_address[&host(inbound.from)];
        let oldest = self
            .inbound
            .iter()
            .max_by(|(_, a), (_, b)| count(a).cmp(&count(b)).then(b.opened_at.total_cmp(&a.opened_at)));
        if let Some((&token, _)) = oldest {
            self.inbound.remove(&token);
        }
    }

    /// Open a connection and start to send a message.
    pub(crate) fn send(
        &mut self,
        to: SocketAddr,
        message: &[u8],
        registry: &Registry,
        now: f64,
        counters: &mut DriverCounters,
    ) {
        if self.outbound.len() >= MAX_OUTBOUND || message.len() > MAX_MESSAGE {
            counters.streams_failed += 1;
            return;
        }
        let mut bytes = Vec::with_capacity(LENGTH + message.len());
        bytes.extend_from_slice(&(message.len() as u32).to_le_bytes());
        bytes.extend_from_slice(message);
        let token = self.token();
        if let Ok(mut socket) = ParentOnly::open(|| TcpStream::connect(to))
            && registry.register(&mut *socket, token, Interest::WRITABLE).is_ok()
        {
            self.outbound.insert(token, OutboundStream { socket, bytes, written: 0, opened_at: now });
        } else {
            counters.streams_failed += 1;
        }
    }

    /// Handle a poll event for the connection `token`. Once an incoming message is complete, or the connection turns out to be a link for
    /// room traffic, return the remote address with that message or link.
    pub(crate) fn handle_event(
        &mut self,
        token: Token,
        registry: &Registry,
        counters: &mut DriverCounters,
    ) -> Option<(SocketAddr, ReceivedStream)> {
        if let Some(outbound) = self.outbound.get_mut(&token) {
            let written = outbound.write();
            counters.streams_failed += u64::from(written.is_err());
            if written.unwrap_or(true) {
                self.outbound.remove(&token);
            }
            return None;
        }
        let read = self.inbound.get_mut(&token)?.read(&mut self.scratch);
        if matches!(read, Ok(false)) {
            return None;
        }
        let mut inbound = self.inbound.remove(&token)?;
        let is_link = inbound.bytes.starts_with(&LINK_PREFIX);
        if read.is_err() || is_link && !self.takes_links {
            counters.connections_dropped += 1;
            return None;
        }
        let received = if is_link {
            let _ = registry.deregister(&mut *inbound.socket); // other connections are deregistered by closing them
            ReceivedStream::Link(std::net::TcpStream::from(inbound.socket.into_inner()).into())
        } else {
            counters.streams_received += 1;
            inbound.bytes.drain(..LENGTH);
            ReceivedStream::Message(inbound.bytes)
        };
        Some((inbound.from, received))
    }

    /// Close all connections that have exceeded their time limit.
    pub(crate) fn sweep(&mut self, now: f64, counters: &mut DriverCounters) {
        let expired = self.inbound.extract_if(|_, inbound| now - inbound.opened_at >= INBOUND_TIMEOUT);
        counters.connections_dropped += expired.count() as u64;
        let expired = self.outbound.extract_if(|_, outbound| now - outbound.opened_at >= OUTBOUND_TIMEOUT);
        counters.streams_failed += expired.count() as u64;
    }
}

fn accept(listener: &TcpListener) -> io::Result<(ParentOnly<TcpStream>, SocketAddr)> {
    let mut from = None;
    let socket = ParentOnly::open(|| {
        let (socket, address) = listener.accept()?;
        from = Some(address);
        io::Result::Ok(socket)
    })?;
    Ok((socket, from.expect("set with the socket")))
}

impl InboundStream {
    /// Read the available bytes of the message. Return true once the message is complete, or the first bytes are [`LINK_PREFIX`].
    fn read(&mut self, scratch: &mut [u8]) -> io::Result<bool> {
        loop {
            let wanted = match self.bytes.first_chunk::<LENGTH>() {
                None => LENGTH,
                Some(&LINK_PREFIX) => return Ok(true),
                Some(length) => {
                    let length = u32::from_le_bytes(*length) as usize;
                    if length > MAX_MESSAGE {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                    LENGTH + length
                }
            };
            if self.bytes.len() == wanted {
                return Ok(true);
            }
            let room = (wanted - self.bytes.len()).min(scratch.len());
            match self.socket.read(&mut scratch[..room]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.bytes.extend_from_slice(&scratch[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

impl OutboundStream {
    /// Write as much as possible. Return whether the message is complete.
    fn write(&mut self) -> io::Result<bool> {
        if let Some(error) = self.socket.take_error()? {
            return Err(error);
        }
        while self.written < self.bytes.len() {
            match self.socket.write(&self.bytes[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::NotConnected) => {
                    return Ok(false);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn tcp_connections_from_one_ipv6_prefix_count_as_coming_from_one_host() {
        let host = |address: &str| super::host(address.parse().expect("an address"));
        assert_eq!(host("[2001:db8::1]:1"), host("[2001:db8::2]:2"));
        assert_ne!(host("[2001:db8::1]:1"), host("[2001:db8:0:1::1]:1"));
        assert_ne!(host("[::ffff:192.0.2.1]:1"), host("[::ffff:192.0.2.2]:1"));
    }
}
