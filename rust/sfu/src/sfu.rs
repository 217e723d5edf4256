//! The public interface of the forwarding unit, and its event loop.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::HashSet;
use str0m::change::{SdpAnswer, SdpOffer};
use str0m::config::DtlsCert;
use str0m::crypto::from_feature_flags;
use str0m::media::{MediaKind, Mid, Pt};
use str0m::net::{Protocol, Receive};
use str0m::rtp::Ssrc;
use str0m::{Candidate, Event as RtcEvent, IceConnectionState, IceCreds, Input, Output, RtcError};

use crate::applied_sections::AppliedSections;
use crate::data::{Admission, DataChannels, DataMessage};
use crate::downtrack::{LayerPreference, LayerStatus};
use crate::handover;
use crate::outbox::{Outbox, TransportTuple};
use crate::overload::{LoadSample, OverloadController};
use crate::packet::{AudioLevel, IncomingPacket, Packet};
use crate::peer::{CHECK_COST, NetworkPath, Peer, PeerId, REPORT_COST, State, guarded, offered_credentials};
use crate::peer_demux::PeerDemux;
use crate::peers::Peers;
use crate::pipe::{PipeTraffic, Pipes, piped_source};
use crate::pipe_channel::{PipeEnd, PipeOutput};
use crate::pipe_format::{Header, MessageType, PipeId};
use crate::pipe_receiver::Delivery;
use crate::quality::Quality;
use crate::rsa_certificates::{WEAK_KEY_REASON, is_weak_key_error};
use crate::rtcp::is_rtcp;
use crate::shard::Shard;
use crate::shard_pipes::{Content, ShardMessage, ShardPipes};
use crate::speakers::{ActiveSpeakerDetector, AudioForwardingDecision};
use crate::stun;
use crate::tracks::{Section, Tracks};
use crate::working_set::{Prefetcher, WorkingSet};

/// Number of datagrams in an outbox at which it must be sent before more are written. A small outbox stays in the processor's cache.
const OUTBOX_CAPACITY: usize = 64;
/// Interval at which publishers are told the bitrate that an overloaded shard accepts.
const BITRATE_REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// A datagram that arrived at a socket.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Remote address.
    pub from: SocketAddr,
    /// Local address that the datagram arrived at. Behind NAT, it differs from all candidates.
    pub to: SocketAddr,
    /// Complete datagram.
    pub bytes: &'a [u8],
}

impl Datagram<'_> {
    /// Return whether the datagram is RTCP, STUN or the status of a pipe, which can wait for some milliseconds without delaying media
    /// or messages.
    pub fn is_control(&self) -> bool {
        let is_status = || Header::parse(self.bytes).is_some_and(|header| header.message_type != MessageType::Media);
        is_rtcp(self.bytes) || is_stun(self.bytes) || is_status()
    }
}

/// Notification for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// New state of a connection. `Failed` and `Closed` remove the peer.
    State(PeerId, State),
    /// Path of a peer: first that of its first authentic packet, then that of each selected candidate pair with another path.
    Path(PeerId, NetworkPath),
    /// Error message about invalid input of a peer. `State::Failed` follows.
    Broken(PeerId, String),
    /// A room and its active speakers, loudest first: the name passed to `add_microphone`, and the audio level in dBov. Repeated while
    /// somebody speaks.
    Speakers(String, Vec<(String, i8)>),
    /// Simulcast or spatial layer that a subscriber's section receives from now on. Reported only for sources with several layers.
    Layer(Section, LayerStatus),
    /// Quality of the connection with a peer. Reported soon after the peer has connected, and after each noticeable change.
    Quality(PeerId, Quality),
    /// Label of a data channel of a peer, and whether it has been opened (true) or closed.
    Channel(PeerId, String, bool),
    /// Label of a reliable data channel that the SFU closes because it cannot deliver all messages, and the reason.
    ChannelBroken(PeerId, String, String),
    /// Label and size in bytes of a message that was dropped because it exceeds the receiver's `max-message-size`. The channel stays open.
    MessageTooLarge(PeerId, String, usize),
    /// Message that a peer has sent, with the label of its data channel. The application must call `acknowledge_data` for each.
    Data(PeerId, String, DataMessage),
    /// Pipe whose receiving end has heard nothing from the sending end for some seconds. The pipe stays open.
    PipeSilent(PipeId),
    /// Pipe that works again after `PipeSilent`.
    PipeRecovered(PipeId),
    /// Pipe that the SFU has closed, because a newer one has replaced it or its other end is gone.
    PipeClosed(PipeId),
}

/// Reason for rejecting an offer or answer. The peer keeps its previous state.
#[derive(Debug)]
pub enum NegotiationError {
    /// The description is malformed, or does not fit the state of the negotiation.
    Description(String),
    /// The peer does not exist, or there is nothing to offer.
    NothingToNegotiate,
}

/// State and counters of a shard's load shedding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OverloadStatus {
    /// Whether the shard limits video, or has been behind with its work within the last seconds.
    pub is_overloaded: bool,
    /// Number of video tracks whose layers or bitrate are limited, or that are paused.
    pub limited_videos: usize,
    /// Number of incoming video packets that were dropped so far.
    pub shed_packets: u64,
}

