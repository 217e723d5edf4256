//! Uplink with a limited rate. Datagrams go first, and TCP connections share the rest unevenly, as they do behind a real bottleneck.

use std::collections::{BTreeMap, VecDeque};

use palaver_gossip::engine::OutgoingMessage;

use crate::queue::ScheduledEvent;
use crate::rng::Rng;
use crate::world::World;

/// Maximum number of waiting datagrams. Further ones are dropped.
const MAX_DATAGRAMS: usize = 256;
/// Greatest ratio between the shares of two connections.
const MAX_WEIGHT: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Uplink {
    bytes_per_second: f64,
    is_busy: bool,
    /// Waiting datagrams with their receivers.
    datagrams: VecDeque<(usize, OutgoingMessage)>,
    /// Weight and waiting messages of each connection, by receiver.
    connections: BTreeMap<usize, (usize, VecDeque<OutgoingMessage>)>,
}

impl Uplink {
    /// Remove the next packet. Return its receiver, the packet, and whether it is a stream message.
    fn pop(&mut self, rng: &mut Rng) -> Option<(usize, OutgoingMessage, bool)> {
        if let Some((to, datagram)) = self.datagrams.pop_front() {
            return Some((to, datagram, false));
        }
        let busy = self.connections.iter().filter(|(_, (_, waiting))| !waiting.is_empty());
        let lots: Vec<usize> = busy.flat_map(|(to, (weight, _))| std::iter::repeat_n(*to, *weight)).collect();
        let to = *lots.get(rng.below(lots.len().max(1)))?;
        Some((to, self.connections.get_mut(&to)?.1.pop_front()?, true))
    }
}

impl World {
    /// Limit the rate at which a node sends.
    pub fn limit_uplink(&mut self, node: usize, bits_per_second: f64) {
        self.uplinks.entry(node).or_default().bytes_per_second = bits_per_second / 8.0;
    }

    pub(crate) fn send_over_uplink(&mut self, node: usize, to: usize, packet: OutgoingMessage, stream: bool) {
        let Some(uplink) = self.uplinks.get_mut(&node) else { return self.propagate(node, to, packet, stream) };
        if stream {
            let connect = || (1 + self.rng.below(MAX_WEIGHT), VecDeque::new());
            uplink.connections.entry(to).or_insert_with(connect).1.push_back(packet);
        } else if uplink.datagrams.len() < MAX_DATAGRAMS {
            uplink.datagrams.push_back((to, packet));
        }
        if !uplink.is_busy {
            self.serve_uplink(node);
        }
    }

    /// Send the next packet of a free uplink, and keep the uplink busy for that packet's duration.
    pub(crate) fn serve_uplink(&mut self, node: usize) {
        let Some(uplink) = self.uplinks.get_mut(&node) else { return };
        let next = uplink.pop(&mut self.rng);
        uplink.is_busy = next.is_some();
        if let Some((to, packet, stream)) = next {
            let free_at = self.now + packet.bytes.len() as f64 / uplink.bytes_per_second;
            self.queue.put(free_at, ScheduledEvent::UplinkFree { node: node as u32 });
            self.propagate(node, to, packet, stream);
        }
    }
}
