//! One WebRTC client with its own socket.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use mio::net::UdpSocket;
use socket2::{Domain, SockFilter, SockRef, Socket, Type};
use str0m::change::{SdpAnswer, SdpOffer, SdpPendingOffer};
use str0m::config::DtlsCert;
use str0m::media::{Direction, KeyframeRequestKind, MediaKind, Mid, Simulcast, SimulcastLayer};
use str0m::net::{Protocol, Receive};
use str0m::{Candidate, Event, Input, Output, Rtc};

use crate::decoder::{Decoder, VideoStatistics};
use crate::downlink::Downlink;
use crate::packet_metadata::{Clock, PacketMetadata};
use crate::sender::{LAYERS, Sender, VideoRate};
use crate::totals::Totals;

const BUFFER: usize = 1 << 20;
const DATAGRAM: usize = 2048;
/// Size of the headers of IPv4 and UDP, in bytes.
const HEADER_BYTES: usize = 28;
/// Classic BPF program (bpf(4) of the BSDs) that drops datagrams whose first byte is 128 or more, which are media (RFC 7983 § 7). Its input
/// starts with the UDP header of eight bytes.
const NO_MEDIA: [SockFilter; 4] = [
    SockFilter::new(0x30, 0, 0, 8),   // load the byte
    SockFilter::new(0x35, 0, 1, 128), // if it is less than 128, skip the next instruction
    SockFilter::new(0x06, 0, 0, 0),   // drop the datagram
    SockFilter::new(0x06, 0, 0, u32::MAX),
];
/// Reason why a command failed.
pub(crate) type Failure = Box<dyn std::error::Error>;

pub(crate) struct Caller {
    rtc: Rtc,
    pub(crate) socket: UdpSocket,
    address: SocketAddr,
    pending: Option<SdpPendingOffer>,
    senders: Vec<Sender>,
    decoders: HashMap<Mid, Decoder>,
    downlink: Downlink,
    /// Time of the next call that str0m has asked for.
    due: Instant,
    pub(crate) is_connected: bool,
}

