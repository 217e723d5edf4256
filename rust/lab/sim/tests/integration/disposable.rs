//! Tests of clusters whose workers end without leaving, and are replaced by workers with new keys.

use palaver_gossip::Status::{Alive, Dead, Unreachable};
use palaver_gossip::engine::{Command, Engine, Event, Lane};
use palaver_gossip::{NodeId, Status};
use palaver_sim::{Aggregation, LinkQuality, World, configuration};

/// Start `running` of `nodes` nodes with node 0 as their seed, and let the cluster settle.
fn settled(nodes: usize, running: usize, seed: u64) -> World {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), nodes, 1, seed);
    (0..running).for_each(|node| world.join(node, [0]).unwrap());
    run_for(&mut world, 10.0);
    world
}

fn engine(world: &World, node: usize) -> &Engine {
    world.nodes[node].engine.as_ref().unwrap()
}

fn run_for(world: &mut World, seconds: f64) -> Vec<Event> {
    let mut events = Vec::new();
    world.run(world.now() + seconds, &mut |seen| events.push(seen.event.clone()));
    events
}

fn count(world: &World, observer: usize, status: Status) -> usize {
    engine(world, observer).statuses().filter(|(_, shown)| *shown == status).count()
}

/// Kill a worker and start one with a new key, which joins through `seed`. Return the id of the killed worker.
fn replace(world: &mut World, node: usize, new_port: bool, seed: usize) -> NodeId {
    let id = world.nodes[node].id;
    world.crash(node);
    world.lose_disk(node);
    if new_port {
        world.change_port(node);
    }
    world.join(node, [seed]).unwrap();
    id
}

/// Broadcast and flush. Return the members that the flush names, or None if it takes more than half a second.
fn flush(world: &mut World, node: usize) -> Option<Vec<NodeId>> {
    world.command(node, Command::Broadcast { lane: Lane::Ordinary, payload: b"news".to_vec() }, &mut |_| {});
    world.command(node, Command::Flush { id: 1, timeout: 5.0 }, &mut |_| {});
    run_for(world, 0.5).into_iter().find_map(|event| match event {
        Event::Flushed { unconfirmed, .. } => Some(unconfirmed),
        _ => None,
    })
}

