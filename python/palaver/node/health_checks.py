"""Health checks of a node, with descriptions and advice for its operator."""

import time
import zlib
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from palaver.cluster.links.identity_query import TwinReplacement
from palaver.cluster.rooms.wire import OLDEST_RELEASE
from palaver.node.cluster_rooms import may_link
from palaver.node.connection_checks import check_peer_connections, check_sfu_connections
from palaver.node.expiry import find_expiries
from palaver.node.health import HealthIssue
from palaver.node.ticket_health import check_conflicts, find_conflicts
from palaver.node.voter_health import advise_on_votes, check_votes
from palaver.observe.load import Resource
from palaver.records.record_kinds import kind_named
from palaver.settings.addresses import redacted_source
from palaver.settings.tls import certificate_expiry, format_time
from palaver.webhooks.callbacks import EVENT_CALLBACK

if TYPE_CHECKING:
    from palaver.core.events import Member
    from palaver.http import SidePortHttpServer
    from palaver.node.reload import SettingsReloader
    from palaver.node.wiring import NodeParts
    from palaver.recording.mixes import CurrentProblem
    from palaver.recording.upload import UploadResult

BUSY_SECONDS: Final = 0.1
"""Average delay of the event loop at which the processor core counts as overloaded, in seconds."""
WAITING_SECONDS: Final = 60.0
"""Age of an undelivered webhook at which a health issue is reported, in seconds. Allows for a restart of the receiver."""
RESOURCE_ADVICE: Final[dict[Resource, tuple[str, str]]] = {
    "event_loop": ("event loop", "add nodes or workers (gateway.workers), or stop programs that compete for the cores"),
    "media_thread": ("media threads", "add media nodes, or stop programs that compete for the cores"),
    "cpu": ("CPU time", "raise the CPU limit of the container or service, or add cores or nodes"),
    "memory": ("memory", "raise the memory limit of the container or service, or add memory or nodes"),
    "bandwidth": ("bandwidth", "add media nodes, or raise media.max_bits_per_second if the network allows more"),
    "sessions": ("sessions", "add nodes, or raise limits.sessions"),
    "rooms": ("rooms", "add nodes, or raise limits.rooms"),
    "connections": ("connections", "add nodes, or raise gateway.max_connections"),
}
"""Name of each resource in a health issue, and the advice for a node that runs out of the resource."""


def find_issues(node: NodeParts, side_port: SidePortHttpServer, reloader: SettingsReloader) -> Iterator[HealthIssue]:
    """Yield all health issues, first those that keep clients away."""
    yield from check_gate(node)
    yield from check_readiness(node)
    yield from check_conflicts(node)
    yield from check_load(node)
    yield from check_state_directory(node)
    yield from check_records(node)
    yield from check_settings(node, reloader)
    yield from node.runtime.ports.issues()
    yield from check_acme(node)
    yield from check_expiries(node, side_port)
    yield from check_cluster(node)
    yield from check_app(node)
    yield from check_media(node)
    yield from check_connections(node)
    yield from check_pipes(node)
    yield from check_join_authorizer(node)
    yield from check_event_delivery(node)
    yield from check_refusals(node)
    yield from check_recording(node)
    yield from check_tracing(node)


def check_gate(node: NodeParts) -> Iterator[HealthIssue]:
    if (
        node.signaling.gate is None
        or node.cluster is None
        or node.rooms is None
        or (closure := node.signaling.gate.closure()) is None
    ):
        return
    cluster = node.live.tree.cluster
    if closure.kind == "displaced":
        advice = _displacement_advice(node.cluster.replacement, has_started=node.rooms.has_started)
    elif (majority := node.rooms.majority()) and majority.has_skipped_release:
        advice = (
            f"install release {OLDEST_RELEASE} here and on all other nodes first, one at a time, or stop all nodes and "
            "start them with this release (docs/upgrading.md)"
        )
    elif conflict := next(check_conflicts(node), None):
        advice = conflict.message
    elif majority and majority.is_minority and majority.missing_names:
        advice = f"{majority.why_no_majority()}; {advise_on_votes(node, majority)}".removeprefix(f"{closure.cause}; ")
    elif cluster.nats:
        advice = (
            "start a server of cluster.nats and the other machines, or correct this node's credentials or the network"
        )
    else:
        advice = (
            "start the other machines, or correct cluster.seeds, this node's credentials or the network (`palaver doctor`); "
            "only for the first machine of a new cluster, add its own address to cluster.seeds"
        )
    yield HealthIssue(closure.kind, closure.summary, advice)