/// Selective forwarding unit. The crate documentation shows how to drive it.
pub struct Sfu {
    /// Datagrams to send. The caller must send and clear them.
    pub outbox: Outbox,
    /// Events to handle. The caller must drain them.
    pub events: Vec<Event>,
    certificate: DtlsCert,
    candidates: Vec<Candidate>,
    peers: Peers,
    demux: PeerDemux,
    tracks: Tracks,
    speakers: ActiveSpeakerDetector,
    channels: DataChannels,
    pipes: Pipes,
    shard_pipes: ShardPipes,
    shard: Shard,
    overload: OverloadController,
    overload_status: OverloadStatus,
    /// Publishers that were asked for a lower bitrate, until the end of their limit has been sent often enough.
    limited_publishers: HashSet<PeerId>,
    bitrates_requested_at: Option<Instant>,
    /// Space for the packets that a peer's `Ingress` releases. Empty between calls, and kept to save an allocation for each packet.
    released: Vec<IncomingPacket>,
}

impl Sfu {
    /// Create an SFU that offers these ICE candidates to peers. Return None if the crypto backend cannot generate a certificate.
    pub fn new(candidates: Vec<Candidate>, shard: Shard) -> Option<Self> {
        Some(Self {
            outbox: Outbox::default(),
            events: Vec::new(),
            certificate: from_feature_flags().dtls_provider.generate_certificate()?,
            candidates,
            peers: Peers::default(),
            demux: PeerDemux::new(shard.clone()),
            tracks: Tracks::new(shard.cache_usage().clone(), 0),
            speakers: ActiveSpeakerDetector::default(),
            channels: DataChannels::new(shard.clone()),
            pipes: Pipes::new(shard.clone()),
            shard_pipes: ShardPipes::new(shard.clone()),
            shard,
            overload: OverloadController::default(),
            overload_status: OverloadStatus::default(),
            limited_publishers: HashSet::default(),
            bitrates_requested_at: None,
            released: Vec::new(),
        })
    }

    // --- negotiation ---

    /// Apply a peer's offer and return the answer. Create the peer if it is new.
    pub fn answer(&mut self, id: PeerId, offer: &str, now: Instant) -> Result<String, NegotiationError> {
        self.answer_with_state(id, offer, "", now)
    }

    /// Answer like `answer`. A new peer continues from `state`, the result of `export_state` for the connection that the peer replaces.
    pub fn answer_with_state(
        &mut self,
        id: PeerId,
        offer: &str,
        state: &str,
        now: Instant,
    ) -> Result<String, NegotiationError> {
        let (reduced, applied) = match self.peers.get(id) {
            Some(peer) => peer.applied.reduce(offer),
            None => AppliedSections::default().reduce(offer),
        };
        let parsed = guarded(|| SdpOffer::from_sdp_string(&reduced).map_err(RtcError::Sdp))?;
        let is_from_lite_agent = parsed.session.ice_lite();
        let (credentials, old_addresses) = offered_credentials(&parsed)
            .and_then(|offered| handover::read_ice_session(state, &offered))
            .unwrap_or_else(|| (IceCreds::new(), Vec::new()));
        // A failing offer leaves str0m half changed, so a new connection tries the offer first, even if the peer exists.
        let mut new_peer =
            Peer::with_credentials(credentials, &self.certificate, &self.candidates, is_from_lite_agent, now);
        let Some(peer) = self.peers.get(id) else {
            new_peer.read_fingerprints(offer)?;
            let answer = new_peer.answer(parsed)?;
            new_peer.read_terms(&reduced);
            new_peer.applied = applied;
            handover::import(&mut new_peer, state);
            self.add_peer(id, new_peer, now);
            self.demux.retire(old_addresses, id);
            return Ok(answer);
        };
        guarded(|| new_peer.rtc.sdp_api().accept_offer((*parsed).clone().into()))?;
        peer.read_fingerprints(offer)?;
        peer.applied = AppliedSections::default();
        let answer = peer.answer(parsed)?;
        peer.limit_payload_types(offer);
        peer.read_terms(&reduced);
        peer.applied = applied;
        self.finish_negotiation(id, now);
        Ok(answer)
    }

    /// Create an offer with one additional section for each kind. Create the peer if it is new.
    ///
    /// The first offer may be without media, so that the peer can connect in advance. `restarts_ice`: the offer has new ICE credentials.
    /// `channels` has the label of each data channel that the node opens to a new peer, and whether the channel is reliable and ordered.
    pub fn offer(
        &mut self,
        id: PeerId,
        kinds: &[MediaKind],
        channels: &[(String, bool)],
        restarts_ice: bool,
        now: Instant,
    ) -> Result<String, NegotiationError> {
        if let Some(peer) = self.peers.get(id) {
            return peer.offer(kinds, &[], restarts_ice).ok_or(NegotiationError::NothingToNegotiate);
        }
        let mut new_peer = Peer::new(&self.certificate, &self.candidates, false, now);
        let offer = new_peer.offer(kinds, channels, false).ok_or(NegotiationError::NothingToNegotiate)?;
        self.add_peer(id, new_peer, now);
        Ok(offer)
    }

