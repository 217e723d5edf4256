//! Both directions of a connection to another node, without the sockets: framing, encryption and batching.
//!
//! Messages, each preceded by its length, form a stream that is divided into encrypted packets. A packet is its length, then a number (8
//! bytes) and the next piece of the stream, encrypted by [`PairwiseLinks`]. All numbers are little-endian. The receiver chooses the first
//! packet number of a connection, so that packets cannot be omitted or come from another connection.
//!
//! Messages are written together at the end of an event loop iteration, with two exceptions: a full packet is written at once, while it is
//! in the CPU cache, and so is the first message on an idle connection.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::{Error, NodeId, PairwiseLinks};

/// Size of the length field of a packet or message, in bytes.
const LENGTH: usize = 4;
const NUMBER: usize = 8;
const NUMBER_AT: usize = LENGTH + PairwiseLinks::HEAD;
/// Offset in a packet at which the message data starts, after length field, header and packet number.
const DATA_OFFSET: usize = NUMBER_AT + NUMBER;
/// Maximum size of a packet before encryption, in bytes. Small enough to be still in the CPU cache when the kernel copies it.
const PACKET: usize = 64 << 10;
/// Maximum size of a packet with its length field, in bytes.
const MAX_PACKET_BYTES: usize = PACKET + PairwiseLinks::OVERHEAD;
/// Message type in the header of link packets.
const KIND: u8 = 1;

/// Idle time after which the next message is written at once, and not batched until the end of the event loop iteration.
const IDLE_THRESHOLD: Duration = Duration::from_micros(150);

/// Sending direction of a connection to another node.
///
/// While [`has_more`](Self::has_more), call [`seal`](Self::seal) if [`sealed`](Self::sealed) is empty, write `sealed` to the socket, and
/// report the number of written bytes with [`advance`](Self::advance). If the socket is full, continue in the next iteration of the event
/// loop.
#[derive(Debug)]
pub struct LinkWriter {
    to: NodeId,
    /// Sequence number of the next packet on this connection, with which the receiver detects omitted packets.
    number: u64,
    /// Packets waiting to be encrypted.
    packets: VecDeque<Vec<u8>>,
    /// Number of message bytes in `packets`.
    queued_bytes: usize,
    /// Encrypted packet that is being written to the socket.
    packet: Vec<u8>,
    /// Number of bytes of `packet` that the socket has accepted.
    sent_bytes: usize,
    /// Buffer of a written packet, for reuse.
    spare: Vec<u8>,
    /// Whether a write is scheduled for the end of this event loop iteration.
    is_due: bool,
    /// Whether the latest write was incomplete because the socket was full.
    is_full: bool,
    is_closed: bool,
    last_write: Instant,
}

impl LinkWriter {
    /// Create the writer for a connection to the node `to`. `number` is the first packet's sequence number, which the receiver has chosen.
    pub fn new(to: NodeId, number: u64, now: Instant) -> Self {
        Self {
            to,
            number,
            packets: VecDeque::new(),
            queued_bytes: 0,
            packet: Vec::new(),
            sent_bytes: 0,
            spare: Vec::new(),
            is_due: false,
            is_full: false,
            is_closed: false,
            last_write: now,
        }
    }

    /// Return the number of bytes that have not been written yet.
    pub fn unsent_bytes(&self) -> usize {
        self.queued_bytes + self.sealed().len()
    }

    /// Return whether [`close`](Self::close) has been called.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Queue a message that consists of these parts. Return whether to write now, because a packet is full. Panics above 4 GiB.
    pub fn put(&mut self, parts: &[&[u8]]) -> bool {
        if self.is_closed {
            return false;
        }
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        let length = u32::try_from(length).expect("no link takes a message of 4 GiB");
        self.append(&length.to_le_bytes());
        parts.iter().for_each(|part| self.append(part));
        !self.is_full && self.packets.front().is_some_and(|packet| packet.len() >= PACKET)
    }

    /// Queue an empty packet as a heartbeat, if nothing else is queued.
    pub fn queue_heartbeat(&mut self) {
        if self.sealed().is_empty() && self.packets.is_empty() {
            self.start_packet();
        }
    }

    fn append(&mut self, mut bytes: &[u8]) {
        self.queued_bytes += bytes.len();
        while !bytes.is_empty() {
            match self.packets.back_mut().filter(|packet| packet.len() < PACKET) {
                Some(packet) => {
                    let (now, later) = bytes.split_at(bytes.len().min(PACKET - packet.len()));
                    packet.extend_from_slice(now);
                    bytes = later;
                }
                None => self.start_packet(),
            }
        }
    }

