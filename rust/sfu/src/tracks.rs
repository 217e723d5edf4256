//! Published tracks with their layers and subscribers, the layer that each subscriber receives, and key frame requests.

mod shedding;

use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::{HashMap, HashSet};
use str0m::format::Codec;
use str0m::media::Mid;
use str0m::rtp::Ssrc;

pub(crate) use self::shedding::FULL_TIER;
use self::shedding::VideoLimit;
use crate::bitrate_allocator::VideoDemand;
use crate::bitrate_meter::BitrateMeter;
use crate::dependencies::DependencyReader;
use crate::downtrack::{Downtrack, ForwardingAction, LayerPreference, LayerSelectionReason, LayerStatus};
use crate::frames::PendingFrames;
use crate::keyframe_cache::{CacheUsage, KeyframeCache, MAX_TRACK_BYTES};
use crate::packet::{IncomingPacket, Packet};
use crate::parameter_sets::ParameterSets;
use crate::peer::PeerId;
use crate::peers::Peers;
use crate::pipe_format::{MAX_LAYERS, Origin};
use crate::pipe_receiver::Delivery;
use crate::pipe_sender::OutgoingPacket;
use crate::publisher_clock::PublisherClock;
use crate::splicer::Splicer;
use crate::working_set::WorkingSet;

/// Limits of the interval between key frame requests for one layer, however many subscribers wait for one.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(500);
const MAX_REQUEST_INTERVAL: Duration = Duration::from_secs(2);
/// Share of each subscriber in the interval between key frame requests. A key frame for one newcomer goes to the whole audience.
const REQUEST_INTERVAL_PER_SUBSCRIBER: Duration = Duration::from_millis(5);
/// Time without a packet after which a video counts as a still picture, whose next packet may be far away.
const STILL_AFTER: Duration = Duration::from_millis(250);
/// Minimum interval between key frame requests that only serve a layer switch. Browsers drop frames to make up for the size of key frames:
/// with a key frame every 0.5 s, a small layer freezes for 0.4 s each time.
const SWITCH_INTERVAL: Duration = Duration::from_millis(1_000);
/// Interval at which the layers of a track are checked for activity.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);
/// Time without a packet after which a layer is inactive, provided that the other layers have sent `INACTIVE_FRAMES` frames meanwhile.
const INACTIVE_AFTER: Duration = Duration::from_millis(500);
const INACTIVE_FRAMES: u64 = 8;
/// Silence before a gap from which a key frame is requested at once, without waiting for the end of the gap's repair.
const MAX_GAP: Duration = Duration::from_millis(500);
/// Bitrate assumed for the lowest layer until the bitrate has been measured, in bits per second.
const ASSUMED_BITRATE: f64 = 150e3;
/// Number of consecutive key frames from which a layer counts as having no other frames. Two in a row can be answers to requests.
const INTRA_ONLY_AFTER: u8 = 3;
/// Assumed ratio between the bitrates of adjacent simulcast layers.
const LAYER_FACTOR: f64 = 3.3;
/// Minimum number of subscribers at which packets are buffered until their frame is complete. Smaller calls get each packet at once.
const MANY_SUBSCRIBERS: usize = 8;
/// Maximum number of subscribers in the working set of a microphone. In larger rooms, most microphones are not forwarded.
const MAX_PREFETCHED_SUBSCRIBERS: usize = 4;
/// Maximum time between key frames of different layers that count as the same captured frame, so that their sizes can be compared.
const SAME_FRAME: Duration = Duration::from_millis(200);

/// One media section of a peer's session description. It sends or receives one track.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Section {
    /// Peer that the session description belongs to.
    pub peer: PeerId,
    /// Identification tag of the section (`a=mid`).
    pub mid: Mid,
}

/// Track that a publisher's section or a pipe delivers, and its subscribers.
#[derive(Default)]
struct Track {
    /// Simulcast layers in ascending order. A layer that has not sent anything yet has no `sender`.
    layers: Vec<Layer>,
    /// Spatial layers in ascending order, if the track is a single VP9 or AV1 stream (SVC). Subscribers then choose among these layers.
    spatial_layers: Vec<LayerActivity>,
    /// Whether the track is AV1 with SVC. Browsers cannot decode several of its spatial layers without the dependency descriptor.
    needs_dependency_descriptor: bool,
    is_audio: bool,
    /// Whether the application has paused the track, whose video must then not be cached.
    is_paused: bool,
    /// Whether the track comes from another node or shard.
    is_piped: bool,
    /// Whether the publisher of a piped track is an active speaker.
    is_speaking: bool,
    /// Number of frames received in all layers.
    frames: u64,
    downtracks: Vec<Section>,
    /// Number of subscribers on other shards.
    subscribers_elsewhere: usize,
    /// Subscribers that may wait for a key frame.
    waiting: HashSet<Section>,
    /// Index in `downtracks` at which the latest fan-out started. The index rotates, so that no subscriber is always served last.
    first: usize,
    reviewed_at: Option<Instant>,
    /// Whether the publisher adapts its bitrate to the feedback of the node.
    has_congestion_control: bool,
    /// Limit of the video, or None unless this shard is overloaded.
    limit: Option<VideoLimit>,
    /// Highest tier that the track's pipe delivers, or None unless its sender is overloaded.
    upstream_tier: Option<u8>,
    /// Arrival time of the latest packet that was dropped because of `limit`.
    shed_at: Option<Instant>,
    /// Time of the latest change of `limit` or `upstream_tier`.
    limit_changed_at: Option<Instant>,
}

/// One simulcast layer of a video, or an audio track.
#[derive(Default)]
struct Layer {
    /// Position of the layer in the publisher's session description.
    index: usize,
    /// SSRC that the layer is sent with. str0m may know several for one layer, and a key frame request must reach the active one.
    sender: Option<Ssrc>,
    /// Highest extended sequence number received.
    newest: u64,
    /// Capture time of the packet `newest`.
    captured: Option<Instant>,
    /// Whether the track's pipe has given up packets since the layer's latest one.
    follows_pipe_loss: bool,
    /// Whether the layer needs a key frame, unless one follows among the packets that are being released together.
    is_broken: bool,
    splicer: Splicer,
    activity: LayerActivity,
    dependencies: DependencyReader,
    parameter_sets: ParameterSets,
    /// RTP timestamp of the latest key frame. `keyframe_bytes` counts the received bytes of that frame.
    keyframe: Option<u32>,
    keyframe_bytes: usize,
    /// Number of key frames since the latest packet of any other frame.
    consecutive_keyframes: u8,
    /// Resolution as width times height, for sorting the layers. None unless the codec is VP8.
    pixels: Option<usize>,
    /// Whether the latest key frame has been received completely.
    is_keyframe_whole: bool,
    /// Time of the latest key frame request.
    requested_at: Option<Instant>,
    /// Arrival time of the latest key frame. Browsers send key frames for all layers, whichever was requested.
    keyframe_at: Option<Instant>,
    /// Whether a receiver cannot decode the layer without a new key frame.
    needs_keyframe: bool,
    cache: KeyframeCache,
}

