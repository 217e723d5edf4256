"""The modules of the meeting page and the console, checked with the types of the client that they use."""

import json
import re

from harness.browsers.page_modules import CLIENTS, MEETING
from harness.programs.npm import compiler, needs_npm, run
from palaver.rooms.rights import RANK


def test_meeting_page_ranks_participant_roles_in_the_same_order_as_the_node() -> None:
    names = re.search(r"const ROLES = (\[.*\])", (MEETING / "demo-roles.js").read_text())
    assert names is not None
    assert json.loads(names[1]) == sorted(RANK, key=RANK.__getitem__)


@needs_npm
def test_meeting_page_and_admin_console_scripts_pass_the_typescript_check() -> None:
    run(compiler(), "--project", "jsconfig.json", cwd=CLIENTS)
