//! Entry of the shared map. An entry has the same form in memory and on the wire.
//!
//! | bytes | field |
//! |---|---|
//! | 8 | timestamp in microseconds |
//! | 2 | length of the key, plus 32,768 with a lease; 65,535 for a tombstone, and 65,534 for an expired entry |
//! | 4 | length of the rest |
//! | … | key, value and any [`Lease`]; or the [`KeyHash`] of an entry without a value |
//!
//! A lease has the time to live in milliseconds (8), and the writer's id (16) and epoch (8). Absent parts are zero. Numbers are big-endian.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::{Error, NodeId};

/// First 16 bytes of the BLAKE3 hash of a key.
pub(crate) type KeyHash = u128;

/// Id and epoch of one start of a member.
pub(crate) type Writer = (NodeId, u64);

const HEAD: usize = 14;
const LEASE_BYTES: usize = 32;
const TOMBSTONE: u16 = u16::MAX;
const EXPIRED: u16 = u16::MAX - 1;
const LEASED: u16 = 1 << 15;
const NO_WRITER: Writer = (NodeId::from_bytes([0; 16]), 0);

fn hash(bytes: &[u8]) -> u128 {
    u128::from_be_bytes(*blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

pub(crate) fn hash_key(key: &str) -> KeyHash {
    hash(key.as_bytes())
}

/// Conditions under which an entry ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    /// Age at which the entry expires, in milliseconds.
    pub(crate) ttl: Option<u64>,
    /// Member without which the entry does not exist.
    pub(crate) writer: Option<Writer>,
}

/// Form in which a holder sees the entries. The value is an index into digests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MapFormat {
    /// Form of Palaver 0.8, in which a leased or expired entry is a tombstone.
    #[default]
    Plain,
    Leases,
}

/// Kind of an entry, in the order of precedence at equal timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Permanent,
    Tombstone,
    Leased,
    Expired,
}

/// One write of a key. Of two writes of the same key, the greater one wins: by timestamp, then by kind, then by content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MapEntry(Arc<[u8]>);

impl Ord for MapEntry {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.timestamp(), self.kind(), &self.0).cmp(&(other.timestamp(), other.kind(), &other.0))
    }
}

impl PartialOrd for MapEntry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Entries of one message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MapBatch {
    pub(crate) entries: Vec<MapEntry>,
    /// Age of each entry in milliseconds. Empty unless a timestamp is from the future, or an entry has a time to live.
    pub(crate) ages: Vec<u64>,
}

impl MapEntry {
    /// Maximum size of a key, in bytes.
    pub const MAX_KEY: usize = 1 << 10;
    /// Maximum size of a value, in bytes.
    pub const MAX_VALUE: usize = 64 << 10;

    /// Create an entry, or a tombstone if there is no value.
    pub(crate) fn new(timestamp: u64, key: &str, value: Option<&[u8]>) -> Result<Self, Error> {
        Self::check_sizes(key.len(), value.map_or(0, <[u8]>::len))?;
        Ok(match value {
            Some(value) => Self::encode(timestamp, key.len() as u16, [key.as_bytes(), value, &[]]),
            None => Self::encode(timestamp, TOMBSTONE, [&hash_key(key).to_be_bytes(), &[], &[]]),
        })
    }

    fn encode(timestamp: u64, key_field: u16, [key, value, lease]: [&[u8]; 3]) -> Self {
        let rest = (key.len() + value.len() + lease.len()) as u32;
        let parts = [&timestamp.to_be_bytes()[..], &key_field.to_be_bytes(), &rest.to_be_bytes(), key, value, lease];
        Self(parts.concat().into())
    }

    /// Return an entry with the same timestamp, key and value, and this lease.
    pub(crate) fn with_lease(&self, lease: Lease) -> Self {
        let (id, epoch) = lease.writer.unwrap_or(NO_WRITER);
        let lease = [&lease.ttl.unwrap_or(0).to_be_bytes()[..], id.as_bytes(), &epoch.to_be_bytes()].concat();
        Self::encode(self.timestamp(), LEASED | self.key_field(), [self.key_bytes(), self.value(), &lease])
    }

    /// Return the tombstone of the same key and timestamp, which loses against a leased entry.
    pub(crate) fn to_tombstone(&self) -> Self {
        Self::encode(self.timestamp(), TOMBSTONE, [&self.key_hash().to_be_bytes(), &[], &[]])
    }

    /// Return the expired entry of the same key and timestamp, which wins against a leased entry.
    pub(crate) fn to_expired(&self) -> Self {
        Self::encode(self.timestamp(), EXPIRED, [&self.key_hash().to_be_bytes(), &[], &[]])
    }

