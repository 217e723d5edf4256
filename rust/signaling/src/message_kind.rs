//! Classification of messages as requests, replies and events, for clients whose room is on another node. Only the start of a JSON message
//! is parsed; the rest is often a long SDP.

use memchr::memmem;

/// Maximum number of decimal digits in an id or sequence number, so that it fits into 64 bits.
const MAX_DIGITS: usize = 18;
const BEGIN: &[u8] = br#"{"jsonrpc":"2.0","#;

/// Kind of a client's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientMessageKind {
    /// Request with this id.
    Request(u64),
    /// Notification, which gets no reply.
    Notification,
}

impl ClientMessageKind {
    /// Classify a message. Return None if it needs the slow path.
    pub fn read(message: &[u8]) -> Option<Self> {
        if let Some(rest) = message.strip_prefix(BEGIN).and_then(|rest| rest.strip_prefix(br#""id":"#)) {
            let (id, rest) = number(rest)?;
            return (rest.first() == Some(&b',')).then_some(Self::Request(id));
        }
        let is_notification = message.first() == Some(&b'{') && memmem::find(message, br#""id""#).is_none();
        is_notification.then_some(Self::Notification)
    }
}

/// Kind of a server's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerMessageKind {
    /// Event with this sequence number.
    Event(u64),
    /// Reply to the request with this id. The reply to a successful `join` needs the slow path instead.
    Reply(u64),
}

impl ServerMessageKind {
    /// Classify a message. Return None if it needs the slow path.
    pub fn read(message: &[u8]) -> Option<Self> {
        let rest = message.strip_prefix(BEGIN)?;
        if let Some(rest) = rest.strip_prefix(br#""method":""#) {
            let name = rest.iter().position(|byte| !(byte.is_ascii_alphanumeric() || *byte == b'_'))?;
            let (_, rest) = number(rest[name..].strip_prefix(br#"","params":{"epoch":"#)?)?;
            let (seq, _) = number(rest.strip_prefix(br#","seq":"#)?)?;
            return (name > 0).then_some(Self::Event(seq));
        }
        let (id, rest) = number(rest.strip_prefix(br#""id":"#)?)?;
        let rest = rest.strip_prefix(br#",""#)?;
        let is_plain = rest.starts_with(b"error")
            || rest.strip_prefix(br#"result":{"#).is_some_and(|rest| !rest.starts_with(br#""session":{"#));
        is_plain.then_some(Self::Reply(id))
    }
}

/// Split complete server frames, and classify each message. Return None if one of them needs the slow path.
pub fn classify_frames(mut frames: &[u8]) -> Option<Vec<(&[u8], ServerMessageKind)>> {
    let mut all = Vec::new();
    while !frames.is_empty() {
        let (frame, head) = next_frame(&mut frames)?;
        all.push((frame, ServerMessageKind::read(&frame[head..])?));
    }
    Some(all)
}

/// Parse the integer at the start. Return it with the remaining bytes.
fn number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let digits = bytes.iter().take(MAX_DIGITS + 1).take_while(|byte| byte.is_ascii_digit()).count();
    if digits == 0 || digits > MAX_DIGITS {
        return None;
    }
    let (digits, rest) = bytes.split_at(digits);
    Some((digits.iter().fold(0, |number, digit| number * 10 + u64::from(digit - b'0')), rest))
}

/// Remove the first frame from complete server frames (RFC 6455 § 5.2). Return it with the offset of its payload, or None if there is none.
pub fn next_frame<'a>(frames: &mut &'a [u8]) -> Option<(&'a [u8], usize)> {
    let (size, head) = match *frames {
        [_, 126, a, b, ..] => (u16::from_be_bytes([*a, *b]).into(), 4),
        [_, 127, rest @ ..] => (u64::from_be_bytes(*rest.first_chunk()?), 10),
        [_, size @ ..=125, ..] => (u64::from(*size), 2),
        _ => return None,
    };
    let frame = frames.split_off(..usize::try_from(size).ok()?.checked_add(head)?)?;
    Some((frame, head))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{ClientMessageKind, ServerMessageKind, classify_frames, next_frame};

    #[test]
    fn signaling_messages_are_classified_as_requests_replies_or_events() {
        let request = br#"{"jsonrpc":"2.0","id":17,"method":"sdpOffer"}"#;
        assert_eq!(ClientMessageKind::read(request), Some(ClientMessageKind::Request(17)));
        assert_eq!(ClientMessageKind::read(br#"{"method":"heartbeat"}"#), Some(ClientMessageKind::Notification));
        for odd in [
            &br#"{"jsonrpc":"2.0","id":"17","method":"sdpOffer"}"#[..],
            br#"{"jsonrpc":"2.0","id":1234567890123456789,"method":"sdpOffer"}"#,
            br#"{"jsonrpc":"2.0","id":1.5,"method":"sdpOffer"}"#,
            br#"{"jsonrpc":"2.0","id":17"#,
            br#"{"id":17,"jsonrpc":"2.0"}"#,
            br#"[{"jsonrpc":"2.0"}]"#,
            b"\x82\xa7jsonrpc\xa32.0\xa2id\x05",
        ] {
            assert_eq!(ClientMessageKind::read(odd), None, "{odd:?}");
        }
        let event = br#"{"jsonrpc":"2.0","method":"peerLeft","params":{"epoch":9,"seq":41,"prev":40}}"#;
        assert_eq!(ServerMessageKind::read(event), Some(ServerMessageKind::Event(41)));
        assert_eq!(
            ServerMessageKind::read(br#"{"jsonrpc":"2.0","id":3,"result":{}}"#),
            Some(ServerMessageKind::Reply(3))
        );
        assert_eq!(
            ServerMessageKind::read(br#"{"jsonrpc":"2.0","id":3,"error":{"code":1}}"#),
            Some(ServerMessageKind::Reply(3))
        );
        for odd in [
            &br#"{"jsonrpc":"2.0","id":3,"result":{"session":{"id":"s"}}}"#[..],
            br#"{"jsonrpc":"2.0","id":null,"error":{"code":1}}"#,
            br#"[{"jsonrpc":"2.0","id":3,"result":{}}]"#,
            br#"{"jsonrpc":"2.0","method":"","params":{"epoch":9,"seq":41}}"#,
        ] {
            assert_eq!(ServerMessageKind::read(odd), None, "{odd:?}");
        }
    }

    proptest! {
        #[test]
        fn message_classification_never_panics_on_arbitrary_bytes(
            head in prop::sample::select(vec!["", r#"{"jsonrpc":"2.0","#, r#"{"jsonrpc":"2.0","id":"#]),
            rest in prop::collection::vec(prop_oneof![any::<u8>(), Just(b'"'), Just(b'1'), Just(0x81), Just(127)], 0..40),
        ) {
            let bytes = [head.as_bytes(), &rest].concat();
            let _ = (ClientMessageKind::read(&bytes), ServerMessageKind::read(&bytes));
            let mut frames = &rest[..];
            while next_frame(&mut frames).is_some() {}
        }
    }

    #[test]
    fn concatenated_websocket_frames_are_split_and_classified_by_message_kind() {
        let long = [&[0x81, 126, 1, 0][..], &[7; 256]].concat();
        let longest = [&[0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0][..], &[7; 65536]].concat();
        let all = [&[0x81, 2, 5, 6][..], &long, &longest, &[0x81, 3, 5]].concat();
        let mut rest = &all[..];
        assert_eq!(next_frame(&mut rest), Some((&[0x81, 2, 5, 6][..], 2)));
        assert_eq!(next_frame(&mut rest), Some((&long[..], 4)));
        assert_eq!(next_frame(&mut rest), Some((&longest[..], 10)));
        assert_eq!((next_frame(&mut rest), rest.len()), (None, 3), "that one is not whole");
        let event = br#"{"jsonrpc":"2.0","method":"x","params":{"epoch":1,"seq":5}}"#;
        let event = [&[0x81, event.len() as u8], &event[..]].concat();
        let both = event.repeat(2);
        assert_eq!(classify_frames(&both), Some(vec![(&event[..], ServerMessageKind::Event(5)); 2]));
        assert_eq!(classify_frames(&both[..both.len() - 1]), None);
        assert_eq!(classify_frames(&[&event, &long[..]].concat()), None);
    }
}
