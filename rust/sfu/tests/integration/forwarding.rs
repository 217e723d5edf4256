//! Forwarding between several peers, on a simulated network in virtual time.

mod speech;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use palaver_sfu::{
    Candidate, DataMessage, Datagram, Event, LOAD_SAMPLE_INTERVAL, LayerSelectionReason, LayerStatus, LoadSample, Mid,
    NegotiationError, Outbox, PeerId, PipeEnd, Protocol, Section, Sfu, Shard, State, piped_source,
};
use str0m::change::{SdpAnswer, SdpOffer};
use str0m::channel::{ChannelConfig, ChannelId, Reliability};
use str0m::crypto::from_feature_flags;
use str0m::ice::{StunMessage, TransId};
use str0m::media::{Direction, MediaKind};
use str0m::net::Receive;
use str0m::rtp::{ExtensionValues, RtpPacket, RtpWrite};
use str0m::{Event as RtcEvent, Input, Output, Rtc, RtcConfig};

const STEP: Duration = Duration::from_millis(5);
const OPUS: u8 = 111;
const RED: u8 = 63;
/// RTP ticks of an audio packet of 20 ms.
const FRAME: u32 = 960;
/// Address of both ends of all pipes. `go_on_together` passes their datagrams to the other unit.
const PIPE_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 2, 1)), 7883);

struct Client {
    at: SocketAddr,
    /// Username fragment of the node's ICE credentials.
    name: String,
    password: String,
    rtc: Rtc,
    mid: Mid,
    heard: Vec<RtpPacket>,
    /// Datagrams that the client is about to send.
    says: Vec<Vec<u8>>,
    /// Sequence number and RTP time of the next audio packet, or None for a client that sends nothing.
    speaks: Option<(u64, u32)>,
    /// Audio level in dBov.
    level: i8,
    /// Whether each packet repeats the previous one (RFC 2198).
    copies: bool,
    /// Payload type of the audio that the client sends.
    codec: u8,
    /// Messages received on data channels.
    read: Vec<Vec<u8>>,
    /// Maximum number of datagrams that the client's network delivers in 5 ms. None: no limit.
    speed: Option<usize>,
    /// Datagrams that wait in the network.
    queued: VecDeque<Vec<u8>>,
}

struct World {
    now: Instant,
    /// Address of the node's candidate.
    node: SocketAddr,
    /// Local address of the node. If it differs from `node`, the node is behind NAT.
    local: SocketAddr,
    sfu: Sfu,
    clients: Vec<Client>,
    seen: Vec<Event>,
    /// Whether the application leaves data channel messages unacknowledged.
    is_busy: bool,
    /// Datagrams of pipes that the unit has sent.
    piped: Vec<Vec<u8>>,
}

impl World {
    /// Create a client for each element. Those with a sequence number and RTP time send audio, the others receive.
    fn new(voices: &[Option<(u64, u32)>]) -> Self {
        Self::on_shard(Shard::default(), voices)
    }

    fn on_shard(shard: Shard, voices: &[Option<(u64, u32)>]) -> Self {
        crate::randomness::seed_thread();
        let now = Instant::now();
        let node = SocketAddr::from(([10, 0, 0, 1], 7883));
        let sfu = Sfu::new(vec![Candidate::host(node, "udp").unwrap()], shard).unwrap();
        let mut world = Self {
            now,
            node,
            local: node,
            sfu,
            clients: Vec::new(),
            seen: Vec::new(),
            is_busy: false,
            piped: Vec::new(),
        };
        for (index, &speaks) in voices.iter().enumerate() {
            world.join(speaks, Rtc::builder().enable_opus(true, index % 2 == 0));
        }
        world
    }

    /// Add a client that sends or receives audio.
    fn join(&mut self, speaks: Option<(u64, u32)>, settings: RtcConfig) {
        let index = self.clients.len();
        let at = SocketAddr::from(([10, 0, 1, self.id(index) as u8 + 1], 5000));
        let mut rtc = settings.set_rtp_mode(true).build(self.now);
        rtc.add_local_candidate(Candidate::host(at, "udp").unwrap());
        let mut changes = rtc.sdp_api();
        let direction = if speaks.is_some() { Direction::SendOnly } else { Direction::RecvOnly };
        let mid = changes.add_media(MediaKind::Audio, direction, None, None, None);
        let (offer, pending) = changes.apply().unwrap();
        let answer = self.sfu.answer(self.id(index), &offer.to_sdp_string(), self.now).unwrap();
        rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        let name = answer.lines().find_map(|line| line.strip_prefix("a=ice-ufrag:")).unwrap();
        let codec = *rtc.codec_config().find(|each| each.spec().codec.is_audio()).unwrap().pt();
        let password = answer.lines().find_map(|line| line.strip_prefix("a=ice-pwd:")).unwrap();
        let (name, password) = (name.to_owned(), password.to_owned());
        self.clients.push(Client { name, password, mid, speaks, codec, ..Client::new(at, rtc) });
    }

    fn id(&self, client: usize) -> PeerId {
        (client * self.sfu.shard().count + self.sfu.shard().index) as PeerId
    }

    fn section(&self, client: usize) -> Section {
        Section { peer: self.id(client), mid: self.clients[client].mid }
    }

    /// Make exactly the clients `outlets` receive a source.
    fn subscribe(&mut self, source: usize, outlets: &[usize]) {
        for client in 0..self.clients.len() {
            let change = if outlets.contains(&client) { Sfu::subscribe } else { Sfu::unsubscribe };
            let (source, subscriber) = (self.section(source), self.section(client));
            change(&mut self.sfu, source, subscriber, self.now);
        }
    }

    fn go_on(&mut self, duration: Duration) {
        let until = self.now + duration;
        let mut voice = self.now;
        while self.now < until {
            self.now += STEP;
            let speaks = self.now >= voice;
            if speaks {
                voice += Duration::from_millis(20);
            }
            for index in 0..self.clients.len() {
                for _ in 0..self.clients[index].speed.unwrap_or(0) {
                    let Some(bytes) = self.clients[index].queued.pop_front() else { break };
                    self.clients[index].receive(self.now, self.node, &bytes);
                }
                self.clients[index].turn(self.now, speaks);
                for bytes in std::mem::take(&mut self.clients[index].says) {
                    self.send(index, &bytes);
                }
            }
            self.sfu.wake(self.now);
            self.deliver();
        }
    }

    /// Send a datagram from a client to the unit.
    fn send(&mut self, client: usize, bytes: &[u8]) {
        self.receive(self.clients[client].at, bytes);
        self.deliver();
    }

    /// Pass a datagram from any address to the unit.
    fn receive(&mut self, from: SocketAddr, bytes: &[u8]) {
        self.sfu.receive(&Datagram { protocol: Protocol::Udp, from, to: self.local, bytes }, self.now);
    }

