//! Pipes, each of which carries one track from its publisher's node to one other node over the media port.
//!
//! The receiving node treats a pipe like a publisher, so the choice of layers, pacing and retransmission for viewers stay local. The
//! application names each sender and receiver by an id from the range of peer ids, and may give it a new pipe to replace the present one.
//! `pipe_format` describes the datagrams.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Instant;

use foldhash::HashMap;
use str0m::media::Mid;

use crate::outbox::Outbox;
use crate::packet::Packet;
use crate::peer::PeerId;
use crate::pipe_channel::{Channel, Channels, PipeEnd, PipeOutput};
use crate::pipe_format::{Header, PipeId};
use crate::pipe_receiver::{Delivery, PipeReceiver};
use crate::pipe_sender::PipeSender;
use crate::sfu::{Datagram, Event};
use crate::shard::{RouteKey, Shard};
use crate::tracks::{Section, Tracks};

/// Return the section that subscribers name as their source to get the track of a pipe receiver.
pub fn piped_source(receiver: PeerId) -> Section {
    Section { peer: receiver, mid: Mid::from("0") }
}

/// Size of the datagrams of all pipes in bytes, without the headers of IP and UDP.
#[derive(Clone, Copy, Debug, Default)]
pub struct PipeTraffic {
    /// Bytes of all sent datagrams.
    pub sent: u64,
    /// Bytes of the datagrams that were received and accepted.
    pub received: u64,
}

enum Role {
    Sender(PipeSender),
    Receiver(PipeReceiver),
}

struct Endpoint {
    role: Role,
    /// Time of the endpoint's entry in `Pipes::timers`. Entries with other times are outdated.
    due: Option<Instant>,
}

/// All senders and receivers of a shard, and their timers.
#[derive(Default)]
pub(crate) struct Pipes {
    pub(crate) traffic: PipeTraffic,
    /// Input for the tracks of receivers, which the caller must drain after each call.
    pub(crate) deliveries: Vec<Delivery>,
    shard: Shard,
    endpoints: HashMap<PeerId, Endpoint>,
    by_pipe: HashMap<PipeId, PeerId>,
    senders_by_source: HashMap<Section, Vec<PeerId>>,
    timers: BinaryHeap<Reverse<(Instant, PeerId)>>,
    /// Space for one decrypted message.
    buffer: Vec<u8>,
}

impl Pipes {
    pub(crate) fn new(shard: Shard) -> Self {
        Self { shard, ..Self::default() }
    }

    /// Add a pipe to a sender or receiver, which is created if it is new. Ignore a pipe whose id is in use.
    pub(crate) fn open(&mut self, id: PeerId, is_sender: bool, end: &PipeEnd, events: &mut Vec<Event>, now: Instant) {
        if self.by_pipe.contains_key(&end.id) {
            return;
        }
        self.by_pipe.insert(end.id, id);
        self.shard.add_route(RouteKey::Pipe(end.id));
        let endpoint = self.endpoints.entry(id).or_insert_with(|| {
            let role = if is_sender {
                Role::Sender(PipeSender::new(end.id, now))
            } else {
                Role::Receiver(PipeReceiver::new(piped_source(id), end.id, now))
            };
            Endpoint { role, due: None }
        });
        let known_events = events.len();
        endpoint.channels().add(Channel::new(end, now), events);
        match &mut endpoint.role {
            Role::Sender(sender) => sender.probe_now(now),
            Role::Receiver(receiver) => receiver.report_now(now),
        }
        self.settle(id, &events[known_events..]);
    }

    /// Close one pipe. Its sender or receiver stays.
    pub(crate) fn close(&mut self, pipe: PipeId) {
        if let Some(endpoint) = self.unregister(pipe).and_then(|id| self.endpoints.get_mut(&id)) {
            endpoint.channels().0.retain(|channel| channel.id != pipe);
        }
    }

    /// Stop routing the datagrams of a pipe, and return the id of its sender or receiver.
    fn unregister(&mut self, pipe: PipeId) -> Option<PeerId> {
        self.shard.remove_route(&RouteKey::Pipe(pipe));
        self.by_pipe.remove(&pipe)
    }

    /// Remove a sender or receiver with its pipes.
    pub(crate) fn forget(&mut self, id: PeerId) {
        let Some(mut endpoint) = self.endpoints.remove(&id) else { return };
        for channel in &endpoint.channels().0 {
            self.unregister(channel.id);
        }
        if let Role::Sender(sender) = endpoint.role {
            self.detach(id, sender.source);
        }
    }

    /// Remove everything after a panic, and report all pipes as closed.
    pub(crate) fn reset(&mut self, events: &mut Vec<Event>) {
        for (&pipe, &id) in &self.by_pipe {
            events.extend(self.is_receiver(id).then_some(Event::PipeSilent(pipe)));
            events.push(Event::PipeClosed(pipe));
        }
        *self = Self { traffic: self.traffic, ..Self::new(self.shard.clone()) };
    }

    /// Return the number of open pipes.
    pub(crate) fn len(&self) -> usize {
        self.by_pipe.len()
    }