#[test]
fn a_crash_loop_is_no_partition_and_leaves_only_dead_members_behind() {
    let mut failures = Vec::new();
    for (workers, every) in [(2, 1.0), (3, 1.0), (4, 0.25), (4, 1.0), (4, 3.0), (8, 0.25), (8, 1.0)] {
        for (new_port, takes_turns, seed) in (0..8).map(|case| (case & 1 != 0, case & 2 != 0, case)) {
            let mut world = settled(workers, workers, seed);
            let mut events = Vec::new();
            for kill in 0..20 {
                let node = if takes_turns { kill % workers } else { workers - 1 };
                replace(&mut world, node, new_port, (node + workers - 1) % workers);
                events.extend(run_for(&mut world, every));
            }
            events.extend(run_for(&mut world, 45.0));
            let partitions = events.iter().filter(|event| matches!(event, Event::PartitionSuspected { .. })).count();
            let seen: Vec<_> = (0..workers)
                .map(|node| (count(&world, node, Alive), count(&world, node, Unreachable), flush(&mut world, node)))
                .collect();
            if partitions > 0 || seen.iter().any(|seen| *seen != (workers, 0, Some(Vec::new()))) {
                let seen: Vec<_> =
                    seen.into_iter().map(|(alive, lost, named)| (alive, lost, named.map(|ids| ids.len()))).collect();
                failures
                    .push(format!("{workers} workers, every {every} s, seed {seed}: {partitions} reports, {seen:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_new_worker_does_not_wait_for_workers_that_died_before_its_start() {
    for workers in [3, 4, 6] {
        let mut world = settled(workers + 1, workers, 1);
        for _ in 0..20 {
            // The certificate is signed before the replacement starts, so it has only the quorum of the smaller cluster.
            world.crash(workers - 1);
            run_for(&mut world, 30.0);
            replace(&mut world, workers - 1, true, 0);
            run_for(&mut world, 10.0);
        }
        world.join(workers, [0]).unwrap();
        run_for(&mut world, 0.1);
        assert!(count(&world, workers, Dead) >= 18, "{workers} workers: {} dead", count(&world, workers, Dead));
        run_for(&mut world, 1.9);
        assert_eq!(count(&world, workers, Alive), workers + 1, "{workers} workers");
    }
}

#[test]
fn workers_that_leave_during_a_crash_loop_are_not_missed() {
    let mut world = settled(10, 10, 1);
    let mut events = Vec::new();
    for kill in 0..20 {
        if (10..15).contains(&kill) {
            world.command(kill - 5, Command::Leave, &mut |_| {});
        }
        replace(&mut world, 4, true, 0);
        events.extend(run_for(&mut world, 1.0));
    }
    events.extend(run_for(&mut world, 30.0));
    assert!(!events.iter().any(|event| matches!(event, Event::PartitionSuspected { .. })));
    assert_eq!(count(&world, 0, Dead), 20);
}

#[test]
fn the_broadcasts_of_workers_that_have_left_do_not_delay_a_departure() {
    let mut world = settled(8, 1, 1);
    for worker in 1..8 {
        world.join(worker, [0]).unwrap();
        run_for(&mut world, 0.3);
        assert_eq!(flush(&mut world, worker), Some(Vec::new()));
        world.command(worker, Command::Leave, &mut |_| {});
        let has_stopped = run_for(&mut world, 0.1).iter().any(|event| matches!(event, Event::Stopped { .. }));
        assert!(has_stopped, "worker {worker}");
    }
}

#[test]
fn a_failed_request_to_a_crashed_worker_counts_neither_in_a_flush_nor_in_a_departure() {
    let mut world = settled(3, 3, 1);
    let to = world.nodes[2].id;
    world.crash(2);
    world.command(0, Command::Request { to, id: 1, payload: Vec::new(), timeout: 30.0 }, &mut |_| {});
    for status in [Unreachable, Dead] {
        assert!((0..600).any(|_| {
            run_for(&mut world, 0.1);
            count(&world, 0, status) == 1
        }));
        let mut events = Vec::new();
        world.command(0, Command::Flush { id: 1, timeout: 5.0 }, &mut |seen| events.push(seen.event.clone()));
        assert!(events.contains(&Event::Flushed { id: 1, unconfirmed: Vec::new(), awaits_join: false }), "{events:?}");
    }
    world.command(0, Command::Leave, &mut |_| {});
    assert!(run_for(&mut world, 5.0).iter().any(|event| matches!(event, Event::Stopped { is_flushed: true, .. })));
}

#[test]
fn a_member_that_joins_during_a_partition_declares_no_deaths() {
    let mut world = settled(13, 12, 1);
    world.group(6..12, 1);
    run_for(&mut world, 20.0);
    world.join(12, [0]).unwrap();
    run_for(&mut world, 60.0);
    assert!(engine(&world, 12).is_partition_suspected());
    assert_eq!([0, 12].map(|node| count(&world, node, Unreachable)), [6, 6]);
}

#[test]
fn a_member_whose_address_another_one_has_taken_is_dead_even_during_a_partition() {
    let mut world = settled(12, 12, 1);
    world.group(6..12, 1);
    run_for(&mut world, 20.0);
    let killed = replace(&mut world, 5, false, 0);
    run_for(&mut world, 10.0);
    for node in 0..6 {
        assert_eq!(engine(&world, node).member(&killed).unwrap().proven_status, Dead);
        assert_eq!((count(&world, node, Dead), count(&world, node, Unreachable)), (1, 6));
    }
}

#[test]
fn announcing_the_address_of_another_member_does_not_make_that_member_dead() {
    let mut world = settled(7, 6, 1);
    let owner = world.nodes[3].id;
    world.nodes[6].address = world.nodes[3].address;
    world.start(6).unwrap();
    world.introduce_all();
    let mut changes = world.changes(30.0);
    world.block(3, 5.0);
    changes.extend(world.changes(60.0));
    changes.retain(|(_, observer, change)| *observer < 6 && change.node == owner);
    assert!(changes.iter().any(|(.., change)| change.after == Some(Unreachable)), "the stall went unnoticed");
    assert!(changes.iter().all(|(.., change)| change.after != Some(Dead)), "{changes:?}");
    assert_eq!(engine(&world, 0).status(&owner), Some(Alive));
}

/// Return the time in seconds that two halves of six members need to reunite after a minute. No half has an unused seed in the other one.
fn healing_time(dead_workers: usize, seed: u64) -> f64 {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), 6, 1, seed);
    world.start_all().unwrap();
    run_for(&mut world, 10.0);
    for _ in 0..dead_workers {
        replace(&mut world, 2, true, 0);
        run_for(&mut world, 1.0);
    }
    run_for(&mut world, 30.0);
    world.group(3..6, 1);
    run_for(&mut world, 60.0);
    assert!((0..6).all(|node| count(&world, node, Dead) == dead_workers + 3), "seed {seed}");
    world.group(3..6, 0);
    let start = world.now();
    while (0..6).any(|node| count(&world, node, Alive) < 6) && world.now() < start + 600.0 {
        run_for(&mut world, 0.1);
    }
    world.now() - start
}

#[test]
fn a_hundred_dead_workers_delay_the_healing_of_a_partition_by_at_most_half() {
    let [without, with] = [0, 100].map(|dead| (1..=9).map(|seed| healing_time(dead, seed)).collect::<Vec<_>>());
    let [before, after] = [&without, &with].map(|times| Aggregation::Median.over(times));
    let [worst_before, worst_after] = [&without, &with].map(|times| Aggregation::Max.over(times));
    println!(
        "healing: median {after:.1} s ÷ {before:.1} s = {:.2}, max {worst_after:.1} s and {worst_before:.1} s",
        after / before
    );
    assert!(after <= 1.5 * before, "{with:?} against {without:?}");
}