    /// Apply the answer to the latest offer.
    pub fn accept(&mut self, id: PeerId, answer: &str, now: Instant) -> Result<(), NegotiationError> {
        let peer = self.peers.get(id).ok_or(NegotiationError::NothingToNegotiate)?;
        let (reduced, applied) = std::mem::take(&mut peer.applied).reduce(answer);
        let parsed = guarded(|| SdpAnswer::from_sdp_string(&reduced).map_err(RtcError::Sdp))?;
        peer.read_fingerprints(answer)?;
        peer.accept(parsed)?;
        peer.limit_payload_types(answer);
        peer.read_terms(&reduced);
        peer.applied = applied;
        // A section may have got its source before this answer. Forwarding starts with an allocation, which audio never triggers later.
        if self.tracks.allocate_bandwidth(id, &mut self.peers, now) {
            self.tracks.request_keyframes(&mut self.peers, now);
        }
        self.finish_negotiation(id, now);
        Ok(())
    }

    /// Return the state that the replacement of a connection needs, or nothing for an unknown peer. `mids` are the incoming sections.
    pub fn export_state(&mut self, id: PeerId, mids: &[Mid]) -> String {
        self.peers.get(id).map(|peer| handover::export(peer, &self.demux.addresses_of(id), mids)).unwrap_or_default()
    }

    fn add_peer(&mut self, id: PeerId, peer: Peer, now: Instant) {
        self.peers.insert(id, Box::new(peer));
        self.finish_negotiation(id, now);
    }

    /// Update the lookup of a peer after a negotiation, because an ICE restart changes the local username fragment.
    fn finish_negotiation(&mut self, id: PeerId, now: Instant) {
        let Some(peer) = self.peers.get(id) else { return };
        self.demux.set_ufrag(peer.ufrag(), id);
        self.peers.mark_for_poll(id);
        self.flush(now);
    }

    // --- subscriptions ---

    /// Make a subscriber's section receive a source, in place of any other source. The source may belong to another shard.
    pub fn subscribe(&mut self, source: Section, subscriber: Section, now: Instant) {
        if self.has_source(source) || !self.shard.owns(source.peer) {
            self.tracks.subscribe(source, subscriber, now);
            self.shard_pipes.open(source);
            self.close_unused_shard_pipes();
        }
    }

    /// Return whether the peer or pipe receiver of a source exists. State about any other source would never be removed.
    fn has_source(&mut self, source: Section) -> bool {
        self.peers.get(source.peer).is_some() || self.pipes.is_receiver(source.peer)
    }

    /// End the subscription of a section, unless the section has another source by now.
    pub fn unsubscribe(&mut self, source: Section, subscriber: Section, now: Instant) {
        self.tracks.unsubscribe(source, subscriber, now);
        self.close_unused_shard_pipes();
    }

    /// Set whether a source is paused. Its video is then not cached, so that later subscribers never see what was sent during the pause.
    pub fn set_paused(&mut self, source: Section, is_paused: bool) {
        if self.has_source(source) {
            self.tracks.set_paused(source, is_paused);
        }
    }

    /// Treat a section as the microphone of a speaker in a room. In a large room, only the loudest microphones are forwarded.
    pub fn add_microphone(&mut self, section: Section, room: &str, speaker: &str, now: Instant) {
        if self.has_source(section) {
            let is_piped = self.pipes.is_receiver(section.peer);
            self.speakers.add_microphone(section, room, speaker, is_piped, now);
            self.shard_pipes.set_microphone(section, self.speakers.speaker_of(section));
        }
    }

    /// Stop treating a section as a microphone, because it was closed or muted.
    pub fn remove_microphone(&mut self, section: Section) {
        self.speakers.remove_microphone(section);
        self.shard_pipes.set_microphone(section, None);
    }

    /// Limit the layers that a subscriber's section receives, and set its priority.
    pub fn set_preference(&mut self, subscriber: Section, preference: LayerPreference, now: Instant) {
        self.tracks.set_preference(subscriber, preference, now);
    }

    /// Announce a subscriber's section that has no media by some padding packets in the payload type of a codec, such as "opus".
    pub fn pad(&mut self, subscriber: Section, codec: &str) {
        if let Some(peer) = self.peers.get(subscriber.peer) {
            peer.start_padding(subscriber.mid, codec);
        }
    }

    /// Send a message to each of these peers that has an open data channel with this label. If the message comes from a peer (`from`), that
    /// peer is slowed down while others read too slowly. Each shard that has receivers must get the same call.
    ///
    /// Return the bytes by which `from` was throttled. The node of a sender that is no peer of this node must pass them to `throttle`.
    pub fn send(&mut self, from: Option<PeerId>, to: &[PeerId], label: &str, data: DataMessage, now: Instant) -> u64 {
        let (events, penalty) = self.channels.send(to, label, &Arc::new(data), &mut self.peers, now);
        self.events.extend(events);
        if let Some(sender) = from {
            self.throttle(sender, penalty, now);
        }
        self.flush(now);
        penalty
    }

    /// Slow down a peer's data channels, as if the peer had sent this many more bytes.
    pub fn throttle(&mut self, peer: PeerId, bytes: u64, now: Instant) {
        if self.shard.owns(peer) {
            self.channels.throttle(peer, bytes, now);
        } else if bytes > 0 {
            self.shard_pipes.send_to_shard_of(peer, Content::Throttle(peer, bytes));
        }
    }

    /// Record that the application has handled a peer's message of `size` bytes. While many messages are not acknowledged, the SFU
    /// throttles their senders.
    pub fn acknowledge_data(&mut self, from: PeerId, size: usize) {
        self.channels.acknowledge(from, size);
    }

