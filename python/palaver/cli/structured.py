"""Import of structlog without rich, for processes that only run palaver.

If rich is installed, structlog imports it for tracebacks that our logs never contain, which takes a sixth of a node's start time.
Import this module before any that logs. Applications that embed a node do not use it, because they may want rich tracebacks.
"""

import sys

_rich = sys.modules.get("rich")
sys.modules["rich"] = None  # type: ignore[assignment]  # None makes the import fail as if the module were not installed
try:
    import structlog  # noqa: F401
finally:
    del sys.modules["rich"]
    if _rich is not None:
        sys.modules["rich"] = _rich
