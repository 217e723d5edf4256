//! The connection with one peer, on top of str0m. A panic in str0m ends this peer only.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::change::{SdpAnswer, SdpOffer, SdpPendingOffer};
use str0m::channel::{ChannelConfig, ChannelId, Reliability};
use str0m::config::DtlsCert;
use str0m::error::{ProtoError, SctpError};
use str0m::format::{Codec, PayloadParams};
use str0m::ice::{StunMessage, TransId};
use str0m::media::{Direction, KeyframeRequestKind, MediaKind, Mid, Pt};
use str0m::net::{Protocol, Receive, Transmit};
use str0m::rtp::Ssrc;
use str0m::{Candidate, IceCreds, Input, Output, Rtc, RtcError};

use crate::applied_sections::AppliedSections;
use crate::capabilities::{PayloadTypeSet, negotiable, outgoing_format, read_payload_types};
use crate::data::{
    DataMessage, MAX_BUFFERED_BYTES, MAX_BURST_BYTES, MAX_BURST_TIME, MAX_CHANNELS, MAX_MESSAGE_BYTES, SendFailure,
    SendQueues,
};
use crate::egress::Egress;
use crate::fingerprints::Fingerprints;
use crate::ingress::Ingress;
use crate::ingress_limit::IngressLimit;
use crate::keys::{CRYPTO, KeySlot, hmac, with_key_slot};
use crate::leaky_bucket::LeakyBucket;
use crate::outbox::TransportTuple;
use crate::packet::Packet;
use crate::quality::QUALITY_INTERVAL;
use crate::rsa_certificates::WEAK_KEY_ALERT;
use crate::section_terms::SectionTerms;
use crate::stream::{OutgoingRtpStream, Ssrcs};
use crate::stun::{DEFAULT_PRIORITY, is_relayed, is_success_response, relayed_address};
use crate::working_set::{Prefetcher, WorkingSet};

/// Dummy SSRC for a PLI that is sent only to learn the nominated ICE address pair from the datagram that str0m produces.
const UNUSED_SSRC: u32 = 0;

/// Maximum number of source addresses whose ICE connectivity checks are remembered for one peer, for `nominate_early`.
const MAX_CHECKS: usize = 32;
/// Maximum size of a STUN connectivity check in bytes. The user name alone can have 513 bytes.
const MAX_STUN_BYTES: usize = 1024;

/// Time without a connectivity check after which media renew a publisher's ICE session. Other peers check at least every 6 s.
const CHECK_INTERVAL: Duration = Duration::from_secs(7);
/// Time after its first data from which a peer's connectivity check shows that the peer checks consent (RFC 7675).
const CONSENT_DELAY: Duration = Duration::from_secs(2);
/// Time after its first data from which a peer that does not check consent gets keepalive checks. libpeer waits for 10 s.
const KEEPALIVE_DELAY: Duration = Duration::from_secs(4);

/// Maximum number of unadvertised local addresses that become candidates. The limit is needed because a host may own a whole IPv6 prefix.
const MAX_TRANSLATED: usize = 8;

/// Maximum number of path changes that are reported for one peer, which could otherwise cause an event with each connectivity check.
const MAX_REPORTED_PATHS: u8 = 8;
/// Maximum number of a peer's addresses that are remembered as those of a TURN relay.
const MAX_RELAYED: usize = 16;

/// Cost of a packet for a peer's rate limit: 20,000 packets a second, or 190 Mbit/s. All peers share a UDP socket, so a peer whose packets
/// arrive faster than they are processed would delay everybody. Dropping a packet costs only a lookup.
const PACKET_COST: Duration = Duration::from_micros(50);
/// Additional cost of an authentic RTCP packet, which may start retransmissions and an allocation of bandwidth: 4,000 a second.
pub(crate) const REPORT_COST: Duration = Duration::from_micros(200);
/// Additional cost of an answered connectivity check: 1,000 a second, five times what RFC 8445 § 14.2 allows.
pub(crate) const CHECK_COST: Duration = Duration::from_micros(950);
/// Burst allowance of the rate limit for packets: 4,000 packets, or 200 connectivity checks.
const PACKET_BURST: Duration = Duration::from_millis(200);

/// SCTP stream id of an unused data channel, which gives an offer without media a section to connect with. Clients count from 0.
const UNUSED_STREAM: u16 = 65_534;

/// Peer id, chosen by the application and never reused.
pub type PeerId = u64;

/// State of a connection. `Failed` and `Closed` are final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// ICE has started: the peer has reached the node.
    Connecting,
    /// Media can flow.
    Connected,
    /// The connection has timed out, or the peer has sent invalid data.
    Failed,
    /// The peer has closed the connection.
    Closed,
}

/// Way by which the packets of a peer reach the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkPath {
    /// UDP, directly or through a TURN server that is not part of a node.
    Udp,
    /// ICE-TCP.
    Tcp,
    /// The TURN server of a node.
    Relay,
}

