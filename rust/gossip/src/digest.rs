//! Incremental hash of the membership table, with which two nodes find out whether their tables are equal.
//!
//! Each row has a fingerprint, the first 16 bytes of a keyed BLAKE3 hash of its gossiped data. 256 buckets, chosen by the first byte of the
//! id, contain the sums of the fingerprints modulo 2^128. The root is the sum of the buckets. The order of the rows does not matter.
//!
//! A single hash takes 77 ns, and sixteen together take 170 ns, because the processor computes them in parallel. So changed rows are queued
//! until there are sixteen, or until `hash_queued` is called. Until then, reads hash the few queued rows on the fly, so no result depends
//! on when the hashing is done.

use blake3::IncrementCounter;
use blake3::platform::Platform;

use crate::{NodeId, VersionedStatus};

/// Hash input for one member: id, incarnation, status and digest of its signed record, padded to one BLAKE3 block.
type HashInput = [u8; 64];

/// Maximum number of table rows waiting to be hashed: as many as AVX-512 hashes in parallel.
const LANES: usize = 16;

const KEY: &[u8; 32] = b"palaver membership digest v1 key";

/// Hash of each row of the membership table, with the sums of these hashes per bucket and in total.
#[derive(Debug, Clone)]
pub(crate) struct TableDigest {
    fingerprints: Vec<u128>,
    buckets: Box<[u128; 256]>,
    root: u128,
    rows: [u32; LANES],
    blocks: Box<[HashInput; LANES]>,
    queued: usize,
}

impl TableDigest {
    pub(crate) fn new() -> Self {
        Self {
            fingerprints: Vec::new(),
            buckets: Box::new([0; 256]),
            root: 0,
            rows: [0; LANES],
            blocks: Box::new([[0; 64]; LANES]),
            queued: 0,
        }
    }

    /// Add the hash of a member that was appended to the membership table.
    pub(crate) fn push(&mut self, id: &NodeId, precedence: VersionedStatus, record: &[u8; 16]) {
        let row = self.fingerprints.len();
        self.fingerprints.push(0); // contributes nothing until it is hashed
        self.change(row, id, precedence, record);
    }

    /// Queue a row of the membership table for rehashing, because the member's status or record has changed.
    pub(crate) fn change(&mut self, row: usize, id: &NodeId, precedence: VersionedStatus, record: &[u8; 16]) {
        let row = u32::try_from(row).expect("a row number has 32 bits");
        let waiting = &self.rows[..self.queued];
        let slot = waiting.iter().position(|&other| other == row).unwrap_or(self.queued);
        let block = &mut self.blocks[slot];
        block[..16].copy_from_slice(id.as_bytes());
        block[16..24].copy_from_slice(&precedence.bits().to_le_bytes());
        block[24..40].copy_from_slice(record);
        self.rows[slot] = row;
        self.queued = self.queued.max(slot + 1);
        if self.queued == LANES {
            self.hash_queued();
        }
    }

    /// Remove a member's hash, and move the last row into its place, as `Vec::swap_remove` does.
    pub(crate) fn swap_remove(&mut self, row: usize, id: &NodeId) {
        self.hash_queued();
        let bucket = &mut self.buckets[bucket_of(id.as_bytes())];
        *bucket = bucket.wrapping_sub(self.fingerprints[row]);
        self.root = self.root.wrapping_sub(self.fingerprints[row]);
        self.fingerprints.swap_remove(row);
    }

    /// Return the hash of the whole membership table: the sum of the hashes of all members.
    pub(crate) fn root(&self) -> u128 {
        self.hashed().fold(self.root, |sum, (_, old, new)| sum.wrapping_sub(old).wrapping_add(new))
    }

    /// Return the sum of the members' hashes in each of 256 buckets. The first byte of a member's id selects the bucket.
    pub(crate) fn buckets(&self) -> [u128; 256] {
        let mut buckets = *self.buckets;
        for (bucket, old, new) in self.hashed() {
            buckets[bucket] = buckets[bucket].wrapping_sub(old).wrapping_add(new);
        }
        buckets
    }

    /// Hash the rows that have changed since the last call, and update the sums.
    pub(crate) fn hash_queued(&mut self) {
        if self.queued == 0 {
            return;
        }
        let hashed: [_; LANES] = std::array::from_fn({
            let mut changes = self.hashed();
            move |_| changes.next()
        });
        for ((bucket, old, new), row) in hashed.into_iter().flatten().zip(self.rows) {
            self.buckets[bucket] = self.buckets[bucket].wrapping_sub(old).wrapping_add(new);
            self.root = self.root.wrapping_sub(old).wrapping_add(new);
            self.fingerprints[row as usize] = new;
        }
        self.queued = 0;
    }

