//! Tests of the traffic of an idle cluster, which consists of probes and occasionally renewed records.

use palaver_gossip::engine::{AdmissionPolicy, Counters, EngineConfig, PacketEncryption};
use palaver_gossip::record::{self, TlvRecord};
use palaver_sim::{EPOCH_MILLIS, LinkQuality, World};

const NODES: usize = 100;

/// Create a cluster that has been running for so long that packets no longer start with the sender's record.
fn settled(resign_interval: f64) -> World {
    let mut config = EngineConfig::new("test", AdmissionPolicy::open());
    config.rules.encryption = PacketEncryption::Simulated;
    config.resign_interval = resign_interval;
    let mut world = World::new(config, LinkQuality::default(), NODES, 1, 11);
    world.start_all().unwrap();
    world.run(15.0, &mut |_| {});
    world
}

fn totals(world: &World) -> Counters {
    let mut sum = Counters::default();
    for counters in world.nodes.iter().map(|node| node.engine.as_ref().unwrap().counters()) {
        sum.sent += counters.sent;
        sum.sent_bytes += counters.sent_bytes;
        sum.streams += counters.streams;
        sum.records += counters.records;
    }
    sum
}

/// Return the time at which the oldest record in a node's view was signed, in milliseconds.
fn oldest(world: &World, node: usize) -> u64 {
    let snapshot = world.nodes[node].engine.as_ref().unwrap().snapshot();
    let issued = record::read(&snapshot).unwrap().into_iter().filter_map(|record| match record {
        TlvRecord::Node(record) => Some(record.issued_at()),
        TlvRecord::Status(..) | TlvRecord::SignedVitals(_) | TlvRecord::Unknown => None,
    });
    issued.min().unwrap()
}

#[test]
fn an_idle_node_sends_one_ping_and_one_ack_a_second_between_renewals_of_its_record() {
    let mut world = settled(7_200.0);
    let before = totals(&world);
    world.run(35.0, &mut |_| {});
    let after = totals(&world);
    let renewed = after.records - before.records;
    assert!(renewed <= 3 * NODES as u64, "{renewed}");
    let plain = (after.sent - before.sent) as f64 / (20.0 * NODES as f64);
    assert!((2.0..2.5).contains(&plain), "{plain} datagrams");
}

#[test]
fn a_renewed_node_record_reaches_all_members_with_fewer_than_six_transmissions_each() {
    let mut world = settled(60.0);
    let before = totals(&world);
    world.run(150.0, &mut |_| {}); // each node renews its record at least twice
    for node in 0..NODES {
        let age = EPOCH_MILLIS + 150_000 - oldest(&world, node);
        assert!(age < 70_000, "{age} ms at node {node}"); // the longest interval is 66 s
    }
    let after = totals(&world);
    // Each node accepts each renewal once, so this is the number of deliveries.
    let deliveries = (after.records - before.records) as f64;
    assert!(deliveries > 1.5 * (NODES * NODES) as f64, "{deliveries}");
    let length = world.nodes[0].engine.as_ref().unwrap().snapshot().len() as f64 / NODES as f64;
    let probing = 2.0 * 91.0 * 135.0 * NODES as f64;
    let spent = (after.sent_bytes - before.sent_bytes) as f64 - probing;
    let copies = spent / deliveries / (length + 64.0);
    assert!((1.0..6.0).contains(&copies), "{copies} copies");
    // Nodes that received no copy ask for the record, which must be rare.
    let asked = (after.streams - before.streams) as f64 / 3.0;
    assert!(asked < 0.05 * deliveries, "{asked} of {deliveries}");
}
