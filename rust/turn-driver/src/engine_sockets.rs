//! UDP sockets between allocations and media engines. An engine tells its peers apart by their source addresses.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use foldhash::HashMap;
use mio::net::UdpSocket;
use mio::{Interest, Registry, Token};
use palaver_datagrams::DatagramSocket;
use palaver_fork::ParentOnly;
use palaver_turn::AllocationId;

use crate::reactor::Source;

/// Maximum number of sockets of one allocation, which needs one for each candidate of its engine. A further one replaces the socket that
/// has not sent for the longest time.
const MAX_PER_ALLOCATION: usize = 16;
/// Maximum number of sockets of the server for each allocation that it may have. This leaves descriptors for the rest of the process.
const MAX_ON_AVERAGE: usize = 2;
/// Time without an outgoing packet after which a socket is closed, in seconds. ICE checks a pair in use at least every 30 s.
const IDLE_SECONDS: f64 = 120.0;

/// Socket of one allocation that is connected to one engine.
pub(crate) struct EngineSocket {
    pub(crate) socket: ParentOnly<DatagramSocket>,
    pub(crate) allocation: AllocationId,
    pub(crate) announced: SocketAddr,
    internal: SocketAddr,
    last_sent: f64,
}

/// Sockets of all allocations. A socket is opened for its first packet, so an unused allocation has none.
#[derive(Default)]
pub(crate) struct EngineSockets {
    sockets: HashMap<usize, EngineSocket>,
    by_allocation: HashMap<AllocationId, Vec<usize>>,
    last_id: usize,
}

impl EngineSockets {
    pub(crate) fn get(&self, id: usize) -> Option<&EngineSocket> {
        self.sockets.get(&id)
    }

    /// Return the socket for an outgoing packet, which is opened if necessary. `max_allocations` is the limit of the server.
    pub(crate) fn for_packet(
        &mut self,
        registry: &Registry,
        allocation: AllocationId,
        (announced, internal): (SocketAddr, SocketAddr),
        max_allocations: usize,
        now: f64,
    ) -> io::Result<&DatagramSocket> {
        let ids = self.by_allocation.entry(allocation).or_default();
        let is_match = |id: &usize| (self.sockets[id].announced, self.sockets[id].internal) == (announced, internal);
        let id = match ids.iter().copied().find(is_match) {
            Some(id) => id,
            None => {
                if ids.len() == MAX_PER_ALLOCATION {
                    ids.sort_by(|a, b| self.sockets[b].last_sent.total_cmp(&self.sockets[a].last_sent));
                    ids.pop().and_then(|oldest| self.sockets.remove(&oldest));
                }
                if self.sockets.len() >= MAX_ON_AVERAGE.saturating_mul(max_allocations) {
                    return Err(io::ErrorKind::QuotaExceeded.into());
                }
                self.last_id += 1;
                let socket = connect(registry, Source::Engine(self.last_id).into(), internal)?;
                self.sockets
                    .insert(self.last_id, EngineSocket { socket, allocation, announced, internal, last_sent: now });
                ids.push(self.last_id);
                self.last_id
            }
        };
        let entry = self.sockets.get_mut(&id).expect("an allocation lists only open sockets");
        entry.last_sent = now;
        Ok(&entry.socket)
    }

    /// Close the sockets of an allocation.
    pub(crate) fn close(&mut self, allocation: AllocationId) {
        for id in self.by_allocation.remove(&allocation).unwrap_or_default() {
            self.sockets.remove(&id);
        }
    }

    pub(crate) fn close_idle(&mut self, now: f64) {
        for (id, idle) in self.sockets.extract_if(|_, socket| now - socket.last_sent > IDLE_SECONDS) {
            self.by_allocation.entry(idle.allocation).or_default().retain(|&other| other != id);
        }
    }
}

/// Return the wildcard address with port 0 that can send to `peer`.
pub(crate) fn wildcard_for(peer: SocketAddr) -> SocketAddr {
    if peer.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() }
}

fn connect(registry: &Registry, token: Token, engine: SocketAddr) -> io::Result<ParentOnly<DatagramSocket>> {
    ParentOnly::open(|| {
        let mut socket = UdpSocket::bind(wildcard_for(engine))?;
        socket.connect(engine)?; // the kernel then drops the datagrams of all other senders
        registry.register(&mut socket, token, Interest::READABLE)?;
        DatagramSocket::new(socket)
    })
}
