//! Engine of a cluster node without sockets, clock and thread. The caller takes packets and events from its queues.
//!
//! All operations take the current time, and a time that goes backwards is treated as unchanged. After the node has left the cluster,
//! operations fail with [`Error::Stopped`].

use std::collections::VecDeque;
use std::mem;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palaver_gossip::engine::{
    ClockReading, Command, Engine, EngineConfig, Event, Identity, Input, Lane, Member, OutgoingMessage, Output, Tags,
};
use palaver_gossip::{Error, NodeId, Status, Time, Vitals, first_incarnation};

use crate::event_queue::{EventQueue, LANE_ROOM};

/// Maximum number of queued packets. The oldest are dropped, as on any network.
const MAX_PACKETS: usize = 4_096;
/// Maximum number of round trips in which [`gossip`] delivers packets between two nodes of one process.
const MAX_ROUNDS: usize = 16;

/// Outgoing packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet {
    /// Address of the receiver.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: Vec<u8>,
    /// Whether the packet must be sent over a stream such as TCP, because it is too long for a datagram.
    pub stream: bool,
}

/// New status and load of the local node. None leaves a field unchanged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalMemberUpdate {
    /// New status: alive, or left, which is final. Only other nodes can set the remaining statuses.
    pub status: Option<Status>,
    /// Load in thousandths of the node's capacity. Above 1,000 the node is overloaded.
    pub load: Option<u16>,
    /// Number of client sessions on the node.
    pub sessions: Option<u32>,
    /// Whether the node is draining, and accepts no new work.
    pub draining: Option<bool>,
}

/// Something that a node has noticed about another member, for its metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observation {
    /// The member has sent a ping, an ack or its view.
    Gossip,
    /// The member was alive at this time.
    Heartbeat(Time),
    /// The member has stopped answering this node, or has become unreachable.
    Suspicion,
    /// The member has been removed from the view.
    Removal,
}

/// Gossip engine with queues for its outgoing packets and events, for programs that do their own I/O.
///
/// Call [`Self::take_observations`] after each operation, because observations have no bound.
#[derive(Debug)]
pub struct ProductionNode {
    pub(crate) engine: Engine,
    /// Unix time in milliseconds at which the caller's monotonic clock was zero.
    unix_at_zero: f64,
    pub(crate) latest: Time,
    outbox: VecDeque<Packet>,
    events: EventQueue,
    observations: Vec<(NodeId, Observation)>,
    vitals: Vitals,
    tags: Tags,
    /// Sequence number of the latest [`crate::GossipMessage`].
    pub(crate) messages_signed: u64,
    /// Settings and identity, kept for restarting the engine after a fork.
    config: EngineConfig,
    pub(crate) identity: Identity,
    /// Id of the process that started the engine, for detecting a fork.
    process: u32,
}

impl ProductionNode {
    /// Create a node that knows no others. Its incarnation is derived from `unix`, the Unix time in seconds, and not taken from `identity`.
    pub fn new(
        config: EngineConfig,
        identity: Identity,
        seed: u64,
        now: Time,
        unix: f64,
        process: u32,
    ) -> Result<Self, Error> {
        let identity = Identity { incarnation: first_incarnation(None, unix as u64)?, ..identity }; // the conversion saturates
        let moment = ClockReading { now, unix_millis: (unix * 1_000.0) as u64 };
        let mut node = Self {
            engine: Engine::new(config.clone(), identity.clone(), seed, moment)?,
            unix_at_zero: (unix - now.seconds()) * 1_000.0,
            latest: now,
            outbox: VecDeque::new(),
            events: EventQueue::default(),
            observations: Vec::new(),
            vitals: Vitals::default(),
            tags: Tags::default(),
            messages_signed: 0,
            config,
            identity,
            process,
        };
        node.free_room();
        Ok(node)
    }

