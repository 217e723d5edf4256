//! Heap usage: none for filling a packet, and a limited amount for each member.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use palaver_gossip::{
    BroadcastBuffer, ChangeKey, IdHashBuilder, KeyManager, MembershipTable, NodeId, NodeMetadata, NodeRecord, Priority,
    Status, Time, VersionedStatus, record,
};

/// System allocator with statistics for each thread, because tests run in parallel.
struct Counting;

thread_local! {
    static TAKEN: Cell<usize> = const { Cell::new(0) };
    static HELD: Cell<isize> = const { Cell::new(0) };
}

fn count(taken: usize, bytes: isize) {
    TAKEN.set(TAKEN.get() + taken);
    HELD.set(HELD.get() + bytes);
}

// SAFETY: every call is forwarded unchanged to the system allocator, and counting does not touch the heap.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(1, layout.size() as isize);
        // SAFETY: the caller fulfils the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        count(0, -(layout.size() as isize));
        // SAFETY: the caller fulfils the same contract.
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(1, size as isize - layout.size() as isize);
        // SAFETY: the caller fulfils the same contract.
        unsafe { System.realloc(place, layout, size) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

fn id(n: usize) -> NodeId {
    NodeId::of_public_key(blake3::hash(&n.to_le_bytes()).as_bytes())
}

fn status(n: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::write_status(&mut bytes, &id(n), VersionedStatus::new(1, Status::Alive).unwrap());
    bytes
}

/// Return the heap usage in bytes for each member of a table with one record in `news` for each.
fn bytes_for_each(news: &[Vec<u8>]) -> usize {
    let before = HELD.get();
    let mut table = MembershipTable::new(id(usize::MAX), 1 << 20, IdHashBuilder::new(1)).unwrap();
    for record in news {
        table.merge_bytes(record, Time::ZERO).unwrap();
    }
    assert_eq!(table.len(), news.len() + 1);
    (HELD.get() - before) as usize / news.len()
}

#[test]
fn filling_a_gossip_packet_does_not_allocate() {
    const CHANGES: usize = 10_000;
    let mut buffer = BroadcastBuffer::new(1 << 16, IdHashBuilder::new(1)).unwrap();
    buffer.set_members(CHANGES);
    for n in 0..CHANGES {
        let key = ChangeKey { kind: record::KIND_STATUS, subject: id(n) };
        buffer.add_change(key, Priority::Alive, &status(n)).unwrap();
    }
    let mut packet = Vec::with_capacity(1_200);
    let before = TAKEN.get();
    let (mut packets, mut bytes) = (0, 0);
    while !buffer.is_empty() {
        packet.clear();
        buffer.next_batch(1_050, |change| packet.extend_from_slice(change));
        (packets, bytes) = (packets + 1, bytes + packet.len());
    }
    assert_eq!(bytes, CHANGES * record::STATUS_RECORD_LENGTH * usize::from(buffer.transmit_limit()));
    assert_eq!(TAKEN.get() - before, 0, "in {packets} packets");
}

#[test]
fn a_membership_entry_without_a_signed_record_takes_at_most_200_bytes() {
    const MEMBERS: usize = 100_000;
    let per_member = bytes_for_each(&(0..MEMBERS).map(status).collect::<Vec<_>>());
    println!("{per_member} bytes for each unsigned member");
    assert!(per_member <= 200, "{per_member}");
}

#[test]
fn a_membership_entry_with_a_signed_record_takes_at_most_450_bytes() {
    const MEMBERS: usize = 3_000;
    let place = NodeMetadata::new("eu-west", "eu-west-1").unwrap();
    let record = |n: usize| {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&n.to_le_bytes());
        let (keys, alive) = (KeyManager::from_seed(&seed), VersionedStatus::new(1, Status::Alive).unwrap());
        let name = format!("node-{n}");
        NodeRecord::sign(&keys, alive, 1, &name, "10.0.0.1:7946", &place).unwrap().framed()
    };
    let records: Vec<_> = (0..MEMBERS).map(record).collect();
    let per_member = bytes_for_each(&records);
    println!("{per_member} bytes for each signed member");
    assert!(per_member <= 450, "{per_member}");
}
