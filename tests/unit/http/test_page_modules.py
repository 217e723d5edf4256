"""The modules of the meeting page and the console, checked with the types of the client that they use."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

from harness.npm import CLIENT, compiler, needs_npm, run
from harness.page_modules import STATIC
from palaver.rooms.rights import RANK


def test_meeting_page_ranks_participant_roles_in_the_same_order_as_the_node() -> None:
    names = re.search(r"const ROLES = (\[.*\])", (STATIC / "demo-roles.js").read_text())
    assert names is not None
    assert json.loads(names[1]) == sorted(RANK, key=RANK.__getitem__)


@needs_npm
def test_meeting_page_and_admin_console_scripts_pass_the_typescript_check(tmp_path: Path) -> None:
    served = [
        each for each in STATIC.glob("*.js") if not each.name.startswith("palaver") and "-bundle" not in each.name
    ]
    for each in (*(CLIENT / "dist/cjs").glob("*.d.ts"), *served):
        shutil.copy(each, tmp_path)
    checks = "--allowJs --checkJs --noEmit --strict --noUnusedLocals --skipLibCheck --moduleResolution bundler"
    target = "--target es2022 --module es2022 --lib dom,dom.iterable,es2023"
    run(compiler(), *checks.split(), *target.split(), "demo.js", "starting.js", "console.js", cwd=tmp_path)
