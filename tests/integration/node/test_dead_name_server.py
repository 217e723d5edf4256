"""A name server that does not answer delays neither startup nor shutdown."""

from pathlib import Path

import pytest

from harness.processes.process import serving_process

AWAY = """
import socket, time

look_up = socket.getaddrinfo

def getaddrinfo(host, *more, **options):
    return time.sleep(600) if host == "away.invalid" else look_up(host, *more, **options)

socket.getaddrinfo = getaddrinfo
"""
SEED = "[cluster]\nenabled = true\nport = 0\nseeds = ['away.invalid:7882']\n"


@pytest.mark.timeout(60)
def test_hanging_dns_lookup_of_a_seed_delays_neither_node_startup_nor_shutdown(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(AWAY)  # Python imports it at its start
    with serving_process(tmp_path, SEED, PYTHONPATH=str(tmp_path)) as node:
        assert node.logged("no seed address can be resolved; the node is alone and keeps trying")
        node.stop()