    fn deliver(&mut self) {
        let piped = self.sfu.outbox.iter().filter(|(route, _)| route.from == PIPE_ADDRESS);
        self.piped.extend(piped.map(|(_, bytes)| bytes.to_vec()));
        hand_out(&mut self.sfu.outbox, &mut self.clients, self.now, (self.local, self.node));
        for event in std::mem::take(&mut self.sfu.events) {
            if let Event::Data(peer, _, data) = &event
                && !self.is_busy
            {
                self.sfu.acknowledge_data(*peer, data.bytes.len());
            }
            self.seen.push(event);
        }
    }

    fn heard(&mut self, client: usize) -> Vec<RtpPacket> {
        std::mem::take(&mut self.clients[client].heard)
    }
}

/// Deliver what the unit sends. The NAT translates `local` to `public`, and drops datagrams from other sources.
fn hand_out(outbox: &mut Outbox, clients: &mut [Client], now: Instant, (local, public): (SocketAddr, SocketAddr)) {
    for (route, bytes) in outbox.iter().filter(|(route, _)| route.from == local) {
        let to = clients.iter_mut().find(|client| client.at == route.to).unwrap();
        if to.speed.is_none() {
            to.receive(now, public, bytes);
        } else if to.queued.len() < 100 {
            to.queued.push_back(bytes.to_vec());
        }
    }
    outbox.clear();
}

impl Client {
    fn new(at: SocketAddr, rtc: Rtc) -> Self {
        Self {
            at,
            name: String::new(),
            password: String::new(),
            rtc,
            mid: Mid::new(),
            heard: Vec::new(),
            says: Vec::new(),
            speaks: None,
            level: -30,
            copies: false,
            codec: OPUS,
            read: Vec::new(),
            speed: None,
            queued: VecDeque::new(),
        }
    }

    fn turn(&mut self, now: Instant, speaks: bool) {
        if let Some((seq, time)) = &mut self.speaks
            && speaks
            && self.rtc.is_connected()
        {
            let (audio_level, voice_activity) = (Some(self.level), Some(true));
            let sound = [*seq as u8; 40];
            let mut with_copy = vec![0x80 | OPUS, (FRAME >> 6) as u8, (FRAME << 2) as u8, 40, OPUS];
            with_copy.extend([(*seq as u8).wrapping_sub(1); 40]);
            with_copy.extend(sound);
            let (format, payload) = if self.copies { (RED, &with_copy[..]) } else { (self.codec, &sound[..]) };
            let write = RtpWrite::new(format.into(), (*seq).into(), *time, now, payload).ext_vals(ExtensionValues {
                audio_level,
                voice_activity,
                ..ExtensionValues::default()
            });
            self.rtc.direct_api().stream_tx_by_mid(self.mid, None).unwrap().write_rtp(write);
            (*seq, *time) = (*seq + 1, time.wrapping_add(FRAME));
        }
        self.handle(Input::Timeout(now));
    }

    fn receive(&mut self, now: Instant, from: SocketAddr, bytes: &[u8]) {
        self.handle(Input::Receive(now, Receive::new(Protocol::Udp, from, self.at, bytes).unwrap()));
    }

    fn handle(&mut self, input: Input<'_>) {
        let _ = self.rtc.handle_input(input);
        loop {
            match self.rtc.poll_output() {
                Ok(Output::Timeout(_)) | Err(_) => return,
                Ok(Output::Transmit(transmit)) => self.says.push(transmit.contents.to_vec()),
                Ok(Output::Event(RtcEvent::RtpPacket(packet))) => self.heard.push(packet),
                Ok(Output::Event(RtcEvent::ChannelData(data))) => self.read.push(data.data),
                Ok(Output::Event(_)) => {}
            }
        }
    }
}

#[test]
fn sequence_numbers_stay_continuous_when_a_media_section_switches_source() {
    let mut world = World::new(&[Some((60_000, 4_000_000_000)), Some((7, 100)), None]);
    world.go_on(Duration::from_secs(2));
    world.subscribe(0, &[2]);
    world.go_on(Duration::from_secs(1));
    world.subscribe(0, &[]);
    world.go_on(Duration::from_secs(3));
    world.subscribe(1, &[2]);
    world.go_on(Duration::from_secs(1));
    let heard = world.heard(2);
    assert!(heard.len() > 80, "two seconds of sound, not {} packets", heard.len());
    for pair in heard.windows(2) {
        assert_eq!(*pair[1].seq_no, *pair[0].seq_no + 1);
        let step = pair[1].header.timestamp.wrapping_sub(pair[0].header.timestamp);
        assert!((1..48_000 * 5).contains(&step), "time goes on: {step}");
    }
    let pause = heard.windows(2).map(|pair| pair[1].header.timestamp.wrapping_sub(pair[0].header.timestamp)).max();
    assert!(pause > Some(48_000 * 2), "and is that of the pause, too");
}

#[test]
fn audio_continues_without_a_gap_when_its_sender_changes_the_ssrc() {
    let mut world = World::new(&[Some((30_000, 100_000)), None]);
    world.go_on(Duration::from_secs(2));
    world.subscribe(0, &[1]);
    for (ssrc, numbers) in [(10, (7, 50_000)), (20, (65_530, 4_000_000_000)), (30, (900, 0))] {
        world.go_on(Duration::from_secs(1));
        let Client { rtc, mid, speaks, .. } = &mut world.clients[0];
        rtc.direct_api().reset_stream_tx(*mid, None, ssrc.into(), None).unwrap();
        *speaks = Some(numbers);
    }
    world.go_on(Duration::from_secs(1));
    let heard = world.heard(1);
    assert!(heard.len() >= 200, "{} packets", heard.len());
    for pair in heard.windows(2) {
        assert_eq!(*pair[1].seq_no, *pair[0].seq_no + 1);
        assert!((1..=2 * FRAME).contains(&pair[1].header.timestamp.wrapping_sub(pair[0].header.timestamp)));
    }
}

#[test]
fn media_behind_nat_are_sent_from_the_local_address_that_the_peer_reached() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.local = SocketAddr::from(([192, 168, 0, 6], 7883));
    world.go_on(Duration::from_secs(1));
    world.subscribe(0, &[1]);
    world.go_on(Duration::from_secs(1));
    assert!(world.heard(1).len() > 45);

    let client = &mut world.clients[0];
    let mut changes = client.rtc.sdp_api();
    changes.add_media(MediaKind::Audio, Direction::SendOnly, None, None, None);
    let (offer, _) = changes.apply().unwrap();
    let answer = world.sfu.answer(0, &offer.to_sdp_string(), world.now).unwrap();
    assert!(answer.contains(" 10.0.0.1 7883 typ host"));
    assert!(!answer.contains("192.168.0.6"), "nobody outside can use that address");
}

