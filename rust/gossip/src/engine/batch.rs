//! Batches: the numbered units in which messages of the application travel. A batch fits into one datagram.
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | epoch of the origin's process |
//! | 8 | lane |
//! | 9–16 | number of the batch in its log |
//! | 17–24 | number of the first message that the batch has a fragment of |
//! | 25 | flags: bit 0 = the first fragment continues a message of the previous batch |
//! | 26–… | fragments: length (2; bit 15 = the message continues in the next batch), bytes |
//!
//! A batch of broadcasts is wrapped in a [`SignedBody`], so that other members can forward it. Only forwarded batches are verified, because
//! the encrypted link already authenticates a batch that comes from its origin. Most batches of a [`super::burst`] have no signature of
//! their own.

use std::ops::Range;
use std::sync::Arc;

use super::message_receiving::message_weight;
use super::wire::split_batches;
use super::{EngineConfig, Topic};
use crate::record::read_u64;
use crate::signed_body::{MIN_BYTES, SignedBody};
use crate::{BroadcastBuffer, Error, KeyManager};

const CONTEXT: &[u8] = b"palaver batch v1\0";
const HEAD: usize = 26;
const LENGTH: usize = 2;
const CONTINUES: u16 = 1 << 15;
/// Maximum size of a signed batch, in bytes. The batch then fits into the gossip buffer as a record.
pub(super) const MAX_SIGNED: usize = BroadcastBuffer::MAX_CHANGE - 3;
/// Maximum size of a batch without key and signature, in bytes.
const MAX_CONTENT: usize = MAX_SIGNED - MIN_BYTES;
/// Memory that a stored batch takes beyond its bytes.
pub(super) const STORAGE_OVERHEAD: usize = 96;

/// Kind of messages. Each lane has its own order and its own room, so that a full lane does not hold up another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Broadcasts.
    Ordinary,
    /// Urgent broadcasts, such as revocations.
    Urgent,
    /// Broadcasts with a [`super::Topic`] in front. Members before version 5 of the protocol do not get this lane.
    Topic,
    /// Messages to one member.
    Direct,
    /// Requests to one member, and their replies.
    Request,
}

impl Lane {
    /// Number of lanes.
    pub const COUNT: usize = 5;
    /// All lanes, in the order of their indexes.
    pub const ALL: [Self; Self::COUNT] = [Self::Ordinary, Self::Urgent, Self::Topic, Self::Direct, Self::Request];
    /// Lanes whose messages go to all members, in the order of their indexes.
    pub const BROADCASTS: [Self; 3] = [Self::Ordinary, Self::Urgent, Self::Topic];
    /// All lanes, in the order of their numbers in packets.
    const ON_THE_WIRE: [Self; Self::COUNT] = [Self::Ordinary, Self::Urgent, Self::Direct, Self::Request, Self::Topic];

    /// Return the lane of a broadcast without a topic.
    pub fn of_broadcast(is_urgent: bool) -> Self {
        if is_urgent { Self::Urgent } else { Self::Ordinary }
    }

    /// Return whether the messages of this lane go to all members.
    pub fn is_broadcast(self) -> bool {
        self <= Self::Topic
    }

    /// Return the maximum size of a message, in bytes.
    pub fn max_message(self) -> usize {
        EngineConfig::MAX_MESSAGE + if self == Self::Topic { Topic::MAX_HEAD } else { 0 }
    }

    pub(super) fn encode(self) -> u8 {
        Self::ON_THE_WIRE.iter().position(|lane| *lane == self).expect("the table has all lanes") as u8
    }

    pub(super) fn decode(byte: u8) -> Result<Self, Error> {
        Self::ON_THE_WIRE.get(usize::from(byte)).copied().ok_or(Error::Decode("a lane must be from 0 to 4"))
    }
}

/// Evidence with which another member can check the origin of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proof {
    /// The batch is for one member, or has not been signed yet.
    None,
    /// Key and signature surround the batch.
    Signature,
    /// The signature of the batch's burst covers the batch. The burst begins at `start` in the batch's buffer, after a short header.
    Burst { start: u8 },
}

/// Encoded batch with its parsed header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) epoch: u64,
    pub(super) lane: Lane,
    pub(super) number: u64,
    pub(super) first_message: u64,
    /// Whether the first fragment continues a message of the previous batch.
    pub(super) is_continuation: bool,
    pub(super) proof: Proof,
    /// Buffer that the batch is a part of: the payload with its burst, or only the batch itself.
    buffer: Arc<[u8]>,
    range: Range<usize>,
    /// Whether the size of the buffer counts as the memory of this batch. Of the stored batches of one burst, only the last is charged.
    is_charged: bool,
    /// Whether the messages of this batch may keep the buffer instead of a copy.
    is_lent: bool,
}

/// Part of a message within one batch.
pub(super) struct Fragment<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) is_last: bool,
}

impl Batch {
    /// Parse a batch and check its structure. A signature is not checked.
    pub(super) fn decode(bytes: &[u8], is_signed: bool) -> Result<Self, Error> {
        let proof = if is_signed { Proof::Signature } else { Proof::None };
        Self::decode_part(bytes.into(), 0..bytes.len(), proof)
    }

