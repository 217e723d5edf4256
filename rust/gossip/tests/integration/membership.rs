//! Algebraic laws of the merge, on random tables.

use palaver_gossip::{
    Error, IdHashBuilder, MAX_INCARNATION, MemberEntry, MembershipTable, NodeId, Status, Time, VersionedStatus,
};
use proptest::prelude::*;

const NOW: f64 = 50.0;

fn id(index: u8) -> NodeId {
    NodeId::from_bytes([index; 16])
}

fn entry(index: u8, incarnation: u64, status: Status, heartbeat: f64) -> MemberEntry {
    MemberEntry {
        id: id(index),
        precedence: VersionedStatus::new(incarnation, status).unwrap(),
        last_heartbeat: Time::new(heartbeat).unwrap(),
    }
}

fn table() -> MembershipTable {
    MembershipTable::new(id(0), 100, IdHashBuilder::new(7)).unwrap()
}

fn now() -> Time {
    Time::new(NOW).unwrap()
}

fn entries() -> impl Strategy<Value = Vec<MemberEntry>> {
    let incarnation = prop_oneof![4 => 0_u64..4, 1 => MAX_INCARNATION - 2..=MAX_INCARNATION];
    let one = (0_u8..6, incarnation, 0_usize..6, 0.0..100.0).prop_map(|(who, incarnation, status, heartbeat)| {
        let status = if incarnation == MAX_INCARNATION { Status::Alive } else { Status::ALL[status] };
        entry(who, incarnation, status, heartbeat)
    });
    prop::collection::vec(one, 0..24)
}

fn view(table: &MembershipTable) -> Vec<MemberEntry> {
    let mut rows: Vec<_> = table.iter().collect();
    rows.sort_by_key(|row| row.id);
    rows
}

fn merged(batches: &[&[MemberEntry]]) -> MembershipTable {
    let mut table = table();
    for batch in batches {
        table.merge(batch, now()).unwrap();
    }
    table
}

proptest! {
    #[test]
    fn membership_merge_does_not_depend_on_order_repetition_or_batching(
        (all, shuffled) in entries().prop_flat_map(|e| (Just(e.clone()), Just(e).prop_shuffle())),
        cut in 0_usize..24,
    ) {
        let once = merged(&[&all]);
        let cut = cut.min(shuffled.len());
        let other = merged(&[&shuffled[cut..], &shuffled[..cut], &shuffled[cut..]]);
        prop_assert_eq!(view(&once), view(&other));
        prop_assert_eq!(once.root(), other.root());
        prop_assert_eq!(once.buckets(), other.buckets());
    }

    #[test]
    fn exchanging_membership_views_makes_them_equal(left in entries(), right in entries()) {
        let (mut a, mut b) = (merged(&[&left]), merged(&[&right]));
        let (view_a, view_b) = (view(&a), view(&b));
        a.merge(&view_b, now()).unwrap();
        b.merge(&view_a, now()).unwrap();
        prop_assert_eq!(view(&a), view(&b));
        prop_assert_eq!(a.root(), b.root());
    }

    #[test]
    fn merging_known_membership_entries_reports_no_changes(all in entries()) {
        let mut table = merged(&[&all]);
        let before = view(&table);
        prop_assert_eq!(table.merge(&before, now()).unwrap(), []);
        prop_assert_eq!(view(&table), before);
    }

    #[test]
    fn changes_returned_by_a_membership_merge_bring_a_copy_of_the_old_view_up_to_date(first in entries(), second in entries()) {
        let (mut a, mut b) = (merged(&[&first]), merged(&[&first]));
        let news = a.merge(&second, now()).unwrap();
        b.merge(&news, now()).unwrap();
        prop_assert_eq!(a.root(), b.root());
    }

    #[test]
    fn membership_merge_never_lowers_the_precedence_of_a_members_incarnation_and_status(batches in prop::collection::vec(entries(), 1..5)) {
        let mut table = table();
        for batch in &batches {
            let before = view(&table);
            table.merge(batch, now()).unwrap();
            for old in before {
                prop_assert!(table.get(&old.id).unwrap().precedence >= old.precedence);
            }
        }
    }

    #[test]
    fn the_local_node_is_always_alive_or_banned_after_a_membership_merge(all in entries()) {
        let own = merged(&[&all]).get(&id(0)).unwrap().precedence.status();
        prop_assert!(matches!(own, Status::Alive | Status::Banned));
    }

    #[test]
    fn different_membership_views_have_different_digest_roots(left in entries(), right in entries()) {
        let (a, b) = (merged(&[&left]), merged(&[&right]));
        let gossiped = |t: &MembershipTable| view(t).iter().map(|e| (e.id, e.precedence)).collect::<Vec<_>>();
        prop_assert_eq!(gossiped(&a) == gossiped(&b), a.root() == b.root());
    }
}

