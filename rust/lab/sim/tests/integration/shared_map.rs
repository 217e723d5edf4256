//! Tests of the shared map with default settings. The environment variable `SEEDS` sets the number of seeds.

mod leases;
mod loading;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use palaver_gossip::engine::{Command, Event};
use palaver_gossip::{Error, Lifetime, MapEntry, MapHandle, MapReplica, MapTime, Time};
use palaver_sim::{EPOCH_MILLIS, LinkQuality, NodeEvent, START, World, configuration};

const YEAR: f64 = 365.0 * 86_400.0;
/// Errors of a wall clock, in seconds.
const JUMPS: [f64; 8] = [5.0, -5.0, 3_600.0, -3_600.0, 32_400.0, -32_400.0, 20.0 * YEAR, -YEAR];

fn seeds() -> Range<u64> {
    0..std::env::var("SEEDS").map_or(1, |count| count.parse().unwrap())
}

struct Cluster {
    world: World,
    /// Replicas of the running holders.
    maps: BTreeMap<usize, MapHandle>,
}

impl Cluster {
    /// Start `holders` members that have loaded the map. The world has room for one more member.
    fn new(holders: usize, seed: u64) -> Self {
        Self::with_room(holders, holders + 1, seed)
    }

    fn with_room(holders: usize, places: usize, seed: u64) -> Self {
        let mut world = World::new(configuration(None, false), LinkQuality::default(), places, 1, seed);
        (0..holders).for_each(|node| world.start(node).unwrap());
        world.introduce_all();
        let mut cluster = Self { world, maps: BTreeMap::new() };
        (0..holders).for_each(|node| cluster.open(node));
        cluster.run(2.0 + seed as f64 * 0.37 % 2.0);
        cluster
    }

    fn open(&mut self, node: usize) {
        let map = self.begin_loading(node);
        self.wait(60.0, |_| map.lock().is_loaded());
        self.maps.insert(node, map);
    }

    fn begin_loading(&mut self, node: usize) -> MapHandle {
        let map = MapHandle::default();
        self.world.command(node, Command::OpenMap { replica: map.clone(), has_fixed_address: true }, &mut |_| {});
        map
    }

    fn join(&mut self, node: usize) {
        self.start(node, self.maps.keys().copied().collect::<Vec<_>>());
    }

    fn crash(&mut self, node: usize) {
        self.world.crash(node);
        self.maps.remove(&node);
    }

    /// Let a member leave, and return whether the holders have confirmed its writes and its copy.
    fn leave(&mut self, node: usize) -> bool {
        self.leave_together(node..node + 1) == 1
    }