/// Bitrate and latest packet of a simulcast or spatial layer.
#[derive(Default)]
struct LayerActivity {
    /// Meter for the bitrate that a subscriber of the layer receives. Key frames are not counted.
    meter: BitrateMeter,
    last_packet: Option<Instant>,
    /// Frame count of the whole track at this layer's latest packet, for detecting that the layer has stopped while others continue.
    frames_at_last_packet: u64,
}

/// A quality that a subscriber can receive: a simulcast or spatial layer with its temporal layers up to `temporal`.
#[derive(Clone, Copy)]
struct VideoQualityLevel {
    layer: u8,
    temporal: u8,
    /// Bitrate in bits per second.
    rate: f64,
}

/// All published tracks and their downtracks.
#[derive(Default)]
pub(crate) struct Tracks {
    /// Number of forwarded frames, counted once for each receiver.
    pub(crate) forwarded: u64,
    /// Time at which the next key frame request to a publisher is due, or None if no request is pending.
    next_request: Option<Instant>,
    /// Layer changes by subscriber section that the SFU has not yet emitted as events.
    pub(crate) layer_changes: Vec<(Section, LayerStatus)>,
    /// Active speakers, whose videos get bandwidth before other videos of the same priority.
    pub(crate) speaking: HashSet<PeerId>,
    by_source: HashMap<Section, Track>,
    pending_frames: PendingFrames,
    /// Key frame requests for piped tracks that the SFU has not yet passed on: the source, and `Layer::index`.
    pub(crate) pipe_requests: Vec<(Section, u8)>,
    /// Sources that have lost their last subscriber. The SFU drains the list, and closes the pipes from other shards.
    pub(crate) abandoned: Vec<Section>,
    /// Sources whose limit has changed. The SFU drains the list, and tells publishers and other shards.
    pub(crate) limit_changes: Vec<Section>,
    /// Whether the shard has recently been behind with its work, so that no subscriber may get a higher layer.
    is_behind: bool,
    /// Sources that may have come to need a key frame. Checking all tracks instead would take quadratic time on a busy node.
    may_need_keyframes: HashSet<Section>,
    /// Sources that are checked again at `next_request`.
    deferred_requests: HashSet<Section>,
    /// Subscribers whose bandwidth is to be divided again, once for all changes of a turn. `changed_at` is the time of the first change.
    changed_subscribers: HashSet<PeerId>,
    changed_at: Option<Instant>,
    /// Sections of each peer that are keys of `by_source` or `downtracks`.
    sections: HashMap<PeerId, Vec<Mid>>,
    downtracks: HashMap<Section, Downtrack>,
    /// Section and simulcast layer of each SSRC of each publisher.
    senders: HashMap<(PeerId, Ssrc), (Mid, u8)>,
    clocks: HashMap<PeerId, PublisherClock>,
    cache_usage: CacheUsage,
}

impl Tracks {
    pub(crate) fn new(cache_usage: CacheUsage, forwarded: u64) -> Self {
        Self { cache_usage, forwarded, ..Self::default() }
    }

