//! Frame boundaries of an incoming video, which show whether the packets behind a gap need the missing ones.

use str0m::format::Codec;

use crate::descriptor::PayloadDescriptor;
use crate::keyframes::{self, NalKind, nal_units};
use crate::packet::RtpFields;

/// Number of bytes at the start of a payload that suffice to parse the descriptor of VP8 or VP9.
const HEAD_BYTES: usize = 8;
/// Maximum number of packets in a gap that counts as padding. A picture id of 7 bits cannot wrap around within such a gap.
const MAX_LOST_PADDING: u64 = 64;

/// Position of a stream's newest packet among the frames. Nothing is parsed while the stream has no gap.
#[derive(Default)]
pub(super) struct FrameBoundary {
    /// Sequence number after that of the newest packet.
    next: u64,
    /// RTP timestamp of the newest frame.
    pub(super) time: u32,
    /// Whether no packet of the newest frame, nor the packet before that frame, was missing.
    is_intact: bool,
    /// Start of the last payload of the newest frame, if only padding has followed.
    ended: Option<[u8; HEAD_BYTES]>,
    /// Number of the latest ended frame in its dependency descriptor.
    frame_number: Option<u16>,
}

impl FrameBoundary {
    /// Record a packet, after the other methods have examined it.
    pub(super) fn record(&mut self, packet: &RtpFields) {
        if packet.seq < self.next {
            return;
        }
        self.is_intact = self.continues_intact_frame(packet);
        let is_next = std::mem::replace(&mut self.next, packet.seq + 1) == packet.seq;
        if is_next && packet.payload.is_empty() {
            return;
        }
        self.time = packet.time;
        self.ended = packet.payload.first_chunk().filter(|_| packet.marker).copied();
        self.frame_number = packet.dependencies.as_ref().map(|dependencies| dependencies.frame_number());
    }

    fn continues_intact_frame(&self, packet: &RtpFields) -> bool {
        packet.seq == self.next && (self.is_intact || packet.time != self.time)
    }

    /// Return whether a packet starts a key frame that needs none of the missing packets.
    pub(super) fn starts_keyframe(&self, packet: &RtpFields, codec: Codec) -> bool {
        let payload = &packet.payload;
        match codec {
            // Each parameter set and slice looks like a start, although an earlier one may be missing.
            Codec::H264 | Codec::H265 if self.continues_intact_frame(packet) => keyframes::starts_h26x(codec, payload),
            Codec::H264 | Codec::H265 => {
                let first = if codec == Codec::H265 { NalKind::VideoSet } else { NalKind::SequenceSet };
                (packet.seq < self.next || packet.time != self.time)
                    && nal_units(codec, payload).any(|(kind, _)| kind == first)
            }
            Codec::Av1 => keyframes::starts_av1(payload),
            _ => PayloadDescriptor::parse(codec, payload).is_some_and(|descriptor| descriptor.begins_keyframe),
        }
    }

    /// Return the number of missing packets directly before this one if they cannot have had video, and otherwise 0.
    pub(super) fn lost_padding(&self, packet: &RtpFields, codec: Codec) -> u64 {
        let count = packet.seq.saturating_sub(self.next);
        let Some(head) = self.ended.filter(|_| (1..=MAX_LOST_PADDING).contains(&count)) else { return 0 };
        let lacks_no_frame = if packet.payload.is_empty() {
            packet.time == self.time
        } else if let Some((dependencies, previous)) = packet.dependencies.as_ref().zip(self.frame_number) {
            dependencies.starts_frame() && dependencies.frame_number() == previous.wrapping_add(1)
        } else {
            let descriptors =
                PayloadDescriptor::parse(codec, &packet.payload).zip(PayloadDescriptor::parse(codec, &head));
            descriptors.is_some_and(|(next, previous)| next.begins_picture_after(&previous))
        };
        if lacks_no_frame { count } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use super::*;
    use crate::dependencies::DependencyDescriptor;

    fn packet(seq: u64, time: u32, start: &[u8]) -> RtpFields {
        let payload = [start, &[1; HEAD_BYTES]].concat().into();
        RtpFields { payload, marker: true, ..RtpFields::padding(seq, time, false, Instant::now()) }
    }

    #[test]
    fn an_h264_key_frame_counts_only_if_its_start_cannot_be_missing() {
        let (delta, slice, set, delimiter) = (0x61, 0x65, 0x67, 0x09);
        let mut boundary = FrameBoundary::default();
        for (seq, time, unit, counts) in [
            (1, 1, delta, false),
            (3, 2, slice, false),
            (4, 2, slice, false),
            (5, 2, set, false),
            (7, 3, set, true),
            (9, 3, slice, false),
            (10, 4, delimiter, false),
            (11, 4, slice, true),
        ] {
            let packet = packet(seq, time, &[unit]);
            assert_eq!(boundary.starts_keyframe(&packet, Codec::H264), counts, "{seq}");
            boundary.record(&packet);
        }
    }

    #[test]
    fn a_gap_is_padding_only_between_the_end_of_a_frame_and_the_start_of_the_next() {
        for codec in [Codec::Vp8, Codec::Vp9, Codec::Av1] {
            let part = |seq, frame: u8, start: u8| match codec {
                Codec::Vp8 => packet(seq, frame.into(), &[0x80 | start << 4, 0x80, frame & 0x7f]),
                Codec::Vp9 => packet(seq, frame.into(), &[0xc0 | start << 3, frame & 0x7f]),
                _ => RtpFields {
                    dependencies: DependencyDescriptor::new(&[start << 7, 0, frame]).map(Arc::new),
                    ..packet(seq, frame.into(), &[])
                },
            };
            for (marker, frame, start, lost) in
                [(true, 128, 1, 2), (false, 128, 1, 0), (true, 129, 1, 0), (true, 128, 0, 0)]
            {
                let mut boundary = FrameBoundary::default();
                boundary.record(&RtpFields { marker, ..part(1, 127, 0) });
                assert_eq!(boundary.lost_padding(&part(4, frame, start), codec), lost, "{codec}");
            }
        }
    }
}
