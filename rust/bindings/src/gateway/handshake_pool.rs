//! Python class that accepts sockets, answers their TLS handshakes, and passes them to the workers of their rooms.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, ErrorKind};
use std::mem::{self, ManuallyDrop};
use std::net::IpAddr;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, RawFd};
use std::time::Duration;

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token};
use palaver_fork::ParentOnly;
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use rustix::io::Errno;

use crate::gateway::half_open::{HalfOpenCounts, network};
use crate::gateway::new_socket::{NewSocket, Progress};
use crate::gateway::room_hint::room_hint;
use crate::gateway::worker_inbox;
use crate::tls::origin::{TlsHandshake, TlsServerConfig};
use crate::tls::session::Session;

/// Maximum number of sockets that one call accepts, including abandoned ones, or gets from the poll.
const MAX_SOCKETS_PER_CALL: usize = 1024;

/// Socket that Python takes over: descriptor, peer address, deadline, TLS state and room.
type KeptSocket = (RawFd, String, f64, Option<TlsHandshake>, Option<String>);

/// Sockets from their accept until the first bytes of their request. Each socket counts in `counts` until it is closed or has moved.
#[pyclass(module = "palaver.core")]
pub(crate) struct HandshakePool {
    counts: Py<HalfOpenCounts>,
    path: String,
    /// Networks of the trusted proxies, with the lengths of their prefixes.
    proxies: Vec<(IpAddr, u32)>,
    poll: ParentOnly<Poll>,
    events: Events,
    /// Sockets that are registered with `poll`, under their descriptors.
    waiting: BTreeMap<Token, NewSocket>,
    /// Waiting sockets with an event. `poll` reports each event only once.
    readable: Vec<Token>,
    /// Sockets that wait for `steer` or `take_kept`.
    ready: Vec<NewSocket>,
    /// Peer addresses of the closed sockets, each with the failure of its handshake, or None if a limit was reached.
    refusals: Vec<(String, Option<String>)>,
}

impl HandshakePool {
    /// Add a socket, or refuse it at a limit. Return false if the socket was closed because its client has abandoned it.
    fn add(&mut self, py: Python<'_>, mut socket: NewSocket, drops_abandoned: bool) -> io::Result<bool> {
        let (token, peer) = (Token(socket.stream.as_raw_fd() as usize), socket.peer);
        self.poll.registry().register(&mut *socket.stream, token, Interest::READABLE)?;
        self.waiting.insert(token, socket);
        if drops_abandoned {
            self.collect_events();
            if self.waiting[&token].has_peer_closed {
                self.remove(token);
                return Ok(false);
            }
        }
        let is_proxy = self.proxies.iter().any(|&(first, bits)| network(peer, bits) == first);
        if !self.counts.borrow_mut(py).admit(peer, is_proxy) {
            self.remove(token);
            self.refusals.push((peer.to_string(), None));
        }
        Ok(true)
    }

    fn remove(&mut self, token: Token) -> NewSocket {
        let mut socket = self.waiting.remove(&token).expect("the caller has found the socket");
        // Closing would not end the registration while another process has the socket.
        let _ = self.poll.registry().deregister(&mut *socket.stream);
        socket
    }

    /// Close a socket that has been admitted, and return its peer address.
    fn close(&self, py: Python<'_>, socket: NewSocket) -> String {
        self.counts.borrow_mut(py).release(socket.peer);
        socket.peer.to_string()
    }

    fn collect_events(&mut self) {
        if self.poll.poll(&mut self.events, Some(Duration::ZERO)).is_err() {
            return; // after a signal, the event loop still finds the poll readable
        }
        for event in &self.events {
            if let Some(socket) = self.waiting.get_mut(&event.token()) {
                socket.has_peer_closed |= event.is_read_closed();
                self.readable.push(event.token());
            }
        }
    }
}

#[pymethods]
impl HandshakePool {
    #[new]
    fn new(counts: Py<HalfOpenCounts>, path: String) -> io::Result<Self> {
        let (poll, events) = (ParentOnly::open(Poll::new)?, Events::with_capacity(MAX_SOCKETS_PER_CALL));
        let (proxies, waiting, readable, ready, refusals) = Default::default();
        Ok(Self { counts, path, proxies, poll, events, waiting, readable, ready, refusals })
    }

    fn fileno(&self) -> RawFd {
        self.poll.as_raw_fd()
    }

    #[pyo3(signature = (networks, /))]
    fn set_proxies(&mut self, networks: Vec<(IpAddr, u32)>) {
        self.proxies = networks;
    }

