//! Fuzzes the WebSocket data of a client: as simple frames on the fast path, and as a stream of any frames in two pieces.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_signaling::{ClientFrame, FrameParser, MessageLimits};

const TEXT: u8 = 1;
const MAX_PAYLOAD: usize = 1000;

fuzz_target!(|bytes: &[u8]| {
    let mut rest = bytes;
    while let Some((frame, taken)) = ClientFrame::read(rest, TEXT, MAX_PAYLOAD) {
        let size = frame.size();
        let head = if size < 126 { 6 } else { 8 };
        assert_eq!(taken, head + size);
        assert!(size <= MAX_PAYLOAD);
        let mut payload = vec![0; size];
        frame.unmask(&mut payload);
        let mask = &rest[head - 4..head];
        assert!(
            payload.iter().zip(&rest[head..taken]).zip(mask.iter().cycle()).all(|((is, was), mask)| *is == was ^ mask)
        );
        rest = &rest[taken..];
    }

    let limits = MessageLimits { bytes: MAX_PAYLOAD, fragments: 8 };
    let heard = |pieces: &[&[u8]]| {
        let (mut parser, mut messages) = (FrameParser::default(), Vec::new());
        for piece in pieces {
            let mut rest = *piece;
            while !rest.is_empty() {
                let Ok((taken, _)) = parser.parse(rest, limits, |message| messages.push(message.to_vec())) else {
                    return messages;
                };
                rest = &rest[taken..];
            }
        }
        messages
    };
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let messages = heard(&[bytes]);
    assert!(messages.iter().all(|message| message.len() <= MAX_PAYLOAD));
    assert_eq!(messages, heard(&[first, second]));
});
