//! Test fixture: a sender and a viewer, each with its own offer and its own simulated link, in virtual time.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use palaver_sfu::{Candidate, Datagram, Event, Mid, Protocol, Section, Sfu, Shard};
use str0m::change::SdpAnswer;
use str0m::format::{Codec, FormatParams};
use str0m::media::{Direction, Frequency, MediaKind, Simulcast, SimulcastLayer};
use str0m::net::Receive;
use str0m::rtp::rtcp::Rtcp;
use str0m::rtp::{RawPacket, RtpHeader, RtpWrite, Ssrc};
use str0m::{Event as RtcEvent, Input, Output, Rtc};

use crate::studio::line::Line;
use crate::studio::{is_rtp, next_arrival};

const STEP: Duration = Duration::from_millis(4);
const FRAME_RATE: usize = 25;
/// Maximum size of a payload in bytes.
const PART: usize = 1_100;
const VP8: u8 = 96;
pub(crate) const SENDER: u64 = 1;
pub(crate) const VIEWER: u64 = 2;

/// Texts of SDP lines, for leaving the lines out of an offer.
pub(crate) const RTX: &str = "rtx/90000";
pub(crate) const NACK: &str = " nack\r";
pub(crate) const TRANSPORT_NUMBER: &str = "transport-wide-cc";

/// Way in which the sender announces two simulcast layers, of which it sends only the higher one.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Layers {
    Single,
    /// One layer, in groups with 300 SSRCs that never send.
    SingleWithUnusedSources,
    Rids,
    SourceGroup,
}

pub(crate) struct Endpoint {
    pub(crate) rtc: Rtc,
    pub(crate) mid: Mid,
    pub(crate) answer: String,
    /// Link whose `loss` and `rate` apply in the direction of the video. The round trip is 100 ms.
    pub(crate) line: Line,
    /// RTCP and the RTP headers that have arrived in the latest run.
    pub(crate) rtcp: Vec<Rtcp>,
    pub(crate) rtp: Vec<RtpHeader>,
    at: SocketAddr,
    has_rtx: bool,
}

pub(crate) struct TwoLinks {
    pub(crate) now: Instant,
    pub(crate) sfu: Sfu,
    pub(crate) sender: Endpoint,
    pub(crate) viewer: Endpoint,
    /// Bitrate without key frames in bits per second, and the size of a key frame in bytes.
    pub(crate) bitrate: usize,
    pub(crate) keyframe_bytes: usize,
    /// Whether the sender obeys REMB and key frame requests. Otherwise it sends a key frame every 2 s.
    pub(crate) adapts: bool,
    /// Whether the sender reads only one datagram for each frame, as FFmpeg does.
    pub(crate) reads_once_per_frame: bool,
    pub(crate) needs_keyframe: bool,
    /// RTP timestamp whose packets the sender's link withholds, and the time at which that ends.
    withholds: Option<(u32, Instant)>,
    withheld: Vec<Vec<u8>>,
    /// Picture ids that the viewer has got in the latest run.
    pub(crate) pictures: Vec<u16>,
    /// Number of the frame with timestamp and picture id 0.
    first_frame: u32,
    ssrc: Ssrc,
    seq: u64,
    frames: u32,
    /// Encrypted packets by sequence number, which a sender without RTX repeats.
    history: HashMap<u16, Vec<u8>>,
    /// Frames that the viewer has not shown yet: whether each is a key frame, and the number of its missing packets.
    pending: BTreeMap<u32, (bool, u16)>,
    next_frame: Option<u32>,
}

/// Fluency of the video that the viewer saw in one run.
#[derive(Debug)]
pub(crate) struct Seen {
    /// Shown frames as a share of the captured ones.
    pub(crate) shown: f64,
    /// Sum of the gaps above 0.3 s, in seconds.
    pub(crate) frozen: f64,
}

fn node() -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 7883))
}

