"""Addresses without a running server."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from harness.suite.waiting import is_writable


def _reserve_port() -> int:
    """Return a port at 127.0.0.1 that this process reserves for TCP and UDP without listening."""
    while True:
        stream, datagrams = socket.socket(), socket.socket(type=socket.SOCK_DGRAM)
        stream.bind(("127.0.0.1", 0))
        port: int = stream.getsockname()[1]
        try:
            datagrams.bind(("127.0.0.1", port))
        except OSError:  # in use by another process for UDP
            stream.close()
            datagrams.close()
            continue
        stream.detach()
        datagrams.detach()
        return port


UNUSED_ADDRESS = f"127.0.0.1:{_reserve_port()}"
"""Address that refuses connections and never answers datagrams."""


def refusing_address() -> str:
    """Return the URL of a port without a listener, as after the end of a process."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return _url(server)


@contextmanager
def silent_address() -> Iterator[str]:
    """Yield a URL that never answers, as after the loss of a machine. The backlog of its listener is full."""
    with ExitStack() as stack:
        server = stack.enter_context(socket.socket())
        server.bind(("127.0.0.1", 0))
        server.listen(0)
        while True:
            guest = stack.enter_context(socket.socket())
            guest.setblocking(False)
            guest.connect_ex(server.getsockname())
            if not is_writable(guest, within=0.1):
                break
        yield _url(server)


def _url(server: socket.socket) -> str:
    return f"ws://127.0.0.1:{server.getsockname()[1]}/v1"