#[test]
fn red_audio_is_forwarded_only_to_subscribers_that_negotiated_it() {
    let mut world = World::new(&[Some((1, 1)), None, None]);
    world.clients[0].copies = true;
    world.go_on(Duration::from_secs(1));
    world.subscribe(0, &[1, 2]);
    world.go_on(Duration::from_secs(1));
    for (receiver, format, size) in [(1, OPUS, 40), (2, RED, 85)] {
        let heard = world.heard(receiver);
        assert!(heard.len() > 45, "a second of sound, not {} packets", heard.len());
        for packet in heard {
            assert_eq!((*packet.header.payload_type, packet.payload.len()), (format, size));
        }
    }
}

#[test]
fn overloaded_shard_forwards_all_audio() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.go_on(Duration::from_secs(1));
    world.subscribe(0, &[1]);
    for _ in 0..50 {
        let sample = LoadSample { delay: Duration::from_secs(1), has_lost_input: true, busy: 1.0 };
        world.sfu.record_load(sample, world.now);
        world.go_on(LOAD_SAMPLE_INTERVAL);
    }
    assert!(world.sfu.overload_status().is_overloaded);
    let heard = world.heard(1);
    assert!(heard.len() >= 250 && heard.windows(2).all(|pair| *pair[1].seq_no == *pair[0].seq_no + 1));
}

#[test]
fn dtls_starts_before_the_client_nominates_an_address() {
    let mut world = World::new(&[None]);
    let start = world.now;
    while !world.seen.contains(&Event::State(0, State::Connected)) {
        world.go_on(STEP);
    }
    // This client nominates with its second check, which it sends at least 50 ms after the first.
    assert!(world.now - start < Duration::from_millis(50), "{:?}", world.now - start);
}

#[test]
fn the_video_orientation_extension_is_never_negotiated() {
    let mut world = World::new(&[None]);
    let mut changes = world.clients[0].rtc.sdp_api();
    changes.add_media(MediaKind::Video, Direction::SendOnly, None, None, None);
    let offer = changes.apply().unwrap().0.to_sdp_string();
    let answer = world.sfu.answer(0, &offer, world.now).unwrap();
    let own_offer = world.sfu.offer(1, &[MediaKind::Video], &[], false, world.now).unwrap();
    assert!(offer.contains("urn:3gpp:video-orientation"));
    assert!(!answer.contains("video-orientation") && !own_offer.contains("video-orientation"));
}

#[test]
fn a_codec_mismatch_is_reported_for_one_subscriber_and_does_not_affect_others() {
    let telephone = || Rtc::builder().clear_codecs().enable_pcmu(true, false);
    let mut world = World::new(&[None, Some((1, 1))]);
    world.join(Some((1, 1)), telephone());
    world.join(None, telephone());
    world.subscribe(2, &[0, 3]);
    world.go_on(Duration::from_secs(2));
    assert!(world.heard(0).is_empty() && world.heard(3).len() > 40);
    let section = world.section(0);
    let nothing = Event::Layer(section, LayerStatus { spatial: -1, temporal: 0, reason: LayerSelectionReason::Codec });
    let shares: Vec<&Event> = world.seen.iter().filter(|event| matches!(event, Event::Layer(..))).collect();
    assert_eq!(shares, [&nothing]);

    world.subscribe(2, &[3]);
    world.subscribe(1, &[0]);
    world.go_on(Duration::from_secs(1));
    assert!(world.heard(0).len() > 40, "another source has a codec that it knows");
}

#[test]
fn the_node_connects_to_an_ice_lite_client() {
    let mut world = World::new(&[Some((1, 1))]);
    world.join(None, Rtc::builder().enable_opus(true, false).set_ice_lite(true));
    world.subscribe(0, &[1]);
    world.go_on(Duration::from_secs(2));
    assert!(world.heard(1).len() > 40);
}

#[test]
fn fan_out_to_many_subscribers_loses_no_packet() {
    let voices: Vec<Option<(u64, u32)>> = (0..61).map(|client| (client == 0).then_some((1, 1))).collect();
    let mut world = World::new(&voices);
    world.go_on(Duration::from_secs(1));
    world.subscribe(0, &(1..61).collect::<Vec<_>>());
    world.go_on(Duration::from_secs(1));
    for receiver in 1..61 {
        let heard = world.heard(receiver);
        assert!(heard.len() > 45, "a second of sound, not {} packets", heard.len());
        assert!(heard.windows(2).all(|pair| *pair[1].seq_no == *pair[0].seq_no + 1));
    }
}

#[test]
fn malformed_input_of_a_peer_fails_at_most_that_peer() {
    let mut world = World::new(&[Some((1, 1)), Some((1, 1)), None]);
    world.subscribe(0, &[2]);
    world.go_on(Duration::from_secs(2));
    let mut noise: u32 = 1;
    for length in (0..1500).step_by(7) {
        let mut bytes: Vec<u8> = Vec::with_capacity(length);
        for _ in 0..length {
            noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            bytes.push((noise >> 24) as u8);
        }
        for first in [0, 22, 128, 144] {
            if let Some(byte) = bytes.first_mut() {
                *byte = first; // STUN, DTLS, RTP
            }
            world.send(1, &bytes);
        }
    }
    world.heard(2);
    world.go_on(Duration::from_secs(1));
    assert!(world.heard(2).len() > 40, "the others go on");
    let ends = |event: &&Event| matches!(event, Event::State(0 | 2, State::Failed | State::Closed));
    assert_eq!(world.seen.iter().find(ends), None);
    let reasons = world.seen.iter().filter(|event| matches!(event, Event::Broken(1, why) if !why.is_empty()));
    let has_failed = world.seen.contains(&Event::State(1, State::Failed));
    assert_eq!(reasons.count(), usize::from(has_failed), "its end has a reason");
}

impl World {
    /// Open data channels and return their ids.
    fn open(&mut self, client: usize, settings: Vec<ChannelConfig>) -> Vec<ChannelId> {
        let rtc = &mut self.clients[client].rtc;
        let mut changes = rtc.sdp_api();
        let channels = settings.into_iter().map(|each| changes.add_channel_with_config(each)).collect();
        let (offer, pending) = changes.apply().unwrap();
        let answer = self.sfu.answer(client as PeerId, &offer.to_sdp_string(), self.now).unwrap();
        rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        self.go_on(Duration::from_secs(3));
        channels
    }

    /// Return the messages that the unit has received from a client.
    fn taken(&self, client: PeerId) -> Vec<&[u8]> {
        let data = |event| match event {
            &Event::Data(peer, _, DataMessage { ref bytes, .. }) if peer == client => Some(&bytes[..]),
            _ => None,
        };
        self.seen.iter().filter_map(data).collect()
    }
}

fn reliable(label: &str) -> ChannelConfig {
    ChannelConfig { label: label.to_owned(), ..ChannelConfig::default() }
}

