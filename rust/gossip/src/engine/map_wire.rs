//! Messages of the shared map, which are the payload of packets of type 48, and their division into datagrams.
//!
//! A message has a kind (1), a [`MapHeader`] (25) and a body. Numbers are little-endian.
//!
//! | kind | name | body |
//! |---|---|---|
//! | 0 | closed | – |
//! | 1 | compare | – |
//! | 2 | root | – |
//! | 3 | receipt request | – |
//! | 4 | receipt | – |
//! | 5 | push | entries |
//! | 6 | sums request | request id (8) |
//! | 7 | sums | request id (8), 256 bucket sums (8 each) |
//! | 8 | page request | request id (8), bucket bits (32), first and last key hash (16 each), known fingerprints (8 each) |
//! | 9 | page | request id (8), last key hash that the page covers (16), entries |
//! | 10 | search | id of a founder that has left (16), remaining seconds (8) |
//!
//! The header's first byte has its flags in the order of the fields, from the lowest bit. With the
//! highest bit, the entries are preceded by their number (8) and their ages (8 each).
//!
//! A fragment has the kind 255, the id of its message (8), its index and the number of fragments (1 each), and a part of the message.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use crate::map_entry::{KeyHash, MapBatch, MapEntry, MapFormat};
use crate::map_replica::{BUCKETS, BucketSet};
use crate::{Error, NodeId};

pub(super) const FRAGMENT: u8 = 255;
const HAS_AGES: u8 = 1 << 7;
const FRAGMENT_HEAD: usize = 11;
/// Maximum size of the part of a message in one fragment, in bytes.
const MAX_FRAGMENT: usize = 1_200;
/// Maximum number of messages that wait for further fragments. The oldest is dropped first.
const MAX_INCOMPLETE: usize = 16;
const FORM: Error = Error::Decode("a message of the shared map has the wrong length, or an empty range");

/// State of the sender, which accompanies every message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are the flags of the format")]
pub(super) struct MapHeader {
    pub(super) is_loaded: bool,
    /// Whether the sender understands the ages of entries. Holders without this flag are refused.
    pub(super) reads_ages: bool,
    /// Whether the sender has a fixed address and no seeds.
    pub(super) is_founder: bool,
    pub(super) is_leaving: bool,
    /// Format of the message's entries and digests. The flag is set unless the sender or the receiver knows no leases.
    pub(super) format: MapFormat,
    /// Whether the sender's copy is incomplete, and no member that it can reach could complete the copy.
    pub(super) has_lost_source: bool,
    pub(super) root: u64,
    /// Number of the sender's pushes.
    pub(super) pushes: u64,
    /// Number of the receiver's pushes whose entries the sender has.
    pub(super) received: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MapMessage {
    Closed,
    Compare,
    Root,
    ReceiptRequest,
    Receipt,
    Push(MapBatch),
    SumsRequest { id: u64 },
    Sums { id: u64, sums: Vec<u64> },
    PageRequest { id: u64, buckets: BucketSet, range: RangeInclusive<KeyHash>, known: Vec<u64> },
    Page { id: u64, last: KeyHash, entries: MapBatch },
    Search { founder: NodeId, seconds: u64 },
}

fn read<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], Error> {
    let (field, rest) = bytes.split_first_chunk().ok_or(FORM)?;
    *bytes = rest;
    Ok(*field)
}

fn read_number(bytes: &mut &[u8]) -> Result<u64, Error> {
    read(bytes).map(u64::from_le_bytes)
}

fn read_hash(bytes: &mut &[u8]) -> Result<KeyHash, Error> {
    read(bytes).map(KeyHash::from_le_bytes)
}

fn read_numbers(bytes: &mut &[u8], count: usize) -> Result<Vec<u64>, Error> {
    (0..count).map(|_| read_number(bytes)).collect()
}

fn write_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
}

/// Append entries to the message in `out`, and flag any ages in its header.
fn write_entries(out: &mut Vec<u8>, batch: &MapBatch, format: MapFormat) {
    out.reserve(encoded_size(batch));
    if !batch.ages.is_empty() {
        out[1] |= HAS_AGES;
        write_numbers(out, &[batch.ages.len() as u64]);
        write_numbers(out, &batch.ages);
    }
    for entry in &batch.entries {
        let plain = if format == MapFormat::Plain { entry.to_plain() } else { None };
        out.extend_from_slice(plain.as_ref().unwrap_or(entry).as_bytes());
    }
}

