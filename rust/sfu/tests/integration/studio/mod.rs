//! Test fixture: a camera with three simulcast or spatial layers, the unit, and a viewer on a simulated link, in virtual time.

mod download;
pub(crate) mod line;
mod nonces;
pub(crate) mod origin;
mod shared_screen;
mod svc;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use palaver_sfu::{
    Candidate, Datagram, Event, LOAD_SAMPLE_INTERVAL, LayerPreference, LayerStatus, LoadSample, Mid, PipeId, Protocol,
    Section, Sfu, Shard, piped_source,
};
use str0m::bwe::{Bitrate, BweKind};
use str0m::change::{SdpAnswer, SdpApi, SdpOffer};
use str0m::crypto::from_feature_flags;
use str0m::ice::StunMessage;
use str0m::media::{Direction, KeyframeRequestKind, MediaKind, Rid, Simulcast, SimulcastLayer};
use str0m::net::Receive;
use str0m::rtp::{Extension, RtpPacket, RtpWrite};
use str0m::{Event as RtcEvent, Input, Output, Rtc};

use self::line::Line;
use self::nonces::Nonces;
use self::origin::{Origin, RECEIVER, SENDER, receiving_end, sending_end};
use self::shared_screen::SharedScreen;
pub(crate) use self::svc::SvcMode;
use self::svc::{SvcDecoder, SvcEncoder};

const STEP: Duration = Duration::from_millis(5);
const PICTURE: Duration = Duration::from_millis(30);
const VP8: u8 = 96;
const VP8_RTX: u8 = 97;
const RIDS: [&str; 3] = ["l", "m", "h"];
/// Temporal layers of four consecutive frames.
const PATTERN: [u8; 4] = [0, 2, 1, 2];
/// Maximum payload size of a packet in bytes.
const PART: usize = 1100;

pub(crate) struct Client {
    at: SocketAddr,
    pub(crate) rtc: Rtc,
    /// The camera's section, or the sections in which the viewer can receive a video.
    mids: Vec<Mid>,
    /// ICE password in the answer of the unit.
    node_password: String,
}

/// One simulcast or spatial layer of the camera.
#[derive(Default)]
pub(crate) struct Encoding {
    pub(crate) is_on: bool,
    /// Bytes of a frame, and the factor for key frames.
    pub(crate) size: usize,
    pub(crate) key_size: usize,
    /// Height of a frame in pixels, if key frames contain the resolution.
    pub(crate) lines: Option<u16>,
    pub(crate) asked: u32,
    /// Number of bytes by which the first packet of a frame is shorter than the others.
    pub(crate) first_packet_shorter_by: usize,
    pub(crate) omits_last_packet: bool,
    /// Additional delay from the camera to the node for this layer.
    pub(crate) delay: Duration,
    ssrc: u32,
    seq: u64,
    pictures: u16,
    bases: u8,
    pub(crate) needs_key: bool,
    /// Number of frames from one key frame to the next, for an encoder that ignores key frame requests.
    key_interval: Option<u16>,
}

pub(crate) struct Studio {
    pub(crate) now: Instant,
    node: SocketAddr,
    pub(crate) sfu: Sfu,
    /// Unit that the camera publishes to, if that is not the viewer's.
    pub(crate) origin: Option<Origin>,
    pub(crate) camera: Client,
    pub(crate) viewer: Client,
    pub(crate) encodings: [Encoding; 3],
    /// Encoder of a camera that sends its layers in one VP9 stream, or None for VP8 with simulcast.
    svc: Option<SvcEncoder>,
    pub(crate) line: Line,
    /// Interval of losses on the camera's link: every n-th datagram is lost. 0 for none.
    pub(crate) camera_loses: u32,
    camera_sent: u32,
    /// Latest bitrate that the camera was asked to keep to (REMB), in bits per second.
    pub(crate) camera_limit: Option<u64>,
    /// Number of retransmissions that the camera has sent.
    pub(crate) camera_resent: u32,
    /// Whether the node gets no further connectivity checks from the camera, as from FFmpeg 8.0.
    pub(crate) camera_omits_checks: bool,
    /// Datagrams in flight from the camera, by arrival time and number.
    from_camera: BTreeMap<(Instant, u32), Vec<u8>>,
    begin: Instant,
    /// Whether the viewer sends only STUN, and no feedback.
    pub(crate) is_silent: bool,
    /// Time without a new frame after which the viewer requests a key frame.
    pub(crate) patience: Duration,
    /// Screen for each section of the viewer.
    screens: Vec<Screen>,
    /// Second video of the camera's client, once `share_screen` has been called.
    pub(crate) shared_screen: Option<SharedScreen>,
    pub(crate) events: Vec<Event>,
    /// Time at which the camera captures its next frame.
    pub(crate) next_frame: Instant,
    pub(crate) nonces: Nonces,
}

