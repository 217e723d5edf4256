//! Event loop of the server's thread.
//!
//! Each round reads one batch from every socket that is ready, and then sends all output, grouped by receiver.

use std::io::{self, ErrorKind};
use std::mem;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant, SystemTime};

use mio::net::UdpSocket;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use palaver_datagrams::{DatagramSocket, Inbox, OutgoingDatagram};
use palaver_fork::ParentOnly;
use palaver_platform::Signal;
use palaver_turn::{Client, Destination, DropReason, Event, Now, Outbox, Path, Refusal, Server};
use socket2::Socket;

use crate::engine_sockets::{EngineSockets, wildcard_for};
use crate::stream::{Cipher, Stream};
use crate::streams::Streams;
use crate::wakeups::WakeupCoalescer;

/// Maximum number of UDP sockets for clients.
const MAX_SOCKETS: usize = 64;
/// Size of the buffers of a UDP socket that many allocations share, in bytes.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of bytes that are read from one stream in one round.
const READ_BYTES: usize = 32 << 10;
/// Amount of output that is sent before the end of a round, in bytes.
const MAX_OUTBOX_BYTES: usize = 256 << 10;
const MAX_EVENTS: usize = 256;
/// Interval at which expired allocations, late streams and idle sockets are closed, in seconds.
const TICK_SECONDS: f64 = 1.0;

/// Work that another thread gives to the reactor.
pub(crate) type Command = Box<dyn FnOnce(&mut Reactor) + Send>;

/// Descriptor in the poll.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Commands,
    /// Loopback socket for the other servers of this host.
    Local,
    /// UDP socket for clients, by index.
    Udp(usize),
    Stream(usize),
    Engine(usize),
}

impl From<Source> for Token {
    fn from(source: Source) -> Self {
        Self(match source {
            Source::Commands => 0,
            Source::Local => 4,
            Source::Udp(index) => index << 2 | 1,
            Source::Stream(id) => id << 2 | 2,
            Source::Engine(id) => id << 2 | 3,
        })
    }
}

impl From<Token> for Source {
    fn from(Token(token): Token) -> Self {
        match (token & 3, token >> 2) {
            (0, 0) => Self::Commands,
            (0, _) => Self::Local,
            (1, index) => Self::Udp(index),
            (2, id) => Self::Stream(id),
            (_, id) => Self::Engine(id),
        }
    }
}

/// Server with all its sockets.
pub(crate) struct Reactor {
    pub(crate) server: Server,
    pub(crate) streams: Streams,
    poll: ParentOnly<Poll>,
    commands: Receiver<Command>,
    signal: Arc<Signal>,
    udp: Vec<ParentOnly<DatagramSocket>>,
    local: ParentOnly<DatagramSocket>,
    /// IPv4 and IPv6 socket that send to other servers, and are never read. Each is opened for its first packet.
    forwarders: [Option<ParentOnly<DatagramSocket>>; 2],
    engine_sockets: EngineSockets,
    scratch: Vec<u8>,
    started: Instant,
    pub(crate) now: Now,
    is_stopping: bool,
}

/// Buffers for input, which are separate from the reactor so that commands can run between reading and handling.
struct Input {
    inbox: Inbox,
    buffer: Vec<u8>,
    plaintext: Vec<u8>,
}

