"""BlockingCluster on loopback. test_host_process.py has forks, signals and exits."""

import asyncio
import inspect
import secrets
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BlockingCluster,
    BroadcastReceived,
    Event,
    MessageReceived,
    RequestError,
    Stopped,
    StoppedError,
)

Join = Callable[..., BlockingCluster]
SECRET = secrets.token_hex(32)

pytestmark = pytest.mark.timeout(120)


@pytest.fixture
def join() -> Iterator[Join]:
    with ExitStack() as stack:

        def start(*seeds: BlockingCluster, **options: Any) -> BlockingCluster:
            addresses = [seed.address for seed in seeds]
            return stack.enter_context(BlockingCluster(seeds=addresses, secret=SECRET, join_timeout=None, **options))

        yield start


def read[T](events: SimpleQueue[Event], kind: type[T]) -> T:
    """Return the next event of a kind, and skip all others."""
    while not isinstance(event := events.get(timeout=TIMEOUT_SECONDS), kind):
        pass
    return event


def test_blocking_cluster_has_the_arguments_and_methods_of_async_cluster() -> None:
    def parameters(function: Any) -> dict[str, object]:
        return {name: (found.kind, found.default) for name, found in inspect.signature(function).parameters.items()}

    assert parameters(AsyncCluster).items() <= parameters(BlockingCluster).items()
    for name in dir(AsyncCluster()):
        if not name.startswith("_"):
            member = getattr(BlockingCluster, name)
            assert isinstance(member, property) or parameters(member) == parameters(getattr(AsyncCluster, name))


def test_blocking_cluster_sends_and_answers_from_callbacks_that_use_the_cluster(join: Join) -> None:
    events = SimpleQueue[Event]()

    def relay(event: Event) -> None:
        if isinstance(event, BroadcastReceived):
            ada.send(event.origin, ada.request(event.origin, event.payload))

    ada = join(on_event=relay, on_request=lambda origin, payload: ada.request(origin, payload) + b"?")
    ben = join(ada, tags={"role": "echo"}, on_event=events.put, on_request=lambda _, payload: payload + b"!")
    assert ben.has_joined
    assert ben.request_all(b"a") == {ada.node_id: b"a!?", ben.node_id: b"a!"}
    assert [peer.node_id for peer in ada.peers(tags={"role": "echo"})] == [ben.node_id]
    ben.broadcast(memoryview(b"b"))
    assert ben.flush(TIMEOUT_SECONDS) == []
    assert read(events, MessageReceived) == MessageReceived(ada.node_id, b"b!")


def test_threads_share_one_start_and_their_broadcasts_wait_for_a_stalled_callback(join: Join) -> None:
    events, may_read = SimpleQueue[Event](), threading.Event()
    reader = join(queue=1, on_event=lambda event: may_read.wait() and events.put(event))
    sender = BlockingCluster(seeds=[reader.address], secret=SECRET, join_timeout=None, wait_for_readers=True)

    def send(thread: int) -> str:
        for number in range(40):
            sender.broadcast(bytes([thread, number]).ljust(64 << 10))
        return sender.node_id

    with ThreadPoolExecutor(4) as pool:
        sending = [pool.submit(send, thread) for thread in range(4)]
        try:
            while not sender.flush(0.05):
                pass
            assert not all(future.done() for future in sending)
        finally:
            may_read.set()
        assert len({future.result() for future in sending}) == 1
    assert sender.leave(TIMEOUT_SECONDS)
    received = [read(events, BroadcastReceived).payload[:2] for _ in range(160)]
    for thread in range(4):
        assert [number for origin, number in received if origin == thread] == list(range(40))


@pytest.mark.parametrize("error", [KeyError, StopIteration, SystemExit])
def test_failing_callbacks_are_logged_and_called_again(
    join: Join, error: type[BaseException], caplog: pytest.LogCaptureFixture
) -> None:
    events = SimpleQueue[Event]()

    def fail(*arguments: Any) -> bytes:
        events.put(arguments[0])
        raise error

    member = join(on_event=fail, on_request=fail)
    with pytest.raises(RequestError, match=error.__name__):
        member.request(member.node_id, b"")
    member.send(member.node_id, b"later")
    assert read(events, MessageReceived).payload == b"later"
    assert member.leave(TIMEOUT_SECONDS)
    assert {"on_event has failed", "on_request has failed"} <= set(caplog.messages)


def test_blocking_cluster_stays_stopped_after_leaving_until_it_is_started_with_a_new_key(join: Join) -> None:
    events, threads = list[Event](), set(threading.enumerate())
    member = join(on_event=events.append, on_request=lambda *_: b"")
    first_id, threads = member.node_id, set(threading.enumerate()) - threads
    with pytest.raises(ArgumentError):
        member.leave(-1)
    assert member.leave(TIMEOUT_SECONDS)
    assert isinstance(events[-1], Stopped)
    for call in (lambda: member.broadcast(b""), member.flush, member.members):
        with pytest.raises(StoppedError):
            call()
    for thread in threads:
        thread.join()
    member.start()
    assert member.node_id != first_id
    assert member.request(member.node_id, b"") == b""


def test_request_callback_that_leaves_still_gets_its_reply_delivered(join: Join) -> None:
    events = SimpleQueue[Event]()
    leaver = join(on_event=events.put, on_request=lambda *_: b"%d" % leaver.leave(TIMEOUT_SECONDS))
    assert join(leaver).request(leaver.node_id, b"") == b"0"
    read(events, Stopped)
    assert leaver.leave()


def test_stalled_event_callback_delays_leaving_only_until_the_timeout(join: Join) -> None:
    may_read = threading.Event()
    member = join(on_event=lambda _: may_read.wait())
    assert not member.leave(0.05)
    may_read.set()


def test_blocking_cluster_whose_driver_has_stopped_raises_the_reason_and_does_not_restart(join: Join) -> None:
    events = SimpleQueue[Event]()
    member = join(on_event=events.put)
    member.driver.close()
    read(events, Stopped)
    for call in (member.start, member.flush):
        with pytest.raises(StoppedError, match="closed"):
            call()


def test_failed_start_raises_its_error_and_the_next_use_tries_again(join: Join, tmp_path: Path) -> None:
    member, occupant = BlockingCluster(secret=SECRET, state_dir=tmp_path), join(state_dir=tmp_path)
    with pytest.raises(BlockingIOError):
        member.broadcast(b"")
    occupant.leave()
    assert member.node_id == occupant.node_id
    assert member.leave(TIMEOUT_SECONDS)


def test_blocking_cluster_refuses_invalid_arguments_before_its_first_use() -> None:
    async def coroutine_function(*_: object) -> bytes:
        return b""

    with pytest.raises(ArgumentError, match="too short"):
        BlockingCluster(secret="short")
    for argument in ("on_event", "on_request"):
        with pytest.raises(TypeError, match=f"`{argument}` must be a plain function"):
            BlockingCluster(**{argument: coroutine_function})


def test_a_request_that_is_interrupted_while_it_is_submitted_is_cancelled(
    join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_handled, may_end, submit = threading.Event(), threading.Event(), asyncio.run_coroutine_threadsafe
    member = join(on_request=lambda *_: (is_handled.set(), may_end.wait(), b"")[-1])

    def interrupted(*arguments: Any) -> None:
        submit(*arguments)
        assert is_handled.wait(TIMEOUT_SECONDS)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(asyncio, "run_coroutine_threadsafe", interrupted)
        member.request(member.node_id, b"", timeout=None)
    try:
        assert member.leave(5.0)
    finally:
        may_end.set()
