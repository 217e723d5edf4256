//! The receiving end of pipes: the source of a track whose publisher is at another node.
//!
//! Video is delivered in the order of sending, so a packet waits for the retransmission of earlier ones. No viewer could decode it sooner,
//! and viewers do not mistake the losses of the pipe for their own. Audio is delivered at once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::format::{Codec, CodecSpec, FormatParams, PayloadParams};
use str0m::media::Frequency;

use crate::dependencies::DependencyDescriptor;
use crate::packet::{AudioLevel, Packet, RtpFields};
use crate::pipe_channel::{Channels, KEEPALIVE_INTERVAL, MAX_WINDOW, PipeOutput, ROUTE_TIMEOUT, recovery_time};
use crate::pipe_format::{
    CachePolicy, Header, MAX_MISSING, Media, MessageType, Origin, ReceiverStatus, SenderStatus, StreamDescription,
};
use crate::sfu::{Datagram, Event};
use crate::tracks::Section;

/// Silence after which a pipe is reported.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Silence after which a pipe that has never worked is reported. The other end may get its command later than this one.
const SETUP_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval at which a status is repeated until the sender answers.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time for which a missing packet may still arrive out of order before it is requested.
const REORDER_TIME: Duration = Duration::from_millis(5);
/// Time beyond a round trip after which a missing packet is requested again. It grows with each request.
const REQUEST_BACKOFF: Duration = Duration::from_millis(20);

/// Input from a pipe for the track that it feeds.
#[derive(Clone)]
pub(crate) enum Delivery {
    /// The earlier packets have no relation to the following ones.
    Reset,
    /// Positions of the track's layers in the publisher's session description, from the lowest layer to the highest.
    Layers(Vec<u8>),
    /// Whether the publisher is an active speaker.
    Speaking(bool),
    /// Highest tier of the video that the sender passes on, which is limited while the sender is overloaded.
    Tier(u8),
    /// The sending node has held back a voice, so the gap before the next packet is no loss.
    Resume,
    /// The pipe has given up packets, so the next gap of any layer may never be repaired.
    Loss,
    /// A packet, whose `layer` is still the position in the publisher's session description.
    Packet(Box<Packet>, Origin, CachePolicy),
}

enum Slot {
    Missing {
        noticed_at: Instant,
        request_at: Instant,
        requests: u32,
    },
    /// A video packet that waits for earlier ones, with the time at which it was received.
    Waiting(Delivery, Instant),
    Done,
}

struct IncomingStream {
    id: u32,
    description_id: u32,
    format: PayloadParams,
    /// Counter of the first slot. All earlier packets have been delivered or given up.
    first: u64,
    /// State of each packet from the oldest missing one to the newest known one.
    slots: VecDeque<Slot>,
    /// `Media::resumptions` and counter of the newest audio packet.
    resumptions: Option<(u8, u64)>,
}

pub(crate) struct PipeReceiver {
    pub(crate) channels: Channels,
    source: Section,
    is_wanted: bool,
    /// Number of the latest subscription. Numbers start at random, so that those of two receivers differ.
    subscription: u32,
    stream: Option<IncomingStream>,
    /// Layers whose key frame request has not been sent yet, with one bit for each.
    keyframes: u8,
    round_trip: Duration,
    created_at: Instant,
    status_sent_at: Instant,
    next_status: Instant,
    /// Time at which a missing packet is to be requested or given up.
    next_recovery: Option<Instant>,
}

