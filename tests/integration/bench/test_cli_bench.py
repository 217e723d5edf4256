"""`palaver bench` as a process, against a node in the test's own loop."""

import asyncio
import json
import os
import signal
import socket
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trustme

from harness.processes.command import run, start_palaver
from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import certificate
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.cli.bench.server_process import select_node
from palaver.client import Client


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node() as node:
        yield node


@pytest.fixture
def config(tmp_path: Path) -> str:
    path = tmp_path / "palaver.toml"
    path.write_text(f"[auth.keys]\n{KEY_ID} = '{SECRET}'\n")
    return str(path)


def certified(folder: Path) -> tuple[dict[str, str], str]:
    """Settings with a certificate of localhost, and the file of the authority that a client must trust."""
    authority, file = trustme.CA(), folder / "ca.pem"
    authority.cert_pem.write_to_path(file)
    return certificate(folder, authority, "localhost"), str(file)


async def bench(*arguments: str) -> tuple[int, str, str]:
    done = await asyncio.to_thread(run, "bench", *arguments)
    return done.returncode, done.stdout, done.stderr


def told(figures: Any) -> list[str]:
    """Its notes, but for those that a busy machine gives."""
    return [note for note in figures["notes"] if "the load generator" not in note]


FAST = ("--duration", "1", "--warm-up", "0", "--rate", "20")
"""Slow enough for the limits of a node as it comes."""


async def test_bench_prints_json_results_and_writes_a_plot(node: RunningNode, config: str, tmp_path: Path) -> None:
    plot = tmp_path / "out.svg"
    options = ("--pairs", "2", "--url", node.url, "--config", config, "--json", "--plot", str(plot))
    code, out, err = await bench("relay", *FAST, *options)
    assert (code, err) == (0, "")
    figures = json.loads(out)
    (stage,) = figures["stages"]
    assert stage["arrived"] >= 18 and stage["lost"] == 0 and told(figures) == []
    assert figures["server"]["pids"] == [os.getpid()]
    assert plot.read_text().startswith("<svg")


async def test_bench_command_prints_a_table_with_latencies_and_server_cpu(node: RunningNode, config: str) -> None:
    code, out, err = await bench("trickle", *FAST, "--pairs", "2", "--url", node.url, "--config", config)
    assert (code, err) == (0, "")
    assert "p99.9" in out and "µs CPU per message" in out and "load generator" in out


async def test_bench_runs_a_custom_scenario_file(node: RunningNode, config: str, tmp_path: Path) -> None:
    scenario = tmp_path / "mine.toml"
    scenario.write_text('seconds = 0.2\nwarm-up = 0\n[[stage]]\nkind = "fanout"\nroom-size = 3\nrate = 50\n')
    code, out, _ = await bench(str(scenario), "--url", node.url, "--config", config, "--json")
    assert code == 0
    assert json.loads(out)["stages"][0]["arrived"] >= 16


@pytest.mark.parametrize("number", [signal.SIGINT, *for_soak(signal.SIGTERM)])
async def test_bench_command_prints_partial_results_when_a_signal_stops_it(
    number: int, node: RunningNode, config: str
) -> None:
    there = ("--url", node.url, "--config", config, "--json")
    process = await start_palaver("bench", "relay", *FAST, "--duration", "1h", "--pairs", "2", *there)
    sessions = node.node.plane.sessions.sessions
    await wait_until(lambda: len(sessions) >= 4)
    process.send_signal(number)
    out, err = await process.communicate()
    assert (process.returncode, err) == (0, b"")
    assert json.loads(out)["notes"][0].startswith("the measurement was stopped early")
    assert not sessions, "the clients said goodbye"


@pytest.mark.soak  # another test here stops the command with a signal
async def test_bench_command_stopped_during_a_load_ramp_prints_the_highest_rate_that_passed(
    node: RunningNode, config: str
) -> None:
    steps = ("--ramp", "--pairs", "1", "--rate", "20", "--duration", "0.3", "--warm-up", "0", "--max-latency", "10000")
    process = await start_palaver("bench", "relay", *steps, "--url", node.url, "--config", config)
    assert process.stdout is not None
    await process.stdout.readuntil(b"passed\n")
    process.terminate()
    out, err = await process.communicate()
    assert (process.returncode, err) == (0, b"")
    assert out.splitlines()[-1].startswith(b"capacity: at least ")


