//! Pipes in memory, each of which carries one track from its publisher's shard to another shard of the same node.
//!
//! A shard opens a pipe when a track of another shard gets its first subscriber there, and closes the pipe after the last one. The track
//! keeps its `Section` at both ends, and gets the same deliveries as from another node. Messages arrive in order, so these pipes need no
//! keys, counters or timers.
//!
//! | message | to | purpose |
//! |---|---|---|
//! | `Open`, `Close` | the publisher's shard | start and stop the deliveries |
//! | `RequestKeyframe` | the publisher's shard | pass on the key frame request of a subscriber |
//! | `Deliver` | the subscribers' shard | a packet, or a change of the track |
//! | `Microphone` | the subscribers' shard | let the track compete with the other microphones of its room |
//! | `Throttle` | the shard of a data channel message's sender | slow down the sender for receivers on this shard |

use std::sync::Arc;
use std::time::Instant;

use foldhash::HashMap;

use crate::packet::Packet;
use crate::peer::PeerId;
use crate::pipe_format::Origin;
use crate::pipe_receiver::Delivery;
use crate::pipe_sender::OutgoingPacket;
use crate::shard::Shard;
use crate::speakers::SpeakerName;
use crate::tracks::{FULL_TIER, Section, Tracks};

/// Message from one shard to another.
pub struct ShardMessage {
    /// Index of the shard whose `Sfu::receive_message` must get the message.
    pub to: usize,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    Open(ShardPipe),
    Close(ShardPipe),
    RequestKeyframe { pipe: ShardPipe, layer: u8, subscribers: usize },
    Deliver(ShardPipe, Delivery),
    Microphone(ShardPipe, Option<SpeakerName>),
    Throttle(PeerId, u64),
}

impl ShardMessage {
    /// Return whether the message is a live packet. Only those may be dropped when their receiver is overloaded.
    pub fn is_droppable(&self) -> bool {
        matches!(self.content, Content::Deliver(_, Delivery::Packet(_, Origin::Live, _)))
    }
}

/// Identity of one pipe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShardPipe {
    pub(crate) source: Section,
    /// Index of the subscribers' shard.
    receiver: usize,
    /// Number that tells the pipe from earlier ones, whose packets may be under way, and may have been captured during a pause.
    number: u64,
}

/// Sending end of a pipe, with what the receiving end knows about the track.
struct Sender {
    pipe: ShardPipe,
    layer_count: usize,
    is_speaking: bool,
    /// Number of subscribers behind the pipe at its latest key frame request.
    subscribers: usize,
}

/// One shard's ends of all pipes between shards.
#[derive(Default)]
pub(crate) struct ShardPipes {
    pub(crate) outbox: Vec<ShardMessage>,
    shard: Shard,
    senders: HashMap<Section, Vec<Sender>>,
    receivers: HashMap<Section, ShardPipe>,
    last_number: u64,
}

impl ShardPipes {
    pub(crate) fn new(shard: Shard) -> Self {
        Self { shard, ..Self::default() }
    }

    /// Queue a message for the shard that has a peer.
    pub(crate) fn send_to_shard_of(&mut self, peer: PeerId, content: Content) {
        self.outbox.push(ShardMessage { to: self.shard.index_of(peer), content });
    }

    /// Close all pipes after a panic.
    pub(crate) fn reset(&mut self) {
        for (source, pipe) in std::mem::take(&mut self.receivers) {
            self.send_to_shard_of(source.peer, Content::Close(pipe));
        }
        for mut sender in self.senders.drain().flat_map(|(_, senders)| senders) {
            sender.end_track(&mut self.outbox);
        }
    }

    // --- receiving ends ---

    /// Open a pipe if the source belongs to another shard, and has no pipe yet.
    pub(crate) fn open(&mut self, source: Section) {
        if !self.shard.owns(source.peer) && !self.receivers.contains_key(&source) {
            self.last_number += 1;
            let pipe = ShardPipe { source, receiver: self.shard.index, number: self.last_number };
            self.receivers.insert(source, pipe);
            self.send_to_shard_of(source.peer, Content::Open(pipe));
        }
    }

    /// Close the pipe from a source. Return whether there was one.
    pub(crate) fn close(&mut self, source: Section) -> bool {
        let Some(pipe) = self.receivers.remove(&source) else { return false };
        self.send_to_shard_of(source.peer, Content::Close(pipe));
        true
    }

    pub(crate) fn is_open(&self, pipe: ShardPipe) -> bool {
        self.receivers.get(&pipe.source) == Some(&pipe)
    }

    /// Request a key frame of the layer at this position in the publisher's session description.
    pub(crate) fn request_keyframe(&mut self, source: Section, layer: u8, subscribers: usize) {
        if let Some(&pipe) = self.receivers.get(&source) {
            self.send_to_shard_of(source.peer, Content::RequestKeyframe { pipe, layer, subscribers });
        }
    }

    // --- sending ends ---

