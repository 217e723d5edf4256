//! Node ids: 16 bytes with a unique text form.

use std::fmt;
use std::hash::{BuildHasher, Hasher};
use std::str::FromStr;
use std::sync::LazyLock;

use blake3::hazmat::{ContextKey, HasherExt, hash_derive_key_context};

use crate::Error;

const LONG_NAME_CONTEXT: &str = "palaver 2026-12-01 node id of a long name";

/// Id of a node: the start of the BLAKE3 hash of its public key, or a short name padded with zeros.
///
/// A name of 1 to 15 characters from `A-Z a-z 0-9 . _ : -` is its own text form. Every other id is written as 32 lower-case hex digits.
/// Longer names are hashed ([`NodeId::of_long_name`]). Names only suit membership tables without signatures, because no public key hashes
/// to a name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId([u8; 16]);

impl NodeId {
    /// Maximum length in bytes of a name that is stored in the id itself, so that at least one zero byte of padding follows.
    pub const MAX_NAME: usize = 15;

    /// Maximum length of a hashed name, in characters.
    pub const MAX_TEXT: usize = 128;

    /// Create an id from its bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Return the id of the node with this public key.
    pub fn of_public_key(public_key: &[u8; 32]) -> Self {
        Self(hash128(public_key))
    }

    /// Return the id for a name that [`FromStr`] does not accept. It is a BLAKE3 hash with its own context (`derive_key`), so that it
    /// cannot equal the id of a key. The name cannot be recovered.
    pub fn of_long_name(text: &str) -> Result<Self, Error> {
        if !(1..=Self::MAX_TEXT).contains(&text.chars().count()) || text.chars().any(char::is_control) {
            return Err(Error::NodeId);
        }
        static CONTEXT: LazyLock<ContextKey> = LazyLock::new(|| hash_derive_key_context(LONG_NAME_CONTEXT));
        let hash = blake3::Hasher::new_from_context_key(&CONTEXT).update(text.as_bytes()).finalize();
        Ok(Self(*hash.as_bytes().first_chunk().expect("32 is more than 16")))
    }

    /// Return the id as bytes.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Return the short name that this id encodes, or None if the id is a hash.
    fn name(&self) -> Option<&str> {
        let length = self.0.iter().position(|&byte| byte == 0)?;
        let (name, padding) = self.0.split_at(length);
        if length == 0 || padding.iter().any(|&byte| byte != 0) || !name.iter().copied().all(in_name) {
            return None;
        }
        str::from_utf8(name).ok()
    }

    /// Call `with` with the text form, without a heap allocation.
    pub fn with_text<R>(&self, with: impl FnOnce(&str) -> R) -> R {
        if let Some(name) = self.name() {
            return with(name);
        }
        let mut hex = [0; 32];
        for (pair, byte) in hex.as_chunks_mut::<2>().0.iter_mut().zip(self.0) {
            pair[0] = HEX[usize::from(byte >> 4)];
            pair[1] = HEX[usize::from(byte & 15)];
        }
        with(str::from_utf8(&hex).expect("hex digits are ASCII"))
    }
}

/// Return the first 128 bits of the BLAKE3 hash, which are enough to identify data.
pub(crate) fn hash128(bytes: &[u8]) -> [u8; 16] {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("32 is more than 16")
}

const HEX: &[u8; 16] = b"0123456789abcdef";

/// Whether each byte may occur in a short name.
const IN_NAME: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0);
    while byte < 128_u8 {
        table[byte as usize] = byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b':' | b'-');
        byte += 1;
    }
    table
};

fn in_name(byte: u8) -> bool {
    IN_NAME[usize::from(byte)]
}

/// Parse lower-case hex digits. The loops have no branches and no tables, so that they become vector instructions.
#[inline]
fn parse_hex(text: &[u8; 32]) -> Option<[u8; 16]> {
    let (mut values, mut invalid) = ([0; 32], 0);
    for (value, byte) in values.iter_mut().zip(text) {
        let (digit, letter) = (byte.wrapping_sub(b'0'), byte.wrapping_sub(b'a'));
        invalid |= u8::from(digit > 9) & u8::from(letter > 5);
        *value = digit.min(letter.wrapping_add(10));
    }
    let pairs = values.as_chunks().0;
    let bytes = std::array::from_fn(|at| {
        let pair = u16::from_le_bytes(pairs[at]);
        (pair << 4 | pair >> 8) as u8
    });
    (invalid == 0).then_some(bytes)
}

impl FromStr for NodeId {
    type Err = Error;

