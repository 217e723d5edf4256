//! Timeline of a scenario: its faults as actions on randomly drawn nodes.

use palaver_gossip::Error;
use palaver_gossip::engine::Command;

use crate::network::{Delay, LinkQuality};
use crate::rng::Rng;
use crate::scenario::{Fault, Share};
use crate::world::{NodeEvent, World};

/// New value of one of a node's message faults.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Part {
    Drop(f64),
    Delay(Delay),
    Duplicate(f64),
    Reorder(Delay),
}

/// Action on one node or on the network.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Action {
    Crash(usize),
    Restart { node: usize, lose_disk: bool },
    Replace { node: usize, new_port: bool },
    Block { node: usize, seconds: f64, timers_run: bool },
    Links { node: usize, inbound_loss: f64, outbound_loss: f64 },
    Slow { node: usize, by: f64 },
    Chaos { node: usize, part: Part },
    Group { node: usize, group: u32 },
    Weather(LinkQuality),
    Clock { node: usize, by: f64 },
    Leave(usize),
    Rumour(usize),
}

impl Action {
    /// Perform the action. A restarted node knows the addresses of the first `seeds` nodes.
    pub(crate) fn apply(
        self,
        world: &mut World,
        seeds: usize,
        watch: &mut dyn FnMut(&NodeEvent<'_>),
    ) -> Result<(), Error> {
        match self {
            Self::Crash(node) => world.crash(node),
            Self::Restart { node, lose_disk } => {
                if lose_disk {
                    world.lose_disk(node);
                }
                world.join(node, 0..seeds)?;
            }
            Self::Replace { node, new_port } => {
                world.crash(node);
                if new_port {
                    world.change_port(node);
                }
                Self::Restart { node, lose_disk: true }.apply(world, seeds, watch)?;
            }
            Self::Block { node, seconds, timers_run: false } => world.block(node, seconds),
            Self::Block { node, seconds, timers_run: true } => world.delay_messages(node, seconds),
            Self::Links { node, inbound_loss, outbound_loss } => {
                let links = &mut world.nodes[node].links;
                (links.inbound_loss, links.outbound_loss) = (inbound_loss, outbound_loss);
            }
            Self::Slow { node, by } => world.nodes[node].slowness = by,
            Self::Chaos { node, part } => {
                let chaos = &mut world.nodes[node].links.chaos;
                match part {
                    Part::Drop(p) => chaos.drop = p,
                    Part::Delay(late) => chaos.delay = late,
                    Part::Duplicate(p) => chaos.duplicate = p,
                    Part::Reorder(late) => chaos.reorder = late,
                }
            }
            Self::Group { node, group } => world.nodes[node].links.group = group,
            Self::Weather(quality) => world.quality = quality,
            Self::Clock { node, by } => world.nodes[node].clock_error += by,
            Self::Leave(node) => world.command(node, Command::Leave, watch),
            Self::Rumour(node) => {
                if let Some(own) = world.nodes[node].engine.as_ref().and_then(|engine| engine.member(&engine.id())) {
                    let name = format!("rumour {:.3}", world.now());
                    world.command(node, Command::SetMetadata { name, metadata: own.metadata }, watch);
                }
            }
        }
        Ok(())
    }
}

/// Actions in the order of their time, the affected nodes, and the time of the last action.
#[derive(Debug, Clone, Default)]
pub(crate) struct Timeline {
    pub(crate) actions: Vec<(f64, Action)>,
    pub(crate) affected: Vec<bool>,
    /// Affected nodes whose identity keeps changing. The time until their failures are detected is not measured.
    pub(crate) replaced: Vec<usize>,
    pub(crate) last: f64,
}

impl Timeline {
    /// Draw the nodes of all faults. `quality` is that of the network in the absence of faults.
    pub(crate) fn draw(faults: &[Fault], nodes: usize, quality: LinkQuality, rng: &mut Rng) -> Self {
        let mut timeline = Self { affected: vec![false; nodes], ..Self::default() };
        for fault in faults {
            timeline.add(fault, quality, rng);
        }
        timeline.actions.sort_by(|a, b| a.0.total_cmp(&b.0)); // stable: keeps the order in the file
        timeline.last = timeline.actions.last().map_or(0.0, |(at, _)| *at);
        timeline
    }

    fn put(&mut self, at: f64, action: Action) {
        self.actions.push((at, action));
    }

