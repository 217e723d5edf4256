//! The engine of a cluster node and its parts, without I/O, clocks, threads or Python. Time and randomness are arguments.
//!
//! | modules | content |
//! |---|---|
//! | `engine` | the node itself: what it does with each packet, timer and command |
//! | `id`, `status`, `metadata`, `node_record`, `signed_vitals`, `record` | the data about a member |
//! | `membership`, `merge`, `digest` | the view of the cluster, and how two views are merged |
//! | `broadcast_buffer`, `cache` | pending changes to gossip, and messages already seen |
//! | `signature`, `keys`, `trusted_key`, `signed_body`, `envelope` | Ed25519 signatures, and the formats of signed data |
//! | `hello`, `links`, `packet_key`, `peer_restarts`, `replay` | encrypted packets between two nodes |
//! | `link_pipe` | the connections between nodes that carry room traffic |
//! | `map_replica`, `map_bucket`, `map_entry`, `map_clock`, `map_leases`, `map_readers` | a member's copy of the shared map |
//! | `wal`, `state` | the file formats |
//! | `placement` | the owner of a key (rendezvous hashing) |
//! | `rng`, `time` | the types of randomness and time |
//!
//! This file only re-exports.
#![forbid(unsafe_code)]

mod broadcast_buffer;
mod cache;
mod digest;
pub mod engine;
mod envelope;
mod hello;
mod id;
mod keys;
mod link_pipe;
mod links;
mod map_bucket;
mod map_clock;
mod map_entry;
mod map_leases;
mod map_readers;
mod map_replica;
mod membership;
mod merge;
mod metadata;
mod node_record;
mod packet_key;
mod peer_restarts;
mod placement;
pub mod record;
mod replay;
mod rng;
mod signature;
mod signed_body;
mod signed_vitals;
mod state;
mod status;
mod time;
mod trusted_key;
mod wal;

pub use broadcast_buffer::{BroadcastBuffer, ChangeKey, Priority};
pub use cache::{MessageCache, MessageId};
pub use envelope::{ClusterTag, GossipEnvelope, PacketHeader};
pub use hello::Hello;
pub use id::{IdHashBuilder, NodeId};
pub use keys::{KeyManager, UnverifiedSignature};
pub use link_pipe::{LinkReader, LinkWriter, ReceivedMessage};
pub use links::{DecryptedPacket, PairwiseLinks};
pub use map_clock::MapTime;
pub use map_entry::MapEntry;
pub use map_leases::Lifetime;
pub use map_readers::MapChange;
pub use map_replica::{MapHandle, MapReplica};
pub use membership::{DEFAULT_MAX_MEMBERS, MemberEntry, MembershipTable};
pub use merge::{MergeResult, UnverifiedRecords, VerifiedRecords, read_buckets, write_buckets};
pub use metadata::NodeMetadata;
pub use node_record::{AdmissionTicket, KeyExchangeParams, NodeRecord, RecordSortKey};
pub use palaver_base::{Error, Gcra};
pub use placement::rendezvous;
pub use replay::{DEFAULT_MAX_SENDERS, REPLAY_WINDOW, ReplayGuard};
pub use rng::{Rng, ln};
pub use signature::{PublicKey, SignedMessage, verify, verify_batch};
pub use signed_vitals::{SignedVitals, Vitals};
pub use state::{INCARNATIONS_RESERVED, SavedState, ceiling_for, decode_ceiling, encode_ceiling, first_incarnation};
pub use status::{MAX_INCARNATION, Status, VersionedStatus};
pub use time::Time;
pub use wal::{LOG_HEAD, LogContents, LogEndState, LogFrame, LogWriter, replay};
