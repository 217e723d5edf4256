import pytest

from palaver.core import ArgumentError, KeyManager


def test_key_manager_derives_the_ed25519_key_of_the_rfc_8032_test_vector() -> None:
    seed = bytes.fromhex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60")
    manager = KeyManager(seed)
    assert manager.public_key.hex() == "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
    assert manager.get_private_key() == seed
    assert len(manager.node_id) == 32


def test_each_key_manager_generates_a_distinct_key() -> None:
    assert KeyManager().public_key != KeyManager().public_key


def test_key_manager_repr_does_not_reveal_the_private_key() -> None:
    manager = KeyManager(b"k" * 32)
    assert repr(manager) == f'KeyManager(node_id="{manager.node_id}")'


@pytest.mark.parametrize("size", [0, 31, 33])
def test_key_manager_refuses_a_private_key_seed_of_the_wrong_size(size: int) -> None:
    with pytest.raises(ArgumentError, match=f"a key seed must have 32 bytes, not {size}"):
        KeyManager(bytes(size))


def test_malformed_signature_or_key_fails_verification() -> None:
    manager = KeyManager()
    signature = manager.sign(b"x")
    assert not manager.verify_signature(b"x", b"")
    assert not manager.verify_signature(b"x", signature + b"\0")
    assert not manager.verify_signature(b"x", signature, b"short")
    assert not manager.verify_signature(b"x", signature, bytes(32))


def test_batch_signature_verification_of_an_empty_list_returns_no_results() -> None:
    assert KeyManager().verify_batch([]) == []


def test_signatures_of_the_old_key_stay_valid_after_a_rotation() -> None:
    manager = KeyManager()
    old_id, signature = manager.node_id, manager.sign(b"x")
    manager.rotate()
    assert manager.node_id != old_id
    assert manager.verify_signature(b"x", signature)
    assert manager.verify_signature(b"x", manager.sign(b"x"))


def test_signature_of_a_trusted_peer_verifies_with_trusted_until_its_key_is_revoked() -> None:
    judge, peer, stranger = KeyManager(), KeyManager(), KeyManager()
    for trusted in (KeyManager(), peer, KeyManager()):
        judge.trust(trusted.public_key)

    def accepts(signer: KeyManager) -> list[bool]:
        keys = (None, signer.public_key)
        return [judge.verify_signature(b"x", signer.sign(b"x"), key, trusted=True) for key in keys]

    assert accepts(judge) == accepts(peer) == [True, True]
    assert accepts(stranger) == [False, False]
    assert not judge.verify_signature(b"y", peer.sign(b"x"), trusted=True)
    judge.revoke(peer.public_key)
    assert accepts(peer) == [False, False]


@pytest.mark.filterwarnings("error")
def test_trust_never_makes_a_peers_signature_pass_as_the_own_one() -> None:
    judge, peer = KeyManager(), KeyManager()
    assert not judge.verify_signature(b"x", peer.sign(b"x"))
    judge.trust(peer.public_key)
    assert judge.verify_signature(b"x", judge.sign(b"x"))
    assert not judge.verify_signature(b"x", peer.sign(b"x"), trusted=False)
    with pytest.warns(RuntimeWarning, match="only the own key: pass trusted=True"):
        assert not judge.verify_signature(b"x", peer.sign(b"x"))


def test_key_manager_never_trusts_a_revoked_key_again() -> None:
    judge, key = KeyManager(), KeyManager().public_key
    assert judge.trust(key) and judge.is_trusted(key)
    judge.revoke(key)
    assert not judge.trust(key) and not judge.is_trusted(key)
