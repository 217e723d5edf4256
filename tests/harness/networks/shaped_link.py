"""ShapedLink: link of a simulated host with adjustable delay, loss, reordering and bandwidth.

A program (`network_shaper.c`) connects two TAP devices, because not every kernel has netem. Needs root, `ip` (iproute2) and a C
compiler.
"""

import shutil
import subprocess
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import gettempdir, mkdtemp

from harness.suite.uses import require
from harness.suite.waiting import TIMEOUT_SECONDS

SOURCE = Path(__file__).with_name("network_shaper.c")
QUEUE_MS = 300
"""Longest queueing delay in ms, as in a household router. Further frames are dropped."""


def missing_requirement() -> str | None:
    """Return why this machine cannot shape links, or None if it can."""
    if shutil.which("cc") is None:
        return "needs a C compiler"
    return None if Path("/dev/net/tun").exists() else "the kernel has no TAP devices"


@cache
def _program() -> Path:
    program = Path(mkdtemp(prefix="palaver-shaper-", dir=gettempdir())) / "network_shaper"
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-Werror", "-o", program, SOURCE, "-lm"], check=True)
    return program


class ShapedLink:
    """Connects the TAP devices `near` and `far` in a network namespace, and creates them.

    `near` is for the host, and `far` for the rest of the network. `close` removes both.
    """

    def __init__(self, namespace: str, near: str, far: str) -> None:
        command = ["ip", "netns", "exec", namespace, _program(), near, far]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "ready\n", "the shaper has its devices"

    def shape(self, *, round_trip_ms: float = 0, loss: float = 0, kbit: float = 0, queue_ms: float = QUEUE_MS) -> None:
        """Configure both directions. `loss` is a percentage of the frames, and 0 `kbit` per second means unlimited."""
        for end in ("near", "far"):
            self.shape_towards(end, delay_ms=round_trip_ms / 2, loss=loss, kbit=kbit, queue_ms=queue_ms)

    def shape_towards(
        self,
        end: str,
        *,
        delay_ms: float = 0,
        loss: float = 0,
        kbit: float = 0,
        queue_ms: float = QUEUE_MS,
        burst_ms: float = 0,
        seed: int = 0,
        late: float = 0,
        late_ms: float = 0,
    ) -> None:
        """Configure the direction towards `near` (the host receives) or `far` (the host sends).

        With `burst_ms`, frames are lost in bursts of that mean length, at times that depend only on `seed`. `late` is the
        percentage of the frames that take `late_ms` longer, and so arrive out of order.
        """
        require("shaped_link")
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{end} {loss} {delay_ms} {kbit} {queue_ms} {burst_ms} {seed} {late} {late_ms}\n")
        self._process.stdin.flush()
        assert self._process.stdout.readline() == "done\n", "the shaper has read it"

    def close(self) -> None:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with suppress(BrokenPipeError):  # Ctrl-C also ends the shaper
            self._process.stdin.close()
        self._process.wait(timeout=TIMEOUT_SECONDS)
        self._process.stdout.close()
