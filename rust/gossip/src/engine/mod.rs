//! The engine of a cluster node without I/O: membership, failure detection, gossip and anti-entropy as one state machine.
//!
//! # The caller's contract
//!
//! ```text
//! let mut engine = Engine::new(config, identity, seed, moment)?;
//! loop {
//!     wait for a datagram, a stream message, a command, or until engine.deadline()
//!     engine.handle(input, moment, &mut output);
//!     1. write output.log; sync it to the disk first if a record requires that
//!     2. send output.datagrams and output.streams
//!     3. pass output.events to the application
//!     output.clear()
//! }
//! ```
//!
//! - Call [`Engine::handle`] with [`Input::Deadline`] at or after [`Engine::deadline`]. Earlier calls do no harm. The deadline may change
//!   with every call, so read it again after each.
//! - [`ClockReading::now`] is a monotonic clock that never goes back; [`ClockReading::unix_millis`] is the wall clock, which may jump. If a
//!   deadline is handled more than [`EngineConfig::pause_limit`] late, this process has stalled, and the engine blames no member for the
//!   time it has missed.
//! - A datagram is one UDP payload of at most [`EngineConfig::packet_bytes`], or 1,218 bytes for a relayed batch.
//!   A stream message is delivered completely or not at all; send it over TCP, preceded by its length.
//!   Both are addressed by the gossip address of the node. A reply may use the connection that the
//!   message came on. Messages with [`OutgoingMessage::is_bulk`] should share one connection to their receiver, which keeps their order.
//! - Datagrams may be lost, duplicated, delayed, reordered and forged. The engine does all checks.
//! - The same configuration, identity, seed and inputs give byte-identical outputs on every platform.
//! - After [`Event::Stopped`] the engine produces no more output and can be dropped.
//!
//! The state of a node is a value of the lattice in [`crate::MembershipTable`]. The `ingest` module alone decides what may enter it: only a
//! node itself can declare that it is alive or has left, a quorum of signed accusations makes it unreachable, a timeout after that makes it
//! dead, and an administrator's signature makes it banned.

mod accusation;
mod admission;
mod ban;
mod batch;
mod budget;
mod bulk_window;
mod burst;
mod byzantine;
mod certificate;
mod config;
mod contact;
mod death;
mod expiry;
mod flap;
mod flush;
mod gossip;
mod heal;
mod identity;
mod incoming_log;
mod ingest;
mod input;
mod join;
mod join_diagnosis;
mod leave;
mod links;
mod load_reports;
mod local_knowledge;
mod log_rounds;
mod machine;
mod map_handover;
mod map_loading;
mod map_repair;
mod map_wire;
mod member_cursor;
mod membership;
mod message_receiving;
mod message_sending;
mod other_protocols;
mod outgoing_log;
mod output;
mod packets;
mod partition;
mod payload;
mod probe;
mod probe_order;
mod programs;
mod requests;
mod roll_call;
mod round_trip;
mod routes;
mod row_journal;
mod self_view;
mod shared_map;
mod signature_checker;
mod stream_bounds;
mod subscription;
mod suspicion;
mod sync;
mod sync_pages;
mod tags;
mod timers;
mod topic;
mod verdict;
mod view_merge;
mod wall_clock;
mod wire;

pub use accusation::Accusation;
pub use admission::{AdmissionPolicy, sign_ticket};
pub use ban::Ban;
pub use batch::Lane;
pub use certificate::FailureCertificate;
pub use config::{DetectionProtocol, EngineConfig, PacketEncryption, SafetyRuleSwitches};
pub use identity::Identity;
pub use input::{ClockReading, Command, Input};
pub use machine::Engine;
pub use membership::Member;
pub use message_receiving::message_weight;
pub use output::{Counters, Event, JoinCause, LogRecord, MemberChange, OutgoingMessage, Output, StreamStart};
pub use payload::{PackedPayloads, Payload};
pub use requests::RequestFailure;
pub use row_journal::{Row, RowChanges, RowsVersion};
pub use signature_checker::SharedSignatureCache;
pub use tags::Tags;
pub use topic::Topic;
pub use view_merge::MergeRefusal;
