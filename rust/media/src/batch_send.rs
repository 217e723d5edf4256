//! Batched sending of the SFU's outgoing datagrams (`Outbox`) over UDP.

use palaver_datagrams::{DatagramSocket, OutgoingDatagram};
use palaver_sfu::{Outbox, Protocol, TransportTuple};

/// Send the outbox's datagrams that are routed through this socket, each from its route's local address. Refused datagrams are lost.
pub(crate) fn send(socket: &DatagramSocket, outbox: &Outbox) {
    let own = outbox.iter().filter(|(route, _)| leaves_through(socket, route));
    socket.send(own.map(|(route, bytes)| OutgoingDatagram { from: Some(route.from.ip()), to: route.to, bytes }));
}

fn leaves_through(socket: &DatagramSocket, route: &TransportTuple) -> bool {
    let bound = socket.bound();
    let is_own =
        if bound.ip().is_unspecified() { route.from.is_ipv4() == bound.is_ipv4() } else { route.from == bound };
    route.protocol == Protocol::Udp && is_own
}
