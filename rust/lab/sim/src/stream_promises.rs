//! Promises about streams of broadcasts, checked in random histories of joins, departures, crashes, restarts, outages and slow readers.
//!
//! | promise | a reader that subscribes |
//! |---|---|
//! | beginning | gets each stream from the number that `Subscribed` has named, or from zero |
//! | order | gets each number once and in order, as a broadcast or in a gap, and no broadcast of a start after one of a later start |
//! | end | reaches the last number of each start that runs or has left, and is told of the interruption of each other start that it has seen alive |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use palaver_gossip::engine::{Command, Event, Lane};
use palaver_gossip::{NodeId, Status};

use crate::{Coverage, LinkQuality, NodeEvent, Rng, World, configuration};

const NODES: usize = 6;
/// Duration of the faults, and of the calm after them, in seconds.
const DURATIONS: (f64, f64) = (40.0, 150.0);
/// Time until which a history continues while the views differ, in seconds.
const MAX_DURATION: f64 = 900.0;

/// Member and epoch of one start.
type StartId = (NodeId, u64);
/// Start of a sender, and the lane of the broadcasts.
type StreamId = (StartId, Lane);

/// One start of a node, as a sender and as a reader.
struct Process {
    id: StartId,
    node: usize,
    /// Number of broadcasts that the process has sent in each lane.
    sent: [u64; Lane::BROADCASTS.len()],
    is_leaving: bool,
    has_left: bool,
    /// Beginnings that `Subscribed` has named.
    starts: Option<BTreeMap<StreamId, u64>>,
    /// Number of broadcasts that each stream had when this process subscribed.
    sent_before: BTreeMap<StreamId, u64>,
    covered: BTreeMap<StreamId, Range<u64>>,
    latest_epochs: BTreeMap<(NodeId, Lane), u64>,
    interrupted: BTreeSet<StreamId>,
    known: BTreeSet<StartId>,
}

#[derive(Default)]
struct Ledger {
    processes: Vec<Process>,
    /// Index of each node's latest process.
    latest: BTreeMap<usize, usize>,
    violation: Option<String>,
}

impl Ledger {
    fn record(&mut self, NodeEvent { at, node, event }: &NodeEvent<'_>) {
        if let Err(violation) = self.check_event(self.latest[node], event) {
            self.violation.get_or_insert(format!("node {node} at {at:.3} s: {violation}"));
        }
    }

    fn check_event(&mut self, index: usize, event: &Event) -> Result<(), String> {
        if matches!(event, Event::Subscribed { .. }) {
            self.processes[index].sent_before = self.streams().map(|(_, stream, sent)| (stream, sent)).collect();
        }
        let reader = &mut self.processes[index];
        let (stream, numbers) = match *event {
            Event::Broadcast { origin, epoch, lane, number, ref payload } => {
                if reader.latest_epochs.insert((origin, lane), epoch) > Some(epoch) {
                    return Err(format!(
                        "broadcast {number} of an earlier start of {origin} has followed a later start"
                    ));
                }
                if *payload != Coverage::payload(number ^ epoch, payload.len()) {
                    return Err(format!("broadcast {number} of {origin} has the payload of another"));
                }
                (((origin, epoch), lane), number..number + 1)
            }
            Event::BroadcastsLost { origin, epoch, lane, first, count } => {
                (((origin, epoch), lane), first..first + count)
            }
            Event::Subscribed { ref starts, .. } => {
                let starts = starts.iter().map(|start| (((start.origin, start.epoch), start.lane), start.first));
                return reader.starts.replace(starts.collect()).map_or(Ok(()), |_| Err("a second subscription".into()));
            }
            Event::StreamInterrupted { origin, epoch, lane } => {
                let lanes: &[Lane] = if lane == Lane::Topic { &[lane] } else { &[Lane::Ordinary, Lane::Urgent] };
                reader.interrupted.extend(lanes.iter().map(|lane| ((origin, epoch), *lane)));
                return Ok(());
            }
            Event::Stopped { .. } => {
                reader.has_left = true;
                return Ok(());
            }
            _ => return Ok(()),
        };
        let covered = reader.covered.entry(stream).or_insert(numbers.start..numbers.start);
        if covered.end != numbers.start {
            return Err(format!("{numbers:?} has followed {covered:?} in {stream:?}"));
        }
        covered.end = numbers.end;
        Ok(())
    }

