//! Redundant audio data (RED, RFC 2198): packets that repeat earlier ones.

/// Size of the block header of a redundant payload, in bytes. The header of the primary payload has one byte.
const COPY: usize = 4;

/// Return the offset of the primary payload behind the redundant copies, or None if the packet is malformed or has another codec.
pub(crate) fn primary(payload: &[u8], codec: u8) -> Option<usize> {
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
        at += COPY;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_stands_behind_its_copies() {
        assert_eq!(primary(&[111, 7, 7], 111), Some(1));
        assert_eq!(primary(&[0xef, 0, 0, 2, 111, 1, 1, 7], 111), Some(7));
        assert_eq!(primary(&[0xef, 0, 0, 1, 0xef, 0, 0, 1, 111, 1, 2], 111), Some(11), "silence");
    }

    #[test]
    fn what_is_malformed_is_no_packet() {
        for payload in
            [&[][..], &[0xef], &[0xef, 0, 0, 9, 111, 1], &[0xef, 0, 0, 0], &[8, 7], &[0xef, 0, 0, 1, 8, 1, 7]]
        {
            assert_eq!(primary(payload, 111), None, "{payload:?}");
        }
    }
}
