//! Tests of small clusters with real encryption: discovery, convergence, failure detection and determinism.

use palaver_gossip::Status;
use palaver_gossip::engine::{AdmissionPolicy, Command, EngineConfig, Event, Lane, PacketEncryption};
use palaver_sim::{LinkQuality, World};

fn world(nodes: usize, seed: u64) -> World {
    let config = EngineConfig::new("test", AdmissionPolicy::open());
    World::new(config, LinkQuality { loss: 0.02, duplicate: 0.02, ..LinkQuality::default() }, nodes, 1, seed)
}

/// Start all nodes at once, with one common seed node.
fn joined(nodes: usize, seed: u64) -> World {
    let mut world = world(nodes, seed);
    (0..nodes).for_each(|node| world.join(node, [0]).unwrap());
    world.run(10.0, &mut |_| {});
    world
}

#[test]
fn nodes_that_know_one_seed_find_all_others() {
    let world = joined(12, 1);
    assert_eq!(world.views(), 1);
    for node in &world.nodes {
        let engine = node.engine.as_ref().unwrap();
        assert_eq!(engine.size(), 12);
        assert!(engine.members().iter().all(|member| member.status == Status::Alive));
    }
}

#[test]
fn a_crashed_node_becomes_unreachable_then_dead_everywhere_without_false_suspicions() {
    let mut world = joined(12, 2);
    world.crash(5);
    let victim = world.nodes[5].id;
    let (mut unreachable, mut dead, mut others) = (0, 0, 0);
    for (.., change) in world.changes(45.0) {
        match (change.node == victim, change.after) {
            (true, Some(Status::Unreachable)) => unreachable += 1,
            (true, Some(Status::Dead)) => dead += 1,
            (false, _) => others += 1,
            _ => {}
        }
    }
    assert_eq!((unreachable, dead, others), (11, 11, 0));
    assert_eq!(world.views(), 1);
}

#[test]
fn a_restarted_node_is_alive_everywhere_at_a_higher_incarnation() {
    let mut world = joined(8, 3);
    let before = world.nodes[3].engine.as_ref().unwrap().incarnation();
    world.crash(3);
    world.run(20.0, &mut |_| {});
    world.join(3, [0]).unwrap();
    world.run(30.0, &mut |_| {});
    assert_eq!(world.views(), 1);
    let id = world.nodes[3].id;
    for node in &world.nodes {
        let engine = node.engine.as_ref().unwrap();
        assert_eq!(engine.status(&id), Some(Status::Alive));
        assert!(engine.incarnation_of(&id).unwrap() > before);
    }
}

#[test]
fn a_leaving_node_is_marked_left_everywhere_and_stops_once_acknowledged() {
    let mut world = joined(10, 4);
    let mut acknowledged = None;
    world.command(2, Command::Leave, &mut |_| {});
    world.run(25.0, &mut |node_event| match node_event.event {
        Event::Stopped { acknowledged: by, .. } if node_event.node == 2 => acknowledged = Some(*by),
        Event::Suspected { .. } => panic!("{node_event:?}"),
        _ => {}
    });
    assert_eq!(acknowledged, Some(8));
    let id = world.nodes[2].id;
    for (index, node) in world.nodes.iter().enumerate().filter(|(index, _)| *index != 2) {
        assert_eq!(node.engine.as_ref().unwrap().status(&id), Some(Status::Left), "{index}");
    }
}

#[test]
fn a_broadcast_reaches_every_member_once() {
    let mut world = joined(20, 5);
    let payload = b"revoked: ada".to_vec();
    let mut heard = vec![0; 20];
    let command = Command::Broadcast { lane: Lane::Urgent, payload: payload.clone() };
    world.command(7, command, &mut |_| {});
    world.run(15.0, &mut |node_event| {
        if let Event::Broadcast { payload: got, lane, .. } = node_event.event {
            assert_eq!((got, *lane), (&payload.clone().into(), Lane::Urgent));
            heard[node_event.node] += 1;
        }
    });
    heard[7] += 1;
    assert_eq!(heard, [1; 20]);
}

/// Return a history as numbers: hash of all packets, hash of the final views, and number of inputs.
fn history(seed: u64, sealing: PacketEncryption) -> (u64, u64, u64) {
    let mut world = world(6, seed);
    world.config.rules.encryption = sealing;
    world.config.rules.versions = (1, 4); // as in the records of release 0.8
    world.trace = Some(0);
    (0..6).for_each(|node| world.join(node, [0]).unwrap());
    world.run(8.0, &mut |_| {});
    world.crash(4);
    world.run(30.0, &mut |_| {});
    (world.trace.unwrap(), world.state_hash(), world.handled)
}

#[test]
fn simulation_is_deterministic_per_seed() {
    for sealing in [PacketEncryption::Pairwise, PacketEncryption::Simulated] {
        assert_eq!(history(1, sealing), history(1, sealing));
        assert_ne!(history(1, sealing).0, history(2, sealing).0);
    }
}

/// A change of these numbers means that the content or the time of packets has changed. The commit message must say so.
#[test]
fn a_seeded_simulation_matches_its_known_fingerprint() {
    assert_eq!(history(1, PacketEncryption::Pairwise), (12_909_570_790_464_166_229, 16_703_609_339_064_027_147, 1_377));
}
