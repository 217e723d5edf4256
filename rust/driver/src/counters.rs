//! Metrics counters of the thread that runs a cluster node.

use palaver_gossip::engine::Counters;

/// Metrics counters of the thread that runs a cluster node. All except `connections` only increase.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct DriverCounters {
    /// Counters of the gossip engine.
    pub engine: Counters,
    /// Bytes of datagrams received.
    pub received_bytes: u64,
    /// Datagrams that the system did not send, because its buffer was full or there was no route.
    pub unsent: u64,
    /// Complete messages received over TCP.
    pub streams_received: u64,
    /// Number of TCP messages not delivered, because the connection was refused or timed out, or too many were open.
    pub streams_failed: u64,
    /// Incoming connections closed before their message was complete.
    pub connections_dropped: u64,
    /// Number of open TCP connections of the gossip port, incoming and outgoing.
    pub connections: u64,
    /// Broadcasts of other members that were reported to the application as lost.
    pub broadcasts_lost: u64,
    /// Bytes of membership records that were not written, because the disk was too slow or failed.
    pub log_bytes_lost: u64,
    /// CPU time of the thread in seconds, updated once a second.
    pub cpu_seconds: f64,
}
