//! Properties of the wire format of pipes, for the fuzz target `pipe` and for the tests of `palaver-sfu`.

use crate::pipe_format::{Header, Media, MessageType, PipeCipher, ReceiverStatus, SenderStatus};

/// Check that each accepted message survives encoding, and that only unchanged datagrams are decrypted.
pub(crate) fn check(input: &[u8]) {
    if let Some(media) = Media::parse(input) {
        assert_eq!(Media::parse(&media.encode()), Some(media));
    }
    if let Some(status) = SenderStatus::parse(input) {
        assert_eq!(SenderStatus::parse(&status.encode()), Some(status));
    }
    if let Some(status) = ReceiverStatus::parse(input) {
        assert_eq!(ReceiverStatus::parse(&status.encode()), Some(status));
    }

    let (cipher, mut buffer) = (PipeCipher::new(&[7; 16]), Vec::new());
    let mut open = |datagram: &[u8], expected| {
        cipher.open(Header::parse(datagram)?.near(expected), datagram, &mut buffer).map(<[u8]>::to_vec)
    };
    assert_eq!(open(input, 0), None, "forged");

    let Some((&[choice, high, low, a, b, c, d, e], message)) = input.split_first_chunk() else { return };
    let types = [MessageType::Media, MessageType::SenderStatus, MessageType::ReceiverStatus];
    let (counter, position) = (u64::from_be_bytes([0, 0, 0, a, b, c, d, e]), u16::from_be_bytes([high, low]));
    let seal = |choice: usize| {
        let mut datagram = Vec::new();
        cipher.seal(Header { pipe: 1, message_type: types[choice % types.len()], counter }, message, &mut datagram);
        datagram
    };
    let mut datagram = seal(choice.into());
    for expected in [counter.saturating_sub(position.into()), counter + u64::from(position)] {
        assert_eq!(open(&datagram, expected).as_deref(), Some(message));
    }
    assert_eq!(open(&datagram, counter + (1 << 30)), None, "replayed after the counter has wrapped");
    if message.len() >= 16 {
        assert_ne!(seal(usize::from(choice) + 1)[9..25], datagram[9..25], "each message type has its own nonces");
    }
    let at = usize::from(position) / 8 % datagram.len();
    assert_eq!(open(&datagram[..at], counter), None, "truncated");
    datagram[at] ^= 1 << (position % 8);
    assert_eq!(open(&datagram, counter), None, "changed");
}

#[cfg(test)]
#[allow(clippy::duplicate_mod)] // each check is also the root of a fuzz target
#[path = "seeded.rs"]
mod seeded;

#[test]
fn inter_node_media_pipe_parses_or_rejects_any_fuzzed_datagram() {
    seeded::inputs(10_000).for_each(|input| check(&input));
}
