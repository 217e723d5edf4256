//! An RTP packet of a publisher, parsed once for all receivers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::format::{Codec, PayloadParams};
use str0m::media::Pt;
use str0m::rtp::rtcp::SenderInfo;
use str0m::rtp::{ExtensionValues, RtpPacket, Ssrc};

use crate::dependencies::DependencyDescriptor;
use crate::descriptor::PayloadDescriptor;
use crate::keyframes;
use crate::tracks::Section;

/// RTP clock rate of G.722, which differs from its sampling rate of 16 kHz (RFC 3551 § 4.5.2).
const G722_CLOCK: u32 = 8_000;
/// Size of the block header of a redundant audio payload, in bytes. The header of the primary payload has one byte.
const RED_BLOCK_HEADER: usize = 4;
/// Maximum number of lost packets that are restored from one packet. Browsers send one redundant copy, and LiveKit's server two.
const MAX_RESTORED: usize = 3;
/// Maximum age of a redundant copy, in units of the RTP clock. Its field has 14 bits (RFC 2198 § 3).
const MAX_RED_AGE: u32 = (1 << 14) - 1;
/// Maximum size of an audio payload to which the engine has added a redundant copy, in bytes.
const MAX_RED_BYTES: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Packet {
    pub(crate) source: Section,
    /// Simulcast layer; 0 is the lowest.
    pub(crate) layer: u8,
    /// Whether subscribers choose among the spatial layers within the packet's stream (SVC), instead of among simulcast streams.
    pub(crate) is_scalable: bool,
    pub(crate) seq: u64,
    pub(crate) time: u32,
    /// Marker bit, set on the last packet of a frame.
    pub(crate) marker: bool,
    /// Codec and payload type, as negotiated with the publisher.
    pub(crate) format: PayloadParams,
    /// Whether the packet starts a key frame. True for all audio packets.
    pub(crate) starts_keyframe: bool,
    /// VP8 or VP9 payload descriptor, or what the packet's track has read from `dependencies`. None for other codecs.
    pub(crate) descriptor: Option<PayloadDescriptor>,
    /// Dependency descriptor of an AV1 packet.
    pub(crate) dependencies: Option<Arc<DependencyDescriptor>>,
    /// Audio level, the only header extension that is forwarded as it is. The others describe a single connection.
    pub(crate) audio_level: Option<AudioLevel>,
    /// Whether the packet has a header extension for the congestion control of its publisher.
    pub(crate) has_congestion_control: bool,
    /// Offset of the primary payload behind redundant copies (RED), or None for packets without RED.
    pub(crate) primary_offset: Option<usize>,
    pub(crate) payload: Arc<[u8]>,
    /// Bytes of RTP padding that give the packet the size of the other packets of its frame.
    pub(crate) padding: u8,
    pub(crate) arrived: Instant,
    /// Time of capture by the node's clock.
    pub(crate) captured: Instant,
}

/// Content of an RTP packet, from a publisher or from a pipe.
pub(crate) struct RtpFields {
    pub(crate) seq: u64,
    pub(crate) time: u32,
    pub(crate) marker: bool,
    /// Whether the payload begins with redundant copies (RED).
    pub(crate) is_red: bool,
    pub(crate) audio_level: Option<AudioLevel>,
    pub(crate) has_congestion_control: bool,
    pub(crate) dependencies: Option<Arc<DependencyDescriptor>>,
    pub(crate) payload: Arc<[u8]>,
    pub(crate) arrived: Instant,
}

impl RtpFields {
    /// Create the content of a packet that had only padding.
    pub(crate) fn padding(seq: u64, time: u32, has_congestion_control: bool, arrived: Instant) -> Self {
        Self {
            seq,
            time,
            marker: false,
            is_red: false,
            audio_level: None,
            has_congestion_control,
            dependencies: None,
            payload: Arc::default(),
            arrived,
        }
    }
}

