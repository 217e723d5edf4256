"""The classroom of the manual under uvicorn and gunicorn. tests/browser/test_classroom.py makes a call through it."""

from __future__ import annotations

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
from palaver.client import RequestRefused

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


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