pub(crate) struct Peer {
    pub(crate) rtc: Rtc,
    /// Addresses of the candidates that the node offers to the peer.
    advertised: Vec<SocketAddr>,
    /// Private addresses that a NAT has translated the advertised addresses to.
    translated: Vec<SocketAddr>,
    pub(crate) egress: Egress,
    pub(crate) ingress: Ingress,
    pub(crate) ingress_limit: IngressLimit,
    /// Fingerprints in the peer's latest SDP before the handshake.
    fingerprints: Option<Fingerprints>,
    /// DTLS handshake, until the peer's certificate has matched `fingerprints`.
    unverified: Option<KeySlot>,
    /// Offer of the node that has no answer yet, and its SDP.
    pending: Option<(SdpPendingOffer, String)>,
    /// Media sections of the peer's last offer or answer. Empty after a failure, which may have changed any of them.
    pub(crate) applied: AppliedSections,
    /// Payload types of each section in the peer's latest SDP. str0m keeps those of the first negotiation.
    payload_types: HashMap<Mid, PayloadTypeSet>,
    pub(crate) state: Option<State>,
    /// Path in the latest `Event::Path`.
    reported_path: Option<NetworkPath>,
    reported_paths: u8,
    /// Remote addresses that belong to the TURN server of a node, each with the relayed address that the peer knows.
    relayed: Vec<(SocketAddr, SocketAddr)>,
    /// Time of str0m's next timeout for this connection.
    pub(crate) due: Option<Instant>,
    /// Time of this connection's entry in the heap of timers, which is not later than `due`.
    pub(crate) timer: Option<Instant>,
    /// Whether str0m may have output to poll.
    pub(crate) needs_poll: bool,
    /// Whether the peer is in the SFU's queue of peers with media packets to send.
    pub(crate) is_scheduled: bool,
    /// Whether queued packets wait for the pacer.
    pub(crate) is_paced: bool,
    /// Time at which the peer's bandwidth was last divided because a track that the peer receives was due for its review.
    pub(crate) reviewed_at: Option<Instant>,
    /// Whether the node sends connectivity checks to the peer's candidates. A lite agent only responds to the peer's checks.
    pub(crate) is_full_agent: bool,
    /// Latest connectivity check from each address since ICE started or restarted. None once data has arrived.
    checks: Option<Vec<ConnectivityCheck>>,
    /// ICE credentials in the peer's last SDP, which str0m does not expose.
    pub(crate) remote_credentials: Option<IceCreds>,
    /// STUN user name of the peer, and the time of its latest connectivity check. None until data have arrived.
    last_check: Option<(String, Instant)>,
    /// Time of the peer's first data since ICE started or restarted. None before, and once the peer has checked consent.
    unchecked_since: Option<Instant>,
    /// Transaction of the node's latest keepalive check, until its response has arrived.
    keepalive: Option<TransId>,
    /// Arrival time of the latest authentic RTP packet. RTCP sender reports of a peer that has sent no media are ignored.
    pub(crate) last_media: Option<Instant>,
    /// Prefetcher for one of the peer's audio streams. None until the peer has sent audio.
    pub(crate) prefetcher: Option<Prefetcher>,
    /// Messages for reliable data channels that SCTP does not buffer yet.
    pub(crate) unsent: SendQueues,
    /// Unreliable data channel that buffers more than `MAX_BUFFERED_BYTES`, and the time at which that began.
    burst: Option<(ChannelId, Instant)>,
    /// Rate limit for the peer's incoming packets.
    pub(crate) packet_rate: LeakyBucket,
    /// Rate limit for connectivity checks from unknown addresses. Separate, because the checks need not come from the peer.
    new_address_rate: LeakyBucket,
    /// Whether the node has added a data channel, which gives an offer without media a section for ICE and DTLS to connect with.
    has_offered_channel: bool,
}

struct ConnectivityCheck {
    protocol: Protocol,
    from: SocketAddr,
    user: String,
    /// Whether the peer has got no triggered check at the address.
    needs_triggered_check: bool,
}

/// Return the ICE credentials in a peer's offer.
pub(crate) fn offered_credentials(offer: &SdpOffer) -> Option<IceCreds> {
    offer.media_lines.iter().find_map(|media| media.ice_creds()).or(offer.session.ice_creds())
}

impl Peer {
    /// Create a connection. The node is an ICE-lite agent (RFC 8445 § 2.5) unless `is_full_agent`, which an ICE-lite peer requires.
    pub(crate) fn new(certificate: &DtlsCert, candidates: &[Candidate], is_full_agent: bool, now: Instant) -> Self {
        Self::with_credentials(IceCreds::new(), certificate, candidates, is_full_agent, now)
    }

