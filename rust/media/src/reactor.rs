//! The event loop of the media thread. It passes input from the network and from Python to the SFU, and restarts the SFU after a panic.
//!
//! Each source of work has a bounded share of a turn, and keeps the rest for the next turn, so that no source can starve the others.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};
use palaver_datagrams::{Inbox, ReceivedDatagram};
use palaver_sfu::{Datagram, PeerId, Protocol, Sfu};

use crate::busy_time::BusyTime;
use crate::data_window::DataWindows;
use crate::events::{EngineEvent, EventQueue};
use crate::send_pool::SendPool;
use crate::sockets::{UdpTcpSocketPair, send_outbox};
use crate::tcp::{PacketSink, TcpConnections};
use crate::wakeups::WakeupCoalescer;

pub(crate) const WAKER: Token = Token(0);
/// `mio` token of the first UDP socket. Each local address has two tokens: UDP, then TCP.
const FIRST_SOCKET: usize = 1;
/// Maximum number of `recvmmsg` batches read from a socket before timers and requests get their turn.
const MAX_RECEIVE_BATCHES: usize = 2;
/// Maximum number of batches of outgoing datagrams sent before more input is read.
const MAX_SEND_BATCHES: usize = 64;
/// Time after which a turn starts no further request from Python. The cost of requests varies too much to count them.
const JOB_TIME: Duration = Duration::from_millis(2);
/// Interval of the check for TCP connections that have timed out.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a panic, so that a crash loop does not starve other threads of CPU time.
const PAUSE_AFTER_PANIC: Duration = Duration::from_millis(100);

/// Counters for metrics and for the node's load. Separate counts for UDP and TCP reveal a firewall that blocks one of the two.
#[derive(Default)]
pub(crate) struct ReactorCounters {
    pub(crate) forwarded: AtomicU64,
    pub(crate) udp_packets: AtomicU64,
    pub(crate) tcp_packets: AtomicU64,
    /// Size of all outgoing datagrams in bytes, without the headers of IP, UDP and TCP.
    pub(crate) bytes_sent: AtomicU64,
    pub(crate) busy_time: BusyTime,
    pub(crate) pipe_bytes_sent: AtomicU64,
    pub(crate) pipe_bytes_received: AtomicU64,
}

/// Request from Python, to be run on the media thread.
pub(crate) type Job = Box<dyn FnOnce(&mut Reactor) + Send>;

pub(crate) struct Reactor {
    pub(crate) sfu: Sfu,
    pub(crate) event_queue: Arc<EventQueue>,
    pub(crate) is_closed: bool,
    poll: Poll,
    sockets: Vec<UdpTcpSocketPair>,
    /// Whether each socket may have input, by its token minus `FIRST_SOCKET`. epoll does not report input again that was left unread.
    readable: Vec<bool>,
    /// Whether the last turn may have left jobs in the queue.
    has_jobs: bool,
    swept_at: Instant,
    data_windows: DataWindows,
    inbox: Inbox,
    wakeups: WakeupCoalescer,
    connections: TcpConnections,
    send_pool: SendPool,
    jobs: Receiver<Job>,
    counters: Arc<ReactorCounters>,
}

impl Reactor {
    pub(crate) fn new(
        sfu: Sfu,
        event_queue: Arc<EventQueue>,
        poll: Poll,
        mut sockets: Vec<UdpTcpSocketPair>,
        jobs: Receiver<Job>,
        counters: Arc<ReactorCounters>,
    ) -> io::Result<Self> {
        for (index, pair) in sockets.iter_mut().enumerate() {
            let token = FIRST_SOCKET + 2 * index;
            poll.registry().register(&mut pair.udp.socket, Token(token), Interest::READABLE)?;
            poll.registry().register(&mut pair.tcp, Token(token + 1), Interest::READABLE)?;
        }
        let connections = TcpConnections::new(FIRST_SOCKET + 2 * sockets.len());
        let send_pool = SendPool::new(&sockets, &counters)?;
        Ok(Self {
            sfu,
            event_queue,
            is_closed: false,
            poll,
            readable: vec![false; 2 * sockets.len()],
            has_jobs: false,
            swept_at: Instant::now(),
            data_windows: DataWindows::default(),
            sockets,
            inbox: Inbox::default(),
            wakeups: WakeupCoalescer::new(Instant::now()),
            connections,
            send_pool,
            jobs,
            counters,
        })
    }

    /// Run until a job sets `is_closed`. A panic not caused by a single peer ends all connections, and the SFU restarts at the same port.
    pub(crate) fn run(mut self) {
        while !self.is_closed {
            if let Err(fault) = catch_unwind(AssertUnwindSafe(|| self.run_loop())) {
                self.sfu.reset();
                // Python fails all pending requests on this event. So it precedes the lost connections, which cause new requests.
                self.event_queue.push(EngineEvent::Fault(panic_message(fault.as_ref())));
                self.send();
                std::thread::sleep(PAUSE_AFTER_PANIC);
            }
        }
    }

