//! Wire format of pipes: the encrypted datagram, and the three messages that it can contain.
//!
//! A datagram is the byte 4, the pipe's id (32 bits), the message type (2 bits) and the low 30 bits of a counter, followed by the message
//! sealed with AES-128-GCM. Each message type has its own counter, and the nonce consists of the type and the whole counter.
//!
//! | message | from | purpose |
//! |---|---|---|
//! | `Media` | sender | one RTP packet of the publisher |
//! | `SenderStatus` | sender | reply to each `ReceiverStatus`; description of the stream; probe for a route |
//! | `ReceiverStatus` | receiver | keepalive; demand for media; requests for key frames and lost packets |
//!
//! Integers of variable length are LEB128. Readers ignore bytes after a status, so that later releases can append fields.

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

/// First byte of each datagram of a pipe, from a range that no protocol on the media port uses (RFC 9443 § 3).
pub const FIRST_BYTE: u8 = 4;
const HEADER_BYTES: usize = 9;
const COUNTER_BITS: u32 = 30;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;
/// Upper bound of counters and sequence numbers, which keeps arithmetic on them from overflowing.
const MAX_COUNTER: u64 = 1 << 60;
/// Maximum number of lost packets that one status requests.
pub(crate) const MAX_MISSING: usize = 256;
/// Maximum number of simulcast layers of a track. A layer's index has three bits.
pub(crate) const MAX_LAYERS: usize = 8;

/// Id of a pipe, which both ends share.
pub type PipeId = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageType {
    Media,
    SenderStatus,
    ReceiverStatus,
}

/// Unencrypted start of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) pipe: PipeId,
    pub(crate) message_type: MessageType,
    /// Counter of the message type. `parse` returns only its low bits.
    pub(crate) counter: u64,
}

/// Key of one pipe. A counter must never seal two different messages of the same type.
pub(crate) struct PipeCipher(LessSafeKey);

/// Use that a node makes of its key frame cache for a layer. The publisher's node decides, because only it sees the publisher's reactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CachePolicy {
    /// Cache nothing.
    Off,
    /// Cache packets, but let new subscribers wait for the key frame that the publisher may still send.
    Keep,
    /// Start new subscribers with the cached packets.
    Serve,
}

/// Origin of a packet at the sending node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The publisher, since the stream began.
    Live,
    /// The key frame cache, whose packets the live ones continue.
    Cache,
    /// A key frame cache that has kept only its key frame.
    TruncatedCache,
}

/// One RTP packet, without the fields that `StreamDescription` has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Media<'a> {
    /// Low byte of the id of the packet's description.
    pub(crate) description: u8,
    pub(crate) origin: Origin,
    pub(crate) cache_policy: CachePolicy,
    /// Position of the simulcast layer in the publisher's session description.
    pub(crate) layer: u8,
    /// Number of times that the sending node has resumed a voice after holding it back, modulo 8.
    pub(crate) resumptions: u8,
    pub(crate) marker: bool,
    pub(crate) is_red: bool,
    pub(crate) seq: u64,
    pub(crate) time: u32,
    /// Time since the packet arrived at the sending node, in milliseconds.
    pub(crate) age: u16,
    /// Time from capture to arrival at the sending node, in units of 250 µs. The estimate can be negative.
    pub(crate) capture_delay: i16,
    /// Value of the audio level extension (RFC 6464 § 3).
    pub(crate) audio_level: Option<u8>,
    /// Value of the dependency descriptor extension, at most 255 bytes.
    pub(crate) dependencies: Option<&'a [u8]>,
    pub(crate) payload: &'a [u8],
}