    /// Create a connection like `new`, with given local ICE credentials.
    pub(crate) fn with_credentials(
        credentials: IceCreds,
        certificate: &DtlsCert,
        candidates: &[Candidate],
        is_full_agent: bool,
        now: Instant,
    ) -> Self {
        let builder = Rtc::builder()
            .set_local_ice_credentials(credentials)
            .set_crypto_provider(CRYPTO.clone())
            .set_fingerprint_verification(false) // see `verify_certificate`
            .set_rtp_mode(true)
            .set_stats_interval(Some(QUALITY_INTERVAL))
            .set_ice_lite(!is_full_agent)
            .set_dtls_cert(certificate.clone())
            .set_sctp_max_message_size(MAX_MESSAGE_BYTES)
            .set_sctp_max_buffered_amount(MAX_CHANNELS * (MAX_BURST_BYTES + MAX_MESSAGE_BYTES as usize)); // so that no channel waits for another one
        let (mut rtc, keys) = with_key_slot(|| negotiable(builder).build(now));
        for candidate in candidates {
            rtc.add_local_candidate(candidate.clone());
        }
        Self {
            rtc,
            advertised: candidates.iter().map(Candidate::addr).collect(),
            translated: Vec::new(),
            egress: Egress::new(keys.clone(), now),
            ingress: Ingress::new(keys.clone()),
            ingress_limit: IngressLimit::default(),
            fingerprints: None,
            unverified: Some(keys),
            pending: None,
            applied: AppliedSections::default(),
            payload_types: HashMap::new(),
            state: None,
            reported_path: None,
            reported_paths: 0,
            relayed: Vec::new(),
            due: None,
            timer: None,
            needs_poll: false,
            is_scheduled: false,
            is_paced: false,
            reviewed_at: None,
            is_full_agent,
            checks: (!is_full_agent).then(Vec::new),
            remote_credentials: None,
            last_check: None,
            unchecked_since: None,
            keepalive: None,
            last_media: None,
            prefetcher: None,
            unsent: SendQueues::default(),
            burst: None,
            packet_rate: LeakyBucket::default(),
            new_address_rate: LeakyBucket::default(),
            has_offered_channel: false,
        }
    }

    /// Charge a packet to the rate limit for its source address. Return false if the packet exceeds the limit and must be dropped.
    pub(crate) fn charge_packet(&mut self, is_known_source: bool, now: Instant) -> bool {
        let (rate, cost) = if is_known_source {
            (&mut self.packet_rate, PACKET_COST)
        } else {
            (&mut self.new_address_rate, CHECK_COST)
        };
        let is_allowed = !rate.exceeds(PACKET_BURST, now);
        if is_allowed {
            rate.add(cost, now);
        }
        is_allowed
    }

    /// Return the local ICE username fragment, by which the peer addresses the node in its STUN requests.
    pub(crate) fn ufrag(&mut self) -> String {
        self.rtc.direct_api().local_ice_credentials().ufrag
    }

    /// Return the local ICE password, with which the peer signs its STUN requests.
    pub(crate) fn password(&mut self) -> String {
        self.rtc.direct_api().local_ice_credentials().pass
    }

    pub(crate) fn answer(&mut self, offer: SdpOffer) -> Result<String, RtcError> {
        self.pending = None;
        self.remote_credentials = offered_credentials(&offer);
        let ufrag = self.ufrag();
        self.lend_streams();
        let answer = guarded(|| self.rtc.sdp_api().accept_offer(offer)).map(|answer| answer.to_sdp_string());
        self.take_streams(answer.as_deref().unwrap_or_default());
        self.forget_checks_if_restarted(&ufrag);
        answer.map(|answer| self.hide_translated(answer))
    }

    /// Create an offer with one additional section for each kind. An offer without any media has a section for data channels, so that the
    /// peer can connect. Return None if there is nothing to offer. See `Sfu::offer` for `channels`.
    pub(crate) fn offer(
        &mut self,
        kinds: &[MediaKind],
        channels: &[(String, bool)],
        restarts_ice: bool,
    ) -> Option<String> {
        self.lend_streams();
        let sending: Vec<Mid> = self.egress.streams.keys().copied().filter(|&mid| self.is_sending(mid)).collect();
        let mut changes = self.rtc.sdp_api();
        for &kind in kinds {
            changes.add_media(kind, Direction::SendOnly, None, None, None);
        }
        for (label, is_reliable) in channels {
            changes.add_channel_with_config(ChannelConfig {
                label: label.clone(),
                ordered: *is_reliable,
                reliability: if *is_reliable {
                    Reliability::Reliable
                } else {
                    Reliability::MaxRetransmits { retransmits: 0 }
                },
                ..ChannelConfig::default()
            });
            self.has_offered_channel = true;
        }
        if restarts_ice {
            changes.ice_restart(true);
        }
        if kinds.is_empty() {
            for &mid in &sending {
                changes.set_direction(mid, Direction::Inactive); // str0m makes no offer without a change
                changes.set_direction(mid, Direction::SendOnly);
            }
            if self.egress.streams.is_empty() && !std::mem::replace(&mut self.has_offered_channel, true) {
                changes.add_channel_with_config(ChannelConfig {
                    negotiated: Some(UNUSED_STREAM),
                    ..ChannelConfig::default()
                });
            }
        }
        let offer = changes.apply().map(|(offer, pending)| (offer.to_sdp_string(), pending));
        self.take_streams("");
        let (offer, pending) = offer?;
        let offer = self.hide_translated(offer);
        self.pending = Some((pending, offer.clone()));
        Some(offer)
    }

