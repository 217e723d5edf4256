"""Evaluation of the Prometheus alert rules in deploy/ against the metrics of a test node."""

import json
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

RULES = Path(__file__).parents[3] / "deploy/prometheus/rules.yaml"
needs_promtool = pytest.mark.skipif(
    shutil.which("promtool") is None, reason="promtool is not installed (Debian: prometheus)"
)

MINUTES = 90
"""Simulated time in minutes, longer than the `for` duration of every alert."""


def promtool(*command: str | Path, page: str | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["promtool", *command], input=page, capture_output=True, text=True, cwd=RULES.parent, check=False
    )


def firing_alerts(directory: Path, before: str, after: str = "") -> set[str]:
    """Return the alerts that fire if counters keep rising each minute as from page `before` to page `after` of /metrics."""
    pages = [
        {
            (sample.name, tuple(sample.labels.items())): (family.type, sample.value)
            for family in text_string_to_metric_families(page)
            for sample in family.samples
        }
        for page in (before, after or before)
    ]
    series = []
    for (name, labels), (kind, value) in pages[1].items():
        _, first = pages[0].get((name, labels), (kind, 0.0))
        told = ", ".join(f"{key}={json.dumps(text)}" for key, text in (("instance", "node"), *labels))
        if name.endswith("_timestamp_seconds"):
            value -= time.time()  # promtool starts at the Unix epoch
        step = value - first if kind in ("counter", "histogram") else 0.0
        series.append({"series": f"{name}{{{told}}}", "values": f"{value:.17g}{step:+.17g}x{MINUTES}"})
    asked = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{MINUTES - 1}m"}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [{**asked, "exp_samples": []}]}
    file = directory / "alerts.yaml"  # JSON is valid YAML
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
    run = promtool("test", "rules", file)
    told = run.stdout + run.stderr
    assert run.returncode == 0 or "got:" in told, told
    return set(re.findall(r'alertname="(\w+)"', told))
