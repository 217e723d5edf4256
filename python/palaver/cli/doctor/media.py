"""Checks of the media node: whether its port is available, and whether external clients can reach its addresses."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, cast
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.base.tasks import resolve_host, run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.system_processes import locker_of
from palaver.errors import StartError
from palaver.node.state_lock import LOCK_FILE
from palaver.settings import MediaSettings
from palaver.settings.addresses import is_private
from palaver.signaling.ports import MediaEventListener

NO_EVENT_HANDLER: Final = cast("MediaEventListener", None)
"""Event handler for the trial media node, which never has a transport and so reports no events."""


async def check(target: CheckTarget) -> Iterable[Finding]:
    """Check the media settings. A running node reports its own problems, so only its addresses are checked."""
    media = target.settings.media
    if not media.embedded:
        return []
    from palaver.media.address_discovery import address_source

    findings: list[Finding] = []
    if (source := address_source(target.settings)) is not None:
        try:
            discovered, warnings = await run_in_daemon_thread(source.discover, target.timeout)
        except StartError as error:
            return [Finding(str(error))]
        findings += (*map(warning, warnings), *_check_address_change(target, discovered))
        engine = "native" if media.stun_server else media.engine
        media = replace(media, engine=engine, stun_server="", advertise=(*discovered, *media.advertise))
    is_stopped = target.running is None and locker_of(target.state_dir / LOCK_FILE) is None
    if is_stopped and (problems := await _try_media_node(media)):
        return findings + problems
    return [] if media.engine == "aiortc" else [*findings, *await _check_addresses(target, media)]


def _check_address_change(target: CheckTarget, discovered: Sequence[str]) -> Iterator[Finding]:
    """Report a public address that the running node does not announce yet."""
    announced = target.running.report.discovered_addresses if target.running else []
    if announced and not {*discovered} <= {*announced}:
        yield warning(
            f"the public address of this machine has changed from {', '.join(announced)} to {', '.join(discovered)}: "
            "the node announces the new address within 30 seconds; restart the node if this warning stays"
        )


async def _try_media_node(media: MediaSettings) -> list[Finding]:
    """Start and stop a media node as `palaver serve` would, and return its errors and warnings."""
    from palaver.media import media_node

    try:
        node = media_node(media, "doctor", NO_EVENT_HANDLER)
    except StartError as error:
        return [Finding(str(error))]
    try:
        return [warning(f"{issue.what}: {issue.cure}") for issue in node.issues()]
    finally:
        await node.close()


async def _check_addresses(target: CheckTarget, media: MediaSettings) -> Iterable[Finding]:
    from palaver.media.addresses import media_addresses

    url = target.settings.gateway.url
    if not url:
        return []
    try:
        async with asyncio.timeout(target.timeout):
            address, _ = await resolve_host(urlsplit(url).hostname or "", 443)
    except OSError, ValueError:  # reported by the check of gateway.url
        return []
    return check_reachability(url, address, media.advertise or media_addresses(media.addresses), media)


def check_reachability(url: str, address: str, advertised: Sequence[str], media: MediaSettings) -> Iterator[Finding]:
    """Report a public gateway whose ICE candidates are all private, without a TURN server. `address` is the gateway's IP."""
    if not is_private(address) and all(map(is_private, advertised)) and not media.turn_servers:
        yield Finding(
            f"clients connect from outside through {url}, but are told to send media to {', '.join(advertised)}, which is "
            f"only reachable in this network: set media.advertise to the address at which port {media.port} is "
            "reachable from outside, over UDP and TCP (or media.stun_server to a server outside this network), "
            "and media.advertise_port if the port has another number there"
        )
