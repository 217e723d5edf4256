//! A second unit, to which the camera publishes, and the simulated network that its pipes to the viewer's unit cross.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use palaver_sfu::{Datagram, Event, PeerId, PipeEnd, PipeId, Protocol, Sfu, ShardMessage};

use super::{Line, next_arrival};

/// Ids of the sender at the camera's unit, and of the receiver at the viewer's unit.
pub(crate) const SENDER: PeerId = 10;
pub(crate) const RECEIVER: PeerId = 11;

pub(crate) struct Origin {
    pub(crate) sfu: Sfu,
    /// Links towards the viewer's unit, and back.
    pub(crate) there: Line,
    pub(crate) back: Line,
    /// Address that the viewer's unit has from the outside. If it is not `edge_address()`, the unit is behind a NAT.
    pub(crate) edge_outside: SocketAddr,
    /// Whether the network follows each datagram with a copy, and precedes it with a damaged one.
    pub(crate) is_noisy: bool,
    /// All datagrams of pipes that the camera's unit has sent.
    pub(crate) sent: Vec<Vec<u8>>,
    pub(crate) events: Vec<Event>,
    /// Messages for the viewer's shard, which stay here while `holds_messages` is set.
    pub(crate) messages: Vec<ShardMessage>,
    pub(crate) holds_messages: bool,
}

fn origin_address() -> SocketAddr {
    SocketAddr::from(([10, 0, 2, 1], 7883))
}

fn edge_address() -> SocketAddr {
    SocketAddr::from(([10, 0, 3, 1], 7883))
}

/// Return the parameters of a pipe for one end. The first address of the other end is unreachable.
fn pipe_end(id: PipeId, own: SocketAddr, other: SocketAddr) -> PipeEnd {
    let other_addresses = vec![SocketAddr::from(([192, 0, 2, 1], 7883)), other];
    PipeEnd { id, key: [id as u8; 16], local_addresses: vec![own], other_addresses }
}

pub(crate) fn sending_end(id: PipeId) -> PipeEnd {
    pipe_end(id, origin_address(), edge_address())
}

pub(crate) fn receiving_end(id: PipeId) -> PipeEnd {
    pipe_end(id, edge_address(), origin_address())
}

impl Origin {
    pub(crate) fn new(sfu: Sfu, now: Instant) -> Self {
        let (there, back) = (Line::new(now), Line::new(now));
        Self {
            sfu,
            there,
            back,
            edge_outside: edge_address(),
            is_noisy: false,
            sent: Vec::new(),
            events: Vec::new(),
            messages: Vec::new(),
            holds_messages: false,
        }
    }

    /// Set the delay, the jitter and the interval of losses in both directions.
    pub(crate) fn set_network(&mut self, delay_millis: u64, jitter_millis: u64, loses: u32) {
        for line in [&mut self.there, &mut self.back] {
            (line.delay, line.jitter) = (Duration::from_millis(delay_millis), Duration::from_millis(jitter_millis));
            line.loses = loses;
        }
    }

    /// Take a datagram of the viewer's unit.
    pub(crate) fn carry_back(&mut self, to: SocketAddr, bytes: &[u8], now: Instant) {
        if to == origin_address() {
            self.back.carry(bytes, now);
        }
    }

    /// Run the camera's unit, and deliver the datagrams of pipes that are due. Return the datagrams for the camera.
    pub(crate) fn run(&mut self, edge: &mut Sfu, camera: SocketAddr, now: Instant) -> Vec<Vec<u8>> {
        while let Some(bytes) = next_arrival(&mut self.back.under_way, now) {
            deliver(&mut self.sfu, (self.edge_outside, origin_address()), &bytes, self.is_noisy, now);
        }
        edge.take_messages().for_each(|message| self.sfu.receive_message(message, now));
        self.sfu.wake(now);
        self.messages.extend(self.sfu.take_messages());
        if !self.holds_messages {
            self.messages.drain(..).for_each(|message| edge.receive_message(message, now));
        }
        let mut for_camera = Vec::new();
        for (route, bytes) in std::mem::take(&mut self.sfu.outbox).iter() {
            if route.to == camera {
                for_camera.push(bytes.to_vec());
            } else if route.to == self.edge_outside {
                self.sent.push(bytes.to_vec());
                self.there.carry(bytes, now);
            }
        }
        while let Some(bytes) = next_arrival(&mut self.there.under_way, now) {
            deliver(edge, (origin_address(), edge_address()), &bytes, self.is_noisy, now);
        }
        self.events.append(&mut self.sfu.events);
        for_camera
    }

    /// Deliver all earlier datagrams of the camera's unit again, from another address.
    pub(crate) fn replay(&self, edge: &mut Sfu, now: Instant) {
        let from = SocketAddr::from(([192, 0, 2, 9], 9));
        self.sent.iter().for_each(|bytes| deliver(edge, (from, edge_address()), bytes, false, now));
    }
}

fn deliver(sfu: &mut Sfu, (from, to): (SocketAddr, SocketAddr), bytes: &[u8], is_noisy: bool, now: Instant) {
    let mut damaged = bytes.to_vec();
    damaged[usize::from(bytes[bytes.len() - 1]) % bytes.len()] ^= 1;
    let copies = if is_noisy { &[&damaged, bytes, bytes][..] } else { &[bytes] };
    for bytes in copies {
        sfu.receive(&Datagram { protocol: Protocol::Udp, from, to, bytes }, now);
    }
}