fn lossy(label: &str) -> ChannelConfig {
    let reliability = Reliability::MaxRetransmits { retransmits: 0 };
    ChannelConfig { label: label.to_owned(), ordered: false, reliability, ..ChannelConfig::default() }
}

/// Return a file of 5 MB in numbered chunks.
fn file() -> Vec<Vec<u8>> {
    (0..334_u32).map(|number| number.to_be_bytes().repeat(3_750)).collect()
}

fn binary(bytes: &[u8]) -> DataMessage {
    DataMessage { is_text: false, bytes: bytes.to_owned() }
}

#[test]
fn a_peer_has_at_most_eight_data_channels() {
    let mut world = World::new(&[None]);
    world.open(0, (0..12).map(|label| reliable(&label.to_string())).collect());
    assert_eq!(world.seen.iter().filter(|event| matches!(event, Event::Channel(0, _, true))).count(), 8);
}

#[test]
fn a_data_channel_with_an_overlong_label_is_closed() {
    let mut world = World::new(&[None]);
    let channels = world.open(0, vec![reliable(&"x".repeat(256)), reliable(&"x".repeat(257))]);
    let is_open = |id: &ChannelId| world.clients[0].rtc.channel(*id).is_some();
    assert_eq!(channels.iter().map(is_open).collect::<Vec<_>>(), [true, false]);
    assert_eq!(world.seen.iter().filter(|event| matches!(event, Event::Channel(..))).count(), 1);
}

#[test]
fn a_peer_that_keeps_opening_data_channels_beyond_the_limit_fails() {
    let mut world = World::new(&[None]);
    world.open(0, (0..50).map(|label| reliable(&label.to_string())).collect());
    assert!(world.seen.contains(&Event::State(0, State::Failed)));
    assert!(world.seen.iter().any(|event| matches!(event, Event::Broken(0, why) if why.contains("data channels"))));
}

#[test]
fn a_data_channel_message_too_large_for_one_receiver_is_dropped_without_affecting_other_messages() {
    let mut world = World::new(&[]);
    for limit in [65_536, 262_144] {
        world.join(None, Rtc::builder().set_sctp_max_message_size(limit));
    }
    for client in [0, 1] {
        world.open(client, vec![reliable("chat"), lossy("cursor")]);
    }
    world.seen.clear();
    world.sfu.send(None, &[0], "cursor", binary(&[0; 65_537]), world.now);
    // The first oversized message is written at once, and the second one from the queue.
    let sizes = [65_537, 65_536, 65_536, 66_300, 1];
    for size in sizes {
        world.sfu.send(None, &[0, 1], "chat", binary(&vec![7; size]), world.now);
    }
    world.go_on(Duration::from_secs(2));
    let received = |client: usize| world.clients[client].read.iter().map(Vec::len).collect::<Vec<_>>();
    assert_eq!((received(0), received(1)), (vec![65_536, 65_536, 1], sizes.to_vec()));
    let dropped = [("cursor", 65_537), ("chat", 65_537), ("chat", 66_300)];
    assert_eq!(world.seen, dropped.map(|(label, size)| Event::MessageTooLarge(0, label.to_owned(), size)));
}

#[test]
fn a_file_sent_over_a_data_channel_reaches_a_slow_receiver_completely() {
    let mut world = World::new(&[None]);
    world.open(0, vec![reliable("file"), lossy("cursor")]);
    world.clients[0].speed = Some(5); // 10 Mbit/s
    for chunk in file() {
        world.sfu.send(None, &[0], "file", binary(&chunk), world.now);
    }
    world.go_on(Duration::from_secs(1));
    let early = world.clients[0].read.len();
    assert!((10..200).contains(&early), "{early} chunks after a second");
    world.go_on(Duration::from_secs(20));
    assert!(world.clients[0].read == file(), "{} chunks", world.clients[0].read.len());
    world.sfu.send(None, &[0], "cursor", binary(&[1]), world.now);
    world.go_on(STEP * 2);
    assert_eq!(world.clients[0].read.pop().unwrap(), [1]);
}

#[test]
fn an_unreliable_data_channel_delivers_a_whole_burst_but_drops_a_lasting_backlog() {
    let mut world = World::new(&[None]);
    world.open(0, vec![lossy("frames")]);
    let send = |world: &mut World, messages| {
        for _ in 0..messages {
            world.sfu.send(None, &[0], "frames", binary(&[7; 16_000]), world.now);
        }
    };
    send(&mut world, 25);
    world.go_on(Duration::from_secs(5));
    assert_eq!(std::mem::take(&mut world.clients[0].read).len(), 25);
    world.clients[0].speed = Some(0);
    send(&mut world, 10);
    world.go_on(Duration::from_millis(300));
    send(&mut world, 10);
    world.clients[0].speed = Some(50);
    world.go_on(Duration::from_secs(5));
    assert!(world.clients[0].read.len() <= 10, "{} messages", world.clients[0].read.len());
}

#[test]
fn a_data_channel_sender_is_slowed_to_the_rate_of_the_slowest_receiver() {
    let mut world = World::new(&[None, None, None]);
    let channel = world.open(0, vec![reliable("file")])[0];
    for reader in [1, 2] {
        world.open(reader, vec![reliable("file")]);
    }
    world.clients[2].speed = Some(2); // 4 Mbit/s
    let chunks = [file(), file(), file(), file()].concat();
    let mut unsent = chunks.iter().peekable();
    let (mut forwarded, begin) = (0, world.now);
    while world.clients[2].read.len() < chunks.len() {
        let mut sender = world.clients[0].rtc.channel(channel).unwrap();
        while unsent.next_if(|chunk| sender.write(true, chunk).unwrap()).is_some() {}
        world.go_on(STEP);
        for chunk in world.taken(0).split_off(forwarded).into_iter().map(binary).collect::<Vec<_>>() {
            world.sfu.send(Some(0), &[1, 2], "file", chunk, world.now);
            forwarded += 1;
        }
        assert!(world.now - begin < Duration::from_secs(60), "{} chunks", world.clients[2].read.len());
    }
    assert!(world.clients[1].read == chunks && world.clients[2].read == chunks);
}

#[test]
fn the_data_channel_of_a_stalled_receiver_is_closed_without_affecting_other_peers() {
    let mut world = World::new(&[None, None]);
    world.open(0, vec![reliable("file")]);
    world.open(1, vec![reliable("file")]);
    world.clients[0].speed = Some(0);
    for chunk in file().into_iter().chain(file()) {
        world.sfu.send(None, &[0, 1], "file", binary(&chunk), world.now);
        world.go_on(STEP);
    }
    world.go_on(Duration::from_secs(1));
    assert_eq!(world.clients[1].read.len(), 668);
    let ends = world.seen.iter().filter(|event| match event {
        Event::ChannelBroken(peer, label, why) => {
            assert_eq!((*peer, label.as_str()), (0, "file"));
            why.contains("reads more slowly")
        }
        Event::Channel(_, _, is_open) => !is_open,
        _ => false,
    });
    assert_eq!(ends.count(), 2, "the reason, and the end");
}

