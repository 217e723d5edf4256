//! The sending end of pipes: passes the packets of one local track to one other node while that node wants them.
//!
//! Counters and the retransmission history belong to the sender and not to a pipe, so a pipe that replaces another continues its stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::format::PayloadParams;

use crate::outbox::Outbox;
use crate::packet::Packet;
use crate::pipe_channel::{Channels, KEEPALIVE_INTERVAL, MAX_WINDOW, PipeOutput, ROUTE_TIMEOUT, recovery_time};
use crate::pipe_format::{
    CachePolicy, Header, Media, MessageType, Origin, PipeId, ReceiverStatus, SenderStatus, StreamDescription,
};
use crate::sfu::Datagram;
use crate::tracks::{FULL_TIER, Section, Tracks};

/// Silence of the receiver after which no more media are sent.
const SUBSCRIPTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause in a video after which a status reveals whether the last packets were lost.
const TAIL_DELAY: Duration = Duration::from_millis(100);
/// Pace of cached packets, about 75 Mbit/s. A whole cache at once would overflow the receiver's socket.
const BURST_PACKETS: usize = 32;
const BURST_INTERVAL: Duration = Duration::from_millis(4);
/// Credit that a retransmission costs. Each new packet earns 1, so that retransmissions add at most half to a congested path.
const RETRANSMISSION_COST: usize = 2;
const MAX_CREDIT: usize = 2048;

/// A packet with what its track knows about it.
pub(crate) struct OutgoingPacket {
    pub(crate) packet: Arc<Packet>,
    /// Position of the packet's layer in the publisher's session description.
    pub(crate) layer: u8,
    /// Number of simulcast layers of the track.
    pub(crate) layer_count: usize,
    pub(crate) origin: Origin,
    pub(crate) cache_policy: CachePolicy,
}

struct CurrentStream {
    description: StreamDescription,
    format: PayloadParams,
}

pub(crate) struct PipeSender {
    pub(crate) channels: Channels,
    pub(crate) source: Option<Section>,
    /// Latest `ReceiverStatus::subscription`.
    subscription: Option<u32>,
    stream: Option<CurrentStream>,
    /// Id of the latest description. Ids start at a random number, so that the ids of two senders differ.
    description_id: u32,
    /// Id of the description that the receiver has.
    confirmed_id: Option<u32>,
    /// Cached packets that wait for their turn, followed by the live packets that have arrived since.
    queue: VecDeque<OutgoingPacket>,
    /// Sent `Media` messages with their times, up to the counter before `next_counter`.
    history: VecDeque<(Vec<u8>, Instant)>,
    next_counter: u64,
    credit: usize,
    round_trip: Duration,
    resumptions: u8,
    next_burst: Instant,
    next_keepalive: Instant,
    /// Time at which a status follows the latest video packet, unless another packet is sent first.
    tail_due: Option<Instant>,
}

