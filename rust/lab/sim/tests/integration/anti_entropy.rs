//! Tests that different views converge, whatever they differ in.

use palaver_gossip::engine::{AdmissionPolicy, Ban, Command};
use palaver_gossip::{ClusterTag, KeyManager, NodeId, Status};
use palaver_sim::{LinkQuality, World, configuration};

fn administrator() -> KeyManager {
    KeyManager::from_seed(&[1; 32])
}

/// Create a cluster of four nodes that know each other.
fn settled(seed: u64) -> World {
    let mut config = configuration(None, false);
    config.admission = AdmissionPolicy::Open { administrators: vec![*administrator().public_key().as_bytes()] };
    let mut world = World::new(config, LinkQuality::default(), 4, 1, seed);
    world.start_all().unwrap();
    world.run(3.0, &mut |_| {});
    world
}

/// Notify the first node of a ban.
fn ban(world: &mut World, banned: &NodeId) {
    let ban = Ban::sign(&administrator(), ClusterTag::of(&world.config.cluster), banned);
    world.command(0, Command::Ban(ban), &mut |_| {});
}

fn status(world: &World, observer: usize, subject: usize) -> Option<Status> {
    world.nodes[observer].engine.as_ref().unwrap().status(&world.nodes[subject].id)
}

/// Nodes that have not received the ban send the banned node's record, which must not suppress the ban.
#[test]
fn a_ban_issued_during_a_partition_reaches_nodes_that_consider_the_banned_node_dead() {
    for seed in 0..20 {
        let mut world = settled(seed);
        world.crash(3);
        world.run(30.0, &mut |_| {});
        assert_eq!(status(&world, 1, 3), Some(Status::Dead));
        world.group(0..1, 1);
        let banned = world.nodes[3].id;
        ban(&mut world, &banned);
        world.run(45.0, &mut |_| {});
        world.group(0..1, 0);
        world.run(75.0, &mut |_| {});
        let seen: Vec<_> = (0..3).map(|observer| status(&world, observer, 3)).collect();
        assert_eq!((seen, world.views()), (vec![Some(Status::Banned); 3], 1), "seed {seed}");
    }
}

/// The nodes of each half agree with each other, so only an exchange between the halves can find the difference.
#[test]
fn two_internally_consistent_partitions_converge_after_healing() {
    for seed in 0..20 {
        let mut world = settled(seed);
        world.group(0..2, 1);
        ban(&mut world, &KeyManager::from_seed(&[9; 32]).node_id());
        world.run(8.0, &mut |_| {});
        world.group(0..2, 0);
        world.run(20.0, &mut |_| {});
        assert_eq!(world.views(), 1, "seed {seed}");
    }
}

/// A member that only some nodes admit must not hide other members from the rest.
#[test]
fn a_joining_node_learns_all_members_on_its_allowlist_by_anti_entropy_and_skips_an_unlisted_one() {
    for seed in 0..20 {
        let mut world = World::new(configuration(None, false), LinkQuality::default(), 5, 1, seed);
        let keys = |of: &[usize]| AdmissionPolicy::Keys {
            members: of.iter().map(|node| world.public_key(*node)).collect(),
            administrators: Vec::new(),
        };
        let (all, without_first) = (keys(&[0, 1, 2, 3, 4]), keys(&[1, 2, 3, 4]));
        for node in 0..5 {
            if node == 4 {
                world.run(10.0, &mut |_| {});
            }
            world.config.admission = if node == 4 { without_first.clone() } else { all.clone() };
            world.join(node, [1]).unwrap();
        }
        world.run(11.0, &mut |_| {}); // a single exchange; later the nodes meet one by one
        let seen: Vec<_> = (0..5).map(|subject| status(&world, 4, subject)).collect();
        let alive = Some(Status::Alive);
        assert_eq!(seen, [None, alive, alive, alive, alive], "seed {seed}");
    }
}
