//! Format of the write-ahead log, and its recovery after a crash.
//!
//! A log begins with a header: magic `PVWAL` and version (8 bytes), salt (8), number of the first frame (8), CRC-32 (4). Then follow
//! frames: length of the change (4), CRC-32 (4), number (8), kind (1), change. All numbers are little-endian. Every checksum includes the
//! salt, so that the content of a change cannot look like a valid frame.

use crate::Error;
use crate::record::read_u64;

/// Size of a log's header in bytes.
pub const LOG_HEAD: usize = 28;

const MAGIC: [u8; 8] = *b"PVWAL\0\0\x01";
const FRAME_HEAD: usize = 17;

/// Entry of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogFrame<'a> {
    /// Number of the entry. Consecutive entries have consecutive numbers.
    pub seq: u64,
    /// Type of the entry, which the caller defines.
    pub kind: u8,
    /// Payload of the entry.
    pub change: &'a [u8],
}

/// How a write-ahead log ends after its last valid frame: cleanly, with an incomplete write, or with corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogEndState {
    /// The file ends with the last valid frame.
    Clean,
    /// An incomplete frame from a crash. It was never acknowledged, and can be cut off.
    Torn,
    /// An invalid frame is followed by a valid one, so the disk has lost acknowledged changes.
    Corrupt,
}

/// Result of reading a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogContents<'a> {
    /// Valid frames from the start of the log.
    pub frames: Vec<LogFrame<'a>>,
    /// Size of the header and the valid frames in bytes.
    pub valid_bytes: usize,
    /// Whether the log ends cleanly after the valid frames, or with an incomplete write or corruption.
    pub end: LogEndState,
    /// Encoder for appending further frames to this log, with its salt and next sequence number.
    pub writer: LogWriter,
}

/// Encoder for the frames of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogWriter {
    salt: u64,
    next_seq: u64,
}

impl LogWriter {
    /// Maximum size of a change in bytes: 1 MiB.
    pub const MAX_CHANGE: usize = 1 << 20;

    /// Create the writer of a new log whose first frame has the number `first_seq`. The salt must be random.
    pub fn new(salt: u64, first_seq: u64) -> Self {
        Self { salt, next_seq: first_seq }
    }

    /// Return the file header for a new log: magic, salt, first sequence number and checksum. Call this before encoding any frame.
    pub fn head(&self) -> [u8; LOG_HEAD] {
        let mut head = [0; LOG_HEAD];
        head[..8].copy_from_slice(&MAGIC);
        head[8..16].copy_from_slice(&self.salt.to_le_bytes());
        head[16..24].copy_from_slice(&self.next_seq.to_le_bytes());
        let sum = checksum(self.salt, [&head[..24]]);
        head[24..].copy_from_slice(&sum.to_le_bytes());
        head
    }

    /// Return the number of the next frame.
    pub fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Encode `change` as the next log entry, and append the frame to `out`. Return the entry's sequence number.
    pub fn frame(&mut self, out: &mut Vec<u8>, kind: u8, change: &[u8]) -> Result<u64, Error> {
        Error::check_size("change", change.len(), Self::MAX_CHANGE)?;
        let length = change.len() as u32; // at most MAX_CHANGE
        let seq = self.next_seq;
        let Some(following) = seq.checked_add(1) else {
            return Err(Error::Full { what: "numbering of the log", limit: usize::MAX });
        };
        let start = out.len();
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&seq.to_le_bytes());
        out.push(kind);
        out.extend_from_slice(change);
        let sum = checksum(self.salt, without_checksum(&out[start..]));
        out[start + 4..start + 8].copy_from_slice(&sum.to_le_bytes());
        self.next_seq = following;
        Ok(seq)
    }
}

/// Read a log. Fails if the header is invalid, because then nothing in the log can be trusted.
pub fn replay(log: &[u8]) -> Result<LogContents<'_>, Error> {
    let head =
        log.first_chunk::<LOG_HEAD>().ok_or(Error::Decode("a write-ahead log must begin with a 28-byte header"))?;
    let salt = read_u64(head, 8);
    if head[..8] != MAGIC || checksum(salt, [&head[..24]]).to_le_bytes() != head[24..] {
        return Err(Error::Decode("the header of a write-ahead log is damaged or of another version"));
    }
    let mut writer = LogWriter::new(salt, read_u64(head, 16));
    let (mut frames, mut valid_bytes) = (Vec::new(), LOG_HEAD);
    while let Some(frame) = frame_at(salt, &log[valid_bytes..]).filter(|frame| frame.seq == writer.next_seq) {
        valid_bytes += FRAME_HEAD + frame.change.len();
        writer.next_seq = frame.seq.saturating_add(1);
        frames.push(frame);
    }
    let end = if valid_bytes == log.len() {
        LogEndState::Clean
    } else if contains_later_frame(salt, &log[valid_bytes..], writer.next_seq) {
        LogEndState::Corrupt
    } else {
        LogEndState::Torn
    };
    Ok(LogContents { frames, valid_bytes, end, writer })
}

/// Return the frame at the start of `bytes`, if it is valid.
fn frame_at(salt: u64, bytes: &[u8]) -> Option<LogFrame<'_>> {
    let head = bytes.first_chunk::<FRAME_HEAD>()?;
    let length = u32::from_le_bytes(head[..4].try_into().expect("4 bytes")) as usize;
    if length > LogWriter::MAX_CHANGE {
        return None;
    }
    let frame = bytes.get(..FRAME_HEAD + length)?;
    let is_valid = checksum(salt, without_checksum(frame)).to_le_bytes() == head[4..8];
    is_valid.then(|| LogFrame { seq: read_u64(head, 8), kind: head[16], change: &frame[FRAME_HEAD..] })
}

/// Return whether a valid frame numbered `next_seq` or higher starts anywhere in `bytes`. Such a frame after a damaged one shows
/// corruption, and not merely a write that a crash interrupted.
fn contains_later_frame(salt: u64, bytes: &[u8], next_seq: u64) -> bool {
    // There cannot be more frames than bytes. This cheap test avoids most checksums.
    let numbers = next_seq..=next_seq.saturating_add(bytes.len() as u64);
    (1..bytes.len().saturating_sub(FRAME_HEAD - 1))
        .any(|at| numbers.contains(&read_u64(bytes, at + 8)) && frame_at(salt, &bytes[at..]).is_some())
}

fn checksum<const PARTS: usize>(salt: u64, parts: [&[u8]; PARTS]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

/// Return the two parts of a frame that its checksum covers.
fn without_checksum(frame: &[u8]) -> [&[u8]; 2] {
    [&frame[..4], &frame[8..]]
}
