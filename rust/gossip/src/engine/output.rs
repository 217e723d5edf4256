//! Outputs of the engine, in the order in which the caller must process them: log, messages, events.

use std::net::SocketAddr;

use super::{Lane, Payload, RequestFailure};
use crate::{NodeId, NodeRecord, Status, Time};

/// Actions from one or more calls of `handle`. The caller must clear it after processing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Output {
    /// Records to write to disk before any message is sent.
    pub log: Vec<LogRecord>,
    /// UDP datagrams to send.
    pub datagrams: Vec<OutgoingMessage>,
    /// Messages to send over TCP. The protocol recovers from their loss.
    pub streams: Vec<OutgoingMessage>,
    /// Events for the application.
    pub events: Vec<Event>,
}

impl Output {
    /// Remove everything, but keep the allocated memory.
    pub fn clear(&mut self) {
        self.log.clear();
        self.datagrams.clear();
        self.streams.clear();
        self.events.clear();
    }
}

/// Outgoing message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingMessage {
    /// Gossip address of the receiver.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: Vec<u8>,
    /// Whether this stream message is one of many to its receiver. If such messages overtake each other, the engine repeats them.
    pub is_bulk: bool,
}

/// State that the caller must write to disk, so that it survives a restart of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogRecord {
    /// Highest incarnation number that the node may use. Must be on disk before anything is sent; see [`crate::encode_ceiling`].
    Ceiling(u64),
    /// Newly merged membership records, to pass to [`super::Command::Restore`] after a restart. May be lost, because other members have
    /// them.
    Membership(Vec<u8>),
}

/// Event for the application.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// Batch of membership changes, collected for one [`super::EngineConfig::view_window`].
    View(Vec<MemberChange>),
    /// A member has stopped answering this node, or answers again. Routes may avoid it; other members are not informed.
    Suspected {
        /// Id of the member.
        node: NodeId,
        /// Whether the member is suspected now.
        suspect: bool,
    },
    /// Broadcast from another member.
    Broadcast {
        /// Id of the member that created the broadcast.
        origin: NodeId,
        /// Epoch of the origin's start. No broadcast of an earlier start follows one of a later start.
        epoch: u64,
        /// Lane of the broadcast.
        lane: Lane,
        /// Payload.
        payload: Payload,
        /// Number of the broadcast among those of its origin's process in the same lane.
        number: u64,
    },
    /// Broadcasts that will not arrive, in their place among the broadcasts of their origin.
    BroadcastsLost {
        /// Id of the member that created the broadcasts.
        origin: NodeId,
        /// Epoch of the origin's start.
        epoch: u64,
        /// Lane of the broadcasts.
        lane: Lane,
        /// Number of the first one.
        first: u64,
        /// Number of lost broadcasts.
        count: u64,
    },
    /// The living members send their broadcasts to this node. Reported once, if the node [subscribes](super::EngineConfig::subscribes).
    Subscribed {
        /// Beginnings of the streams that had broadcasts before. All other streams count from zero, also those of later members.
        starts: Vec<StreamStart>,
        /// Members that have not answered in time, in ascending order.
        unconfirmed: Vec<NodeId>,
    },
    /// A member has become unreachable, died, or restarted without leaving, so that its last broadcasts may be missing. Reported for each of
    /// these steps, if the node subscribes.
    StreamInterrupted {
        /// Id of the member.
        origin: NodeId,
        /// Epoch of the start that has failed.
        epoch: u64,
        /// [`Lane::Topic`], or [`Lane::Ordinary`] for the broadcasts without a topic. Each has an event of its own.
        lane: Lane,
    },
    /// Message from another member to this node alone.
    Message {
        /// Sender.
        origin: NodeId,
        /// Payload.
        payload: Vec<u8>,
    },
    /// A member has died, left or restarted before it acknowledged the latest messages to it.
    MessagesUnconfirmed {
        /// Receiver of the messages.
        node: NodeId,
        /// Number of messages that may not have arrived.
        count: u64,
    },
    /// Messages between this node and a living member have found no route for seconds. Reported once for each stall, at both ends.
    DeliveryStalled {
        /// Id of the member.
        node: NodeId,
        /// Whether the messages are those from the member to this node.
        is_incoming: bool,
    },
    /// Request from another member, to be answered with [`super::Command::Reply`].
    Request {
        /// Sender.
        origin: NodeId,
        /// Id of the request.
        id: u64,
        /// Payload.
        payload: Vec<u8>,
        /// Time at which the sender stops waiting, by the caller's clock.
        deadline: Time,
    },
    /// Reply to a request of this node.
    Reply {
        /// Member that was asked.
        origin: NodeId,
        /// Id of the request.
        id: u64,
        /// Payload.
        payload: Vec<u8>,
    },
    /// A request of this node gets no reply. The member may have received the request.
    RequestFailed {
        /// Member that was asked.
        node: NodeId,
        /// Id of the request.
        id: u64,
        /// Reason.
        failure: RequestFailure,
    },
    /// A lane that has refused a message has room again.
    Writable,
    /// End of a flush.
    Flushed {
        /// Id from the command.
        id: u64,
        /// Members that have not acknowledged a message, in ascending order. A member that can no longer do so is reported once.
        unconfirmed: Vec<NodeId>,
        /// Whether broadcasts still wait for the first join, or have missed a cluster that this node cannot join.
        awaits_join: bool,
    },
    /// More members are unreachable than individual failures explain. No member is declared dead while this lasts.
    PartitionSuspected {
        /// Number of members that did not answer when the partition was first suspected.
        unreachable: usize,
        /// Number of alive and unreachable members when the partition was first suspected, including this node.
        members: usize,
    },
    /// The suspected network partition is over: enough members are reachable again.
    PartitionEnded,
    /// The other members show this node as unreachable, because they cannot reach it or it has only just returned.
    Hidden,
    /// The node is no longer hidden.
    Unhidden,
    /// This process has stalled for this time, in seconds.
    Paused(f64),
    /// A member has signed two different records with the same incarnation and timestamp, so it is faulty or malicious.
    Equivocation(Box<(NodeRecord, NodeRecord)>),
    /// Another process uses this node's key.
    IdentityConflict,
    /// A node was not admitted, or a member's clock differs from this node's. Each is reported at most once a minute.
    Refused {
        /// Id of the node that was refused admission.
        node: NodeId,
        /// Reason why the node was refused admission, as text for the operator.
        reason: &'static str,
    },
    /// The node has joined the cluster: it has received the membership from a seed.
    Joined,
    /// No seed has answered. The node continues to try.
    Alone,
    /// Something keeps the node from joining through a seed, or from using TCP with it. Reported when the cause changes.
    JoinProblem {
        /// Address of the seed.
        seed: SocketAddr,
        /// Address that this node announces.
        address: SocketAddr,
        /// Cause.
        cause: JoinCause,
    },
    /// The node has left the cluster or is banned. No events follow.
    Stopped {
        /// Number of members that have acknowledged the departure.
        acknowledged: usize,
        /// Whether an administrator has banned this node, which then needs another key.
        banned: bool,
        /// Whether all receivers that are still members have acknowledged this node's messages.
        is_flushed: bool,
    },
}

