//! The event loop of one shard. It passes input from the network, from other shards and from Python to the SFU, and restarts the SFU
//! after a panic.
//!
//! Each source of work has a bounded share of a turn, and keeps the rest for the next turn, so that no source can starve the others.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};
use palaver_datagrams::{DatagramSocket, Inbox, ReceivedDatagram};
use palaver_sfu::{Datagram, PeerId, Protocol, Sfu};

use crate::busy_time::BusyTime;
use crate::data_window::DataWindows;
use crate::events::{EngineEvent, EventQueue};
use crate::load_monitor::LoadMonitor;
use crate::mailbox::{Mail, Mailer};
use crate::sockets::{Listener, send_outbox};
use crate::steering::Steering;
use crate::tcp::{ConnectionCount, PacketSink, TcpConnections};
use crate::wakeups::{Input, WakeupCoalescer};

pub(crate) const WAKER: Token = Token(0);
/// `mio` token of the first UDP socket. The TCP listeners follow the UDP sockets.
const FIRST_SOCKET: usize = 1;
/// `mio` token of the first TCP connection.
const FIRST_CONNECTION: usize = 1 << 24;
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

/// Counters for metrics and for the node's load.
#[derive(Default)]
pub(crate) struct ReactorCounters {
    pub(crate) forwarded: AtomicU64,
    #[cfg(test)]
    udp_packets: AtomicU64,
    #[cfg(test)]
    tcp_packets: AtomicU64,
    /// Number of datagrams that were passed on to another shard.
    pub(crate) redirected: AtomicU64,
    /// Size of all outgoing datagrams in bytes, without the headers of IP, UDP and TCP.
    pub(crate) bytes_sent: AtomicU64,
    pub(crate) busy_time: BusyTime,
    pub(crate) pipe_bytes_sent: AtomicU64,
    pub(crate) pipe_bytes_received: AtomicU64,
    /// Number of incoming datagrams that the kernel has dropped.
    pub(crate) socket_drops: AtomicU64,
    // The fields of `OverloadStatus`.
    pub(crate) is_overloaded: AtomicBool,
    pub(crate) limited_videos: AtomicU64,
    pub(crate) shed_packets: AtomicU64,
}

/// State that the reactors of all shards share.
pub(crate) struct EngineState {
    pub(crate) events: EventQueue,
    pub(crate) steering: Steering,
    pub(crate) tcp_count: ConnectionCount,
}

/// Request from Python, to be run on the thread of a shard.
pub(crate) type Job = Box<dyn FnOnce(&mut Reactor) + Send>;

pub(crate) struct Reactor {
    pub(crate) sfu: Sfu,
    pub(crate) engine: Arc<EngineState>,
    pub(crate) counters: Arc<ReactorCounters>,
    pub(crate) is_closed: bool,
    poll: Poll,
    sockets: Vec<DatagramSocket>,
    listeners: Vec<Listener>,
    /// Whether each socket may have input, by its token minus `FIRST_SOCKET`. epoll does not report input again that was left unread.
    readable: Vec<bool>,
    /// Whether the last turn may have left jobs in the queue.
    has_jobs: bool,
    /// Whether the last turn has left items in the mailbox.
    has_mail: bool,
    swept_at: Instant,
    data_windows: DataWindows,
    inbox: Inbox,
    /// Index of the shard of each datagram in `inbox`.
    inbox_shards: Vec<usize>,
    wakeups: WakeupCoalescer,
    load: LoadMonitor,
    connections: TcpConnections,
    mailer: Mailer,
    jobs: Receiver<Job>,
}

impl Reactor {
    pub(crate) fn new(sfu: Sfu, poll: Poll, jobs: Receiver<Job>, mailer: Mailer, engine: Arc<EngineState>) -> Self {
        Self {
            connections: TcpConnections::new(FIRST_CONNECTION, sfu.shard()),
            sfu,
            engine,
            counters: Arc::default(),
            is_closed: false,
            poll,
            sockets: Vec::new(),
            listeners: Vec::new(),
            readable: Vec::new(),
            has_jobs: false,
            has_mail: false,
            swept_at: Instant::now(),
            data_windows: DataWindows::default(),
            inbox: Inbox::default(),
            inbox_shards: Vec::new(),
            wakeups: WakeupCoalescer::new(Instant::now()),
            load: LoadMonitor::new(Instant::now()),
            mailer,
            jobs,
        }
    }

    /// Set the sockets that the reactor serves.
    pub(crate) fn listen(&mut self, sockets: Vec<DatagramSocket>, listeners: Vec<Listener>) -> io::Result<()> {
        (self.sockets, self.listeners) = (sockets, listeners);
        self.readable = vec![false; self.sockets.len() + self.listeners.len()];
        for (udp, token) in self.sockets.iter_mut().zip(FIRST_SOCKET..) {
            self.poll.registry().register(&mut udp.socket, Token(token), Interest::READABLE)?;
        }
        for (listener, token) in self.listeners.iter_mut().zip(FIRST_SOCKET + self.sockets.len()..) {
            self.poll.registry().register(&mut listener.tcp, Token(token), Interest::READABLE)?;
        }
        Ok(())
    }