/// Value of the header extension for the audio level: the voice activity bit, and the level in -dBov (RFC 6464 § 3).
#[derive(Clone, Copy)]
pub(crate) struct AudioLevel(pub(crate) u8);

impl AudioLevel {
    fn from_extensions(values: &ExtensionValues) -> Option<Self> {
        let voice_bit = u8::from(values.voice_activity == Some(true)) << 7;
        values.audio_level.map(|level| Self(voice_bit | level.unsigned_abs() & 0x7f))
    }

    /// Return the level in dBov, from -127 for silence to 0.
    pub(crate) fn dbov(self) -> i8 {
        -(self.0 & 0x7f).cast_signed()
    }
}

/// Decrypted packet of a publisher, whose track and codec have not been looked up yet.
pub(crate) struct IncomingPacket {
    pub(crate) ssrc: Ssrc,
    pub(crate) pt: Pt,
    /// Content of the packet, except for `is_red`, which depends on the codec.
    pub(crate) fields: RtpFields,
    /// Latest sender report of the stream.
    pub(crate) report: Option<SenderInfo>,
}

impl From<RtpPacket> for IncomingPacket {
    fn from(packet: RtpPacket) -> Self {
        let header = packet.header;
        let fields = RtpFields {
            seq: *packet.seq_no,
            time: header.timestamp,
            marker: header.marker,
            is_red: false,
            dependencies: header.ext_vals.user_values.get_arc(),
            audio_level: AudioLevel::from_extensions(&header.ext_vals),
            has_congestion_control: header.ext_vals.transport_cc.is_some() || header.ext_vals.abs_send_time.is_some(),
            payload: packet.payload,
            arrived: packet.timestamp,
        };
        Self { ssrc: header.ssrc, pt: header.payload_type, fields, report: packet.last_sender_info }
    }
}

impl Packet {
    /// Create a packet and parse its payload. Return None if the payload is malformed.
    pub(crate) fn new(packet: RtpFields, source: Section, layer: u8, format: PayloadParams) -> Option<Self> {
        let codec = format.spec().codec;
        let primary_offset =
            if packet.is_red { Some(red_primary_offset(&packet.payload, *format.pt())?) } else { None };
        let descriptor = PayloadDescriptor::parse(codec, &packet.payload);
        Some(Self {
            source,
            layer,
            is_scalable: false,
            seq: packet.seq,
            time: packet.time,
            marker: packet.marker,
            format,
            starts_keyframe: match codec {
                Codec::Vp8 | Codec::Vp9 => descriptor.is_some_and(|descriptor| descriptor.begins_keyframe),
                Codec::H264 | Codec::H265 => keyframes::starts_h26x(codec, &packet.payload),
                Codec::Av1 => keyframes::starts_av1(&packet.payload),
                _ => true,
            },
            descriptor,
            dependencies: packet.dependencies.filter(|_| codec == Codec::Av1),
            audio_level: packet.audio_level,
            has_congestion_control: packet.has_congestion_control,
            primary_offset,
            payload: packet.payload,
            padding: 0,
            arrived: packet.arrived,
            captured: packet.arrived,
        })
    }

    pub(crate) fn is_audio(&self) -> bool {
        self.format.spec().codec.is_audio()
    }

    pub(crate) fn clock_rate(&self) -> u32 {
        let spec = self.format.spec();
        if spec.codec == Codec::G722 { G722_CLOCK } else { spec.clock_rate.get() }
    }

    /// Return whether the payload has a redundant copy of the previous packet (RED).
    pub(crate) fn repeats_previous(&self) -> bool {
        self.primary_offset.is_some_and(|offset| offset > 1)
    }

