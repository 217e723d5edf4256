//! The RTP stream that one section of a subscriber receives: continuous numbering, header extensions and retransmissions.

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::format::PayloadParams;
use str0m::media::{Media, Mid, Pt};
use str0m::rtp::{Extension, ExtensionMap};

use crate::bandwidth::TransportSequenceStamp;
use crate::capabilities::dependency_extension;
use crate::dependencies::ForwardedLayers;
use crate::descriptor::PayloadPatch;
use crate::downtrack::{Forwarding, ForwardingAction};
use crate::inherited_gaps::InheritedGaps;
use crate::packet::{AudioLevel, Packet};
use crate::rtcp;
use crate::rtp_rewriter::RtpRewriter;
use crate::srtp::SrtpEncryptor;
use crate::tracks::Section;
use crate::working_set::WorkingSet;

/// Number of packets kept for retransmission. The number doubles up to `MAX_HISTORY` if they span less than `HISTORY_TIME`.
const HISTORY: usize = 512;
const MAX_HISTORY: usize = 2_048;
const HISTORY_TIME: Duration = Duration::from_millis(1_200);
/// Interval between sender reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Number of padding packets that announce a stream without media. The first ones may arrive before the session description.
const PADDING_PACKETS: u8 = 4;
/// Size of the fixed RTP header in bytes. `PREFIX` is the size of the profile and length fields before the header extensions.
const FIXED: usize = 12;
const PREFIX: usize = 4;
/// Maximum size of an RTP header in bytes, with audio level, transport-wide sequence number and `mid`.
const HEADER: usize = FIXED + PREFIX + 24;
/// Padding bit (P) in the first byte of the RTP header.
const HAS_PADDING: u8 = 0x20;
/// Profile of extensions with a one-byte header (RFC 8285 § 4.2).
const ONE_BYTE_PROFILE: [u8; 2] = [0xbe, 0xde];
/// Profile of extensions with a two-byte header (RFC 8285 § 4.3).
const TWO_BYTE_PROFILE: [u8; 2] = [0x10, 0x00];
/// Highest id that an extension with a one-byte header can have.
const MAX_EXTENSION_ID: u8 = 14;

/// SSRCs of a stream, as in the session description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ssrcs {
    pub(crate) ssrc: u32,
    /// SSRC of retransmissions.
    pub(crate) rtx: Option<u32>,
}

pub(crate) struct OutgoingRtpStream {
    pub(crate) ssrcs: Ssrcs,
    pub(crate) is_audio: bool,
    /// Whether the receiver has negotiated `nack`.
    pub(crate) has_nack: bool,
    pub(crate) inherited_gaps: InheritedGaps,
    mid: Mid,
    extensions: HeaderExtensionIds,
    /// Cached mapping from a source and its payload type to the subscriber's payload types (None if the codec is not negotiated).
    format: Option<(Section, Pt, Option<PayloadTypes>)>,
    rewriter: RtpRewriter,
    /// Ring buffer of sent packets for retransmission, indexed by sequence number modulo its length. Empty for audio, which has `AudioHistory`.
    history: Vec<Option<RetransmittablePacket>>,
    /// Latest sequence number of the RTX stream.
    rtx_seq: u64,
    packets: u32,
    octets: u32,
    reported_at: Option<Instant>,
    /// Payload type and remaining number of the padding packets that announce the stream.
    padding: Option<(Pt, u8)>,
    /// Whether the receiver has sent a report about this SSRC, after which packets no longer need the `mid` extension.
    pub(crate) is_ssrc_known: bool,
    /// Whether audio with RED gets a second redundant copy, because the receiver's link loses packets.
    pub(crate) is_link_lossy: bool,
    /// Latest audio packet with RED while `is_link_lossy`.
    previous_audio: Option<Arc<Packet>>,
}

#[derive(Clone, Copy)]
struct PayloadTypes {
    pt: u8,
    rtx: Option<u8>,
    /// Payload type of packets with redundant copies (RED).
    red: Option<u8>,
}