    pub(crate) fn accept(&mut self, answer: SdpAnswer) -> Result<(), RtcError> {
        let (pending, offer) = self.pending.take().ok_or(RtcError::ChangesOutOfOrder)?;
        self.remote_credentials =
            answer.media_lines.iter().find_map(|media| media.ice_creds()).or(answer.session.ice_creds());
        let ufrag = self.ufrag();
        self.lend_streams();
        let accepted = guarded(|| self.rtc.sdp_api().accept_answer(pending, answer));
        self.take_streams(&offer);
        self.forget_checks_if_restarted(&ufrag);
        accepted
    }

    /// Forget the connectivity checks so far if ICE was restarted, which changes the node's username fragment.
    fn forget_checks_if_restarted(&mut self, old_ufrag: &str) {
        if self.ufrag() != old_ufrag {
            self.checks = (!self.is_full_agent).then(Vec::new);
        }
    }

    /// Return whether the peer has accepted to receive media on a section.
    fn is_sending(&self, mid: Mid) -> bool {
        self.rtc.media(mid).is_some_and(|media| media.direction() == Direction::SendOnly)
    }

    /// Register the outgoing streams with str0m while str0m reads or writes SDP. At other times str0m must not know the streams, or str0m
    /// would send RTCP for them and reuse an SRTP key and nonce.
    fn lend_streams(&mut self) {
        for (&mid, stream) in &self.egress.streams {
            if self.rtc.media(mid).is_some() {
                let Ssrcs { ssrc, rtx } = stream.ssrcs;
                self.rtc.direct_api().declare_stream_tx(ssrc.into(), rtx.map(Ssrc::from), mid, None);
            }
        }
    }

    /// Take the outgoing streams back from str0m after an SDP operation, so that str0m sends no RTCP for them (see `lend_streams`). Create
    /// or update the outgoing stream of each known section and of each section in the SDP `description`.
    fn take_streams(&mut self, description: &str) {
        let new = description.lines().filter_map(|line| line.strip_prefix("a=mid:")).map(Mid::from);
        let mids: HashSet<Mid> = new.chain(self.egress.streams.keys().copied()).collect();
        for mid in mids {
            let mut api = self.rtc.direct_api();
            let mut ssrcs = None;
            // str0m makes a stream for each simulcast layer that a peer asks to receive. None of them may stay.
            while let Some(found) = api.stream_tx_by_mid(mid, None).map(|stream| (stream.ssrc(), stream.rtx())) {
                api.remove_stream_tx(found.0);
                ssrcs = Some(found);
            }
            let (Some((ssrc, rtx)), Some(media)) = (ssrcs, self.rtc.media(mid)) else {
                self.egress.streams.remove(&mid);
                continue;
            };
            let ssrcs = Ssrcs { ssrc: *ssrc, rtx: rtx.map(|ssrc| *ssrc) };
            let stream = self.egress.streams.entry(mid).or_insert_with(|| Box::new(OutgoingRtpStream::new(mid, ssrcs)));
            stream.apply_negotiation(media);
        }
    }

    /// Return whether the peer has negotiated this packet's codec for a section, or None while the section is not ready to receive.
    pub(crate) fn has_codec(&mut self, mid: Mid, packet: &Packet) -> Option<bool> {
        if !self.egress.is_open() {
            return None;
        }
        let stream = self.egress.streams.get_mut(&mid)?;
        let rtc = &self.rtc;
        let is_listed = |pt: Pt| self.payload_types.get(&mid).is_none_or(|types| types.contains(pt));
        let is_known = |pt: Pt| is_listed(pt) && rtc.media(mid).is_some_and(|media| media.remote_pts().contains(&pt));
        Some(stream.has_format(packet, || {
            let format = outgoing_format(rtc.codec_config(), packet.format, is_known)?;
            if format.red().into_iter().chain(format.resend()).all(is_listed) {
                return Some(format);
            }
            Some(PayloadParams::new(format.pt(), format.resend().filter(|&pt| is_listed(pt)), format.spec()))
        }))
    }

    /// Read the terms of the peer's reduced SDP, which has just been applied.
    pub(crate) fn read_terms(&mut self, sdp: &str) {
        self.ingress.terms.read(sdp);
        for (&mid, stream) in &mut self.egress.streams {
            stream.has_nack = self.ingress.terms.get(mid).is_some_and(|terms| terms.has_nack);
        }
    }

