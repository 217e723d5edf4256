"""Metrics of all workers of a machine as one Prometheus page, in which each sample has the label `worker`."""

import asyncio
import logging
import re
from collections.abc import Mapping
from typing import Final

import aiohttp

from palaver.base.tasks import cancel_and_wait
from palaver.observe import MetricsExporter
from palaver.settings import Worker
from palaver.settings.addresses import local_address

log = logging.getLogger(__name__)

TIMEOUT_SECONDS: Final = 3.0
"""Time that a worker has to send its metrics, in seconds. Well below the 10 s for which Prometheus waits by default."""
UP_HEADER: Final = (
    b"# HELP palaver_worker_up Whether the worker has sent its metrics in time.\n# TYPE palaver_worker_up gauge\n"
)

_FAMILY: Final = re.compile(rb"^(# HELP (\S+).*\n# TYPE .*\n)((?:[^#\n].*\n)*)", re.MULTILINE)
"""Header, name and samples of one metric family, as prometheus_client writes them."""


def merge_pages(pages: Mapping[int, bytes | None]) -> bytes:
    """Merge pages in the Prometheus text format, given by worker number. None stands for a worker that has not answered.

    The format requires all samples of a family in one group. Parsing each sample would block the event loop too long.
    """
    families: dict[bytes, list[bytes]] = {}
    up = [UP_HEADER]
    for number, page in pages.items():
        label = b'{worker="%d"' % number
        up.append(b"palaver_worker_up%b} %d\n" % (label, page is not None))
        for header, name, samples in _FAMILY.findall(page or b""):
            families.setdefault(name, [header]).extend(
                line.replace(b"{", label + b",", 1) if b"{" in line else line.replace(b" ", label + b"} ", 1)
                for line in re.findall(rb".*\n", samples)
            )
    return b"".join(line for lines in (*families.values(), up) for line in lines)


class WorkerMetrics:
    """Collector of the metrics of this process and of the other workers. A node without workers counts as worker 1."""

    def __init__(self, exporter: MetricsExporter, worker: Worker | None) -> None:
        self._exporter = exporter
        self._number = 1 if worker is None else worker.number
        self._ports = {} if worker is None else dict(enumerate(worker.side_ports, 1))
        self._scrape: asyncio.Task[bytes] | None = None

    async def export(self, host: str, has_tls: bool) -> bytes:
        """Return the merged page. `host` is the address to which the side ports are bound.

        Concurrent requests share one scrape, so that a flood at this port does not multiply at the other workers.
        """
        if self._scrape is None or self._scrape.done():
            self._scrape = asyncio.create_task(self._collect(host, has_tls), name="metrics of all workers")
        return await asyncio.shield(self._scrape)

    async def close(self) -> None:
        if self._scrape is not None:
            await cancel_and_wait(self._scrape)

    async def _collect(self, host: str, has_tls: bool) -> bytes:
        urls = {
            number: f"{'https' if has_tls else 'http'}://{local_address((host, port))}/metrics"
            for number, port in self._ports.items()
            if number != self._number
        }
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(TIMEOUT_SECONDS)) as session:
            pages = await asyncio.gather(*(_fetch(session, url) for url in urls.values()))
        return merge_pages({self._number: self._exporter.export(), **dict(zip(urls, pages, strict=True))})


async def _fetch(session: aiohttp.ClientSession, url: str) -> bytes | None:
    try:
        # The certificate is not for this address. The request stays on this machine, at a port that the supervisor reserves.
        async with session.get(url, ssl=False, raise_for_status=True, allow_redirects=False) as response:
            return await response.read()
    except (aiohttp.ClientError, TimeoutError) as error:
        log.debug("a worker has not sent its metrics: %r", error, extra={"url": url})
        return None