    /// Return the number of forwarded frames, counted once for each receiver.
    pub fn forwarded(&self) -> u64 {
        self.tracks.forwarded
    }

    // --- pipes ---

    /// Open the sending end of a pipe, and create `sender` if it is new. The pipe replaces the sender's earlier pipes once it is
    /// established. A sender has an id like a peer, and `remove_peer` removes it.
    pub fn open_sending_pipe(&mut self, sender: PeerId, end: &PipeEnd, now: Instant) {
        self.pipes.open(sender, true, end, &mut self.events, now);
    }

    /// Open the receiving end of a pipe, like `open_sending_pipe`. Subscribers receive the track from `piped_source(receiver)`.
    pub fn open_receiving_pipe(&mut self, receiver: PeerId, end: &PipeEnd, now: Instant) {
        self.pipes.open(receiver, false, end, &mut self.events, now);
    }

    /// Close this node's end of a pipe. No event is emitted.
    pub fn close_pipe(&mut self, pipe: PipeId) {
        self.pipes.close(pipe);
    }

    /// Set the publisher's section whose track a sender sends, or None for no media.
    pub fn set_pipe_source(&mut self, sender: PeerId, source: Option<Section>, now: Instant) {
        self.tracks.abandoned.extend(self.pipes.source_of(sender));
        self.pipes.set_source(sender, source, &mut self.tracks, now);
        self.pipes.source_of(sender).into_iter().for_each(|source| self.shard_pipes.open(source));
        self.close_unused_shard_pipes();
    }

    /// Set whether a receiver wants media. Otherwise its pipes carry only keepalives.
    pub fn set_pipe_wanted(&mut self, receiver: PeerId, is_wanted: bool, now: Instant) {
        self.pipes.set_wanted(receiver, is_wanted, now);
        self.deliver(receiver, now);
    }

    /// Return the number of pipes that have an open end at this node.
    pub fn pipe_count(&self) -> usize {
        self.pipes.len()
    }

    /// Return the bytes that all pipes have carried so far.
    pub fn pipe_traffic(&self) -> PipeTraffic {
        self.pipes.traffic
    }

    /// Pass the pending input of a pipe receiver to its track.
    fn deliver(&mut self, receiver: PeerId, now: Instant) {
        let mut deliveries = std::mem::take(&mut self.pipes.deliveries);
        for delivery in deliveries.drain(..) {
            self.shard_pipes.relay(piped_source(receiver), &delivery);
            self.apply_delivery(piped_source(receiver), delivery, now);
        }
        self.pipes.deliveries = deliveries;
    }

    fn apply_delivery(&mut self, source: Section, delivery: Delivery, now: Instant) {
        if matches!(delivery, Delivery::Resume) {
            self.pipes.resume(source);
        }
        if let Some(packet) = self.tracks.deliver(source, delivery, &mut self.peers, now)
            && !self.sheds(&packet, now)
        {
            self.forward(packet, now);
        }
    }

    // --- shards ---

    /// Return the position of this SFU among the shards of its node.
    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Remove and return the messages for other shards. The caller must deliver them in order.
    pub fn take_messages(&mut self) -> impl Iterator<Item = ShardMessage> {
        self.shard_pipes.outbox.drain(..)
    }

    /// Process a message of another shard.
    pub fn receive_message(&mut self, message: ShardMessage, now: Instant) {
        match message.content {
            Content::Open(pipe) => {
                self.shard_pipes.add_sender(pipe, self.speakers.speaker_of(pipe.source), &mut self.tracks, now);
            }
            Content::Close(pipe) => self.shard_pipes.remove_sender(pipe, &mut self.tracks),
            Content::RequestKeyframe { pipe, layer, subscribers } => {
                self.shard_pipes.set_subscribers(pipe, subscribers, &mut self.tracks);
                self.tracks.request_layers(pipe.source, 1 << layer, now);
            }
            Content::Deliver(pipe, _) | Content::Microphone(pipe, _) if !self.shard_pipes.is_open(pipe) => {}
            Content::Deliver(pipe, delivery) => self.apply_delivery(pipe.source, delivery, now),
            Content::Microphone(pipe, Some((room, speaker))) => {
                self.speakers.add_microphone(pipe.source, &room, &speaker, true, now);
            }
            Content::Microphone(pipe, None) => self.speakers.remove_microphone(pipe.source),
            Content::Throttle(peer, bytes) => self.channels.throttle(peer, bytes, now),
        }
        self.flush(now);
    }

    /// Close the pipes from other shards whose tracks have lost their last subscriber, and go to no other node.
    fn close_unused_shard_pipes(&mut self) {
        while let Some(source) = self.tracks.abandoned.pop() {
            let is_used = self.tracks.subscriber_count(source) > 0 || self.pipes.sender_count(source) > 0;
            if !is_used && self.shard_pipes.close(source) {
                self.tracks.remove_piped(source);
                self.speakers.remove_microphone(source);
            }
        }
    }

    // --- overload ---

