//! Delivery of packets to a node: at once, from the socket buffer of a stalled process, or overtaken by later packets.

use crate::queue::ScheduledEvent;
use crate::sim_node::Arrival;
use crate::world::{NodeEvent, World};

/// Maximum number of packets that wait for a stalled node: a socket buffer of about 200 KiB.
const SOCKET_BUFFER: usize = 512;

impl World {
    pub(crate) fn deliver(&mut self, node: usize, arrival: Arrival, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        let Some(place) = self.nodes.get_mut(node) else { return };
        if place.engine.is_none() {
            return;
        }
        let reorder = place.links.chaos.reorder;
        if !arrival.stream && place.overtaken.is_none() && self.rng.happens(reorder.p) {
            place.held += 1;
            place.overtaken = Some(arrival);
            let overdue = ScheduledEvent::Overdue { node: node as u32, held: place.held };
            self.queue.put(self.now + reorder.seconds, overdue);
            return;
        }
        let overtaken = place.overtaken.take_if(|_| !arrival.stream);
        self.handle_arrival(node, arrival, watch);
        if let Some(overtaken) = overtaken {
            self.handle_arrival(node, overtaken, watch);
        }
    }

    /// Deliver a datagram that no later one has overtaken within its time limit.
    pub(crate) fn overdue(&mut self, node: usize, held: u64, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        let place = &mut self.nodes[node];
        if place.held == held
            && let Some(arrival) = place.overtaken.take()
        {
            self.handle_arrival(node, arrival, watch);
        }
    }

    fn handle_arrival(&mut self, node: usize, arrival: Arrival, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        let place = &mut self.nodes[node];
        if place.blocked_until.max(place.messages_delayed_until) > self.now {
            if place.waiting.len() < SOCKET_BUFFER || arrival.stream {
                place.waiting.push_back(arrival);
            }
            return;
        }
        self.handle(node, arrival.input(), watch);
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use palaver_gossip::engine::{AdmissionPolicy, EngineConfig};

    use super::*;
    use crate::network::{Delay, LinkQuality};

    /// Return the order in which a stalled node receives packets, each sent as (time, content, whether it is a stream message).
    fn order(reorder: Delay, sent: &[(f64, u8, bool)]) -> Vec<u8> {
        let config = EngineConfig::new("test", AdmissionPolicy::open());
        let mut world = World::new(config, LinkQuality::default(), 1, 1, 1);
        world.start(0).unwrap();
        world.block(0, 100.0);
        world.nodes[0].links.chaos.reorder = reorder;
        let from = SocketAddr::from(([10, 0, 0, 1], 1));
        for (at, byte, stream) in sent {
            let arrival = Arrival { from, bytes: vec![*byte], stream: *stream };
            let at = world.now + at;
            world.queue.put(at, ScheduledEvent::Arrives { to: 0, arrival });
        }
        world.run(50.0, &mut |_| {});
        world.nodes[0].waiting.iter().map(|arrival| arrival.bytes[0]).collect()
    }

    #[test]
    fn simulated_packet_reordering_holds_a_datagram_until_the_next_one_arrives_or_a_timeout_expires() {
        let all = Delay { p: 1.0, seconds: 0.2 };
        let pairs = [(1.0, 1, false), (1.1, 2, false), (1.2, 3, false), (1.3, 4, false), (1.35, 5, false)];
        assert_eq!(order(Delay::default(), &pairs), [1, 2, 3, 4, 5]);
        assert_eq!(order(all, &pairs), [2, 1, 4, 3, 5]);
        assert_eq!(order(all, &[(1.0, 1, false), (1.3, 2, false)]), [1, 2], "nobody came within 200 ms");
        assert_eq!(order(all, &[(1.0, 1, true), (1.1, 2, true)]), [1, 2], "a stream keeps its order");
    }
}
