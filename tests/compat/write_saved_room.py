"""Prints the entries that a release stores for a moderated room at a planned stop, for test_saved_room.py.

`PYTHONPATH=…/python:…/tests python …/tests/compat/write_saved_room.py` uses the product and the harness of that release.
"""

import msgspec

from harness.simulation.plane import Stage
from unit.records.test_saved_rooms import restart
from unit.rooms.test_changed_grants import set_grants
from unit.signaling.test_prepared_rooms import prepare

if __name__ == "__main__":
    stage = Stage()
    prepare(stage.plane, attributes={"planned": "yes", "removed": "no"}, maxPeers=9)
    otto, mona, paul = stage.enter("otto", role="owner"), stage.enter("mona", role="moderator"), stage.enter("paul")
    otto.call(
        "updateRoom", attributes={"title": "Plenum", "removed": None}, maxPeers=5, listedPeers=4, chat="moderators"
    )
    otto.call("setRole", peer=mona.peer, role="participant")
    otto.call("setRole", peer=paul.peer, role="presenter")
    otto.call("mute", target={"peer": mona.peer, "source": "microphone"})
    otto.call("mute", target={"allExcept": [paul.peer], "source": "camera"})
    otto.call("deleteMessages", identity="mona")
    otto.call("lockRoom", mode="knock", admit=["dave"])
    set_grants(stage.plane, mona, can_subscribe=False)
    restart(stage)
    print(msgspec.msgpack.encode(list(stage.plane.register.records())).hex())