    /// Parse the batches of a data message in `lane`.
    pub(super) fn decode_all(bytes: &[u8], lane: Lane) -> Result<Vec<Self>, Error> {
        split_batches(bytes).map(|bytes| Self::decode(bytes?, lane.is_broadcast())).collect()
    }

    /// Parse the batch in `range` of a buffer, and check its structure. A signature is not checked.
    pub(super) fn decode_part(buffer: Arc<[u8]>, range: Range<usize>, proof: Proof) -> Result<Self, Error> {
        let (bytes, is_signed) = (&buffer[range.clone()], proof == Proof::Signature);
        let wrapping = if is_signed { MIN_BYTES } else { 0 };
        if !(wrapping + HEAD + LENGTH..=wrapping + MAX_CONTENT).contains(&bytes.len()) {
            return Err(Error::Decode("a batch must have a header and a fragment, and fit into a datagram"));
        }
        let content = content_of(bytes, is_signed);
        let (lane, number, first_message) = (Lane::decode(content[8])?, read_u64(content, 9), read_u64(content, 17));
        if lane.is_broadcast() == (proof == Proof::None) || number.max(first_message) > MAX_NUMBER {
            return Err(Error::Decode("a batch has the wrong lane, or a number above 2^62"));
        }
        let mut rest = &content[HEAD..];
        while !rest.is_empty() {
            let (fragment, after) = split_fragment(rest).ok_or(Error::Decode("a batch ends within a fragment"))?;
            if !fragment.is_last && !after.is_empty() {
                return Err(Error::Decode("only the last fragment of a batch may be continued"));
            }
            rest = after;
        }
        let (epoch, is_continuation) = (read_u64(content, 0), content[25] & 1 != 0);
        Ok(Self {
            epoch,
            lane,
            number,
            first_message,
            is_continuation,
            proof,
            buffer,
            range,
            is_charged: true,
            is_lent: false,
        })
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.buffer[self.range.clone()]
    }

    /// Return the batch without key and signature.
    pub(super) fn content(&self) -> &[u8] {
        content_of(self.as_bytes(), self.proof == Proof::Signature)
    }

    /// Return the encoded burst, if only the signature of the burst covers this batch.
    pub(super) fn burst(&self) -> Option<&[u8]> {
        let Proof::Burst { start } = self.proof else { return None };
        Some(&self.buffer[start.into()..])
    }

    /// Return the memory that the batch takes, in bytes.
    pub(super) fn stored_bytes(&self) -> usize {
        STORAGE_OVERHEAD + if self.is_charged { self.buffer.len() } else { 0 }
    }

    /// Count the memory of a burst only for the last of its batches in `batches`, which a log drops last.
    ///
    /// Lend the buffer of broadcasts to its messages if they weigh as much as the buffer, so that the room in the application's queue still
    /// bounds the memory.
    pub(super) fn share_buffers(batches: &mut [Self]) {
        for burst in batches.chunk_by_mut(|a, b| Arc::ptr_eq(&a.buffer, &b.buffer)) {
            let (last, weight) = (burst.len() - 1, message_weight(burst[0].buffer.len()));
            let ends = burst.iter().flat_map(Self::fragments).filter(|fragment| fragment.is_last);
            let is_lent = ends.take(weight).count() == weight && burst[0].lane.is_broadcast();
            for (index, batch) in burst.iter_mut().enumerate() {
                (batch.is_charged, batch.is_lent) = (index == last, is_lent);
            }
        }
    }

    /// Return the buffer with the fragments, if messages may keep that buffer.
    pub(super) fn lent_buffer(&self) -> Option<&Arc<[u8]>> {
        self.is_lent.then_some(&self.buffer)
    }

    /// Sign a batch of broadcasts, unless it is signed already. A batch is signed when it is first sent, which spreads the work of a burst.
    pub(super) fn sign(&mut self, keys: &KeyManager) {
        if self.lane.is_broadcast() && self.proof == Proof::None {
            self.buffer = SignedBody::sign(CONTEXT, keys, self.as_bytes()).as_bytes().into();
            (self.range, self.proof) = (0..self.buffer.len(), Proof::Signature);
        }
    }

    /// Return key, content and signature of a batch with [`Proof::Signature`].
    pub(super) fn signed_body(&self) -> SignedBody {
        SignedBody::unchecked(CONTEXT, self.as_bytes())
    }

    /// Return the numbers of the next batch, and of the first message that begins after this batch.
    pub(super) fn end(&self) -> (u64, u64) {
        (self.number + 1, self.first_message + self.fragments().count() as u64)
    }

    pub(super) fn fragments(&self) -> impl Iterator<Item = Fragment<'_>> {
        let mut rest = &self.content()[HEAD..];
        std::iter::from_fn(move || {
            let (fragment, after) = split_fragment(rest)?;
            rest = after;
            Some(fragment)
        })
    }
}

