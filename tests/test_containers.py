"""The real container image, under Docker's own Compose and as the containers of the Helm chart.

These tests run only if PALAVER_WHEEL names a wheel, as in the step `containers` of `make release-check`. They need root, the
network, micromamba, and the Debian packages that harness/deployment/container_images.py lists. CI only imitates containers, in
tests/integration/deployment.
"""

import asyncio
import json
import os
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from typing import Any

import jwt
import pytest

from harness.clients.operator import ADMIN_TOKEN, parse_metrics
from harness.deployment.chart import needs_go
from harness.deployment.chart_pods import PODS, ChartPods
from harness.deployment.compose_project import NODES, PROXY_AUTHORITY, ComposeProject, container_of
from harness.deployment.container_engine import SITE, ContainerEngine, running_engine
from harness.deployment.container_images import IMAGE, RECORDING_IMAGE, build_images, prepare_cache
from harness.networks.host_network import needs_hosts
from harness.processes.clock_ahead import assert_is_ahead, build_clock_library
from harness.releases.wheel_user import TONE_HERTZ, listen, watch
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.client import connect
from palaver.rtc.patterns import TestPicture, TestTone

pytestmark = [
    needs_hosts(),
    pytest.mark.release,
    pytest.mark.skipif("PALAVER_WHEEL" not in os.environ, reason="needs a wheel: make release-check ARGS=containers"),
    pytest.mark.default_timeouts,
    pytest.mark.timeout(2400),  # the first test includes the builds
]
CLOCK_LIBRARY = "/clock_ahead.so"
MODULES_WITHOUT_BYTECODE = """
import glob, importlib.util, os, sysconfig
for folder in ("stdlib", "purelib"):
    for source in glob.glob(sysconfig.get_path(folder) + "/**/*.py", recursive=True):
        cache, stamp = importlib.util.cache_from_source(source), int(os.stat(source).st_mtime).to_bytes(4, "little")
        if not os.path.exists(cache) or open(cache, "rb").read(12)[8:] != stamp:
            print(source)
"""
"""Program that prints the modules whose bytecode is missing or outdated (PEP 552)."""


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ContainerEngine]:
    prepare_cache()
    build_images(Path(os.environ["PALAVER_WHEEL"]))
    with running_engine(tmp_path_factory.mktemp("engine")) as running, pytest.MonkeyPatch.context() as patch:
        resolve = socket.getaddrinfo
        patch.setattr(
            socket,
            "getaddrinfo",
            lambda host, *rest, **options: resolve(running.address if host == SITE else host, *rest, **options),
        )
        yield running


@pytest.fixture
def project(engine: ContainerEngine, tmp_path: Path) -> Iterator[ComposeProject]:
    """Yield a project without containers and volumes. Its logs are part of the report of a failure."""
    project = ComposeProject(engine, tmp_path)
    yield project
    print(project.compose("logs"))
    project.compose("down", "--volumes", "--timeout", "0")


@pytest.fixture
def pods(engine: ContainerEngine, tmp_path: Path) -> Iterator[ChartPods]:
    values = {"media": {"enabled": True}, "settings": "gateway.workers = 2"}
    with closing(ChartPods(engine, tmp_path, **values)) as pods:
        yield pods


@asynccontextmanager
async def call(
    urls: tuple[str, str], token: Callable[[str, str], str], tls: ssl.SSLContext | None = None
) -> AsyncIterator[Any]:
    """Let alice send video and a tone during the block, which begins when bob has seen and heard them. Yield bob's video."""
    tokens = [token(identity, "demo") for identity in ("alice", "bob")]
    async with connect(urls[0], tokens[0], tls=tls) as alice, connect(urls[1], tokens[1], tls=tls) as bob:
        await alice.join("demo")
        await bob.join("demo")
        camera, microphone = await alice.publish(TestPicture()), await alice.publish(TestTone(TONE_HERTZ))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            video, audio = await bob.subscribe(camera.id), await bob.subscribe(microphone.id)
            pictures, hertz = await asyncio.gather(watch(video.track), listen(audio.track))
        assert pictures == sorted(set(pictures)), "each frame shows a later picture"
        assert hertz == pytest.approx(TONE_HERTZ, abs=25)
        yield video.track


@asynccontextmanager
async def call_through_proxy(project: ComposeProject) -> AsyncIterator[Any]:
    with project.engine.outside():
        async with call((project.url, project.url), project.token, project.tls()) as video:
            yield video


async def call_between_pods(pods: ChartPods) -> None:
    first, second, _ = PODS.values()
    with pods.engine.beside_containers():
        async with call((f"ws://{first}:7880/v1", f"ws://{second}:7880/v1"), pods.token):
            pass


def assert_has_read_only_root(engine: ContainerEngine, container: str) -> None:
    """Assert that a container runs as the image's user, and can write to no file system but its volume."""
    script = "id -u; for folder in / /run /tmp /var/tmp /var/lib/palaver; do [ ! -w $folder ] || echo $folder; done"
    assert engine.podman("exec", container, "sh", "-ec", script).split() == ["10001", "/var/lib/palaver"]


def assert_clock_is_ahead(token: str) -> None:
    assert_is_ahead(jwt.decode(token, options={"verify_signature": False})["iat"])


@pytest.mark.parametrize("image", [IMAGE, RECORDING_IMAGE])
def test_image_has_the_bytecode_of_all_modules(engine: ContainerEngine, image: str) -> None:
    command = ("--entrypoint=python", image, "-B", "-c", MODULES_WITHOUT_BYTECODE)
    assert engine.podman("run", "--rm", "--network=none", "--read-only", *command) == ""


