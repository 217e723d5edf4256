"""Health checks of media connections: the likely cause of recent failures or detours, and its cure.

Summaries are public, so only the advice names addresses.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from palaver.node.health import DAY, HealthIssue
from palaver.observe.connection_outcomes import Attempt, ConnectionOutcomes
from palaver.settings import Settings
from palaver.settings.addresses import is_private, url_host

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode

MIN_PARTICIPANTS: Final = 2
"""Number of participants from which a problem is reported. The network or the client of a single one may be at fault."""
MIN_DETOURS_AFTER_UDP: Final = 10
"""Number of participants on a detour from which UDP counts as blocked although it has worked within the last day."""


def check_sfu_connections(media: EmbeddedMediaNode, settings: Settings, now: float) -> Iterator[HealthIssue]:
    if len(failed := media.outcomes.failures.recent(now)) >= MIN_PARTICIPANTS:
        cause, advice = _explain_failures(failed, media, settings)
        summary = f"the media connections of the last {len(failed)} participants have failed, and {cause}"
        yield HealthIssue("connectivity", summary, advice, subject="failures")
    detours = media.outcomes.detours
    if attempts := detours.recent(now):
        has_udp_worked = now - detours.ended_at(attempts[-1]) < DAY
        if len(attempts) >= (MIN_DETOURS_AFTER_UDP if has_udp_worked else MIN_PARTICIPANTS):
            yield _explain_detours(attempts, media)


def _explain_failures(failed: Sequence[Attempt], media: EmbeddedMediaNode, settings: Settings) -> tuple[str, str]:
    """Return the likely cause of failed connections with the media node, and the advice."""
    causes = [attempt.cause for attempt in failed if attempt.cause]
    if 2 * len(causes) > len(failed):
        return "their packets arrive, but the node ends the DTLS handshake", f"correct the latest client: {causes[-1]}"
    silent = [attempt for attempt in failed if attempt.path == "none"]
    if 2 * len(silent) < len(failed):
        return "their packets arrive, but the DTLS handshake fails", (
            "allow outgoing packets from the media port, and check that no firewall, proxy or tunnel drops DTLS or "
            "datagrams of 1,200 bytes; the log names errors of the clients' certificates"
        )
    from palaver.media.addresses import media_addresses

    hosts = [host for host, _ in media.announced_addresses] or media_addresses(settings.media.addresses)
    is_native = bool(media.announced_addresses)
    if all(map(is_private, hosts)) and any(attempt.is_public for attempt in silent):
        engine = "" if is_native else ", with the native engine"
        return "only private addresses are announced to clients on the internet", (
            f"set media.advertise to the public address of this machine, or set media.stun_server{engine} "
            f"(announced: {', '.join(hosts)})"
        )
    if not is_native:
        return "nothing from them has arrived at the ports of aiortc", (
            "allow all UDP ports in the firewall, or use the native engine, which needs only media.port "
            f"(announced: {', '.join(hosts)})"
        )
    cure = "" if settings.turn.enabled else "; if only their networks block the port, set turn.enabled = true"
    return f"nothing from them has arrived at port {media.announced_addresses[0][1]}", (
        "allow that port over UDP and TCP in the firewall, forward it through NAT and containers, and check that "
        f"media.advertise leads to this machine ({_announced(media)}){cure}"
    )


def _explain_detours(attempts: Sequence[Attempt], media: EmbeddedMediaNode) -> HealthIssue:
    port = media.announced_addresses[0][1]
    if any(attempt.path == "tcp" for attempt in attempts):
        summary = f"clients only reach the media engine over TCP: no datagram has arrived at port {port}"
        advice = (
            "allow that port over UDP, too, in the firewall, and forward it through NAT and containers: over TCP, "
            "video freezes"
        )
        return HealthIssue("media", summary, advice, subject="udp", may_wait=True)
    summary = f"the last {len(attempts)} participants all needed the TURN relay, so port {port} seems to be closed"
    advice = (
        "allow that port over UDP and TCP in the firewall, and forward it through NAT and containers "
        f"({_announced(media)}); until then calls work, but with more delay and more load"
    )
    is_unroutable = all(is_private(host) for host, _ in media.announced_addresses)
    if is_unroutable and any(attempt.is_public for attempt in attempts):
        summary = f"the last {len(attempts)} participants all needed the TURN relay: the media address is private"
        advice = f"set media.advertise to the public address of this machine ({_announced(media)})"
    return HealthIssue("connectivity", summary, advice, subject="relay")


def _announced(media: EmbeddedMediaNode) -> str:
    return "announced: " + ", ".join(f"{url_host(host)}:{port}" for host, port in media.announced_addresses)


def check_peer_connections(outcomes: ConnectionOutcomes, settings: Settings, now: float) -> Iterator[HealthIssue]:
    failed = outcomes.failures.recent(now)
    if len(failed) < MIN_PARTICIPANTS:
        return
    urls = (*settings.media.ice_servers, *settings.media.turn_servers)
    if settings.turn.enabled or any(url.lower().startswith("turn") for url in urls):
        # One participant who is unreachable makes all of its peers report a failure.
        if set.intersection(*({attempt.identity, attempt.other} for attempt in failed)):
            return
        cause = "the TURN server seems to be unreachable"
        advice = "check the servers and credentials in media.turn_servers"
        if settings.turn.enabled:
            advice = "allow turn.port over UDP in the firewall, and forward it through NAT and containers"
    else:
        cause = "clients get no TURN server" if urls else "clients get no STUN or TURN server"
        advice = "set turn.enabled = true and allow turn.port over UDP in the firewall, or set media.turn_servers"
    summary = f"the peer-to-peer connections of the last {len(failed)} participants have failed, and {cause}"
    yield HealthIssue("connectivity", summary, advice, subject="p2p")
