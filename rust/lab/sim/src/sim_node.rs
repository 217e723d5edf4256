//! One node of a simulated cluster, with its process, links, clock and disk.

use std::collections::VecDeque;
use std::net::SocketAddr;

use palaver_gossip::engine::{Engine, Input};
use palaver_gossip::{KeyManager, NodeId, NodeMetadata};

use crate::network::NodeLinks;

/// A node, running or stopped.
#[derive(Debug)]
pub struct SimNode {
    /// Engine of the process, if that runs.
    pub engine: Option<Engine>,
    /// Identity, which changes with the disk.
    pub id: NodeId,
    /// Address of the node.
    pub address: SocketAddr,
    /// Faults of the node's links.
    pub links: NodeLinks,
    /// Time until which the process stalls.
    pub blocked_until: f64,
    /// Time until which messages from and to the node are delayed while its timers continue.
    pub messages_delayed_until: f64,
    /// Error of the wall clock, in seconds.
    pub clock_error: f64,
    /// Extra delay of all packets from and to the node, in seconds.
    pub slowness: f64,
    /// Data that the node has written to its disk.
    pub disk: Disk,
    /// Number of times that the disk was replaced, each of which gave the node a new identity.
    pub lost_disks: u32,
    pub(crate) key: [u8; 32],
    pub(crate) place: NodeMetadata,
    pub(crate) starts: u32,
    pub(crate) waiting: VecDeque<Arrival>,
    pub(crate) wake: f64,
    /// A datagram that waits for the next one to overtake it.
    pub(crate) overtaken: Option<Arrival>,
    pub(crate) held: u64,
}

/// Data that survives a restart.
#[derive(Debug, Default, Clone)]
pub struct Disk {
    /// Upper limit of the reserved incarnations.
    pub ceiling: Option<u64>,
    /// Records for [`palaver_gossip::engine::Command::Restore`].
    pub membership: Vec<u8>,
}

#[derive(Debug, Clone)]
pub(crate) struct Arrival {
    pub(crate) from: SocketAddr,
    pub(crate) bytes: Vec<u8>,
    pub(crate) stream: bool,
}

impl Arrival {
    /// Return the packet as an input of the engine.
    pub(crate) fn input(&self) -> Input<'_> {
        let (from, bytes) = (self.from, &self.bytes[..]);
        if self.stream { Input::Stream { from, bytes } } else { Input::Datagram { from, bytes } }
    }
}

impl SimNode {
    /// Return the engine of a process that runs and has not left the cluster.
    pub fn running_engine(&self) -> Option<&Engine> {
        self.engine.as_ref().filter(|engine| !engine.has_stopped())
    }

    /// Create a stopped node.
    pub(crate) fn new(address: SocketAddr, zone: u32, key: [u8; 32], place: NodeMetadata) -> Self {
        Self {
            engine: None,
            id: KeyManager::from_seed(&key).node_id(),
            address,
            links: NodeLinks { zone, ..NodeLinks::default() },
            blocked_until: 0.0,
            messages_delayed_until: 0.0,
            clock_error: 0.0,
            slowness: 0.0,
            disk: Disk::default(),
            lost_disks: 0,
            key,
            place,
            starts: 0,
            waiting: VecDeque::new(),
            wake: f64::INFINITY,
            overtaken: None,
            held: 0,
        }
    }
}