    #[pyo3(signature = (listener, tls, deadline, batch, /))]
    fn accept(
        &mut self,
        py: Python<'_>,
        listener: RawFd,
        tls: Option<&Bound<'_, TlsServerConfig>>,
        deadline: f64,
        batch: (usize, RawFd, bool),
    ) -> PyResult<(usize, bool)> {
        let (allowed, ceiling, has_waited) = batch;
        if listener < 0 {
            return Err(os_error(Errno::BADF.into()));
        }
        // SAFETY: the descriptor is only used during this call, and is not closed. If it is not open, `accept` fails with EBADF.
        let listener = ManuallyDrop::new(unsafe { TcpListener::from_raw_fd(listener) });
        let mut accepted = 0;
        for _ in 0..MAX_SOCKETS_PER_CALL {
            if accepted >= allowed {
                break;
            }
            let mut peer = IpAddr::from([0; 4]);
            let opened = ParentOnly::open(|| {
                let (stream, address) = listener.accept()?;
                peer = address.ip().to_canonical();
                io::Result::Ok(stream)
            });
            let stream = match opened.map_err(|error| (error.kind(), error)) {
                Ok(stream) => stream,
                Err((ErrorKind::WouldBlock | ErrorKind::Interrupted | ErrorKind::ConnectionAborted, _)) => {
                    return Ok((accepted, true));
                }
                Err((_, error)) => return Err(os_error(error)),
            };
            let (descriptor, session) = (stream.as_raw_fd(), tls.map(|tls| tls.get().new_session()).transpose()?);
            let socket = NewSocket::new(stream, peer, deadline, session);
            // A client without TLS may still read after it has closed its half.
            if self.add(py, socket, has_waited && tls.is_some()).map_err(os_error)? {
                accepted += 1;
                if descriptor >= ceiling {
                    return Err(os_error(Errno::MFILE.into()));
                }
            }
        }
        Ok((accepted, false))
    }

    fn read(&mut self, py: Python<'_>) -> bool {
        self.collect_events();
        for token in mem::take(&mut self.readable) {
            let Some(socket) = self.waiting.get_mut(&token) else { continue };
            match socket.read() {
                Progress::Waiting { is_readable: false } => {}
                // The rest waits for the next turn, so that one client cannot hold the event loop.
                Progress::Waiting { is_readable: true } => {
                    let _ = self.poll.registry().reregister(&mut *socket.stream, token, Interest::READABLE);
                }
                Progress::Ready => {
                    socket.room = room_hint(&socket.request, &self.path);
                    let socket = self.remove(token);
                    self.ready.push(socket);
                }
                Progress::Failed(reason) => {
                    let socket = self.remove(token);
                    let is_refused = socket.session.as_ref().is_some_and(Session::is_handshaking);
                    let peer = self.close(py, socket);
                    self.refusals.extend(is_refused.then_some((peer, Some(reason))));
                }
            }
        }
        !(self.ready.is_empty() && self.refusals.is_empty())
    }

    #[pyo3(signature = (find_inbox, find_room, /))]
    fn steer(&mut self, find_inbox: &Bound<'_, PyAny>, find_room: Option<&Bound<'_, PyAny>>) -> PyResult<[usize; 3]> {
        let py = find_inbox.py();
        // Python is asked before any socket leaves `ready`, so that an exception loses none.
        let mut inboxes = HashMap::<String, Option<RawFd>>::new();
        for socket in &mut self.ready {
            if let (None, Some(find_room)) = (&socket.room, find_room) {
                socket.room = find_room.call1((PyBytes::new(py, &socket.request),))?.extract()?;
            }
            if let Some(room) = socket.room.as_ref().filter(|&room| !inboxes.contains_key(room)) {
                inboxes.insert(room.clone(), find_inbox.call1((room,))?.extract()?);
            }
        }
        let mut batches = BTreeMap::<RawFd, Vec<NewSocket>>::new();
        for socket in mem::take(&mut self.ready) {
            match socket.room.as_ref().and_then(|room| inboxes[room]) {
                Some(inbox @ 0..) => batches.entry(inbox).or_default().push(socket),
                _ => self.ready.push(socket),
            }
        }
        let mut sent = Vec::new();
        for (inbox, sockets) in batches {
            // SAFETY: the descriptor is only used during this call. If it is not open, sending fails with EBADF.
            worker_inbox::send(unsafe { BorrowedFd::borrow_raw(inbox) }, sockets, &mut sent, &mut self.ready);
        }
        let [total, mut full, mut resumed] = [sent.len(), 0, 0];
        for socket in sent {
            let is_resumed = socket.session.as_ref().and_then(Session::is_resumed);
            full += usize::from(is_resumed == Some(false));
            resumed += usize::from(is_resumed == Some(true));
            self.counts.borrow_mut(py).release(socket.peer);
        }
        Ok([total, full, resumed])
    }

    fn take_kept(&mut self) -> Vec<KeptSocket> {
        let keep = |NewSocket { stream, peer, deadline, session, request, unsent, room, .. }| {
            let tls = session.map(|session| TlsHandshake(Some((session, request, unsent))));
            (stream.into_inner().into_raw_fd(), peer.to_string(), deadline, tls, room)
        };
        mem::take(&mut self.ready).into_iter().map(keep).collect()
    }

    fn take_refusals(&mut self) -> Vec<(String, Option<String>)> {
        mem::take(&mut self.refusals)
    }

    #[pyo3(signature = (now, /))]
    fn expire(&mut self, py: Python<'_>, now: f64) -> Vec<String> {
        let expired = self.waiting.iter().filter(|(_, socket)| socket.deadline <= now);
        let tokens: Vec<_> = expired.map(|(&token, _)| token).collect();
        let close = |token| {
            let socket = self.remove(token);
            self.close(py, socket)
        };
        tokens.into_iter().map(close).collect()
    }
}

/// Return an OSError with the attribute `errno`.
fn os_error(error: io::Error) -> PyErr {
    PyOSError::new_err((error.raw_os_error(), error.to_string()))
}