/// Decoder of one section of the viewer.
#[derive(Default)]
struct Screen {
    packets: BTreeMap<u64, RtpPacket>,
    /// Sequence number expected next.
    next: Option<u64>,
    seen: Vec<Picture>,
    /// Time of the latest frame or key frame request.
    active: Option<Instant>,
    svc: SvcDecoder,
}

/// A frame that a decoder could show.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Picture {
    pub(crate) layer: u8,
    pub(crate) temporal: u8,
    pub(crate) is_key: bool,
    /// Total size of the payloads in bytes.
    pub(crate) bytes: usize,
    pub(crate) time: u32,
    pub(crate) at: Instant,
    /// Capture time in seconds since the start.
    pub(crate) filmed: f64,
    /// Capture time according to the sender reports, in seconds since 1970, or None before the first report.
    pub(crate) reported: Option<f64>,
}

impl Client {
    /// Create a client. With `is_plain`, it sends receiver reports but no transport-wide feedback.
    fn new(number: u8, sfu: &mut Sfu, now: Instant, direction: Direction, is_plain: bool, is_svc: bool) -> Self {
        let at = SocketAddr::from(([10, 0, 1, number], 5000));
        let mut builder = Rtc::builder().set_rtp_mode(true).clear_codecs().enable_vp8(!is_svc).enable_vp9(is_svc);
        if is_plain {
            builder = builder
                .clear_extension_map()
                .set_extension(1, Extension::RtpMid)
                .set_extension(2, Extension::RtpStreamId);
        }
        let mut rtc = builder.build(now);
        rtc.add_local_candidate(Candidate::host(at, "udp").unwrap());
        let simulcast = (direction.is_sending() && !is_svc).then(|| {
            let mut simulcast = Simulcast::new();
            for rid in RIDS {
                simulcast.add_send_layer(SimulcastLayer::new(rid));
            }
            simulcast
        });
        let mut changes = rtc.sdp_api();
        let count = if direction.is_sending() { 1 } else { 2 };
        let mids =
            (0..count).map(|_| changes.add_media(MediaKind::Video, direction, None, None, simulcast.clone())).collect();
        let (offer, pending) = changes.apply().unwrap();
        let answer = sfu.answer(u64::from(number), &offer.to_sdp_string(), now).unwrap();
        rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        let node_password = answer.lines().find_map(|line| line.strip_prefix("a=ice-pwd:")).unwrap().to_owned();
        Self { at, rtc, mids, node_password }
    }

