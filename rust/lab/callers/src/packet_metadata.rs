//! Metadata in synthetic packets, from which the receiver computes loss and latency.

use std::time::{Duration, Instant};

const MARK: [u8; 4] = *b"call";
/// Offset of the metadata in bytes, behind a complete VP8 payload descriptor and the start of a key frame (RFC 7741).
const AT: usize = 16;
/// Minimum size of a payload with metadata, in bytes.
pub(crate) const SIZE: usize = AT + 4 + 2 + 4 + 2 + 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PacketMetadata {
    pub(crate) frame: u32,
    /// Simulcast layer; 0 is the lowest.
    pub(crate) layer: u8,
    pub(crate) is_key: bool,
    pub(crate) is_voice: bool,
    pub(crate) part: u8,
    pub(crate) parts: u8,
    /// Time of creation by the clock of this process.
    pub(crate) made: Duration,
}

impl PacketMetadata {
    pub(crate) fn write(&self, payload: &mut [u8]) {
        let place = &mut payload[AT..SIZE];
        place[..4].copy_from_slice(&MARK);
        place[4..6].copy_from_slice(&[self.layer, u8::from(self.is_key) | u8::from(self.is_voice) << 1]);
        place[6..10].copy_from_slice(&self.frame.to_be_bytes());
        place[10..12].copy_from_slice(&[self.part, self.parts]);
        place[12..].copy_from_slice(&(self.made.as_nanos() as u64).to_be_bytes());
    }

    /// Parse the metadata. Return None for other packets, such as padding.
    pub(crate) fn read(payload: &[u8]) -> Option<Self> {
        let place = payload.get(AT..SIZE)?.strip_prefix(&MARK)?;
        let (&[layer, flags], rest) = place.split_first_chunk()?;
        let (frame, rest) = rest.split_first_chunk()?;
        let (&[part, parts], made) = rest.split_first_chunk()?;
        Some(Self {
            frame: u32::from_be_bytes(*frame),
            layer,
            is_key: flags & 1 != 0,
            is_voice: flags & 2 != 0,
            part,
            parts,
            made: Duration::from_nanos(u64::from_be_bytes(made.try_into().ok()?)),
        })
    }
}

/// Start time of this process, to which all timestamps relate.
#[derive(Clone, Copy)]
pub(crate) struct Clock(pub(crate) Instant);

impl Clock {
    pub(crate) fn at(self, now: Instant) -> Duration {
        now.saturating_duration_since(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_in_synthetic_media_packets_round_trips_and_other_payloads_are_rejected() {
        let made = Duration::from_millis(5);
        let metadata =
            PacketMetadata { frame: 70_000, layer: 2, is_key: true, is_voice: false, part: 3, parts: 4, made };
        let mut payload = vec![0; SIZE];
        metadata.write(&mut payload);
        assert_eq!(PacketMetadata::read(&payload), Some(metadata));
        assert_eq!(PacketMetadata::read(&payload[1..]), None);
        assert_eq!(PacketMetadata::read(&[0; 200]), None);
    }
}
