"""Clients and applications for tests of nodes that `embed` runs."""

from contextlib import asynccontextmanager

from harness.rtc.media import LOOPBACK
from palaver.app import App
from palaver.client import connect

NO_MEDIA = {"media.embedded": False}


@asynccontextmanager
async def joined(node, identity, room="room", **options):
    """Connect a client to a node, and join a room."""
    async with connect(node.url, node.make_token(identity, room), addresses=LOOPBACK, **options) as client:
        await client.join(room)
        yield client


def recording_app():
    """Return an App, and the list to which its `on_event` appends."""
    app, events = App(), []

    @app.on_event
    async def record(node, event):
        events.append(event)

    return app, events


async def health_issues(node):
    """Return the messages of a node's health issues, by kind."""
    report = await node.admin.call("GET", "node")
    return {issue["kind"]: issue["message"] for issue in report["attention"]}