#[test]
fn a_full_send_queue_closes_the_backlogged_data_channel_of_a_peer_and_not_its_other_channel() {
    let mut world = World::new(&[None]);
    world.open(0, vec![reliable("file"), reliable("chat")]);
    world.clients[0].speed = Some(0);
    let message = vec![7; 16 << 10];
    for (label, count) in [("file", 480), ("chat", 64)] {
        for _ in 0..count {
            world.sfu.send(None, &[0], label, binary(&message), world.now);
        }
    }
    world.go_on(STEP);
    let broken = world.seen.iter().filter_map(|event| match event {
        Event::ChannelBroken(_, label, _) => Some(label.as_str()),
        _ => None,
    });
    assert_eq!(broken.collect::<Vec<_>>(), ["file"]);
}

#[test]
fn a_fast_data_channel_sender_is_slowed_down_and_loses_nothing() {
    let mut world = World::new(&[None]);
    let channel = world.open(0, vec![reliable("file")])[0];
    let chunks = [file(), file(), file()].concat();
    let begin = world.now;
    for chunk in &chunks {
        while !world.clients[0].rtc.channel(channel).unwrap().write(true, chunk).unwrap() {
            world.go_on(STEP);
        }
    }
    while world.taken(0).len() < chunks.len() {
        world.go_on(STEP);
    }
    let seconds = (world.now - begin).as_secs_f32();
    assert!(world.taken(0) == chunks);
    assert!((2.5..6.0).contains(&seconds), "15 MB in {seconds} s");
}

#[test]
fn data_messages_unacknowledged_by_the_application_apply_backpressure_only_to_their_sender() {
    let mut world = World::new(&[None, None]);
    let [flood, chat] = [0, 1].map(|client| world.open(client, vec![reliable("chat")])[0]);
    world.is_busy = true;
    let mut sent = 0;
    for _ in 0..1_600 {
        let mut channel = world.clients[0].rtc.channel(flood).unwrap();
        sent += (0..15).filter(|_| channel.write(true, &[7]).unwrap()).count();
        world.go_on(STEP);
    }
    let taken = world.taken(0).len();
    assert!((16_000..17_000).contains(&taken), "{taken} of {sent} tiny messages");
    assert!(world.clients[1].rtc.channel(chat).unwrap().write(true, &[8]).unwrap());
    world.go_on(STEP);
    assert_eq!(world.taken(1), [[8]]);

    world.is_busy = false;
    (0..taken).for_each(|_| world.sfu.acknowledge_data(0, 1));
    world.go_on(Duration::from_secs(20));
    assert_eq!(world.taken(0).len(), sent);
}

#[test]
fn a_data_channel_sender_with_many_receivers_gets_a_lower_rate_limit() {
    let mut world = World::new(&[None]);
    let channel = world.open(0, vec![lossy("cursor")])[0];
    let (receivers, mut taken) = (Vec::from_iter(1..=160), 0);
    for _ in 0..400 {
        for _ in 0..40 {
            let _ = world.clients[0].rtc.channel(channel).unwrap().write(true, &[7; 100]).unwrap();
        }
        world.seen.clear();
        world.go_on(STEP);
        for _ in 0..world.taken(0).len() {
            world.sfu.send(Some(0), &receivers, "cursor", binary(&[7; 100]), world.now);
            taken += 1;
        }
    }
    assert!((300..1_200).contains(&taken), "{taken} of 16,000 in 2 s, with a burst");
}

#[test]
fn a_flood_on_an_unreliable_data_channel_is_rate_limited() {
    let mut world = World::new(&[None]);
    let channel = world.open(0, vec![lossy("cursor")])[0];
    for _ in 0..400 {
        for _ in 0..40 {
            let _ = world.clients[0].rtc.channel(channel).unwrap().write(true, &[7; 100]).unwrap();
        }
        world.go_on(STEP);
    }
    let taken = world.taken(0).len();
    assert!((5_000..12_000).contains(&taken), "{taken} of 16,000 in 2 s, with a burst");
}

/// Answer an offer of the unit, and return the sections that the unit sends.
fn negotiate(world: &mut World, kinds: &[MediaKind], restarts_ice: bool) -> Vec<String> {
    let offer = world.sfu.offer(0, kinds, &[], restarts_ice, world.now).unwrap();
    let rtc = &mut world.clients[0].rtc;
    let answer = rtc.sdp_api().accept_offer(SdpOffer::from_sdp_string(&offer).unwrap()).unwrap();
    world.sfu.accept(0, &answer.to_sdp_string(), world.now).unwrap();
    world.go_on(Duration::from_secs(2));
    let sections = offer.split("\r\nm=").skip(1);
    sections.map(|section| section.split(' ').next().unwrap().to_owned()).collect()
}

#[test]
fn a_peer_can_connect_before_there_are_media_to_offer() {
    let mut world = World::new(&[]);
    let at = SocketAddr::from(([10, 0, 1, 1], 5000));
    let mut rtc = Rtc::builder().set_rtp_mode(true).build(world.now);
    rtc.add_local_candidate(Candidate::host(at, "udp").unwrap());
    world.clients.push(Client::new(at, rtc));
    assert_eq!(negotiate(&mut world, &[], false), ["application"]);
    let is_connected = |world: &World| world.clients[0].rtc.is_connected();
    assert!(is_connected(&world));
    assert!(world.seen.contains(&Event::State(0, State::Connected)));
    assert!(!world.seen.iter().any(|event| matches!(event, Event::Channel(..))), "the client has no channel");
    assert!(matches!(world.sfu.offer(0, &[], &[], false, world.now), Err(NegotiationError::NothingToNegotiate)));

    assert_eq!(negotiate(&mut world, &[MediaKind::Audio], false), ["application", "audio"]);
    assert_eq!(negotiate(&mut world, &[], false), ["application", "audio"], "an offer without a change");
    assert_eq!(negotiate(&mut world, &[], true), ["application", "audio"], "an ICE restart");
    assert!(is_connected(&world));
}

#[test]
fn resetting_the_sfu_reports_all_peers_as_failed_and_removes_them() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.go_on(Duration::from_secs(1));
    world.sfu.reset();
    world.deliver();
    for peer in [0, 1] {
        assert_eq!(world.seen.iter().filter(|event| **event == Event::State(peer, State::Failed)).count(), 1);
    }
    assert_eq!(world.sfu.peer_count(), 0);
    world.go_on(Duration::from_secs(1));
}