    /// Let members leave at the same time, and return how many of them report success.
    fn leave_together(&mut self, nodes: Range<usize>) -> usize {
        let results = RefCell::new(Vec::new());
        let mut watch = |seen: &NodeEvent<'_>| {
            if let Event::Stopped { is_flushed, .. } = seen.event {
                results.borrow_mut().push(*is_flushed);
            }
        };
        nodes.clone().for_each(|node| self.world.command(node, Command::Leave, &mut watch));
        while results.borrow().len() < nodes.len() {
            self.world.run(self.world.now() + 0.01, &mut watch);
        }
        nodes.for_each(|node| self.crash(node));
        results.take().into_iter().filter(|is_flushed| *is_flushed).count()
    }

    fn start(&mut self, node: usize, seeds: impl IntoIterator<Item = usize>) {
        self.world.join(node, seeds).unwrap();
        self.open(node);
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.world.rng.bits() as usize % choices.len()]
    }

    #[track_caller]
    fn assert_converges_to(&mut self, key: usize, value: Option<&[u8]>) {
        self.run(1.1); // the longest pause between pushes
        self.converge(60.0);
        assert!(self.maps.keys().all(|node| self.get(*node, key).as_deref() == value), "key {key} is not {value:?}");
    }

    fn run(&mut self, seconds: f64) {
        self.world.run(self.world.now() + seconds, &mut |_| {});
    }

    /// Run until a condition holds, and return the seconds that this took.
    #[track_caller]
    fn wait(&mut self, limit: f64, condition: impl Fn(&Self) -> bool) -> f64 {
        let began = self.world.now();
        while !condition(self) {
            assert!(self.world.now() - began < limit, "not within {limit} s");
            self.run(0.02);
        }
        self.world.now() - began
    }

    #[track_caller]
    fn converge(&mut self, limit: f64) -> f64 {
        self.wait(limit, |cluster| {
            let first = cluster.maps.values().next().unwrap();
            let root = first.lock().root();
            cluster.maps.values().all(|map| map.lock().root() == root) && {
                let entries = first.lock().entries("");
                cluster.maps.values().all(|map| map.lock().entries("") == entries)
            }
        })
    }

    fn try_write(&mut self, node: usize, keys: Range<usize>, value: Option<&[u8]>) -> Result<(), Error> {
        self.write_for(Lifetime::default(), node, keys, value)
    }

    fn write_for(
        &mut self,
        lifetime: Lifetime,
        node: usize,
        keys: Range<usize>,
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        let micros = EPOCH_MILLIS as f64 * 1e3 + (self.world.now() + self.world.nodes[node].clock_error) * 1e6;
        let time = MapTime { now: Time::new(START + self.world.now())?, unix_micros: micros as u64 };
        for key in keys {
            self.maps[&node].lock().write(&format!("{key:010}"), value, lifetime, time)?;
        }
        self.world.command(node, Command::PushMap, &mut |_| {});
        Ok(())
    }

    fn write(&mut self, node: usize, keys: Range<usize>, value: Option<&[u8]>) {
        self.try_write(node, keys, value).unwrap();
    }

    fn get(&self, node: usize, key: usize) -> Option<Vec<u8>> {
        self.maps[&node].lock().get(&format!("{key:010}")).map(|entry| entry.value().to_vec())
    }

    fn key_count(&self, node: usize) -> usize {
        self.maps[&node].lock().key_count()
    }

    /// Return the bytes that all members send during an action, including those of the membership.
    fn traffic(&mut self, action: impl FnOnce(&mut Self)) -> usize {
        self.world.capture = Some(Vec::new());
        action(self);
        let packets = self.world.capture.take().unwrap();
        println!("{} packets", packets.len());
        packets.iter().map(|(.., bytes)| bytes.len()).sum()
    }
}

#[test]
fn a_join_moves_one_copy_of_the_map_and_a_departure_only_hashes() {
    for seed in seeds() {
        let mut cluster = Cluster::new(8, seed);
        (0..8).for_each(|node| cluster.write(node, node * 1_250..(node + 1) * 1_250, Some(&[1; 90])));
        cluster.run(10.0);
        let join = cluster.traffic(|cluster| {
            cluster.join(8);
            assert_eq!(cluster.key_count(8), 10_000);
            cluster.run(10.0);
        });
        let departure = cluster.traffic(|cluster| {
            assert!(cluster.leave(3));
            cluster.run(6.0);
        });
        println!("seed {seed}: join {join} bytes, departure {departure} bytes");
        assert!(join < 1_400_000 && departure < 80_000);
    }
}

#[test]
fn maps_of_a_hundred_members_are_equal_five_seconds_after_a_partition() {
    for seed in seeds() {
        let (minority, seconds) = ([50, 1, 10, 30][seed as usize % 4], [20.0, 60.0, 5.0][seed as usize % 3]);
        let mut cluster = Cluster::new(100, seed);
        cluster.write(0, 0..200, Some(b"before"));
        cluster.converge(1.0);
        cluster.world.group(0..minority, 1);
        for node in 0..100 {
            cluster.write(node, node..node + 1, None);
            cluster.write(node, 200 + node..202 + node, Some(&[node as u8]));
            cluster.run(seconds / 100.0);
        }
        assert_ne!(cluster.get(0, 99), cluster.get(99, 99));
        cluster.world.group(0..minority, 0);
        let taken = cluster.converge(30.0);
        println!("seed {seed}: {minority} members cut off for {seconds} s, equal after {taken:.2} s");
        assert!(taken <= 5.0);
        assert!(
            (0..100).all(|key| cluster.get(0, key).is_none() && cluster.get(0, 200 + key) == Some(vec![key as u8]))
        );
    }
}

