"""Table of the slices into which `make soak` divides the soak suite. A slice takes at most 45 minutes on two idle cores."""

import re
from typing import NamedTuple


class Slice(NamedTuple):
    description: str
    pattern: str | None
    """Regular expression that is searched in the id of a test, or None if a marker selects the tests."""


def _last_release(cases: str) -> str:
    return rf"test_last_release\.py::.*\[({cases})"


def _files(names: str) -> str:
    return rf"/test_({names})\.py"


def _integration(folders: str) -> str:
    return rf"^tests/integration/({folders})/"


SLICES = {
    "newest": Slice("proxies, NATS, coturn, Prometheus and Pion in their newest releases (needs apt-get)", None),
    "pipecat": Slice("the Pipecat agent of docs/agents.md with the real package (installs 750 MB)", "test_pipecat_"),
    "old-browsers": Slice("the last release's browser tests", _last_release("package-tests/browser")),
    "old-clients": Slice("the last release's clients with today's nodes", _last_release("clients-")),
    "old-clusters": Slice(
        "the last release's tests of clusters and failures", _last_release("package-.*/(cluster|failures|workers)")
    ),
    "old-deployments": Slice(
        "the last release's tests of deployments and commands",
        _last_release("package-.*/(deployment|cli|embedding)]") + "|::test_production_guide_of_the_last_release",
    ),
    "old-programs": Slice("the last release's other tests", _last_release("package-")),
    "random-operations-1": Slice("random operations on the chart's pods", r"::test_random_operations_.*\[[0-8]]"),
    "random-operations-2": Slice(
        "random operations on the chart's pods, with other seeds", "::test_random_operations_"
    ),
    "fixed-operations": Slice("fixed operations on the chart's pods", _files("operations")),
    "advice": Slice("the cures that a node advises for missing voters", _files("operation_advice")),
    "disks": Slice("restored backups, disk faults and copied disks", _files("disks_and_backups|copied_disks")),
    "full-tables": Slice("the guarantees with every table of ended records at its limit", _files("full_tables")),
    "browser-networks": Slice(
        "browsers behind NATs, firewalls and poor links",
        "^tests/browser" + _files(r"\w*network\w*|turn_\w+|high_latency|poor_sender|one_server_meeting|page_loads"),
    ),
    "livekit": Slice("LiveKit's SDKs and applications", "/test_livekit_|" + _integration("livekit")),
    "browser-pages": Slice(
        "the meeting page, the call element, the console and the example applications",
        "^tests/browser"
        + _files(
            r"demo_page\w*|call_element|console|invitations|lobby|user_preferences|webinar|build_an_app|classroom"
        ),
    ),
    "browsers": Slice("the other variants in browsers", "^tests/browser/"),
    "real-clusters": Slice("the other variants of clusters and workers", _integration("cluster|workers")),
    "failure-table": Slice("what each kind of client notices of each failure", _files("failure_table")),
    "failures": Slice("the other failures of nodes and disks", _integration("failures|client|agents|node")),
    "deployments": Slice("deployments, web servers and commands", _integration("deployment|embedding|cli")),
    "benchmarks": Slice("a short run of each benchmark that has no test of its own", _files("short_runs")),
    "load-tests": Slice(
        "the other benchmarks, and the variants of `palaver bench`", "^benches/|" + _integration("bench")
    ),
    "client-histories": Slice("further seeds of the shipped clients in simulation", _files("client_histories")),
    "simulations": Slice("further seeds of the simulations", "^tests/(unit|properties|compat)/"),
    "builds": Slice("builds of palaver-core from source, and upgrades of old data", r"^tests/(soak/|test_\w+\.py)"),
    "recorders": Slice("recorders, mixes and uploads", _integration("recording")),
    "protocols": Slice("the remaining variants: doors, media, health issues and the admin API", ""),
}
"""Slices by name. A test belongs to the first one whose pattern matches, and the last one matches every test."""


def slice_of(test_id: str) -> str:
    return next(name for name, (_, pattern) in SLICES.items() if pattern is not None and re.search(pattern, test_id))
