//! A simulated cluster in virtual time, with its nodes, packets in flight and faults.
//!
//! Everything depends only on the seed: the same seed gives the same history, byte for byte.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use palaver_gossip::engine::{
    ClockReading, Command, Engine, EngineConfig, Event, Identity, Input, LogRecord, MemberChange, OutgoingMessage,
    Output, PacketEncryption, SharedSignatureCache,
};
use palaver_gossip::{Error, KeyManager, NodeMetadata, Time, first_incarnation};

use crate::network::LinkQuality;
use crate::queue::{Queue, ScheduledEvent};
use crate::recording::Recording;
use crate::rng::Rng;
use crate::sim_node::{Arrival, Disk, SimNode};
use crate::uplink::Uplink;

/// Virtual time at the start of a run, in seconds. It corresponds to the Unix time [`EPOCH_MILLIS`].
pub const START: f64 = 1_000.0;
/// Unix time at the start of a run, in milliseconds.
pub const EPOCH_MILLIS: u64 = 1_800_000_000_000;
const PORT: u16 = 7946;

/// An event that a node reports to its application.
#[derive(Debug)]
pub struct NodeEvent<'a> {
    /// Time since the start of the run, in seconds.
    pub at: f64,
    /// Index of the node.
    pub node: usize,
    /// Event of the engine.
    pub event: &'a Event,
}

/// A simulated cluster.
pub struct World {
    /// Configuration of all nodes.
    pub config: EngineConfig,
    /// Quality of the network.
    pub quality: LinkQuality,
    /// All nodes by index.
    pub nodes: Vec<SimNode>,
    /// Random number generator of the network and the faults.
    pub rng: Rng,
    /// Number of inputs that all engines have handled.
    pub handled: u64,
    /// Whether nodes store the membership records of others on their disks, which costs memory.
    pub keep_membership: bool,
    /// Hash of every packet sent, if not None.
    pub trace: Option<u64>,
    /// Every packet sent, if not None: index of the recipient, whether it is a stream message, and its bytes.
    pub capture: Option<Vec<(usize, bool, Vec<u8>)>>,
    /// Recording of one node's inputs.
    pub recording: Option<Recording>,
    /// Indexes of the nodes that spread false statements after their next start.
    pub byzantine: Vec<usize>,
    /// Pairs of sender and receiver between which all packets are lost. TCP then fails in both directions.
    pub blocked_paths: BTreeSet<(usize, usize)>,
    /// Uplinks with a limited rate, by node.
    pub(crate) uplinks: BTreeMap<usize, Uplink>,
    seed: u64,
    pub(crate) now: f64,
    pub(crate) queue: Queue,
    /// Time at which the latest bulk message arrives, by sender and receiver.
    bulk_arrivals: BTreeMap<(usize, usize), f64>,
    output: Output,
}

impl World {
    /// Create a cluster of `nodes` stopped nodes in `zones` zones.
    pub fn new(mut config: EngineConfig, quality: LinkQuality, nodes: usize, zones: u32, seed: u64) -> Self {
        if config.rules.encryption == PacketEncryption::Simulated && config.rules.signature_cache.is_none() {
            config.rules.signature_cache = Some(SharedSignatureCache::default());
        }
        let rng = Rng::new(seed);
        let mut world = Self {
            config,
            quality,
            nodes: Vec::with_capacity(nodes),
            rng,
            handled: 0,
            keep_membership: false,
            trace: None,
            capture: None,
            recording: None,
            byzantine: Vec::new(),
            blocked_paths: BTreeSet::new(),
            uplinks: BTreeMap::new(),
            seed,
            now: START,
            queue: Queue::default(),
            bulk_arrivals: BTreeMap::new(),
            output: Output::default(),
        };
        for index in 0..nodes {
            world.add_place(index, zones);
        }
        world
    }

    fn add_place(&mut self, index: usize, zones: u32) {
        let zone = if zones > 1 { index as u32 % zones } else { 0 };
        let name = if zones > 1 { format!("zone-{zone}") } else { String::new() };
        // The zone's name is far below the size limit.
        let place = NodeMetadata::new("", name).unwrap_or_default();
        let ip = Ipv4Addr::from_bits(10 << 24 | index as u32);
        let key = self.key(index, 0);
        self.nodes.push(SimNode::new(SocketAddr::from((ip, PORT)), zone, key, place));
    }

