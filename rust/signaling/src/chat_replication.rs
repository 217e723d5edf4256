//! Replication of a chat message of the fast path, as `ReplicatedEvents` of `palaver/cluster/rooms/wire.py` with one event.
//!
//! Nodes of all releases can read that message in Python. `tests/unit/cluster/rooms/test_client_links.py` compares the codecs.

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::frame_writer::MessageEncoder;
use crate::msgpack::MsgpackCursor;

/// Start of the message: an array of eight elements, and its tag.
const START: &[u8] = b"\x98\xaaEventsCopy";
/// Start of an `EventRecord` of `palaver/cluster/rooms/replica/snapshot.py`: an array of five elements, the event's name, and nil for all recipients.
const EVENT_START: &[u8] = b"\x95\xa7message\xc0";
/// Empty fields for the webhook events that have been added and delivered.
const NO_WEBHOOKS: &[u8] = b"\x80\x90";
const EMPTY_ARRAY: u8 = 0x90;
const ARRAY_OF_ONE: u8 = 0x91;
pub(crate) const ARRAY_OF_THREE: u8 = 0x93;
pub(crate) const TEXT: u8 = 0xd9;
pub(crate) const BINARY: u8 = 0xc4;

/// Change of a replica that consists of one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicatedEvent<'a> {
    /// Id of the room.
    pub room: &'a str,
    /// Event number in the room's log.
    pub seq: u64,
    /// Event number up to which the room's log drops events at its next cleanup.
    pub old: u64,
    /// Encoded `EventRecord`.
    pub event: &'a [u8],
    /// Sender's peer id, and the id and time of a message that the client may repeat.
    pub reply: Option<(&'a str, &'a str, u64)>,
}

impl<'a> ReplicatedEvent<'a> {
    /// Return the `EventRecord` of a chat message for all peers except `sender`. `body` has the event's fields as JSON.
    pub fn chat_record(sender: &str, body: &[u8]) -> Vec<u8> {
        let mut record = MessageEncoder::new(Encoding::MessagePack, 32 + sender.len() + body.len());
        record.bytes.extend_from_slice(EVENT_START);
        write(&mut record, TEXT, sender.as_bytes());
        record.text(b"json");
        write(&mut record, BINARY, body);
        record.bytes
    }

    /// Return the message for the node with the replica.
    pub fn encode(&self) -> Vec<u8> {
        let mut message = MessageEncoder::new(Encoding::MessagePack, 128 + self.room.len() + self.event.len());
        message.bytes.extend_from_slice(START);
        write(&mut message, TEXT, self.room.as_bytes());
        message.number(self.seq);
        message.number(self.old);
        message.bytes.push(ARRAY_OF_ONE);
        write(&mut message, BINARY, self.event);
        message.bytes.extend_from_slice(NO_WEBHOOKS);
        match self.reply {
            None => message.bytes.push(EMPTY_ARRAY),
            Some((sender, id, at)) => {
                message.bytes.extend([ARRAY_OF_ONE, ARRAY_OF_THREE]);
                write(&mut message, TEXT, sender.as_bytes());
                write(&mut message, TEXT, id.as_bytes());
                message.number(at);
            }
        }
        message.bytes
    }

    /// Parse a message from another node. Return None for any other message or change, which needs the slow path.
    pub fn read(message: &'a [u8]) -> Option<Self> {
        let mut rest = MsgpackCursor::new(message.strip_prefix(START)?);
        let text = |rest: &mut MsgpackCursor<'a>| str::from_utf8(rest.text()?).ok();
        let (room, seq, old) = (text(&mut rest)?, rest.number()?, rest.number()?);
        let (&[ARRAY_OF_ONE], event, NO_WEBHOOKS) = (rest.take(1)?, rest.binary()?, rest.take(2)?) else { return None };
        let reply = match rest.take(1)? {
            [EMPTY_ARRAY] => None,
            [ARRAY_OF_ONE] if rest.take(1)? == [ARRAY_OF_THREE] => {
                Some((text(&mut rest)?, text(&mut rest)?, rest.number()?))
            }
            _ => return None,
        };
        rest.finish().map(|()| Self { room, seq, old, event, reply })
    }
}

/// Write a string or bytes of any size. `mark` is the format byte of the variant with a size of one byte.
pub(crate) fn write(encoder: &mut MessageEncoder, mark: u8, content: &[u8]) {
    encoder.sized_number(mark, content.len() as u64);
    encoder.bytes.extend_from_slice(content);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::ReplicatedEvent;

    proptest! {
        #[test]
        fn replicated_event_round_trips_and_is_refused_if_truncated(
            room in ".{0,128}",
            (seq, old, at) in any::<(u32, u32, u32)>(),
            size in prop::sample::select(vec![0, 255, 256, 65_536]),
            id in prop::option::of("[a-z]{1,40}"),
        ) {
            let (event, reply) = (vec![7; size], id.as_deref().map(|id| ("p_1", id, at.into())));
            let change = ReplicatedEvent { room: &room, seq: seq.into(), old: old.into(), event: &event, reply };
            let message = change.encode();
            prop_assert_eq!(ReplicatedEvent::read(&message), Some(change));
            prop_assert_eq!(ReplicatedEvent::read(&message[..message.len() - 1]), None);
        }
    }
}