#[test]
fn the_latest_write_of_each_key_wins_despite_loss_partitions_and_restarts() {
    for seed in seeds() {
        let mut cluster = Cluster::new(6, seed);
        (cluster.world.quality.loss, cluster.world.quality.duplicate) = (0.1, 0.1);
        let mut expected = BTreeMap::new();
        for round in 0..5 {
            cluster.world.group(0..round + 1, 1);
            for step in 0..50 {
                let [node, key, size] = [6, 40, 2_000].map(|bound| (cluster.world.rng.bits() % bound) as usize);
                let value = (size % 3 > 0).then(|| vec![step; size]);
                cluster.write(node, key..key + 1, value.as_deref());
                expected.insert(key, value);
                cluster.run(0.2);
            }
            cluster.world.group(0..6, 0);
            cluster.converge(40.0);
            cluster.run(5.0);
            cluster.crash(round);
            cluster.join(round);
            assert!(expected.iter().all(|(key, value)| cluster.get(round, *key) == *value), "seed {seed}");
        }
    }
}

#[test]
fn a_write_that_reached_one_member_survives_its_writer() {
    for seed in seeds() {
        let mut cluster = Cluster::new(10, seed);
        cluster.world.group(0..2, 1);
        cluster.write(0, 0..1, Some(b"last"));
        cluster.crash(0);
        cluster.run(0.1);
        cluster.world.group(0..2, 0);
        cluster.converge(8.0);
        assert_eq!(cluster.get(9, 0).unwrap(), b"last");
    }
}

#[test]
fn a_departure_delivers_a_write_whose_push_was_lost_or_reports_the_failure() {
    for is_healed in [true, false] {
        let mut cluster = Cluster::new(3, 1);
        cluster.world.group(0..1, 1);
        cluster.write(0, 0..1, Some(b"last"));
        cluster.world.group(0..1, u32::from(!is_healed));
        assert_eq!((cluster.leave(0), cluster.get(1, 0).is_some()), (is_healed, is_healed));
    }
}

#[test]
fn a_member_with_only_udp_or_only_tcp_reads_and_writes_the_largest_values() {
    for (seed, has_udp) in seeds().flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut cluster = Cluster::new(4, seed);
        for node in &mut cluster.world.nodes {
            (node.links.blocks_tcp, node.links.blocks_udp) = (has_udp, !has_udp);
        }
        cluster.write(0, 0..3, Some(&[1; MapEntry::MAX_VALUE]));
        cluster.write(1, 3..500, Some(b"many"));
        cluster.write(2, 500..501, Some(b"one"));
        cluster.converge(20.0);
        assert_eq!(cluster.key_count(3), 501);
    }
}

#[test]
fn two_holders_with_a_blocked_path_load_write_and_flush_through_a_member_without_the_map() {
    for seed in seeds() {
        let mut cluster = Cluster::new(2, seed);
        cluster.crash(1);
        for node in [1, 2] {
            cluster.world.join(node, [0]).unwrap();
            cluster.run(3.0);
        }
        let blocked = [&[(0, 2), (2, 0)][..], &[(0, 2)], &[(2, 0)]][seed as usize % 3];
        cluster.world.blocked_paths.extend(blocked);
        cluster.write(0, 0..3, Some(&[1; MapEntry::MAX_VALUE]));
        cluster.open(2);
        assert_eq!(cluster.key_count(2), 3);
        cluster.write(0, 0..1, None);
        cluster.converge(5.0);
        cluster.write(2, 1..2, None);
        assert_eq!((cluster.leave(2), cluster.key_count(0)), (true, 1), "seed {seed}");
    }
}

