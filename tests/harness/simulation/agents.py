"""Simulated workers for agents in a simulated cluster: they register, accept jobs, report, freeze and reconnect."""

import random
from typing import Any

import msgspec

from harness.simulation.nodes import Cluster, ClusterClient, Node
from palaver.admin.requests import AdminRequest
from palaver.features.agents.feature import Agents
from palaver.features.agents.jobs import REPORT_SECONDS
from palaver.node.agents import AgentDispatcher, AttemptQuery, JobOfferRequest
from palaver.protocol.codec import JSON
from palaver.settings import AgentSettings, LiveSettings

STEP = 0.05
"""Interval at which dispatchers and workers act, in seconds."""
SILENT_REPORTS = 6
"""Number of reports without an answer after which a client reconnects."""


class Connection:
    """Connection of a worker or an agent, which reconnects at any node until it is refused."""

    def __init__(self, office: Office, room: str, token: str, number: int = 0) -> None:
        self.number = number
        """Serial number of the job offer that an agent has accepted."""
        self._office = office
        self._room = room
        self._token = token
        self.client: ClusterClient | None = None
        self.has_joined = False
        self.has_ended = False
        self._join: int | None = None
        self._reports: list[int] = []
        """Requests since the last one that was answered."""

    @property
    def is_active(self) -> bool:
        """Whether the participant believes to be in the room."""
        return self.has_joined and self._join is None and self.client is not None and self.client.is_open

    def step(self) -> None:
        """Connect, join or resume, as far as that is possible now."""
        client = self.client
        if client is not None and client.closed is not None:
            self.has_ended = self.has_ended or client.closed[0] >= 4500
            self._join = None
        if self.has_ended:
            return
        if client is None or client.closed is not None:
            self._connect(client if self.has_joined else None)
        elif self._join is not None and self._join in client.replies:
            reply = client.replies.pop(self._join)
            self._join = None
            if "error" in reply:
                self.has_ended = reply["error"]["data"]["retry"] == "never"
                client.lose(1000)
                self.has_joined = False
            else:
                self._take(client, reply["result"])

    def _connect(self, before: ClusterClient | None) -> None:
        office = self._office
        self._reports.clear()
        self.client = client = office.connect_at(office.rng.choice(office.others()))
        resume = {} if before is None else {"resume": {"ticket": before.ticket, "lastSeq": before.seq}}
        self._before = before
        self._join = client.request("join", room=self._room, token=self._token, **resume)

    def _take(self, client: ClusterClient, joined: dict[str, Any]) -> None:
        if self._before is not None and joined.get("resumed"):
            client._catch_up(self._before.seq, joined)
        else:
            client._note(joined)
        self.has_joined = True

    def report(self, **report: Any) -> None:
        """Report, unless the node is silent: then the connection is given up, as clients do after some time."""
        client = self.client
        if not self.is_active or client is None:
            return
        if self._reports and self._reports[0] in client.replies:
            self._reports.clear()
        if len(self._reports) > SILENT_REPORTS:
            client.lose()
        else:
            self._reports.append(client.request("reportAgent", **report))


class SimulatedWorker:
    def __init__(self, office: Office, name: str) -> None:
        self.name = name
        self.is_frozen = False
        self.is_slow = False
        """Whether the worker's agents put off reconnecting."""
        self.agents: dict[str, Connection] = {}
        """Agents by job id."""
        self._office = office
        token = office.token(name, agent=True, hidden=True)
        self.registry = Connection(office, "agents:helper", token)

    def step(self, reports: bool) -> None:
        if self.is_frozen:
            return
        self.registry.step()
        if self.registry.has_joined and self.registry.client is not None:
            for offer in self.registry.client.take("jobOffered"):
                if (running := self.agents.get(offer["job"])) and running.number == offer["number"]:
                    continue  # repeated by a resume
                self.agents[offer["job"]] = Connection(self._office, offer["room"], offer["token"], offer["number"])
                self._office.last_offer = offer
        for job, agent in [*self.agents.items()]:
            if not self.is_slow:
                agent.step()
            if agent.has_ended:
                del self.agents[job]
        if reports:
            running = [{"job": job, "number": agent.number, "state": "starting"} for job, agent in self.agents.items()]
            self.registry.report(jobs=len(self.agents), free=20, offers=running)
            for agent in self.agents.values():
                agent.report()

    def kill(self) -> None:
        """End the process, which closes all of its sockets."""
        for connection in (self.registry, *self.agents.values()):
            if connection.client is not None:
                connection.client.lose()


