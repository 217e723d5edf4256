"""Every class of `palaver.core` is either a value that survives `pickle` and `copy`, or refuses with a reason."""

import copy
import dataclasses
import pickle
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, is_typeddict

import pytest

from palaver import core
from palaver.core import (
    Beat,
    FrameError,
    GossipEnvelope,
    GossipMessage,
    KeyManager,
    MembershipTable,
    Node,
    NodeMetadata,
    NodeRecord,
    PairwiseLinks,
    SignatureError,
    StateStore,
    _native,
)
from palaver.core.pickling import REASONS

ADA, BEN = KeyManager(bytes([1]) * 32), KeyManager(bytes([2]) * 32)
LONG_NAME = "a name that is too long for a node id"
PLACE = NodeMetadata("eu", "eu-1")
EXPORTS = [getattr(module, name) for module in (core, _native) for name in module.__all__]
CLASSES = sorted({kind for kind in EXPORTS if isinstance(kind, type) and not is_typeddict(kind)}, key=str)


def pickled(value: Any, protocol: int = pickle.DEFAULT_PROTOCOL) -> Any:
    return pickle.loads(pickle.dumps(value, protocol))


COPIERS: list[Callable[[Any], Any]] = [copy.copy, copy.deepcopy, pickled, partial(pickled, protocol=0)]


def table() -> MembershipTable:
    members = MembershipTable("own", max_members=4)
    members.merge_bytes(NodeRecord(ADA, 1, 5, name="ada").encode() + Beat(ADA, 1, 2, load=3).encode(), now=2.0)
    members.update(LONG_NAME, 7, "dead", last_heartbeat=1.0, now=10.0)
    members.update("own", 3, "left", now=20.0)
    return members


def opened(_: Path) -> object:
    here, there = PairwiseLinks(ADA, epoch=3), PairwiseLinks(BEN)
    here.establish(there.hello)
    there.establish(here.hello)
    return there.open(here.seal(BEN.node_id, b"payload", type=9))


def state(directory: Path) -> object:
    with StateStore(directory) as store:
        store.save_membership(table(), seq=4)
        return store.load_state()


NATIVE_VALUES: dict[type, Callable[[Path], object]] = {
    NodeMetadata: lambda _: PLACE,
    Node: lambda _: Node(LONG_NAME, 2, "suspect", 1.5, PLACE),
    NodeRecord: lambda _: NodeRecord(ADA, 1, 2, status="left", name="ada", address="10.0.0.1:7", metadata=PLACE),
    Beat: lambda _: Beat(ADA, 1, 2, load=3, sessions=4, draining=True),
    GossipEnvelope: lambda _: GossipEnvelope(2, b"payload", ADA, cluster="prod", epoch=3, seq=4),
    GossipMessage: lambda _: GossipMessage(table().snapshot(), ADA, cluster="prod"),
    MembershipTable: lambda _: table(),
    core.Merged: lambda _: table().merge_bytes(NodeRecord(ADA, 1, 5).encode() + Beat(BEN, 1, 1).encode(), now=3.0),
    core.Opened: opened,
    core.State: state,
    core.Tags: lambda _: core.Tags({"role": "cache"}),
}


def example(kind: type, directory: Path) -> object:
    if dataclasses.is_dataclass(kind):
        return kind(*range(len(dataclasses.fields(kind))))
    if issubclass(kind, Exception):
        error = kind("rule", 1002) if issubclass(kind, FrameError) else kind("rule")
        error.add_note("note")
        return error
    assert kind in NATIVE_VALUES, "give the class a __reduce__ and an example here, or a reason in core/pickling.py"
    return NATIVE_VALUES[kind](directory)


def visible(value: object) -> dict[str, object]:
    """Return the type, text and public attributes of a value."""
    attributes = {name: getattr(value, name) for name in dir(value) if not name.startswith("_") or name == "__notes__"}
    return {"": (type(value), repr(value))} | {name: item for name, item in attributes.items() if not callable(item)}


@pytest.mark.parametrize("kind", CLASSES, ids=lambda kind: kind.__name__)
def test_every_gossip_core_class_not_exempt_from_pickling_is_copied_with_all_attributes(
    kind: type, tmp_path: Path
) -> None:
    if not issubclass(kind, tuple(REASONS)):
        value = example(kind, tmp_path)
        assert [visible(copier(value)) for copier in COPIERS] == [visible(value)] * len(COPIERS)


@pytest.mark.parametrize("copier", COPIERS)
def test_objects_with_secrets_nonces_or_threads_refuse_pickling_with_a_reason(copier: Callable[[Any], Any]) -> None:
    members = [(core.ClusterDriver(ADA), "thread"), (core.AsyncCluster(), "thread"), (core.BlockingCluster(), "thread")]
    for value, reason in [(ADA, "private key"), (PairwiseLinks(ADA), "nonces"), *members]:
        with pytest.raises(TypeError, match=f"cannot pickle or copy a {type(value).__name__}: .*{reason}"):
            copier(value)


@pytest.mark.parametrize("copier", COPIERS)
def test_copied_membership_table_is_independent_and_keeps_heartbeats_limit_and_left_status(
    copier: Callable[[Any], Any],
) -> None:
    original = table()
    duplicate = copier(original)
    assert duplicate.beat(ADA.node_id) == original.beat(ADA.node_id) is not None
    assert duplicate.merge({"own": (5, "dead", 0.0)}, now=21.0) == {"own": (5, "left", 0.0)}
    duplicate.update("fourth", now=21.0)
    with pytest.raises(core.CapacityError):
        duplicate.update("fifth", now=21.0)
    assert original.root == table().root


def test_membership_tombstone_keeps_its_age_when_copied_and_never_expires_early_when_pickled() -> None:
    assert copy.copy(table()).expire(100.0, now=110.0) == [LONG_NAME]
    assert [pickled(table()).expire(100.0, now=now) for now in (109.0, 120.0)] == [[], [LONG_NAME]]


def test_pickled_membership_table_keeps_long_node_names_in_another_process() -> None:
    program = "import pickle, sys; print(pickle.load(sys.stdin.buffer).members)"
    output = subprocess.check_output([sys.executable, "-c", program], input=pickle.dumps(table()))
    assert output.decode() == f"{table().members}\n"


def test_unpickling_a_tampered_node_record_raises_signature_error() -> None:
    data = pickle.dumps(NodeRecord(ADA, 1, 2, name="ada-1")).replace(b"ada-1", b"eve-1")
    with pytest.raises(SignatureError):
        pickle.loads(data)
