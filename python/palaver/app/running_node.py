"""Handle of a node for the application that runs in the node's process."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from palaver.node import SignalingNode


class RunningNode:
    """Node in this process, as the application sees it."""

    def __init__(self, node: SignalingNode) -> None:
        self._node = node