    /// Return the latest time for the next call of `wake`.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        [self.changed_at, self.next_request, self.pending_frames.deadline()].into_iter().flatten().min()
    }

    /// Apply changed subscriptions, forward incomplete frames that have waited long enough, and send due key frame requests.
    pub(crate) fn wake(&mut self, peers: &mut Peers, now: Instant) {
        self.allocate_changed(peers, now);
        while let Some(packets) = self.pending_frames.pop_due(now) {
            self.fan_out(packets.as_slice(), peers, now);
        }
        if self.next_request.take_if(|due| *due <= now).is_some() {
            for source in self.deferred_requests.drain() {
                for layer in self.by_source.get_mut(&source).into_iter().flat_map(|track| &mut track.layers) {
                    layer.needs_keyframe |= std::mem::take(&mut layer.is_broken);
                }
                self.may_need_keyframes.insert(source);
            }
        }
        self.request_keyframes(peers, now);
    }

    /// Return the track of a source, which is created if it is new.
    fn track(&mut self, source: Section) -> &mut Track {
        self.by_source.entry(source).or_insert_with(|| {
            self.sections.entry(source.peer).or_default().push(source.mid);
            Track::default()
        })
    }

    /// Make a section receive the track `source`, in place of any other track.
    pub(crate) fn subscribe(&mut self, source: Section, section: Section, now: Instant) {
        if self.downtracks.get(&section).is_some_and(|known| known.source == source && known.position.is_some()) {
            return;
        }
        self.remove_from_track(section);
        let subscribers = &mut self.track(source).downtracks;
        let position = subscribers.len();
        subscribers.push(section);
        let downtrack = self.downtracks.entry(section).or_insert_with(|| {
            self.sections.entry(section.peer).or_default().push(section.mid);
            Downtrack::new(source)
        });
        (downtrack.source, downtrack.position) = (source, Some(position));
        downtrack.restart();
        self.mark_changed(section.peer, now);
    }

    /// End the subscription of a section, unless the section has another source by now.
    pub(crate) fn unsubscribe(&mut self, source: Section, section: Section, now: Instant) {
        if self.downtracks.get(&section).is_some_and(|downtrack| downtrack.source == source) {
            self.remove_from_track(section);
            self.mark_changed(section.peer, now);
        }
    }

    fn remove_from_track(&mut self, section: Section) -> Option<()> {
        let downtrack = self.downtracks.get_mut(&section)?;
        downtrack.is_started = false;
        let position = downtrack.position.take()?;
        let track = self.by_source.get_mut(&downtrack.source)?;
        track.waiting.remove(&section);
        track.downtracks.swap_remove(position);
        self.abandoned.extend(track.downtracks.is_empty().then_some(downtrack.source));
        self.downtracks.get_mut(track.downtracks.get(position)?)?.position = Some(position);
        Some(())
    }

    fn mark_changed(&mut self, subscriber: PeerId, now: Instant) {
        self.changed_subscribers.insert(subscriber);
        self.changed_at.get_or_insert(now);
    }

    /// Divide the bandwidth of the subscribers whose subscriptions or preferences have changed.
    fn allocate_changed(&mut self, peers: &mut Peers, now: Instant) {
        if self.changed_at.take().is_some() {
            for id in std::mem::take(&mut self.changed_subscribers) {
                self.allocate_bandwidth(id, peers, now);
            }
            self.request_keyframes(peers, now);
        }
    }

    /// Set whether a source is paused. A pause empties its caches.
    pub(crate) fn set_paused(&mut self, source: Section, is_paused: bool) {
        let track = self.track(source);
        track.is_paused = is_paused;
        if is_paused {
            track.layers.iter_mut().for_each(|layer| layer.cache.clear());
        }
    }

    /// Set the highest layers and the priority that a subscriber wants for one downtrack.
    pub(crate) fn set_preference(&mut self, section: Section, preference: LayerPreference, now: Instant) {
        let Some(downtrack) = self.downtracks.get_mut(&section) else { return };
        downtrack.preference = preference;
        self.mark_changed(section.peer, now);
    }

    /// Choose the layers for the subscribers of a track again, by reallocating their bandwidth. Unless the track `has_changed`, skip the
    /// subscribers that the review of another track has just covered: each allocation visits all videos of its subscriber.
    fn review(&mut self, source: Section, has_changed: bool, peers: &mut Peers, now: Instant) {
        let Some(track) = self.by_source.get_mut(&source) else { return };
        track.reviewed_at = Some(now);
        self.may_need_keyframes.insert(source);
        let is_due = |&id: &PeerId| {
            let Some(peer) = peers.get(id) else { return false };
            let is_due = has_changed || peer.reviewed_at.is_none_or(|at| now >= at + REVIEW_INTERVAL);
            if is_due {
                peer.reviewed_at = Some(now);
            }
            is_due
        };
        let receivers: Vec<PeerId> = track.downtracks.iter().map(|downtrack| downtrack.peer).filter(is_due).collect();
        for id in receivers {
            self.allocate_bandwidth(id, peers, now);
        }
    }

    /// Divide a subscriber's bandwidth among its videos. Return whether it now waits for a key frame of another layer.
    pub(crate) fn allocate_bandwidth(&mut self, id: PeerId, peers: &mut Peers, now: Instant) -> bool {
        let Some(peer) = peers.get(id) else { return false };
        let (mut audio, mut needed) = (0.0, 0.0);
        let (mut sections, mut demands) = (Vec::new(), Vec::new());
        peer.egress.bursty_sections.clear();
        for (&mid, stream) in &peer.egress.streams {
            let section = Section { peer: id, mid };
            let Some(downtrack) = self.downtracks.get_mut(&section).filter(|downtrack| downtrack.gets_media()) else {
                continue;
            };
            let Some(track) = self.by_source.get(&downtrack.source) else { continue };
            let mut preference = downtrack.preference;
            if track.needs_dependency_descriptor && !stream.has_dependency_descriptor() {
                preference.spatial = 0;
            }
            let allowed_layers = track.allowed_layers(downtrack);
            let steps = track.steps(preference, allowed_layers, now);
            let Some(&first) = steps.first() else {
                if allowed_layers != usize::MAX {
                    self.layer_changes.extend(downtrack.pause_for_overload().map(|status| (section, status)));
                }
                continue;
            };
            if track.is_audio {
                audio += first.rate;
                downtrack.target = Some(0);
                continue;
            }
            // For a new subscriber, the bitrate of the lowest layer is assumed.
            let present = match (downtrack.target, downtrack.reported) {
                (None, Some(_)) => 0,
                (target, _) => {
                    let current = (target.unwrap_or(first.layer), downtrack.temporal_limit);
                    steps.partition_point(|step| (step.layer, step.temporal) <= current).max(1)
                }
            };
            needed += present.checked_sub(1).map_or(0.0, |top| steps[top].rate);
            let is_speaking = track.is_speaking || self.speaking.contains(&downtrack.source.peer);
            // Slides come before the cameras of the same priority, because blurred text is useless and sharp slides cost little.
            let is_bursty = track.choices().any(|layer| layer.meter.is_bursty());
            peer.egress.bursty_sections.extend(is_bursty.then_some(mid));
            let rank = 4 * u16::from(downtrack.preference.priority) + 2 * u16::from(is_bursty) + u16::from(is_speaking);
            demands.push(VideoDemand {
                rank,
                steps: steps.iter().map(|step| step.rate).collect(),
                lowest_layer_steps: steps.partition_point(|step| step.layer == first.layer),
                present,
            });
            sections.push((section, steps));
        }
        let counts = peer.egress.allocate(audio, needed, &demands, !self.is_behind, now);
        if peer.egress.is_busy(now) {
            peers.schedule(id, now);
        }
        let mut waits = false;
        for ((section, steps), count) in sections.into_iter().zip(counts) {
            let Some(downtrack) = self.downtracks.get_mut(&section) else { continue };
            let Some(track) = self.by_source.get(&downtrack.source) else { continue };
            let top = track.choices().count().saturating_sub(1);
            let step = count.checked_sub(1).map(|top| steps[top]);
            let target = step.map(|step| step.layer);
            waits |= target.is_some() && target != downtrack.target;
            downtrack.target = target;
            downtrack.is_started &= target.is_some();
            downtrack.temporal_limit = step.map_or(u8::MAX, |step| step.temporal);
            let wanted = downtrack.preference.spatial.min(top as u8);
            let reason = match target {
                _ if count < steps.len() && self.is_behind => LayerSelectionReason::Overload,
                _ if count < steps.len() => LayerSelectionReason::Bandwidth,
                Some(layer) if layer == wanted => LayerSelectionReason::Requested,
                _ if track.withholds(wanted, downtrack, now) => LayerSelectionReason::Overload,
                _ => LayerSelectionReason::Publisher,
            };
            if downtrack.awaits_keyframe() {
                self.expect_keyframe(section);
            } else if top > 0 || downtrack.reported.is_some() || count < steps.len() {
                let spatial = target.map_or(-1, |layer| layer as i8);
                let status = LayerStatus { spatial, temporal: downtrack.highest_temporal(), reason };
                if downtrack.reported.replace(status) != Some(status) {
                    self.layer_changes.push((section, status));
                }
            }
        }
        waits
    }

    /// Make the next call of `request_keyframes` check whether a subscriber's section needs a key frame.
    fn expect_keyframe(&mut self, section: Section) {
        if let Some(downtrack) = self.downtracks.get(&section).filter(|downtrack| downtrack.position.is_some())
            && let Some(track) = self.by_source.get_mut(&downtrack.source)
        {
            track.waiting.insert(section);
            self.may_need_keyframes.insert(downtrack.source);
        }
    }

    /// Request key frames for a subscriber that has just connected. Earlier ones would not have reached the subscriber.
    pub(crate) fn record_connected(&mut self, id: PeerId, peers: &mut Peers, now: Instant) {
        for mid in self.sections.get(&id).cloned().unwrap_or_default() {
            self.expect_keyframe(Section { peer: id, mid });
        }
        self.request_keyframes(peers, now);
    }

    /// Request key frames from publishers for all layers that subscribers wait for, subject to the minimum intervals.
    pub(crate) fn request_keyframes(&mut self, peers: &mut Peers, now: Instant) {
        if self.may_need_keyframes.is_empty() {
            return;
        }
        for source in std::mem::take(&mut self.may_need_keyframes) {
            let Some(track) = self.by_source.get_mut(&source) else { continue };
            let is_local_video = peers.get(source.peer).is_some_and(|peer| peer.may_send_video(source.mid));
            if !(is_local_video || track.is_piped && !track.is_audio) {
                continue;
            }
            track.waiting.retain(|section| {
                self.downtracks.get(section).is_some_and(Downtrack::awaits_keyframe)
                    && peers.get(section.peer).is_some_and(|peer| peer.egress.is_open())
            });
            let (is_scalable, request_interval) = (track.is_scalable(), track.request_interval());
            let received_layers = (0..track.layers.len()).take_while(|&index| !track.sheds_layer(index)).count();
            for (index, layer) in track.layers.iter_mut().enumerate().take(received_layers) {
                let Some(sender) = layer.sender else { continue };
                let waiting = track.waiting.iter().filter_map(|section| {
                    let downtrack = self.downtracks.get(section)?;
                    (is_scalable || downtrack.target.map(usize::from) == Some(index)).then_some(downtrack.is_started)
                });
                let all_are_switching = waiting.reduce(|all, is_started| all && is_started);
                let (last, interval) = match all_are_switching {
                    None if !layer.needs_keyframe => continue,
                    Some(true) if !layer.needs_keyframe => {
                        (layer.requested_at.max(layer.keyframe_at), SWITCH_INTERVAL.max(request_interval))
                    }
                    _ => (layer.requested_at, request_interval),
                };
                let mut due = last.map_or(now, |at| at + interval);
                if due <= now {
                    match peers.get(source.peer) {
                        Some(peer) => peer.request_keyframe(sender),
                        None => self.pipe_requests.push((source, layer.index as u8)),
                    }
                    peers.mark_for_poll(source.peer);
                    (layer.requested_at, layer.needs_keyframe) = (Some(now), false);
                    layer.cache.record_request(now);
                    due = now + request_interval; // repeat the request until a key frame arrives, because feedback can be lost
                }
                self.deferred_requests.insert(source);
                self.next_request = Some(self.next_request.map_or(due, |next| next.min(due)));
            }
        }
    }

    /// Return the section and the layer that an SSRC of a publisher belongs to.
    fn find_layer(&mut self, from: PeerId, ssrc: Ssrc, peers: &mut Peers) -> Option<(Section, u8)> {
        if let Some(&(mid, layer)) = self.senders.get(&(from, ssrc)) {
            return Some((Section { peer: from, mid }, layer));
        }
        let peer = peers.get(from)?;
        let (mid, layer, count) = peer.ingress.locate_stream(ssrc, &mut peer.rtc)?;
        let source = Section { peer: from, mid };
        let track = self.add_layers(source, 0..count.clamp(layer + 1, MAX_LAYERS));
        let layer = track.layers.iter().position(|other| other.index == layer)?;
        if let Some(before) = track.layers[layer].sender.replace(ssrc) {
            track.layers[layer].splicer.restart();
            track.layers[layer].requested_at = None; // the new SSRC has not been asked yet
            self.senders.remove(&(from, before));
        }
        self.senders.insert((from, ssrc), (mid, layer as u8));
        Some((source, layer as u8))
    }

    /// Append the layers with these positions in the publisher's session description that a track does not have yet. Return the track.
    fn add_layers(&mut self, source: Section, indexes: impl Iterator<Item = usize>) -> &mut Track {
        let usage = self.cache_usage.clone();
        let track = self.track(source);
        for index in indexes {
            if track.layers.iter().all(|layer| layer.index != index) {
                track.layers.push(Layer { index, cache: KeyframeCache::new(&usage), ..Layer::default() });
            }
        }
        track
    }

    /// Make a section wait for the next key frame, because its queued video was too old and has been dropped.
    pub(crate) fn interrupt(&mut self, section: Section) {
        if let Some(downtrack) = self.downtracks.get_mut(&section) {
            (downtrack.is_started, downtrack.cached_starts) = (false, 0); // cached video would be even older
            self.expect_keyframe(section);
        }
    }

    /// Restart forwarding of a paused source, so that its subscribers see no gap in the sequence numbers.
    pub(crate) fn resume(&mut self, source: Section) {
        for section in self.by_source.get(&source).into_iter().flat_map(|track| &track.downtracks) {
            if let Some(downtrack) = self.downtracks.get_mut(section) {
                downtrack.is_started = false;
            }
        }
    }

    /// Parse a packet of a publisher. Return None if it is malformed or belongs to no known stream.
    pub(crate) fn parse(
        &mut self,
        from: PeerId,
        packet: IncomingPacket,
        peers: &mut Peers,
        now: Instant,
    ) -> Option<Packet> {
        let IncomingPacket { ssrc, pt, mut fields, report } = packet;
        let (source, layer) = self.find_layer(from, ssrc, peers)?;
        let codecs = peers.get(from)?.rtc.codec_config();
        let format = *codecs.find(|format| format.pt() == pt || format.red() == Some(pt))?;
        fields.is_red = format.red() == Some(pt);
        let mut packet = Packet::new(fields, source, layer, format)?;
        let clock = self.clocks.entry(from).or_default();
        packet.captured = clock.captured_at(packet.time, packet.clock_rate(), packet.arrived, report);
        packet.arrived = now; // the wait for a repair must not count as time in a subscriber's queue
        Some(packet)
    }

    /// Request a key frame for a publisher's stream whose repair has failed.
    pub(crate) fn record_failed_repair(&mut self, from: PeerId, ssrc: Ssrc, peers: &mut Peers, now: Instant) {
        let Some(&(mid, layer)) = self.senders.get(&(from, ssrc)) else { return };
        let source = Section { peer: from, mid };
        self.track(source).layers[usize::from(layer)].needs_keyframe = true;
        self.may_need_keyframes.insert(source);
        self.request_keyframes(peers, now);
    }

    /// Give a packet of a publisher its numbers within its layer, and return the parameter sets to forward before it. Return None if the
    /// packet must be dropped, because it precedes the first key frame of a new SSRC.
    pub(crate) fn renumber(&mut self, packet: &mut Packet, now: Instant) -> Option<Vec<Packet>> {
        let layer = &mut self.by_source.get_mut(&packet.source)?.layers[usize::from(packet.layer)];
        if layer.splicer.renumber(packet) {
            return Some(if packet.is_audio() { Vec::new() } else { layer.parameter_sets.complete(packet) });
        }
        // The first packets of a key frame of H.264 need not show what follows, so only a whole frame causes a request.
        let is_due = layer.requested_at.is_none_or(|at| now >= at + MIN_REQUEST_INTERVAL);
        if packet.marker && layer.splicer.awaits_keyframe() && is_due {
            layer.is_broken = true;
            self.check_at_wake(packet.source, now);
        }
        None
    }

    /// Make the next call of `wake` request key frames for the layers of a source that are still broken.
    fn check_at_wake(&mut self, source: Section, now: Instant) {
        self.deferred_requests.insert(source);
        self.next_request = Some(now);
    }

    /// Pass a packet of a publisher on to its subscribers, at once or with the rest of its frame.
    pub(crate) fn forward(&mut self, mut packet: Packet, peers: &mut Peers, now: Instant) {
        let source = packet.source;
        let has_changed = self.record(&mut packet, now);
        let Some(track) = self.by_source.get_mut(&source) else { return };
        let cache = &mut track.layers[usize::from(packet.layer)].cache;
        if track.downtracks.is_empty() && !cache.wants(&packet) {
            cache.clear();
            return;
        }
        let may_wait = track.downtracks.len() >= MANY_SUBSCRIBERS;
        let is_first = track.reviewed_at.is_none();
        let is_due = !track.is_audio && track.reviewed_at.is_none_or(|at| now >= at + REVIEW_INTERVAL);
        self.allocate_changed(peers, now);
        if has_changed || is_due {
            self.review(source, has_changed || is_first, peers, now);
            self.request_keyframes(peers, now);
        }
        if let Some(packets) = self.pending_frames.push(packet, may_wait, now) {
            self.fan_out(packets.as_slice(), peers, now);
        }
    }

    /// Record a packet for its track, and sort the layers after a key frame. Return whether the choice of layers may have changed.
    fn record(&mut self, packet: &mut Packet, now: Instant) -> bool {
        let source = packet.source;
        let Some(track) = self.by_source.get_mut(&source) else { return false };
        let mut has_changed = track.record(packet, now);
        let is_broken = track.layers[usize::from(packet.layer)].is_broken;
        if track.ends_keyframe(packet)
            && let Some(order) = track.sort_layers()
        {
            has_changed = true;
            let new_index = |layer: u8| order.iter().position(|&from| from == usize::from(layer)).unwrap_or(0) as u8;
            for packet in self.pending_frames.packets_of(source).chain([packet]) {
                packet.layer = new_index(packet.layer);
            }
            for (layer, place) in track.layers.iter_mut().zip(0..) {
                layer.cache.set_layer(place);
                if let Some(ssrc) = layer.sender.filter(|_| !track.is_piped) {
                    self.senders.insert((source.peer, ssrc), (source.mid, place));
                }
            }
            for section in &track.downtracks {
                if let Some(downtrack) = self.downtracks.get_mut(section) {
                    (downtrack.layer, downtrack.target) = (new_index(downtrack.layer), downtrack.target.map(new_index));
                }
            }
        }
        if is_broken {
            self.check_at_wake(source, now);
        }
        has_changed
    }

    /// Queue packets of one source for all its subscribers.
    fn fan_out(&mut self, packets: &[Arc<Packet>], peers: &mut Peers, now: Instant) {
        let Some(track) = self.by_source.get_mut(&packets[0].source) else { return };
        let max_cached_bytes = MAX_TRACK_BYTES / track.layers.len();
        let layer = &mut track.layers[usize::from(packets[0].layer)];
        // A different subscriber is first each time, because the last of many hundreds receives its packets some milliseconds later.
        track.first = (track.first + 1) % track.downtracks.len().max(1);
        let (later, sooner) = track.downtracks.split_at(track.first);
        for section in sooner.iter().chain(later) {
            let Some(downtrack) = self.downtracks.get_mut(section) else { continue };
            let Some(receiver) = peers.get(section.peer) else { continue };
            let mut queued = 0;
            if downtrack.may_start_from_cache(&packets[0])
                && let Some((backlog, is_continued)) = layer.cache.backlog(now)
                && receiver.has_codec(section.mid, &backlog[0]) == Some(true)
            {
                let decided = backlog.iter().filter_map(|packet| Some((packet.clone(), downtrack.decide(packet)?)));
                queued = receiver.egress.push_backlog(section.mid, decided, now);
                downtrack.cached_starts = if is_continued { downtrack.cached_starts - 1 } else { 0 };
                downtrack.is_started &= is_continued;
                layer.needs_keyframe = true; // the request shows whether the publisher still ignores requests
            }
            for packet in packets {
                let Some(has_codec) = receiver.has_codec(section.mid, packet) else { break };
                self.layer_changes.extend(downtrack.set_has_codec(has_codec).map(|status| (*section, status)));
                if has_codec && let Some(forwarding) = downtrack.decide(packet) {
                    receiver.egress.push(section.mid, packet.clone(), forwarding);
                    let ends_frame = forwarding.marker || packet.is_audio();
                    self.forwarded += u64::from(forwarding.action != ForwardingAction::Skip && ends_frame);
                    queued += 1;
                }
            }
            if queued > 0 {
                peers.schedule(section.peer, now);
            }
        }
        if !track.is_paused {
            packets.iter().for_each(|packet| layer.cache.push(packet, max_cached_bytes));
        }
    }

    /// Add the state that an audio packet of a publisher touches, from `parse` to its encryption for subscribers, to a working set.
    pub(crate) fn add_to_working_set(&self, source: Section, ssrc: Ssrc, peers: &Peers, working_set: &mut WorkingSet) {
        working_set.add_entry(&self.senders, &(source.peer, ssrc));
        working_set.add_entry(&self.clocks, &source.peer);
        let Some(track) = working_set.add_entry(&self.by_source, &source) else { return };
        working_set.add(&track.layers[..]);
        if track.downtracks.len() <= MAX_PREFETCHED_SUBSCRIBERS {
            working_set.add(&track.downtracks[..]);
            for &subscriber in &track.downtracks {
                working_set.add_entry(&self.downtracks, &subscriber);
                peers.add_to_working_set(subscriber, working_set);
            }
        }
    }

    /// Request a key frame that a receiver needs, unless the receiver gets no video at present.
    pub(crate) fn request_keyframe_for(&mut self, receiver: Section, peers: &mut Peers, now: Instant) {
        let Some(downtrack) = self.downtracks.get_mut(&receiver).filter(|downtrack| downtrack.target.is_some()) else {
            return;
        };
        if let Some(track) = self.by_source.get_mut(&downtrack.source)
            && let index = if track.is_scalable() { 0 } else { usize::from(downtrack.layer) }
            && let Some(layer) = track.layers.get_mut(index)
        {
            layer.needs_keyframe = true;
            if downtrack.cached_starts > 0 && layer.cache.backlog(now).is_some_and(|(_, is_continued)| is_continued) {
                downtrack.is_started = false;
            }
            self.expect_keyframe(receiver);
            self.request_keyframes(peers, now);
        }
    }

    /// Remove all tracks and subscriptions of a peer.
    pub(crate) fn forget(&mut self, id: PeerId) {
        self.clocks.remove(&id);
        for mid in self.sections.remove(&id).unwrap_or_default() {
            let section = Section { peer: id, mid };
            self.remove_from_track(section);
            self.downtracks.remove(&section);
            let Some(track) = self.by_source.remove(&section) else { continue };
            for ssrc in track.layers.iter().filter_map(|layer| layer.sender) {
                self.senders.remove(&(id, ssrc));
            }
            for subscriber in &track.downtracks {
                self.downtracks.get_mut(subscriber).into_iter().for_each(|downtrack| downtrack.position = None);
            }
        }
    }
}

