"""Health issue about members that are listed as unreachable."""

import pytest

from palaver.core import Member
from palaver.node.health_checks import _check_unreachable


def unreachable(name: str, *, hidden: bool) -> Member:
    return Member(name, "unreachable", False, 1, name, None, "", "", 0, 0, False, 0.0, None, hidden=hidden)


@pytest.mark.parametrize(
    ("hidden", "text"),
    [
        ({"b": False, "c": True}, "are unreachable: restart b, or"),
        ({"c": True}, "answer, but are hidden after failures: repair the network of c,"),
        ({"a": True, "b": False}, "list this node as unreachable"),
    ],
)
def test_health_issue_advises_a_restart_only_for_members_that_do_not_answer(hidden: dict[str, bool], text: str) -> None:
    (issue,) = _check_unreachable([unreachable(name, hidden=is_hidden) for name, is_hidden in hidden.items()], "a")
    assert text in issue.message