fn read_entries(bytes: &mut &[u8], flags: u8) -> Result<MapBatch, Error> {
    let count = if flags & HAS_AGES == 0 { 0 } else { read_number(bytes)? as usize };
    let (ages, entries) = (read_numbers(bytes, count)?, MapEntry::decode_all(bytes)?);
    if count == 0 || count == entries.len() { Ok(MapBatch { entries, ages }) } else { Err(FORM) }
}

pub(super) fn encoded_size(batch: &MapBatch) -> usize {
    batch.entries.iter().map(|entry| entry.as_bytes().len()).sum::<usize>() + 8 * batch.ages.len()
}

impl MapMessage {
    fn kind(&self) -> u8 {
        match self {
            Self::Closed => 0,
            Self::Compare => 1,
            Self::Root => 2,
            Self::ReceiptRequest => 3,
            Self::Receipt => 4,
            Self::Push(_) => 5,
            Self::SumsRequest { .. } => 6,
            Self::Sums { .. } => 7,
            Self::PageRequest { .. } => 8,
            Self::Page { .. } => 9,
            Self::Search { .. } => 10,
        }
    }

    pub(super) fn encode(&self, header: MapHeader) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        let flags = [
            header.is_loaded,
            header.reads_ages,
            header.is_founder,
            header.is_leaving,
            header.format == MapFormat::Leases,
            header.has_lost_source,
        ];
        out.extend([self.kind(), flags.into_iter().rfold(0, |bits, flag| bits << 1 | u8::from(flag))]);
        write_numbers(&mut out, &[header.root, header.pushes, header.received]);
        match self {
            Self::Closed | Self::Compare | Self::Root | Self::ReceiptRequest | Self::Receipt => {}
            Self::Push(entries) => write_entries(&mut out, entries, header.format),
            Self::SumsRequest { id } => out.extend(id.to_le_bytes()),
            Self::Sums { id, sums } => {
                out.extend(id.to_le_bytes());
                write_numbers(&mut out, sums);
            }
            Self::PageRequest { id, buckets, range, known } => {
                out.extend(id.to_le_bytes());
                out.extend(buckets);
                out.extend(range.start().to_le_bytes());
                out.extend(range.end().to_le_bytes());
                write_numbers(&mut out, known);
            }
            Self::Page { id, last, entries } => {
                out.extend(id.to_le_bytes());
                out.extend(last.to_le_bytes());
                write_entries(&mut out, entries, header.format);
            }
            Self::Search { founder, seconds } => {
                out.extend(founder.as_bytes());
                out.extend(seconds.to_le_bytes());
            }
        }
        out
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<(MapHeader, Self), Error> {
        let rest = &mut bytes;
        let [kind, flags] = read(rest)?;
        let (root, pushes, received) = (read_number(rest)?, read_number(rest)?, read_number(rest)?);
        let message = match kind {
            0 => Self::Closed,
            1 => Self::Compare,
            2 => Self::Root,
            3 => Self::ReceiptRequest,
            4 => Self::Receipt,
            5 => Self::Push(read_entries(rest, flags)?),
            6 => Self::SumsRequest { id: read_number(rest)? },
            7 => Self::Sums { id: read_number(rest)?, sums: read_numbers(rest, BUCKETS)? },
            8 => {
                let (id, buckets, range) = (read_number(rest)?, read(rest)?, read_hash(rest)?..=read_hash(rest)?);
                if range.is_empty() {
                    return Err(FORM);
                }
                let count = rest.len().div_ceil(8);
                Self::PageRequest { id, buckets, range, known: read_numbers(rest, count)? }
            }
            9 => Self::Page { id: read_number(rest)?, last: read_hash(rest)?, entries: read_entries(rest, flags)? },
            10 => Self::Search { founder: NodeId::from_bytes(read(rest)?), seconds: read_number(rest)? },
            _ => return Err(Error::Decode("a message of the shared map has an unknown kind")),
        };
        let [is_loaded, reads_ages, is_founder, is_leaving, has_leases, has_lost_source] =
            [1, 2, 4, 8, 16, 32].map(|bit| flags & bit != 0);
        let format = if has_leases { MapFormat::Leases } else { MapFormat::Plain };
        Ok((
            MapHeader {
                is_loaded,
                reads_ages,
                is_founder,
                is_leaving,
                format,
                has_lost_source,
                root,
                pushes,
                received,
            },
            message,
        ))
    }
}

