from pathlib import Path

import pytest

from harness.programs.npm import needs_websocket, node_command, run
from harness.suite.suites import slow

HERE = Path(__file__).parent
COSTLY = "subscriptions.test.mjs"


@needs_websocket
@pytest.mark.parametrize("suite", [*sorted({path.name for path in HERE.glob("*.test.mjs")} - {COSTLY}), *slow(COSTLY)])
def test_the_typescript_client_passes_its_own_tests(suite: str) -> None:
    run(*node_command(), HERE / suite, cwd=HERE)