/// Tracks that are sent to other nodes or shards, or come from them.
impl Tracks {
    /// Iterate over the sections of a peer that send or receive a track.
    pub(crate) fn sections_of(&self, peer: PeerId) -> impl Iterator<Item = Section> {
        self.sections.get(&peer).into_iter().flatten().map(move |&mid| Section { peer, mid })
    }

    /// Return the number of a track's subscribers on this shard.
    pub(crate) fn subscriber_count(&self, source: Section) -> usize {
        self.by_source.get(&source).map_or(0, |track| track.downtracks.len())
    }

    pub(crate) fn set_subscribers_elsewhere(&mut self, source: Section, count: usize) {
        self.by_source.get_mut(&source).into_iter().for_each(|track| track.subscribers_elsewhere = count);
    }

    /// Return whether the publisher of a track is an active speaker.
    pub(crate) fn is_speaking(&self, source: Section) -> bool {
        self.speaking.contains(&source.peer) || self.by_source.get(&source).is_some_and(|track| track.is_speaking)
    }

    /// Remove a track of another shard that has no subscriber here.
    pub(crate) fn remove_piped(&mut self, source: Section) {
        self.by_source.remove(&source);
        self.pending_frames.remove(source);
        let Some(mids) = self.sections.get_mut(&source.peer) else { return };
        mids.retain(|&mid| mid != source.mid);
        if mids.is_empty() {
            self.sections.remove(&source.peer);
        }
    }