    /// Limit the payload types that the peer gets to those in its SDP, which has just been applied.
    pub(crate) fn limit_payload_types(&mut self, sdp: &str) {
        self.payload_types = read_payload_types(sdp).filter(|(mid, _)| self.egress.streams.contains_key(mid)).collect();
    }

    /// Tell the peer its total bitrate by a REMB for each of these streams, unless an overloaded shard has set one.
    pub(crate) fn send_estimate(&mut self, rate: f64, streams: &[Ssrc]) {
        let mut api = self.rtc.direct_api();
        for ssrc in streams.iter().filter(|_| !self.ingress_limit.sets_bitrate()) {
            api.stream_rx(ssrc).into_iter().for_each(|stream| stream.request_remb(rate.into()));
        }
    }

    /// Announce a section's stream by padding in the payload type of a codec, such as "opus". Do nothing unless the codec is negotiated.
    pub(crate) fn start_padding(&mut self, mid: Mid, codec: &str) {
        let Some((media, stream)) = self.rtc.media(mid).zip(self.egress.streams.get_mut(&mid)) else { return };
        let codec = Codec::from(codec);
        let format = self
            .rtc
            .codec_config()
            .find(|format| format.spec().codec == codec && media.remote_pts().contains(&format.pt()));
        format.into_iter().for_each(|format| stream.start_padding(format.pt()));
    }

    /// Learn the nominated ICE address pair, which outgoing media needs: make str0m send a dummy PLI, whose datagram has these addresses.
    pub(crate) fn discover_route(&mut self) {
        self.rtc.direct_api().send_pli_feedback(UNUSED_SSRC.into(), UNUSED_SSRC.into());
    }

    /// Note the first authentic packet from a remote address. Return the path to report, if the peer has had none so far.
    pub(crate) fn note_source(&mut self, protocol: Protocol, from: SocketAddr, bytes: &[u8]) -> Option<NetworkPath> {
        if is_relayed(bytes) {
            self.relayed.truncate(MAX_RELAYED - 1);
            self.relayed.insert(0, (from, relayed_address(bytes).unwrap_or(from)));
        }
        if self.reported_path.is_none() { self.note_route(protocol, from) } else { None }
    }

    /// Note the remote address of the selected candidate pair. Return the path to report, if the path has changed.
    pub(crate) fn note_route(&mut self, protocol: Protocol, remote: SocketAddr) -> Option<NetworkPath> {
        let path = match protocol {
            Protocol::Udp if self.relayed.iter().any(|&(source, _)| source == remote) => NetworkPath::Relay,
            Protocol::Udp => NetworkPath::Udp,
            _ => NetworkPath::Tcp,
        };
        if self.reported_path == Some(path) || self.reported_paths == MAX_REPORTED_PATHS {
            return None;
        }
        self.reported_paths += 1;
        self.reported_path = Some(path);
        self.reported_path
    }

    /// Remember the address of a connectivity check that the peer has sent.
    pub(crate) fn record_check(&mut self, protocol: Protocol, from: SocketAddr, bytes: &[u8], now: Instant) {
        if let Some((_, checked_at)) = &mut self.last_check {
            *checked_at = now;
        }
        self.unchecked_since.take_if(|since| now >= *since + CONSENT_DELAY);
        if self.checks.is_none() {
            return;
        }
        let ufrag = self.ufrag();
        let Some(checks) = &mut self.checks else { return };
        let Ok(check) = StunMessage::parse(bytes) else { return };
        let Some(user) = check.username().filter(|user| user.split(':').next() == Some(&ufrag)) else {
            return;
        };
        let user = user.to_owned();
        if let Some(known) = checks.iter_mut().find(|check| (check.protocol, check.from) == (protocol, from)) {
            known.user = user;
        } else if checks.len() < MAX_CHECKS {
            checks.push(ConnectivityCheck { protocol, from, user, needs_triggered_check: true });
        }
    }

    /// Return str0m's response to a relayed check with the relayed address as its mapped address (RFC 8656 § 3), or None for other packets.
    ///
    /// With the address of the relay's socket, a client sees a peer-reflexive candidate, which libnice refuses if it must use a relay.
    pub(crate) fn relayed_response(&mut self, response: &Transmit) -> Option<Transmit> {
        let &(_, relayed) = self.relayed.iter().find(|(source, _)| *source == response.destination)?;
        let original =
            StunMessage::parse(&response.contents).ok().filter(StunMessage::is_successful_binding_response)?;
        let (reply, mut bytes) = (StunMessage::binding_reply(original.trans_id(), relayed), [0; MAX_STUN_BYTES]);
        let length = reply.to_bytes(Some(self.password().as_bytes()), &mut bytes, hmac).ok()?;
        Some(Transmit { contents: bytes[..length].to_vec().into(), ..*response })
    }

