//! Measurements of a running scenario.

use std::collections::{BTreeMap, HashMap, HashSet};

use palaver_gossip::engine::{Counters, Engine, Event, MemberChange};
use palaver_gossip::{NodeId, Status};

use crate::scenario::Scenario;
use crate::sim_node::SimNode;
use crate::timeline::Timeline;
use crate::world::{NodeEvent, World};

/// Bytes that IP and UDP headers add to each datagram.
const UDP_HEADERS: f64 = 28.0;
/// Overhead of a TCP connection for one message, in bytes: about eight segments of 40 bytes.
const TCP_SEGMENTS: f64 = 320.0;

/// State of the cluster at one moment.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
pub struct Sample {
    /// Time since the start of the run, in seconds.
    pub at: f64,
    /// Number of running nodes.
    pub running: usize,
    /// Number of different membership views.
    pub views: usize,
    /// Minimum, mean and maximum cluster size in the views of all nodes.
    pub sizes: [f64; 3],
}

impl Sample {
    pub(crate) fn of(world: &World, at: f64) -> Self {
        let sizes: Vec<usize> = engines(world).map(Engine::size).collect();
        let mean = sizes.iter().sum::<usize>() as f64 / sizes.len().max(1) as f64;
        let least = sizes.iter().min().copied().unwrap_or(0) as f64;
        let most = sizes.iter().max().copied().unwrap_or(0) as f64;
        Self { at, running: sizes.len(), views: world.views(), sizes: [least, mean, most] }
    }
}

/// Result of one run.
#[derive(Debug, Clone, PartialEq, serde::Serialize)]
pub struct Report {
    /// Seed of the run.
    pub seed: u64,
    /// Measurements by name. Times are in seconds since the first fault. The measurement of an event that did not happen is missing.
    ///
    /// - `unreachable_99`, `dead_99`: time until 99 % of the healthy nodes consider every affected node unreachable or dead.
    /// - `out_for_good`: time after which every affected node stayed unreachable until the end of the run.
    /// - `one_view`: time since the last fault until all views are equal and every running node is alive in all of them, for the rest of
    ///   the run.
    /// - `rumour_99`, `rumour_all`: time from a change of a node's record until 99 % or all of the nodes have reported it.
    /// - `bytes_per_node`: bytes sent per second, headers included.
    /// - `false_unreachable`, `false_dead`: number of times that any node wrongly declared a healthy node so. With the suffix `_healthy`,
    ///   only healthy observers count.
    /// - `evicted`: number of healthy nodes that a majority of the healthy nodes considered dead at the same time.
    /// - `handled`: inputs of all engines.
    pub measures: BTreeMap<&'static str, f64>,
    /// State of the cluster over time.
    pub samples: Vec<Sample>,
    /// Share of the nodes that have received the broadcast, or detected the affected nodes, as (seconds, share).
    pub spread: Vec<(f64, f64)>,
}

/// Names in [`Report::measures`], which the bars of a scenario refer to.
pub(crate) const MEASURES: [&str; 13] = [
    "bytes_per_node",
    "dead_99",
    "evicted",
    "false_dead",
    "false_dead_healthy",
    "false_unreachable",
    "false_unreachable_healthy",
    "handled",
    "one_view",
    "out_for_good",
    "rumour_99",
    "rumour_all",
    "unreachable_99",
];

/// Collector of a run's measurements.
#[derive(Debug, Default)]
pub(crate) struct Measure {
    affected: Vec<bool>,
    /// Affected nodes, each with the number of healthy nodes that consider it unreachable, and dead.
    subjects: HashMap<NodeId, [usize; 2]>,
    healthy_ids: HashMap<NodeId, usize>,
    healthy: usize,
    fault: Option<f64>,
    settle_from: f64,
    enough: [usize; 2],
    out_since: Option<f64>,
    knowing: f64,
    /// Start time and origin of the latest rumour.
    rumour: Option<(f64, NodeId)>,
    /// Nodes that know the rumour.
    heard: HashSet<usize>,
    one_view: Option<f64>,
    /// Whether a node's status has changed in any view since the last call of `compare_views`.
    moved: bool,
    traffic: Vec<(f64, Vec<Counters>)>,
    measures: BTreeMap<&'static str, f64>,
    dead_by: HashMap<NodeId, usize>,
    evicted: usize,
    samples: Vec<Sample>,
    spread: Vec<(f64, f64)>,
}

