//! Framing of streams, and the messages that carry a packet to a client or an engine.

use std::net::{IpAddr, SocketAddr};

use turn_types::attribute::{Data, XorPeerAddress};
use turn_types::message::DATA;
use turn_types::stun::attribute::Fingerprint;
use turn_types::stun::message::{
    BINDING, Message, MessageClass, MessageHeader, MessageType, MessageWriteVec, TransactionId,
};
use turn_types::stun::prelude::{MessageWrite, MessageWriteExt};

/// Maximum size of a message on a stream, in bytes.
const MAX_MESSAGE_BYTES: usize = 4096;
/// Maximum size of a relayed packet, in bytes. With any header of this crate, it fits into a receive buffer of 2048 bytes.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 1900;
/// Type and length of the comprehension-optional attribute that tells an engine the relayed address of an ICE check. The value is an IPv6
/// or IPv4-mapped address, and the port in 32 bits.
const RELAYED_MARK: [u8; 4] = [0xC1, 0xA7, 0, 20];
/// Type and length of FINGERPRINT.
const FINGERPRINT_HEADER: [u8; 4] = [0x80, 0x28, 0, 4];

/// Return the size of the message with this start on a stream, with its padding (RFC 8656 § 12.5). Return None if the stream carries
/// another protocol or the message exceeds `MAX_MESSAGE_BYTES`.
pub fn stream_message_size([first, _, high, low]: [u8; 4]) -> Option<usize> {
    let length = usize::from(u16::from_be_bytes([high, low]));
    let size = match first {
        0..0x40 => MessageHeader::LENGTH + length,
        0x40..0x80 => 4 + length.next_multiple_of(4),
        _ => return None,
    };
    (size <= MAX_MESSAGE_BYTES).then_some(size)
}

/// Parse a STUN message that has no bytes after its end.
pub(crate) fn parse_stun(bytes: &[u8]) -> Option<Message<'_>> {
    let length = usize::from(MessageHeader::from_bytes(bytes).ok()?.data_length());
    (MessageHeader::LENGTH + length == bytes.len()).then(|| Message::from_bytes(bytes).ok())?
}

/// Append a ChannelData message (RFC 8656 § 12.4).
pub(crate) fn write_channel_data(output: &mut Vec<u8>, channel: u16, payload: &[u8], is_padded: bool) {
    output.extend_from_slice(&channel.to_be_bytes());
    output.extend_from_slice(&(payload.len() as u16).to_be_bytes());
    output.extend_from_slice(payload);
    if is_padded {
        output.extend_from_slice(&[0; 3][..payload.len().next_multiple_of(4) - payload.len()]);
    }
}

/// Append a Data indication (RFC 8656 § 11.3).
pub(crate) fn write_data_indication(output: &mut Vec<u8>, id: TransactionId, peer: SocketAddr, payload: &[u8]) {
    let kind = MessageType::from_class_method(MessageClass::Indication, DATA);
    let mut message = Message::builder(kind, id, MessageWriteVec::with_capacity(payload.len() + 52));
    message.push_attribute_unchecked(&XorPeerAddress::new(peer, message.transaction_id()));
    message.push_attribute_unchecked(&Data::new(payload));
    output.extend_from_slice(&message);
}

/// Append a packet for an engine. An ICE check gets `RELAYED_MARK` before its FINGERPRINT, where MESSAGE-INTEGRITY does not cover it and
/// other receivers ignore it (RFC 8489 § 14.5).
pub(crate) fn write_for_engine(output: &mut Vec<u8>, payload: &[u8], relayed: SocketAddr) {
    let is_check = payload.starts_with(&[0, 1])
        && parse_stun(payload).is_some_and(|message| message.has_method(BINDING))
        && payload.len() >= MessageHeader::LENGTH + 8
        && payload[payload.len() - 8..].starts_with(&FINGERPRINT_HEADER);
    if !is_check {
        return output.extend_from_slice(payload);
    }
    let start = output.len();
    output.extend_from_slice(&payload[..payload.len() - 8]);
    let ip = match relayed.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    output.extend(RELAYED_MARK.into_iter().chain(ip.octets()).chain(u32::from(relayed.port()).to_be_bytes()));
    let length = (output.len() - start + 8 - MessageHeader::LENGTH) as u16;
    output[start + 2..start + 4].copy_from_slice(&length.to_be_bytes());
    let fingerprint = Fingerprint::compute(&[&output[start..]]);
    output.extend_from_slice(&FINGERPRINT_HEADER);
    output.extend(fingerprint.iter().zip(b"STUN").map(|(checksum, mask)| checksum ^ mask));
}
