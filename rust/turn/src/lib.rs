//! Closed STUN and TURN server (RFC 8489, RFC 8656) without I/O.
//!
//! A relayed address is only a number in a table, and has no socket. The packets of an allocation reach the media engines of the cluster
//! and the allocations of the same room, at this server or another one. All other packets are dropped, so the server needs neither a range
//! of ports nor a list of forbidden networks.
#![forbid(unsafe_code)]

mod addresses;
mod allocation;
mod allocations;
mod codec;
mod credentials;
mod forwarding;
mod outbox;
mod quotas;
mod requests;
mod server;
mod stats;

pub use addresses::{Client, Path};
pub use allocation::AllocationId;
pub use allocations::{Counts, Limits};
pub use codec::stream_message_size;
pub use outbox::{Destination, Event, Outbox};
pub use quotas::AnonymousLimits;
pub use server::{Now, Server};
pub use stats::{DropReason, Refusal, Stats};
