//! Error type of the native core. An operation that fails with one of these errors has changed nothing.

use std::fmt;

/// Reason why an argument or input was rejected. `Display` gives a one-sentence message for the caller.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`Display` explains each variant")]
pub enum Error {
    NodeId,
    NodeIdLength(usize),
    Status,
    OwnStatus,
    Stopped,
    NoAuthority,
    AuthoritiesAlone,
    Priority,
    Incarnation,
    UnixTime,
    LastTimestamp,
    NoIncarnation,
    Time(f64),
    Full { what: &'static str, limit: usize },
    Memory { what: &'static str },
    NotPositive { what: &'static str, got: f64 },
    TooSmall { what: &'static str, min: f64, got: f64 },
    OutOfRange { what: &'static str, min: f64, max: f64, got: f64 },
    Whole { what: &'static str, max: u64 },
    Capacity { what: &'static str, max: usize },
    Pairs { what: &'static str, expected: usize, got: usize },
    Version,
    Decode(&'static str),
    Backlog,
    NoMember,
    TagName,
    NoLink,
    StaleHello,
    Signature,
    Length { what: &'static str, expected: usize, got: usize },
    Count { what: &'static str },
    Path,
    PublicKey,
    TooLong { what: &'static str, max: usize, got: usize },
    Batch { max: usize },
    Surrogate,
    Text { what: &'static str, max: usize },
}

impl Error {
    /// Check that the argument called `what` is finite and above zero.
    pub fn check_positive(what: &'static str, got: f64) -> Result<(), Self> {
        if got.is_finite() && got > 0.0 { Ok(()) } else { Err(Self::NotPositive { what, got }) }
    }

    /// Check that the capacity of the container called `what` is from 1 to `max`.
    pub fn check_capacity(what: &'static str, got: usize, max: usize) -> Result<(), Self> {
        if (1..=max).contains(&got) { Ok(()) } else { Err(Self::Capacity { what, max }) }
    }

    /// Check that the size of the data called `what` is at most `max` bytes.
    #[inline]
    pub fn check_size(what: &'static str, got: usize, max: usize) -> Result<(), Self> {
        if got <= max { Ok(()) } else { Err(Self::TooLong { what, max, got }) }
    }

    /// Return the argument called `what` as an array, if it has exactly `N` bytes.
    pub fn check_length<'a, const N: usize>(what: &'static str, bytes: &'a [u8]) -> Result<&'a [u8; N], Self> {
        bytes.try_into().map_err(|_| Self::Length { what, expected: N, got: bytes.len() })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeId => write!(f, "a node id must be a text of 1 to 128 characters without control characters"),
            Self::NodeIdLength(got) => write!(f, "a binary node id must have 16 bytes, not {got}"),
            Self::Status => write!(f, "a status must be one of alive, suspect, unreachable, dead, left, banned"),
            Self::OwnStatus => write!(f, "a node's own status must be alive or left"),
            Self::Stopped => write!(f, "the node has left, is leaving, has stopped or is banned"),
            Self::NoAuthority => write!(f, "at least one authority is required"),
            Self::AuthoritiesAlone => {
                write!(f, "authorities cannot be combined with allowed keys or administrators")
            }
            Self::Priority => write!(f, "a priority must be one of refutation, gone, suspect, alive, application"),
            Self::Incarnation => write!(
                f,
                "an incarnation must be a whole number from 0 to 2^61 - 1, and the last one allows only the status alive or banned"
            ),
            Self::UnixTime => write!(f, "a Unix time must be at most 2^45 - 1 seconds"),
            Self::LastTimestamp => write!(f, "a member with a wrong clock has used up the timestamps of this key"),
            Self::NoIncarnation => write!(
                f,
                "the last incarnation, 2^61 - 1, is already reserved: use a new key, which gives a new node id"
            ),
            Self::Time(got) => write!(f, "a time must be a finite, non-negative number of seconds, not {got}"),
            Self::Full { what, limit } => write!(f, "the {what} is full: its limit is {limit}"),
            Self::Memory { what } => write!(f, "the system has no memory for a {what} of this size"),
            Self::NotPositive { what, got } => write!(f, "{what} must be a finite number above zero, not {got}"),
            Self::TooSmall { what, min, got } => {
                write!(f, "{what} must be a finite number of at least {min}, not {got}")
            }
            Self::OutOfRange { what, min, max, got } => write!(f, "{what} must be from {min} to {max}, not {got}"),
            Self::Whole { what, max } => write!(f, "{what} must be a whole number from 0 to {max}"),
            Self::Capacity { what, max } => write!(f, "the capacity of a {what} must be from 1 to {max}"),
            Self::Pairs { what, expected, got } => {
                write!(f, "there must be one {what} for each node: {expected}, not {got}")
            }
            Self::Version => write!(f, "the peer supports none of this node's protocol versions"),
            Self::Decode(rule) => write!(f, "malformed bytes: {rule}"),
            Self::Backlog => {
                write!(f, "earlier messages still wait for their receivers: try again after the event Writable")
            }
            Self::NoMember => write!(f, "the receiver is this node itself, is unknown, is dead or has left"),
            Self::TagName => write!(f, "the name of a tag must have 1 to 255 bytes"),
            Self::NoLink => write!(f, "no link with this node has been established: exchange handshake messages first"),
            Self::StaleHello => write!(f, "the handshake message is this node's own, or not newer than the stored one"),
            Self::Signature => write!(f, "a signature is invalid"),
            Self::Length { what, expected, got } => write!(f, "a {what} must have {expected} bytes, not {got}"),
            Self::Count { what } => write!(f, "the number of {what} must be a whole number from 0 on"),
            Self::Path => write!(f, "a path must end in a file or directory name"),
            Self::PublicKey => write!(
                f,
                "these 32 bytes are not an Ed25519 public key: not a point on the curve, not in canonical form, or of small order"
            ),
            Self::TooLong { what, max, got } => write!(f, "a {what} must have at most {max} bytes, not {got}"),
            Self::Batch { max } => write!(f, "the changes of one append must have at most {max} bytes together"),
            Self::Surrogate => write!(f, "a text must have no lone surrogates, which UTF-8 cannot encode"),
            Self::Text { what, max } => {
                write!(f, "a {what} must be at most {max} bytes of text without control characters")
            }
        }?;
        f.write_str("; nothing was changed")
    }
}

impl std::error::Error for Error {}
