//! Handle by which other threads control the server's thread.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use palaver_fork::{ForkAwareMutex, ParentOnly};
use palaver_platform::Signal;
use palaver_turn::{Server, Stats};
use rustix::time::{ClockId, clock_gettime};
use socket2::Socket;

use crate::reactor::{Command, Reactor};
use crate::stream::Cipher;
use crate::streams::HalfOpenLimits;

/// Maximum number of commands that wait for the thread. A further one blocks its caller.
const MAX_COMMANDS: usize = 1024;

/// Error of a handle whose thread has ended, or belongs to the parent of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped;

/// Counters of the server and its thread.
#[derive(Clone, Debug)]
pub struct Report {
    /// Counters of the server.
    pub stats: Stats,
    /// Number of streams without an allocation.
    pub half_open: usize,
    /// Result of `Server::exhausted_addresses`.
    pub exhausted: Vec<(IpAddr, f64)>,
    /// CPU time of the thread.
    pub busy: Duration,
}

/// Running STUN and TURN server. A command takes effect before any packet that arrives after the call. Dropping the handle closes it.
pub struct Driver {
    commands: SyncSender<Command>,
    signal: Arc<Signal>,
    thread: ForkAwareMutex<Option<JoinHandle<()>>>,
    local_address: SocketAddr,
}

impl Driver {
    /// Start the thread, with duplicates of the bound UDP `sockets`.
    pub fn start(server: Server, sockets: &[BorrowedFd<'_>]) -> io::Result<Self> {
        let (commands, receiver) = sync_channel(MAX_COMMANDS);
        let signal = Arc::new(Signal::new()?);
        let reactor = Reactor::new(server, sockets, receiver, Arc::clone(&signal))?;
        let local_address = reactor.local_address();
        let thread = std::thread::Builder::new().name("palaver-turn".to_owned()).spawn(move || reactor.run())?;
        Ok(Self { commands, signal, thread: ForkAwareMutex::new(Some(thread)), local_address })
    }

    /// Return the loopback address at which other servers of this host reach this one.
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Return whether this process is a fork of the one that started the server. The handle must then be leaked instead of dropped,
    /// because the thread may have been using the queue of commands at the fork.
    pub fn is_forked(&self) -> bool {
        self.signal.is_forked()
    }

    /// Call `change` on the thread.
    pub fn configure(&self, change: impl FnOnce(&mut Server) + Send + 'static) -> Result<(), Stopped> {
        self.submit(move |reactor| change(&mut reactor.server))
    }

    /// Replace the limits for new streams.
    pub fn set_half_open_limits(&self, limits: HalfOpenLimits) -> Result<(), Stopped> {
        self.submit(move |reactor| reactor.streams.limits = limits)
    }

    /// Return a duplicate of a connected stream socket, for `accept`.
    pub fn duplicate(socket: BorrowedFd<'_>) -> io::Result<ParentOnly<Socket>> {
        ParentOnly::open(|| socket.try_clone_to_owned().map(Socket::from))
    }

    /// Serve a stream, of which `received` is the plaintext that has been read so far. `is_proxy` exempts `address` from its limits.
    pub fn accept(
        &self,
        socket: ParentOnly<Socket>,
        cipher: Option<Box<dyn Cipher>>,
        address: SocketAddr,
        is_proxy: bool,
        received: Vec<u8>,
    ) -> Result<(), Stopped> {
        self.submit(move |reactor| reactor.accept(socket, cipher, address, is_proxy, received))
    }

    /// End all allocations, and close all streams.
    pub fn close_allocations(&self) -> Result<(), Stopped> {
        self.submit(Reactor::close_allocations)
    }

    /// Wait for the current counters.
    pub fn report(&self) -> Result<Report, Stopped> {
        let (sender, receiver) = sync_channel(1);
        self.submit(move |reactor| {
            reactor.flush();
            let busy = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
            let (stats, half_open) = (reactor.server.stats.clone(), reactor.streams.half_open_count());
            let exhausted = reactor.server.exhausted_addresses(reactor.now);
            let _ = sender.send(Report { stats, half_open, exhausted, busy });
        })?;
        receiver.recv().map_err(|_| Stopped)
    }

    /// Close all sockets, and wait for the end of the thread.
    pub fn close(&self) {
        if !self.is_forked()
            && let Ok(mut thread) = self.thread.lock()
            && let Some(thread) = thread.take()
        {
            let _ = self.submit(Reactor::stop);
            let _ = thread.join(); // a panic was reported on the standard error
        }
    }

    fn submit(&self, command: impl FnOnce(&mut Reactor) + Send + 'static) -> Result<(), Stopped> {
        if self.is_forked() {
            return Err(Stopped);
        }
        self.commands.send(Box::new(command)).map_err(|_| Stopped)?;
        self.signal.set();
        Ok(())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.close();
    }
}
