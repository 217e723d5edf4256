//! Fast path for complete, unfragmented WebSocket data frames, which are most client traffic. `FrameParser` handles all other frames.

use crate::FastPathOutcome;
use crate::frame_parser::{BINARY, FrameHeader, unmask};

/// Masked, unfragmented data frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientFrame<'a> {
    mask: [u8; 4],
    masked: &'a [u8],
}

impl<'a> ClientFrame<'a> {
    /// Parse the frame at the start of `bytes`. Return it with its total length, or None if it is incomplete, has another opcode, is larger
    /// than `max_payload` or 64 KiB, or is invalid.
    pub fn read(bytes: &'a [u8], opcode: u8, max_payload: usize) -> Option<(Self, usize)> {
        let head = FrameHeader::read(bytes).ok()??;
        if !head.is_final || head.opcode != opcode || head.size > max_payload.min(usize::from(u16::MAX)) {
            return None;
        }
        let end = head.length + head.size;
        Some((Self { mask: head.mask, masked: bytes.get(head.length..end)? }, end))
    }

    /// Return the size of the payload in bytes.
    pub fn size(&self) -> usize {
        self.masked.len()
    }

    /// Write the unmasked payload to `into`, which must have its size.
    pub fn unmask(&self, into: &mut [u8]) {
        into.copy_from_slice(self.masked);
        unmask(into, self.mask, 0);
    }
}

/// Return whether `bytes` begin with a valid first fragment of a message, or with an incomplete frame.
pub fn starts_with_partial_message(bytes: &[u8]) -> bool {
    FrameHeader::read(bytes)
        .is_ok_and(|head| head.is_none_or(|head| !head.is_final || head.size > bytes.len() - head.length))
}

/// Return whether a payload needs no UTF-8 validation, because it is binary or ASCII.
pub fn is_plain(opcode: u8, payload: &[u8]) -> bool {
    opcode == BINARY || payload.is_ascii()
}

/// Totals of the WebSocket frames that [`process_frames`] has consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessedFrameTotals {
    /// Total size of the frames in bytes.
    pub bytes: usize,
    /// Number of messages.
    pub messages: usize,
    /// Total size of the payloads in bytes.
    pub payload: usize,
}

/// Pass each complete WebSocket frame at the start of `bytes` to `take`. Stop at the first frame that needs the slow path.
///
/// # Errors
/// Any error that `take` returns.
pub fn process_frames<E>(
    bytes: &[u8],
    opcode: u8,
    max_payload: usize,
    mut take: impl FnMut(ClientFrame<'_>) -> Result<FastPathOutcome, E>,
) -> Result<ProcessedFrameTotals, E> {
    let mut totals = ProcessedFrameTotals::default();
    while let Some((frame, length)) = ClientFrame::read(&bytes[totals.bytes..], opcode, max_payload) {
        let outcome = take(frame)?;
        if outcome != FastPathOutcome::SlowPath {
            totals.bytes += length;
            totals.messages += 1;
            totals.payload += frame.size();
        }
        if outcome != FastPathOutcome::Handled {
            break;
        }
    }
    Ok(totals)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use proptest::prelude::*;

    use super::{ClientFrame, FastPathOutcome, ProcessedFrameTotals, process_frames};
    use crate::frame_parser::tests::masked as frame;

    proptest! {
        #[test]
        fn websocket_parser_reads_and_unmasks_a_complete_frame(
            mask: [u8; 4],
            payload in prop::collection::vec(any::<u8>(), 0..300),
            behind in prop::collection::vec(any::<u8>(), 0..5),
        ) {
            let one = frame(0x81, mask, &payload);
            let bytes = [&one[..], &behind].concat();
            let (read, taken) = ClientFrame::read(&bytes, 1, 300).unwrap();
            let mut into = vec![0; read.size()];
            read.unmask(&mut into);
            prop_assert_eq!((&into, taken), (&payload, one.len()));
            prop_assert_eq!(ClientFrame::read(&bytes, 2, 300), None);
            for cut in 0..one.len() {
                prop_assert_eq!(ClientFrame::read(&bytes[..cut], 1, 300), None);
            }
            if !payload.is_empty() {
                prop_assert_eq!(ClientFrame::read(&bytes, 1, payload.len() - 1), None);
            }
        }
    }

    #[test]
    fn websocket_fast_path_stops_at_the_first_slow_path_frame_or_close() {
        let bytes = [frame(0x81, [1; 4], b"a"), frame(0x81, [2; 4], b"bcd"), frame(0x81, [3; 4], b"e")].concat();
        let take = |steps: [FastPathOutcome; 3]| {
            let mut steps = steps.into_iter();
            process_frames(&bytes, 1, 9, |_| Ok::<_, Infallible>(steps.next().unwrap())).unwrap()
        };
        let both = ProcessedFrameTotals { bytes: 16, messages: 2, payload: 4 };
        assert_eq!(take([FastPathOutcome::Handled, FastPathOutcome::Handled, FastPathOutcome::SlowPath]), both);
        assert_eq!(take([FastPathOutcome::Handled, FastPathOutcome::Close, FastPathOutcome::Handled]), both);
        assert_eq!(
            take([FastPathOutcome::Handled; 3]),
            ProcessedFrameTotals { bytes: bytes.len(), messages: 3, payload: 5 }
        );
    }

    #[test]
    fn websocket_fragments_control_frames_and_the_wrong_opcode_need_the_slow_path() {
        for first in [0x01, 0x80, 0x82, 0x88, 0x89] {
            assert_eq!(ClientFrame::read(&frame(first, [0; 4], b"hello"), 1, 100), None, "{first:x}");
        }
    }
}
