//! A broadcast sent during the faults, which every node that stays connected must receive.

use palaver_gossip::Status;
use palaver_gossip::engine::{Command, Engine, Event, Lane};

use crate::network::NodeLinks;
use crate::world::{NodeEvent, World};

/// Maximum time until all connected nodes have received the broadcast, in seconds.
const SPREADS: f64 = 10.0;
const PAYLOAD: &[u8] = b"amid";

/// One broadcast, its recipients, and the nodes that stayed connected throughout.
#[derive(Default)]
pub(crate) struct FaultBroadcast {
    at: f64,
    sender: Option<usize>,
    connected: Vec<bool>,
    recipients: Vec<usize>,
}

impl FaultBroadcast {
    /// Create a broadcast to be sent at `at`.
    pub(crate) fn new(at: f64, nodes: usize) -> Self {
        Self { at, sender: None, connected: vec![true; nodes], recipients: vec![0; nodes] }
    }

    /// Count a node that receives the broadcast.
    pub(crate) fn record_event(&mut self, node_event: &NodeEvent<'_>) {
        if matches!(node_event.event, Event::Broadcast { payload, .. } if payload == PAYLOAD) {
            self.recipients[node_event.node] += 1;
        }
    }

    /// Exempt a node whose process started or ended after the broadcast was sent.
    pub(crate) fn exempt(&mut self, node: usize) {
        self.connected[node] &= self.sender.is_none();
    }

    /// Update the set of connected nodes, and when `now` reaches the broadcast's time, let the first that `may_send` send it.
    pub(crate) fn update(&mut self, world: &mut World, now: f64, may_send: impl Fn(&World, usize) -> bool) {
        let nodes = world.nodes.len();
        if self.sender.is_none() && now >= self.at {
            let well = |world: &World, node: &usize| is_connected(world, *node) && may_send(world, *node);
            let Some(teller) = (0..nodes).find(|node| well(world, node)) else { return };
            self.sender = Some(teller);
            self.at = now;
            let command = Command::Broadcast { lane: Lane::Ordinary, payload: PAYLOAD.to_vec() };
            world.command(teller, command, &mut |_| {});
            self.recipients[teller] += 1;
        }
        if self.sender.is_some() && now <= self.at + SPREADS {
            let well: Vec<usize> =
                (0..nodes).filter(|node| is_connected(world, *node) && may_send(world, *node)).collect();
            for (node, connected) in self.connected[..nodes].iter_mut().enumerate() {
                *connected &= well.contains(&node) && well.iter().all(|other| sees(world, *other, node));
            }
        }
    }

    /// Return an error if a connected node has not received the broadcast exactly once.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Some(teller) = self.sender.filter(|teller| self.connected[*teller]) else { return Ok(()) };
        match (0..self.recipients.len()).find(|node| self.connected[*node] && self.recipients[*node] != 1) {
            None => Ok(()),
            Some(node) => {
                Err(format!("node {node} heard {} times what {teller} told amid the faults", self.recipients[node]))
            }
        }
    }
}

/// Return whether a node runs and its links have no fault.
fn is_connected(world: &World, node: usize) -> bool {
    let place = &world.nodes[node];
    let well = NodeLinks { zone: place.links.zone, ..NodeLinks::default() };
    world.is_running(node) && place.links == well && place.messages_delayed_until <= world.now() + crate::START
}

/// Return whether a node has no proof that another one is unreachable.
fn sees(world: &World, observer: usize, subject: usize) -> bool {
    let id = world.nodes[subject].id;
    let mut statuses = world.nodes[observer].engine.iter().flat_map(Engine::proven_statuses);
    statuses.any(|(other, status)| other == id && status < Status::Unreachable)
}
