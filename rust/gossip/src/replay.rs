//! Replay protection: a sliding window of received sequence numbers, as in RFC 4303 §3.4.3.

use std::cmp::Ordering;
use std::collections::HashMap;

use crate::{Error, IdHashBuilder, NodeId};

/// Window size: number of packets by which a packet can be reordered. Covers a second with 1,000 packets.
pub const REPLAY_WINDOW: u64 = 1024;

/// Default maximum number of senders. Each takes about 170 bytes.
pub const DEFAULT_MAX_SENDERS: usize = 1 << 16;

const WORDS: usize = (REPLAY_WINDOW / 64) as usize;

/// Replay window of one sender: its highest sequence number, and a bitmap of the received ones among the 1,023 before it.
#[derive(Debug, Clone)]
pub(crate) struct ReplayWindow {
    epoch: u64,
    newest: u64,
    received: [u64; WORDS],
}

/// Filter for duplicate packets by sender. Use it only for authenticated packets.
#[derive(Debug, Clone)]
pub struct ReplayGuard {
    max_senders: usize,
    windows: HashMap<NodeId, ReplayWindow, IdHashBuilder>,
}

impl ReplayGuard {
    /// Create an empty duplicate filter that keeps replay windows for at most `max_senders` senders.
    pub fn new(max_senders: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_capacity("replay guard", max_senders, usize::MAX)?;
        Ok(Self { max_senders, windows: HashMap::with_hasher(hasher) })
    }

    /// Record a packet. Return whether it is new: of a later epoch, or of the current one, within the window and not seen before.
    pub fn accept(&mut self, sender: NodeId, epoch: u64, seq: u64) -> Result<bool, Error> {
        if self.windows.len() >= self.max_senders && !self.windows.contains_key(&sender) {
            return Err(Error::Full { what: "replay guard", limit: self.max_senders });
        }
        let window = self.windows.entry(sender).or_insert_with(|| ReplayWindow::starting_at(epoch, seq));
        Ok(window.accept(epoch, seq))
    }

    /// Remove a sender's replay window, and return whether it had one. The caller must reject the sender's old packets by other means.
    pub fn forget(&mut self, sender: &NodeId) -> bool {
        self.windows.remove(sender).is_some()
    }

    /// Return the number of senders that have a replay window.
    pub fn len(&self) -> usize {
        self.windows.len()
    }

    /// Return whether no sender has a replay window.
    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }
}

impl ReplayWindow {
    /// Create an empty replay window that starts at packet `seq` of `epoch`. That packet itself is not recorded.
    pub(crate) fn starting_at(epoch: u64, seq: u64) -> Self {
        Self { epoch, newest: seq, received: [0; WORDS] }
    }

    /// Return whether a packet is new, without recording it.
    pub(crate) fn is_new(&self, epoch: u64, seq: u64) -> bool {
        match epoch.cmp(&self.epoch) {
            Ordering::Less => false,
            Ordering::Greater => true,
            Ordering::Equal if seq > self.newest => true,
            Ordering::Equal => self.newest - seq < REPLAY_WINDOW && self.received[word(seq)] & bit(seq) == 0,
        }
    }

    pub(crate) fn accept(&mut self, epoch: u64, seq: u64) -> bool {
        if !self.is_new(epoch, seq) {
            return false;
        }
        if epoch > self.epoch {
            *self = Self::starting_at(epoch, seq);
        }
        // Numbers that enter the window are new, even though an older number used the same bit.
        let entering = seq.saturating_sub(self.newest).min(REPLAY_WINDOW);
        for before in seq - entering..seq {
            self.received[word(before + 1)] &= !bit(before + 1);
        }
        self.newest = self.newest.max(seq);
        self.received[word(seq)] |= bit(seq);
        true
    }
}

fn word(seq: u64) -> usize {
    (seq / 64) as usize % WORDS
}

fn bit(seq: u64) -> u64 {
    1 << (seq % 64)
}
