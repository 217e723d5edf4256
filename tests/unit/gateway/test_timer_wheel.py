import pytest

from palaver.gateway.connection_table import TimerWheel


class Entry:
    def __init__(self, following: float | None = None) -> None:
        self.wheel_slot = -1
        self.calls: list[float] = []
        self.following = following

    def handle_deadline(self, now: float) -> float | None:
        self.calls.append(now)
        following, self.following = self.following, None
        return following


def advance(wheel: TimerWheel, start: float, end: float, step: float = 0.1) -> None:
    steps = round((end - start) / step)
    for index in range(1, steps + 1):
        wheel.advance(start + index * step)


@pytest.mark.parametrize("slots", [2, 512], ids=["in a later round", "in this round"])
def test_timer_wheel_fires_within_a_tick_of_the_deadline_and_never_early(slots: int) -> None:
    wheel, entry = TimerWheel(0.1, now=100.0, slots=slots), Entry()
    wheel.set(entry, 101.05)
    advance(wheel, 100.0, 101.0)
    assert entry.calls == []
    advance(wheel, 101.0, 101.3)
    assert len(entry.calls) == 1
    assert 101.05 <= entry.calls[0] <= 101.05 + 0.2
    assert len(wheel) == 0


def test_timer_wheel_fires_an_entry_again_if_it_returns_a_next_deadline() -> None:
    wheel, entry = TimerWheel(0.1, now=0.0), Entry(following=2.0)
    wheel.set(entry, 1.0)
    advance(wheel, 0.0, 1.5)
    assert len(entry.calls) == 1
    advance(wheel, 1.5, 2.5)
    assert len(entry.calls) == 2


def test_rescheduling_a_timer_wheel_entry_replaces_its_old_deadline() -> None:
    wheel, entry = TimerWheel(0.1, now=0.0), Entry()
    wheel.set(entry, 1.0)
    wheel.set(entry, 3.0)
    assert len(wheel) == 1
    advance(wheel, 0.0, 2.9)
    assert entry.calls == []
    advance(wheel, 2.9, 3.3)
    assert len(entry.calls) == 1


def test_timer_wheel_does_not_fire_a_cancelled_entry() -> None:
    wheel, entry = TimerWheel(0.1, now=0.0), Entry()
    wheel.set(entry, 1.0)
    wheel.discard(entry)
    wheel.discard(entry)
    advance(wheel, 0.0, 2.0)
    assert entry.calls == []


def test_timer_wheel_entry_can_cancel_another_entry_that_is_due_in_the_same_tick() -> None:
    wheel = TimerWheel(0.1, now=0.0)

    class Rival(Entry):
        rival: Rival

        def handle_deadline(self, now: float) -> float | None:
            wheel.discard(self.rival)
            return super().handle_deadline(now)

    one, other = Rival(), Rival()
    one.rival, other.rival = other, one
    wheel.set(one, 1.0)
    wheel.set(other, 1.0)
    advance(wheel, 0.0, 2.0)
    assert len(one.calls) + len(other.calls) == 1


def test_timer_wheel_fires_all_passed_deadlines_after_a_clock_jump() -> None:
    wheel = TimerWheel(0.1, now=0.0, slots=8)
    entries = [Entry() for _ in range(50)]
    for index, entry in enumerate(entries):
        wheel.set(entry, index * 1.0)
    wheel.advance(3600.0)
    assert all(len(entry.calls) == 1 for entry in entries)


def test_timer_wheel_fires_a_past_deadline_at_the_next_tick() -> None:
    wheel, entry = TimerWheel(0.1, now=50.0), Entry()
    wheel.set(entry, 1.0)
    wheel.advance(50.2)
    assert len(entry.calls) == 1


def test_timer_wheel_refuses_a_tick_length_of_zero() -> None:
    with pytest.raises(ValueError, match="tick"):
        TimerWheel(0.0, now=0.0)