def _displacement_advice(replacement: TwinReplacement, *, has_started: bool) -> str:
    if replacement.is_drain_requested:
        return "stop this process, which the new one has replaced (cluster.start_before_stop)"
    if replacement.lacks_other_seed and not has_started:
        return (
            "add another running member to cluster.seeds: no other seed answers, so this node could not join after a "
            "drain of the other process, and does not ask for one (cluster.start_before_stop)"
        )
    if replacement.replaces_twin and not has_started:
        return "this node joins when the other process has drained (cluster.start_before_stop) or is stopped"
    then = "restart this node" if has_started else "this node joins by itself"
    advice = (
        f"stop the other process, and {then}; to run both, start this one with an empty state directory and, "
        "if it has cluster.invitation, with an invitation of its own (`palaver cluster invite`)"
    )
    if replacement.has_empty_state and not has_started:
        advice += "; if the other process is stopped only when this one is ready, set cluster.start_before_stop = true"
    return advice


def check_readiness(node: NodeParts) -> Iterator[HealthIssue]:
    if node.runtime.drain_state.fails_health_checks:
        advice = "stop the node, or end the drain (POST /v1/undrain)"
        yield HealthIssue("draining", "the node is draining", advice)
    if node.gateway.paused:
        advice = "raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the node, or add nodes"
        yield HealthIssue("descriptors", "the node is out of file descriptors", advice)
    if (hang := node.storage.disks.find_state_hang()) is not None:
        yield HealthIssue(
            "disk", f"nothing can be stored: {hang.strerror}", f"check the disk of {hang.filename}", "hang"
        )
    journal_problem = None if node.events.webhooks is None else node.events.webhooks.why_not_ready()
    ledger_problem = None if node.storage.ledger_writer is None else node.storage.ledger_writer.why_not_ready()
    for subject, problem in (("rulings", ledger_problem), ("events", journal_problem)):
        if problem is not None:
            advice = (
                f"free some disk space for {node.live.tree.node.state_dir}, or make the directory writable for the node"
            )
            yield HealthIssue("disk", problem, advice, subject)


def check_load(node: NodeParts) -> Iterator[HealthIssue]:
    if node.runtime.overload.causes:
        yield HealthIssue("overload", node.runtime.overload.summary, node.runtime.overload.advice)
    if node.runtime.lag.seconds > BUSY_SECONDS:
        advice = "add nodes, or workers (gateway.workers) if the machine has idle cores"
        yield HealthIssue("busy", "the node uses its processor core completely", advice)
    if (load := node.runtime.load.current).is_full:
        name, advice = RESOURCE_ADVICE[load.resource]
        yield HealthIssue("full", f"the node is near the limit of its {name}", advice, may_wait=True)


def check_state_directory(node: NodeParts) -> Iterator[HealthIssue]:
    if node.storage.lock is not None and node.storage.lock.is_deleted:
        advice = (
            f"stop the node and restore {node.live.tree.node.state_dir} from a backup; otherwise the next start has lost "
            "its bans, invitations, identity and generated secrets"
        )
        yield HealthIssue("state", "the state directory has been deleted", advice)


def check_records(node: NodeParts) -> Iterator[HealthIssue]:
    for name, until in (node.plane.rulings.missed_until | node.plane.register.missed_until).items():
        if time.time() < until:
            kind, summary = kind_named(name), "records have been evicted before the end of their lifetime"
            yield HealthIssue("records", summary, f"{kind.remedy}; {kind.risk}", subject=name, may_wait=True)


def check_settings(node: NodeParts, reloader: SettingsReloader) -> Iterator[HealthIssue]:
    if reloader.problem:
        advice = f"correct the settings before the node has to restart ({reloader.problem})"
        yield HealthIssue("settings", "the settings cannot be reloaded", advice)
    for source, failure in node.signaling.key_sets.read_failures.items():
        advice = (
            "make the source reachable from this machine, or correct auth.jwks; until then, tokens with new keys are "
            f"refused ({failure})"
        )
        yield HealthIssue("keys", f"the key set {redacted_source(source)} cannot be read", advice, subject=source)
    for warning in node.signaling.key_sets.unusable:
        summary, _, subject = warning.partition(": ")
        yield HealthIssue(
            "keys", summary, f"have the issuer publish another key, or correct auth.jwks ({subject})", subject
        )
    if reason := node.plane.auth.tokens.why_refused():
        advice = (
            "check that auth.keys and auth.jwks contain the keys that sign the tokens, and that all clocks are right "
            f"({reason})"
        )
        yield HealthIssue("tokens", "more tokens are refused than accepted", advice)


