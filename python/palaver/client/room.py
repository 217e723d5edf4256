"""State of a room at the client, updated from events. Does no I/O."""

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct, convert, field
from msgspec.structs import asdict, astuple, replace

from palaver.client.events import Event
from palaver.client.message_order import in_room_order

MAX_MESSAGE_IDS: Final = 2000
"""Number of message ids that are remembered to detect duplicates. A snapshot has the kept messages and the room's log of 1,024
events; with fewer ids, each of its messages would displace the next one's."""
OWN_PEER: Final = "you"
"""Key that replaces the client's own peer id when two room states are compared, because the id changes with a new session."""
UNANNOUNCED_SOURCES: Final = ("microphone", "camera")
"""Sources that a peer-to-peer participant is assumed to send if it has created no producers."""


class Peer(Struct):
    id: str
    identity: str
    name: str = ""
    """Display name; may be empty."""
    role: str = "participant"
    attributes: dict[str, str] = field(default_factory=dict)
    suspended: bool = False
    """Whether the peer has lost its socket and may return within the grace period."""
    muted: list[str] = field(default_factory=list)
    """Sources without a producer that a moderator has muted. For sources with a producer, see `Producer.paused`."""
    joined_at: int = field(default=0, name="joinedAt")
    """Time of the join, in milliseconds since the Unix epoch."""
    grants: dict[str, Any] = field(default_factory=dict)
    """Grants that differ from the defaults, such as `{"canPublish": False}`. For your own, see `Room.grants`."""

    @classmethod
    def from_wire(cls, wire: Mapping[str, Any]) -> Peer:
        return convert({**wire, "id": wire["peer"]}, cls)


class Producer(Struct):
    id: str
    peer: str
    kind: str
    """Kind of media: audio, video or data."""
    source: str
    """Source: camera, microphone, screen, screenAudio or data."""
    label: str = ""
    paused: bool = False
    """Whether the owner or a moderator has paused the producer."""
    encrypted: bool = False
    """Whether the media are end-to-end encrypted. This client has no key, and cannot subscribe to such a producer."""
    codec: str = ""
    """Codec that the publisher has declared, such as VP9. Empty if unknown."""
    backup_codec: str = field(default="", name="backupCodec")
    """Codec in which subscribers get the video if they cannot decode `codec`. Empty if there is none."""
    metadata: str = ""

    @classmethod
    def from_wire(cls, wire: Mapping[str, Any]) -> Producer:
        return convert(wire, cls)


class Lease(Struct, frozen=True):
    """Named lock of a room, which one participant holds at a time."""

    peer: str
    """Peer id of the holder."""
    number: int
    """Fencing token, greater than that of every earlier holder of the lease."""


class Leases(dict[str, Lease]):
    """Current leases of a room by name."""

    _highest_number = 0
    """Highest fencing token that this client has seen for any lease."""
    is_void: Callable[[str, Lease], bool] | None = None

    def prune(self) -> Leases:
        """Remove the leases that this client may no longer show as its own, although no event has said so yet."""
        for name in [name for name, lease in self.items() if self.is_void and self.is_void(name, lease)]:
            del self[name]
        return self

    def set_holder(self, name: str, peer: str, number: int) -> None:
        self._highest_number = max(self._highest_number, number)
        self[name] = Lease(peer, number)

    def holds(self, name: str, number: int) -> bool:
        """Return whether the fencing token `number` belongs to the current holder of a lease, not to an earlier one.

        An unknown higher number is accepted, because the command may have arrived before the event about the lease.
        """
        known = self.prune().get(name)
        return number > self._highest_number if known is None else number >= known.number

    def replace(self, leases: Mapping[str, Mapping[str, Any]]) -> list[Event]:
        """Replace all leases by those of a snapshot. Return the differences as events."""
        events = []
        for name, old in list(self.items()):
            if name not in leases or leases[name]["number"] != old.number:
                del self[name]
                events.append(Event("leaseEnded", {"name": name, **asdict(old), "reason": "disconnected"}))
        for name, new in leases.items():
            if name not in self:
                self.set_holder(name, new["peer"], new["number"])
                events.append(Event("leaseTaken", {"name": name, **new}))
        return events