    /// Return the triggered check (RFC 8445 § 7.3.1.4) that must follow a STUN message of str0m, if that is the response to the first
    /// check from an address.
    ///
    /// A lite agent need not send checks. But Pion nominates a pair only when it gets a check there, or else with its timer of 200 ms.
    /// libpeer closes a connection that has had no check by the end of the DTLS handshake.
    /// str0m responds only to authenticated checks, and ignores the response to the triggered check.
    pub(crate) fn triggered_check(&mut self, response: &Transmit) -> Option<Transmit> {
        let &Transmit { proto, source, destination, .. } = response;
        let check =
            self.checks.as_mut()?.iter_mut().find(|check| (check.protocol, check.from) == (proto, destination))?;
        if !is_success_response(&response.contents) || !std::mem::take(&mut check.needs_triggered_check) {
            return None;
        }
        self.write_check(TransId::new(), TransportTuple { protocol: proto, from: source, to: destination })
    }

    /// Return whether the peer has sent neither media nor a connectivity check in the last `QUALITY_INTERVAL`.
    pub(crate) fn is_silent(&self, now: Instant) -> bool {
        let checked_at = self.last_check.as_ref().map(|(_, at)| *at);
        self.last_media.max(checked_at).is_none_or(|at| now > at + QUALITY_INTERVAL)
    }

    /// Return a keepalive check if the peer does not check consent itself. Must be called every few seconds.
    ///
    /// Small stacks such as libpeer rely on the checks of a full agent, and close the connection without them.
    pub(crate) fn keepalive_check(&mut self, now: Instant) -> Option<Transmit> {
        self.unchecked_since.filter(|&since| now >= since + KEEPALIVE_DELAY)?;
        let transaction = *self.keepalive.insert(TransId::new());
        self.write_check(transaction, self.egress.route?)
    }

    /// Return whether a STUN message is the authentic response to the latest keepalive check. Each response counts once.
    pub(crate) fn accept_keepalive_response(&mut self, bytes: &[u8]) -> bool {
        let is_answered = |transaction: &mut TransId| {
            StunMessage::parse(bytes).ok().zip(self.remote_credentials.as_ref()).is_some_and(|(response, remote)| {
                response.trans_id() == *transaction && response.verify(remote.pass.as_bytes(), hmac)
            })
        };
        self.keepalive.take_if(is_answered).is_some()
    }

    fn write_check(&mut self, transaction: TransId, route: TransportTuple) -> Option<Transmit> {
        let TransportTuple { protocol: proto, from: source, to: destination } = route;
        let ufrag = self.ufrag();
        let remote = self.remote_credentials.as_ref()?;
        let user = format!("{}:{ufrag}", remote.ufrag);
        let check = StunMessage::binding_request(&user, transaction, false, 0, DEFAULT_PRIORITY, false);
        let mut bytes = [0; MAX_STUN_BYTES];
        let length = check.to_bytes(Some(remote.pass.as_bytes()), &mut bytes, hmac).ok()?;
        Some(Transmit { proto, source, destination, contents: bytes[..length].to_vec().into() })
    }

    /// Treat the address of the peer's first DTLS packet as nominated, without waiting for the peer's own ICE nomination.
    ///
    /// Browsers start DTLS as soon as the node has answered a check. Towards a lite agent they nominate the address pair only with their
    /// next check, up to a second later, and str0m sends nothing until then. If the peer has checked the address since ICE started or
    /// restarted, this method replays that check to str0m with USE-CANDIDATE. The peer ignores the extra response (RFC 8489 § 6.3.3).
    pub(crate) fn nominate_early(&mut self, protocol: Protocol, from: SocketAddr, to: SocketAddr, now: Instant) {
        let is_known_source = |check: &&ConnectivityCheck| (check.protocol, check.from) == (protocol, from);
        let Some(user) = self.checks.iter().flatten().find(is_known_source).map(|check| check.user.clone()) else {
            return;
        };
        self.checks = None;
        self.unchecked_since = Some(now);
        self.simulate_check(user, protocol, from, to, now);
    }

    /// Keep the ICE session of a peer alive that sends no further connectivity checks, but sends media (FFmpeg 8.0) or `has_responded` to a
    /// keepalive check (libpeer).
    pub(crate) fn renew_session(
        &mut self,
        protocol: Protocol,
        from: SocketAddr,
        to: SocketAddr,
        has_responded: bool,
        now: Instant,
    ) {
        let is_due = |(_, checked_at): &mut (String, Instant)| {
            now >= *checked_at + CHECK_INTERVAL
                && (has_responded || self.last_media.is_some_and(|at| now < at + CHECK_INTERVAL))
                && self.egress.route.is_some_and(|route| (route.protocol, route.to) == (protocol, from))
        };
        if let Some((user, _)) = self.last_check.take_if(is_due) {
            self.simulate_check(user, protocol, from, to, now);
        }
    }

