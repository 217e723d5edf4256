"""Soak test of the entrances: the cost of expensive inputs, the time to end sessions, and memory after abandoned sessions.

    make soak-doors
    make soak-doors ARGS="memory --sessions 5000"

The node has a process of its own with a cap on its memory. The program exits with 1 and prints the reasons if a check failed.
"""

import argparse
import asyncio
import contextlib
import io
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.clients.entrances import (
    API_CALLER,
    LIVEKIT,
    PARTICIPANT,
    WHEP,
    WHIP,
    WORKER,
    Client,
    entered,
    is_admitted,
    rpc,
)
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.inputs.costly_inputs import INPUTS, cost_of, measured_node, memory_of, warm_up
from harness.processes.process import NodeProcess
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

MIB = 1 << 20
MAX_TURN_SECONDS = 0.1
MAX_GROWTH_BYTES = 32 * MIB
MAX_END_SECONDS = 1.0
MAX_BYTES_PER_SESSION = 200
"""Growth of the node for each session of the last fifth, by when its caches are full."""
SESSIONS = (PARTICIPANT, LIVEKIT, WHIP, WHEP, WORKER)
SMALL_CACHES = (
    "limits.remembered_callers=5000",
    "gateway.max_connections=4000",
    "rooms.grace_ms=2000",
    "rooms.empty_seconds=0",
)
"""Settings with which the node's bounded caches fill up, and abandoned sessions end, early in the run."""


@contextlib.contextmanager
def quiet_node(*settings: str) -> Iterator[NodeProcess]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = stack.enter_context(
            measured_node(directory, f"http.admin_token={ADMIN_TOKEN}", "log.level=error", *settings)
        )
        yield node
        errors = {entry["event"] for entry in node.logs}
        with contextlib.redirect_stdout(io.StringIO()):
            stack.close()
    assert not errors, errors


async def check_costs(_: argparse.Namespace) -> AsyncIterator[str]:
    print(f"{'longest turn':>12} {'growth':>10}  input")
    with quiet_node() as node:
        await warm_up(node.url)
        for name, send in INPUTS.items():
            turn, growth = await cost_of(node, send(node.url, name))
            if turn > MAX_TURN_SECONDS:  # on a virtual machine, CPU time varies by a factor of two
                turn = min(turn, (await cost_of(node, send(node.url, f"{name}, again"))).longest_turn)
            print(f"{turn * 1000:9.0f} ms {growth / MIB:6.1f} MiB  {name}", flush=True)
            if turn > MAX_TURN_SECONDS or growth > MAX_GROWTH_BYTES:
                yield f"too expensive: {name}"


def participants(node: NodeProcess) -> int:
    return sum(room["participants"] for room in ask(node.http, "/v1/rooms").json["rooms"])


async def check_endings(_: argparse.Namespace) -> AsyncIterator[str]:
    with quiet_node("auth.leeway_seconds=0", "auth.renewal_seconds=1") as node:
        for client in SESSIONS:
            for cause in ("ban", "revocation", "expiry"):
                identity, issued = f"{client.name} {cause}", int(time.time())
                token = client.token(identity, age=time.time() - issued, ttl_seconds=3 if cause == "expiry" else 3600)
                async with entered(node.url, client, token) as connection:
                    assert connection.is_admitted
                    due = time.time()
                    if cause == "ban":
                        ask(node.http, "/v1/bans", "POST", {"identity": identity})
                    elif cause == "revocation":
                        room = ask(node.http, "/v1/rooms").json["rooms"][0]["id"]
                        ask(node.http, f"/v1/rooms/{room}/kick", "POST", {"identity": identity, "revokeBefore": due})
                    else:
                        due = issued + (3 if client is WORKER else 4)  # a participant's token is renewed for one second
                    if client.opcode:
                        await connection.closed()
                    while not client.opcode and participants(node) and time.time() < due + 10:
                        await asyncio.sleep(0.01)
                    delay = time.time() - due
                print(f"{delay * 1000:6.0f} ms from the {cause} to the end of the session: {client.name}", flush=True)
                if delay > MAX_END_SECONDS:
                    yield f"too late: the end of a {client.name} after its {cause}"
                for room in ask(node.http, "/v1/rooms").json["rooms"]:
                    ask(node.http, f"/v1/rooms/{room['id']}", "DELETE")


async def check_memory(options: argparse.Namespace) -> AsyncIterator[str]:
    clients = [client for client in (*SESSIONS, API_CALLER) if options.client in client.name]
    for client in clients:
        with quiet_node(*SMALL_CACHES) as node:
            sizes, step = [memory_of(node)], options.sessions // 5
            for first in range(0, options.sessions, step):
                await abandon(node, client, range(first, first + step))
                sizes.append(memory_of(node))
        growth = (sizes[-1] - sizes[-2]) / step
        steps = " → ".join(f"{size / MIB:.0f}" for size in sizes)
        print(f"{client.name}: {steps} MiB, {growth:.0f} bytes for each of the last {step} sessions", flush=True)
        if growth > MAX_BYTES_PER_SESSION:
            yield f"the memory does not level off: {client.name}"


async def abandon(node: NodeProcess, client: Client, numbers: range) -> None:
    """Open a session for each number and drop its connection. Return when the node has ended all of them."""
    waiting = iter(numbers)

    async def open_and_drop() -> None:
        for number in waiting:
            room = f"room{number // 5}"
            token = client.token(f"user{number}", **({} if client in (WORKER, API_CALLER) else {"room": room}))
            joining = replace(client, greeting=rpc("join", room=room)) if client is PARTICIPANT else client
            while not await is_admitted(node.url, joining, token):
                await asyncio.sleep(0.2)

    await asyncio.gather(*(open_and_drop() for _ in range(8)))
    await wait_until(lambda: not participants(node), seconds=2 * TIMEOUT_SECONDS, pause=0.5)


CHECKS = {"costs": check_costs, "endings": check_endings, "memory": check_memory}


async def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("check", nargs="?", choices=CHECKS, help="run only this check")
    parser.add_argument("--sessions", type=int, default=50_000, help="abandoned sessions for each kind of client")
    parser.add_argument(
        "--client", default="", help="abandon only sessions of the clients with this text in their name"
    )
    options = parser.parse_args()
    failures = [
        failure for name, check in CHECKS.items() if options.check in (None, name) async for failure in check(options)
    ]
    print(*failures or ["all checks have passed"], sep="\n")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