#[test]
fn active_speakers_of_a_large_room_are_reported_and_forwarded() {
    let voices: Vec<Option<(u64, u32)>> = (0..7).map(|client| (client < 6).then_some((1, 1))).collect();
    let mut world = World::new(&voices);
    for client in 0..6 {
        world.clients[client].level = if client == 5 { -90 } else { -25 };
        world.sfu.add_microphone(world.section(client), "garden", &client.to_string(), world.now);
    }
    world.subscribe(5, &[6]);
    world.go_on(Duration::from_secs(3));
    world.heard(6);
    world.go_on(Duration::from_secs(1));
    assert!(world.heard(6).is_empty(), "five others speak");

    world.seen.clear();
    (world.clients[0].level, world.clients[5].level) = (-90, -15);
    let first = world.clients[5].speaks.unwrap().0;
    world.go_on(Duration::from_secs(1));
    let heard = world.heard(6);
    assert!(heard[0].payload[0] < first as u8, "what was said just before is heard, too");
    for pair in heard.windows(2) {
        assert_eq!(pair[1].payload[0], pair[0].payload[0].wrapping_add(1), "and nothing is missing");
    }
    world.go_on(Duration::from_secs(1));
    let named = world.seen.iter().rev().find_map(|event| match event {
        Event::Speakers(room, speakers) => Some((room.as_str(), speakers[0].0.as_str(), speakers.len())),
        _ => None,
    });
    assert_eq!(named, Some(("garden", "5", 5)));
}

#[test]
fn sfu_ignores_packets_from_unknown_addresses_without_a_reply_or_event() {
    let mut world = World::new(&[None]);
    world.deliver();
    let stranger = SocketAddr::from(([10, 9, 9, 9], 9));
    let request =
        [0, 1, 0, 8, 0x21, 0x12, 0xa4, 0x42, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 0, 6, 0, 3, b'a', b':', b'b', 0];
    for bytes in [&request[..], &[128; 200], &[22; 50], &[]] {
        world.receive(stranger, bytes);
    }
    assert!(world.sfu.outbox.is_empty() && world.sfu.events.is_empty());
}

#[test]
fn ice_checks_with_a_wrong_password_do_not_evict_the_address_of_a_peer() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.subscribe(0, &[1]);
    world.go_on(Duration::from_secs(1));
    let request = binding_request(&format!("{}:x", world.clients[0].name));
    for host in 1..100 {
        world.receive(SocketAddr::from(([10, 9, 9, host], 9)), &request);
        assert!(world.sfu.outbox.is_empty());
    }
    world.heard(1);
    world.go_on(Duration::from_secs(1));
    assert!(world.heard(1).len() > 40, "it sends on from its own address");
}

impl World {
    /// Return a valid connectivity check of a client.
    fn connectivity_check(&mut self, client: usize) -> Vec<u8> {
        self.connectivity_check_with(client, false)
    }

    fn connectivity_check_with(&mut self, client: usize, nominates: bool) -> Vec<u8> {
        let Client { name, password, rtc, .. } = &mut self.clients[client];
        let user = format!("{name}:{}", rtc.direct_api().local_ice_credentials().ufrag);
        let hmac = |key: &[u8], parts: &[&[u8]]| from_feature_flags().sha1_hmac_provider.sha1_hmac(key, parts);
        let mut bytes = [0; 256];
        let check = StunMessage::binding_request(&user, TransId::new(), true, 0, 1, nominates);
        let length = check.to_bytes(Some(password.as_bytes()), &mut bytes, hmac).unwrap();
        bytes[..length].to_vec()
    }

    /// Pass a datagram to the unit, and return whether the unit answers it.
    fn is_answered(&mut self, from: SocketAddr, bytes: &[u8]) -> bool {
        self.receive(from, bytes);
        let is_answered = self.sfu.outbox.iter().any(|(route, _)| route.to == from);
        self.sfu.outbox.clear();
        is_answered
    }
}

impl World {
    /// Remove the datagrams from the outbox, and return the connectivity checks among them, which must be valid for a client.
    fn take_triggered_checks(&mut self, client: usize) -> Vec<SocketAddr> {
        let Client { name, rtc, .. } = &mut self.clients[client];
        let credentials = rtc.direct_api().local_ice_credentials();
        let hmac = |key: &[u8], parts: &[&[u8]]| from_feature_flags().sha1_hmac_provider.sha1_hmac(key, parts);
        let (mut responded, mut checked) = (Vec::new(), Vec::new());
        for (route, bytes) in self.sfu.outbox.iter() {
            let Ok(message) = StunMessage::parse(bytes) else { continue };
            if message.is_binding_request() {
                assert!(responded.contains(&route), "Pion nominates only a pair that has already succeeded");
                assert_eq!(message.username(), Some(format!("{}:{name}", credentials.ufrag).as_str()));
                assert!(message.verify(credentials.pass.as_bytes(), hmac) && message.ice_controlled().is_some());
                checked.push(route.to);
            } else {
                responded.push(route);
            }
        }
        self.sfu.outbox.clear();
        checked
    }
}

#[test]
fn the_first_authenticated_check_from_each_address_triggers_a_check_so_that_pion_nominates_at_once() {
    let mut world = World::new(&[None]);
    let (first, second) = (world.clients[0].at, SocketAddr::from(([10, 0, 1, 1], 5001)));
    let check = world.connectivity_check(0);
    world.receive(second, &binding_request(&format!("{}:x", world.clients[0].name)));
    assert!(world.sfu.outbox.is_empty(), "a check with a wrong password triggers nothing");
    for (from, expected) in [(first, &[first][..]), (first, &[]), (second, &[second])] {
        world.receive(from, &check);
        assert_eq!(world.take_triggered_checks(0), expected);
    }

    world.go_on(Duration::from_secs(1));
    assert!(world.seen.contains(&Event::State(0, State::Connected)));
    world.receive(SocketAddr::from(([10, 0, 1, 1], 5002)), &check);
    assert_eq!(world.take_triggered_checks(0), [], "the client has chosen its address");
}

#[test]
fn a_client_that_nominates_at_once_and_never_checks_again_gets_checks_and_stays_while_it_responds() {
    let mut world = World::new(&[None]);
    let (at, start) = (world.clients[0].at, world.now);
    let check = world.connectivity_check_with(0, true);
    world.receive(at, &check);
    assert_eq!(world.take_triggered_checks(0), [at], "libpeer needs a check before the end of its handshake");
    world.go_on(Duration::from_secs(1));

    let password = world.clients[0].rtc.direct_api().local_ice_credentials().pass;
    let hmac = |key: &[u8], parts: &[&[u8]]| from_feature_flags().sha1_hmac_provider.sha1_hmac(key, parts);
    let mut checked_at = start;
    for (password, stays) in [(password.as_str(), true), ("another password", false)] {
        for _ in 0..400 {
            world.now += Duration::from_millis(100);
            world.sfu.wake(world.now);
            let outbox = std::mem::take(&mut world.sfu.outbox);
            let messages = outbox.iter().filter_map(|(_, bytes)| StunMessage::parse(bytes).ok());
            for check in messages.filter(StunMessage::is_binding_request) {
                let (response, mut bytes) = (StunMessage::binding_reply(check.trans_id(), world.node), [0; 256]);
                let length = response.to_bytes(Some(password.as_bytes()), &mut bytes, hmac).unwrap();
                world.receive(at, &bytes[..length]);
                checked_at = world.now;
            }
            assert!(!stays || world.now < checked_at + Duration::from_secs(7));
        }
        assert_eq!(world.sfu.events.contains(&Event::State(0, State::Failed)), !stays);
    }
}