def check_acme(node: NodeParts) -> Iterator[HealthIssue]:
    """Yield a missing or unrenewed certificate. The node stays ready, because a load balancer must pass the challenge on."""
    if node.clients.certificates is None:
        return
    domain, problem, now = (
        node.clients.certificates.domain,
        node.clients.certificates.problem,
        node.clients.certificates.wall_clock(),
    )
    end = certificate_expiry(node.gateway.certificate) if node.gateway.certificate else None
    if end is None or end <= now:
        summary = f"the gateway has no {'' if end is None else 'valid '}certificate for {domain}"
        yield HealthIssue("certificate", summary, problem or "the node is ordering one", subject="acme.domain")
    elif problem:
        summary = f"the certificate for {domain} expires on {format_time(end)} and has not been renewed"
        yield HealthIssue("certificate", summary, problem, subject="acme.domain", may_wait=True)


def check_expiries(node: NodeParts, side_port: SidePortHttpServer) -> Iterator[HealthIssue]:
    now = time.time()
    for setting, expiry in find_expiries(node, side_port):
        # The authority may advise a later renewal than usual. `check_acme` reports a failed renewal.
        if setting != "acme.domain" and expiry.timestamp - now < expiry.warning_seconds:
            verb = "expires" if expiry.timestamp > now else "expired"
            summary = f"{setting} {verb} on {format_time(expiry.timestamp)}"
            yield HealthIssue("certificate", summary, expiry.advice, subject=setting, may_wait=expiry.timestamp > now)


def check_cluster(node: NodeParts) -> Iterator[HealthIssue]:
    cluster, rooms = node.cluster, node.rooms
    if cluster is None or rooms is None:
        return
    why_alone = cluster.why_alone()
    if cluster.is_banned:
        advice = "stop the node; to bring it back, start it with a new identity and invitation (palaver cluster invite)"
        yield HealthIssue("banned", why_alone or "banned from its cluster", advice)
        return
    if cluster.why_displaced() is not None:
        return
    has_joined = rooms.why_not_joined() is None
    conflicts = find_conflicts(node)  # these members run, and have issues of their own
    if why_alone is not None and has_joined and not conflicts:
        advice = "check that other nodes run and are reachable from this one (palaver reachability); leases need them"
        yield HealthIssue("alone", why_alone, advice)
    if rooms.has_started:
        yield from check_votes(node, rooms.router, is_alone=why_alone is not None)
    if rooms.has_started and (skew := rooms.router.clock_skew):
        summary = (
            f"the clock of this node is {abs(skew):.0f} s {'ahead of' if skew > 0 else 'behind'} those of other nodes"
        )
        advice = (
            "synchronize the clock with NTP (timedatectl set-ntp true); until then, this node may refuse valid tokens "
            "or accept expired ones"
        )
        yield HealthIssue("clock", summary, advice)
    members = [member for member in cluster.members() if member.node_id not in conflicts]
    others = [member for member in members if member.node_id != cluster.node_id]
    alive = [member for member in others if member.status == "alive"]
    for other in alive:
        if other.name == cluster.name:
            advice = (
                f"change node.runtime.name on one of them ({other.node_id}, at {other.address or 'an unknown address'})"
            )
            summary = f"another member has the same name, {cluster.name}"
            yield HealthIssue("name", summary, advice, subject=other.node_id, may_wait=True)
    yield from _check_unreachable([member for member in members if member.status == "unreachable"], cluster.node_id)
    refused = rooms.router.roster.refused if rooms.has_started else ()
    outdated = [member for member in alive if member.node_id in refused or not may_link(member)]
    yield from map(_release_issue, outdated)
    if rooms.links is not None and why_alone is None:
        linked = {traffic.member.node for traffic in rooms.links.figures()}
        if unlinked := [member for member in alive if member.node_id not in linked and member not in outdated]:
            advice = (
                f"allow TCP on cluster.port, in addition to UDP, to and from {_names(unlinked)}; until then, their "
                "rooms are unreachable"
            )
            yield HealthIssue("links", "there is no link to some members of the cluster", advice)


