//! Messages over TCP. Each message is preceded by its length (4 bytes, little-endian).
//!
//! | first bytes | connection |
//! |---|---|
//! | a length | carries one message |
//! | [`BULK_PREFIX`] | carries messages in one direction, until it has been idle for some seconds |
//! | [`LINK_PREFIX`] | is a link for room traffic, and is passed to the application if that accepts links |
//!
//! The number and duration of connections are limited in each direction. At the limit, the least active connection from the address with the most
//! connections is closed. Memory is allocated as data arrives, and not according to the claimed length.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::io::{self, IoSlice, Read};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use palaver_fork::ParentOnly;
use palaver_gossip::engine::OutgoingMessage;
use palaver_platform::{send_flags, set_write_timeout};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, sendmsg};

use crate::counters::DriverCounters;

/// Maximum size of a message in bytes: an anti-entropy reply with 256 KiB of records, and its headers.
pub(crate) const MAX_MESSAGE: usize = 300 << 10;
const MAX_INBOUND: usize = 128;
const MAX_OUTBOUND: usize = 64;
/// Maximum number of outgoing bulk connections. The engine sends datagrams to further members.
const MAX_BULK: usize = 128;
/// Amount of bulk data that may wait for sockets, in bytes: for one connection, and for all. The engine repeats a dropped message.
const MAX_UNWRITTEN: (usize, usize) = (8 << 20, 32 << 20);
/// Maximum number of buffers in one system call.
const MAX_PARTS: usize = 32;
/// Time limit for receiving a message, in seconds.
const INBOUND_TIMEOUT: f64 = 10.0;
/// Time limit for sending a message, in seconds. By then, the engine has given up and contacted another member.
const OUTBOUND_TIMEOUT: f64 = 5.0;
const MAX_ACCEPTS: usize = 64;
const LENGTH: usize = 4;
/// First four bytes of a connection that is an application link. Invalid as the length of a message.
const LINK_PREFIX: [u8; LENGTH] = *b"PLNK";
/// First four bytes of a connection that carries many messages. Invalid as a length, too.
const BULK_PREFIX: [u8; LENGTH] = *b"PBLK";

/// Return the IPv4 address or the /64 prefix of a socket address. One host may use all addresses of its prefix (RFC 7421).
fn host(address: SocketAddr) -> IpAddr {
    match address.ip().to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

/// Make glibc keep up to 8 MiB of freed memory. By default it returns all but 128 KiB, and page faults take a quarter of a transfer's time.
///
/// Freeing a mapped block raises the thresholds to one and two times its size, unless the program has set them (mallopt(3)).
fn keep_freed_buffers() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    if !IS_DONE.swap(true, Relaxed) {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(4 << 20)));
    }
}

/// Open TCP connections of the gossip port.
#[derive(Debug, Default)]
pub(crate) struct TcpStreams {
    /// Whether connections that start with [`LINK_PREFIX`] are passed to the application. Otherwise they are closed.
    pub(crate) takes_links: bool,
    inbound: HashMap<Token, InboundStream>,
    outbound: HashMap<Token, OutboundStream>,
    /// Outgoing bulk connections by their receiver.
    bulk: HashMap<SocketAddr, Token>,
    /// Incoming connections that may have data, in the order of their turns.
    readable: VecDeque<Token>,
    next_token: usize,
}

#[derive(Debug)]
struct InboundStream {
    socket: ParentOnly<TcpStream>,
    from: SocketAddr,
    is_bulk: bool,
    /// Length of the current message, once it has been read.
    length: Option<usize>,
    /// Received part of the current message, or of its length.
    bytes: Vec<u8>,
    /// Time at which the connection was opened, or its latest message was complete.
    active_at: f64,
}

#[derive(Debug)]
struct OutboundStream {
    socket: ParentOnly<TcpStream>,
    to: SocketAddr,
    is_bulk: bool,
    /// Lengths and messages that wait for the socket.
    parts: VecDeque<Vec<u8>>,
    /// Number of bytes of the first part that the socket has taken.
    written: usize,
    /// Number of bytes of all parts that the socket has not taken.
    unwritten: usize,
    /// Time at which the connection was opened, or the socket last took the end of a part.
    active_at: f64,
}

enum Frame<'a> {
    Message(Cow<'a, [u8]>),
    Link,
}

