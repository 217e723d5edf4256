//! Inputs of the engine.

use std::net::SocketAddr;

use super::{AdmissionPolicy, Ban};
use crate::{AdmissionTicket, NodeId, NodeMetadata, Time, Vitals};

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
    /// Contact these seeds until one answers, and again whenever the node is alone. An empty list makes the node a cluster of its own.
    /// Replaces an earlier list; only the first [`super::EngineConfig::MAX_SEEDS`] are used.
    Join(Vec<SocketAddr>),
    /// Restore membership records saved before a restart, from [`super::Engine::snapshot`] or the log. Must precede `Join`.
    Restore(Vec<u8>),
    /// Leave the cluster. [`super::Event::Stopped`] follows when enough members have acknowledged that.
    Leave,
    /// Broadcast a payload of at most [`super::EngineConfig::MAX_BROADCAST`] bytes to all members, which deliver it once each as long as
    /// their caches remember it. Fails while the gossip buffer is full. Members that are unreachable or join later do not receive it, so
    /// the application must repeat what is still relevant then.
    Broadcast {
        /// Whether the broadcast is gossiped with the priority of deaths and bans, as revocations need.
        urgent: bool,
        /// Payload.
        payload: Vec<u8>,
    },
    /// Set this node's load, which is piggybacked on pings and acks. A significant change is also gossiped.
    SetVitals(Vitals),
    /// Change the node's name and location.
    SetMetadata {
        /// Display name.
        name: String,
        /// Region and zone of the node.
        metadata: NodeMetadata,
    },
    /// Replace the admission rules. Members that the new rules exclude stay until they renew their record, unless they are banned.
    SetAdmission(AdmissionPolicy),
    /// Use a new admission ticket for the same key.
    SetTicket(AdmissionTicket),
    /// Apply an administrator's ban, which excludes a node's key for ever.
    Ban(Ban),
    /// Declare an unreachable member dead now, without waiting for the timeout or the end of a partition. No effect on a member that still
    /// answers.
    ForceLeave(NodeId),
}
