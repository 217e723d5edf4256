"""Soak test of the native media engine: a meeting of some minutes with changing visitors, constant memory and little packet loss.

    make soak-media                       # fifteen people who all send, ten minutes
    make soak-media ARGS="--minutes 1 --people 5"

The node and the callers run in separate processes. The program exits with 1 and prints the reasons if a check failed.
"""

import argparse
import asyncio
import sys
import time
from contextlib import AsyncExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from benches.media.compare_media import CALLERS, TILE_BITRATE, Bench, BenchSize

GROWTH_ALLOWED = 0.05
"""Maximum growth of memory after the first third of the test, as a share. A leak of all visitors would exceed this limit."""
LOST_ALLOWED = 0.01
"""Maximum packet loss over the whole test, as a share. A busy machine may lose some packets now and then."""
LOOK_SECONDS = 5.0
VISIT_SECONDS = 1.0


async def soak(program: Path, minutes: float, people: int) -> list[str]:
    """Run the test, and return the failed checks."""
    broken: list[str] = []
    memory: list[int] = []
    wanted = got = 0
    began = time.monotonic()
    async with AsyncExitStack() as stack:
        side = Bench(program, BenchSize()).start_palaver(stack)
        await side.start_meeting(people)
        side.callers.ask("send", TILE_BITRATE)
        visitor = 2 * people + 1
        while time.monotonic() < began + minutes * 60:
            await side.door.receive(visitor)
            await side.callers.wait_for_connections(2 * people + 1)
            await asyncio.sleep(VISIT_SECONDS)
            await side.door.leave(visitor)
            visitor += 2
            side.callers.report()
            await asyncio.sleep(min(LOOK_SECONDS, minutes * 6))
            found = side.callers.report()
            wanted, got = wanted + found.sent * (people - 1), got + found.got
            lost = 1 - found.got / (found.sent * (people - 1))
            memory.append(side.memory())
            took = time.monotonic() - began
            said = f"{memory[-1] / 2**20:7.1f} MiB  {lost:.2%} lost, p99 {found.p99 * 1e3:.0f} ms"
            print(f"{took:6.0f} s  {said}", flush=True)
            if found.connected != 2 * people:
                broken.append(f"{found.connected} of {2 * people} connections after {took:.0f} s")
    settled = memory[len(memory) // 3 :]
    growth = settled[-1] / settled[0] - 1
    print(f"memory grew by {growth:.1%} after the first third, with {len(memory)} visitors in all")
    if growth > GROWTH_ALLOWED:
        broken.append(f"memory grew by {growth:.1%}")
    lost = 1 - got / wanted
    if lost > LOST_ALLOWED:
        broken.append(f"{lost:.1%} of the packets lost")
    return broken


def main() -> int:
    parser = argparse.ArgumentParser(description="Run a soak test of the native media engine.")
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--people", type=int, default=15)
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the program that runs the callers")
    options = parser.parse_args()
    broken = asyncio.run(soak(options.callers, options.minutes, options.people))
    print("broken: " + "; ".join(broken) if broken else "every promise held")
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