pub(crate) enum ReceivedStream<'a> {
    /// Message, which stays in the caller's buffer if one read has returned all of it.
    Message(Cow<'a, [u8]>),
    /// Connection that has started with [`LINK_PREFIX`], to be handed over to the application.
    Link(OwnedFd),
}

impl TcpStreams {
    /// Create an empty set of connections, whose poll tokens start after `first`.
    pub(crate) fn new(first: usize) -> Self {
        Self { next_token: first, ..Self::default() }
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
                        let inbound = InboundStream {
                            socket,
                            from,
                            is_bulk: false,
                            length: None,
                            bytes: Vec::new(),
                            active_at: now,
                        };
                        self.inbound.insert(token, inbound);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(_) => return true, // out of file descriptors, for example; try again at the next tick
            }
        }
        true
    }

    /// Close the least active incoming connection from the host that has the most.
    fn evict_inbound(&mut self) {
        let mut per_address: HashMap<IpAddr, usize> = HashMap::new();
        for inbound in self.inbound.values() {
            *per_address.entry(host(inbound.from)).or_default() += 1;
        }
        let count = |inbound: &InboundStream| per_address[&host(inbound.from)];
        let oldest = self
            .inbound
            .iter()
            .max_by(|(_, a), (_, b)| count(a).cmp(&count(b)).then(b.active_at.total_cmp(&a.active_at)));
        if let Some((&token, _)) = oldest {
            self.inbound.remove(&token);
        }
    }

    /// Start to send a message: on the bulk connection to its receiver, which is opened if necessary, or on a connection of its own.
    pub(crate) fn send(
        &mut self,
        message: OutgoingMessage,
        registry: &Registry,
        now: f64,
        counters: &mut DriverCounters,
    ) {
        let OutgoingMessage { to, bytes, is_bulk } = message;
        let fits = bytes.len() <= MAX_MESSAGE && (!is_bulk || self.has_bulk_room(&to));
        let open = self.bulk.get(&to).copied().filter(|_| is_bulk);
        let token = if fits { open.or_else(|| self.connect(to, is_bulk, registry, now)) } else { None };
        let Some((token, outbound)) = token.and_then(|token| Some((token, self.outbound.get_mut(&token)?))) else {
            counters.streams_failed += 1;
            return;
        };
        let is_idle = outbound.unwritten == 0;
        outbound.push((bytes.len() as u32).to_le_bytes().to_vec());
        outbound.push(bytes);
        if is_idle && open.is_some() {
            outbound.active_at = now;
            self.write(token, now, counters);
        }
    }

    fn has_bulk_room(&self, to: &SocketAddr) -> bool {
        let unwritten = |token: &Token| self.outbound.get(token).map_or(0, |outbound| outbound.unwritten);
        let own = self.bulk.get(to).map_or(0, unwritten);
        own == 0 || (own < MAX_UNWRITTEN.0 && self.bulk.values().map(unwritten).sum::<usize>() < MAX_UNWRITTEN.1)
    }

    /// Open a connection, unless too many of its kind are open.
    fn connect(&mut self, to: SocketAddr, is_bulk: bool, registry: &Registry, now: f64) -> Option<Token> {
        let (bulk, single) = (self.bulk.len(), self.outbound.len() - self.bulk.len());
        if if is_bulk { bulk >= MAX_BULK } else { single >= MAX_OUTBOUND } {
            return None;
        }
        let (mut socket, token) = (ParentOnly::open(|| TcpStream::connect(to)).ok()?, self.token());
        registry.register(&mut *socket, token, Interest::WRITABLE).ok()?;
        let mut outbound =
            OutboundStream { socket, to, is_bulk, parts: VecDeque::new(), written: 0, unwritten: 0, active_at: now };
        if is_bulk {
            outbound.socket.set_nodelay(true).ok()?;
            // After an outage, the kernel's backoff would keep the old connection silent for minutes.
            set_write_timeout(outbound.socket.as_raw_fd(), Duration::from_secs_f64(OUTBOUND_TIMEOUT)).ok()?;
            outbound.push(BULK_PREFIX.to_vec());
            keep_freed_buffers();
            self.bulk.insert(to, token);
        }
        self.outbound.insert(token, outbound);
        Some(token)
    }

    /// Write to an outgoing connection, and close the connection if it has failed or has sent its only message.
    fn write(&mut self, token: Token, now: f64, counters: &mut DriverCounters) {
        let Some(outbound) = self.outbound.get_mut(&token) else { return };
        let result = outbound.write(now);
        if result.is_err() || (outbound.unwritten == 0 && !outbound.is_bulk) {
            self.close_outbound(token, counters);
        }
    }

    fn close_outbound(&mut self, token: Token, counters: &mut DriverCounters) {
        let Some(outbound) = self.outbound.remove(&token) else { return };
        counters.streams_failed += u64::from(outbound.unwritten > 0);
        if outbound.is_bulk {
            self.bulk.remove(&outbound.to);
        }
    }

    /// Handle a poll event for the connection `token`. Incoming data waits for [`Self::receive`].
    pub(crate) fn handle_event(&mut self, token: Token, now: f64, counters: &mut DriverCounters) {
        if let Some(outbound) = self.outbound.get(&token) {
            match outbound.socket.take_error() {
                Ok(None) => self.write(token, now, counters),
                _ => self.close_outbound(token, counters),
            }
        } else if self.inbound.contains_key(&token) && !self.readable.contains(&token) {
            self.readable.push_back(token);
        }
    }

    /// Return whether [`Self::receive`] has connections to read.
    pub(crate) fn is_readable(&self) -> bool {
        !self.readable.is_empty()
    }

    /// Read from the connection whose turn it is. Once a message is complete, or the connection turns out to be a link for room traffic,
    /// return the remote address with that message or link.
    pub(crate) fn receive<'a>(
        &mut self,
        scratch: &'a mut [u8],
        registry: &Registry,
        now: f64,
        counters: &mut DriverCounters,
    ) -> Option<(SocketAddr, ReceivedStream<'a>)> {
        let token = self.readable.pop_front()?;
        let inbound = self.inbound.get_mut(&token)?;
        let (from, read) = (inbound.from, inbound.read(scratch));
        match read {
            Ok(None) => None,
            Ok(Some(Frame::Message(bytes))) => {
                counters.streams_received += 1;
                if inbound.is_bulk {
                    keep_freed_buffers();
                    inbound.active_at = now;
                    self.readable.push_back(token);
                } else {
                    self.inbound.remove(&token);
                }
                Some((from, ReceivedStream::Message(bytes)))
            }
            Ok(Some(Frame::Link)) if self.takes_links => {
                let mut socket = self.inbound.remove(&token)?.socket;
                let _ = registry.deregister(&mut *socket); // other connections are deregistered by closing them
                Some((from, ReceivedStream::Link(std::net::TcpStream::from(socket.into_inner()).into())))
            }
            Ok(Some(Frame::Link)) | Err(_) => {
                counters.connections_dropped += u64::from(!self.inbound.remove(&token)?.is_between_messages());
                None
            }
        }
    }

    /// Close all connections that have exceeded their time limit.
    pub(crate) fn sweep(&mut self, now: f64, counters: &mut DriverCounters) {
        let expired = self.inbound.extract_if(|_, inbound| now - inbound.active_at >= INBOUND_TIMEOUT);
        counters.connections_dropped += expired.filter(|(_, inbound)| !inbound.is_between_messages()).count() as u64;
        let expired = self.outbound.iter().filter(|(_, outbound)| now - outbound.active_at >= OUTBOUND_TIMEOUT);
        for token in expired.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.close_outbound(token, counters);
        }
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
    fn is_between_messages(&self) -> bool {
        self.is_bulk && self.length.is_none() && self.bytes.is_empty()
    }

    /// Read the available bytes, up to the end of the next message or of [`LINK_PREFIX`].
    fn read<'a>(&mut self, scratch: &'a mut [u8]) -> io::Result<Option<Frame<'a>>> {
        loop {
            let missing = self.length.unwrap_or(LENGTH) - self.bytes.len();
            if missing > 0 {
                let room = missing.min(scratch.len());
                match self.socket.read(&mut scratch[..room]) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(count) if self.length == Some(count) => {
                        self.length = None;
                        return Ok(Some(Frame::Message(Cow::Borrowed(&scratch[..count]))));
                    }
                    Ok(count) => self.bytes.extend_from_slice(&scratch[..count]),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
                continue;
            }
            if self.length.take().is_some() {
                return Ok(Some(Frame::Message(std::mem::take(&mut self.bytes).into())));
            }
            match *self.bytes.first_chunk().expect("nothing is missing") {
                LINK_PREFIX if !self.is_bulk => return Ok(Some(Frame::Link)),
                BULK_PREFIX if !self.is_bulk => self.is_bulk = true,
                length if u32::from_le_bytes(length) as usize > MAX_MESSAGE => {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                length => self.length = Some(u32::from_le_bytes(length) as usize),
            }
            self.bytes.clear();
        }
    }
}

