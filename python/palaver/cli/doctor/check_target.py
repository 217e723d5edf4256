"""Input of every check of `palaver doctor`: the settings, and the running node if there is one."""

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from palaver.base.net.outgoing import public_proxy_variables
from palaver.settings import Settings

if TYPE_CHECKING:
    from palaver.admin import NodeSetupReport

AdminQuery = Callable[..., Any]
"""Function that requests a path of the admin API with a query and returns the response. Blocks, and raises PalaverError."""


class RunningNode(Struct, frozen=True):
    """Status report and admin API of the running node that `palaver doctor` checks."""

    report: NodeSetupReport
    query: AdminQuery
    side_port: str
    """URL of the node's HTTP port for the admin API, health checks and metrics."""

    @property
    def is_overloaded(self) -> bool:
        """Whether the node reports an overload. New connections then wait at its gateway, so a timeout shows no other fault."""
        return self.has_issue("overload")

    def has_issue(self, *kinds: str) -> bool:
        return any(issue.kind in kinds for issue in self.report.attention)

    @property
    def lacks_certificate(self) -> bool:
        """Whether the node reports a missing or expired certificate. TLS clients then fail, which shows no other fault."""
        issues = self.report.attention
        return any(issue.kind == "certificate" and issue.message.startswith("the gateway has no") for issue in issues)


class CheckTarget(Struct, frozen=True):
    """Settings and state directory to check. `running` is None if the node has not been started."""

    settings: Settings
    state_dir: Path
    running: RunningNode | None = None
    timeout: float = 2.5
    """Timeout for each request of a check to a server, in seconds."""

    @property
    def proxy_variables(self) -> Mapping[str, str]:
        """Environment that selects the proxies for the node's requests.

        A running node may have another environment than this command, and reports its proxies without credentials.
        """
        return self.running.report.proxies if self.running and self.has_other_proxies else os.environ

    @property
    def has_other_proxies(self) -> bool:
        """Whether the node runs with other proxy variables than this command."""
        return self.running is not None and self.running.report.proxies != public_proxy_variables()