    /// Send a VP8 frame in each simulcast layer of a section. `pattern` has the temporal layers of four consecutive frames.
    fn send_frame(&mut self, mid: Mid, encodings: &mut [Encoding], pattern: &[u8; 4], begin: Instant, now: Instant) {
        for (layer, encoding) in encodings.iter_mut().enumerate().filter(|(_, encoding)| encoding.is_on) {
            let is_requested = std::mem::take(&mut encoding.needs_key);
            let is_key = encoding.key_interval.map_or(is_requested, |frames| encoding.pictures.is_multiple_of(frames));
            if is_key {
                encoding.pictures = encoding.pictures.next_multiple_of(4);
            }
            let temporal = pattern[usize::from(encoding.pictures % 4)];
            encoding.bases = encoding.bases.wrapping_add(u8::from(temporal == 0));
            let [high, low] = (encoding.pictures & 0x7fff).to_be_bytes();
            encoding.pictures += 1;
            // Each layer has its own RTP clock.
            let filmed = (now - begin).as_millis() as u32;
            let ticks = filmed * 90 + layer as u32 * 1_000_000_000;
            let rid: Rid = RIDS[layer].into();
            let size = encoding.size * if is_key { encoding.key_size } else { 1 };
            let parts = size.div_ceil(PART).max(2);
            for part in 0..parts - usize::from(encoding.omits_last_packet) {
                let start = if part == 0 { 0x90 } else { 0x80 };
                let synced = if temporal == 0 { 0 } else { 0x20 };
                let mut payload = vec![start, 0xe0, high | 0x80, low, encoding.bases, temporal << 6 | synced];
                payload.extend([u8::from(!is_key), layer as u8, part as u8]);
                let [low, high] = encoding.lines.unwrap_or(0).to_le_bytes();
                let start_code = if encoding.lines.is_some() { [0x9d, 0x01, 0x2a] } else { [0; 3] };
                payload.extend(start_code.into_iter().chain([low, high, low, high]));
                payload.extend(filmed.to_be_bytes());
                let missing = if part == 0 { encoding.first_packet_shorter_by } else { 0 };
                payload.resize((size / parts - missing).max(payload.len()), 0);
                let write = RtpWrite::new(VP8.into(), encoding.seq.into(), ticks, now, payload)
                    .marker(part == parts - 1)
                    .nackable(true);
                encoding.seq += 1;
                let mut api = self.rtc.direct_api();
                let stream = api.stream_tx_by_mid(mid, Some(rid)).unwrap();
                encoding.ssrc = *stream.ssrc();
                stream.write_rtp(write);
            }
        }
    }

    /// Answer one of the client's own connectivity checks in place of the node.
    fn answer_check(&mut self, check: &[u8], node: SocketAddr, now: Instant) {
        let reply = StunMessage::binding_reply(StunMessage::parse(check).unwrap().trans_id(), self.at);
        let hmac = |key: &[u8], parts: &[&[u8]]| from_feature_flags().sha1_hmac_provider.sha1_hmac(key, parts);
        let mut bytes = [0; 128];
        let length = reply.to_bytes(Some(self.node_password.as_bytes()), &mut bytes, hmac).unwrap();
        let received = Receive::new(Protocol::Udp, node, self.at, &bytes[..length]).unwrap();
        self.rtc.handle_input(Input::Receive(now, received)).unwrap();
    }
}

/// Unit to which the camera publishes.
enum CameraAt {
    Viewer,
    OtherShard,
    OtherNode,
}

fn camera_unit<'a>(origin: &'a mut Option<Origin>, sfu: &'a mut Sfu) -> &'a mut Sfu {
    origin.as_mut().map_or(sfu, |origin| &mut origin.sfu)
}

fn is_check(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0, 1])
}

pub(crate) fn is_rtp(bytes: &[u8]) -> bool {
    matches!(bytes, [128..=191, 0..192 | 224.., ..])
}

/// Return the next datagram that has arrived by now.
pub(crate) fn next_arrival(under_way: &mut BTreeMap<(Instant, u32), Vec<u8>>, now: Instant) -> Option<Vec<u8>> {
    under_way.first_entry().filter(|entry| entry.key().0 <= now).map(|entry| entry.remove())
}

impl Studio {
    /// Create a studio. `sizes` are the bytes of a frame for each layer.
    pub(crate) fn new(sizes: [usize; 3]) -> Self {
        Self::build(sizes, false, None, None, CameraAt::Viewer)
    }

    /// Create a studio whose viewer sends receiver reports but no transport-wide feedback.
    pub(crate) fn with_plain_viewer(sizes: [usize; 3]) -> Self {
        Self::build(sizes, true, None, None, CameraAt::Viewer)
    }

    /// Create a studio whose camera sends VP9 with three spatial layers, and whose viewer already receives the highest one.
    pub(crate) fn with_svc(sizes: [usize; 3], mode: SvcMode) -> Self {
        let mut studio = Self::build(sizes, false, Some(SvcEncoder::new(mode)), None, CameraAt::Viewer);
        studio.go_on(4.0);
        studio.events.clear();
        studio
    }

