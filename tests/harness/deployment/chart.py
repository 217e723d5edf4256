"""Renderer of the Helm chart in deploy/. Uses helm if installed, otherwise the Go program in `helm/`."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from harness.programs.go import GO, go_program

Objects = dict[tuple[str, str], dict[str, Any]]
"""Kubernetes objects by kind and name."""
CHART = Path(__file__).parents[3] / "deploy/helm/palaver"
RENDERER = Path(__file__).parent / "helm"
HELM = shutil.which("helm")
VERSION = "1.37"
"""Kubernetes version. Set explicitly, because a helm built by `go install` assumes a version that is too old for the chart."""
RELEASE = {"Name": "calls", "Namespace": "talk", "Service": "Helm"}
needs_go = pytest.mark.skipif(HELM is None and GO is None, reason="neither helm nor go is installed (Debian: golang)")


def merge_values(values: dict[str, Any], more: dict[str, Any]) -> dict[str, Any]:
    both = {**values, **more}
    for name in values.keys() & more.keys():
        if isinstance(values[name], dict) and isinstance(more[name], dict):
            both[name] = merge_values(values[name], more[name])
    return both


def render_with_helm(values: dict[str, Any], chart: Path = CHART) -> Objects:
    assert HELM is not None
    place = [RELEASE["Name"], str(chart), "--namespace", RELEASE["Namespace"]]
    return _run([HELM, "template", *place, "--kube-version", VERSION, "--values", "-"], values)


def render_with_go(values: dict[str, Any], cluster: dict[str, Any] | None = None) -> Objects:
    """Render the chart with the Go program. `cluster` contains existing objects by KIND/NAME."""
    return _run(_go(), _template_variables(values) | {"Cluster": cluster or {}})


def installation_notes(values: dict[str, Any]) -> str:
    """Return what helm prints after an installation."""
    return _print([*_go(), "NOTES.txt"], _template_variables(values))


def render(values: dict[str, Any]) -> Objects:
    return (render_with_helm if HELM else render_with_go)(values)


def _go() -> list[str]:
    return [str(go_program(RENDERER)), str(CHART)]


def _template_variables(values: dict[str, Any]) -> dict[str, Any]:
    """Return the variables that templates can access."""
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    return {
        "Values": merge_values(yaml.safe_load((CHART / "values.yaml").read_text()), values),
        "Release": RELEASE,
        "Chart": {name[0].upper() + name[1:]: value for name, value in chart.items()},
        "Cluster": {},
    }


def _run(command: list[str], given: dict[str, Any]) -> Objects:
    found = [each for each in yaml.safe_load_all(_print(command, given)) if each]
    return {(each["kind"], each["metadata"]["name"]): each for each in found}


def _print(command: list[str], given: dict[str, Any]) -> str:
    run = subprocess.run(command, cwd=RENDERER, input=json.dumps(given), capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    return run.stdout