    pub(crate) fn is_receiver(&self, id: PeerId) -> bool {
        matches!(self.endpoints.get(&id), Some(Endpoint { role: Role::Receiver(_), .. }))
    }

    /// Return the track that a sender sends.
    pub(crate) fn source_of(&self, id: PeerId) -> Option<Section> {
        let Role::Sender(sender) = &self.endpoints.get(&id)?.role else { return None };
        sender.source
    }

    /// Return the number of senders of a track.
    pub(crate) fn sender_count(&self, source: Section) -> usize {
        self.senders_by_source.get(&source).map_or(0, Vec::len)
    }

    /// Set the local track that a sender sends.
    pub(crate) fn set_source(&mut self, id: PeerId, source: Option<Section>, tracks: &mut Tracks, now: Instant) {
        let Some(Endpoint { role: Role::Sender(sender), .. }) = self.endpoints.get_mut(&id) else { return };
        let before = std::mem::replace(&mut sender.source, source);
        if before != source {
            sender.restart(tracks, now);
            self.detach(id, before);
            source.into_iter().for_each(|source| self.senders_by_source.entry(source).or_default().push(id));
            self.settle(id, &[]);
        }
    }

    fn detach(&mut self, id: PeerId, source: Option<Section>) {
        let Some(source) = source else { return };
        let senders = self.senders_by_source.entry(source).or_default();
        senders.retain(|&other| other != id);
        if senders.is_empty() {
            self.senders_by_source.remove(&source);
        }
    }

    /// Set whether a receiver wants media.
    pub(crate) fn set_wanted(&mut self, id: PeerId, is_wanted: bool, now: Instant) {
        if let Some(Endpoint { role: Role::Receiver(receiver), .. }) = self.endpoints.get_mut(&id) {
            receiver.set_wanted(is_wanted, &mut self.deliveries, now);
            self.settle(id, &[]);
        }
    }

    /// Make a receiver request a key frame of the layer at this position in the publisher's session description.
    pub(crate) fn request_keyframe(&mut self, id: PeerId, layer: u8, now: Instant) {
        if let Some(Endpoint { role: Role::Receiver(receiver), .. }) = self.endpoints.get_mut(&id) {
            receiver.request_keyframe(layer, now);
            self.settle(id, &[]);
        }
    }

    /// Send a packet of a local publisher to all nodes that want its track.
    pub(crate) fn send(&mut self, packet: &Packet, tracks: &Tracks, outbox: &mut Outbox, now: Instant) {
        let Some(senders) = self.senders_by_source.get(&packet.source) else { return };
        let (packet, size) = (Arc::new(packet.clone()), outbox.size());
        for &id in senders {
            let Some(endpoint) = self.endpoints.get_mut(&id) else { continue };
            if let Role::Sender(sender) = &mut endpoint.role {
                sender.send(&packet, tracks, outbox, now);
            }
            self.timers.extend(endpoint.advance_timer().map(|due| Reverse((due, id))));
        }
        self.traffic.sent += (outbox.size() - size) as u64;
    }

    /// Tell the nodes that receive a voice that the gap before its next packet is no loss.
    pub(crate) fn resume(&mut self, source: Section) {
        for id in self.senders_by_source.get(&source).into_iter().flatten() {
            if let Some(Endpoint { role: Role::Sender(sender), .. }) = self.endpoints.get_mut(id) {
                sender.resume();
            }
        }
    }

    /// Process a datagram, and return the id of its sender or receiver. A datagram of an unknown pipe costs one hash lookup.
    pub(crate) fn receive(
        &mut self,
        header: Header,
        datagram: &Datagram<'_>,
        tracks: &mut Tracks,
        output: &mut PipeOutput<'_>,
        now: Instant,
    ) -> Option<PeerId> {
        let id = *self.by_pipe.get(&header.pipe)?;
        let (size, known_events) = (output.outbox.size(), output.events.len());
        let accepted = match &mut self.endpoints.get_mut(&id)?.role {
            Role::Sender(sender) => sender.receive(header, datagram, &mut self.buffer, tracks, output, now),
            Role::Receiver(receiver) => {
                receiver.receive(header, datagram, &mut self.buffer, &mut self.deliveries, output.events, now)
            }
        };
        self.traffic.received += accepted.map_or(0, |()| datagram.bytes.len() as u64);
        self.traffic.sent += (output.outbox.size() - size) as u64;
        self.settle(id, &output.events[known_events..]);
        Some(id)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((due, _))| *due)
    }

    /// Run the timers of one sender or receiver that is due, and return its id. Return None if none is due.
    pub(crate) fn wake_next(&mut self, tracks: &Tracks, output: &mut PipeOutput<'_>, now: Instant) -> Option<PeerId> {
        while self.deadline()? <= now {
            let Reverse((due, id)) = self.timers.pop()?;
            let Some(endpoint) = self.endpoints.get_mut(&id).filter(|endpoint| endpoint.due == Some(due)) else {
                continue;
            };
            endpoint.due = None;
            let (size, known_events) = (output.outbox.size(), output.events.len());
            match &mut endpoint.role {
                Role::Sender(sender) => sender.wake(tracks, output, now),
                Role::Receiver(receiver) => receiver.wake(&mut self.deliveries, output, now),
            }
            self.traffic.sent += (output.outbox.size() - size) as u64;
            self.settle(id, &output.events[known_events..]);
            return Some(id);
        }
        None
    }

    /// Update the timer of an endpoint after a change, and forget the pipes that it has reported as closed in `events`.
    fn settle(&mut self, id: PeerId, events: &[Event]) {
        for event in events {
            if let Event::PipeClosed(pipe) = event {
                self.unregister(*pipe);
            }
        }
        let due = self.endpoints.get_mut(&id).and_then(Endpoint::advance_timer);
        self.timers.extend(due.map(|due| Reverse((due, id))));
    }
}

