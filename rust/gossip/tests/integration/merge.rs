//! Binary form of the membership table: laws, rejected input and signed records.

use palaver_gossip::record::{self, CRITICAL, KIND_NODE};
use palaver_gossip::{
    Error, IdHashBuilder, KeyManager, MembershipTable, NodeMetadata, NodeRecord, SignedVitals, Status, Time,
    VersionedStatus, Vitals,
};
use proptest::prelude::*;

fn keys(n: u8) -> KeyManager {
    KeyManager::from_seed(&[n; 32])
}

fn table() -> MembershipTable {
    MembershipTable::new(keys(0).node_id(), 100, IdHashBuilder::new(1)).unwrap()
}

fn now() -> Time {
    Time::new(1.0).unwrap()
}

fn signed(n: u8, incarnation: u64, issued_at: u64, status: Status, name: &str) -> NodeRecord {
    let place = NodeMetadata::new("eu", "a").unwrap();
    let precedence = VersionedStatus::new(incarnation, status).unwrap();
    NodeRecord::sign(&keys(n), precedence, issued_at, name, "10.0.0.1:7946", &place).unwrap()
}

/// Return a record with an invalid signature.
fn forged(record: &NodeRecord) -> Vec<u8> {
    let mut bytes = record.framed();
    *bytes.last_mut().unwrap() ^= 1;
    bytes
}

fn status(n: u8, incarnation: u64, status: Status) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::write_status(&mut bytes, &keys(n).node_id(), VersionedStatus::new(incarnation, status).unwrap());
    bytes
}

fn beat(n: u8, incarnation: u64, seq: u64, load: u16) -> SignedVitals {
    SignedVitals::sign(&keys(n), incarnation, seq, Vitals { load, sessions: 70_000, draining: load > 0 }).unwrap()
}

fn beats(table: &MembershipTable) -> Vec<Option<SignedVitals>> {
    (0..4).map(|n| table.vitals(&keys(n).node_id()).cloned()).collect()
}

/// Generate status records, node records and load reports of a few nodes, including this node.
fn records() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let plain = (0_u8..4, 0_u64..4, 0_usize..6).prop_map(|(n, i, s)| status(n, i, Status::ALL[s]));
    let node = (0_u8..4, 0_u64..3, 0_u64..2, prop::bool::ANY, 0_usize..3).prop_map(|(n, i, at, left, name)| {
        signed(n, i, at, if left { Status::Left } else { Status::Alive }, ["x", "y", "z"][name]).framed()
    });
    let beat = (0_u8..4, 0_u64..3, 0_u64..3, 0_u16..2).prop_map(|(n, i, seq, load)| beat(n, i, seq, load).framed());
    prop::collection::vec(prop_oneof![plain, node, beat], 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn merging_node_records_in_any_order_repetition_and_batching_gives_the_same_snapshot(
        (all, shuffled) in records().prop_flat_map(|r| (Just(r.clone()), Just(r).prop_shuffle())),
        cut in 0_usize..12,
    ) {
        let (mut one, mut other) = (table(), table());
        one.merge_bytes(&all.concat(), now()).unwrap();
        let (first, second) = shuffled.split_at(cut.min(shuffled.len()));
        for part in [second, first, second] {
            other.merge_bytes(&part.concat(), now()).unwrap();
        }
        prop_assert_eq!(one.snapshot_bytes(), other.snapshot_bytes());
        prop_assert_eq!(one.root(), other.root());
        prop_assert_eq!(beats(&one), beats(&other));
    }

    #[test]
    fn node_records_returned_by_a_merge_bring_a_copy_of_the_old_membership_view_up_to_date(first in records(), second in records()) {
        let (mut a, mut b) = (table(), table());
        a.merge_bytes(&first.concat(), now()).unwrap();
        b.merge_bytes(&first.concat(), now()).unwrap();
        let merged = a.merge_bytes(&second.concat(), now()).unwrap();
        b.merge_bytes(&merged.news, now()).unwrap();
        prop_assert_eq!(a.snapshot_bytes(), b.snapshot_bytes());
        prop_assert_eq!(beats(&a), beats(&b));
        prop_assert!(a.merge_bytes(&merged.news, now()).unwrap().news.is_empty());
    }

    #[test]
    fn exchanging_only_differing_digest_buckets_makes_membership_views_converge(first in records(), second in records()) {
        let (mut a, mut b) = (table(), table());
        a.merge_bytes(&first.concat(), now()).unwrap();
        b.merge_bytes(&second.concat(), now()).unwrap();
        let (to_b, to_a) = (a.difference(&b.buckets()), b.difference(&a.buckets()));
        a.merge_bytes(&to_a, now()).unwrap();
        b.merge_bytes(&to_b, now()).unwrap();
        prop_assert_eq!(a.root(), b.root());
        prop_assert!(a.difference(&b.buckets()).is_empty());
    }

    #[test]
    fn a_failed_merge_of_arbitrary_bytes_leaves_the_membership_table_unchanged(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut table = table();
        let before = table.snapshot_bytes();
        if table.merge_bytes(&bytes, now()).is_err() {
            prop_assert_eq!(table.snapshot_bytes(), before);
        }
    }

    #[test]
    fn a_node_record_with_a_flipped_bit_is_never_merged(bit in 0_usize..8 * 150) {
        let mut body = signed(1, 1, 1, Status::Alive, "name").as_bytes().to_vec();
        let bit = bit % (8 * body.len());
        body[bit / 8] ^= 1 << (bit % 8);
        let mut table = table();
        prop_assert!(table.merge_bytes(&record::framed(KIND_NODE, &body), now()).is_err());
        prop_assert_eq!(table.len(), 1);
    }
}