    fn run_loop(&mut self) {
        let mut events = Events::with_capacity(256);
        self.has_jobs = true; // a job that panics leaves the later ones in the queue
        while !self.is_closed {
            self.turn(&mut events);
        }
    }

    /// Wait for input or a timer, and give each source of work its share.
    fn turn(&mut self, events: &mut Events) {
        let now = Instant::now();
        let until_due = self.sfu.deadline().map_or(SWEEP_INTERVAL, |due| due.saturating_duration_since(now));
        let timeout = if self.has_input() { Duration::ZERO } else { until_due.min(SWEEP_INTERVAL) };
        if let Err(error) = self.counters.busy_time.idle(timeout, || self.poll.poll(events, Some(timeout)))
            && error.kind() != io::ErrorKind::Interrupted
        {
            panic!("cannot poll the sockets: {error}");
        }
        for event in &*events {
            match event.token() {
                WAKER => {}
                Token(token) if token < FIRST_SOCKET + self.readable.len() => {
                    self.readable[token - FIRST_SOCKET] = true
                }
                token => self.connections.mark_ready(token),
            }
        }
        for index in 0..self.sockets.len() {
            let (udp, tcp) = (2 * index, 2 * index + 1);
            if self.readable[udp] {
                self.readable[udp] = self.receive_udp(index);
            }
            if self.readable[tcp] {
                self.readable[tcp] =
                    self.connections.accept(&self.sockets[index], self.poll.registry(), Instant::now());
            }
        }
        self.serve_tcp(Instant::now());
        self.has_jobs = self.run_jobs();
        self.send();
        let mut now = Instant::now();
        for _ in 0..MAX_SEND_BATCHES {
            if self.sfu.deadline().is_none_or(|due| due > now) {
                break;
            }
            self.send_pool.send_in_parallel(&mut self.sfu, now);
            self.sfu.wake(now);
            self.send();
            now = Instant::now();
        }
        let pause = self.wakeups.end_round(self.sfu.peer_count(), now);
        if !pause.is_zero() && !self.has_input() {
            let until_packets = self.sfu.send_deadline().map_or(pause, |due| due.saturating_duration_since(now));
            let pause = pause.min(until_packets);
            self.counters.busy_time.idle(pause, || std::thread::sleep(pause));
        }
    }

    /// Return whether an earlier turn may have left input or jobs.
    fn has_input(&self) -> bool {
        self.has_jobs || self.readable.contains(&true) || self.connections.has_input()
    }

    /// Run requests from Python for one turn's share of time. Return whether more may be waiting.
    fn run_jobs(&mut self) -> bool {
        let mut started_at = None;
        while let Ok(job) = self.jobs.try_recv() {
            let started_at = *started_at.get_or_insert_with(Instant::now);
            self.wakeups.record(false);
            job(self);
            if started_at.elapsed() >= JOB_TIME {
                return true;
            }
        }
        false
    }

    /// Record that Python has handled these data channel messages, each given by its sender and its size in bytes.
    pub(crate) fn acknowledge(&mut self, messages: &[(PeerId, usize)]) {
        for &(peer, size) in messages {
            self.sfu.acknowledge_data(peer, size);
            self.data_windows.acknowledge(peer, |event| self.event_queue.push(EngineEvent::Sfu(event)));
        }
    }

    /// Read datagrams from a socket. Return whether more may be waiting.
    fn receive_udp(&mut self, index: usize) -> bool {
        let socket = &self.sockets[index].udp;
        for _ in 0..MAX_RECEIVE_BATCHES {
            match socket.receive(&mut self.inbox) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => continue, // an ICMP error about an earlier datagram
            }
            self.counters.udp_packets.fetch_add(self.inbox.iter().len() as u64, Relaxed);
            for ReceivedDatagram { from, to, bytes } in self.inbox.iter() {
                let to = SocketAddr::new(to, socket.bound().port());
                let datagram = Datagram { protocol: Protocol::Udp, from, to, bytes };
                self.wakeups.record(datagram.is_control());
                self.sfu.receive(&datagram, Instant::now());
            }
            if !self.inbox.is_full() {
                return false;
            }
        }
        true
    }

    /// Read from the TCP connections, and close the ones that have timed out.
    fn serve_tcp(&mut self, now: Instant) {
        let mut sink = TcpSink { sfu: &mut self.sfu, wakeups: &mut self.wakeups, counters: &self.counters };
        self.connections.receive(&mut sink, now);
        if now.duration_since(self.swept_at) >= SWEEP_INTERVAL {
            self.swept_at = now;
            self.connections.sweep(&sink, now);
        }
    }

    /// Send the SFU's outgoing datagrams, and queue its events for Python. Datagrams that do not fit into the socket buffers are lost.
    fn send(&mut self) {
        if !self.sfu.outbox.is_empty() {
            for pair in &self.sockets {
                send_outbox(&pair.udp, &self.sfu.outbox);
            }
            for (route, bytes) in self.sfu.outbox.iter().filter(|(route, _)| route.protocol != Protocol::Udp) {
                self.connections.send(route.to, bytes);
            }
            self.counters.bytes_sent.fetch_add(self.sfu.outbox.size() as u64, Relaxed);
            self.sfu.outbox.clear();
        }
        for event in self.sfu.events.drain(..) {
            self.data_windows.push(event, |event| self.event_queue.push(EngineEvent::Sfu(event)));
        }
        self.counters.forwarded.store(self.sfu.forwarded(), Relaxed);
        self.counters.pipe_bytes_sent.store(self.sfu.pipe_traffic().sent, Relaxed);
        self.counters.pipe_bytes_received.store(self.sfu.pipe_traffic().received, Relaxed);
    }
}

