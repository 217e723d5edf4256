//! Tests of unrelated programs that share the default name of a cluster and use the same ports.

use palaver_gossip::engine::{Command, Event};
use palaver_sim::{LinkQuality, Rng, World, configuration};

const SEEDS: u64 = 8;
const SHOP: Option<u64> = Some(1);
const OTHER: Option<u64> = Some(2);

fn empty_world(seed: u64) -> World {
    let (mut rng, quality) = (Rng::new(seed), LinkQuality { loss: 0.02, ..LinkQuality::default() });
    let mut world = World::new(configuration(None, false), quality, 3, 1, seed);
    world.nodes.iter_mut().for_each(|node| node.clock_error = 4.0 * rng.unit());
    world.keep_membership = true;
    world
}

/// Start a program with a new key at the address of `node`, and run for some seconds. Return whether a node has refused another.
fn start(world: &mut World, node: usize, program: Option<u64>, seeds: &[usize], seconds: f64) -> bool {
    world.crash(node);
    world.lose_disk(node);
    world.config.program = program;
    world.join(node, seeds.iter().copied()).unwrap();
    let mut has_refused = false;
    world.run(world.now() + seconds, &mut |seen| has_refused |= matches!(seen.event, Event::Refused { .. }));
    has_refused
}

fn knows(world: &World, node: usize, other: usize) -> bool {
    world.nodes[node].engine.as_ref().unwrap().status(&world.nodes[other].id).is_some()
}

#[test]
fn a_program_at_the_address_of_a_lost_member_is_joined_only_if_it_has_been_in_the_cluster() {
    for seed in 0..SEEDS {
        for (founder, successor, meets) in
            [(SHOP, OTHER, false), (SHOP, SHOP, true), (OTHER, OTHER, true), (SHOP, None, true)]
        {
            let mut world = empty_world(seed);
            start(&mut world, 0, founder, &[], 1.0);
            start(&mut world, 1, SHOP, &[0], 10.0);
            assert!(knows(&world, 0, 1));
            if seed % 2 == 0 {
                world.command(0, Command::Leave, &mut |_| {});
            }
            world.run(world.now() + [2.0, 2.0, 40.0, 200.0][seed as usize % 4], &mut |_| {});
            let has_refused = start(&mut world, 0, successor, &[], 200.0);
            let seen = (knows(&world, 0, 1), knows(&world, 1, 0), !has_refused);
            assert_eq!(seen, (meets, meets, meets), "seed {seed}, {founder:?} and then {successor:?}");
        }
    }
}

#[test]
fn a_restarted_member_does_not_join_another_program_at_a_remembered_address() {
    for seed in 0..SEEDS {
        let mut world = empty_world(seed);
        start(&mut world, 0, SHOP, &[], 1.0);
        start(&mut world, 1, SHOP, &[0], 10.0);
        world.crash(0);
        start(&mut world, 1, OTHER, &[], 1.0);
        world.config.program = SHOP;
        world.start(0).unwrap();
        world.command(0, Command::Restore(world.nodes[0].disk.membership.clone()), &mut |_| {});
        world.command(0, Command::Join(Vec::new()), &mut |_| {});
        world.run(world.now() + 200.0, &mut |_| {});
        assert!(!knows(&world, 0, 1) && !knows(&world, 1, 0), "seed {seed}");
    }
}

#[test]
fn different_programs_meet_through_seeds_whichever_starts_first() {
    for seed in 0..SEEDS {
        let mut world = empty_world(seed);
        start(&mut world, 0, SHOP, &[1, 2], 15.0);
        assert!(!start(&mut world, 1, OTHER, &[], 30.0));
        assert!(!start(&mut world, 2, Some(3), &[], 120.0));
        assert!(knows(&world, 0, 1) && knows(&world, 1, 2) && world.views() == 1, "seed {seed}");
    }
}