    /// Return the entry in [`MapFormat::Plain`], or None if both formats are the same.
    pub(crate) fn to_plain(&self) -> Option<Self> {
        (self.kind() > Kind::Tombstone).then(|| self.to_tombstone())
    }

    fn check_sizes(key: usize, value: usize) -> Result<(), Error> {
        Error::check_size("key", key, Self::MAX_KEY)?;
        Error::check_size("value", value, Self::MAX_VALUE)
    }

    /// Parse a sequence of entries.
    pub(crate) fn decode_all(mut bytes: &[u8]) -> Result<Vec<Self>, Error> {
        const FORM: Error = Error::Decode("a map entry must have a header, and a key in UTF-8 or the hash of one");
        let mut entries = Vec::new();
        while !bytes.is_empty() {
            let &[.., a, b, c, d] = bytes.first_chunk::<HEAD>().ok_or(FORM)?;
            let length = HEAD.saturating_add(u32::from_be_bytes([a, b, c, d]) as usize);
            let entry = Self(bytes.split_off(..length).ok_or(FORM)?.into());
            if entry.has_value() {
                let content = entry.0.get(HEAD..length.saturating_sub(entry.lease_length())).ok_or(FORM)?;
                let (key, value) = content.split_at_checked(entry.key_length()).ok_or(FORM)?;
                str::from_utf8(key).map_err(|_| FORM)?;
                Self::check_sizes(key.len(), value.len())?;
            } else if length != HEAD + size_of::<KeyHash>() {
                return Err(FORM);
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn timestamp(&self) -> u64 {
        u64::from_be_bytes(*self.0.first_chunk().expect("an entry has a header"))
    }

    pub(crate) fn with_timestamp(&self, timestamp: u64) -> Self {
        Self([&timestamp.to_be_bytes(), &self.0[8..]].concat().into())
    }

    fn key_field(&self) -> u16 {
        u16::from_be_bytes([self.0[8], self.0[9]])
    }

    fn key_length(&self) -> usize {
        usize::from(self.key_field() & !LEASED)
    }

    fn lease_length(&self) -> usize {
        if self.kind() == Kind::Leased { LEASE_BYTES } else { 0 }
    }

    fn kind(&self) -> Kind {
        match self.key_field() {
            ..LEASED => Kind::Permanent,
            LEASED..EXPIRED => Kind::Leased,
            EXPIRED => Kind::Expired,
            TOMBSTONE => Kind::Tombstone,
        }
    }

    pub(crate) fn has_value(&self) -> bool {
        matches!(self.kind(), Kind::Permanent | Kind::Leased)
    }

    /// Return whether the entry has a value and no lease. Any other entry is a tombstone in [`MapFormat::Plain`].
    pub(crate) fn is_permanent(&self) -> bool {
        self.kind() == Kind::Permanent
    }

    pub(crate) fn lease(&self) -> Lease {
        if self.kind() != Kind::Leased {
            return Lease::default();
        }
        let bytes: &[u8; LEASE_BYTES] = self.0.last_chunk().expect("checked when the entry was created");
        let number = |at: usize| u64::from_be_bytes(std::array::from_fn(|index| bytes[at + index]));
        let writer = (NodeId::from_bytes(std::array::from_fn(|index| bytes[8 + index])), number(24));
        Lease { ttl: Some(number(0)).filter(|ttl| *ttl > 0), writer: (writer != NO_WRITER).then_some(writer) }
    }

    /// Return the key. Panics for an entry without a value, which never leaves this crate.
    pub fn key(&self) -> &str {
        str::from_utf8(self.key_bytes()).expect("checked when the entry was created")
    }

    pub(crate) fn key_bytes(&self) -> &[u8] {
        &self.0[HEAD..][..self.key_length()]
    }

    /// Return the value. Panics if the entry has none.
    pub fn value(&self) -> &[u8] {
        &self.0[HEAD + self.key_length()..self.0.len() - self.lease_length()]
    }

    /// Return the size of key and value in bytes, or 0 without a value.
    pub(crate) fn size(&self) -> usize {
        if self.has_value() { self.0.len() - HEAD - self.lease_length() } else { 0 }
    }

    pub(crate) fn key_hash(&self) -> KeyHash {
        if self.has_value() {
            hash(self.key_bytes())
        } else {
            u128::from_be_bytes(*self.0.last_chunk().expect("an entry without a value ends with a hash"))
        }
    }

    /// Return a hash of the whole entry.
    pub(crate) fn fingerprint(&self) -> u64 {
        hash(&self.0) as u64
    }
}