def _check_unreachable(unreachable: list[Member], own_id: str) -> Iterator[HealthIssue]:
    """Yield at most one issue, so that its duration continues while a flapping member comes and goes."""
    if any(member.node_id == own_id for member in unreachable):
        advice = (
            "repair its network, or stop what restarts or stalls it; it returns within a minute of its last failure"
        )
        yield HealthIssue("members", "the other members list this node as unreachable", advice)
    elif silent := [member for member in unreachable if not member.hidden]:
        advice = f"restart {_names(silent)}, or repair the network"
        if not any(member.suspected for member in silent):  # other members cannot reach these nodes either
            advice += "; to remove a node permanently, use palaver force-leave"
        yield HealthIssue("members", "some members of the cluster are unreachable", advice)
    elif unreachable:
        advice = f"repair the network of {_names(unreachable)}, or look in the logs for restarts and stalls"
        yield HealthIssue("members", "some members of the cluster answer, but are hidden after failures", advice)


def _release_issue(member: Member) -> HealthIssue:
    summary = f"a member is refused because it runs a release before {OLDEST_RELEASE}"
    if not member.takes_links:
        summary = "a member is refused because it is a program without rooms"
    advice = (
        f"stop {member.name or 'the node'} ({member.node_id}) and start it with this release; until then, it shares no "
        f"rooms and no bans with this node. To keep its calls, first bring all nodes to release {OLDEST_RELEASE} "
        "(docs/upgrading.md)"
    )
    return HealthIssue("release", summary, advice, subject=member.node_id)


def _names(members: Iterable[Member]) -> str:
    return ", ".join(sorted(member.name or member.node_id for member in members))


def check_app(node: NodeParts) -> Iterator[HealthIssue]:
    """Yield a missing or different application. A dedicated media server needs none, as long as another node owns the rooms."""
    if node.rooms is None or not node.rooms.has_started:
        return
    roster = node.rooms.router.roster
    apps = {status.name: " ".join(filter(None, status.app)) for status in roster.statuses.values() if status.app}
    running = "; ".join(f"{name} runs {app}" for name, app in sorted(apps.items())) or "no member runs one"
    if roster.lacks_app and (node.live.tree.cluster.weight or not roster.eligible):
        effect = "owns no rooms" if roster.eligible else "no node is available that can admit participants"
        advice = f'run the application, or remove it with cluster.app = "none" at all nodes ({running})'
        yield HealthIssue("app", f"this node lacks the cluster's application, and {effect}", advice)
    elif len({*apps.values()}) > 1:
        advice = f"deploy the same name, version and callbacks to all nodes ({running})"
        yield HealthIssue("app", "the members run different applications", advice, may_wait=True)


def check_media(node: NodeParts) -> Iterator[HealthIssue]:
    if node.media.engine is None:
        return
    if node.media.engine_switch.is_pending:
        summary = "media use aiortc, which only supports a handful of participants"
        advice = f"the native media engine {node.media.engine_switch.explain()[0]}"
        yield HealthIssue("media", summary, advice, subject=summary, may_wait=True)
    for issue in node.media.engine.issues():
        yield HealthIssue("media", issue.what, issue.cure, subject=issue.what, may_wait=True)


def check_connections(node: NodeParts) -> Iterator[HealthIssue]:
    settings, now = node.live.tree, time.monotonic()
    if node.media.engine is not None:
        yield from check_sfu_connections(node.media.engine, settings, now)
    yield from check_peer_connections(node.plane.peer_outcomes, settings, now)


def check_pipes(node: NodeParts) -> Iterator[HealthIssue]:
    """Yield the pairs of media nodes between which a pipe of this node's rooms has failed, and those that clients leave."""
    streams = node.plane.streams
    for pair in streams.unreachable_pairs():
        if all(id in streams.nodes for id in pair):
            ends = sorted(f"{streams.nodes[id].node} ({', '.join(streams.nodes[id].pipe_addresses)})" for id in pair)
            summary = f"no media get through between {' and '.join(ends)}, so rooms use only one of these nodes"
            advice = "allow UDP between the media ports of all nodes, or set media.pipes = false"
            yield HealthIssue("media", summary, advice, subject=summary, may_wait=True)
    for id in filter(streams.reachability.is_avoided, streams.nodes):
        summary = f"clients cannot reach the media node {streams.nodes[id].node}, so newcomers get other nodes"
        yield HealthIssue("media", summary, "check its public network and firewall", subject=summary, may_wait=True)


def check_join_authorizer(node: NodeParts) -> Iterator[HealthIssue]:
    authorizer = node.signaling.join_authorizer
    if reason := authorizer.failure:
        admits = node.live.auth.ask_away == "admit"
        admitted = "all" if admits else "no"
        summary = f"{authorizer.application_name} does not authorize joins, so {admitted} participants are admitted"
        advice = "make sure that the application runs and answers within auth.ask_seconds, or correct auth.ask"
        if not node.live.auth.ask:
            advice = "make sure that the callback returns a valid answer within auth.ask_seconds"
        yield HealthIssue("joins", summary, f"{advice} ({reason})", may_wait=admits)