impl Reactor {
    pub(crate) fn new(
        server: Server,
        sockets: &[BorrowedFd<'_>],
        commands: Receiver<Command>,
        signal: Arc<Signal>,
    ) -> io::Result<Self> {
        if sockets.len() > MAX_SOCKETS {
            return Err(io::Error::other(format!("a TURN server can have at most {MAX_SOCKETS} UDP sockets")));
        }
        let poll = ParentOnly::open(Poll::new)?;
        let watch = |descriptor, source: Source| {
            poll.registry().register(&mut SourceFd(&descriptor), source.into(), Interest::READABLE)
        };
        watch(signal.as_raw_fd(), Source::Commands)?;
        let local = bind((Ipv4Addr::LOCALHOST, 0).into())?;
        watch(local.as_raw_fd(), Source::Local)?;
        let mut udp = Vec::new();
        for (index, socket) in sockets.iter().enumerate() {
            udp.push(ParentOnly::open(|| prepare(socket.try_clone_to_owned()?.into()))?);
            watch(udp[index].as_raw_fd(), Source::Udp(index))?;
        }
        Ok(Self {
            server,
            streams: Streams::default(),
            poll,
            commands,
            signal,
            udp,
            local,
            forwarders: [None, None],
            engine_sockets: EngineSockets::default(),
            scratch: Vec::new(),
            started: Instant::now(),
            now: Now { monotonic: 0.0, unix: 0 },
            is_stopping: false,
        })
    }

    pub(crate) fn local_address(&self) -> SocketAddr {
        self.local.bound()
    }

    /// Serve until `stop`.
    pub(crate) fn run(mut self) {
        let mut events = Events::with_capacity(MAX_EVENTS);
        let mut input = Input { inbox: Inbox::default(), buffer: vec![0; READ_BYTES], plaintext: Vec::new() };
        // The poll reports a socket only once, so this list keeps those that may have more input.
        let mut readable: Vec<Source> = Vec::new();
        let mut next_tick = TICK_SECONDS;
        let mut coalescer = WakeupCoalescer::default();
        while !self.is_stopping {
            let wait = if readable.is_empty() { (next_tick - self.now.monotonic).max(0.0) } else { 0.0 };
            match self.poll.poll(&mut events, Some(Duration::from_secs_f64(wait))) {
                Err(error) if error.kind() != ErrorKind::Interrupted => panic!("the TURN server cannot poll: {error}"),
                _ => self.read_clocks(),
            }
            for event in &events {
                let source = event.token().into();
                if let Source::Stream(id) = source {
                    self.update_stream(id, event);
                }
                readable.push(source);
            }
            readable.sort_unstable();
            readable.dedup();
            readable.retain(|&source| self.read(source, &mut input));
            if self.now.monotonic >= next_tick {
                next_tick = self.now.monotonic + TICK_SECONDS;
                self.expire();
            }
            self.flush();
            let (packets, end) = (self.server.stats.packets.iter().sum(), self.started.elapsed().as_secs_f64());
            let pause = coalescer.end_round(packets, self.now.monotonic, end);
            if readable.is_empty() && !pause.is_zero() {
                std::thread::sleep(pause);
            }
        }
        self.close_allocations();
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopping = true;
    }

    pub(crate) fn close_allocations(&mut self) {
        self.server.close_allocations();
        self.flush();
        for id in self.streams.ids() {
            self.close_stream(id);
        }
    }

    pub(crate) fn accept(
        &mut self,
        socket: ParentOnly<Socket>,
        cipher: Option<Box<dyn Cipher>>,
        address: SocketAddr,
        is_proxy: bool,
        received: Vec<u8>,
    ) {
        self.flush(); // streams that have allocated in this round no longer count as half-open
        let id = self.streams.next_id();
        let client = Client { path: Path::Stream { id, is_proxy }, address };
        if !self.streams.admits(&client) {
            return self.server.stats.count_refusal(Refusal::HalfOpenLimit);
        }
        match Stream::new(self.poll.registry(), Source::Stream(id).into(), client, socket, cipher) {
            Ok(stream) => self.streams.insert(id, stream, self.now.monotonic),
            Err(_) => return self.server.stats.count_drops(DropReason::Socket, 1),
        }
        while let Some(oldest) = self.streams.find_excess() {
            self.server.stats.count_refusal(Refusal::HalfOpenLimit);
            self.close_stream(oldest);
        }
        self.handle_plaintext(id, &received);
    }

    /// Send the server's packets, and then apply its events.
    pub(crate) fn flush(&mut self) {
        let mut outbox = mem::take(&mut self.server.outbox);
        outbox.packets.sort_by_key(|&(destination, _)| destination);
        for packets in outbox.packets.chunk_by(|(a, _), (b, _)| shares_socket(a, b)) {
            let refused = self.send(packets, &outbox.bytes);
            self.server.stats.count_drops(DropReason::Socket, refused);
        }
        outbox.events.append(&mut self.server.outbox.events); // of the streams that have failed meanwhile
        for event in outbox.events.drain(..) {
            match event {
                Event::Allocated(Client { path: Path::Stream { id, .. }, .. }) => self.streams.establish(id),
                Event::Allocated(_) => {}
                Event::Ended(client, allocation) => {
                    self.engine_sockets.close(allocation);
                    if let Path::Stream { id, .. } = client.path {
                        self.close_stream(id);
                    }
                }
            }
        }
        outbox.bytes.clear();
        outbox.packets.clear();
        self.server.outbox = Outbox { events: mem::take(&mut self.server.outbox.events), ..outbox };
    }

    fn read_clocks(&mut self) {
        let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        self.now = Now { monotonic: self.started.elapsed().as_secs_f64(), unix };
    }

    /// Run the waiting commands. This precedes the handling of any input from clients, which may depend on an earlier command.
    fn run_commands(&mut self) {
        while let Ok(command) = self.commands.try_recv() {
            command(self);
        }
    }

    fn expire(&mut self) {
        self.flush(); // streams that have allocated in this round are not late
        self.server.expire(self.now);
        self.engine_sockets.close_idle(self.now.monotonic);
        for id in self.streams.find_late(self.now.monotonic) {
            self.server.stats.count_refusal(Refusal::HalfOpenTimeout);
            self.close_stream(id);
        }
    }

    /// Read and handle one batch of input. Return whether the source may have more.
    fn read(&mut self, source: Source, input: &mut Input) -> bool {
        if self.server.outbox.bytes.len() >= MAX_OUTBOX_BYTES {
            self.flush();
        }
        let inbox = &mut input.inbox;
        let result = match source {
            Source::Commands => {
                self.signal.clear();
                self.run_commands();
                return false;
            }
            Source::Stream(id) => return self.read_stream(id, input),
            Source::Local => self.local.receive(inbox).map(|()| {
                self.run_commands();
                inbox.iter().for_each(|datagram| self.server.receive_from_server(datagram.bytes));
            }),
            Source::Udp(index) => self.udp[index].receive(inbox).map(|()| {
                self.run_commands();
                for datagram in inbox.iter().filter(|datagram| datagram.from.port() != 0) {
                    let path = Path::Udp { socket: index as u8, local: datagram.to };
                    self.server.receive(&Client { path, address: datagram.from }, datagram.bytes, self.now);
                }
            }),
            Source::Engine(id) => {
                let Some(engine) = self.engine_sockets.get(id) else { return false };
                engine.socket.receive(inbox).map(|()| {
                    for datagram in inbox.iter() {
                        self.server.receive_from_engine(engine.allocation, engine.announced, datagram.bytes);
                    }
                })
            }
        };
        match result {
            Ok(()) => inbox.is_full(),
            // An ICMP error is reported once, before the datagrams that wait.
            Err(error) => matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::ConnectionRefused),
        }
    }