    /// Pass a connectivity check with USE-CANDIDATE to str0m, as if the peer had sent it.
    fn simulate_check(&mut self, user: String, protocol: Protocol, from: SocketAddr, to: SocketAddr, now: Instant) {
        let password = self.password();
        let check = StunMessage::binding_request(&user, TransId::new(), true, 0, 0, true);
        let mut bytes = [0; MAX_STUN_BYTES];
        let Ok(length) = check.to_bytes(Some(password.as_bytes()), &mut bytes, hmac) else { return };
        if let Ok(received) = Receive::new(protocol, from, to, &bytes[..length]) {
            let _ = self.handle(Input::Receive(now, received)); // on failure, the peer nominates the pair later
        }
        self.last_check = Some((user, now));
    }

    /// Return the local ICE candidate to report to str0m for a datagram that arrived at `local`.
    ///
    /// str0m answers only STUN requests to its own candidates, and replies from the same address. An unknown address (behind NAT)
    /// therefore becomes a new candidate. Beyond `MAX_TRANSLATED` such addresses, an advertised candidate is used instead.
    pub(crate) fn candidate_for(&mut self, local: SocketAddr) -> SocketAddr {
        if self.advertised.contains(&local) || self.translated.contains(&local) {
            return local;
        }
        if self.translated.len() < MAX_TRANSLATED
            && let Ok(candidate) = Candidate::host(local, "udp")
        {
            self.rtc.add_local_candidate(candidate);
            self.translated.push(local);
            return local;
        }
        let same_family = |address: &&SocketAddr| address.is_ipv4() == local.is_ipv4();
        self.advertised.iter().find(same_family).copied().unwrap_or(local)
    }

    /// Remove the candidates with the node's private addresses (behind NAT) from an offer or answer, because peers cannot reach them.
    fn hide_translated(&self, description: String) -> String {
        if self.translated.is_empty() {
            return description;
        }
        let is_public = |line: &&str| {
            let Some(candidate) = line.strip_prefix("a=candidate:") else { return true };
            let mut fields = candidate.split_ascii_whitespace().skip(4); // RFC 8839 § 5.1
            let address = fields.next().and_then(|ip| ip.parse().ok());
            let port = fields.next().and_then(|port| port.parse().ok());
            let address = address.zip(port).map(|(ip, port)| SocketAddr::new(ip, port));
            address.is_none_or(|address| !self.translated.contains(&address))
        };
        description.split_inclusive('\n').filter(is_public).collect()
    }

    /// Add the state of an incoming stream to a working set, as far as str0m exposes the state.
    pub(crate) fn add_to_working_set(&mut self, mid: Mid, ssrc: Ssrc, pt: Pt, working_set: &mut WorkingSet) {
        working_set.add(&self.advertised[..]);
        self.ingress.add_to_working_set(ssrc, working_set);
        self.rtc.direct_api().stream_rx(&ssrc).into_iter().for_each(|stream| working_set.add(stream));
        self.rtc.media(mid).into_iter().for_each(|media| working_set.add(media));
        let format = self.rtc.codec_config().find(|format| format.pt() == pt);
        format.into_iter().for_each(|format| working_set.add(format));
    }

    /// Return whether the input comes from this peer, by its ICE credentials or its address.
    pub(crate) fn accepts(&self, input: &Input<'_>) -> bool {
        guarded(|| Ok(self.rtc.accepts(input))).unwrap_or(false)
    }

    pub(crate) fn handle(&mut self, input: Input<'_>) -> Result<(), RtcError> {
        guarded(|| self.rtc.handle_input(input))
    }

    pub(crate) fn poll(&mut self) -> Result<Output, RtcError> {
        let output = guarded(|| self.rtc.poll_output())?;
        self.verify_certificate()?;
        Ok(output)
    }

    /// Read the fingerprints of the peer's SDP, unless its certificate has been verified.
    pub(crate) fn read_fingerprints(&mut self, sdp: &str) -> Result<(), RtcError> {
        if self.unverified.is_some() {
            self.fingerprints = Some(Fingerprints::parse(sdp)?);
        }
        Ok(())
    }

    /// Fail if the handshake has revealed another certificate than the SDP names, or has completed without any.
    ///
    /// str0m gets certificate and keys only while it is polled, so none of its output passes before this check.
    fn verify_certificate(&mut self) -> Result<(), RtcError> {
        let Some(handshake) = &self.unverified else { return Ok(()) };
        match (handshake.certificate.get(), &self.fingerprints) {
            (None, _) if handshake.srtp.get().is_none() => {}
            (Some(certificate), Some(fingerprints)) if fingerprints.contains(certificate) => self.unverified = None,
            _ => {
                self.rtc.disconnect();
                return Err(RtcError::RemoteSdp("the certificate matches no fingerprint".into()));
            }
        }
        Ok(())
    }