impl Endpoint {
    fn new(id: u64, layers: Layers, omitted: &[&str], sfu: &mut Sfu, now: Instant) -> Self {
        let (at, has_rtx) = (SocketAddr::from(([10, 0, 1, id as u8], 5000)), !omitted.contains(&RTX));
        let mut builder = Rtc::builder().set_rtp_mode(true).enable_raw_packets(true).clear_codecs();
        let rtx = has_rtx.then(|| (VP8 + 1).into());
        builder.codec_config().add_config(
            VP8.into(),
            rtx,
            Codec::Vp8,
            Frequency::NINETY_KHZ,
            None,
            FormatParams::default(),
        );
        let mut rtc = builder.build(now);
        rtc.add_local_candidate(Candidate::host(at, "udp").unwrap());
        let mut simulcast = Simulcast::new();
        ["l", "h"].into_iter().for_each(|rid| simulcast.add_send_layer(SimulcastLayer::new(rid)));
        let direction = if id == SENDER { Direction::SendOnly } else { Direction::RecvOnly };
        let mut changes = rtc.sdp_api();
        let mid =
            changes.add_media(MediaKind::Video, direction, None, None, (layers == Layers::Rids).then_some(simulcast));
        let (offer, pending) = changes.apply().unwrap();
        let mut offer = offer.to_sdp_string();
        let ssrc = offer.split("a=ssrc:").nth(1).and_then(|rest| rest.split(' ').next()).unwrap_or_default().to_owned();
        if layers == Layers::SourceGroup {
            offer += &format!("a=ssrc:7 cname:low\r\na=ssrc-group:SIM 7 {ssrc}\r\n");
        } else if layers == Layers::SingleWithUnusedSources {
            for (unused, group) in (100..400).zip(["FEC-FR", "FEC", "DUP"].into_iter().cycle()) {
                offer += &format!("a=ssrc:{unused} cname:unused\r\na=ssrc-group:{group} {ssrc} {unused}\r\n");
            }
        }
        let is_offered = |line: &&str| !omitted.iter().any(|text| line.contains(text));
        let answer = sfu.answer(id, &offer.split_inclusive('\n').filter(is_offered).collect::<String>(), now).unwrap();
        rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        let mut line = Line::new(now);
        (line.delay, line.spares_stun) = (Duration::from_millis(50), true);
        Self { rtc, mid, answer, line, rtcp: Vec::new(), rtp: Vec::new(), at, has_rtx }
    }

    /// Handle a datagram or only the time, and return the output.
    fn handle(&mut self, datagram: Option<&[u8]>, now: Instant) -> Vec<Output> {
        let received = datagram.map(|bytes| Receive::new(Protocol::Udp, node(), self.at, bytes).unwrap());
        self.rtc.handle_input(received.map_or(Input::Timeout(now), |received| Input::Receive(now, received))).unwrap();
        let mut outputs = Vec::new();
        loop {
            match self.rtc.poll_output().unwrap() {
                Output::Timeout(due) if due <= now => self.rtc.handle_input(Input::Timeout(now)).unwrap(),
                Output::Timeout(_) => return outputs,
                Output::Event(RtcEvent::RawPacket(packet)) => match *packet {
                    RawPacket::RtcpRx(rtcp) => self.rtcp.push(rtcp),
                    RawPacket::RtpRx(header, _) => self.rtp.push(header),
                    _ => {}
                },
                output => outputs.push(output),
            }
        }
    }

    /// Iterate over the RTP headers of the latest run, without those of RTX.
    pub(crate) fn originals(&self) -> impl Iterator<Item = &RtpHeader> {
        self.rtp.iter().filter(|header| *header.payload_type == VP8)
    }

    pub(crate) fn has_consecutive_numbers(&self) -> bool {
        self.originals().is_sorted_by(|one, next| next.sequence_number == one.sequence_number.wrapping_add(1))
    }

    /// Lose this share of the datagrams in both directions.
    pub(crate) fn lose(&mut self, share: f64) {
        (self.line.loss, self.line.return_loss) = (share, share);
    }
}

impl TwoLinks {
    /// Start a video of 1 Mbit/s. The offers lack the lines that contain one of these texts.
    pub(crate) fn new(layers: Layers, sender_omits: &[&str], viewer_omits: &[&str]) -> Self {
        crate::randomness::seed_thread();
        let now = Instant::now();
        let mut sfu = Sfu::new(vec![Candidate::host(node(), "udp").unwrap()], Shard::default()).unwrap();
        let mut sender = Endpoint::new(SENDER, layers, sender_omits, &mut sfu, now);
        let mut viewer = Endpoint::new(VIEWER, Layers::Single, viewer_omits, &mut sfu, now);
        sfu.subscribe(Section { peer: SENDER, mid: sender.mid }, Section { peer: VIEWER, mid: viewer.mid }, now);
        viewer.rtc.direct_api().stream_rx_by_mid(viewer.mid, None).unwrap().suppress_nack(false);
        let mut api = sender.rtc.direct_api();
        let stream = api.stream_tx_by_mid(sender.mid, (layers == Layers::Rids).then(|| "h".into())).unwrap();
        stream.set_rtx_cache(4_096, Duration::from_secs(3), None);
        let mut call = Self {
            now,
            sfu,
            ssrc: stream.ssrc(),
            sender,
            viewer,
            bitrate: 1_000_000,
            keyframe_bytes: 20_000,
            adapts: false,
            reads_once_per_frame: false,
            needs_keyframe: false,
            withholds: None,
            withheld: Vec::new(),
            pictures: Vec::new(),
            first_frame: 0,
            seq: 60_000,
            frames: 0,
            history: HashMap::new(),
            pending: BTreeMap::new(),
            next_frame: None,
        };
        call.run(5.0);
        call
    }

