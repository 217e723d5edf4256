"""Model of the paths between peer connections. Everybody is behind a NAT, so the candidates of both sides must arrive."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from harness.simulation.virtual_time import VirtualTime

CONNECT_SECONDS: Final = 0.1
"""Duration of the ICE checks and the DTLS handshake."""
DELAY_SECONDS: Final = 0.01

Key = tuple[str, int]
"""Person, and the id of one of that person's connections."""


class Endpoint(NamedTuple):
    """Parameters with which a connection checks candidates."""

    credentials: str
    """ICE ufrag and DTLS fingerprint."""
    port: int
    remote_credentials: str
    remote_ports: list[int]

    def expects(self, other: Endpoint) -> bool:
        return self.remote_credentials == other.credentials and other.port in self.remote_ports


class MediaNetwork:
    """Links between the connections whose parameters match. A link outlasts an ICE restart until the new parameters match."""

    def __init__(self, clock: VirtualTime, send: Callable[..., None], record: Callable[..., None]) -> None:
        """`send` gets a person and an input for that person's program, and `record` an entry of the history."""
        self._clock, self._send, self._record = clock, send, record
        self._endpoints: dict[Key, Endpoint] = {}
        self._links: dict[Key, Key] = {}
        self._ports: dict[int, str] = {}
        """Owner of each port that packets still reach."""

    def bind(self, person: str, port: int) -> None:
        self._ports[port] = person

    def update(self, id: int, person: str, parameters: list[Any] | None) -> None:
        """Store the parameters of a connection. None means that it has closed or failed."""
        if parameters is None:
            self._endpoints.pop((person, id), None)
            self._unlink((person, id), is_hang_up=True)
        else:
            self._endpoints[person, id] = Endpoint(*parameters)
            self._clock.later(CONNECT_SECONDS, partial(self._link, (person, id)))

    def forward(self, id: int, person: str, ssrc: int, picture: int) -> None:
        if (other := self._links.get((person, id))) is not None:
            self._tell(other, "receive", ssrc, picture)

    def change_address(self, person: str) -> None:
        """Break all paths of a person, whose gathered candidates are useless from now on."""
        self._ports = {port: owner for port, owner in self._ports.items() if owner != person}
        for key in [key for key in self._links if key[0] == person]:
            self._tell(key, "unlink", False)
            self._unlink(key, is_hang_up=False)

    def _link(self, key: Key) -> None:
        endpoint = self._endpoints.get(key)
        for other_key, other in self._endpoints.items() if endpoint else ():
            is_match = endpoint.expects(other) and other.expects(endpoint)
            if is_match and {endpoint.port, other.port} <= self._ports.keys() and self._links.get(key) != other_key:
                for one, another in (key, other_key), (other_key, key):
                    self._unlink(one, is_hang_up=False)
                    self._links[one] = another
                    self._tell(one, "link")
                self._record(key[0], "linked", to=other_key[0])

    def _unlink(self, key: Key, *, is_hang_up: bool) -> None:
        if (other := self._links.pop(key, None)) is not None:
            del self._links[other]
            self._tell(other, "unlink", is_hang_up)
            self._record(key[0], "unlinked", to=other[0])

    def _tell(self, key: Key, name: str, *arguments: Any) -> None:
        self._clock.later(DELAY_SECONDS, partial(self._send, key[0], name, key[1], *arguments))
