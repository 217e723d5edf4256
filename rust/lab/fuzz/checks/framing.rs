//! Properties of the framing of media over TCP, for the fuzz target `framing` and for the tests of `palaver-media`.

use crate::framing::{MAX_PACKET_BYTES, take_packets};

/// Check that the packets of a stream depend neither on the size of the reads nor on the limit for one call, and that no byte is lost.
pub(crate) fn check(input: &[u8]) {
    let [read_size, limit, stream @ ..] = input else { return };
    let (packets, rest) = parse(stream, usize::from(*read_size) + 1, usize::from(*limit) + 1);
    assert_eq!(parse(stream, stream.len().max(1), usize::MAX), (packets.clone(), rest.clone()));
    let mut framed = Vec::new();
    for packet in packets {
        assert!(packet.len() <= MAX_PACKET_BYTES);
        framed.extend((packet.len() as u16).to_be_bytes().into_iter().chain(packet));
    }
    let unparsed = stream.strip_prefix(&framed[..]).expect("the packets are the start of the stream");
    match rest {
        Some(rest) => assert!(rest == unparsed && rest.len() < 2 + MAX_PACKET_BYTES),
        None => assert!(usize::from(u16::from_be_bytes([unparsed[0], unparsed[1]])) > MAX_PACKET_BYTES),
    }
}

/// Return the packets of a stream, and the bytes that remain buffered, or None for a refused stream.
fn parse(stream: &[u8], read_size: usize, limit: usize) -> (Vec<Vec<u8>>, Option<Vec<u8>>) {
    let (mut received, mut packets) = (Vec::new(), Vec::new());
    for read in stream.chunks(read_size) {
        received.extend_from_slice(read);
        loop {
            let before = packets.len();
            let Some(count) = take_packets(&mut received, limit, |packet| packets.push(packet.to_vec())) else {
                return (packets, None);
            };
            assert!(count <= limit && count == packets.len() - before);
            if count < limit {
                break;
            }
        }
    }
    (packets, Some(received))
}

#[cfg(test)]
#[path = "seeded.rs"]
mod seeded;

#[test]
fn ice_tcp_framing_splits_or_rejects_any_fuzzed_byte_stream() {
    seeded::inputs(50_000).for_each(|input| check(&input));
}