#[test]
fn a_merged_node_record_provides_name_address_and_zone() {
    let mut table = table();
    let record = signed(1, 3, 5, Status::Alive, "beta");
    let merged = table.merge_bytes(&record.framed(), now()).unwrap();
    assert_eq!(merged.changed.len(), 1);
    let known = table.record(&keys(1).node_id()).unwrap();
    assert_eq!((known.name(), known.address(), known.metadata().zone()), ("beta", "10.0.0.1:7946", "a"));
    assert!(known.verify());
    assert_eq!(table.get(&keys(1).node_id()).unwrap().precedence, VersionedStatus::new(3, Status::Alive).unwrap());
}

#[test]
fn membership_merge_keeps_the_later_of_two_records_of_a_node() {
    let mut table = table();
    for (issued_at, name) in [(5, "new"), (4, "old")] {
        table.merge_bytes(&signed(1, 0, issued_at, Status::Alive, name).framed(), now()).unwrap();
    }
    assert_eq!(table.record(&keys(1).node_id()).unwrap().name(), "new");
}

#[test]
fn two_different_records_of_a_node_with_the_same_timestamp_are_reported_as_equivocation() {
    let (x, y) = (signed(1, 0, 5, Status::Alive, "x"), signed(1, 0, 5, Status::Alive, "y"));
    for (first, second) in [(&x, &y), (&y, &x)] {
        let mut table = table();
        table.merge_bytes(&first.framed(), now()).unwrap();
        let merged = table.merge_bytes(&second.framed(), now()).unwrap();
        assert_eq!(merged.equivocations, [(first.clone(), second.clone())]);
    }
}

#[test]
fn one_invalid_record_signature_rejects_the_whole_gossip_packet() {
    let bytes = [status(1, 0, Status::Alive), forged(&signed(2, 0, 0, Status::Alive, "x"))].concat();
    let mut table = table();
    assert_eq!(table.merge_bytes(&bytes, now()), Err(Error::Signature));
    assert_eq!(table.len(), 1);
}

#[test]
fn a_stale_node_record_is_dropped_before_signature_verification() {
    let mut table = table();
    table.merge_bytes(&signed(1, 5, 5, Status::Alive, "x").framed(), now()).unwrap();
    let stale = forged(&signed(1, 4, 4, Status::Alive, "x"));
    assert!(table.merge_bytes(&stale, now()).unwrap().news.is_empty());
}

#[test]
fn a_forged_leave_record_older_than_the_stored_record_is_ignored() {
    let mut table = table();
    table.merge_bytes(&signed(1, 3, 100, Status::Alive, "x").framed(), now()).unwrap();
    let left = signed(1, 3, 50, Status::Left, "x");
    assert_eq!(table.merge_bytes(&forged(&left), now()), Err(Error::Signature));
    assert_eq!(table.get(&keys(1).node_id()).unwrap().precedence.status(), Status::Alive);
    // With a valid signature it counts: statuses and records merge independently, in any order.
    table.merge_bytes(&left.framed(), now()).unwrap();
    assert_eq!(table.get(&keys(1).node_id()).unwrap().precedence.status(), Status::Left);
    assert_eq!(table.record(&keys(1).node_id()).unwrap().issued_at(), 100);
}

