"""schemathesis: requests made from the OpenAPI document, good and bad ones, against a real node."""

from collections.abc import Iterator
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import pytest
from hypothesis import HealthCheck, given, settings

from harness.clients.operator import ADMIN_TOKEN, OPERATOR
from harness.processes.process import dev_node
from harness.suite.suites import for_soak

pytestmark = pytest.mark.untimed

schemathesis = pytest.importorskip("schemathesis")

BEYOND_SCHEMA = "positive_data_acceptance"
"""Some rules are beyond a schema: text in NFC, a kick names a peer or an identity, 1.0 is no integer."""
REFUSAL = "negative_data_rejection"
"""Not to be asked where what was wrong is not sent: a query with one field too many whose value is a list of nothing, which is
written as nothing; a missing Authorization, which every call here brings along."""

UNAVAILABLE = "not_a_server_error"
"""Status 503 is a documented answer, for example to the request for a recording on a node that does not record."""


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """The document of a node that runs as a process, for schemathesis is not async."""
    with dev_node(tmp_path_factory.mktemp("state"), "--set", f"http.admin_token={ADMIN_TOKEN}") as node:
        yield schemathesis.openapi.from_url(f"{node['http']}/v1/openapi.json", headers=OPERATOR)


def has_no_end(operation: Any) -> bool:
    """Whether its answer is a stream: who waited for the whole of it would wait for ever."""
    answers = operation.definition.raw["responses"].values()
    return any("text/event-stream" in each.get("content", {}) for each in answers)


@pytest.mark.parametrize("examples", [2, *for_soak(20)])
@pytest.mark.parametrize("mode", [*for_soak("positive"), "negative"])
def test_admin_api_conforms_to_its_openapi_document(api: Any, mode: str, examples: int) -> None:
    """Every operation: no request breaks the node, what does not fit is refused, and each answer is a documented one."""
    operations = [each.ok() for each in api.get_all_operations()]
    answers = [each for each in operations if not has_no_end(each)]
    assert len(answers) == len(operations) - 1 > 10
    beyond, refusal, unavailable = map(schemathesis.checks.CHECKS.get_one, (BEYOND_SCHEMA, REFUSAL, UNAVAILABLE))
    for operation in answers:

        @settings(max_examples=examples, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
        @given(case=operation.as_strategy(generation_mode=schemathesis.GenerationMode(mode)))
        def holds(case: Any) -> None:
            response = case.call(headers=OPERATOR)
            sent = dict(parse_qsl(urlsplit(response.request.url).query, keep_blank_values=True))
            lost = any(not sent.get(name) for name in case.query or ())
            lost |= (
                response.status_code == 413
            )  # a generated body may exceed the limit, which schemathesis does not expect
            excluded = [beyond, *([refusal] if lost else ()), *([unavailable] if response.status_code == 503 else ())]
            case.validate_response(response, headers=OPERATOR, excluded_checks=excluded)

        holds()
