//! Data channels of all peers, with limits on their number, and on the size and rate of messages. The application routes messages by
//! label.
//!
//! Reliable channels lose no message. Towards a peer that reads slowly, messages wait in `SendQueues`. A peer that sends too fast is slowed
//! down: the SFU ignores its datagrams, and SCTP sends them again at a lower rate.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use str0m::channel::{ChannelData, ChannelId};

use crate::leaky_bucket::LeakyBucket;
use crate::peer::PeerId;
use crate::peers::Peers;
use crate::sfu::Event;
use crate::shard::Shard;

/// Maximum size of a message in either direction, in bytes.
pub(crate) const MAX_MESSAGE_BYTES: u32 = 64 << 10;
/// Maximum number of channels of one peer. Further channels are closed.
pub(crate) const MAX_CHANNELS: usize = 8;
/// Maximum size of a channel's label in bytes, because each message's event has a copy. A channel with a longer label is closed.
const MAX_LABEL_BYTES: usize = 256;
/// Maximum number of channels that the SFU closes for these limits before the peer fails. str0m keeps a channel until the peer confirms.
const MAX_REFUSED_CHANNELS: usize = 32;
/// Maximum rate at which the application accepts messages of one peer, in bytes per second: a file at 32 Mbit/s, or 4,000 small messages.
const MAX_RATE: u64 = 4 << 20;
/// Bytes that the rate limit charges per message on top of the payload, because handling a message costs about as much as 1 KiB of data.
const MESSAGE_COST: u64 = 1 << 10;
/// Bytes that the rate limit charges for opening a channel, which allows 64 channels a second.
const CHANNEL_COST: u64 = 64 << 10;
/// Number of receivers up to which a peer can send at `MAX_RATE`. With more receivers, the rate falls in proportion.
const FULL_RATE_RECEIVERS: u64 = 16;
/// Burst allowance of the rate limit: how far a peer may run ahead of `MAX_RATE`.
const BURST: Duration = Duration::from_secs(1);
/// Total size of the messages that the application has not acknowledged, in bytes, at which the SFU pauses the peers that have sent them.
const MAX_UNHANDLED_BYTES: usize = 4 << 20;
/// Size of its own unacknowledged messages, in bytes, below which a peer is not paused because of the messages of other peers.
const RESERVED_UNHANDLED_BYTES: usize = 16 << 10;
/// Memory overhead counted for each unacknowledged message, in bytes, so that the limits also bound empty messages.
const UNHANDLED_COST: usize = 256;

/// Maximum number of bytes that SCTP buffers in a channel for a slow peer.
pub(crate) const MAX_BUFFERED_BYTES: usize = 64 << 10;
/// Maximum number of bytes that one unreliable channel of a peer buffers for up to `MAX_BURST_TIME`. A large frame of an application, such
/// as an image, arrives as a burst of messages, and is useless if one of them is dropped.
pub(crate) const MAX_BURST_BYTES: usize = 512 << 10;
pub(crate) const MAX_BURST_TIME: Duration = Duration::from_millis(250);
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

/// Reason why a message cannot be sent on a channel.
pub(crate) enum SendFailure {
    /// The message has this size in bytes, which exceeds the peer's `max-message-size` (RFC 8841 § 6). The channel stays open.
    TooLarge(ChannelId, usize),
    /// The reliable channel was closed for this reason, and its queued messages are lost.
    Broken(ChannelId, String),
}

/// Outcome of a peer's attempt to open a channel.
pub(crate) enum Admission {
    /// The channel is open. There is no event if the peer has another channel with the same label.
    Accepted(Option<Event>),
    /// The channel exceeds a limit and must be closed.
    Refused,
    /// Too many channels were refused, and the peer must be removed.
    Abusive,
}

struct Channel {
    id: ChannelId,
    label: String,
    is_reliable: bool,
}

#[derive(Default)]
struct PeerDataChannels {
    open: Vec<Channel>,
    /// Number of channels that were closed because of their number or label.
    refused: usize,
    rate: LeakyBucket,
    /// Total size of the peer's messages that the application has not acknowledged, in bytes.
    unhandled: usize,
}

impl PeerDataChannels {
    /// Charge bytes to the peer's rate limit.
    fn charge(&mut self, bytes: u64, now: Instant) {
        self.rate.add(Duration::from_secs_f64(bytes as f64 / MAX_RATE as f64), now);
    }
}

pub(crate) struct DataChannels {
    by_peer: HashMap<PeerId, PeerDataChannels>,
    shard: Shard,
}