    /// Create a studio whose camera is like OBS: it sends one layer with a key frame every `key_interval` frames, has no congestion control
    /// and ignores key frame requests. The viewer is connected, but not subscribed.
    pub(crate) fn with_encoder(size: usize, key_interval: u16, is_viewer_plain: bool) -> Self {
        Self::build([size, 0, 0], is_viewer_plain, None, Some(key_interval), CameraAt::Viewer)
    }

    /// Create a studio whose camera publishes to a second unit. The viewer is connected, but there is no pipe yet.
    pub(crate) fn piped(sizes: [usize; 3], svc: Option<SvcMode>, key_interval: Option<u16>) -> Self {
        Self::build(sizes, false, svc.map(SvcEncoder::new), key_interval, CameraAt::OtherNode)
    }

    /// Create a studio whose camera publishes to another shard. The viewer is connected, but not subscribed.
    pub(crate) fn sharded(sizes: [usize; 3], svc: Option<SvcMode>, key_interval: Option<u16>) -> Self {
        Self::build(sizes, false, svc.map(SvcEncoder::new), key_interval, CameraAt::OtherShard)
    }

    pub(crate) fn origin(&mut self) -> &mut Origin {
        self.origin.as_mut().unwrap()
    }

    pub(crate) fn camera_unit(&mut self) -> &mut Sfu {
        camera_unit(&mut self.origin, &mut self.sfu)
    }

    /// Open both ends of a pipe for the camera, and subscribe the viewer to it.
    pub(crate) fn watch_pipe(&mut self, id: PipeId) {
        let (source, now) = (self.source(), self.now);
        self.origin().sfu.open_sending_pipe(SENDER, &sending_end(id), now);
        self.origin().sfu.set_pipe_source(SENDER, Some(source), now);
        self.sfu.open_receiving_pipe(RECEIVER, &receiving_end(id), now);
        self.sfu.set_pipe_wanted(RECEIVER, true, now);
        self.sfu.subscribe(piped_source(RECEIVER), self.outlet(), now);
    }

    /// Return the number of sequence numbers that are missing between the frames that the viewer has shown of a VP9 stream.
    pub(crate) fn sequence_gaps(&self) -> u64 {
        self.screens[0].svc.gaps
    }

    fn build(
        sizes: [usize; 3],
        is_plain: bool,
        svc: Option<SvcEncoder>,
        key_interval: Option<u16>,
        camera_at: CameraAt,
    ) -> Self {
        crate::randomness::seed_thread();
        let now = Instant::now();
        let node = SocketAddr::from(([10, 0, 0, 1], 7883));
        let new_sfu = |shard: &Shard| Sfu::new(vec![Candidate::host(node, "udp").unwrap()], shard.clone()).unwrap();
        let shards = match camera_at {
            CameraAt::Viewer => Shard::group(1),
            CameraAt::OtherShard => Shard::group(2),
            CameraAt::OtherNode => vec![Shard::default(), Shard::default()],
        };
        let (mut sfu, mut origin) = (new_sfu(&shards[0]), shards.get(1).map(|shard| Origin::new(new_sfu(shard), now)));
        let camera = Client::new(
            1,
            camera_unit(&mut origin, &mut sfu),
            now,
            Direction::SendOnly,
            key_interval.is_some(),
            svc.is_some(),
        );
        let viewer = Client::new(2, &mut sfu, now, Direction::RecvOnly, is_plain, svc.is_some());
        let mut seqs = [7, 40_000, 65_500].into_iter();
        let encodings = sizes.map(|size| Encoding {
            is_on: size > 0,
            key_interval,
            size,
            key_size: 6,
            seq: seqs.next().unwrap(),
            needs_key: true,
            ..Encoding::default()
        });
        let mut studio = Self {
            now,
            node,
            sfu,
            camera,
            viewer,
            encodings,
            svc,
            line: Line::new(now),
            origin,
            camera_loses: 0,
            camera_sent: 0,
            camera_limit: None,
            camera_resent: 0,
            camera_omits_checks: false,
            from_camera: BTreeMap::new(),
            begin: now,
            is_silent: false,
            patience: Duration::from_millis(300),
            screens: vec![Screen::default(), Screen::default()],
            shared_screen: None,
            events: Vec::new(),
            next_frame: now,
            nonces: Nonces::default(),
        };
        studio.go_on(1.0);
        if key_interval.is_none() && studio.origin.is_none() {
            studio.sfu.subscribe(studio.source(), studio.outlet(), studio.now);
        }
        studio
    }

