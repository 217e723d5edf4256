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

use crate::batch_send;
use crate::events::{EngineEvent, EventQueue};
use crate::send_pool::SendPool;
use crate::sockets::UdpTcpSocketPair;
use crate::tcp::TcpConnections;
use crate::wakeups::WakeupCoalescing;

pub(crate) const WAKER: Token = Token(0);
/// `mio` token of the first UDP socket. Each local address has two tokens: UDP, then TCP.
const FIRST_SOCKET: usize = 1;
/// Maximum number of `recvmmsg` batches read from a socket before timers and requests get their turn.
const INBOXES: usize = 2;
/// Maximum number of batches of outgoing datagrams sent before more input is read.
const OUTBOXES: usize = 64;
/// Interval of the check for idle TCP connections.
const SWEEP: Duration = Duration::from_secs(1);

/// Pause after a panic, so that a crash loop does not starve other threads of CPU time.
const AFTER_FAULT: Duration = Duration::from_millis(100);

/// Packet counters for metrics. Separate counts for UDP and TCP reveal a firewall that blocks one of the two.
#[derive(Default)]
pub(crate) struct ReactorCounters {
    pub(crate) forwarded: AtomicU64,
    /// Datagrams received over UDP.
    pub(crate) datagrams: AtomicU64,
    /// Packets received over TCP.
    pub(crate) packets: AtomicU64,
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
    wakeups: WakeupCoalescing,
    connections: TcpConnections,
    send_pool: SendPool,
    jobs: Receiver<Job>,
    counts: Arc<ReactorCounters>,
}

impl Reactor {
    pub(crate) fn new(
        sfu: Sfu,
        event_queue: Arc<EventQueue>,
        poll: Poll,
        mut sockets: Vec<UdpTcpSocketPair>,
        jobs: Receiver<Job>,
        counts: Arc<ReactorCounters>,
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
            wakeups: WakeupCoalescing::new(Instant::now()),
            connections,
            send_pool,
            jobs,
            counts,
        })
    }

    /// Run until a job sets `is_closed`. A panic not caused by a single peer ends all connections, and the SFU restarts at the same port.
    pub(crate) fn run(mut self) {
        while !self.is_closed {
            if let Err(fault) = catch_unwind(AssertUnwindSafe(|| self.work())) {
                self.sfu.reset();
                self.send();
                self.event_queue.push(EngineEvent::Fault(panic_message(fault.as_ref())));
                std::thread::sleep(AFTER_FAULT);
            }
        }
    }

    fn work(&mut self) {
        let mut events = Events::with_capacity(256);
        let mut swept = Instant::now();
        let mut waiting = vec![true; self.sockets.len()]; // epoll does not report datagrams again that a panic left unread
        while !self.is_closed {
            let now = Instant::now();
            let due = self.sfu.deadline().map_or(SWEEP, |due| due.saturating_duration_since(now)).min(SWEEP);
            let timeout = if waiting.contains(&true) { Duration::ZERO } else { due };
            if let Err(error) = self.poll.poll(&mut events, Some(timeout))
                && error.kind() != io::ErrorKind::Interrupted
            {
                panic!("the kernel does not say what has come: {error}");
            }
            for event in &events {
                match event.token() {
                    WAKER => {}
                    Token(token) if token < FIRST_SOCKET + 2 * self.sockets.len() => {
                        let (index, is_tcp) = ((token - FIRST_SOCKET) / 2, (token - FIRST_SOCKET) % 2 == 1);
                        if is_tcp {
                            let pair = &self.sockets[index];
                            self.connections.accept(
                                &pair.tcp,
                                pair.advertised[0],
                                self.poll.registry(),
                                Instant::now(),
                            );
                        } else {
                            waiting[index] = true;
                        }
                    }
                    token => self.stream_ready(token),
                }
            }
            self.sfu.set_unhandled_data(self.event_queue.data_bytes());
            for (index, waits) in waiting.iter_mut().enumerate() {
                if *waits {
                    *waits = self.receive(index);
                }
            }
            while let Ok(job) = self.jobs.try_recv() {
                self.wakeups.record(false);
                job(self);
            }
            self.send();
            let mut now = Instant::now();
            for _ in 0..OUTBOXES {
                if self.sfu.deadline().is_none_or(|due| due > now) {
                    break;
                }
                self.send_pool.serve(&mut self.sfu, now);
                self.sfu.wake(now);
                self.send();
                now = Instant::now();
            }
            if now.duration_since(swept) > SWEEP {
                swept = now;
                self.connections.sweep(now);
            }
            let pause = self.wakeups.end_round(self.sfu.peer_count(), now);
            if !pause.is_zero() && !waiting.contains(&true) {
                let until_packets = self.sfu.send_deadline().map_or(pause, |due| due.saturating_duration_since(now));
                std::thread::sleep(pause.min(until_packets));
            }
        }
    }

    /// Read datagrams from a socket. Return whether more may be waiting.
    fn receive(&mut self, index: usize) -> bool {
        let socket = &self.sockets[index].udp;
        for _ in 0..INBOXES {
            match socket.receive(&mut self.inbox) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => continue, // an ICMP error about an earlier datagram
            }
            self.counts.datagrams.fetch_add(self.inbox.iter().len() as u64, Relaxed);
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

    fn stream_ready(&mut self, token: Token) {
        let (sfu, counts, now) = (&mut self.sfu, &self.counts, Instant::now());
        self.connections.ready(token, now, |from, to, bytes| {
            counts.packets.fetch_add(1, Relaxed);
            let datagram = Datagram { protocol: Protocol::Tcp, from, to, bytes };
            self.wakeups.record(datagram.is_control());
            sfu.receive(&datagram, now);
        });
    }

    /// Send the SFU's outgoing datagrams, and queue its events for Python. Datagrams that do not fit into the socket buffers are lost.
    fn send(&mut self) {
        if !self.sfu.outbox.is_empty() {
            for pair in &self.sockets {
                batch_send::send(&pair.udp, &self.sfu.outbox);
            }
            for (route, bytes) in self.sfu.outbox.iter().filter(|(route, _)| route.protocol != Protocol::Udp) {
                self.connections.send(route.to, bytes);
            }
            self.sfu.outbox.clear();
        }
        for event in self.sfu.events.drain(..) {
            self.event_queue.push(EngineEvent::Sfu(event));
        }
        self.counts.forwarded.store(self.sfu.forwarded(), Relaxed);
    }
}

fn panic_message(fault: &(dyn Any + Send)) -> String {
    let message = fault.downcast_ref::<&str>().map(|message| (*message).to_owned());
    message.or_else(|| fault.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic".to_owned())
}