    /// Return the cached packets that a new stream to another node begins with, in the order of their arrival.
    ///
    /// The other node requests a key frame when it gets the first packet. For a still picture, this method requests one in its place.
    pub(crate) fn start_pipe(&mut self, source: Section, now: Instant) -> Vec<OutgoingPacket> {
        let Some(track) = self.by_source.get(&source) else { return Vec::new() };
        let is_still =
            track.layers.iter().all(|layer| layer.activity.last_packet.is_none_or(|at| now >= at + STILL_AFTER));
        let mut packets = Vec::new();
        for (cached, is_continued) in track.layers.iter().map(|layer| layer.cache.content()) {
            let origin = if is_continued { Origin::Cache } else { Origin::TruncatedCache };
            packets.extend(cached.iter().map(|packet| (packet.clone(), origin)));
        }
        packets.sort_by_key(|(packet, _)| packet.arrived);
        packets.extend(self.pending_frames.packets_of(source).map(|packet| (Arc::new(packet.clone()), Origin::Live)));
        if is_still {
            self.request_layers(source, u8::MAX, now);
        }
        packets.into_iter().filter_map(|(packet, origin)| self.outgoing(packet, origin, now)).collect()
    }

    /// Add to a packet what another node needs to know about its track.
    pub(crate) fn outgoing(&self, packet: Arc<Packet>, origin: Origin, now: Instant) -> Option<OutgoingPacket> {
        let layers = &self.by_source.get(&packet.source)?.layers;
        let layer = layers.get(usize::from(packet.layer))?;
        let cache_policy = layer.cache.policy(&packet, now);
        Some(OutgoingPacket { packet, layer: layer.index as u8, layer_count: layers.len(), origin, cache_policy })
    }