    pub(crate) fn source(&self) -> Section {
        Section { peer: 1, mid: self.camera.mids[0] }
    }

    pub(crate) fn outlet(&self) -> Section {
        Section { peer: 2, mid: self.viewer.mids[0] }
    }

    /// Make the viewer receive the camera in its second section, too, as if it were another camera.
    pub(crate) fn watch_twice(&mut self) {
        let beside = Section { peer: 2, mid: self.viewer.mids[1] };
        self.sfu.subscribe(self.source(), beside, self.now);
    }

    /// Make the viewer receive `source` in a new section. Return the index of the section.
    pub(crate) fn watch_in_new_section(&mut self, source: Section) -> usize {
        let mid =
            self.renegotiate(|changes| changes.add_media(MediaKind::Video, Direction::RecvOnly, None, None, None));
        self.viewer.mids.push(mid);
        self.screens.push(Screen::default());
        self.sfu.subscribe(source, Section { peer: 2, mid }, self.now);
        self.screens.len() - 1
    }

    /// Advance the time by `seconds`. Return the frames that each section of the viewer could show in this time.
    pub(crate) fn watch_all(&mut self, seconds: f64) -> Vec<Vec<Picture>> {
        self.screens.iter_mut().for_each(|screen| screen.seen.clear());
        let first = self.go_on(seconds);
        [first].into_iter().chain(self.screens[1..].iter_mut().map(|screen| std::mem::take(&mut screen.seen))).collect()
    }

