"""Check of events.nats: a reachable server with a stream for the events."""

from functools import partial
from typing import TYPE_CHECKING, Final

from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding
from palaver.cli.doctor.nats import check_servers
from palaver.cluster.links.nats.client import ConnectionEnd
from palaver.webhooks.nats_delivery import stream_command

if TYPE_CHECKING:
    from nats.aio.client import Client

SETTING: Final = "events.nats"


async def check(target: CheckTarget) -> list[Finding]:
    events, running = target.settings.events, target.running
    if not events.nats:
        return []
    if running is not None:  # the report of a running node does not contain its NATS credentials
        reason = running.report.away.get(SETTING)
        return [undelivered_events(reason, events.nats_subject)] if reason else []
    streams = partial(_check_stream, events.nats_subject, target.timeout / 2)
    return await check_servers(
        "events", events, streams, "events are waiting, and other services receive none", target.timeout
    )


def undelivered_events(reason: str, subject: str) -> Finding:
    """Return the finding for a running node that cannot publish its events to NATS."""
    return Finding(
        f"{SETTING}: events are waiting, and other services receive none ({reason}): check that a server runs, accepts "
        f"this node, and has a stream for {subject}.>"
    )


async def _check_stream(subject: str, seconds: float, client: Client, connection_end: ConnectionEnd) -> list[Finding]:
    """Check that JetStream is enabled and has a stream for the events' subjects, without publishing anything."""
    from nats.errors import Error
    from nats.js.errors import NotFoundError, ServiceUnavailableError

    try:
        await client.jetstream(timeout=seconds).find_stream_name_by_subject(f"{subject}.room_started")
    except NotFoundError:
        command = stream_command(subject)
        return [Finding(f"{SETTING}: no stream captures {subject}.>, so events are waiting; to create one: {command}")]
    except ServiceUnavailableError:
        problem = "the server does not offer JetStream, so events are waiting: start the server with --jetstream"
        return [Finding(f"{SETTING}: {problem}")]
    except Error:
        pass  # the account may lack permission to look; the node's log reports whether it can publish
    return []
