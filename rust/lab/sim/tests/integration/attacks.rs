//! Tests that strangers, replayed packets and lying members have no effect, or less than they cost the sender.

use super::histories;

use palaver_gossip::KeyManager;
use palaver_sim::{LinkQuality, World, configuration};

/// Create one test for each rule, so that it can be found and run by its name.
macro_rules! hold {
    ($(#[test] fn $rule:ident;)+) => {
        $(#[test]
        fn $rule() {
            histories::$rule(|_| {}).unwrap();
        })+
    };
}

hold! {
    #[test] fn false_suspicions_by_two_members_do_not_evict_a_live_member;
    #[test] fn no_member_is_declared_dead_during_a_partition_of_half_a_minute;
    #[test] fn a_stalled_node_detects_its_own_stall_and_suspects_no_member;
    #[test] fn a_restarted_node_has_a_higher_incarnation_even_if_its_clock_went_back;
    #[test] fn a_replayed_gossip_packet_is_not_answered;
    #[test] fn gossip_traffic_replayed_after_two_days_changes_no_membership_view;
    #[test] fn a_removed_dead_member_is_not_revived_by_replayed_packets_after_clocks_go_back;
    #[test] fn a_member_cannot_raise_the_incarnation_of_another_member;
    #[test] fn false_gossip_from_a_member_cannot_revive_a_dead_member;
    #[test] fn nodes_find_a_seed_node_that_starts_after_them;
    #[test] fn packets_from_non_members_change_no_membership_view_and_are_not_amplified;
    #[test] fn a_cluster_with_an_allowlist_rejects_an_unlisted_node;
}

/// Return the greeting of a stranger, which belongs to another simulated cluster and has an address that no node here has.
fn greeting(seed: u64) -> Vec<u8> {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 100, 1, seed);
    world.capture = Some(Vec::new());
    world.join(99, [0]).unwrap();
    world.capture.unwrap().remove(0).2
}

/// Return the greeting of another stranger, with its own key and a valid signature, without the cost of a whole engine.
fn fake_join(n: u64, greeting: &[u8]) -> Vec<u8> {
    const HEAD: usize = 14;
    let mut seed = [8; 32];
    seed[..8].copy_from_slice(&n.to_le_bytes());
    let keys = KeyManager::from_seed(&seed);
    let signed = HEAD + usize::from(u16::from_le_bytes([greeting[12], greeting[13]])) - 64;
    let mut packet = greeting.to_vec();
    packet[HEAD..HEAD + 32].copy_from_slice(keys.public_key().as_bytes());
    let signature = keys.sign(&[b"palaver node record v1\0", &packet[HEAD..signed]].concat());
    packet[signed..signed + 64].copy_from_slice(&signature);
    packet
}

#[test]
fn a_flood_of_fake_cluster_joins_changes_no_membership_and_uses_bounded_memory() {
    let mut config = configuration(None, true);
    config.max_links = 100;
    let mut world = World::new(config, LinkQuality::default(), 1, 1, 1);
    world.start(0).unwrap();
    let (to, before) = (world.nodes[0].address, world.state_hash());
    let first = greeting(100);
    let mut received = 0;
    let joins = 10_000;
    for n in 0..joins {
        let bytes = fake_join(n, &first);
        received += bytes.len() as u64;
        world.inject(0, to, &bytes, false, &mut |_| {});
    }
    let engine = world.nodes[0].engine.as_ref().unwrap();
    assert_eq!((engine.known(), world.state_hash()), (1, before));
    let counters = engine.counters();
    assert!(counters.sent_bytes <= received);
    assert_eq!(counters.bad_signatures, 0, "it is real keys that join");
    assert!(engine.counters().refused >= joins - 100, "all but those that there are links for");
}

#[test]
fn a_flood_of_bad_signatures_is_throttled_without_harming_members() {
    let mut world = World::new(configuration(None, true), LinkQuality::default(), 8, 1, 1);
    world.start_all().unwrap();
    world.run(20.0, &mut |_| {});
    let before = world.state_hash();
    let failed = |world: &World| -> u64 {
        world.nodes.iter().map(|node| node.engine.as_ref().unwrap().counters().probes_failed).sum()
    };
    let failed_before = failed(&world);
    let good = greeting(101);
    for n in 0..10_000_u32 {
        world.run(20.0 + f64::from(n) / 10_000.0, &mut |event| panic!("{event:?}"));
        let mut bad = good.clone();
        bad[20..24].copy_from_slice(&n.to_le_bytes()); // within the key, so that each packet comes from another stranger
        let from = std::net::SocketAddr::from(([192, 0, 2, (n % 200) as u8], 1));
        world.inject(0, from, &bad, false, &mut |_| {});
    }
    let counters = world.nodes[0].engine.as_ref().unwrap().counters();
    // The initial budget, and what is refilled within a second.
    assert!((1_000..=1_501).contains(&counters.bad_signatures), "{counters:?}");
    assert!(counters.throttled >= 8_499, "{counters:?}");
    world.run(30.0, &mut |event| panic!("{event:?}"));
    assert_eq!((failed(&world), world.state_hash(), world.views()), (failed_before, before, 1));
    // A node that joins after the attack is admitted, as the budget has been refilled.
    let joins = greeting(102);
    let known = world.nodes[0].engine.as_ref().unwrap().counters().throttled;
    world.inject(0, world.nodes[1].address, &joins, false, &mut |_| {});
    assert_eq!(world.nodes[0].engine.as_ref().unwrap().counters().throttled, known);
}

#[test]
fn a_full_membership_table_admits_no_further_members() {
    let mut config = configuration(None, false);
    config.max_members = 8;
    let mut world = World::new(config, LinkQuality::default(), 20, 1, 2);
    (0..20).for_each(|node| world.join(node, [0]).unwrap());
    world.run(20.0, &mut |_| {});
    for node in &world.nodes {
        assert!(node.engine.as_ref().unwrap().known() <= 8);
    }
}
