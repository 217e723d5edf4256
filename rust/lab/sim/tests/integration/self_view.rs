//! Tests of a member's view of itself, and of the keys that the member owns by that view.

use std::ops::Range;

use palaver_gossip::Status::{Alive, Unreachable};
use palaver_gossip::engine::{Command, Engine, Event};
use palaver_sim::owner_promises::{KEYS, check, has_single_owners, owned_keys};
use palaver_sim::{LinkQuality, World, configuration};

const SEEDS: Range<u64> = 1..2;

fn settled(nodes: usize, seed: u64) -> World {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), nodes, 1, seed);
    world.start_all().unwrap();
    world.run(10.0, &mut |_| {});
    world
}

fn engine(world: &World, node: usize) -> &Engine {
    world.nodes[node].engine.as_ref().unwrap()
}

fn key_count(world: &World, node: usize) -> usize {
    owned_keys(engine(world, node)).len()
}

/// Run for `seconds`, and return for how many of them the condition has held.
fn time_with(world: &mut World, seconds: u32, condition: impl Fn(&World) -> bool) -> f64 {
    let holds = |_: &u32| {
        world.run(world.now() + 0.1, &mut |_| {});
        condition(world)
    };
    (0..10 * seconds).filter(holds).count() as f64 / 10.0
}

fn run_for(world: &mut World, seconds: f64) {
    world.run(world.now() + seconds, &mut |_| {});
}

/// Cut the first `nodes` members off for six seconds, or crash and restart them.
fn fail(world: &mut World, nodes: usize, crashes: bool) {
    world.group(0..nodes, 1);
    (0..nodes).filter(|_| crashes).for_each(|node| world.crash(node));
    run_for(world, 6.0);
    world.group(0..nodes, 0);
    (0..nodes).filter(|_| crashes).for_each(|node| world.join(node, [nodes]).unwrap());
}

fn flap(world: &mut World, nodes: usize, crashes: bool, times: usize) {
    for _ in 0..times {
        fail(world, nodes, crashes);
        run_for(world, 6.0);
    }
}

