"""Gossip membership of a node with rooms, which must not mistake itself for the whole cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from palaver.gossip.bootstrap import Address, other_nodes
from palaver.gossip.member import ClusterMember, Vitals
from palaver.settings import ClusterSettings
from palaver.settings.addresses import url_host
from palaver.settings.workers import Worker

LISTEN_SECONDS: Final = 2.5


class GossipMembership(ClusterMember):
    def __init__(
        self,
        settings: ClusterSettings,
        *,
        name: str,
        region: str,
        directory: Path | None,
        vitals: Callable[[], Vitals],
        worker: Worker | None,
    ) -> None:
        super().__init__(settings, name=name, region=region, directory=directory, vitals=vitals)
        self._worker = worker
        ports = worker.gossip_ports if worker else ()
        siblings = {f"{url_host(settings.host)}:{port}" for port in ports if port != settings.port}
        self._seed_entries = [entry for entry in self.bootstrap.entries if entry not in siblings]
        self._listens_since: float | None = None

    def why_not_founding(self) -> str | None:
        if self._worker is not None and not self._worker.is_first:
            return "the first worker of this machine has not joined"
        if not self._seed_entries:
            return None
        if self._listens_since is None:
            return "; ".join(self.bootstrap.problems) or "no seed has answered"
        return "it listens for members" if time.monotonic() < self._listens_since + LISTEN_SECONDS else None

    def why_displaced(self) -> str | None:
        return None

    def _set_seeds(self, seeds: Sequence[Address]) -> bool:
        is_seed = len(other_nodes(seeds, self.address, self.advertised)) < len(seeds) and not self.bootstrap.problems
        self._listens_since = (self._listens_since or time.monotonic()) if is_seed else None
        return super()._set_seeds(seeds)