    pub(crate) fn run(&mut self, seconds: f64) -> Seen {
        self.sender.rtcp.clear();
        self.viewer.rtp.clear();
        self.pictures.clear();
        let (frames, mut times) = ((seconds * FRAME_RATE as f64) as usize, vec![self.now]);
        for _ in 0..frames {
            self.read_at_sender();
            self.capture();
            for _ in 0..1_000 / FRAME_RATE / STEP.as_millis() as usize {
                self.now += STEP;
                self.exchange();
                times.extend(std::iter::repeat_n(self.now, self.decode()));
            }
        }
        let shown = (times.len() - 1) as f64 / frames as f64;
        times.push(self.now);
        Seen {
            shown,
            frozen: times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64()).filter(|&gap| gap > 0.3).sum(),
        }
    }

    /// Return the loss in percent that the unit has last reported about a peer.
    pub(crate) fn rated_loss(&self, peer: u64) -> u8 {
        let loss = |event: &Event| match event {
            Event::Quality(id, quality) if *id == peer => Some(quality.loss),
            _ => None,
        };
        self.sfu.events.iter().rev().find_map(loss).unwrap()
    }

    /// Continue with another SSRC, from the sequence number `seq`, and with timestamps and picture ids from 0.
    pub(crate) fn restart(&mut self, ssrc: u32, keeps_rtx: bool, seq: u64) {
        let mut api = self.sender.rtc.direct_api();
        let stream = api.stream_tx(&self.ssrc).unwrap();
        let (rid, rtx) = (stream.rid(), stream.rtx().map(|rtx| if keeps_rtx { rtx } else { (ssrc + 1).into() }));
        api.remove_stream_tx(self.ssrc);
        (self.ssrc, self.seq, self.first_frame, self.withholds) = (ssrc.into(), seq, self.frames, None);
        api.declare_stream_tx(self.ssrc, rtx, self.sender.mid, rid).set_rtx_cache(4_096, Duration::from_secs(3), None);
    }

    /// Withhold the next frame and its retransmissions for some seconds.
    pub(crate) fn withhold_frame(&mut self, seconds: f64) {
        self.withholds = Some((self.timestamp(self.frames), self.now + Duration::from_secs_f64(seconds)));
    }

    pub(crate) fn deliver_withheld(&mut self) {
        self.withheld.drain(..).for_each(|bytes| self.sender.line.carry(&bytes, self.now));
    }

    /// Send a packet without payload after the latest frame. Senders do not retransmit a lost one.
    pub(crate) fn pad(&mut self, is_lost: bool) {
        if !is_lost {
            let packet =
                RtpWrite::new(VP8.into(), self.seq.into(), self.timestamp(self.frames - 1), self.now, Vec::new());
            self.sender.rtc.direct_api().stream_tx(&self.ssrc).unwrap().write_rtp(packet);
        }
        self.seq += 1;
    }

    /// Return the number of key frame requests in the latest run.
    pub(crate) fn keyframe_requests(&self) -> usize {
        self.sender.rtcp.iter().filter(|rtcp| matches!(rtcp, Rtcp::Pli(_))).count()
    }

    fn timestamp(&self, frame: u32) -> u32 {
        (frame - self.first_frame) * 90_000 / FRAME_RATE as u32
    }

    fn capture(&mut self) {
        if !self.sender.rtc.is_connected() {
            return;
        }
        let is_periodic = !self.adapts && self.frames.is_multiple_of(2 * FRAME_RATE as u32);
        let is_key = std::mem::take(&mut self.needs_keyframe) || is_periodic;
        let size = if is_key { self.keyframe_bytes } else { self.bitrate / 8 / FRAME_RATE };
        let (parts, time) = (size.div_ceil(PART) as u16, self.timestamp(self.frames));
        let [high, low] = ((self.frames - self.first_frame) as u16 | 0x8000).to_be_bytes();
        for part in 0..parts {
            let start = [if part == 0 { 0x90 } else { 0x80 }, 0x80, high, low, u8::from(!is_key)];
            let mut payload = [&start[..], &self.frames.to_be_bytes(), &parts.to_be_bytes()].concat();
            payload.resize(size / usize::from(parts), 0);
            let packet = RtpWrite::new(VP8.into(), self.seq.into(), time, self.now, payload);
            let packet = packet.marker(part + 1 == parts).nackable(self.sender.has_rtx);
            self.sender.rtc.direct_api().stream_tx(&self.ssrc).unwrap().write_rtp(packet);
            self.seq += 1;
        }
        self.frames += 1;
    }

    fn exchange(&mut self) {
        let now = self.now;
        self.run_sender(None);
        self.run_viewer(None);
        while !self.reads_once_per_frame && self.read_at_sender() {}
        while let Some(bytes) = next_arrival(&mut self.viewer.line.under_way, now) {
            self.run_viewer(Some(&bytes));
        }
        let Self { sender, viewer, sfu, .. } = self;
        for (from, queue) in [(sender.at, &mut sender.line.under_way), (viewer.at, &mut viewer.line.on_the_way_back)] {
            while let Some(bytes) = next_arrival(queue, now) {
                sfu.receive(&Datagram { protocol: Protocol::Udp, from, to: node(), bytes: &bytes }, now);
            }
        }
        while !sfu.outbox.is_empty() || sfu.deadline().is_some_and(|due| due <= now) {
            sfu.wake(now);
            for (route, bytes) in sfu.outbox.iter() {
                if route.to == sender.at { sender.line.carry_back(bytes, now) } else { viewer.line.carry(bytes, now) }
            }
            sfu.outbox.clear();
        }
    }

    /// Pass the next datagram to the sender. Return false if none has arrived.
    fn read_at_sender(&mut self) -> bool {
        next_arrival(&mut self.sender.line.on_the_way_back, self.now)
            .map(|bytes| self.run_sender(Some(&bytes)))
            .is_some()
    }

    fn run_sender(&mut self, datagram: Option<&[u8]>) {
        let known = self.sender.rtcp.len();
        for output in self.sender.handle(datagram, self.now) {
            let Output::Transmit(transmit) = output else { continue };
            let bytes = &transmit.contents;
            let is_withheld = |(time, until): (u32, Instant)| self.now < until && bytes[4..8] == time.to_be_bytes();
            if is_rtp(bytes) && self.withholds.is_some_and(is_withheld) {
                self.withheld.push(bytes.to_vec());
                continue;
            }
            self.sender.line.carry(bytes, self.now);
            if is_rtp(bytes) && !self.sender.has_rtx {
                self.history.insert(u16::from_be_bytes([bytes[2], bytes[3]]), bytes.to_vec());
            }
        }
        for rtcp in &self.sender.rtcp[known..] {
            match rtcp {
                Rtcp::Nack(nack) => {
                    let numbers = nack.reports.iter().flat_map(|entry| entry.into_iter(self.seq.into()));
                    let copies = numbers.filter_map(|seq| self.history.get(&(*seq as u16)));
                    copies.for_each(|copy| self.sender.line.carry(copy, self.now));
                }
                Rtcp::Pli(_) | Rtcp::Fir(_) => self.needs_keyframe = self.adapts,
                Rtcp::Remb(remb) if self.adapts => self.bitrate = (remb.bitrate as usize).min(2_000_000),
                _ => {}
            }
        }
    }

    fn run_viewer(&mut self, datagram: Option<&[u8]>) {
        for output in self.viewer.handle(datagram, self.now) {
            match output {
                Output::Transmit(transmit) => self.viewer.line.carry_back(&transmit.contents, self.now),
                Output::Event(RtcEvent::RtpPacket(packet)) => {
                    let &[_, _, id_high, id_low, is_delta, a, b, c, d, high, low, ..] = &packet.payload[..] else {
                        continue;
                    };
                    self.pictures.push(u16::from_be_bytes([id_high & 0x7f, id_low]));
                    let frame = self.pending.entry(u32::from_be_bytes([a, b, c, d]));
                    frame.or_insert((is_delta == 0, u16::from_be_bytes([high, low]))).1 -= 1;
                }
                _ => {}
            }
        }
    }

    /// Show the complete frames that follow the latest one or are key frames, and return their number.
    fn decode(&mut self) -> usize {
        let mut shown = 0;
        for (&frame, &(is_key, missing)) in &self.pending {
            if missing == 0 && (self.next_frame == Some(frame) || is_key && self.next_frame < Some(frame)) {
                self.next_frame = Some(frame + 1);
                shown += 1;
            }
        }
        self.pending.retain(|&frame, _| self.next_frame <= Some(frame));
        shown
    }
}
