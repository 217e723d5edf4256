//! Inputs of the engine.

use std::net::SocketAddr;

use super::{AdmissionPolicy, Ban, Lane, PackedPayloads};
use crate::{AdmissionTicket, MapHandle, NodeId, NodeMetadata, Status, Time, Vitals};

/// The current time, by the monotonic clock and by the wall clock.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ClockReading {
    /// Monotonic clock, for all timers.
    pub now: Time,
    /// Unix time in milliseconds, only for the age of signed records and the common order of probes.
    pub unix_millis: u64,
}

/// Datagram, stream message, timer expiry or command for the engine to process.
#[derive(Debug, Clone, PartialEq)]
pub enum Input<'a> {
    /// UDP datagram.
    Datagram {
        /// Source address, which can be forged.
        from: SocketAddr,
        /// Payload.
        bytes: &'a [u8],
    },
    /// Complete message received over TCP.
    Stream {
        /// Remote address. Its port may differ from the sender's gossip port.
        from: SocketAddr,
        /// Payload.
        bytes: &'a [u8],
    },
    /// The time of [`super::Engine::deadline`] has come.
    Deadline,
    /// Command of the application.
    Command(Command),
}

/// Command of the application.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Contact these seeds until one answers, and again whenever the node is alone. A node without seeds founds a cluster, and so does
    /// one among its own seeds if no other one answers. Replaces an earlier list; only the first [`super::EngineConfig::MAX_SEEDS`] are used.
    Join(Vec<SocketAddr>),
    /// Restore membership records saved before a restart, from [`super::Engine::snapshot`] or the log. Must precede `Join`.
    Restore(Vec<u8>),
    /// Flush, and then leave the cluster. [`super::Event::Stopped`] follows when enough members have acknowledged that.
    Leave,
    /// Leave as [`Command::Leave`] does, but wait for slow readers for nearly this many seconds.
    LeaveWithin(f64),
    /// Broadcast a payload of at most [`Lane::max_message`] bytes. Each member of the view gets it once and in order, or
    /// [`super::Event::BroadcastsLost`] in its place. Fails without [`super::Engine::room`]; [`super::Event::Writable`] then follows.
    Broadcast {
        /// One of [`Lane::BROADCASTS`]. A backlog in one lane does not delay the others.
        lane: Lane,
        /// Payload.
        payload: Vec<u8>,
    },
    /// Broadcast payloads that the caller has accepted according to an earlier [`super::Engine::room`], even if the room has shrunk.
    TakeBroadcasts {
        /// One of [`Lane::BROADCASTS`].
        lane: Lane,
        /// Payloads of at most [`Lane::max_message`] bytes.
        payloads: Vec<PackedPayloads>,
    },
    /// Report [`super::Event::Flushed`] once all messages so far are acknowledged.
    Flush {
        /// Number for the event.
        id: u64,
        /// Longest time to wait, in seconds.
        timeout: f64,
    },
    /// Send a message to one member, which gets it once and in order. Otherwise, [`super::Event::MessagesUnconfirmed`] follows.
    Send {
        /// Receiver.
        to: NodeId,
        /// Payload of at most [`super::EngineConfig::MAX_MESSAGE`] bytes.
        payload: Vec<u8>,
    },
    /// Send a request to one member. [`super::Event::Reply`] or [`super::Event::RequestFailed`] follows.
    Request {
        /// Receiver.
        to: NodeId,
        /// Number that no other request of this node has, also before a restart.
        id: u64,
        /// Payload of at most [`super::EngineConfig::MAX_MESSAGE`] bytes.
        payload: Vec<u8>,
        /// Longest time to wait for the reply, in seconds.
        timeout: f64,
    },
    /// Answer a [`super::Event::Request`].
    Reply {
        /// Origin of the request.
        to: NodeId,
        /// Id of the request.
        id: u64,
        /// Payload of at most [`super::EngineConfig::MAX_MESSAGE`] bytes.
        payload: Vec<u8>,
        /// Whether the request fails, with the payload as the reason.
        is_refusal: bool,
    },
    /// Set how much the application's queue can still take in each [`Lane`], in units of [`super::message_weight`]. Without room,
    /// messages wait, and their origins slow down. The last batch may exceed the room. Unlimited at first.
    SetQueueRoom([usize; Lane::COUNT]),
    /// Replace this node's tags.
    SetTags(super::Tags),
    /// Replicate the shared map in this replica. No effect if the map is open already.
    OpenMap {
        /// Replica that the application reads and writes.
        replica: MapHandle,
        /// Whether an earlier process may have had this node's address, so that holders may be searching for this node.
        has_fixed_address: bool,
    },
    /// Send the application's writes to the other holders of the shared map: see [`crate::MapReplica::needs_push`].
    PushMap,
    /// Set this node's load, which is piggybacked on pings and acks. A significant change is also gossiped.
    SetVitals(Vitals),
    /// Change the node's name and location.
    SetMetadata {
        /// Display name.
        name: String,
        /// Region and zone of the node.
        metadata: NodeMetadata,
    },
    /// Replace the admission rules. Members that the new rules exclude stay for up to `resign_interval`, unless they are banned.
    SetAdmission(AdmissionPolicy),
    /// Use a new admission ticket for the same key.
    SetTicket(AdmissionTicket),
    /// Apply an administrator's ban, which excludes a node's key for ever.
    Ban(Ban),
    /// Declare an unreachable member dead now, without waiting for the timeout or the end of a partition. No effect on a member that still
    /// answers.
    ForceLeave(NodeId),
    /// Apply the application's own knowledge of a member. Alive records a heartbeat. Suspect, unreachable and dead become this node's
    /// verdict until the member answers a probe; about this node itself, they are refuted. Other statuses need signatures, and have no effect.
    Observe {
        /// Id of the member.
        node: NodeId,
        /// Status at the member's current incarnation.
        status: Status,
    },
}