#[test]
fn keys_have_one_owner_in_random_histories() {
    let broken: Vec<String> = (0..6).filter_map(|seed| check(seed).err()).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn a_member_that_has_failed_twice_is_hidden_for_seconds_and_knows_it() {
    for (nodes, crashes) in [(2, false), (2, true), (4, false), (4, true)] {
        for seed in SEEDS {
            let case = format!("{nodes} members, crashes: {crashes}, seed {seed}");
            let mut world = settled(nodes, seed);
            flap(&mut world, 1, crashes, 1);
            fail(&mut world, 1, crashes);
            let mut events = Vec::new();
            world.run(world.now() + 6.0, &mut |seen| {
                let is_own = matches!(seen.event, Event::Hidden | Event::Unhidden) && seen.node == 0;
                events.extend(is_own.then(|| seen.event.clone()));
            });
            assert_eq!(events, [Event::Hidden, Event::Unhidden], "{case}");
            assert!(has_single_owners(&world) && (0..nodes).all(|node| key_count(&world, node) > 0), "{case}");
        }
    }
}

#[test]
fn a_member_that_keeps_flapping_moves_no_keys_and_returns_within_a_minute() {
    for (nodes, flapping, crashes) in [(2, 1, true), (4, 1, false), (4, 1, true), (9, 3, false)] {
        for seed in SEEDS {
            let case = format!("{flapping} of {nodes} members, crashes: {crashes}, seed {seed}");
            let mut world = settled(nodes, seed);
            flap(&mut world, flapping, crashes, 4);
            let keys =
                |world: &World| (flapping..nodes).map(|node| owned_keys(engine(world, node))).collect::<Vec<_>>();
            let before = keys(&world);
            assert_eq!(before.concat().len(), usize::from(KEYS), "{case}");
            for _ in 0..3 {
                fail(&mut world, flapping, crashes);
                let is_moved = |world: &World| keys(world) != before || !has_single_owners(world);
                // After a partition, the certificates of the other side are refuted within a round of gossip.
                let tolerated = if flapping > 1 { 1.0 } else { 0.0 };
                let seconds = time_with(&mut world, 6, is_moved);
                assert!(seconds <= tolerated, "{case}: {seconds} s");
            }
            assert!(engine(&world, flapping).member(&world.nodes[0].id).unwrap().hidden, "{case}");
            assert!(time_with(&mut world, 58, |world| !has_single_owners(world)) <= 0.3, "{case}");
            assert!((0..nodes).all(|node| key_count(&world, node) > 0), "{case}");
        }
    }
}

#[test]
fn a_paused_member_learns_that_it_is_hidden_although_too_few_are_left_for_a_certificate() {
    for seed in 1..=10 {
        let mut world = settled(4, seed);
        (2..4).for_each(|node| world.crash(node));
        run_for(&mut world, 10.0);
        world.block(1, 15.0);
        run_for(&mut world, 15.0);
        assert_eq!(key_count(&world, 0), usize::from(KEYS));
        let is_shared = |world: &World| key_count(world, 0) == usize::from(KEYS) && key_count(world, 1) > 0;
        assert!(time_with(&mut world, 10, is_shared) <= 1.5, "seed {seed}");
        assert!(has_single_owners(&world) && key_count(&world, 1) > 0, "seed {seed}");
    }
}

#[test]
fn a_newcomer_hides_a_member_whose_failures_it_has_not_seen() {
    let mut world = settled(4, 1);
    flap(&mut world, 1, false, 5);
    world.crash(3);
    world.join(3, [1]).unwrap();
    run_for(&mut world, 1.0);
    assert_eq!(engine(&world, 3).status(&world.nodes[0].id), Some(Unreachable));
    assert!(has_single_owners(&world));
}

#[test]
fn both_members_of_a_pair_own_keys_seconds_after_their_link_has_stopped_flapping() {
    for seed in SEEDS {
        let mut world = settled(2, seed);
        flap(&mut world, 1, false, 6);
        assert!(has_single_owners(&world) && key_count(&world, 0) > 0 && key_count(&world, 1) > 0, "seed {seed}");
    }
}

#[test]
fn a_member_that_the_others_cannot_reach_gives_up_its_keys() {
    type Fault = fn(&mut World);
    let faults: [(&str, Fault); 3] = [
        ("one of six", |world| world.blocked_paths.extend((2..7).flat_map(|other| [(0, other), (other, 0)]))),
        ("loss", |world| (world.nodes[0].links.inbound_loss, world.nodes[0].links.outbound_loss) = (0.4, 0.4)),
        ("one way", |world| world.nodes[0].links.outbound_loss = 1.0),
    ];
    for (name, fault) in faults {
        for seed in SEEDS {
            let mut world = settled(7, seed);
            fault(&mut world);
            run_for(&mut world, 30.0);
            let is_shunned = |world: &World| engine(world, 1).status(&world.nodes[0].id) != Some(Alive);
            assert!(time_with(&mut world, 120, is_shunned) > 0.0, "{name}, seed {seed}: nothing was put to the test");
            let seconds = time_with(&mut world, 120, |world| is_shunned(world) && key_count(world, 0) > 0);
            assert!(seconds <= 5.0, "{name}, seed {seed}: {seconds} s");
        }
    }
}

#[test]
fn a_member_that_hears_nobody_hides_no_other_member() {
    let mut world = settled(5, 1);
    world.nodes[0].links.inbound_loss = 1.0;
    run_for(&mut world, 8.0);
    world.crash(1);
    world.join(1, [2]).unwrap();
    assert_eq!(time_with(&mut world, 30, |world| (1..5).any(|node| key_count(world, node) == 0)), 0.0);
}

#[test]
fn the_last_survivor_owns_all_keys_even_if_it_was_hidden() {
    for (nodes, flaps, leaves, seconds) in
        [(2, 0, false, 6.0), (5, 0, false, 6.0), (5, 6, false, 22.0), (5, 6, true, 2.0)]
    {
        let mut world = settled(nodes, 1);
        flap(&mut world, 1, false, flaps);
        for node in 1..nodes {
            if leaves { world.command(node, Command::Leave, &mut |_| {}) } else { world.crash(node) }
        }
        run_for(&mut world, seconds);
        assert_eq!(key_count(&world, 0), usize::from(KEYS), "{nodes} members, {flaps} flaps, leaves: {leaves}");
    }
}

#[test]
fn each_side_of_a_partition_owns_all_keys_and_the_larger_one_keeps_some_when_it_heals() {
    for seed in SEEDS {
        let mut world = settled(7, seed);
        world.group(0..3, 1);
        run_for(&mut world, 8.0);
        let counts = [0..3, 3..7].map(|side| side.map(|node| key_count(&world, node)).sum::<usize>());
        assert_eq!(counts, [usize::from(KEYS); 2], "seed {seed}");
        world.group(0..3, 0);
        assert_eq!(
            time_with(&mut world, 8, |world| (3..7).any(|node| key_count(world, node) == 0)),
            0.0,
            "seed {seed}"
        );
        assert!(has_single_owners(&world), "seed {seed}");
    }
}
