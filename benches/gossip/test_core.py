"""Benchmarks of the native core from Python, in groups with plain Python, `cryptography` or PyNaCl for comparison."""

import hmac
import json
import random
import time
from base64 import urlsafe_b64decode
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path

import pytest

from benches.gossip.plain_python import NaiveCache, NaiveTable
from palaver.auth.token_verifier import CACHED_TOKENS, TokenVerifier
from palaver.auth.tokens import mint
from palaver.core import (
    FanoutStrategy,
    GossipStrategy,
    KeyManager,
    MembershipTable,
    MessageCache,
    Node,
    NodeMetadata,
    WriteAheadLog,
)
from palaver.core.types import Members
from palaver.settings import AuthSettings

MEMBERS = 10_000
NOW = 5.0
SIGNED = 64
KEY_ID, SECRET = "benchmark", "a secret for benchmarks, of more than 32 bytes"


def view(size: int) -> Members:
    return {f"{n:032x}": (1, "alive", 1.0) for n in range(size)}


@pytest.fixture(scope="module")
def incoming() -> Members:
    return view(MEMBERS)


@pytest.mark.benchmark(group="merge of 10,000 unchanged")
def test_naive_table_merges_a_dict(benchmark, incoming: Members) -> None:
    table = NaiveTable()
    table.merge(incoming, NOW)
    assert not benchmark(table.merge, incoming, NOW)


@pytest.mark.benchmark(group="merge of 10,000 unchanged")
def test_palaver_merges_bytes(benchmark, incoming: Members) -> None:
    table, other = MembershipTable("self"), MembershipTable("other")
    for side in (table, other):
        side.merge(incoming, now=NOW)
    data = other.snapshot_bytes()
    table.merge_bytes(data, now=NOW)
    assert not benchmark(table.merge_bytes, data, now=NOW).news


@pytest.mark.benchmark(group="merge of 10,000 unchanged")
def test_palaver_merges_packets_of_eight(benchmark, incoming: Members) -> None:
    table, rows, packets = MembershipTable("self"), list(incoming.items()), []
    for first in range(0, MEMBERS, 8):
        sender = MembershipTable(rows[first][0])  # a table begins with its own record
        sender.merge(dict(rows[first + 1 : first + 8]), now=NOW)
        packets.append(sender.snapshot_bytes())
        table.merge_bytes(packets[-1], now=NOW)
    assert incoming.keys() <= table.members.keys()
    assert not benchmark(lambda: [packet for packet in packets if table.merge_bytes(packet, now=NOW).news])


def caches(cache: NaiveCache | MessageCache) -> tuple[NaiveCache | MessageCache, list[bytes]]:
    ids = [n.to_bytes(16, "big") for n in range(65_536)]
    for msg_id in ids:
        cache.track(msg_id)
    return cache, ids


@pytest.mark.benchmark(group="pick a peer of 10,000")
@pytest.mark.parametrize("place", [None, NodeMetadata("eu", "zone-1")], ids=["without a zone", "with one"])
def test_select_one_gossip_peer_among_10000(benchmark, place: NodeMetadata | None) -> None:
    nodes = [Node(f"n{n}", metadata=NodeMetadata("eu", f"zone-{n % 5}")) for n in range(10_000)]
    assert benchmark(GossipStrategy(place, seed=1).select_peer, nodes) in nodes


@pytest.mark.benchmark(group="1,000 new ids tracked singly")
@pytest.mark.parametrize("kind", [NaiveCache, MessageCache], ids=["naive", "palaver"])
def test_track_new_ids(benchmark, kind: type[NaiveCache] | type[MessageCache]) -> None:
    """Track ids in a full cache. They repeat only after both caches have forgotten them."""
    cache, _ = caches(kind(65_536))
    batches = cycle([[f"{batch:08}{n:08}".encode() for n in range(1000)] for batch in range(200)])
    assert benchmark(lambda: sum(map(cache.track, next(batches)))) == 1000


@pytest.mark.benchmark(group="1,000 selections of 3 targets among 1,000")
@pytest.mark.parametrize("kind", ["naive", "palaver"])
def test_select_targets(benchmark, kind: str) -> None:
    select = FanoutStrategy(seed=1).select_targets if kind == "palaver" else random.Random(1).sample
    peers = [f"n{n}" for n in range(1000)]

    def select_often() -> None:
        for _ in range(1000):
            select(peers, 3)

    benchmark(select_often)


@pytest.mark.benchmark(group="1,000 new ids tracked at once")
def test_track_1000_message_ids_at_once_in_the_deduplication_cache(benchmark) -> None:
    cache, _ = caches(MessageCache(65_536))
    batches = cycle([[f"{batch}-{n}".encode() for n in range(1000)] for batch in range(200)])
    benchmark(lambda: cache.track_many(next(batches)))