def test_bot_names_the_image_variant_in_which_it_works(engine: ContainerEngine) -> None:
    run = ("run", "--network=none", "--read-only", "--cap-drop=all", "--env=PALAVER_AUTH__KEYS__prod=" + ADMIN_TOKEN)
    refusal = engine.podman(*run, "--rm", IMAGE, "bot", "--room", "demo", code=1)
    assert "--build-arg WITHOUT=" in refusal
    assert "media.embedded" not in refusal
    engine.podman(*run, "--detach", "--name=single", RECORDING_IMAGE)
    poll_until(lambda: "palaver: clients" in engine.log("single"), partial(engine.log, "single"))
    engine.podman("healthcheck", "run", "single")
    engine.podman("exec", "single", "palaver", "bot", "--room", "demo", "--duration", "1")
    engine.podman("rm", "--force", "--volumes", "--time=0", "single")


@pytest.mark.parametrize("has_media", [True, False], ids=["with ADDRESS", "without ADDRESS"])
def test_compose_starts_a_healthy_cluster(project: ComposeProject, has_media: bool) -> None:
    project.up(has_media=has_media)
    for container in map(container_of, NODES):
        assert_has_read_only_root(project.engine, container)
        project.engine.podman("healthcheck", "run", container)
        assert "has no effect" not in project.engine.log(container)

    doctor = ("node-2", "palaver", "doctor", "--timeout", "20")
    (error,) = re.findall(r"(?ms)^wrong +(.*?)(?=^\S|\Z)", project.compose("exec", *doctor, code=1))
    assert "the authority is private" in " ".join(error.split())
    root = project.compose("exec", "proxy", "cat", PROXY_AUTHORITY)
    project.compose("exec", "node-2", "sh", "-c", 'echo "$0" > /var/lib/palaver/proxy.crt', root)
    report = project.compose("exec", "--env", "SSL_CERT_FILE=/var/lib/palaver/proxy.crt", *doctor)
    print(report)
    assert "media.port" not in report


async def test_call_through_the_proxy_continues_when_its_node_is_killed(project: ComposeProject) -> None:
    project.up()
    addresses = {node: project.engine.address_of(container_of(node)) for node in NODES}

    def media_nodes() -> list[str]:
        pages = {node: project.engine.ask(address, "/metrics").text for node, address in addresses.items()}
        return [node for node, page in pages.items() if parse_metrics(page).get("palaver_media_transports")]

    async with call_through_proxy(project) as video:
        assert "devkey" not in await asyncio.to_thread(project.compose, "exec", "node-1", "ls", "/var/lib/palaver")
        victim = media_nodes()[0]
        await asyncio.to_thread(project.compose, "kill", victim)
        del addresses[victim]
        await wait_until(media_nodes, "the call moves to another node")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            for _ in range(2):  # the first frames may have been queued before the kill
                await watch(video)
    project.compose("start", victim)
    project.poll_until_cluster()


async def test_compose_keeps_its_cluster_through_down_and_up_two_years_later(
    project: ComposeProject, tmp_path: Path
) -> None:
    def identity() -> tuple[str, str]:
        token = project.compose("exec", "node-3", "cat", "/var/lib/palaver/admin-token")
        return project.ask("node-3", "/v1/cluster")["clusterId"], token

    project.up()
    project.ask("node-1", "/v1/bans", "POST", {"identity": "mallory"})
    before = identity()
    clock = {
        "environment": {"LD_PRELOAD": CLOCK_LIBRARY},
        "volumes": [f"{build_clock_library(tmp_path)}:{CLOCK_LIBRARY}:ro"],
    }
    for override in ({}, clock):
        project.compose("down")
        project.up(override=override)
        assert identity() == before
        assert "mallory" in json.dumps(project.ask("node-2", "/v1/bans"))
        async with call_through_proxy(project):
            pass
    assert_clock_is_ahead(project.token("carol", "demo"))
    assert not project.ask("node-1", "/v1/node")["attention"]


@needs_go
async def test_pods_with_workers_are_unready_until_three_have_met_and_then_serve_a_call(pods: ChartPods) -> None:
    *early, last = PODS
    for pod in early:
        pods.start(pod)
    for pod in early:
        poll_until(lambda pod=pod: "palaver_links_open 3" in pods.engine.ask(PODS[pod], "/metrics").text)
        assert [pods.probe(pod, kind) for kind in ("startup", "liveness", "readiness")] == [200, 200, 503]
    pods.start(last)
    pods.engine.poll_until_cluster([*PODS], workers=2)
    for pod in PODS:
        assert_has_read_only_root(pods.engine, pod)
        assert "has no effect" not in pods.engine.log(pod)
    await call_between_pods(pods)


@needs_go
async def test_pods_and_their_nodes_restart_two_years_later(pods: ChartPods, tmp_path: Path) -> None:
    first, *others = PODS
    for pod in PODS:
        pods.start(pod)
    pods.engine.poll_until_cluster([*PODS], workers=2)
    pods.engine.ask(PODS[first], "/v1/bans", "POST", {"identity": "mallory"}, ADMIN_TOKEN)
    pods.stop()

    clock = (f"--env=LD_PRELOAD={CLOCK_LIBRARY}", f"--volume={build_clock_library(tmp_path)}:{CLOCK_LIBRARY}:ro")
    pods.start(first, *clock)
    for pod in others:  # these pods keep the invitations of their first start
        pods.start_node(pod, *clock)
    pods.engine.poll_until_cluster([*PODS], workers=2)
    assert_clock_is_ahead(pods.token("carol", "demo"))
    for address in PODS.values():
        assert "mallory" in pods.engine.ask(address, "/v1/bans", token=ADMIN_TOKEN).text
        assert not pods.engine.ask(address, "/v1/node", token=ADMIN_TOKEN).json["attention"]
    await call_between_pods(pods)
