//! Promises about the owners of keys, checked in random histories of flapping members, broken paths, partitions and wrong clocks.
//!
//! | promise | no longer than [`GRACE`] |
//! |---|---|
//! | one owner | does a key have two owners or none, while all members answer each other |
//! | no hidden owner | does a member that receives packets keep keys, while all others show it as unreachable |
//!
//! A member also reports the beginning and the end of each time in which it shows itself as unreachable.

use palaver_gossip::engine::{Command, Engine, Event};
use palaver_gossip::{NodeId, Status, rendezvous};

use crate::{LinkQuality, NodeEvent, NodeLinks, Rng, SimNode, World, configuration};

/// Number of keys that the members divide.
pub const KEYS: u8 = 60;
/// Time for which a promise may be broken, in seconds.
const GRACE: f64 = 5.0;
/// Interval between two checks, in seconds.
const STEP: f64 = 0.25;
/// Time without faults at the end of a history, in seconds. All partitions heal and all hold times end within this time.
const CALM: f64 = 150.0;

/// Return the keys that a member owns according to its own view, as `shards` computes them.
pub fn owned_keys(engine: &Engine) -> Vec<u8> {
    let weights: Vec<(NodeId, u32)> = alive_members(engine).into_iter().map(|id| (id, 1)).collect();
    (0..KEYS).filter(|key| rendezvous(&[*key], &weights, 1) == [engine.id()]).collect()
}

/// Return whether each key has exactly one owner among the running members.
pub fn has_single_owners(world: &World) -> bool {
    // Hashing the keys takes most of a history's time, and is needless if all owners agree on who they are.
    let mut owners: Vec<&Engine> = engines(world).filter(|engine| is_alive(engine, engine)).collect();
    owners.sort_unstable_by_key(|engine| engine.id());
    if !owners.is_empty()
        && owners.iter().all(|engine| alive_members(engine).into_iter().eq(owners.iter().map(|owner| owner.id())))
    {
        return true;
    }
    let mut keys: Vec<u8> = engines(world).flat_map(owned_keys).collect();
    keys.sort_unstable();
    keys.into_iter().eq(0..KEYS)
}

fn alive_members(engine: &Engine) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> =
        engine.statuses().filter(|(_, status)| *status == Status::Alive).map(|(id, _)| id).collect();
    ids.sort_unstable();
    ids
}

fn is_alive(observer: &Engine, member: &Engine) -> bool {
    observer.status(&member.id()) == Some(Status::Alive)
}

fn engines(world: &World) -> impl Iterator<Item = &Engine> {
    world.nodes.iter().filter_map(SimNode::running_engine)
}

/// Return whether all members have the same view, in which all are alive, and none misses the answers of another.
fn do_all_answer(world: &World) -> bool {
    let hears_all = |engine: &Engine| {
        let alive = engine.proven_statuses().filter(|(_, status)| *status == Status::Alive);
        alive.count() == world.nodes.len() && engine.members().iter().all(|member| !member.suspected)
    };
    world.views() == 1 && engines(world).all(hears_all)
}

/// Return whether a member owns keys although all others show it as unreachable, and one of them takes its keys.
fn is_hidden_owner(world: &World, node: usize) -> bool {
    let Some(own) = world.nodes[node].running_engine() else { return false };
    let others = || engines(world).filter(|engine| engine.id() != own.id());
    others().all(|engine| !is_alive(engine, own))
        && others().any(|engine| is_alive(engine, engine))
        && is_alive(own, own)
        && !owned_keys(own).is_empty()
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    Crash,
    /// Partition between this number of members, from the victim on, and the rest.
    Partition(usize),
    /// Loss of these shares of the victim's incoming and outgoing packets.
    Loss(f64, f64),
    /// Loss of all paths of the victim, except to the next member.
    OnePath,
}

impl Fault {
    fn draw(nodes: usize, rng: &mut Rng) -> Self {
        let faults = [
            Self::Crash,
            Self::Partition(1),
            Self::Partition(1 + rng.below(nodes / 2)),
            Self::Loss(0.4, 0.4),
            Self::Loss(0.0, 1.0),
            Self::Loss(1.0, 0.0),
            Self::OnePath,
        ];
        faults[rng.below(faults.len())]
    }

    /// Return whether the victim can learn of the fault. Without any packets, it cannot tell itself from the last survivor.
    fn lets_packets_in(self) -> bool {
        matches!(self, Self::None | Self::OnePath) || matches!(self, Self::Loss(inbound, _) if inbound < 1.0)
    }
}

struct History {
    world: World,
    /// Whether each node's latest event has said that the node is hidden.
    is_hidden: Vec<bool>,
    /// Latest time at which each promise held.
    held_at: [f64; 2],
}

impl History {
    fn start(&mut self, node: usize) -> Result<(), String> {
        self.is_hidden[node] = false;
        self.world.start(node).map_err(|error| error.to_string())?;
        let seeds = self.world.nodes.iter().take(3).map(|node| node.address).collect();
        for command in [Command::Restore(self.world.nodes[node].disk.membership.clone()), Command::Join(seeds)] {
            self.world.command(node, command, &mut |_| {});
        }
        Ok(())
    }

