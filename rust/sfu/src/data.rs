//! Data channels of all peers, with limits on their number, and on the size and rate of messages. The application routes messages by
//! label.
//!
//! Reliable channels lose no message. Towards a peer that reads slowly, messages wait in `SendQueues`. A peer that sends too fast is slowed
//! down: the SFU ignores its datagrams, and SCTP sends them again at a lower rate.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::channel::{ChannelData, ChannelId};

use crate::peer::PeerId;
use crate::peers::Peers;
use crate::sfu::Event;

/// Maximum size of a message in either direction, in bytes.
pub(crate) const MAX_MESSAGE_BYTES: u32 = 64 << 10;
/// Maximum number of channels of one peer. Messages on further channels are dropped.
pub(crate) const MAX_CHANNELS: usize = 8;
/// Maximum rate at which the application accepts messages of one peer, in bytes per second: a file at 32 Mbit/s, or 4,000 small messages.
const MAX_RATE: u64 = 4 << 20;
/// Bytes that the rate limit charges per message on top of the payload, because handling a message costs about as much as 1 KiB of data.
const MESSAGE_COST: u64 = 1 << 10;
/// Burst allowance of the rate limit: how far a peer may run ahead of `MAX_RATE`.
const BURST: Duration = Duration::from_secs(1);
/// Total size of messages, in bytes, that the application may leave unhandled before the SFU accepts no more.
const MAX_UNHANDLED_BYTES: usize = 4 << 20;

/// Maximum number of bytes that SCTP buffers in a channel for a slow peer.
pub(crate) const MAX_BUFFERED_BYTES: usize = 64 << 10;
/// Maximum size of the messages queued for the reliable channels of one slow peer, in bytes: several seconds of a file that another peer
/// sends at the maximum rate. Above the limit, the channel with the longest queue is closed, because the peer would never catch up.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// Unit of backpressure, in bytes. The sender's rate limit is charged a message's size once more for each such unit in the longest receiver
/// queue. Senders thus slow down to the slowest receiver, whose queue settles at about 2 MiB at 1 Mbit/s.
const QUEUE_STEP: usize = 64 << 10;
/// Memory overhead counted for each queued message, in bytes, so that the queue limit also bounds many small messages.
const QUEUED_COST: usize = 64;

/// Message of a data channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataMessage {
    /// Whether the sender has marked the message as text.
    pub is_text: bool,
    /// Payload of the message.
    pub bytes: Vec<u8>,
}

impl DataMessage {
    fn queued_size(&self) -> usize {
        self.bytes.len() + QUEUED_COST
    }
}

/// Outgoing messages for one slow peer, by reliable channel, that SCTP cannot buffer yet. Receivers of one message share its memory.
#[derive(Default)]
pub(crate) struct SendQueues {
    by_channel: HashMap<ChannelId, VecDeque<Arc<DataMessage>>>,
    /// Total size of the queued messages in bytes.
    pub(crate) bytes: usize,
}

impl SendQueues {
    pub(crate) fn push(&mut self, id: ChannelId, data: Arc<DataMessage>) {
        self.bytes += data.queued_size();
        self.by_channel.entry(id).or_default().push_back(data);
    }

    /// Return the channel with the longest queue if the total size of all queues exceeds the limit.
    pub(crate) fn overflowing(&self) -> Option<ChannelId> {
        if self.bytes <= MAX_QUEUED_BYTES {
            return None;
        }
        let size = |queue: &VecDeque<Arc<DataMessage>>| queue.iter().map(|data| data.queued_size()).sum::<usize>();
        self.by_channel.iter().max_by_key(|(_, queue)| size(queue)).map(|(&id, _)| id)
    }

    pub(crate) fn first(&self, id: ChannelId) -> Option<&DataMessage> {
        self.by_channel.get(&id)?.front().map(Arc::as_ref)
    }

    pub(crate) fn remove_first(&mut self, id: ChannelId) {
        if let Some(data) = self.by_channel.get_mut(&id).and_then(VecDeque::pop_front) {
            self.bytes -= data.queued_size();
        }
    }

    /// Drop all messages of a closed channel.
    pub(crate) fn forget(&mut self, id: ChannelId) {
        for data in self.by_channel.remove(&id).unwrap_or_default() {
            self.bytes -= data.queued_size();
        }
    }
}

struct Channel {
    id: ChannelId,
    label: String,
    is_reliable: bool,
}

#[derive(Default)]
struct PeerDataChannels {
    open: Vec<Channel>,
    /// State of the peer's leaky bucket: the time at which all bytes charged so far will have drained at `MAX_RATE`.
    drained_at: Option<Instant>,
}

