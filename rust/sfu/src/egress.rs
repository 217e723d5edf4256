//! The outgoing media of one peer: audio is sent at once, video at the pace that the peer's bandwidth allows, and outdated video is
//! dropped.
//!
//! The egress bypasses the WebRTC library str0m, because only one component may number and encrypt the packets of a stream. Except in
//! small audio calls, a packet is queued until its batch of incoming datagrams is processed; video then waits for the pacer. Sequence
//! numbers are assigned on sending, so dropping queued packets leaves no gap. Sent packets are kept for a while for retransmission.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::HashMap;
use foldhash::fast::FixedState;
use str0m::media::Mid;

use crate::audio_history::AudioHistory;
use crate::bandwidth::BandwidthEstimator;
use crate::bitrate_allocator::{self, VideoDemand};
use crate::catch_up::CatchUp;
use crate::downtrack::{Forwarding, ForwardingAction};
use crate::keys::KeySlot;
use crate::loss_control::LossBasedRateController;
use crate::outbox::{Outbox, TransportTuple};
use crate::pacer::{Pacer, PacingLimits};
use crate::packet::Packet;
use crate::quality::QualityMeter;
use crate::rtcp::{self, RtcpFeedbackItem};
use crate::srtp::{SrtcpDecryptor, SrtpEncryptor, ciphers};
use crate::stream::{OutgoingRtpStream, SentPacketRecord};
use crate::working_set::WorkingSet;

/// Outgoing streams of a peer by section. The order of the map breaks ties in the bitrate allocator, so a fixed hash makes simulations
/// repeatable. A peer that chooses colliding mids gains little, because the size of an SDP limits the number of sections.
type StreamMap = std::collections::HashMap<Mid, Box<OutgoingRtpStream>, FixedState>;

/// Maximum number of pending retransmissions. A receiver that has lost more is better off with a key frame.
const MAX_RETRANSMISSIONS: usize = 256;
/// Time between the two copies of a retransmission. Copies that are sent back to back tend to be lost together.
const DUPLICATE_DELAY: Duration = Duration::from_millis(15);
/// Maximum time that video waits for the pacer. Older video is dropped.
const MAX_VIDEO_AGE: Duration = Duration::from_secs(1);
/// Time allowed for sending a slide, or the packets queued behind a large key frame. Another key frame would take just as long.
const CATCH_UP_TIME: Duration = Duration::from_secs(4);
/// Time allowed for catching up with live video after a start with cached packets. The video is behind the audio for this time at most.
const MAX_BACKLOG_TIME: Duration = Duration::from_secs(3);
/// Hard limit on the time that a video packet stays queued, even behind a key frame. Bounds the size of the queue.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(8);
/// Loss of a link from which audio with RED gets a second redundant copy. A retransmission comes too late for most jitter buffers.
const SECOND_COPY_LOSS: f64 = 0.015;
/// Loss from which a connection without video counts as congested, so that a second copy would add to the loss.
const MAX_AUDIO_LOSS: f64 = 0.25;
/// Time after sending a key frame during which key frame requests are ignored, because receivers repeat requests until the frame arrives.
const KEYFRAME_TRANSIT: Duration = Duration::from_millis(300);
/// Time in the queue from which a packet shows that the pacer is spreading a burst.
const NOTICEABLE_WAIT: Duration = Duration::from_millis(50);
/// Time without a packet after which a video that starts again counts as having been paused.
const MIN_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Egress {
    /// Route to the peer, or None until ICE has found one.
    pub(crate) route: Option<TransportTuple>,
    /// Outgoing streams by section. Boxed because they are large, and the table has free slots.
    pub(crate) streams: StreamMap,
    pub(crate) quality: QualityMeter,
    keys: KeySlot,
    ciphers: Option<(SrtpEncryptor, SrtcpDecryptor)>,
    audio_queue: VecDeque<QueuedPacket>,
    /// Sent audio packets, or None unless the peer has recently requested one.
    audio_history: Option<Box<AudioHistory>>,
    video_queue: VideoQueue,
    /// Whether the peer has ever been subscribed to a video that was being sent.
    pub(crate) has_video: bool,
    /// Sections whose video comes in bursts, such as slides. A burst may wait for seconds, and must not fill the path's queue.
    pub(crate) bursty_sections: Vec<Mid>,
    retransmissions: VecDeque<(Mid, u64)>,
    /// Second copies of retransmissions on a lossy link, each with the time at which the copy is due.
    duplicates: VecDeque<(Instant, Mid, u64)>,
    /// Whether the bandwidth keeps a video below its best quality, so that the link has no room for second copies.
    is_bandwidth_limited: bool,
    pub(crate) estimator: BandwidthEstimator,
    pacer: Pacer,
    /// Congestion control for a receiver that sends no transport-wide feedback.
    loss_control: LossBasedRateController,
    uses_loss_control: bool,
    /// Large recent packet that is repeated as padding for bandwidth probes.
    probe_padding: Option<ProbePadding>,
}

