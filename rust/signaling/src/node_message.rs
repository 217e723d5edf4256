//! Fast-path codec for the most frequent messages between nodes: a client's message for the owner of its room, frames for a client, and
//! relayed events for a room's replica.
//!
//! Messages with relayed events start with a byte that no MessagePack array starts with. The other two are `MessagesFromClient` and
//! `FramesToClient` of `palaver/cluster/rooms/wire.py` as MessagePack arrays; a test in `tests/unit/cluster/rooms` compares the codecs.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::MessageEncoder;
use crate::msgpack::MsgpackCursor;

/// First byte of a message that carries relayed events to a room's replica.
pub(crate) const RELAYS: u8 = 1;
/// First byte of client messages and client frames: the MessagePack header of an array with three elements.
const ARRAY_OF_THREE: u8 = 0x93;
const ARRAY_OF_ONE: u8 = 0x91;

/// Message from another node that the fast path can handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMessage<'a> {
    /// Relayed offers, answers and candidates for a room's replica: see [`ReplicatedRelayMessage::read`](crate::ReplicatedRelayMessage::read).
    Relays(&'a [u8]),
    /// Message from a client, with the id that the client's own node has assigned to the client.
    MessageFromClient(u64, &'a [u8]),
    /// WebSocket frames for a client, with the id that the client's own node has assigned to the client.
    FramesToClient(u64, &'a [u8]),
}

impl<'a> NodeMessage<'a> {
    /// Parse a message from another node. Return None for any other type or a batch of client messages, which need the slow path.
    pub fn read(message: &'a [u8]) -> Option<Self> {
        if let Some((&RELAYS, relays)) = message.split_first() {
            return Some(Self::Relays(relays));
        }
        let mut rest = MsgpackCursor::new(message.strip_prefix(&[ARRAY_OF_THREE])?);
        let (name, client) = (rest.text()?, rest.number()?);
        let parsed = match name {
            b"Said" if rest.take(1)? == [ARRAY_OF_ONE] => Self::MessageFromClient(client, rest.binary()?),
            b"Told" => Self::FramesToClient(client, rest.binary()?),
            _ => return None,
        };
        rest.finish().map(|()| parsed)
    }

    /// Return the header for a message of `size` bytes from a client.
    pub fn client_message_header(client: u64, size: usize) -> Vec<u8> {
        write_header(b"Said", client, &[ARRAY_OF_ONE], size)
    }

    /// Return the header for `size` bytes of frames to a client.
    pub fn client_frames_header(client: u64, size: usize) -> Vec<u8> {
        write_header(b"Told", client, &[], size)
    }
}

fn write_header(name: &[u8], client: u64, list: &[u8], size: usize) -> Vec<u8> {
    let mut head = MessageEncoder::new(Encoding::MessagePack, 24);
    head.bytes.push(ARRAY_OF_THREE);
    head.text(name);
    head.number(client);
    head.bytes.extend_from_slice(list);
    head.sized_number(0xc4, size as u64);
    head.bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::NodeMessage;

    proptest! {
        #[test]
        fn inter_node_messages_round_trip_through_their_encoding(
            is_client_message: bool,
            bits in 0..64_u32,
            client: u64,
            size in prop::sample::select(vec![1, 2, 255, 256, 65_535, 65_536]),
        ) {
            let (client, payload) = (client >> bits, vec![7; size]);
            let (expected, head) = if is_client_message {
                (NodeMessage::MessageFromClient(client, &payload), NodeMessage::client_message_header(client, size))
            } else {
                (NodeMessage::FramesToClient(client, &payload), NodeMessage::client_frames_header(client, size))
            };
            let written = [head, payload.clone()].concat();
            prop_assert_eq!(NodeMessage::read(&written), Some(expected));
            prop_assert_eq!(NodeMessage::read(&written[..written.len() - 1]), None);
        }

        #[test]
        fn node_message_parsing_never_panics_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
            for name in [b"Said", b"Told"] {
                let _ = NodeMessage::read(&[&[0x93, 0xa4], &name[..], &bytes].concat());
            }
        }
    }
}
