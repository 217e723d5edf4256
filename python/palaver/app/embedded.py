"""Life cycle of a node inside a program."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from palaver.app.application import App
from palaver.app.running_node import RunningNode

if TYPE_CHECKING:
    from palaver.node import SignalingNode
    from palaver.settings import Settings


def attach(app: App, node: SignalingNode) -> RunningNode:
    """Give a node that has not started yet the methods and callbacks of an application."""
    running = RunningNode(node)
    app._register_methods(node.plane.router, running)
    return running


@asynccontextmanager
async def embed(app: App, settings: Settings) -> AsyncIterator[RunningNode]:
    """Run a node on the current event loop for the duration of the block."""
    from palaver.node import SignalingNode

    node = SignalingNode(settings)
    try:
        running = attach(app, node)
        await node.start()
        yield running
    finally:
        await node.close()