struct QueuedPacket {
    mid: Mid,
    packet: Arc<Packet>,
    forwarding: Forwarding,
}

/// Video packets that wait for the pacer. Media sections are served round-robin, so a screen's large key frame does not delay a camera.
#[derive(Default)]
struct VideoQueue {
    sections: Vec<SectionPacketQueue>,
    /// Index of each section in `sections`.
    indexes: HashMap<Mid, usize>,
    /// Indexes of the sections that have packets, in the order of their next turns. Most sections of a large meeting have none.
    turns: VecDeque<usize>,
    /// Number of packets in all sections.
    len: usize,
}

struct SectionPacketQueue {
    mid: Mid,
    packets: VecDeque<QueuedPacket>,
    /// RTP timestamp of the latest key frame. `keyframe_sent` is the time at which a packet of that frame was last sent.
    keyframe: Option<u32>,
    keyframe_sent: Option<Instant>,
    /// Arrival time of the latest packet that was queued.
    last_arrival: Instant,
    /// Time at which a packet was last sent after a wait of more than `NOTICEABLE_WAIT`.
    delayed_at: Option<Instant>,
    /// State of a start with cached packets, until the section is live.
    catch_up: Option<CatchUp>,
}

#[derive(Clone, Copy)]
struct ProbePadding {
    mid: Mid,
    number: u64,
    size: usize,
}

/// Result of processing an RTCP packet of the peer: the actions that remain for the caller.
#[derive(Default)]
pub(crate) struct ProcessedRtcp {
    /// Sections that need a key frame.
    pub(crate) keyframes: Vec<Mid>,
    /// Whether packets are pending for retransmission.
    pub(crate) has_retransmissions: bool,
    /// Whether the bandwidth estimate may have changed.
    pub(crate) has_new_estimate: bool,
    /// Whether the packet also contains reports about what the peer sends, which str0m has to process.
    pub(crate) has_sender_report: bool,
}

impl Egress {
    pub(crate) fn new(keys: KeySlot, now: Instant) -> Self {
        Self {
            route: None,
            streams: StreamMap::default(),
            quality: QualityMeter::default(),
            keys,
            ciphers: None,
            audio_queue: VecDeque::new(),
            audio_history: None,
            video_queue: VideoQueue::default(),
            has_video: false,
            bursty_sections: Vec::new(),
            retransmissions: VecDeque::new(),
            duplicates: VecDeque::new(),
            is_bandwidth_limited: false,
            estimator: BandwidthEstimator::new(now),
            pacer: Pacer::new(now),
            loss_control: LossBasedRateController::new(),
            uses_loss_control: false,
            probe_padding: None,
        }
    }

