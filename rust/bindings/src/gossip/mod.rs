//! Python classes for `palaver-gossip`, `palaver-durable` and `palaver-driver`.

pub(crate) mod admission;
pub(crate) mod broadcast_buffer;
pub(crate) mod broadcast_run;
pub(crate) mod cache;
pub(crate) mod cluster_arguments;
pub(crate) mod cluster_driver;
pub(crate) mod envelope;
pub(crate) mod events;
pub(crate) mod keys;
#[cfg(not(feature = "standalone"))]
pub(crate) mod link_pipe;
pub(crate) mod links;
pub(crate) mod map_replica;
mod members_dict;
pub(crate) mod membership;
pub(crate) mod metadata;
pub(crate) mod node_record;
mod peers;
pub(crate) mod placement;
pub(crate) mod replay;
#[cfg(not(feature = "standalone"))]
mod shared_ring;
pub(crate) mod signed_vitals;
pub(crate) mod state_store;
pub(crate) mod topic_reader;
pub(crate) mod wal;