/// Extension ids that the receiver has negotiated; 0 stands for none.
#[derive(Clone, Copy, Default)]
struct HeaderExtensionIds {
    audio_level: u8,
    transport_seq: u8,
    send_time: u8,
    mid: u8,
    dependencies: u8,
}

struct FixedHeader {
    marker: bool,
    pt: u8,
    number: u16,
    time: u32,
    ssrc: u32,
}

struct RetransmittablePacket {
    number: u64,
    time: u32,
    marker: bool,
    patch: PayloadPatch,
    frame: u16,
    layers: ForwardedLayers,
    packet: Arc<Packet>,
    resent_at: Option<Instant>,
    /// Encrypted packet for a receiver without RTX. The retransmission has the same nonce, so it must not differ in any bit.
    datagram: Option<Box<[u8]>>,
}

/// A packet that the receiver has requested by a NACK.
pub(crate) struct LostPacket {
    /// Extended sequence number.
    pub(crate) number: u64,
    pub(crate) is_first_request: bool,
}

/// A packet that has been written to the outbox.
pub(crate) struct SentPacketRecord {
    /// Size in bytes, without the UDP and IP headers.
    pub(crate) size: usize,
    /// Sequence number, if the packet can be retransmitted by RTX.
    pub(crate) kept: Option<u64>,
}

impl OutgoingRtpStream {
    /// Age, in packets, up to which a sent packet is certain to be in the retransmission history.
    pub(crate) const SAFE_HISTORY_AGE: u64 = HISTORY as u64 / 2;

    pub(crate) fn new(mid: Mid, ssrcs: Ssrcs) -> Self {
        Self {
            ssrcs,
            is_audio: false,
            has_nack: false,
            inherited_gaps: InheritedGaps::default(),
            mid,
            extensions: HeaderExtensionIds::default(),
            format: None,
            rewriter: RtpRewriter::default(),
            history: Vec::new(),
            rtx_seq: 0,
            packets: 0,
            octets: 0,
            reported_at: None,
            padding: None,
            is_ssrc_known: false,
            is_link_lossy: false,
            previous_audio: None,
        }
    }

    /// Apply the result of a negotiation with the receiver.
    pub(crate) fn apply_negotiation(&mut self, media: &Media) {
        self.is_audio = media.kind().is_audio();
        let map: &ExtensionMap = media.remote_extmap();
        let id = |extension| map.id_of(extension).filter(|&id| id <= MAX_EXTENSION_ID).unwrap_or(0);
        self.extensions = HeaderExtensionIds {
            audio_level: id(Extension::AudioLevel),
            transport_seq: id(Extension::TransportSequenceNumber),
            send_time: id(Extension::AbsoluteSendTime),
            mid: id(Extension::RtpMid),
            dependencies: map.id_of(dependency_extension()).unwrap_or(0),
        };
        self.format = None;
    }

    /// Forget the cached payload types, because the source may use its payload type for another codec from now on.
    pub(crate) fn forget_format(&mut self) {
        self.format = None;
    }

    /// Return whether packets carry a transport-wide sequence number, so that the receiver reports their arrival times.
    pub(crate) fn has_transport_feedback(&self) -> bool {
        self.extensions.transport_seq > 0
    }

    /// Return whether the receiver has negotiated the dependency descriptor.
    pub(crate) fn has_dependency_descriptor(&self) -> bool {
        self.extensions.dependencies > 0
    }

    /// Return whether the receiver has negotiated the format of this packet. `find` returns the receiver's parameters for the format.
    pub(crate) fn has_format(&mut self, packet: &Packet, find: impl FnOnce() -> Option<PayloadParams>) -> bool {
        let sent = packet.format.pt();
        if !matches!(self.format, Some((source, pt, _)) if source == packet.source && pt == sent) {
            let format = find().map(|params| PayloadTypes {
                pt: *params.pt(),
                rtx: params.resend().map(|pt| *pt),
                // Redundant copies contain the payload type of their format, so it must be the same on both sides.
                red: params.red().filter(|_| params.pt() == sent).map(|pt| *pt),
            });
            self.format = Some((packet.source, sent, format));
        }
        matches!(self.format, Some((_, _, Some(_))))
    }