    fn key(&self, index: usize, disk: u32) -> [u8; 32] {
        let mut rng = Rng::new(self.seed ^ (index as u64) << 20 ^ u64::from(disk) << 52 ^ 0x5EED);
        let mut key = [0; 32];
        for word in key.as_chunks_mut::<8>().0 {
            *word = rng.bits().to_le_bytes();
        }
        key
    }

    /// Return the public key of a node.
    pub fn public_key(&self, node: usize) -> [u8; 32] {
        *KeyManager::from_seed(&self.nodes[node].key).public_key().as_bytes()
    }

    /// Return the time since the start of the run, in seconds.
    pub fn now(&self) -> f64 {
        self.now - START
    }

    /// Return the index of the node with this address.
    pub fn at(address: &SocketAddr) -> Option<usize> {
        let SocketAddr::V4(address) = address else { return None };
        let bits = address.ip().to_bits();
        (bits >> 24 == 10).then_some((bits & 0xFF_FFFF) as usize)
    }

    fn moment(&self, node: usize) -> ClockReading {
        let now = Time::new(self.now).unwrap_or(Time::ZERO);
        let unix = EPOCH_MILLIS as f64 + (self.now - START + self.nodes[node].clock_error) * 1000.0;
        ClockReading { now, unix_millis: unix.max(0.0) as u64 }
    }

    /// Start the process of a node with the contents of its disk.
    pub fn start(&mut self, node: usize) -> Result<(), Error> {
        self.nodes[node].starts += 1;
        let engine = self.engine(node, self.moment(node))?;
        let place = &mut self.nodes[node];
        place.engine = Some(engine);
        place.wake = f64::INFINITY;
        place.waiting.clear();
        place.blocked_until = 0.0;
        place.messages_delayed_until = 0.0;
        self.schedule(node);
        Ok(())
    }

    /// Start the process of a node that knows the addresses of `seeds`.
    pub fn join(&mut self, node: usize, seeds: impl IntoIterator<Item = usize>) -> Result<(), Error> {
        self.start(node)?;
        let seeds = seeds.into_iter().map(|seed| self.nodes[seed].address).collect();
        self.command(node, Command::Join(seeds), &mut |_| {});
        Ok(())
    }

    /// Return a new engine for the next start of a node at `moment`. Two engines of the same start behave identically.
    pub fn engine(&self, node: usize, moment: ClockReading) -> Result<Engine, Error> {
        let mut config = self.config.clone();
        config.rules.byzantine = self.byzantine.contains(&node);
        let place = &self.nodes[node];
        let starts = u64::from(place.starts);
        let incarnation = first_incarnation(place.disk.ceiling, moment.unix_millis / 1000)?;
        let mut secret = place.key;
        // X25519 ignores the lowest three bits.
        secret[..8].copy_from_slice(&(self.seed ^ (node as u64) << 32 ^ starts << 3).to_le_bytes());
        let identity = Identity {
            keys: KeyManager::from_seed(&place.key),
            name: format!("node-{node}"),
            address: place.address,
            metadata: place.place.clone(),
            incarnation,
            ceiling: place.disk.ceiling,
            exchange_secret: secret,
            ticket: None,
        };
        let seed = Rng::new(self.seed ^ (node as u64) << 24 ^ starts << 56).bits();
        Engine::new(config, identity, seed, moment)
    }

    /// Kill the process of a node. Packets in its socket are lost.
    pub fn crash(&mut self, node: usize) {
        let place = &mut self.nodes[node];
        place.engine = None;
        place.waiting.clear();
        place.overtaken = None;
    }

    /// Replace the disk of a stopped node, which gives it a new identity.
    pub fn lose_disk(&mut self, node: usize) {
        let disks = self.nodes[node].lost_disks + 1;
        let key = self.key(node, disks);
        let place = &mut self.nodes[node];
        place.lost_disks = disks;
        place.disk = Disk::default();
        place.key = key;
        place.id = KeyManager::from_seed(&key).node_id();
    }

    /// Give a stopped node another port. Packets to its earlier ports are lost.
    pub fn change_port(&mut self, node: usize) {
        let address = &mut self.nodes[node].address;
        address.set_port(address.port().checked_add(1).unwrap_or(PORT));
    }

    /// Give a stopped node the key of another one, so that both run with one identity.
    pub fn share_key(&mut self, node: usize, with: usize) {
        let (key, id) = (self.nodes[with].key, self.nodes[with].id);
        (self.nodes[node].key, self.nodes[node].id) = (key, id);
    }

    /// Stall a node for some seconds. Incoming packets wait in its socket.
    pub fn block(&mut self, node: usize, seconds: f64) {
        self.nodes[node].blocked_until = self.now + seconds;
        self.queue.put(self.now + seconds, ScheduledEvent::Unblocks { node: node as u32 });
    }

