//! TCP connections of peers (ICE-TCP, RFC 6544), with limits on their number, buffers and idle time.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use crate::framing::take_packets;
use crate::sockets::UdpTcpSocketPair;

/// Maximum number of connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 4096;
/// Maximum number of bytes buffered for a slow peer. Further packets are dropped, as over UDP.
const MAX_BUFFERED_BYTES: usize = 256 << 10;
/// Idle time after which a connection is closed. A peer sends consent checks every five seconds (RFC 7675).
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

struct Connection {
    socket: TcpStream,
    from: SocketAddr,
    /// Local candidate that the peer has connected to.
    to: SocketAddr,
    received: Vec<u8>,
    unsent: Vec<u8>,
    last_read: Instant,
}

pub(crate) struct TcpConnections {
    by_token: HashMap<Token, Connection>,
    by_address: HashMap<SocketAddr, Token>,
    next_token: usize,
}

impl TcpConnections {
    pub(crate) fn new(first_token: usize) -> Self {
        Self { by_token: HashMap::new(), by_address: HashMap::new(), next_token: first_token }
    }

    pub(crate) fn accept(&mut self, pair: &UdpTcpSocketPair, registry: &Registry, now: Instant) {
        let to = pair.advertised[0];
        loop {
            let (mut socket, from) = match pair.tcp.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
                Err(_) => return, // none is left, or no file descriptor is free; the next connection attempt leads here again
            };
            let token = Token(self.next_token);
            self.next_token += 1;
            let interest = Interest::READABLE | Interest::WRITABLE;
            if self.by_token.len() >= MAX_CONNECTIONS || registry.register(&mut socket, token, interest).is_err() {
                continue;
            }
            let _ = socket.set_nodelay(true); // an optimization only
            self.by_address.insert(from, token);
            let connection = Connection { socket, from, to, received: Vec::new(), unsent: Vec::new(), last_read: now };
            self.by_token.insert(token, connection);
        }
    }

    /// Read from a connection, and call `take(from, to, packet)` for each complete packet.
    pub(crate) fn receive(&mut self, token: Token, now: Instant, mut take: impl FnMut(SocketAddr, SocketAddr, &[u8])) {
        let Some(connection) = self.by_token.get_mut(&token) else { return };
        let mut is_closed = connection.write().is_err();
        let mut scratch = [0; 16 << 10];
        while !is_closed {
            match connection.socket.read(&mut scratch) {
                Ok(0) => is_closed = true,
                Ok(count) => {
                    connection.last_read = now;
                    connection.received.extend_from_slice(&scratch[..count]);
                    let (from, to) = (connection.from, connection.to);
                    is_closed = !take_packets(&mut connection.received, |packet| take(from, to, packet));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => is_closed = true,
            }
        }
        if is_closed {
            self.close(token);
        }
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

    pub(crate) fn close_idle(&mut self, now: Instant) {
        self.by_token.retain(|_, connection| now.saturating_duration_since(connection.last_read) <= IDLE_TIMEOUT);
        self.by_address.retain(|_, token| self.by_token.contains_key(token));
    }

    fn close(&mut self, token: Token) {
        if let Some(connection) = self.by_token.remove(&token)
            && self.by_address.get(&connection.from) == Some(&token)
        {
            self.by_address.remove(&connection.from);
        }
    }
}

impl Connection {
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