impl OutboundStream {
    fn push(&mut self, part: Vec<u8>) {
        self.unwritten += part.len();
        self.parts.push_back(part);
    }

    /// Write as much as the socket takes.
    fn write(&mut self, now: f64) -> io::Result<()> {
        while self.unwritten > 0 {
            let mut slices: Vec<_> = self.parts.iter().take(MAX_PARTS).map(|part| IoSlice::new(part)).collect();
            slices[0].advance(self.written);
            match sendmsg(&*self.socket, &slices, &mut SendAncillaryBuffer::default(), send_flags()) {
                Ok(count) => (self.written, self.unwritten) = (self.written + count, self.unwritten - count),
                Err(Errno::AGAIN | Errno::NOTCONN) => break,
                Err(Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            }
            while let Some(length) = self.parts.front().map(Vec::len).filter(|length| *length <= self.written) {
                self.written -= length;
                self.parts.pop_front();
                self.active_at = now;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use mio::{Events, Poll};

    use super::*;

    /// Connections that send to their own listener.
    struct Loopback {
        streams: TcpStreams,
        listener: TcpListener,
        poll: Poll,
        counters: DriverCounters,
    }

    impl Loopback {
        fn new() -> Self {
            let (mut listener, poll) = (TcpListener::bind(([127, 0, 0, 1], 0).into()).unwrap(), Poll::new().unwrap());
            poll.registry().register(&mut listener, Token(0), Interest::READABLE).unwrap();
            Self { streams: TcpStreams::new(1), listener, poll, counters: DriverCounters::default() }
        }

        fn send(&mut self, bytes: Vec<u8>) {
            let message = OutgoingMessage { to: self.listener.local_addr().unwrap(), bytes, is_bulk: true };
            self.streams.send(message, self.poll.registry(), 0.0, &mut self.counters);
        }

        fn receive(&mut self) -> Vec<u8> {
            let (mut events, mut scratch) = (Events::with_capacity(8), vec![0; 128 << 10]);
            loop {
                while self.streams.is_readable() {
                    let received = self.streams.receive(&mut scratch, self.poll.registry(), 0.0, &mut self.counters);
                    if let Some((_, ReceivedStream::Message(bytes))) = received {
                        return bytes.into_owned();
                    }
                }
                self.poll.poll(&mut events, Some(Duration::from_secs(60))).unwrap();
                assert!(!events.is_empty(), "no message has arrived");
                self.streams.accept(&self.listener, self.poll.registry(), 0.0, &mut self.counters);
                events.iter().for_each(|event| self.streams.handle_event(event.token(), 0.0, &mut self.counters));
            }
        }
    }

    #[test]
    fn bulk_messages_keep_their_order_on_one_connection_that_ends_without_a_failure_when_idle() {
        let mut loopback = Loopback::new();
        let messages =
            [0, 1, MAX_MESSAGE, 4, 90_000].repeat(15).into_iter().zip(0..).map(|(size, byte)| vec![byte; size]);
        messages.clone().for_each(|message| loopback.send(message));
        messages.for_each(|message| assert!(loopback.receive() == message));
        assert_eq!(loopback.streams.open_count(), 2);
        loopback.streams.sweep(INBOUND_TIMEOUT, &mut loopback.counters);
        assert_eq!(loopback.streams.open_count(), 0);
        assert_eq!(loopback.counters, DriverCounters { streams_received: 75, ..DriverCounters::default() });
        loopback.send(vec![7]);
        assert_eq!(loopback.receive(), [7]);
    }

    #[test]
    fn bulk_messages_that_a_socket_does_not_take_are_dropped_beyond_a_limit() {
        let mut loopback = Loopback::new();
        (0..40).for_each(|_| loopback.send(vec![0; 256 << 10]));
        assert_eq!(loopback.counters.streams_failed, 8);
    }

    #[test]
    fn tcp_connections_from_one_ipv6_prefix_count_as_coming_from_one_host() {
        let host = |address: &str| super::host(address.parse().expect("an address"));
        assert_eq!(host("[2001:db8::1]:1"), host("[2001:db8::2]:2"));
        assert_ne!(host("[2001:db8::1]:1"), host("[2001:db8:0:1::1]:1"));
        assert_ne!(host("[::ffff:192.0.2.1]:1"), host("[::ffff:192.0.2.2]:1"));
    }
}