    fn start_packet(&mut self) {
        let mut packet = mem::take(&mut self.spare);
        packet.clear();
        packet.resize(DATA_OFFSET, 0);
        self.packets.push_back(packet);
    }

    /// Return whether a write is scheduled for the end of this event loop iteration.
    pub fn is_due(&self) -> bool {
        self.is_due
    }

    /// Return whether to write a message at once, because nothing was written for a while and the socket is not full.
    pub fn is_idle(&self, now: Instant) -> bool {
        !self.is_full && now.saturating_duration_since(self.last_write) > IDLE_THRESHOLD
    }

    /// Request a batched write at the end of this event loop iteration. Return true if the caller must schedule that write, false if one is
    /// already scheduled or the writer is closed.
    pub fn write_soon(&mut self) -> bool {
        !self.is_closed && !mem::replace(&mut self.is_due, true)
    }

    /// Clear the mark that a write is scheduled. Call this when the scheduled write runs.
    pub fn begin_iteration(&mut self) {
        self.is_due = false;
    }

    /// Return whether any data is left to write to the socket. If none is left, call `now` and start the idle time of the connection.
    pub fn has_more(&mut self, now: impl FnOnce() -> Instant) -> bool {
        self.is_full = !(self.sealed().is_empty() && self.packets.is_empty()); // until the socket has accepted everything
        if !self.is_full {
            self.last_write = now();
        }
        self.is_full
    }

    /// Return the encrypted bytes to write to the socket next. If there are none, call [`seal`](Self::seal) first.
    pub fn sealed(&self) -> &[u8] {
        &self.packet[self.sent_bytes..]
    }

    /// Encrypt the next queued packet, if any, and make it available through [`sealed`](Self::sealed).
    ///
    /// # Errors
    /// As [`PairwiseLinks::seal`].
    pub fn seal(&mut self, links: &mut PairwiseLinks) -> Result<(), Error> {
        let Some(mut packet) = self.packets.pop_front() else { return Ok(()) };
        self.queued_bytes -= packet.len() - DATA_OFFSET;
        packet[NUMBER_AT..DATA_OFFSET].copy_from_slice(&self.number.to_le_bytes());
        links.seal_in_place(&self.to, KIND, &mut packet, LENGTH)?;
        let length = u32::try_from(packet.len() - LENGTH).expect("a packet has 64 KiB");
        packet[..LENGTH].copy_from_slice(&length.to_le_bytes());
        self.number = self.number.wrapping_add(1);
        let before = mem::replace(&mut self.packet, packet);
        self.sent_bytes = 0;
        if before.capacity() > self.spare.capacity() {
            self.spare = before;
        }
        Ok(())
    }

    /// Record that the socket has accepted `count` bytes.
    pub fn advance(&mut self, count: usize) {
        self.sent_bytes += count;
    }

    /// Drop all queued data, and ignore further messages.
    pub fn close(&mut self) {
        *self = Self { is_closed: true, ..Self::new(self.to, 0, self.last_write) };
    }
}

/// Message that [`LinkReader::read_messages`] has decrypted.
#[derive(Debug)]
pub enum ReceivedMessage {
    /// Range of the message in the caller's read buffer.
    InPlace(Range<usize>),
    /// Message assembled from several packets.
    Assembled(Vec<u8>),
}

/// Receiving direction of a connection to another node.
#[derive(Debug)]
pub struct LinkReader {
    from: NodeId,
    number: u64,
    max_message: usize,
    /// Start of an incomplete packet.
    partial_packet: Vec<u8>,
    /// Start of an incomplete message, with its length field.
    partial_message: Vec<u8>,
}

impl LinkReader {
    /// Create the reader for a connection from the node `from`. `number` is the sequence number that the first packet must have, and
    /// `max_message` the maximum size of a message in bytes.
    pub fn new(from: NodeId, number: u64, max_message: usize) -> Self {
        Self { from, number, max_message, partial_packet: Vec::new(), partial_message: Vec::new() }
    }