/// The SFU as the receiver of packets over TCP.
struct TcpSink<'a> {
    sfu: &'a mut Sfu,
    wakeups: &'a mut WakeupCoalescer,
    counters: &'a ReactorCounters,
}

impl PacketSink for TcpSink<'_> {
    fn receive(&mut self, datagram: &Datagram<'_>) {
        self.counters.tcp_packets.fetch_add(1, Relaxed);
        self.wakeups.record(datagram.is_control());
        self.sfu.receive(datagram, Instant::now());
    }

    fn is_peer(&self, address: SocketAddr) -> bool {
        self.sfu.has_peer_at(Protocol::Tcp, address)
    }
}

fn panic_message(fault: &(dyn Any + Send)) -> String {
    let message = fault.downcast_ref::<&str>().map(|message| (*message).to_owned());
    message.or_else(|| fault.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic".to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{Ipv4Addr, TcpStream, UdpSocket};
    use std::sync::mpsc::{Sender, channel};

    use super::*;
    use crate::sockets;
    use crate::tcp::{ACCEPTS_PER_TURN, STEPS_PER_CONNECTION};

    /// Return a reactor on loopback, its address, and the sender of its jobs.
    fn reactor() -> io::Result<(Reactor, SocketAddr, Sender<Job>)> {
        let sockets = sockets::open(&[Ipv4Addr::LOCALHOST.into()], &[], 0)?;
        let (address, (jobs, inbox)) = (sockets[0].advertised[0], channel());
        let sfu = Sfu::new(sockets::candidates(&sockets)).expect("a certificate");
        Ok((
            Reactor::new(sfu, Arc::new(EventQueue::new()?), Poll::new()?, sockets, inbox, Arc::default())?,
            address,
            jobs,
        ))
    }

    /// Run turns until `count` has reached `total`, and return its largest increase in one turn.
    fn largest_share(reactor: &mut Reactor, total: u64, count: impl Fn(&Reactor) -> u64) -> usize {
        let (mut events, mut largest, give_up) =
            (Events::with_capacity(256), 0, Instant::now() + Duration::from_secs(60));
        while count(reactor) < total {
            let before = count(reactor);
            reactor.turn(&mut events);
            largest = largest.max(count(reactor) - before);
            assert!(Instant::now() < give_up, "input was left unread");
        }
        largest as usize
    }

    #[test]
    fn media_event_loop_reads_a_bounded_number_of_empty_tcp_frames_per_iteration() -> io::Result<()> {
        let (mut reactor, address, _jobs) = reactor()?;
        let mut client = TcpStream::connect(address)?;
        client.write_all(&[0; 20_000])?;
        assert!(
            largest_share(&mut reactor, 100, |reactor| reactor.counters.tcp_packets.load(Relaxed))
                <= STEPS_PER_CONNECTION
        );
        Ok(())
    }

    #[test]
    fn media_event_loop_reads_a_bounded_number_of_datagrams_per_iteration() -> io::Result<()> {
        let (mut reactor, address, _jobs) = reactor()?;
        let client = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        for first_byte in 0..200 {
            client.send_to(&[first_byte; 20], address)?;
        }
        assert!(largest_share(&mut reactor, 200, |reactor| reactor.counters.udp_packets.load(Relaxed)) <= 64);
        Ok(())
    }

    #[test]
    fn media_event_loop_accepts_a_bounded_number_of_connections_per_iteration() -> io::Result<()> {
        let (mut reactor, address, _jobs) = reactor()?;
        let _clients = (0..100).map(|_| TcpStream::connect(address)).collect::<io::Result<Vec<_>>>()?;
        assert!(largest_share(&mut reactor, 100, |reactor| reactor.connections.len() as u64) <= ACCEPTS_PER_TURN);
        Ok(())
    }

    #[test]
    fn media_event_loop_iteration_ends_even_if_jobs_keep_arriving() -> io::Result<()> {
        fn submit_again(jobs: Sender<Job>, left: u32) {
            assert!(left > 0, "the turn does not end");
            let next = jobs.clone();
            let _ = jobs.send(Box::new(move |_| submit_again(next, left - 1)));
        }
        let (mut reactor, _, jobs) = reactor()?;
        submit_again(jobs, 10_000_000);
        reactor.has_jobs = true;
        reactor.turn(&mut Events::with_capacity(1));
        assert!(reactor.has_input());
        Ok(())
    }
}
