"""Metrics of a node, from the counters of its parts."""

import platform
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cache
from itertools import product
from typing import TYPE_CHECKING, Any, Final, get_args

from palaver.admin.relay_clients import Door
from palaver.base.version import VERSION, build
from palaver.cluster import ClusterMember
from palaver.core import Status
from palaver.core.events import Member
from palaver.doors.relay.socket import RelayContext
from palaver.gateway import ClientGateway
from palaver.node.agents import AgentDispatcher
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.expiry import find_expiries
from palaver.node.membership import Membership
from palaver.node.overload import CAUSES, OverloadMonitor
from palaver.observe import LoopLag, Metric, MetricSource, counters, gauges
from palaver.observe.connection_outcomes import Outcome, Path
from palaver.observe.load import LoadMeter
from palaver.protocol.errors import REASONS
from palaver.records.record_kinds import KINDS
from palaver.settings import Settings
from palaver.signaling.join_queue import JoinKind
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.router import NATIVE_METHODS

if TYPE_CHECKING:
    from palaver.core._native import TurnStats
    from palaver.http import SidePortHttpServer
    from palaver.media import EmbeddedMediaNode
    from palaver.node.wiring import NodeParts

STATUSES: tuple[Status, ...] = ("alive", "suspect", "unreachable", "dead", "left", "banned")
SIZE_HELP: Final = "Number of active members, alive or unreachable, including this node."
GOSSIP_COUNTER_HELP: Final = {
    "cpu_seconds": "CPU time of the native gossip thread, in seconds.",
    "heartbeats": "Heartbeats received from members, counted at most once a second for each.",
    "suspicions": "Number of times that a member was suspected to have failed.",
    "received": "Datagrams and TCP messages received.",
    "refused": "Received messages that were rejected without any effect.",
    "throttled": "Messages rejected unread, because their source had sent too many invalid signatures.",
    "bad_signatures": "Invalid signatures received.",
    "received_bytes": "Bytes of datagrams received.",
    "sent": "Datagrams sent.",
    "sent_bytes": "Bytes of datagrams sent.",
    "unsent": "Datagrams that could not be sent because the buffer was full or there was no route.",
    "streams": "Messages sent over TCP.",
    "stream_bytes": "Bytes of messages sent over TCP.",
    "streams_received": "Complete messages received over TCP.",
    "streams_failed": "TCP messages that failed: refused, timed out, or too many at once.",
    "connections_dropped": "TCP connections closed before a message was complete, or to make room for others.",
    "probes": "Probes begun.",
    "probes_failed": "Probes without an answer, direct or indirect.",
    "accusations": "Members that this node has reported as failed, in signed accusations.",
    "refutations": "Accusations against this node that it has refuted.",
    "syncs": "Synchronizations started because the views of two members differed.",
    "records": "Member records that changed the view of this node.",
    "batches": "Batches of broadcasts and messages sent to members, including repeated ones.",
    "broadcasts_lost": "Broadcasts lost because this node read too slowly or was unreachable.",
    "log_bytes_lost": "Bytes of the membership log lost because the disk was too slow or failed.",
}


def metric_sources(node: NodeParts) -> dict[str, MetricSource]:
    """Return the metric sources of all parts that the node has, by name."""
    cluster, rooms, reachability = node.cluster, node.rooms, node.plane.streams.reachability
    moves = "Participants of this node's rooms that have left a media node from which they heard nothing."
    sources: dict[str, MetricSource] = {
        "gateway": lambda: gateway_metrics(node.gateway),
        "signaling": lambda: signaling_metrics(node.plane),
        "anonymous": lambda: anonymous_metrics(node.plane),
        "relay": lambda: relay_metrics(node.doors.relay.context),
        "records": lambda: record_metrics(node.plane),
        "media": lambda: media_metrics(node.media.engine),
        "connections": lambda: [connection_outcomes(node), *counters("media", {"moves": (reachability.moves, moves)})],
        "agents": lambda: agent_metrics(node.doors.agents),
        "node": lambda: [*node_metrics(node.runtime.lag, node.runtime.drain_state.is_on), build_info()],
        "load": lambda: load_metrics(node.runtime.load, node.live.tree),
        "overload": lambda: overload_metrics(node.runtime.overload, node.plane),
    }
    if node.live.turn.enabled:
        sources["turn"] = lambda: turn_metrics(node.clients.turn.stats)
    if node.signaling.spans is not None:
        sources["tracing"] = node.signaling.spans.metrics
    if isinstance(cluster, ClusterMember):
        sources["cluster"] = lambda: cluster_metrics(cluster)
    elif cluster is not None:
        sources["cluster"] = lambda: nats_metrics(cluster)
    if rooms is not None:
        sources["rooms"] = lambda: room_metrics(rooms)
    if node.events.webhooks is not None:
        sources["webhooks"] = node.events.webhooks.metrics
    return sources


