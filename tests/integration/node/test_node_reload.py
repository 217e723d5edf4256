"""A reload takes all of the new settings, or none of them."""

from pathlib import Path

import pytest

from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from palaver.core import KeyManager
from palaver.settings import Settings

pytestmark = pytest.mark.uvloop


def settings_with(key: str, connections: int) -> Settings:
    cluster = {"enabled": True, "admission": "keys", "keys": (key,)}
    return node_settings(media={"embedded": False}, gateway={"max_connections": connections}, cluster=cluster)


async def test_config_reload_with_an_invalid_cluster_key_keeps_all_old_settings_and_the_next_reload_works() -> None:
    keys = [KeyManager().public_key.hex() for _ in range(2)]
    sources = [settings_with("ff" * 32, 2), settings_with(keys[1], 3)]
    async with running_node(settings_with(keys[0], 1), lambda: sources.pop(0)) as running:
        node = running.node
        assert await node.reload() is False
        assert (node.settings.gateway.max_connections, node.gateway.settings.max_connections) == (1, 1)
        assert await node.reload() is True
        assert (node.settings.cluster.keys, node.gateway.settings.max_connections) == ((keys[1],), 3)


async def test_config_reload_with_an_unreadable_jwks_keeps_the_old_settings(tmp_path: Path) -> None:
    """Else a slip in a name would turn everybody away."""
    (tmp_path / "keys").write_text('{"keys": []}')
    old, *slips = (
        node_settings(media={"embedded": False}, auth={"jwks": (source,)})
        for source in (str(tmp_path / "keys"), str(tmp_path / "kyes"), f"http://{UNUSED_ADDRESS}/keys")
    )
    async with running_node(old, lambda: slips.pop()) as running:
        while slips:
            assert await running.node.reload() is False
            assert running.node.settings == old
