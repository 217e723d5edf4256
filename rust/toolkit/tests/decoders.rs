//! Mutated messages of other nodes are accepted or rejected, and everything that was merged can be forwarded.
#![allow(clippy::unwrap_used)]

use std::path::Path;

use palaver_gossip::{BroadcastBuffer, ClusterTag, IdHashBuilder, MembershipTable, NodeId, Time};
use palaver_toolkit::{GossipMessage, encode_view, queue_news};
use proptest::prelude::*;

fn corpus() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../gossip/tests/corpus");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| std::fs::read(file).unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    #[test]
    fn gossip_toolkit_decoders_never_panic_on_mutated_input(
        mut bytes in prop::sample::select(corpus()),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        end: prop::sample::Index,
        is_cut: bool,
    ) {
        for (at, byte) in changes {
            let length = bytes.len();
            bytes[at.index(length)] = byte;
        }
        if is_cut {
            bytes.truncate(end.index(bytes.len()));
        }
        let (own, hasher) = (NodeId::from_bytes([1; 16]), IdHashBuilder::new(1));
        if let Ok(message) = GossipMessage::decode(&bytes, ClusterTag::of("fuzz")) {
            prop_assert_eq!(message.envelope().as_bytes(), &bytes);
        }
        let mut table = MembershipTable::new(own, 1_000, hasher).unwrap();
        let _ = encode_view(&[], &bytes);
        if let Ok(merged) = table.merge_bytes(&bytes, Time::ZERO) {
            queue_news(&mut BroadcastBuffer::new(100, hasher).unwrap(), &merged.news, &own).unwrap();
        }
    }
}