def side_port_sources(node: NodeParts, side_port: SidePortHttpServer) -> dict[str, MetricSource]:
    """Return the further sources that read the side port, which is created from those of `metric_sources`."""
    return {
        "http": side_port.metrics,
        "attention": lambda: [*node.runtime.health.metrics(), certificate_expiries(node, side_port)],
    }


def gateway_metrics(gateway: ClientGateway) -> list[Metric]:
    counts = gateway.counters
    levels = {
        "connections": (counts.connections_open, "Number of open WebSockets."),
        "half_open": (counts.half_open, "Number of sockets that have not finished their handshake."),
        "queued_bytes": (gateway.table.queued_bytes(), "Bytes queued for clients."),
    }
    totals = {
        "connections_accepted": (counts.connections_total, "WebSockets opened since the start."),
        "accept_pauses": (
            gateway.pauses,
            "Number of times that the process stopped accepting sockets because it was out of file descriptors.",
        ),
        "received_bytes": (counts.bytes_in, "Payload bytes received in data frames of clients."),
        "sent_bytes": (
            counts.bytes_out,
            "Bytes written to WebSockets, including frame headers and handshake responses.",
        ),
        "received_messages": (counts.messages_in, "Complete messages received from clients."),
        "sent_messages": (counts.messages_out, "Messages queued for clients."),
        "shed_messages": (counts.messages_shed, "Droppable messages discarded for clients that read too slowly."),
        "slow_readers": (
            counts.slow_readers,
            "Number of times that a client's queue exceeded gateway.outbox_shed_bytes.",
        ),
        "handler_errors": (
            counts.handler_errors,
            "Internal errors while handling a message. The client is disconnected with 1011.",
        ),
        "steered_sockets": (
            counts.sockets_steered,
            "Sockets passed to the worker of their room before their request was answered.",
        ),
        "late_moved_sockets": (
            counts.sockets_moved_late,
            "WebSockets passed to the worker of their room only when they joined, which costs more CPU.",
        ),
    }
    return [
        *gauges("gateway", levels),
        *counters("gateway", totals),
        _labelled_counter("gateway_closes", "Closed connections by close code.", counts.closes, "code"),
        _labelled_counter("gateway_refused_handshakes", "Refused upgrades by HTTP status.", counts.refused, "status"),
        _labelled_counter("gateway_tls_handshakes", "TLS handshakes, full or resumed.", counts.tls_handshakes, "kind"),
    ]


def turn_metrics(stats: TurnStats | None) -> list[Metric]:
    if stats is None:
        return []
    allocations: dict[tuple[str, ...], float] = {(name,): count for name, count in stats["allocations"].items()}
    totals = {
        "bindings": (stats["bindings"], "STUN Binding requests answered."),
        "cpu_seconds": (stats["busy_seconds"], "CPU time of the TURN server's thread, in seconds."),
    }
    return [
        Metric("turn_allocations", "gauge", "Number of TURN allocations by transport.", allocations, ("protocol",)),
        *gauges("turn", {"half_open": (stats["half_open"], "Number of TURN connections without an allocation.")}),
        *counters("turn", totals),
        _labelled_counter("turn_allocated", "TURN allocations made since the start.", stats["allocated"], "protocol"),
        _labelled_counter(
            "turn_relayed_packets", "Packets relayed from and to clients.", stats["packets"], "direction"
        ),
        _labelled_counter(
            "turn_relayed_bytes", "Payload bytes relayed from and to clients.", stats["bytes"], "direction"
        ),
        _labelled_counter(
            "turn_dropped_packets", "Packets that were not relayed, by reason.", stats["drops"], "reason"
        ),
        _labelled_counter(
            "turn_refusals", "Refused TURN requests and connections, by reason.", stats["refusals"], "reason"
        ),
    ]


