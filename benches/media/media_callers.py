"""Control of the native media clients of `make bench-media` (`rust/lab/callers`), which run in one process and report figures."""

from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE, Popen
from types import TracebackType

from msgspec import Struct, convert

from benches.program import WorkMissing
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

POLL_SECONDS = 0.05
"""Time between two questions to the callers, in seconds. More questions would disturb the measurement."""


class PacketCounts(Struct, frozen=True):
    """Packets that all callers have sent and received since the last report."""

    connected: int
    sent: int
    got: int
    """Number of video packets that arrived."""
    voices: int
    """Number of audio packets that arrived. A server may forward only the loudest of many participants."""
    bytes_up: int
    bytes_down: int
    """Size of the received datagrams with their IPv4 and UDP headers. `bytes_up` is that of the sent ones."""
    p99: float
    """99th percentile of the latency between callers, in seconds."""


class ReceivedVideo(Struct, frozen=True):
    """Video that one caller has received since its bandwidth was changed. Times are in seconds."""

    frames: int
    missed: int
    """Number of frames that were never shown, although a later frame was."""
    freeze: float
    """Longest time without a new frame."""
    layer: int
    best: int
    """Index of the highest layer received. `best_after` is the time until its first frame."""
    best_after: float


class Refused(WorkMissing):
    """Command that the callers or a server could not execute."""


class Callers:
    """Process with all callers, which send from one address of this machine. Use as a context manager."""

    def __init__(self, program: Path, address: str) -> None:
        self._process = Popen([program, address], stdin=PIPE, stdout=PIPE, text=True)

    def __enter__(self) -> Callers:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._process.communicate()  # the process ends when its input ends

    def ask(self, verb: str, *words: object) -> str:
        """Send a command, and return the reply. Raise Refused if the callers report an error."""
        assert self._process.stdin is not None and self._process.stdout is not None
        line = " ".join(map(str, (verb, *words))).replace("\r\n", "\t")
        print(line, file=self._process.stdin, flush=True)
        said, _, rest = self._process.stdout.readline().rstrip("\n").partition(" ")
        if said != "ok":
            raise Refused(f"{verb}: {rest or 'the callers have ended'}")
        return rest.replace("\t", "\r\n")

    def report(self) -> PacketCounts:
        return convert(_fields(self.ask("report")), PacketCounts, strict=False)

    def watch(self, caller: int) -> ReceivedVideo:
        return convert(_fields(self.ask("watch", caller)), ReceivedVideo, strict=False)

    async def watch_resumed(self, caller: int) -> ReceivedVideo:
        """Return a caller's video after its next frame, which reveals the missed ones. Raise Refused if no frame comes."""
        frames = self.watch(caller).frames
        await self.wait_until(lambda: self.watch(caller).frames > frames, f"a further frame at caller {caller}")
        return self.watch(caller)

    async def wait_for_connections(self, count: int) -> None:
        """Wait until `count` connections exist. Raise Refused after a timeout."""
        await self.wait_until(lambda: self.report().connected >= count, f"{count} connections")

    async def wait_until(self, condition: Callable[[], bool], what: str, seconds: float = TIMEOUT_SECONDS) -> None:
        """Poll the callers until a condition holds. Raise Refused after `seconds`."""
        try:
            await wait_until(condition, what, seconds, pause=POLL_SECONDS)
        except AssertionError as error:
            raise Refused(str(error)) from error


def dropped_datagrams() -> int:
    """Return the number of datagrams that the kernel has dropped at the sockets of deaf callers (`deafen`) on this machine."""
    names, figures = (
        line.split()[1:] for line in Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Udp:")
    )
    counts = dict(zip(names, map(int, figures), strict=True))
    return counts["InErrors"] - counts["RcvbufErrors"] - counts["InCsumErrors"]


def _fields(text: str) -> dict[str, str]:
    return dict(word.split("=") for word in text.split())
