//! Tests of large tags that change faster than they can be fetched.

use std::collections::BTreeMap;

use palaver_gossip::engine::{Command, Tags};
use palaver_sim::{LinkQuality, World, configuration};

const INTERVAL: f64 = 0.2;
const CHANGES: usize = 75;

fn version_at(world: &World, reader: usize) -> usize {
    let tags = world.nodes[reader].engine.as_ref().unwrap().tags(&world.nodes[0].id);
    tags.iter().next().map_or(0, |(_, value)| value.parse().unwrap())
}

/// Let node 0 change its tags five times a second, and return the greatest age of a reader's value, in seconds.
fn greatest_age(nodes: usize, size: usize, round_trip: f64, loss: f64, seed: u64) -> f64 {
    let quality = LinkQuality { delay: round_trip / 2.0, jitter: round_trip / 20.0, loss, ..LinkQuality::default() };
    let mut world = World::new(configuration(None, false), quality, nodes, 1, seed);
    world.start_all().unwrap();
    world.run(world.now() + 3.0, &mut |_| {});
    let (mut seen, mut lag) = (vec![0; nodes], 0);
    for version in 1..=CHANGES {
        let pairs = BTreeMap::from([("version".to_owned(), format!("{version:0size$}"))]);
        world.command(0, Command::SetTags(Tags::new(&pairs).unwrap()), &mut |_| {});
        world.run(world.now() + INTERVAL, &mut |_| {});
        for (reader, seen) in seen.iter_mut().enumerate() {
            let previous = std::mem::replace(seen, version_at(&world, reader));
            assert!(*seen >= previous, "seed {seed}: node {reader} has gone back");
            lag = lag.max(version - *seen);
        }
    }
    world.run(world.now() + 5.0, &mut |_| {});
    assert!((0..nodes).all(|reader| version_at(&world, reader) == CHANGES), "seed {seed}");
    lag as f64 * INTERVAL
}

#[test]
fn tags_that_keep_changing_are_a_few_round_trips_old_and_never_go_back() {
    // With loss, four timeouts of TCP in a row take three seconds.
    let cases =
        [(2, 2_000, 0.15, 0.0, 0.7), (5, 500, 0.6, 0.0, 2.5), (20, 16_000, 0.15, 0.0, 1.5), (8, 2_000, 0.15, 0.1, 4.0)];
    for (nodes, size, round_trip, loss, limit) in cases {
        let age = (0..5).map(|seed| greatest_age(nodes, size, round_trip, loss, seed)).fold(0.0, f64::max);
        println!("{nodes} nodes: {age:.1} s");
        assert!(age <= limit, "{nodes} nodes: {age} s");
    }
}

#[test]
fn large_tags_arrive_without_udp() {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), 2, 1, 1);
    world.start_all().unwrap();
    world.run(world.now() + 3.0, &mut |_| {});
    world.nodes[1].links.blocks_udp = true;
    for (version, size) in [(1, 300), (2, 16_000)] {
        let pairs = BTreeMap::from([("version".to_owned(), format!("{version:0size$}"))]);
        world.command(0, Command::SetTags(Tags::new(&pairs).unwrap()), &mut |_| {});
        world.run(world.now() + 10.0, &mut |_| {});
        assert_eq!(version_at(&world, 1), version);
    }
}
