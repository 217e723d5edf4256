//! Messages between engines. The type is in the header of the encrypted packet.
//!
//! | type | name | payload |
//! |---|---|---|
//! | 16 | ping | nonce (4), root (16), load (2), sessions (4), flags (1), records |
//! | 17 | ack | as ping |
//! | 18 | ping request | nonce (4), subject (16) |
//! | 19 | nack | nonce (4) |
//! | 20 | gossip | records |
//! | 21 | accuse | records; only accusations are used |
//! | 22 | leave | records with the sender's own |
//! | 23 | leave ack | – |
//! | 24 | sync request | 256 bucket sums of 16 bytes |
//! | 25 | sync reply | flags (1): bit 0 = more follows; bucket bits (32); records |
//! | 26 | sync push | records |
//! | 27 | data | lane (1), serial, first batch, first message, cursor, oldest batch (8 each); batches, each after its length (2) |
//! | 28 | data ack | lane (1), epoch, next batch, echoed serial (8 each), flags (1): bit 0 = no room; bitmap of received batches (32); echoed bulk serial (8), unless 0 |
//! | 29 | repair request | lane (1), epoch, first batch (8 each), origin (16) |
//! | 30 | forwarded | a signed batch of another origin |
//! | 31 | tags request | member (16), hash of its tags (32) |
//! | 32 | tags | member (16), its tags |
//! | 33 | starts request | – |
//! | 34 | starts | first batch and first message for the receiver (8 each), of ordinary and of urgent broadcasts; records, of which the first may have those of topics |
//! | 35 | timed data | sending time in milliseconds of Unix time (8); as data |
//! | 36 | page request | position: pass (1), member (16); low bits of 64 bucket sums from the member's bucket on (4 each) |
//! | 37 | page | the request's position (17), the next position (17), records |
//! | 40 | bulk data | as timed data, with a serial of its own |
//! | 41 | bulk data | as type 40, with a burst in place of the batches |
//! | 42 | forwarded burst | a burst of another origin |
//! | 43 | relay request | an encrypted packet for another member, with that member's id in place of the sender's |
//! | 44 | detoured | an encrypted packet for the receiver: the sender's own over TCP, or that of a relay request |
//! | 45 | route test | id of a reported stall, or 0 (8); padding |
//! | 46 | route ack | – |
//! | 48 | map | a message of [`super::map_wire`] |
//!
//! Numbers are little-endian. [`crate::record`] describes the records. Unknown types are ignored.

use super::batch::{Lane, MAX_NUMBER, MAX_SIGNED};
use crate::node_record::StreamPositions;
use crate::record::{self, read_u64};
use crate::{Error, NodeId, PairwiseLinks, Vitals, read_buckets, write_buckets};