    /// Process a measurement of the thread's load. While the thread is overloaded, video is limited so that audio gets through.
    pub fn record_load(&mut self, sample: LoadSample, now: Instant) {
        let pipes = |source| self.pipes.sender_count(source) + self.shard_pipes.sender_count(source);
        if let Some(budget) = self.overload.record(sample, || self.tracks.work(pipes, now), now) {
            let limited_videos = self.tracks.shed(budget, pipes, now);
            self.overload.record_plan(limited_videos > 0, now);
            let is_overloaded = self.overload.is_overloaded();
            self.overload_status = OverloadStatus { is_overloaded, limited_videos, ..self.overload_status };
            if !is_overloaded {
                self.tracks.end_shedding();
            }
        }
        let is_due = self.bitrates_requested_at.is_some_and(|at| now >= at + BITRATE_REQUEST_INTERVAL);
        if is_due || !self.tracks.limit_changes.is_empty() {
            self.request_bitrates(now);
            self.flush(now);
        }
    }

    /// Return the state and the counters of load shedding.
    pub fn overload_status(&self) -> OverloadStatus {
        self.overload_status
    }

    /// Tell the publishers of limited videos their bitrates, and the publishers of formerly limited videos that the limit has ended.
    fn request_bitrates(&mut self, now: Instant) {
        let bitrates = self.tracks.publisher_bitrates();
        self.limited_publishers.extend(bitrates.keys());
        self.limited_publishers.retain(|&id| {
            self.peers.mark_for_poll(id);
            let peer = self.peers.get(id);
            peer.is_some_and(|peer| peer.ingress_limit.request_bitrate(bitrates.get(&id).copied(), &mut peer.rtc))
        });
        self.bitrates_requested_at = (!self.limited_publishers.is_empty()).then_some(now);
    }

    /// Return whether a packet has to be dropped because the shard is overloaded, and count the packet if so.
    fn sheds(&mut self, packet: &Packet, now: Instant) -> bool {
        let is_shed = self.overload_status.is_overloaded && self.tracks.sheds(packet, now);
        self.overload_status.shed_packets += u64::from(is_shed);
        is_shed
    }

    // --- event loop ---

    /// Process an incoming datagram. A datagram of an unknown peer or pipe is dropped at the cost of one hash lookup.
    pub fn receive(&mut self, datagram: &Datagram<'_>, now: Instant) {
        let &Datagram { protocol, from, bytes, .. } = datagram;
        if let Some(header) = Header::parse(bytes).filter(|_| protocol == Protocol::Udp) {
            let mut output = PipeOutput { outbox: &mut self.outbox, events: &mut self.events };
            if let Some(id) = self.pipes.receive(header, datagram, &mut self.tracks, &mut output, now) {
                self.deliver(id, now);
                self.flush(now);
            }
            return;
        }
        let Some((id, is_known_source)) = self.demux.find(protocol, from, bytes) else { return };
        let result = guarded(|| {
            self.process(id, is_known_source, datagram, now);
            Ok(())
        });
        if let Err(error) = result {
            self.fail(id, &error);
            self.released.clear();
            self.peers.mark_all_for_poll(); // the panic may have interrupted the processing of other peers
            self.flush(now);
        }
    }

    fn process(&mut self, id: PeerId, is_known_source: bool, datagram: &Datagram<'_>, now: Instant) {
        let &Datagram { protocol, from, to, bytes } = datagram;
        let Some(peer) = self.peers.get(id) else { return };
        if let Some(prefetcher) = peer.prefetcher.as_ref().filter(|_| !is_rtcp(bytes)) {
            prefetcher.prefetch(bytes, &*peer);
        }
        if !is_rtcp(bytes) && peer.ingress_limit.drops(bytes, now) {
            self.overload_status.shed_packets += 1;
            return;
        }
        if !peer.charge_packet(is_known_source, now) {
            return;
        }
        if !is_rtcp(bytes) && peer.ingress.is_outdated(bytes, &peer.rtc, now) {
            return;
        }
        if is_dtls(bytes) && self.channels.is_paused(id, now) {
            return;
        }
        if is_rtcp(bytes) && !self.receive_rtcp(id, bytes, now) {
            return self.flush(now);
        }
        let Some(peer) = self.peers.get(id) else { return };
        let to = if protocol == Protocol::Udp { peer.candidate_for(to) } else { to };
        let completed = stun::lacks_priority(bytes).then(|| stun::add_priority(bytes, &peer.password())).flatten();
        let bytes = completed.as_deref().unwrap_or(bytes);
        let Ok(received) = Receive::new(protocol, from, to, bytes) else { return };
        let input = Input::Receive(now, received);
        if !is_known_source {
            if !self.demux.may_admit(protocol, from, id) || !peer.accepts(&input) {
                return;
            }
            self.demux.admit(protocol, from, id);
            self.events.extend(peer.note_source(protocol, from, datagram.bytes).map(|path| Event::Path(id, path)));
        }
        if stun::is_success_response(bytes) && !peer.is_full_agent {
            if peer.accept_keepalive_response(bytes) {
                peer.renew_session(protocol, from, to, true, now);
            }
        } else if is_stun(bytes) {
            if peer.egress.route.is_some_and(|route| route.to != from) {
                peer.discover_route(); // the peer may be about to change its address
            }
            peer.record_check(protocol, from, bytes, now);
        } else {
            peer.nominate_early(protocol, from, to, now);
            peer.renew_session(protocol, from, to, false, now);
        }
        let result = peer.handle(input);
        self.drain_output(id, result, if is_rtcp(bytes) { &[] } else { bytes }, now);
        self.flush(now);
    }

