//! The incoming media of one peer: repair of lost packets, the loss of the peer's link, and the feedback about both.
//!
//! str0m assigns packets to streams, decrypts them, and writes transport-wide feedback and receiver reports. Its own repair is turned off,
//! because it needs RTX, reaches back only 100 packets, and hides repaired losses from the sender. None of that is configurable.

mod frame_boundary;
mod late_packet;
mod repair_buffer;
mod uplink_estimator;

use std::time::{Duration, Instant};

use str0m::Rtc;
use str0m::media::{Mid, Rids};
use str0m::rtp::rtcp::SenderInfo;
use str0m::rtp::{RtpPacket, Ssrc};

use self::frame_boundary::FrameBoundary;
use self::late_packet::LatePacket;
use self::repair_buffer::{Arrival, PacketCounts, RepairBuffer};
use self::uplink_estimator::UplinkEstimator;
use crate::keys::KeySlot;
use crate::packet::{IncomingPacket, RtpFields, rtp_ssrc};
use crate::pipe_format::MAX_LAYERS;
use crate::rtcp;
use crate::rtp_rewriter::REORDER_WINDOW;
use crate::section_terms::ConnectionTerms;
use crate::srtp::{SrtcpEditor, SrtpDecryptor};
use crate::working_set::WorkingSet;

/// Silence of a layer after which one of its earlier SSRCs is accepted again.
const RETURN_AFTER: Duration = Duration::from_millis(500);
/// Time after a change of SSRC in which retransmissions for the old one are expected.
const LATE_RTX_TIME: Duration = Duration::from_secs(2);
/// Maximum number of replaced SSRCs that are remembered for a peer, and searched for each packet.
const MAX_REPLACED: usize = 16;

/// Section of a stream, and the position of its simulcast layer in the SDP.
type LayerId = (Mid, usize);

/// Receiver of a peer's RTP. Unless an RTP datagram `is_outdated`, the caller passes it to str0m and then to `receive`. The caller must
/// call `poll` at `deadline`.
pub(crate) struct Ingress {
    pub(crate) terms: ConnectionTerms,
    pub(crate) deadline: Option<Instant>,
    /// Round-trip time by RTCP, or zero if it is unknown.
    pub(crate) round_trip: Duration,
    /// Current stream of each layer.
    streams: Vec<IncomingStream>,
    /// Earlier streams, newest first.
    replaced: Vec<ReplacedStream>,
    /// SSRC of the latest packet with a transport-wide sequence number, to which transport-wide feedback is addressed.
    feedback_ssrc: Option<Ssrc>,
    keys: KeySlot,
    /// Ciphers, which are created at their first use.
    decryptor: Option<Box<SrtpDecryptor>>,
    rtcp_editor: Option<Box<SrtcpEditor>>,
    estimator: Option<Box<UplinkEstimator>>,
    /// Estimate in bits per second that the peer has not been told yet.
    estimate: Option<f64>,
}

/// Stream whose layer has continued with another SSRC.
struct ReplacedStream {
    ssrc: Ssrc,
    rtx: Option<(Ssrc, u64)>,
    newest: Option<u64>,
    layer: LayerId,
    replaced_at: Instant,
}

struct IncomingStream {
    ssrc: Ssrc,
    layer: LayerId,
    last_packet: Instant,
    boundary: FrameBoundary,
    has_remb: bool,
    /// Payload type of audio with redundant copies.
    red: Option<u8>,
    /// SSRC and highest extended sequence number of the retransmissions.
    rtx: Option<(Ssrc, u64)>,
    /// Latest sender report, for the packets that bypass str0m.
    report: Option<SenderInfo>,
    buffer: RepairBuffer<IncomingPacket>,
    /// Counts at the latest receiver report, measurement of quality, and bandwidth estimate.
    reported: PacketCounts,
    measured: PacketCounts,
    estimated: PacketCounts,
}

/// Requests to the peer that `Ingress::poll` has found due.
#[derive(Default)]
pub(crate) struct DueFeedback {
    /// Unencrypted RTCP packets that request retransmissions.
    pub(crate) nacks: Vec<Vec<u8>>,
    /// Video streams whose repair has failed.
    pub(crate) keyframes: Vec<Ssrc>,
    /// Bitrate for all media in bits per second, and the streams that the REMB names.
    pub(crate) bitrate: Option<(f64, Vec<Ssrc>)>,
}