def signaling_metrics(plane: SignalingPlane) -> list[Metric]:
    sessions, messages = plane.sessions, plane.messages
    connections, with_data = sessions.count_peer_connections()
    levels = {
        "rooms": (len(sessions.rooms), "Number of open rooms."),
        "sessions": (len(sessions.sessions), "Number of sessions, including suspended ones that may still resume."),
        "participants": (len(sessions.sessions), "Number of participants in all rooms."),
        "peer_connections": (
            connections,
            "Number of peer-to-peer connections between participants, including those that are being negotiated.",
        ),
        "data_connections": (
            with_data,
            "Number of peer-to-peer connections that carry data channels, according to their clients.",
        ),
        "shedding": (
            plane.admission.shedding,
            "Load shedding. 0: none; 1: statistics and traces; 2: quality reports, too.",
        ),
    }
    # Zeros, because alerts cannot detect the increase of a missing time series.
    errors = dict.fromkeys(REASONS, 0) | messages.errors
    return [
        *gauges("signaling", levels),
        _labelled_counter("signaling_requests", "Requests by method.", plane.router.calls, "method"),
        _requests_by_path(plane.router.calls, plane.router.slow_calls),
        _labelled_counter("signaling_errors", "Error replies by reason.", errors, "reason"),
        _labelled_counter("signaling_resumes", "Resumed sessions.", sessions.resumes, "missed"),
        _labelled_counter("signaling_calls", "Participants' ended calls by rating.", sessions.rated_calls, "quality"),
        _labelled_counter(
            "signaling_tokens", "Tokens received, by verification result.", plane.auth.tokens.totals, "outcome"
        ),
        Metric(
            "signaling_rate_limited",
            "counter",
            "Requests refused with rate_limited, by class and by the account that exceeded its limit.",
            {labels: float(number) for labels, number in plane.admission.refused.items()},
            ("class", "account"),
        ),
        Metric(
            "signaling_handler_seconds",
            "histogram",
            "Time from a decoded request to its result, by method, without refused requests.",
            {(method,): histogram for method, histogram in messages.seconds.items() if any(histogram.counts)},
            ("method",),
        ),
        Metric(
            "signaling_join_seconds",
            "histogram",
            "Time from opening the socket to joining the room.",
            {(): messages.join_seconds},
        ),
        _labelled_counter("faults_injected", "Faults injected for tests.", sessions.faults.injected, "fault"),
    ]


def anonymous_metrics(plane: SignalingPlane) -> list[Metric]:
    count = len(plane.sessions.index.anonymous)
    refusals = "Refused joins, handshakes and messages of anonymous clients, by the setting in the group anonymous."
    return [
        *gauges("anonymous", {"participants": (count, "Number of anonymous participants in all rooms.")}),
        _labelled_counter("anonymous_refusals", refusals, plane.anonymous.refusals, "setting"),
    ]


def relay_metrics(context: RelayContext) -> list[Metric]:
    """Return the metrics of the doors for PeerJS and y-webrtc."""
    doors: tuple[str, ...] = get_args(Door)
    clients: dict[tuple[str, ...], float] = {(door,): context.clients[door] for door in doors}
    names: dict[tuple[str, ...], float] = {("peerjs",): context.relay.held_names, ("y-webrtc",): context.relay.topics}
    messages = {door: context.messages[door] for door in doors}
    # Zeros, because alerts cannot detect the increase of a missing time series.
    refusals: dict[tuple[str, ...], float] = dict.fromkeys(product(doors, ("forbidden", "limit", "rate_limited")), 0)
    refusals.update(context.refusals.items())
    expired = "Number of times that a PeerJS client was told that its messages have found no holder of an id."
    return [
        Metric("relay_clients", "gauge", "Number of PeerJS and y-webrtc clients.", clients, ("door",)),
        Metric("relay_names", "gauge", "Number of distinct ids and topics of these clients.", names, ("door",)),
        _labelled_counter(
            "relay_messages", "Messages that these clients have sent to ids and topics.", messages, "door"
        ),
        *counters("relay", {"expired_messages": (context.expired, expired)}),
        Metric("relay_refusals", "counter", "Refused clients and messages, by reason.", refusals, ("door", "reason")),
    ]


