"""Settings for test nodes, and the key that signs their tokens."""

from typing import Any

from msgspec.structs import replace

from palaver.settings import Settings

KEY_ID, SECRET = "test", "a secret for tests, of more than 32 bytes"
LONG_LINK_TIMEOUT_SECONDS = 60.0
"""`cluster.link_timeout_seconds` of test nodes, which may stall for seconds while other tests use the processor."""


def node_settings(
    *, state_dir: str = "", demo: bool = False, chaos: bool = False, **groups: dict[str, Any]
) -> Settings:
    """Return settings for a test node: free ports, media on 127.0.0.1, any origin. `groups` are changes by group."""
    usual: dict[str, dict[str, Any]] = {
        "node": {"name": "test-node", "state_dir": state_dir},
        "gateway": {"port": 0, "origins": ("*",)},
        "http": {"port": 0, "demo": demo},
        "auth": {"keys": {KEY_ID: SECRET}},
        "media": {"port": 0, "addresses": ("127.0.0.1",)},
        "cluster": {"port": 0, "link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS},
        "diagnostics": {"chaos": chaos},
    }
    settings = Settings()
    for name in usual.keys() | groups.keys():
        changes = usual.get(name, {}) | groups.get(name, {})
        settings = replace(settings, **{name: replace(getattr(settings, name), **changes)})
    return settings
