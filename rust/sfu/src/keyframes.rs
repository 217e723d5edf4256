//! Detection of the RTP packet that starts a key frame of H.264, H.265 or AV1. VP8 and VP9 mark it in their payload descriptors.

/// Return whether a packet starts an H.264 key frame: a sequence parameter set or an IDR slice (RFC 6184 § 5.2).
pub(crate) fn starts_h264(payload: &[u8]) -> bool {
    const IDR: u8 = 5;
    const SPS: u8 = 7;
    const STAP_A: u8 = 24;
    const FU_A: u8 = 28;
    let is_keyframe = |header: u8| matches!(header & 0x1f, SPS | IDR);
    let [header, rest @ ..] = payload else { return false };
    match header & 0x1f {
        STAP_A => any_aggregated(rest, is_keyframe),
        FU_A => first_fragment_header(rest).is_some_and(is_keyframe),
        _ => is_keyframe(*header),
    }
}

/// Return whether a packet starts an H.265 key frame (IRAP) or the parameter sets that precede one (RFC 7798).
pub(crate) fn starts_h265(payload: &[u8]) -> bool {
    const FIRST_IRAP: u8 = 16;
    const LAST_IRAP: u8 = 23;
    const VPS: u8 = 32;
    const SPS: u8 = 33;
    const AGGREGATE: u8 = 48;
    const FRAGMENT: u8 = 49;
    let unit_type = |header: u8| header >> 1 & 0x3f;
    let is_keyframe = |unit_type: u8| matches!(unit_type, FIRST_IRAP..=LAST_IRAP | VPS | SPS);
    let [header, _, rest @ ..] = payload else { return false };
    match unit_type(*header) {
        AGGREGATE => any_aggregated(rest, |header| is_keyframe(unit_type(header))),
        FRAGMENT => first_fragment_header(rest).is_some_and(|header| is_keyframe(header & 0x3f)),
        single => is_keyframe(single),
    }
}

/// Return whether a packet starts an AV1 video sequence, by its aggregation header (RTP payload format for AV1 § 4.4).
pub(crate) fn starts_av1(payload: &[u8]) -> bool {
    const CONTINUES_OBU: u8 = 0x80; // Z bit
    const STARTS_SEQUENCE: u8 = 0x08; // N bit
    payload.first().is_some_and(|header| header & (CONTINUES_OBU | STARTS_SEQUENCE) == STARTS_SEQUENCE)
}

/// Return whether `matches` accepts the first byte of any NAL unit in an aggregation packet. Each unit follows its size in two bytes.
fn any_aggregated(mut units: &[u8], matches: impl Fn(u8) -> bool) -> bool {
    while let [high, low, header, ..] = *units {
        if matches(header) {
            return true;
        }
        units = units.get(2 + usize::from(u16::from_be_bytes([high, low]))..).unwrap_or_default();
    }
    false
}

/// Return the header of a fragmentation unit if its start bit is set.
fn first_fragment_header(fragment: &[u8]) -> Option<u8> {
    fragment.first().copied().filter(|header| header & 0x80 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_h264_key_frame_is_detected_by_its_parameter_sets_or_first_idr_fragment() {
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
        assert!(starts_h265(&[0x40, 1, 7]) && starts_h265(&[0x42, 1, 7]) && starts_h265(&[0x26, 1, 7]));
        assert!(starts_h265(&[0x60, 1, 0, 2, 0x46, 1, 0, 2, 0x40, 1]), "behind a delimiter");
        assert!(starts_h265(&[0x62, 1, 0x93, 7]) && !starts_h265(&[0x62, 1, 0x13, 7]), "the first part alone");
        assert!(!starts_h265(&[0x02, 1, 7]) && !starts_h265(&[]) && !starts_h265(&[0x60, 1, 0xff, 0xff, 2]));
    }
}
