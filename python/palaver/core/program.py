"""Identity of the running program, which keeps unrelated programs without a cluster name apart."""

import os
import sys
import traceback
from typing import Final

_PACKAGE: Final = os.path.dirname(__file__)


def identify_program() -> str:
    """Return a text that is the same in all runs of a program: the main script, and the file that creates the member.

    Either alone is not enough, because programs share servers such as uvicorn, and libraries that create members.
    """
    script = sys.argv[0] if sys.argv else ""
    main = sys.orig_argv[-len(sys.argv)] if script == "-c" else _resolve(script)
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(sys._getframe()))
    caller = next((file for file in files if os.path.dirname(file) != _PACKAGE), "")
    return ascii((main, _resolve(caller)))


def _resolve(name: str) -> str:
    return os.path.realpath(name) if os.path.isfile(name) else name
