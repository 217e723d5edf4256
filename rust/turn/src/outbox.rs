//! Output of the server: packets to send, and the starts and ends of allocations.

use std::net::SocketAddr;
use std::ops::Range;

use crate::addresses::Client;
use crate::allocation::AllocationId;

/// Receiver of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// Client, for which the packet is a complete STUN or ChannelData message.
    Client(Client),
    /// Media engine, which must see a separate source address for each pair of allocation and announced address.
    Engine {
        /// Sender of the packet.
        allocation: AllocationId,
        /// Address that the client has sent the packet to.
        announced: SocketAddr,
        /// Address at which the engine receives.
        internal: SocketAddr,
    },
    /// Other TURN server of the cluster.
    Server(SocketAddr),
}

/// Change of the table of allocations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The client has got an allocation.
    Allocated(Client),
    /// The client's allocation has ended.
    Ended(Client, AllocationId),
}

/// Packets and events that the caller of the server has not processed yet. The packets come first, because they may belong to an
/// allocation that has ended since.
#[derive(Default)]
pub struct Outbox {
    /// Bytes of all packets.
    pub bytes: Vec<u8>,
    /// Receiver of each packet, and its place in `bytes`.
    pub packets: Vec<(Destination, Range<usize>)>,
    /// Events in their order.
    pub events: Vec<Event>,
}

impl Outbox {
    /// Add the packet that `write` appends to its argument.
    pub(crate) fn push(&mut self, destination: Destination, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        self.packets.push((destination, start..self.bytes.len()));
    }
}
