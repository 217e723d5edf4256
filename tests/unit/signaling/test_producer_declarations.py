"""Producers carry the encryption, codecs and metadata that their publisher has declared."""

import msgspec
import pytest

from harness.simulation.plane import Client, Refusal, Stage
from palaver.cluster.rooms.replica.continuation import continue_room
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot

DECLARED = {"encrypted": True, "codec": "VP9", "backupCodec": "VP8", "metadata": "wide"}


def publish(client: Client, **declared: object) -> dict[str, object]:
    return client.call("createProducer", id="cam", transport="t", kind="video", source="camera", **declared)


def test_producers_declared_encryption_codecs_and_metadata_updates_are_announced_to_others(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    assert publish(alice, **DECLARED)["encrypted"] is True
    (added,) = bob.take("producerAdded")
    assert DECLARED.items() <= added.items()
    for has_changed in (True, False):
        assert alice.call("updateProducer", id="cam", metadata="narrow") == {"changed": has_changed}
    assert bob.take() == [{"event": "producerUpdated", "id": "cam", "peer": alice.peer, "metadata": "narrow"}]
    with pytest.raises(Refusal, match="forbidden"):
        bob.call("updateProducer", id="cam", metadata="mine")
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("updateProducer", id="cam", metadata="x" * 1025)


def test_update_producer_refuses_a_backup_mid_if_the_producer_has_no_backup_codec(stage: Stage) -> None:
    publish(alice := stage.enter("alice"))
    with pytest.raises(Refusal, match="invalid_params"):
        alice.call("updateProducer", id="cam", backupMid="1")


@pytest.mark.parametrize("allow", [None, ["bob"]])
def test_room_snapshot_restores_an_encrypted_producer_from_the_fields_of_release_0_8(
    stage: Stage, allow: list[str] | None
) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    publish(alice, allow=allow, **DECLARED)
    bob.call("createConsumer", id="c", producer="cam", transport="t", paused=False)
    (room,) = stage.plane.sessions.rooms.values()
    stage.plane.media_reports.consumer_layers(room.id, f"{bob.peer}/c", -1, 0, "codec")
    alice.call("updateProducer", id="cam", backupMid="1")
    encoded = msgspec.msgpack.encode(take_snapshot(room))
    snapshot, successor = msgspec.msgpack.decode(encoded, type=Snapshot), Stage()
    (record,) = (producer for participant in snapshot.participants for producer in participant.producers)
    assert record.encrypted_allow == (allow and frozenset(allow))

    continue_room(successor.plane, snapshot, successor.now - stage.now)
    (original,), (restored,) = room.media.producers, successor.plane.sessions.rooms[room.id].media.producers
    assert (restored.info, restored.allow) == (original.info, original.allow)
    assert (restored.backup_mid, restored.needs_backup) == ("1", True)