    /// Prepare `scratch` for a socket read of `size` bytes: copy the incomplete packet of the previous read to its start, and grow the
    /// buffer. Return the offset at which the new bytes belong.
    pub fn prepare_buffer(&self, scratch: &mut Vec<u8>, size: usize) -> usize {
        let offset = self.partial_packet.len();
        scratch.resize(scratch.len().max(offset + size), 0);
        scratch[..offset].copy_from_slice(&self.partial_packet);
        offset
    }

    /// Decrypt the packets in `bytes` in place, and return the messages in them. `bytes` must start with the incomplete packet that
    /// `prepare_buffer` has copied there. After an error, the connection cannot be used any more.
    ///
    /// # Errors
    /// The data is malformed or fails authentication, so the peer cannot have sent it.
    pub fn read_messages(
        &mut self,
        links: &mut PairwiseLinks,
        bytes: &mut [u8],
    ) -> Result<Vec<ReceivedMessage>, Error> {
        let (mut messages, mut consumed) = (Vec::new(), 0);
        while let Some((length, rest)) = bytes[consumed..].split_first_chunk_mut() {
            let length = length_of(length, "packet of a link", MAX_PACKET_BYTES - LENGTH)?;
            let Some(packet) = rest.get_mut(..length) else { break };
            let stream = match links.open_in_place(packet)? {
                Some((sender, payload)) if sender == self.from => payload,
                _ => return Err(Error::Decode("the packet is a replay or comes from another node")),
            };
            let (number, stream) =
                stream.split_first_chunk().ok_or(Error::Decode("a link packet must have a sequence number"))?;
            if u64::from_le_bytes(*number) != self.number {
                return Err(Error::Decode("the packet belongs to another connection, or an earlier packet is missing"));
            }
            self.number = self.number.wrapping_add(1);
            self.split(stream, consumed + DATA_OFFSET, &mut messages)?;
            consumed += LENGTH + length;
        }
        self.partial_packet.clear();
        self.partial_packet.shrink_to(MAX_PACKET_BYTES);
        self.partial_packet.extend_from_slice(&bytes[consumed..]);
        Ok(messages)
    }

    /// Split decrypted data into messages, and append them to `messages`. `at` is the offset of the data in the caller's read buffer.
    fn split(&mut self, mut stream: &[u8], mut at: usize, messages: &mut Vec<ReceivedMessage>) -> Result<(), Error> {
        while !self.partial_message.is_empty() {
            let length = self.partial_message.first_chunk().map(|length| self.message_length(length)).transpose()?;
            let whole = LENGTH + length.unwrap_or(0);
            let (more, rest) = stream.split_at(stream.len().min(whole - self.partial_message.len()));
            self.partial_message.extend_from_slice(more);
            (stream, at) = (rest, at + more.len());
            if self.partial_message.len() < whole {
                return Ok(());
            }
            if length.is_some() {
                let mut message = mem::take(&mut self.partial_message);
                message.drain(..LENGTH);
                messages.push(ReceivedMessage::Assembled(message));
            }
        }
        while let Some((length, rest)) = stream.split_first_chunk() {
            let Some((message, rest)) = rest.split_at_checked(self.message_length(length)?) else { break };
            let begin = at + LENGTH;
            at = begin + message.len();
            messages.push(ReceivedMessage::InPlace(begin..at));
            stream = rest;
        }
        self.partial_message.extend_from_slice(stream);
        Ok(())
    }

    fn message_length(&self, length: &[u8; LENGTH]) -> Result<usize, Error> {
        length_of(length, "message of a link", self.max_message)
    }
}

