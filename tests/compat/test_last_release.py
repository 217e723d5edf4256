"""The examples, clients, deployment commands and black-box tests of the last release, run unchanged against this checkout.

CI runs a sample of each kind, and the soak suite runs all of them. last_release_exceptions.toml lists the tests that fail.
"""

import tomllib
from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest

from harness.releases.earlier_release import LAST_RELEASE, folders_of, missing_history
from harness.releases.last_release import Pairing, run_last_release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(missing_history()), reason=missing_history() or ""),
]


class ExpectedFailure(msgspec.Struct, forbid_unknown_fields=True):
    test: str
    pairings: list[Pairing]
    corrected: str = ""
    closed: str = ""
    faulty: str = ""
    improved: str = ""
    internal: str = ""

    def __post_init__(self) -> None:
        reasons = self.corrected, self.closed, self.faulty, self.improved, self.internal
        if not self.pairings or sum(map(bool, reasons)) != 1:
            raise ValueError("an exception needs a pairing, and exactly one reason")


class ExceptionsFile(msgspec.Struct, forbid_unknown_fields=True):
    exception: list[ExpectedFailure] = []


EXCEPTIONS_FILE = Path(__file__).with_name("last_release_exceptions.toml")
EXCEPTIONS = msgspec.convert(tomllib.loads(EXCEPTIONS_FILE.read_text("utf-8")), ExceptionsFile).exception

SAMPLES: dict[str, tuple[Pairing, list[str]]] = {
    "examples": (
        "package",
        [
            "tests/unit/core/test_*guide.py::*",
            "tests/compat/test_founding_signaling.py::*",
            "tests/integration/admin/test_admin_docs.py::*",
            "tests/integration/agents/test_agents.py::test_documented_*",
            "tests/integration/client/test_client_guide.py::*",
            "tests/integration/deployment/test_migration_guides.py::*",
            "tests/integration/embedding/test_django_recipe.py::*",
            "tests/browser/test_clinic.py::*",
        ],
    ),
    "clients": (
        "clients",
        [
            "tests/integration/client/test_client_guide.py::*",
            "tests/integration/client/test_participant_rpc.py::*",
            "tests/browser/test_browser_client.py::test_js_client_state_*",
            "tests/browser/test_browser_client.py::test_js_client_re*_resum*",
            "tests/browser/test_browser_client.py::test_js_client_example_*",
            "tests/browser/test_with_python_client.py::*",
        ],
    ),
    "deployments": (
        "package",
        [
            "tests/integration/cli/test_readme_commands.py::test_readme_*",
            "tests/integration/deployment/test_compose.py::*",
            "tests/integration/deployment/test_container.py::test_container_command_*",
            "tests/integration/deployment/test_helm_pods.py::*",
            "tests/integration/deployment/test_systemd.py::test_service_under_real_systemd_*",
        ],
    ),
    "behaviour": (
        "package",
        [
            "tests/integration/admin/test_admin_api.py::*",
            "tests/integration/admin/test_admin_clients.py::*",
            "tests/integration/admin/test_server_helpers.py::*",
            "tests/integration/auth/test_join_hook.py::*",
            "tests/integration/auth/test_invitations.py::*",
            "tests/integration/embedding/test_app_*.py::*",
            "tests/integration/embedding/test_embedded_node.py::*",
            "tests/integration/embedding/test_login.py::*",
            "tests/integration/embedding/test_mounted_app.py::*",
            "tests/integration/gateway/test_gateway_handshake.py::*",
            "tests/integration/livekit/test_livekit_room_service.py::*",
            "tests/integration/monitoring/test_monitoring.py::*",
            "tests/integration/node/test_node_protocol.py::*",
        ],
    ),
}
"""Pairing and patterns of the tests that CI runs, by kind. The patterns cover much public behaviour in little processor time."""
PRODUCTION_GUIDE = "tests/browser/test_production_page.py::*"
LONG_TESTS = "release"
"""Markers of the last release's tests that its CI leaves out. Releases after 0.8 need "release or soak"."""
PARALLEL_TESTS = f"not ({LONG_TESTS} or newest or default_timeouts or shaped_link or measured_gaps)"
CLIENT_FOLDERS = ("tests/browser", *(f"tests/integration/{name}" for name in ("admin", "agents", "client")))
"""Folders whose tests use a client library in the way of a user's program."""


def all_folders() -> list[tuple[Pairing, str]]:
    integration = [] if missing_history() else folders_of(LAST_RELEASE, "tests/integration")
    folders = ("tests/unit", "tests/compat", "tests/browser", *integration)
    return [*(("package", folder) for folder in folders), *(("clients", folder) for folder in CLIENT_FOLDERS)]


def assert_pass(config: pytest.Config, pairing: Pairing, patterns: Sequence[str], markers: str) -> None:
    """Assert that each pattern selects tests of the last release, and that only listed exceptions fail."""
    options = ["-m", markers, *(["--strict-skips"] if config.getoption("strict_skips") else [])]
    excluded = [entry.test for entry in EXCEPTIONS if pairing in entry.pairings]
    result = run_last_release(pairing, patterns, *options, excluded=excluded)
    print(result.output)
    assert result.tests("failed") == [], f"restore the behaviour, or justify the change in {EXCEPTIONS_FILE.name}"
    assert result.unmatched == [], "the last release has no such black-box tests"
    if not result.tests("passed"):
        pytest.skip("the last release has skipped all of these tests")


@pytest.mark.parametrize("kind", SAMPLES)
def test_sample_of_the_last_release_passes(kind: str, pytestconfig: pytest.Config) -> None:
    assert_pass(pytestconfig, *SAMPLES[kind], PARALLEL_TESTS)


@pytest.mark.soak  # test_production_page.py follows today's guide, and the sample has the release's deployments
@pytest.mark.default_timeouts
def test_production_guide_of_the_last_release_leads_to_a_working_cluster(pytestconfig: pytest.Config) -> None:
    assert_pass(pytestconfig, "package", [PRODUCTION_GUIDE], f"not ({LONG_TESTS})")


@pytest.mark.parametrize("pairing", ["package", "clients"])
def test_each_exception_names_a_test(pairing: Pairing) -> None:
    result = run_last_release(
        pairing, [entry.test for entry in EXCEPTIONS if pairing in entry.pairings], "--collect-only"
    )
    assert result.unmatched == [], f"delete these entries of {EXCEPTIONS_FILE.name}, which name no black-box test"


@pytest.mark.soak
@pytest.mark.parametrize("pairing", ["package", "clients"], ids="{}-exceptions".format)
def test_each_exception_still_fails(pairing: Pairing) -> None:
    entries = [entry for entry in EXCEPTIONS if pairing in entry.pairings]
    result = run_last_release(pairing, [entry.test for entry in entries])
    print(result.output)
    obsolete = set(result.tests("passed")) - {entry.test for entry in entries if entry.faulty}
    assert not obsolete, f"delete these entries of {EXCEPTIONS_FILE.name}, which no longer fail"
    if result.tests("skipped"):
        pytest.skip(f"the last release has skipped {result.tests('skipped')}")


@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(("pairing", "folder"), all_folders())
def test_all_black_box_tests_of_the_last_release_pass(
    pairing: Pairing, folder: str, pytestconfig: pytest.Config
) -> None:
    # The long tests repeat a behaviour, except that only they run some of the deployment commands.
    markers = "not newest" if folder.endswith("/deployment") else f"not (newest or {LONG_TESTS})"
    assert_pass(pytestconfig, pairing, [f"{folder}/*"], markers)
