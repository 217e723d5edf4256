"""Subject of a diagnosis: settings, and possibly a running node."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from palaver.settings import Settings

if TYPE_CHECKING:
    from palaver.admin import NodeReport

AdminQuery = Callable[..., Any]
"""Function that requests a path of the admin API with a query and returns the response. Blocks, and raises PalaverError."""


class RunningNode(Struct, frozen=True):
    """Running node on this machine."""

    report: NodeReport
    ask: AdminQuery
    side_port: str
    """URL of the node's side port."""

    @property
    def reports_issues(self) -> bool:
        """Whether the node reports its health issues. Earlier releases do not."""
        return self.report.attention is not None


class CheckTarget(Struct, frozen=True):
    """Settings to check, with the node that uses them. Without a node, the checks are those before a start."""

    settings: Settings
    state_dir: Path
    running: RunningNode | None = None
    timeout: float = 2.5
    """Timeout for each answer of a server, in seconds."""