    /// Apply an offer of the viewer with the changes that `change` makes, and return the result of `change`.
    pub(crate) fn renegotiate<T>(&mut self, change: impl FnOnce(&mut SdpApi<'_>) -> T) -> T {
        let mut changes = self.viewer.rtc.sdp_api();
        let result = change(&mut changes);
        let (offer, pending) = changes.apply().unwrap();
        let answer = self.sfu.answer(2, &offer.to_sdp_string(), self.now).unwrap();
        self.viewer.rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        result
    }

    /// Make the viewer answer an offer of the unit.
    pub(crate) fn answer_offer(&mut self, kinds: &[MediaKind], restarts_ice: bool) {
        let offer = self.sfu.offer(2, kinds, &[], restarts_ice, self.now).unwrap();
        let answer = self.viewer.rtc.sdp_api().accept_offer(SdpOffer::from_sdp_string(&offer).unwrap()).unwrap();
        self.sfu.accept(2, &answer.to_sdp_string(), self.now).unwrap();
    }

    /// Stop the viewer's first section, and receive the camera in a new section, which may take the place of the stopped one in the SDP.
    pub(crate) fn replace_section(&mut self, simulcast: Option<Simulcast>) {
        let stopped = self.viewer.mids[0];
        self.renegotiate(|changes| changes.stop_media(stopped));
        self.viewer.mids[0] =
            self.renegotiate(|changes| changes.add_media(MediaKind::Video, Direction::RecvOnly, None, None, simulcast));
        self.screens[0] = Screen::default();
        self.sfu.unsubscribe(self.source(), Section { peer: 2, mid: stopped }, self.now);
        self.sfu.subscribe(self.source(), self.outlet(), self.now);
    }

    /// Make the camera continue a layer with a new SSRC, and repeat its last `repeated` sequence numbers with other frames.
    pub(crate) fn restart_encoder(&mut self, layer: usize, repeated: u64) {
        let mut api = self.camera.rtc.direct_api();
        let (ssrc, rtx) = (api.new_ssrc(), api.new_ssrc());
        api.remove_stream_tx(self.encodings[layer].ssrc.into());
        api.declare_stream_tx(ssrc, Some(rtx), self.camera.mids[0], Some(RIDS[layer].into()));
        self.encodings[layer].seq = self.encodings[layer].seq.wrapping_sub(repeated) & 0xffff; // SRTP begins without a rollover
    }

    /// Subscribe sections of peers that never connect to the camera, beside the viewer.
    pub(crate) fn add_absent_subscribers(&mut self, count: u64) {
        for number in 0..count {
            self.sfu.subscribe(self.source(), Section { peer: 100 + number, ..self.outlet() }, self.now);
        }
    }

    /// Make the viewer send a bandwidth estimate of its own (REMB), in bits per second.
    pub(crate) fn estimate(&mut self, rate: u64) {
        let mut api = self.viewer.rtc.direct_api();
        api.stream_rx_by_mid(self.viewer.mids[0], None).unwrap().request_remb(Bitrate::bps(rate));
    }

    /// Set the highest simulcast layer for the viewer's second section.
    pub(crate) fn wish_beside(&mut self, spatial: u8) {
        let beside = Section { peer: 2, mid: self.viewer.mids[1] };
        self.sfu.set_preference(beside, LayerPreference { spatial, ..LayerPreference::default() }, self.now);
    }

    /// Return the age of a frame at the time when the viewer could show it, in seconds.
    pub(crate) fn age(&self, picture: &Picture) -> f64 {
        (picture.at - self.begin).as_secs_f64() - picture.filmed
    }

    /// Return the frames shown in the second section since the previous call.
    pub(crate) fn seen_beside(&mut self) -> Vec<Picture> {
        std::mem::take(&mut self.screens[1].seen)
    }

    pub(crate) fn wish(&mut self, spatial: u8, temporal: u8) {
        self.sfu.set_preference(
            self.outlet(),
            LayerPreference { spatial, temporal, ..LayerPreference::default() },
            self.now,
        );
    }

    /// Create a studio whose viewer already receives the highest layer.
    pub(crate) fn settled(sizes: [usize; 3]) -> Self {
        let mut studio = Self::new(sizes);
        studio.go_on(3.0);
        studio.events.clear();
        studio
    }

    /// Advance the time like `go_on`, and tell the camera's unit that its thread has this delay in milliseconds.
    pub(crate) fn go_on_with_delay(&mut self, seconds: f64, millis: u64) -> Vec<Picture> {
        let (until, mut pictures) = (self.now + Duration::from_secs_f64(seconds), Vec::new());
        while self.now < until {
            pictures.extend(self.go_on(LOAD_SAMPLE_INTERVAL.as_secs_f64()));
            let sample = LoadSample { delay: Duration::from_millis(millis), ..LoadSample::default() };
            let now = self.now;
            self.camera_unit().record_load(sample, now);
        }
        pictures
    }

    /// Advance the time by `seconds`. Return the frames that the viewer could show.
    pub(crate) fn go_on(&mut self, seconds: f64) -> Vec<Picture> {
        let until = self.now + Duration::from_secs_f64(seconds);
        while self.now < until {
            self.now += STEP;
            if self.now >= self.next_frame {
                self.next_frame += PICTURE;
                self.film();
            }
            if let Some(screen) = &mut self.shared_screen {
                screen.capture(&mut self.camera, self.begin, self.now);
            }
            self.line.run_download(self.now);
            self.talk();
            self.watch();
        }
        std::mem::take(&mut self.screens[0].seen)
    }

    fn film(&mut self) {
        if !self.camera.rtc.is_connected() {
            return;
        }
        if let Some(encoder) = &mut self.svc {
            let mut api = self.camera.rtc.direct_api();
            let stream = api.stream_tx_by_mid(self.camera.mids[0], None).unwrap();
            for packet in encoder.encode(&mut self.encodings, self.now - self.begin, self.now) {
                stream.write_rtp(packet);
            }
            return;
        }
        self.camera.send_frame(self.camera.mids[0], &mut self.encodings, &PATTERN, self.begin, self.now);
    }

    /// Exchange datagrams until no participant has anything to send.
    fn talk(&mut self) {
        self.hear(None, true);
        self.hear(None, false);
        loop {
            let for_camera = self.origin.as_mut().map(|origin| origin.run(&mut self.sfu, self.camera.at, self.now));
            for bytes in for_camera.into_iter().flatten() {
                self.hear(Some(&bytes), true);
            }
            self.sfu.wake(self.now);
            let outbox = std::mem::take(&mut self.sfu.outbox);
            // Only Pion needs the unit's triggered check. Here it would shift the patterns of loss and jitter, which count datagrams.
            for (route, bytes) in outbox.iter().filter(|(_, bytes)| !is_check(bytes)) {
                self.nonces.observe(route.to, bytes);
                if route.to == self.camera.at {
                    self.hear(Some(bytes), true);
                } else if route.to != self.viewer.at {
                    self.origin.as_mut().unwrap().carry_back(route.to, bytes, self.now);
                } else {
                    self.line.carry(bytes, self.now);
                }
            }
            while let Some(bytes) = next_arrival(&mut self.from_camera, self.now) {
                let (from, to) = (self.camera.at, self.node);
                camera_unit(&mut self.origin, &mut self.sfu)
                    .receive(&Datagram { protocol: Protocol::Udp, from, to, bytes: &bytes }, self.now);
            }
            while let Some(bytes) = next_arrival(&mut self.line.under_way, self.now) {
                self.hear(Some(&bytes), false);
            }
            while let Some(bytes) = next_arrival(&mut self.line.on_the_way_back, self.now) {
                let (from, to) = (self.viewer.at, self.node);
                self.sfu.receive(&Datagram { protocol: Protocol::Udp, from, to, bytes: &bytes }, self.now);
            }
            if self.sfu.outbox.is_empty() && self.sfu.deadline().is_none_or(|due| due > self.now) {
                break;
            }
        }
        self.events.append(&mut self.sfu.events);
    }

    /// Pass a datagram, or only the time, to a client, and the client's output to the network.
    fn hear(&mut self, bytes: Option<&[u8]>, is_camera: bool) {
        let (node, now) = (self.node, self.now);
        let client = if is_camera { &mut self.camera } else { &mut self.viewer };
        let input = match bytes {
            Some(bytes) => Input::Receive(now, Receive::new(Protocol::Udp, node, client.at, bytes).unwrap()),
            None => Input::Timeout(now),
        };
        client.rtc.handle_input(input).unwrap();
        loop {
            match client.rtc.poll_output().unwrap() {
                Output::Timeout(_) => return,
                Output::Transmit(transmit) => {
                    let (from, bytes) = (client.at, &transmit.contents);
                    self.camera_sent += u32::from(is_camera);
                    if is_camera && self.camera_loses > 0 && self.camera_sent.is_multiple_of(self.camera_loses) {
                        continue;
                    }
                    if is_camera && self.camera_omits_checks && bytes[0] < 4 {
                        client.answer_check(bytes, node, now);
                        continue;
                    }
                    if !is_camera && self.is_silent && bytes[0] >= 4 {
                        continue;
                    }
                    if is_camera {
                        let is_of = |encoding: &&Encoding| bytes.get(8..12) == Some(&encoding.ssrc.to_be_bytes());
                        self.camera_resent += u32::from(is_rtp(bytes) && bytes[1] & 0x7f == VP8_RTX);
                        match self.encodings.iter().find(is_of).filter(|encoding| !encoding.delay.is_zero()) {
                            Some(late) => {
                                let due = (now + late.delay, self.camera_sent);
                                self.from_camera.insert(due, bytes.to_vec());
                            }
                            None => {
                                let datagram = Datagram { protocol: Protocol::Udp, from, to: node, bytes };
                                camera_unit(&mut self.origin, &mut self.sfu).receive(&datagram, now);
                            }
                        }
                    } else {
                        self.line.carry_back(bytes, now);
                    }
                }
                Output::Event(RtcEvent::RtpPacket(packet)) => {
                    let mid = client.rtc.direct_api().stream_rx(&packet.header.ssrc).unwrap().mid();
                    let place = client.mids.iter().position(|&other| other == mid).unwrap();
                    self.screens[place].packets.insert(*packet.seq_no, packet);
                }
                Output::Event(RtcEvent::KeyframeRequest(request)) => {
                    let layer = RIDS.iter().position(|&rid| request.rid == Some(rid.into())).unwrap_or(0);
                    let screen = self.shared_screen.as_mut().filter(|screen| screen.mid == request.mid);
                    let encodings = screen.map_or(&mut self.encodings[..], |screen| &mut screen.encodings);
                    encodings[layer].needs_key = true;
                    encodings[layer].asked += 1;
                }
                Output::Event(RtcEvent::EgressBitrateEstimate(BweKind::Remb { estimate, .. })) => {
                    self.camera_limit = Some(estimate.as_u64());
                }
                Output::Event(_) => {}
            }
        }
    }

    fn watch(&mut self) {
        for (screen, &mid) in self.screens.iter_mut().zip(&self.viewer.mids) {
            if self.svc.is_none() {
                screen.decode(self.now);
            }
            while self.svc.is_some()
                && let Some(picture) = screen.svc.decode(&mut screen.packets, self.now)
            {
                screen.seen.push(picture);
                screen.active = Some(self.now);
            }
            if !screen.packets.is_empty() && screen.active.is_some_and(|at| self.now > at + self.patience) {
                screen.active = Some(self.now);
                if let Some(stream) = self.viewer.rtc.direct_api().stream_rx_by_mid(mid, None) {
                    stream.request_keyframe(KeyframeRequestKind::Pli);
                }
            }
        }
    }

    pub(crate) fn shares(&mut self) -> Vec<LayerStatus> {
        let taken = self.events.drain(..);
        taken.filter_map(|event| if let Event::Layer(_, share) = event { Some(share) } else { None }).collect()
    }
}

impl Screen {
    /// Assemble frames like a browser: in order, or from a key frame on. Frames interrupted by another layer are not shown.
    fn decode(&mut self, now: Instant) {
        while let Some(last) = self.whole() {
            let packet = &self.packets[&last];
            self.seen.push(Picture {
                layer: packet.payload[7],
                temporal: packet.payload[5] >> 6,
                is_key: packet.payload[6] & 1 == 0,
                bytes: self
                    .packets
                    .range(last - u64::from(packet.payload[8])..=last)
                    .map(|(_, part)| part.payload.len())
                    .sum(),
                time: packet.header.timestamp,
                at: now,
                filmed: f64::from(u32::from_be_bytes(*packet.payload[16..].first_chunk().unwrap())) / 1e3,
                reported: packet.last_sender_info.map(|report| {
                    let date = report.ntp_time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64();
                    let since = packet.header.timestamp.wrapping_sub(report.rtp_time.numer() as u32);
                    date + f64::from(since.cast_signed()) / 90e3
                }),
            });
            self.active = Some(now);
            self.next = Some(last + 1);
            self.packets = self.packets.split_off(&(last + 1));
        }
    }