    /// Return `Layer::index` of each simulcast layer of a source, from the lowest layer to the highest.
    pub(crate) fn layer_order(&self, source: Section) -> Vec<u8> {
        self.by_source.get(&source).into_iter().flat_map(|track| &track.layers).map(|layer| layer.index as u8).collect()
    }

    /// Request key frames for another node. `layers` has one bit for each `Layer::index`.
    pub(crate) fn request_layers(&mut self, source: Section, layers: u8, now: Instant) {
        for layer in self.by_source.get_mut(&source).into_iter().flat_map(|track| &mut track.layers) {
            layer.needs_keyframe |= layers >> layer.index & 1 == 1 && layer.sender.is_some();
        }
        self.may_need_keyframes.insert(source);
        self.changed_at.get_or_insert(now);
    }

    /// Apply input from a pipe to its track. Return the packet that is to be forwarded, if the input is a live one.
    pub(crate) fn deliver(
        &mut self,
        source: Section,
        delivery: Delivery,
        peers: &mut Peers,
        now: Instant,
    ) -> Option<Packet> {
        match delivery {
            Delivery::Reset => self.reset(source, peers),
            Delivery::Layers(order) => self.add_layers(source, order.into_iter().map(usize::from)).is_piped = true,
            Delivery::Speaking(is_speaking) => self.track(source).is_speaking = is_speaking,
            Delivery::Tier(tier) => self.set_upstream_tier(source, tier, now),
            Delivery::Loss => self.track(source).layers.iter_mut().for_each(|layer| layer.follows_pipe_loss = true),
            Delivery::Resume => self.resume(source),
            Delivery::Packet(mut packet, origin, policy) => {
                let layers = &mut self.by_source.get_mut(&source)?.layers;
                let place = layers.iter().position(|layer| layer.index == usize::from(packet.layer))?;
                // Key frame requests name a piped layer by its index, so any SSRC serves to mark the layer as sent.
                (layers[place].sender, layers[place].cache.remote_policy) = (Some(0.into()), Some(policy));
                packet.layer = place as u8;
                if origin == Origin::Live {
                    return Some(*packet);
                }
                self.cache(*packet, origin);
            }
        }
        None
    }

