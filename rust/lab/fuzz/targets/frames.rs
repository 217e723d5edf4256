//! Fuzzes the WebSocket data of a client: as simple frames on the fast path, and as a stream of any frames in two pieces.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_signaling::{ClientFrame, FrameParser, MessageLimits, TEXT};

const MAX_PAYLOAD: usize = 1000;

fuzz_target!(|bytes: &[u8]| {
    let mut rest = bytes;
    while let Some((frame, consumed)) = ClientFrame::read(rest, TEXT, MAX_PAYLOAD) {
        let size = frame.size();
        let head = if size < 126 { 6 } else { 8 };
        assert_eq!(consumed, head + size);
        assert!(size <= MAX_PAYLOAD);
        let mut payload = vec![0; size];
        frame.unmask(&mut payload);
        let mask = &rest[head - 4..head];
        assert!(
            payload
                .iter()
                .zip(&rest[head..consumed])
                .zip(mask.iter().cycle())
                .all(|((is, was), mask)| *is == was ^ mask)
        );
        rest = &rest[consumed..];
    }

    let limits = MessageLimits { bytes: MAX_PAYLOAD, fragments: 8 };
    let parse = |pieces: &[&[u8]]| {
        let (mut parser, mut messages) = (FrameParser::default(), Vec::new());
        for piece in pieces {
            let mut rest = *piece;
            while !rest.is_empty() {
                let Ok((consumed, _)) = parser.parse(rest, limits, |message| messages.push(message.to_vec())) else {
                    return messages;
                };
                rest = &rest[consumed..];
            }
        }
        messages
    };
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let messages = parse(&[bytes]);
    assert!(messages.iter().all(|message| message.len() <= MAX_PAYLOAD));
    assert_eq!(messages, parse(&[first, second]));
});