def _requests_by_path(calls: Mapping[str, int], slow_calls: Mapping[str, int]) -> Metric:
    samples: dict[tuple[str, ...], float] = {}
    for method in NATIVE_METHODS:
        samples[method, "fast"], samples[method, "slow"] = calls[method] - slow_calls[method], slow_calls[method]
    help = "Requests of the methods that have a native fast path, by the path that has handled them."
    return Metric("signaling_path_requests", "counter", help, samples, ("method", "path"))


def agent_metrics(agents: AgentDispatcher) -> list[Metric]:
    waiting = agents.waiting
    levels = {
        "jobs": (agents.jobs, "Number of requested agents in rooms that this node owns."),
        "waiting": (len(waiting), "Number of these jobs that wait for an agent right now."),
        "waiting_seconds": (
            max(waiting.values(), default=0.0),
            "Longest time that a job has been waiting for an agent.",
        ),
        "failed": (agents.failed, "Number of failed jobs, which get no agent until they are retried."),
        "workers": (agents.workers, "Number of connected workers in registries that this node owns."),
    }
    totals = {
        "takeovers": (agents.takeovers, "Agents that were lost, so that other workers were asked to continue."),
        "failures": (agents.failures, "Jobs that the node has given up because their agents failed."),
    }
    return [*gauges("agent", levels), *counters("agent", totals)]


def cluster_metrics(member: ClusterMember) -> list[Metric]:
    members, reachability, summary = member.members(), member.reachability(), member.tracker.get_summary()
    numbers = member.counters()
    is_alone = member.why_alone() is not None and not member.is_banned
    levels = {
        "size": (reachability.members if reachability else 0, SIZE_HELP),
        "suspected": (
            sum(known.suspected for known in members),
            "Number of members that only this node gets no answers from.",
        ),
        "hidden": (
            sum(known.hidden for known in members if known.node_id != member.node_id),
            "Number of other members that answer again, but count as unreachable until they are stable.",
        ),
        "is_hidden": (
            float(any(known.hidden for known in members if known.node_id == member.node_id)),
            "Whether the other members list this node as unreachable.",
        ),
        "is_member": (float(member.is_member), "Whether this node is a member of its cluster."),
        "alone": (
            float(is_alone),
            "Whether the node expects other members, from seeds or earlier runs, but none has answered.",
        ),
        "is_banned": (float(member.is_banned), "Whether an authority has banned this node from its cluster."),
        "partition_suspected": (
            float(reachability.partition_suspected if reachability else False),
            "Whether so many members are unreachable at once that a partition is likely.",
        ),
        "connections": (numbers.pop("connections", 0.0), "Open TCP connections to other members."),
    }
    numbers |= {"heartbeats": summary.heartbeats, "suspicions": summary.suspicions}
    return [
        *gauges("cluster", levels),
        *counters("cluster", {name: (number, GOSSIP_COUNTER_HELP.get(name, "")) for name, number in numbers.items()}),
        _members_by_status(members, STATUSES),
    ]


def nats_metrics(member: Membership) -> list[Metric]:
    """Return the metrics that exist for both gossip and NATS, under the same names."""
    members = member.members()
    levels = {
        "size": (len(members), SIZE_HELP),
        "alone": (float(member.why_alone() is not None), "Whether NATS cannot be reached."),
    }
    return [*gauges("cluster", levels), _members_by_status(members, ("alive", "unreachable"))]


def _members_by_status(members: Iterable[Member], statuses: Iterable[Status]) -> Metric:
    counts = Counter(member.status for member in members)
    samples: dict[tuple[str, ...], float] = {(status,): counts[status] for status in statuses}
    return Metric("cluster_members", "gauge", "Number of members by status.", samples, ("status",))


