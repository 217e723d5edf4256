"""Table of what each kind of client notices of each failure. Tests check every cell, and docs/guarantees.md shows the table."""

from typing import Final, NamedTuple

KILL, POWER_LOSS, STALL, DRAIN = ALL = ("kill", "power loss", "stall", "drain")
BLOCKED = "blocked loop"
OWNER, HOME, MEDIA = "owner", "home", "media node"

NOTHING: Final = "nothing"
RESUMES: Final = "resumes"
NEW_MEDIA: Final = "new media connection"
REJOINS: Final = "joins again"
ENDS: Final = "ends"
CONTINUES: Final = "continues"
REPLACED: Final = "replaced"


class Outcomes(NamedTuple):
    """Outcome of one failure for each kind of client. Where a race decides, " or " separates the alternatives."""

    palaver: str
    livekit: str
    encoder: str
    player: str
    agent: str
    recorder: str


class Row(NamedTuple):
    roles: tuple[str, ...]
    """Roles of the node that fails."""
    failures: tuple[str, ...]
    outcomes: Outcomes


EITHER: Final = f"{CONTINUES} or {REPLACED}"
# fmt: off
ROWS: Final = (
    Row((OWNER,),             (KILL,),             Outcomes(NOTHING,   NOTHING, NOTHING, NOTHING, CONTINUES, CONTINUES)),
    Row((OWNER,),             (DRAIN,),            Outcomes(NOTHING,   NOTHING, NOTHING, NOTHING, CONTINUES, REPLACED)),
    Row((OWNER,),             (POWER_LOSS,),       Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, CONTINUES, REPLACED)),
    Row((OWNER,),             (STALL,),            Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, CONTINUES, EITHER)),
    Row((HOME,),              (KILL, DRAIN),       Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, CONTINUES, CONTINUES)),
    Row((HOME,),              (POWER_LOSS, STALL), Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, EITHER,    CONTINUES)),
    Row((MEDIA,),             ALL,                 Outcomes(NEW_MEDIA, REJOINS, ENDS,    ENDS,    CONTINUES, CONTINUES)),
    Row((MEDIA,),             (BLOCKED,),          Outcomes(NOTHING,   NOTHING, NOTHING, NOTHING, CONTINUES, CONTINUES)),
    Row((OWNER, HOME),        (POWER_LOSS,),       Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, EITHER,    REPLACED)),
    Row((OWNER, HOME, MEDIA), (POWER_LOSS, DRAIN), Outcomes(NEW_MEDIA, REJOINS, ENDS,    ENDS,    EITHER,    REPLACED)),
    Row((OWNER, HOME, MEDIA), (BLOCKED,),          Outcomes(RESUMES,   RESUMES, NOTHING, NOTHING, EITHER,    EITHER)),
)
# fmt: on
OUTCOMES: Final = {(row.roles, failure): row.outcomes for row in ROWS for failure in row.failures}
UNNOTICED: Final = Outcomes(NOTHING, NOTHING, NOTHING, NOTHING, CONTINUES, CONTINUES)
"""Outcomes when a stalled node continues, and when the first tokens and certificates expire."""


def markdown() -> str:
    lines = [
        ("node", "failure", "Palaver client", "LiveKit client", "encoder", "player", "agent", "recorder"),
        *((" + ".join(row.roles), ", ".join(row.failures), *row.outcomes) for row in ROWS),
        ("all", "first token and certificate expire", *UNNOTICED),
    ]
    head, *body = (f"| {' | '.join(cells)} |" for cells in lines)
    return "\n".join([head, "|---" * len(lines[0]) + "|", *body])
