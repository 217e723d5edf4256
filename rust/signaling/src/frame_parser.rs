//! Parser for the WebSocket frames of a client. Joins them to text or binary messages, and rejects those that violate RFC 6455 § 5.

use std::fmt;

const CONTINUATION: u8 = 0x0;
/// Opcode of a text frame.
pub const TEXT: u8 = 0x1;
/// Opcode of a binary frame.
pub const BINARY: u8 = 0x2;
const CLOSE: u8 = 0x8;
const PING: u8 = 0x9;
pub(crate) const PONG: u8 = 0xA;

/// FIN bit in the first byte of a frame header.
pub(crate) const FINAL: u8 = 0x80;
const RESERVED: u8 = 0x70;
pub(crate) const MASKED: u8 = 0x80;

/// Value of the 7-bit payload length which announces that a 16-bit length follows (§ 5.2).
pub(crate) const LENGTH_16: u8 = 126;
const LENGTH_64: u8 = 127;

const MAX_CONTROL_BYTES: usize = 125;
/// Maximum size of a frame header in bytes: 2 fixed bytes, 8 for the extended payload length, and 4 for the masking key.
const MAX_HEAD_BYTES: usize = 14;

/// Limits for one message of a client.
#[derive(Clone, Copy, Debug)]
pub struct MessageLimits {
    /// Maximum size of the payload in bytes.
    pub bytes: usize,
    /// Maximum number of fragments.
    pub fragments: u32,
}

/// Reason for failing the connection of a client (§ 7.1.7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameFailure {
    /// Protocol violation (RFC 6455 § 5), with a description of the violated rule.
    Protocol(&'static str),
    /// Binary data on a connection that started with text, or the reverse.
    OtherType,
    /// Text that is not valid UTF-8 (§ 8.1).
    BadText,
    /// A message exceeds this size in bytes.
    TooManyBytes(usize),
    /// A message exceeds this number of fragments.
    TooManyFragments(u32),
}

impl FrameFailure {
    /// Return the close code (§ 7.4.1).
    pub const fn close_code(self) -> u16 {
        match self {
            Self::Protocol(_) => 1002,
            Self::OtherType => 1003,
            Self::BadText => 1007,
            Self::TooManyBytes(_) | Self::TooManyFragments(_) => 1009,
        }
    }
}

impl fmt::Display for FrameFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protocol(rule) => f.write_str(rule),
            Self::OtherType => f.write_str("the first message decides between text and binary"),
            Self::BadText => f.write_str("text is not UTF-8"),
            Self::TooManyBytes(limit) => write!(f, "message of more than {limit} bytes"),
            Self::TooManyFragments(limit) => write!(f, "message of more than {limit} fragments"),
        }
    }
}

/// Control frame: close, ping or pong (§ 5.5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlFrame {
    /// Opcode: 8, 9 or 10.
    pub opcode: u8,
    /// Payload of at most 125 bytes.
    pub payload: Vec<u8>,
}

/// Frame header (§ 5.2).
pub(crate) struct FrameHeader {
    pub(crate) is_final: bool,
    pub(crate) opcode: u8,
    /// Size of the payload in bytes.
    pub(crate) size: usize,
    pub(crate) mask: [u8; 4],
    /// Size of the header in bytes.
    pub(crate) length: usize,
}

