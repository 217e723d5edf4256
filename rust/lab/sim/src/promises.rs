//! Guarantees of the cluster, checked under random faults.
//!
//! 1. Nodes with equal views compute the same owner for each room.
//! 2. Incarnations never decrease, neither in a view nor across a restart.
//! 3. Soon after the faults have ended, exactly the running and reachable nodes are alive in every view.
//! 4. The application receives a broadcast at most once. All nodes receive one that is sent after the faults; nodes that stay connected
//!    also receive one sent during them. The broadcasts and gaps of an origin cover its numbers once and in order, also if it crashes.
//! 5. A banned node stays out across partitions and restarts, as long as any node is left that has received the ban.
//! 6. Replaying a node's log restores its view.

use std::collections::{HashMap, HashSet};

use palaver_gossip::engine::{AdmissionPolicy, Ban, Command, Engine, Event, Lane, SafetyRuleSwitches};
use palaver_gossip::{ClusterTag, KeyManager, NodeId, Status, rendezvous};

use crate::fault_broadcast::FaultBroadcast;
use crate::fault_stream::FaultStream;
use crate::network::LinkQuality;
use crate::rng::Rng;
use crate::run::configuration;
use crate::scenario::{Fault, Share};
use crate::timeline::{Action, Timeline};
use crate::world::{NodeEvent, World};

/// Duration of the faults, in seconds.
pub const FAULTS: f64 = 50.0;
/// Time for recovery after the faults, in seconds.
const CALM: f64 = 100.0;
/// Time at which the administrator bans a node, in seconds.
const BAN_AT: f64 = 20.0;
/// Time of the broadcast that all nodes must receive, in seconds.
const BROADCAST_AT: f64 = FAULTS + 85.0;
/// Time at which the stream of broadcasts begins, in seconds.
const STREAM_AT: f64 = 5.0;
const ROOMS: [&[u8]; 4] = [b"a", b"b", b"c", b"d"];

/// Observations that the checks compare.
#[derive(Default)]
struct Observations {
    /// Highest incarnation seen, by observer, the observer's first incarnation in this run, and subject.
    incarnations: HashMap<(usize, u64, NodeId), u64>,
    /// Last known incarnation of each node's most recent run.
    last_incarnations: HashMap<NodeId, u64>,
    /// Number of times that each node received the broadcast.
    recipients: Vec<usize>,
    banned: Option<(usize, NodeId)>,
    /// Nodes that have stored the ban, each with the number of its current disk.
    holders: HashSet<(usize, u32)>,
    left: Vec<usize>,
    fault_broadcast: FaultBroadcast,
    stream: FaultStream,
}

/// Run random faults from a seed, and return an error on the first broken guarantee. `break_rules` can disable rules of all nodes.
pub fn check(seed: u64, break_rules: impl Fn(&mut SafetyRuleSwitches)) -> Result<(), String> {
    history(seed, None, break_rules)
}

/// Run the given faults, which must end within [`FAULTS`] seconds, and return an error that describes the first broken guarantee.
pub fn check_under(faults: &[Fault], seed: u64) -> Result<(), String> {
    history(seed, Some(faults), |_| {})
}

