//! The incoming media of one peer: repair of lost packets, the loss of the peer's link, and the feedback about both.
//!
//! str0m assigns packets to streams, decrypts them, and writes transport-wide feedback and receiver reports. Its own repair is turned off,
//! because it needs RTX, reaches back only 100 packets, and hides repaired losses from the sender. None of that is configurable.

mod late_packet;
mod repair_buffer;
mod uplink_estimator;

use std::time::{Duration, Instant};

use str0m::Rtc;
use str0m::media::Mid;
use str0m::rtp::rtcp::SenderInfo;
use str0m::rtp::{RtpPacket, Ssrc};

use self::late_packet::LatePacket;
use self::repair_buffer::{Arrival, PacketCounts, RepairBuffer};
use self::uplink_estimator::UplinkEstimator;
use crate::keys::KeySlot;
use crate::packet::{IncomingPacket, rtp_ssrc};
use crate::rtcp;
use crate::section_terms::ConnectionTerms;
use crate::srtp::{SrtcpEditor, SrtpDecryptor};
use crate::working_set::WorkingSet;

/// Receiver of a peer's RTP. The caller passes each RTP datagram to str0m and then to `receive`, and calls `poll` at `deadline`.
pub(crate) struct Ingress {
    pub(crate) terms: ConnectionTerms,
    pub(crate) deadline: Option<Instant>,
    /// Round-trip time by RTCP, or zero if it is unknown.
    pub(crate) round_trip: Duration,
    streams: Vec<IncomingStream>,
    keys: KeySlot,
    /// Ciphers that only a link with retransmissions or loss needs.
    decryptor: Option<Box<SrtpDecryptor>>,
    report_editor: Option<Box<SrtcpEditor>>,
    estimator: Option<Box<UplinkEstimator>>,
    /// Estimate in bits per second that the peer has not been told yet.
    estimate: Option<f64>,
}