impl FrameHeader {
    /// Parse a header. Return None while it is incomplete.
    pub(crate) fn read(bytes: &[u8]) -> Result<Option<Self>, FrameFailure> {
        let [first, second, rest @ ..] = bytes else { return Ok(None) };
        let (opcode, is_final, short_size) = (first & 0x0F, first & FINAL != 0, second & !MASKED);
        let violation = match opcode {
            _ if first & RESERVED != 0 => Some("a reserved bit is set, and no extension was agreed on"),
            _ if second & MASKED == 0 => Some("a frame of a client has no mask"),
            CONTINUATION | TEXT | BINARY => None,
            CLOSE | PING | PONG if !is_final => Some("a control frame is fragmented"),
            CLOSE | PING | PONG if usize::from(short_size) > MAX_CONTROL_BYTES => {
                Some("a control frame has more than 125 bytes")
            }
            CLOSE | PING | PONG => None,
            _ => Some("a frame has a reserved opcode"),
        };
        if let Some(rule) = violation {
            return Err(FrameFailure::Protocol(rule));
        }
        let (size, min_size, rest) = match short_size {
            LENGTH_16 => {
                let Some((size, rest)) = rest.split_first_chunk() else { return Ok(None) };
                (u64::from(u16::from_be_bytes(*size)), u64::from(LENGTH_16), rest)
            }
            LENGTH_64 => {
                let Some((size, rest)) = rest.split_first_chunk() else { return Ok(None) };
                (u64::from_be_bytes(*size), 1 << 16, rest)
            }
            size => (u64::from(size), 0, rest),
        };
        if size < min_size || size >> 63 != 0 {
            return Err(FrameFailure::Protocol("a frame has a size in a wrong form"));
        }
        let Some((mask, rest)) = rest.split_first_chunk() else { return Ok(None) };
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        Ok(Some(Self { is_final, opcode, size, mask: *mask, length: bytes.len() - rest.len() }))
    }

    const fn is_control(&self) -> bool {
        self.opcode >= CLOSE
    }
}

/// Unmask a piece of a payload that starts at `offset` (§ 5.3).
pub(crate) fn unmask(piece: &mut [u8], mut mask: [u8; 4], offset: usize) {
    mask.rotate_left(offset % 4);
    let [a, b, c, d] = mask;
    let wide = u64::from_ne_bytes([a, b, c, d, a, b, c, d]);
    let (words, rest) = piece.as_chunks_mut();
    for word in words {
        *word = (u64::from_ne_bytes(*word) ^ wide).to_ne_bytes();
    }
    for (byte, mask) in rest.iter_mut().zip([a, b, c, d].iter().cycle()) {
        *byte ^= mask;
    }
}

enum ParseStep {
    /// The frame is incomplete.
    Wait,
    /// A fragment is complete, but not its message.
    Fragment,
    /// A message is complete, and is in `FrameParser::message`.
    Message,
    Control(ControlFrame),
}

/// Parser for the frames of one client, which accepts data in pieces of any size. It holds no heap memory between messages.
#[derive(Debug, Default)]
pub struct FrameParser {
    /// Opcode of the first data frame, which decides between text and binary for the whole connection.
    data_opcode: Option<u8>,
    /// Header of the current frame, of which `head_bytes` have been received.
    head: [u8; MAX_HEAD_BYTES],
    head_bytes: u8,
    /// Number of payload bytes received of the current frame.
    payload_bytes: usize,
    /// Payload of a control frame, which may arrive between two fragments.
    control: Vec<u8>,
    /// Current message: complete fragments, and the received part of the next one.
    message: Vec<u8>,
    fragments: u32,
    /// Number of bytes of the message that are known to be valid UTF-8.
    text_bytes: usize,
}

impl FrameParser {
    /// Create a parser for a connection whose first messages took the fast path, and have already decided between text and binary.
    pub fn resumed(binary: bool) -> Self {
        Self { data_opcode: Some(if binary { BINARY } else { TEXT }), ..Self::default() }
    }

    /// Return whether the client sends binary data, or None before the first message.
    pub fn is_binary(&self) -> Option<bool> {
        self.data_opcode.map(|opcode| opcode == BINARY)
    }

    /// Return whether the parser has no incomplete frame or message.
    pub const fn is_between_messages(&self) -> bool {
        self.head_bytes == 0 && self.fragments == 0
    }

    /// Parse `bytes` up to the first control frame, and pass each completed message to `take`. Return the number of consumed bytes and the
    /// control frame. The caller must pass the remaining bytes to the next call.
    ///
    /// # Errors
    ///
    /// The client has violated the protocol or a limit, and the parser must not be used again. An error after a complete message is only
    /// reported by the next call, because handling that message may raise the limits.
    pub fn parse(
        &mut self,
        bytes: &[u8],
        limits: MessageLimits,
        mut take: impl FnMut(&[u8]),
    ) -> Result<(usize, Option<ControlFrame>), FrameFailure> {
        let (mut consumed, mut has_message) = (0, false);
        let control = loop {
            let (size, step) = match self.step(&bytes[consumed..], limits) {
                Ok(parsed) => parsed,
                Err(_) if has_message => break None,
                Err(failure) => return Err(failure),
            };
            consumed += size;
            match step {
                ParseStep::Wait => break None,
                ParseStep::Fragment => {}
                ParseStep::Message => {
                    take(&self.message);
                    self.message.clear();
                    has_message = true;
                }
                ParseStep::Control(frame) => break Some(frame),
            }
        };
        if self.message.is_empty() {
            self.message = Vec::new();
        }
        Ok((consumed, control))
    }

