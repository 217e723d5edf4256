"""Seeds of a node, resolved from names and files, and its gossip interval."""

import ipaddress
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.base.net.host_and_port import parse_seed
from palaver.base.text.text_files import read_text
from palaver.errors import SettingsError

MAX_SEEDS: Final = 64
"""Maximum number of seeds that the engine contacts (EngineConfig::MAX_SEEDS)."""
MAX_FILE_BYTES: Final = 1 << 16
"""Maximum size of a seed file, in bytes. Three times as much as 64 host names of 253 characters need."""
GOSSIP_INTERVAL: Final = 0.2
"""Default interval at which a node gossips its pending updates, in seconds."""
NO_SUCH_NAME: Final = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))
"""Errors of `getaddrinfo` for a name server's answer that a name has no address. A timeout or SERVFAIL is EAI_AGAIN."""

Address = tuple[str, int]
Resolver = Callable[[str, int], Iterable[Address]]


def check_address(address: object) -> None:
    """Raise ValueError if `address` is not a pair of an IP address and a port that datagrams can be sent to."""
    match address:
        case (str(host), int(port)) if 1 <= port <= 65535:
            with suppress(ValueError):
                ipaddress.ip_address(host)
                return
    raise ValueError(f"an address is (IP address, port), such as ('192.0.2.1', 7882), not {address!r}")


def resolve(host: str, port: int) -> list[Address]:
    """Return all addresses of a host name from the system's resolver. Raises OSError."""
    results = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    return [(str(address[0]), int(address[1])) for *_, address in results]


class BootstrapConfig:
    """List of seeds: addresses, host names (each of their addresses is a seed), and files with one address or name per line.

    Names and files are resolved at each call of `get_seed_nodes`, so a seed can be replaced under its old name. Names that cannot
    be resolved are skipped and reported in `problems`. A node without a reachable seed starts alone and keeps trying.
    """

    def __init__(
        self, seeds: Iterable[str] = (), *, gossip_interval: float = GOSSIP_INTERVAL, resolver: Resolver = resolve
    ) -> None:
        """Parse the seeds. Raises SettingsError for an invalid seed, and ValueError if the interval is not positive."""
        if not gossip_interval > 0:
            raise ValueError(f"the gossip interval is above zero seconds, not {gossip_interval}")
        self.entries = (seeds,) if isinstance(seeds, str) else tuple(seeds)
        self._interval = gossip_interval
        self._resolver = resolver
        self.problems: tuple[str, ...] = ()
        """Messages about the seeds that the last `get_seed_nodes` skipped."""
        self.failures: tuple[str, ...] = ()
        """Entries of `problems` that concern a name or a file that could not be resolved."""
        self.has_only_unknown_names = False
        """Whether there are `failures`, and each is a name server's answer that a name has no address."""
        for entry in self.entries:
            if not entry.startswith("file:"):
                try:
                    parse_seed(entry)
                except ValueError as error:
                    raise SettingsError(str(error)) from None

    def get_gossip_interval(self) -> float:
        """Return the gossip interval in seconds."""
        return self._interval

    def get_seed_nodes(self) -> list[Address]:
        """Return the distinct addresses of all seeds, at most MAX_SEEDS. Uses DNS and files, so call it in a thread."""
        problems: list[str] = []
        addresses: dict[Address, None] = {}
        unknown_names = 0
        for entry in self._expand_files(problems):
            try:
                addresses |= dict.fromkeys(self._resolve(*parse_seed(entry)))
            except (ValueError, OSError) as error:
                reason = getattr(error, "strerror", None) or error
                problems.append(f"seed {entry}: {reason}")
                unknown_names += isinstance(error, socket.gaierror) and error.errno in NO_SUCH_NAME
        self.failures = tuple(problems)
        self.has_only_unknown_names = 0 < unknown_names == len(problems)
        if len(addresses) > MAX_SEEDS:
            problems.append(f"there are {len(addresses)} seeds; the first {MAX_SEEDS} are used")
        self.problems = tuple(problems)
        return list(addresses)[:MAX_SEEDS]

    def _resolve(self, host: str, port: int) -> Iterable[Address]:
        try:
            return [(str(ipaddress.ip_address(host)), port)]
        except ValueError:
            return self._resolver(host, port)

    def _expand_files(self, problems: list[str]) -> Iterable[str]:
        for entry in self.entries:
            if not entry.startswith("file:"):
                yield entry
                continue
            path = Path(entry.removeprefix("file:"))
            try:
                text = read_text(path, MAX_FILE_BYTES)
            except ValueError as error:  # a TextFileError, or a null character in the file name
                problems.append(f"{path}: {error}")
                continue
            lines = (line.partition("#")[0].strip() for line in text.splitlines())
            yield from filter(None, lines)
