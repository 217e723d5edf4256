"""Permissions as listed in the tables of docs/tokens.md."""

import re
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

PAGE: Final = (Path(__file__).parents[3] / "docs" / "tokens.md").read_text()


def table(head: str) -> list[list[str]]:
    """Return the cells of the table whose first column has this heading."""
    rows = PAGE.split(f"\n| {head} |")[1].split("\n\n")[0].splitlines()[2:]
    return [[cell.strip() for cell in row.strip("|").split("|")] for row in rows]


def names(cell: str) -> list[str]:
    return re.findall(r"`(\w+)`", cell)


CLAIMS: Final = {name: row for row in table("claim") for name in names(row[0])}
ROLES: Final = names(CLAIMS["role"][2])
DEFAULT_GRANTS: Final = {names(row[0])[0]: row[1] for row in table("grant")} | {"chaos": "no", "diag": "no"}
"""Default of each grant that a token omits."""
MODERATION_METHODS: Final = ("owner", "moderator")
STAGES: Final = {"at first": ["new"], "always": ["authed", "joined"], "in a room": ["joined"]}


class Rule(NamedTuple):
    """Conditions for a request."""

    when: str
    needs: list[str]
    """Alternatives, of which one is sufficient."""
    refused_to: str

    def allows(self, role: str, grants: dict[str, Any], stage: str) -> bool:
        """Return whether a session may send the request. `stage` is "new", "authed" or "joined"."""
        if stage not in STAGES[self.when]:
            return False
        if "observers" in self.refused_to and role == "observer" and not grants.get("roomAdmin"):
            return False
        if any(grants.get(name) for name in names(self.refused_to)):
            return False
        return any(all(has_grant(name, role, grants) for name in names(each)) for each in self.needs)


@cache
def rules() -> dict[str, Rule]:
    """Return the rule for each request, such as "createProducer of data"."""
    return {
        method + group.rpartition("`")[2]: Rule(when, needs.split(" or "), refused_to)
        for requests, when, needs, refused_to in table("request")
        for group in requests.split("; ")
        for method in names(group)
    }


def has_grant(name: str, role: str, grants: dict[str, Any]) -> bool:
    """Return whether a grant applies. Lists of rooms or sources in a grant never contain the one in question."""
    if name == "roomAdmin" and role in MODERATION_METHODS:
        return True
    if name == "canPublishData" and name not in grants:
        return has_grant("canPublish", role, grants)
    return grants[name] is True if name in grants else DEFAULT_GRANTS[name] != "no"


def may_apply_to(method: str, above: int) -> bool:
    """Return whether a moderator or owner may apply a method to somebody whose role is `above` ranks above their own."""
    (row,) = (row for row in table("to somebody") if method in names(row[0]))
    return row[1 if above < 0 else 2 if above == 0 else 3] == "yes"
