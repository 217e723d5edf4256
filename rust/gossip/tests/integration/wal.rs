//! The log with every possible truncation and every flipped bit.

use palaver_gossip::{Error, LOG_HEAD, LogEndState, LogWriter, replay};
use proptest::prelude::*;

fn log(first_seq: u64, changes: &[Vec<u8>]) -> (Vec<u8>, Vec<usize>) {
    let mut writer = LogWriter::new(0x5EED, first_seq);
    let mut bytes = writer.head().to_vec();
    let mut ends = vec![bytes.len()];
    for (index, change) in changes.iter().enumerate() {
        assert_eq!(writer.frame(&mut bytes, index as u8, change).unwrap(), first_seq + index as u64);
        ends.push(bytes.len());
    }
    (bytes, ends)
}

fn changes() -> Vec<Vec<u8>> {
    vec![b"one".to_vec(), Vec::new(), vec![0; 40], b"four".to_vec()]
}

#[test]
fn a_truncated_wal_keeps_all_complete_frames_and_reports_a_torn_tail() {
    let (bytes, ends) = log(0, &changes());
    for length in 0..=bytes.len() {
        if length < LOG_HEAD {
            assert!(matches!(replay(&bytes[..length]), Err(Error::Decode(_))));
            continue;
        }
        let found = replay(&bytes[..length]).unwrap();
        let whole = ends.iter().filter(|&&end| end <= length).count() - 1;
        assert_eq!(found.frames.len(), whole, "cut at {length}");
        assert_eq!(found.valid_bytes, ends[whole]);
        let expected = if found.valid_bytes == length { LogEndState::Clean } else { LogEndState::Torn };
        assert_eq!(found.end, expected, "cut at {length}");
    }
}

#[test]
fn wal_reports_a_flipped_bit_as_corruption_or_in_the_last_frame_as_a_torn_tail() {
    let (bytes, ends) = log(0, &changes());
    for bit in 0..8 * bytes.len() {
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        if bit / 8 < LOG_HEAD {
            assert!(replay(&bad).is_err(), "bit {bit}");
            continue;
        }
        let found = replay(&bad).unwrap();
        let before = ends.iter().filter(|&&end| end <= bit / 8).count() - 1;
        assert_eq!(found.frames.len(), before, "bit {bit}");
        for (frame, change) in found.frames.iter().zip(changes()) {
            assert_eq!(frame.change, change);
        }
        let expected = if before + 1 < changes().len() { LogEndState::Corrupt } else { LogEndState::Torn };
        assert_eq!(found.end, expected, "bit {bit}");
    }
}

#[test]
fn wal_treats_trailing_zeros_as_a_torn_write_and_not_as_a_frame() {
    let (mut bytes, _) = log(0, &changes());
    bytes.extend_from_slice(&[0; 4096]);
    let found = replay(&bytes).unwrap();
    assert_eq!((found.frames.len(), found.end), (4, LogEndState::Torn));
}

#[test]
fn wal_recovery_does_not_mistake_an_embedded_frame_of_another_wal_for_its_own() {
    let mut inner = Vec::new();
    LogWriter::new(1, 1).frame(&mut inner, 0, b"planted").unwrap();
    let (bytes, ends) = log(0, &[inner]);
    let torn = &bytes[..ends[1] - 1];
    assert_eq!(replay(torn).unwrap().end, LogEndState::Torn);
}

#[test]
fn wal_rejects_an_oversized_entry() {
    let long = vec![0; LogWriter::MAX_CHANGE + 1];
    let mut writer = LogWriter::new(0, 0);
    let mut out = Vec::new();
    assert!(matches!(writer.frame(&mut out, 0, &long), Err(Error::TooLong { .. })));
    assert!(out.is_empty());
    assert_eq!(writer.frame(&mut out, 0, &long[1..]), Ok(0));
}

#[test]
fn wal_sequence_numbers_never_wrap_around() {
    let mut writer = LogWriter::new(0, u64::MAX);
    let mut out = Vec::new();
    assert!(matches!(writer.frame(&mut out, 0, b"x"), Err(Error::Full { .. })));
    assert!(out.is_empty());
}

proptest! {
    #[test]
    fn wal_with_trailing_garbage_keeps_its_valid_frames_and_reports_an_unclean_end(tail in prop::collection::vec(any::<u8>(), 0..200)) {
        let (mut bytes, _) = log(0, &changes());
        bytes.extend_from_slice(&tail);
        let found = replay(&bytes).unwrap();
        prop_assert_eq!(found.frames.len(), 4);
        prop_assert_eq!(found.end == LogEndState::Clean, tail.is_empty());
    }

    #[test]
    fn arbitrary_changes_round_trip_through_the_wal(changes in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..60), 0..20)) {
        let (bytes, _) = log(3, &changes);
        let found = replay(&bytes).unwrap();
        prop_assert!(found.frames.iter().map(|frame| frame.seq).eq(3..found.writer.next_seq()));
        prop_assert_eq!(found.frames.iter().map(|frame| frame.change.to_vec()).collect::<Vec<_>>(), changes);
        prop_assert_eq!(found.end, LogEndState::Clean);
    }
}