#[test]
fn a_client_that_checks_consent_gets_no_keepalive_checks() {
    let mut world = World::new(&[None]);
    world.go_on(Duration::from_secs(6));
    for _ in 0..50 {
        world.now += Duration::from_millis(100);
        world.sfu.wake(world.now);
        assert_eq!(world.take_triggered_checks(0), []);
    }
}

#[test]
fn a_subscriber_gets_no_payload_type_that_its_later_offer_has_withdrawn() {
    let mut world = World::new(&[Some((0, 0)), None, None]);
    world.clients[0].copies = true;
    world.subscribe(0, &[2]);
    world.go_on(Duration::from_secs(1));
    assert_eq!(world.heard(2).last().map(|packet| *packet.header.payload_type), Some(RED));

    let Client { rtc, mid, .. } = &mut world.clients[2];
    let mut changes = rtc.sdp_api();
    changes.set_direction(*mid, Direction::Inactive); // str0m makes no offer without a change
    changes.set_direction(*mid, Direction::RecvOnly);
    let offer = changes.apply().unwrap().0.to_sdp_string();
    let media_line = offer.lines().find(|line| line.starts_with("m=")).unwrap();
    for (types, expected) in [("111", Some(OPUS)), ("0", None), ("111 63", Some(RED))] {
        let offer = offer.replace(media_line, &format!("m=audio 9 UDP/TLS/RTP/SAVPF {types}"));
        let offer =
            if types == "0" { offer.replace("a=rtcp-mux", "a=rtpmap:0 PCMU/8000\r\na=rtcp-mux") } else { offer };
        world.sfu.answer(2, &offer, world.now).unwrap();
        world.go_on(Duration::from_millis(100));
        world.heard(2);
        world.go_on(Duration::from_millis(500));
        assert_eq!(world.heard(2).last().map(|packet| *packet.header.payload_type), expected, "{types}");
    }
}

#[test]
fn a_check_that_overtakes_the_answer_triggers_a_check_when_the_answer_arrives() {
    let mut world = World::new(&[]);
    let offer = world.sfu.offer(0, &[], &[], false, world.now).unwrap();
    let attribute = |name| offer.lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned();
    let (at, mut rtc) = (SocketAddr::from(([10, 0, 1, 1], 5000)), Rtc::new(world.now));
    let answer = rtc.sdp_api().accept_offer(SdpOffer::from_sdp_string(&offer).unwrap()).unwrap();
    let (name, password) = (attribute("a=ice-ufrag:"), attribute("a=ice-pwd:"));
    world.clients.push(Client { name, password, ..Client::new(at, rtc) });

    let check = world.connectivity_check(0);
    world.receive(at, &check);
    assert_eq!(world.take_triggered_checks(0), []);
    world.sfu.accept(0, &answer.to_sdp_string(), world.now).unwrap();
    assert_eq!(world.take_triggered_checks(0), [at]);
}

#[test]
fn sfu_drops_a_packet_flood_of_one_peer_and_still_serves_other_peers() {
    let mut world = World::new(&[None, None]);
    world.go_on(Duration::from_secs(1));
    let [(flooder, check), (other, other_check)] =
        [0, 1].map(|client| (world.clients[client].at, world.connectivity_check(client)));
    let answered = (0..5_000).filter(|_| world.is_answered(flooder, &check)).count();
    assert!((150..=201).contains(&answered), "{answered} checks");
    assert!(world.is_answered(other, &other_check));

    world.go_on(Duration::from_secs(1));
    assert!(world.is_answered(flooder, &check), "the limit has passed");
    (0..5_000).for_each(|_| world.receive(flooder, &[128; 40]));
    assert!(!world.is_answered(flooder, &check), "packets that fail authentication count, too");
}

#[test]
fn a_flood_of_forged_ice_checks_briefly_blocks_checks_from_new_addresses_but_not_from_known_ones() {
    let mut world = World::new(&[None]);
    world.go_on(Duration::from_secs(1));
    let request = binding_request(&format!("{}:x", world.clients[0].name));
    (0..5_000).for_each(|_| world.receive(SocketAddr::from(([10, 9, 9, 9], 9)), &request));
    let check = world.connectivity_check(0);
    assert!(world.is_answered(world.clients[0].at, &check));
    let new_address = SocketAddr::from(([10, 0, 1, 1], 5001));
    assert!(!world.is_answered(new_address, &check));
    world.now += STEP;
    assert!(world.is_answered(new_address, &check));
}

#[test]
fn a_peer_has_at_most_256_addresses_between_ice_restarts() {
    let mut world = World::new(&[None]);
    world.go_on(Duration::from_secs(1));
    let check = world.connectivity_check(0);
    let answered = (1..400).filter(|&port| {
        world.now += Duration::from_millis(2);
        world.is_answered(SocketAddr::from(([10, 9, 9, 9], port)), &check)
    });
    assert_eq!(answered.count(), 255);
    assert!(world.is_answered(world.clients[0].at, &check), "an earlier address can return");
}

/// Return a STUN request for this user whose message integrity is all zeros (RFC 8489 § 14.3, § 14.5).
fn binding_request(user: &str) -> Vec<u8> {
    let mut attributes = vec![0, 6, 0, user.len() as u8];
    attributes.extend_from_slice(user.as_bytes());
    attributes.resize(attributes.len().next_multiple_of(4), 0);
    attributes.extend_from_slice(&[0, 0x24, 0, 4, 1, 2, 3, 4]); // priority
    attributes.extend_from_slice(&[0, 8, 0, 20]);
    attributes.resize(attributes.len() + 20, 0);
    let mut request = vec![0, 1, 0, attributes.len() as u8, 0x21, 0x12, 0xa4, 0x42];
    request.extend_from_slice(&[7; 12]);
    request.extend_from_slice(&attributes);
    request
}

