//! Tests of how soon nodes stop suspecting each other after a network fault has ended, in virtual time.

use palaver_gossip::engine::EngineConfig;
use palaver_gossip::record::{self, TlvRecord};
use palaver_gossip::{NodeId, Status, Time};
use palaver_sim::{EPOCH_MILLIS, LinkQuality, World, configuration};

fn settled(nodes: usize, seed: u64) -> World {
    settled_with(configuration(None, false), nodes, seed)
}

fn settled_with(config: EngineConfig, nodes: usize, seed: u64) -> World {
    let mut world = World::new(config, LinkQuality::default(), nodes, 1, seed);
    world.start_all().unwrap();
    world.run(10.0, &mut |_| {});
    world
}

/// Return the number of members that a node itself suspects.
fn missed(world: &World, node: usize) -> usize {
    world.nodes[node].engine.as_ref().unwrap().members().iter().filter(|member| member.suspected).count()
}

#[test]
fn a_node_sees_all_members_alive_two_seconds_after_inbound_loss_ends() {
    let mut had = Vec::new();
    for seed in 1..=5 {
        let mut world = settled(20, seed);
        world.nodes[7].links.inbound_loss = 1.0;
        world.run(40.0, &mut |_| {});
        had.push(missed(&world, 7));
        world.nodes[7].links.inbound_loss = 0.0;
        world.run(42.0, &mut |_| {});
        assert_eq!(missed(&world, 7), 0, "seed {seed}: of {had:?}");
        // Only the deaf node was suspected by others, and it has answered.
        world.run(50.0, &mut |_| {});
        assert!((0..20).all(|node| missed(&world, node) == 0), "seed {seed}");
        assert_eq!(world.views(), 1, "seed {seed}");
    }
    assert!(had.iter().all(|missed| *missed > 1), "{had:?}: nothing was to be cleared");
}

#[test]
fn members_stay_unreachable_for_a_node_with_total_outbound_loss_despite_their_gossip() {
    let mut world = settled(8, 1);
    world.nodes[0].links.outbound_loss = 1.0;
    let mut before: Vec<(NodeId, Time)> = Vec::new();
    let mut heard = 0;
    for second in 12..20 {
        world.run(f64::from(second), &mut |_| {});
        let members = world.nodes[0].engine.as_ref().unwrap().members();
        let now: Vec<_> = members.iter().filter(|m| m.suspected).map(|m| (m.id, m.last_heartbeat)).collect();
        for (id, last) in &before {
            let still = now.iter().find(|(missed, _)| missed == id);
            heard += usize::from(still.unwrap().1 > *last);
        }
        before = now;
    }
    assert!(before.len() > 1 && heard > 1, "{before:?}, heard {heard} times: nothing was put to the test");
}

#[test]
fn accusations_are_refuted_immediately_and_views_converge_after_a_partition() {
    let mut world = settled(200, 1);
    world.group(0..100, 1);
    world.run(40.0, &mut |_| {});
    let incarnations =
        |world: &World| world.nodes.iter().map(|node| node.engine.as_ref().unwrap().incarnation()).collect();
    let before: Vec<u64> = incarnations(&world);
    world.group(0..100, 0);
    world.run(40.5, &mut |_| {});
    let after: Vec<u64> = incarnations(&world);
    let silent = before.iter().zip(&after).filter(|(before, after)| before == after).count();
    assert_eq!(silent, 0, "accused and have not answered within half a second");
    world.run(43.2, &mut |_| {});
    assert_eq!(world.views(), 1);
}

/// Return the time at which each node last signed its own record, in milliseconds.
fn signed(world: &World) -> Vec<u64> {
    let own = |node: &palaver_sim::SimNode| {
        let records = node.engine.as_ref().unwrap().snapshot();
        record::read(&records).unwrap().into_iter().find_map(|record| match record {
            TlvRecord::Node(record) if record.node_id() == node.id => Some(record.issued_at()),
            _ => None,
        })
    };
    world.nodes.iter().map(|node| own(node).unwrap()).collect()
}

#[test]
fn a_node_postpones_re_signing_its_record_after_refuting_a_suspicion_from_a_partition() {
    let mut config = configuration(None, false);
    config.resign_interval = 240.0;
    let mut world = settled_with(config, 60, 1);
    world.run(100.0, &mut |_| {});
    world.group(0..30, 1);
    world.run(120.0, &mut |_| {});
    world.group(0..30, 0);
    world.run(121.0, &mut |_| {});
    let answered = signed(&world);
    assert!(answered.iter().all(|at| *at >= EPOCH_MILLIS + 120_000), "some were not accused: {answered:?}");
    // An eighth of the records would have been due.
    world.run(150.0, &mut |_| {});
    assert_eq!(signed(&world), answered);
    // Renewals are delayed, not omitted: at most by the longest interval after the quiet time.
    world.run(460.0, &mut |_| {});
    assert!(signed(&world).iter().zip(&answered).all(|(later, before)| later > before));
}

/// Return the times at which nodes declared members of `lost` dead, and panic if they declare any other member dead.
fn deaths(world: &mut World, until: f64, lost: &[NodeId]) -> Vec<f64> {
    let mut seen = world.changes(until);
    seen.retain(|(.., change)| change.after == Some(Status::Dead));
    let wrong = seen.iter().find(|(.., change)| !lost.contains(&change.node));
    assert_eq!(wrong, None, "thinks that another one is dead");
    seen.into_iter().map(|(at, ..)| at).collect()
}

#[test]
fn only_nodes_that_crashed_during_a_partition_are_declared_dead_after_it_heals() {
    for seed in 1..=5 {
        let mut world = settled(40, seed);
        world.group(0..20, 1);
        world.run(20.0, &mut |_| {});
        let lost = [20, 21, 22].map(|node| {
            world.crash(node);
            world.nodes[node].id
        });
        assert_eq!(deaths(&mut world, 40.0, &lost), [], "seed {seed}: deaths are held");
        world.group(0..20, 0);
        // Eight seconds to answer, up to four so that not all declare deaths at once, and three to detect the partition's end.
        let found = deaths(&mut world, 55.0, &lost);
        assert_eq!(found.len(), 3 * 37, "seed {seed}: {found:?}");
        assert!(found[0] >= 48.0, "seed {seed}: who was cut off had no time to answer");
    }
}

#[test]
fn a_crashed_quarter_of_the_cluster_is_declared_dead_after_the_partition_grace_period() {
    let mut config = configuration(None, false);
    config.partition_hold = 60.0;
    let mut world = settled_with(config, 40, 1);
    let lost: Vec<NodeId> = (0..10)
        .map(|node| {
            world.crash(node);
            world.nodes[node].id
        })
        .collect();
    assert_eq!(deaths(&mut world, 70.0, &lost), []); // unreachable since about 11 s, and held from then on
    // The first deaths leave so few members unreachable that the partition seems over, which starts the eight seconds to answer.
    let found = deaths(&mut world, 90.0, &lost);
    assert_eq!(found.len(), 10 * 30, "{found:?}");
    assert!(found[0] >= 70.0);
}