    #[inline]
    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.as_bytes();
        if let Ok(digits) = text.try_into() {
            parse_hex(digits).map(Self).ok_or(Error::NodeId)
        } else if (1..=Self::MAX_NAME).contains(&text.len()) && text.iter().copied().all(in_name) {
            let mut id = [0; 16];
            id[..text.len()].copy_from_slice(text);
            Ok(Self(id))
        } else {
            Err(Error::NodeId)
        }
    }
}

impl TryFrom<&[u8]> for NodeId {
    type Error = Error;

    #[inline]
    fn try_from(bytes: &[u8]) -> Result<Self, Error> {
        bytes.try_into().map(Self).map_err(|_| Error::NodeIdLength(bytes.len()))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_text(|text| f.pad(text))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Hasher for 16-byte ids in hash tables: one folded multiplication with a random seed, so that nobody can generate keys that collide.
#[derive(Debug, Clone, Copy)]
pub struct IdHashBuilder {
    seed: u64,
}

impl IdHashBuilder {
    /// Create a hasher. The seed must come from the operating system.
    pub fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Return the hash of 16 bytes.
    #[inline]
    pub fn hash(&self, bytes: &[u8; 16]) -> u64 {
        let both = u128::from_le_bytes(*bytes);
        fold((both as u64) ^ self.seed, ((both >> 64) as u64) ^ MULTIPLIER)
    }
}

/// Mixing constant of the id hasher: the fractional digits of the golden ratio, as in splitmix64.
const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;

fn fold(a: u64, b: u64) -> u64 {
    let wide = u128::from(a ^ MULTIPLIER.rotate_left(32)) * u128::from(b | 1);
    (wide as u64) ^ ((wide >> 64) as u64)
}

impl BuildHasher for IdHashBuilder {
    type Hasher = IdHasher;

    fn build_hasher(&self) -> IdHasher {
        IdHasher(self.seed)
    }
}

/// State of [`IdHashBuilder`] for the standard collections.
#[derive(Debug)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.0 = fold(self.0, u64::from_le_bytes(word));
        }
    }

    fn write_usize(&mut self, length: usize) {
        self.0 = fold(self.0, length as u64);
    }

    fn finish(&self) -> u64 {
        fold(self.0, MULTIPLIER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_ids_round_trip_through_text() {
        for text in ["a", "node-1", "eu.west:1_b-234", "00112233445566778899aabbccddeeff"] {
            assert_eq!(text.parse::<NodeId>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn exactly_the_lower_case_hex_digits_parse_at_every_position() {
        for (byte, at) in (0..=u8::MAX).flat_map(|byte| (0..32).map(move |at| (byte, at))) {
            let mut text = [b'0'; 32];
            text[at] = byte;
            let value = HEX.iter().position(|digit| *digit == byte);
            assert_eq!(parse_hex(&text), value.map(|value| ((value as u128) << (4 * (31 - at))).to_be_bytes()));
        }
    }

    #[test]
    fn the_hex_form_of_a_short_node_name_parses_to_the_same_node_id() {
        let hex: NodeId = "61000000000000000000000000000000".parse().unwrap();
        assert_eq!(hex, "a".parse().unwrap());
        assert_eq!(hex.to_string(), "a");
    }

    #[test]
    fn the_node_id_of_a_long_name_collides_with_no_id_of_a_public_key_or_other_name() {
        let id = NodeId::of_long_name("signaling-node-eu-west-1").unwrap();
        assert_eq!(id.to_string().len(), 32);
        assert_eq!(id.as_bytes()[..], blake3::derive_key(LONG_NAME_CONTEXT, b"signaling-node-eu-west-1")[..16]);
        assert_ne!(id, NodeId::of_long_name("signaling-node-eu-west-2").unwrap());
        let key = *b"a text of 32 bytes, like any key";
        assert_ne!(NodeId::of_long_name(str::from_utf8(&key).unwrap()), Ok(NodeId::of_public_key(&key)));
        let long = "ü".repeat(128);
        assert!(NodeId::of_long_name(&long).is_ok());
        for text in ["", "a\n", &(long + "ü")] {
            assert_eq!(NodeId::of_long_name(text), Err(Error::NodeId), "{text:?}");
        }
    }

    #[test]
    fn malformed_node_ids_are_rejected() {
        let long = "g".repeat(32);
        for text in [
            "",
            "with space",
            "ümlaut",
            "0011223344556677",
            "eu.west:1_b-2345",
            long.as_str(),
            "A0112233445566778899aabbccddeeff",
        ] {
            assert_eq!(text.parse::<NodeId>(), Err(Error::NodeId), "{text}");
        }
    }
}