impl Ingress {
    pub(crate) fn new(keys: KeySlot) -> Self {
        Self {
            terms: ConnectionTerms::default(),
            deadline: None,
            round_trip: Duration::ZERO,
            streams: Vec::new(),
            replaced: Vec::new(),
            feedback_ssrc: None,
            keys,
            decryptor: None,
            rtcp_editor: None,
            estimator: None,
            estimate: None,
        }
    }

    /// Return whether a datagram is a late packet or retransmission of a replaced stream. The caller must have excluded RTCP.
    ///
    /// str0m would revive that stream, or take the retransmitted sequence number for one of the new stream and discard all lower ones.
    pub(crate) fn is_outdated(&mut self, datagram: &[u8], rtc: &Rtc, now: Instant) -> bool {
        let Some((latest, sender)) = self.replaced.first().zip(rtp_ssrc(datagram)) else { return false };
        if let Some(old) = self.replaced.iter().find(|old| old.ssrc == sender) {
            return self.streams.iter().any(|new| new.layer == old.layer && now < new.last_packet + RETURN_AFTER);
        }
        let may_be_late_rtx = now < latest.replaced_at + LATE_RTX_TIME
            && rtc.codec_config().iter().any(|format| format.resend() == Some((datagram[1] & 0x7f).into()));
        // A sender may keep its SSRC for RTX, or may not have used that SSRC before, so only the content tells the streams apart.
        may_be_late_rtx
            && self.original_number(datagram, sender).is_some_and(|number| {
                let is_near = |newest: u64| extend(number, newest).abs_diff(newest) < REORDER_WINDOW;
                self.replaced.iter().any(|old| old.newest.is_some_and(is_near))
                    && self.streams.iter().all(|stream| stream.find_missing(number).is_none())
            })
    }

    /// Return the sequence number that an RTX packet repeats, if the packet may belong to a replaced stream.
    fn original_number(&mut self, datagram: &[u8], sender: Ssrc) -> Option<u16> {
        let rtx = self.replaced.iter().filter_map(|old| old.rtx).find(|&(ssrc, _)| ssrc == sender);
        let seq = extend_rtx(rtx, sender, u16::from_be_bytes([datagram[2], datagram[3]]));
        LatePacket::decrypt(datagram, seq, decryptor(&mut self.decryptor, &self.keys)?)?.take_original_number()
    }

    /// Process an RTP datagram and the packet that str0m has made of it, if any. Append the packets that can be forwarded to `ready`.
    pub(crate) fn receive(
        &mut self,
        datagram: &[u8],
        decrypted: Option<RtpPacket>,
        rtc: &mut Rtc,
        ready: &mut Vec<IncomingPacket>,
        now: Instant,
    ) -> Option<()> {
        let (sender, number) = (rtp_ssrc(datagram)?, u16::from_be_bytes([datagram[2], datagram[3]]));
        let (index, packet) = match decrypted {
            Some(packet) => {
                let index = match self.position(packet.header.ssrc) {
                    Some(index) => index,
                    // An SSRC for RTX that the SDP names without its group looks like a new sender.
                    None if *packet.header.payload_type != datagram[1] & 0x7f => return None,
                    None => self.add_stream(&packet, rtc, now)?,
                };
                let stream = &mut self.streams[index];
                stream.record_authentic(sender, number);
                stream.report = packet.last_sender_info;
                if packet.header.ext_vals.transport_cc.is_some() {
                    self.feedback_ssrc = Some(stream.ssrc);
                } else if stream.has_remb || self.estimator.is_some() {
                    // The first video that needs an estimate starts the estimator, which then counts audio, too.
                    let is_original = sender == stream.ssrc && stream.buffer.newest < Some(*packet.seq_no);
                    self.estimate_bandwidth(&packet, is_original, now);
                }
                (index, packet.into())
            }
            None => self.recover(datagram, sender, number, rtc, now)?,
        };
        let stream = &mut self.streams[index];
        stream.buffer.round_trip = self.round_trip;
        let arrival = Arrival {
            seq: packet.fields.seq,
            is_rtx: sender != stream.ssrc,
            has_rtx: stream.rtx.is_some(),
            repeats_previous: stream.red == Some(*packet.pt) && matches!(*packet.fields.payload, [0x80..=0xff, ..]),
        };
        stream.last_packet = now;
        if stream.buffer.is_video {
            stream.examine_video(&packet, rtc, ready, now);
        }
        stream.buffer.push(packet, arrival, ready, now);
        self.deadline = self.deadline.into_iter().chain(stream.buffer.deadline).min();
        Some(())
    }

