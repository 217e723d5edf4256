//! Entry of the shared map. An entry has the same form in memory and on the wire.
//!
//! | bytes | field |
//! |---|---|
//! | 8 | timestamp in microseconds |
//! | 2 | length of the key, or 65,535 for a tombstone |
//! | 4 | length of the rest |
//! | … | key and value, or the [`KeyHash`] of a tombstone |
//!
//! Numbers are big-endian, so the entry with the greater bytes has the later timestamp, and the contents break a tie.

use std::sync::Arc;

use crate::Error;

/// First 16 bytes of the BLAKE3 hash of a key.
pub(crate) type KeyHash = u128;

const HEAD: usize = 14;
const TOMBSTONE: u16 = u16::MAX;

fn hash(bytes: &[u8]) -> u128 {
    u128::from_be_bytes(*blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

pub(crate) fn hash_key(key: &str) -> KeyHash {
    hash(key.as_bytes())
}

/// One write of a key. Of two writes of the same key, the greater one wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapEntry(Arc<[u8]>);

/// Entries of one message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MapBatch {
    pub(crate) entries: Vec<MapEntry>,
    /// Age of each entry in milliseconds. Empty unless a timestamp is from the future.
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
        let encode = |key_length: u16, key: &[u8], value: &[u8]| {
            let rest = (key.len() + value.len()) as u32;
            let parts = [&timestamp.to_be_bytes()[..], &key_length.to_be_bytes(), &rest.to_be_bytes(), key, value];
            Self(parts.concat().into())
        };
        Ok(match value {
            Some(value) => encode(key.len() as u16, key.as_bytes(), value),
            None => encode(TOMBSTONE, &hash_key(key).to_be_bytes(), &[]),
        })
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
            if !entry.is_tombstone() {
                let (key, value) = entry.0[HEAD..].split_at_checked(entry.key_length()).ok_or(FORM)?;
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

    fn key_length(&self) -> usize {
        usize::from(u16::from_be_bytes([self.0[8], self.0[9]]))
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.key_length() == usize::from(TOMBSTONE)
    }

    /// Return the key. Panics for a tombstone, which never leaves this crate.
    pub fn key(&self) -> &str {
        str::from_utf8(&self.0[HEAD..][..self.key_length()]).expect("checked when the entry was created")
    }

    /// Return the value. Panics for a tombstone.
    pub fn value(&self) -> &[u8] {
        &self.0[HEAD + self.key_length()..]
    }

    /// Return the size of key and value in bytes, or 0 for a tombstone.
    pub(crate) fn size(&self) -> usize {
        if self.is_tombstone() { 0 } else { self.0.len() - HEAD }
    }

    pub(crate) fn key_hash(&self) -> KeyHash {
        if self.is_tombstone() {
            u128::from_be_bytes(*self.0.last_chunk().expect("a tombstone ends with a hash"))
        } else {
            hash(&self.0[HEAD..][..self.key_length()])
        }
    }

    /// Return a hash of the whole entry.
    pub(crate) fn fingerprint(&self) -> u64 {
        hash(&self.0) as u64
    }
}
