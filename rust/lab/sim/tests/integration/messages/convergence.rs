//! Tests of messages across partitions, full uplinks and broken paths. The environment variable `SEEDS` sets the number of seeds.

use std::collections::BTreeMap;

use palaver_gossip::Status;
use palaver_gossip::engine::{Command, EngineConfig, Event, Lane};
use palaver_sim::{Coverage, NodeEvent, Rng, World};

use super::Cluster;

/// Faults that leave probes a path between the nodes 0 and 1.
const BROKEN_PATHS: [fn(&mut World); 6] = [
    block_path,
    |world| world.blocked_paths.extend([(0, 1)]),
    |world| world.blocked_paths.extend([(1, 0)]),
    |world| world.nodes[0].links.blocks_udp = true,
    |world| world.nodes[1].links.blocks_udp = true,
    |world| {
        block_path(world);
        world.nodes.iter_mut().for_each(|node| node.links.blocks_tcp = true);
    },
];

fn block_path(world: &mut World) {
    world.blocked_paths.extend([(0, 1), (1, 0)]);
}

fn seeds(default: u64) -> impl Iterator<Item = u64> {
    let count = std::env::var("SEEDS").map_or(default, |count| count.parse().unwrap());
    (0..count).inspect(|seed| println!("seed {seed}"))
}

impl Cluster {
    /// Offer 1 MB of broadcasts a second.
    fn stream(&mut self, seconds: usize) {
        for _ in 0..seconds * 20 {
            self.broadcast(5, 10_000);
            self.run(0.05);
        }
    }

    fn longest_delay(&self) -> f64 {
        self.seen.delays.iter().copied().fold(0.0, f64::max)
    }

    fn stalls(&self, node: usize) -> usize {
        self.count(node, |event| matches!(event, Event::DeliveryStalled { .. }))
    }

    fn sent_bytes(&self, node: usize) -> u64 {
        let counters = self.engine(node).counters();
        counters.sent_bytes + counters.stream_bytes
    }
}

#[test]
fn twenty_five_members_get_all_broadcasts_after_partitions_of_up_to_a_minute() {
    for seed in seeds(1) {
        let mut rng = Rng::new(seed);
        let mut world = Cluster::stopped(25, [0.0, 0.02][rng.below(2)], seed).world;
        world.config.subscribes = seed % 3 != 2;
        (0..25).for_each(|node| world.join(node, [0]).unwrap());
        world.run(10.0, &mut |_| {});
        let mut coverage = BTreeMap::<_, Coverage>::new();
        let mut record = |seen: &NodeEvent<'_>| {
            if let Event::Broadcast { origin, .. } | Event::BroadcastsLost { origin, .. } = seen.event {
                coverage.entry((seen.node, *origin)).or_default().record(seen.event).unwrap();
            }
        };
        let cut_off = [1, 12, 2, 3, 6][seed as usize % 5];
        let (begin, steps) = (rng.below(300) as u64, [600, 600, 300, 100][seed as usize % 4]);
        for step in 0..1_000 {
            world.group(25 - cut_off..25, u32::from((begin..begin + steps).contains(&step)));
            let payload = Coverage::payload(step / 25, 16);
            world.command(step as usize % 25, Command::Broadcast { lane: Lane::Ordinary, payload }, &mut record);
            world.run(world.now() + 0.1, &mut record);
        }
        world.run(world.now() + 30.0, &mut record);
        assert_eq!(coverage.len(), 25 * 24);
        for (pair, coverage) in coverage {
            assert_eq!(coverage, Coverage { numbers: Some(0..40), lost: 0 }, "{pair:?}");
        }
    }
}

#[test]
fn a_dead_member_delays_nobody_and_gets_what_fits_into_the_log_when_it_returns() {
    let mut cluster = Cluster::new(5, 0.0, 1);
    cluster.world.group(4..5, 1);
    cluster.run(30.0);
    assert_eq!(cluster.engine(0).status(&cluster.world.nodes[4].id), Some(Status::Dead));
    cluster.stream(5);
    cluster.run(600.0);
    cluster.world.group(4..5, 0);
    cluster.run(30.0);
    let returned = &cluster.seen.coverage[4];
    assert!(returned.numbers == Some(0..500) && (80..150).contains(&returned.lost), "{returned:?}");
}

#[test]
fn a_hole_that_no_reachable_member_can_fill_waits_for_the_end_of_a_partition() {
    for cut_off in [1, 2] {
        let mut cluster = Cluster::new(7, 0.0, 1);
        for (group, seconds) in [(0, 1.0), (1, 0.005), (0, 0.0001)] {
            cluster.world.group(7 - cut_off..7, group);
            cluster.broadcast(1, 100);
            cluster.run(seconds);
        }
        for group in [1, 0] {
            assert!(!cluster.has_everything(6));
            cluster.world.group(7 - cut_off..7, group);
            cluster.run(60.0);
        }
        cluster.assert_complete(1..7);
    }
}

/// Check that equal readers get `count` broadcasts of 10 kB through an uplink with 5 Mbit/s for each reader.
fn fill_uplink(readers: usize, count: u64) {
    for seed in seeds(1) {
        let mut cluster = Cluster::new(readers + 1, 0.0, seed);
        cluster.world.limit_uplink(0, readers as f64 * 5e6);
        while cluster.sent < count || !(1..=readers).all(|node| cluster.has_everything(node)) {
            cluster.broadcast((count - cluster.sent).min(20) as usize, 10_000);
            cluster.run(0.1);
            assert!(cluster.world.now() < 60.0, "{:?}", cluster.seen.coverage);
        }
        assert!(cluster.longest_delay() > 5.0, "the uplink must be the bottleneck");
    }
}