    fn position(&self, ssrc: Ssrc) -> Option<usize> {
        self.streams.iter().position(|stream| stream.ssrc == ssrc)
    }

    /// Return the section of an incoming stream, the position of its simulcast layer in the SDP, and the number of layers there.
    pub(crate) fn locate_stream(&self, ssrc: Ssrc, rtc: &mut Rtc) -> Option<(Mid, usize, usize)> {
        let (mid, rid) = rtc.direct_api().stream_rx(&ssrc).map(|stream| (stream.mid(), stream.rid()))?;
        let (position, count) = match (rtc.media(mid)?.rids_rx(), self.terms.get(mid)) {
            (Rids::Specific(rids), _) => (rids.iter().position(|&other| Some(other) == rid), rids.len()),
            (_, Some(terms)) => (terms.layers.iter().position(|&other| other == ssrc), terms.layers.len()),
            _ => (None, 1),
        };
        Some((mid, position.filter(|&position| position < MAX_LAYERS).unwrap_or(0), count))
    }

    /// Add a stream at its first packet, and remove the streams that str0m has dropped. Return the new stream's position.
    fn add_stream(&mut self, first: &RtpPacket, rtc: &mut Rtc, now: Instant) -> Option<usize> {
        let ssrc = first.header.ssrc;
        let (mid, layer, _) = self.locate_stream(ssrc, rtc)?;
        self.replaced.retain(|old| old.ssrc != ssrc);
        let replaced = self.retire_stream((mid, layer), first, rtc, now);
        let mut api = rtc.direct_api();
        self.streams.retain(|stream| api.stream_rx(&stream.ssrc).is_some());
        api.stream_rx(&ssrc)?.suppress_nack(true);
        let (is_video, terms) = (rtc.media(mid)?.kind().is_video(), self.terms.get(mid));
        self.streams.reserve_exact(1);
        self.streams.push(IncomingStream {
            ssrc,
            layer: (mid, layer),
            last_packet: now,
            boundary: FrameBoundary::default(),
            has_remb: is_video && terms.is_some_and(|terms| terms.has_remb),
            red: rtc.codec_config().iter().find_map(|format| format.red()).filter(|_| !is_video).map(|pt| *pt),
            rtx: replaced.and_then(|stream| stream.rtx),
            report: None,
            buffer: RepairBuffer::new(is_video, terms.is_some_and(|terms| terms.has_nack)),
            reported: PacketCounts::default(),
            measured: PacketCounts::default(),
            estimated: PacketCounts::default(),
        });
        Some(self.streams.len() - 1)
    }

    /// Remove and return the stream of a layer, if it has one, because `first` begins another.
    fn retire_stream(
        &mut self,
        layer: LayerId,
        first: &RtpPacket,
        rtc: &mut Rtc,
        now: Instant,
    ) -> Option<IncomingStream> {
        let stream = self.streams.remove(self.streams.iter().position(|stream| stream.layer == layer)?);
        let IncomingStream { ssrc, rtx, .. } = stream;
        // If str0m has kept both streams, either may get the retransmissions. A sender that names no section needs the old one to return.
        if first.header.ext_vals.mid.is_some() {
            rtc.direct_api().remove_stream_rx(ssrc);
        }
        self.replaced.truncate(MAX_REPLACED - 1);
        self.replaced.insert(0, ReplacedStream { ssrc, rtx, newest: stream.buffer.newest, layer, replaced_at: now });
        Some(stream)
    }