#[test]
fn a_write_replaces_what_its_member_has_seen_whatever_the_clocks_say() {
    let mut cluster = Cluster::new(3, 1);
    (cluster.world.nodes[0].clock_error, cluster.world.nodes[1].clock_error) = (3_600.0, -3_600.0);
    for (node, value) in [(0, Some(&b"fast"[..])), (1, Some(b"slow")), (0, None), (2, Some(b"right")), (1, None)] {
        cluster.write(node, 0..1, value);
        cluster.converge(1.0);
        assert_eq!(cluster.get(2, 0).as_deref(), value);
    }
    cluster.crash(1);
    cluster.join(1);
    cluster.write(1, 0..1, Some(b"restarted"));
    cluster.converge(1.0);
    assert_eq!(cluster.get(0, 0).unwrap(), b"restarted");
}

#[test]
fn writes_with_equal_timestamps_have_the_same_winner_everywhere() {
    let mut cluster = Cluster::new(3, 1);
    (0..3).for_each(|node| cluster.write(node, 0..1, Some(&[node as u8])));
    cluster.converge(1.0);
    assert_eq!(cluster.get(0, 0).unwrap(), [2]);
}

#[test]
#[ignore = "simulates two days"]
fn a_member_that_returns_after_two_days_keeps_its_writes_and_learns_of_deletions() {
    let mut cluster = Cluster::new(1, 1);
    cluster.join(1);
    cluster.write(0, 0..2, Some(b"before"));
    cluster.converge(1.0);
    cluster.world.group(0..1, 1);
    cluster.write(0, 0..1, None);
    cluster.write(1, 2..3, Some(b"apart"));
    cluster.run(2.0 * 86_400.0);
    cluster.world.group(0..1, 0);
    cluster.converge(60.0);
    assert_eq!([0, 1, 2].map(|key| cluster.get(0, key).is_some()), [false, true, true]);
}

#[test]
fn a_deleted_key_returns_only_if_a_member_has_missed_over_100_000_later_deletions() {
    let mut cluster = Cluster::new(2, 1);
    cluster.write(0, 0..1, Some(b"early"));
    cluster.write(0, 65_536..65_636, Some(b"late"));
    cluster.converge(1.0);
    cluster.world.group(0..1, 1);
    cluster.write(0, 0..65_536, None);
    assert!(matches!(cluster.try_write(0, 0..1, None), Err(Error::Full { .. })));
    for keys in [65_536..115_536, 115_536..165_636] {
        cluster.run(28.0);
        cluster.write(0, keys, None);
    }
    cluster.world.group(0..1, 0);
    cluster.converge(30.0);
    assert_eq!((cluster.key_count(0), cluster.get(0, 0).unwrap()), (1, b"early".to_vec()));
}

#[test]
#[ignore = "moves 300 MB"]
fn full_maps_merge_up_to_four_times_the_limit_and_converge_after_deletions() {
    let (mut cluster, value) = (Cluster::new(5, 1), [1; MapEntry::MAX_VALUE - 10]);
    let full = MapReplica::MAX_BYTES / MapEntry::MAX_VALUE;
    (0..5).for_each(|node| cluster.write(node, node * full..(node + 1) * full, Some(&value)));
    cluster.wait(10.0, |cluster| cluster.maps[&0].lock().has_overflowed());
    assert_eq!(cluster.key_count(0), 4 * full);
    cluster.write(0, 10..5 * full, None);
    cluster.converge(10.0);
    assert_eq!(cluster.key_count(4), 10);
}

#[test]
fn steady_writes_arrive_within_a_second_and_travel_once_to_each_holder() {
    for seed in seeds() {
        let mut cluster = Cluster::new(8, seed);
        let bytes = cluster.traffic(|cluster| {
            for step in 0..800 {
                cluster.write(step % 8, 10 * step..10 * (step + 1), Some(&[1; 90]));
                cluster.run(0.0125);
            }
            cluster.converge(1.05);
        });
        println!("seed {seed}: steady writes {bytes} bytes");
        assert!(bytes < 8_000 * 7 * 140, "seed {seed}: {bytes}");
    }
}