    /// Add a packet from another node's cache to the own cache, without forwarding it.
    fn cache(&mut self, mut packet: Packet, origin: Origin) {
        let arrived = packet.arrived; // with the present time, the burst would be measured as a high bitrate
        self.record(&mut packet, arrived);
        let Some(track) = self.by_source.get_mut(&packet.source).filter(|track| !track.is_paused) else { return };
        let max_cached_bytes = MAX_TRACK_BYTES / track.layers.len();
        let cache = &mut track.layers[usize::from(packet.layer)].cache;
        cache.push(&Arc::new(packet), max_cached_bytes);
        if origin == Origin::TruncatedCache {
            cache.mark_truncated();
        }
    }

    /// Forget what a piped track has received. Its subscribers continue at the next key frame.
    fn reset(&mut self, source: Section, peers: &mut Peers) {
        let Some(track) = self.by_source.get_mut(&source) else { return };
        *track =
            Track { is_paused: track.is_paused, downtracks: std::mem::take(&mut track.downtracks), ..Track::default() };
        self.pending_frames.remove(source);
        for section in &track.downtracks {
            self.downtracks.get_mut(section).into_iter().for_each(Downtrack::restart);
            let stream = peers.get(section.peer).and_then(|peer| peer.egress.streams.get_mut(&section.mid));
            stream.into_iter().for_each(|stream| stream.forget_format());
        }
    }
}

impl Track {
    /// Record a packet. Return whether its layer has just become active, or continues after a gap.
    fn record(&mut self, packet: &mut Packet, now: Instant) -> bool {
        let index = usize::from(packet.layer);
        let frames_before = self.frames;
        self.frames += u64::from(packet.marker);
        (self.is_audio, self.has_congestion_control) = (packet.is_audio(), packet.has_congestion_control);
        let layer = &mut self.layers[index];
        if let Some(dependencies) = &mut packet.dependencies {
            packet.descriptor = layer.dependencies.read(Arc::make_mut(dependencies), packet.seq, packet.time);
            packet.starts_keyframe = packet.descriptor.is_some_and(|descriptor| descriptor.begins_keyframe);
        }
        let had_gap = layer.detect_gap(packet, now);
        let mut has_changed = layer.activity.record(packet, frames_before, self.frames, now);
        if packet.starts_keyframe && !self.is_audio && layer.keyframe != Some(packet.time) {
            (layer.keyframe, layer.keyframe_bytes, layer.is_keyframe_whole) = (Some(packet.time), 0, false);
            layer.pixels = vp8_pixels(packet);
            layer.consecutive_keyframes = layer.consecutive_keyframes.saturating_add(1);
        }
        let is_of_keyframe = layer.keyframe == Some(packet.time);
        if is_of_keyframe {
            layer.keyframe_bytes += packet.payload.len();
            layer.is_keyframe_whole |= packet.marker;
        } else {
            layer.consecutive_keyframes = 0;
        }
        // Occasional key frames are excluded from the bitrate: they occur when subscribers join, and would push other videos off a narrow
        // link. A video of nothing but key frames has no other bitrate.
        let is_measured = !is_of_keyframe || layer.consecutive_keyframes >= INTRA_ONLY_AFTER;
        if is_measured {
            layer.activity.count(packet, now);
        }
        packet.starts_keyframe &= packet.seq > layer.newest; // a late key frame is useless, because the packets after it have been dropped
        if packet.starts_keyframe {
            (layer.keyframe_at, layer.is_broken) = (Some(now), false);
        }
        layer.cache.observe(packet, now);
        if had_gap {
            layer.cache.record_gap();
        }
        layer.newest = layer.newest.max(packet.seq);
        let codec = packet.format.spec().codec;
        packet.is_scalable =
            matches!(codec, Codec::Vp9 | Codec::Av1) && self.layers[1..].iter().all(|layer| layer.sender.is_none());
        self.needs_dependency_descriptor = packet.is_scalable && codec == Codec::Av1;
        if packet.is_scalable {
            has_changed |= self.record_spatial(packet, is_measured, frames_before, now);
        } else if self.is_scalable() {
            self.spatial_layers.clear();
            has_changed = true;
        }
        has_changed || had_gap
    }

    /// Record a packet of an SVC stream for its spatial layer. Return whether this layer has just become active.
    fn record_spatial(&mut self, packet: &Packet, is_measured: bool, frames_before: u64, now: Instant) -> bool {
        let frame = packet.descriptor.unwrap_or_default().spatial;
        let index = usize::from(frame.layer);
        if self.spatial_layers.len() <= index {
            self.spatial_layers.resize_with(index + 1, LayerActivity::default);
        }
        let has_started = self.spatial_layers[index].record(packet, frames_before, self.frames, now);
        if is_measured {
            let last = if frame.is_discardable { index } else { self.spatial_layers.len() - 1 };
            self.spatial_layers[index..=last].iter_mut().for_each(|layer| layer.count(packet, now));
        }
        has_started
    }

    /// Return the minimum interval between key frame requests for a layer.
    fn request_interval(&self) -> Duration {
        let audience = u32::try_from(self.downtracks.len() + self.subscribers_elsewhere).unwrap_or(u32::MAX);
        (REQUEST_INTERVAL_PER_SUBSCRIBER * audience).clamp(MIN_REQUEST_INTERVAL, MAX_REQUEST_INTERVAL)
    }

    fn is_scalable(&self) -> bool {
        !self.spatial_layers.is_empty()
    }