    /// Iterate over all streams, with their sender and their number of broadcasts.
    fn streams(&self) -> impl Iterator<Item = (&Process, StreamId, u64)> {
        let lanes = |sender| Lane::BROADCASTS.map(|lane| (sender, lane));
        let all = self.processes.iter().flat_map(lanes);
        all.map(|(sender, lane): (&Process, Lane)| (sender, (sender.id, lane), sender.sent[lane as usize]))
    }

    /// Return the epoch of the start in which a member has had an incarnation.
    fn epoch_of(&self, member: NodeId, incarnation: u64) -> Option<u64> {
        let starts = self.processes.iter().map(|process| process.id);
        starts.filter(|(id, epoch)| *id == member && *epoch <= incarnation).map(|(_, epoch)| epoch).max()
    }
}

struct History {
    world: World,
    ledger: Ledger,
    rng: Rng,
    /// Whether all nodes have the same seeds. Otherwise, node 0 has none, and is the seed of the others.
    shares_seeds: bool,
    /// Times at which the outage and the stalled reading of each node end.
    outages: BTreeMap<usize, f64>,
    stalls: BTreeMap<usize, f64>,
}

/// Run the history with this seed. Return the first broken promise as an error.
pub fn check(seed: u64) -> Result<(), String> {
    let (mut rng, mut config) = (Rng::new(seed), configuration(None, false));
    config.subscribes = true;
    let quality = LinkQuality { loss: [0.0, 0.02, 0.1][rng.below(3)], ..LinkQuality::default() };
    let (world, shares_seeds) = (World::new(config, quality, NODES, 1, seed), rng.below(2) == 0);
    let (ledger, outages, stalls) = Default::default();
    History { world, ledger, rng, shares_seeds, outages, stalls }
        .run()
        .map_err(|violation| format!("seed {seed}: {violation}"))
}

impl History {
    fn run(&mut self) -> Result<(), String> {
        while self.world.now() < DURATIONS.0 {
            let node = self.rng.below(NODES);
            self.disturb(node)?;
            (0..NODES).for_each(|node| self.broadcast(node));
            let pause = 0.4 * self.rng.unit().powi(2);
            self.advance(pause);
        }
        self.advance(DURATIONS.1 / 3.0);
        // Members find each other only through a seed.
        self.world.crash(0);
        self.start(0)?;
        self.advance(DURATIONS.1 * 2.0 / 3.0);
        // Each heal interval tries one of the dead members and seeds, so two clusters can take minutes to merge.
        while self.world.views() > 1 && self.world.now() < MAX_DURATION {
            self.advance(DURATIONS.1 / 3.0);
        }
        self.ledger.violation.take().map_or(Ok(()), Err)?;
        self.ledger.processes.iter().try_for_each(|reader| self.check_reader(reader))
    }

    fn command(&mut self, node: usize, command: Command) {
        self.world.command(node, command, &mut |event| self.ledger.record(event));
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        self.world.start(node).map_err(|error| error.to_string())?;
        let Some(engine) = &self.world.nodes[node].engine else { return Ok(()) };
        let (sent, starts, sent_before, covered, latest_epochs, interrupted, known) = Default::default();
        let (id, is_leaving, has_left) = ((engine.id(), engine.incarnation()), false, false);
        self.ledger.latest.insert(node, self.ledger.processes.len());
        let process = Process {
            id,
            node,
            sent,
            is_leaving,
            has_left,
            starts,
            sent_before,
            covered,
            latest_epochs,
            interrupted,
            known,
        };
        self.ledger.processes.push(process);
        let count = if self.shares_seeds { 3 } else { usize::from(node > 0) };
        self.command(node, Command::Join(self.world.nodes[..count].iter().map(|seed| seed.address).collect()));
        Ok(())
    }

    /// Start a node that is stopped, or perhaps cause a fault of one that runs.
    fn disturb(&mut self, node: usize) -> Result<(), String> {
        let until = self.world.now() + [0.3, 3.0, 12.0, 45.0][self.rng.below(4)] * self.rng.unit();
        if self.world.nodes[node].running_engine().is_none() {
            if self.rng.below(3) == 0 {
                self.world.lose_disk(node);
            }
            return self.start(node);
        }
        match self.rng.below(40) {
            0 | 1 => {
                self.ledger.processes[self.ledger.latest[&node]].is_leaving = true;
                let timeout = [0.001, 0.5, 10.0][self.rng.below(3)];
                self.command(node, Command::LeaveWithin(timeout));
            }
            2 => self.world.crash(node),
            3 => {
                self.world.crash(node);
                self.start(node)?;
            }
            4 => {
                self.world.group(node..node + 1, 1 + self.rng.below(2) as u32);
                self.outages.insert(node, until);
            }
            5 | 6 => {
                self.command(node, Command::SetQueueRoom([0; Lane::COUNT]));
                self.stalls.insert(node, until);
            }
            _ => {}
        }
        Ok(())
    }

