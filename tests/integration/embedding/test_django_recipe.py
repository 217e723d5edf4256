"""The Django recipe of the manual, under `palaver serve --app` and in uvicorn, with a real PostgreSQL."""

import asyncio
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import psycopg
import pytest

from harness.apps.web_workers import web_server
from harness.clients.raw_client import connected_client
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.services.postgres import needs_postgres, running_postgres
from harness.suite.waiting import wait_until
from palaver.server import ANY_ROOM, make_token

pytestmark = needs_postgres

RECIPE = Path(__file__).parents[3] / "examples/django_site"
SETTINGS = """
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes"]
DATABASE = {{"ENGINE": "django.db.backends.postgresql", "HOST": {host!r}, "NAME": "postgres", "USER": "test"}}
DATABASES = {{"default": DATABASE | {{"CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True}}}}
"""
APPS = """
from django.core.asgi import get_asgi_application
from school import admit, profile, school

from palaver.app import App

without_hook = App()
without_hook.on_join(admit)
for app in (school, without_hook):  # the recipe's method, with time for a busy machine
    app.method("slow_profile", role="participant", seconds=60)(profile)
settings = {{"auth.keys": {keys}, "auth.ask_seconds": 60, "media.embedded": False}}
application = school.asgi(settings).beside(get_asgi_application(), "/rtc")
"""
USERS = """
create table auth_user as
select 1 as id, 'ada' as username, 'ada@example.org' as email, true as is_active, false as is_staff, false as is_superuser,
    '' as password, '' as first_name, '' as last_name, now() as date_joined, now() as last_login
"""


def query(postgres, statement):
    with psycopg.connect(host=postgres.host, dbname="postgres", user="test") as connection:
        cursor = connection.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


def open_connections(postgres):
    return query(postgres, "select count(*) - 1 from pg_stat_activity where backend_type = 'client backend'")


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as server:
        query(server, USERS)
        yield server


def write_site(postgres, directory):
    """Write the modules of a Django project, and return the environment variables that run it."""
    (directory / "site_settings.py").write_text(SETTINGS.format(host=postgres.host))
    (directory / "site_apps.py").write_text(APPS.format(keys={KEY_ID: SECRET}))
    return {"PYTHONPATH": f"{directory}:{RECIPE}", "DJANGO_SETTINGS_MODULE": "site_settings"}


@contextmanager
def serving(app, postgres, directory):
    environment = write_site(postgres, directory) | {
        "PALAVER_AUTH__ASK_SECONDS": "60",
        "PALAVER_MEDIA__EMBEDDED": "false",
    }
    with serving_process(directory, "", "--app", f"site_apps:{app}", **environment) as node:
        yield node


def outcome(reply):
    return reply["error"]["data"]["reason"] if "error" in reply else reply["result"].get("email", "joined")


async def join(stack, node, identity, room):
    """Return a new client, and the outcome of its join."""
    client = await stack.enter_async_context(connected_client(node.url))
    return client, outcome(await client.ask("join", room=room, token=node.token(identity)))


async def outcomes_after_a_restart(node, postgres):
    async with AsyncExitStack() as stack:
        ada, _ = await join(stack, node, "ada", "maths")
        assert outcome(await ada.ask("app.slow_profile")) == "ada@example.org"
        assert (await join(stack, node, "mallory", "maths"))[1] == "forbidden"
        await asyncio.to_thread(postgres.restart)
        calls = {outcome(await ada.ask("app.slow_profile")) for _ in range(3)}
        return calls, (await join(stack, node, "ada", "physics"))[1]


@pytest.mark.soak  # test_last_release.py runs the recipe against today's nodes
async def test_recipe_survives_a_restart_of_the_database_and_leaks_no_connections(postgres, tmp_path):
    with serving("school", postgres, tmp_path) as node:
        assert await outcomes_after_a_restart(node, postgres) == ({"ada@example.org"}, "joined")
        async with AsyncExitStack() as stack:  # twice as many calls as PostgreSQL has connections
            clients = [(await join(stack, node, "ada", f"room-{number}"))[0] for number in range(8)]
            for client in clients:
                await client.socket.send_json(
                    [{"jsonrpc": "2.0", "id": id, "method": "app.slow_profile"} for id in range(25)]
                )
            outcomes = [outcome(reply) for client in clients for reply in await client.socket.receive_json()]
            assert outcomes == ["ada@example.org"] * 200
            await wait_until(lambda: open_connections(postgres) == 0)


@pytest.mark.soak
async def test_recipe_survives_a_restart_of_the_database_in_the_workers_of_a_web_server(postgres, tmp_path):
    environment = write_site(postgres, tmp_path)
    async with web_server("uvicorn", "site_apps:application", tmp_path, workers=2, **environment) as server:
        await server.wait_for_workers(2)
        node = SimpleNamespace(
            url=f"{server.url}/rtc/v1", token=lambda identity: make_token(KEY_ID, SECRET, identity, ANY_ROOM)
        )
        assert await outcomes_after_a_restart(node, postgres) == ({"ada@example.org"}, "joined")


@pytest.mark.soak
async def test_without_the_hook_a_restart_of_the_database_locks_everybody_out(postgres, tmp_path):
    with serving("without_hook", postgres, tmp_path) as node:
        assert await outcomes_after_a_restart(node, postgres) == ({"internal"}, "unavailable")