    /// Parse up to the end of a frame or of `bytes`. Return the number of processed bytes. None are processed if this fails.
    fn step(&mut self, bytes: &[u8], limits: MessageLimits) -> Result<(usize, ParseStep), FrameFailure> {
        let buffered = usize::from(self.head_bytes);
        let more = bytes.len().min(MAX_HEAD_BYTES - buffered);
        self.head[buffered..buffered + more].copy_from_slice(&bytes[..more]);
        let Some(head) = FrameHeader::read(&self.head[..buffered + more])? else {
            self.head_bytes += more as u8; // at most 13
            return Ok((more, ParseStep::Wait));
        };
        self.check_header(&head, limits)?;

        let before = head.length - buffered;
        let missing = head.size - self.payload_bytes;
        let piece = &bytes[before..bytes.len().min(before.saturating_add(missing))];
        let payload = if head.is_control() { &mut self.control } else { &mut self.message };
        let start = payload.len();
        // A large frame gets one mapping, whose pages count only once they are written and return to the system afterwards. Growing in
        // steps would leave its first 64 KiB in the heap. If the reservation fails, the buffer still grows as the data arrive.
        let _ = payload.try_reserve(missing);
        payload.extend_from_slice(piece);
        unmask(&mut payload[start..], head.mask, self.payload_bytes);

        let consumed = before + piece.len();
        if piece.len() < missing {
            (self.head_bytes, self.payload_bytes) = (head.length as u8, self.payload_bytes + piece.len());
            return Ok((consumed, ParseStep::Wait));
        }
        let step = if head.is_control() {
            ParseStep::Control(ControlFrame { opcode: head.opcode, payload: std::mem::take(&mut self.control) })
        } else {
            self.end_fragment(head.is_final).inspect_err(|_| self.message.truncate(start))?
        };
        (self.head_bytes, self.payload_bytes) = (0, 0);
        Ok((consumed, step))
    }

    /// Check that a frame's opcode is allowed at this point of the message (§ 5.4), and that the message stays within its limits.
    fn check_header(&mut self, head: &FrameHeader, limits: MessageLimits) -> Result<(), FrameFailure> {
        match (head.opcode, self.fragments) {
            (CLOSE | PING | PONG, _) => return Ok(()),
            (CONTINUATION, 0) => return Err(FrameFailure::Protocol("continuation of nothing")),
            (CONTINUATION, _) => {}
            (opcode, _) if self.data_opcode.is_some_and(|known| known != opcode) => {
                return Err(FrameFailure::OtherType);
            }
            (_, 1..) => return Err(FrameFailure::Protocol("a new message inside a fragmented one")),
            (opcode, 0) => self.data_opcode = Some(opcode),
        }
        let earlier = self.message.len() - self.payload_bytes;
        if self.fragments >= limits.fragments {
            Err(FrameFailure::TooManyFragments(limits.fragments))
        } else if earlier.saturating_add(head.size) > limits.bytes {
            Err(FrameFailure::TooManyBytes(limits.bytes))
        } else {
            Ok(())
        }
    }