    fn update_stream(&mut self, id: usize, event: &mio::event::Event) {
        let Some(stream) = self.streams.get_mut(id) else { return };
        stream.is_read_closed |= event.is_read_closed();
        if event.is_writable() && stream.resume(self.poll.registry()).is_err() {
            self.close_stream(id);
        }
    }

    fn read_stream(&mut self, id: usize, input: &mut Input) -> bool {
        let Some(stream) = self.streams.get_mut(id) else { return false };
        let result = stream.read(&mut input.buffer, &mut input.plaintext);
        self.run_commands();
        self.handle_plaintext(id, &input.plaintext);
        result.unwrap_or_else(|_| {
            self.flush();
            self.close_stream(id);
            false
        })
    }

    fn handle_plaintext(&mut self, id: usize, plaintext: &[u8]) {
        let Some(stream) = self.streams.get_mut(id) else { return };
        if stream.split(plaintext, |client, message| self.server.receive(client, message, self.now)).is_err() {
            self.server.stats.count_drops(DropReason::Malformed, 1);
            self.close_stream(id);
        }
    }

    fn close_stream(&mut self, id: usize) {
        if let Some(stream) = self.streams.remove(id) {
            self.server.end_allocation(&stream.client);
            stream.close(self.poll.registry());
        }
    }

