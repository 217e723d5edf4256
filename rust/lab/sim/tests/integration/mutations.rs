//! Mutation tests, which disable each rule and expect a check to fail.

use super::histories::*;

#[test]
fn simulation_checks_detect_each_disabled_safeguard_of_the_gossip_protocol() {
    let mutants: [(&str, Break, Rule); 14] = [
        (
            "signatures are not checked",
            |r| r.check_signatures = false,
            false_suspicions_by_two_members_do_not_evict_a_live_member,
        ),
        (
            "foreign incarnations are accepted",
            |r| r.own_incarnation_only = false,
            false_suspicions_by_two_members_do_not_evict_a_live_member,
        ),
        (
            "others may revive the dead",
            |r| r.own_revival_only = false,
            false_gossip_from_a_member_cannot_revive_a_dead_member,
        ),
        (
            "deaths are believed unproven",
            |r| r.certified_deaths = false,
            false_suspicions_by_two_members_do_not_evict_a_live_member,
        ),
        (
            "accusers are not counted",
            |r| r.count_accusers = false,
            false_suspicions_by_two_members_do_not_evict_a_live_member,
        ),
        ("the accused do not answer", |r| r.refute = false, random_histories_keep_the_promises),
        ("views are never compared", |r| r.anti_entropy = false, random_histories_keep_the_promises),
        ("packets are taken twice", |r| r.replay_window = false, a_replayed_gossip_packet_is_not_answered),
        (
            "old records are believed",
            |r| r.refuse_old = false,
            gossip_traffic_replayed_after_two_days_changes_no_membership_view,
        ),
        (
            "pauses are not noticed",
            |r| r.pause_guard = false,
            a_stalled_node_detects_its_own_stall_and_suspects_no_member,
        ),
        (
            "partitions kill",
            |r| r.partition_guard = false,
            no_member_is_declared_dead_during_a_partition_of_half_a_minute,
        ),
        (
            "the buried may come back",
            |r| r.tombstones = false,
            a_removed_dead_member_is_not_revived_by_replayed_packets_after_clocks_go_back,
        ),
        (
            "incarnations are not reserved",
            |r| r.reserve_incarnations = false,
            a_restarted_node_has_a_higher_incarnation_even_if_its_clock_went_back,
        ),
        ("a late seed is not greeted", |r| r.heal = false, nodes_find_a_seed_node_that_starts_after_them),
    ];
    let unnoticed: Vec<&str> =
        mutants.into_iter().filter(|(_, broken, rule)| rule(*broken).is_ok()).map(|(name, ..)| name).collect();
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}
