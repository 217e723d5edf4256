"""Simulated participants in calls over media nodes, in virtual time. Like real clients, they recover from failures."""

from typing import Any

from harness.simulation.nodes import ConnectionBroken, MediaCluster
from harness.simulation.plane import SDP, Refusal


class SimulatedParticipant:
    """Participant who sends a camera and receives those of all others."""

    def __init__(self, cluster: MediaCluster, node: str, identity: str) -> None:
        self.cluster, self.identity = cluster, identity
        self.camera = f"{identity}-camera"
        self.cuts = 0
        """Number of failed connections."""
        self._generation = 0
        self._begin()
        self._join(node)

    def _begin(self) -> None:
        self._answers: dict[str, str] = {}
        """Node that answered the last offer, by transport."""
        self._offers: dict[int, str] = {}
        self._wanted = {"send"}
        self._watched: set[str] = set()

    def _join(self, node: str) -> None:
        """Join the room. If that fails, `process_messages` tries again."""
        self.client = client = self.cluster.connect_at(node)
        try:
            client.join(token=self.cluster.token(self.identity))
            self.peer = client.peer
            self._begin()
            self._publish_camera()
        except Refusal, ConnectionBroken:
            client.lose()

    def _publish_camera(self) -> None:
        self.client.call("createProducer", id=self.camera, transport="send", kind="video", source="camera")

    def offer(self, transport: str) -> int:
        self._generation += 1
        request = self.client.request(
            "sdpOffer", transport=transport, direction=transport, sdp=SDP, generation=self._generation
        )
        self._offers[request] = transport
        return request

    def process_messages(self) -> None:
        """Handle received messages, and send the requests that follow from them."""
        if self.client.closed is not None:
            self._resume_or_join()
        if self.client.closed is not None:
            return
        for request in [each for each in self._offers if each in self.client.replies]:
            transport, reply = self._offers.pop(request), self.client.replies.pop(request)
            if "error" in reply:
                self._wanted.add(transport)
            else:
                self._answers[transport] = node_of(reply["result"]["sdp"])
        failed = {each["transport"] for each in self.client.take("transportState") if each["state"] == "failed"}
        self.cuts += bool(failed)
        self._wanted |= failed
        if self._subscribe_to_new():
            self._wanted.add("recv")
        for transport in sorted(self._wanted):
            self.offer(transport)
        self._wanted.clear()

    def is_connected(self, transport: str, node: str) -> bool:
        return self._answers.get(transport) == node

    def _subscribe_to_new(self) -> bool:
        """Subscribe to new cameras. Return whether there are any."""
        rooms = (node.plane.sessions.rooms.get("room") for node in self.cluster.nodes.values() if node.runs)
        room = next(filter(None, rooms), None)
        if room is None:  # a successor is about to take over
            return False
        cameras = {each.id for each in room.media.producers} - {self.camera}
        self._watched &= cameras
        fresh = sorted(cameras - self._watched)
        for each in fresh:
            self.client.request(
                "createConsumer", id=f"{self._generation} {each}", producer=each, transport="recv", paused=False
            )
        self._watched |= cameras
        return bool(fresh)

    def _resume_or_join(self) -> None:
        """Resume the session, or join again if it has expired."""
        node = next(name for name, node in self.cluster.nodes.items() if node.runs)
        again = self.cluster.connect_at(node, bearer=self.cluster.token(self.identity))
        self._wanted.update(self._offers.values())
        self._offers.clear()
        try:
            reply = again.resume(self.client)
            self.client = again
            if self.camera not in {each["id"] for each in reply["you"]["producers"]}:  # lost in a partition
                self._publish_camera()
        except ConnectionBroken:
            return
        except Refusal as refused:
            again.lose()
            if refused.reason in ("not_found", "session_ended"):
                self._join(node)


def node_of(answer: str) -> str:
    return answer.rpartition("s=")[2].strip()


class SimulatedMeeting:
    def __init__(self, cluster: MediaCluster) -> None:
        self.cluster = cluster
        self.people: dict[str, SimulatedParticipant] = {}

    def join(self, identity: str, node: str) -> SimulatedParticipant:
        person = self.people[identity] = SimulatedParticipant(self.cluster, node, identity)
        return person

    def leave(self, identity: str) -> None:
        self.people.pop(identity).client.call("leave")

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * 10)):
            self.cluster.advance(0.1)
            for each in self.people.values():
                each.process_messages()

    @property
    def cuts(self) -> int:
        return sum(each.cuts for each in self.people.values())

    @property
    def video_pairs(self) -> set[tuple[str, str]]:
        """Pairs of peers (receiver, sender) with flowing video."""
        people = {each.peer: each for each in self.people.values()}
        return {
            (to.peer, by.peer)
            for engine in self._engines()
            for to, by in engine.seen
            if all(at.peer in people and people[at.peer].is_connected(at.transport, at.node) for at in (to, by))
        }

    @property
    def all_pairs(self) -> set[tuple[str, str]]:
        peers = [each.peer for each in self.people.values()]
        return {(a, b) for a in peers for b in peers if a != b}

    @property
    def media_nodes(self) -> set[str]:
        """Nodes that carry media."""
        return {each.node for each in self._engines() if each.connected}

    def _engines(self) -> list[Any]:
        return [
            node.engine for node in self.cluster.nodes.values() if (node.runs or node.is_loop_stalled) and node.engine
        ]