def room_metrics(rooms: RoomRouterDriver) -> list[Metric]:
    if rooms.links is None:
        return []
    links, router = rooms.links, rooms.router
    levels = {
        "decided": (len(router.ownership), "Number of rooms that this node owns."),
        "copies": (len(router.replicas), "Number of replicas of rooms that other nodes own."),
        "visitors": (len(router.remote_clients), "Number of clients of other nodes in rooms that this node owns."),
        "departed": (len(router.proxies), "Number of clients of this node in rooms that other nodes own."),
        "without_replica": (
            sum(not router.replica_sender.holder(room) for room in router.rooms.open_rooms),
            "Number of rooms that this node owns and that no other node could take over.",
        ),
        "carried": (len(router.hosted_media), "Number of rooms of other nodes whose media pass through this node."),
    }
    skew = "Seconds by which the clock of this node is ahead of most other nodes; 0 if less than 10 s apart."
    formed = "1 if this node has links with all living members, has their records, and agrees with them on the voters."
    traffic, totals = links.figures(), links.totals()
    open_links = {
        "open": (len(traffic), "Number of links to other nodes."),
        "waiting_bytes": (sum(link.waiting for link in traffic), "Bytes queued for other nodes."),
    }
    transferred = {
        "received_bytes": (totals["bytes_in"], "Bytes received over links since the start."),
        "sent_bytes": (totals["bytes_out"], "Bytes sent over links since the start."),
        "received_messages": (totals["messages_in"], "Messages received over links."),
        "sent_messages": (totals["messages_out"], "Messages sent over links."),
    }
    return [
        *gauges("rooms", levels),
        _labelled_counter(
            "rooms_taken_up",
            "Rooms that this node has taken over from others.",
            router.rooms.takeovers.takeovers,
            "why",
        ),
        _labelled_counter(
            "rooms_given_up", "Rooms that this node has handed over to others.", router.rooms.takeovers.releases, "why"
        ),
        _labelled_counter(
            "rooms_claims",
            "Claims of rooms, which have asked one member or all.",
            router.ownership.claim_counts,
            "asked",
        ),
        *gauges("links", open_links),
        *gauges("cluster", {"clock_skew_seconds": (router.clock_skew, skew), "formed": (int(rooms.is_formed), formed)}),
        *counters("links", transferred),
    ]


def media_metrics(media: EmbeddedMediaNode | None) -> list[Metric]:
    if media is None:
        return []
    numbers, loads = media.stats(), media.thread_loads()
    levels = {
        "transports": (numbers["transports"], "Number of transports with a peer connection."),
        "producers": (numbers["producers"], "Number of incoming tracks."),
        "consumers": (numbers["consumers"], "Number of outgoing tracks."),
        "pipes": (numbers.get("pipes", 0), "Number of tracks that are sent to or received from other media nodes."),
        "threads": (len(loads), "Number of threads of the native engine."),
        "overloaded_threads": (
            numbers.get("overloadedShards", 0),
            "Number of media threads that are behind with their work, or limit video to keep up.",
        ),
        "limited_videos": (
            numbers.get("videosLimited", 0),
            "Number of videos that overloaded media threads reduce or pause.",
        ),
        "busiest_thread_ratio": (max(loads, default=0.0), "Share of time in which the busiest media thread works."),
    }
    totals = {  # aiortc counts no bytes and has no pipes
        "frames_forwarded": (numbers["framesForwarded"], "Encoded frames forwarded, counted for each receiver."),
        "sent_bytes": (
            numbers.get("bytesSent", 0),
            "Bytes that the native engine has sent, without IP and UDP headers.",
        ),
        "redirected_datagrams": (
            numbers.get("datagramsRedirected", 0),
            "Datagrams that one media thread has read and passed on to another.",
        ),
        "shed_packets": (
            numbers.get("videoPacketsShed", 0),
            "Incoming video packets that overloaded media threads have dropped.",
        ),
        "socket_drops": (
            numbers.get("socketDrops", 0),
            "Datagrams for the media port that Linux has dropped, mostly because a socket's buffer was full.",
        ),
        "pipe_sent_bytes": (numbers.get("pipeBytesSent", 0), "Bytes sent to other media nodes."),
        "pipe_received_bytes": (numbers.get("pipeBytesReceived", 0), "Bytes received from other media nodes."),
    }
    return [*gauges("media", levels), *counters("media", totals)]


def connection_outcomes(node: NodeParts) -> Metric:
    counts = node.plane.peer_outcomes.counts + (
        Counter() if node.media.engine is None else node.media.engine.outcomes.counts
    )
    # Zeros, because alerts cannot detect the increase of a missing time series.
    samples: dict[tuple[str, ...], float] = {
        (outcome, path): counts[outcome, path]
        for outcome in get_args(Outcome)
        for path in get_args(Path)
        if (outcome, path) not in (("connected", "none"), ("abandoned", "p2p"))
    }
    help = "Attempts to establish a media connection, with this node's engine or between peers, by outcome and path."
    return Metric("media_connections", "counter", help, samples, ("outcome", "path"))


