"""Health checks of a node, with descriptions and advice for its operator."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from palaver.node.expiry import WARNING_SECONDS, CredentialExpiry
from palaver.node.health import HealthIssue
from palaver.settings.addresses import redacted_source

if TYPE_CHECKING:
    from palaver.core.events import Member
    from palaver.http import KeySets
    from palaver.media import EmbeddedMediaNode
    from palaver.node.cluster_rooms import RoomRouterDriver
    from palaver.node.membership import Membership
    from palaver.observe import BackgroundSpanExporter
    from palaver.webhooks import WebhookService
    from palaver.webhooks.join_authorizer import JoinAuthorizer

BUSY_SECONDS: Final = 0.1
"""Average delay of the event loop at which the processor core counts as overloaded, in seconds."""
WAITING_SECONDS: Final = 60.0
"""Age of an undelivered webhook at which a health issue is reported, in seconds. Allows for a restart of the receiver."""


def check_readiness(
    *, is_draining: bool, is_out_of_descriptors: bool, ledger_problem: str | None, journal_problem: str | None
) -> Iterator[HealthIssue]:
    if is_draining:
        advice = "stop the node, or end the drain (POST /v1/undrain)"
        yield HealthIssue("draining", "the node is draining", advice)
    if is_out_of_descriptors:
        advice = "raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the node, or add nodes"
        yield HealthIssue("descriptors", "the node is out of file descriptors", advice)
    for subject, problem in (("rulings", ledger_problem), ("events", journal_problem)):
        if problem is not None:
            advice = "free some disk space for the state directory, or make the directory writable for the node"
            yield HealthIssue("disk", problem, advice, subject)


def check_load(loop_lag_seconds: float) -> Iterator[HealthIssue]:
    if loop_lag_seconds > BUSY_SECONDS:
        advice = "add nodes, or workers (gateway.workers) if the machine has idle cores"
        yield HealthIssue("busy", "the node uses its processor core completely", advice)


def check_settings(reload_problem: str, key_sets: KeySets, why_tokens_refused: str | None) -> Iterator[HealthIssue]:
    if reload_problem:
        advice = f"correct the settings before the node has to restart ({reload_problem})"
        yield HealthIssue("settings", "the settings cannot be reloaded", advice)
    for source, reason in key_sets.read_failures.items():
        advice = (
            "make the source reachable from this machine, or correct auth.jwks; until then, tokens with new keys are "
            f"refused ({reason})"
        )
        yield HealthIssue("keys", f"the key set {redacted_source(source)} cannot be read", advice, subject=source)
    for warning in key_sets.unusable:
        summary, _, subject = warning.partition(": ")
        yield HealthIssue(
            "keys", summary, f"have the issuer publish another key, or correct auth.jwks ({subject})", subject
        )
    if why_tokens_refused:
        advice = (
            "check that auth.keys and auth.jwks contain the keys that sign the tokens, and that all clocks are right "
            f"({why_tokens_refused})"
        )
        yield HealthIssue("tokens", "more tokens are refused than accepted", advice)


def check_expiries(expiries: Iterable[tuple[str, CredentialExpiry]]) -> Iterator[HealthIssue]:
    now = time.time()
    for setting, expiry in expiries:
        if expiry.timestamp - now < WARNING_SECONDS:
            day = f"{datetime.fromtimestamp(expiry.timestamp, UTC):%Y-%m-%d}"
            summary = f"{setting} {'expires' if expiry.timestamp > now else 'expired'} on {day}"
            yield HealthIssue("certificate", summary, expiry.advice, subject=setting, may_wait=expiry.timestamp > now)


def check_cluster(cluster: Membership, rooms: RoomRouterDriver) -> Iterator[HealthIssue]:
    why = cluster.why_alone()
    if cluster.is_banned:
        advice = "stop the node; to bring it back, start it with a new identity and invitation (palaver cluster invite)"
        yield HealthIssue("banned", why or "banned from its cluster", advice)
        return
    if why is not None:
        advice = "check that other nodes run and are reachable from this one (palaver reachability)"
        yield HealthIssue("alone", why, advice)
    if rooms.has_started and rooms.router.ownership.is_cut_off:
        summary = (
            "the node reaches fewer than half of its cluster, and refuses clients because rooms.partition is refuse"
        )
        yield HealthIssue("parted", summary, "repair the network between the nodes, or start the missing ones")
    if rooms.has_started and (skew := rooms.router.clock_skew):
        summary = (
            f"the clock of this node is {abs(skew):.0f} s {'ahead of' if skew > 0 else 'behind'} those of other nodes"
        )
        advice = (
            "synchronize the clock with NTP (timedatectl set-ntp true); until then, this node may refuse valid tokens "
            "or accept expired ones"
        )
        yield HealthIssue("clock", summary, advice)
    others = [member for member in cluster.members() if member.node_id != cluster.node_id]
    alive = [member for member in others if member.status == "alive"]
    for other in alive:
        if other.name == cluster.name:
            advice = f"change node.name on one of them ({other.node_id}, at {other.address or 'an unknown address'})"
            summary = f"another member has the same name, {cluster.name}"
            yield HealthIssue("name", summary, advice, subject=other.node_id, may_wait=True)
    if unreachable := [member for member in others if member.status == "unreachable"]:
        advice = f"restart {_names(unreachable)}, or repair the network"
        if not any(member.suspected for member in unreachable):  # other members cannot reach these nodes either
            advice += "; to remove a node permanently, use palaver force-leave"
        yield HealthIssue("members", "some members of the cluster are unreachable", advice)
    if rooms.links is not None and why is None:
        linked = {traffic.member.node for traffic in rooms.links.figures()}
        if unlinked := [member for member in alive if member.node_id not in linked]:
            advice = (
                f"allow TCP on cluster.port, in addition to UDP, to and from {_names(unlinked)}; until then, their "
                "rooms are unreachable"
            )
            yield HealthIssue("links", "there is no link to some members of the cluster", advice)


def _names(members: Iterable[Member]) -> str:
    return ", ".join(sorted(member.name or member.node_id for member in members))


def check_media(media: EmbeddedMediaNode) -> Iterator[HealthIssue]:
    for issue in media.issues():
        yield HealthIssue("media", issue.what, issue.cure, subject=issue.what, may_wait=True)


def check_join_authorizer(authorizer: JoinAuthorizer, fallback: str) -> Iterator[HealthIssue]:
    if why := authorizer.failure:
        admits = fallback == "admit"
        admitted = "all" if admits else "no"
        summary = f"{authorizer.application_name} does not authorize joins, so {admitted} participants are admitted"
        advice = f"make sure that the application runs and answers within auth.ask_seconds, or correct auth.ask ({why})"
        yield HealthIssue("joins", summary, advice, may_wait=admits)


def check_event_delivery(webhooks: WebhookService) -> Iterator[HealthIssue]:
    if why := webhooks.nats_waiting_reason:
        advice = f"check that a server of events.nats runs, and that its stream has free space ({why})"
        yield HealthIssue("nats", "events are waiting for NATS", advice)
    for receiver, status in webhooks.receiver_statuses().items():
        if status.seconds > WAITING_SECONDS:
            advice = (
                "make sure that the receiver runs and answers with 2xx within webhooks.timeout_seconds "
                f"({status.failure or 'no answer yet'})"
            )
            yield HealthIssue("webhooks", f"webhooks are waiting for {receiver}", advice, subject=receiver)


def check_refusals(warnings: Iterable[str]) -> Iterator[HealthIssue]:
    for warning in warnings:
        summary, _, advice = warning.partition(": ")
        yield HealthIssue("refusals", summary, advice, subject=advice)


def check_recording(storage_problem: str | None) -> Iterator[HealthIssue]:
    if storage_problem:
        advice = "free some disk space, or set recording.folder to another writable directory"
        yield HealthIssue("recording", f"calls cannot be recorded, because {storage_problem}", advice, may_wait=True)


def check_tracing(spans: BackgroundSpanExporter) -> Iterator[HealthIssue]:
    if spans.is_failing:
        advice = "start the collector, or correct tracing.endpoint"
        yield HealthIssue("tracing", "the OpenTelemetry collector does not accept spans", advice, may_wait=True)