    /// Return the missing packet in a datagram that str0m has discarded, and the position of its stream.
    ///
    /// Only a packet that is still missing is accepted, so a replay has no effect.
    fn recover(
        &mut self,
        datagram: &[u8],
        sender: Ssrc,
        number: u16,
        rtc: &mut Rtc,
        now: Instant,
    ) -> Option<(usize, IncomingPacket)> {
        let mut api = rtc.direct_api();
        let mut rtx_of = |stream: &IncomingStream| api.stream_rx(&stream.ssrc)?.rtx();
        let index = self.streams.iter().position(|stream| stream.ssrc == sender || rtx_of(stream) == Some(sender))?;
        let decryptor = decryptor(&mut self.decryptor, &self.keys)?;
        let (seq, packet) = self.streams[index].decrypt_missing(datagram, sender, number, decryptor)?;
        let IncomingStream { ssrc, layer: (mid, _), report, .. } = self.streams[index];
        let (pt, fields) = packet.into_fields(seq, mid, rtc, now)?;
        Some((index, IncomingPacket { ssrc, pt, fields, report }))
    }

    fn estimate_bandwidth(&mut self, packet: &RtpPacket, is_original: bool, now: Instant) {
        let sent_at = packet.header.ext_vals.abs_send_time.filter(|_| is_original); // aiortc repeats the time in retransmissions
        let estimator = self.estimator.get_or_insert_with(|| Box::new(UplinkEstimator::new(now)));
        if estimator.record(packet.payload.len(), sent_at, now) {
            let counts = self.streams.iter_mut().map(|stream| stream.buffer.counts.since(&mut stream.estimated));
            self.estimate = Some(estimator.estimate(counts.sum::<PacketCounts>().loss(), now));
            self.deadline = Some(now);
        }
    }

    /// Return the feedback that is due, and append the video that has waited long enough to `ready`.
    pub(crate) fn poll(&mut self, ready: &mut Vec<IncomingPacket>, now: Instant) -> DueFeedback {
        let mut due = DueFeedback::default();
        for stream in self.streams.iter_mut().filter(|stream| stream.buffer.deadline.is_some_and(|at| at <= now)) {
            due.nacks.extend(rtcp::nack(*stream.ssrc, &stream.buffer.poll(ready, now)));
            due.keyframes.extend(std::mem::take(&mut stream.buffer.needs_keyframe).then_some(stream.ssrc));
        }
        let adapting = self.streams.iter().filter(|stream| stream.has_remb).map(|stream| stream.ssrc);
        due.bitrate = self.estimate.take().map(|rate| (rate, adapting.collect()));
        self.deadline = self.streams.iter().filter_map(|stream| stream.buffer.deadline).min();
        due
    }

    /// Neither request nor count the packets of a stream up to its next one, because an overloaded shard drops them.
    pub(crate) fn interrupt(&mut self, ssrc: Ssrc) {
        self.position(ssrc).into_iter().for_each(|index| self.streams[index].buffer.interrupt());
    }

    /// Return the share of the peer's packets, from 0 to 1, that its link has lost since the previous call, repaired or not.
    pub(crate) fn take_loss(&mut self) -> f64 {
        let counts = self.streams.iter_mut().map(|stream| stream.buffer.counts.since(&mut stream.measured));
        counts.sum::<PacketCounts>().loss()
    }

    /// Return a corrected version of an encrypted RTCP packet of str0m, or None if the datagram needs no correction. The caller must send
    /// only one of the two versions.
    ///
    /// - Receiver reports get the loss before repair, by which senders turn on their error correction.
    /// - Transport-wide feedback gets the SSRC of a stream that is being sent. str0m picks any SSRC that an SDP has ever named, such as that
    ///   of unused FlexFEC or of a stopped track. libwebrtc ignores such feedback, and lowers its bitrate to the minimum.
    pub(crate) fn correct_rtcp(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        let is_report = rtcp::is_receiver_report(datagram);
        let hides_loss = is_report && self.streams.iter().any(|stream| stream.buffer.counts.lost > 0);
        if is_report && !hides_loss {
            self.streams.iter_mut().for_each(|stream| stream.reported = stream.buffer.counts);
        }
        // Feedback may follow any other part of a compound packet, and only the first header is readable.
        let feedback_ssrc = self.feedback_ssrc.filter(|_| rtcp::is_rtcp(datagram));
        if !hides_loss && feedback_ssrc.is_none() {
            return None;
        }
        if self.rtcp_editor.is_none() {
            self.rtcp_editor = SrtcpEditor::new(self.keys.srtp.get()?).map(Box::new);
        }
        self.rtcp_editor.as_mut()?.edit(datagram, |compound| {
            if let Some(ssrc) = feedback_ssrc {
                rtcp::address_transport_feedback(compound, *ssrc);
            }
            if hides_loss {
                rtcp::replace_loss(compound, |ssrc| {
                    let stream = self.streams.iter_mut().find(|stream| *stream.ssrc == ssrc)?;
                    Some((stream.buffer.counts.since(&mut stream.reported).loss(), stream.buffer.counts.lost))
                });
            }
        })
    }

