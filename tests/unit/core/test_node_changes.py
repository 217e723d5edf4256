"""Operations of a ProductionNode do only the work for what they change, and a refused merge changes nothing."""

import json
import random
import weakref
from contextlib import suppress

import msgspec
import pytest

from palaver.cluster import Cluster
from palaver.core import (
    ArgumentError,
    Beat,
    CapacityError,
    DecodeError,
    GossipMessage,
    GossipStrategy,
    KeyManager,
    NodeRecord,
    ProductionNode,
    SignatureError,
    StoppedError,
    sign_ban,
)

WALL = 1_800_000_000
STATUSES = ["alive", "suspect", "unreachable", "dead", "left", "banned"]
LAST_INCARNATION = 2**61 - 1
ADMINISTRATOR, UNLISTED, MAX_MEMBERS = 99, 10, 8


def keys(number):
    return KeyManager(number.to_bytes(32, "little"))


def node(number, **options):
    return ProductionNode(f"n{number}", keys(number), seed=number, now=0.0, unix_time=WALL, **options)


def record(number, incarnation=1, millis=0, **fields):
    return NodeRecord(keys(number), incarnation, WALL * 1000 + millis, **fields).encode()


def forge(signed):
    return signed[:-40] + bytes([signed[-40] ^ 1]) + signed[-39:]


def count_checks(member):
    return member.membership._table._count_signature_checks()


def random_part(rng, step):
    """Return a record as (kind, member, incarnation, status, bytes)."""
    number, incarnation = rng.randint(2, UNLISTED), step // 15 + rng.choice([0, 1, 1])
    member = keys(number).node_id
    kind = rng.choices(["record", "row", "ban", "forged ban", "expired", "forged", "cut"], [40, 30, 1, 1, 2, 3, 1])[0]
    if kind == "row":
        status = rng.choice(STATUSES[:-1])
        row = GossipMessage({member: (incarnation, status, 0.0)}, keys(1)).envelope.payload
        return kind, member, incarnation, status, row
    if "ban" in kind:
        ban = sign_ban(keys(ADMINISTRATOR if kind == "ban" else 1), "palaver", member)
        return kind, member, LAST_INCARNATION, "banned", b"\x06" + len(ban).to_bytes(2, "little") + ban
    status = rng.choice(["alive"] * 5 + ["left"])
    if kind == "expired":
        return kind, member, 1000, status, record(number, 1000, -(10**9), status=status)
    if kind == "forged":
        return kind, member, 1000, status, forge(record(number, 1000, status=status))
    signed = record(number, incarnation, 2 * step + (status == "left"), status=status)
    return kind, member, incarnation, status, signed[:-1] if kind == "cut" else signed


def merge_into_model(rows, parts):
    """Return the rows `{id: (incarnation, rank of the status)}` after a merge, or None if a node must refuse the merge."""
    rows, claims = dict(rows), []
    for kind, member, incarnation, status, _ in parts:
        claim = incarnation, STATUSES.index(status)
        if kind in ("forged", "cut") or (kind == "forged ban" and rows.get(member) != claim):
            return None
        if kind == "ban" or (kind == "record" and member != keys(UNLISTED).node_id):
            rows[member] = max(rows.get(member, claim), claim)
        claims.append((member, claim))
    for member, claim in claims:
        if member not in rows:
            return None
        if rows[member] < claim:
            if rows[member][0] != claim[0] or STATUSES[claim[1]] not in ("suspect", "unreachable", "dead"):
                return None
            rows[member] = claim
    return rows if len(rows) <= MAX_MEMBERS else None


@pytest.mark.parametrize("seed", range(4))
def test_merges_equal_those_of_a_plain_model_and_refused_ones_leave_no_trace(seed):
    rng = random.Random(seed)
    options = {
        "allowed_keys": [keys(number).public_key for number in range(1, UNLISTED)],
        "administrators": [keys(ADMINISTRATOR).public_key],
        "settings": {"max_members": MAX_MEMBERS, "return_hold": 0, "flaps_allowed": 100},
    }
    ada, twin = node(1, **options), node(1, **options)  # the twin gets only the accepted merges
    model, refusals = {ada.node_id: (ada.incarnation, 0)}, 0
    for step in range(100):
        parts = sorted((random_part(rng, step) for _ in range(rng.randint(1, 3))), key=lambda part: part[0] == "cut")
        data, now = b"".join(part[-1] for part in parts), step / 1000
        if (expected := merge_into_model(model, parts)) is None:
            refusals += 1
            with pytest.raises((ArgumentError, CapacityError, DecodeError, SignatureError)):
                ada.membership.merge_bytes(data, now=now)
        else:
            changed = ada.membership.merge_bytes(data, now=now).changed
            assert changed == twin.membership.merge_bytes(data, now=now).changed
            assert changed.keys() >= {member for member, row in expected.items() if row != model.get(member)}
            assert changed.keys() <= {part[1] for part in parts}
            model = expected
        assert {member: (row[0], STATUSES.index(row[1])) for member, row in ada.membership.items()} == model
        assert (ada.root, ada.members(), ada.metrics) == (twin.root, twin.members(), twin.metrics)
    assert 20 < refusals < 80
    for second in range(1, 5):
        assert (ada.send_gossip(now=second), ada.drain()) == (twin.send_gossip(now=second), twin.drain())