/// Run a check on clusters of four holders, of which one has set key 0 and deleted key 1 with a wrong clock. All clocks are right again.
fn after_each_clock_jump(check: impl Fn(&mut Cluster)) {
    for (seed, jump) in seeds().flat_map(|seed| JUMPS.map(|jump| (seed, jump))) {
        println!("seed {seed}, jump {jump}");
        let mut cluster = Cluster::new(4, seed);
        cluster.write(0, 0..2, Some(b"before"));
        cluster.converge(1.0);
        let (node, seconds) = (cluster.pick(&[0, 1, 2, 3]), cluster.pick(&[0.0, 1.0, 13.0]));
        cluster.world.nodes[node].clock_error = jump;
        cluster.write(node, 0..1, Some(b"wrong clock"));
        cluster.write(node, 1..2, None);
        cluster.run(seconds);
        cluster.world.nodes[node].clock_error = 0.0;
        if jump.abs() > configuration(None, false).record_age {
            cluster.run(60.0); // the others may have refused the member's record, and the member has a minute to return
        }
        cluster.assert_converges_to(0, Some(b"wrong clock"));
        cluster.assert_converges_to(1, None);
        check(&mut cluster);
    }
}

#[test]
fn after_a_clock_jump_a_write_wins_over_the_earlier_ones_of_a_busy_member() {
    after_each_clock_jump(|cluster| {
        for key in 0..3 {
            for _ in 0..50 {
                cluster.write(0, key..key + 1, Some(b"earlier"));
                cluster.run(0.01);
            }
            cluster.run(0.04);
            cluster.write(1, key..key + 1, Some(b"later"));
            cluster.assert_converges_to(key, Some(b"later"));
        }
    });
}

#[test]
fn after_a_clock_jump_the_later_write_wins_a_partition_even_if_its_writer_has_crashed() {
    after_each_clock_jump(|cluster| {
        cluster.world.group(0..2, 1);
        (0..10).for_each(|_| cluster.write(0, 0..3, Some(b"earlier")));
        cluster.run(0.5);
        cluster.write(3, 0..3, Some(b"later"));
        cluster.run(3.0);
        cluster.crash(3);
        cluster.world.group(0..2, 0);
        (0..3).for_each(|key| cluster.assert_converges_to(key, Some(b"later")));
    });
}

#[test]
fn after_a_clock_jump_the_later_write_wins_if_a_member_restarts_alone() {
    after_each_clock_jump(|cluster| {
        assert!(cluster.leave(3));
        cluster.world.lose_disk(3);
        cluster.world.group(3..4, 1);
        cluster.start(3, 0..4);
        cluster.write(3, 0..3, Some(b"alone"));
        cluster.run(0.5);
        let overwritten = cluster.pick(&[0, 1, 2]);
        cluster.write(0, overwritten..overwritten + 1, Some(b"latest"));
        cluster.join(4);
        (0..3).for_each(|node| assert!(cluster.leave(node)));
        cluster.world.group(3..4, 0);
        cluster.world.command(3, Command::Join(vec![cluster.world.nodes[4].address]), &mut |_| {});
        for key in 0..3 {
            cluster.assert_converges_to(key, Some(if key == overwritten { b"latest" } else { b"alone" }));
        }
    });
}

#[test]
fn a_replaced_value_never_returns_while_clocks_jump_and_packets_are_lost() {
    for seed in seeds() {
        let mut cluster = Cluster::new(4, seed);
        (cluster.world.quality.loss, cluster.world.quality.duplicate) = (0.1, 0.1);
        for step in 0..40 {
            let [jumper, writer] = [(); 2].map(|()| cluster.pick(&[0, 1, 2, 3]));
            cluster.world.nodes[jumper].clock_error = cluster.pick(&JUMPS[..4]);
            let value = (step % 3 > 0).then(|| vec![step]);
            cluster.write(writer, 0..1, value.as_deref());
            cluster.assert_converges_to(0, value.as_deref());
        }
    }
}