def check_event_delivery(node: NodeParts) -> Iterator[HealthIssue]:
    if node.events.webhooks is None:
        return
    if reason := node.events.webhooks.nats_waiting_reason:
        advice = f"check that a server of events.nats runs, and that its stream has free space ({reason})"
        yield HealthIssue("nats", "events are waiting for NATS", advice)
    for receiver, status in node.events.webhooks.receiver_statuses().items():
        if status.seconds > WAITING_SECONDS:
            goal = "the callback returns" if receiver == EVENT_CALLBACK else "the receiver runs and answers with 2xx"
            advice = f"make sure that {goal} within webhooks.timeout_seconds ({status.failure or 'no answer yet'})"
            yield HealthIssue("webhooks", f"webhooks are waiting for {receiver}", advice, subject=receiver)


def check_refusals(node: NodeParts) -> Iterator[HealthIssue]:
    for warning in node.gateway.table.refusal_log.recent_warnings():
        summary, _, advice = warning.partition(": ")
        yield HealthIssue("refusals", summary, advice, subject=advice)


def check_recording(node: NodeParts) -> Iterator[HealthIssue]:
    if problem := node.recording.recorders.storage_problem:
        advice = (
            "free some disk space, or set recording.folder to another writable directory; under systemd, a folder "
            "outside the state directory needs ReadWritePaths="
        )
        yield HealthIssue("recording", f"calls cannot be recorded, because {problem}", advice, may_wait=True)
    if reason := node.recording.recorders.recent_refusal:
        summary, advice = f"recordings are refused, because {reason}", "add nodes, cores or memory"
        yield HealthIssue("recording", summary, advice, subject="capacity", may_wait=True)
    if cause := node.recording.recorders.start_failure:
        summary = "calls cannot be recorded, because a recorder cannot be started"
        advice = f"check the installation, and the limits and system call filter of the service or container ({cause})"
        yield HealthIssue("recording", summary, advice, subject="start", may_wait=True)
    kept, free = node.recording.recorders.mixes.disk_use
    if kept > free:
        advice = (
            f"they take {kept // 1_000_000} MB, and {free // 1_000_000} MB are free: upload them and set "
            "recording.retention_seconds, or delete them with DELETE /v1/recordings/{id}"
        )
        yield HealthIssue("recording", "files of finished recordings pile up", advice, subject="files", may_wait=True)
    mixes = node.recording.recorders.mixes
    yield from recording_issues(mixes.problems(), mixes.uploads.configured_failure)


def recording_issues(
    problems: Iterable[CurrentProblem], configured_failure: UploadResult | None
) -> Iterator[HealthIssue]:
    """Yield one issue for each failing store, and one for each recording with another problem.

    A summary is public, and so names no room, participant or bucket.
    """
    by_store: dict[tuple[str, str] | None, list[CurrentProblem]] = {}
    for problem in problems:
        if problem.store_error:
            store = problem.requested
            by_store.setdefault(None if store is None else (store.endpoint, store.bucket), []).append(problem)
        else:
            advice = f"see {problem.id}, where {problem.message}"
            yield HealthIssue("recording", "a recording has a problem", advice, subject=problem.id)
    summary = "recordings cannot be uploaded to recording.s3_bucket"
    if configured_failure and None not in by_store:
        may_wait = not configured_failure.is_refused
        yield HealthIssue("recording", summary, configured_failure.error, subject="store", may_wait=may_wait)
    for address, waiting in by_store.items():
        advice = f"{waiting[0].store_error} (waiting recordings: {len(waiting)}, such as {waiting[0].id})"
        if address is None:
            yield HealthIssue("recording", summary, advice, subject="store")
        else:
            subject = f"store {zlib.crc32(repr(address).encode()):08x}"  # an endpoint's URL may contain credentials
            yield HealthIssue(
                "recording", "recordings cannot be uploaded to a request's store", advice, subject=subject
            )


def check_tracing(node: NodeParts) -> Iterator[HealthIssue]:
    if node.signaling.spans is not None and node.signaling.spans.is_failing:
        advice = f"start the collector, or correct tracing.endpoint{node.signaling.spans.failure_note}"
        yield HealthIssue("tracing", "the OpenTelemetry collector does not accept spans", advice, may_wait=True)