    /// Return a loopback address that follows from the node id, for nodes that only communicate within one process.
    pub fn loopback_address(id: &NodeId) -> SocketAddr {
        let [a, b, c, d, e, ..] = *id.as_bytes();
        SocketAddr::from((Ipv4Addr::new(127, a, b, c), 1_024 + u16::from_le_bytes([d, e]) % 60_000))
    }

    /// Return a deterministic X25519 private key for a seed, time and node. For tests only.
    pub fn test_exchange_secret(id: &NodeId, seed: u64, unix: f64) -> [u8; 32] {
        let mut exchange_secret = [0; 32];
        exchange_secret[..8].copy_from_slice(&seed.to_le_bytes());
        exchange_secret[8..16].copy_from_slice(&unix.to_le_bytes());
        exchange_secret[16..].copy_from_slice(id.as_bytes());
        exchange_secret
    }

    /// Return the engine, for queries.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Return the name of the node's cluster.
    pub fn cluster(&self) -> &str {
        &self.config.cluster
    }

    /// Return whether `process` is a fork of the one that started the engine. If so, call [`Self::restart_after_fork`] first.
    pub fn is_forked(&self, process: u32) -> bool {
        self.process != process
    }

    /// Restart the engine with new link keys in a forked process. Parent and child would otherwise use the same keys and nonces.
    pub fn restart_after_fork(
        &mut self,
        process: u32,
        exchange_secret: [u8; 32],
        seed: u64,
        now: Time,
    ) -> Result<(), Error> {
        if self.engine.has_stopped() || self.process == process {
            return Ok(()); // the node has stopped, or another thread has done this already
        }
        let moment = self.moment(self.latest.max(now));
        let incarnation = first_incarnation(Some(self.engine.incarnation()), moment.unix_millis / 1_000)?;
        let identity = Identity { incarnation, exchange_secret, ..self.identity.clone() };
        let engine = Engine::new(self.config.clone(), identity.clone(), seed, moment)?;
        let before = mem::replace(&mut self.engine, engine);
        (self.identity, self.process) = (identity, process);
        self.outbox.clear();
        self.command(Command::SetQueueRoom(before.queue_room()), now)?;
        self.set_tags(self.tags.clone(), now)?;
        self.command(Command::Restore(before.snapshot()), now)?;
        self.command(Command::Join(Vec::new()), now)?;
        self.command(Command::SetVitals(self.vitals), now)?;
        if before.status(&before.id()) == Some(Status::Left) {
            self.command(Command::Leave, now)?;
        }
        Ok(())
    }

    /// Pass a command, such as `Leave`, to the gossip engine. Fail if the node has stopped.
    pub fn command(&mut self, command: Command, now: Time) -> Result<(), Error> {
        if self.engine.has_stopped() {
            return Err(Error::Stopped);
        }
        self.handle(Input::Command(command), now)
    }

    /// Replace the node's tags.
    pub fn set_tags(&mut self, tags: Tags, now: Time) -> Result<(), Error> {
        self.command(Command::SetTags(tags.clone()), now)?;
        self.tags = tags;
        Ok(())
    }

    /// Set the node's load, or leave the cluster.
    pub fn update(&mut self, update: LocalMemberUpdate, now: Time) -> Result<(), Error> {
        let leaves = match update.status {
            None | Some(Status::Alive) => false,
            Some(Status::Left) => true,
            Some(Status::Suspect | Status::Unreachable | Status::Dead | Status::Banned) => {
                return Err(Error::OwnStatus);
            }
        };
        if self.engine.has_stopped() {
            return Err(Error::Stopped);
        }
        let before = self.vitals;
        self.vitals = Vitals {
            load: update.load.unwrap_or(before.load),
            sessions: update.sessions.unwrap_or(before.sessions),
            draining: update.draining.unwrap_or(before.draining),
        };
        if self.vitals != before {
            self.command(Command::SetVitals(self.vitals), now)?;
        }
        if leaves { self.command(Command::Leave, now) } else { Ok(()) }
    }

