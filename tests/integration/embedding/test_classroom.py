"""The classroom of the manual under uvicorn and gunicorn. tests/browser/test_classroom.py makes a call through it."""

import asyncio
import os
import signal
import sys

import pytest

from harness.apps.classroom import (
    FOLDER,
    classroom,
    full_class,
    log_in,
    move_hands,
    pupil,
)
from harness.suite.waiting import wait_until
from palaver.client import RequestRefused

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

SLOW_START = """
import time

ready_at = time.monotonic() + {seconds}  # gunicorn reads this file again at a reload

def post_fork(server, worker):
    if worker.age > server.num_workers:
        time.sleep(max(0, ready_at - time.monotonic()))
"""
"""Configuration of gunicorn whose workers start slowly after a reload."""
STALLED_PREDECESSOR = """
import logging, os, signal, time

def stall(record):
    if "keeps its rooms" in record.msg:
        open("stalled", "w").close()
        os.kill(os.getpid(), signal.SIGSTOP)

def post_fork(server, worker):
    (log := logging.getLogger("palaver.app.web_workers")).setLevel("INFO")
    log.addFilter(stall)
    while worker.age > 1 and not os.path.exists("stalled"):
        time.sleep(0.01)
"""
"""Configuration of gunicorn whose only worker stalls at a reload, before its replacement starts."""


def test_classroom_has_fewer_than_100_lines():
    assert len((FOLDER / "classroom.py").read_text().splitlines()) < 100


@pytest.mark.default_timeouts
async def test_no_hand_and_no_seat_is_lost_or_doubled_when_the_owner_is_killed(tmp_path):
    async with (
        classroom("uvicorn", tmp_path, tolerates_stalls=False) as server,
        full_class(server) as (teacher, pupils),
    ):
        owner = (await teacher.call("app.owner"))["pid"]
        await move_hands(teacher, pupils, up=True, midway=lambda: os.kill(owner, signal.SIGKILL))
        async with pupil(server, (await log_in(server, "eve")).replace("eve", "ada")) as forger:
            with pytest.raises(RequestRefused):
                await forger.join("maths")


@pytest.mark.default_timeouts
@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("gunicorn", ["--preload"]),
        pytest.param("gunicorn", [], marks=pytest.mark.soak),
        pytest.param("uvicorn-worker", ["--preload"], marks=pytest.mark.soak),
        pytest.param("uvicorn-worker", [], marks=pytest.mark.soak),
    ],
)
async def test_no_hand_and_no_seat_is_lost_or_doubled_while_gunicorn_reloads(kind, options, tmp_path):
    async with (
        classroom(kind, tmp_path, *options, tolerates_stalls=False) as server,
        full_class(server) as (teacher, pupils),
    ):
        reload, up = asyncio.create_task(server.reload()), True
        while not reload.done():
            await move_hands(teacher, pupils, up=up)
            up = not up
            await asyncio.wait({reload}, timeout=0.1)  # stays below the pupils' rate limit
        await reload
        await move_hands(teacher, pupils, up=up)
        assert "Traceback" not in server.log


@pytest.mark.soak  # another test here reloads the workers
@pytest.mark.default_timeouts
@pytest.mark.parametrize(
    ("kind", "workers", "grace_ms", "seconds"),
    [
        ("uvicorn-worker", 2, 2_000, 3),
        ("uvicorn-worker", 2, None, 35),  # gunicorn kills a silent worker after 30 s
        ("gunicorn", 1, None, 25),
    ],
)
async def test_hands_and_seats_outlast_a_reload_whose_workers_start_slowly(kind, workers, grace_ms, seconds, tmp_path):
    (tmp_path / "gunicorn.conf.py").write_text(SLOW_START.format(seconds=seconds))
    async with (
        classroom(kind, tmp_path, "--preload", tolerates_stalls=False, workers=workers, grace_ms=grace_ms) as server,
        full_class(server, 10) as (teacher, pupils),
    ):
        await move_hands(teacher, pupils, up=True)
        await server.reload()
        assert len((await teacher.call("app.hands"))["hands"]) == len(pupils)
        await move_hands(teacher, pupils, up=False)


@pytest.mark.soak  # another test here reloads the workers
async def test_hands_and_seats_outlast_a_reload_in_which_the_old_worker_stalls(tmp_path):
    (tmp_path / "gunicorn.conf.py").write_text(STALLED_PREDECESSOR)
    async with (
        classroom("uvicorn-worker", tmp_path, "--preload", workers=1) as server,
        full_class(server, 2) as (teacher, pupils),
    ):
        await move_hands(teacher, pupils, up=True)
        (old,), seat, attempts = server.workers(), teacher.room.you.id, []
        teacher.on("reconnecting", attempts.append)
        reload = asyncio.create_task(server.reload())
        await wait_until(lambda: "unreachable" in str(attempts) or teacher.room.you.id != seat)
        os.kill(old, signal.SIGCONT)
        await reload
        assert len((await teacher.call("app.hands"))["hands"]) == len(pupils)
        await move_hands(teacher, pupils, up=False)