    /// Send packets that leave through the same socket. Return how many the socket has refused.
    fn send(&mut self, packets: &[(Destination, Range<usize>)], bytes: &[u8]) -> usize {
        let payloads = packets.iter().map(|(_, range)| &bytes[range.clone()]);
        let datagrams_to = |to| payloads.clone().map(move |bytes| OutgoingDatagram { from: None, to, bytes });
        match packets[0].0 {
            Destination::Client(Client { path: Path::Udp { socket, .. }, .. }) => {
                let datagrams = packets.iter().filter_map(|(destination, range)| match *destination {
                    Destination::Client(Client { path: Path::Udp { local, .. }, address }) => {
                        Some(OutgoingDatagram { from: Some(local), to: address, bytes: &bytes[range.clone()] })
                    }
                    _ => None,
                });
                self.udp[usize::from(socket)].send(datagrams)
            }
            Destination::Client(Client { path: Path::Stream { id, .. }, .. }) => {
                let Some(stream) = self.streams.get_mut(id) else { return packets.len() };
                match stream.send(self.poll.registry(), payloads, &mut self.scratch) {
                    Ok(dropped) => self.server.stats.count_drops(DropReason::SlowReader, dropped),
                    Err(_) => self.close_stream(id),
                }
                0
            }
            Destination::Engine { allocation, announced, internal } => {
                let (registry, limit, now) = (self.poll.registry(), self.server.limits().total, self.now.monotonic);
                match (self.engine_sockets.for_packet(registry, allocation, (announced, internal), limit, now), packets)
                {
                    // Without an address, the kernel need not look for the route.
                    (Ok(engine), [(_, range)]) => engine.socket.send(&bytes[range.clone()]).map_or(1, |_| 0),
                    (Ok(engine), _) => engine.send(datagrams_to(internal)),
                    (Err(_), _) => packets.len(),
                }
            }
            Destination::Server(address) => {
                let forwarder = &mut self.forwarders[usize::from(address.is_ipv6())];
                if forwarder.is_none() {
                    *forwarder = bind(wildcard_for(address)).ok();
                }
                forwarder.as_ref().map_or(packets.len(), |socket| socket.send(datagrams_to(address)))
            }
        }
    }
}

/// Return whether the packets for two destinations can be sent with one call.
fn shares_socket(a: &Destination, b: &Destination) -> bool {
    let udp_socket = |destination: &Destination| match *destination {
        Destination::Client(Client { path: Path::Udp { socket, .. }, .. }) => Some(socket),
        _ => None,
    };
    a == b || udp_socket(a).is_some_and(|socket| udp_socket(b) == Some(socket))
}

fn bind(address: SocketAddr) -> io::Result<ParentOnly<DatagramSocket>> {
    ParentOnly::open(|| prepare(std::net::UdpSocket::bind(address)?.into()))
}

/// Set up a bound UDP socket that many allocations share.
fn prepare(socket: Socket) -> io::Result<DatagramSocket> {
    socket.set_nonblocking(true)?;
    // Linux reduces a size to its limit, but other kernels may refuse the size.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
    DatagramSocket::new(UdpSocket::from_std(socket.into()))
}
