"""Programs without a cluster name that use the same port one after another. The simulator has the other cases."""

import subprocess
import sys
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from harness.networks.ports import free_port
from harness.programs.manual import run_example, wait_for_line
from palaver.core import AsyncCluster, Refused
from unit.core.test_async_cluster import read

pytestmark = pytest.mark.timeout(120)

PROGRAM = """
import sys
from palaver.core import BlockingCluster

with BlockingCluster(sys.argv[1]) as cluster:
    shared = cluster.shared_map()
    shared.set("colour", sys.argv[2].encode())
    print("ready")
    input()
    print("members", len(cluster.members()), "keys", *sorted(shared))
"""
IDENTIFY = "from palaver.core.program import identify_program; print(identify_program())"


async def test_program_at_the_port_of_a_departed_seed_keeps_its_own_map(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    address = f"127.0.0.1:{free_port()}"
    async with AsyncExitStack() as stack:
        seed = await stack.enter_async_context(run_example(PROGRAM, address, "green", folder=tmp_path))
        await wait_for_line("ready", seed)
        member = await stack.enter_async_context(AsyncCluster(seeds=[address], join_timeout=None))
        shared = await member.shared_map(None)
        shared.set("size", b"1")
        await member.flush(None)
        assert (await seed.communicate(b"\n"))[0] == b"members 2 keys colour size\n"

        other = await stack.enter_async_context(run_example(PROGRAM, address, "red", folder=tmp_path))
        await wait_for_line("ready", other)
        assert "another program" in (await read(member, Refused))[0].why
        assert (await other.communicate(b"\n"))[0] == b"members 1 keys colour\n"
        assert dict(shared.items()) == {"colour": b"green", "size": b"1"} and member.peers() == []
    assert "give all members the same `cluster`" in caplog.text


def test_program_is_identified_by_its_script_and_caller_but_not_by_arguments_or_directory(tmp_path: Path) -> None:
    files = {
        "a.py": IDENTIFY,
        "b.py": IDENTIFY,
        "c.py": "import a",
        "server.py": "__import__(__import__('sys').argv[1])",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    def identify(*arguments: str, folder: Path = tmp_path) -> bytes:
        return subprocess.check_output([sys.executable, *arguments], cwd=folder)

    others = [
        ("b.py",),
        ("c.py",),
        ("server.py", "a"),
        ("server.py", "b"),
        ("-c", "import a"),
        ("-c", "import a;", "x"),
    ]
    first = identify("a.py")
    assert first == identify(f"{tmp_path.name}/a.py", "--port", "1", folder=tmp_path.parent)
    assert len({first, *(identify(*arguments) for arguments in others)}) == 1 + len(others)