@pytest.fixture(scope="module")
def signed() -> list[tuple[bytes, bytes, bytes]]:
    signers = [KeyManager(bytes([n]) * 32) for n in range(SIGNED)]
    return [(bytes([n]) * 100, keys.sign(bytes([n]) * 100), keys.public_key) for n, keys in enumerate(signers)]


@pytest.mark.benchmark(group="sign")
def test_cryptography_signs(benchmark) -> None:
    ed25519 = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ed25519")
    benchmark(ed25519.Ed25519PrivateKey.from_private_bytes(bytes(32)).sign, bytes(100))


@pytest.mark.benchmark(group="sign")
def test_pynacl_signs(benchmark) -> None:
    benchmark(pytest.importorskip("nacl.signing").SigningKey(bytes(32)).sign, bytes(100))


@pytest.mark.benchmark(group="sign")
def test_palaver_signs(benchmark) -> None:
    benchmark(KeyManager(bytes(32)).sign, bytes(100))


@pytest.mark.benchmark(group="verify one")
def test_cryptography_verifies_one(benchmark, signed: list[tuple[bytes, bytes, bytes]]) -> None:
    ed25519 = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ed25519")
    data, signature, public_key = signed[0]
    benchmark(lambda: ed25519.Ed25519PublicKey.from_public_bytes(public_key).verify(signature, data))


@pytest.mark.benchmark(group="verify one")
def test_pynacl_verifies_one(benchmark, signed: list[tuple[bytes, bytes, bytes]]) -> None:
    signing = pytest.importorskip("nacl.signing")
    data, signature, public_key = signed[0]
    benchmark(lambda: signing.VerifyKey(public_key).verify(data, signature))


@pytest.mark.benchmark(group="verify one")
def test_palaver_verifies_one(benchmark, signed: list[tuple[bytes, bytes, bytes]]) -> None:
    assert benchmark(KeyManager().verify_signature, *signed[0])


@pytest.mark.benchmark(group="verify one")
def test_palaver_verifies_one_of_a_trusted_key(benchmark, signed: list[tuple[bytes, bytes, bytes]]) -> None:
    keys = KeyManager()
    keys.trust(signed[0][2])
    assert benchmark(keys.verify_signature, *signed[0])


@pytest.mark.benchmark(group="verify 64")
@pytest.mark.parametrize("trusted", [False, True], ids=["unknown", "trusted"])
def test_palaver_verifies_64(benchmark, signed: list[tuple[bytes, bytes, bytes]], trusted: bool) -> None:
    keys = KeyManager()
    for _, _, public_key in signed if trusted else []:
        keys.trust(public_key)
    assert all(benchmark(keys.verify_batch, signed))


@pytest.fixture(scope="module")
def tokens() -> Iterator[str]:
    """Return tokens in an endless cycle that is twice as long as a node remembers, so that each is new to it."""
    now, count = time.time(), 2 * CACHED_TOKENS
    return cycle([mint(KEY_ID, SECRET, identity=f"guest-{n}", room="demo", now=now) for n in range(count)])


@pytest.mark.benchmark(group="check a token")
def test_naive_python_checks_a_token(benchmark, tokens: Iterator[str]) -> None:
    """HS256 (RFC 7518 § 3.2) with the standard library alone: the signature and the expiry, and no other claim."""

    def check() -> str:
        signed, _, signature = next(tokens).encode().rpartition(b".")
        expected = hmac.digest(SECRET.encode(), signed, "sha256")
        assert hmac.compare_digest(expected, urlsafe_b64decode(signature + b"="))
        payload = signed.partition(b".")[2]
        claims = json.loads(urlsafe_b64decode(payload + b"=" * (-len(payload) % 4)))
        assert claims["exp"] > time.time()
        return claims["sub"]

    assert benchmark(check).startswith("guest-")


@pytest.mark.benchmark(group="check a token")
def test_palaver_checks_a_token(benchmark, tokens: Iterator[str]) -> None:
    verifier = TokenVerifier(AuthSettings(keys={KEY_ID: SECRET}), time.time)
    assert benchmark(lambda: verifier.verify(next(tokens))).identity.startswith("guest-")


@pytest.mark.benchmark(group="log")
@pytest.mark.parametrize("policy", ["never", "interval"])
def test_append_96_bytes(benchmark, tmp_path: Path, policy: str) -> None:
    with WriteAheadLog(tmp_path / "log", policy=policy) as log:
        benchmark(log.append, bytes(96))


@pytest.mark.benchmark(group="log")
def test_append_1000_wal_entries_at_once(benchmark, tmp_path: Path) -> None:
    with WriteAheadLog(tmp_path / "log", policy="interval") as log:
        benchmark(log.append_many, [bytes(96)] * 1000)


@pytest.mark.benchmark(group="log")
def test_replay_10000(benchmark, tmp_path: Path) -> None:
    with WriteAheadLog(tmp_path / "log", policy="never") as log:
        log.append_many([bytes(96)] * 10_000)
        assert len(benchmark(log.replay)) == 10_000