impl Caller {
    pub(crate) fn new(address: IpAddr, certificate: &DtlsCert, now: Instant) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(SocketAddr::new(address, 0)), Type::DGRAM, None)?;
        socket.set_nonblocking(true)?;
        socket.set_recv_buffer_size(BUFFER)?;
        socket.bind(&SocketAddr::new(address, 0).into())?;
        let socket = UdpSocket::from_std(socket.into());
        let address = socket.local_addr()?;
        let mut rtc = Rtc::builder()
            .set_rtp_mode(true)
            .set_dtls_cert(certificate.clone())
            .clear_codecs()
            .enable_opus(true, false)
            .enable_vp8(true)
            .build(now);
        rtc.add_local_candidate(Candidate::host(address, "udp").map_err(io::Error::other)?);
        Ok(Self {
            rtc,
            socket,
            address,
            pending: None,
            senders: Vec::new(),
            decoders: HashMap::new(),
            downlink: Downlink::default(),
            due: now,
            is_connected: false,
        })
    }

    /// Create an offer with an additional section for each kind.
    pub(crate) fn offer(&mut self, sends: bool, kinds: &[&str], now: Instant) -> Result<String, Failure> {
        let direction = if sends { Direction::SendOnly } else { Direction::RecvOnly };
        let mut changes = self.rtc.sdp_api();
        for kind in kinds {
            let (media, has_layers) = match *kind {
                "audio" => (MediaKind::Audio, false),
                "video" => (MediaKind::Video, false),
                "layers" => (MediaKind::Video, true),
                other => return Err(format!("there is no kind {other}").into()),
            };
            let simulcast = has_layers.then(|| {
                let mut simulcast = Simulcast::new();
                for (rid, _) in LAYERS {
                    simulcast.add_send_layer(SimulcastLayer::new(rid));
                }
                simulcast
            });
            let mid = changes.add_media(media, direction, None, None, simulcast);
            if sends {
                self.senders.push(Sender::new(mid, media, has_layers, now));
            }
        }
        let (offer, pending) = changes.apply().ok_or("there is nothing to offer")?;
        self.pending = Some(pending);
        Ok(offer.to_sdp_string())
    }

    pub(crate) fn accept(&mut self, answer: &str, now: Instant) -> Result<(), Failure> {
        let pending = self.pending.take().ok_or("no offer is open")?;
        let answer = SdpAnswer::from_sdp_string(answer)?;
        self.due = now;
        Ok(self.rtc.sdp_api().accept_answer(pending, answer)?)
    }

    pub(crate) fn answer(&mut self, offer: &str, now: Instant) -> Result<String, Failure> {
        let offer = SdpOffer::from_sdp_string(offer)?;
        self.due = now;
        Ok(self.rtc.sdp_api().accept_offer(offer)?.to_sdp_string())
    }

    /// Start to send.
    pub(crate) fn begin(&mut self, now: Instant) {
        for (place, sender) in self.senders.iter_mut().enumerate() {
            sender.begin(now, u64::from(self.address.port()) + 7 * place as u64);
        }
    }

    pub(crate) fn narrow(&mut self, rate: u32, now: Instant) {
        self.downlink.set_rate(rate);
        for decoder in self.decoders.values_mut() {
            decoder.reset_statistics(now);
        }
    }

    /// Drop all incoming media in the kernel, but keep the connection alive.
    pub(crate) fn drop_media(&self) -> io::Result<()> {
        SockRef::from(&self.socket).attach_filter(&NO_MEDIA)
    }

    /// Return the statistics of the received video that froze for longest.
    pub(crate) fn statistics(&self, now: Instant) -> VideoStatistics {
        self.decoders.values().map(|decoder| decoder.statistics(now)).max_by_key(|seen| seen.freeze).unwrap_or_default()
    }

    /// Return the time of the next call of `run_timers`.
    pub(crate) fn due(&self, sends: bool) -> Instant {
        let senders = self.senders.iter().filter(|_| sends && self.is_connected).map(|sender| sender.due);
        senders.chain(self.downlink.due()).fold(self.due, Instant::min)
    }

    /// Read all available datagrams.
    pub(crate) fn read(&mut self, clock: Clock, totals: &mut Totals) {
        let mut scratch = [0; DATAGRAM];
        loop {
            match self.socket.recv_from(&mut scratch) {
                Ok((length, from)) => {
                    totals.bytes_down += HEADER_BYTES + length;
                    let now = Instant::now();
                    if self.downlink.is_open() {
                        self.handle_packet(from, &scratch[..length], now, clock, totals);
                    } else {
                        self.downlink.push(from, &scratch[..length], now);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(_) => {} // an ICMP error about an earlier datagram
            }
        }
    }

    /// Run due timers, and send due media.
    pub(crate) fn run_timers(&mut self, rate: VideoRate, clock: Clock, now: Instant, totals: &mut Totals) {
        while let Some((from, packet)) = self.downlink.pop(now) {
            self.handle_packet(from, &packet, now, clock, totals);
        }
        if self.is_connected && rate.bits > 0 {
            for sender in &mut self.senders {
                while sender.due <= now {
                    sender.send(&mut self.rtc, rate, clock, now, totals);
                }
            }
        }
        let _ = self.rtc.handle_input(Input::Timeout(now)); // an error of the connection shows in the received media
        self.drain(clock, now, totals);
    }

    fn handle_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant, clock: Clock, totals: &mut Totals) {
        if let Ok(received) = Receive::new(Protocol::Udp, from, self.address, packet) {
            let _ = self.rtc.handle_input(Input::Receive(now, received));
            self.drain(clock, now, totals);
        }
    }

    fn drain(&mut self, clock: Clock, now: Instant, totals: &mut Totals) {
        loop {
            match self.rtc.poll_output() {
                Ok(Output::Timeout(due)) => {
                    self.due = due;
                    return;
                }
                Ok(Output::Transmit(transmit)) => {
                    totals.bytes_up += HEADER_BYTES + transmit.contents.len();
                    let _ = self.socket.send_to(&transmit.contents, transmit.destination);
                }
                Ok(Output::Event(event)) => self.handle_event(event, clock, now, totals),
                Err(_) => {
                    self.is_connected = false;
                    self.due = now + Duration::from_secs(3600);
                    return;
                }
            }
        }
    }

    fn handle_event(&mut self, event: Event, clock: Clock, now: Instant, totals: &mut Totals) {
        match event {
            Event::Connected => self.is_connected = true,
            Event::KeyframeRequest(request) => {
                for sender in &mut self.senders {
                    sender.request_key_frame(request.mid, request.rid);
                }
            }
            Event::RtpPacket(packet) => {
                let Some(metadata) = PacketMetadata::read(&packet.payload) else { return };
                totals.arrived(metadata.is_voice, clock.at(now).saturating_sub(metadata.made));
                if metadata.is_voice {
                    return;
                }
                let mut direct = self.rtc.direct_api();
                let Some(stream) = direct.stream_rx(&packet.header.ssrc) else { return };
                if self.decoders.entry(stream.mid()).or_default().add_packet(&metadata, now) {
                    stream.request_keyframe(KeyframeRequestKind::Pli);
                }
            }
            _ => {}
        }
    }
}
