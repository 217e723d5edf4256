//! Fuzzes a write-ahead log.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_gossip::{LogEndState, replay};

fuzz_target!(|bytes: &[u8]| {
    let Ok(read) = replay(bytes) else { return };
    assert!(read.valid_bytes <= bytes.len());
    assert!(read.end != LogEndState::Clean || read.valid_bytes == bytes.len());
    let again = replay(&bytes[..read.valid_bytes]).expect("the good part is a log");
    assert_eq!(again.frames, read.frames);
    assert_eq!(again.end, LogEndState::Clean);
    let mut longer = bytes[..read.valid_bytes].to_vec();
    let mut writer = read.writer;
    writer.frame(&mut longer, 7, b"next").expect("a short change");
    let longer = replay(&longer).expect("the valid_bytes part and a frame");
    assert_eq!(longer.frames.len(), read.frames.len() + 1);
    assert_eq!(longer.frames.last().map(|frame| frame.change), Some(&b"next"[..]));
});