    /// Process an RTCP packet about the media sent to a peer. Return whether str0m has to process it, too.
    fn receive_rtcp(&mut self, id: PeerId, bytes: &[u8], now: Instant) -> bool {
        let Some(peer) = self.peers.get(id) else { return false };
        let Some(feedback) = peer.egress.receive_rtcp(bytes, now) else { return !peer.egress.is_open() };
        peer.packet_rate.add(REPORT_COST, now);
        let is_for_str0m = feedback.has_sender_report && peer.last_media.is_some();
        if feedback.has_retransmissions {
            self.peers.schedule(id, now);
        }
        for mid in feedback.keyframes {
            self.tracks.request_keyframe_for(Section { peer: id, mid }, &mut self.peers, now);
        }
        if feedback.has_new_estimate && self.tracks.allocate_bandwidth(id, &mut self.peers, now) {
            self.tracks.request_keyframes(&mut self.peers, now);
        }
        is_for_str0m
    }

    /// Return the latest time for the next call of `wake`.
    pub fn deadline(&self) -> Option<Instant> {
        [self.send_deadline(), self.peers.next_timer(), self.speakers.next_update].into_iter().flatten().min()
    }

    /// Return the latest time at which `wake` must send media or request a key frame. Other timers tolerate some milliseconds of delay.
    pub fn send_deadline(&self) -> Option<Instant> {
        [self.peers.scheduled_at, self.peers.next_tick, self.tracks.deadline(), self.pipes.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Run all due timers and write queued packets. Stop when `outbox` is full; `deadline` then stays due until the rest is written.
    pub fn wake(&mut self, now: Instant) {
        self.peers.wake(now);
        while let mut output = (PipeOutput { outbox: &mut self.outbox, events: &mut self.events })
            && let Some(id) = self.pipes.wake_next(&self.tracks, &mut output, now)
        {
            self.deliver(id, now);
        }
        self.tracks.wake(&mut self.peers, now);
        if self.speakers.next_update.is_some_and(|due| due <= now) {
            let events = self.speakers.update(now);
            if std::mem::take(&mut self.speakers.has_changed) {
                self.tracks.speaking = self.speakers.speaking();
            }
            self.events.extend(events);
        }
        self.flush(now);
        self.write_scheduled(now);
    }

    /// Write the queued packets of the scheduled peers, until `outbox` is full.
    fn write_scheduled(&mut self, now: Instant) {
        while self.outbox.len() < OUTBOX_CAPACITY
            && let Some(id) = self.peers.next_scheduled()
            && let Some(peer) = self.peers.get(id)
        {
            for mid in peer.egress.drop_stale(now) {
                self.tracks.interrupt(Section { peer: id, mid });
            }
            if peer.egress.write_packets(now, &mut self.outbox) {
                self.peers.retry_at_tick(id, now);
            }
        }
    }

    /// Poll all peers that may have output, including peers that get output while others are polled.
    fn flush(&mut self, now: Instant) {
        while let Some(id) = self.peers.next_to_poll() {
            let Some(peer) = self.peers.get(id) else { continue };
            let result = peer.handle(Input::Timeout(now));
            self.drain_output(id, result, &[], now);
        }
        while let Some((source, layer)) = self.tracks.pipe_requests.pop() {
            if self.shard.owns(source.peer) {
                self.pipes.request_keyframe(source.peer, layer, now);
            } else {
                self.shard_pipes.request_keyframe(source, layer, self.tracks.subscriber_count(source));
            }
        }
        while let Some(source) = self.tracks.limit_changes.pop() {
            self.shard_pipes.send_tier(source, self.tracks.piped_tier(source));
            self.peers.get(source.peer).into_iter().for_each(|peer| peer.ingress_limit.review(now));
        }
        let changes = self.tracks.layer_changes.drain(..);
        self.events.extend(changes.map(|(subscriber, status)| Event::Layer(subscriber, status)));
    }

    /// Process all output of a peer's str0m connection. `result` is the outcome of the preceding str0m call; an error removes the peer.
    /// `datagram` is the input of that call, or empty for RTCP and timeouts.
    fn drain_output(&mut self, id: PeerId, result: Result<(), RtcError>, datagram: &[u8], now: Instant) {
        if let Err(error) = result {
            return self.fail(id, &error);
        }
        let mut final_state = None;
        let mut decrypted = None;
        while final_state.is_none() {
            let Some(peer) = self.peers.get(id) else { return };
            match peer.poll() {
                Ok(Output::Timeout(due)) => {
                    peer.ingress.receive(datagram, decrypted, &mut peer.rtc, &mut self.released, now);
                    let repair_due = match peer.ingress.deadline {
                        Some(deadline) if deadline <= now => self.poll_ingress(id, now),
                        deadline => deadline,
                    };
                    self.peers.set_timer(id, repair_due.map_or(due, |repair_due| repair_due.min(due)));
                    break;
                }
                Ok(Output::Transmit(mut transmit)) => {
                    if !is_stun(&transmit.contents) {
                        if let Some(corrected) = peer.ingress.correct_rtcp(&transmit.contents) {
                            transmit.contents = corrected.into();
                        }
                        self.outbox.push(&transmit);
                        let (from, to) = (transmit.source, transmit.destination);
                        peer.egress.route = Some(TransportTuple { protocol: transmit.proto, from, to });
                        self.events.extend(peer.note_route(transmit.proto, to).map(|path| Event::Path(id, path)));
                    } else {
                        self.outbox.push(peer.relayed_response(&transmit).as_ref().unwrap_or(&transmit));
                        peer.packet_rate.add(CHECK_COST, now);
                        if peer.is_full_agent {
                            self.demux.expect(transmit.proto, transmit.destination, id);
                        } else if let Some(check) = peer.triggered_check(&transmit) {
                            self.outbox.push(&check);
                        }
                    }
                }
                Ok(Output::Event(event)) => match event {
                    RtcEvent::RtpPacket(packet) => {
                        peer.last_media = Some(now);
                        decrypted = Some(packet);
                    }
                    RtcEvent::IceConnectionStateChange(IceConnectionState::Checking) => {
                        self.report_state(id, State::Connecting)
                    }
                    RtcEvent::IceConnectionStateChange(IceConnectionState::Disconnected) => {
                        final_state = Some(State::Failed)
                    }
                    RtcEvent::Connected => {
                        peer.egress.open();
                        self.tracks.record_connected(id, &mut self.peers, now);
                        self.report_state(id, State::Connecting);
                        self.report_state(id, State::Connected);
                    }
                    RtcEvent::MediaIngressStats(stats) => {
                        peer.ingress.round_trip = stats.rtt.unwrap_or(peer.ingress.round_trip);
                    }
                    RtcEvent::PeerStats(stats) if peer.egress.is_open() => {
                        let interval_loss = peer.ingress.take_loss();
                        let loss = (!peer.is_silent(now)).then_some(interval_loss);
                        let meter = &mut peer.egress.quality;
                        meter.record_round_trip(stats.rtt);
                        self.events.extend(meter.evaluate(loss).map(|quality| Event::Quality(id, quality)));
                        peer.egress.write_padding(now, &mut self.outbox);
                        if let Some(check) = peer.keepalive_check(now) {
                            self.outbox.push(&check);
                        }
                    }
                    RtcEvent::Closed => final_state = Some(State::Closed),
                    RtcEvent::ChannelOpen(channel, label) => {
                        let Some(is_reliable) = peer.is_reliable(channel) else { continue };
                        match self.channels.opened(id, channel, label, is_reliable, now) {
                            Admission::Accepted(event) => self.events.extend(event),
                            Admission::Refused => peer.close_channel(channel),
                            Admission::Abusive => {
                                return self.fail(id, &io::Error::other("too many data channels").into());
                            }
                        }
                    }
                    RtcEvent::ChannelClose(channel) => {
                        peer.unsent.forget(channel);
                        self.events.extend(self.channels.closed(id, channel))
                    }
                    RtcEvent::ChannelBufferedAmountLow(channel) => {
                        peer.write_unsent(channel, |failure| {
                            self.events.extend(self.channels.failure_event(id, failure))
                        });
                    }
                    RtcEvent::ChannelData(data) => self.events.extend(self.channels.receive(id, data, now)),
                    _ => {}
                },
                Err(error) => return self.fail(id, &error),
            }
        }
        let mut packets = std::mem::take(&mut self.released);
        for packet in packets.drain(..) {
            self.receive_rtp(id, packet, now);
        }
        self.released = packets;
        if let Some(end) = final_state {
            self.report_state(id, end);
            self.remove_peer(id);
        }
    }

    /// Send the due requests to a publisher, and release the video that has waited long enough. Return the time of the next call.
    fn poll_ingress(&mut self, id: PeerId, now: Instant) -> Option<Instant> {
        let peer = self.peers.get(id)?;
        let (due, deadline) = (peer.ingress.poll(&mut self.released, now), peer.ingress.deadline);
        due.nacks.iter().for_each(|nack| peer.egress.write_rtcp(nack, &mut self.outbox));
        if let Some((rate, streams)) = due.bitrate {
            peer.send_estimate(rate, &streams);
            self.peers.mark_for_poll(id);
        }
        for ssrc in due.keyframes {
            self.tracks.record_failed_repair(id, ssrc, &mut self.peers, now);
        }
        deadline
    }

    /// Forward a decrypted packet of a publisher, unless its layer is shed.
    fn receive_rtp(&mut self, id: PeerId, packet: IncomingPacket, now: Instant) {
        let ssrc = packet.ssrc;
        let Some(mut packet) = self.tracks.parse(id, packet, &mut self.peers, now) else { return };
        if !packet.is_audio() {
            let is_shed = self.sheds(&packet, now);
            let Some(peer) = self.peers.get(id) else { return };
            if is_shed {
                peer.ingress.interrupt(ssrc);
                return peer.ingress_limit.drop_stream(ssrc, &mut peer.rtc, now);
            }
            peer.ingress_limit.record_forwarded(ssrc);
        }
        let Some(parameter_sets) = self.tracks.renumber(&mut packet, now) else { return };
        for parameter_set in parameter_sets {
            self.forward(parameter_set, now);
        }
        let (source, pt, is_audio) = (packet.source, packet.format.pt(), packet.is_audio());
        self.forward(packet, now);
        if is_audio {
            self.update_prefetcher(source, ssrc, pt, now);
            // Waiting for the end of the batch only helps video and large audiences. Now the packet is still in the processor's cache,
            // and the next packet can reuse its memory.
            if self.peers.schedules_only_few_listeners() {
                self.write_scheduled(now);
            }
        }
    }

    /// Collect the working set of an audio stream whose packet has just been forwarded, unless its publisher has a recent one.
    fn update_prefetcher(&mut self, source: Section, ssrc: Ssrc, pt: Pt, now: Instant) {
        let is_due = |peer: &&mut Peer| peer.prefetcher.as_ref().is_none_or(|prefetcher| prefetcher.is_expired(now));
        let Some(publisher) = self.peers.get(source.peer).filter(is_due) else { return };
        let mut working_set = WorkingSet::default();
        publisher.add_to_working_set(source.mid, ssrc, pt, &mut working_set);
        self.speakers.add_to_working_set(source, &mut working_set);
        self.tracks.add_to_working_set(source, ssrc, &self.peers, &mut working_set);
        if let Some(publisher) = self.peers.get(source.peer) {
            publisher.prefetcher = Some(Prefetcher::new(ssrc, working_set, now));
        }
    }

    /// Pass a packet on to subscribers and pipes, unless it belongs to a voice that is not among the loudest.
    fn forward(&mut self, packet: Packet, now: Instant) {
        let source = packet.source;
        match self.speakers.record_level(source, packet.audio_level.map(AudioLevel::dbov), now) {
            AudioForwardingDecision::Buffer => return self.speakers.buffer(packet),
            AudioForwardingDecision::Activate => {
                self.tracks.resume(source);
                self.pipes.resume(source);
                self.shard_pipes.relay(source, &Delivery::Resume);
                for buffered in self.speakers.take_buffered(source, now) {
                    self.distribute(buffered, now);
                }
            }
            AudioForwardingDecision::Forward => {}
        }
        self.distribute(packet, now);
    }

    fn distribute(&mut self, packet: Packet, now: Instant) {
        self.pipes.send(&packet, &self.tracks, &mut self.outbox, now);
        self.shard_pipes.send(&packet, &self.tracks, now);
        self.tracks.forward(packet, &mut self.peers, now);
    }

    /// Remove a peer because of invalid input, and report the error.
    fn fail(&mut self, id: PeerId, error: &RtcError) {
        if let Some(peer) = self.peers.get(id) {
            let is_weak_key = is_weak_key_error(error);
            if is_weak_key && let Some(alert) = peer.weak_key_alert() {
                self.outbox.push(&alert);
            }
            let reason = if is_weak_key { WEAK_KEY_REASON.to_owned() } else { error.to_string() };
            self.events.push(Event::Broken(id, reason));
            self.report_state(id, State::Failed);
            self.remove_peer(id);
        }
    }

    /// Report a new connection state. States are reported once each and in ascending order only.
    fn report_state(&mut self, id: PeerId, state: State) {
        if let Some(peer) = self.peers.get(id)
            && peer.state.is_none_or(|before| before < state)
        {
            peer.state = Some(state);
            self.events.push(Event::State(id, state));
        }
    }

    /// Close the connection with a peer, and notify the peer. No event is emitted.
    pub fn close(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get(id) {
            peer.send_close();
            while let Ok(Output::Transmit(transmit)) = peer.poll() {
                self.outbox.push(&transmit);
            }
            self.remove_peer(id);
        }
    }

    /// Remove a peer without notifying the peer, or the sender or receiver of pipes. No event is emitted.
    pub fn remove_peer(&mut self, id: PeerId) {
        self.peers.remove(id);
        self.demux.forget(id);
        self.tracks.sections_of(id).for_each(|section| self.shard_pipes.end_track(section));
        self.tracks.forget(id);
        self.speakers.forget(id);
        self.channels.forget(id);
        self.tracks.abandoned.extend(self.pipes.source_of(id));
        self.pipes.forget(id);
        self.close_unused_shard_pipes();
    }

    /// Remove all peers after a panic in the SFU, which may have left them in any state. Each gets an event `State::Failed`.
    pub fn reset(&mut self) {
        self.outbox.clear();
        self.released.clear();
        self.events.extend(self.peers.ids().map(|id| Event::State(id, State::Failed)));
        self.peers = Peers::default();
        self.shard.clear_routes();
        self.shard_pipes.reset();
        self.demux = PeerDemux::new(self.shard.clone());
        self.tracks = Tracks::new(self.shard.cache_usage().clone(), self.tracks.forwarded);
        self.speakers = ActiveSpeakerDetector::default();
        self.channels = DataChannels::new(self.shard.clone());
        self.pipes.reset(&mut self.events);
    }

    /// Return whether a peer has passed an ICE connectivity check from this address.
    pub fn has_peer_at(&self, protocol: Protocol, address: SocketAddr) -> bool {
        self.demux.contains(protocol, address)
    }

    /// Return the number of peers.
    pub fn peer_count(&self) -> usize {
        self.peers.len()
    }
}

/// Return whether a datagram is a STUN message (RFC 7983 § 7).
pub(crate) fn is_stun(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|&first| first < 4)
}

/// Return whether a datagram contains DTLS records (RFC 7983 § 7).
fn is_dtls(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| (20..64).contains(first))
}

impl From<RtcError> for NegotiationError {
    fn from(error: RtcError) -> Self {
        Self::Description(error.to_string())
    }
}