/// Greatest number of a batch or message that is accepted, so that no arithmetic with these numbers overflows.
pub(super) const MAX_NUMBER: u64 = 1 << 62;

fn content_of(bytes: &[u8], is_signed: bool) -> &[u8] {
    if is_signed { &bytes[32..bytes.len() - 64] } else { bytes }
}

fn split_fragment(bytes: &[u8]) -> Option<(Fragment<'_>, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH>()?;
    let length = u16::from_le_bytes(*length);
    let (bytes, rest) = rest.split_at_checked(usize::from(length & !CONTINUES))?;
    Some((Fragment { bytes, is_last: length & CONTINUES == 0 }, rest))
}

/// Packer of a log's messages into batches.
#[derive(Debug, Clone)]
pub(super) struct BatchWriter {
    epoch: u64,
    lane: Lane,
    /// Number of the open batch.
    pub(super) next_batch: u64,
    pub(super) next_message: u64,
    /// Content of the open batch, or nothing.
    open: Vec<u8>,
}

impl BatchWriter {
    pub(super) fn new(epoch: u64, lane: Lane) -> Self {
        Self { epoch, lane, next_batch: 0, next_message: 0, open: Vec::new() }
    }

    pub(super) fn open_bytes(&self) -> usize {
        self.open.len()
    }

    /// Append a message, and pass each batch that it fills to `full`. Only a message that exceeds an empty batch is split.
    pub(super) fn append(&mut self, mut message: &[u8], mut full: impl FnMut(Batch)) {
        let fits_alone = HEAD + LENGTH + message.len() <= MAX_CONTENT;
        if self.open.len() + LENGTH + if fits_alone { message.len() } else { 1 } > MAX_CONTENT {
            self.close().into_iter().for_each(&mut full);
        }
        let mut is_continuation = false;
        loop {
            if self.open.is_empty() {
                self.write_header(is_continuation);
            }
            let (fragment, rest) = message.split_at(message.len().min(MAX_CONTENT - self.open.len() - LENGTH));
            let flag = if rest.is_empty() { 0 } else { CONTINUES };
            self.open.extend_from_slice(&(fragment.len() as u16 | flag).to_le_bytes());
            self.open.extend_from_slice(fragment);
            if rest.is_empty() {
                break;
            }
            self.close().into_iter().for_each(&mut full);
            (message, is_continuation) = (rest, true);
        }
        self.next_message += 1;
    }

    fn write_header(&mut self, is_continuation: bool) {
        self.open.extend_from_slice(&self.epoch.to_le_bytes());
        self.open.push(self.lane.encode());
        self.open.extend_from_slice(&self.next_batch.to_le_bytes());
        self.open.extend_from_slice(&self.next_message.to_le_bytes());
        self.open.push(u8::from(is_continuation));
    }

    /// Return the open batch, if there is one. Further messages begin the next batch.
    pub(super) fn close(&mut self) -> Option<Batch> {
        let is_continuation = *self.open.get(25)? != 0;
        let batch = Batch {
            epoch: self.epoch,
            lane: self.lane,
            number: self.next_batch,
            first_message: read_u64(&self.open, 17),
            is_continuation,
            proof: Proof::None,
            buffer: self.open.as_slice().into(),
            range: 0..self.open.len(),
            is_charged: true,
            is_lent: false,
        };
        self.open.clear();
        self.next_batch += 1;
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::damaged;

    fn batches(sizes: &[usize]) -> Vec<Batch> {
        let (mut writer, mut batches) = (BatchWriter::new(7, Lane::Urgent), Vec::new());
        for size in sizes {
            writer.append(&vec![*size as u8; *size], |batch| batches.push(batch));
        }
        batches.extend(writer.close());
        batches.iter_mut().for_each(|batch| batch.sign(&KeyManager::from_seed(&[1; 32])));
        batches
    }

    #[test]
    fn broadcast_messages_of_any_size_round_trip_through_signed_batches() {
        for size in (0..2_000).step_by(37).chain(915..930).chain([1 << 16]) {
            let sizes = [size, 0, 100, size];
            let (mut read, mut length) = (Vec::new(), 0);
            for batch in batches(&sizes) {
                assert_eq!(Batch::decode(batch.as_bytes(), true).as_ref(), Ok(&batch));
                assert_eq!((batch.first_message, batch.is_continuation), (read.len() as u64, length > 0));
                for fragment in batch.fragments() {
                    length += fragment.bytes.len();
                    read.extend(fragment.is_last.then(|| std::mem::take(&mut length)));
                }
            }
            assert_eq!(read, sizes);
        }
    }

    #[test]
    fn a_broadcast_batch_holds_nine_messages_of_a_hundred_bytes() {
        assert_eq!(batches(&[100; 18]).len(), 2);
    }

    #[test]
    fn a_corrupted_broadcast_batch_fails_parsing_or_signature_verification() {
        for bytes in damaged(batches(&[3, 0, 9])[0].as_bytes()).step_by(5) {
            assert!(!Batch::decode(&bytes, true).is_ok_and(|batch| SignedBody::verify_all(&[&batch.signed_body()])));
        }
    }
}
