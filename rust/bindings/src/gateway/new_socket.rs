//! Accepted socket without a transport: its TLS handshake, and the first bytes of its request.

use std::mem::MaybeUninit;
use std::net::IpAddr;

use mio::net::TcpStream;
use palaver_fork::ParentOnly;
use palaver_platform::send_flags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv, send};

use crate::gateway::socket_stream::READ_BYTES;
use crate::tls::session::Session;

/// Result of one read from a [`NewSocket`].
pub(super) enum Progress {
    /// The client has yet to send its request. With `is_readable`, the read has left data or the end of the stream.
    Waiting { is_readable: bool },
    /// The request has begun, or the socket needs a transport for another reason: the socket is full, or the client has left.
    Ready,
    /// TLS has failed for this reason, which is empty if the client has only disconnected.
    Failed(String),
}

pub(super) struct NewSocket {
    pub(super) stream: ParentOnly<TcpStream>,
    pub(super) peer: IpAddr,
    /// End of the time for the handshakes of TLS and WebSocket, in seconds on the gateway's clock.
    pub(super) deadline: f64,
    pub(super) has_peer_closed: bool,
    pub(super) session: Option<Session>,
    /// First bytes of the request. Without TLS they also stay in the socket.
    pub(super) request: Vec<u8>,
    /// Ciphertext that the socket has not accepted.
    pub(super) unsent: Vec<u8>,
    pub(super) room: Option<String>,
}

impl NewSocket {
    pub(super) fn new(stream: ParentOnly<TcpStream>, peer: IpAddr, deadline: f64, session: Option<Session>) -> Self {
        let (request, unsent) = Default::default();
        Self { stream, peer, deadline, has_peer_closed: false, session, request, unsent, room: None }
    }

    /// Read once, and answer the TLS handshake.
    pub(super) fn read(&mut self) -> Progress {
        let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
        let flags = if self.session.is_some() { RecvFlags::empty() } else { RecvFlags::PEEK };
        let received: &[u8] = match recv(&*self.stream, &mut buffer, flags) {
            Ok(((received, _), _)) => received,
            Err(Errno::AGAIN | Errno::INTR) => return Progress::Waiting { is_readable: true },
            Err(_) => &[],
        };
        let Some(session) = &mut self.session else {
            self.request = received.to_vec();
            return Progress::Ready;
        };
        if received.is_empty() {
            return if session.is_handshaking() { Progress::Failed(String::new()) } else { Progress::Ready };
        }
        let result = session.decrypt(received, &mut self.request);
        // If the request has arrived already, the session tickets wait for the response.
        if session.has_output() && (self.request.is_empty() || result.is_err()) {
            session.take_output(&mut self.unsent);
            let sent = send(&*self.stream, &self.unsent, send_flags()).unwrap_or(0);
            self.unsent = self.unsent.split_off(sent);
        }
        match result {
            Err(reason) => Progress::Failed(reason),
            Ok(()) if self.request.is_empty() && self.unsent.is_empty() && !session.has_peer_closed() => {
                Progress::Waiting { is_readable: self.has_peer_closed || received.len() == READ_BYTES }
            }
            Ok(()) => Progress::Ready,
        }
    }
}
