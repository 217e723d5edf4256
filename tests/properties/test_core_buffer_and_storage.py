"""The broadcast buffer, the write-ahead log and stored incarnations, compared with naive Python models."""

from pathlib import Path
from tempfile import TemporaryDirectory

from hypothesis import given, settings
from hypothesis import strategies as st

from palaver.core import BroadcastBuffer, MembershipTable, Priority, StateStore, WriteAheadLog

URGENCY: tuple[Priority, ...] = ("refutation", "gone", "suspect", "alive", "application")


class NaiveBuffer:
    """A list that is sorted again for every packet. One member: each change is told four times."""

    def __init__(self, capacity: int) -> None:
        self.capacity = capacity
        self.count = 0
        self.changes: dict[str, tuple[int, int, int, bytes]] = {}
        """Urgency, how often told, order of queueing, bytes; by subject."""

    def add_change(self, subject: str, data: bytes, urgency: int) -> bool:
        if subject not in self.changes and len(self.changes) == self.capacity:
            worst = min(self.changes, key=lambda s: (-self.changes[s][0], -self.changes[s][1], self.changes[s][2]))
            if self.changes[worst][0] < urgency:
                return False
            del self.changes[worst]
        self.count += 1
        self.changes[subject] = (urgency, 0, self.count, data)
        return True

    def next_batch(self, max_bytes: int) -> list[bytes]:
        batch = []
        for subject, (urgency, told, _, data) in sorted(self.changes.items(), key=lambda item: item[1][:3]):
            if len(data) <= max_bytes:
                max_bytes -= len(data)
                batch.append(data)
                self.count += 1
                self.changes[subject] = (urgency, told + 1, self.count, data)
                if told + 1 == 4:
                    del self.changes[subject]
        return batch


buffer_steps = st.lists(
    st.tuples(st.sampled_from("abcdef"), st.binary(min_size=1, max_size=30), st.integers(0, 4)) | st.integers(0, 60),
    max_size=60,
)


@given(st.integers(1, 6), buffer_steps)
def test_broadcast_buffer_matches_a_naive_model(capacity: int, script: list) -> None:
    native, naive = BroadcastBuffer(capacity), NaiveBuffer(capacity)
    for step in script:
        if isinstance(step, int):
            assert native.next_batch(step) == naive.next_batch(step)
        else:
            subject, data, urgency = step
            added = native.add_change(subject, data, URGENCY[urgency])
            assert added == naive.add_change(subject, data, urgency)
        assert len(native) == len(naive.changes) <= capacity


log_steps = st.lists(st.binary(max_size=40) | st.lists(st.binary(max_size=9)) | st.sampled_from(["reset", "reopen"]))


@settings(max_examples=50)
@given(log_steps)
def test_write_ahead_log_matches_a_list_across_restarts(script: list) -> None:
    with TemporaryDirectory() as name:
        path, kept, following = Path(name) / "log", [], 1
        log = WriteAheadLog(path, policy="never")
        for step in script:
            match step:
                case "reset":
                    log.reset()
                    kept = []
                case "reopen":
                    log.close()
                    log = WriteAheadLog(path, policy="never", first_seq=1)
                case bytes():
                    assert log.append(step) == following
                    kept.append((following, 0, step))
                    following += 1
                case list():
                    log.append_many(step, kind=3)
                    kept += [(following + n, 3, change) for n, change in enumerate(step)]
                    following += len(step)
            assert log.replay() == kept
            assert log.next_seq == following
        log.close()


lives = st.lists(st.tuples(st.floats(0, 1e4), st.lists(st.integers(0, 2**45)), st.booleans()), min_size=1, max_size=6)


@settings(max_examples=50)
@given(lives)
def test_node_incarnations_are_never_reused_across_suspicions_crashes_and_clock_changes(
    script: list[tuple[float, list[int], bool]],
) -> None:
    """What a node says of itself, over its lives: each accusation is answered, durably covered before it is said."""
    with TemporaryDirectory() as name:
        said = -1
        for unix_time, accusations, crashes_after_covering in script:
            store = StateStore(name)
            first = store.first_incarnation(unix_time=unix_time)
            assert first > said
            table = MembershipTable("self")
            table.update("self", first, now=0.0)
            said = first
            for accused_at in accusations:
                news = table.merge({"self": (accused_at, "dead", 0.0)}, now=1.0)
                if accused_at < said:
                    assert news == {}
                    continue
                (answer, status, _) = news["self"]
                assert (answer, status) == (accused_at + 1, "alive")
                store.cover_incarnation(answer)
                if crashes_after_covering:
                    break
                said = answer
            store.close()  # as a crash: nothing is written here
