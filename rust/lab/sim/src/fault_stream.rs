//! Urgent broadcasts that one process sends throughout the faults, and whose numbers every member must cover.

use palaver_gossip::Status;
use palaver_gossip::engine::{Command, EngineConfig, Event, Lane};

use crate::coverage::Coverage;
use crate::world::{NodeEvent, World};

/// Sizes of the payloads in bytes, in turn. The last one spans several batches.
const SIZES: [usize; 4] = [8, 100, 800, 3_000];
/// Interval of the broadcasts that have the largest size instead, and therefore travel as bursts over TCP.
const LARGEST_EVERY: u64 = 16;

/// Stream of one origin, and what the current process of each member has received.
#[derive(Default)]
pub(crate) struct FaultStream {
    origin: usize,
    /// Whether the origin's first process has ended or begun to leave.
    has_ended: bool,
    sent: u64,
    received: Vec<Coverage>,
    /// Whether each member must get all numbers: it was in the origin's view at the first one, and has never restarted.
    is_owed_all: Vec<bool>,
    error: Option<String>,
}

impl FaultStream {
    pub(crate) fn new(origin: usize, nodes: usize) -> Self {
        let received = vec![Coverage::default(); nodes];
        Self { origin, received, is_owed_all: vec![false; nodes], ..Self::default() }
    }

    /// Send the next broadcast, if the origin can.
    pub(crate) fn send(&mut self, world: &mut World) {
        let Some(engine) = world.nodes[self.origin].running_engine() else { return };
        if self.has_ended || !world.is_running(self.origin) {
            return;
        }
        if self.sent == 0 {
            let is_member = |id| engine.proven_statuses().any(|(other, status)| other == id && status < Status::Dead);
            self.is_owed_all = world.nodes.iter().map(|node| is_member(node.id) && node.starts == 1).collect();
        }
        let is_largest = self.sent % LARGEST_EVERY == LARGEST_EVERY - 2;
        let size = if is_largest { EngineConfig::MAX_MESSAGE } else { SIZES[self.sent as usize % SIZES.len()] };
        let payloads = vec![Coverage::payload(self.sent, size).into()];
        world.command(self.origin, Command::TakeBroadcasts { lane: Lane::Urgent, payloads }, &mut |_| {});
        self.sent += 1;
    }

    /// Record that the process of a node has ended, or is leaving.
    pub(crate) fn end_process(&mut self, node: usize, has_crashed: bool) {
        self.has_ended |= node == self.origin;
        self.is_owed_all[node] = false;
        if has_crashed {
            self.received[node] = Coverage::default();
        }
    }

    pub(crate) fn record_event(&mut self, NodeEvent { node, event, .. }: &NodeEvent<'_>) {
        if matches!(
            event,
            Event::Broadcast { lane: Lane::Urgent, .. } | Event::BroadcastsLost { lane: Lane::Urgent, .. }
        ) && let Err(error) = self.received[*node].record(event)
        {
            self.error.get_or_insert(format!("at node {node}, {error}"));
        }
    }

    /// Return an error if numbers came twice or out of order, or if one of `members` lacks numbers of an origin that is among them.
    pub(crate) fn check(&self, members: &[usize]) -> Result<(), String> {
        self.error.clone().map_or(Ok(()), Err)?;
        if self.has_ended || !members.contains(&self.origin) {
            return Ok(());
        }
        let is_incomplete = |node: &&usize| {
            **node != self.origin && self.is_owed_all[**node] && self.received[**node].numbers != Some(0..self.sent)
        };
        let Some(node) = members.iter().find(is_incomplete) else { return Ok(()) };
        Err(format!("node {node} has {:?} of {} broadcasts", self.received[*node].numbers, self.sent))
    }
}
