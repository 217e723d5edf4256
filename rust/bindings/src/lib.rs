//! Python module `palaver.core._native`. Each class converts its arguments, makes one call into another crate, and converts the result.
//!
//! The folders are named after the crates. The files next to this one contain shared conversions. `python/palaver/core/_native.pyi`
//! documents the module, and must be updated with every signature. With the feature `standalone`, rust/core compiles
//! these sources as `palaver_core._native`, without the parts of a node.

#[macro_use]
mod package;

mod arguments;
#[cfg(not(feature = "standalone"))]
#[cfg_attr(not(feature = "consensus"), path = "without_consensus.rs")]
mod consensus;
mod convert;
mod error;
#[cfg(not(feature = "standalone"))]
mod gateway;
mod gossip;
mod integers;
mod listed;
mod lock;
#[cfg(feature = "media")]
mod media;
mod members_argument;
mod names;
mod payload;
mod pickling;
mod reused_dict;
#[cfg(not(feature = "standalone"))]
mod signaling;
#[cfg(not(feature = "standalone"))]
mod tls;
mod toolkit;
#[cfg(not(feature = "standalone"))]
#[cfg_attr(not(feature = "tools"), path = "without_tools.rs")]
mod tools;
#[cfg(not(feature = "standalone"))]
#[cfg_attr(not(feature = "turn"), path = "without_turn.rs")]
mod turn;

/// Native core of Palaver: gossip membership, signatures, and the message path of clients. See palaver/core/_native.pyi.
#[pyo3::pymodule(gil_used = false)]
mod _native {
    #[pymodule_export]
    use crate::gossip::{
        admission::{node_id_of, sign_ban, sign_ticket},
        broadcast_buffer::BroadcastBuffer,
        broadcast_run::BroadcastRun,
        cache::MessageCache,
        cluster_driver::ClusterDriver,
        envelope::GossipEnvelope,
        keys::KeyManager,
        links::{Opened, PairwiseLinks},
        map_replica::MapReplica,
        membership::{MembershipTable, Merged},
        metadata::NodeMetadata,
        node_record::NodeRecord,
        placement::rendezvous,
        replay::ReplayGuard,
        signed_vitals::SignedVitals,
        state_store::{State, StateStore},
        topic_reader::TopicReader,
        wal::WriteAheadLog,
    };
    #[cfg(not(feature = "standalone"))]
    #[pymodule_export]
    use crate::signaling::{
        client_frames::take_messages,
        client_link::{ClientProxy, ClientTrafficLink},
        fast_path::{FastPath, FastPathContext},
        frame_parser::FrameParser,
        functions::{
            first_bad_sdp_line, hs256, json_shape, media_of_sdp, narrow_sdp, replace_lone_surrogates, split_sdp,
            token_parts, upgrade_request,
        },
        heartbeat_cache::{HeartbeatReplyCache, HeartbeatReplyContext},
        histogram::Histogram,
        log_tail::EventLogTail,
        offer_answer::OfferAnswer,
        outbox::{Outbox, Outboxes},
        rate_limit::RateLimit,
        relay_replication::RelayReplicationQueue,
        request_tracker::RequestTracker,
        room_event_listener::{RoomEventListener, broadcast_event},
        socket_reader::{InputCounters, SocketReader},
        stall_detector::ProcessStallDetector,
    };
    #[pymodule_export]
    use crate::toolkit::{
        backoff::GossipBackoff,
        failure_detector::FailureDetector,
        message::GossipMessage,
        node::Node,
        node_table::NodeTable,
        production_node::ProductionNode,
        strategy::{FanoutStrategy, GossipStrategy},
    };
    #[cfg(not(feature = "standalone"))]
    #[pymodule_export]
    use crate::{
        consensus::RaftReplica,
        gateway::{
            half_open::HalfOpenCounts, handshake_pool::HandshakePool, room_hint::room_hint,
            socket_poller::SocketPoller, socket_stream::SocketStream,
        },
        gossip::link_pipe::EncryptedLinkPipe,
        tls::origin::{TlsHandshake, TlsServerConfig},
        tools::{LoadRun, simulate, simulation_scenarios},
        turn::TurnServer,
    };

    #[pymodule_export]
    const IS_DEBUG_BUILD: bool = cfg!(debug_assertions);

    #[cfg(not(feature = "standalone"))]
    #[pymodule_export]
    const HAS_CONSENSUS: bool = cfg!(feature = "consensus");

    #[pymodule_init]
    fn init(_module: &pyo3::Bound<'_, pyo3::types::PyModule>) -> pyo3::PyResult<()> {
        #[cfg(feature = "media")]
        crate::media::register(_module.py())?;
        #[cfg(feature = "standalone")]
        crate::package::rename_classes(_module)?;
        Ok(())
    }
}
