"""`palaver serve --app` runs an application in one process, in workers and in a cluster."""

import asyncio
import sys
from pathlib import Path

import pytest

from harness.processes.cluster import process_cluster
from harness.processes.process import serving_process
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.app.loading import load_app
from palaver.client import connect
from palaver.errors import SettingsError
from palaver.settings import Override, load

APP = ("--app", "harness.apps.printing_app:app")
TESTS = str(Path(__file__).parents[2])


async def test_every_worker_runs_the_application_whatever_it_prints(tmp_path):
    with serving_process(tmp_path, "", *APP, "--workers", "2", PYTHONPATH=TESTS) as node:
        workers, answered = node.where["workers"], set()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            for number in range(1_000):
                async with connect(workers[number % 2]["ownGateway"], node.token(f"ada-{number}")) as client:
                    await client.join(f"room-{number}")
                    answered.add((await client.call("app.pid"))["pid"])
                if len(answered) == 2:
                    break
        node.process.terminate()
        code, log = node.ended()
    assert answered == {worker["pid"] for worker in workers}
    assert (code, log.count("module-imported"), log.count("module-exited")) == (0, 2, 2)


async def test_the_next_owner_repeats_a_running_call_and_has_its_earlier_changes(tmp_path):
    with process_cluster(tmp_path, "", *APP) as cluster:
        for name in "abc":
            await asyncio.to_thread(cluster.start, name, PYTHONPATH=TESTS)
        home = cluster.nodes["a"].running
        async with connect(home.url, home.token("ada")) as client:
            await client.join("visit")
            for failure in ("drain", "kill"):
                (owner,) = await asyncio.to_thread(poll_until, lambda: cluster.owners("visit"))
                await asyncio.to_thread(poll_until, lambda: owner.get("/v1/rooms/visit").get("successor"))  # noqa: B023
                call = asyncio.create_task(client.call("app.hold", mark=failure, seconds=TIMEOUT_SECONDS))
                await wait_until(lambda: failure in client.room.attributes)  # noqa: B023
                await asyncio.to_thread(owner.running.stop if failure == "drain" else owner.running.kill)
                result = await call
                assert result["first"] == owner.process.pid != result["second"]


@pytest.mark.parametrize(
    ("source", "reference", "cause"),
    [
        ("", "elsewhere:app", "there is no module elsewhere .not in /"),
        ("", "clinic.py:app", "leave out .py"),
        ("import missing_library", "clinic:app", r'(?s)clinic.py", line 1.*No module named .missing_library'),
        ("import sys; sys.exit('no database')", "clinic:app", "SystemExit: no database"),
        ("from palaver.app import App; calls = App()", "clinic:app", "does not exist; did you mean clinic:calls"),
        ("app = 7", "clinic:app", "has the type int, not palaver.app.App"),
    ],
)
def test_an_application_that_cannot_be_loaded_is_a_settings_error_with_the_cause(
    source, reference, cause, tmp_path, monkeypatch
):
    (tmp_path / "clinic.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    try:
        with pytest.raises(SettingsError, match=cause):
            load_app(reference)
    finally:
        sys.modules.pop("clinic", None)


def test_the_setting_needs_a_module_and_a_name():
    with pytest.raises(SettingsError, match="module:name"):
        load(None, environ={}, overrides=[Override("--app", "node.app", "clinic")])
