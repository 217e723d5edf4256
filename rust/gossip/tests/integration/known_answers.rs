//! Known encodings that must never change: nodes of all releases must understand each other's signatures and packets, and read their own
//! stored state.

use palaver_gossip::{ClusterTag, IdHashBuilder, KeyManager, PairwiseLinks, SavedState};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn keys(n: u8) -> KeyManager {
    KeyManager::from_seed(&[n; 32])
}

fn links(n: u8) -> PairwiseLinks {
    PairwiseLinks::new(&keys(n), ClusterTag::of("test"), 5, [n; 32], 9, IdHashBuilder::new(1)).unwrap()
}

#[test]
fn a_stored_key_yields_the_known_public_key_and_node_id() {
    let keys = keys(1);
    assert_eq!(keys.private_key(), &[1; 32]);
    assert_eq!(hex(keys.public_key().as_bytes()), "8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c");
    assert_eq!(keys.node_id().to_string(), "83561adb398fd87f8e7ed8331bff2fcb");
}

#[test]
fn gossip_handshake_encoding_matches_known_bytes() {
    assert_eq!(
        hex(links(1).hello().as_bytes()),
        "50480100000000004878ca0425c739fa0500000000000000a4e09292b651c278b9772c569f5fa9bb13d906b46ab68c9df9dc2b4409f8a2098a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5ccfdfba29808dd8632df83b03cf6a7e64ee49d196ed1365a70441dea22757a6bb2e6921715b24ea181ae85b1522caa66460d12faa50220c12e79612e8ac2d790d"
    );
}

#[test]
fn encrypted_gossip_matches_known_bytes() {
    let (mut one, other) = (links(1), links(2));
    one.establish(other.hello()).unwrap();
    assert_eq!(
        hex(&one.seal(&keys(2).node_id(), 7, b"news").unwrap()),
        "50560107000200004878ca0425c739fa83561adb398fd87f8e7ed8331bff2fcb050000000000000000000000000000001705eed82fb746efbf587660991de44b5bbaaa13"
    );
}

#[test]
fn saved_node_state_encoding_matches_known_bytes() {
    assert_eq!(
        hex(&SavedState { snapshot: b"view".to_vec(), seq: 3 }.encode()),
        "505653544154450103000000000000000400000000000000766965777c47a062d23223110c2eb866103f117c90299526260bbfb1618a4b735608229f"
    );
}
