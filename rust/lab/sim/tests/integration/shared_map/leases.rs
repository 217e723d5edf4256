//! Tests of entries that expire or end with their writer.

use std::ops::Range;

use palaver_gossip::Lifetime;

use super::{Cluster, JUMPS, seeds};

const EPHEMERAL: Lifetime = Lifetime { ttl: None, is_ephemeral: true };
/// Time within which all members must notice a crash, in seconds.
const DETECTION: f64 = 10.0;

fn ttl(seconds: f64) -> Lifetime {
    Lifetime { ttl: Some(seconds), is_ephemeral: false }
}

impl Cluster {
    /// Return a cluster whose clocks differ by up to two hours, and in which each member has its index as an ephemeral key.
    fn registry(holders: usize, seed: u64) -> Self {
        let mut cluster = Self::new(holders, seed);
        for node in 0..holders {
            cluster.world.nodes[node].clock_error = cluster.pick(&JUMPS[..4]);
            cluster.lease(EPHEMERAL, node, node);
        }
        cluster.wait_for_keys(2.0, 0..holders, 0..holders);
        cluster
    }

    fn lease(&mut self, lifetime: Lifetime, node: usize, key: usize) {
        self.write_for(lifetime, node, key..key + 1, Some(b"leased")).unwrap();
    }

    fn keys(&self, node: usize) -> Vec<usize> {
        self.maps[&node].lock().keys("").map(|key| key.parse().unwrap()).collect()
    }

    #[track_caller]
    fn wait_for_keys(&mut self, limit: f64, nodes: Range<usize>, keys: Range<usize>) -> f64 {
        let keys: Vec<_> = keys.collect();
        self.wait(limit, |cluster| nodes.clone().all(|node| cluster.keys(node) == keys))
    }

    /// Run for some seconds, during which a condition must hold.
    #[track_caller]
    fn assert_for(&mut self, seconds: f64, condition: impl Fn(&Self) -> bool) {
        for step in 0..(seconds / 0.02) as usize {
            assert!(condition(self), "not after {step} steps");
            self.run(0.02);
        }
    }
}

#[test]
fn an_ephemeral_entry_ends_at_once_when_its_writer_leaves_or_restarts() {
    for seed in seeds() {
        let mut cluster = Cluster::registry(5, seed);
        assert!(cluster.leave(4));
        cluster.wait_for_keys(0.5, 0..4, 0..4);
        cluster.crash(3);
        cluster.join(3);
        assert_eq!(cluster.keys(3), [0, 1, 2], "seed {seed}");
        cluster.wait_for_keys(0.5, 0..4, 0..3);
        cluster.converge(1.0);
    }
}

#[test]
fn after_crashes_a_registry_lists_only_the_living_also_for_a_late_joiner() {
    for (seed, (holders, living)) in
        seeds().flat_map(|seed| [(2, 1), (3, 2), (3, 1), (11, 1), (20, 10)].map(|sizes| (seed, sizes)))
    {
        let mut cluster = Cluster::registry(holders, seed);
        (living..holders).for_each(|node| cluster.crash(node));
        let taken = cluster.wait_for_keys(DETECTION, 0..living, 0..living);
        println!("seed {seed}: {living} of {holders} members are listed after {taken:.1} s");
        cluster.join(holders);
        cluster
            .assert_for(10.0, |cluster| cluster.maps.keys().all(|node| cluster.keys(*node).into_iter().eq(0..living)));
        cluster.converge(0.0);
    }
}

#[test]
fn ephemeral_entries_return_after_a_partition_and_never_vanish_on_their_own_side() {
    for (seed, seconds) in seeds().flat_map(|seed| [(seed, 12.0), (seed, 400.0)]) {
        println!("seed {seed}, {seconds} s");
        let (mut cluster, cut) = (Cluster::registry(6, seed), 1 + seed as usize % 3);
        cluster.world.group(0..cut, 1);
        cluster.run(seconds);
        cluster.wait_for_keys(0.0, 0..cut, 0..cut);
        cluster.wait_for_keys(0.0, cut..6, cut..6);
        cluster.world.group(0..cut, 0);
        cluster.assert_for(30.0, |cluster| {
            (0..6).all(|node| if node < cut { 0..cut } else { cut..6 }.all(|key| cluster.get(node, key).is_some()))
        });
        cluster.wait_for_keys(0.0, 0..6, 0..6);
    }
}

#[test]
fn a_paused_writer_gets_its_entries_back_and_revives_none_that_have_ended() {
    for seed in seeds() {
        let mut cluster = Cluster::registry(5, seed);
        cluster.lease(ttl(20.0), 0, 5);
        cluster.run(1.0);
        cluster.world.block(0, 40.0);
        cluster.lease(ttl(20.0), 1, 6); // this push waits in the socket
        cluster.crash(4);
        cluster.run(39.0);
        cluster.wait_for_keys(0.0, 1..4, 1..4);
        cluster.assert_for(10.0, |cluster| (1..4).all(|node| cluster.keys(node).iter().all(|key| *key < 4)));
        cluster.wait_for_keys(0.0, 0..4, 0..4);
    }
}

