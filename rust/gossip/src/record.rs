//! Records: the type-length-value units of packets, snapshots and log entries.
//!
//! | byte 0 | bytes 1–2 | then |
//! |---|---|---|
//! | kind, bit 7 set if critical | length of the body, little-endian | body |
//!
//! Records are stored and forwarded unchanged, so that signatures stay valid. A reader skips records of an unknown kind, unless the kind is
//! critical: then it rejects the whole input.

use crate::{Error, NodeId, NodeRecord, SignedVitals, VersionedStatus};

/// Flag in a record's type byte: a reader that does not know the type must reject the input instead of skipping the record.
pub const CRITICAL: u8 = 0x80;

/// Record type of a member's id, incarnation and status, without a signature.
pub const KIND_STATUS: u8 = 0x01;

/// Record type of a [`NodeRecord`].
pub const KIND_NODE: u8 = 0x02;

/// Record type of a load report, [`SignedVitals`].
pub const KIND_VITALS: u8 = 0x03;

/// Record type of an [`Accusation`](crate::engine::Accusation).
pub const KIND_ACCUSATION: u8 = 0x04;

/// Record type of a [`FailureCertificate`](crate::engine::FailureCertificate).
pub const KIND_CERTIFICATE: u8 = 0x05;

/// Record type of a [`Ban`](crate::engine::Ban).
pub const KIND_BAN: u8 = 0x06;

/// Record type of a signed batch of broadcasts. The type 0x07 is retired, and must not be reused.
pub const KIND_BATCH: u8 = 0x08;

/// Record type of the number of members that the sender expects to be reachable (8 bytes, little-endian). Never stored or forwarded.
pub const KIND_EXPECTED_SIZE: u8 = 0x09;

/// Record type of the sender's Unix time in an ack, in milliseconds (8 bytes, little-endian). Never stored or forwarded.
pub const KIND_CLOCK: u8 = 0x0A;
/// Record type of a signed batch of broadcasts with topics. A member without topics skips this type, but would refuse [`KIND_BATCH`].
pub const KIND_TOPIC_BATCH: u8 = 0x10;
/// Record type of the first batch and message with topics that are meant for the receiver (8 bytes each). Never stored or forwarded.
pub const KIND_TOPIC_START: u8 = 0x11;

/// Record type of the time for which the sender will hide the receiver, in milliseconds (4 bytes, little-endian). The body is empty while
/// the sender gets no answers from the receiver. Never stored or forwarded.
pub const KIND_HOLD: u8 = 0x0B;

const HEAD: usize = 3;
const STATUS: usize = 24;

/// Size of a status record in bytes.
pub const STATUS_RECORD_LENGTH: usize = HEAD + STATUS;

/// Parsed record.
#[derive(Debug, Clone, PartialEq)]
pub enum TlvRecord {
    /// Id of a member, with its incarnation and status.
    Status(NodeId, VersionedStatus),
    /// Record of a node about itself. The signature is not checked.
    Node(Box<NodeRecord>),
    /// Load report of a node. The signature is not checked.
    SignedVitals(Box<SignedVitals>),
    /// Record of an unknown kind, from a later version.
    Unknown,
}

/// Append a record to `out`.
///
/// # Panics
/// If `body` is longer than 65,535 bytes. All callers stay far below.
pub fn write(out: &mut Vec<u8>, kind: u8, body: &[u8]) {
    let length = u16::try_from(body.len()).expect("a record's body is bounded below 64 KiB by its kind");
    out.push(kind);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(body);
}

/// Return `body` as a record with a type-length header. Panics like [`write`].
pub fn framed(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEAD + body.len());
    write(&mut record, kind, body);
    record
}

/// Append a status record to `out`.
pub fn write_status(out: &mut Vec<u8>, id: &NodeId, precedence: VersionedStatus) {
    let mut body = [0; STATUS];
    body[..16].copy_from_slice(id.as_bytes());
    body[16..].copy_from_slice(&precedence.bits().to_le_bytes());
    write(out, KIND_STATUS, &body);
}

/// Parse all records. Fails if one is invalid.
pub fn read(bytes: &[u8]) -> Result<Vec<TlvRecord>, Error> {
    split(bytes).map(|part| part?.parse()).collect()
}

/// Record that has not been parsed yet.
#[derive(Debug, Clone, Copy)]
pub struct RawTlvRecord<'a> {
    /// Record type, which may be unknown to this release.
    pub kind: u8,
    /// Header and body, for forwarding.
    pub whole: &'a [u8],
}

impl RawTlvRecord<'_> {
    /// Return the record without its header.
    pub fn body(&self) -> &[u8] {
        &self.whole[HEAD..]
    }

    pub(crate) fn status(&self) -> Result<(NodeId, VersionedStatus), Error> {
        let (id, bits) = self.status_bits()?;
        Ok((id, VersionedStatus::from_bits(bits)?))
    }

    /// Return the member id and the encoded incarnation and status of a status record, without validating the latter.
    pub(crate) fn status_bits(&self) -> Result<(NodeId, u64), Error> {
        let body: &[u8; STATUS] =
            self.body().try_into().map_err(|_| Error::Decode("a status record must have 24 bytes"))?;
        let (id, bits) = body.split_first_chunk().expect("24 is more than 16");
        Ok((NodeId::from_bytes(*id), u64::from_le_bytes(bits.try_into().expect("24 less 16 is 8"))))
    }

    /// Parse the body.
    pub fn parse(&self) -> Result<TlvRecord, Error> {
        match self.kind {
            KIND_STATUS => self.status().map(|(id, precedence)| TlvRecord::Status(id, precedence)),
            KIND_NODE => Ok(TlvRecord::Node(Box::new(NodeRecord::decode(self.body())?))),
            KIND_VITALS => Ok(TlvRecord::SignedVitals(Box::new(SignedVitals::decode(self.body())?))),
            unknown if unknown & CRITICAL != 0 => Err(Error::Decode("a critical record has an unknown type")),
            _ => Ok(TlvRecord::Unknown),
        }
    }
}

/// Return the little-endian number at offset `from`.
pub(crate) fn read_u64(bytes: &[u8], from: usize) -> u64 {
    u64::from_le_bytes(bytes[from..from + 8].try_into().expect("8 bytes"))
}

/// Return all copies of `bytes` with one bit flipped, and all truncations, for tests.
#[cfg(test)]
pub(crate) fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let flipped = |bit: usize| {
        let mut bad = bytes.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        bad
    };
    (0..8 * bytes.len()).map(flipped).chain((0..bytes.len()).map(|length| bytes[..length].to_vec()))
}

/// Split bytes into records. The last item is an error if they end within a record.
pub fn split(bytes: &[u8]) -> impl Iterator<Item = Result<RawTlvRecord<'_>, Error>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let (kind, length) = match rest {
            [] => return None,
            [kind, low, high, ..] => (*kind, usize::from(u16::from_le_bytes([*low, *high]))),
            _ => (0, usize::MAX - HEAD), // an incomplete header: longer than any input
        };
        let cut = rest.split_at_checked(HEAD + length);
        let (whole, tail) = cut.unwrap_or((rest, &[]));
        rest = tail;
        Some(cut.map(|_| RawTlvRecord { kind, whole }).ok_or(Error::Decode("the bytes end within a record")))
    })
}
