//! Tests of clusters that mix releases with different protocol versions.

use palaver_gossip::engine::{Command, EngineConfig, Event};
use palaver_sim::{LinkQuality, NodeEvent, World, configuration};

/// Start four nodes with today's versions and one with `versions`, and return the refusals that each node reports.
fn meet(versions: (u8, u8)) -> (World, Vec<(usize, &'static str)>) {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 5, 1, 1);
    let mut refusals = Vec::new();
    for node in 0..5 {
        world.config.rules.versions = if node == 4 { versions } else { EngineConfig::VERSIONS };
        world.join(node, [0]).unwrap();
    }
    world.run(20.0, &mut |node_event| {
        if let Event::Refused { reason, .. } = node_event.event {
            refusals.push((node_event.node, *reason));
        }
    });
    (world, refusals)
}

#[test]
fn nodes_with_a_common_protocol_version_form_one_cluster() {
    for versions in [(1, 4), (5, 6)] {
        let (world, refusals) = meet(versions);
        assert_eq!((world.views(), refusals), (1, vec![]));
        assert!(world.nodes.iter().all(|node| node.engine.as_ref().unwrap().size() == 5));
    }
}

#[test]
fn a_node_without_a_common_protocol_version_is_rejected_and_reported_on_both_sides() {
    let differ = "the peer supports none of this node's protocol versions";
    let too_old = "it runs Palaver 0.6 or earlier, whose protocol is no longer supported";
    for (versions, why) in [((6, 7), differ), ((1, 3), too_old)] {
        let (world, refusals) = meet(versions);
        for (index, node) in world.nodes.iter().enumerate() {
            assert_eq!(node.engine.as_ref().unwrap().size(), if index == 4 { 1 } else { 4 });
        }
        assert!(refusals.contains(&(0, why)) && refusals.contains(&(4, differ)), "{refusals:?}");
        assert!(refusals.len() <= 5, "one line each, not one a greeting: {refusals:?}");
    }
}

#[test]
fn nodes_without_seeds_find_each_other_from_logs_with_records_of_an_unsupported_version() {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 3, 1, 1);
    (world.config.rules.versions, world.keep_membership) = ((1, 3), true);
    (0..3).for_each(|node| world.join(node, [0]).unwrap());
    world.run(5.0, &mut |_| {});
    (0..3).for_each(|node| world.crash(node));
    world.config.rules.versions = EngineConfig::VERSIONS;
    let mut watch = |seen: &NodeEvent<'_>| assert!(!matches!(seen.event, Event::Refused { .. }));
    for node in 0..3 {
        world.start(node).unwrap();
        world.command(node, Command::Restore(world.nodes[node].disk.membership.clone()), &mut watch);
        world.command(node, Command::Join(Vec::new()), &mut watch);
    }
    world.run(10.0, &mut watch);
    assert!(world.nodes.iter().all(|node| node.engine.as_ref().unwrap().size() == 3));
}

#[test]
fn a_node_joins_a_cluster_in_which_others_accept_a_member_of_an_unsupported_version() {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 4, 1, 1);
    for (node, versions) in [(1, 4), (1, 4), (1, 3), EngineConfig::VERSIONS].into_iter().enumerate() {
        world.config.rules.versions = versions;
        world.run(3.0 * node as f64 + 3.0, &mut |_| {});
        world.join(node, [0]).unwrap();
    }
    let mut has_joined = false;
    world.run(15.0, &mut |seen| has_joined |= seen.node == 3 && *seen.event == Event::Joined);
    assert!(has_joined);
    assert_eq!([0, 3].map(|node| world.nodes[node].engine.as_ref().unwrap().size()), [4, 3]);
}