    /// Return the earlier packets that the payload has redundant copies of, oldest first.
    ///
    /// A copy has a timestamp, but no sequence number (RFC 2198 § 3). Senders repeat the packets that directly precede this one.
    pub(crate) fn restore_previous(&self) -> Vec<Self> {
        let Some(mut end) = self.primary_offset else { return Vec::new() };
        let count = self.payload.chunks(RED_BLOCK_HEADER).take_while(|header| header[0] & 0x80 != 0).count();
        let headers = self.payload[..count * RED_BLOCK_HEADER].as_chunks::<RED_BLOCK_HEADER>().0.iter();
        let mut restored = Vec::new();
        for (header, distance) in headers.rev().take(MAX_RESTORED).zip(1..=self.seq) {
            let fields = u32::from_be_bytes([0, header[1], header[2], header[3]]);
            let (age, length) = (fields >> 10, fields as usize & 0x3ff);
            end -= length; // `red_primary_offset` has checked the lengths
            if age > 0 && length > 0 {
                let captured = self.captured.checked_sub(Duration::from_secs(age.into()) / self.clock_rate());
                restored.push(Self {
                    seq: self.seq - distance,
                    time: self.time.wrapping_sub(age),
                    marker: false,
                    primary_offset: None,
                    payload: self.payload[end..end + length].into(),
                    captured: captured.unwrap_or(self.captured),
                    ..self.clone()
                });
            }
        }
        restored.reverse();
        restored
    }

    /// Return the header fields (age and length) and the content of the packet's redundant copy, if it has exactly one.
    fn single_copy(&self) -> Option<(u32, &[u8])> {
        let end = self.primary_offset?;
        let &[0x80..=0xff, a, b, c, 0..=0x7f, ..] = &self.payload[..] else { return None };
        Some((u32::from_be_bytes([0, a, b, c]), &self.payload[RED_BLOCK_HEADER + 1..end]))
    }

    /// Append the payload to `out`, with the redundant copy of the preceding packet as a second copy. Append nothing and return false
    /// unless both packets have one copy, `previous` directly precedes this packet, and the result fits.
    pub(crate) fn write_with_older_copy(&self, previous: &Self, out: &mut Vec<u8>) -> bool {
        let (Some(_), Some((fields, copy))) = (self.single_copy(), previous.single_copy()) else { return false };
        let age = (fields >> 10).saturating_add(self.time.wrapping_sub(previous.time));
        let follows = previous.source == self.source && previous.seq + 1 == self.seq;
        let fits = age <= MAX_RED_AGE && self.payload.len() + RED_BLOCK_HEADER + copy.len() <= MAX_RED_BYTES;
        if !(follows && fits && previous.payload[0] == self.payload[0]) {
            return false;
        }
        let (headers, blocks) = self.payload.split_at(RED_BLOCK_HEADER + 1);
        let header = (u32::from(self.payload[0]) << 24 | age << 10 | copy.len() as u32).to_be_bytes();
        [&header[..], headers, copy, blocks].into_iter().for_each(|part| out.extend_from_slice(part));
        true
    }

    /// Return whether the packet completes a frame.
    pub(crate) fn ends_frame(&self) -> bool {
        self.marker || self.is_audio()
    }
}

#[cfg(test)]
impl Packet {
    /// Create a video frame of one packet without payload. Frame 0 is a key frame.
    pub(crate) fn frame(number: u32, time: u32, arrived: Instant) -> Self {
        let codecs = str0m::format::CodecConfig::new_with_defaults();
        Self {
            source: Section { peer: 1, mid: "0".into() },
            layer: 0,
            is_scalable: false,
            seq: 100 + u64::from(number),
            time,
            marker: true,
            format: *codecs.find(|params| params.spec().codec.is_video()).unwrap(),
            starts_keyframe: number == 0,
            descriptor: None,
            dependencies: None,
            audio_level: None,
            has_congestion_control: false,
            primary_offset: None,
            payload: Vec::new().into(),
            padding: 0,
            arrived,
            captured: arrived,
        }
    }
}

/// Return the SSRC of an encrypted RTP packet, or None for STUN and DTLS. The caller must have excluded RTCP.
pub(crate) fn rtp_ssrc(datagram: &[u8]) -> Option<Ssrc> {
    let &[128..=191, _, _, _, _, _, _, _, a, b, c, d, ..] = datagram else { return None };
    Some(u32::from_be_bytes([a, b, c, d]).into())
}

