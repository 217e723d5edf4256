//! Replication of a new peer-to-peer connection, as `ReplicatedPeerConnection` of `palaver/cluster/rooms/wire.py`.
//!
//! Nodes of all releases can read that message in Python. `tests/unit/cluster/rooms/test_call_set_up_costs.py` compares the codecs.

use crate::OfferAnswer;
use crate::chat_replication::{ARRAY_OF_THREE, BINARY, TEXT, write};
use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::MessageEncoder;
use crate::msgpack::MsgpackCursor;

/// Start of the message: an array of four elements, and its tag.
const START: &[u8] = b"\x94\xa8LinkCopy";
/// Start of a `PeerConnectionRecord` of `palaver/cluster/rooms/replica/snapshot.py` without the fields that have defaults.
const ARRAY_OF_FIVE: u8 = 0x95;
/// Empty fields for ICE restarts and early candidates.
const NO_ICE_STATE: &[u8] = b"\x90\x80";

/// Change of a replica that consists of the record of one peer-to-peer connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicatedConnection<'a> {
    /// Id of the room.
    pub room: &'a str,
    /// Transport id, smaller peer id and larger peer id.
    pub key: [&'a str; 3],
    /// Encoded `PeerConnectionRecord`.
    pub record: &'a [u8],
}

impl<'a> ReplicatedConnection<'a> {
    /// Return the `PeerConnectionRecord` of a connection that has had no offer yet.
    pub fn first_record(key: [&str; 3], opener: &str) -> Vec<u8> {
        let mut record = MessageEncoder::new(Encoding::MessagePack, 128);
        record.bytes.push(ARRAY_OF_FIVE);
        write_key(&mut record, key);
        write(&mut record, TEXT, opener.as_bytes());
        write(&mut record, BINARY, &OfferAnswer::default().to_bytes());
        record.bytes.extend_from_slice(NO_ICE_STATE);
        record.bytes
    }

    /// Return the message for the node with the replica.
    pub fn encode(&self) -> Vec<u8> {
        let mut message = MessageEncoder::new(Encoding::MessagePack, self.room.len() + 2 * self.record.len());
        message.bytes.extend_from_slice(START);
        write(&mut message, TEXT, self.room.as_bytes());
        write_key(&mut message, self.key);
        write(&mut message, BINARY, self.record);
        message.bytes
    }

    /// Parse a message from another node. Return None for any other message or the end of a connection, which need the slow path.
    pub fn read(message: &'a [u8]) -> Option<Self> {
        let mut rest = MsgpackCursor::new(message.strip_prefix(START)?);
        let text = |rest: &mut MsgpackCursor<'a>| str::from_utf8(rest.text()?).ok();
        let (room, &[ARRAY_OF_THREE]) = (text(&mut rest)?, rest.take(1)?) else { return None };
        let (key, record) = ([text(&mut rest)?, text(&mut rest)?, text(&mut rest)?], rest.binary()?);
        rest.finish().map(|()| Self { room, key, record })
    }
}

fn write_key(encoder: &mut MessageEncoder, key: [&str; 3]) {
    encoder.bytes.push(ARRAY_OF_THREE);
    key.iter().for_each(|part| write(encoder, TEXT, part.as_bytes()));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::ReplicatedConnection;

    proptest! {
        #[test]
        fn replicated_connection_round_trips_and_is_refused_if_truncated(room in ".{0,128}", transport in ".{1,128}") {
            let key = [transport.as_str(), "p_1", "p_2"];
            let change = ReplicatedConnection { room: &room, key, record: &ReplicatedConnection::first_record(key, "p_2") };
            let message = change.encode();
            prop_assert_eq!(ReplicatedConnection::read(&message), Some(change));
            prop_assert_eq!(ReplicatedConnection::read(&message[..message.len() - 1]), None);
        }
    }
}