    /// Return the bucket, the old hash and the new hash of each row that waits to be hashed.
    fn hashed(&self) -> impl Iterator<Item = (usize, u128, u128)> + '_ {
        let blocks = &self.blocks[..self.queued];
        let rows = self.rows.iter().map(|&row| self.fingerprints[row as usize]);
        blocks.iter().zip(rows).zip(fingerprints(blocks)).map(|((block, old), new)| (bucket_of(block), old, new))
    }
}

fn bucket_of(id: &[u8]) -> usize {
    usize::from(id[0])
}

/// Return the first half of `blake3::keyed_hash(KEY, block)` for up to sixteen blocks.
///
/// The blake3 crate has no documented way to hash several short inputs in parallel. The function used here is public but may change with a
/// minor version, so Cargo.toml pins the version. A test compares it with `keyed_hash`, which can replace it.
fn fingerprints(blocks: &[HashInput]) -> [u128; LANES] {
    const CHUNK_START: u8 = 1; // the flags of §2.2 of the BLAKE3 paper: one block is a whole chunk and the root
    const CHUNK_END_AND_ROOT: u8 = 2 | 8;
    const KEYED_HASH: u8 = 16;
    let mut inputs = [&[0; 64]; LANES];
    for (input, block) in inputs.iter_mut().zip(blocks) {
        *input = block;
    }
    let mut hashes = [0; 32 * LANES];
    if !blocks.is_empty() {
        Platform::detect().hash_many(
            &inputs[..blocks.len()],
            &blake3::platform::words_from_le_bytes_32(KEY),
            0,
            IncrementCounter::No,
            KEYED_HASH,
            CHUNK_START,
            CHUNK_END_AND_ROOT,
            &mut hashes,
        );
    }
    let (halves, _) = hashes.as_chunks();
    std::array::from_fn(|lane| u128::from_le_bytes(halves[2 * lane]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Status;

    fn naive(block: &HashInput) -> u128 {
        u128::from_le_bytes(*blake3::keyed_hash(KEY, block).as_bytes().first_chunk().unwrap())
    }

    proptest! {
        /// Rows are added, changed and removed, and the digest is read or settled at random times.
        #[test]
        fn the_incremental_membership_digest_equals_the_recomputed_one(
            script in prop::collection::vec((0_u8..8, any::<u8>(), 0_u64..9), 0..200),
        ) {
            let (mut digest, mut rows) = (TableDigest::new(), Vec::<(NodeId, HashInput)>::new());
            for (verb, which, incarnation) in script {
                let precedence = VersionedStatus::new(incarnation, Status::Alive).unwrap();
                let record = [incarnation as u8; 16];
                let block = |id: &NodeId| {
                    let block = [&id.as_bytes()[..], &precedence.bits().to_le_bytes(), &record, &[0; 24]].concat();
                    block.try_into().unwrap()
                };
                let row = usize::from(which) % rows.len().max(1);
                match verb {
                    0..3 => {
                        let id = NodeId::from_bytes([which; 16]);
                        digest.push(&id, precedence, &record);
                        rows.push((id, block(&id)));
                    }
                    3..7 if !rows.is_empty() => {
                        let id = rows[row].0;
                        digest.change(row, &id, precedence, &record);
                        rows[row].1 = block(&id);
                    }
                    7 if !rows.is_empty() => {
                        let (id, _) = rows.swap_remove(row);
                        digest.swap_remove(row, &id);
                    }
                    _ => {}
                }
                if which % 8 == 4 {
                    digest.hash_queued();
                }
                if which % 4 == 0 {
                    let mut buckets = [0_u128; 256];
                    for (id, block) in &rows {
                        let bucket = &mut buckets[bucket_of(id.as_bytes())];
                        *bucket = bucket.wrapping_add(naive(block));
                    }
                    prop_assert_eq!(digest.buckets(), buckets);
                    prop_assert_eq!(digest.root(), buckets.iter().fold(0, |sum, bucket| bucket.wrapping_add(sum)));
                }
            }
        }
    }

    #[test]
    fn parallel_digest_hashing_matches_the_keyed_hash_of_each_block() {
        let blocks: [HashInput; LANES] = std::array::from_fn(|lane| [lane as u8 * 7; 64]);
        for count in 0..=LANES {
            let expected = blocks[..count].iter().map(naive);
            assert!(fingerprints(&blocks[..count])[..count].iter().copied().eq(expected));
        }
    }
}
