//! The shards of an engine, each of which is a reactor with an SFU on a thread of its own.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, JoinHandle};

use mio::{Poll, Waker};
use palaver_sfu::{PeerId, Sfu, Shard};

use crate::events::EventQueue;
use crate::mailbox::{Mailbox, Mailer};
use crate::reactor::ReactorCounters;
use crate::reactor::{EngineState, Job, Reactor, WAKER};
use crate::sockets::{self, AddressSockets};

/// Handle through which Python's thread controls the shards.
pub(crate) struct Shards {
    pub(crate) state: Arc<EngineState>,
    pub(crate) counters: Vec<Arc<ReactorCounters>>,
    first: Shard,
    jobs: Vec<Sender<Job>>,
    mailboxes: Arc<[Mailbox]>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Shards {
    /// Create a reactor for each UDP socket of an address. The first reactor accepts the TCP connections of all.
    pub(crate) fn new(sockets: Vec<AddressSockets>) -> io::Result<(Self, Vec<Reactor>)> {
        let (group, candidates) = (Shard::group(sockets[0].udp.len()), sockets::candidates(&sockets));
        let (mut udp, mut listeners): (Vec<_>, Vec<_>) =
            sockets.into_iter().map(|address| (address.udp.into_iter(), address.listener)).unzip();
        let polls = group.iter().map(|_| Poll::new()).collect::<io::Result<Vec<_>>>()?;
        let mailboxes = polls.iter().map(|poll| Waker::new(poll.registry(), WAKER).map(Mailbox::new));
        let mut shards = Self {
            state: Arc::new(EngineState {
                events: EventQueue::new()?,
                steering: Default::default(),
                tcp_count: Default::default(),
            }),
            counters: Vec::new(),
            first: group[0].clone(),
            jobs: Vec::new(),
            mailboxes: mailboxes.collect::<io::Result<_>>()?,
            threads: Mutex::default(),
        };
        let mut reactors = Vec::new();
        for (shard, poll) in group.into_iter().zip(polls) {
            let ((jobs, inbox), mailer) = (channel(), Mailer::new(shards.mailboxes.clone(), shard.index));
            let sfu =
                Sfu::new(candidates.clone(), shard).ok_or_else(|| io::Error::other("cannot generate a certificate"))?;
            let mut reactor = Reactor::new(sfu, poll, inbox, mailer, shards.state.clone());
            reactor.listen(udp.iter_mut().filter_map(Iterator::next).collect(), std::mem::take(&mut listeners))?;
            shards.counters.push(reactor.counters.clone());
            shards.jobs.push(jobs);
            reactors.push(reactor);
        }
        Ok((shards, reactors))
    }

    /// Create the shards, and start their threads.
    pub(crate) fn start(sockets: Vec<AddressSockets>) -> io::Result<Self> {
        let (shards, reactors) = Self::new(sockets)?;
        for reactor in reactors {
            let thread = Builder::new().name("palaver-media".into()).spawn(|| reactor.run());
            let thread = thread.inspect_err(|_| drop(shards.close()))?;
            shards.threads.lock().unwrap_or_else(PoisonError::into_inner).push(thread);
        }
        Ok(shards)
    }

    /// Return the index of the shard that has a peer, or a sender or receiver of pipes.
    pub(crate) fn index_of(&self, id: PeerId) -> usize {
        self.first.index_of(id)
    }

    /// Run a job on the thread of one shard, after the earlier jobs of that shard.
    pub(crate) fn submit(&self, shard: usize, job: impl FnOnce(&mut Reactor) + Send + 'static) -> io::Result<()> {
        // Sending fails only after `close` has ended the thread. Then there is nothing left to do.
        let _ = self.jobs[shard].send(Box::new(job));
        self.mailboxes[shard].waker.wake()
    }

    /// Return the sum of one counter over all shards.
    pub(crate) fn total(&self, counter: impl Fn(&ReactorCounters) -> &AtomicU64) -> u64 {
        self.counters.iter().map(|counters| counter(counters).load(Relaxed)).sum()
    }

    /// End all threads, and wait until they have closed their sockets.
    pub(crate) fn close(&self) -> io::Result<()> {
        (0..self.jobs.len()).try_for_each(|shard| self.submit(shard, |reactor| reactor.is_closed = true))?;
        for thread in self.threads.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            let _ = thread.join(); // a thread catches its own panics
        }
        Ok(())
    }
}
