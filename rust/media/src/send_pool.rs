//! A pool of threads that encrypt and send media in parallel with the reactor. Each thread takes batches of receivers from one queue.

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, available_parallelism};
use std::time::Instant;

use palaver_datagrams::DatagramSocket;
use palaver_sfu::{Outbox, SendBatch, Sfu};

use crate::reactor::ReactorCounters;
use crate::sockets::{UdpTcpSocketPair, send_outbox};

/// Maximum number of threads. With more, the reactor spends its time on waiting for them.
const MAX_THREADS: usize = 7;
/// Minimum number of queued packets for each thread that is woken, about 1 ms of work. With fewer, waking takes longer than it saves.
const PACKETS_PER_THREAD: usize = 384;

/// Result of a batch, or the payload of a panic.
type Outcome = Result<(), Box<dyn Any + Send>>;

/// Batches that no thread has taken yet, with the time at which they were made.
type Queue = Mutex<VecDeque<(SendBatch, Instant)>>;

/// Threads that send batches of packets. The threads end when the pool is dropped.
pub(crate) struct SendPool {
    wakers: Vec<Sender<()>>,
    /// Worker that runs on the reactor's thread.
    local_worker: Worker,
    finished: Receiver<(SendBatch, Outcome)>,
}

struct Worker {
    queue: Arc<Queue>,
    finished: Sender<(SendBatch, Outcome)>,
    sockets: Vec<DatagramSocket>,
    outbox: Outbox,
    counters: Arc<ReactorCounters>,
}

impl SendPool {
    /// Start one thread for each processor except the reactor's.
    pub(crate) fn new(sockets: &[UdpTcpSocketPair], counters: &Arc<ReactorCounters>) -> io::Result<Self> {
        let (queue, (sender, finished)) = (Arc::<Queue>::default(), channel());
        let new_worker = || -> io::Result<Worker> {
            let sockets = sockets.iter().map(|pair| pair.udp.try_clone()).collect::<io::Result<_>>()?;
            let (queue, finished, counters) = (queue.clone(), sender.clone(), counters.clone());
            Ok(Worker { queue, finished, sockets, outbox: Outbox::default(), counters })
        };
        let mut wakers = Vec::new();
        for number in 1..available_parallelism()?.get().min(MAX_THREADS + 1) {
            let ((waker, wake_ups), mut worker) = (channel(), new_worker()?);
            let work = move || wake_ups.iter().for_each(|()| worker.drain_queue());
            Builder::new().name(format!("palaver-media-{number}")).spawn(work)?;
            wakers.push(waker);
        }
        Ok(Self { wakers, local_worker: new_worker()?, finished })
    }

    /// Send the queued packets of the SFU in parallel, if there are enough of them.
    pub(crate) fn send_in_parallel(&mut self, sfu: &mut Sfu, now: Instant) {
        if self.wakers.is_empty() {
            return;
        }
        let batches = sfu.split_for_threads((self.wakers.len() + 1) * PACKETS_PER_THREAD, now);
        let count = batches.len();
        let batches = batches.into_iter().map(|batch| (batch, now));
        self.local_worker.queue.lock().unwrap_or_else(PoisonError::into_inner).extend(batches);
        for waker in self.wakers.iter().take(count.saturating_sub(1)) {
            let _ = waker.send(()); // if a thread has ended, the others take its share
        }
        self.local_worker.drain_queue();
        let mut outcome = Ok(());
        for (batch, result) in self.finished.iter().take(count) {
            sfu.return_batch(batch, now);
            outcome = outcome.and(result);
        }
        if let Err(panic) = outcome {
            resume_unwind(panic); // only now, because the SFU has all its receivers again
        }
    }
}

impl Worker {
    fn drain_queue(&mut self) {
        let next = || self.queue.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        while let Some((mut batch, now)) = next() {
            let run = || batch.run(now, &mut self.outbox, |outbox| send_all(&self.sockets, outbox, &self.counters));
            let outcome = catch_unwind(AssertUnwindSafe(run));
            let _ = self.finished.send((batch, outcome)); // fails only if the reactor has ended
        }
    }
}

/// Send all datagrams of the outbox, and clear it.
fn send_all(sockets: &[DatagramSocket], outbox: &mut Outbox, counters: &ReactorCounters) {
    for socket in sockets {
        send_outbox(socket, outbox);
    }
    counters.bytes_sent.fetch_add(outbox.size() as u64, Relaxed);
    outbox.clear();
}
