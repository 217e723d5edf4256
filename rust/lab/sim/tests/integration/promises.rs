//! Tests of the cluster's guarantees in fifty random histories. `make soak-cluster` runs thousands.

use palaver_sim::promises::{check, check_under};
use palaver_sim::{Fault, Scenario, stream_promises};

#[test]
fn membership_invariants_hold_in_fifty_random_cluster_simulations() {
    let broken: Vec<String> = (0..50).filter_map(|seed| check(seed, |_| {}).err()).collect();
    assert!(broken.is_empty(), "{} broken, first: {}", broken.len(), broken.join("\n"));
}

#[test]
fn readers_account_for_every_broadcast_through_joins_leaves_restarts_and_outages() {
    let broken: Vec<String> = (0..12).filter_map(|seed| stream_promises::check(seed).err()).collect();
    assert!(broken.is_empty(), "{} broken, first: {}", broken.len(), broken.join("\n"));
}

#[test]
fn a_reader_that_has_begun_with_forwarded_broadcasts_is_told_of_the_gap_up_to_its_own_start() {
    assert_eq!(check(230, |_| {}), Ok(()));
}

#[test]
fn membership_invariants_hold_under_all_injected_message_faults() {
    let faults = Scenario::from_toml(include_str!("../../scenarios/chaos.toml")).unwrap().faults;
    assert!(matches!(
        faults[..],
        [
            Fault::Drop { .. },
            Fault::Delay { .. },
            Fault::Duplicate { .. },
            Fault::Reorder { .. },
            Fault::Partition { .. }
        ]
    ));
    let broken: Vec<String> = (0..20).filter_map(|seed| check_under(&faults, seed).err()).collect();
    assert!(broken.is_empty(), "{} broken, first: {}", broken.len(), broken.join("\n"));
}