/// Make a client of `edge` hear the microphone of a client of `origin` through a pipe.
fn pipe_voice(origin: &mut World, speaker: usize, edge: &mut World, listener: usize) {
    let (id, source, addresses) = (100 + speaker as PeerId, origin.section(speaker), vec![PIPE_ADDRESS]);
    let end =
        PipeEnd { id: id as u32, key: [id as u8; 16], local_addresses: addresses.clone(), other_addresses: addresses };
    origin.sfu.add_microphone(source, "garden", &speaker.to_string(), origin.now);
    origin.sfu.open_sending_pipe(id, &end, origin.now);
    origin.sfu.set_pipe_source(id, Some(source), origin.now);
    edge.sfu.open_receiving_pipe(id, &end, edge.now);
    edge.sfu.set_pipe_wanted(id, true, edge.now);
    edge.sfu.add_microphone(piped_source(id), "garden", &speaker.to_string(), edge.now);
    edge.sfu.subscribe(piped_source(id), edge.section(listener), edge.now);
}

/// Advance the time of two units, and pass the datagrams and messages of their pipes to each other.
fn go_on_together(mut worlds: [&mut World; 2], millis: u64) {
    for _ in 0..2 * millis / 20 {
        let [world, other] = &mut worlds;
        for bytes in std::mem::take(&mut other.piped) {
            let datagram = Datagram { protocol: Protocol::Udp, from: PIPE_ADDRESS, to: PIPE_ADDRESS, bytes: &bytes };
            world.sfu.receive(&datagram, world.now);
        }
        other.sfu.take_messages().for_each(|message| world.sfu.receive_message(message, world.now));
        world.go_on(Duration::from_millis(20) - STEP); // a call of 20 ms would begin and end with a packet
        world.now += STEP;
        worlds.reverse();
    }
}

#[test]
fn inter_node_media_pipe_preserves_redundant_audio_and_audio_levels_with_little_overhead() {
    let (mut origin, mut edge) = (World::new(&[Some((60_000, 1))]), World::new(&[None, None]));
    pipe_voice(&mut origin, 0, &mut edge, 0);
    edge.sfu.subscribe(piped_source(100), edge.section(1), edge.now);
    go_on_together([&mut origin, &mut edge], 2_000);
    let bytes = |world: &World| world.sfu.pipe_traffic().sent + world.sfu.pipe_traffic().received;
    let before = bytes(&origin);
    go_on_together([&mut origin, &mut edge], 2_000);
    let track = 100 * (12 + 12 + 40 + 16); // header, extensions, payload and tag of each SRTP packet
    assert!((bytes(&origin) - before) * 100 < track * 110, "{}", bytes(&origin) - before);

    origin.clients[0].copies = true;
    go_on_together([&mut origin, &mut edge], 200);
    for (listener, pt, size) in [(0, RED, 85), (1, OPUS, 40)] {
        let packet = edge.heard(listener).pop().unwrap();
        let ExtensionValues { audio_level, voice_activity, .. } = packet.header.ext_vals;
        assert_eq!((*packet.header.payload_type, packet.payload.len()), (pt, size));
        assert_eq!((audio_level, voice_activity), (Some(-30), Some(true)));
    }
}

#[test]
fn only_the_loudest_audio_is_relayed_between_nodes_and_only_the_origin_node_reports_speakers() {
    let (mut origin, mut edge) = (World::new(&[Some((1, 1)); 6]), World::new(&[None; 6]));
    (0..6).for_each(|client| pipe_voice(&mut origin, client, &mut edge, client));
    let mut heard = Vec::new();
    for soft in [0, 5, 0, 5] {
        origin
            .clients
            .iter_mut()
            .zip(0..)
            .for_each(|(client, index)| client.level = if index == soft { -70 } else { -20 });
        go_on_together([&mut origin, &mut edge], 1_500);
        heard.extend(edge.heard(5));
        edge.heard(0);
        let before = origin.sfu.pipe_traffic().sent;
        go_on_together([&mut origin, &mut edge], 400);
        assert!(origin.sfu.pipe_traffic().sent - before < 6 * 20 * 75);
        assert!(edge.clients[soft].heard.is_empty() && edge.clients[5 - soft].heard.len() > 15);
    }
    assert!(heard.windows(2).all(|pair| *pair[1].seq_no == *pair[0].seq_no + 1), "a pause is no loss");
    let reports = |world: &World| world.seen.iter().any(|event| matches!(event, Event::Speakers(..)));
    assert!(reports(&origin) && !reports(&edge));
}

#[test]
fn microphones_of_two_shards_compete_for_being_forwarded_and_each_shard_reports_its_own_speakers() {
    let shards = Shard::group(2);
    let mut far = World::on_shard(shards[0].clone(), &[Some((1, 1)); 3]);
    let mut near = World::on_shard(shards[1].clone(), &[&[Some((1, 1)); 3][..], &[None; 6]].concat());
    for client in 0..3 {
        far.sfu.add_microphone(far.section(client), "garden", &format!("far{client}"), far.now);
        near.sfu.add_microphone(near.section(client), "garden", &format!("near{client}"), near.now);
        near.sfu.subscribe(far.section(client), near.section(3 + client), near.now);
        near.sfu.subscribe(near.section(client), near.section(6 + client), near.now);
    }
    for (far_level, near_level, unheard) in [(-70, -20, 3), (-20, -70, 6)] {
        (far.clients[0].level, near.clients[0].level) = (far_level, near_level);
        go_on_together([&mut far, &mut near], 3_000);
        near.clients.iter_mut().for_each(|client| client.heard.clear());
        go_on_together([&mut far, &mut near], 400);
        assert_eq!((3..9).filter(|&client| near.heard(client).len() < 15).collect::<Vec<_>>(), [unheard]);
    }
    let is_reported = |prefix| {
        near.seen.iter().any(
            |event| matches!(event, Event::Speakers(_, all) if all.iter().any(|(name, _)| name.starts_with(prefix))),
        )
    };
    assert!(is_reported("near") && !is_reported("far"));
}

#[test]
fn shards_charge_the_sender_of_a_data_message_once_for_all_its_receivers() {
    let receivers: Vec<PeerId> = (0..64).collect();
    let send = |shard| {
        let (mut world, data) = (World::on_shard(shard, &[]), DataMessage { is_text: false, bytes: vec![0; 1024] });
        let penalty = world.sfu.send(Some(0), &receivers, "chat", data, world.now);
        (penalty, world.sfu.take_messages().map(|message| message.to).collect::<Vec<_>>())
    };
    assert_eq!(send(Shard::default()), (6144, vec![]));
    assert_eq!(Shard::group(2).into_iter().map(send).collect::<Vec<_>>(), [(3072, vec![]), (3072, vec![0])]);
}

#[test]
fn a_receiver_of_audio_alone_is_not_asked_for_transport_feedback() {
    let mut world = World::new(&[Some((1, 1)), None]);
    world.subscribe(0, &[1]);
    world.go_on(Duration::from_secs(2));
    let heard = world.heard(1);
    assert!(heard.len() > 45 && heard.iter().all(|packet| packet.header.ext_vals.transport_cc.is_none()));
}