async def test_bench_connects_over_tls_and_verifies_the_certificate(config: str, tmp_path: Path) -> None:
    tls, authority = certified(tmp_path)
    async with running_node(gateway=tls) as node:
        url = node.url.replace("ws://127.0.0.1", "wss://localhost")
        options = (*FAST, "--pairs", "2", "--url", url, "--config", config, "--json")
        trusting = json.loads((await bench("relay", *options, "--ca", authority))[1])
        code, out, err = await bench("relay", *options)
    assert trusting["sessions"] == 4 and trusting["stages"][0]["lost"] == 0
    assert (code, out) == (1, "")
    assert "certificate" in err and "with --ca" in err


@pytest.mark.soak  # another test here verifies a certificate
@pytest.mark.parametrize("names", [(), ("-addext", "subjectAltName=DNS:localhost")])
async def test_bench_accepts_a_self_signed_certificate_as_ca(
    names: tuple[str, ...], config: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a name as certificates of today have it, and as OpenSSL makes them unasked."""
    certificate, key = str(tmp_path / "own.pem"), str(tmp_path / "own.key")
    files = ("-keyout", key, "-out", certificate, "-subj", "/CN=localhost", *names)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *files], check=True)
    monkeypatch.setenv("SSL_CERT_FILE", certificate)
    async with running_node(gateway={"tls_certificate": certificate, "tls_key": key}) as node:
        url = node.url.replace("ws://127.0.0.1", "wss://localhost")
        async with Client(url, node.token("alice")) as alice:
            await alice.join("room")
        options = (*FAST, "--pairs", "2", "--url", url, "--config", config, "--json", "--ca", certificate)
        figures = json.loads((await bench("relay", *options))[1])
    assert (figures["sessions"], figures["refusals"]) == (4, [])


PAIRS = 32
"""So many rooms that both workers have some, but for one time in two billion."""


async def test_bench_measures_all_workers_that_share_a_port(tmp_path: Path) -> None:
    with serving_process(tmp_path, "", "--workers", "2") as node:
        options = ("--pairs", str(PAIRS), "--url", node.url, "--config", str(tmp_path / "palaver.toml"))
        figures = json.loads((await bench("relay", *FAST, *options, "--json"))[1])
        workers = [worker["pid"] for worker in node.where["workers"]]
        selected, warnings = select_node([node.process.pid])
    assert (list(selected.pids), warnings) == (sorted(workers), []), "--pid of the supervisor stands for the workers"
    assert (figures["sessions"], figures["failed"], told(figures)) == (2 * PAIRS, 0, [])
    assert figures["stages"][0]["lost"] == 0 and figures["stages"][0]["arrived"] >= 18
    assert figures["redirects"] == {}, "a worker hands a client over with its socket"
    assert figures["server"]["pids"] == sorted(workers)


@pytest.mark.soak  # another test here measures workers
async def test_bench_follows_redirects_to_the_worker_that_owns_the_room(tmp_path: Path) -> None:
    tls, authority = certified(tmp_path)
    gateway = tls | {"worker_url": "wss://localhost:{port}/v1"}
    flags = [part for name, value in gateway.items() for part in ("--set", f"gateway.{name}={value}")]
    key_log = str(tmp_path / "keys.log")  # selects Python's TLS, whose sockets cannot move
    with serving_process(tmp_path, "", "--workers", "2", *flags, SSLKEYLOGFILE=key_log) as node:
        url = node.url.replace("127.0.0.1", "localhost")
        options = ("--url", url, "--config", str(tmp_path / "palaver.toml"), "--ca", authority)
        figures = json.loads((await bench("relay", *FAST, "--pairs", str(PAIRS), *options, "--json"))[1])
        table = (await bench("joins", *FAST, *options, "--clients", "32"))[1]
    assert (figures["sessions"], figures["refusals"]) == (2 * PAIRS, [])
    assert all(url.startswith("wss://localhost:") for url in figures["redirects"])
    assert len(figures["redirects"]) == 2 and 0 < sum(figures["redirects"].values()) < 2 * PAIRS
    assert "redirects (4001): " in table and table.count("note") == table.count("the load generator")


@pytest.mark.soak  # other tests here have a wrong URL and no server
async def test_bench_command_suggests_the_correct_url_if_ws_and_wss_are_confused(
    node: RunningNode, config: str, tmp_path: Path
) -> None:
    async with running_node(gateway=certificate(tmp_path, trustme.CA())) as encrypted:
        wrong = {node.url: "wss://", encrypted.url: "ws://"}
        for right, scheme in wrong.items():
            url = scheme + right.partition("://")[2]
            code, out, err = await bench("relay", *FAST, "--url", url, "--config", config)
            other = "ws://" if scheme == "wss://" else "wss://"
            assert (code, out) == (1, "")
            assert f"use {other}{right.partition('://')[2]}" in err


async def test_bench_command_reports_an_unknown_server_pid_before_the_run(node: RunningNode, config: str) -> None:
    code, out, err = await bench("relay", "--url", node.url, "--config", config, "--pid", str(2**22 + 1))
    assert (code, out) == (1, "")
    assert "there is no process 4194305" in err


async def test_bench_fails_with_a_hint_if_no_server_listens(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    url = f"ws://127.0.0.1:{port}/v1"
    code, out, err = await bench("relay", *FAST, "--pairs", "1", "--url", url, "--state-dir", str(tmp_path))
    assert (code, out) == (1, "")
    assert err.splitlines() == [
        f"palaver: no server listens at 127.0.0.1:{port}: start a node with `palaver dev` "
        "or `palaver serve`, or select one with --url"
    ]


async def test_bench_command_reports_that_the_node_does_not_know_its_token_signing_key(
    node: RunningNode, tmp_path: Path
) -> None:
    code, out, err = await bench("relay", *FAST, "--pairs", "1", "--url", node.url, "--state-dir", str(tmp_path))
    assert code == 1 and "palaver: 2 clients could not join: token_invalid" in err
    assert "does not know the key" in out


async def test_bench_command_requires_the_token_key_flag_if_several_signing_keys_are_configured(
    node: RunningNode, config: str
) -> None:
    with open(config, "a") as file:
        file.write(f"another = '{SECRET}'\n")
    code, _, err = await bench("relay", "--url", node.url, "--config", config)
    assert code == 2
    assert f"--token-key: there are several keys; choose one of {KEY_ID}, another" in err


@pytest.mark.parametrize(
    ("arguments", "what"),
    [
        (("relai",), "did you mean relay?"),
        (("relay", "--pairs", "0"), "`int` >= 1"),
        pytest.param(("relay", "--url", "http://127.0.0.1"), "must be ws://", marks=pytest.mark.soak),
        pytest.param(("relay", "--plot", "/nonexistent/x.svg"), "cannot be written", marks=pytest.mark.soak),
        pytest.param(("relay", "--window", "2", "--rate", "5"), "leave out the window", marks=pytest.mark.soak),
        pytest.param(("nowhere.toml",), "cannot be read", marks=pytest.mark.soak),
        pytest.param(("relay", "--sessions", "5"), "no stage has sessions", marks=pytest.mark.soak),
        pytest.param(("relay", "--duration", "soon"), "--duration", marks=pytest.mark.soak),
        pytest.param(("relay", "--token-key", "k"), "add the file with --config", marks=pytest.mark.soak),
        pytest.param(("idle", "--sessions", "5"), "the number must be even", marks=pytest.mark.soak),
        pytest.param(("calls", "--sessions", "5"), "do not fill calls of 4", marks=pytest.mark.soak),
        pytest.param(("joins", "--window", "2"), "joins has no window", marks=pytest.mark.soak),
        pytest.param(("storm", "--rate", "2"), "storm has no rate", marks=pytest.mark.soak),
        pytest.param(("mixed", "--ramp"), "one stage with a rate", marks=pytest.mark.soak),
        pytest.param(("relay", "--max-latency", "50"), "add --ramp", marks=pytest.mark.soak),
        pytest.param(("media", "--publishers", "7"), "only 6 participants", marks=pytest.mark.soak),
    ],
)
async def test_bench_command_reports_invalid_arguments_without_a_traceback(
    arguments: tuple[str, ...], what: str, tmp_path: Path
) -> None:
    code, out, err = await bench(*arguments, "--state-dir", str(tmp_path))
    assert code in (1, 2) and out == "" and "Traceback" not in err
    assert what in " ".join(err.split())
