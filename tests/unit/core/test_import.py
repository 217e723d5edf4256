import subprocess
import sys
import venv
from pathlib import Path

import palaver

WITHOUT_EXTENSION = """
import sys
sys.modules["palaver.core._native"] = None
try:
    import palaver.core
except ImportError as error:
    print(error)
"""


def test_import_without_the_native_extension_fails_with_a_one_line_build_hint() -> None:
    said = subprocess.check_output([sys.executable, "-c", WITHOUT_EXTENSION], text=True)
    assert said.count("\n") == 1
    assert "run make setup" in said


BARE = """
import sys
from importlib.util import find_spec
from palaver.core import KeyManager, MembershipTable, NodeRecord, ProductionNode
table, keys = MembershipTable("me"), KeyManager()
table.merge_bytes(NodeRecord(keys, 1, 1).encode(), now=1.0)
print(keys.node_id in table, ProductionNode("a").members()[0].name, find_spec("msgspec"), find_spec("aiohttp"))

from palaver.cluster import Cluster
cluster, ada, ben = Cluster(), ProductionNode("ada"), ProductionNode("ben")
cluster.add_node(ada)
cluster.add_node(ben)
cluster.gossip_round()
print(len(ada.membership), list(ada.metrics.gossip_counts) == [ben.node_id], ada.metrics.get_summary().suspicions)
try:
    from palaver.cluster import DiagnosticTool
except ImportError as error:
    print(*error.__notes__)
"""


def test_gossip_core_imports_and_works_without_third_party_packages(tmp_path: Path) -> None:
    """As after pip install --no-deps palaver-rtc: an environment with the package and nothing else."""
    venv.create(tmp_path / "bare", with_pip=False, symlinks=True)
    (packages,) = (tmp_path / "bare").glob("lib/python*/site-packages")
    (packages / "palaver").symlink_to(Path(palaver.__file__).parent)
    said = subprocess.run(
        [tmp_path / "bare" / "bin" / "python", "-I", "-c", BARE], capture_output=True, text=True, check=True
    )
    assert said.stdout.splitlines() == [
        "True a None None",
        "2 True 0",
        "DiagnosticTool needs the package msgspec: install palaver-rtc with its dependencies",
    ]