/// Return the offset of the primary payload behind the redundant copies (RED, RFC 2198), or None if the packet is malformed or has another
/// codec.
fn red_primary_offset(payload: &[u8], codec: u8) -> Option<usize> {
    let (mut at, mut copies) = (0, 0);
    while let &[first, ref rest @ ..] = payload.get(at..)? {
        if first & 0x7f != codec {
            return None;
        }
        if first & 0x80 == 0 {
            let offset = at + 1 + copies;
            return (offset <= payload.len()).then_some(offset);
        }
        let &[_, high, low, ..] = rest else { return None };
        copies += usize::from(u16::from_be_bytes([high, low]) & 0x3ff);
        at += RED_BLOCK_HEADER;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_primary_red_payload_follows_the_redundant_blocks() {
        assert_eq!(red_primary_offset(&[111, 7, 7], 111), Some(1));
        assert_eq!(red_primary_offset(&[0xef, 0, 0, 2, 111, 1, 1, 7], 111), Some(7));
        assert_eq!(red_primary_offset(&[0xef, 0, 0, 1, 0xef, 0, 0, 1, 111, 1, 2], 111), Some(11), "silence");
    }

    #[test]
    fn only_the_latest_redundant_blocks_with_content_are_restored() {
        let block = |age: u32, length: u32| (0xef << 24 | age << 10 | length).to_be_bytes();
        let headers = [block(4_000, 1), block(2_880, 2), block(1_920, 0), block(960, 1)].concat();
        let payload = [&headers[..], &[111, 1, 2, 2, 4, 5]].concat();
        let primary_offset = red_primary_offset(&payload, 111);
        let packet = Packet { primary_offset, payload: payload.into(), ..Packet::frame(0, 10_000, Instant::now()) };
        let restored = packet.restore_previous().into_iter().map(|copy| (copy.seq, copy.time, copy.payload.to_vec()));
        assert_eq!(restored.collect::<Vec<_>>(), [(97, 7_120, vec![2, 2]), (99, 9_040, vec![4])]);
    }

    #[test]
    fn a_second_redundant_copy_is_taken_only_from_the_directly_preceding_packet() {
        let packet = |number: u8, time: u32| {
            let payload = [&(0xef << 24 | 960 << 10 | 1_u32).to_be_bytes()[..], &[111, number - 1, number]].concat();
            let primary_offset = red_primary_offset(&payload, 111);
            Packet { primary_offset, payload: payload.into(), ..Packet::frame(number.into(), time, Instant::now()) }
        };
        let (latest, mut payload) = (packet(5, 20_000), Vec::new());
        assert!(!latest.write_with_older_copy(&packet(3, 18_080), &mut payload), "a packet is missing");
        assert!(!latest.write_with_older_copy(&packet(4, 1_000), &mut payload), "the copy is from before a silence");
        assert!(latest.write_with_older_copy(&packet(4, 19_040), &mut payload));
        let extended = Packet { primary_offset: red_primary_offset(&payload, 111), payload: payload.into(), ..latest };
        let restored = extended.restore_previous().into_iter().map(|copy| (copy.time, copy.payload.to_vec()));
        assert_eq!(restored.collect::<Vec<_>>(), [(18_080, vec![3]), (19_040, vec![4])]);
        assert_eq!(extended.payload[extended.primary_offset.unwrap()..], [5]);
    }

    #[test]
    fn a_malformed_red_payload_is_rejected() {
        for payload in
            [&[][..], &[0xef], &[0xef, 0, 0, 9, 111, 1], &[0xef, 0, 0, 0], &[8, 7], &[0xef, 0, 0, 1, 8, 1, 7]]
        {
            assert_eq!(red_primary_offset(payload, 111), None, "{payload:?}");
        }
    }
}
