//! Tests of failure detection without a quorum, and beside members whose identities keep changing.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use palaver_gossip::Status::{Alive, Dead, Unreachable};
use palaver_gossip::engine::{Command, Engine, EngineConfig, Event};
use palaver_gossip::{NodeId, Status};
use palaver_sim::{LinkQuality, World, configuration};

fn settled(nodes: usize, seed: u64) -> World {
    settled_with(configuration(None, false), nodes, seed)
}

fn settled_with(config: EngineConfig, nodes: usize, seed: u64) -> World {
    let mut world = World::new(config, LinkQuality::default(), nodes, 1, seed);
    world.start_all().unwrap();
    world.run(10.0, &mut |_| {});
    world
}

fn engine(world: &World, node: usize) -> &Engine {
    world.nodes[node].engine.as_ref().unwrap()
}

/// Return the status and the proven status that `observer` has for `node`.
fn statuses(world: &World, observer: usize, node: usize) -> (Status, Status) {
    let member = engine(world, observer).member(&world.nodes[node].id).unwrap();
    (member.status, member.proven_status)
}

fn run_for(world: &mut World, seconds: f64) -> Vec<(f64, usize, Event)> {
    let (start, mut events) = (world.now(), Vec::new());
    world.run(start + seconds, &mut |seen| events.push((seen.at - start, seen.node, seen.event.clone())));
    events
}

/// Crash nodes. Return the time in seconds until all `observers` have reported them as unreachable, and all events of 12 seconds.
fn crash(world: &mut World, nodes: Range<usize>, observers: Range<usize>) -> (f64, Vec<(f64, usize, Event)>) {
    nodes.clone().for_each(|node| world.crash(node));
    let events = run_for(world, 12.0);
    let mut reported: HashMap<(usize, NodeId), f64> = HashMap::new();
    for (at, observer, event) in &events {
        let Event::View(changes) = event else { continue };
        for change in changes.iter().filter(|change| change.after == Some(Unreachable)) {
            reported.entry((*observer, change.node)).or_insert(*at);
        }
    }
    let pairs = observers.flat_map(|observer| nodes.clone().map(move |node| (observer, node)));
    let times = pairs.map(|(observer, node)| reported.get(&(observer, world.nodes[node].id)).copied());
    (times.map(|at| at.unwrap_or(f64::INFINITY)).fold(0.0, f64::max), events)
}

fn partition_reporters(events: &[(f64, usize, Event)]) -> HashSet<usize> {
    let reports = events.iter().filter(|(.., event)| matches!(event, Event::PartitionSuspected { .. }));
    reports.map(|(_, node, _)| *node).collect()
}

#[test]
fn survivors_report_all_crashed_members_and_a_partition_within_six_seconds() {
    for (survivors, nodes) in [(1, 3), (2, 5), (1, 30), (4, 30), (1, 100)] {
        for seed in 1..=3 {
            let mut world = settled(nodes, seed);
            let (seconds, mut events) = crash(&mut world, survivors..nodes, 0..survivors);
            let case = format!("{survivors} of {nodes} survive, seed {seed}");
            assert!(seconds <= 6.0, "{case}: {seconds} s");
            events.retain(|(at, ..)| *at <= 6.0);
            assert_eq!(partition_reporters(&events).len(), survivors, "{case}");
            let proven = if survivors >= 3 { Unreachable } else { Alive };
            for observer in 0..survivors {
                assert!((0..survivors).all(|node| statuses(&world, observer, node) == (Alive, Alive)), "{case}");
                assert!(
                    (survivors..nodes).all(|node| statuses(&world, observer, node) == (Unreachable, proven)),
                    "{case}"
                );
            }
        }
    }
}

#[test]
fn marking_a_member_failed_without_a_quorum_changes_neither_the_membership_digest_nor_the_wal() {
    let mut world = settled(3, 1);
    world.keep_membership = true;
    let root = engine(&world, 0).root();
    crash(&mut world, 1..3, 0..1);
    world.command(0, Command::ForceLeave(world.nodes[1].id), &mut |_| {});
    assert_eq!([1, 2].map(|node| statuses(&world, 0, node)), [(Dead, Alive), (Unreachable, Alive)]);
    assert_eq!((engine(&world, 0).root(), world.nodes[0].disk.membership.len()), (root, 0));
}

#[test]
fn force_leave_of_unresponsive_members_is_reported_and_clears_the_partition_state() {
    let mut world = settled(5, 1);
    crash(&mut world, 2..5, 0..2);
    let mut events = Vec::new();
    for node in 1..5 {
        world.command(0, Command::ForceLeave(world.nodes[node].id), &mut |seen| events.push(seen.event.clone()));
    }
    events.extend(run_for(&mut world, 10.0).into_iter().map(|(.., event)| event));
    let deaths = |event: &Event| match event {
        Event::View(changes) => changes.iter().filter(|change| change.after == Some(Dead)).count() == 3,
        _ => false,
    };
    assert!(events.len() == 2 && events.iter().any(deaths) && events.contains(&Event::PartitionEnded), "{events:?}");
    assert_eq!(statuses(&world, 0, 1), (Alive, Alive));
    assert_eq!(statuses(&world, 1, 2), (Unreachable, Alive));
}