    fn add(&mut self, fault: &Fault, quality: LinkQuality, rng: &mut Rng) {
        match *fault {
            Fault::Crash { at, nodes: some, restart_after, lose_disk } => {
                for node in self.draw_nodes(some, restart_after.is_none(), rng) {
                    self.put(at, Action::Crash(node));
                    if let Some(after) = restart_after {
                        self.put(at + after, Action::Restart { node, lose_disk });
                    }
                }
            }
            Fault::CrashLoop { at, nodes: some, every, new_port, until } => {
                for node in self.draw_nodes(some, true, rng) {
                    self.replaced.push(node);
                    let times = (0..).map(|restart| at + every * f64::from(restart));
                    times
                        .take_while(|now| *now < until)
                        .for_each(|now| self.put(now, Action::Replace { node, new_port }));
                }
            }
            Fault::Block { timers_run, at, nodes: some, seconds, pause, until } => {
                for node in self.draw_nodes(some, true, rng) {
                    let between = |range: [f64; 2], rng: &mut Rng| range[0] + (range[1] - range[0]) * rng.unit();
                    let mut now = at + between(pause, rng) * rng.unit();
                    while now < until {
                        let length = between(seconds, rng).min(until - now);
                        self.put(now, Action::Block { node, seconds: length, timers_run });
                        now += length + between(pause, rng);
                    }
                }
            }
            Fault::Links { at, nodes: some, inbound_loss, outbound_loss, flip, until } => {
                let end = until.unwrap_or(f64::INFINITY);
                for node in self.draw_nodes(some, true, rng) {
                    let bad = Action::Links { node, inbound_loss, outbound_loss };
                    let good = Action::Links { node, inbound_loss: 0.0, outbound_loss: 0.0 };
                    self.put(at, bad);
                    if let Some(flip) = flip {
                        // An hour without a given end, though a run may last longer.
                        let last = end.min(at + 3_600.0);
                        let mut now = at + flip;
                        let mut turn = false;
                        while now < last {
                            self.put(now, if turn { bad } else { good });
                            turn = !turn;
                            now += flip;
                        }
                    }
                    if end.is_finite() {
                        self.put(end, good);
                    }
                }
            }
            Fault::Slow { at, nodes: some, by, until } => {
                for node in self.draw_nodes(some, true, rng) {
                    self.put(at, Action::Slow { node, by });
                    self.put(until, Action::Slow { node, by: 0.0 });
                }
            }
            Fault::Drop { at, nodes: some, p, until } => {
                let parts = (Part::Drop(p), Part::Drop(0.0));
                self.add_chaos((at, until), some, some.is_some(), parts, rng);
            }
            Fault::Delay { at, nodes: some, p, ms, until } => {
                let parts = (Part::Delay(Delay { p, seconds: ms / 1000.0 }), Part::Delay(Delay::default()));
                self.add_chaos((at, until), some, some.is_some(), parts, rng);
            }
            Fault::Duplicate { at, nodes: some, p, until } => {
                let parts = (Part::Duplicate(p), Part::Duplicate(0.0));
                self.add_chaos((at, until), some, false, parts, rng);
            }
            Fault::Reorder { at, nodes: some, p, ms, until } => {
                let parts = (Part::Reorder(Delay { p, seconds: ms / 1000.0 }), Part::Reorder(Delay::default()));
                self.add_chaos((at, until), some, false, parts, rng);
            }
            Fault::Partition { at, nodes: some, until } => {
                for node in self.draw_nodes(some, false, rng) {
                    self.put(at, Action::Group { node, group: 1 });
                    self.put(until, Action::Group { node, group: 0 });
                }
            }
            Fault::Weather { at, loss, duplicate, until } => {
                self.put(at, Action::Weather(LinkQuality { loss, duplicate, ..quality }));
                self.put(until, Action::Weather(quality));
            }
            Fault::Clock { at, nodes: some, by } => {
                for node in self.draw_nodes(some, false, rng) {
                    self.put(at, Action::Clock { node, by });
                }
            }
            Fault::Leave { at, nodes: some } => {
                for node in self.draw_nodes(some, true, rng) {
                    self.put(at, Action::Leave(node));
                }
            }
            Fault::Rumour { at } => {
                for node in self.draw_nodes(Share::count(1), false, rng) {
                    self.put(at, Action::Rumour(node));
                }
            }
        }
    }

    /// Add a message fault of some or all nodes.
    fn add_chaos(
        &mut self,
        (at, until): (f64, f64),
        some: Option<Share>,
        affects: bool,
        (bad, good): (Part, Part),
        rng: &mut Rng,
    ) {
        let all = Share::count(self.affected.len());
        for node in self.draw_nodes(some.unwrap_or(all), affects, rng) {
            self.put(at, Action::Chaos { node, part: bad });
            self.put(until, Action::Chaos { node, part: good });
        }
    }

    /// Draw random nodes, preferring ones without another fault.
    fn draw_nodes(&mut self, some: Share, affects: bool, rng: &mut Rng) -> Vec<usize> {
        let mut order = rng.shuffled(self.affected.len());
        order.sort_by_key(|node| self.affected[*node]); // stable: keeps the random order
        order.truncate(some.of(order.len()));
        if affects {
            for node in &order {
                self.affected[*node] = true;
            }
        }
        order
    }
}