/// Divide a message into fragments of at most `size` bytes. A page with the largest entry needs fewer than 256 of the smallest size.
pub(super) fn fragments(message: &[u8], id: u64, size: usize) -> impl Iterator<Item = Vec<u8>> {
    let parts = message.chunks((size - FRAGMENT_HEAD).min(MAX_FRAGMENT));
    let count = parts.len() as u8;
    parts.zip(0..count).map(move |(part, index)| [&[FRAGMENT][..], &id.to_le_bytes(), &[index, count], part].concat())
}

#[derive(Debug, Clone)]
struct IncompleteMessage {
    sender: NodeId,
    id: u64,
    parts: BTreeMap<u8, Vec<u8>>,
}

/// Fragments of the latest incomplete messages.
#[derive(Debug, Clone, Default)]
pub(super) struct Reassembly(VecDeque<IncompleteMessage>);

impl Reassembly {
    /// Store a fragment without its kind, and return the message if the fragment completes one.
    pub(super) fn add(&mut self, sender: NodeId, mut fragment: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let (id, [index, count]) = (read_number(&mut fragment)?, read(&mut fragment)?);
        Error::check_size("fragment", fragment.len(), MAX_FRAGMENT)?;
        let position = self.0.iter().position(|message| (message.sender, message.id) == (sender, id));
        let mut parts = position.and_then(|at| self.0.remove(at)).map(|message| message.parts).unwrap_or_default();
        parts.insert(index, fragment.to_vec());
        if parts.len() >= usize::from(count) {
            return Ok(Some(parts.into_values().collect::<Vec<_>>().concat()));
        }
        self.0.push_front(IncompleteMessage { sender, id, parts });
        self.0.truncate(MAX_INCOMPLETE);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map_entry::Lease;
    use crate::{MapHandle, MapTime, Time};

    #[test]
    fn every_map_message_round_trips_and_damage_never_panics() {
        let format = MapFormat::Leases;
        let header = MapHeader {
            is_loaded: true,
            is_founder: true,
            format,
            root: 1,
            pushes: 2,
            received: 3,
            ..MapHeader::default()
        };
        let entry = MapEntry::new(4, "käy", Some(b"value")).unwrap();
        let leased = entry.with_lease(Lease { ttl: Some(u64::MAX), writer: None });
        let entries = vec![leased, entry.to_expired(), entry, MapEntry::new(5, "", None).unwrap()];
        let time = MapTime { now: Time::ZERO, unix_micros: 0 };
        let messages = [
            MapMessage::Closed,
            MapMessage::Compare,
            MapMessage::Root,
            MapMessage::ReceiptRequest,
            MapMessage::Receipt,
            MapMessage::Push(MapBatch { entries: entries.clone(), ages: vec![12, 13, 14, u64::MAX] }),
            MapMessage::SumsRequest { id: 6 },
            MapMessage::Sums { id: 6, sums: vec![7; BUCKETS] },
            MapMessage::PageRequest { id: 6, buckets: [255; 32], range: 8..=9, known: vec![10, 11] },
            MapMessage::Page { id: 6, last: 9, entries: MapBatch { entries, ages: Vec::new() } },
        ];
        let handle = MapHandle::default();
        let mut replica = handle.lock();
        for message in messages {
            let bytes = message.encode(header);
            assert_eq!(MapMessage::decode(&bytes), Ok((header, message)));
            for at in 0..bytes.len().min(200) {
                let _ = MapMessage::decode(&bytes[..at]); // rejected, or a shorter message
                let mut damaged = bytes.clone();
                damaged[at] ^= 0x81;
                match MapMessage::decode(&damaged) {
                    Ok((_, MapMessage::Push(entries))) => assert!(!replica.merge(entries, time).has_overflowed),
                    Ok((_, MapMessage::PageRequest { buckets, range, .. })) => {
                        assert!(replica.scan(buckets, range.clone(), format).all(|(hash, ..)| range.contains(&hash)));
                    }
                    _ => {}
                }
            }
        }
        assert!(replica.entries("").iter().all(|entry| replica.get(entry.key()).as_ref() == Some(entry)));
    }
}