    /// Run until a job sets `is_closed`. A panic not caused by a single peer ends the shard's connections, and its SFU restarts.
    pub(crate) fn run(mut self) {
        while !self.is_closed {
            if let Err(fault) = catch_unwind(AssertUnwindSafe(|| self.run_loop())) {
                self.sfu.reset();
                // Python fails the shard's pending requests on this event. So it precedes the lost connections, which cause new requests.
                self.engine.events.push(EngineEvent::Fault(self.sfu.shard().index, panic_message(fault.as_ref())));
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
        let started_at = Instant::now();
        for event in &*events {
            match event.token() {
                WAKER => {}
                Token(token) if token < FIRST_CONNECTION => self.readable[token - FIRST_SOCKET] = true,
                token => self.connections.mark_ready(token),
            }
        }
        self.receive_mail(); // first, because these datagrams are older than the ones in the sockets
        for index in 0..self.sockets.len() {
            self.readable[index] = self.readable[index] && self.receive_udp(index);
        }
        for (listener, is_readable) in self.listeners.iter().zip(&mut self.readable[self.sockets.len()..]) {
            *is_readable = *is_readable
                && self.connections.accept(listener, &self.engine.tcp_count, self.poll.registry(), Instant::now());
        }
        self.serve_tcp(Instant::now());
        self.send_mail(); // other shards must not wait for a slow request
        self.has_jobs = self.run_jobs();
        self.send();
        let mut now = Instant::now();
        for _ in 0..MAX_SEND_BATCHES {
            if self.sfu.deadline().is_none_or(|due| due > now) {
                break;
            }
            self.sfu.wake(now);
            self.send();
            now = Instant::now();
        }
        self.measure_load(now);
        self.engine.steering.update(self.sfu.shard(), self.sockets.iter());
        let pause = self.wakeups.end_turn(self.sfu.peer_count(), started_at).saturating_duration_since(now);
        if !pause.is_zero() && !self.has_input() {
            let until_packets = self.sfu.send_deadline().map_or(pause, |due| due.saturating_duration_since(now));
            let pause = pause.min(until_packets);
            self.counters.busy_time.idle(pause, || std::thread::sleep(pause));
        }
    }

    /// Tell the SFU how well the thread keeps up, at the end of a turn.
    fn measure_load(&mut self, now: Instant) {
        let has_queued_work =
            self.has_mail || self.connections.is_behind() || self.sfu.send_deadline().is_some_and(|due| due <= now);
        let (readable, counters) = (&self.readable[..self.sockets.len()], &self.counters);
        if let Some(sample) = self.load.end_turn(&self.sockets, readable, has_queued_work, &counters.busy_time, now) {
            self.sfu.record_load(sample, now);
            let status = self.sfu.overload_status();
            counters.is_overloaded.store(status.is_overloaded, Relaxed);
            counters.limited_videos.store(status.limited_videos as u64, Relaxed);
            counters.shed_packets.store(status.shed_packets, Relaxed);
            counters.socket_drops.store(self.load.socket_drops, Relaxed);
        }
    }

    /// Return whether an earlier turn may have left input or jobs.
    fn has_input(&self) -> bool {
        self.has_jobs || self.has_mail || self.readable.contains(&true) || self.connections.has_input()
    }

    /// Run requests from Python for one turn's share of time. Return whether more may be waiting.
    fn run_jobs(&mut self) -> bool {
        let mut started_at = None;
        while let Ok(job) = self.jobs.try_recv() {
            let started_at = *started_at.get_or_insert_with(Instant::now);
            self.wakeups.record(Input::Request);
            job(self);
            if started_at.elapsed() >= JOB_TIME {
                return true;
            }
        }
        false
    }

    /// Record that Python has handled these data channel messages, each given by its sender and its size in bytes.
    pub(crate) fn acknowledge(&mut self, messages: &[(PeerId, usize)]) {
        let shard = self.sfu.shard().index;
        for &(peer, size) in messages {
            self.sfu.acknowledge_data(peer, size);
            self.data_windows.acknowledge(peer, |event| self.engine.events.push(EngineEvent::Sfu(shard, event)));
        }
    }

    /// Process one turn's share of what other shards have passed on.
    fn receive_mail(&mut self) {
        let items;
        (items, self.has_mail) = self.mailer.take();
        for mail in items {
            match mail {
                Mail::Datagram { from, to, bytes, arrived } => {
                    let datagram = Datagram { protocol: Protocol::Udp, from, to, bytes: &bytes };
                    self.wakeups.record(Input::of(&datagram));
                    self.sfu.receive(&datagram, arrived);
                }
                Mail::Connection(connection) => self.connections.add(*connection, self.poll.registry()),
                Mail::Message(message) => {
                    self.wakeups.record(Input::Media);
                    self.sfu.receive_message(message, Instant::now());
                }
            }
        }
    }

    fn send_mail(&mut self) {
        for message in self.sfu.take_messages() {
            self.mailer.send(message.to, Mail::Message(message));
        }
        self.mailer.flush();
    }

    /// Read datagrams from a socket, and pass on those of other shards. Return whether more may be waiting.
    fn receive_udp(&mut self, index: usize) -> bool {
        let (socket, own_shard) = (&self.sockets[index], self.sfu.shard().index);
        for _ in 0..MAX_RECEIVE_BATCHES {
            match socket.receive(&mut self.inbox) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => continue, // an ICMP error about an earlier datagram
            }
            #[cfg(test)]
            self.counters.udp_packets.fetch_add(self.inbox.iter().len() as u64, Relaxed);
            let datagrams = || {
                self.inbox.iter().map(|ReceivedDatagram { from, to, bytes }| Datagram {
                    protocol: Protocol::Udp,
                    from,
                    to: SocketAddr::new(to, socket.bound().port()),
                    bytes,
                })
            };
            let (routes, arrived) = (self.sfu.shard().routes(), Instant::now());
            self.inbox_shards.extend(datagrams().map(|datagram| routes.find(&datagram).unwrap_or(own_shard)));
            drop(routes);
            for (datagram, shard) in datagrams().zip(self.inbox_shards.drain(..)) {
                self.wakeups.record(Input::of(&datagram));
                if shard == own_shard {
                    self.sfu.receive(&datagram, arrived);
                } else {
                    let Datagram { from, to, bytes, .. } = datagram;
                    self.mailer.send(shard, Mail::Datagram { from, to, bytes: bytes.into(), arrived });
                    self.counters.redirected.fetch_add(1, Relaxed);
                }
            }
            if !self.inbox.is_full() {
                return false;
            }
        }
        true
    }

    /// Read from the TCP connections, and close the ones that have timed out.
    fn serve_tcp(&mut self, now: Instant) {
        let mut sink = TcpSink {
            sfu: &mut self.sfu,
            wakeups: &mut self.wakeups,
            #[cfg(test)]
            counters: &self.counters,
        };
        for (shard, connection) in self.connections.receive(&mut sink, self.poll.registry(), now) {
            self.mailer.send(shard, Mail::Connection(Box::new(connection)));
        }
        if now.duration_since(self.swept_at) >= SWEEP_INTERVAL {
            self.swept_at = now;
            self.connections.sweep(&sink, now);
        }
    }

    /// Send the SFU's outgoing datagrams, and queue its events for Python. Datagrams that do not fit into the socket buffers are lost.
    fn send(&mut self) {
        self.send_mail();
        if !self.sfu.outbox.is_empty() {
            for socket in &self.sockets {
                send_outbox(socket, &self.sfu.outbox);
            }
            for (route, bytes) in self.sfu.outbox.iter().filter(|(route, _)| route.protocol != Protocol::Udp) {
                self.connections.send(route.to, bytes);
            }
            self.counters.bytes_sent.fetch_add(self.sfu.outbox.size() as u64, Relaxed);
            self.sfu.outbox.clear();
        }
        let shard = self.sfu.shard().index;
        for event in self.sfu.events.drain(..) {
            self.data_windows.push(event, |event| self.engine.events.push(EngineEvent::Sfu(shard, event)));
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
    #[cfg(test)]
    counters: &'a ReactorCounters,
}

impl PacketSink for TcpSink<'_> {
    fn receive(&mut self, datagram: &Datagram<'_>) {
        #[cfg(test)]
        self.counters.tcp_packets.fetch_add(1, Relaxed);
        self.wakeups.record(Input::of(datagram));
        self.sfu.receive(datagram, Instant::now());
    }

    fn is_peer(&self, address: SocketAddr) -> bool {
        self.sfu.has_peer_at(Protocol::Tcp, address)
    }

    fn other_shard(&self, datagram: &Datagram<'_>) -> Option<usize> {
        let shard = self.sfu.shard();
        shard.routes().find(datagram).filter(|&index| index != shard.index)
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
    use crate::shards::Shards;
    use crate::sockets;
    use crate::tcp::{ACCEPTS_PER_TURN, STEPS_PER_CONNECTION};

    /// Return a reactor on loopback, its address, and the sender of its jobs.
    fn reactor() -> io::Result<(Reactor, SocketAddr, Sender<Job>)> {
        let sockets = sockets::open(&[Ipv4Addr::LOCALHOST.into()], &[], 0, 1)?;
        let (address, (jobs, inbox)) = (sockets[0].udp[0].bound(), channel());
        Ok((Reactor { jobs: inbox, ..Shards::new(sockets)?.1.remove(0) }, address, jobs))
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
    fn shard_is_reported_as_overloaded_while_its_turns_leave_work() -> io::Result<()> {
        let ((mut reactor, _, _jobs), mut now) = (reactor()?, Instant::now());
        for (has_mail, samples, is_overloaded) in [(true, 4, false), (true, 2, true), (false, 60, false)] {
            reactor.has_mail = has_mail;
            for _ in 0..samples {
                now += palaver_sfu::LOAD_SAMPLE_INTERVAL;
                reactor.measure_load(now);
            }
            assert_eq!(reactor.counters.is_overloaded.load(Relaxed), is_overloaded);
        }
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
