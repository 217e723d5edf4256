//! Detection of H.265 key frames in RTP packets (RFC 7798).

/// NAL unit types of frames that can be decoded without earlier ones (IRAP).
const RANDOM_ACCESS: std::ops::RangeInclusive<u8> = 16..=23;
const VPS: u8 = 32;
const SPS: u8 = 33;
const AGGREGATE: u8 = 48;
const FRAGMENT: u8 = 49;

/// Return whether a packet starts a key frame or the parameter sets that precede one.
pub(crate) fn begins_keyframe(payload: &[u8]) -> bool {
    let [head, _, rest @ ..] = payload else { return false };
    match unit_type(*head) {
        AGGREGATE => {
            let mut rest = rest;
            while let [high, low, sfu, ..] = *rest {
                if starts_keyframe(unit_type(sfu)) {
                    return true;
                }
                rest = rest.get(2 + usize::from(u16::from_be_bytes([high, low]))..).unwrap_or_default();
            }
            false
        }
        FRAGMENT => rest.first().is_some_and(|part| part & 0x80 != 0 && starts_keyframe(part & 0x3f)),
        single => starts_keyframe(single),
    }
}

fn starts_keyframe(sfu: u8) -> bool {
    matches!(sfu, VPS | SPS) || RANDOM_ACCESS.contains(&sfu)
}

fn unit_type(head: u8) -> u8 {
    head >> 1 & 0x3f
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_frame_of_h265_begins_with_its_parameters_or_itself() {
        assert!(begins_keyframe(&[0x40, 1, 7]) && begins_keyframe(&[0x42, 1, 7]) && begins_keyframe(&[0x26, 1, 7]));
        assert!(begins_keyframe(&[0x60, 1, 0, 2, 0x46, 1, 0, 2, 0x40, 1]), "behind a delimiter");
        assert!(begins_keyframe(&[0x62, 1, 0x93, 7]) && !begins_keyframe(&[0x62, 1, 0x13, 7]), "the first part alone");
        assert!(
            !begins_keyframe(&[0x02, 1, 7]) && !begins_keyframe(&[]) && !begins_keyframe(&[0x60, 1, 0xff, 0xff, 2])
        );
    }
}
