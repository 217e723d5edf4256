//! Detection of the RTP packet that starts a key frame of H.264, H.265 or AV1. VP8 and VP9 mark it in their payload descriptors.

use str0m::format::Codec;

/// Role of a NAL unit of H.264 or H.265, in the order in which a key frame has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NalKind {
    VideoSet,
    SequenceSet,
    PictureSet,
    /// Slice of an IDR or IRAP picture.
    KeySlice,
    Other,
}

impl NalKind {
    fn new(codec: Codec, unit_type: u8) -> Self {
        match (codec, unit_type) {
            (Codec::H265, 32) => Self::VideoSet,
            (Codec::H264, 7) | (Codec::H265, 33) => Self::SequenceSet,
            (Codec::H264, 8) | (Codec::H265, 34) => Self::PictureSet,
            (Codec::H264, 5) | (Codec::H265, 16..=23) => Self::KeySlice,
            _ => Self::Other,
        }
    }

    pub(crate) fn starts_keyframe(self) -> bool {
        matches!(self, Self::VideoSet | Self::SequenceSet | Self::KeySlice)
    }
}

/// Iterate over the NAL units that begin in a packet, with their bytes if they also end there (RFC 6184 § 5.2, RFC 7798 § 4.4).
/// Other codecs than H.264 and H.265 have none.
pub(crate) fn nal_units(codec: Codec, payload: &[u8]) -> impl Iterator<Item = (NalKind, Option<&[u8]>)> {
    const STAP_A: u8 = 24;
    const FU_A: u8 = 28;
    const H265_AGGREGATE: u8 = 48;
    const H265_FRAGMENT: u8 = 49;
    const STARTS_UNIT: u8 = 0x80;
    let (header_size, shift, mask) = if codec == Codec::H265 { (2, 1, 0x3f) } else { (1, 0, 0x1f) };
    let (mut single, mut aggregated) = (None, &[][..]);
    if let Some((header, rest)) = payload.split_at_checked(header_size) {
        match (codec, header[0] >> shift & mask) {
            (Codec::H264, STAP_A) | (Codec::H265, H265_AGGREGATE) => aggregated = rest,
            (Codec::H264, FU_A) | (Codec::H265, H265_FRAGMENT) => {
                single = rest.first().filter(|&header| header & STARTS_UNIT != 0).map(|header| (header & mask, None));
            }
            (Codec::H264 | Codec::H265, unit_type) => single = Some((unit_type, Some(payload))),
            _ => {}
        }
    }
    let units = std::iter::from_fn(move || {
        let [high, low, header, ..] = *aggregated else { return None };
        let end = 2 + usize::from(u16::from_be_bytes([high, low]));
        let unit = aggregated.get(2..end);
        aggregated = aggregated.get(end..).unwrap_or_default();
        Some((header >> shift & mask, unit))
    });
    single.into_iter().chain(units).map(move |(unit_type, unit)| (NalKind::new(codec, unit_type), unit))
}

/// Return whether a packet of H.264 or H.265 starts a key frame, or the parameter sets that precede one.
pub(crate) fn starts_h26x(codec: Codec, payload: &[u8]) -> bool {
    nal_units(codec, payload).any(|(kind, _)| kind.starts_keyframe())
}

/// Return whether a packet starts an AV1 video sequence, by its aggregation header (RTP payload format for AV1 § 4.4).
pub(crate) fn starts_av1(payload: &[u8]) -> bool {
    const CONTINUES_OBU: u8 = 0x80; // Z bit
    const STARTS_SEQUENCE: u8 = 0x08; // N bit
    payload.first().is_some_and(|header| header & (CONTINUES_OBU | STARTS_SEQUENCE) == STARTS_SEQUENCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_h264_key_frame_is_detected_by_its_parameter_sets_or_first_idr_fragment() {
        let starts_h264 = |payload: &[u8]| starts_h26x(Codec::H264, payload);
        assert!(starts_h264(&[0x67, 1]) && starts_h264(&[0x65, 1]));
        assert!(starts_h264(&[0x78, 0, 2, 0x67, 1, 0, 2, 0x68, 1]), "together with others");
        assert!(starts_h264(&[0x78, 0, 1, 0x09, 0, 2, 0x67, 1]), "behind a delimiter");
        assert!(starts_h264(&[0x7c, 0x85, 1]), "the first part of one");
        assert!(!starts_h264(&[0x7c, 0x05, 1]), "a later part");
        assert!(
            !starts_h264(&[0x61, 1])
                && !starts_h264(&[])
                && !starts_h264(&[0x78])
                && !starts_h264(&[0x78, 0xff, 0xff, 1])
        );
    }

    #[test]
    fn an_h265_key_frame_is_detected_by_its_parameter_sets_or_first_irap_fragment() {
        let starts_h265 = |payload: &[u8]| starts_h26x(Codec::H265, payload);
        assert!(starts_h265(&[0x40, 1, 7]) && starts_h265(&[0x42, 1, 7]) && starts_h265(&[0x26, 1, 7]));
        assert!(starts_h265(&[0x60, 1, 0, 2, 0x46, 1, 0, 2, 0x40, 1]), "behind a delimiter");
        assert!(starts_h265(&[0x62, 1, 0x93, 7]) && !starts_h265(&[0x62, 1, 0x13, 7]), "the first part alone");
        assert!(!starts_h265(&[0x02, 1, 7]) && !starts_h265(&[]) && !starts_h265(&[0x60, 1, 0xff, 0xff, 2]));
    }
}