impl PipeSender {
    /// Create a sender without pipes. `seed` is a random number.
    pub(crate) fn new(seed: u32, now: Instant) -> Self {
        Self {
            channels: Channels::default(),
            source: None,
            subscription: None,
            stream: None,
            description_id: seed,
            confirmed_id: None,
            queue: VecDeque::new(),
            history: VecDeque::new(),
            next_counter: 0,
            credit: MAX_CREDIT,
            round_trip: Duration::ZERO,
            resumptions: 0,
            next_burst: now,
            next_keepalive: now,
            tail_due: None,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        let burst = (!self.queue.is_empty()).then_some(self.next_burst);
        burst.into_iter().chain(self.tail_due).fold(self.next_keepalive, Instant::min)
    }

    /// Probe the routes of a new pipe at the next call of `wake`.
    pub(crate) fn probe_now(&mut self, now: Instant) {
        self.next_keepalive = now;
    }

    pub(crate) fn wake(&mut self, tracks: &Tracks, output: &mut PipeOutput<'_>, now: Instant) {
        if self.next_keepalive <= now {
            self.next_keepalive = now + KEEPALIVE_INTERVAL;
            self.channels.measure_silence(output.events, now);
            if self.channels.established().is_none_or(|channel| channel.silence >= SUBSCRIPTION_TIMEOUT) {
                self.subscription = None;
                self.end_stream();
            }
            let probe = SenderStatus { is_probe: true, ..self.status(tracks) }.encode();
            for channel in &mut self.channels.0 {
                if !channel.is_established || channel.silence >= ROUTE_TIMEOUT {
                    channel.send_status(MessageType::SenderStatus, &probe, output.outbox);
                }
            }
            self.trim_history(now);
        }
        if !self.queue.is_empty() && self.next_burst <= now {
            self.next_burst = now + BURST_INTERVAL;
            (0..BURST_PACKETS).for_each(|_| self.send_queued(tracks, output.outbox, now));
        }
        if self.tail_due.take_if(|due| *due <= now).is_some() {
            self.send_status(&self.status(tracks), output.outbox);
        }
    }

    /// Process a datagram of the receiver. Return None if it is dropped.
    pub(crate) fn receive(
        &mut self,
        header: Header,
        datagram: &Datagram<'_>,
        buffer: &mut Vec<u8>,
        tracks: &mut Tracks,
        output: &mut PipeOutput<'_>,
        now: Instant,
    ) -> Option<()> {
        let channel = self.channels.get(header.pipe).filter(|_| header.message_type == MessageType::ReceiverStatus)?;
        let status = ReceiverStatus::parse(channel.open_status(header, datagram.bytes, buffer)?)?;
        channel.follow(datagram);
        channel.end_silence(now);
        self.channels.establish(header.pipe, output.events);
        self.round_trip = Duration::from_millis(status.round_trip.into());
        self.confirmed_id = status.description_id;
        if std::mem::replace(&mut self.subscription, status.subscription) != status.subscription {
            self.restart(tracks, now);
        }
        self.send_status(&SenderStatus { echo: Some(status.clock), ..self.status(tracks) }, output.outbox);
        if let Some(source) = self.source.filter(|_| status.keyframes != 0) {
            tracks.request_layers(source, status.keyframes, now);
        }
        for counter in status.missing {
            self.retransmit(counter, output.outbox);
        }
        Some(())
    }

    /// Begin a new stream with the cached packets of the source, if the receiver wants media.
    pub(crate) fn restart(&mut self, tracks: &mut Tracks, now: Instant) {
        self.end_stream();
        if let Some(source) = self.source.filter(|_| self.subscription.is_some()) {
            self.queue = tracks.start_pipe(source, now).into();
        }
    }

    fn end_stream(&mut self) {
        (self.stream, self.tail_due, self.queue) = (None, None, VecDeque::new());
        self.history.clear();
    }

    /// Mark the following packets as the continuation of a voice that the node has held back.
    pub(crate) fn resume(&mut self) {
        self.resumptions = self.resumptions.wrapping_add(1);
    }

    /// Send a live packet of the source, if the receiver wants media.
    pub(crate) fn send(&mut self, packet: &Arc<Packet>, tracks: &Tracks, outbox: &mut Outbox, now: Instant) {
        if self.subscription.is_some() {
            // One packet leaves for each that enters, so that the queue cannot grow.
            self.queue.extend(tracks.outgoing(packet.clone(), Origin::Live, now));
            self.send_queued(tracks, outbox, now);
        }
    }

    fn send_queued(&mut self, tracks: &Tracks, outbox: &mut Outbox, now: Instant) {
        let Some(outgoing) = self.queue.pop_front() else { return };
        let packet = &*outgoing.packet;
        let is_described = self.stream.as_ref().is_some_and(|stream| {
            stream.format == packet.format && stream.description.layers.len() >= outgoing.layer_count
        });
        if !is_described {
            self.describe(packet, tracks);
            self.send_status(&self.status(tracks), outbox);
        }
        let quarters = |later: Instant, earlier| (later.saturating_duration_since(earlier).as_micros() / 250) as i16;
        let media = Media {
            description: self.description_id as u8,
            origin: outgoing.origin,
            cache_policy: outgoing.cache_policy,
            layer: outgoing.layer,
            resumptions: self.resumptions,
            marker: packet.marker,
            is_red: packet.primary_offset.is_some(),
            seq: packet.seq,
            time: packet.time,
            age: now.saturating_duration_since(packet.arrived).as_millis().try_into().unwrap_or(u16::MAX),
            capture_delay: quarters(packet.arrived, packet.captured) - quarters(packet.captured, packet.arrived),
            audio_level: packet.audio_level.map(|level| level.0),
            dependencies: packet.dependencies.as_ref().map(|descriptor| descriptor.as_bytes()),
            payload: &packet.payload,
        };
        let message = media.encode();
        if let Some(channel) = self.channels.established() {
            channel.send_media(self.next_counter, &message, outbox);
        }
        self.history.push_back((message, now));
        self.next_counter += 1;
        self.credit = MAX_CREDIT.min(self.credit + 1);
        self.tail_due = (!packet.is_audio()).then(|| now + TAIL_DELAY);
        self.trim_history(now);
    }

    /// Make a new description for the codec of a packet, and begin a stream if there is none.
    fn describe(&mut self, packet: &Packet, tracks: &Tracks) {
        self.description_id = self.description_id.wrapping_add(1);
        let (stream, first_counter) = match &self.stream {
            Some(CurrentStream { description, .. }) => (description.stream, description.first_counter),
            None => (self.description_id, self.next_counter),
        };
        let spec = packet.format.spec();
        let description = StreamDescription {
            stream,
            first_counter,
            payload_type: *packet.format.pt(),
            clock_rate: spec.clock_rate.get(),
            channels: spec.channels.unwrap_or(0),
            layers: tracks.layer_order(packet.source),
            codec: spec.codec.to_string(),
            parameters: spec.format.to_string(),
        };
        self.stream = Some(CurrentStream { description, format: packet.format });
    }

    fn retransmit(&mut self, counter: u64, outbox: &mut Outbox) {
        let oldest = self.next_counter - self.history.len() as u64;
        if let Some(index) = counter.checked_sub(oldest).and_then(|index| usize::try_from(index).ok())
            && let Some((message, _)) = self.history.get(index)
            && let Some(channel) = self.channels.established()
            && let Some(credit) = self.credit.checked_sub(RETRANSMISSION_COST)
        {
            self.credit = credit;
            channel.send_media(counter, message, outbox);
        }
    }

    fn trim_history(&mut self, now: Instant) {
        let max_age = recovery_time(self.round_trip) + self.round_trip + TAIL_DELAY;
        while self.history.len() > MAX_WINDOW || self.history.front().is_some_and(|&(_, at)| now > at + max_age) {
            self.history.pop_front();
        }
    }

    fn status(&self, tracks: &Tracks) -> SenderStatus {
        let unconfirmed = self.stream.as_ref().filter(|_| self.confirmed_id != Some(self.description_id));
        SenderStatus {
            echo: None,
            is_probe: false,
            is_speaking: self.source.is_some_and(|source| tracks.is_speaking(source)),
            tier: self.source.map_or(FULL_TIER, |source| tracks.piped_tier(source)),
            next_counter: self.next_counter,
            description_id: self.stream.is_some().then_some(self.description_id),
            description: unconfirmed.map(|stream| stream.description.clone()),
        }
    }

    fn send_status(&mut self, status: &SenderStatus, outbox: &mut Outbox) {
        let id: Option<PipeId> = self.channels.established().map(|channel| channel.id);
        if let Some(channel) = id.and_then(|id| self.channels.get(id)) {
            channel.send_status(MessageType::SenderStatus, &status.encode(), outbox);
        }
    }
}
