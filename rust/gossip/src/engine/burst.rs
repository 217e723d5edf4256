//! Bursts: consecutive batches of broadcasts that share one signature. A burst travels over TCP.
//!
//! | bytes | field |
//! |---|---|
//! | 0–63 | the origin's signature of the BLAKE3 hash of the rest |
//! | 64–… | batches, each after its length (2) |
//!
//! Only the last batch has a key and a signature of its own, so that the newest batch of a lost origin can be gossiped in one datagram.

use std::sync::Arc;

use super::batch::{Batch, Proof};
use super::wire::split_batches;
use crate::signed_body::SignedBody;
use crate::{Error, KeyManager};

const CONTEXT: &[u8] = b"palaver burst v1\0";
/// Size of the signature at the start of a burst, in bytes.
pub(super) const SIGNATURE: usize = 64;
/// Maximum number of batches in a burst. The largest message fits into one burst.
pub(super) const MAX_BATCHES: u64 = 96;

/// Return the signature of a burst's encoded batches.
pub(super) fn sign(keys: &KeyManager, batches: &[u8]) -> [u8; SIGNATURE] {
    *SignedBody::sign(CONTEXT, keys, blake3::hash(batches).as_bytes()).signature()
}

/// Parse the burst from `start` to the end of a packet's payload, and check its structure. The batches share the payload. No signature
/// is checked.
pub(super) fn decode(payload: &Arc<[u8]>, start: usize) -> Result<Vec<Batch>, Error> {
    const FORM: Error = Error::Decode("a burst must have a signature, and 1 to 96 consecutive batches of one log");
    let (mut batches, mut offset) = (Vec::<Batch>::with_capacity(MAX_BATCHES as usize), start + SIGNATURE);
    for encoded in split_batches(payload.get(offset..).ok_or(FORM)?) {
        let range = offset + 2..offset + 2 + encoded?.len();
        offset = range.end;
        let proof = if offset == payload.len() { Proof::Signature } else { Proof::Burst { start: start as u8 } };
        let batch = Batch::decode_part(Arc::clone(payload), range, proof)?;
        let follows =
            |last: &Batch| (last.epoch, last.lane, last.number + 1) == (batch.epoch, batch.lane, batch.number);
        if batches.len() as u64 == MAX_BATCHES || !batches.last().is_none_or(follows) {
            return Err(FORM);
        }
        batches.push(batch);
    }
    if batches.is_empty() { Err(FORM) } else { Ok(batches) }
}

/// Return key, hash and signature of a burst that [`decode`] has accepted.
pub(super) fn signed_body(burst: &[u8]) -> SignedBody {
    let (signature, batches) = burst.split_at(SIGNATURE);
    let last = split_batches(batches).flatten().last().expect("a decoded burst has a batch");
    SignedBody::unchecked(CONTEXT, &[&last[..32], blake3::hash(batches).as_bytes(), signature].concat())
}

#[cfg(test)]
mod tests {
    use super::super::batch::Lane;
    use super::super::outgoing_log::OutgoingLog;
    use super::*;
    use crate::Time;
    use crate::record::damaged;

    fn burst_of(message: &[u8]) -> Vec<u8> {
        let (mut log, now, mut bytes) = (OutgoingLog::new(7, Lane::Ordinary), Time::new(0.0).unwrap(), Vec::new());
        log.append(message, now);
        log.close_batch(now);
        log.write_bulk(0, &KeyManager::from_seed(&[1; 32]), true, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn the_largest_broadcast_round_trips_through_one_burst_whose_signatures_are_valid() {
        let message: Vec<u8> = (0..1 << 16).map(|index| (index % 251) as u8).collect();
        let bytes = burst_of(&message);
        let batches = decode(&[&[0; 49], &bytes[..]].concat().into(), 49).unwrap();
        assert!(batches[0].burst() == Some(&bytes[..]));
        let fragments = batches.iter().flat_map(Batch::fragments);
        assert!(fragments.flat_map(|fragment| fragment.bytes).eq(&message));
        assert!(SignedBody::verify_all(&[&signed_body(&bytes), &batches.last().unwrap().signed_body()]));
    }

    #[test]
    fn a_corrupted_burst_fails_parsing_or_signature_verification() {
        for bytes in damaged(&burst_of(&[3; 1_000])).step_by(23) {
            assert!(decode(&bytes[..].into(), 0).is_err() || !SignedBody::verify_all(&[&signed_body(&bytes)]));
        }
    }
}
