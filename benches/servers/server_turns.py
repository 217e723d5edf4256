"""Nodes and their rivals, which take turns at the same commands of the clients in `rival_servers`."""

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from benches.program import Skipped, WorkMissing, reason_of
from benches.servers.rival_servers import (
    Side,
    Step,
    build_clients,
    centrifugo_with_rooms,
    find_centrifugo,
    isolated_network,
    livekit_with_calls,
    module_version,
    node_with_calls,
    node_with_rooms,
)
from benches.servers.server_figures import EARLIER, PALAVER

CENTRIFUGO, LIVEKIT = "Centrifugo", "LiveKit"
LEAVES_PER_SECOND: Final = 1_000
CALLERS_PER_SECOND: Final = 16
"""Rate at which people join calls, so that eight join within half a second."""
SET_UP_PAUSE_MS, CROWD_PAUSE_MS = 500, 100
"""Pause between the frames of a track until a call is set up. Forwarding must hardly count there, but a track arrives only with
a frame."""

Starter = Callable[[ExitStack], Side]


class Turns:
    """Steps that servers run in turns, with the results of each server."""

    def __init__(self, starters: Mapping[str, Starter], skipped: Skipped) -> None:
        self._starters = dict(starters)
        self._skipped = skipped
        self._sides: dict[str, Side] = {}
        self._steps: dict[tuple[str, str], list[Step]] = defaultdict(list)
        """Results by the label of the command and the name of the server."""

    @contextmanager
    def started(self) -> Iterator[None]:
        """Run a new process of each server during the block."""
        with ExitStack() as stack:
            self._sides = {name: start(stack) for name, start in self._starters.items()}
            yield

    def run(self, **commands: tuple[str, *tuple[int, ...]]) -> None:
        """Give each server a turn with these commands, and keep the results under their keywords. Raise WorkMissing.

        The order of the servers is the opposite of that in the last round with the same commands.
        """
        earlier_rounds = len(self._steps[next(iter(commands)), PALAVER])
        for name in list(self._sides)[:: -1 if earlier_rounds % 2 else 1]:
            try:
                for label, command in commands.items():
                    self._steps[label, name].append(self._sides[name].run(*command))
            except WorkMissing as error:
                if name != EARLIER:
                    raise WorkMissing(f"{name}: {reason_of(error)}") from error
                self._skipped[f"the {EARLIER} in a part"] = reason_of(error)
                del self._sides[name], self._starters[name]

    def steps(self, label: str) -> dict[str, list[Step]]:
        return {name: self._steps[label, name] for name in self._starters}

    def values(self, label: str, value: Callable[[Step], float]) -> dict[str, list[float]]:
        return {name: [*map(value, steps)] for name, steps in self.steps(label).items()}

    def cpu_micros(self, label: str) -> dict[str, list[float]]:
        return self.values(label, lambda step: step.cpu / step.units * 1e6)


def warm_up_rooms(turns: Turns) -> None:
    turns.run(warm_up=("join", 8, 4, 8))
    turns.run(warm_up=("send", 100, 2_000))
    turns.run(warm_up=("leave", 8, LEAVES_PER_SECOND))


class Contenders:
    """Nodes with the rivals that this machine has or can build. `nodes` has the command `palaver` of each node, by name."""

    def __init__(self, nodes: Mapping[str, Path]) -> None:
        self._nodes = nodes
        self.skipped = Skipped()
        self.versions: list[str] = []
        self.notes: list[str] = []

    def with_rooms(self) -> Turns:
        """Return the servers with rooms, which are not started yet. Raise OSError if their clients cannot be built."""
        return Turns(self._room_servers, self.skipped)

    @contextmanager
    def with_calls(self) -> Iterator[Turns]:
        """Run the media servers during the block. Raise OSError if their clients cannot be built or have no network."""
        servers = self._call_servers
        with isolated_network() as address:
            if address is None:
                raise OSError("WebRTC clients need root or a network interface besides loopback")
            turns = Turns({name: partial(start, address) for name, start in servers.items()}, self.skipped)
            with turns.started():
                turns.run(warm_up=("join", 1, 2, CALLERS_PER_SECOND, CROWD_PAUSE_MS), leave=("leave",))
                yield turns

    @cached_property
    def _room_servers(self) -> dict[str, Starter]:
        clients = build_clients("rooms")
        servers = {name: partial(node_with_rooms, palaver, clients) for name, palaver in self._nodes.items()}
        with self.skipped.unless_possible(CENTRIFUGO):
            centrifugo = find_centrifugo()
            self.versions.append(f"{CENTRIFUGO} {module_version(centrifugo)}.")
            servers[CENTRIFUGO] = partial(centrifugo_with_rooms, centrifugo, clients)
        return {**servers}

    @cached_property
    def _call_servers(self) -> dict[str, Callable[[str, ExitStack], Side]]:
        clients = build_clients("calls")
        servers = {name: partial(node_with_calls, palaver, clients) for name, palaver in self._nodes.items()}
        if livekit := shutil.which("livekit-server"):
            self.versions.append(f"{LIVEKIT} {module_version(Path(livekit).absolute())}.")
            servers[LIVEKIT] = partial(livekit_with_calls, Path(livekit), clients)
        else:
            self.notes.append("Left out: LiveKit's server, because `livekit-server` is not on the PATH.")
        return {**servers}