proptest! {
    #[test]
    fn membership_expiry_removes_exactly_the_old_tombstones(
        batches in prop::collection::vec(entries(), 1..6),
        age in 0_u8..4,
    ) {
        let mut table = table();
        let mut advanced_rows = std::collections::HashMap::new();
        for (second, batch) in batches.iter().enumerate() {
            let now = Time::new(second as f64).unwrap();
            for row in table.merge(batch, now).unwrap() {
                advanced_rows.insert(row.id, now);
            }
        }
        let (age, now) = (Time::new(f64::from(age)).unwrap(), Time::new(batches.len() as f64).unwrap());
        let before = view(&table);
        let mut gone = table.expire(age, now);
        gone.sort_unstable();
        let old = |row: &&MemberEntry| {
            row.id != id(0)
                && row.precedence.status() >= Status::Dead
                && now.since(advanced_rows[&row.id]) >= age.seconds()
        };
        prop_assert_eq!(&gone, &before.iter().filter(old).map(|row| row.id).collect::<Vec<_>>());
        let kept: Vec<_> = before.iter().filter(|row| !gone.contains(&row.id)).copied().collect();
        prop_assert_eq!(view(&table), kept.clone());
        // the remaining table works like any other: lookup by id, and the digest of its rows
        let mut same = self::table();
        same.merge(&kept, Time::new(1e9).unwrap()).unwrap();
        prop_assert_eq!(table.root(), same.root());
        for row in kept {
            prop_assert_eq!(table.get(&row.id), Some(row));
        }
        for id in gone {
            prop_assert_eq!(table.get(&id), None);
        }
    }
}

/// The node's own statements, statements of others about it, and its answer.
#[test]
fn a_node_refutes_accusations_against_itself() {
    use Status::{Alive, Dead, Left, Suspect};
    for (case, local, received, answer) in [
        ("a suspicion raises the incarnation", &[][..], &[(3, Suspect)][..], (4, Alive)),
        ("a stale suspicion changes nothing", &[(5, Alive)], &[(3, Dead)], (5, Alive)),
        ("one that is said to have left is here", &[], &[(1, Left)], (2, Alive)),
        ("one that left stays left", &[(1, Left)], &[(1, Dead), (2, Suspect)], (2, Left)),
        ("a goodbye that does not hold is none", &[(5, Alive), (3, Left)], &[(5, Suspect)], (6, Alive)),
    ] {
        let mut table = table();
        let own = |table: &MembershipTable| table.get(&id(0)).unwrap().precedence;
        for &(incarnation, status) in local {
            let holds = VersionedStatus::new(incarnation, status).unwrap() > own(&table);
            assert_eq!(table.update(id(0), Some(incarnation), status, None, now()), Ok(holds), "{case}");
        }
        let before = own(&table);
        let received: Vec<_> = received.iter().map(|&(number, status)| entry(0, number, status, 0.0)).collect();
        let news = table.merge(&received, now()).unwrap();
        assert_eq!(own(&table), VersionedStatus::new(answer.0, answer.1).unwrap(), "{case}");
        assert_eq!(news.last().map_or(before, |row| row.precedence), own(&table), "{case}");
    }
}

#[test]
fn a_tombstone_is_kept_for_a_previously_unknown_node() {
    let mut table = table();
    assert_eq!(table.merge(&[entry(1, 2, Status::Dead, 0.0)], now()).unwrap().len(), 1);
    assert_eq!(table.merge(&[entry(1, 2, Status::Alive, 0.0)], now()).unwrap(), []);
}

#[test]
fn membership_table_clamps_a_heartbeat_time_in_the_future_to_now() {
    let mut table = table();
    table.merge(&[entry(1, 0, Status::Alive, 1e9)], now()).unwrap();
    assert_eq!(table.get(&id(1)).unwrap().last_heartbeat, now());
}

#[test]
fn a_merge_that_would_overfill_the_membership_table_changes_nothing() {
    let mut table = MembershipTable::new(id(0), 3, IdHashBuilder::new(7)).unwrap();
    let known = [entry(1, 0, Status::Alive, 0.0), entry(2, 0, Status::Alive, 0.0)];
    table.merge(&known, now()).unwrap();
    let root = table.root();
    let more = [entry(1, 1, Status::Alive, 0.0), entry(3, 0, Status::Alive, 0.0)];
    assert_eq!(table.merge(&more, now()), Err(Error::Full { what: "membership table", limit: 3 }));
    assert_eq!(table.root(), root);
    table.merge(&[known, known].concat(), now()).unwrap();
}

#[test]
fn a_membership_digest_bucket_covers_the_node_ids_whose_first_byte_is_its_index() {
    let mut table = table();
    let before = table.buckets();
    table.merge(&[entry(5, 0, Status::Alive, 0.0)], now()).unwrap();
    let changed: Vec<_> = (0..256).filter(|&b| table.buckets()[b] != before[b]).collect();
    assert_eq!(changed, [5]);
}