    fn suffer(&mut self, fault: Fault, victim: usize, seconds: f64) -> Result<(), String> {
        let (world, nodes) = (&mut self.world, self.is_hidden.len());
        let from_victim = |offset: usize| (victim + offset) % nodes;
        match fault {
            Fault::None => {}
            Fault::Crash => world.crash(victim),
            Fault::Partition(size) => (0..size).for_each(|offset| world.nodes[from_victim(offset)].links.group = 1),
            Fault::Loss(inbound_loss, outbound_loss) => {
                world.nodes[victim].links = NodeLinks { inbound_loss, outbound_loss, ..NodeLinks::default() };
            }
            Fault::OnePath => {
                let paths = (2..nodes).map(from_victim).flat_map(|other| [(victim, other), (other, victim)]);
                world.blocked_paths.extend(paths);
            }
        }
        let until = world.now() + seconds;
        while self.world.now() < until {
            self.step(fault, victim).map_err(|what| format!("{what} at {:.2} s, {fault:?}", self.world.now()))?;
        }
        self.world.blocked_paths.clear();
        self.world.nodes.iter_mut().for_each(|node| node.links = NodeLinks::default());
        if fault == Fault::Crash { self.start(victim) } else { Ok(()) }
    }

    fn step(&mut self, fault: Fault, victim: usize) -> Result<(), String> {
        let (now, mut is_repeated) = (self.world.now() + STEP, false);
        self.world.run(now, &mut |&NodeEvent { node, event, .. }| {
            if let Event::Hidden | Event::Unhidden = event {
                let is_hidden = *event == Event::Hidden;
                is_repeated |= std::mem::replace(&mut self.is_hidden[node], is_hidden) == is_hidden;
            }
        });
        let world = &self.world;
        let is_untold = |(node, is_hidden): (&SimNode, &bool)| {
            let status = node.running_engine().and_then(|engine| engine.status(&node.id));
            status.is_some_and(|status| (status == Status::Unreachable) != *is_hidden)
        };
        if is_repeated || world.nodes.iter().zip(&self.is_hidden).any(is_untold) {
            return Err("a member's events do not match its own status".to_owned());
        }
        let all_answer = fault == Fault::None && do_all_answer(world);
        // Without faults, a member that others have declared dead gets no packets until the partition heals.
        let is_told = if fault == Fault::None { all_answer } else { fault.lets_packets_in() };
        let promises = [
            (!all_answer || has_single_owners(world), "a key has two owners or none"),
            (!is_told || !is_hidden_owner(world, victim), "a hidden member owns keys"),
        ];
        for ((holds, violation), held_at) in promises.into_iter().zip(&mut self.held_at) {
            if holds {
                *held_at = now;
            } else if now - *held_at > GRACE {
                return Err(violation.to_owned());
            }
        }
        Ok(())
    }

    fn run(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.is_hidden.len();
        (0..nodes).try_for_each(|node| self.start(node))?;
        self.suffer(Fault::None, 0, 10.0)?;
        for _ in 0..1 + rng.below(3) {
            let (fault, victim) = (Fault::draw(nodes, rng), rng.below(nodes));
            for _ in 0..1 + rng.below(6) {
                self.suffer(fault, victim, 1.0 + 14.0 * rng.unit())?;
                self.suffer(Fault::None, victim, 1.0 + 14.0 * rng.unit())?;
            }
            // A member that restarts knows nothing of the victim's failures.
            self.suffer(Fault::Crash, rng.below(nodes), STEP)?;
            self.suffer(Fault::None, victim, 20.0 * rng.unit())?;
            while !do_all_answer(&self.world) && self.world.now() < 3_600.0 {
                self.suffer(Fault::None, victim, 1.0)?;
            }
        }
        self.suffer(Fault::None, 0, CALM)?;
        let is_calm = do_all_answer(&self.world) && has_single_owners(&self.world) && !self.is_hidden.contains(&true);
        if is_calm { Ok(()) } else { Err("a member is still hidden or unreachable at the end".to_owned()) }
    }
}

/// Run the random history of a seed, and return an error that describes the first broken promise.
pub fn check(seed: u64) -> Result<(), String> {
    let mut rng = Rng::new(seed ^ 0x004F_574E_4552);
    let nodes = 2 + rng.below(8);
    let mut world = World::new(configuration(None, false), LinkQuality::default(), nodes, 1, seed);
    world.keep_membership = true;
    if seed.is_multiple_of(2) {
        world.nodes.iter_mut().for_each(|node| node.clock_error = 7_200.0 * (rng.unit() - 0.5));
    }
    let mut history = History { world, is_hidden: vec![false; nodes], held_at: [0.0; 2] };
    history.run(&mut rng).map_err(|what| format!("owners, seed {seed}, {nodes} nodes: {what}"))
}
