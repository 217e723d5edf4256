//! UDP sockets that send and receive in batches, and send replies from the address at which the request arrived.
//!
//! Most of the cost of a datagram is its way through the kernel's network stack. With generic segmentation offload (GSO), several
//! datagrams for one receiver take that way as one message. Where GSO is not available, each datagram is a message of its own.
//!
//! A socket bound to the wildcard address receives datagrams for every address of its host. By default, the kernel sends all replies from
//! the first address of the interface, and a peer that used another address ignores them (RFC 8445 § 7.3), as do firewalls and NATs.
//! `IP_PKTINFO` and `IPV6_PKTINFO` carry the local address of each datagram in both directions.

mod batch;
mod control;
mod inbox;
mod socket;

pub use inbox::{Inbox, ReceivedDatagram};
pub use socket::{DatagramSocket, OutgoingDatagram};
