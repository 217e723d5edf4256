//! Mutation tests, which disable each rule and expect a check to fail.

use super::histories::*;

#[test]
fn every_mutant_of_a_protocol_rule_is_detected() {
    let mutants: [(&str, Break, Rule); 15] = [
        ("signatures are not checked", |r| r.check_signatures = false, two_liars_evict_nobody),
        ("foreign incarnations are accepted", |r| r.own_incarnation_only = false, two_liars_evict_nobody),
        ("others may revive the dead", |r| r.own_revival_only = false, nobody_revives_another),
        ("deaths are believed unproven", |r| r.certified_deaths = false, two_liars_evict_nobody),
        ("accusers are not counted", |r| r.count_accusers = false, two_liars_evict_nobody),
        ("the accused do not answer", |r| r.refute = false, random_histories_keep_the_promises),
        ("views are never compared", |r| r.anti_entropy = false, random_histories_keep_the_promises),
        ("broadcasts are told again", |r| r.deduplicate = false, a_broadcast_is_told_once),
        ("packets are taken twice", |r| r.replay_window = false, a_replayed_packet_is_not_answered),
        ("old records are believed", |r| r.refuse_old = false, a_trace_replayed_after_two_days_changes_nothing),
        ("pauses are not noticed", |r| r.pause_guard = false, a_stopped_process_blames_nobody),
        ("partitions kill", |r| r.partition_guard = false, a_partition_kills_nobody),
        ("the buried may come back", |r| r.tombstones = false, the_buried_stay_buried),
        (
            "incarnations are not reserved",
            |r| r.reserve_incarnations = false,
            incarnations_survive_a_clock_that_goes_back,
        ),
        ("a late seed is not greeted", |r| r.heal = false, a_seed_that_starts_later_is_found),
    ];
    let unnoticed: Vec<&str> =
        mutants.into_iter().filter(|(_, broken, rule)| rule(*broken).is_ok()).map(|(name, ..)| name).collect();
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}
