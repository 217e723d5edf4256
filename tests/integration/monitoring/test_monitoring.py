"""Metrics of a node: stable names, and all series that the dashboard and the alerts of deploy/ query."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.deployment.alerts import RULES, needs_promtool
from harness.deployment.alerts import promtool as run_promtool
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.counters import Above, assert_metrics
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID
from palaver import pytest_plugin
from palaver.client import Client

pytestmark = pytest.mark.uvloop

ROOT = Path(__file__).parents[3]
DEPLOY, DOCS = ROOT / "deploy", ROOT / "docs"
DASHBOARD = DEPLOY / "grafana/palaver.json"


@pytest.fixture
async def numbers(tmp_path: Path) -> str:
    """Those of a node with every part that has some."""
    parts = {
        "webhooks": {"urls": (f"http://{UNUSED_ADDRESS}/hook",), "key": KEY_ID},
        "events": {"nats": f"nats://{UNUSED_ADDRESS}"},
        "tracing": {"endpoint": f"http://{UNUSED_ADDRESS}/v1/traces"},
        "cluster": {"enabled": True},
        "turn": {"enabled": True, "port": 0},
    }
    async with running_node(state_dir=str(tmp_path), **parts) as node:
        return (await node.ask("/metrics?workers=all")).text


async def test_node_exports_all_metrics_that_dashboard_and_alerts_query(numbers: str) -> None:
    kinds = re.findall(r"^# TYPE (\S+) (\S+)", numbers, re.MULTILINE)
    shown = {f"{name}_bucket" if kind == "histogram" else name for name, kind in kinds}
    for file in (DASHBOARD, RULES):
        asked = set(re.findall(r"\b(?:palaver|process)_\w+", file.read_text()))
        assert len(asked) > 20
        assert asked - shown == set(), file.name
    for page_of_docs in DOCS.rglob("*.md"):
        unknown = [each for each in told(page_of_docs) if not any(re.fullmatch(each, name) for name in shown)]
        assert unknown == [], page_of_docs.name


async def test_prometheus_counters_used_by_alerts_start_at_zero() -> None:
    """Prometheus knows no increase of a number that was not there before."""
    async with running_node() as node:
        shown = (await node.ask("/metrics")).text
    single = re.findall(r'increase\((\w+\{\w+="\w+"\})', RULES.read_text())
    assert single
    for each in single:
        assert f"\n{each} 0.0\n" in shown


def told(page_of_docs: Path) -> Iterator[str]:
    """Patterns of the metrics that it names. `…_sessions` after `palaver_signaling_rooms` is another one of its kind."""
    kind = ""
    for start, name in re.findall(r"`(palaver|…)_([a-z_]+)[`{ ]", page_of_docs.read_text("utf-8")):
        if hasattr(pytest_plugin, f"{start}_{name}") or name in ("core", "rtc"):  # a fixture, or a package
            continue
        if start == "palaver":
            kind = name.partition("_")[0]
            yield f"palaver_{name}(_bucket)?"
        elif kind:
            yield rf"palaver_{kind}_(\w+_)?{name}(_bucket)?"


def promtool(*command: str | Path) -> str:
    """What it says where it is content."""
    run = run_promtool(*command)
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


@needs_promtool
@pytest.mark.usefixtures("programs")
def test_each_prometheus_alert_fires_for_its_issue_and_none_for_a_healthy_node() -> None:
    alerts = re.findall(r"alert: (\w+)", RULES.read_text())
    assert len(alerts) == RULES.read_text().count("runbook: ")
    assert f"{len(alerts)} rules found" in promtool("check", "rules", RULES)
    tried = RULES.with_name("rules_test.yaml")
    assert re.findall(r'alertname="(\w+)"', tried.read_text()) == alerts
    assert "SUCCESS" in promtool("test", "rules", tried)


@needs_promtool
@pytest.mark.usefixtures("programs")
def test_dashboard_queries_are_valid_promql(tmp_path: Path) -> None:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    asked = [target["expr"] for panel in panels for target in panel.get("targets", ())]
    rules = [
        {"record": f"panel:{number}", "expr": each.replace("$__rate_interval", "5m")}
        for number, each in enumerate(asked)
    ]
    file = tmp_path / "dashboard.yaml"  # JSON is YAML
    file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    assert f"{len(asked)} rules found" in promtool("check", "rules", file)


async def test_prometheus_metrics_count_the_room_participant_and_requests_of_a_joined_client() -> None:
    async with running_node() as node, Client(node.url, node.token("alice", room="room")) as client:
        await client.join("room")
        expected = {
            "palaver_signaling_participants": 1,
            "palaver_signaling_rooms": 1,
            'palaver_signaling_requests_total{method="join"}': 1,
            'palaver_signaling_handler_seconds_count{method="join"}': 1,
            "palaver_signaling_join_seconds_count": 1,
            'palaver_signaling_tokens_total{outcome="accepted"}': Above(0),
            "palaver_gateway_connections": 1,
            "palaver_gateway_queued_bytes": 0,
            "palaver_gateway_slow_readers_total": 0,
            "palaver_node_draining": 0,
        }
        shown = await assert_metrics(node.http, expected)
    assert 0 < shown["palaver_signaling_join_seconds_sum"] < 10
    assert shown["palaver_node_loop_lag_seconds"] >= 0
    for source in ("gateway", "signaling", "media", "node"):
        assert shown[f'palaver_source_up{{source="{source}"}}'] == 1


async def test_every_metric_has_a_handwritten_help_text(numbers: str) -> None:
    said = dict(re.findall(r"^# HELP (\S+) (.*)", numbers, re.MULTILINE))
    parts = {"gateway", "signaling", "media", "cluster", "webhooks", "bus", "node"}
    assert {name.split("_")[1] for name in said} >= parts
    made_of_its_name = re.compile(r"of the [a-z]+\.$")
    assert [name for name, words in said.items() if made_of_its_name.search(words)] == []