    /// Add the state that `send` touches to a working set.
    pub(crate) fn add_to_working_set(&self, working_set: &mut WorkingSet) {
        working_set.add(self);
        self.rewriter.add_to_working_set(working_set);
    }

    /// Return whether the receiver gets the redundant copies (RED) in the packets of the present source.
    pub(crate) fn has_redundancy(&self) -> bool {
        matches!(self.format, Some((_, _, Some(PayloadTypes { red: Some(_), .. }))))
    }

    /// Return the packets to send before an audio packet that follows a loss, if the receiver cannot restore them itself. `send` drops
    /// those that the receiver has got already.
    pub(crate) fn restore_lost(&self, packet: &Packet) -> Vec<Packet> {
        if self.has_redundancy() || self.rewriter.is_in_order(packet) {
            return Vec::new();
        }
        let mut restored = packet.restore_previous();
        // A copy is older than its position suggests if the missing packet had no audio, but padding or a telephone event.
        restored.retain(|copy| !self.rewriter.repeats_time(copy));
        restored
    }

    /// Encrypt a packet with the next sequence number, and append it to `out`. Return None if nothing is to be sent.
    pub(crate) fn send(
        &mut self,
        packet: Arc<Packet>,
        Forwarding { action, marker, layers }: Forwarding,
        stamp: TransportSequenceStamp,
        encryptor: &mut SrtpEncryptor,
        scratch: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Option<SentPacketRecord> {
        match action {
            ForwardingAction::Skip => {
                self.rewriter.skip(&packet);
                return None;
            }
            ForwardingAction::Start => {
                self.padding = None;
                self.rewriter.reset();
            }
            ForwardingAction::Forward => {}
        }
        let format = self.format.and_then(|(_, _, format)| format)?;
        let rewritten = self.rewriter.rewrite(&packet)?;
        self.inherited_gaps.record_sent(rewritten.seq, packet.arrived);
        let start = out.len();
        let (pt, payload) = match (packet.primary_offset, format.red) {
            (Some(_), Some(pt)) => (pt, &packet.payload[..]),
            (offset, _) => (format.pt, &packet.payload[offset.unwrap_or(0)..]),
        };
        let fixed =
            FixedHeader { marker, pt, number: rewritten.seq as u16, time: rewritten.time, ssrc: self.ssrcs.ssrc };
        let (mut header, length) = self.header(&fixed, packet.audio_level, stamp, !self.is_ssrc_known);
        scratch.clear();
        let wants_copy = self.is_link_lossy && format.red == Some(pt);
        let previous = mem::replace(&mut self.previous_audio, wants_copy.then(|| Arc::clone(&packet)));
        if !(wants_copy && previous.is_some_and(|previous| packet.write_with_older_copy(&previous, scratch))) {
            scratch.extend_from_slice(payload);
        }
        let size = scratch.len();
        rewritten.patch.apply(scratch);
        if packet.padding > 0 {
            // The last byte of the padding is its length (RFC 3550 § 5.1).
            header[0] |= HAS_PADDING;
            scratch.resize(size + usize::from(packet.padding) - 1, 0);
            scratch.push(packet.padding);
        }
        let header = self.add_dependencies(&header[..length], &packet, rewritten.frame, layers);
        encryptor.encrypt_rtp(&header, self.ssrcs.ssrc, rewritten.seq, scratch, out);
        self.packets = self.packets.wrapping_add(1);
        self.octets = self.octets.wrapping_add(size as u32);
        let kept = (format.rtx.is_some() && self.ssrcs.rtx.is_some()).then_some(rewritten.seq);
        if kept.is_some() || (self.has_nack && !self.is_audio) {
            self.keep(RetransmittablePacket {
                number: rewritten.seq,
                time: rewritten.time,
                marker,
                patch: rewritten.patch,
                frame: rewritten.frame,
                layers,
                packet,
                resent_at: None,
                datagram: kept.is_none().then(|| out[start..].into()),
            });
        }
        Some(SentPacketRecord { size: out.len() - start, kept })
    }

    /// Return the position of a sequence number in `history`, whose length is a power of two.
    fn slot(&self, number: u64) -> usize {
        number as usize & (self.history.len().max(HISTORY) - 1)
    }

    fn keep(&mut self, sent: RetransmittablePacket) {
        let is_recent = |old: &RetransmittablePacket| old.packet.arrived + HISTORY_TIME > sent.packet.arrived;
        let lacks_space =
            self.history.get(self.slot(sent.number)).is_none_or(|old| old.as_ref().is_some_and(is_recent));
        if lacks_space && self.history.len() < MAX_HISTORY {
            let earlier = mem::take(&mut self.history);
            self.history.resize_with(HISTORY.max(2 * earlier.len()), || None);
            earlier.into_iter().flatten().for_each(|old| self.store(old));
        }
        self.store(sent);
    }

    fn store(&mut self, sent: RetransmittablePacket) {
        let slot = self.slot(sent.number);
        self.history[slot] = Some(sent);
    }

    fn find_sent(&self, number: u64) -> Option<&RetransmittablePacket> {
        self.history.get(self.slot(number))?.as_ref().filter(|sent| sent.number == number)
    }

    /// Return the datagram that repeats a packet for a receiver without RTX.
    pub(crate) fn sent_datagram(&self, number: u64) -> Option<&[u8]> {
        self.find_sent(number)?.datagram.as_deref()
    }

    /// Announce the stream by some padding packets of this payload type, unless media start first.
    pub(crate) fn start_padding(&mut self, pt: Pt) {
        self.padding = Some((pt, PADDING_PACKETS));
    }

    pub(crate) fn has_padding(&self) -> bool {
        self.padding.is_some()
    }

    /// Append an encrypted packet that has only padding to `out`. Return its size in bytes, or None if no such packet is due.
    pub(crate) fn send_padding(
        &mut self,
        stamp: TransportSequenceStamp,
        encryptor: &mut SrtpEncryptor,
        scratch: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Option<usize> {
        let (pt, remaining) = self.padding?;
        self.padding = (remaining > 1).then_some((pt, remaining - 1));
        let (seq, time) = self.rewriter.insert()?;
        let fixed = FixedHeader { marker: false, pt: *pt, number: seq as u16, time, ssrc: self.ssrcs.ssrc };
        let (mut header, length) = self.header(&fixed, None, stamp, true);
        header[0] |= HAS_PADDING;
        scratch.clear();
        scratch.extend([0, 0, 0, 4]); // the last byte of the padding is its length
        let start = out.len();
        encryptor.encrypt_rtp(&header[..length], self.ssrcs.ssrc, seq, scratch, out);
        Some(out.len() - start)
    }

    /// Drop all packets kept for retransmission.
    pub(crate) fn clear_history(&mut self) {
        self.history.clear();
    }

    /// Return a packet that the receiver has reported as lost, if the packet can be retransmitted now. `interval` is the minimum time
    /// between two retransmissions of a packet.
    pub(crate) fn find_lost(&mut self, number: u16, interval: Duration, now: Instant) -> Option<LostPacket> {
        let slot = self.slot(number.into());
        let sent = self.history.get_mut(slot)?.as_mut()?;
        if sent.number as u16 != number || sent.resent_at.is_some_and(|at| now < at + interval) {
            return None;
        }
        Some(LostPacket { number: sent.number, is_first_request: sent.resent_at.replace(now).is_none() })
    }

    /// Retransmit the packet with the extended sequence number `number`: append it to `out` as an encrypted RTX packet (RFC 4588). Return
    /// its size in bytes, or None if RTX is not negotiated or the packet is no longer kept.
    pub(crate) fn resend(
        &mut self,
        number: u64,
        stamp: TransportSequenceStamp,
        encryptor: &mut SrtpEncryptor,
        scratch: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Option<usize> {
        let ssrc = self.ssrcs.rtx?;
        let pt = self.format.and_then(|(_, _, format)| format)?.rtx?;
        let sent = self.find_sent(number)?;
        let start = out.len();
        let rtx_seq = self.rtx_seq + 1;
        let fixed = FixedHeader { marker: sent.marker, pt, number: rtx_seq as u16, time: sent.time, ssrc };
        let (header, length) = self.header(&fixed, sent.packet.audio_level, stamp, true);
        scratch.clear();
        scratch.extend_from_slice(&(number as u16).to_be_bytes());
        scratch.extend_from_slice(&sent.packet.payload);
        sent.patch.apply(&mut scratch[2..]);
        let header = self.add_dependencies(&header[..length], &sent.packet, sent.frame, sent.layers);
        encryptor.encrypt_rtp(&header, ssrc, rtx_seq, scratch, out);
        self.rtx_seq = rtx_seq;
        Some(out.len() - start)
    }

    /// Return a sender report if one is due.
    pub(crate) fn sender_report(&mut self, now: Instant) -> Option<[u8; 28]> {
        if self.reported_at.is_some_and(|at| now < at + REPORT_INTERVAL) {
            return None;
        }
        let time = self.rewriter.time_at(now)?;
        self.reported_at = Some(now);
        Some(rtcp::sender_report(self.ssrcs.ssrc, time, now, self.packets, self.octets))
    }

    /// Add the packet's dependency descriptor to an RTP header, if the receiver has negotiated it.
    ///
    /// The descriptor of a key frame exceeds 16 bytes, so all extensions of such a stream get two-byte headers.
    fn add_dependencies<'a>(
        &self,
        header: &'a [u8],
        packet: &Packet,
        frame: u16,
        layers: ForwardedLayers,
    ) -> Cow<'a, [u8]> {
        let Some(dependencies) = packet.dependencies.as_ref().filter(|_| self.has_dependency_descriptor()) else {
            return Cow::Borrowed(header);
        };
        let mut extended = [&header[..FIXED], &TWO_BYTE_PROFILE, &[0, 0]].concat();
        let mut extensions = &header[FIXED + PREFIX..];
        while let [first @ 1..=u8::MAX, rest @ ..] = extensions {
            let length = (first & 0x0f) + 1;
            let (value, rest) = rest.split_at(usize::from(length));
            extended.extend([first >> 4, length].iter().chain(value));
            extensions = rest;
        }
        dependencies.write(self.extensions.dependencies, frame, layers, &mut extended);
        extended.resize(extended.len().next_multiple_of(4), 0);
        let words = (extended.len() - FIXED - PREFIX) / 4;
        extended[14..16].copy_from_slice(&(words as u16).to_be_bytes());
        Cow::Owned(extended)
    }

    fn header(
        &self,
        fixed: &FixedHeader,
        audio_level: Option<AudioLevel>,
        stamp: TransportSequenceStamp,
        with_mid: bool,
    ) -> ([u8; HEADER], usize) {
        let mut header = [0; HEADER];
        header[0] = 0x90; // version 2, with extensions
        header[1] = fixed.pt | u8::from(fixed.marker) << 7;
        header[2..4].copy_from_slice(&fixed.number.to_be_bytes());
        header[4..8].copy_from_slice(&fixed.time.to_be_bytes());
        header[8..12].copy_from_slice(&fixed.ssrc.to_be_bytes());
        header[12..14].copy_from_slice(&ONE_BYTE_PROFILE);
        let mut at = FIXED + PREFIX;
        let mut put = |id: u8, value: &[u8]| {
            if id > 0 && !value.is_empty() {
                header[at] = id << 4 | (value.len() - 1) as u8;
                header[at + 1..at + 1 + value.len()].copy_from_slice(value);
                at += 1 + value.len();
            }
        };
        if let Some(seq) = stamp.seq {
            put(self.extensions.transport_seq, &seq.to_be_bytes());
        }
        if !self.has_transport_feedback() {
            put(self.extensions.send_time, &stamp.time.to_be_bytes()[1..]); // the receiver estimates its bandwidth itself (REMB)
        }
        if let Some(level) = audio_level {
            put(self.extensions.audio_level, &[level.0]);
        }
        if with_mid {
            put(self.extensions.mid, self.mid.as_bytes());
        }
        let words = (at - FIXED - PREFIX).div_ceil(4);
        header[14..16].copy_from_slice(&(words as u16).to_be_bytes());
        (header, FIXED + PREFIX + 4 * words)
    }
}