    /// Return the layers that subscribers choose among, in ascending order: the spatial layers with SVC, otherwise the simulcast layers.
    fn choices(&self) -> impl Iterator<Item = &LayerActivity> {
        let simulcast = if self.is_scalable() { &[] } else { &self.layers[..] };
        simulcast.iter().map(|layer| &layer.activity).chain(&self.spatial_layers)
    }

    fn ends_keyframe(&self, packet: &Packet) -> bool {
        packet.marker && self.layers[usize::from(packet.layer)].keyframe == Some(packet.time)
    }

    /// Sort the simulcast layers by ascending resolution, judged by simultaneous key frames, because publishers may list layers in any
    /// order (RFC 8853 § 5.2). Return the previous position of each layer if the order has changed.
    fn sort_layers(&mut self) -> Option<Vec<usize>> {
        let layers = &self.layers;
        let newest =
            layers.iter().filter(|layer| layer.is_keyframe_whole).filter_map(|layer| layer.keyframe_at).max()?;
        let is_comparable = |&place: &usize| {
            let layer = &layers[place];
            layer.is_keyframe_whole && layer.keyframe_at.is_some_and(|at| newest < at + SAME_FRAME)
        };
        let places: Vec<usize> = (0..layers.len()).filter(is_comparable).collect();
        let size = |place: usize| layers[place].pixels.unwrap_or(layers[place].keyframe_bytes);
        // While its bitrate is low, a larger layer can have smaller key frames, but never less than half the size.
        if places.windows(2).all(|pair| size(pair[0]) <= 2 * size(pair[1])) {
            return None;
        }
        let mut ascending = places.clone();
        ascending.sort_by_key(|&place| size(place));
        let mut order: Vec<usize> = (0..layers.len()).collect();
        for (place, from) in places.into_iter().zip(ascending) {
            order[place] = from;
        }
        self.layers = order.iter().map(|&from| std::mem::take(&mut self.layers[from])).collect();
        Some(order)
    }

    /// Return the qualities that a subscriber can receive now, in ascending order: the lowest layer at rising frame rates, then
    /// the higher layers. The lowest active layer is included even if it exceeds the subscriber's preference, but not beyond `allowed_layers`.
    fn steps(&self, preference: LayerPreference, allowed_layers: usize, now: Instant) -> Vec<VideoQualityLevel> {
        let active: Vec<(usize, &LayerActivity)> = self
            .choices()
            .enumerate()
            .take(allowed_layers)
            .filter(|(_, layer)| layer.is_active(self.frames, now))
            .collect();
        let below = active.iter().take_while(|&&(index, _)| index <= usize::from(preference.spatial)).count().max(1);
        let (mut steps, mut max_rate): (Vec<VideoQualityLevel>, f64) = (Vec::new(), 0.0);
        for &(index, LayerActivity { meter, .. }) in active.iter().take(below) {
            let temporal: Vec<u8> = meter.temporal_layers(now).collect();
            if steps.is_empty()
                && let Some((_, lower)) = temporal.split_last()
            {
                let wanted = lower.iter().filter(|&&temporal| temporal < preference.temporal);
                steps.extend(wanted.filter_map(|&temporal| {
                    Some(VideoQualityLevel { layer: index as u8, temporal, rate: meter.rate(temporal)? })
                }));
            }
            let mut assumed = ASSUMED_BITRATE * LAYER_FACTOR.powi(index as i32);
            if steps.is_empty() && !self.is_audio {
                // Measuring a video with few frames takes seconds, for which a guess must not pause this video or another one.
                assumed = meter.average(now).map_or(assumed, |average| average.min(assumed));
            }
            max_rate = max_rate.max(meter.rate(preference.temporal).unwrap_or(assumed));
            steps.push(VideoQualityLevel { layer: index as u8, temporal: u8::MAX, rate: max_rate });
        }
        steps
    }
}

impl Layer {
    /// Return whether video continues behind a gap after a stop of `MAX_GAP`. Mark the layer as broken unless the stop was only the wait
    /// for a repair on the publisher's link, whose failure `Ingress` reports.
    fn detect_gap(&mut self, packet: &Packet, now: Instant) -> bool {
        if packet.seq <= self.newest {
            return false;
        }
        let (previous, is_lost) = (self.captured.replace(packet.captured), std::mem::take(&mut self.follows_pipe_loss));
        let had_gap = packet.seq > self.newest + 1
            && self.activity.last_packet.is_some_and(|at| now >= at + MAX_GAP)
            && !packet.starts_keyframe;
        self.is_broken |= had_gap && (is_lost || previous.is_some_and(|at| packet.captured >= at + MAX_GAP));
        had_gap
    }
}

impl LayerActivity {
    /// Record the arrival of a packet, given the track's frame count without and with the packet. Return whether the layer was inactive.
    fn record(&mut self, packet: &Packet, frames_before: u64, frames: u64, now: Instant) -> bool {
        let was_inactive = !self.is_active(frames_before, now);
        if was_inactive {
            self.meter = BitrateMeter::default();
        }
        self.meter.add_to_average(packet.payload.len(), now);
        (self.last_packet, self.frames_at_last_packet) = (Some(now), frames);
        was_inactive
    }

    /// Add a packet to the bitrate of the layer.
    fn count(&mut self, packet: &Packet, now: Instant) {
        self.meter.add(packet.payload.len(), packet.descriptor.map_or(0, |descriptor| descriptor.temporal), now);
    }

    /// Return whether the publisher still sends the layer. `frames` is the frame count of the whole track.
    fn is_active(&self, frames: u64, now: Instant) -> bool {
        let Some(at) = self.last_packet else { return false };
        now < at + INACTIVE_AFTER || frames < self.frames_at_last_packet + INACTIVE_FRAMES
    }
}

/// Return the number of pixels of a VP8 key frame from its first packet (RFC 6386 § 9.1).
fn vp8_pixels(packet: &Packet) -> Option<usize> {
    const START_CODE: [u8; 3] = [0x9d, 0x01, 0x2a];
    /// Maximum number of bytes before the start code of a VP8 key frame: the payload descriptor and the frame tag.
    const BEFORE: usize = 6 + 3;
    if packet.format.spec().codec != Codec::Vp8 {
        return None;
    }
    let start = packet.payload.windows(START_CODE.len()).take(BEFORE + 1).position(|code| code == START_CODE)?;
    let &[width, width_high, height, height_high] = packet.payload.get(start + START_CODE.len()..)?.first_chunk()?;
    // The upper two bits are a scaling factor for display.
    let size = |low, high| usize::from(u16::from_le_bytes([low, high]) & 0x3fff);
    Some(size(width, width_high) * size(height, height_high))
}
