"""The classroom of the manual under uvicorn and gunicorn. tests/browser/test_classroom.py makes a call through it."""

from __future__ import annotations

import asyncio
import sys

import pytest

from harness.classroom import (
    FOLDER,
    classroom,
    full_class,
    log_in,
    move_hands,
    pupil,
    raise_hands_while_the_owner_is_killed,
)
from palaver.client import RequestRefused

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
DEFAULTS = [pytest.mark.release, pytest.mark.default_timeouts]


def test_classroom_has_fewer_than_100_lines():
    assert len((FOLDER / "classroom.py").read_text().splitlines()) < 100


@pytest.mark.parametrize(
    ("kind", "options", "tolerates_stalls"),
    [
        ("gunicorn", ["--preload"], True),
        pytest.param("uvicorn-worker", ["--preload"], True, marks=pytest.mark.release),
        pytest.param("gunicorn", [], False, marks=DEFAULTS),
        pytest.param("uvicorn-worker", [], False, marks=DEFAULTS),
    ],
)
async def test_no_hand_and_no_seat_is_lost_or_doubled_while_gunicorn_reloads(kind, options, tolerates_stalls, tmp_path):
    async with classroom(kind, tmp_path, *options, tolerates_stalls=tolerates_stalls) as server:
        forged = (await log_in(server, "eve")).replace("eve", "ada")
        async with pupil(server, forged) as eve:
            with pytest.raises(RequestRefused):
                await eve.join("maths")
        async with full_class(server) as pupils:
            reload, up = asyncio.create_task(server.reload()), True
            while not reload.done():
                await move_hands(pupils, up=up)
                up = not up
            await reload
            await move_hands(pupils, up=up)
        assert "Traceback" not in server.log


@pytest.mark.release
@pytest.mark.default_timeouts
async def test_no_hand_and_no_seat_is_lost_or_doubled_when_a_worker_is_killed_with_default_timeouts(tmp_path):
    async with classroom("uvicorn", tmp_path, tolerates_stalls=False) as server:
        await raise_hands_while_the_owner_is_killed(server)