#[test]
fn members_marked_unreachable_or_dead_without_a_quorum_are_alive_again_once_they_answer() {
    for restarts in [false, true] {
        let mut world = settled(5, 1);
        world.group(2..5, 1);
        if restarts {
            (2..5).for_each(|node| world.crash(node));
        }
        run_for(&mut world, 10.0);
        world.command(0, Command::ForceLeave(world.nodes[2].id), &mut |_| {});
        assert_eq!([2, 3].map(|node| statuses(&world, 0, node)), [(Dead, Alive), (Unreachable, Alive)]);
        world.group(2..5, 0);
        if restarts {
            (2..5).for_each(|node| world.join(node, [0]).unwrap());
        }
        let changes = world.changes(world.now() + 20.0);
        for node in 2..5 {
            let last =
                changes.iter().rfind(|(_, observer, change)| (*observer, change.node) == (0, world.nodes[node].id));
            assert_eq!(last.unwrap().2.after, Some(Alive));
            assert_eq!(statuses(&world, 0, node), (Alive, Alive));
        }
        assert!(!engine(&world, 0).is_partition_suspected());
    }
}

#[test]
fn quorum_confirmation_of_a_locally_detected_member_failure_is_reported_as_a_change() {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), 6, 1, 1);
    (0..5).for_each(|node| world.join(node, [0]).unwrap());
    run_for(&mut world, 10.0);
    crash(&mut world, 2..5, 0..2);
    world.join(5, [0]).unwrap(); // the third accuser
    let changes = world.changes(world.now() + 6.0);
    assert_eq!(statuses(&world, 0, 2), (Unreachable, Unreachable));
    assert!(changes.iter().any(|(_, observer, change)| (*observer, change.node) == (0, world.nodes[2].id)));
}

#[test]
fn members_marked_dead_without_a_quorum_are_removed() {
    let mut config = configuration(None, false);
    (config.partition_hold, config.resign_interval, config.record_age) = (30.0, 40.0, 120.0);
    let mut world = World::new(config, LinkQuality::default(), 5, 1, 1);
    for node in 0..5 {
        world.join(node, [0]).unwrap();
    }
    run_for(&mut world, 10.0);
    crash(&mut world, 2..5, 0..2);
    run_for(&mut world, 40.0);
    assert_eq!(statuses(&world, 0, 2), (Dead, Alive));
    run_for(&mut world, 100.0);
    assert_eq!([0, 1].map(|node| (engine(&world, node).known(), engine(&world, node).size())), [(2, 2); 2]);
    assert_eq!(world.views(), 1);
}

#[test]
fn nodes_with_bad_connectivity_make_no_healthy_member_unreachable_at_other_nodes() {
    for (faulty, inbound_loss, outbound_loss) in [(2, 1.0, 0.0), (2, 0.0, 1.0), (2, 0.7, 0.7), (4, 1.0, 0.0)] {
        let mut world = settled(40, 1);
        for node in &mut world.nodes[..faulty] {
            (node.links.inbound_loss, node.links.outbound_loss) = (inbound_loss, outbound_loss);
        }
        let healthy: Vec<NodeId> = world.nodes[faulty..].iter().map(|node| node.id).collect();
        let mut changes = world.changes(30.0);
        changes.retain(|(_, observer, change)| *observer >= faulty && healthy.contains(&change.node));
        assert_eq!(changes, [], "{faulty} nodes lose {inbound_loss} and {outbound_loss}");
        assert!((faulty..40).all(|node| statuses(&world, 0, node).1 == Alive));
        assert!((faulty..40).any(|node| statuses(&world, 0, node).0 == Unreachable), "node 0 has reached no verdict");
    }
}

#[test]
fn repeated_verdicts_hide_a_recovered_member_no_longer_than_the_first() {
    let mut world = settled(3, 1);
    let mut shown = Vec::new();
    for _ in 0..4 {
        (1..3).for_each(|node| world.block(node, 15.0));
        for seconds in [16.0, 6.0] {
            run_for(&mut world, seconds);
            shown.push(statuses(&world, 0, 1));
        }
    }
    assert_eq!(shown, [(Unreachable, Alive), (Alive, Alive)].repeat(4));
}

#[test]
fn node_ids_left_by_a_crash_loop_are_declared_dead_and_do_not_hide_another_crash() {
    const RESTARTS: usize = 25;
    for (stable, moves) in [(2, false), (2, true), (6, false), (6, true)] {
        let case = format!("{stable} stable members, new addresses: {moves}");
        let mut world = World::new(configuration(None, false), LinkQuality::default(), stable + 1 + RESTARTS, 1, 1);
        (0..=stable).for_each(|node| world.join(node, [0]).unwrap());
        let (mut looping, mut replaced, mut events) = (stable, Vec::new(), run_for(&mut world, 10.0));
        for _ in 0..RESTARTS {
            replaced.push(world.nodes[looping].id);
            world.crash(looping);
            looping += usize::from(moves);
            world.lose_disk(looping);
            world.join(looping, [0]).unwrap();
            events.extend(run_for(&mut world, 2.0));
        }
        assert!(partition_reporters(&events).iter().all(|node| *node >= stable), "{case}");
        assert!(engine(&world, 0).size() <= stable + 10, "{case}: {}", engine(&world, 0).size());
        let (seconds, _) = crash(&mut world, stable - 1..stable, 0..stable - 1);
        assert!(seconds <= 5.0, "{case}: {seconds} s");
        let dead = replaced.iter().filter(|id| engine(&world, 0).status(id) == Some(Dead)).count();
        assert!(dead >= RESTARTS - 2, "{case}: {dead} dead");
    }
}