impl Measure {
    pub(crate) fn new(world: &World, timeline: &Timeline, scenario: &Scenario) -> Self {
        let affected = timeline.affected.clone();
        let ids = || world.nodes.iter().enumerate().map(|(index, node)| (node.id, index));
        let is_subject = |index: &usize| affected[*index] && !timeline.replaced.contains(index);
        let subjects: HashMap<_, _> =
            ids().filter(|(_, index)| is_subject(index)).map(|(id, _)| (id, [0; 2])).collect();
        let healthy_ids: HashMap<_, _> = ids().filter(|(_, index)| !affected[*index]).collect();
        let zero = ["false_unreachable", "false_unreachable_healthy", "false_dead", "false_dead_healthy", "evicted"];
        Self {
            healthy: healthy_ids.len(),
            healthy_ids,
            subjects,
            affected,
            settle_from: scenario.settle_from.unwrap_or(timeline.last),
            measures: zero.into_iter().map(|name| (name, 0.0)).collect(),
            ..Self::default()
        }
    }

    /// Record the time of the first fault.
    pub(crate) fn fault(&mut self, at: f64) {
        self.fault.get_or_insert(at);
    }

    /// Record the start of a rumour at a node.
    pub(crate) fn rumour(&mut self, at: f64, node: usize, id: NodeId) {
        self.rumour = Some((at, id));
        self.heard = HashSet::from([node]);
    }

    pub(crate) fn record_event(&mut self, NodeEvent { at, node, event }: &NodeEvent<'_>) {
        let Event::View(changes) = event else { return };
        for change in changes {
            self.changed(*at, *node, change);
            if let Some((start, origin)) = self.rumour
                && (change.node, change.before) == (origin, change.after)
                && self.heard.insert(*node)
            {
                self.record_spread(at - start);
            }
        }
    }

    /// Record that one more node knows the rumour, `since` seconds after its start.
    fn record_spread(&mut self, since: f64) {
        let (heard, nodes) = (self.heard.len(), self.affected.len());
        self.spread.push((since, heard as f64 / nodes as f64));
        if heard == (nodes * 99).div_ceil(100) {
            self.measures.insert("rumour_99", since);
        }
        if heard == nodes {
            self.measures.insert("rumour_all", since);
        }
    }

    fn changed(&mut self, at: f64, observer: usize, change: &MemberChange) {
        self.moved |= change.before != change.after;
        let stands = |status: Option<Status>, least: Status| status.is_some_and(|status| status >= least);
        let observer_healthy = !self.affected[observer];
        if let Some(counts) = self.subjects.get_mut(&change.node) {
            if !observer_healthy {
                return;
            }
            let needed = (self.healthy * 99).div_ceil(100);
            for (level, least) in [Status::Unreachable, Status::Dead].into_iter().enumerate() {
                let before = stands(change.before, least);
                let after = stands(change.after, least) || (change.after.is_none() && before);
                if before == after {
                    continue;
                }
                let had = counts[level] >= needed;
                if after {
                    counts[level] += 1
                } else {
                    counts[level] -= 1
                }
                let has = counts[level] >= needed;
                if has != had {
                    if has { self.enough[level] += 1 } else { self.enough[level] -= 1 }
                }
                if level == 0 {
                    self.knowing += if after { 1.0 } else { -1.0 };
                }
            }
            self.update_unreachable(at);
        } else if self.healthy_ids.get(&change.node).is_some_and(|node| *node != observer) {
            let mut count = |name| *self.measures.entry(name).or_insert(0.0) += 1.0;
            let rose = |least| stands(change.after, least) && !stands(change.before, least);
            if rose(Status::Unreachable) {
                count("false_unreachable");
                if observer_healthy {
                    count("false_unreachable_healthy");
                }
            }
            if rose(Status::Dead) {
                count("false_dead");
                if observer_healthy {
                    count("false_dead_healthy");
                    let by = self.dead_by.entry(change.node).or_insert(0);
                    *by += 1;
                    self.evicted += usize::from(*by == self.healthy / 2 + 1);
                }
            }
            if observer_healthy
                && stands(change.before, Status::Dead)
                && !stands(change.after, Status::Dead)
                && let Some(by) = self.dead_by.get_mut(&change.node)
            {
                *by = by.saturating_sub(1);
            }
        }
    }