def test_only_the_signatures_of_new_records_are_checked():
    ada, ben = node(1), node(2)
    records = b"".join(record(number) for number in range(3, 43))
    ada.membership.merge_bytes(records, now=0.0)
    assert count_checks(ada) == 40
    assert ada.gossip_to(ben, now=0.0)
    assert (count_checks(ada), count_checks(ben)) == (41, 41)

    assert not ada.gossip_to(ben, now=0.0)
    ada.membership.merge_bytes(records, now=0.0)
    ada.membership.merge(ben.membership, now=0.0)
    ada.receive_gossip(ben.gossip_message(), now=0.0)
    assert (count_checks(ada), count_checks(ben)) == (41, 41)

    ada.membership.merge_bytes(record(3, 2), now=0.0)
    ben.membership.merge_bytes(record(50), now=0.0)
    assert ada.gossip_to(ben, now=0.0)
    assert (count_checks(ada), count_checks(ben), ada.root) == (43, 43, ben.root)


def test_altered_copy_of_a_known_record_changes_nothing():
    ada, known = node(1), record(2, 5, name="ben", address="127.0.0.1:1")
    ada.membership.merge_bytes(known, now=0.0)
    before = ada.root, ada.members(), ada.membership.snapshot_bytes()
    for position in range(len(known)):
        altered = known[:position] + bytes([known[position] ^ 1]) + known[position + 1 :]
        with suppress(ArgumentError, DecodeError, SignatureError):
            ada.membership.merge_bytes(known + altered, now=0.0)
        assert (ada.root, ada.members(), ada.membership.snapshot_bytes()) == before
    with pytest.raises(SignatureError):
        ada.membership.merge_bytes(forge(known), now=0.0)


def test_forged_load_report_refuses_the_record_before_it():
    ada, report = node(1), Beat(keys(2), 1, 1, load=7).encode()
    with pytest.raises(SignatureError):
        ada.membership.merge_bytes(record(2) + forge(report), now=0.25)
    assert list(ada.membership) == [ada.node_id]
    ada.membership.merge_bytes(record(2), now=0.0)
    ada.membership.merge_bytes(report, now=0.25)
    assert ada.membership[keys(2).node_id] == (1, "alive", 0.25)


def test_membership_creates_only_the_rows_that_have_changed():
    ada, (changed, same) = node(1), (keys(2).node_id, keys(3).node_id)
    ada.membership.merge_bytes(record(2) + record(3), now=0.0)
    row = ada.membership[same]
    ada.membership.update(changed, status="suspect", now=0.0)
    ada.membership.merge_bytes(record(4), now=0.0)
    assert ada.membership[same] is row
    assert ada.membership[changed][1] == "suspect"


@pytest.mark.parametrize("seed", range(2))
def test_membership_is_a_current_sorted_copy_whatever_happens_to_earlier_copies(seed):
    rng, cluster, now = random.Random(seed), Cluster(GossipStrategy(seed=seed)), 0.0
    settings = {"resign_interval": 5, "record_age": 20, "tombstone_age": 50}
    ada, held, seen = cluster.add_node(node(1, settings=settings)), [], set()
    edits = [
        lambda view: view.__setitem__(ada.node_id, None),
        lambda view: view.__ior__({ada.node_id: None}),
        lambda view: (view.popitem(), view.setdefault("other", None)),
        lambda view: view.pop(ada.node_id),
        lambda view: view.clear(),
    ]
    for step in range(2, 130):
        now += rng.choice([0.5] * 9 + [4.0])  # the longer step is a stall
        if step < 40 and step % 6 == 2:
            cluster.add_node(node(step, settings=settings)).heartbeat(now=now)
        elif step in (42, 50):
            cluster.remove_node(list(cluster.nodes)[-1])
        elif step == 30:
            cluster.remove_node(list(cluster.nodes)[1]).update_status("left", now=now)
        cluster.gossip_round(now=now)
        rows = {member.node_id: (member.incarnation, member.status, member.last_heartbeat) for member in ada.members()}
        seen |= rows.keys()
        assert msgspec.json.decode(msgspec.json.encode(ada.membership)) == json.loads(json.dumps(rows))
        assert list(ada.membership.items()) == list(rows.items())
        assert list(ada.membership.members.items()) == list(rows.items())
        assert all(view == copied for view, copied in held)
        if (choice := rng.random()) < 0.1:
            rng.choice(edits)(ada.membership)
            edits[step % len(edits)](ada.membership.members)
        elif choice < 0.2:
            held = [*held[-2:], (ada.membership, rows), (ada.membership.members, rows)]
        elif choice < 0.3:
            held = []
    assert seen > ada.membership.keys()


def test_copy_that_has_missed_many_changes_becomes_current():
    ada = node(1)
    ada.membership.merge_bytes(record(2) + record(3), now=0.0)
    old = ada.membership
    ada.membership.update(keys(2).node_id, status="suspect", now=0.0)
    for millis in range(300):
        ada.membership.update(keys(3).node_id, now=millis / 1000)
    old.merge({}, now=0.3)
    assert old == ada.membership.members


def test_node_is_freed_after_its_membership_was_read():
    ada = node(1)
    ada.metrics.marker = marker = set()
    reference = weakref.ref(marker)
    assert ada.node_id in ada.membership
    del ada, marker
    assert reference() is None


def test_message_may_exceed_the_payload_of_other_envelopes():
    ada, long = node(1), "x" * 255
    ada.membership.merge_bytes(b"".join(record(number, name=long, address=long) for number in range(3, 1603)), now=0.0)
    data = ada.gossip_message().encode()
    assert len(data) > 2**20
    message = GossipMessage.decode(data, cluster="palaver")
    assert len(message.membership_snapshot) == 1601
    assert ada.receive_gossip(message, now=0.0)


def test_gossip_of_a_node_that_has_left_changes_nothing():
    staying, leaving = ProductionNode("staying"), ProductionNode("leaving")
    staying.membership.merge(leaving.membership)
    leaving.update_status("left")
    root = staying.root
    for one, other in ((leaving, staying), (staying, leaving)):
        with pytest.raises(StoppedError, match="nothing was changed"):
            one.gossip_to(other)
        assert staying.root == root
