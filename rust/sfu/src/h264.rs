//! Detection of H.264 key frames in RTP packets (RFC 6184).

const SPS: u8 = 7;
const IDR: u8 = 5;
const STAP_A: u8 = 24;
const FU_A: u8 = 28;

/// Return whether a packet starts a key frame: a sequence parameter set or an IDR slice (RFC 6184 § 5.2).
pub(crate) fn begins_keyframe(payload: &[u8]) -> bool {
    let Some(&head) = payload.first() else { return false };
    match head & 0x1f {
        SPS | IDR => true,
        STAP_A => {
            let mut rest = &payload[1..];
            while let [high, low, sfu, ..] = *rest {
                if matches!(sfu & 0x1f, SPS | IDR) {
                    return true;
                }
                let size = usize::from(u16::from_be_bytes([high, low]));
                rest = rest.get(2 + size..).unwrap_or_default();
            }
            false
        }
        FU_A => payload.get(1).is_some_and(|&part| part & 0x80 != 0 && matches!(part & 0x1f, SPS | IDR)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_frame_of_h264_begins_with_its_parameters_or_itself() {
        let starts_keyframe = begins_keyframe;
        assert!(starts_keyframe(&[0x67, 1]) && starts_keyframe(&[0x65, 1]));
        assert!(starts_keyframe(&[0x78, 0, 2, 0x67, 1, 0, 2, 0x68, 1]), "together with others");
        assert!(starts_keyframe(&[0x78, 0, 1, 0x09, 0, 2, 0x67, 1]), "behind a delimiter");
        assert!(starts_keyframe(&[0x7c, 0x85, 1]), "the first part of one");
        assert!(!starts_keyframe(&[0x7c, 0x05, 1]), "a later part");
        assert!(
            !starts_keyframe(&[0x61, 1])
                && !starts_keyframe(&[])
                && !starts_keyframe(&[0x78])
                && !starts_keyframe(&[0x78, 0xff, 0xff, 1])
        );
    }
}
