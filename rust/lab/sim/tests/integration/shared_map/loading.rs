//! Tests of a new holder's first copy.

use palaver_gossip::MapHandle;

use super::{Cluster, seeds};

const KEYS: usize = 100;

/// Return a cluster in which member 0 has the map and member 1 a part of it, and the replica of member 1.
fn begin_copy(seed: u64) -> (Cluster, MapHandle) {
    let mut cluster = Cluster::with_room(1, 3, seed);
    cluster.write(0, 0..KEYS, Some(&[0; 10_000]));
    cluster.world.quality.delay = 0.05;
    cluster.world.join(1, [0]).unwrap();
    let map = cluster.begin_loading(1);
    cluster.wait(10.0, |_| map.lock().key_count() > 0);
    (cluster, map)
}

#[test]
fn a_copy_over_a_narrow_line_is_whole() {
    for (seed, bits) in seeds().flat_map(|seed| [(seed, 5e5), (seed, 2e5)]) {
        let mut cluster = Cluster::new(1, seed);
        cluster.write(0, 0..250, Some(&[0; 1_000]));
        cluster.world.limit_uplink(0, bits);
        cluster.join(1);
        assert_eq!(cluster.key_count(1), 250, "seed {seed}");
    }
}

#[test]
fn a_leaving_holder_finishes_a_copy() {
    for seed in seeds() {
        let (mut cluster, map) = begin_copy(seed);
        assert!(cluster.leave(0));
        cluster.wait(1.0, |_| map.lock().is_loaded());
        assert_eq!(map.lock().key_count(), KEYS);
    }
}

#[test]
fn a_copy_continues_after_an_outage_and_only_a_long_one_is_reported() {
    for (seed, seconds) in seeds().flat_map(|seed| [(seed, 8.0), (seed, 18.0), (seed, 60.0)]) {
        let (mut cluster, map) = begin_copy(seed);
        cluster.world.group(0..1, 1);
        cluster.run(seconds);
        assert_eq!(map.lock().has_lost_source(), seconds > 20.0, "seed {seed}");
        cluster.world.group(0..1, 0);
        cluster.wait(30.0, |_| map.lock().is_loaded());
        assert_eq!(map.lock().key_count(), KEYS, "seed {seed}");
        assert!(!map.lock().has_lost_source());
    }
}

#[test]
fn another_holder_completes_the_copy_after_a_crash() {
    for (seed, crashed) in seeds().flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let mut cluster = Cluster::new(2, seed);
        cluster.write(0, 0..KEYS, Some(&[0; 10_000]));
        cluster.converge(5.0);
        cluster.world.quality.delay = 0.05;
        cluster.world.join(2, [0, 1]).unwrap();
        let map = cluster.begin_loading(2);
        cluster.wait(10.0, |_| map.lock().key_count() > 0);
        cluster.crash(crashed);
        cluster.wait(15.0, |_| map.lock().is_loaded());
        assert_eq!(map.lock().key_count(), KEYS, "seed {seed}");
    }
}

#[test]
fn a_holder_that_begins_empty_after_the_loss_of_the_map_does_not_complete_a_copy() {
    for (seed, successor) in seeds().flat_map(|seed| [(seed, 0), (seed, 2)]) {
        let (mut cluster, map) = begin_copy(seed);
        cluster.crash(0);
        cluster.start(successor, [1]);
        cluster.write(successor, KEYS..KEYS + 1, Some(b"new"));
        cluster.wait(30.0, |_| map.lock().has_lost_source());
        cluster.run(30.0);
        assert!(!map.lock().is_loaded(), "seed {seed}");
        map.lock().finish_loading();
        cluster.maps.insert(1, map);
        cluster.converge(10.0);
        assert!((2..KEYS).contains(&cluster.key_count(successor)));
    }
}

#[test]
fn a_member_with_a_part_of_a_lost_map_delays_no_departure() {
    let (mut cluster, map) = begin_copy(0);
    cluster.crash(0);
    cluster.start(0, [1]);
    cluster.write(0, KEYS..KEYS + 1, Some(b"new"));
    cluster.wait(30.0, |_| map.lock().has_lost_source());
    assert!(cluster.leave(0));
}

#[test]
fn a_map_does_not_begin_empty_while_its_holder_is_briefly_unreachable() {
    for seed in seeds() {
        let mut cluster = Cluster::new(1, seed);
        cluster.write(0, 0..KEYS, Some(b"kept"));
        cluster.world.join(1, [0]).unwrap();
        cluster.run(2.0);
        cluster.world.group(0..1, 1);
        cluster.run(7.0);
        let map = cluster.begin_loading(1);
        cluster.run(0.5);
        cluster.world.group(0..1, 0);
        cluster.wait(10.0, |_| map.lock().is_loaded());
        assert_eq!(map.lock().key_count(), KEYS, "seed {seed}");
    }
}
