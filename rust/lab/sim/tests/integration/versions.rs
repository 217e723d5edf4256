//! Tests of clusters that mix releases with different protocol versions.

use palaver_gossip::engine::{EngineConfig, Event};
use palaver_sim::{LinkQuality, World, configuration};

/// Start four nodes with version 1 and one with `versions`, and return the refusals that each node reports.
fn meet(versions: (u8, u8)) -> (World, Vec<(usize, &'static str)>) {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 5, 1, 1);
    let mut refusals = Vec::new();
    for node in 0..5 {
        world.config.rules.versions = if node == 4 { versions } else { (1, 1) };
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
fn nodes_of_protocol_versions_n_and_n_minus_1_form_one_cluster() {
    for versions in [(1, 2), EngineConfig::VERSIONS] {
        let (world, refusals) = meet(versions);
        assert_eq!((world.views(), refusals), (1, vec![]));
        assert!(world.nodes.iter().all(|node| node.engine.as_ref().unwrap().size() == 5));
    }
}

#[test]
fn a_node_without_a_common_protocol_version_is_rejected_and_reported_on_both_sides() {
    let (world, refusals) = meet((2, 3));
    for (index, node) in world.nodes.iter().enumerate() {
        assert_eq!(node.engine.as_ref().unwrap().size(), if index == 4 { 1 } else { 4 });
    }
    let why = "the peer supports none of this node's protocol versions";
    assert!(refusals.contains(&(0, why)) && refusals.contains(&(4, why)), "{refusals:?}");
    assert!(refusals.len() <= 5, "one line each, not one a greeting: {refusals:?}");
}