#[test]
fn concurrent_membership_merges_during_signature_verification_are_not_lost() {
    let later = signed(1, 0, 9, Status::Alive, "later");
    let bytes = [signed(1, 0, 5, Status::Left, "x").framed(), status(2, 4, Status::Dead)].concat();
    let (mut table, mut at_once) = (table(), table());
    let checked = table.parse_new_records(&bytes).unwrap().verify().unwrap();
    table.merge_bytes(&[later.framed(), status(2, 5, Status::Alive)].concat(), now()).unwrap();
    table.merge_verified(checked, now()).unwrap();
    at_once.merge_bytes(&bytes, now()).unwrap();
    at_once.merge_bytes(&[later.framed(), status(2, 5, Status::Alive)].concat(), now()).unwrap();
    assert_eq!(table.snapshot_bytes(), at_once.snapshot_bytes());
    assert_eq!(table.record(&keys(1).node_id()), Some(later));
}

#[test]
fn a_gossip_record_of_an_unknown_type_is_skipped_unless_it_is_marked_critical() {
    let mut bytes = status(1, 0, Status::Alive);
    record::write(&mut bytes, 0x42, b"from the future");
    let mut table = table();
    assert_eq!(table.merge_bytes(&bytes, now()).unwrap().changed.len(), 1);
    record::write(&mut bytes, 0x42 | CRITICAL, b"must be known");
    assert!(matches!(table.merge_bytes(&bytes, now()), Err(Error::Decode(_))));
}

#[test]
fn unknown_fields_of_a_node_record_are_preserved_with_its_signature() {
    let known = signed(1, 0, 0, Status::Alive, "x");
    let mut body = known.as_bytes()[..known.as_bytes().len() - 64].to_vec();
    body.extend_from_slice(&[200, 3, 1, 2, 3]);
    let signature = keys(1).sign(&[b"palaver node record v1\0", &body[..]].concat());
    body.extend_from_slice(&signature);
    let (mut first, mut second) = (table(), table());
    let news = first.merge_bytes(&record::framed(KIND_NODE, &body), now()).unwrap().news;
    second.merge_bytes(&news, now()).unwrap();
    assert_eq!(second.record(&keys(1).node_id()).unwrap().as_bytes(), body);
}

#[test]
fn a_node_record_rejects_a_dead_status_and_an_overlong_name() {
    let sign = |status, name: &str| {
        let precedence = VersionedStatus::new(0, status).unwrap();
        NodeRecord::sign(&keys(1), precedence, 0, name, "", &NodeMetadata::default())
    };
    assert_eq!(sign(Status::Dead, ""), Err(Error::OwnStatus));
    assert!(matches!(sign(Status::Alive, &"n".repeat(256)), Err(Error::Text { what: "name", .. })));
}

#[test]
fn a_gossip_heartbeat_updates_the_members_load_metrics_and_liveness() {
    let mut table = table();
    table.merge_bytes(&beat(1, 2, 1, 9).framed(), now()).unwrap();
    let id = keys(1).node_id();
    let entry = table.get(&id).unwrap();
    assert_eq!(entry.precedence, VersionedStatus::new(2, Status::Alive).unwrap());
    assert_eq!(entry.last_heartbeat, now());
    assert_eq!(table.vitals(&id).unwrap().vitals(), Vitals { load: 9, sessions: 70_000, draining: true });
}

#[test]
fn a_stale_heartbeat_does_not_refresh_liveness() {
    let mut table = table();
    table.merge_bytes(&beat(1, 0, 5, 0).framed(), now()).unwrap();
    let later = Time::new(9.0).unwrap();
    let merged = table.merge_bytes(&[beat(1, 0, 4, 0).framed(), beat(1, 0, 5, 0).framed()].concat(), later).unwrap();
    assert!(merged.news.is_empty());
    assert_eq!(table.get(&keys(1).node_id()).unwrap().last_heartbeat, now());
}

#[test]
fn a_gossip_heartbeat_does_not_change_the_membership_digest() {
    let mut table = table();
    table.merge_bytes(&beat(1, 0, 1, 0).framed(), now()).unwrap();
    let root = table.root();
    table.merge_bytes(&beat(1, 0, 2, 0).framed(), now()).unwrap();
    assert_eq!(table.root(), root);
}

#[test]
fn a_forged_heartbeat_is_rejected() {
    let mut bytes = beat(1, 0, 1, 0).framed();
    bytes[3 + 48] ^= 1; // the load
    assert_eq!(table().merge_bytes(&bytes, now()), Err(Error::Signature));
}
