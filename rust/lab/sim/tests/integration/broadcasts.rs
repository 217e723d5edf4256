//! Tests that every accepted broadcast or ban reaches all members that stay connected.

use palaver_gossip::engine::{AdmissionPolicy, Ban, Command, EngineConfig, Event, Lane};
use palaver_gossip::{ClusterTag, KeyManager, Status};
use palaver_sim::promises::check;
use palaver_sim::{LinkQuality, World, configuration};

const SEEDS: u64 = if cfg!(debug_assertions) { 20 } else { 500 };

/// Create a cluster of 2 to 12 nodes that know each other and lose 5 % of all datagrams.
fn lossy(seed: u64, administrator: &KeyManager) -> World {
    let mut config = configuration(None, false);
    config.admission = AdmissionPolicy::Open { administrators: vec![*administrator.public_key().as_bytes()] };
    let nodes = 2 + (seed % 11) as usize;
    let mut world = World::new(config, LinkQuality { loss: 0.05, ..LinkQuality::default() }, nodes, 1, seed);
    world.start_all().unwrap();
    world.run(3.0, &mut |_| {});
    world
}

/// All nodes that had received the ban died for good or lost their disks within four seconds, so no node can know of it. The remaining
/// nodes must agree, and a ban that one of them still holds must reach all.
#[test]
fn a_ban_reaches_all_members_unless_every_node_that_knows_it_is_lost() {
    check(2_539, |_| {}).unwrap();
}

#[test]
fn a_broadcast_sent_right_before_a_node_leaves_reaches_all_remaining_members() {
    for seed in 0..SEEDS {
        let mut world = lossy(seed, &KeyManager::from_seed(&[1; 32]));
        let mut heard = vec![0; world.nodes.len()];
        for payload in [b"one".to_vec(), vec![7; EngineConfig::MAX_MESSAGE]] {
            world.command(0, Command::Broadcast { lane: Lane::Ordinary, payload }, &mut |_| {});
        }
        world.command(0, Command::Leave, &mut |_| {});
        let mut stopped = false;
        world.run(20.0, &mut |node_event| match node_event.event {
            Event::Broadcast { .. } => heard[node_event.node] += 1,
            Event::Stopped { .. } => stopped |= node_event.node == 0,
            _ => {}
        });
        assert!(stopped);
        assert!(heard[1..].iter().all(|times| *times == 2), "seed {seed}: {heard:?}");
    }
}

#[test]
fn a_ban_issued_right_before_a_node_leaves_reaches_all_remaining_members() {
    let administrator = KeyManager::from_seed(&[2; 32]);
    for seed in 0..SEEDS {
        let mut world = lossy(seed + 1, &administrator);
        let last = world.nodes.len() - 1;
        let banned = world.nodes[last].id;
        let ban = Ban::sign(&administrator, ClusterTag::of(&world.config.cluster), &banned);
        world.command(0, Command::Ban(ban), &mut |_| {});
        world.command(0, Command::Leave, &mut |_| {});
        world.run(20.0, &mut |_| {});
        for node in &world.nodes[1..last] {
            let status = node.engine.as_ref().unwrap().status(&banned);
            assert_eq!(status, Some(Status::Banned), "seed {seed}");
        }
    }
}