    /// Run all due timers. Return the time for the next call, or None if the node has stopped.
    pub fn run_timers(&mut self, now: Time) -> Option<Time> {
        let _ = self.handle(Input::Deadline, now); // only commands can fail
        self.engine.deadline()
    }

    /// Process a received packet, and return whether it was accepted. `stream` is true if it arrived over a stream, not as a datagram.
    pub fn receive(&mut self, from: SocketAddr, bytes: &[u8], stream: bool, now: Time) -> bool {
        let (is_running, before) = (!self.engine.has_stopped(), self.engine.counters().refused);
        let input = if stream { Input::Stream { from, bytes } } else { Input::Datagram { from, bytes } };
        let _ = self.handle(input, now); // only commands can fail
        is_running && self.engine.counters().refused == before
    }

    /// Remove and return the queued packets, oldest first.
    pub fn take_packets(&mut self) -> VecDeque<Packet> {
        mem::take(&mut self.outbox)
    }

    /// Remove and return the queued events, including the received messages that have waited for room in the queue.
    pub fn take_events(&mut self) -> EventQueue {
        loop {
            let queued = self.events.len();
            self.free_room();
            if self.events.len() == queued {
                return mem::take(&mut self.events);
            }
        }
    }

    /// Remove and return the observations about other members, oldest first.
    pub fn take_observations(&mut self) -> Vec<(NodeId, Observation)> {
        mem::take(&mut self.observations)
    }

    /// Return the membership as a text table with one line for each member. A star marks this node.
    pub fn format_membership(&self) -> String {
        let line = |member: &Member| {
            let mark = if member.id == self.engine.id() { '*' } else { ' ' };
            let address = member.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
            let Member { id, status, incarnation, name, .. } = member;
            format!("{mark} {id}  {status:<11}  {incarnation:>20}  {address:<21}  {name}")
        };
        let head = format!("  {:<32}  {:<11}  {:>20}  {:<21}  name", "node", "status", "incarnation", "address");
        std::iter::once(head).chain(self.engine.members().iter().map(line)).collect::<Vec<_>>().join("\n")
    }

    pub(crate) fn moment(&self, now: Time) -> ClockReading {
        // The conversion saturates.
        ClockReading { now, unix_millis: (self.unix_at_zero + now.seconds() * 1_000.0) as u64 }
    }

    fn handle(&mut self, input: Input<'_>, now: Time) -> Result<(), Error> {
        self.latest = self.latest.max(now);
        let moment = self.moment(self.latest);
        let mut output = Output::default(); // the log is not needed, because each start derives its incarnation from the clock
        let result = self.engine.handle(input, moment, &mut output);
        self.queue(output);
        result
    }

    /// Let the engine deliver messages as if the event queue were empty.
    fn free_room(&mut self) {
        if self.engine.queue_room() != [LANE_ROOM; Lane::COUNT] {
            let _ = self.handle(Input::Command(Command::SetQueueRoom([LANE_ROOM; Lane::COUNT])), self.latest); // cannot fail
        }
    }

    /// Queue the packets and events of the engine, and the observations that follow from them.
    pub(crate) fn queue(&mut self, output: Output) {
        let packet = |stream| move |sent: OutgoingMessage| Packet { to: sent.to, bytes: sent.bytes, stream };
        self.outbox.extend(output.datagrams.into_iter().map(packet(false)));
        self.outbox.extend(output.streams.into_iter().map(packet(true)));
        self.outbox.drain(..self.outbox.len().saturating_sub(MAX_PACKETS));
        if let Some(sender) = self.engine.take_heartbeat_sender() {
            self.observe_exchange(sender);
        }
        for event in output.events.into_iter().filter(|event| !event.is_for_topics()) {
            self.observe_event(&event);
            self.events.push(event);
        }
    }