class Office(Cluster):
    """Cluster with dispatchers, and workers for agents with the name `helper`."""

    def __init__(self, *names: str, workers: int = 3, seed: int = 1, agents: AgentSettings | None = None) -> None:
        self._agents = agents or AgentSettings()
        self.rng = random.Random(seed)
        self.dispatchers: dict[str, AgentDispatcher] = {}
        self.staff: list[SimulatedWorker] = []
        self.callers: list[Connection] = []
        self.last_offer: dict[str, Any] = {}
        self._steps = 0
        super().__init__(*names, seed=seed)
        self.hired = 0
        for _ in range(workers):
            self.hire()

    def start(self, name: str) -> Node:
        node = super().start(name)
        dispatcher = self.dispatchers[name] = AgentDispatcher(
            LiveSettings(msgspec.structs.replace(self.settings, agents=self._agents)),
            node.plane.sessions,
            lambda: self.now,
            lambda: self.now + 1_700_000_000,
            node.router.owner_requests.send_to_owner,
            lambda: node.router.roster.disconnects_until,
        )

        def answer(request: bytes, reply: Any) -> None:
            asked = msgspec.msgpack.decode(request, type=AdminRequest)
            registry = asked.path["room"]
            result: object
            if asked.operation == "getAttempt":
                result = dispatcher.get_attempt(registry, JSON.decode_params(asked.body, AttemptQuery))
            else:
                result = dispatcher.offer(registry, JSON.decode_params(asked.body, JobOfferRequest))
            reply(200, msgspec.json.encode(result))

        node.answer = answer
        return node

    def call(self, room: str, identity: str) -> Connection:
        """Let a caller join a room, who reconnects like any client."""
        caller = Connection(self, room, self.token(identity))
        self.callers.append(caller)
        return caller

    def hire(self) -> SimulatedWorker:
        self.hired += 1
        worker = SimulatedWorker(self, f"worker-{self.hired}")
        self.staff.append(worker)
        return worker

    def fire(self, worker: SimulatedWorker) -> None:
        worker.kill()
        self.staff.remove(worker)

    def request(self, room: str, **options: Any) -> str:
        """Request an agent for an open room. Return the id of the job once it is replicated, as the admin API does."""
        sessions = self.nodes[self.owner(room)].plane.sessions
        job = sessions.features.get(Agents).request(sessions.rooms[room], "helper", **options)
        self.advance(2 * self.tick)
        return job.id

    def active(self, job: str) -> list[SimulatedWorker]:
        """Return the workers that consider themselves assigned to a job and are not frozen."""
        return [
            worker
            for worker in self.staff
            if not worker.is_frozen and job in worker.agents and worker.agents[job].is_active
        ]

    def run(self, seconds: float) -> None:
        """Let nodes, dispatchers and workers act for some time."""
        for _ in range(round(seconds / STEP)):
            self.step()

    def step(self) -> None:
        self._steps += 1
        self.advance(STEP)
        for name, node in self.nodes.items():
            if node.runs and node.router.may_read():
                self.dispatchers[name].tick()
        for caller in self.callers:
            caller.step()
        for worker in [*self.staff]:
            worker.step(reports=self._steps % round(REPORT_SECONDS / STEP) == 0)
        self.pump()