    /// Start to send a track, beginning with its cached packets.
    ///
    /// The source need not exist yet, because another shard may be ahead of this one with the application's requests.
    pub(crate) fn add_sender(
        &mut self,
        pipe: ShardPipe,
        speaker: Option<SpeakerName>,
        tracks: &mut Tracks,
        now: Instant,
    ) {
        let mut sender = Sender { pipe, layer_count: 0, is_speaking: false, subscribers: 0 };
        sender.set_microphone(speaker, &mut self.outbox);
        if let tier @ ..FULL_TIER = tracks.piped_tier(pipe.source) {
            sender.deliver(Delivery::Tier(tier), &mut self.outbox);
        }
        for packet in tracks.start_pipe(pipe.source, now) {
            sender.send(&packet, tracks, &mut self.outbox);
        }
        self.senders.entry(pipe.source).or_default().push(sender);
    }

    pub(crate) fn remove_sender(&mut self, pipe: ShardPipe, tracks: &mut Tracks) {
        self.set_subscribers(pipe, 0, tracks);
        let Some(senders) = self.senders.get_mut(&pipe.source) else { return };
        senders.retain(|sender| sender.pipe != pipe);
        if senders.is_empty() {
            self.senders.remove(&pipe.source);
        }
    }

    /// Record the number of subscribers behind a pipe, so that the interval of key frame requests follows the node's whole audience.
    pub(crate) fn set_subscribers(&mut self, pipe: ShardPipe, subscribers: usize, tracks: &mut Tracks) {
        let Some(senders) = self.senders.get_mut(&pipe.source) else { return };
        senders.iter_mut().filter(|sender| sender.pipe == pipe).for_each(|sender| sender.subscribers = subscribers);
        tracks.set_subscribers_elsewhere(pipe.source, senders.iter().map(|sender| sender.subscribers).sum());
    }

    /// Return the number of shards that get a track.
    pub(crate) fn sender_count(&self, source: Section) -> usize {
        self.senders.get(&source).map_or(0, Vec::len)
    }

    /// Tell the shards that get a track the highest tier that they get from now on.
    pub(crate) fn send_tier(&mut self, source: Section, tier: u8) {
        for sender in self.senders.get_mut(&source).into_iter().flatten() {
            sender.deliver(Delivery::Tier(tier), &mut self.outbox);
        }
    }

    /// Send a live packet to all shards that want its track.
    pub(crate) fn send(&mut self, packet: &Packet, tracks: &Tracks, now: Instant) {
        if let Some(senders) = self.senders.get_mut(&packet.source)
            && let Some(packet) = tracks.outgoing(Arc::new(packet.clone()), Origin::Live, now)
        {
            senders.iter_mut().for_each(|sender| sender.send(&packet, tracks, &mut self.outbox));
        }
    }

    /// Pass on a delivery for a track of this shard. Skip what `send` and `send_tier` cover, which come after this shard's own choices.
    pub(crate) fn relay(&mut self, source: Section, delivery: &Delivery) {
        if !matches!(delivery, Delivery::Packet(_, Origin::Live, _) | Delivery::Speaking(_) | Delivery::Tier(_)) {
            for sender in self.senders.get_mut(&source).into_iter().flatten() {
                sender.deliver(delivery.clone(), &mut self.outbox);
            }
        }
    }

    pub(crate) fn set_microphone(&mut self, source: Section, speaker: Option<SpeakerName>) {
        for sender in self.senders.get(&source).into_iter().flatten() {
            sender.set_microphone(speaker.clone(), &mut self.outbox);
        }
    }

    /// Tell the other shards that a source is gone. Its pipes stay until their receivers close them.
    pub(crate) fn end_track(&mut self, source: Section) {
        for sender in self.senders.get_mut(&source).into_iter().flatten() {
            sender.end_track(&mut self.outbox);
        }
    }
}

impl Sender {
    fn send(&mut self, outgoing: &OutgoingPacket, tracks: &Tracks, outbox: &mut Vec<ShardMessage>) {
        if self.layer_count < outgoing.layer_count {
            self.deliver(Delivery::Layers(tracks.layer_order(self.pipe.source)), outbox);
        }
        if self.is_speaking != tracks.is_speaking(self.pipe.source) {
            self.deliver(Delivery::Speaking(!self.is_speaking), outbox);
        }
        let packet = Packet { layer: outgoing.layer, padding: 0, ..(*outgoing.packet).clone() };
        self.deliver(Delivery::Packet(Box::new(packet), outgoing.origin, outgoing.cache_policy), outbox);
    }

    fn deliver(&mut self, delivery: Delivery, outbox: &mut Vec<ShardMessage>) {
        match &delivery {
            Delivery::Reset => (self.layer_count, self.is_speaking) = (0, false),
            Delivery::Layers(order) => self.layer_count = order.len(),
            Delivery::Speaking(is_speaking) => self.is_speaking = *is_speaking,
            Delivery::Tier(_) | Delivery::Resume | Delivery::Loss | Delivery::Packet(..) => {}
        }
        outbox.push(ShardMessage { to: self.pipe.receiver, content: Content::Deliver(self.pipe, delivery) });
    }

    fn set_microphone(&self, speaker: Option<SpeakerName>, outbox: &mut Vec<ShardMessage>) {
        outbox.push(ShardMessage { to: self.pipe.receiver, content: Content::Microphone(self.pipe, speaker) });
    }

    fn end_track(&mut self, outbox: &mut Vec<ShardMessage>) {
        self.deliver(Delivery::Reset, outbox);
        self.set_microphone(None, outbox);
    }
}
