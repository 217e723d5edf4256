//! The event loop of the media thread. It passes input from the network and from Python to the SFU, and restarts the SFU after a panic.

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
use palaver_sfu::{Datagram, Protocol, Sfu};

use crate::events::{EngineEvent, EventQueue};
use crate::send_pool::SendPool;
use crate::sockets::{UdpTcpSocketPair, send_outbox};
use crate::tcp::TcpConnections;
use crate::wakeups::WakeupCoalescer;

pub(crate) const WAKER: Token = Token(0);
/// `mio` token of the first UDP socket. Each local address has two tokens: UDP, then TCP.
const FIRST_SOCKET: usize = 1;
/// Maximum number of `recvmmsg` batches read from a socket before timers and requests get their turn.
const MAX_RECEIVE_BATCHES: usize = 2;
/// Maximum number of batches of outgoing datagrams sent before more input is read.
const MAX_SEND_BATCHES: usize = 64;
/// Interval of the check for idle TCP connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a panic, so that a crash loop does not starve other threads of CPU time.
const PAUSE_AFTER_PANIC: Duration = Duration::from_millis(100);

/// Packet counters for metrics. Separate counts for UDP and TCP reveal a firewall that blocks one of the two.
#[derive(Default)]
pub(crate) struct ReactorCounters {
    pub(crate) forwarded: AtomicU64,
    pub(crate) udp_packets: AtomicU64,
    pub(crate) tcp_packets: AtomicU64,
}

/// Request from Python, to be run on the media thread.
pub(crate) type Job = Box<dyn FnOnce(&mut Reactor) + Send>;

pub(crate) struct Reactor {
    pub(crate) sfu: Sfu,
    pub(crate) event_queue: Arc<EventQueue>,
    pub(crate) is_closed: bool,
    poll: Poll,
    sockets: Vec<UdpTcpSocketPair>,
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
        let send_pool = SendPool::new(&sockets)?;
        Ok(Self {
            sfu,
            event_queue,
            is_closed: false,
            poll,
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
                self.send();
                self.event_queue.push(EngineEvent::Fault(panic_message(fault.as_ref())));
                std::thread::sleep(PAUSE_AFTER_PANIC);
            }
        }
    }

    fn run_loop(&mut self) {
        let mut events = Events::with_capacity(256);
        let mut swept_at = Instant::now();
        let mut readable = vec![true; self.sockets.len()]; // epoll does not report datagrams again that a panic left unread
        while !self.is_closed {
            let now = Instant::now();
            let until_due = self.sfu.deadline().map_or(SWEEP_INTERVAL, |due| due.saturating_duration_since(now));
            let timeout = if readable.contains(&true) { Duration::ZERO } else { until_due.min(SWEEP_INTERVAL) };
            if let Err(error) = self.poll.poll(&mut events, Some(timeout))
                && error.kind() != io::ErrorKind::Interrupted
            {
                panic!("cannot poll the sockets: {error}");
            }
            for event in &events {
                match event.token() {
                    WAKER => {}
                    Token(token) if token < FIRST_SOCKET + 2 * self.sockets.len() => {
                        let (index, is_tcp) = ((token - FIRST_SOCKET) / 2, (token - FIRST_SOCKET) % 2 == 1);
                        if is_tcp {
                            self.connections.accept(&self.sockets[index], self.poll.registry(), Instant::now());
                        } else {
                            readable[index] = true;
                        }
                    }
                    token => self.receive_tcp(token),
                }
            }
            self.sfu.set_unhandled_data(self.event_queue.data_bytes());
            for (index, is_readable) in readable.iter_mut().enumerate() {
                if *is_readable {
                    *is_readable = self.receive_udp(index);
                }
            }
            while let Ok(job) = self.jobs.try_recv() {
                self.wakeups.record(false);
                job(self);
            }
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
            if now.duration_since(swept_at) > SWEEP_INTERVAL {
                swept_at = now;
                self.connections.close_idle(now);
            }
            let pause = self.wakeups.end_round(self.sfu.peer_count(), now);
            if !pause.is_zero() && !readable.contains(&true) {
                let until_packets = self.sfu.send_deadline().map_or(pause, |due| due.saturating_duration_since(now));
                std::thread::sleep(pause.min(until_packets));
            }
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

    fn receive_tcp(&mut self, token: Token) {
        let (sfu, counters, now) = (&mut self.sfu, &self.counters, Instant::now());
        self.connections.receive(token, now, |from, to, bytes| {
            counters.tcp_packets.fetch_add(1, Relaxed);
            let datagram = Datagram { protocol: Protocol::Tcp, from, to, bytes };
            self.wakeups.record(datagram.is_control());
            sfu.receive(&datagram, now);
        });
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
            self.sfu.outbox.clear();
        }
        for event in self.sfu.events.drain(..) {
            self.event_queue.push(EngineEvent::Sfu(event));
        }
        self.counters.forwarded.store(self.sfu.forwarded(), Relaxed);
    }
}

fn panic_message(fault: &(dyn Any + Send)) -> String {
    let message = fault.downcast_ref::<&str>().map(|message| (*message).to_owned());
    message.or_else(|| fault.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic".to_owned())
}
