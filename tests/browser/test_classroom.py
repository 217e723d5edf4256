"""The classroom of the manual under `uvicorn --workers 4`."""

import asyncio
import os
import signal
import sys

import pytest
from playwright.async_api import expect

from harness.apps.classroom import classroom
from harness.browsers.browser import KEPT
from harness.suite.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

DECODED = """async () => {
    const reports = await Promise.all(kept.filter((pc) => pc.signalingState !== "closed").map((pc) => pc.getStats()));
    const streams = reports.flatMap((report) => [...report.values()]).filter(({ type }) => type === "inbound-rtp");
    return ["framesDecoded", "totalAudioEnergy"].map((name) => streams.reduce((sum, stream) => sum + (stream[name] ?? 0), 0));
}"""


async def enter(meeting, server, name):
    person = await meeting.open(server.url, name, [KEPT])
    await person.page.get_by_label("Name", exact=True).fill(name)
    await person.page.get_by_role("button", name="Enter").click()
    await expect(person.page.get_by_label("Raise my hand")).to_be_enabled()
    return person


async def wait_for_sound_and_frames(page):
    """Wait until the page decodes further frames, and plays further sound."""
    samples = []

    async def has_grown():
        samples.append(await page.evaluate(DECODED))
        frames, energy = map(min, zip(*samples, strict=True))  # a new connection counts from zero
        return samples[-1][0] >= frames + 5 and samples[-1][1] > energy + 0.001

    await wait_until(has_grown, lambda: f"frames and audio energy: {samples[-1]}")


@pytest.mark.soak  # integration/embedding/test_classroom.py runs the same application
async def test_pupil_and_teacher_hear_and_see_each_other_and_only_the_teacher_sees_hands(meeting, tmp_path):
    async with classroom("uvicorn", tmp_path) as server:
        ada, teacher = [await enter(meeting, server, name) for name in ("ada", "teacher")]
        await asyncio.gather(wait_for_sound_and_frames(ada.page), wait_for_sound_and_frames(teacher.page))
        await ada.page.get_by_label("Raise my hand").check()
        await expect(teacher.page.locator("main > p output")).to_have_text("Hands: ada")
        await ada.page.get_by_label("Raise my hand").uncheck()
        await expect(teacher.page.locator("main > p output")).to_have_text("Hands:")
        await expect(ada.page.locator("main > p output")).to_be_empty()
        assert ada.problems == teacher.problems == []


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["gunicorn", "uvicorn-worker"])
async def test_call_continues_after_a_reload_and_after_the_media_worker_is_killed(kind, meeting, tmp_path):
    async with classroom(kind, tmp_path, "--preload") as server:
        ada, teacher = [await enter(meeting, server, name) for name in ("ada", "teacher")]
        await wait_for_sound_and_frames(teacher.page)
        await server.reload()
        await wait_for_sound_and_frames(teacher.page)
        os.kill(first := server.first_worker(), signal.SIGKILL)
        await server.wait_for_workers(4, without={first})
        await asyncio.gather(wait_for_sound_and_frames(ada.page), wait_for_sound_and_frames(teacher.page))
