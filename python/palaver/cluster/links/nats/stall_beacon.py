"""Signs of life of a process whose event loop stalls, in a cluster over NATS, which has no gossip thread."""

import asyncio
import logging
import threading
import time
from collections.abc import Mapping
from typing import Final

from msgspec import Struct
from msgspec.msgpack import decode, encode
from nats.aio.client import Client

from palaver.base.tasks import cancel_and_wait
from palaver.cluster.links.nats.client import ConnectionEnd, stay_connected
from palaver.cluster.links.port import HEARTBEAT_SECONDS, NodeIncarnation
from palaver.core import KeyManager, node_id_of
from palaver.settings.groups import ClusterSettings

log = logging.getLogger(__name__)

SIGNATURE_CONTEXT: Final = b"palaver stall beacon v1\0"
STALL_SECONDS: Final = 2 * HEARTBEAT_SECONDS
"""Time without a tick of the event loop after which beacons begin, in seconds. The rest of a link's timeout is for connecting."""
RELINK_SECONDS: Final = 2.0
"""Time for which beacons continue after a stall, while the node opens new links, in seconds."""
CHECK_SECONDS: Final = HEARTBEAT_SECONDS / 2


class Beacon(Struct, frozen=True):
    """Signed statement that a process runs. `number` rises with each beacon, so that none can be replayed."""

    public_key: bytes
    life: int
    number: int
    signature: bytes

    @property
    def sender(self) -> NodeIncarnation:
        return NodeIncarnation(node_id_of(self.public_key), self.life)


def _signed_text(life: int, number: int) -> bytes:
    return SIGNATURE_CONTEXT + f"{life} {number}".encode()


class StallBeacons:
    """Sender and receiver of beacons. A thread sends them while `tick` is not called, over a NATS connection of its own.

    The connection is opened at the first stall. A native call that holds the interpreter lock stops this thread, too.
    """

    def __init__(self, settings: ClusterSettings, name: str, keys: KeyManager, life: int) -> None:
        self._settings = settings
        self._name = name
        self._keys = keys
        self._life = life
        self._number = 0
        self._subjects: Mapping[NodeIncarnation, str] = {}
        self._ticked_at = time.monotonic()
        self._received: dict[NodeIncarnation, tuple[int, float]] = {}
        """Number and arrival time of the last beacon, by member."""
        self._stop = threading.Event()

    def start(self) -> None:
        threading.Thread(target=self._watch, name="stall beacon", daemon=True).start()

    def stop(self) -> None:
        self._stop.set()

    def tick(self, subjects: Mapping[NodeIncarnation, str]) -> None:
        """Record that the event loop runs, and the members with their subjects for beacons. Call this every HEARTBEAT_SECONDS."""
        self._subjects, self._ticked_at = subjects, time.monotonic()
        self._received = {member: last for member, last in self._received.items() if member in subjects}

    def receive(self, payload: bytes) -> None:
        """Record a member's beacon if it is new and genuine. Raise CoreError or DecodeError for a malformed one."""
        beacon = decode(payload, type=Beacon)
        sender, text = beacon.sender, _signed_text(beacon.life, beacon.number)
        is_new = sender in self._subjects and beacon.number > self._received.get(sender, (0, 0.0))[0]
        if is_new and self._keys.verify_signature(text, beacon.signature, beacon.public_key):
            self._received[sender] = beacon.number, time.monotonic()

    def heard_at(self, member: NodeIncarnation) -> float:
        """Return when the member's last beacon has arrived, in monotonic seconds, or 0.0."""
        return self._received.get(member, (0, 0.0))[1]

    # --- on the thread ---

    @property
    def _is_stalled(self) -> bool:
        return bool(self._subjects) and time.monotonic() - self._ticked_at > STALL_SECONDS

    def _watch(self) -> None:
        while not self._stop.wait(CHECK_SECONDS):
            if self._is_stalled:
                asyncio.run(self._run())

    async def _run(self) -> None:
        def report(_: object, reason: str) -> None:
            log.debug("the connection to NATS for signs of life has failed: %s", reason)

        task = asyncio.create_task(stay_connected(self._settings, f"palaver {self._name} beacon", self._send, report))
        while not self._stop.is_set():  # noqa: ASYNC110 (set by another thread)
            await asyncio.sleep(HEARTBEAT_SECONDS)
        await cancel_and_wait(task)

    async def _send(self, client: Client, ended: ConnectionEnd) -> None:
        until = 0.0
        while not ended.done():
            if self._is_stalled:
                until = time.monotonic() + RELINK_SECONDS
            if time.monotonic() < until:
                self._number += 1
                signature = self._keys.sign(_signed_text(self._life, self._number))
                beacon = encode(Beacon(self._keys.public_key, self._life, self._number, signature))
                for subject in self._subjects.values():
                    await client.publish(subject, beacon)
            await asyncio.wait({ended}, timeout=CHECK_SECONDS)
        ended.result()