/// Codec and layers of a stream. A stream is an uninterrupted run of one publisher's packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamDescription {
    /// Id of the stream, which stays the same when only the codec or the layers change.
    pub(crate) stream: u32,
    /// Counter of the stream's first `Media` message.
    pub(crate) first_counter: u64,
    pub(crate) payload_type: u8,
    pub(crate) clock_rate: u32,
    /// Number of audio channels, or 0 if the codec names none.
    pub(crate) channels: u8,
    /// Positions of the simulcast layers in the publisher's session description, from the lowest layer to the highest.
    pub(crate) layers: Vec<u8>,
    /// Name of the codec as in `a=rtpmap`.
    pub(crate) codec: String,
    /// Format parameters as in `a=fmtp`.
    pub(crate) parameters: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SenderStatus {
    /// `ReceiverStatus::clock` of the status that this one answers.
    pub(crate) echo: Option<u32>,
    /// Whether the sender has no recent status from the receiver, and asks for one.
    pub(crate) is_probe: bool,
    /// Whether the publisher is an active speaker.
    pub(crate) is_speaking: bool,
    /// Highest tier of the video that the sender passes on, from 0 to 3. Lower than 3 while the sender is overloaded.
    pub(crate) tier: u8,
    /// Counter of the next `Media` message, which reveals the loss of the latest ones.
    pub(crate) next_counter: u64,
    /// Id of the current description, or None while there is no stream.
    pub(crate) description_id: Option<u32>,
    /// Current description, until the receiver has confirmed its id.
    pub(crate) description: Option<StreamDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceiverStatus {
    /// Time by the receiver's clock in milliseconds, for measuring the round trip.
    pub(crate) clock: u32,
    /// Round-trip time in milliseconds.
    pub(crate) round_trip: u16,
    /// Number that changes whenever the receiver begins to want media, or None while it wants none.
    pub(crate) subscription: Option<u32>,
    /// Id of the description that the receiver has.
    pub(crate) description_id: Option<u32>,
    /// Layers that need a key frame, with one bit for each `Media::layer`.
    pub(crate) keyframes: u8,
    /// Counters of lost `Media` messages, in ascending order.
    pub(crate) missing: Vec<u64>,
}

impl Header {
    /// Return the header of a datagram, or None if the datagram belongs to no pipe.
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        let mut reader = Reader(datagram.strip_prefix(&[FIRST_BYTE])?);
        let (pipe, word) = (reader.u32()?, reader.u32()?);
        let types = [MessageType::Media, MessageType::SenderStatus, MessageType::ReceiverStatus];
        let message_type = *types.get((word >> COUNTER_BITS) as usize)?;
        Some(Self { pipe, message_type, counter: u64::from(word) & COUNTER_MASK })
    }

    /// Complete the counter to the value that is closest to `expected`, as QUIC does (RFC 9000 § A.3).
    pub(crate) fn near(self, expected: u64) -> Self {
        let lowest = expected.saturating_sub(COUNTER_MASK / 2);
        Self { counter: lowest + (self.counter.wrapping_sub(lowest) & COUNTER_MASK), ..self }
    }

    fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let word = (self.message_type as u32) << COUNTER_BITS | (self.counter & COUNTER_MASK) as u32;
        let mut bytes = [FIRST_BYTE; HEADER_BYTES];
        bytes[1..5].copy_from_slice(&self.pipe.to_be_bytes());
        bytes[5..].copy_from_slice(&word.to_be_bytes());
        bytes
    }

    fn nonce(self) -> Nonce {
        let mut nonce = [0; 12];
        nonce[0] = self.message_type as u8;
        nonce[4..].copy_from_slice(&self.counter.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

impl PipeCipher {
    pub(crate) fn new(key: &[u8; 16]) -> Self {
        Self(LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).expect("the key has the right length")))
    }

    /// Append the datagram for a message to `out`.
    pub(crate) fn seal(&self, header: Header, message: &[u8], out: &mut Vec<u8>) {
        let (head, body) = (header.to_bytes(), out.len() + HEADER_BYTES);
        out.extend_from_slice(&head);
        out.extend_from_slice(message);
        let tag = self.0.seal_in_place_separate_tag(header.nonce(), Aad::from(head), &mut out[body..]);
        out.extend_from_slice(tag.expect("the message is short enough").as_ref());
    }

    /// Decrypt a datagram into `buffer` and return its message, or None if it is not authentic. `header` must have the whole counter.
    pub(crate) fn open<'a>(&self, header: Header, datagram: &[u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        let (head, body) = datagram.split_at_checked(HEADER_BYTES)?;
        buffer.clear();
        buffer.extend_from_slice(body);
        self.0.open_in_place(header.nonce(), Aad::from(head), buffer).ok().map(|message| &*message)
    }
}

impl<'a> Media<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.payload.len() + 24);
        let flags = pack([self.marker, self.is_red, self.audio_level.is_some(), self.dependencies.is_some()]);
        out.push(flags | (self.origin as u8) << 4 | (self.cache_policy as u8) << 6);
        out.extend([self.layer & 7 | (self.resumptions & 7) << 3, self.description]);
        put_number(&mut out, self.seq);
        out.extend(self.time.to_be_bytes());
        put_number(&mut out, self.age.into());
        out.extend(self.capture_delay.to_be_bytes());
        out.extend(self.audio_level);
        self.dependencies.into_iter().for_each(|dependencies| put_bytes(&mut out, dependencies));
        out.extend_from_slice(self.payload);
        out
    }

    pub(crate) fn parse(message: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(message);
        let [flags, numbers, description] = reader.array()?;
        let [marker, is_red, has_level, has_dependencies] = unpack(flags);
        Some(Self {
            description,
            origin: *[Origin::Live, Origin::Cache, Origin::TruncatedCache].get(usize::from(flags >> 4 & 3))?,
            cache_policy: *[CachePolicy::Off, CachePolicy::Keep, CachePolicy::Serve].get(usize::from(flags >> 6))?,
            layer: numbers & 7,
            resumptions: numbers >> 3 & 7,
            marker,
            is_red,
            seq: reader.number()?,
            time: reader.u32()?,
            age: reader.number()?,
            capture_delay: i16::from_be_bytes(reader.array()?),
            audio_level: reader.optional(has_level, Reader::u8)?,
            dependencies: reader.optional(has_dependencies, Reader::bytes)?,
            payload: reader.0,
        })
    }
}