#[test]
fn a_later_write_survives_the_end_of_an_earlier_one_and_a_replaced_value_never_returns() {
    for (seed, lifetime) in seeds().flat_map(|seed| [(seed, EPHEMERAL), (seed, ttl(5.0))]) {
        let mut cluster = Cluster::new(4, seed);
        (0..4).for_each(|node| cluster.world.nodes[node].clock_error = cluster.pick(&JUMPS[..4]));
        cluster.write(0, 0..2, Some(b"replaced"));
        cluster.converge(1.0);
        (0..2).for_each(|key| cluster.lease(lifetime, 3, key));
        cluster.converge(1.0);
        cluster.world.group(0..1, 1); // the others see the end before the later write
        cluster.write(0, 0..1, Some(b"later"));
        cluster.crash(3);
        cluster.run(DETECTION);
        cluster.world.group(0..1, 0);
        cluster.assert_converges_to(0, Some(b"later"));
        cluster.assert_converges_to(1, None);
    }
}

#[test]
fn an_entry_expires_on_time_everywhere_despite_wrong_clocks_partitions_and_the_end_of_its_writer() {
    for seed in seeds() {
        let mut cluster = Cluster::new(4, seed);
        (0..4).for_each(|node| cluster.world.nodes[node].clock_error = cluster.pick(&JUMPS[..4]));
        let written_at = cluster.world.now();
        cluster.lease(ttl(30.0), 3, 0);
        cluster.run(1.0);
        cluster.crash(3);
        cluster.run(12.0);
        cluster.join(3);
        cluster.world.group(0..2, 1);
        (0..4).for_each(|node| cluster.world.nodes[node].clock_error = cluster.pick(&JUMPS));
        let remaining = written_at + 30.0 - cluster.world.now();
        cluster.assert_for(remaining, |cluster| (0..4).all(|node| cluster.keys(node) == [0]));
        cluster.wait_for_keys(0.1, 0..4, 0..0);
        cluster.converge(0.0);
    }
}

#[test]
fn a_renewed_entry_stays_and_a_late_joiner_sees_no_expired_one() {
    for seed in seeds() {
        let mut cluster = Cluster::new(3, seed);
        cluster.world.quality.loss = 0.05;
        cluster.write_for(ttl(3.0), 1, 1..500, Some(b"brief")).unwrap();
        cluster.lease(ttl(10.0), 0, 0);
        cluster.run(4.0);
        for _ in 0..10 {
            cluster.lease(ttl(10.0), 0, 0);
            cluster.assert_for(2.0, |cluster| (0..3).all(|node| cluster.get(node, 0).is_some()));
        }
        cluster.join(3);
        assert_eq!(cluster.keys(3), [0], "seed {seed}");
        cluster.wait_for_keys(10.0, 0..4, 0..0);
    }
}

#[test]
fn a_joiner_has_the_entries_of_all_living_writers_when_its_map_is_loaded() {
    for seed in seeds() {
        let mut cluster = Cluster::registry(12, seed);
        cluster.world.quality.jitter = 0.05;
        cluster.start(12, [0]);
        assert!(cluster.keys(12).into_iter().eq(0..12), "seed {seed}");
    }
}

#[test]
fn a_registry_is_right_after_any_faults() {
    for seed in seeds() {
        let mut cluster = Cluster::registry(6, seed);
        let mut keys: Vec<_> = (0..6).collect();
        cluster.world.quality.duplicate = 0.1;
        for round in 1..6 {
            let (node, cut) = (cluster.pick(&[0, 1, 2, 3, 4, 5]), cluster.pick(&[0, 1, 2, 3]));
            cluster.world.quality.loss = 0.1;
            cluster.world.group(0..cut, 1);
            cluster.lease(ttl(10.0), node, 1_000 + round);
            let seconds = cluster.pick(&[0.0, 3.0, 20.0]);
            cluster.run(seconds);
            cluster.crash(node);
            cluster.start(node, 0..6);
            keys[node] = 6 * round + node;
            cluster.lease(EPHEMERAL, node, keys[node]);
            cluster.world.group(0..cut, 0);
            cluster.world.quality.loss = 0.0;
            cluster.run(25.0);
            let mut expected = keys.clone();
            expected.sort_unstable();
            (0..6).for_each(|node| assert_eq!(cluster.keys(node), expected, "seed {seed}, round {round}"));
            cluster.converge(0.0);
        }
    }
}

#[test]
#[ignore = "restarts a worker 2,000 times"]
fn restarts_of_workers_do_not_fill_the_map() {
    let mut cluster = Cluster::new(2, 0);
    for start in 0..2_000 {
        cluster.join(2);
        cluster.write_for(EPHEMERAL, 2, start..start + 1, Some(&[0; 60_000])).unwrap();
        cluster.wait_for_keys(5.0, 0..3, start..start + 1);
        cluster.crash(2);
    }
    cluster.wait_for_keys(DETECTION, 0..2, 0..0);
    cluster.converge(5.0);
    let bytes = cluster.traffic(|cluster| cluster.join(2));
    assert!(bytes < 100_000, "{bytes}"); // 30 for each tombstone
}
