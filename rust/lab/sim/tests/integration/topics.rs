//! Tests of the lane of topics beside members without it. `stream_promises` checks the lane's order and completeness.

use palaver_gossip::engine::{Command, EngineConfig, Event, Lane};
use palaver_sim::{Coverage, LinkQuality, NodeEvent, Rng, World, configuration};

const OLD: usize = 4;

#[test]
fn topics_cross_a_partition_under_wrong_clocks_and_are_not_sent_to_members_without_them() {
    for seed in 0..6 {
        let (mut rng, mut config) = (Rng::new(seed), configuration(None, false));
        config.subscribes = true;
        let mut world = World::new(config, LinkQuality { loss: 0.02, ..LinkQuality::default() }, 5, 1, seed);
        for node in 0..5 {
            world.nodes[node].clock_error = 3_600.0 * rng.unit();
            world.config.rules.versions = if node == OLD { (4, 4) } else { EngineConfig::VERSIONS };
            world.join(node, [0]).unwrap();
        }
        world.run(20.0, &mut |_| {});
        let (mut received, mut flushes) = ([0; 5], Vec::new());
        let mut watch = |seen: &NodeEvent<'_>| match seen.event {
            Event::Broadcast { lane, number, payload, .. } => {
                assert_eq!((*lane, *number), (Lane::Topic, received[seen.node]));
                assert!(*payload == Coverage::payload(*number, payload.len()));
                received[seen.node] += 1;
            }
            Event::BroadcastsLost { .. } => panic!("seed {seed}: {:?}", seen.event),
            Event::Flushed { unconfirmed, .. } => flushes.push(unconfirmed.clone()),
            _ => {}
        };
        for number in 0..60 {
            world.group(2..4, u32::from((20..40).contains(&number)));
            let size = if number % 30 == 0 { Lane::Topic.max_message() } else { 100 };
            let payload = Coverage::payload(number, size);
            world.command(1, Command::Broadcast { lane: Lane::Topic, payload }, &mut watch);
            world.run(world.now() + 0.5, &mut watch);
        }
        world.run(world.now() + 90.0, &mut watch);
        world.command(1, Command::Flush { id: 1, timeout: 1.0 }, &mut watch);
        assert_eq!(received, [60, 0, 60, 60, 0], "seed {seed}");
        assert!(flushes.len() == 1 && !flushes[0].contains(&world.nodes[OLD].id), "seed {seed}: {flushes:?}");
    }
}