fn history(seed: u64, faults: Option<&[Fault]>, break_rules: impl Fn(&mut SafetyRuleSwitches)) -> Result<(), String> {
    let mut rng = Rng::new(seed ^ 0x0050_524F_4D49_5345);
    let nodes = 4 + rng.below(9);
    let administrator = KeyManager::from_seed(&[200; 32]);
    let mut config = configuration(None, false);
    config.admission = AdmissionPolicy::Open { administrators: vec![*administrator.public_key().as_bytes()] };
    break_rules(&mut config.rules);
    let quality = LinkQuality { loss: 0.01, ..LinkQuality::default() };
    let zones = 1 + rng.below(3) as u32;
    let mut world = World::new(config, quality, nodes, zones, seed);
    world.keep_membership = true;
    let faults =
        faults.map_or_else(|| [draw_faults(nodes, &mut rng), draw_crash_loop(seed)].concat(), <[Fault]>::to_vec);
    let timeline = Timeline::draw(&faults, nodes, quality, &mut rng);
    let mut watch = Observations {
        recipients: vec![0; nodes],
        fault_broadcast: FaultBroadcast::new(FAULTS * Rng::new(seed ^ 0x414D_4944).unit(), nodes),
        stream: FaultStream::new(1, nodes),
        ..Observations::default()
    };
    let fail = |what: String| format!("seed {seed}, {nodes} nodes, {zones} zones: {what}; faults {faults:?}");
    for node in 0..nodes {
        start(&mut world, node, &mut watch).map_err(&fail)?;
    }
    let ban = rng.happens(0.4).then(|| rng.below(nodes - 1) + 1);
    let mut actions = timeline.actions.into_iter().peekable();
    let mut broadcast = false;
    let mut at = 0.0;
    while at < FAULTS + CALM {
        at += 0.5;
        while let Some((when, action)) = actions.next_if(|(when, _)| *when <= at) {
            world.run(when, &mut |node_event| watch.record_event(node_event));
            act(&mut world, action, &mut watch).map_err(&fail)?;
        }
        world.run(at, &mut |node_event| watch.record_event(node_event));
        if let Some(node) = ban
            && watch.banned.is_none()
            && at >= BAN_AT
            && let Some(teller) = (0..nodes).find(|teller| *teller != node && watch.may_send(&world, *teller))
        {
            let id = world.nodes[node].id;
            watch.banned = Some((node, id));
            let ban = Ban::sign(&administrator, ClusterTag::of(&world.config.cluster), &id);
            world.command(teller, Command::Ban(ban), &mut |_| {});
        }
        if at >= BROADCAST_AT && !broadcast {
            broadcast = true;
            let teller = (0..nodes).find(|node| watch.takes_part(&world, *node));
            if let Some(teller) = teller {
                let command = Command::Broadcast { lane: Lane::Ordinary, payload: b"promise".to_vec() };
                world.command(teller, command, &mut |_| {});
                watch.recipients[teller] += 1;
            }
        }
        // Odd seeds have no stream, because its packets are signs of life that an idle cluster lacks.
        if seed.is_multiple_of(2) && (STREAM_AT..FAULTS).contains(&at) {
            watch.stream.send(&mut world);
        }
        watch.record_ban_holders(&world);
        watch.update_fault_broadcast(&mut world, at);
        watch.incarnations_rise(&world).map_err(&fail)?;
        one_owner(&world).map_err(&fail)?;
    }
    watch.forget_lost_ban(&world);
    watch.check_membership(&world).map_err(&fail)?;
    logs_replay(&mut world).map_err(&fail)
}

fn start(world: &mut World, node: usize, watch: &mut Observations) -> Result<(), String> {
    let id = world.nodes[node].id;
    world.start(node).map_err(|error| error.to_string())?;
    let incarnation = world.nodes[node].engine.as_ref().map_or(0, Engine::incarnation);
    if let Some(last) = watch.last_incarnations.insert(id, incarnation)
        && last >= incarnation
    {
        return Err(format!("node {node} began at incarnation {incarnation} after {last}"));
    }
    let restored = world.nodes[node].disk.membership.clone();
    world.command(node, Command::Restore(restored), &mut |_| {});
    let seeds = world.nodes.iter().take(3).map(|node| node.address).collect();
    world.command(node, Command::Join(seeds), &mut |_| {});
    Ok(())
}

fn act(world: &mut World, action: Action, watch: &mut Observations) -> Result<(), String> {
    match action {
        Action::Restart { node, lose_disk } => {
            // Another fault may have killed this node for good or made it leave.
            if world.nodes[node].engine.is_some() || watch.left.contains(&node) {
                return Ok(());
            }
            if lose_disk {
                world.lose_disk(node);
            }
            return start(world, node, watch);
        }
        Action::Replace { node, new_port } => {
            if world.nodes[node].engine.is_none() || watch.left.contains(&node) {
                return Ok(());
            }
            act(world, Action::Crash(node), watch)?;
            if new_port {
                world.change_port(node);
            }
            return act(world, Action::Restart { node, lose_disk: true }, watch);
        }
        Action::Leave(node) => {
            watch.left.push(node);
            watch.stream.end_process(node, false);
        }
        Action::Crash(node) => {
            watch.fault_broadcast.exempt(node);
            watch.stream.end_process(node, true);
            if let Some(engine) = &world.nodes[node].engine {
                watch.last_incarnations.insert(engine.id(), engine.incarnation());
            }
        }
        _ => {}
    }
    action.apply(world, 3, &mut |_| {}).map_err(|error| error.to_string())
}

