"""Faults of the machines and the network of a `Testbed`."""

import math
import random
from collections.abc import Collection, Sequence
from typing import Final

from harness.histories.history import Crash, Outage, Split
from harness.histories.history_call import Call
from harness.histories.history_testbed import REQUEST_SECONDS, Session, Testbed

TRANSIENT_FAULTS: Final = ("freeze", "isolate", "halve", "fragment", "flap", "loss")
"""Faults in which no process ends, so that another one may follow at once."""
CRASHES: Final = ("crash", "crash_two", "crash_alone", "crash_and_split", "restart_all")
AIMED_FAULTS: Final = ("cut_power", "cut_power_unsent", "pair_off", "split_brain", "blackout")
"""Faults that are timed by a request, because a random time rarely hits the milliseconds around a reply."""
FAULTS: Final = (*TRANSIENT_FAULTS, "relapse", "grow_apart", *CRASHES, *AIMED_FAULTS)
"""Names of the methods of `FaultInjector`."""
INTRUSION: Final = "intrude"
"""Name of a further method, which needs a room of its own, and follows the other faults of some scenarios."""
UNNOTICED_SECONDS: Final = 0.3
"""Duration of a partition that ends no link."""


class FaultInjector:
    """Source of the faults of one scenario. Each fault ends with its repair, and is recorded for the judge."""

    def __init__(self, testbed: Testbed, rng: random.Random) -> None:
        self.log: list[tuple[float, str]] = []
        self.outages: list[Outage] = []
        self.splits: list[Split] = []
        self.crashes: list[Crash] = []
        self.calls: list[Call] = []
        """Calls in the cluster. A fault that needs one room aims at the first call."""
        self._testbed = testbed
        self._rng = rng
        self._sides: Sequence[Collection[str]] = ()
        self._split_at = math.inf
        self._down: list[str] = []

    async def inject(self, name: str) -> Outage:
        """Inject and repair one of `FAULTS`. The caller must end the outage."""
        self.outages.append(outage := Outage(self._testbed.now()))
        await getattr(self, name)()
        outage.repaired = self._testbed.now()
        return outage

    # --- faults at random times ---

    async def crash(self) -> None:
        self._kill(self._shuffled()[0])
        await self._audit_and_restart(0.1, 2.0, 8.0)

    async def freeze(self) -> None:
        machine = self._shuffled()[0]
        self._note(f"freeze {machine}")
        self._testbed.freeze(machine)
        await self._wait(1.0, 1.7, 3.0, 5.0, 5.0, 8.0)
        self._note(f"thaw {machine}")
        self._testbed.thaw(machine)

    async def isolate(self) -> None:
        await self._partition(1, 1.7, 4.0, 6.0, 9.0)

    async def halve(self) -> None:
        await self._partition(len(self._testbed.machines) // 2, 4.0, 6.0, 9.0)

    async def fragment(self) -> None:
        """Cut off one machine, and then split the rest."""
        first, second, *others = self._shuffled()
        self._split([first], [second, *others])
        await self._wait(1.0, 3.0)
        self._split([first], [second], others)
        await self._wait(3.0, 5.0)
        self._heal()

    async def flap(self) -> None:
        machine, *others = self._shuffled()
        for _ in range(3):
            self._split([machine], others)
            await self._wait(1.0, 1.7, 2.5)
            self._heal()
            await self._wait(0.1, 0.5, 2.5)

    async def loss(self) -> None:
        machine = self._shuffled()[0]
        self._note(f"{machine} loses 30 % of its packets")
        self._testbed.lose_packets(machine, 0.3)
        await self._wait(6.0, 10.0)
        self._heal()

    async def relapse(self) -> None:
        """Inject a second fault while the cluster recovers from the first."""
        await getattr(self, self._rng.choice(TRANSIENT_FAULTS))()
        await self._wait(0.0, 0.3, 1.5)
        await getattr(self, self._rng.choice(TRANSIENT_FAULTS))()

    async def crash_two(self) -> None:
        for machine in self._shuffled()[:2]:
            self._kill(machine)
            await self._wait(0.0, 1.0, 4.0)
        await self._wait(0.0, 4.0)
        await self._restart_all()

    async def crash_alone(self) -> None:
        """Cut off a machine, and kill it before the partition ends."""
        machine, *others = self._shuffled()
        self._split([machine], others)
        await self._wait(1.0, 3.0, 5.0)
        self._kill(machine)
        self._heal()
        await self._wait(0.1, 3.0)
        await self._restart_all()

    async def crash_and_split(self) -> None:
        """Split the machines that remain after a crash."""
        machine, *others = self._shuffled()
        self._kill(machine)
        await self._wait(3.0, 5.0)
        self._split([machine, *others[: len(others) // 2]], others[len(others) // 2 :])
        await self._wait(4.0, 7.0)
        self._heal()
        await self._restart_all()

    async def restart_all(self) -> None:
        for machine in self._shuffled():
            self._kill(machine)
            await self._wait(0.0, 0.0, 0.3, 2.0)
        await self._restart_all(0.0, 0.0, 1.0, 6.0)

    async def grow_apart(self) -> None:
        """Add machines to the smaller side of a partition, until that side may believe itself the larger one."""
        machines = self._shuffled()
        small, large = machines[: len(machines) // 2], machines[len(machines) // 2 :]
        self._split(small, large)
        await self._wait(0.5, 3.0)
        for _ in range(self._rng.choice([1, 2])):
            small = [*small, await self._testbed.add_machine(small)]
            self._note(f"{small[-1]} joins {small[0]}")
        await self._wait(6.0, 9.0)
        self._heal()

    # --- faults at acknowledgements ---

    async def cut_power(self) -> None:
        """Cut the owner's power at the moment at which its own client gets an acknowledgement."""
        owner, chair = await self._join_at_owner()
        await self.calls[0].decide_last(chair, REQUEST_SECONDS)
        self._kill(owner, is_power_loss=True)
        await self._audit_and_restart(0.1, 3.0)
        self._testbed.spawn(chair.leave())

    async def cut_power_unsent(self) -> None:
        """Cut the power as `cut_power` does, while the owner's packets to other nodes are held up.

        A replica usually travels faster than a reply, which would hide an acknowledgement that comes too early.
        """
        owner, chair = await self._join_at_owner()
        self._split([owner], self._others(owner))
        await self.calls[0].decide_last(chair, UNNOTICED_SECONDS)
        self._kill(owner, is_power_loss=True)
        self._heal()
        await self._audit_and_restart(0.1, 3.0)
        self._testbed.spawn(chair.leave())

    async def pair_off(self) -> None:
        """Cut off the owner for one decision with each other machine in turn, and thus once with the successor."""
        owner, chair = await self._join_at_owner()
        for partner in self._others(owner):
            self._split([owner, partner], self._others(owner, partner))
            await self.calls[0].decide_last(chair, UNNOTICED_SECONDS)
            await self._wait(0.05)
            self._heal()
            await self._wait(0.7)
        await chair.leave()

    async def split_brain(self) -> None:
        """Cut off the owner, and let a client on each side decide, send a message and claim the same lease."""
        owner = await self._testbed.find_owner(self.calls[0].history.room)
        others = self._others(owner)
        self._split([owner], others)
        await self._wait(2.5, 4.0)
        for machine in (owner, others[0]):
            self._testbed.spawn(self.calls[0].preside(machine))
        await self._wait(1.5, 3.0)
        self._heal()

    async def intrude(self) -> None:
        """Let a newcomer join a room on one side of a partition, after a moderator has excluded it on the other side."""
        machines, call = self._shuffled(), self.calls[0]
        size = self._rng.randint(1, len(machines) - 1)
        room, resident = await call.open_side_room()
        self._split(machines[:size], machines[size:])
        await self._wait(2.5, 4.0)

        async def repair() -> None:
            await self._wait(0.0, 1.5)
            self._heal()
            await self._testbed.settle()

        await call.intrude(room, machines[0], machines[-1], repair)
        await resident.leave()

    async def blackout(self) -> None:
        """Cut the power of all machines at the grant of a lease, and let a rival claim the lease after their restart."""
        call = self.calls[0]
        holder = await call.join_chair(self._shuffled()[0])
        lease = await call.claim_and_keep(holder)
        for machine in self._shuffled():
            self._kill(machine, is_power_loss=True)
        await self._restart_all()
        await call.contest(lease)
        self._testbed.spawn(holder.leave())

    # --- steps ---

    async def _join_at_owner(self) -> tuple[str, Session]:
        owner = await self._testbed.find_owner(self.calls[0].history.room)
        return owner, await self.calls[0].join_chair(owner)

    async def _audit_and_restart(self, *seconds: float) -> None:
        """Wait, and audit the survivors of one crash, because the restarted machine might bring a lost decision back."""
        await self._wait(*seconds)
        for call in self.calls:
            self._testbed.spawn(call.try_audit(self._others(*self._down)[0]))
        await self._wait(0.2)
        await self._restart_all()

    async def _partition(self, size: int, *seconds: float) -> None:
        machines = self._shuffled()
        self._split(machines[:size], machines[size:])
        await self._wait(*seconds)
        self._heal()

    def _split(self, *sides: Collection[str]) -> None:
        self._end_split()
        self._sides, self._split_at = [side for side in sides if side], self._testbed.now()
        self._note("split " + " | ".join(" ".join(sorted(side)) for side in self._sides))
        self._testbed.split(*self._sides)
        running = [frozenset(side).difference(self._down) for side in self._sides]
        self.splits.append(Split(self._testbed.now(), running))

    def _heal(self) -> None:
        self._end_split()
        self._note("heal")
        self._testbed.heal()

    def _end_split(self) -> None:
        if self._sides:
            self.splits[-1].ended = self._testbed.now()
        self._sides, self._split_at = (), math.inf

    def _kill(self, machine: str, is_power_loss: bool | None = None) -> None:
        if is_power_loss is None:
            is_power_loss = self._rng.random() < 0.5
        self._note(f"{'power off' if is_power_loss else 'kill'} {machine}")
        self._testbed.kill(machine, is_power_loss)
        self._down.append(machine)
        side = frozenset(next((side for side in self._sides if machine in side), ()))
        is_last = {*(side or self._testbed.machines)} <= {*self._down}
        self.crashes.append(Crash(self._testbed.now(), machine, is_power_loss, is_last, side, self._split_at))

    async def _restart_all(self, *gaps: float) -> None:
        self._rng.shuffle(self._down)
        while self._down:
            self._note(f"start {self._down[-1]}")
            await self._testbed.restart(self._down.pop())
            if self._down and gaps:
                await self._wait(*gaps)

    def _shuffled(self) -> list[str]:
        return self._rng.sample(self._testbed.machines, len(self._testbed.machines))

    def _others(self, *machines: str) -> list[str]:
        return [machine for machine in self._shuffled() if machine not in machines]

    async def _wait(self, *seconds: float) -> None:
        await self._testbed.sleep(self._rng.choice(seconds))

    def _note(self, text: str) -> None:
        self.log.append((self._testbed.now(), text))
