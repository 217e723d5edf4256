"""Tables of the calls that the benchmark times, in their order. A step may use values that an earlier step has left."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from google.protobuf import json_format, message_factory
from livekit.protocol import agent_dispatch, egress, ingress, room

from benches.interfaces.deployment import FOLLOWERS, METADATA, Deployment, Person, for_each, new_name
from benches.program import WorkMissing
from harness.clients.operator import OPERATOR
from palaver.cli.app import COMMANDS
from palaver.doors.livekit.ids import track_sid

TENFOLD: Final = 10
"""Growth of a job that covers all rooms, or all people of the large room."""
LIVEKIT_METHODS: Final = {
    method.name: method
    for module in (room, agent_dispatch, egress, ingress)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
LEFT_OUT: Final = {
    "need recorded media": ("downloadRecording", "retryRecording", "deleteRecording", "record", "mix", "bot"),
    "need a failed agent or member, or an authority": ("retryAgent", "forceLeave", "force-leave", "putCredentials", "cluster"),
    "needs a client of LiveKit": ("PerformRpc",),
    "is a benchmark": ("bench",),
    "call no running node": ("dev", "serve", "token", "schema", "simulate", "check-config", "default-config", "config-doc",
                             "env-doc", "version"),
}  # fmt: skip
"""Operations, methods and commands without a step, by reason."""


class Site:
    """Deployment with the names of its contents."""

    def __init__(self, deployment: Deployment, size: int) -> None:
        self.deployment, self.size = deployment, size
        self.rooms = [new_name() for _ in range(size)]
        self.values = {"large": new_name(), "small": self.rooms[0], "node": deployment.nodes[-1].where["nodeId"]}
        """Texts that replace `$name` in a step, and fill the parameters of its path."""
        self.guest: Person

    def fill(self, template: Any) -> Any:
        """Return a template with values in place of their names. `$new` is a new name, which then is `$it`."""
        match template:
            case dict():
                return {key: self.fill(value) for key, value in template.items()}
            case list() | tuple():
                return [*map(self.fill, template)]
            case "$new":
                self.values["it"] = new_name()
                return self.values["it"]
            case str() if template.startswith("$"):
                return self.values[template[1:]]
        return template


Action = Callable[[Site], Awaitable[object]]


class Step(NamedTuple):
    interface: str
    name: str
    """Operation, method or command, and the case after a comma."""
    run: Action
    job: int = 1
    """Factor by which the necessary work is greater at the tenfold size."""


def admin(name: str, room: str = "", job: int = 1, /, keep: str = "", at: str = "admin API", **fields: Any) -> Step:
    """Return a call of the admin API. The id in the result becomes the value `keep`."""

    async def run(site: Site) -> None:
        values = {**site.values, "room": site.fill(room)}
        result = await site.deployment.admin(name.partition(",")[0], values, site.fill(fields))
        if keep:
            site.values[keep] = result.get(keep, result)["id"]

    return Step(at, name, run, job)


def console(name: str, room: str = "", job: int = 1, /, **query: Any) -> Step:
    return admin(name, room, job, at="console", **query)


def livekit(encoding: str, label: str, job: int = 1, keep: str = "", /, **fields: Any) -> Step:
    """Return a call of LiveKit's server API. The result's field `keep` becomes the value of that name."""
    method = LIVEKIT_METHODS[label.partition(",")[0]]

    async def run(site: Site) -> None:
        body = await site.deployment.twirp(method, encoding.lower(), site.fill(fields))
        if keep:
            kind = message_factory.GetMessageClass(method.output_type)
            result = json_format.Parse(body, kind()) if encoding == "JSON" else kind.FromString(body)
            site.values[keep] = getattr(result, keep)

    return Step(f"LiveKit, {encoding}", label, run, job)


def command(name: str, *arguments: str, job: int = 1) -> Step:
    return Step(
        "palaver", name, lambda site: site.deployment.command(name.partition(",")[0], *site.fill(arguments)), job
    )


def page(path: str) -> Step:
    return Step("side port", path, lambda site: site.deployment.fetch("GET", site.deployment.node.http + path))


def repeated(step: Step, name: str, share: float) -> Step:
    """Return a step that runs `step` for a share of the rooms, each of which is `$each` in turn."""

    async def run(site: Site) -> None:
        def run_for(room: str) -> Awaitable[object]:
            site.values["each"] = room
            return step.run(site)

        await for_each(site.rooms[: max(1, int(site.size * share))], run_for)

    return step._replace(name=f"{step.name}, {name}", run=run, job=TENFOLD)


def join(name: str, room: str, job: int = 1) -> Step:
    """Return the join of a person, who becomes `$identity`, `$peer`, `$track` and its `$sid`."""

    async def run(site: Site) -> None:
        guest = site.guest = await site.deployment.join(site.fill(room))
        site.values |= {
            "identity": guest.identity,
            "peer": guest.peer,
            "track": guest.track,
            "sid": track_sid(guest.track),
        }

    return Step("protocol", name, run, job)


async def join_call(site: Site) -> None:
    room = site.values["each"]
    for _ in range(4):
        await site.deployment.join(room)


async def refuse_join(site: Site) -> None:
    with suppress(WorkMissing):
        await site.deployment.join(site.values["each"], token=new_name())


async def subscribe_topic(site: Site) -> None:
    url = site.deployment.node.url.replace("/v1", "/y-webrtc")
    person = Person(await site.deployment.http.ws_connect(url, origin="https://app.example"))
    site.deployment.people.append(person)
    await person.socket.send_json({"type": "subscribe", "topics": [new_name()]})


async def deliver_webhooks(site: Site) -> None:
    """Cause a burst of events in different rooms and in one room, and wait for their webhooks."""
    deployment, rooms = site.deployment, site.rooms[: site.size // 20]
    await for_each(rooms, lambda room: deployment.admin("openRoom", {"room": room}, {"attributes": ATTRIBUTES}))
    for _ in range(visitors := site.size // 200):
        await (await deployment.join(rooms[0])).call("leave")
    await deployment.receiver.wait_for_events(taken=len(rooms) + 4 * visitors)  # a join, a track, and their ends


async def stream_events(site: Site) -> None:
    url = f"{site.deployment.node.http}/v1/events/stream?cluster=true"
    async with site.deployment.http.get(url, headers=OPERATOR) as stream:
        await stream.content.readuntil(b"id: ")
        await site.deployment.admin("openRoom", {"room": new_name()}, {})
        await stream.content.readuntil(b"event: room_started")


def client_steps(language: str) -> Iterator[Step]:
    async def enter(site: Site) -> None:
        identity = site.values["follower"] = new_name()
        node = site.deployment.node
        await site.deployment.tell(language, "join", node.url, node.token(identity), site.values["large"])

    async def follow(site: Site) -> None:
        for _ in range(10):
            await (await site.deployment.join(site.values["large"])).call("leave")
        await site.deployment.tell(language, "receive", 20)

    async def receive(site: Site) -> None:
        message = {"topic": "chat", "data": json.loads(METADATA), "identities": [site.values["follower"]]}
        room, count = {"room": site.values["large"]}, site.size // 20
        sending = for_each(range(count), lambda _: site.deployment.admin("sendMessage", room, message))
        await asyncio.gather(sending, site.deployment.tell(language, "receive", count))

    async def send(site: Site) -> None:
        await site.deployment.tell(language, "send", site.size // 20, json.loads(METADATA), site.guest.peer)

    yield Step(language, "join, large room", enter, TENFOLD)
    yield Step(language, "follow ten visitors, large room", follow)
    yield Step(language, "receive a burst", receive, TENFOLD)
    yield Step(language, "send a burst", send, TENFOLD)
    yield Step(language, "leave, large room", lambda site: site.deployment.tell(language, "leave"))


ATTRIBUTES: Final = {"lk.metadata": METADATA, "tenant": "Ærø Fjernundervisning"}
PERSON: Final = {"room": "$large", "identity": "$identity"}
INGRESS: Final = {"input_type": "WHIP_INPUT", "participant_identity": "$new", "participant_metadata": METADATA}
FILES: Final = [{"filepath": "{room_id}-{time}.mp4"}]
FILLING: Final = (
    repeated(admin("openRoom", "$each", attributes=ATTRIBUTES, waitS=3600), "all rooms", 1),
    repeated(Step("protocol", "join", join_call), "all calls", 1 / 40),
    repeated(join("join", "$large"), "all of the large room", 1 / 20)._replace(job=TENFOLD**2),
    repeated(Step("protocol", "join", refuse_join), "all refused people", 1 / 100),
    repeated(Step("y-webrtc", "subscribe", subscribe_topic), "all clients", 1 / 20),
    repeated(admin("prepareRoom", id="$new", attributes=ATTRIBUTES), "all prepared rooms", 1 / 10),
    repeated(admin("ban", identity="$new", room="$each", reason=METADATA[:60]), "all bans", 1 / 10),
    repeated(admin("createInvitation", "$each", name="Gäste"), "all invitations", 1 / 10),
    repeated(admin("createInvitation", "$large", name="Gäste"), "all of the large room", 1 / 200),
    repeated(admin("requestAgent", "$each", agent="Übersetzer", metadata=METADATA), "all agents", 1 / 100),
    repeated(livekit("Protobuf", "CreateIngress", room_name="$each", **INGRESS), "all ingresses", 1 / 20),
)
"""Steps that run once, and give the nodes their contents."""


def livekit_steps(encoding: str) -> Iterator[Step]:
    yield livekit(encoding, "ListRooms", TENFOLD)
    yield livekit(encoding, "ListRooms, one name", names=["$small"])
    yield livekit(encoding, "ListParticipants, large room", TENFOLD, room="$large")
    yield livekit(encoding, "UpdateRoomMetadata, large room", TENFOLD, room="$large", metadata="$new")
    yield livekit(encoding, "SendData, large room", TENFOLD, room="$large", data="/+8A" * 256, topic="überall")
    yield join(f"join, large room, before {encoding}", "$large", TENFOLD)
    yield livekit(encoding, "GetParticipant, large room", **PERSON)
    yield livekit(encoding, "UpdateParticipant, large room", TENFOLD, metadata="$new", **PERSON)
    yield livekit(encoding, "MutePublishedTrack, large room", TENFOLD, track_sid="$sid", muted=True, **PERSON)
    yield livekit(encoding, "UpdateSubscriptions, large room", track_sids=["$sid"], **PERSON)
    yield livekit(encoding, "RemoveParticipant, large room", TENFOLD, **PERSON)
    yield livekit(encoding, "CreateRoom", name="$new", metadata=METADATA)
    yield livekit(encoding, "CreateDispatch", 1, "id", room="$it", agent_name="Übersetzer", metadata=METADATA)
    yield livekit(encoding, "ListDispatch", room="$it")
    yield livekit(encoding, "DeleteDispatch", room="$it", dispatch_id="$id")
    yield livekit(encoding, "ListEgress")
    yield livekit(encoding, "DeleteRoom", room="$it")
    yield join(f"join, before {encoding}", "$new")
    yield livekit(encoding, "MoveParticipant", room="$it", identity="$identity", destination_room="$small")
    yield livekit(encoding, "CreateIngress", 1, "ingress_id", room_name="$small", **INGRESS)
    yield livekit(encoding, "UpdateIngress", ingress_id="$ingress_id", name="$new")
    yield livekit(encoding, "ListIngress", TENFOLD)
    yield livekit(encoding, "ListIngress, one room", room_name="$small")
    yield livekit(encoding, "DeleteIngress", ingress_id="$ingress_id")


def recording_steps(encoding: str) -> Iterator[Step]:
    yield livekit(encoding, "CreateRoom, to record", name="$new")
    yield livekit(encoding, "StartRoomCompositeEgress", 1, "egress_id", room_name="$it", file_outputs=FILES)
    yield livekit(encoding, "StopEgress", egress_id="$egress_id")
    yield livekit(encoding, "StartEgress", room_name="$it", template={}, outputs=[{"file": FILES[0]}])
    yield admin(f"stopRecording, after {encoding}", "$it")


REQUESTS: Final = (
    *map(page, ("/livez", "/readyz", "/metrics", "/config.json", "/console")),
    *map(admin, ("openapi", "getNode", "listNodes", "listRooms", "listSessions", "listBans", "listEvents", "listMixes")),
    *map(admin, ("getCluster", "listMembers", "getMember", "getRtt", "getReachability", "getDiagnostics")),
    *map(admin, ("listClusterEvents", "listRefusals", "listRelayClients")),
    admin("listRooms, page of 1,000", limit=1000),
    admin("listSessions, page of 1,000", "", TENFOLD, limit=1000),
    admin("listBans, page of 1,000", "", TENFOLD, limit=1000),
    admin("listEvents, page of 1,000", limit=1000),
    admin("prepareRoom", id="$new", attributes=ATTRIBUTES),
    admin("updateRoom, prepared", "$it", maxPeers=12),
    admin("openRoom", "$it"),
    admin("requestAgent", "$it", keep="job", agent="Übersetzer", metadata=METADATA),
    admin("listAgents", "$it"),
    admin("dismissAgent", "$it"),
    admin("listRecordings", "$it"),
    admin("closeRoom", "$it"),
    admin("ban", keep="ban", identity="$new", reason="Spam, wiederholt"),
    admin("liftBan"),
    admin("createInvitation, large room", "$large", keep="invitation", role="moderator"),
    admin("listInvitations, large room", "$large", TENFOLD),
    admin("revokeInvitation, large room", "$large"),
    admin("getRoom", "$small"),
    admin("getRoomLog", "$small"),
    admin("listParticipants, large room", "$large"),
    admin("updateRoom, large room", "$large", TENFOLD, attributes={"topic": "$new"}),
    admin("sendMessage, large room", "$large", TENFOLD, topic="chat", data=METADATA),
    admin("lockRoom, large room", "$large", TENFOLD),
    admin("unlockRoom, large room", "$large", TENFOLD),
    join("join, large room", "$large", TENFOLD),
    admin("updatePeer, large room", "$large", TENFOLD, attributes={"mood": "$new"}),
    admin("updateSubscriptions, large room", "$large", unsubscribe=["$track"]),
    admin("mute, large room", "$large", TENFOLD, target={"peer": "$peer"}),
    admin("unmute, large room", "$large", TENFOLD, target={"peer": "$peer"}),
    *(step for language in FOLLOWERS for step in client_steps(language)),
    admin("kickUser, large room", "$large", TENFOLD, peer="$peer", ban={}),
    join("join", "$new"),
    Step("admin API", "moveParticipant", lambda site: site.deployment.admin(
        "moveParticipant", {**site.values, "room": site.values["it"]}, {"room": new_name()})),
    Step("console", "streamEvents", stream_events),
    *(console(f"listRooms, by {order}", cluster="true", limit=200, order=order) for order in ("name", "people", "newest")),
    console("listRooms, search", "", TENFOLD, cluster="true", limit=200, order="people", search="GRÖSSE"),
    console("listNodes", cluster="true", limit=1000),
    console("listBans", limit=200),
    console("listRefusals", cluster="true", limit=50),
    console("listRelayClients, search", "", TENFOLD, cluster="true", limit=50, search="nobody"),
    console("getRoom, large room", "$large"),
    console("listParticipants, large room", "$large", TENFOLD, limit=1000),
    console("getRoomLog, large room", "$large", TENFOLD, limit=1000),
    console("getRoomLog, quality in the large room", "$large", quality="true"),
    *livekit_steps("JSON"),
    *livekit_steps("Protobuf"),
)  # fmt: skip
"""Steps that run in every round."""
ENDING: Final = (
    Step("none", "five idle seconds", lambda site: asyncio.sleep(5)),
    *map(command, ("members", "rtt", "reachability", "health", "doctor")),
    command("rooms", job=TENFOLD),
    command("rooms, large room", "$large", job=TENFOLD),
    command("rooms, history", "$large", "--history"),
    command("agents", job=TENFOLD),
    command("top", "--once", "--every", "0.1"),
    command("monitor", "--no-follow"),
    command("invite", "$small", "--page", "https://meet.example"),
    *recording_steps("JSON"),
    *recording_steps("Protobuf"),
    admin("startRecording", "$it"),
    admin("mute, all of the large room", "$large", TENFOLD**2, target={"allExcept": []}),
    admin("unmute, all of the large room", "$large", TENFOLD**2, target={"allExcept": []}),
    admin("closeRoom, large room", "$large", TENFOLD),
    admin("drain", "", TENFOLD, deadlineS=3600),
    admin("undrain"),
    command("leave", job=TENFOLD),
)
"""Steps that run once, because they are slow or cannot be undone. `palaver leave` stands for `leaveCluster`."""
WEBHOOKS: Final = {
    name: Step("webhooks", f"burst, format {name}", deliver_webhooks, TENFOLD) for name in ("palaver", "livekit")
}
"""Step for each value of `webhooks.format`, which runs at new nodes."""


async def check_coverage(deployment: Deployment) -> None:
    """Raise WorkMissing if the node has an operation, a method of LiveKit or a command that no table names."""
    named = {step.name.partition(",")[0] for step in (*FILLING, *REQUESTS, *ENDING)}
    named.update(["leaveCluster"], *LEFT_OUT.values())
    missing = {*deployment.routes, *COMMANDS} - named
    for name in LIVEKIT_METHODS.keys() - named:
        try:
            await deployment.twirp(LIVEKIT_METHODS[name], "protobuf", {})
        except WorkMissing as refusal:
            if "unimplemented" in str(refusal):
                continue
        missing.add(name)
    if missing:
        raise WorkMissing(f"benches/interfaces/steps.py has no step for {', '.join(sorted(missing))}")
