//! Model of the network between simulated nodes, with loss, duplicates and delay.

use serde::Deserialize;

use crate::rng::Rng;

/// Quality of all links in the absence of faults.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkQuality {
    /// Minimum one-way delay, in seconds.
    pub delay: f64,
    /// Mean of the exponentially distributed extra delay, in seconds. The variation reorders packets.
    pub jitter: f64,
    /// Extra delay between two zones, in seconds.
    pub zone_delay: f64,
    /// Share of datagrams that are lost.
    pub loss: f64,
    /// Share of datagrams that arrive twice.
    pub duplicate: f64,
}

impl Default for LinkQuality {
    fn default() -> Self {
        Self { delay: 0.000_25, jitter: 0.000_25, zone_delay: 0.0, loss: 0.0, duplicate: 0.0 }
    }
}

/// Faults of one node's links.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct NodeLinks {
    /// Share of incoming packets that are lost.
    pub inbound_loss: f64,
    /// Share of outgoing packets that are lost.
    pub outbound_loss: f64,
    /// Side of a partition. Nodes of different groups cannot reach each other.
    pub group: u32,
    /// Zone of the node.
    pub zone: u32,
    /// Whether a firewall drops all incoming TCP connections.
    pub blocks_tcp: bool,
    /// Whether a firewall drops all datagrams from and to the node.
    pub blocks_udp: bool,
    /// Size above which incoming datagrams are dropped, in bytes.
    pub max_datagram: Option<usize>,
    /// Faults of incoming messages.
    pub chaos: Chaos,
}

/// Faults of a node's incoming messages, named as in `chaosInject`. Streams lose and delay segments, but keep their order.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Chaos {
    /// Share of packets that are lost.
    pub drop: f64,
    /// Share of packets with an extra delay, and that delay.
    pub delay: Delay,
    /// Share of packets that arrive twice.
    pub duplicate: f64,
    /// Share of datagrams that wait until the next one has overtaken them, and the maximum wait.
    pub reorder: Delay,
}

/// Probability and length of a delay.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Delay {
    /// Share of packets.
    pub p: f64,
    /// Delay in seconds.
    pub seconds: f64,
}

impl LinkQuality {
    /// Return the delay of each copy of a datagram that arrives, in seconds.
    pub(crate) fn datagram(&self, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> [Option<f64>; 2] {
        if from.group != to.group || from.blocks_udp || to.blocks_udp || self.loses(from, to, rng) {
            return [None, None];
        }
        let first = self.delay(from, to, rng);
        let twice = rng.happens(self.duplicate) || rng.happens(to.chaos.duplicate);
        let second = twice.then(|| self.delay(from, to, rng));
        [Some(first), second]
    }

    /// Return the delay of a stream message, in seconds, or None if the connection fails. Lost segments are sent again after a timeout that
    /// doubles (RFC 6298); a connection without progress for about six seconds is closed.
    pub(crate) fn stream(&self, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> Option<f64> {
        // One round trip for the connection and one for the data. A loss in either direction delays each.
        let mut late = 0.0;
        for _segment in 0..2 {
            late = self.retransmit(late, from, to, rng)?;
            late += self.delay(from, to, rng) + self.delay(to, from, rng);
        }
        Some(late)
    }

    /// Return the delay of a message on an open connection, in seconds, or None if the connection fails. The caller keeps the order.
    pub(crate) fn bulk(&self, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> Option<f64> {
        Some(self.retransmit(0.0, from, to, rng)? + self.delay(from, to, rng))
    }

    /// Add the timeouts until a segment gets through to the delay `late`. Return None if the connection fails first.
    fn retransmit(&self, mut late: f64, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> Option<f64> {
        if from.group != to.group || to.blocks_tcp {
            return None;
        }
        let mut pause = 0.2;
        while self.loses(from, to, rng) || self.loses(to, from, rng) {
            late += pause;
            pause *= 2.0;
            if late > 6.0 {
                return None;
            }
        }
        Some(late)
    }

    fn loses(&self, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> bool {
        rng.happens(self.loss)
            || rng.happens(from.outbound_loss)
            || rng.happens(to.inbound_loss)
            || rng.happens(to.chaos.drop)
    }

    fn delay(&self, from: &NodeLinks, to: &NodeLinks, rng: &mut Rng) -> f64 {
        let abroad = if from.zone == to.zone { 0.0 } else { self.zone_delay };
        let ordinary = self.delay + abroad - self.jitter * palaver_gossip::ln(1.0 - rng.unit());
        ordinary + if rng.happens(to.chaos.delay.p) { to.chaos.delay.seconds } else { 0.0 }
    }
}
