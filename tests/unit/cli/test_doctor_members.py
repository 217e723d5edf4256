"""Queries of `palaver doctor` to the other members of a cluster."""

from typing import Any

from palaver.cli.doctor.members import _query_members, check_reachability, check_size


async def test_doctor_command_retries_its_query_until_a_new_cluster_member_is_connected() -> None:
    looks: list[str] = []

    def ask(path: str, **query: object) -> dict[str, Any]:
        looks.append(path)
        has_link = len(looks) > 1
        return {"silent": [] if has_link else [{"id": "b", "name": "b"}]}

    assert await _query_members(ask) == ({}, {"silent": []})
    assert looks == ["/v1/nodes", "/v1/nodes"]


def test_doctor_warns_beyond_the_supported_size() -> None:
    assert not [*check_size(256)]
    (finding,) = check_size(257)
    assert "257 members" in finding.message and not finding.is_wrong


def test_doctor_only_warns_about_a_member_that_is_hidden_after_its_return() -> None:
    report = {"members": 3, "unreachable": ["c"], "suspected": [], "partitionSuspected": False, "seeds": "joined"}
    (gone,) = check_reachability(report | {"findings": ["out of reach"]})
    (hidden,) = check_reachability(report | {"findings": ["hidden"], "hidden": ["c"]})
    assert gone.is_wrong and "run or are replaced" in gone.message
    assert not hidden.is_wrong and "restarts and stalls (c)" in hidden.message
