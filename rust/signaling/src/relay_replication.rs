//! Binary format in which the owner of a room replicates relayed offers, answers and candidates to the room's replica.

use std::mem;

use crate::node_message::RELAYS;
use crate::{Error, OfferAnswer};

/// Size of a record's header in bytes: the sequence number, and the sizes of the frame and of three names.
const FIXED_BYTES: usize = 18;

/// Relayed offer, answer or ICE candidates, as the owner of a room sends them to the room's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicatedRelayMessage<'a> {
    /// Id of the room.
    pub room: &'a str,
    /// Event number in the room's log.
    pub seq: u64,
    /// Peer id of the receiver.
    pub to: &'a str,
    /// Event as a complete server frame.
    pub frame: &'a [u8],
    /// Key of the negotiation whose state has changed, from `negotiation_key`. Empty if no state has changed.
    pub negotiation: &'a str,
    /// New state of the negotiation: see [`OfferAnswer::to_bytes`].
    pub progress: [u8; OfferAnswer::BYTES],
}

impl<'a> ReplicatedRelayMessage<'a> {
    /// Append the record's header and names to `into`; the caller appends the frame. Panics if a name has 64 KiB or the frame 4 GiB.
    pub fn write_head(&self, into: &mut Vec<u8>) {
        let size = |name: &str| u16::try_from(name.len()).expect("names have at most 128 characters").to_le_bytes();
        let frame = u32::try_from(self.frame.len()).expect("a frame of a relay has at most 64 KiB");
        into.extend_from_slice(&self.seq.to_le_bytes());
        into.extend_from_slice(&frame.to_le_bytes());
        for name in [self.room, self.to, self.negotiation] {
            into.extend_from_slice(&size(name));
        }
        for name in [self.room, self.to, self.negotiation] {
            into.extend_from_slice(name.as_bytes());
        }
        if !self.negotiation.is_empty() {
            into.extend_from_slice(&self.progress);
        }
    }

    /// Like [`Self::write_head`], but for the first record of a message between nodes, which starts with the message type.
    pub fn begin_message(&self, into: &mut Vec<u8>) {
        into.push(RELAYS);
        self.write_head(into);
    }

    /// Remove and return the first relay in `bytes`, or None at the end.
    pub fn read(bytes: &mut &'a [u8]) -> Result<Option<Self>, Error> {
        if bytes.is_empty() {
            return Ok(None);
        }
        Self::read_whole(bytes).map(Some).ok_or(Error::Decode("a replicated relay message has an unexpected format"))
    }

    fn read_whole(bytes: &mut &'a [u8]) -> Option<Self> {
        let [seq @ .., f0, f1, f2, f3, r0, r1, t0, t1, l0, l1] = bytes.split_off(..FIXED_BYTES)? else {
            return None;
        };
        let seq = u64::from_le_bytes(seq.try_into().ok()?);
        let [room, to, negotiation] = [[*r0, *r1], [*t0, *t1], [*l0, *l1]].map(|size| u16::from_le_bytes(size).into());
        let mut name = |size| str::from_utf8(bytes.split_off(..size)?).ok();
        let (room, to, negotiation) = (name(room)?, name(to)?, name(negotiation)?);
        let mut progress = [0; OfferAnswer::BYTES];
        if !negotiation.is_empty() {
            progress.copy_from_slice(bytes.split_off(..OfferAnswer::BYTES)?);
        }
        let frame = bytes.split_off(..u32::from_le_bytes([*f0, *f1, *f2, *f3]).try_into().ok()?)?;
        Some(Self { room, seq, to, frame, negotiation, progress })
    }
}

/// Buffer that packs replicated offers, answers and candidates into messages for the node with the replicas.
#[derive(Clone, Debug, Default)]
pub struct RelayBatcher {
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
}

/// Size in bytes above which a batch is complete, and the next record starts a new message.
const FULL_BATCH_BYTES: usize = 60 << 10;

impl RelayBatcher {
    /// Add a record to the current batch.
    pub fn push(&mut self, relay: &ReplicatedRelayMessage<'_>) {
        if self.last.len() >= FULL_BATCH_BYTES {
            self.full.push(mem::take(&mut self.last));
        }
        if self.last.is_empty() {
            self.last.push(RELAYS);
        }
        relay.write_head(&mut self.last);
        self.last.extend_from_slice(relay.frame);
    }

    /// Add a message of another type, after the records so far.
    pub fn push_message(&mut self, message: Vec<u8>) {
        self.full = self.take();
        self.full.push(message);
    }

    /// Remove and return the encoded messages with all records added since the last call.
    pub fn take(&mut self) -> Vec<Vec<u8>> {
        let mut messages = mem::take(&mut self.full);
        if !self.last.is_empty() {
            messages.push(mem::take(&mut self.last));
        }
        messages
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::NodeMessage;

    proptest! {
        #[test]
        fn relayed_signaling_messages_round_trip_through_the_replication_encoding(
            relays in prop::collection::vec((".{0,9}", any::<u64>(), ".{0,9}", ".{0,9}", prop::collection::vec(any::<u8>(), 0..99)), 0..5),
            progress: [u8; OfferAnswer::BYTES],
        ) {
            let relays: Vec<_> = relays
                .iter()
                .map(|(room, seq, to, negotiation, frame)| ReplicatedRelayMessage {
                    room,
                    seq: *seq,
                    to,
                    frame,
                    negotiation,
                    progress: if negotiation.is_empty() { [0; OfferAnswer::BYTES] } else { progress },
                })
                .collect();
            let mut written = Vec::new();
            for relay in &relays {
                relay.write_head(&mut written);
                written.extend_from_slice(relay.frame);
            }
            let mut rest = &written[..];
            for relay in &relays {
                prop_assert_eq!(ReplicatedRelayMessage::read(&mut rest), Ok(Some(*relay)));
            }
            prop_assert_eq!(ReplicatedRelayMessage::read(&mut rest), Ok(None));
        }

        #[test]
        fn relayed_signaling_messages_are_replicated_in_batches_of_about_60_kib(sizes in prop::collection::vec(0_usize..30_000, 0..9)) {
            let mut batcher = RelayBatcher::default();
            let frames: Vec<_> = sizes.iter().map(|size| vec![7; *size]).collect();
            let relay = |frame| ReplicatedRelayMessage { room: "r", seq: 1, to: "p", frame, negotiation: "", progress: [0; OfferAnswer::BYTES] };
            frames.iter().for_each(|frame| batcher.push(&relay(frame)));
            let (messages, mut read) = (batcher.take(), Vec::new());
            for message in &messages {
                prop_assert!(message.len() < FULL_BATCH_BYTES + 30_100);
                let Some(NodeMessage::Relays(mut relays)) = NodeMessage::read(message) else { panic!("{message:?}") };
                while let Some(relay) = ReplicatedRelayMessage::read(&mut relays).unwrap() {
                    read.push(relay.frame);
                }
            }
            prop_assert_eq!(read, frames.iter().map(|frame| &frame[..]).collect::<Vec<_>>());
            prop_assert!(batcher.take().is_empty());
        }

        #[test]
        fn parser_of_replicated_signaling_messages_never_panics_on_arbitrary_bytes(bytes in prop::collection::vec(0_u8..4, 0..80)) {
            let mut rest = &bytes[..];
            while let Ok(Some(_)) = ReplicatedRelayMessage::read(&mut rest) {}
        }
    }
}
