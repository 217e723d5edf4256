//! Client-side WebSocket frames (RFC 6455 § 5), without an allocation for each message.

/// Opcodes (RFC 6455 § 5.2).
pub(crate) const CONTINUATION: u8 = 0;
pub(crate) const TEXT: u8 = 1;
pub(crate) const BINARY: u8 = 2;
pub(crate) const CLOSE: u8 = 8;
pub(crate) const PING: u8 = 9;
pub(crate) const PONG: u8 = 10;

/// Maximum size of a server's frame in bytes. A larger one counts as an error.
const MAX_FRAME: u64 = 64 << 20;
/// Maximum size of a client's frame header in bytes: two bytes, a 64-bit length, and the mask.
const ROOM: usize = 14;

/// Append a frame to `out`. `write` must append its payload, which is then masked.
pub(crate) fn append(out: &mut Vec<u8>, opcode: u8, mask: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let begin = out.len();
    out.extend_from_slice(&[0; ROOM]);
    write(out);
    let length = out.len() - begin - ROOM;
    let mut head = [0; ROOM];
    head[0] = 0x80 | opcode;
    let used = if length < 126 {
        head[1] = 0x80 | length as u8;
        2
    } else if let Ok(short) = u16::try_from(length) {
        head[1] = 0x80 | 126;
        head[2..4].copy_from_slice(&short.to_be_bytes());
        4
    } else {
        head[1] = 0x80 | 127;
        head[2..10].copy_from_slice(&(length as u64).to_be_bytes());
        10
    };
    let key = mask.to_ne_bytes();
    head[used..used + 4].copy_from_slice(&key);
    let used = used + 4;
    // The header is as short as possible, so the payload moves forward.
    out.copy_within(begin + ROOM.., begin + used);
    out.truncate(begin + used + length);
    out[begin..begin + used].copy_from_slice(&head[..used]);
    apply_mask(&mut out[begin + used..], key);
}

/// Mask a payload, eight bytes at a time.
fn apply_mask(payload: &mut [u8], key: [u8; 4]) {
    let [a, b, c, d] = key;
    let wide = u64::from_ne_bytes([a, b, c, d, a, b, c, d]);
    let (words, remainder) = payload.as_chunks_mut::<8>();
    for word in words {
        *word = (u64::from_ne_bytes(*word) ^ wide).to_ne_bytes();
    }
    for (byte, key) in remainder.iter_mut().zip(key.iter().cycle()) {
        *byte ^= key;
    }
}

/// Frame from a server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) fin: bool,
    pub(crate) opcode: u8,
    pub(crate) payload: &'a [u8],
    /// Total size in bytes.
    pub(crate) size: usize,
}

/// Parse the first frame. Return None if it is incomplete.
///
/// # Errors
/// The rule that the server has violated.
pub(crate) fn read(bytes: &[u8]) -> Result<Option<Frame<'_>>, &'static str> {
    let &[first, second, ..] = bytes else { return Ok(None) };
    if first & 0x70 != 0 {
        return Err("a frame has reserved bits that no extension gives a meaning");
    }
    if second & 0x80 != 0 {
        return Err("a server masked a frame");
    }
    let (head, length) = match second {
        126 => match bytes.get(2..4) {
            Some(size) => (4, u64::from(size[0]) << 8 | u64::from(size[1])),
            None => return Ok(None),
        },
        127 => match bytes.get(2..10) {
            Some(size) => (10, size.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte))),
            None => return Ok(None),
        },
        short => (2, u64::from(short)),
    };
    if length > MAX_FRAME {
        return Err("a frame is longer than 64 MiB");
    }
    let size = head + length as usize;
    let Some(payload) = bytes.get(head..size) else { return Ok(None) };
    Ok(Some(Frame { fin: first & 0x80 != 0, opcode: first & 0x0f, payload, size }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unmasked(frame: &[u8], head: usize) -> Vec<u8> {
        let key = &frame[head..head + 4];
        frame[head + 4..].iter().zip(key.iter().cycle()).map(|(byte, key)| byte ^ key).collect()
    }

    #[test]
    fn load_generator_writes_websocket_frames_with_the_shortest_header_and_a_masked_payload() {
        for (length, head) in [(0, 2), (125, 2), (126, 4), (65_535, 4), (65_536, 10)] {
            let payload: Vec<u8> = (0..length).map(|each| each as u8).collect();
            let mut out = b"before".to_vec();
            append(&mut out, TEXT, 0x1234_5678, |out| out.extend_from_slice(&payload));
            assert_eq!(&out[..6], b"before");
            assert_eq!(out.len(), 6 + head + 4 + length);
            assert_eq!(unmasked(&out[6..], head), payload);
        }
    }

    #[test]
    fn load_generator_does_not_parse_a_websocket_frame_until_it_is_complete() {
        let whole = [&[0x81, 126, 0, 200][..], &[7; 200]].concat();
        for cut in 0..whole.len() {
            assert_eq!(read(&whole[..cut]), Ok(None));
        }
        let frame = read(&whole).expect("it is well formed").expect("it is whole");
        assert_eq!((frame.fin, frame.opcode, frame.payload.len(), frame.size), (true, TEXT, 200, 204));
    }

    #[test]
    fn load_generator_rejects_invalid_websocket_frames_from_the_server() {
        assert!(read(&[0x81, 0x80, 0, 0, 0, 0]).is_err());
        assert!(read(&[0xc1, 0]).is_err());
        assert!(read(&[0x81, 127, 1, 0, 0, 0, 0, 0, 0, 0]).is_err());
    }
}