class Room:
    """Client-side state of the joined room. `peers` and `producers` contain only the other participants and their producers."""

    def __init__(self, reply: Mapping[str, Any], leases: Leases | None = None) -> None:
        self.peers: dict[str, Peer] = {}
        self.producers: dict[str, Producer] = {}
        self.seatless: dict[str, float] = {}
        """Peers who stay in `peers` although their session has ended, each with the time of its stay, in seconds."""
        self.may_stay: Callable[[str], bool] = lambda peer: False
        """Test whether a peer may stay without a session. Set by `AbsentPeers`."""
        self.own: set[str] = _own_producers(reply)
        """Ids of the client's own producers."""
        self._announced_sources: set[tuple[str, str]] = set()
        """Pairs of a peer id and a track source, such as "camera", for which that peer has ever created a producer."""
        self._message_ids: dict[str, None] = {}
        """Ids of the last messages, used as an ordered set."""
        self._deletions = deque[dict[str, Any]](reply.get("deletions", ()), MAX_MESSAGE_IDS)
        """Deletions of messages that need no further event."""
        self._leases = Leases() if leases is None else leases
        self._set_room_state(reply)
        self._set_members(reply)
        self.leases.replace(reply["room"].get("leases", {}))

    @property
    def leases(self) -> Leases:
        return self._leases.prune()

    def _set_room_state(self, reply: Mapping[str, Any]) -> None:
        self.you = Peer.from_wire(reply["you"])
        self.grants: dict[str, Any] = reply["you"].get("grants", {})
        room = reply["room"]
        self.id: str = room["id"]
        self.epoch: int = room["epoch"]
        self.locked: bool = room["locked"]
        self.mode: str = room.get("lock") or "closed"
        """Mode of the room's lock while `locked` is true: "closed" (joins are refused) or "knock" (a moderator admits guests)."""
        self.max_peers: int | None = room.get("maxPeers")
        self.listed_peers: int | None = room.get("listedPeers")
        self.audience: int = room.get("audience", 0)
        """Number of participants who are counted and not listed in `peers`. May include this client."""
        self.chat: str = room.get("chat", "participants")
        """Group that may chat: everybody, participants (all except observers) or moderators."""
        self.call: str = room.get("call", "node")
        """Kind of call: through the media node (node) or peer-to-peer (p2p)."""
        self.recorded: bool = room.get("recorded", False)
        """Whether the room is being recorded."""
        self.attributes: dict[str, str] = dict(room.get("attributes", {}))
        self.has_data_channels: bool = reply.get("dataChannels", False)
        """Whether the room's media node supports data channels."""
        self.limits: dict[str, int] = dict(reply.get("limits", {}))
        """Limits of the room's node on what the client sends and receives."""
        self.ice_servers: list[dict[str, Any]] = list(reply.get("iceServers", []))

    def _set_members(self, reply: Mapping[str, Any]) -> None:
        own_id = self.you.id
        self.peers = {peer["peer"]: Peer.from_wire(peer) for peer in reply["peers"] if peer["peer"] != own_id}
        self.producers = {p["id"]: Producer.from_wire(p) for p in reply["producers"] if p["peer"] != own_id}
        self._announced_sources |= {(producer.peer, producer.source) for producer in self.producers.values()}

    def resumed(self, reply: Mapping[str, Any]) -> None:
        """Apply the room-level state in the reply to a resume. The replayed events then update peers and producers."""
        self._set_room_state(reply)

    def replace(self, reply: Mapping[str, Any]) -> list[Event]:
        """Apply a complete snapshot. Return the differences as events, so that listeners need no separate code for snapshots."""
        peers, producers, own = self.peers, self.producers, self.own
        before, audience, name = self._state_as_events(), self.audience, self.id
        self._set_room_state(reply)
        self._set_members(reply)
        size = {"size": self.audience, "listed": len(self.peers) + (not reply["you"].get("unlisted"))}
        self._keep_seatless(peers if self.id == name else {}, producers)
        self.own = _own_producers(reply)
        closed = own - self.own if reply.get("resumed") and "producers" in reply["you"] else set()
        deletions = [deletion for deletion in reply.get("deletions", ()) if deletion not in self._deletions]
        self._deletions.extend(deletions)
        changes = [
            *(Event("producerClosed", {"id": id, "peer": self.you.id, "reason": "missed"}) for id in closed),
            *self._member_changes(peers, producers),
            *self.leases.replace(reply["room"].get("leases", {})),
            *self._state_changes(before),
            *([] if self.audience == audience else [Event("audienceSize", size)]),
            *(Event("messagesDeleted", {**deletion, "by": "hidden"}) for deletion in deletions),
            *self.news(reply),
        ]
        return in_room_order(changes, reply)

    def _keep_seatless(self, peers: Mapping[str, Peer], producers: Mapping[str, Producer]) -> None:
        """Add the earlier peers whom a snapshot lacks, if they may stay and their identities have no new session."""
        identities = {peer.identity for peer in self.peers.values()}
        staying = [id for id, peer in peers.items() if peer.identity not in identities and self.may_stay(id)]
        self.seatless = {id: self.seatless.get(id, 0.0) for id in staying}
        self.peers |= {id: replace(peers[id], suspended=True) for id in staying}
        self.producers = {id: p for id, p in producers.items() if p.peer in self.seatless} | self.producers

    def holds_back(self, departure: Event) -> bool:
        """Keep a peer whose session has expired, if the peer may stay. Return whether its `peerLeft` must be held back."""
        peer, has_expired = departure["peer"], departure.get("reason") == "timeout" and not departure.get("unlisted")
        stays = has_expired and peer in self.peers and peer not in self.seatless and self.may_stay(peer)
        if stays:
            self.seatless[peer] = 0.0
        return stays

    def departure_of(self, peer: str, reason: str = "timeout") -> Event:
        """Return the event `peerLeft` that ends the stay of a peer without a session."""
        return Event("peerLeft", {"peer": peer, "reason": reason, "identity": self.peers[peer].identity})

    def news(self, reply: Mapping[str, Any]) -> Iterator[Event]:
        """Yield a `message` event for each stored message in a join reply that this client has not received yet."""
        return (
            Event("message", message) for message in reply.get("messages", ()) if self._remember_message(message["id"])
        )

    def _state_as_events(self) -> dict[tuple[str, str], dict[str, Any]]:
        """Return the current roles, attributes, lock and recording state as event params, keyed by (event name, peer).

        Comparing the results before and after a snapshot gives the events that the client has missed.
        """
        settings = {"attributes": self.attributes, "maxPeers": self.max_peers, "listedPeers": self.listed_peers}
        room: dict[str, Any] = {name: value for name, value in settings.items() if value is not None}
        if self.chat != "participants":
            room["chat"] = self.chat
        lock_event, lock_params = ("roomLocked", {"mode": self.mode}) if self.locked else ("roomUnlocked", {})
        events = {
            ("youRole", OWN_PEER): {"role": self.you.role, "grants": self.grants},
            ("roomUpdated", ""): room,
            (lock_event, ""): lock_params,
            ("recordingStarted" if self.recorded else "recordingEnded", ""): {},
        }
        for id, peer in ((OWN_PEER, self.you), *self.peers.items()):
            events["peerUpdated", id] = {"name": peer.name, "attributes": peer.attributes}
            if id != OWN_PEER:
                events["peerRole", id] = {"role": peer.role, **({"grants": peer.grants} if peer.grants else {})}
        return events

    def _state_changes(self, before: dict[tuple[str, str], dict[str, Any]]) -> Iterator[Event]:
        """Yield an event for each difference from the earlier state `before`. Skip new peers, which `peerJoined` describes."""
        peers = {peer for _, peer in before}
        for (name, peer), params in self._state_as_events().items():
            if peer in peers and before.get((name, peer)) != params:
                peer_param = {"peer": self.you.id if peer == OWN_PEER else peer} if name.startswith("peer") else {}
                # A snapshot does not say who made the change.
                yield Event(name, {**peer_param, **params, "by": "hidden"})

    def _remember_message(self, id: str) -> bool:
        """Remember the id of a received room message, to drop duplicates. Return False if the message was received before."""
        if id in self._message_ids:
            return False
        self._message_ids[id] = None
        if len(self._message_ids) > MAX_MESSAGE_IDS:
            del self._message_ids[next(iter(self._message_ids))]
        return True

    def _member_changes(self, peers: dict[str, Peer], producers: dict[str, Producer]) -> Iterator[Event]:
        unchanged = {
            id
            for id in producers.keys() & self.producers.keys()
            if _is_same_producer(producers[id], self.producers[id])
        }
        for id in producers.keys() - unchanged:
            yield Event("producerClosed", {"id": id, "peer": producers[id].peer, "reason": "missed"})
        for id in peers.keys() - self.peers.keys():
            yield Event("peerLeft", {"peer": id, "reason": "missed", "identity": peers[id].identity})
        for id, peer in self.peers.items():
            if id not in peers:
                yield Event("peerJoined", {"peer": id, **_to_wire(peer), "suspended": False})
            if peer.suspended != (id in peers and peers[id].suspended):
                yield Event("peerSuspended" if peer.suspended else "peerResumed", {"peer": id})
        for id, producer in self.producers.items():
            if id not in unchanged:
                yield Event("producerAdded", _to_wire(producer) | {"id": id})
            elif producer.paused != producers[id].paused:
                name = "producerPaused" if producer.paused else "producerResumed"
                yield Event(name, {"id": id, "peer": producer.peer})
            if id in unchanged and producer.metadata != producers[id].metadata:
                yield Event("producerUpdated", {"id": id, "peer": producer.peer, "metadata": producer.metadata})

    def sent_by(self, peer: str) -> list[str]:
        """Return the ids of a peer's producers."""
        return [id for id, producer in self.producers.items() if producer.peer == peer]

    def replied(self, method: str, params: Mapping[str, Any], result: Mapping[str, Any]) -> None:  # noqa: PLR0912
        """Apply changes that result from the client's own request and for which it gets no event, or only a later one."""
        match method:
            case "createProducer":
                self.own.add(result["id"])
            case "closeProducer":
                self.own.discard(params["id"])
                self.producers.pop(params["id"], None)
            case "sendMessage":
                self._remember_message(result["id"])
            case "updatePeer":
                self.apply(Event("peerUpdated", {"peer": params.get("peer") or self.you.id, **result}))
            case "updateRoom":
                changed = self.attributes | (params.get("attributes") or {})
                self.attributes = {key: text for key, text in changed.items() if text is not None}
                if params.get("maxPeers") is not None:
                    self.max_peers = params["maxPeers"] or None  # 0 removes the limit
                if params.get("listedPeers") is not None:
                    self.listed_peers = params["listedPeers"] or None
                self.chat = params.get("chat") or self.chat
            case "mute" | "unmute" if params["target"] != "self":
                self._apply_mute(params["target"], method == "mute", method == "unmute" or params.get("lasting", True))
            case "pauseProducer" | "resumeProducer" if params["id"] in self.producers:
                self.producers[params["id"]].paused = any(result["paused"].values())
            case "refreshToken":
                self.grants = result.get("grants", self.grants)
            case "setRole":
                if (peer := self.peers.get(params["peer"])) is not None:
                    peer.role = result["role"]
                elif params["peer"] == self.you.id:
                    self.you.role = result["role"]
            case "release" if result["changed"]:
                self.apply(Event("leaseEnded", params))
            case "lockRoom" | "unlockRoom":
                self.locked, self.mode = method == "lockRoom", params.get("mode", "closed")
        if "iceServers" in result:
            self.ice_servers = list(result["iceServers"])

    def _apply_mute(self, target: Mapping[str, Any], is_muted: bool, is_lasting: bool) -> None:
        """Apply the result of this client's mute or unmute of others. Paused producers stay paused until their owners resume."""
        target_peer, target_source, target_producer = target.get("peer"), target.get("source"), None
        if target.get("producer"):
            target_producer = self.producers.get(target["producer"])
            if target_producer is None:
                return
            target_peer, target_source = target_producer.peer, target_producer.source
        exempt = target.get("allExcept") or ()
        sources = [source for source in UNANNOUNCED_SOURCES if is_lasting and target_source in (None, source)]
        for peer in self.peers.values():
            is_exempt = peer.id != target_peer if target_peer else (peer.id in exempt or peer.identity in exempt)
            if is_exempt:
                continue
            self.apply(Event("mediaMuted" if is_muted else "mediaUnmuted", {"peer": peer.id, "sources": sources}))
            for producer in self.producers.values():
                is_target = target_source in (None, producer.source) and target_producer in (None, producer)
                if is_muted and is_target and producer.peer == peer.id:
                    producer.paused = True

    def can_send_message(self, to: Sequence[str] | None) -> bool:
        """Return whether the node will accept a message to these peers, to "moderators" or (None) to everybody.

        A message that will be refused must use the WebSocket, because a data channel has no replies.
        """
        has_receiver = to in (None, "moderators") or any(peer in self.peers or peer == self.you.id for peer in to or ())
        is_open = self.chat != "moderators" or bool(self.grants.get("roomAdmin"))
        return has_receiver and is_open and bool(self.grants.get("canPublishData", True))

    def channel_obstacle(self, peer: str = "") -> str:
        """Return which missing grant of this client, or of a peer, forbids channels. Return an empty string if there is none.

        SCTP has no directions, so the node allows a section for data only if both sides may send and receive.
        """
        other = self.peers.get(peer)
        for who, grants in ((self.you, self.grants), *([(other, other.grants)] if other else [])):
            if who.role == "observer" or grants.get("hidden") or not grants.get("canPublishData", True):
                return f"{who.identity} lacks the grant canPublishData"
            if not grants.get("canSubscribe", True):
                return f"{who.identity} lacks the grant canSubscribe"
        return ""

    def may_send(self, peer: str, source: str) -> bool:
        """Return whether a peer may send a track source, such as "camera", in a peer-to-peer call.

        Observers may not. A source that ever had a producer needs an unpaused one; any other source must not be muted.
        """
        known = self.peers.get(peer)
        if known is None or known.role == "observer":
            return False
        if (peer, source) not in self._announced_sources:
            return source not in known.muted
        return self.has_unpaused(peer, source)

    def has_unpaused(self, peer: str, source: str) -> bool:
        """Return whether a peer has a producer of this source that is not paused."""
        return any(not self.producers[id].paused for id in self.sent_by(peer) if self.producers[id].source == source)

    def apply(self, event: Event) -> bool:  # noqa: PLR0912
        """Update the state from an event.

        Ignore events about unknown objects. Return False for a duplicate message, which can occur after a network
        partition.
        """
        peer = self.you if event.get("peer") == self.you.id else self.peers.get(event.get("peer", ""))
        producer = self.producers.get(event.get("id", ""))
        match event.name:
            case "peerJoined" if event["peer"] != self.you.id:
                self.peers[event["peer"]] = Peer.from_wire(event.params)
            case "peerLeft":
                self.peers.pop(event["peer"], None)
                self.seatless.pop(event["peer"], None)
                self._announced_sources = {entry for entry in self._announced_sources if entry[0] != event["peer"]}
                self.producers = {id: p for id, p in self.producers.items() if p.peer != event["peer"]}
            case "peerSuspended" | "peerResumed" if peer is not None:
                peer.suspended = event.name == "peerSuspended"
            case "peerRole" if peer is not None:
                peer.role, peer.grants = event["role"], dict(event.get("grants", {}))
            case "peerUpdated" if peer is not None:
                peer.name, peer.attributes = event.get("name", ""), dict(event.get("attributes", {}))
            case "mediaMuted" if peer is not None:
                peer.muted = [*dict.fromkeys([*peer.muted, *event.get("sources", ())])]
            case "mediaUnmuted" if peer is not None:
                peer.muted = [source for source in peer.muted if source not in event.get("sources", ())]
            case "transportOffer" | "transportAnswer" if event["from"] in self.peers:
                self.peers[event["from"]].muted = list(event.get("muted", ()))
            case "message":
                return self._remember_message(event["id"])
            case "roomUpdated":
                self.attributes, self.max_peers = dict(event.get("attributes", {})), event.get("maxPeers")
                self.listed_peers, self.chat = event.get("listedPeers"), event.get("chat", "participants")
            case "messagesDeleted":
                self._deletions.append({key: event[key] for key in ("identity", "until", "id") if key in event.params})
            case "audienceSize":
                self.audience = event["size"]
            case "producerAdded" if event["peer"] != self.you.id:
                self.producers[event["id"]] = Producer.from_wire(event.params)
                self._announced_sources.add((event["peer"], event["source"]))
            case "producerUpdated" if producer is not None:
                producer.metadata = event.get("metadata", "")
            case "producerClosed":
                self.producers.pop(event["id"], None)
                self.own.discard(event["id"])
            case "producerPaused" | "producerResumed" if producer is not None:
                producer.paused = event.name == "producerPaused"
            case "leaseTaken":
                self.leases.set_holder(event["name"], event["peer"], event["number"])
            case "leaseEnded" if lease := self.leases.get(event["name"]):
                if event.get("number") in (None, lease.number):
                    del self._leases[event["name"]]
            case "roomLocked" | "roomUnlocked":
                self.locked, self.mode = event.name == "roomLocked", event.get("mode", "closed")
            case "recordingStarted" | "recordingEnded":
                self.recorded = event.name == "recordingStarted"
            case "youRole":
                self.you.role, self.grants = event["role"], event.get("grants", {})
        return True


def _own_producers(reply: Mapping[str, Any]) -> set[str]:
    return {producer["id"] for producer in reply["you"].get("producers", ())}


def _is_same_producer(old: Producer, new: Producer) -> bool:
    """Return whether two producers with the same id are the same one. Clients choose ids and may reuse them."""
    return (old.peer, old.kind, old.source, old.encrypted) == (new.peer, new.kind, new.source, new.encrypted)


def _to_wire(entity: Peer | Producer) -> dict[str, Any]:
    return {
        name: value
        for name, value in zip(entity.__struct_encode_fields__, astuple(entity), strict=True)
        if name != "id"
    }
