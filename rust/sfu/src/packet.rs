//! An RTP packet of a publisher, parsed once for all receivers.

use std::sync::Arc;
use std::time::Instant;

use str0m::format::{Codec, PayloadParams};
use str0m::rtp::{ExtensionValues, RtpPacket};

use crate::descriptor::PayloadDescriptor;
use crate::tracks::Section;
use crate::{h264, h265, red};

/// RTP clock rate of G.722, which differs from its sampling rate of 16 kHz (RFC 3551 § 4.5.2).
const G722_CLOCK: u32 = 8_000;
/// Z bit of the AV1 aggregation header (RTP payload format for AV1 § 4.4): the packet continues an OBU. The N bit starts a video sequence.
const AV1_CONTINUES: u8 = 0x80;
const AV1_STARTS_SEQUENCE: u8 = 0x08;

// The alignment keeps the reference count of an `Arc<Packet>`, which all sending threads change, out of the cache lines that they read.
#[repr(align(64))]
pub(crate) struct Packet {
    pub(crate) source: Section,
    /// Simulcast layer; 0 is the lowest.
    pub(crate) layer: u8,
    pub(crate) seq: u64,
    pub(crate) time: u32,
    /// Marker bit, set on the last packet of a frame.
    pub(crate) marker: bool,
    /// Codec and payload type, as negotiated with the publisher.
    pub(crate) format: PayloadParams,
    /// Whether the packet starts a key frame. True for all audio packets.
    pub(crate) starts_keyframe: bool,
    /// VP8 or VP9 payload descriptor. None for other codecs.
    pub(crate) descriptor: Option<PayloadDescriptor>,
    pub(crate) extensions: ExtensionValues,
    /// Offset of the primary payload behind redundant copies (RED), or None for packets without RED.
    pub(crate) primary_offset: Option<usize>,
    pub(crate) payload: Arc<[u8]>,
    /// Bytes of RTP padding that give the packet the size of the other packets of its frame.
    pub(crate) padding: u8,
    pub(crate) arrived: Instant,
    /// Time of capture by the node's clock.
    pub(crate) captured: Instant,
}

impl Packet {
    /// Parse a packet. Return None if it is malformed.
    pub(crate) fn read(packet: RtpPacket, source: Section, layer: u8, format: PayloadParams) -> Option<Self> {
        let codec = format.spec().codec;
        let primary_offset = if format.red() == Some(packet.header.payload_type) {
            Some(red::primary(&packet.payload, *format.pt())?)
        } else {
            None
        };
        let descriptor = match codec {
            Codec::Vp8 => PayloadDescriptor::vp8(&packet.payload),
            Codec::Vp9 => PayloadDescriptor::vp9(&packet.payload),
            _ => None,
        };
        Some(Self {
            source,
            layer,
            seq: *packet.seq_no,
            time: packet.header.timestamp,
            marker: packet.header.marker,
            format,
            starts_keyframe: match codec {
                Codec::Vp8 | Codec::Vp9 => descriptor.is_some_and(|found| found.begins_keyframe),
                Codec::H264 => h264::begins_keyframe(&packet.payload),
                Codec::H265 => h265::begins_keyframe(&packet.payload),
                Codec::Av1 => packet
                    .payload
                    .first()
                    .is_some_and(|head| head & (AV1_CONTINUES | AV1_STARTS_SEQUENCE) == AV1_STARTS_SEQUENCE),
                _ => true,
            },
            descriptor,
            extensions: passed_on(packet.header.ext_vals),
            primary_offset,
            payload: packet.payload,
            padding: 0,
            arrived: packet.timestamp,
            captured: packet.timestamp,
        })
    }

    pub(crate) fn is_audio(&self) -> bool {
        self.format.spec().codec.is_audio()
    }

    pub(crate) fn clock(&self) -> u32 {
        let spec = self.format.spec();
        if spec.codec == Codec::G722 { G722_CLOCK } else { spec.clock_rate.get() }
    }

    /// Return whether the packet completes a frame.
    pub(crate) fn ends_frame(&self) -> bool {
        self.marker || self.is_audio()
    }
}

/// Return the header extensions that are forwarded to receivers. The others describe a single connection.
fn passed_on(values: ExtensionValues) -> ExtensionValues {
    ExtensionValues {
        audio_level: values.audio_level,
        voice_activity: values.voice_activity,
        ..ExtensionValues::default()
    }
}