    /// End a fragment, and validate text (§ 8.1). A character may continue in the next fragment.
    fn end_fragment(&mut self, is_final: bool) -> Result<ParseStep, FrameFailure> {
        if self.data_opcode == Some(TEXT) {
            match str::from_utf8(&self.message[self.text_bytes..]) {
                Ok(text) => self.text_bytes += text.len(),
                Err(error) if error.error_len().is_none() && !is_final => self.text_bytes += error.valid_up_to(),
                Err(_) => return Err(FrameFailure::BadText),
            }
        }
        if is_final {
            (self.fragments, self.text_bytes) = (0, 0);
            Ok(ParseStep::Message)
        } else {
            self.fragments += 1;
            Ok(ParseStep::Fragment)
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::ClientFrame;

    const LIMITS: MessageLimits = MessageLimits { bytes: 1000, fragments: 8 };

    /// Return a masked client frame.
    fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
        masked(first, [0x12, 0x34, 0x56, 0x78], payload)
    }

    pub(crate) fn masked(first: u8, mask: [u8; 4], payload: &[u8]) -> Vec<u8> {
        let mut bytes = vec![first];
        match payload.len() {
            size @ 0..126 => bytes.push(MASKED | size as u8),
            size @ 126..65536 => {
                bytes.push(MASKED | LENGTH_16);
                bytes.extend_from_slice(&(size as u16).to_be_bytes());
            }
            size => {
                bytes.push(MASKED | LENGTH_64);
                bytes.extend_from_slice(&(size as u64).to_be_bytes());
            }
        }
        bytes.extend_from_slice(&mask);
        bytes.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        bytes
    }

    #[derive(Clone, Debug, PartialEq)]
    enum Parsed {
        Message(Vec<u8>),
        Control(u8, Vec<u8>),
        Failure(FrameFailure),
    }

    fn message(payload: &[u8]) -> Parsed {
        Parsed::Message(payload.to_vec())
    }

    /// Parse all pieces up to the first error.
    fn parse_with(parser: &mut FrameParser, pieces: &[&[u8]], limits: MessageLimits) -> Vec<Parsed> {
        let mut parsed = Vec::new();
        for piece in pieces {
            let mut rest = *piece;
            while !rest.is_empty() {
                match parser.parse(rest, limits, |payload| parsed.push(message(payload))) {
                    Ok((consumed, control)) => {
                        parsed.extend(control.map(|frame| Parsed::Control(frame.opcode, frame.payload)));
                        rest = &rest[consumed..];
                    }
                    Err(failure) => {
                        parsed.push(Parsed::Failure(failure));
                        return parsed;
                    }
                }
            }
        }
        parsed
    }

    fn parse(frames: &[Vec<u8>]) -> Vec<Parsed> {
        parse_with(&mut FrameParser::default(), &[&frames.concat()], LIMITS)
    }

    /// Check that these frames give the messages in `after` and then an error. Return its close code.
    fn refused(frames: &[Vec<u8>], after: &[&[u8]]) -> u16 {
        let mut parsed = parse(frames);
        let Some(Parsed::Failure(failure)) = parsed.pop() else { panic!("{frames:x?} is read: {parsed:?}") };
        assert_eq!(parsed, after.iter().map(|payload| message(payload)).collect::<Vec<_>>());
        failure.close_code()
    }

    fn cut<'a>(stream: &'a [u8], places: &[Index]) -> Vec<&'a [u8]> {
        let mut places: Vec<_> = places.iter().map(|place| place.index(stream.len() + 1)).collect();
        places.extend([0, stream.len()]);
        places.sort_unstable();
        places.windows(2).map(|pair| &stream[pair[0]..pair[1]]).collect()
    }

    /// Return a message with one fragment for each piece.
    fn fragmented<P: AsRef<[u8]>>(opcode: u8, mask: [u8; 4], pieces: &[P]) -> Vec<Vec<u8>> {
        let first = |at| {
            let is_final = if at + 1 == pieces.len() { FINAL } else { 0 };
            is_final | if at > 0 { CONTINUATION } else { opcode }
        };
        pieces.iter().enumerate().map(|(at, piece)| masked(first(at), mask, piece.as_ref())).collect()
    }

    /// Generate valid frames, and the expected result.
    fn conversation() -> impl Strategy<Value = (Vec<u8>, Vec<Parsed>)> {
        let messages = (".{0,40}", prop::collection::vec(any::<Index>(), 0..4), any::<[u8; 4]>(), any::<Option<u8>>());
        (any::<bool>(), prop::collection::vec(messages, 0..6)).prop_map(|(binary, messages)| {
            let (mut stream, mut parsed) = (Vec::new(), Vec::new());
            for (text, places, mask, ping) in messages {
                let opcode = if binary { BINARY } else { TEXT };
                let mut frames = fragmented(opcode, mask, &cut(text.as_bytes(), &places));
                if let (2.., Some(byte)) = (frames.len(), ping) {
                    frames.insert(1, masked(FINAL | PING, mask, &[byte; 3]));
                    parsed.push(Parsed::Control(PING, vec![byte; 3]));
                }
                stream.extend(frames.concat());
                parsed.push(message(text.as_bytes()));
            }
            (stream, parsed)
        })
    }

    /// Generate frames of which some are invalid.
    fn anything() -> impl Strategy<Value = Vec<u8>> {
        let first = prop::sample::select(vec![0x81, 0x01, 0x80, 0x00, 0x82, 0x02, 0x88, 0x89, 0x8A, 0x09, 0xC1, 0x83]);
        let payload = prop_oneof![
            prop::collection::vec(any::<u8>(), 0..140),
            ".{0,30}".prop_map(String::into_bytes),
            Just(vec![b'x'; 1001]),
        ];
        let frames = prop::collection::vec((first, any::<[u8; 4]>(), payload), 0..12);
        prop_oneof![
            frames.prop_map(|frames| frames.iter().flat_map(|(first, mask, of)| masked(*first, *mask, of)).collect()),
            prop::collection::vec(any::<u8>(), 0..60),
        ]
    }

    proptest! {
        #[test]
        fn websocket_parser_reads_a_valid_stream_identically_in_any_chunking(
            (stream, parsed) in conversation(),
            places in prop::collection::vec(any::<Index>(), 0..12),
        ) {
            let mut parser = FrameParser::default();
            prop_assert_eq!(parse_with(&mut parser, &cut(&stream, &places), LIMITS), parsed);
            prop_assert!(parser.is_between_messages());
            prop_assert_eq!((parser.message.capacity(), parser.control.capacity()), (0, 0));
        }

        #[test]
        fn websocket_parser_gives_the_same_result_for_arbitrary_bytes_in_any_chunking(
            stream in anything(),
            places in prop::collection::vec(any::<Index>(), 0..12),
        ) {
            let mut parser = FrameParser::default();
            let parsed = parse_with(&mut parser, &cut(&stream, &places), LIMITS);
            prop_assert!(parser.message.len() <= LIMITS.bytes);
            prop_assert_eq!(parsed, parse_with(&mut FrameParser::default(), &[&stream], LIMITS));
        }

        #[test]
        fn websocket_parser_reassembles_fragments_and_rejects_invalid_utf8_text(
            binary: bool,
            pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..4), 1..8),
        ) {
            let frames = fragmented(if binary { BINARY } else { TEXT }, [1, 2, 3, 4], &pieces);
            let whole = pieces.concat();
            let is_good = binary || str::from_utf8(&whole).is_ok();
            let expected = if is_good { message(&whole) } else { Parsed::Failure(FrameFailure::BadText) };
            prop_assert_eq!(parse(&frames), [expected]);
        }

        #[test]
        fn websocket_fast_path_and_full_parser_yield_the_same_message(stream in anything()) {
            if let Some((frame, consumed)) = ClientFrame::read(&stream, BINARY, LIMITS.bytes) {
                let mut into = vec![0; frame.size()];
                frame.unmask(&mut into);
                let parsed = parse_with(&mut FrameParser::default(), &[&stream[..consumed]], LIMITS);
                prop_assert_eq!(parsed, [message(&into)]);
            }
        }
    }

    #[test]
    fn websocket_messages_of_64_kib_do_not_take_the_fast_path() {
        assert!(ClientFrame::read(&frame(0x81, &[b'x'; 65_535]), TEXT, 100_000).is_some());
        assert_eq!(ClientFrame::read(&frame(0x81, &[b'x'; 65_536]), TEXT, 100_000), None);
    }

    #[test]
    fn websocket_parser_releases_its_buffers_after_a_large_message() {
        let (mut parser, limits) = (FrameParser::default(), MessageLimits { bytes: 200_000, ..LIMITS });
        let stream = frame(0x82, &[b'x'; 200_000]);
        let parsed = parse_with(&mut parser, &stream.chunks(16_384).collect::<Vec<_>>(), limits);
        assert_eq!(parsed, [message(&[b'x'; 200_000])]);
        assert_eq!((parser.message.capacity(), parser.control.capacity()), (0, 0));
    }

    #[test]
    fn websocket_parser_delivers_preceding_valid_frames_before_rejecting_a_protocol_violation() {
        let good = || frame(0x81, b"good");
        let unmasked = || vec![0x81, 1, b'x'];
        for broken in [
            unmasked(),
            vec![0x81, 0], // nothing behind it: the error does not wait for the mask
            frame(0xC1, b"x"),
            frame(0xA1, b"x"),
            frame(0x91, b"x"),
            frame(0xC9, b"x"),
            frame(0x83, b"x"),
            frame(0x87, b"x"),
            frame(0x8B, b"x"),
            frame(0x8F, b"x"),
            frame(0x09, b"x"),
            frame(0x08, b""),
            frame(0x89, &[b'x'; 126]),
            frame(0x80, b"continues nothing"),
            vec![0x81, 0xFE, 0, 125, 0, 0, 0, 0],
            vec![0x81, 0xFF, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF, 0, 0, 0, 0],
            vec![0x81, 0xFF, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
        ] {
            assert_eq!(refused(&[good(), broken.clone()], &[b"good"]), 1002, "{broken:x?}");
            assert_eq!(ClientFrame::read(&broken, TEXT, 1000), None, "{broken:x?}");
        }
        assert_eq!(refused(&[good(), frame(0x01, b"a"), frame(0x81, b"b")], &[b"good"]), 1002);
    }

    #[test]
    fn the_first_websocket_message_fixes_whether_a_connection_uses_text_or_binary() {
        assert_eq!(refused(&[frame(0x81, b"a"), frame(0x82, b"b")], &[b"a"]), 1003);
        assert_eq!(refused(&[frame(0x82, b"a"), frame(0x01, b"b")], &[b"a"]), 1003);
        let mut resumed = FrameParser::resumed(true);
        assert_eq!(resumed.is_binary(), Some(true));
        let parsed = parse_with(&mut resumed, &[&frame(0x81, b"text")], LIMITS);
        assert_eq!(parsed, [Parsed::Failure(FrameFailure::OtherType)]);
    }

    #[test]
    fn websocket_parser_rejects_invalid_utf8_at_the_offending_fragment() {
        for bad in [&b"\xFF"[..], b"\xC0\xAF", b"\xED\xA0\x80", b"\xF4\x90\x80\x80", b"\xE2\x28"] {
            assert_eq!(refused(&[frame(0x01, b"good"), frame(0x00, bad)], &[]), 1007, "{bad:x?}");
        }
    }

    #[test]
    fn websocket_parser_rejects_messages_beyond_the_size_or_fragment_limit() {
        assert_eq!(refused(&[frame(0x81, &[b'x'; 1001])], &[]), 1009);
        assert_eq!(refused(&[frame(0x01, &[b'x'; 600]), frame(0x00, &[b'x'; 401])], &[]), 1009);
        let mut empty = vec![frame(0x01, b"")];
        empty.resize(9, frame(0x00, b""));
        assert_eq!(parse(&empty[..8]), []);
        assert_eq!(refused(&empty, &[]), 1009);
        // The huge size is only claimed; the header alone is rejected.
        assert_eq!(refused(&[vec![0x82, 0xFF, 0x7F, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1, 2, 3, 4]], &[]), 1009);
    }

    #[test]
    fn websocket_parser_lets_the_size_limit_be_raised_between_two_messages_of_one_read() {
        let stream = [frame(0x81, b"token"), frame(0x81, &[b'x'; 1001])].concat();
        let (mut parser, mut parsed) = (FrameParser::default(), Vec::new());
        let (consumed, _) = parser.parse(&stream, LIMITS, |payload| parsed.push(payload.to_vec())).unwrap();
        assert_eq!((consumed, &parsed[..]), (11, &[b"token".to_vec()][..]));
        let raised = MessageLimits { bytes: 1001, ..LIMITS };
        assert_eq!(parse_with(&mut parser, &[&stream[consumed..]], raised), [message(&[b'x'; 1001])]);
    }
}
