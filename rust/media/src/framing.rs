//! Framing of packets over TCP: each packet is preceded by its length in two bytes (RFC 4571).

/// Maximum size of a packet in bytes. WebRTC packets are smaller, so a larger length means that the client speaks another protocol.
pub(crate) const MAX_PACKET_BYTES: usize = 2048;

/// Call `handle` for at most `limit` complete packets, and leave the rest in `received`. Return the number of handled packets, or None if
/// the data is not WebRTC.
pub(crate) fn take_packets(received: &mut Vec<u8>, limit: usize, mut handle: impl FnMut(&[u8])) -> Option<usize> {
    let (mut at, mut count) = (0, 0);
    while count < limit
        && let Some(&[high, low]) = received.get(at..at + 2)
    {
        let length = usize::from(u16::from_be_bytes([high, low]));
        if length > MAX_PACKET_BYTES {
            return None;
        }
        let Some(packet) = received.get(at + 2..at + 2 + length) else { break };
        handle(packet);
        at += 2 + length;
        count += 1;
    }
    received.drain(..at);
    Some(count)
}

/// Return the first packet in `received` if that packet is complete.
pub(crate) fn first_packet(received: &[u8]) -> Option<&[u8]> {
    let (&length, rest) = received.split_first_chunk()?;
    rest.get(..usize::from(u16::from_be_bytes(length)))
}