impl PeerDataChannels {
    fn is_too_fast(&self, now: Instant) -> bool {
        self.drained_at.is_some_and(|at| at > now + BURST)
    }

    /// Charge bytes to the peer's rate limit.
    fn charge(&mut self, bytes: u64, now: Instant) {
        let drained_at = self.drained_at.map_or(now, |at| at.max(now));
        self.drained_at = Some(drained_at + Duration::from_nanos(bytes * 1_000_000_000 / MAX_RATE));
    }
}

#[derive(Default)]
pub(crate) struct DataChannels {
    by_peer: HashMap<PeerId, PeerDataChannels>,
    /// Total size of the messages that the application has not handled yet, in bytes.
    pub(crate) unhandled: usize,
}

impl DataChannels {
    pub(crate) fn opened(&mut self, peer: PeerId, id: ChannelId, label: String, is_reliable: bool) -> Option<Event> {
        let open = &mut self.by_peer.entry(peer).or_default().open;
        if open.len() >= MAX_CHANNELS {
            return None;
        }
        let is_first = open.iter().all(|other| other.label != label);
        open.push(Channel { id, label: label.clone(), is_reliable });
        is_first.then_some(Event::Channel(peer, label, true))
    }

    pub(crate) fn closed(&mut self, peer: PeerId, id: ChannelId) -> Option<Event> {
        let open = &mut self.by_peer.get_mut(&peer)?.open;
        let Channel { label, .. } = open.remove(open.iter().position(|other| other.id == id)?);
        let was_last = open.iter().all(|other| other.label != label);
        was_last.then_some(Event::Channel(peer, label, false))
    }

    /// Return whether to drop a peer's data channel packets for now, as backpressure. The peer's SCTP retransmits and slows down.
    pub(crate) fn is_paused(&self, peer: PeerId, now: Instant) -> bool {
        let Some(channels) = self.by_peer.get(&peer) else { return false };
        self.unhandled >= MAX_UNHANDLED_BYTES || channels.is_too_fast(now)
    }

    /// Charge a received message to the peer's rate limit, and return its event for the application. Return None if the channel is unknown,
    /// or if the channel is unreliable and the peer is being throttled.
    pub(crate) fn receive(&mut self, peer: PeerId, data: ChannelData, now: Instant) -> Option<Event> {
        let is_paused = self.is_paused(peer, now);
        let channels = self.by_peer.get_mut(&peer)?;
        let Channel { label, is_reliable, .. } = channels.open.iter().find(|channel| channel.id == data.id)?;
        if is_paused && !is_reliable {
            return None;
        }
        let label = label.clone();
        channels.charge(data.data.len() as u64 + MESSAGE_COST, now);
        self.unhandled += data.data.len();
        Some(Event::Data(peer, label, DataMessage { is_text: !data.binary, bytes: data.data }))
    }

    /// Send a message to each peer in `to` that has an open channel with this label. Throttle the sender `from` if receivers read too
    /// slowly. Return events about channels that had to be closed.
    pub(crate) fn send(
        &mut self,
        from: Option<PeerId>,
        to: &[PeerId],
        label: &str,
        data: &Arc<DataMessage>,
        peers: &mut Peers,
        now: Instant,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        let mut longest_queue = 0;
        for &id in to {
            let channels = self.by_peer.get(&id).map_or(&[][..], |channels| &channels.open);
            if let Some(channel) = channels.iter().rev().find(|channel| channel.label == label)
                && let Some(peer) = peers.get(id)
            {
                if channel.is_reliable {
                    if let Err((closed, reason)) = peer.write_reliably(channel.id, data.clone()) {
                        events.extend(self.broken(id, closed, reason));
                    }
                    longest_queue = longest_queue.max(peer.unsent.bytes);
                } else {
                    peer.write_unreliably(channel.id, data);
                }
                peers.mark_for_poll(id);
            }
        }
        if let Some(sender) = from.and_then(|from| self.by_peer.get_mut(&from)) {
            sender.charge((data.bytes.len() * (longest_queue / QUEUE_STEP)) as u64, now);
        }
        events
    }

    /// Return the `ChannelBroken` event for a reliable channel that the SFU had to close, or None if the channel is unknown.
    pub(crate) fn broken(&self, peer: PeerId, id: ChannelId, reason: String) -> Option<Event> {
        let channel = self.by_peer.get(&peer)?.open.iter().find(|channel| channel.id == id)?;
        Some(Event::ChannelBroken(peer, channel.label.clone(), reason))
    }

    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.by_peer.remove(&peer);
    }
}
