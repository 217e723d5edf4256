//! Laws for wall clocks that jump by seconds to years and are corrected. `CLOCK_SEEDS` sets the number of random histories.

use std::collections::BTreeSet;

use palaver_gossip::Status;
use palaver_gossip::engine::{Command, Event};
use palaver_sim::{LinkQuality, World, configuration};

const HOUR: f64 = 3_600.0;
const YEAR: f64 = 365.0 * 24.0 * HOUR;
const ERRORS: [f64; 8] = [5.0, 90.0, 2.0 * HOUR, 7.0 * HOUR, 9.0 * HOUR, 48.0 * HOUR, YEAR, 50.0 * YEAR];

fn cluster(nodes: usize, seed: u64) -> World {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), nodes, 1, seed);
    world.keep_membership = true;
    world
}

fn formed(nodes: usize, seed: u64) -> World {
    let mut world = cluster(nodes, seed);
    (0..nodes).for_each(|node| restart(&mut world, node));
    wait(&mut world, 20.0);
    world
}

fn restart(world: &mut World, node: usize) {
    world.crash(node);
    world.start(node).unwrap();
    world.command(node, Command::Restore(world.nodes[node].disk.membership.clone()), &mut |_| {});
    world.command(node, Command::Join(vec![world.nodes[0].address]), &mut |_| {});
}

fn wait(world: &mut World, seconds: f64) {
    world.run(world.now() + seconds, &mut |_| {});
}

fn pick<T: Copy>(world: &mut World, choices: &[T]) -> T {
    choices[world.rng.bits() as usize % choices.len()]
}

fn outage(world: &mut World, node: usize, seconds: f64) {
    world.group(node..node + 1, 1);
    wait(world, seconds);
    world.group(node..node + 1, 0);
}

/// Return whether all nodes have one view after a minute, in which all are alive, and show that view once flap damping has ended.
fn reunites(world: &mut World) -> bool {
    wait(world, 60.0);
    let first = world.nodes[0].engine.as_ref().unwrap();
    let alive = first.proven_statuses().filter(|(_, status)| *status == Status::Alive).count();
    let is_united = world.views() == 1 && alive == world.nodes.len();
    if !shows_all_alive(world) {
        wait(world, 60.0); // a member that was lost twice stays hidden for this long
    }
    is_united && shows_all_alive(world)
}

fn shows_all_alive(world: &World) -> bool {
    let mut engines = world.nodes.iter().map(|node| node.engine.as_ref().unwrap());
    engines.all(|engine| world.nodes.iter().all(|other| engine.status(&other.id) == Some(Status::Alive)))
}

/// Run for some seconds, and return the nodes that have reported a clock.
fn reporters(world: &mut World, seconds: f64) -> BTreeSet<usize> {
    let mut nodes = BTreeSet::new();
    world.run(world.now() + seconds, &mut |node_event| {
        if matches!(node_event.event, Event::Refused { reason, .. } if reason.contains("clock")) {
            nodes.insert(node_event.node);
        }
    });
    nodes
}

fn random_history(seed: u64) -> Result<(), String> {
    let nodes: Vec<usize> = (0..2 + seed as usize % 5).collect();
    let (mut world, mut history) = (cluster(nodes.len(), seed), Vec::new());
    let random_error = |world: &mut World| pick(world, &ERRORS) * pick(world, &[1.0, -1.0]);
    for &node in &nodes {
        world.nodes[node].clock_error = random_error(&mut world) * pick(&mut world, &[0.0, 0.0, 0.0, 1.0]);
        history.push(("start", node, world.nodes[node].clock_error, 0.0));
        restart(&mut world, node);
    }
    for _ in 0..6 {
        let (node, error) = (pick(&mut world, &nodes), random_error(&mut world));
        let seconds = pick(&mut world, &[1.0, 6.0, 13.0, 70.0]);
        let step = pick(&mut world, &["jump", "jump", "all jump", "restart", "outage", "outage"]);
        match step {
            "jump" => world.nodes[node].clock_error = error,
            "all jump" => world.nodes.iter_mut().for_each(|node| node.clock_error = error),
            "restart" => restart(&mut world, node),
            _ => outage(&mut world, node, seconds),
        }
        history.push((step, node, error, seconds));
        wait(&mut world, seconds);
    }
    world.nodes.iter_mut().for_each(|node| node.clock_error = 0.0);
    let check = |holds: bool, law: &str| holds.then_some(()).ok_or_else(|| format!("{seed}, {law}: {history:?}"));
    check(reunites(&mut world), "correction")?;
    let node = pick(&mut world, &nodes);
    outage(&mut world, node, 6.0);
    check(reunites(&mut world), "later outage")?;
    restart(&mut world, node);
    check(reunites(&mut world), "later restart")?;
    check(reporters(&mut world, 70.0).is_empty(), "no more reports")
}

