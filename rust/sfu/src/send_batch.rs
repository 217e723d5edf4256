//! A batch of receivers whose queued packets another thread can encrypt and send.

use std::time::Instant;

use str0m::media::Mid;

use crate::outbox::Outbox;
use crate::peer::{Peer, PeerId};

/// Number of datagrams in an outbox at which it must be sent before more are written. A small outbox stays in the processor's cache.
pub(crate) const OUTBOX_CAPACITY: usize = 64;
/// Maximum number of receivers in a batch. With small batches, threads finish at about the same time.
pub(crate) const BATCH_RECEIVERS: usize = 16;

/// Receivers with queued packets, taken out of the SFU. The caller must `run` the batch and return it with `Sfu::return_batch` before it
/// calls any other method of the SFU.
pub struct SendBatch {
    pub(crate) receivers: Vec<BatchedSubscriber>,
}

pub(crate) struct BatchedSubscriber {
    pub(crate) id: PeerId,
    pub(crate) peer: Box<Peer>,
    /// Whether packets remain queued because the pacer does not allow more yet.
    pub(crate) is_busy: bool,
    /// Sections that need a key frame because their queued video was too old and has been dropped.
    pub(crate) interrupted: Vec<Mid>,
}

impl SendBatch {
    /// Write the packets that the pacers allow into `outbox`. Call `send` when the outbox is full and at the end; `send` must empty it.
    pub fn run(&mut self, now: Instant, outbox: &mut Outbox, mut send: impl FnMut(&mut Outbox)) {
        for receiver in &mut self.receivers {
            receiver.interrupted = receiver.peer.egress.drop_stale(now);
            receiver.is_busy = receiver.peer.egress.write_packets(now, outbox);
            if outbox.len() >= OUTBOX_CAPACITY {
                send(outbox);
            }
        }
        send(outbox);
    }
}
