//! Tests that wrong clocks and stalled processes have no lasting effect on a cluster.

use palaver_gossip::Status;
use palaver_gossip::engine::Event;
use palaver_sim::{LinkQuality, World, configuration};

const HOUR: f64 = 3_600.0;

fn settled(nodes: usize, seed: u64) -> World {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), nodes, 1, seed);
    world.start_all().unwrap();
    world.run(3.0, &mut |_| {});
    world
}

/// Run on and return how often a node declared another one dead.
fn deaths(world: &mut World, until: f64) -> usize {
    world.changes(until).iter().filter(|(.., change)| change.after == Some(Status::Dead)).count()
}

/// Other nodes refuse records that were signed eight hours off, and the node refuses theirs. Both sides keep the records that they have.
#[test]
fn a_wall_clock_jump_of_eight_hours_and_back_causes_no_false_deaths() {
    for by in [8.0 * HOUR, -8.0 * HOUR] {
        let mut world = settled(5, 1);
        world.nodes[2].clock_error = by;
        assert_eq!(deaths(&mut world, 2.0 * HOUR), 0, "jump by {by}");
        world.nodes[2].clock_error = 0.0;
        assert_eq!(deaths(&mut world, 5.0 * HOUR), 0, "back from {by}");
        assert_eq!(world.views(), 1);
        assert!(world.nodes.iter().all(|node| node.engine.as_ref().unwrap().size() == 5));
    }
}

#[test]
fn a_cluster_join_with_eight_hours_of_clock_skew_is_rejected_and_reported_on_both_sides() {
    for by in [8.0 * HOUR, -8.0 * HOUR] {
        let mut world = settled(4, 2);
        world.crash(3);
        world.lose_disk(3);
        world.nodes[3].clock_error = by;
        world.join(3, [0]).unwrap();
        let (newcomer, mut told_why) = (world.nodes[3].id, Vec::new());
        world.run(40.0, &mut |node_event| {
            if let Event::Refused { reason, .. } = node_event.event {
                assert!(reason.contains("differ by hours"));
                told_why.push(node_event.node);
            }
        });
        assert!(told_why.contains(&0) && told_why.contains(&3), "{told_why:?}");
        assert_eq!(world.nodes[0].engine.as_ref().unwrap().status(&newcomer), None);
    }
}

#[test]
fn a_process_stall_of_five_seconds_gets_no_member_declared_dead_at_any_cluster_size() {
    for nodes in 3..=20 {
        let mut world = settled(nodes, nodes as u64);
        world.block(1, 5.0);
        assert_eq!(deaths(&mut world, 40.0), 0, "{nodes} nodes");
        assert_eq!(world.views(), 1);
    }
}

#[test]
fn a_node_stalled_for_ten_minutes_recovers_without_accusing_members() {
    for seed in 0..5 {
        let mut world = settled(6, seed);
        let incarnations = |world: &World| -> Vec<u64> {
            world.nodes.iter().map(|node| node.engine.as_ref().unwrap().incarnation()).collect()
        };
        let before = incarnations(&world);
        world.block(1, 600.0);
        world.run(640.0, &mut |_| {});
        let after = incarnations(&world);
        assert_eq!(world.views(), 1);
        for node in 0..6 {
            let engine = world.nodes[node].engine.as_ref().unwrap();
            assert!(world.nodes.iter().all(|other| engine.status(&other.id) == Some(Status::Alive)));
            assert_eq!(before[node] == after[node], node != 1, "only the one that slept had to answer");
        }
    }
}

#[test]
fn two_of_five_nodes_killed_together_are_declared_dead() {
    for seed in 0..10 {
        let mut world = settled(5, seed);
        world.crash(1);
        world.crash(3);
        assert_eq!(deaths(&mut world, 60.0), 6, "seed {seed}");
        assert_eq!(world.views(), 1);
    }
}