    fn update_unreachable(&mut self, at: f64) {
        let Some(fault) = self.fault else { return };
        let all = self.subjects.len();
        for (level, name) in ["unreachable_99", "dead_99"].into_iter().enumerate() {
            if all > 0 && self.enough[level] == all {
                self.measures.entry(name).or_insert(at - fault);
            }
        }
        if self.enough[0] == all {
            self.out_since.get_or_insert(at - fault);
        } else {
            self.out_since = None;
        }
        if self.rumour.is_none() {
            self.spread.push((at - fault, self.knowing / (all * self.healthy) as f64));
        }
    }

    /// Compare all views, and return whether they are equal and complete.
    pub(crate) fn compare_views(&mut self, world: &World) -> bool {
        let at = world.now();
        if at <= self.settle_from {
            return false;
        }
        let running = engines(world).count();
        let complete = engines(world).all(|engine| engine.size() == running);
        let moved = std::mem::take(&mut self.moved);
        // Every node renews its record every few hours, and views differ until that has spread. So once views were equal, only a changed
        // status counts.
        let one = match self.one_view {
            Some(_) => complete && (!moved || all_alive(world)),
            None => complete && world.views() == 1 && all_alive(world),
        };
        if one {
            self.one_view.get_or_insert(at - self.settle_from);
        } else {
            self.one_view = None;
        }
        one
    }

    pub(crate) fn traffic(&mut self, world: &World) {
        self.traffic.push((world.now(), engines(world).map(Engine::counters).collect()));
    }

    pub(crate) fn sample(&mut self, sample: Sample) {
        self.samples.push(sample);
    }

    pub(crate) fn report(mut self, world: &World, seed: u64) -> Report {
        if let [(begin, before), (end, after)] = &self.traffic[..]
            && before.len() == after.len()
        {
            let bytes = |counters: &Counters| {
                counters.sent_bytes as f64
                    + counters.sent as f64 * UDP_HEADERS
                    + counters.stream_bytes as f64
                    + counters.streams as f64 * TCP_SEGMENTS
            };
            let sent: f64 = before.iter().zip(after).map(|(a, b)| bytes(b) - bytes(a)).sum();
            self.measures.insert("bytes_per_node", sent / (end - begin) / before.len() as f64);
        }
        if let Some(seconds) = self.one_view {
            self.measures.insert("one_view", seconds);
        }
        if let Some(seconds) = self.out_since
            && !self.subjects.is_empty()
        {
            self.measures.insert("out_for_good", seconds);
        }
        self.measures.insert("evicted", self.evicted as f64);
        self.measures.insert("handled", world.handled as f64);
        Report { seed, measures: self.measures, samples: self.samples, spread: self.spread }
    }
}

/// Return whether no node considers another one unreachable. Even nodes with equal views may, as each delays the return of unstable
/// members.
fn all_alive(world: &World) -> bool {
    engines(world).all(|engine| engine.statuses().all(|(_, status)| status != Status::Unreachable))
}

fn engines(world: &World) -> impl Iterator<Item = &Engine> {
    world.nodes.iter().filter_map(SimNode::running_engine)
}