    /// Return the number of the last packet of the next complete frame.
    fn whole(&self) -> Option<u64> {
        self.packets.iter().find_map(|(&first, packet)| {
            let begins = packet.payload[8] == 0 && (packet.payload[6] & 1 == 0 || self.next == Some(first));
            let mut parts = self.packets.range(first..).zip(0..).take_while(|((number, other), part)| {
                **number == first + part
                    && other.payload[7] == packet.payload[7]
                    && u64::from(other.payload[8]) == *part
            });
            let ((last, _), _) = parts.find(|((_, other), _)| other.header.marker).filter(|_| begins)?;
            Some(*last)
        })
    }
}

pub(crate) fn layers(pictures: &[Picture]) -> Vec<u8> {
    let mut layers: Vec<u8> = pictures.iter().map(|picture| picture.layer).collect();
    layers.dedup();
    layers
}

/// Return the longest time between two frames.
pub(crate) fn longest_freeze(pictures: &[Picture]) -> Duration {
    pictures.windows(2).map(|pair| pair[1].at - pair[0].at).max().unwrap_or(Duration::MAX)
}

/// Return the sum of all gaps of more than 300 ms between two frames.
pub(crate) fn frozen_time(pictures: &[Picture]) -> Duration {
    pictures.windows(2).map(|pair| pair[1].at - pair[0].at).filter(|gap| gap.as_millis() > 300).sum()
}

/// Return the bitrate of the frames that were shown within `seconds`, in bits per second.
pub(crate) fn bitrate(pictures: &[Picture], seconds: f64) -> f64 {
    pictures.iter().map(|picture| picture.bytes).sum::<usize>() as f64 * 8.0 / seconds
}