impl Observations {
    fn record_event(&mut self, node_event: &NodeEvent<'_>) {
        self.fault_broadcast.record_event(node_event);
        self.stream.record_event(node_event);
        if let Event::Broadcast { payload, .. } = node_event.event
            && payload == b"promise"
        {
            self.recipients[node_event.node] += 1;
        }
    }

    fn may_send(&self, world: &World, node: usize) -> bool {
        world.is_running(node) && !self.left.contains(&node)
    }

    fn update_fault_broadcast(&mut self, world: &mut World, at: f64) {
        let (left, banned) = (&self.left, self.banned.map(|(_, id)| id));
        self.fault_broadcast.update(world, at, |world, node| {
            !left.contains(&node) && banned != Some(world.nodes[node].id) && world.is_running(node)
        });
    }

    fn record_ban_holders(&mut self, world: &World) {
        let Some((_, id)) = self.banned else { return };
        for (index, node) in world.nodes.iter().enumerate() {
            if node.id != id && node.engine.as_ref().is_some_and(|e| e.status(&id) == Some(Status::Banned)) {
                self.holders.insert((index, node.lost_disks));
            }
        }
    }

    /// Stop expecting a ban if every node that stored it has left, lost its disk or died for good. The administrator must repeat it.
    fn forget_lost_ban(&mut self, world: &World) {
        let remains =
            |(node, disks): &(usize, u32)| world.nodes[*node].lost_disks == *disks && self.takes_part(world, *node);
        if !self.holders.iter().any(remains) {
            self.banned = None;
        }
    }

    fn takes_part(&self, world: &World, node: usize) -> bool {
        let banned = self.banned.is_some_and(|(_, id)| id == world.nodes[node].id);
        // A node that has received its own ban has ended, even if no other node remembers the ban.
        world.nodes[node].running_engine().is_some() && !self.left.contains(&node) && !banned
    }

    fn incarnations_rise(&mut self, world: &World) -> Result<(), String> {
        for (observer, node) in world.nodes.iter().enumerate() {
            let Some(engine) = &node.engine else { continue };
            let life = self.last_incarnations.get(&engine.id()).copied().unwrap_or(0);
            for (subject, _) in engine.proven_statuses() {
                let incarnation = engine.incarnation_of(&subject).unwrap_or(0);
                let last = self.incarnations.insert((observer, life, subject), incarnation);
                if last.is_some_and(|last| last > incarnation) {
                    return Err(format!("node {observer} saw {subject} go back to incarnation {incarnation}"));
                }
            }
        }
        Ok(())
    }

    fn check_membership(&self, world: &World) -> Result<(), String> {
        let taking_part: Vec<usize> = (0..world.nodes.len()).filter(|node| self.takes_part(world, *node)).collect();
        for &observer in &taking_part {
            let Some(engine) = &world.nodes[observer].engine else { continue };
            for &other in &taking_part {
                let status = engine.status(&world.nodes[other].id);
                if status != Some(Status::Alive) {
                    return Err(format!("node {observer} thinks that {other} is {status:?}"));
                }
            }
            if let Some((node, id)) = self.banned
                && engine.status(&id) != Some(Status::Banned)
            {
                return Err(format!("node {observer} thinks that banned {node} is {:?}", engine.status(&id)));
            }
            let alive = engine.statuses().filter(|(_, status)| *status == Status::Alive).count();
            if alive != taking_part.len() {
                return Err(format!("node {observer} sees {alive} alive, {} are", taking_part.len()));
            }
            let has_quorum = taking_part.len() >= world.config.quorum.min(engine.size().div_ceil(2));
            let proven = engine.proven_statuses().filter(|(_, status)| *status == Status::Alive).count();
            if has_quorum && proven != alive {
                return Err(format!("node {observer} has no certificate for {} failed members", proven - alive));
            }
            if self.recipients[observer] != 1 {
                return Err(format!("node {observer} heard the broadcast {} times", self.recipients[observer]));
            }
        }
        let mut roots: Vec<u128> =
            taking_part.iter().filter_map(|node| Some(world.nodes[*node].engine.as_ref()?.root())).collect();
        roots.dedup();
        self.fault_broadcast.check()?;
        self.stream.check(&taking_part)?;
        if roots.len() > 1 { Err(format!("{} different views", roots.len())) } else { Ok(()) }
    }
}