impl Endpoint {
    fn channels(&mut self) -> &mut Channels {
        match &mut self.role {
            Role::Sender(sender) => &mut sender.channels,
            Role::Receiver(receiver) => &mut receiver.channels,
        }
    }

    /// Return the time for a new timer if the endpoint has none that is early enough.
    fn advance_timer(&mut self) -> Option<Instant> {
        let deadline = match &self.role {
            Role::Sender(sender) => sender.deadline(),
            Role::Receiver(receiver) => receiver.deadline(),
        };
        self.due.is_none_or(|due| deadline < due).then(|| *self.due.insert(deadline))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use str0m::Rtc;
    use str0m::format::{Codec, PayloadParams};
    use str0m::net::Protocol;

    use super::*;
    use crate::capabilities::negotiable;
    use crate::dependencies::DependencyDescriptor;
    use crate::packet::RtpFields;
    use crate::peers::Peers;

    /// Send a packet through a new pipe. Return what the receiver delivers, and the size of the largest datagram.
    fn carry(packet: &Packet, now: Instant) -> (Packet, usize) {
        let (mut nodes, mut tracks) = ([Pipes::default(), Pipes::default()], Tracks::default());
        let (mut outbox, mut events, mut largest) = (Outbox::default(), Vec::new(), 0);
        let addresses = vec![([10, 0, 0, 1], 7883).into()];
        let end = PipeEnd { id: 1, key: [1; 16], local_addresses: addresses.clone(), other_addresses: addresses };
        tracks.deliver(packet.source, Delivery::Layers(vec![0]), &mut Peers::default(), now);
        for (node, is_sender) in nodes.iter_mut().zip([true, false]) {
            node.open(7, is_sender, &end, &mut events, now);
            node.set_source(7, Some(packet.source), &mut tracks, now);
            node.set_wanted(7, true, now);
        }
        nodes[1].wake_next(&tracks, &mut PipeOutput { outbox: &mut outbox, events: &mut events }, now);
        for node in &mut nodes {
            for (route, bytes) in std::mem::take(&mut outbox).iter() {
                let datagram = Datagram { protocol: Protocol::Udp, from: route.from, to: route.to, bytes };
                let mut output = PipeOutput { outbox: &mut outbox, events: &mut events };
                node.receive(Header::parse(bytes).unwrap(), &datagram, &mut tracks, &mut output, now);
                largest = largest.max(bytes.len());
            }
            node.send(packet, &tracks, &mut outbox, now);
        }
        let Some(Delivery::Packet(delivered, ..)) = nodes[1].deliveries.pop() else { panic!("no packet has arrived") };
        (*delivered, largest)
    }

    #[test]
    fn inter_node_media_pipe_preserves_format_descriptor_and_capture_time_for_each_codec() {
        let now = Instant::now() + Duration::from_secs(1);
        let formats: Vec<PayloadParams> = negotiable(Rtc::builder()).codec_config().params().to_vec();
        for format in formats {
            let fields = RtpFields {
                seq: 1 << 20,
                time: u32::MAX,
                marker: true,
                is_red: false,
                audio_level: None,
                has_congestion_control: false,
                dependencies: DependencyDescriptor::new(&[0xc1, 2, 3]).map(Arc::new),
                payload: vec![0x10; 1_388].into(), // of an RTP packet of 1,400 bytes, the default of GStreamer
                arrived: now - Duration::from_millis(3),
            };
            let packet = Packet::new(fields, piped_source(1), 0, format).unwrap();
            let sent = Packet { captured: now - Duration::from_millis(40), ..packet };
            let (received, size) = carry(&sent, now);
            assert_eq!((received.format.pt(), received.format.spec()), (format.pt(), format.spec()));
            assert_eq!((received.seq, received.time, &received.payload), (sent.seq, sent.time, &sent.payload));
            assert_eq!((received.captured, received.arrived), (sent.captured, sent.arrived));
            let descriptor = received.dependencies.as_ref().map(|descriptor| descriptor.as_bytes());
            assert_eq!(descriptor, (format.spec().codec == Codec::Av1).then_some(&[0xc1, 2, 3][..]));
            assert!(size + 48 <= 1_500, "with the headers of IPv6 and UDP, {size} bytes fit into an Ethernet frame");
        }
    }
}
