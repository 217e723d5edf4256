//! Counters of a server.

/// Define an enum of reasons, with `NAMES` in the order of the variants.
macro_rules! reasons {
    ($(#[$doc:meta])* $kind:ident { $($(#[$variant_doc:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $kind { $($(#[$variant_doc])* $variant,)* }

        impl $kind {
            /// Labels of the reasons in metrics.
            pub const NAMES: &[&str] = &[$($name),*];
        }
    };
}

reasons! {
    /// Reason why a packet was dropped.
    DropReason {
        /// The packet is too large, or no message that a server handles.
        Malformed = "malformed",
        /// The sender has no allocation.
        NoAllocation = "no_allocation",
        /// The allocation has no permission or channel for the peer.
        NoPermission = "no_permission",
        /// The peer is neither an engine nor an allocation of the same room.
        Unreachable = "unreachable",
        /// The sender exceeds the bandwidth of an allocation.
        Bandwidth = "bandwidth",
        /// The queue of the receiver's stream is full.
        SlowReader = "slow_reader",
        /// A socket has refused the packet, or could not be opened.
        Socket = "socket",
        /// The source address has got too many replies without authentication.
        ReplyLimit = "reply_limit",
        /// No known key has signed the datagram of another server.
        BadSignature = "bad_signature",
        /// The anonymous sender's or receiver's address has used up its bytes of this hour.
        AnonymousBytes = "anonymous_bytes",
    }
}

reasons! {
    /// Reason why a request or a stream was refused.
    Refusal {
        /// The user name or the password is wrong.
        Credentials = "credentials",
        /// The credentials have expired.
        Expired = "expired",
        /// The credentials were revoked.
        Revoked = "revoked",
        /// The participant has too many allocations.
        ParticipantLimit = "participant_limit",
        /// The client's address has too many allocations.
        AddressLimit = "address_limit",
        /// The server has too many allocations.
        TotalLimit = "total_limit",
        /// The allocation has too many permissions or channels.
        PeerLimit = "peer_limit",
        /// The server accepts no new allocations.
        Draining = "draining",
        /// The request is invalid or unsupported.
        BadRequest = "bad_request",
        /// Too many streams have no allocation yet.
        HalfOpenLimit = "half_open_limit",
        /// A stream has not allocated in time.
        HalfOpenTimeout = "half_open_timeout",
        /// The anonymous client's address has used up its bytes of this hour.
        AnonymousBytes = "anonymous_bytes",
        /// The anonymous client's address has too many allocations.
        AnonymousAllocations = "anonymous_allocations",
        /// Anonymous clients have half of the server's allocations.
        AnonymousShare = "anonymous_share",
    }
}

impl Refusal {
    /// Return the reason phrase of the error response, which names the setting for the limits of anonymous clients.
    pub(crate) fn phrase(self) -> &'static str {
        match self {
            Self::AnonymousBytes => "this address has reached anonymous.relayed_bytes_per_hour",
            Self::AnonymousAllocations => "this address has reached anonymous.allocations_per_address",
            Self::AnonymousShare => "anonymous clients have half of the allocations (gateway.max_connections)",
            _ => Self::NAMES[self as usize],
        }
    }
}

/// Counters since the start of a server.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Current allocations, in the order of `TRANSPORTS`.
    pub allocations: [u64; 2],
    /// Allocations ever made, in the order of `TRANSPORTS`.
    pub allocated: [u64; 2],
    /// Answered Binding requests.
    pub bindings: u64,
    /// Relayed packets, in the order of `DIRECTIONS`.
    pub packets: [u64; 2],
    /// Payload of the relayed packets in bytes, in the order of `DIRECTIONS`.
    pub bytes: [u64; 2],
    /// Dropped packets, by `DropReason`.
    pub drops: [u64; DropReason::NAMES.len()],
    /// Refused requests and streams, by `Refusal`.
    pub refusals: [u64; Refusal::NAMES.len()],
}

impl Stats {
    /// Labels of the transports in metrics.
    pub const TRANSPORTS: &[&str] = &["udp", "tls"];
    /// Labels of the directions in metrics.
    pub const DIRECTIONS: &[&str] = &["from_client", "to_client"];

    /// Count dropped packets.
    pub fn count_drops(&mut self, reason: DropReason, count: usize) {
        self.drops[reason as usize] += count as u64;
    }

    /// Count a refused request or stream.
    pub fn count_refusal(&mut self, reason: Refusal) {
        self.refusals[reason as usize] += 1;
    }

    pub(crate) fn count_packet(&mut self, is_to_client: bool, payload: &[u8]) {
        self.packets[usize::from(is_to_client)] += 1;
        self.bytes[usize::from(is_to_client)] += payload.len() as u64;
    }
}
