"""Programs of a user of palaver-core, which run in the environment of the installed wheel and end with an error if a check fails.

python -P core_user.py alone   # needs only palaver_core
python -P core_user.py mixed   # uses palaver_core and palaver.core in one process
"""

import asyncio
import importlib
import logging
import os
import pickle
import pkgutil
import sys
from importlib.util import find_spec
from queue import SimpleQueue
from tempfile import TemporaryDirectory

import palaver_core

SECRET = "0123456789abcdef" * 2


def raised(function, *arguments) -> Exception:
    try:
        function(*arguments)
    except Exception as error:
        return error
    raise AssertionError(f"{function} has not raised")


def use_modules_that_the_library_imports(core) -> None:
    """Check that results, errors and their pickles are of the package `core`."""
    ada, ben = core.ProductionNode("ada"), core.ProductionNode("ben")
    ada.gossip_to(ben)
    assert ada.node_id in ben.membership
    assert ada.metrics.get_summary().gossips == 1
    assert core.GossipStrategy().select_peer(ben.members()) in ben.members()
    with TemporaryDirectory() as folder, core.WriteAheadLog(f"{folder}/log") as log:
        log.append({"key": 1})
    error = raised(core.KeyManager, b"short")
    assert type(error) is core.ArgumentError and isinstance(error, core.PalaverError)
    for value in (error, ben.members()[0], core.MembershipTable("ada"), core.NodeMetadata()):
        assert type(value).__module__.startswith(core.__name__)
        assert type(pickle.loads(pickle.dumps(value))) is type(value)
    assert "private key" in str(raised(pickle.dumps, core.KeyManager()))


def alone() -> None:
    assert find_spec("palaver") is None
    for module in pkgutil.iter_modules(palaver_core.__path__):
        importlib.import_module(f"palaver_core.{module.name}")
    use_modules_that_the_library_imports(palaver_core)
    assert "palaver-rtc" in str(raised(exec, "from palaver_core import MetricsExporter"))
    assert "palaver.core" not in str(raised(getattr, palaver_core.KeyManager(), "missing"))
    assert {name.partition(".")[0] for name in logging.root.manager.loggerDict if "palaver" in name} == {"palaver_core"}


async def exchange(first, second) -> None:
    """Check that a member of the package `second` joins one of `first`, and that both get broadcasts, replies and the map."""

    async def echo(origin, payload):
        return payload

    options = {"secret": SECRET, "on_request": echo, "join_timeout": None}
    with TemporaryDirectory() as folder:
        async with (
            first.AsyncCluster(state_dir=folder, **options) as ada,
            second.AsyncCluster(seeds=[ada.address], **options) as ben,
        ):
            for sender, reader, core in ((ben, ada, first), (ada, ben, second)):
                await sender.broadcast(b"hello")
                async for event in reader:
                    if isinstance(event, core.BroadcastReceived):
                        break
                assert (event.origin, event.payload) == (sender.node_id, b"hello")
                assert await sender.request(reader.node_id, b"ping", timeout=None) == b"ping"
                (await sender.shared_map(None)).set("writer", sender.node_id.encode())
                assert not await sender.flush(None)
                assert await reader.shared_map(None) == {"writer": sender.node_id.encode()}


def fork_and_exit(first, second) -> None:
    """Check that a forked child gets a member of each package, and that both leave when the child exits."""
    events = SimpleQueue()
    seed = first.BlockingCluster(secret=SECRET, on_event=events.put)
    seed.start()
    options = {"secret": SECRET, "seeds": [seed.address], "join_timeout": None}
    members = [core.BlockingCluster(name=core.__name__, **options) for core in (first, second)]
    for member in members:
        member.start()
    if (child := os.fork()) == 0:
        for member in members:
            member.broadcast(b"child")
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    senders = set()
    while len(senders) < 2 or senders & {peer.node_id for peer in seed.peers()}:
        if isinstance(event := events.get(), first.BroadcastReceived):
            senders.add(event.origin)
    assert senders.isdisjoint(member.node_id for member in members)
    assert {member.status for member in seed.members() if member.node_id in senders} <= {"left"}
    for member in members:
        member.broadcast(b"parent")
        assert not member.flush(None)


def mixed() -> None:
    import palaver.core

    for first, second in ((palaver.core, palaver_core), (palaver_core, palaver.core)):
        use_modules_that_the_library_imports(first)
        asyncio.run(exchange(first, second))
    fork_and_exit(palaver.core, palaver_core)


if __name__ == "__main__":
    {"alone": alone, "mixed": mixed}[sys.argv[1]]()
