"""Command `palaver doctor`: runs the checks of `palaver.cli.doctor` and prints their findings."""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from palaver.cli import local_node
from palaver.cli.local_node import OLDER_RELEASE, NodeError, find_admin_node, find_node_directory, missing_node_error
from palaver.cli.options import Assignments, Config, Json, StateDir, Verbose, find_state_dir, overrides
from palaver.cli.output import EXIT_FAILED, print_error, print_json, print_text

if TYPE_CHECKING:
    from palaver.cli.doctor.check_target import CheckTarget
    from palaver.cli.doctor.finding import Finding


def doctor(
    config: Config = None,
    state_dir: StateDir = None,
    assign: Assignments = None,
    timeout: Annotated[
        float, typer.Option(min=0.1, metavar="SECONDS", help="Timeout for the answer of a server.")
    ] = 2.5,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Find problems of a node, with advice to solve them.

    Checks the running node of the state directory, or with --config the settings before a start, including the environment.
    Connects to the servers in the settings. The exit code is 1 if there is an error.

    \b
    Examples:
      palaver doctor
      palaver doctor --config palaver.toml
      palaver doctor --timeout 20
      palaver doctor --json
    """
    import asyncio
    import logging

    from msgspec.structs import replace

    from palaver.cli.doctor.checks import CHECKS, run_checks, worst_first

    # Suppresses log messages, because problems are printed anyway.
    logging.getLogger("palaver").addHandler(logging.NullHandler())
    title, target, findings = (
        _settings_to_check(config, state_dir, assign) if config or assign else _running_node(state_dir, timeout)
    )
    checked = ["settings"]
    if target is not None:
        target = replace(target, timeout=timeout)
        findings = worst_first([*findings, *asyncio.run(run_checks(target, _print_pending_checks))])
        checked += CHECKS
    is_wrong = any(finding.is_wrong for finding in findings)
    if json:
        entries = [{"wrong": finding.is_wrong, "message": finding.message} for finding in findings]
        print_json({"ok": not is_wrong, "what": title, "looked": checked, "findings": entries})
    else:
        print_text(f"{title}: looked at {', '.join(checked)}")
        for finding in findings:
            print_text(f"{'wrong' if finding.is_wrong else 'mind '}  {finding.message}")
        if not findings:
            print_text("all is well")
    if is_wrong:
        raise typer.Exit(EXIT_FAILED)


def _print_pending_checks(checks: Sequence[str]) -> None:
    print_error(f"palaver: still checking {', '.join(checks)}")


def _settings_to_check(
    config: Path | None, state_dir: Path | None, assign: list[str] | None
) -> tuple[str, CheckTarget | None, list[Finding]]:
    """Load the settings of a node that is not running. Return a title, the check target (None if invalid) and findings."""
    from palaver import settings as sources
    from palaver.cli.doctor.check_target import CheckTarget
    from palaver.cli.doctor.finding import Finding, judge_remark

    base = local_node.find_base_settings(config, state_dir)
    read = partial(sources.read, config, environ=os.environ, overrides=overrides(assign), base=base, state=state_dir)
    settings, problems = read(files=True)
    findings = [Finding(str(problem)) for problem in problems]
    if settings is None:
        settings, _ = read(files=False)  # continue without the certificates if they are the only problem
    title = str(config or "settings")
    if settings is None:
        return title, None, findings
    findings += [judge_remark(remark) for remark in sources.remarks(settings)]
    directory = find_state_dir(state_dir, settings)
    return title, CheckTarget(settings, directory), findings


def _running_node(state_dir: Path | None, timeout: float) -> tuple[str, CheckTarget, list[Finding]]:
    """Query the running node of a state directory. Return a title, the check target and findings. Raises NodeError."""
    import msgspec

    from palaver.admin import NodeSetupReport
    from palaver.cli.doctor.check_target import CheckTarget, RunningNode
    from palaver.cli.doctor.finding import judge_remark
    from palaver.settings.load import settings_of_node

    directory = find_node_directory(state_dir)
    node = find_admin_node(directory)
    if node is None:
        raise missing_node_error(directory, "select your node with --state-dir, or check settings with --config")
    node.timeout = max(node.timeout, timeout)
    try:
        report = msgspec.convert(node.get("/v1/node"), NodeSetupReport)
    except msgspec.ValidationError as error:
        raise NodeError(f"{node.url}: {OLDER_RELEASE} ({error})") from None
    settings = settings_of_node(report.settings)
    findings = [judge_remark(remark) for remark in report.remarks]
    target = CheckTarget(settings, Path(settings.node.state_dir), RunningNode(report, node.get, node.url))
    return f"node {report.pid} at {report.gateway}", target, findings