impl PipeReceiver {
    /// Create a receiver without pipes. `seed` is a random number.
    pub(crate) fn new(source: Section, seed: u32, now: Instant) -> Self {
        Self {
            channels: Channels::default(),
            source,
            is_wanted: false,
            subscription: seed,
            stream: None,
            keyframes: 0,
            round_trip: Duration::ZERO,
            created_at: now,
            status_sent_at: now,
            next_status: now,
            next_recovery: None,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.next_recovery.map_or(self.next_status, |due| due.min(self.next_status))
    }

    /// Send a status at the next call of `wake`.
    pub(crate) fn report_now(&mut self, now: Instant) {
        self.next_status = now;
    }

    /// Set whether the sender is to send media.
    pub(crate) fn set_wanted(&mut self, is_wanted: bool, deliveries: &mut Vec<Delivery>, now: Instant) {
        if std::mem::replace(&mut self.is_wanted, is_wanted) != is_wanted {
            self.subscription = self.subscription.wrapping_add(1);
            self.end_stream(deliveries);
            self.report_now(now);
        }
    }

    /// Request a key frame of the layer at this position in the publisher's session description.
    pub(crate) fn request_keyframe(&mut self, layer: u8, now: Instant) {
        self.keyframes |= 1 << layer;
        self.report_now(now);
    }

    pub(crate) fn wake(&mut self, deliveries: &mut Vec<Delivery>, output: &mut PipeOutput<'_>, now: Instant) {
        let mut missing = Vec::new();
        if self.next_recovery.take_if(|due| *due <= now).is_some()
            && let Some(stream) = &mut self.stream
        {
            stream.deliver(Some(recovery_time(self.round_trip)), deliveries, now);
            (missing, self.next_recovery) = stream.due_requests(self.round_trip, now);
        }
        if missing.is_empty() && now < self.next_status {
            return;
        }
        self.channels.measure_silence(output.events, now);
        let status = ReceiverStatus {
            clock: self.clock(now),
            round_trip: self.round_trip.as_millis().try_into().unwrap_or(u16::MAX),
            subscription: self.is_wanted.then_some(self.subscription),
            description_id: self.stream.as_ref().map(|stream| stream.description_id),
            keyframes: std::mem::take(&mut self.keyframes),
            missing,
        };
        let message = status.encode();
        for channel in &mut self.channels.0 {
            channel.send_status(MessageType::ReceiverStatus, &message, output.outbox);
            let timeout = if channel.is_established { SILENCE_TIMEOUT } else { SETUP_TIMEOUT };
            let is_silent = channel.silence >= timeout;
            if std::mem::replace(&mut channel.is_reported_silent, is_silent) != is_silent {
                output.events.push(if is_silent {
                    Event::PipeSilent(channel.id)
                } else {
                    Event::PipeRecovered(channel.id)
                });
            }
        }
        let has_hope = self.channels.0.iter().any(|channel| channel.silence < SETUP_TIMEOUT);
        self.status_sent_at = now;
        self.next_status = now + if has_hope { RETRY_INTERVAL } else { KEEPALIVE_INTERVAL };
    }

    /// Process a datagram of the sender. Return None if it is dropped.
    pub(crate) fn receive(
        &mut self,
        header: Header,
        datagram: &Datagram<'_>,
        buffer: &mut Vec<u8>,
        deliveries: &mut Vec<Delivery>,
        events: &mut Vec<Event>,
        now: Instant,
    ) -> Option<()> {
        match header.message_type {
            MessageType::Media => self.receive_media(header, datagram, buffer, deliveries, now),
            MessageType::SenderStatus => {
                let channel = self.channels.get(header.pipe)?;
                let status = SenderStatus::parse(channel.open_status(header, datagram.bytes, buffer)?)?;
                // The sender always follows the receiver's route. If both ends did so, they could swap two routes forever.
                if channel.route.is_none() || channel.silence >= ROUTE_TIMEOUT {
                    channel.follow(datagram);
                }
                if status.is_probe {
                    self.report_now(now); // a probe is no sign of life, because the way to the sender may be blocked
                } else {
                    channel.end_silence(now);
                    self.channels.establish(header.pipe, events);
                    let tier = status.tier;
                    self.apply_status(status, deliveries, now);
                    deliveries.push(Delivery::Tier(tier));
                }
                Some(())
            }
            MessageType::ReceiverStatus => None,
        }
    }

    fn apply_status(&mut self, status: SenderStatus, deliveries: &mut Vec<Delivery>, now: Instant) {
        if let Some(echo) = status.echo {
            let sample = Duration::from_millis(self.clock(now).wrapping_sub(echo).into()).min(SILENCE_TIMEOUT);
            self.round_trip = if self.round_trip.is_zero() { sample } else { (self.round_trip * 3 + sample) / 4 };
            let is_latest = echo == self.clock(self.status_sent_at);
            if is_latest && self.next_status > now && self.channels.0.len() == 1 {
                self.next_status = self.status_sent_at + KEEPALIVE_INTERVAL;
            }
        }
        let Some(id) = status.description_id.filter(|_| self.is_wanted) else { return self.end_stream(deliveries) };
        if let Some(description) = status.description {
            self.apply_description(id, description, deliveries);
        }
        deliveries.push(Delivery::Speaking(status.is_speaking));
        if self.stream.as_ref().is_some_and(|stream| stream.description_id == id) {
            self.expect(status.next_counter, deliveries, now);
        }
    }

    fn apply_description(&mut self, id: u32, description: StreamDescription, deliveries: &mut Vec<Delivery>) {
        let Some(clock_rate) = Frequency::new(description.clock_rate) else { return };
        let spec = CodecSpec {
            codec: Codec::from(description.codec.as_str()),
            clock_rate,
            channels: Some(description.channels).filter(|&channels| channels > 0),
            format: FormatParams::parse_line(&description.parameters),
        };
        let format = PayloadParams::new(description.payload_type.into(), None, spec);
        match self.stream.as_mut().filter(|stream| stream.id == description.stream) {
            Some(stream) => (stream.description_id, stream.format) = (id, format),
            None => {
                self.end_stream(deliveries);
                self.stream = Some(IncomingStream {
                    id: description.stream,
                    description_id: id,
                    format,
                    first: description.first_counter,
                    slots: VecDeque::new(),
                    resumptions: None,
                });
            }
        }
        deliveries.push(Delivery::Layers(description.layers));
    }

    fn end_stream(&mut self, deliveries: &mut Vec<Delivery>) {
        deliveries.extend(self.stream.take().map(|_| Delivery::Reset));
    }

    fn receive_media(
        &mut self,
        header: Header,
        datagram: &Datagram<'_>,
        buffer: &mut Vec<u8>,
        deliveries: &mut Vec<Delivery>,
        now: Instant,
    ) -> Option<()> {
        let channel = self.channels.get(header.pipe).filter(|channel| channel.is_established)?;
        let header = header.near(self.stream.as_ref().map_or(0, IncomingStream::end));
        let index = self.stream.as_ref().map_or(Some(0), |stream| header.counter.checked_sub(stream.first))?;
        let slot = self.stream.as_ref().and_then(|stream| stream.slots.get(usize::try_from(index).ok()?));
        // A retransmission has the age of the original, which would have arrived when its loss was noticed.
        let received_at = match slot {
            Some(Slot::Missing { noticed_at, .. }) => *noticed_at,
            Some(_) => return None,
            None => now,
        };
        let media = Media::parse(channel.open_media(header, datagram.bytes, buffer)?)?;
        if self.stream.as_ref().is_none_or(|stream| stream.description_id as u8 != media.description) {
            // The description was lost. The reply to a status repeats it, and the packet is then requested again.
            self.next_status = self.next_status.min(self.status_sent_at + self.round_trip + REQUEST_BACKOFF);
            return None;
        }
        channel.end_silence(now);
        self.expect(header.counter, deliveries, now);
        let stream = self.stream.as_mut()?;
        let slot = match to_packet(&media, self.source, stream.format, received_at, now) {
            Some(packet) if packet.is_audio() => {
                if stream.resumptions.is_none_or(|(_, newest)| newest < header.counter) {
                    let before = stream.resumptions.replace((media.resumptions, header.counter));
                    deliveries
                        .extend(before.filter(|&(count, _)| count != media.resumptions).map(|_| Delivery::Resume));
                }
                if stream.resumptions.is_some_and(|(count, _)| count == media.resumptions) {
                    deliveries.push(Delivery::Packet(Box::new(packet), media.origin, media.cache_policy));
                }
                Slot::Done
            }
            Some(packet) => Slot::Waiting(Delivery::Packet(Box::new(packet), media.origin, media.cache_policy), now),
            None => Slot::Done,
        };
        match stream.slots.get_mut((header.counter - stream.first) as usize) {
            Some(missing) => *missing = slot,
            None => stream.slots.push_back(slot),
        }
        stream.deliver(None, deliveries, now);
        Some(())
    }

    /// Record that all packets before the counter `end` have been sent.
    fn expect(&mut self, end: u64, deliveries: &mut Vec<Delivery>, now: Instant) {
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.end() <= end) else { return };
        if end - stream.first >= MAX_WINDOW as u64 {
            stream.deliver(Some(Duration::ZERO), deliveries, now);
            stream.first = stream.first.max(end.saturating_sub(MAX_WINDOW as u64 / 2));
        }
        if stream.end() < end {
            let request_at = now + REORDER_TIME;
            let missing = || Slot::Missing { noticed_at: now, request_at, requests: 0 };
            stream.slots.resize_with((end - stream.first) as usize, missing);
            self.next_recovery = Some(self.next_recovery.map_or(request_at, |due| due.min(request_at)));
        }
    }