    /// Start to send: the DTLS handshake is complete, so the SRTP keys exist.
    pub(crate) fn open(&mut self) {
        if !self.is_open() {
            self.ciphers = self.keys.srtp.get().and_then(ciphers); // only once, because new ciphers would repeat the SRTCP indexes
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.ciphers.is_some()
    }

    // --- sending ---

    /// Add the state that an audio packet for a section touches to a working set.
    pub(crate) fn add_to_working_set(&self, mid: Mid, working_set: &mut WorkingSet) {
        working_set.add(self);
        self.audio_queue.back().into_iter().for_each(|queued| working_set.add(queued));
        if let Some(stream) = working_set.add_entry(&self.streams, &mid) {
            stream.add_to_working_set(working_set);
        }
    }

    pub(crate) fn push(&mut self, mid: Mid, packet: Arc<Packet>, mut forwarding: Forwarding) {
        if packet.is_audio() {
            self.audio_queue.push_back(QueuedPacket { mid, packet, forwarding });
            return;
        }
        if packet.starts_keyframe && self.video_queue.is_catching_up_before(mid, &packet) {
            forwarding.action = ForwardingAction::Start;
        }
        if forwarding.action == ForwardingAction::Start {
            // The rest of the previous layer is useless now, and so are its retransmissions.
            self.video_queue.clear(mid);
            self.retransmissions.retain(|&(other, _)| other != mid);
            self.duplicates.retain(|&(_, other, _)| other != mid);
            if let Some(stream) = self.streams.get_mut(&mid) {
                stream.clear_history();
                if self.video_queue.get(mid).is_some_and(|section| packet.arrived > section.last_arrival + MIN_PAUSE) {
                    self.loss_control.record_resumed(stream.ssrcs.ssrc);
                }
            }
        }
        self.video_queue.push(QueuedPacket { mid, packet, forwarding });
    }

    /// Queue the cached packets that a section starts with, and return their number. They are sent faster than real time.
    pub(crate) fn push_backlog(
        &mut self,
        mid: Mid,
        packets: impl Iterator<Item = (Arc<Packet>, Forwarding)>,
        now: Instant,
    ) -> usize {
        let count = packets.map(|(packet, forwarding)| self.push(mid, packet, forwarding)).count();
        if let Some(&index) = self.video_queue.indexes.get(&mid) {
            self.video_queue.sections[index].catch_up = Some(CatchUp::new(now));
        }
        count
    }

    /// Drop the queued packets of all sections whose video is too old. Return these sections, which need a key frame.
    pub(crate) fn drop_stale(&mut self, now: Instant) -> Vec<Mid> {
        if self.video_queue.len == 0 {
            return Vec::new();
        }
        let late = self.video_queue.waiting().filter(|section| section.is_late(self.is_bursty(section), now));
        let mids: Vec<Mid> = late.map(|section| section.mid).collect();
        mids.iter().for_each(|&mid| self.video_queue.clear(mid));
        mids
    }

    /// Write the packets that the pacer allows to the outbox. Return whether more are queued.
    pub(crate) fn write_packets(&mut self, now: Instant, outbox: &mut Outbox) -> bool {
        let Some(route) = self.route.filter(|_| self.is_open()) else { return false };
        self.resend_audio(route, now, outbox);
        while let Some(queued) = self.audio_queue.pop_front() {
            self.send_restored(&queued, route, now, outbox);
            self.send(queued, route, now, outbox);
        }
        self.audio_queue.clear(); // rewinds the ring buffer, so that each packet uses the slot that is in the working set
        while self.pacer.allows_packet(now) {
            if let Some((mid, number)) = self.retransmissions.pop_front() {
                self.resend(mid, number, route, now, outbox);
            } else if let Some(&(_, mid, number)) = self.duplicates.front().filter(|&&(due, ..)| due <= now) {
                self.duplicates.pop_front();
                self.resend(mid, number, route, now, outbox);
            } else if let Some(queued) = self.video_queue.pop(now) {
                self.send(queued, route, now, outbox);
            } else if self.estimator.is_probing(now)
                && let Some(ProbePadding { mid, number, .. }) = self.probe_padding
            {
                if self.resend(mid, number, route, now, outbox).is_none() {
                    self.probe_padding = None;
                }
            } else {
                break;
            }
        }
        self.is_busy(now)
    }

    /// Write one padding packet for each stream that has to show itself before its media begin.
    pub(crate) fn write_padding(&mut self, now: Instant, outbox: &mut Outbox) {
        let (Some(route), Some((encryptor, _))) = (self.route, &mut self.ciphers) else { return };
        for stream in self.streams.values_mut().filter(|stream| stream.has_padding()) {
            let stamp = self.estimator.stamp(now);
            let size = outbox.write(route, |scratch, out| stream.send_padding(stamp, encryptor, scratch, out));
            if let Some(size) = size.filter(|_| stream.has_transport_feedback()) {
                self.estimator.record_sent(size, now);
            }
        }
    }

    /// Encrypt an RTCP packet, and write it to the outbox.
    pub(crate) fn write_rtcp(&mut self, report: &[u8], outbox: &mut Outbox) {
        let (Some(route), Some((encryptor, _))) = (self.route, &mut self.ciphers) else { return };
        outbox.write(route, |_, out| {
            encryptor.encrypt_rtcp(report, out);
            Some(())
        });
    }

    pub(crate) fn is_busy(&mut self, now: Instant) -> bool {
        self.video_queue.len > 0
            || !self.retransmissions.is_empty()
            || !self.duplicates.is_empty()
            || self.estimator.is_probing(now)
    }

    fn send(&mut self, queued: QueuedPacket, route: TransportTuple, now: Instant, outbox: &mut Outbox) -> Option<()> {
        let QueuedPacket { mid, packet, forwarding } = queued;
        let (encryptor, _) = self.ciphers.as_mut()?;
        let stream = self.streams.get_mut(&mid)?;
        let (mut stamp, ends_frame) = (self.estimator.stamp(now), forwarding.marker || packet.is_audio());
        // Only video adapts to the estimate, and the reports about audio alone would be nearly half as many as its packets.
        stamp.seq.take_if(|_| !self.has_video);
        if self.has_video && packet.is_audio() {
            stream.is_link_lossy = self.estimator.link_loss() > SECOND_COPY_LOSS;
        }
        let history = self.audio_history.as_mut().filter(|_| packet.is_audio());
        let repeats_previous = packet.repeats_previous() && stream.has_redundancy();
        let written =
            outbox.write(route, |scratch, out| stream.send(packet, forwarding, stamp, encryptor, scratch, out))?;
        if let Some(history) = history {
            history.record(outbox.tail(written.size), repeats_previous, now);
        }
        // A report between the packets of a frame would split the frame into two messages to the kernel.
        if ends_frame {
            outbox.write(route, |_, out| stream.sender_report(now).map(|report| encryptor.encrypt_rtcp(&report, out)));
        }
        let has_feedback = stream.has_transport_feedback() && self.has_video;
        self.record_sent(written.size, has_feedback, now);
        self.keep_for_probes(mid, &written);
        Some(())
    }

    /// Send the packets that were lost on their way to the node, and that a queued audio packet has redundant copies of.
    fn send_restored(&mut self, queued: &QueuedPacket, route: TransportTuple, now: Instant, outbox: &mut Outbox) {
        if !queued.packet.repeats_previous() || queued.forwarding.action != ForwardingAction::Forward {
            return;
        }
        let Some(stream) = self.streams.get(&queued.mid) else { return };
        let forwarding = Forwarding { marker: false, ..queued.forwarding };
        for packet in stream.restore_lost(&queued.packet) {
            self.send(QueuedPacket { mid: queued.mid, packet: Arc::new(packet), forwarding }, route, now, outbox);
        }
    }

    /// Retransmit the audio packets that the peer has requested. Like other audio, they do not wait for the pacer.
    fn resend_audio(&mut self, route: TransportTuple, now: Instant, outbox: &mut Outbox) {
        self.audio_history.take_if(|history| history.is_idle(now));
        let Some(history) = self.audio_history.as_mut().filter(|history| history.has_pending()) else { return };
        let before = outbox.size();
        for datagram in history.take_pending() {
            outbox.write(route, |_, out| {
                out.extend_from_slice(datagram);
                Some(())
            });
        }
        self.record_sent(outbox.size() - before, false, now); // the packets have no new transport-wide sequence numbers
    }

    fn resend(
        &mut self,
        mid: Mid,
        number: u64,
        route: TransportTuple,
        now: Instant,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (encryptor, _) = self.ciphers.as_mut()?;
        let stream = self.streams.get_mut(&mid)?;
        if let Some(datagram) = stream.sent_datagram(number) {
            let size = outbox.write(route, |_, out| {
                out.extend_from_slice(datagram);
                Some(datagram.len())
            })?;
            self.record_sent(size, false, now); // the packet has no new transport-wide sequence number
            return Some(());
        }
        let stamp = self.estimator.stamp(now);
        let size = outbox.write(route, |scratch, out| stream.resend(number, stamp, encryptor, scratch, out))?;
        let has_feedback = stream.has_transport_feedback();
        self.record_sent(size, has_feedback, now);
        Some(())
    }

    fn record_sent(&mut self, size: usize, has_transport_feedback: bool, now: Instant) {
        if has_transport_feedback {
            self.estimator.record_sent(size, now);
        }
        self.pacer.record_sent(size, self.pace(now), now);
    }

    fn pace(&self, now: Instant) -> PacingLimits {
        if self.uses_loss_control {
            self.loss_control.pace()
        } else if self.video_queue.waiting().any(SectionPacketQueue::has_backlog) {
            self.estimator.backlog_pace(now)
        } else if !self.bursty_sections.is_empty() && self.video_queue.waiting().any(|section| self.is_bursty(section))
        {
            self.estimator.sustained_pace()
        } else {
            self.estimator.pace()
        }
    }

    /// Return whether a section is sending a slide. The receiver may request a key frame while it waits, which would double the wait.
    fn has_burst_under_way(&self, mid: Mid, now: Instant) -> bool {
        let section = self.video_queue.get(mid).filter(|section| self.is_bursty(section));
        section.and_then(|section| section.delayed_at).is_some_and(|at| now < at + KEYFRAME_TRANSIT)
    }

    fn is_bursty(&self, section: &SectionPacketQueue) -> bool {
        self.bursty_sections.contains(&section.mid)
    }

    /// Keep a large recent packet as padding for bandwidth probes, which then need fewer packets.
    fn keep_for_probes(&mut self, mid: Mid, written: &SentPacketRecord) {
        let Some(number) = written.kept else { return };
        let is_old =
            |padding: ProbePadding| padding.mid == mid && padding.number + OutgoingRtpStream::SAFE_HISTORY_AGE < number;
        if self.probe_padding.is_none_or(|padding| written.size >= padding.size || is_old(padding)) {
            self.probe_padding = Some(ProbePadding { mid, number, size: written.size });
        }
    }

    /// Choose the quality of each video, as a position in `VideoDemand::steps` from 1, or 0 for no video. `audio` and `needed` are the
    /// current bitrates of all audio and of all video, in bits per second. Unless `may_rise`, no layer rises and no probe starts.
    pub(crate) fn allocate(
        &mut self,
        audio: f64,
        needed: f64,
        demands: &[VideoDemand],
        may_rise: bool,
        now: Instant,
    ) -> Vec<usize> {
        self.has_video |= !demands.is_empty();
        let has_feedback = self.streams.values().any(|stream| stream.has_transport_feedback());
        self.uses_loss_control = !has_feedback;
        let mut budget = if has_feedback {
            self.estimator.budget(audio + needed, now)
        } else {
            self.loss_control.budget(audio + needed, now)
        };
        budget.rate -= audio;
        budget.may_rise &= may_rise;
        let allocation = bitrate_allocator::allocate(budget, demands);
        self.is_bandwidth_limited = allocation.next.is_some();
        let wanted = allocation.next.map(|next| audio + next).or_else(|| self.estimator.share_check(now));
        if let Some(wanted) = wanted.filter(|_| may_rise) {
            let resumes_video = allocation.counts.contains(&0);
            if !has_feedback {
                self.loss_control.probe_for(wanted, now);
            } else if self.estimator.probe_for(wanted, resumes_video, self.probe_padding.is_some(), now) {
                self.pacer = Pacer::new(now); // a probe starts without credit or debt
            }
        }
        allocation.counts
    }

    // --- feedback ---

    /// Decrypt and process an SRTCP packet. Return None if authentication fails, or while there are no keys.
    pub(crate) fn receive_rtcp(&mut self, encrypted: &[u8], now: Instant) -> Option<ProcessedRtcp> {
        let (_, decryptor) = self.ciphers.as_mut()?;
        let bytes = decryptor.decrypt(encrypted)?;
        let mut reactions = ProcessedRtcp::default();
        let streams = &mut self.streams;
        rtcp::parse(&bytes, |report| match report {
            RtcpFeedbackItem::Nack(ssrc, numbers) => {
                let Some((mid, stream)) = by_ssrc(streams, ssrc) else { return };
                if stream.is_audio {
                    let history = self.audio_history.get_or_insert_with(|| Box::new(AudioHistory::new(now)));
                    return history.request(ssrc, &numbers, now);
                }
                let interval = self.estimator.resend_interval();
                let may_duplicate = !self.is_bandwidth_limited && self.estimator.is_lossy_without_congestion(now);
                for number in numbers.into_iter().take(MAX_RETRANSMISSIONS.saturating_sub(self.retransmissions.len())) {
                    let Some(lost) = stream.find_lost(number, interval, now) else { continue };
                    self.retransmissions.push_back((mid, lost.number));
                    // A lost retransmission costs another round trip, which the viewer may see as a freeze.
                    if may_duplicate && lost.is_first_request && self.duplicates.len() < MAX_RETRANSMISSIONS {
                        self.duplicates.push_back((now + DUPLICATE_DELAY, mid, lost.number));
                    }
                }
            }
            RtcpFeedbackItem::KeyframeRequest(ssrc) => {
                reactions.keyframes.extend(by_ssrc(streams, ssrc).map(|(mid, _)| mid));
            }
            RtcpFeedbackItem::Reception(mut reception) => {
                if let Some((_, stream)) = by_ssrc(streams, reception.ssrc) {
                    stream.is_ssrc_known = true;
                    reception.lost = stream.inherited_gaps.own_loss(&reception, now);
                    // Without video, there is no transport-wide feedback that tells the link's loss from congestion.
                    stream.is_link_lossy =
                        !self.has_video && (SECOND_COPY_LOSS..MAX_AUDIO_LOSS).contains(&reception.lost);
                    self.quality.record_downlink(reception.lost);
                    self.quality.record_round_trip(reception.round_trip(now));
                    if !stream.has_transport_feedback() {
                        self.loss_control.record_reception(&reception, now);
                        reactions.has_new_estimate = true;
                    }
                }
            }
            RtcpFeedbackItem::Remb(rate) => {
                self.loss_control.record_remb(rate, now);
                reactions.has_new_estimate = true;
            }
            RtcpFeedbackItem::SenderReport => reactions.has_sender_report = true,
            RtcpFeedbackItem::TransportFeedback(first, arrivals) => {
                self.estimator.record_feedback(first, &arrivals, now);
                reactions.has_new_estimate |= self.estimator.has_new_budget(now);
            }
        });
        reactions
            .keyframes
            .retain(|&mid| !self.video_queue.has_keyframe_under_way(mid, now) && !self.has_burst_under_way(mid, now));
        reactions.has_retransmissions = !self.retransmissions.is_empty()
            || self.audio_history.as_ref().is_some_and(|history| history.has_pending());
        Some(reactions)
    }
}

impl VideoQueue {
    fn push(&mut self, queued: QueuedPacket) {
        let index = *self.indexes.entry(queued.mid).or_insert_with(|| {
            let (mid, packets) = (queued.mid, VecDeque::new());
            self.sections.push(SectionPacketQueue {
                mid,
                packets,
                keyframe: None,
                keyframe_sent: None,
                last_arrival: queued.packet.arrived,
                delayed_at: None,
                catch_up: None,
            });
            self.sections.len() - 1
        });
        let section = &mut self.sections[index];
        if queued.packet.starts_keyframe {
            (section.keyframe, section.keyframe_sent) = (Some(queued.packet.time), None);
        }
        if section.packets.is_empty() {
            self.turns.push_back(index);
        }
        section.last_arrival = queued.packet.arrived;
        section.packets.push_back(queued);
        self.len += 1;
    }

