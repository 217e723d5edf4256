//! Fuzzes a client's message: heartbeats, relays and room messages in both encodings, which must then be answered or forwarded, and the
//! classification of messages between nodes.
#![no_main]

use libfuzzer_sys::fuzz_target;
use palaver_signaling::{
    ClientMessageKind, Encoding, EventPosition, Heartbeat, MessageStamp, NodeMessage, RoomMessage, ServerMessageKind,
    read_relay,
};

/// Check that the event fits into a frame in both encodings, and that its data are the same when they are parsed again.
fn check_room_message(message: &RoomMessage<'_>, position: EventPosition) {
    let stamp = MessageStamp { from: "peer", identity: "identity", id: "id", at: 1 };
    let json = message.body(Encoding::Json, &stamp);
    let envelopes: [(_, &[u8], &[u8]); 2] = [
        (Encoding::Json, br#"{"jsonrpc":"2.0","method":"sendMessage","params":"#, b"}"),
        (Encoding::MessagePack, b"\x83\xa7jsonrpc\xa32.0\xa6method\xabsendMessage\xa6params", b""),
    ];
    for (encoding, head, tail) in envelopes {
        let body = message.body(encoding, &stamp);
        assert!(body.frame(position).is_some());
        let request = [head, body.as_bytes(), tail].concat();
        match RoomMessage::read(&request, encoding) {
            Some(again) => assert_eq!(again.body(Encoding::Json, &stamp).as_bytes(), json.as_bytes()),
            // Floats grow in MessagePack, and JSON escapes some characters of a topic.
            None => assert!(request.len() > 32 * 1024 || message.topic.contains(['"', '\\'])),
        }
    }
}

fuzz_target!(|message: &[u8]| {
    let _ = (ClientMessageKind::read(message), ServerMessageKind::read(message), NodeMessage::read(message));
    let is_map = message.first().is_some_and(|first| *first >= 0x80);
    let encoding = if is_map { Encoding::MessagePack } else { Encoding::Json };
    if let Some(heartbeat) = Heartbeat::read(message, encoding) {
        let (reply, is_request) = (heartbeat.reply(u64::MAX, u64::MAX), heartbeat.id.is_some());
        assert_eq!(reply.is_some(), is_request);
    }
    let position = EventPosition { epoch: 1, seq: 2, prev: 1 };
    if let Some(room_message) = RoomMessage::read(message, encoding) {
        check_room_message(&room_message, position);
    }
    let Some(relay) = read_relay(message, encoding, 1000) else { return };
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
