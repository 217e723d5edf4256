//! Fuzzes a client's message: heartbeats and relays in both encodings, which must then be answered or forwarded, and the classification of
//! messages between nodes.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_signaling::{
    ClientMessageKind, Encoding, EventPosition, Heartbeat, NodeMessage, ServerMessageKind, read_relay,
};

fuzz_target!(|message: &[u8]| {
    let _ = (ClientMessageKind::read(message), ServerMessageKind::read(message), NodeMessage::read(message));
    let is_map = message.first().is_some_and(|first| *first >= 0x80);
    let encoding = if is_map { Encoding::MessagePack } else { Encoding::Json };
    if let Some(heartbeat) = Heartbeat::read(message, encoding) {
        let (reply, is_request) = (heartbeat.reply(u64::MAX, u64::MAX), heartbeat.id.is_some());
        assert_eq!(reply.is_some(), is_request);
    }
    let Some(relay) = read_relay(message, encoding, 1000) else { return };
    let position = EventPosition { epoch: 1, seq: 2, prev: 1 };
    let notification = relay.content.notification(message, "peer", position).expect("less than 64 KiB");
    let [header, rest @ ..] = notification.parts();
    let size = rest.iter().map(|part| part.len()).sum::<usize>();
    let declared = if header.len() == 2 {
        usize::from(header[1])
    } else {
        usize::from(u16::from_be_bytes([header[2], header[3]]))
    };
    assert_eq!(size, declared);
});
