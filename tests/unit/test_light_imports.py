"""Lazy imports of heavy dependencies."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("module", "heavy"),
    [
        ("palaver.client", {"aiortc", "av", "aioice"}),
        ("palaver.http", {"aiohttp"}),
        ("palaver.node", {"opentelemetry"}),
    ],
)
def test_importing_a_module_does_not_load_heavy_dependencies(module: str, heavy: set[str]) -> None:
    code = f"import sys, {module}; print({heavy} & sys.modules.keys())"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