fn length_of(length: &[u8; LENGTH], what: &'static str, max: usize) -> Result<usize, Error> {
    let got = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
    Error::check_size(what, got, max).map(|()| got)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::links::tests::{id, pair};

    const MAX: usize = 1 << 20;

    /// Write to a socket that accepts `room` bytes.
    fn write(writer: &mut LinkWriter, links: &mut PairwiseLinks, now: Instant, wire: &mut Vec<u8>, room: usize) {
        let end = wire.len() + room;
        while writer.has_more(|| now) && wire.len() < end {
            if writer.sealed().is_empty() {
                writer.seal(links).unwrap();
            }
            let count = writer.sealed().len().min(end - wire.len());
            wire.extend_from_slice(&writer.sealed()[..count]);
            writer.advance(count);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn inter_node_stream_delivers_messages_across_arbitrary_partial_reads_and_writes(
            sizes in prop::collection::vec(prop::sample::select(vec![0, 1, 3, 100, 65_300, 65_471, 65_472, 65_476, 70_000, MAX]), 0..8),
            rooms in prop::collection::vec(0_usize..200_000, 8),
            pieces in prop::collection::vec(1_usize..200_000, 0..12),
        ) {
            let ((mut from, mut to), now) = (pair(), Instant::now());
            let mut writer = LinkWriter::new(id(2), 17, now);
            let mut reader = LinkReader::new(id(1), 17, MAX);
            let messages: Vec<Vec<u8>> = sizes.iter().enumerate().map(|(n, size)| vec![n as u8; *size]).collect();
            let mut wire = Vec::new();
            for (message, room) in messages.iter().zip(rooms) {
                writer.put(&message.chunks(1000).collect::<Vec<_>>());
                write(&mut writer, &mut from, now, &mut wire, room);
            }
            writer.queue_heartbeat();
            write(&mut writer, &mut from, now, &mut wire, usize::MAX >> 1);
            prop_assert_eq!(writer.unsent_bytes(), 0);
            let (mut wire, mut scratch, mut found) = (&wire[..], Vec::new(), Vec::new());
            for piece in pieces.into_iter().chain([usize::MAX]) {
                let (piece, later) = wire.split_at(piece.min(wire.len()));
                let begin = reader.prepare_buffer(&mut scratch, piece.len());
                let end = begin + piece.len();
                scratch[begin..end].copy_from_slice(piece);
                for message in reader.read_messages(&mut to, &mut scratch[..end]).unwrap() {
                    found.push(match message {
                        ReceivedMessage::InPlace(range) => scratch[range].to_vec(),
                        ReceivedMessage::Assembled(message) => message,
                    });
                }
                wire = later;
            }
            prop_assert_eq!((found, reader.partial_packet.len()), (messages, 0));
        }
    }

    #[test]
    fn inter_node_stream_flushes_immediately_when_idle_or_when_a_packet_is_full() {
        let ((mut from, _), now) = (pair(), Instant::now());
        let mut writer = LinkWriter::new(id(2), 0, now);
        assert!(!writer.put(&[b"small"]));
        assert!(!writer.is_idle(now + IDLE_THRESHOLD) && writer.is_idle(now + IDLE_THRESHOLD * 2));
        assert!(writer.write_soon() && !writer.write_soon(), "one turn is enough");
        assert!(writer.put(&[&[0; 70_000]]));
        write(&mut writer, &mut from, now + IDLE_THRESHOLD, &mut Vec::new(), 100);
        assert!(!writer.put(&[&[0; 70_000]]) && !writer.is_idle(now + IDLE_THRESHOLD * 3), "the socket takes no more");
        writer.begin_iteration();
        writer.close();
        assert!(!writer.put(&[b"late"]) && !writer.write_soon() && writer.unsent_bytes() == 0);
    }

    #[test]
    fn inter_node_stream_detects_missing_replayed_and_foreign_packets() {
        let (mut from, mut to) = pair();
        let mut packet = |number| {
            let mut writer = LinkWriter::new(id(2), number, Instant::now());
            writer.queue_heartbeat();
            writer.seal(&mut from).unwrap();
            writer.sealed().to_vec()
        };
        let (five, six, other) = (packet(5), packet(6), packet(9));
        let mut take = |packet: &[u8]| {
            let taken = LinkReader::new(id(1), 5, MAX).read_messages(&mut to, &mut packet.to_vec());
            taken.map_or_else(|error| error.to_string(), |messages| format!("{} messages", messages.len()))
        };
        assert_eq!(take(&five), "0 messages");
        assert!(take(&five).contains("replay"));
        assert!(take(&six).contains("missing"));
        assert!(take(&other).contains("another connection"));
        assert!(take(&(1_u32 << 30).to_le_bytes()).contains(&(1 << 30).to_string()));
    }

    #[test]
    fn inter_node_stream_rejects_an_oversized_message_before_it_is_fully_received() {
        let (mut from, mut to) = pair();
        let mut writer = LinkWriter::new(id(2), 0, Instant::now());
        writer.put(&[&vec![0; MAX + 1]]);
        writer.seal(&mut from).unwrap();
        let taken = LinkReader::new(id(1), 0, MAX).read_messages(&mut to, &mut writer.sealed().to_vec());
        assert_eq!(taken.unwrap_err(), Error::TooLong { what: "message of a link", max: MAX, got: MAX + 1 });
    }
}