#[test]
fn a_sender_with_a_full_uplink_waits_for_its_readers() {
    fill_uplink(5, 700);
}

#[test]
#[ignore = "moves 300 MB for each seed"]
fn a_sender_with_100_mbit_a_second_waits_for_twenty_readers() {
    fill_uplink(20, 1_500);
}

#[test]
fn a_reader_on_a_narrow_line_delays_the_others_only_for_seconds() {
    let mut cluster = Cluster::new(3, 0.0, 1);
    (cluster.world.nodes[2].slowness, cluster.world.nodes[2].links.blocks_tcp) = (0.1, true);
    cluster.stream(12);
    let before = cluster.sent;
    assert!(before < 1_100, "the narrow line must have filled the log");
    cluster.stream(2);
    assert_eq!(cluster.sent - before, 200);
    cluster.assert_complete([1]);
}

#[test]
fn a_megabyte_a_second_takes_any_path_of_the_probes_within_two_seconds() {
    for seed in seeds(6) {
        let mut cluster = Cluster::new(5, 0.0, seed);
        cluster.world.quality.delay = [0.000_25, 0.005][seed as usize / 6 % 2];
        cluster.stream(1);
        BROKEN_PATHS[seed as usize % 6](&mut cluster.world);
        cluster.world.capture = Some(Vec::new());
        cluster.stream(if seed < 6 { 2 } else { 10 });
        cluster.command(0, Command::Flush { id: 1, timeout: 1.0 });
        cluster.run(1.0);
        cluster.assert_complete(1..5);
        println!("longest delay {:.2} s", cluster.longest_delay());
        assert!(cluster.longest_delay() < 2.0);
        let flushed = Event::Flushed { id: 1, unconfirmed: vec![], awaits_join: false };
        assert_eq!(cluster.count(0, |event| *event == flushed), 1);
        assert!(cluster.world.capture.unwrap().iter().all(|(_, is_stream, bytes)| *is_stream || bytes.len() <= 1_218));
    }
}

#[test]
fn messages_requests_and_replies_take_any_path_of_the_probes() {
    for seed in seeds(6) {
        let mut cluster = Cluster::new(5, 0.01, seed);
        BROKEN_PATHS[seed as usize % 6](&mut cluster.world);
        if cluster.world.nodes.iter().any(|node| node.links.blocks_udp) {
            cluster.world.quality.loss = 0.0; // TCP repairs a loss too late for a probe, so the member would not stay alive
        }
        let (origin, to) = (cluster.world.nodes[0].id, cluster.world.nodes[1].id);
        let payload = || vec![7; EngineConfig::MAX_MESSAGE];
        cluster.command(0, Command::Send { to, payload: payload() });
        cluster.command(0, Command::Request { to, id: 1, payload: payload(), timeout: 5.0 });
        cluster.run(2.5);
        assert_eq!(cluster.count(1, |event| matches!(event, Event::Message { .. } | Event::Request { .. })), 2);
        cluster.command(1, Command::Reply { to: origin, id: 1, payload: payload(), is_refusal: false });
        cluster.run(10.0);
        let failure = cluster.seen.other_events.iter().find(|(_, event)| matches!(event, Event::RequestFailed { .. }));
        assert_eq!(failure, None);
        assert_eq!(cluster.count(0, |event| *event == Event::Reply { origin: to, id: 1, payload: payload() }), 1);
        assert_eq!((cluster.stalls(0), cluster.stalls(1)), (0, 0));
    }
}

#[test]
fn a_detour_survives_the_crash_of_its_relay_and_ends_when_the_direct_path_returns() {
    let mut cluster = Cluster::new(4, 0.0, 1);
    block_path(&mut cluster.world);
    cluster.stream(1);
    let (relay, other) = if cluster.sent_bytes(2) > cluster.sent_bytes(3) { (2, 3) } else { (3, 2) };
    cluster.world.crash(relay);
    cluster.stream(2);
    cluster.world.blocked_paths.clear();
    cluster.stream(2);
    let relayed = cluster.sent_bytes(other);
    cluster.stream(1);
    let later = cluster.sent_bytes(other) - relayed; // only acknowledgements
    assert!(relayed > 2_000_000 && later < 500_000, "{relayed} bytes, and then {later}");
    cluster.assert_complete([1, other]);
    assert!(cluster.longest_delay() < 2.0);
}

#[test]
fn both_members_are_told_once_of_each_stall_on_a_path_that_carries_only_probes() {
    for nodes in [2, 5] {
        let mut cluster = Cluster::new(nodes, 0.0, 1);
        cluster.world.nodes[1].links.blocks_tcp = true;
        for stalls in 1..=2 {
            cluster.world.nodes[1].links.max_datagram = Some(800);
            cluster.broadcast(1, 880);
            for _ in 0..2 {
                cluster.run(6.0);
                for (at, other, is_incoming) in [(0, 1, false), (1, 0, true)] {
                    let stalled = Event::DeliveryStalled { node: cluster.world.nodes[other].id, is_incoming };
                    assert_eq!(cluster.count(at, |event| *event == stalled), stalls, "{nodes} nodes: {stalled:?}");
                }
            }
            cluster.world.nodes[1].links.max_datagram = None;
            cluster.run(3.0);
            cluster.assert_complete(1..nodes);
        }
    }
}

#[test]
fn neither_a_crash_nor_a_full_queue_is_reported_as_a_stall() {
    for seed in seeds(3) {
        let mut cluster = Cluster::new(8, 0.0, seed);
        cluster.world.crash(1);
        cluster.command(2, Command::SetQueueRoom([0; Lane::COUNT]));
        cluster.broadcast(10, 100);
        cluster.run(30.0);
        assert_eq!((cluster.stalls(0), cluster.stalls(2)), (0, 0));
    }
}