    fn observe_event(&mut self, event: &Event) {
        match event {
            Event::Suspected { node, suspect: true } => self.observe_peer(Observation::Suspicion, *node),
            Event::View(changes) => {
                for change in changes.iter().filter(|change| change.before != change.after) {
                    match change.after {
                        Some(Status::Unreachable) => self.observe_peer(Observation::Suspicion, change.node),
                        None => self.observations.push((change.node, Observation::Removal)),
                        Some(_) => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn observe_exchange(&mut self, peer: NodeId) {
        self.observe_peer(Observation::Gossip, peer);
        self.observe_peer(Observation::Heartbeat(self.latest), peer);
    }

    /// Queue an observation if `peer` is another member.
    pub(crate) fn observe_peer(&mut self, observation: Observation, peer: NodeId) {
        if peer != self.engine.id() && self.engine.status(&peer).is_some() {
            self.observations.push((peer, observation));
        }
    }

    fn take_packets_for(&mut self, to: SocketAddr) -> VecDeque<Packet> {
        let (matching, others) = self.take_packets().into_iter().partition(|packet| packet.to == to);
        self.outbox = others;
        matching
    }
}

/// Exchange the records in which two nodes of one process may differ, and then packets until both have nothing to send. Return whether either
/// view has changed; nodes of different clusters do nothing. The nodes are never locked at the same time.
pub fn gossip(one: &Mutex<ProductionNode>, other: &Mutex<ProductionNode>, now: Time) -> Result<bool, Error> {
    let cluster = lock(one).config.cluster.clone();
    if std::ptr::eq(one, other) || cluster != lock(other).config.cluster {
        return Ok(false);
    }
    lock(one).command(Command::Restore(Vec::new()), now)?; // a stopped node must fail before it changes the other one
    let root = |node| lock(node).engine.root();
    let before = [root(one), root(other)];
    for [from, to] in [[one, other], [other, one]] {
        let theirs = (root(from) != root(to)).then(|| lock(to).engine.table().buckets());
        let (sender, records) = {
            let engine = &lock(from).engine;
            let rows = theirs.map(|theirs| engine.table().differing_entries(&theirs)).unwrap_or_default();
            (engine.id(), engine.snapshot_of(&rows))
        };
        let mut to = lock(to);
        to.command(Command::Restore(records), now)?;
        to.observe_exchange(sender);
    }
    for _ in 0..MAX_ROUNDS {
        let mut is_quiet = true;
        for [from, to] in [[one, other], [other, one]] {
            let (sender, receiver) = (lock(from).identity.address, lock(to).identity.address);
            let packets = lock(from).take_packets_for(receiver);
            is_quiet &= packets.is_empty();
            for packet in packets {
                lock(to).receive(sender, &packet.bytes, packet.stream, now);
            }
        }
        if is_quiet {
            break;
        }
    }
    Ok(before != [root(one), root(other)])
}

fn lock(node: &Mutex<ProductionNode>) -> MutexGuard<'_, ProductionNode> {
    node.lock().unwrap_or_else(PoisonError::into_inner) // a panic has been reported to its caller, and others may continue
}

#[cfg(test)]
mod tests {
    use palaver_gossip::engine::AdmissionPolicy;
    use palaver_gossip::{KeyManager, NodeMetadata};

    use super::*;

    const UNIX: f64 = 1_800_000_000.0;

    fn at(seconds: f64) -> Time {
        Time::new(seconds).unwrap()
    }

    fn node(number: u8, cluster: &str) -> Mutex<ProductionNode> {
        let keys = KeyManager::from_seed(&[number; 32]);
        let id = keys.node_id();
        let identity = Identity {
            keys,
            name: format!("n{number}"),
            address: ProductionNode::loopback_address(&id),
            metadata: NodeMetadata::default(),
            incarnation: 0,
            ceiling: None,
            exchange_secret: ProductionNode::test_exchange_secret(&id, number.into(), UNIX),
            ticket: None,
        };
        let config = EngineConfig::new(cluster, AdmissionPolicy::Open { administrators: [].into() });
        Mutex::new(ProductionNode::new(config, identity, number.into(), at(1.0), UNIX, 7).unwrap())
    }

    #[test]
    fn gossip_reports_changes_once_and_only_within_one_cluster() {
        let (one, other, stranger) = (node(1, "a"), node(2, "a"), node(3, "b"));
        assert_eq!(gossip(&one, &other, at(1.0)), Ok(true));
        assert_eq!(lock(&one).engine().root(), lock(&other).engine().root());
        let table = lock(&one).format_membership();
        let name_columns: Vec<_> = table.lines().map(|line| line.rfind(' ')).collect();
        assert_eq!(name_columns, [name_columns[0]; 3], "{table}");
        for pair in [[&one, &other], [&one, &stranger], [&one, &one]] {
            assert_eq!(gossip(pair[0], pair[1], at(1.0)), Ok(false));
        }
    }

    #[test]
    fn a_damaged_view_changes_nothing_or_adds_only_the_signed_member() {
        let (one, other) = (node(1, "a"), node(2, "a"));
        let view = lock(&other).encode_view(None).unwrap();
        let mut receiver = lock(&one);
        let alone = receiver.engine.clone();
        receiver.merge(&view, at(1.0)).unwrap();
        let joined = receiver.engine.root();
        for position in 0..view.len() {
            let mut flipped = view.clone();
            flipped[position] ^= 1;
            for damaged in [&flipped[..], &view[..position]] {
                receiver.engine = alone.clone();
                let is_merged = receiver.merge(damaged, at(1.0)).is_ok_and(|merged| !merged.changed.is_empty());
                assert_eq!(receiver.engine.root(), if is_merged { joined } else { alone.root() }, "byte {position}");
            }
        }
    }

    #[test]
    fn a_node_cannot_set_its_own_status_to_dead() {
        let node = node(1, "a");
        let update = |status| LocalMemberUpdate { status: Some(status), load: Some(3), ..LocalMemberUpdate::default() };
        assert_eq!(lock(&node).update(update(Status::Dead), at(1.0)), Err(Error::OwnStatus));
        assert_eq!(lock(&node).vitals, Vitals::default(), "nothing was changed");
        assert_eq!(lock(&node).update(update(Status::Alive), at(1.0)), Ok(()));
        assert_eq!(lock(&node).vitals.load, 3);
    }

    #[test]
    fn a_node_that_has_left_refuses_commands_and_packets() {
        let node = node(1, "a");
        let update = LocalMemberUpdate { status: Some(Status::Left), ..LocalMemberUpdate::default() };
        lock(&node).update(update, at(1.0)).unwrap();
        lock(&node).run_timers(at(60.0));
        assert!(matches!(lock(&node).take_events().into_events().back(), Some(Event::Stopped { .. })));
        assert_eq!(lock(&node).update(LocalMemberUpdate::default(), at(60.0)), Err(Error::Stopped));
        assert_eq!(lock(&node).command(Command::Join(Vec::new()), at(60.0)), Err(Error::Stopped));
        assert!(!lock(&node).receive(([127, 0, 0, 1], 9).into(), b"", false, at(60.0)));
    }

    #[test]
    fn a_gossip_node_in_a_forked_process_keeps_its_members_and_gets_a_higher_incarnation() {
        let (one, other) = (node(1, "a"), node(2, "a"));
        gossip(&one, &other, at(1.0)).unwrap();
        let mut forked = lock(&one);
        let before = forked.engine().incarnation();
        assert!(!forked.is_forked(7) && forked.is_forked(8));
        forked.restart_after_fork(8, [9; 32], 9, at(2.0)).unwrap();
        assert!(!forked.is_forked(8) && forked.engine().incarnation() > before);
        assert_eq!(forked.engine().members().len(), 2);
    }
}