/// Return an error if two nodes with equal views compute different owners for a room.
fn one_owner(world: &World) -> Result<(), String> {
    let mut owners: HashMap<u128, Vec<Vec<NodeId>>> = HashMap::new();
    for engine in world.nodes.iter().filter_map(|node| node.engine.as_ref()) {
        let members: Vec<(NodeId, u32)> =
            engine.proven_statuses().filter(|(_, status)| *status == Status::Alive).map(|(id, _)| (id, 1)).collect();
        let named = ROOMS.iter().map(|room| rendezvous(room, &members, 1)).collect();
        let first = owners.entry(engine.root()).or_insert_with(|| Vec::clone(&named));
        if *first != named {
            return Err("two nodes of one view name different owners".to_owned());
        }
    }
    Ok(())
}

/// Return an error if a node that starts with only its log has another view than before.
fn logs_replay(world: &mut World) -> Result<(), String> {
    let others = |engine: &Engine| {
        let mut others: Vec<_> = engine.proven_statuses().filter(|(id, _)| *id != engine.id()).collect();
        others.sort_unstable();
        others
    };
    for node in 0..world.nodes.len() {
        let Some(before) = world.nodes[node].engine.as_ref().map(others) else { continue };
        let log = world.nodes[node].disk.membership.clone();
        world.crash(node);
        world.start(node).map_err(|error| error.to_string())?;
        world.command(node, Command::Restore(log), &mut |_| {});
        let after = world.nodes[node].engine.as_ref().map_or_else(Vec::new, others);
        if before != after {
            return Err(format!("node {node} had {before:?} and its log gives {after:?}"));
        }
    }
    Ok(())
}

/// Draw a crash loop of a disposable worker for every third seed, on one port or on changing ones.
fn draw_crash_loop(seed: u64) -> Vec<Fault> {
    if !seed.is_multiple_of(3) {
        return Vec::new();
    }
    let mut rng = Rng::new(seed ^ 0x4C4F_4F50);
    let (at, every) = (6.0 + 20.0 * rng.unit(), 0.5 + 3.0 * rng.unit());
    let until = at + (FAULTS - at) * rng.unit();
    vec![Fault::CrashLoop { at, nodes: Share::count(1), every, new_port: rng.happens(0.5), until }]
}

/// Draw a few random faults that end by [`FAULTS`].
fn draw_faults(nodes: usize, rng: &mut Rng) -> Vec<Fault> {
    let mut faults = Vec::new();
    for _ in 0..1 + rng.below(4) {
        let at = 6.0 + 20.0 * rng.unit();
        let until = at + (FAULTS - at) * rng.unit();
        let some = Share::count(1 + rng.below((nodes / 3).max(1)));
        let fault = match rng.below(9) {
            0 => Fault::Crash { at, nodes: some, restart_after: Some(until - at), lose_disk: false },
            1 => Fault::Crash { at, nodes: some, restart_after: Some(until - at), lose_disk: true },
            2 => Fault::Crash { at, nodes: Share::count(1), restart_after: None, lose_disk: false },
            3 => {
                let timers_run = rng.happens(0.5);
                Fault::Block { timers_run, at, nodes: some, seconds: [0.5, 12.0], pause: [0.1, 5.0], until }
            }
            4 => {
                let (inbound_loss, outbound_loss) = (rng.unit(), rng.unit());
                Fault::Links { at, nodes: some, inbound_loss, outbound_loss, flip: None, until: Some(until) }
            }
            5 => {
                let (inbound_loss, flip) = (1.0, Some(2.0 + 5.0 * rng.unit()));
                Fault::Links { at, nodes: some, inbound_loss, outbound_loss: 0.0, flip, until: Some(until) }
            }
            6 => Fault::Partition { at, nodes: Share::count(1 + rng.below(nodes / 2)), until },
            7 => Fault::Weather { at, loss: 0.5 * rng.unit(), duplicate: 0.2, until },
            _ => match rng.below(3) {
                0 => Fault::Clock { at, nodes: some, by: 7_200.0 * (rng.unit() - 0.5) },
                1 => Fault::Leave { at, nodes: Share::count(1) },
                _ => Fault::Slow { at, nodes: some, by: 0.3 * rng.unit(), until },
            },
        };
        faults.push(fault);
    }
    faults
}