    fn pop(&mut self, now: Instant) -> Option<QueuedPacket> {
        let index = self.turns.pop_front()?;
        let section = &mut self.sections[index];
        let mut queued = section.packets.pop_front()?;
        if !section.packets.is_empty() {
            self.turns.push_back(index);
        }
        if section.keyframe == Some(queued.packet.time) {
            section.keyframe_sent = Some(now);
        }
        if now > queued.packet.arrived + NOTICEABLE_WAIT {
            section.delayed_at = Some(now);
        }
        if let Some(catch_up) = &mut section.catch_up {
            match catch_up.shift(&queued.packet, now) {
                Some(shifted) => queued.packet = shifted,
                None => section.catch_up = None,
            }
        }
        self.len -= 1;
        Some(queued)
    }

    fn clear(&mut self, mid: Mid) {
        let Some(&index) = self.indexes.get(&mid) else { return };
        let section = &mut self.sections[index];
        self.len -= section.packets.len();
        section.packets.clear();
        section.catch_up = None;
        self.turns.retain(|&other| other != index);
    }

    fn get(&self, mid: Mid) -> Option<&SectionPacketQueue> {
        self.indexes.get(&mid).map(|&index| &self.sections[index])
    }

    /// Iterate over the sections that have packets.
    fn waiting(&self) -> impl Iterator<Item = &SectionPacketQueue> {
        self.turns.iter().map(|&index| &self.sections[index])
    }