/// Cause of an [`Event::JoinProblem`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinCause {
    /// The seed does not admit this node, for this reason.
    Refused(String),
    /// The seed receives this node's datagrams, but reaches the announced address neither over UDP nor over TCP.
    Address {
        /// Address from which the seed receives the datagrams.
        source: SocketAddr,
    },
    /// The seed answers greetings, but announces another address, at which nothing answers.
    SeedAddress {
        /// Address that the seed announces.
        announced: SocketAddr,
    },
    /// The seed has another cluster name, and this node may found its own cluster. Reported once, and no obstacle to a flush.
    OtherCluster,
    /// TCP works in both directions, but UDP does not.
    Udp {
        /// Address from which the seed receives this node's datagrams, if it is known to receive them.
        source: Option<SocketAddr>,
    },
    /// UDP works in both directions, but TCP does not. The join completes in datagrams.
    Tcp,
    /// The cause that was reported before no longer shows, usually because the seed has stopped.
    Ended,
}

impl Event {
    /// Return whether the event is only for the subscribers of topics.
    pub fn is_for_topics(&self) -> bool {
        matches!(
            self,
            Self::Broadcast { lane, .. } | Self::BroadcastsLost { lane, .. } | Self::StreamInterrupted { lane, .. }
            if *lane == Lane::Topic
        )
    }
}

/// First broadcast that is meant for this node, in one lane of one start of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamStart {
    /// Id of the member.
    pub origin: NodeId,
    /// Epoch of the member's start.
    pub epoch: u64,
    /// Lane of the broadcast.
    pub lane: Lane,
    /// Number of the broadcast.
    pub first: u64,
}

/// Change of one member's status or record, for the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberChange {
    /// Id of the member.
    pub node: NodeId,
    /// Status before the batch of changes, or `None` if the member was unknown.
    pub before: Option<Status>,
    /// Current status, or `None` if the member has been forgotten. Equal to `before` if only its address, location, name, tags, incarnation
    /// or proven status has changed.
    pub after: Option<Status>,
    /// Current incarnation.
    pub incarnation: u64,
}

/// Counters for metrics. They only increase.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Datagrams and TCP messages received.
    pub received: u64,
    /// Received datagrams and TCP messages that were rejected before they changed any state.
    pub refused: u64,
    /// Messages rejected unchecked, because their source had sent too many invalid signatures.
    pub throttled: u64,
    /// Invalid signatures found.
    pub bad_signatures: u64,
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes of datagrams sent.
    pub sent_bytes: u64,
    /// Messages sent over TCP.
    pub streams: u64,
    /// Bytes of messages sent over TCP.
    pub stream_bytes: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes that failed, including all indirect attempts.
    pub probes_failed: u64,
    /// Failure reports (accusations) that this node has signed against other members.
    pub accusations: u64,
    /// Times that this node has incremented its incarnation to refute a failure report.
    pub refutations: u64,
    /// Anti-entropy exchanges started.
    pub syncs: u64,
    /// New records merged into the membership table.
    pub records: u64,
    /// Batches of the application's messages sent, counted for each receiver and each repetition.
    pub batches: u64,
}