    /// Delay all messages from and to a node while its timers continue: slow message processing as in the Lifeguard paper (§V-C).
    pub fn delay_messages(&mut self, node: usize, seconds: f64) {
        self.nodes[node].messages_delayed_until = self.now + seconds;
        self.queue.put(self.now + seconds, ScheduledEvent::Unblocks { node: node as u32 });
    }

    /// Return whether a node runs and does not stall.
    pub fn is_running(&self, node: usize) -> bool {
        self.nodes[node].engine.is_some() && self.nodes[node].blocked_until <= self.now
    }

    /// Pass a command to a running node.
    pub fn command(&mut self, node: usize, command: Command, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        self.handle(node, Input::Command(command), watch);
    }

    /// Deliver bytes to a node as if they had just arrived from the network.
    pub fn inject(
        &mut self,
        node: usize,
        from: SocketAddr,
        bytes: &[u8],
        stream: bool,
        watch: &mut dyn FnMut(&NodeEvent<'_>),
    ) {
        let input = if stream { Input::Stream { from, bytes } } else { Input::Datagram { from, bytes } };
        self.handle(node, input, watch);
    }

    /// Run until `until` seconds after the start, and pass all events to `watch`.
    pub fn run(&mut self, until: f64, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        let until = START + until;
        while let Some((at, event)) = self.queue.next(until) {
            self.now = self.now.max(at);
            match event {
                ScheduledEvent::Arrives { to, arrival } => self.deliver(to as usize, arrival, watch),
                ScheduledEvent::Wakes { node } => self.run_timers(node as usize, at, watch),
                ScheduledEvent::Unblocks { node } => self.unblock(node as usize, watch),
                ScheduledEvent::UplinkFree { node } => self.serve_uplink(node as usize),
                ScheduledEvent::Overdue { node, held } => self.overdue(node as usize, held, watch),
            }
        }
        self.now = self.now.max(until);
    }

    /// Run until `until` seconds after the start, and return all changes of views as (time, observer, change).
    pub fn changes(&mut self, until: f64) -> Vec<(f64, usize, MemberChange)> {
        let mut seen = Vec::new();
        self.run(until, &mut |node_event| {
            if let Event::View(changes) = node_event.event {
                seen.extend(changes.iter().map(|change| (node_event.at, node_event.node, *change)));
            }
        });
        seen
    }

    /// Move nodes into a group. Nodes of different groups cannot reach each other.
    pub fn group(&mut self, nodes: Range<usize>, group: u32) {
        self.nodes[nodes].iter_mut().for_each(|node| node.links.group = group);
    }

    fn run_timers(&mut self, node: usize, at: f64, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        if self.nodes[node].wake != at {
            return; // superseded by another deadline
        }
        self.nodes[node].wake = f64::INFINITY;
        if self.nodes[node].blocked_until > self.now {
            return; // `unblock` handles the deadline
        }
        self.handle(node, Input::Deadline, watch);
    }

    fn unblock(&mut self, node: usize, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        if self.nodes[node].blocked_until.max(self.nodes[node].messages_delayed_until) > self.now {
            return;
        }
        // Handle expired timers first, as a process does after a stall: its packets are still in the socket.
        self.handle(node, Input::Deadline, watch);
        while let Some(arrival) = self.nodes[node].waiting.pop_front() {
            self.handle(node, arrival.input(), watch);
        }
        self.handle(node, Input::Deadline, watch);
    }

    pub(crate) fn handle(&mut self, node: usize, input: Input<'_>, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        let moment = self.moment(node);
        let mut output = std::mem::take(&mut self.output);
        if let Some(engine) = &mut self.nodes[node].engine {
            self.handled += 1;
            if let Some(recording) = &mut self.recording {
                recording.note(node, &input, moment);
            }
            let _ = engine.handle(input, moment, &mut output); // scenarios notice a refused command by its effects
            self.process_output(node, &mut output, watch);
        }
        output.clear();
        self.output = output;
        self.schedule(node);
    }

    fn process_output(&mut self, node: usize, output: &mut Output, watch: &mut dyn FnMut(&NodeEvent<'_>)) {
        for record in output.log.drain(..) {
            match record {
                LogRecord::Ceiling(ceiling) => self.nodes[node].disk.ceiling = Some(ceiling),
                LogRecord::Membership(records) if self.keep_membership => {
                    self.nodes[node].disk.membership.extend_from_slice(&records);
                }
                LogRecord::Membership(_) => {}
            }
        }
        for (transmission, stream) in
            output.datagrams.drain(..).map(|t| (t, false)).chain(output.streams.drain(..).map(|t| (t, true)))
        {
            if let Some(trace) = &mut self.trace {
                *trace = hash(*trace, node, &transmission.bytes);
            }
            let listens =
                |to: &usize| self.nodes.get(*to).is_some_and(|to| to.address.port() == transmission.to.port());
            let Some(to) = Self::at(&transmission.to).filter(listens) else { continue };
            if let Some(capture) = &mut self.capture {
                capture.push((to, stream, transmission.bytes.clone()));
            }
            self.send_over_uplink(node, to, transmission, stream);
        }
        for event in output.events.drain(..) {
            watch(&NodeEvent { at: self.now - START, node, event: &event });
        }
    }

    /// Schedule the arrival of a packet that has left its sender's uplink, unless the network loses the packet.
    pub(crate) fn propagate(&mut self, node: usize, to: usize, transmission: OutgoingMessage, stream: bool) {
        if self.blocked_paths.contains(&(node, to)) || (stream && self.blocked_paths.contains(&(to, node))) {
            return;
        }
        let (source, target) = (self.nodes[node].links, self.nodes[to].links);
        let held_up = (self.nodes[node].messages_delayed_until - self.now).max(0.0);
        let late = self.nodes[node].slowness + self.nodes[to].slowness + held_up;
        let delays = if transmission.is_bulk {
            let delay = self.quality.bulk(&source, &target, &mut self.rng);
            [delay.map(|delay| self.keep_order((node, to), delay + late) - late), None]
        } else if stream {
            [self.quality.stream(&source, &target, &mut self.rng), None]
        } else if target.max_datagram.is_some_and(|size| transmission.bytes.len() > size) {
            [None, None]
        } else {
            self.quality.datagram(&source, &target, &mut self.rng)
        };
        let arrival = Arrival { from: self.nodes[node].address, bytes: transmission.bytes, stream };
        if let Some(second) = delays[1] {
            let arrival = arrival.clone();
            self.queue.put(self.now + second + late, ScheduledEvent::Arrives { to: to as u32, arrival });
        }
        if let Some(first) = delays[0] {
            self.queue.put(self.now + first + late, ScheduledEvent::Arrives { to: to as u32, arrival });
        }
    }

    /// Return the delay of a bulk message, which must not overtake the previous one between the same two nodes.
    fn keep_order(&mut self, pair: (usize, usize), delay: f64) -> f64 {
        let last = self.bulk_arrivals.entry(pair).or_default();
        *last = (*last + 1e-6).max(self.now + delay);
        *last - self.now
    }

    fn schedule(&mut self, node: usize) {
        let Some(deadline) = self.nodes[node].engine.as_ref().and_then(Engine::deadline) else { return };
        let at = deadline.seconds().max(self.now);
        if at < self.nodes[node].wake {
            self.nodes[node].wake = at;
            self.queue.put(at, ScheduledEvent::Wakes { node: node as u32 });
        }
    }

    /// Return a hash of the views of all running nodes.
    pub fn state_hash(&self) -> u64 {
        let roots = self.nodes.iter().filter_map(|node| node.engine.as_ref()).map(Engine::root);
        roots.fold(0, |sum, root| hash(sum, 0, &root.to_le_bytes()))
    }

    /// Return the number of different views among the nodes that run and have not left.
    pub fn views(&self) -> usize {
        let mut roots: Vec<u128> = self.nodes.iter().filter_map(SimNode::running_engine).map(Engine::root).collect();
        roots.sort_unstable();
        roots.dedup();
        roots.len()
    }

    /// Start all nodes with full knowledge of each other, as in a cluster that has been running for long.
    pub fn start_all(&mut self) -> Result<(), Error> {
        (0..self.nodes.len()).try_for_each(|node| self.start(node))?;
        self.introduce_all();
        Ok(())
    }

    /// Give every running node the records of all others.
    pub fn introduce_all(&mut self) {
        let mut records = Vec::new();
        for node in &self.nodes {
            if let Some(engine) = &node.engine {
                records.extend_from_slice(&engine.snapshot());
            }
        }
        for node in 0..self.nodes.len() {
            self.command(node, Command::Restore(records.clone()), &mut |_| {});
        }
    }
}

fn hash(sum: u64, node: usize, bytes: &[u8]) -> u64 {
    let mut sum = (sum ^ node as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        sum = (sum.rotate_left(29) ^ u64::from_le_bytes(word)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    }
    sum
}