    /// Return the DTLS alert that tells the peer that its key is too short.
    pub(crate) fn weak_key_alert(&self) -> Option<Transmit> {
        let TransportTuple { protocol: proto, from: source, to: destination } = self.egress.route?;
        Some(Transmit { proto, source, destination, contents: WEAK_KEY_ALERT.to_vec().into() })
    }

    pub(crate) fn send_close(&mut self) {
        let _ = guarded(|| self.rtc.close()); // the peer is removed in any case
    }

    /// Return whether a section is a video section, or is not negotiated yet and so may become one.
    pub(crate) fn may_send_video(&self, mid: Mid) -> bool {
        self.rtc.media(mid).is_none_or(|media| media.kind().is_video())
    }

    pub(crate) fn request_keyframe(&mut self, sender: Ssrc) {
        if let Some(stream) = self.rtc.direct_api().stream_rx(&sender) {
            let terms = self.ingress.terms.get(stream.mid());
            stream.request_keyframe(terms.map_or(KeyframeRequestKind::Pli, SectionTerms::keyframe_request));
        }
    }

    /// Return whether a data channel is reliable, or None for the unused channel that the node adds to offers without media.
    pub(crate) fn is_reliable(&mut self, id: ChannelId) -> Option<bool> {
        let channel = self.rtc.channel(id)?;
        let config = channel.config()?;
        config.negotiated.is_none().then_some(config.reliability == Reliability::Reliable)
    }

    /// Send a message on an unreliable data channel, or drop it if too much is buffered.
    pub(crate) fn write_unreliably(
        &mut self,
        id: ChannelId,
        data: &DataMessage,
        now: Instant,
        report: impl FnOnce(SendFailure),
    ) {
        let written = guarded(|| {
            let Some(mut channel) = self.rtc.channel(id) else { return Ok(false) };
            let buffered = channel.buffered_amount();
            if buffered <= MAX_BUFFERED_BYTES {
                self.burst.take_if(|&mut (bursting, _)| bursting == id);
            } else {
                let (bursting, since) = *self.burst.get_or_insert((id, now));
                if bursting != id || now > since + MAX_BURST_TIME || buffered > MAX_BURST_BYTES {
                    return Ok(false);
                }
            }
            channel.write(!data.is_text, &data.bytes)
        });
        if written.is_err_and(|error| is_too_large(&error)) {
            report(SendFailure::TooLarge(id, data.bytes.len()));
        }
    }

    /// Queue a message on a reliable data channel. If the queues overflow, close the channel with the longest queue.
    pub(crate) fn write_reliably(
        &mut self,
        id: ChannelId,
        data: Arc<DataMessage>,
        mut report: impl FnMut(SendFailure),
    ) {
        self.unsent.push(id, data);
        if let Some(slowest) = self.unsent.overflowing() {
            self.close_channel(slowest);
            report(SendFailure::Broken(slowest, "the client reads more slowly than others send".to_owned()));
        }
        self.write_unsent(id, report);
    }

    /// Pass queued messages to SCTP until its buffer is full. Skip messages that are too large for the peer. If a write fails for another
    /// reason, close the channel.
    pub(crate) fn write_unsent(&mut self, id: ChannelId, mut report: impl FnMut(SendFailure)) {
        let (rtc, unsent) = (&mut self.rtc, &mut self.unsent);
        let written = guarded(|| {
            let Some(mut channel) = rtc.channel(id) else { return Ok(()) };
            channel.set_buffered_amount_low_threshold(MAX_BUFFERED_BYTES / 2); // reported by ChannelBufferedAmountLow
            while let Some(data) = unsent.first(id)
                && channel.buffered_amount() <= MAX_BUFFERED_BYTES
            {
                match channel.write(!data.is_text, &data.bytes) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(error) if is_too_large(&error) => report(SendFailure::TooLarge(id, data.bytes.len())),
                    Err(error) => return Err(error),
                }
                unsent.remove_first(id);
            }
            Ok(())
        });
        match written {
            Ok(()) => {}
            // The peer is closing the channel, and so expects no further message.
            Err(RtcError::Sctp(SctpError::Proto(ProtoError::ErrStreamClosed))) => self.unsent.forget(id),
            Err(error) => {
                self.close_channel(id);
                report(SendFailure::Broken(id, error.to_string()));
            }
        }
    }

    pub(crate) fn close_channel(&mut self, id: ChannelId) {
        self.unsent.forget(id);
        self.rtc.direct_api().close_data_channel(id);
    }
}

/// Return whether a write has failed only because the message exceeds the peer's `max-message-size`.
fn is_too_large(error: &RtcError) -> bool {
    matches!(error, RtcError::Sctp(SctpError::Proto(ProtoError::ErrOutboundPacketTooLarge)))
}

/// Run a call into str0m, and turn a panic into an error, so that the panic ends only this peer's connection.
pub(crate) fn guarded<T>(work: impl FnOnce() -> Result<T, RtcError>) -> Result<T, RtcError> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(RtcError::Io(std::io::Error::other("internal error of the node"))))
}