def node_metrics(lag: LoopLag, draining: bool) -> list[Metric]:
    levels = {
        "loop_lag_seconds": (lag.seconds, "Average delay of the event loop in the last second."),
        "loop_longest_stall_seconds": (lag.longest, "Longest stall of the event loop since the start."),
        "draining": (float(draining), "Whether the node refuses new clients because it drains."),
    }
    return gauges("node", levels)


def record_metrics(plane: SignalingPlane) -> list[Metric]:
    def by_kind(counts: Mapping[str, int]) -> dict[tuple[str, ...], float]:
        return {(kind,): counts.get(kind, 0) for kind in KINDS}

    ended = by_kind(plane.rulings.count_ended() | plane.register.count_ended())
    evicted = by_kind(plane.rulings.evictions + plane.register.evictions)
    return [
        Metric(
            "records_ended", "gauge", "Number of stored records that have expired or are deleted.", ended, ("kind",)
        ),
        Metric(
            "records_evicted", "counter", "Records that a limit has evicted within their lifetime.", evicted, ("kind",)
        ),
    ]


def overload_metrics(overload: OverloadMonitor, plane: SignalingPlane) -> list[Metric]:
    joins, turns, causes = plane.admission.joins, plane.sessions.turns, overload.causes
    levels = {
        "waiting_joins": (len(joins), "Number of joins that wait because the node is busy."),
        "background_rooms": (turns.background_rooms, "Number of rooms whose takeover or replication waits."),
        "delays_resumes": (
            float(plane.delays_resumes),
            "Whether the cluster prolongs grace periods, because the node is far behind or its web server changes workers.",
        ),
    }
    delays: dict[tuple[str, ...], float] = {("requests",): turns.delay_seconds, ("offers",): plane.offer_delay_seconds}
    zeros = dict.fromkeys(get_args(JoinKind), 0)
    return [
        Metric(
            "node_overload",
            "gauge",
            "Whether the node has been overloaded for several seconds, by cause.",
            {(cause,): float(cause in causes) for cause in CAUSES},
            ("cause",),
        ),
        *gauges("signaling", levels),
        Metric("signaling_queue_seconds", "gauge", "Time for which admitted work waits.", delays, ("queue",)),
        _labelled_counter("signaling_held_joins", "Joins that had to wait.", zeros | joins.held, "kind"),
        _labelled_counter(
            "signaling_refused_joins", "Joins refused because the node was busy.", zeros | joins.refused, "kind"
        ),
    ]


def load_metrics(load: LoadMeter, settings: Settings) -> list[Metric]:
    levels = {
        "load_ratio": (max(load.shares.values()), "Used fraction of the node's scarcest resource."),
        "full": (
            float(load.current.is_full),
            "Whether the load is so high that new rooms and calls go to other nodes.",
        ),
    }
    shares: dict[tuple[str, ...], float] = {(resource,): share for resource, share in load.shares.items()}
    location: dict[tuple[str, ...], float] = {(settings.node.region, settings.cluster.zone): 1.0}
    return [
        *gauges("node", levels),
        Metric(
            "node_resource_ratio",
            "gauge",
            "Used fraction of each resource that can limit the node.",
            shares,
            ("resource",),
        ),
        Metric(
            "node_location_info",
            "gauge",
            "Always 1. The labels contain the node's region and zone.",
            location,
            ("region", "zone"),
        ),
    ]


@cache
def build_info() -> Metric:
    labels = (VERSION, build(), platform.python_version())
    help = "Always 1. The labels contain the release and the version of Python."
    return Metric("build_info", "gauge", help, {labels: 1.0}, ("version", "build", "python"))


def certificate_expiries(node: NodeParts, side_port: SidePortHttpServer) -> Metric:
    samples: dict[tuple[str, ...], float] = {
        (setting,): expiry.timestamp for setting, expiry in find_expiries(node, side_port)
    }
    help = "Expiry of a certificate or ticket of the node, in seconds since the Unix epoch."
    return Metric("certificate_end_timestamp_seconds", "gauge", help, samples, ("setting",))


def _labelled_counter(name: str, help: str, counts: Mapping[Any, int], label: str) -> Metric:
    return Metric(name, "counter", help, {(str(key),): float(number) for key, number in counts.items()}, (label,))
