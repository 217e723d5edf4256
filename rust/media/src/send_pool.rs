//! A pool of threads that encrypt and send media for a part of the receivers each, in parallel with the reactor.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, available_parallelism};
use std::time::Instant;

use palaver_datagrams::DatagramSocket;
use palaver_sfu::{Outbox, SendBatch, Sfu};

use crate::batch_send;
use crate::sockets::AddressSockets;

/// Maximum number of threads. With more, the reactor spends its time on waiting for them.
const MAX_THREADS: usize = 7;
/// Minimum number of packets for each thread, about 1 ms of work. With fewer, waking a thread takes longer than it saves.
const PACKETS: usize = 256;

/// Result of a batch, or the payload of a panic.
type Outcome = Result<(), Box<dyn Any + Send>>;

/// Threads that send batches of packets. They end when the pool is dropped.
pub(crate) struct SendPool {
    threads: Vec<Sender<(SendBatch, Instant)>>,
    done: Receiver<(SendBatch, Outcome)>,
    sockets: Vec<DatagramSocket>,
    outbox: Outbox,
}

impl SendPool {
    /// Start one thread for each processor except the reactor's.
    pub(crate) fn new(sockets: &[AddressSockets]) -> io::Result<Self> {
        let (finished, done) = channel();
        let mut threads = Vec::new();
        for number in 1..available_parallelism()?.get().min(MAX_THREADS + 1) {
            let (batches, inbox) = channel::<(SendBatch, Instant)>();
            let (finished, sockets) = (finished.clone(), clone_sockets(sockets)?);
            let work = move || {
                let mut outbox = Outbox::default();
                for (mut batch, now) in inbox {
                    let outcome = run_batch(&mut batch, now, &mut outbox, &sockets);
                    if finished.send((batch, outcome)).is_err() {
                        return; // the reactor has ended
                    }
                }
            };
            Builder::new().name(format!("palaver-media-{number}")).spawn(work)?;
            threads.push(batches);
        }
        Ok(Self { threads, done, sockets: clone_sockets(sockets)?, outbox: Outbox::default() })
    }

    /// Send the queued packets of the SFU in parallel, if there are enough of them.
    pub(crate) fn serve(&mut self, sfu: &mut Sfu, now: Instant) {
        let mut batches = sfu.split_for_threads(self.threads.len() + 1, PACKETS, now);
        let Some(mut own) = batches.pop() else { return };
        let mut given = 0;
        for (batch, thread) in batches.into_iter().zip(&self.threads) {
            given += usize::from(thread.send((batch, now)).is_ok());
        }
        let mut outcome = run_batch(&mut own, now, &mut self.outbox, &self.sockets);
        sfu.return_batch(own, now);
        for (batch, result) in self.done.iter().take(given) {
            sfu.return_batch(batch, now);
            outcome = outcome.and(result);
        }
        if let Err(fault) = outcome {
            resume_unwind(fault); // only now, because the SFU has all its receivers again
        }
    }
}

fn run_batch(batch: &mut SendBatch, now: Instant, outbox: &mut Outbox, sockets: &[DatagramSocket]) -> Outcome {
    catch_unwind(AssertUnwindSafe(|| batch.run(now, outbox, |outbox| send_all(sockets, outbox))))
}

fn clone_sockets(sockets: &[AddressSockets]) -> io::Result<Vec<DatagramSocket>> {
    sockets.iter().map(|pair| pair.udp.try_clone()).collect()
}

/// Send all datagrams of the outbox, and clear it.
fn send_all(sockets: &[DatagramSocket], outbox: &mut Outbox) {
    for socket in sockets {
        batch_send::send(socket, outbox);
    }
    outbox.clear();
}