#[test]
fn an_orderly_restart_keeps_the_map_with_any_seeds() {
    let layouts: [fn(usize, usize) -> Range<usize>; 4] = [
        |node, _| 0..node.min(1),               // the first member has no seeds
        |_, _| 0..1,                            // the first member has only itself
        |node, _| node.saturating_sub(1)..node, // a chain
        |_, holders| 0..holders,                // a shared list
    ];
    for (seed, layout) in seeds().flat_map(|seed| (0..4).map(move |layout| (seed, layout))) {
        for holders in [2, 3, 12] {
            println!("seed {seed}, layout {layout}, {holders} holders");
            let world = World::new(configuration(None, false), LinkQuality::default(), holders, 1, seed);
            let mut cluster = Cluster { world, maps: BTreeMap::new() };
            (0..holders).for_each(|node| cluster.start(node, layouts[layout](node, holders)));
            cluster.write(0, 0..1_000, Some(b"kept"));
            for node in (0..holders).chain(0..holders) {
                assert!(cluster.leave(node), "member {node}");
                let downtime = cluster.pick(&[0.0, 0.0, 0.3, 3.0, 100.0]);
                cluster.run(downtime);
                if downtime < 1.0 || cluster.pick(&[false, true]) {
                    cluster.world.lose_disk(node);
                }
                if node > 0 && layout < 2 {
                    cluster.world.change_port(node);
                }
                cluster.start(node, layouts[layout](node, holders));
                assert_eq!(cluster.key_count(node), 1_000, "member {node} after {downtime} s");
            }
        }
    }
}

#[test]
fn the_last_holder_hands_the_map_to_a_founder_that_it_has_not_met_or_reports_the_loss() {
    for (seed, has_moved) in seeds().flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut cluster = Cluster::new(1, seed);
        cluster.join(1);
        cluster.write(0, 0..1_000, Some(b"kept"));
        assert!(cluster.leave(0));
        cluster.run(1_000.0);
        cluster.world.lose_disk(0);
        if has_moved {
            cluster.world.change_port(0);
        }
        cluster.world.group(0..1, 1);
        cluster.start(0, []);
        cluster.world.group(0..1, 0);
        assert_eq!((cluster.leave(1), cluster.key_count(0)), if has_moved { (false, 0) } else { (true, 1_000) });
    }
}

#[test]
fn a_founder_is_found_although_all_holders_were_replaced_in_its_absence() {
    for seed in seeds() {
        let world = World::new(configuration(None, false), LinkQuality::default(), 4, 1, seed);
        let mut cluster = Cluster { world, maps: BTreeMap::new() };
        cluster.start(0, []);
        cluster.write(0, 0..10, Some(b"kept"));
        for node in 1..4 {
            cluster.start(node, [node - 1]);
            assert!(cluster.leave(node - 1));
        }
        cluster.world.lose_disk(0);
        cluster.start(0, []);
        assert_eq!(cluster.key_count(0), 10, "seed {seed}");
    }
}

#[test]
fn a_departure_hands_over_the_entries_of_a_crashed_writer() {
    for seed in seeds() {
        let mut cluster = Cluster::new(3, seed);
        cluster.world.group(0..2, 1);
        cluster.write(0, 0..1, Some(b"inherited"));
        cluster.run(0.1);
        cluster.crash(0);
        cluster.world.group(0..2, 0);
        assert_eq!((cluster.leave(1), cluster.key_count(2)), (true, 1), "seed {seed}");
    }
}

#[test]
fn a_whole_cluster_stops_within_a_second_and_its_last_holders_report_the_loss() {
    for seed in seeds() {
        for (holders, together, expected) in [(1, 1, 1), (2, 1, 0), (2, 2, 0), (8, 1, 0), (8, 8, 0)] {
            let mut cluster = Cluster::new(holders, seed);
            cluster.write(0, 0..10, Some(b"lost"));
            cluster.converge(1.0);
            let began = cluster.world.now();
            (together..holders).for_each(|node| assert!(cluster.leave(node)));
            assert_eq!(cluster.leave_together(0..together), expected);
            assert!(cluster.world.now() - began < 1.0, "seed {seed}: {together} of {holders}");
        }
    }
}