#[test]
fn every_member_returns_within_a_minute_once_the_clocks_are_right() {
    let seeds = std::env::var("CLOCK_SEEDS").map_or(40, |seeds| seeds.parse().unwrap());
    let failures: Vec<String> = (0..seeds).filter_map(|seed| random_history(seed).err()).collect();
    assert!(failures.is_empty(), "{} failures: {:#?}", failures.len(), &failures[..failures.len().min(10)]);
}

#[test]
fn a_member_returns_after_its_clock_was_wrong_for_longer_than_records_last() {
    for (node, error) in [(0, YEAR), (2, YEAR), (2, -YEAR)] {
        let mut world = formed(3, 1);
        world.nodes[node].clock_error = error;
        outage(&mut world, node, 90.0);
        wait(&mut world, 9.0 * HOUR);
        world.nodes[node].clock_error = 0.0;
        assert!(reunites(&mut world), "node {node}, {error} s");
    }
}

#[test]
fn all_members_report_a_wrong_clock_within_a_minute() {
    for (seed, error) in (0..).zip(ERRORS[1..].iter().flat_map(|error| [*error, -error])) {
        let mut world = formed(5, seed);
        world.nodes[2].clock_error = error;
        assert_eq!(reporters(&mut world, 60.0).len(), 5, "{error} s");
    }
}

#[test]
fn stalls_and_late_packets_are_not_reported_as_wrong_clocks() {
    for seed in 0..20 {
        let mut world = formed(4, seed);
        world.nodes[1].slowness = 0.1;
        wait(&mut world, 10.0);
        world.block(1, 100.0);
        world.delay_messages(2, 100.0);
        assert_eq!(reporters(&mut world, 160.0), BTreeSet::new(), "seed {seed}");
    }
}

#[test]
fn a_member_whose_clock_has_fallen_behind_still_refutes_accusations() {
    let mut world = formed(5, 1);
    world.nodes[2].clock_error = -YEAR;
    wait(&mut world, 30.0);
    world.block(2, 6.0);
    assert!(reunites(&mut world));
}

#[test]
fn a_member_with_a_fixed_key_and_no_disk_returns_after_a_start_with_a_wrong_clock() {
    for (seed, error) in (0..).zip(ERRORS.iter().flat_map(|error| [*error, -error])) {
        // Only real links have keys that tell two processes apart.
        let mut world = World::new(configuration(None, true), LinkQuality::default(), 3, 1, seed);
        world.start_all().unwrap();
        wait(&mut world, 20.0);
        for error_at_start in [error, 0.0] {
            (world.nodes[2].disk.ceiling, world.nodes[2].clock_error) = (None, error_at_start);
            restart(&mut world, 2);
            wait(&mut world, 13.0);
            world.nodes[2].clock_error = 0.0;
            assert!(reunites(&mut world), "{error} s, then {error_at_start} s");
        }
    }
}

#[test]
fn packets_from_before_and_during_a_clock_jump_change_nothing_when_replayed() {
    for error in [9.0 * HOUR, -9.0 * HOUR, YEAR] {
        let mut world = formed(4, 1);
        world.capture = Some(Vec::new());
        wait(&mut world, 5.0);
        world.nodes[2].clock_error = error;
        wait(&mut world, 20.0);
        restart(&mut world, 2);
        wait(&mut world, 20.0);
        world.nodes[2].clock_error = 0.0;
        assert!(reunites(&mut world));
        world.crash(2);
        wait(&mut world, 90.0);
        let (before, from) = (world.state_hash(), world.nodes[2].address);
        // Now the wrong date is the present.
        world.nodes.iter_mut().for_each(|node| node.clock_error = error);
        for (node, stream, bytes) in world.capture.take().unwrap() {
            world.inject(node, from, &bytes, stream, &mut |_| {});
        }
        assert_eq!(world.state_hash(), before, "{error} s");
    }
}