impl DataChannels {
    pub(crate) fn new(shard: Shard) -> Self {
        Self { by_peer: HashMap::new(), shard }
    }

    pub(crate) fn opened(
        &mut self,
        peer: PeerId,
        id: ChannelId,
        label: String,
        is_reliable: bool,
        now: Instant,
    ) -> Admission {
        let channels = self.by_peer.entry(peer).or_default();
        channels.charge(CHANNEL_COST, now);
        if channels.open.len() >= MAX_CHANNELS || label.len() > MAX_LABEL_BYTES {
            channels.refused += 1;
            return if channels.refused > MAX_REFUSED_CHANNELS { Admission::Abusive } else { Admission::Refused };
        }
        let is_first = channels.open.iter().all(|other| other.label != label);
        channels.open.push(Channel { id, label: label.clone(), is_reliable });
        Admission::Accepted(is_first.then_some(Event::Channel(peer, label, true)))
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
        let has_backlog = channels.unhandled >= RESERVED_UNHANDLED_BYTES
            && self.shard.unhandled_bytes().load(Relaxed) >= MAX_UNHANDLED_BYTES;
        has_backlog || channels.rate.exceeds(BURST, now)
    }

    /// Record that the application has handled a message of `size` bytes. The peer may be gone, and the SFU may have been reset since.
    pub(crate) fn acknowledge(&mut self, peer: PeerId, size: usize) {
        self.shard.unhandled_bytes().fetch_sub(size + UNHANDLED_COST, Relaxed);
        if let Some(channels) = self.by_peer.get_mut(&peer) {
            channels.unhandled = channels.unhandled.saturating_sub(size + UNHANDLED_COST);
        }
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
        channels.unhandled += data.data.len() + UNHANDLED_COST;
        self.shard.unhandled_bytes().fetch_add(data.data.len() + UNHANDLED_COST, Relaxed);
        Some(Event::Data(peer, label, DataMessage { is_text: !data.binary, bytes: data.data }))
    }

    /// Send a message to each peer in `to` that has an open channel with this label. Return events about messages that could not be sent,
    /// and the bytes by which to `throttle` the sender because receivers read too slowly, or are many.
    pub(crate) fn send(
        &mut self,
        to: &[PeerId],
        label: &str,
        data: &Arc<DataMessage>,
        peers: &mut Peers,
        now: Instant,
    ) -> (Vec<Event>, u64) {
        let mut events = Vec::new();
        let (mut longest_queue, mut own_receivers) = (0, 0);
        for &id in to.iter().filter(|&&id| self.shard.owns(id)) {
            own_receivers += 1;
            let channels = self.by_peer.get(&id).map_or(&[][..], |channels| &channels.open);
            if let Some(channel) = channels.iter().rev().find(|channel| channel.label == label)
                && let Some(peer) = peers.get(id)
            {
                let report = |failure| events.extend(self.failure_event(id, failure));
                if channel.is_reliable {
                    peer.write_reliably(channel.id, data.clone(), report);
                    longest_queue = longest_queue.max(peer.unsent.bytes);
                } else {
                    peer.write_unreliably(channel.id, data, now, report);
                }
                peers.mark_for_poll(id);
            }
        }
        let (size, further_receivers) =
            (data.bytes.len() as u64, (to.len() as u64).saturating_sub(FULL_RATE_RECEIVERS));
        let fan_out = (size + MESSAGE_COST) * further_receivers / FULL_RATE_RECEIVERS;
        let own_share = fan_out * own_receivers / to.len().max(1) as u64; // each shard charges for its own receivers
        (events, size * (longest_queue / QUEUE_STEP) as u64 + own_share)
    }

    /// Charge bytes to a sender's rate limit, in addition to the messages that it has sent.
    pub(crate) fn throttle(&mut self, peer: PeerId, bytes: u64, now: Instant) {
        if let Some(sender) = self.by_peer.get_mut(&peer) {
            sender.charge(bytes, now);
        }
    }

    /// Return the event for a message that could not be sent, or None if the channel is unknown.
    pub(crate) fn failure_event(&self, peer: PeerId, failure: SendFailure) -> Option<Event> {
        let label = |id| Some(self.by_peer.get(&peer)?.open.iter().find(|channel| channel.id == id)?.label.clone());
        Some(match failure {
            SendFailure::TooLarge(id, size) => Event::MessageTooLarge(peer, label(id)?, size),
            SendFailure::Broken(id, reason) => Event::ChannelBroken(peer, label(id)?, reason),
        })
    }

    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.by_peer.remove(&peer);
    }
}