/// Length of a ping or ack without records, in bytes.
pub(super) const PING: usize = 27;
/// Types of the datagrams that may carry a batch.
pub(super) const BATCH_KINDS: [u8; 4] = [27, 30, 43, DETOURED];
/// Type of [`Message::Detoured`].
pub(super) const DETOURED: u8 = 44;
/// Length of a data message with the largest batch, in bytes: lane, five numbers, and the batch after its length.
pub(super) const MAX_DATA: usize = 1 + 5 * 8 + 2 + MAX_SIGNED;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Message<'a> {
    Ping(Ping<'a>),
    Ack(Ping<'a>),
    PingRequest { nonce: u32, subject: NodeId },
    Nack { nonce: u32 },
    Gossip { records: &'a [u8] },
    Accuse { records: &'a [u8] },
    Leave { records: &'a [u8] },
    LeaveAck,
    SyncRequest { sums: Box<[u128; 256]> },
    SyncReply { more: bool, buckets: [u8; 32], records: &'a [u8] },
    SyncPush { records: &'a [u8] },
    PageRequest { from: PagePosition, sums: Box<[u32; PAGE_BUCKETS]> },
    Page { from: PagePosition, next: PagePosition, records: &'a [u8] },
    Data { header: DataHeader, batches: &'a [u8] },
    DataAck(Acknowledgement),
    RepairRequest(RepairRequest),
    Forwarded { batch: &'a [u8] },
    Bulk { sent_at: u64, header: DataHeader, is_burst: bool, batches: &'a [u8] },
    ForwardedBurst { burst: &'a [u8] },
    RelayRequest { packet: &'a [u8] },
    Detoured { packet: &'a [u8] },
    RouteTest { stall: Option<u64> },
    RouteAck,
    TagsRequest { subject: NodeId, hash: [u8; 32] },
    Tags { subject: NodeId, tags: &'a [u8] },
    Map { payload: &'a [u8] },
    StartsRequest,
    Starts { starts: StreamPositions, records: &'a [u8] },
    TimedData { sent_at: u64, header: DataHeader, batches: &'a [u8] },
}

impl Message<'_> {
    /// Answer to a greeting, which follows the record of its sender.
    pub(super) const GREETING_ANSWER: Self = Self::Gossip { records: &[] };
}

/// Number of bucket sums in a page request.
pub(super) const PAGE_BUCKETS: usize = 64;

/// Position in a transfer of the membership in pages. Pass 0 has the node records, and pass 1 the evidence that members have signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PagePosition {
    pub(super) pass: u8,
    /// Lowest id that the pass has not covered yet.
    pub(super) id: NodeId,
}

impl PagePosition {
    pub(super) const BYTES: usize = 17;
    pub(super) const START: Self = Self { pass: 0, id: NodeId::from_bytes([0; 16]) };
    pub(super) const END: Self = Self { pass: 2, ..Self::START };

    pub(super) fn bucket(self) -> usize {
        usize::from(self.id.as_bytes()[0])
    }

    /// Return the beginning of the bucket that is `count` buckets further, or that of the next pass.
    pub(super) fn after_buckets(self, count: usize) -> Self {
        let Ok(bucket) = u8::try_from(self.bucket() + count) else {
            return Self { pass: self.pass.saturating_add(1), ..Self::START };
        };
        let mut id = [0; 16];
        id[0] = bucket;
        Self { id: NodeId::from_bytes(id), ..self }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.push(self.pass);
        out.extend_from_slice(self.id.as_bytes());
    }

    /// Return the position at the start of a payload, and the rest of the payload.
    fn read(payload: &[u8]) -> Result<(Self, &[u8]), Error> {
        let (&[pass, id @ ..], rest) =
            payload.split_first_chunk::<{ Self::BYTES }>().ok_or(Error::Decode("a position must have 17 bytes"))?;
        Ok((Self { pass, id: NodeId::from_bytes(id) }, rest))
    }
}

/// Maximum number of batches from a member's cursor on that may have been sent, and that an acknowledgement describes.
pub(super) const SPAN: usize = 256;

/// State of an origin's log for one receiver, which accompanies every batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DataHeader {
    pub(super) lane: Lane,
    /// Number of this message among those to the receiver.
    pub(super) serial: u64,
    /// Numbers of the first batch and the first message that were meant for the receiver.
    pub(super) start: (u64, u64),
    /// Number of the oldest batch that the origin will still send to the receiver.
    pub(super) cursor: u64,
    /// Number of the oldest batch that the origin keeps for any member.
    pub(super) oldest: u64,
}

/// Receiver's report about one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Acknowledgement {
    pub(super) lane: Lane,
    /// Epoch of the origin's process.
    pub(super) epoch: u64,
    /// Number of the first batch that has not been passed to the application.
    pub(super) next: u64,
    /// Highest serial number of a received data message.
    pub(super) echo: u64,
    /// Serial number of the latest bulk message, or 0.
    pub(super) bulk_echo: u64,
    /// Whether the application has no room for more messages.
    pub(super) is_full: bool,
    /// Bitmap of the received batches from `next` on.
    pub(super) received: [u8; SPAN / 8],
}

impl Acknowledgement {
    /// Return whether the receiver has a batch, or needs it no longer.
    pub(super) fn covers(&self, number: u64) -> bool {
        let Some(bit) = number.checked_sub(self.next) else { return true };
        self.received.get((bit / 8) as usize).is_some_and(|byte| byte & 1 << (bit % 8) != 0)
    }
}

/// Request for another origin's batches, from number `from` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RepairRequest {
    pub(super) origin: NodeId,
    pub(super) epoch: u64,
    pub(super) lane: Lane,
    pub(super) from: u64,
}

/// Size of the fields before the batches of a bulk message, in bytes: time, lane and five numbers.
pub(super) const BULK_HEAD: usize = 8 + 1 + 5 * 8;

/// Append a batch to the payload of a data message.
pub(super) fn write_batch(batches: &mut Vec<u8>, batch: &[u8]) {
    batches.extend_from_slice(&(batch.len() as u16).to_le_bytes()); // a batch fits into a datagram
    batches.extend_from_slice(batch);
}

/// Split the payload of a data message into batches. The last item is an error if the payload ends within a batch.
pub(super) fn split_batches(mut rest: &[u8]) -> impl Iterator<Item = Result<&[u8], Error>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let split = std::mem::take(&mut rest).split_first_chunk();
        let split = split.and_then(|(length, tail)| tail.split_at_checked(usize::from(u16::from_le_bytes(*length))));
        let Some((batch, tail)) = split else { return Some(Err(Error::Decode("a data message ends within a batch"))) };
        rest = tail;
        Some(Ok(batch))
    })
}

fn write_numbers(out: &mut Vec<u8>, lane: Lane, numbers: &[u64]) {
    out.push(lane.encode());
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

/// Return the lane and the `N` numbers at the start of a payload, and the rest of the payload.
fn read_numbers<const N: usize>(payload: &[u8]) -> Result<(Lane, [u64; N], &[u8]), Error> {
    let (head, rest) =
        payload.split_at_checked(1 + 8 * N).ok_or(Error::Decode("a message about a log is too short"))?;
    let numbers: [u64; N] = std::array::from_fn(|index| read_u64(head, 1 + 8 * index));
    if numbers.iter().any(|number| *number > MAX_NUMBER) {
        return Err(Error::Decode("the numbers in a message about a log must not exceed 2^62"));
    }
    Ok((Lane::decode(head[0])?, numbers, rest))
}

/// Return the positions at the start of a payload, and the records that follow them.
fn read_starts(payload: &[u8]) -> Option<(StreamPositions, &[u8])> {
    let (starts, records) = payload.split_at_checked(StreamPositions::BYTES)?;
    let starts = StreamPositions::decode(starts)?;
    match record::split(records).next() {
        Some(Ok(first)) if first.kind == record::KIND_TOPIC_START => {
            Some((starts.with_topic(first.body())?, &records[first.whole.len()..]))
        }
        _ => Some((starts, records)),
    }
}

/// Payload of a ping or ack: probe nonce, hash of the sender's membership table, its load, and piggybacked gossip.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Ping<'a> {
    pub(super) nonce: u32,
    pub(super) root: u128,
    pub(super) vitals: Vitals,
    pub(super) records: &'a [u8],
}

impl<'a> Message<'a> {
    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::Ping(_) => 16,
            Self::Ack(_) => 17,
            Self::PingRequest { .. } => 18,
            Self::Nack { .. } => 19,
            Self::Gossip { .. } => 20,
            Self::Accuse { .. } => 21,
            Self::Leave { .. } => 22,
            Self::LeaveAck => 23,
            Self::SyncRequest { .. } => 24,
            Self::SyncReply { .. } => 25,
            Self::SyncPush { .. } => 26,
            Self::Data { .. } => 27,
            Self::DataAck(_) => 28,
            Self::RepairRequest(_) => 29,
            Self::Forwarded { .. } => 30,
            Self::TagsRequest { .. } => 31,
            Self::Tags { .. } => 32,
            Self::Map { .. } => 48,
            Self::StartsRequest => 33,
            Self::Starts { .. } => 34,
            Self::TimedData { .. } => 35,
            Self::PageRequest { .. } => 36,
            Self::Page { .. } => 37,
            Self::Bulk { is_burst: false, .. } => 40,
            Self::Bulk { is_burst: true, .. } => 41,
            Self::ForwardedBurst { .. } => 42,
            Self::RelayRequest { .. } => 43,
            Self::Detoured { .. } => DETOURED,
            Self::RouteTest { .. } => 45,
            Self::RouteAck => 46,
        }
    }

    /// Return the unencrypted packet: free bytes for the header, and then the payload.
    pub(super) fn to_packet(&self) -> Vec<u8> {
        let payload = self.encode();
        let mut packet = Vec::with_capacity(PairwiseLinks::OVERHEAD + payload.len());
        packet.resize(PairwiseLinks::HEAD, 0);
        packet.extend_from_slice(&payload);
        packet
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(PING + 64);
        match self {
            Self::Ping(ping) | Self::Ack(ping) => {
                out.extend_from_slice(&ping.nonce.to_le_bytes());
                out.extend_from_slice(&ping.root.to_le_bytes());
                out.extend_from_slice(&ping.vitals.to_bytes());
                out.extend_from_slice(ping.records);
            }
            Self::PingRequest { nonce, subject } => {
                out.extend_from_slice(&nonce.to_le_bytes());
                out.extend_from_slice(subject.as_bytes());
            }
            Self::Nack { nonce } => out.extend_from_slice(&nonce.to_le_bytes()),
            Self::Gossip { records }
            | Self::Accuse { records }
            | Self::Leave { records }
            | Self::SyncPush { records } => out.extend_from_slice(records),
            Self::LeaveAck | Self::StartsRequest | Self::RouteAck => {}
            Self::RelayRequest { packet } | Self::Detoured { packet } => out.extend_from_slice(packet),
            Self::RouteTest { stall } => out.extend_from_slice(&stall.unwrap_or(0).to_le_bytes()),
            Self::Map { payload } => out.extend_from_slice(payload),
            Self::Starts { starts, records } => {
                starts.write(&mut out);
                starts.topic_bytes().inspect(|bytes| record::write(&mut out, record::KIND_TOPIC_START, bytes));
                out.extend_from_slice(records);
            }
            Self::TimedData { sent_at, header, batches } => {
                out = [&sent_at.to_le_bytes()[..], &Self::Data { header: *header, batches }.encode()].concat();
            }
            Self::Data { header, batches } | Self::Bulk { header, batches, .. } => {
                if let Self::Bulk { sent_at, .. } = self {
                    out.extend_from_slice(&sent_at.to_le_bytes());
                }
                let DataHeader { lane, serial, start, cursor, oldest } = *header;
                write_numbers(&mut out, lane, &[serial, start.0, start.1, cursor, oldest]);
                out.extend_from_slice(batches);
            }
            Self::DataAck(ack) => {
                write_numbers(&mut out, ack.lane, &[ack.epoch, ack.next, ack.echo]);
                out.push(u8::from(ack.is_full));
                out.extend_from_slice(&ack.received);
                if ack.bulk_echo > 0 {
                    out.extend_from_slice(&ack.bulk_echo.to_le_bytes());
                }
            }
            Self::RepairRequest(request) => {
                write_numbers(&mut out, request.lane, &[request.epoch, request.from]);
                out.extend_from_slice(request.origin.as_bytes());
            }
            Self::Forwarded { batch: bytes } | Self::ForwardedBurst { burst: bytes } => out.extend_from_slice(bytes),
            Self::TagsRequest { subject, hash } => out = [&subject.as_bytes()[..], hash].concat(),
            Self::Tags { subject, tags } => out = [&subject.as_bytes()[..], tags].concat(),
            Self::PageRequest { from, sums } => {
                from.write(&mut out);
                out.extend(sums.iter().flat_map(|sum| sum.to_le_bytes()));
            }
            Self::Page { from, next, records } => {
                from.write(&mut out);
                next.write(&mut out);
                out.extend_from_slice(records);
            }
            Self::SyncRequest { sums } => out = write_buckets(sums),
            Self::SyncReply { more, buckets, records } => {
                out.push(u8::from(*more));
                out.extend_from_slice(buckets);
                out.extend_from_slice(records);
            }
        }
        out
    }

    /// Parse a payload. Return `None` for a type of a later version.
    pub(super) fn decode(kind: u8, payload: &'a [u8]) -> Result<Option<Self>, Error> {
        Ok(Some(match kind {
            16 => Self::Ping(Ping::decode(payload)?),
            17 => Self::Ack(Ping::decode(payload)?),
            18 => {
                let (nonce, subject) =
                    payload.split_first_chunk().ok_or(Error::Decode("a ping request must have 20 bytes"))?;
                Self::PingRequest { nonce: u32::from_le_bytes(*nonce), subject: NodeId::try_from(subject)? }
            }
            19 => {
                let nonce = payload.try_into().map_err(|_| Error::Decode("a nack must have 4 bytes"))?;
                Self::Nack { nonce: u32::from_le_bytes(nonce) }
            }
            20 => Self::Gossip { records: payload },
            21 => Self::Accuse { records: payload },
            22 => Self::Leave { records: payload },
            23 => Self::LeaveAck,
            24 => Self::SyncRequest { sums: Box::new(read_buckets(payload)?) },
            25 => {
                let (head, records) = payload
                    .split_first_chunk::<33>()
                    .ok_or(Error::Decode("a sync reply must have at least 33 bytes"))?;
                let buckets = *head.last_chunk().expect("33 is more than 32");
                Self::SyncReply { more: head[0] & 1 != 0, buckets, records }
            }
            26 => Self::SyncPush { records: payload },
            27 => {
                let (lane, [serial, batch, message, cursor, oldest], batches) = read_numbers(payload)?;
                Self::Data { header: DataHeader { lane, serial, start: (batch, message), cursor, oldest }, batches }
            }
            40 | 41 => {
                let Some(Self::TimedData { sent_at, header, batches }) = Self::decode(35, payload)? else {
                    return Ok(None);
                };
                Self::Bulk { sent_at, header, is_burst: kind == 41, batches }
            }
            28 => {
                let (lane, [epoch, next, echo], rest) = read_numbers(payload)?;
                const FORM: Error = Error::Decode("a data ack must have 58 bytes, or 66 with a bulk serial");
                let (&[flags, received @ ..], rest) = rest.split_first_chunk::<{ 1 + SPAN / 8 }>().ok_or(FORM)?;
                let bulk_echo = match rest {
                    [] => 0,
                    _ => rest.try_into().ok().map(u64::from_le_bytes).filter(|echo| *echo > 0).ok_or(FORM)?,
                };
                Self::DataAck(Acknowledgement { lane, epoch, next, echo, bulk_echo, is_full: flags & 1 != 0, received })
            }
            29 => {
                let (lane, [epoch, from], origin) = read_numbers(payload)?;
                Self::RepairRequest(RepairRequest { origin: NodeId::try_from(origin)?, epoch, lane, from })
            }
            30 => Self::Forwarded { batch: payload },
            42 => Self::ForwardedBurst { burst: payload },
            43 => Self::RelayRequest { packet: payload },
            DETOURED => Self::Detoured { packet: payload },
            45 => {
                let stall = payload.first_chunk().ok_or(Error::Decode("a route test must have at least 8 bytes"))?;
                Self::RouteTest { stall: Some(u64::from_le_bytes(*stall)).filter(|stall| *stall > 0) }
            }
            46 => Self::RouteAck,
            31 | 32 => {
                let (subject, rest) = payload.split_first_chunk().ok_or(Error::Decode("tags must follow a node id"))?;
                let subject = NodeId::from_bytes(*subject);
                if kind == 32 {
                    Self::Tags { subject, tags: rest }
                } else {
                    let hash = rest.try_into().or(Err(Error::Decode("a request for tags must have 48 bytes")))?;
                    Self::TagsRequest { subject, hash }
                }
            }
            33 => Self::StartsRequest,
            34 => {
                let (starts, records) =
                    read_starts(payload).ok_or(Error::Decode("starts must be pairs of numbers of at most 2^62"))?;
                Self::Starts { starts, records }
            }
            35 => {
                let (time, data) = payload.split_first_chunk().ok_or(Error::Decode("timed data must have a time"))?;
                let Some(Self::Data { header, batches }) = Self::decode(27, data)? else { return Ok(None) };
                Self::TimedData { sent_at: u64::from_le_bytes(*time), header, batches }
            }
            36 => {
                let (from, sums) = PagePosition::read(payload)?;
                if sums.len() != 4 * PAGE_BUCKETS {
                    return Err(Error::Decode("a page request must have 64 sums"));
                }
                let sums = sums.as_chunks::<4>().0;
                Self::PageRequest { from, sums: Box::new(std::array::from_fn(|index| u32::from_le_bytes(sums[index]))) }
            }
            37 => {
                let (from, rest) = PagePosition::read(payload)?;
                let (next, records) = PagePosition::read(rest)?;
                Self::Page { from, next, records }
            }
            48 => Self::Map { payload },
            _ => return Ok(None),
        }))
    }
}

impl<'a> Ping<'a> {
    fn decode(payload: &'a [u8]) -> Result<Self, Error> {
        let (fixed, records) =
            payload.split_first_chunk::<PING>().ok_or(Error::Decode("a ping must have at least 27 bytes"))?;
        let (nonce, rest) = fixed.split_first_chunk().expect("27 is more than 4");
        let (root, rest) = rest.split_first_chunk().expect("23 is more than 16");
        let vitals = Vitals::from_bytes(rest.try_into().expect("23 less 16 is 7"));
        Ok(Self { nonce: u32::from_le_bytes(*nonce), root: u128::from_le_bytes(*root), vitals, records })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_gossip_message_round_trips_and_truncation_never_panics() {
        let ping = Ping {
            nonce: 7,
            root: 9 << 100,
            vitals: Vitals { load: 3, sessions: 70_000, draining: true },
            records: b"records",
        };
        let (lane, subject) = (Lane::Urgent, NodeId::from_bytes([3; 16]));
        let header = DataHeader { lane, serial: 1, start: (2, 3), cursor: 4, oldest: 5 };
        let ack = Acknowledgement { lane, epoch: 1, next: 2, echo: 3, bulk_echo: 0, is_full: true, received: [4; 32] };
        let messages = [
            Message::Ping(ping.clone()),
            Message::Ack(ping),
            Message::PingRequest { nonce: 1, subject: NodeId::from_bytes([3; 16]) },
            Message::Nack { nonce: 2 },
            Message::Gossip { records: b"r" },
            Message::Accuse { records: b"r" },
            Message::Leave { records: b"r" },
            Message::LeaveAck,
            Message::SyncRequest { sums: Box::new([5; 256]) },
            Message::SyncReply { more: true, buckets: [1; 32], records: b"r" },
            Message::SyncPush { records: b"r" },
            Message::PageRequest { from: PagePosition { pass: 1, id: subject }, sums: Box::new([5; PAGE_BUCKETS]) },
            Message::Page { from: PagePosition::START, next: PagePosition::END, records: b"r" },
            Message::Data { header, batches: b"b" },
            Message::Bulk { sent_at: 6, header, is_burst: false, batches: b"b" },
            Message::Bulk { sent_at: 6, header, is_burst: true, batches: b"b" },
            Message::ForwardedBurst { burst: b"b" },
            Message::RelayRequest { packet: b"p" },
            Message::Detoured { packet: b"p" },
            Message::RouteTest { stall: None },
            Message::RouteTest { stall: Some(7) },
            Message::RouteAck,
            Message::DataAck(ack),
            Message::DataAck(Acknowledgement { bulk_echo: 5, ..ack }),
            Message::RepairRequest(RepairRequest { origin: subject, epoch: 1, lane, from: 2 }),
            Message::Forwarded { batch: b"b" },
            Message::TagsRequest { subject, hash: [1; 32] },
            Message::Tags { subject, tags: b"t" },
            Message::Map { payload: b"m" },
            Message::StartsRequest,
            Message::Starts { starts: StreamPositions([(1, 2), (3, 4), (0, 0)]), records: b"r" },
            Message::Starts { starts: StreamPositions([(1, 2), (3, 4), (5, 6)]), records: b"r" },
            Message::TimedData {
                sent_at: 6,
                header: DataHeader { lane, serial: 1, start: (2, 3), cursor: 4, oldest: 5 },
                batches: b"b",
            },
        ];
        for message in messages {
            let bytes = message.encode();
            assert_eq!(Message::decode(message.kind(), &bytes), Ok(Some(message.clone())));
            for length in 0..bytes.len() {
                let _ = Message::decode(message.kind(), &bytes[..length]); // rejected, or a shorter message
            }
        }
        assert_eq!(Message::decode(200, b""), Ok(None));
    }
}
