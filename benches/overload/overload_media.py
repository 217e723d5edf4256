"""Cases `media` and `stall` of `make bench-overload`: calls with packets on a full media thread, and at a stalled node."""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from benches.common.cpu_quota import MIN_CORES, CpuQuota, thread_times
from benches.common.loaded_node import print_progress
from benches.common.page import check_condition
from benches.overload.overload_lab import (
    CALL_SIZE,
    Crowd,
    Monitor,
    Node,
    Result,
    Setup,
    temporary_folder,
    threads_named,
    wait_until_linked,
)
from benches.rooms.room_nodes import IN_A_CLUSTER
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.processes.failing_disk import FailingDisk, build_failing_disk
from harness.processes.loop_stall import LoopStall
from harness.suite.waiting import poll_until

AUDIO_PACKETS_PER_SECOND: Final = 50 * CALL_SIZE * (CALL_SIZE - 1)
"""Number of audio packets that the people of one call receive together."""
AUDIO_BAR: Final = 0.99
MIN_CONTROL_SHARE: Final = 0.98
"""Lowest share of the audio that arrives before the overload or the stall, in a valid run."""

VIDEO_CALLS: Final = 4
OVERLOAD_FACTOR: Final = 2
MEDIA_HEAD: Final = (
    "load ÷ capacity",
    "quota",
    "audio of the audio call",
    "its delay, p99",
    "audio of the video calls",
    "all audio, first seconds",
    "video packets",
    "a new call",
)

STALLED_CALLS: Final = 8
STALL_SECONDS: Final = 5
STALL_VARIANTS: Final = {"loop": "event loop", "fsync": "fsync"}
STALL_HEAD: Final = (
    "stall of 5 s",
    "media connections lost",
    "audio that arrives",
    "seats lost",
    "longest wait for chat",
)


class Durations(NamedTuple):
    """Durations of the phases, in seconds."""

    ramp_up: float = 8
    """Time in which the viewers' bandwidth estimates reach the highest layer."""
    control: float = 4
    onset: float = 5
    overload: float = 15
    newcomer: float = 5
    after_stall: float = 12


QUICK: Final = Durations(ramp_up=0, control=1, onset=1, overload=1, newcomer=1, after_stall=1)


class Reception(NamedTuple):
    """Packets that a crowd has received in a period."""

    audio_share: float
    video_per_second: float
    delay: float
    """99th percentile of the time from sender to receiver, in seconds."""


class Talkers:
    """Crowd whose calls send packets."""

    def __init__(self, crowd: Crowd, urls: Sequence[str], calls: int) -> None:
        self.crowd = crowd
        self.calls = calls
        crowd.seat(urls, calls)
        crowd.ask("callers", words=["send", 1])  # simulcast layers have bitrates of their own
        poll_until(lambda: self._report()["connected"] >= 2 * CALL_SIZE * calls, "all connections have finished DTLS")
        self._since = time.monotonic()

    def _report(self) -> dict[str, float]:
        fields = (word.split("=") for word in self.crowd.ask("callers", words=["report"]).split())
        return {name: float(value) for name, value in fields}

    def take_reception(self) -> Reception:
        """Return what has arrived since the previous call."""
        report, now = self._report(), time.monotonic()
        seconds, self._since = now - self._since, now
        share = report["voices"] / seconds / AUDIO_PACKETS_PER_SECOND / self.calls
        return Reception(min(1, share), report["got"] / seconds, report["p99"])


def percent(share: float) -> str:
    return f"{100 * share:.1f} %"


def control_doubts(*controls: Reception) -> list[str]:
    share = min(control.audio_share for control in controls)
    return [f"only {share:.0%} of the audio arrived beforehand"] if share < MIN_CONTROL_SHARE else []