    pub(crate) fn add_to_working_set(&self, ssrc: Ssrc, working_set: &mut WorkingSet) {
        self.position(ssrc).into_iter().for_each(|index| working_set.add(&self.streams[index]));
    }
}

impl IncomingStream {
    /// Tell the buffer what the next video packet shows about frames and gaps, and replace the lost padding before that packet.
    fn examine_video(&mut self, packet: &IncomingPacket, rtc: &Rtc, ready: &mut Vec<IncomingPacket>, now: Instant) {
        let fields = &packet.fields;
        if fields.marker && !fields.has_congestion_control {
            self.buffer.pacer.record_frame(now);
        }
        if self.buffer.has_gap_before(fields.seq)
            && let Some(format) = rtc.codec_config().find(|format| format.pt() == packet.pt)
        {
            let codec = format.spec().codec;
            if self.boundary.starts_keyframe(fields, codec) {
                self.buffer.record_keyframe(fields.seq, now);
            }
            // Senders do not retransmit padding, and receivers would wait behind its gap.
            for seq in fields.seq - self.boundary.lost_padding(fields, codec)..fields.seq {
                let fields = RtpFields::padding(seq, self.boundary.time, fields.has_congestion_control, now);
                self.boundary.record(&fields);
                self.buffer.push_substitute(IncomingPacket { fields, ..*packet }, seq, ready, now);
            }
        }
        self.boundary.record(fields);
    }

    /// Follow the rollover counter of the RTX stream, which str0m does not expose.
    fn record_authentic(&mut self, sender: Ssrc, number: u16) {
        if sender != self.ssrc {
            let known = self.rtx.filter(|&(ssrc, _)| ssrc == sender).map_or(0, |(_, newest)| newest);
            self.rtx = Some((sender, extend_rtx(self.rtx, sender, number).max(known)));
        }
    }

    /// Decrypt a datagram of this stream or of its RTX stream. Return the packet with its sequence number if it is a missing one.
    fn decrypt_missing<'a>(
        &mut self,
        datagram: &'a [u8],
        sender: Ssrc,
        number: u16,
        decryptor: &mut SrtpDecryptor,
    ) -> Option<(u64, LatePacket<'a>)> {
        if sender == self.ssrc {
            let seq = self.find_missing(number)?;
            return Some((seq, LatePacket::decrypt(datagram, seq, decryptor)?));
        }
        let mut packet = LatePacket::decrypt(datagram, extend_rtx(self.rtx, sender, number), decryptor)?;
        self.record_authentic(sender, number);
        Some((self.find_missing(packet.take_original_number()?)?, packet))
    }

    fn find_missing(&self, number: u16) -> Option<u64> {
        Some(extend(number, self.buffer.newest?)).filter(|&seq| self.buffer.is_missing(seq))
    }
}

/// Return the decryptor in `slot`, which is created at its first use.
fn decryptor<'a>(slot: &'a mut Option<Box<SrtpDecryptor>>, keys: &KeySlot) -> Option<&'a mut SrtpDecryptor> {
    if slot.is_none() {
        *slot = SrtpDecryptor::new(keys.srtp.get()?).map(Box::new);
    }
    slot.as_deref_mut()
}

/// Return the extended sequence number of a packet of the RTX stream `sender`. `known` is a value of `IncomingStream::rtx`.
fn extend_rtx(known: Option<(Ssrc, u64)>, sender: Ssrc, number: u16) -> u64 {
    known.filter(|&(ssrc, _)| ssrc == sender).map_or(number.into(), |(_, newest)| extend(number, newest))
}

/// Return the extended sequence number with these low bits that is closest to `newest` (RFC 3711 § 3.3.1).
fn extend(number: u16, newest: u64) -> u64 {
    newest.checked_add_signed(number.wrapping_sub(newest as u16).cast_signed().into()).unwrap_or(number.into())
}
