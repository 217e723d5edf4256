//! File formats of the state that survives a restart: the membership snapshot, and the highest reserved incarnation number.

use crate::record::read_u64;
use crate::{Error, MAX_INCARNATION};

const MAGIC: [u8; 8] = *b"PVSTATE\x01";
const HEAD: usize = 24;
const SUM: usize = 32;

/// Membership snapshot on disk, with the number of the last write-ahead log entry that it includes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedState {
    /// Encoded membership table, from `MembershipTable::snapshot_bytes`.
    pub snapshot: Vec<u8>,
    /// Number of the last log entry that the snapshot includes.
    pub seq: u64,
}

impl SavedState {
    /// Encode the file: magic and version (8 bytes), seq (8), length (8), snapshot, BLAKE3 of all before (32).
    pub fn encode(&self) -> Vec<u8> {
        let mut file = Vec::with_capacity(HEAD + self.snapshot.len() + SUM);
        file.extend_from_slice(&MAGIC);
        file.extend_from_slice(&self.seq.to_le_bytes());
        file.extend_from_slice(&(self.snapshot.len() as u64).to_le_bytes());
        file.extend_from_slice(&self.snapshot);
        let sum = blake3::hash(&file);
        file.extend_from_slice(sum.as_bytes());
        file
    }

    /// Parse a file in the format of `encode`. Fails if any byte has changed.
    pub fn decode(file: &[u8]) -> Result<Self, Error> {
        const DAMAGED: Error = Error::Decode("a saved state is damaged or of another version");
        let (body, sum) = file.split_last_chunk::<SUM>().ok_or(DAMAGED)?;
        if body.len() < HEAD || body[..8] != MAGIC || blake3::hash(body).as_bytes() != sum {
            return Err(DAMAGED);
        }
        if read_u64(body, 16) != (body.len() - HEAD) as u64 {
            return Err(DAMAGED);
        }
        Ok(Self { snapshot: body[HEAD..].to_vec(), seq: read_u64(body, 8) })
    }
}

/// Number of incarnation numbers that one disk write reserves in advance, so that refutations rarely wait for the disk.
pub const INCARNATIONS_RESERVED: u64 = 1024;

/// Return the incarnation number to start with: above the reserved `ceiling`, and at least 2^16 × Unix time in case the disk was lost.
/// Fails if no incarnation is left, or the clock is out of range.
pub fn first_incarnation(ceiling: Option<u64>, unix_seconds: u64) -> Result<u64, Error> {
    if unix_seconds > MAX_INCARNATION >> 16 {
        return Err(Error::UnixTime);
    }
    let above = ceiling.map_or(0, |ceiling| ceiling.saturating_add(1));
    if above > MAX_INCARNATION {
        return Err(Error::NoIncarnation);
    }
    Ok(above.max(unix_seconds << 16))
}

/// Return the new highest reserved incarnation to persist before `incarnation` is used, or None if `written` already covers it.
pub fn ceiling_for(incarnation: u64, written: Option<u64>) -> Result<Option<u64>, Error> {
    if incarnation > MAX_INCARNATION {
        return Err(Error::Incarnation);
    }
    if written.is_some_and(|ceiling| incarnation <= ceiling) {
        return Ok(None);
    }
    Ok(Some((incarnation + INCARNATIONS_RESERVED).min(MAX_INCARNATION)))
}

/// Encode the file with the highest reserved incarnation: the number and its CRC-32.
pub fn encode_ceiling(ceiling: u64) -> [u8; 12] {
    let mut file = [0; 12];
    file[..8].copy_from_slice(&ceiling.to_le_bytes());
    file[8..].copy_from_slice(&crc32fast::hash(&ceiling.to_le_bytes()).to_le_bytes());
    file
}

/// Parse a file in the format of [`encode_ceiling`].
pub fn decode_ceiling(file: &[u8]) -> Result<u64, Error> {
    const DAMAGED: Error =
        Error::Decode("the incarnation file is damaged; remove it to derive the incarnation from the clock");
    let file: &[u8; 12] = file.try_into().map_err(|_| DAMAGED)?;
    let ceiling = read_u64(file, 0);
    if encode_ceiling(ceiling) == *file && ceiling <= MAX_INCARNATION { Ok(ceiling) } else { Err(DAMAGED) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::damaged;

    #[test]
    fn saved_node_state_round_trips_and_corruption_is_detected() {
        let state = SavedState { snapshot: b"records".to_vec(), seq: 9 };
        let file = state.encode();
        assert_eq!(SavedState::decode(&file), Ok(state));
        for bad in damaged(&file) {
            assert!(SavedState::decode(&bad).is_err(), "{bad:02x?}");
        }
    }

    #[test]
    fn the_persisted_upper_bound_on_incarnations_round_trips_and_corruption_is_detected() {
        let file = encode_ceiling(77);
        assert_eq!(decode_ceiling(&file), Ok(77));
        for bad in damaged(&file) {
            assert!(decode_ceiling(&bad).is_err(), "{bad:02x?}");
        }
    }

    #[test]
    fn incarnations_increase_across_any_crashes_and_clock_changes() {
        let mut written = None;
        let mut last = None;
        let mut rng = crate::rng::Rng::new(3);
        for _ in 0..2_000 {
            let clock = rng.below(2_000) as u64; // may go back
            let first = first_incarnation(written, clock).unwrap();
            assert!(last.is_none_or(|last| first > last));
            for incarnation in first..first + rng.below(3_000) as u64 {
                written = ceiling_for(incarnation, written).unwrap().or(written);
                last = Some(incarnation); // used only after it is reserved
            }
        }
    }

    #[test]
    fn the_first_incarnation_without_saved_state_comes_from_the_clock() {
        assert_eq!(first_incarnation(None, 1_700_000_000), Ok(1_700_000_000 << 16));
        assert_eq!(first_incarnation(None, MAX_INCARNATION >> 16), Ok((MAX_INCARNATION >> 16) << 16));
        assert_eq!(first_incarnation(None, (MAX_INCARNATION >> 16) + 1), Err(Error::UnixTime));
    }

    #[test]
    fn a_node_never_reuses_the_maximum_incarnation_number_after_a_restart() {
        assert_eq!(first_incarnation(Some(MAX_INCARNATION - 1), 0), Ok(MAX_INCARNATION));
        assert_eq!(ceiling_for(MAX_INCARNATION, Some(MAX_INCARNATION - 1)), Ok(Some(MAX_INCARNATION)));
        assert_eq!(first_incarnation(Some(MAX_INCARNATION), 0), Err(Error::NoIncarnation));
        assert_eq!(ceiling_for(MAX_INCARNATION + 1, None), Err(Error::Incarnation));
        assert_eq!(ceiling_for(u64::MAX, Some(MAX_INCARNATION)), Err(Error::Incarnation));
    }
}