    /// Perhaps send a few broadcasts, or a burst that exceeds the window of a reader.
    fn broadcast(&mut self, node: usize) {
        let lane = [Lane::Ordinary, Lane::Ordinary, Lane::Urgent, Lane::Topic][self.rng.below(4)];
        let is_burst = self.rng.below(300) == 0;
        let count = if is_burst { 200 } else { self.rng.below(6).saturating_sub(3) };
        for _ in 0..count {
            let Some(engine) = self.world.nodes[node].running_engine() else { return };
            let sender = &mut self.ledger.processes[self.ledger.latest[&node]];
            if sender.is_leaving || engine.room(lane) == 0 {
                return;
            }
            let number = &mut sender.sent[lane as usize];
            let payload = Coverage::payload(*number ^ sender.id.1, [8, 300, 5_000][self.rng.below(3)]);
            *number += 1;
            self.command(node, Command::Broadcast { lane, payload });
        }
    }

    /// Run for some seconds, end the faults whose time is up, and record which starts each process knows as other than dead.
    fn advance(&mut self, seconds: f64) {
        let until = self.world.now() + seconds;
        self.world.run(until, &mut |event| self.ledger.record(event));
        for node in 0..NODES {
            if self.outages.get(&node).is_some_and(|end| *end <= until) {
                self.outages.remove(&node);
                self.world.group(node..node + 1, 0);
            }
            if self.stalls.get(&node).is_some_and(|end| *end <= until) {
                self.stalls.remove(&node);
                self.command(node, Command::SetQueueRoom([usize::MAX; Lane::COUNT]));
            }
            let Some(engine) = self.world.nodes[node].running_engine() else { continue };
            let start_of = |(id, _)| Some((id, self.ledger.epoch_of(id, engine.incarnation_of(&id)?)?));
            let known: Vec<StartId> =
                engine.proven_statuses().filter(|(_, status)| *status != Status::Dead).filter_map(start_of).collect();
            let reader = &mut self.ledger.processes[self.ledger.latest[&node]];
            if reader.starts.is_some() {
                reader.known.extend(known);
            }
        }
    }

    fn is_running(&self, process: &Process) -> bool {
        self.world.nodes[process.node].running_engine().is_some()
            && self.ledger.processes[self.ledger.latest[&process.node]].id == process.id
    }

    fn check_reader(&self, reader: &Process) -> Result<(), String> {
        let Some(starts) = &reader.starts else {
            return if self.is_running(reader) {
                Err(format!("node {} has never subscribed", reader.node))
            } else {
                Ok(())
            };
        };
        for (sender, stream, sent) in self.ledger.streams().filter(|(sender, ..)| sender.id.0 != reader.id.0) {
            let (first, before) =
                [starts, &reader.sent_before].map(|numbers| numbers.get(&stream).map_or(0, |n| *n)).into();
            let covered = reader.covered.get(&stream).cloned().unwrap_or(first..first);
            let has_begun_rightly = covered.start == first && first <= before && covered.end <= sent;
            // A later start's record replaces that of a departure, and a departure during an outage may reach nobody.
            let is_seen_leaving = self.world.nodes[reader.node].engine.as_ref().is_some_and(|engine| {
                engine.status(&sender.id.0) == Some(Status::Left)
                    && self.ledger.epoch_of(sender.id.0, engine.incarnation_of(&sender.id.0).unwrap_or(0))
                        == Some(sender.id.1)
            });
            let is_excused = !self.is_running(sender)
                && (sent == before
                    || !reader.known.contains(&sender.id)
                    || (reader.interrupted.contains(&stream) && !is_seen_leaving));
            if !has_begun_rightly || (self.is_running(reader) && covered.end < sent && !is_excused) {
                return Err(format!(
                    "node {} has covered {covered:?} of {sent} in {stream:?} of node {} (has left: {}), with {before} before its \
                     subscription at {first}",
                    reader.node, sender.node, sender.has_left
                ));
            }
        }
        Ok(())
    }
}
