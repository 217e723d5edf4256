"""The first replicas of a cluster whose seed is a DNS name of the ready replicas, with the system's resolver."""

import socket
import socketserver
import struct
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from harness.clients.operator import ask
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.formation import poll_until_formed
from harness.processes.process import NodeProcess, serving_process
from harness.suite.waiting import poll_until

pytestmark = [needs_hosts(), pytest.mark.soak, pytest.mark.timeout(300)]
USE_OWN_DNS = """
mount --bind "$0/resolv.conf" /etc/resolv.conf
mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
exec "$@"
"""
TYPE_A, NO_ERROR, SERVFAIL, NXDOMAIN = 1, 0, 2, 3


@contextmanager
def name_server(ready: list[str]) -> Iterator[None]:
    """Answer with the `ready` addresses on loopback. Names with "slow" get no answer, and names with "broken" SERVFAIL."""

    def answer(request: tuple[bytes, socket.socket], client: tuple[str, int], _: object) -> None:
        query, connection = request
        if b"slow" in query:
            return
        question = query[12 : query.index(0, 12) + 5]
        code = SERVFAIL if b"broken" in query else NO_ERROR if ready else NXDOMAIN
        addresses = [*ready] if code == NO_ERROR and question[-3] == TYPE_A else []
        header = query[:2] + struct.pack("!5H", 0x8580 | code, 1, len(addresses), 0, 0)
        records = (struct.pack("!3HIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(host) for host in addresses)
        connection.sendto(header + question + b"".join(records), client)

    with socketserver.UDPServer(("127.0.0.1", 53), answer) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def test_first_replicas_become_ready_and_unite_while_dns_failures_still_block(tmp_path: Path) -> None:
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n")
    (tmp_path / "nsswitch.conf").write_text("hosts: dns\n")
    ready: list[str] = []
    with closing(HostNetwork()) as network, ExitStack() as stack:
        network.add(1)
        stack.enter_context(network.inside(1))
        stack.enter_context(name_server(ready))

        def start(host: str, seed: str) -> NodeProcess:
            (tmp_path / host).mkdir()
            flags = ("--join", seed, "--set", f"cluster.host={host}", "--set", f"node.name={host}")
            before = ("unshare", "--mount", "sh", "-ec", USE_OWN_DNS, str(tmp_path))
            return stack.enter_context(serving_process(tmp_path / host, "", *flags, before=before))

        blocked = [start("127.0.0.4", "slow.test"), start("127.0.0.5", "broken.test")]
        replicas = {host: start(host, "ready.test") for host in ("127.0.0.2", "127.0.0.3")}
        for replica in replicas.values():
            poll_until(lambda replica=replica: ask(replica.http, "/readyz") == (200, "ok\n"), seconds=120)
            (entry,) = replica.logged("needs attention: the node has not joined")
            assert "founds a cluster if the name has no address for 30 s" in entry["event"]
        ready += replicas
        poll_until_formed(replicas.values)
        poll_until(lambda: all(ask(replica.http, "/readyz") == (200, "ok\n") for replica in replicas.values()))
        assert [ask(node.http, "/readyz").status for node in blocked] == [503, 503]