    /// Return whether a section is still catching up with the video before this key frame, which makes the rest of that video needless.
    fn is_catching_up_before(&self, mid: Mid, keyframe: &Packet) -> bool {
        self.get(mid).is_some_and(|section| section.catch_up.is_some() && section.keyframe != Some(keyframe.time))
    }

    fn has_keyframe_under_way(&self, mid: Mid, now: Instant) -> bool {
        self.get(mid).is_some_and(|section| section.has_keyframe_within(KEYFRAME_TRANSIT, now))
    }
}

impl SectionPacketQueue {
    /// Return whether the oldest packet has been queued for too long. The limit is higher for bursts, and after a key frame.
    fn is_late(&self, is_bursty: bool, now: Instant) -> bool {
        let Some(oldest) = self.packets.front().map(|queued| queued.packet.arrived) else { return false };
        if let Some(catch_up) = &self.catch_up {
            let limit = if self.has_backlog() { MAX_BACKLOG_TIME } else { MAX_QUEUE_TIME };
            return now >= catch_up.started_at + limit && now >= oldest + MAX_VIDEO_AGE;
        }
        let max_age = if is_bursty { CATCH_UP_TIME } else { MAX_VIDEO_AGE };
        now >= oldest + MAX_QUEUE_TIME || (now >= oldest + max_age && !self.has_keyframe_within(CATCH_UP_TIME, now))
    }

    /// Return whether the section has sent a cached key frame, and is catching up with the frames after it. The key frame itself keeps the
    /// normal pace, so that it passes a narrow link without loss.
    fn has_backlog(&self) -> bool {
        self.catch_up.is_some() && self.packets.front().is_some_and(|next| self.keyframe != Some(next.packet.time))
    }

    /// Return whether packets of the latest key frame are still queued, or have been sent within this time.
    fn has_keyframe_within(&self, time: Duration, now: Instant) -> bool {
        self.keyframe_sent.is_some_and(|sent| now < sent + time)
            || self.packets.iter().any(|queued| self.keyframe == Some(queued.packet.time))
    }
}

fn by_ssrc(streams: &mut StreamMap, ssrc: u32) -> Option<(Mid, &mut OutgoingRtpStream)> {
    streams.iter_mut().find(|(_, stream)| stream.ssrcs.ssrc == ssrc).map(|(mid, stream)| (*mid, stream.as_mut()))
}
