"""Health checks of a node, with descriptions and advice for its operator."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from palaver.node.expiry import WARNING_SECONDS, Expiry
from palaver.node.health import HealthIssue
from palaver.settings.addresses import redacted_source

if TYPE_CHECKING:
    from palaver.core.events import Member
    from palaver.http import KeySets
    from palaver.media import EmbeddedMediaNode
    from palaver.node.cluster_rooms import ClusterRooms
    from palaver.node.membership import Membership
    from palaver.observe import SpanExport
    from palaver.webhooks import Webhooks
    from palaver.webhooks.join_authorizer import JoinAuthorizer

BUSY_SECONDS: Final = 0.1
"""Average delay of the event loop at which the processor core counts as overloaded, in seconds."""
WAITING_SECONDS: Final = 60.0
"""Time that events may wait for a receiver, for example during its restart, in seconds."""


def check_readiness(
    *, is_draining: bool, is_out_of_descriptors: bool, ledger_problem: str | None, journal_problem: str | None
) -> Iterator[HealthIssue]:
    if is_draining:
        cure = "stop the node, or end the drain (POST /v1/undrain)"
        yield HealthIssue("draining", "the node is draining", cure)
    if is_out_of_descriptors:
        cure = "raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the node, or add nodes"
        yield HealthIssue("descriptors", "the node is out of file descriptors", cure)
    for which, problem in (("rulings", ledger_problem), ("events", journal_problem)):
        if problem is not None:
            cure = "free some disk space for the state directory, or make the directory writable for the node"
            yield HealthIssue("disk", problem, cure, which)


def check_load(loop_lag_seconds: float) -> Iterator[HealthIssue]:
    if loop_lag_seconds > BUSY_SECONDS:
        cure = "add nodes, or workers (gateway.workers) if the machine has idle cores"
        yield HealthIssue("busy", "the node uses its processor core completely", cure)


def check_settings(reload_problem: str, key_sets: KeySets, why_tokens_refused: str | None) -> Iterator[HealthIssue]:
    if reload_problem:
        cure = f"correct the settings before the node has to restart ({reload_problem})"
        yield HealthIssue("settings", "the settings cannot be reloaded", cure)
    for source, reason in key_sets.read_failures.items():
        cure = (
            "make the source reachable from this machine, or correct auth.jwks; until then, tokens with new keys are "
            f"refused ({reason})"
        )
        yield HealthIssue("keys", f"the key set {redacted_source(source)} cannot be read", cure, subject=source)
    for useless in key_sets.unusable:
        what, _, which = useless.partition(": ")
        yield HealthIssue("keys", what, f"have the issuer publish another key, or correct auth.jwks ({which})", which)
    if why := why_tokens_refused:
        cure = (
            "check that auth.keys and auth.jwks contain the keys that sign the tokens, and that all clocks are right "
            f"({why})"
        )
        yield HealthIssue("tokens", "more tokens are refused than accepted", cure)


def check_expiries(expiries: Iterable[tuple[str, Expiry]]) -> Iterator[HealthIssue]:
    now = time.time()
    for setting, end in expiries:
        if end.timestamp - now < WARNING_SECONDS:
            day = f"{datetime.fromtimestamp(end.timestamp, UTC):%Y-%m-%d}"
            what = f"{setting} {'expires' if end.timestamp > now else 'expired'} on {day}"
            yield HealthIssue("certificate", what, end.advice, subject=setting, may_wait=end.timestamp > now)


def check_cluster(cluster: Membership, rooms: ClusterRooms) -> Iterator[HealthIssue]:
    why = cluster.why_alone()
    if cluster.is_banned:
        cure = "stop the node; to bring it back, start it with a new identity and invitation (palaver cluster invite)"
        yield HealthIssue("banned", why or "banned from its cluster", cure)
        return
    if why is not None:
        cure = "check that other nodes run and are reachable from this one (palaver reachability)"
        yield HealthIssue("alone", why, cure)
    if rooms.has_started and rooms.router.ownership.is_cut_off:
        what = "the node reaches fewer than half of its cluster, and refuses clients because rooms.partition is refuse"
        yield HealthIssue("parted", what, "repair the network between the nodes, or start the missing ones")
    if rooms.has_started and (skew := rooms.router.clock_skew):
        what = (
            f"the clock of this node is {abs(skew):.0f} s {'ahead of' if skew > 0 else 'behind'} those of other nodes"
        )
        cure = (
            "synchronize the clock with NTP (timedatectl set-ntp true); until then, this node may refuse valid tokens "
            "or accept expired ones"
        )
        yield HealthIssue("clock", what, cure)
    others = [each for each in cluster.members() if each.node_id != cluster.node_id]
    here = [each for each in others if each.status == "alive"]
    for twin in here:
        if twin.name == cluster.name:
            cure = f"change node.name on one of them ({twin.node_id}, at {twin.address or 'an unknown address'})"
            what = f"another member has the same name, {cluster.name}"
            yield HealthIssue("name", what, cure, subject=twin.node_id, may_wait=True)
    if gone := [each for each in others if each.status == "unreachable"]:
        cure = f"restart {_names(gone)}, or repair the network"
        if not any(each.suspected for each in gone):  # the others agree that they are gone
            cure += "; to remove a node permanently, use palaver force-leave"
        yield HealthIssue("members", "some members of the cluster are unreachable", cure)
    if rooms.links is not None and why is None:
        linked = {each.member.node for each in rooms.links.figures()}
        if unlinked := [each for each in here if each.node_id not in linked]:
            cure = (
                f"allow TCP on cluster.port, in addition to UDP, to and from {_names(unlinked)}; until then, their "
                "rooms are unreachable"
            )
            yield HealthIssue("links", "there is no link to some members of the cluster", cure)


def _names(members: Iterable[Member]) -> str:
    return ", ".join(sorted(each.name or each.node_id for each in members))


def check_media(media: EmbeddedMediaNode) -> Iterator[HealthIssue]:
    for flaw in media.issues():
        yield HealthIssue("media", flaw.what, flaw.cure, subject=flaw.what, may_wait=True)


def check_join_authorizer(authorizer: JoinAuthorizer, fallback: str) -> Iterator[HealthIssue]:
    if why := authorizer.failure:
        admits = fallback == "admit"
        admitted = "all" if admits else "no"
        what = f"{authorizer.application_name} does not authorize joins, so {admitted} participants are admitted"
        cure = f"make sure that the application runs and answers within auth.ask_seconds, or correct auth.ask ({why})"
        yield HealthIssue("joins", what, cure, may_wait=admits)


def check_event_delivery(webhooks: Webhooks) -> Iterator[HealthIssue]:
    if why := webhooks.nats_waiting_reason:
        cure = f"check that a server of events.nats runs, and that its stream has free space ({why})"
        yield HealthIssue("nats", "events are waiting for NATS", cure)
    for receiver, wait in webhooks.receiver_statuses().items():
        if wait.seconds > WAITING_SECONDS:
            cure = (
                "make sure that the receiver runs and answers with 2xx within webhooks.timeout_seconds "
                f"({wait.failure or 'no answer yet'})"
            )
            yield HealthIssue("webhooks", f"webhooks are waiting for {receiver}", cure, subject=receiver)


def check_refusals(warnings: Iterable[str]) -> Iterator[HealthIssue]:
    for warning in warnings:
        what, _, cure = warning.partition(": ")
        yield HealthIssue("refusals", what, cure, subject=cure)


def check_recording(storage_problem: str | None) -> Iterator[HealthIssue]:
    if storage_problem:
        cure = "free some disk space, or set recording.folder to another writable directory"
        yield HealthIssue("recording", f"calls cannot be recorded, because {storage_problem}", cure, may_wait=True)


def check_tracing(spans: SpanExport) -> Iterator[HealthIssue]:
    if spans.is_failing:
        cure = "start the collector, or correct tracing.endpoint"
        yield HealthIssue("tracing", "the OpenTelemetry collector does not accept spans", cure, may_wait=True)