struct IncomingStream {
    ssrc: Ssrc,
    mid: Mid,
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
            keys,
            decryptor: None,
            report_editor: None,
            estimator: None,
            estimate: None,
        }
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
                let index = self.position(packet.header.ssrc).or_else(|| self.add_stream(packet.header.ssrc, rtc))?;
                let stream = &mut self.streams[index];
                stream.record_authentic(sender, number);
                stream.report = packet.last_sender_info;
                // The first video that needs an estimate starts the estimator, which then counts audio, too.
                if (stream.has_remb || self.estimator.is_some()) && packet.header.ext_vals.transport_cc.is_none() {
                    let is_original = sender == stream.ssrc && stream.buffer.newest < Some(*packet.seq_no);
                    self.estimate_bandwidth(&packet, is_original, now);
                }
                (index, packet.into())
            }
            None => self.recover(datagram, sender, number, rtc, now)?,
        };
        let stream = &mut self.streams[index];
        let arrival = Arrival {
            seq: packet.fields.seq,
            is_rtx: sender != stream.ssrc,
            has_rtx: stream.rtx.is_some(),
            repeats_previous: stream.red == Some(*packet.pt) && matches!(*packet.fields.payload, [0x80..=0xff, ..]),
            round_trip: self.round_trip,
        };
        if stream.buffer.is_video && packet.fields.marker && !packet.fields.has_congestion_control {
            stream.buffer.pacer.record_frame(now);
        }
        stream.buffer.push(packet, arrival, ready, now);
        self.deadline = self.deadline.into_iter().chain(stream.buffer.deadline).min();
        Some(())
    }

    fn position(&self, ssrc: Ssrc) -> Option<usize> {
        self.streams.iter().position(|stream| stream.ssrc == ssrc)
    }

    /// Add a stream at its first packet, and remove the streams that str0m has dropped. Return the new stream's position.
    fn add_stream(&mut self, ssrc: Ssrc, rtc: &mut Rtc) -> Option<usize> {
        let mut api = rtc.direct_api();
        self.streams.retain(|stream| api.stream_rx(&stream.ssrc).is_some());
        let stream = api.stream_rx(&ssrc)?;
        stream.suppress_nack(true);
        let mid = stream.mid();
        let (is_video, terms) = (rtc.media(mid)?.kind().is_video(), self.terms.get(mid));
        self.streams.reserve_exact(1);
        self.streams.push(IncomingStream {
            ssrc,
            mid,
            has_remb: is_video && terms.is_some_and(|terms| terms.has_remb),
            red: rtc.codec_config().iter().find_map(|format| format.red()).filter(|_| !is_video).map(|pt| *pt),
            rtx: None,
            report: None,
            buffer: RepairBuffer::new(is_video, terms.is_some_and(|terms| terms.has_nack)),
            reported: PacketCounts::default(),
            measured: PacketCounts::default(),
            estimated: PacketCounts::default(),
        });
        Some(self.streams.len() - 1)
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
        if self.decryptor.is_none() {
            self.decryptor = SrtpDecryptor::new(self.keys.srtp.get()?).map(Box::new);
        }
        let (seq, packet) = self.streams[index].decrypt_missing(datagram, sender, number, self.decryptor.as_mut()?)?;
        let IncomingStream { ssrc, mid, report, .. } = self.streams[index];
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

    /// Record that the packet `seq` of a video stream starts a key frame.
    pub(crate) fn record_keyframe(&mut self, ssrc: Ssrc, seq: u64) {
        self.position(ssrc).into_iter().for_each(|index| self.streams[index].buffer.record_keyframe(seq));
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

    /// Return an encrypted receiver report of str0m with the loss before repair, by which senders turn on their error correction. Return
    /// None for any other datagram, and for a link without loss. The caller must send only one of the two versions.
    pub(crate) fn correct_report(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        if !rtcp::is_receiver_report(datagram) {
            return None;
        }
        if self.streams.iter().all(|stream| stream.buffer.counts.lost == 0) {
            self.streams.iter_mut().for_each(|stream| stream.reported = stream.buffer.counts);
            return None;
        }
        if self.report_editor.is_none() {
            self.report_editor = SrtcpEditor::new(self.keys.srtp.get()?).map(Box::new);
        }
        self.report_editor.as_mut()?.edit(datagram, |report| {
            rtcp::replace_loss(report, |ssrc| {
                let stream = self.streams.iter_mut().find(|stream| *stream.ssrc == ssrc)?;
                Some((stream.buffer.counts.since(&mut stream.reported).loss(), stream.buffer.counts.lost))
            });
        })
    }

    pub(crate) fn add_to_working_set(&self, ssrc: Ssrc, working_set: &mut WorkingSet) {
        self.position(ssrc).into_iter().for_each(|index| working_set.add(&self.streams[index]));
    }
}

impl IncomingStream {
    /// Return the extended sequence number of a packet of the RTX stream `sender`.
    fn extend_rtx(&self, sender: Ssrc, number: u16) -> u64 {
        self.rtx.filter(|&(ssrc, _)| ssrc == sender).map_or(number.into(), |(_, newest)| extend(number, newest))
    }

    /// Follow the rollover counter of the RTX stream, which str0m does not expose.
    fn record_authentic(&mut self, sender: Ssrc, number: u16) {
        if sender != self.ssrc {
            let known = self.rtx.filter(|&(ssrc, _)| ssrc == sender).map_or(0, |(_, newest)| newest);
            self.rtx = Some((sender, self.extend_rtx(sender, number).max(known)));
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
        let mut packet = LatePacket::decrypt(datagram, self.extend_rtx(sender, number), decryptor)?;
        self.record_authentic(sender, number);
        Some((self.find_missing(packet.take_original_number()?)?, packet))
    }

    fn find_missing(&self, number: u16) -> Option<u64> {
        Some(extend(number, self.buffer.newest?)).filter(|&seq| self.buffer.is_missing(seq))
    }
}

/// Return the extended sequence number with these low bits that is closest to `newest` (RFC 3711 § 3.3.1).
fn extend(number: u16, newest: u64) -> u64 {
    newest.checked_add_signed(number.wrapping_sub(newest as u16).cast_signed().into()).unwrap_or(number.into())
}