def measure_full_thread(setup: Setup, _variants: Sequence[str]) -> Iterator[Result]:
    """Run calls on one media thread, and then give the thread half of the CPU time that the calls have needed."""
    durations = QUICK if setup.is_quick else Durations()
    with ExitStack() as stack:
        node = Node(stack, setup, "a", "--set=media.threads=1")
        newcomers = Crowd(stack, setup, "silent")
        listeners = Talkers(Crowd(stack, setup, "audio"), [node.url], 1)
        viewers = Talkers(Crowd(stack, setup, "video"), [node.url], 1 if setup.is_quick else VIDEO_CALLS)
        crowds = [listeners.crowd, viewers.crowd]

        def receive(monitor: Monitor, seconds: float) -> tuple[Reception, Reception]:
            monitor.wait(seconds)
            return listeners.take_reception(), viewers.take_reception()

        receive(Monitor(crowds), durations.ramp_up)
        thread = max(threads_named(node.pid, "palaver-media"), key=thread_times)
        monitor, used_before = Monitor(crowds), thread_times(thread).running
        controls = receive(monitor, durations.control)
        demand = (thread_times(thread).running - used_before) / monitor.seconds
        cores = setup.cores or max(MIN_CORES, demand / OVERLOAD_FACTOR)
        print_progress(f"  the calls need {demand:.3f} cores, and get {cores:.3f}")
        monitor = Monitor(crowds, [stack.enter_context(CpuQuota(thread, cores))])
        early_audio, early_video = receive(monitor, durations.onset)
        audio, video = receive(monitor, durations.overload)
        doubts = [*control_doubts(*controls), *monitor.doubts()]
        newcomers.ask("arrive", urls=[node.url], rate=1 / (2 * durations.newcomer))
        time.sleep(durations.newcomer)
        is_accepted = newcomers.short_calls()[0].is_set_up
    cells = (
        f"{demand / cores:.1f}",
        f"{cores:.2f} cores",
        percent(audio.audio_share),
        f"{audio.delay:.2f} s",
        percent(video.audio_share),
        percent((early_audio.audio_share + viewers.calls * early_video.audio_share) / (1 + viewers.calls)),
        percent(video.video_per_second / max(1, controls[1].video_per_second)),
        "set up" if is_accepted else f"not set up within {durations.newcomer:g} s",
    )
    yield Result(cells, check_condition("≥ 99 %", min(audio.audio_share, video.audio_share) >= AUDIO_BAR), doubts)


@contextmanager
def slow_fsync(disk: FailingDisk, other: Node) -> Iterator[None]:
    """Let a disk's fsync hang during the block, and prepare a room at another node, which every node then stores."""
    with ThreadPoolExecutor(1) as pool:
        disk.start_failing("busy")
        try:
            request = pool.submit(ask, other.running.http, "/v1/rooms", "POST", {"id": "prepared"})
            poll_until((disk.switches / "syncing").exists, "the node calls fsync")
            yield
        finally:
            disk.stop_failing("busy")
    if (answer := request.result()).status >= 300:
        raise ChildProcessError(f"the room was not prepared: {answer}")


def measure_stall(setup: Setup, variants: Sequence[str]) -> Iterator[Result]:
    for variant in variants or STALL_VARIANTS:
        with ExitStack() as stack:
            result = stall_one_of_two_nodes(stack, setup, variant)
        yield result


def stall_one_of_two_nodes(stack: ExitStack, setup: Setup, variant: str) -> Result:
    durations = QUICK if setup.is_quick else Durations()
    folder = temporary_folder(stack)
    flags = (*IN_A_CLUSTER, f"--set=http.admin_token={ADMIN_TOKEN}")
    healthy = Node(stack, setup, "a", *flags)
    flags += ("--join", healthy.running.where["gossip"])
    if variant == "loop":
        loop_stall = LoopStall(folder)
        stalled = Node(stack, setup, "b", *flags, environment=loop_stall.environ)
        stall = loop_stall.of(stalled.pid)
    else:
        if (library := build_failing_disk(folder)) is None:
            raise OSError("cc is not installed")
        disk = FailingDisk.make(library, folder / "disk", folder / "switches")
        stalled = Node(stack, setup, "b", *flags, environment=disk.environ, state=disk.files / "state")
        stall = slow_fsync(disk, healthy)
    wait_until_linked([healthy.running.http, stalled.running.http])
    talkers = Talkers(Crowd(stack, setup, "audio"), [healthy.url, stalled.url], 2 if setup.is_quick else STALLED_CALLS)
    talkers.crowd.ask("chat", rate=2)
    time.sleep(durations.control)
    control = talkers.take_reception()
    talkers.crowd.mark()
    monitor = Monitor([talkers.crowd])
    with stall:
        monitor.wait(1 if setup.is_quick else STALL_SECONDS)
    monitor.wait(durations.after_stall)
    reception, presence = talkers.take_reception(), talkers.crowd.presence()
    cells = (
        STALL_VARIANTS[variant],
        f"{presence.connections_lost} of {presence.connections}",
        percent(reception.audio_share),
        f"{presence.seats_lost} of {presence.people}",
        presence.chat_wait,
    )
    is_met = not (presence.connections_lost or presence.seats_lost or presence.away)
    return Result(cells, check_condition("none lost", is_met), [*control_doubts(control), *monitor.doubts()])