    /// Return the time for `ReceiverStatus::clock`, which wraps around.
    fn clock(&self, now: Instant) -> u32 {
        now.saturating_duration_since(self.created_at).as_millis() as u32
    }
}

impl IncomingStream {
    /// Return the counter after the newest known packet.
    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Deliver the packets up to the first missing one. Give up packets that have been missing for the time `patience`.
    fn deliver(&mut self, patience: Option<Duration>, deliveries: &mut Vec<Delivery>, now: Instant) {
        while let Some(slot) = self.slots.front() {
            if matches!(slot, Slot::Missing { noticed_at, .. } if patience.is_none_or(|time| now < *noticed_at + time))
            {
                break;
            }
            if matches!(slot, Slot::Missing { .. }) && !matches!(deliveries.last(), Some(Delivery::Loss)) {
                deliveries.push(Delivery::Loss);
            }
            if let Some(Slot::Waiting(mut delivery, received_at)) = self.slots.pop_front() {
                if let Delivery::Packet(packet, ..) = &mut delivery {
                    packet.arrived += now - received_at; // otherwise the wait would count against the viewers' send queues
                }
                deliveries.push(delivery);
            }
            self.first += 1;
        }
    }

    /// Return the counters to request now, and the time of the next request or at which a packet is given up.
    fn due_requests(&mut self, round_trip: Duration, now: Instant) -> (Vec<u64>, Option<Instant>) {
        let (mut counters, mut next) = (Vec::new(), None);
        for (slot, counter) in self.slots.iter_mut().zip(self.first..) {
            let Slot::Missing { noticed_at, request_at, requests } = slot else { continue };
            if *request_at <= now && counters.len() < MAX_MISSING {
                *requests += 1;
                *request_at = now + round_trip + REQUEST_BACKOFF * *requests;
                counters.push(counter);
            }
            let due = (*request_at).min(*noticed_at + recovery_time(round_trip)).max(now + REORDER_TIME);
            next = Some(next.map_or(due, |next: Instant| next.min(due)));
        }
        (counters, next)
    }
}

/// Convert a message to a packet, with times by this node's clock. Return None if the payload is malformed.
fn to_packet(
    media: &Media<'_>,
    source: Section,
    format: PayloadParams,
    received_at: Instant,
    now: Instant,
) -> Option<Packet> {
    let age = Duration::from_millis(media.age.into());
    let fields = RtpFields {
        seq: media.seq,
        time: media.time,
        marker: media.marker,
        is_red: media.is_red,
        audio_level: media.audio_level.map(AudioLevel),
        has_congestion_control: false,
        dependencies: media.dependencies.and_then(DependencyDescriptor::new).map(Arc::new),
        payload: media.payload.into(),
        arrived: now.checked_sub(age)?,
    };
    let mut packet = Packet::new(fields, source, media.layer, format)?;
    let (arrived, delay) =
        (received_at.checked_sub(age)?, Duration::from_micros(250) * media.capture_delay.unsigned_abs().into());
    packet.captured = if media.capture_delay < 0 { arrived + delay } else { arrived.checked_sub(delay)? };
    Some(packet)
}