impl StreamDescription {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.stream.to_be_bytes());
        put_number(out, self.first_counter);
        out.push(self.payload_type);
        put_number(out, self.clock_rate.into());
        out.push(self.channels);
        for bytes in [&self.layers, self.codec.as_bytes(), self.parameters.as_bytes()] {
            put_bytes(out, bytes);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let is_permutation =
            |layers: &&[u8]| layers.len() <= MAX_LAYERS && (0..layers.len() as u8).all(|index| layers.contains(&index));
        Some(Self {
            stream: reader.u32()?,
            first_counter: reader.number()?,
            payload_type: reader.u8()?,
            clock_rate: reader.number()?,
            channels: reader.u8()?,
            layers: reader.bytes().filter(is_permutation)?.to_vec(),
            codec: str::from_utf8(reader.bytes()?).ok()?.to_owned(),
            parameters: str::from_utf8(reader.bytes()?).ok()?.to_owned(),
        })
    }
}

impl SenderStatus {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (has_id, has_description) = (self.description_id.is_some(), self.description.is_some());
        let [low, high] = unpack(!self.tier); // inverted, so that zeros mean no limit
        let mut out =
            vec![pack([self.echo.is_some(), self.is_probe, self.is_speaking, has_id, has_description, low, high])];
        self.echo.into_iter().for_each(|echo| put_number(&mut out, echo.into()));
        put_number(&mut out, self.next_counter);
        out.extend(self.description_id.into_iter().flat_map(u32::to_be_bytes));
        self.description.iter().for_each(|description| description.write(&mut out));
        out
    }

    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        let mut reader = Reader(message);
        let [has_echo, is_probe, is_speaking, has_id, has_description, low, high] = unpack(reader.u8()?);
        Some(Self {
            echo: reader.optional(has_echo, Reader::number)?,
            is_probe,
            is_speaking,
            tier: pack([!low, !high]),
            next_counter: reader.number()?,
            description_id: reader.optional(has_id, Reader::u32)?,
            description: reader.optional(has_description, StreamDescription::read)?,
        })
    }
}

impl ReceiverStatus {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![pack([self.subscription.is_some(), self.description_id.is_some()]), self.keyframes];
        put_number(&mut out, self.clock.into());
        put_number(&mut out, self.round_trip.into());
        out.extend(self.subscription.into_iter().chain(self.description_id).flat_map(u32::to_be_bytes));
        put_number(&mut out, self.missing.len() as u64);
        let mut previous = 0;
        for &counter in &self.missing {
            put_number(&mut out, counter - std::mem::replace(&mut previous, counter));
        }
        out
    }

    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        let mut reader = Reader(message);
        let [has_subscription, has_id] = unpack(reader.u8()?);
        let mut status = Self {
            keyframes: reader.u8()?,
            clock: reader.number()?,
            round_trip: reader.number()?,
            subscription: reader.optional(has_subscription, Reader::u32)?,
            description_id: reader.optional(has_id, Reader::u32)?,
            missing: Vec::new(),
        };
        for _ in 0..reader.number().filter(|&count| count <= MAX_MISSING)? {
            status.missing.push(status.missing.last().unwrap_or(&0).checked_add(reader.number()?)?);
        }
        Some(status)
    }
}

/// Unread rest of a message. Each method returns None if the message is malformed.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    /// Read an integer of variable length.
    fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let mut value = 0;
        for shift in (0..63).step_by(7) {
            let byte = self.u8()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return (value < MAX_COUNTER).then_some(value)?.try_into().ok();
            }
        }
        None
    }

    /// Read up to 255 bytes that follow their length.
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::from(self.u8()?);
        self.0.split_off(..length)
    }

    fn optional<T>(&mut self, is_present: bool, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if is_present { read(self).map(Some) } else { Some(None) }
    }
}

fn put_number(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u8::try_from(bytes.len()).unwrap_or(u8::MAX);
    out.push(length);
    out.extend_from_slice(&bytes[..usize::from(length)]);
}

/// Return a byte with one bit for each flag, the first flag in the lowest bit.
fn pack<const N: usize>(flags: [bool; N]) -> u8 {
    flags.iter().rev().fold(0, |byte, &flag| byte << 1 | u8::from(flag))
}

fn unpack<const N: usize>(byte: u8) -> [bool; N] {
    std::array::from_fn(|bit| byte >> bit & 1 == 1)
}
