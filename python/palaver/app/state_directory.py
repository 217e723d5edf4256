"""Default state directory of an embedded node, which belongs to one application of one user.

An application is identified by the name of its App, the source file that has called `embed` or `App.asgi`, and its settings
file. Keys and ports do not count, because changing them must not lose a ban.
"""

import hashlib
import logging
import os
import re
import sys
import tempfile
import threading
import traceback
from pathlib import Path
from typing import Final, NamedTuple

from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.file_owner import explain_file_error
from palaver.errors import SettingsError, StartError
from palaver.settings.keys import state_dir

log = logging.getLogger(__name__)

DIGEST_LETTERS: Final = 12
VERSIONED_FOLDERS: Final = re.compile(r"(?<=/releases/)[^/]+(?=/)|(?<=/python3)\.\d+t?(?=/)")
"""Parts of a path that differ between deployments of one application: Capistrano's layout, and the version of Python."""
UNITTEST_MODULES: Final = {"unittest.case", "unittest.suite"}


class Program(NamedTuple):
    """Module that embeds a node."""

    module: str
    path: str
    """Absolute path of the source file, or the working directory of a program without one."""

    @classmethod
    def of_caller(cls) -> Program:
        """Return the innermost module on the call stack that is not Palaver's."""
        modules = (frame.f_globals for frame, _ in traceback.walk_stack(sys._getframe()))
        names = next((names for names in modules if not names.get("__name__", "").startswith("palaver.")), {})
        file = names.get("__file__")
        return cls(Path(file).stem if file else "main", os.path.abspath(file or "."))


def prepare_state_directory(app_name: str, program: Program, settings_file: Path | None) -> Path:
    """Create and return the state directory of an application. Raise StartError with the cause if it is not writable."""
    try:
        root = state_dir(environ={"XDG_STATE_HOME": os.environ.get("XDG_STATE_HOME", "")}).with_name("palaver-apps")
    except SettingsError as error:
        raise StartError("this user has no home directory") from error
    identity = VERSIONED_FOLDERS.sub("", f"{program.path}\0{settings_file or ''}") + f"\0{app_name}"
    label = re.sub(r"[^A-Za-z0-9_]", "_", f"{program.module}_{app_name}")[:64]
    directory = root / f"{label}-{hashlib.sha256(os.fsencode(identity)).hexdigest()[:DIGEST_LETTERS]}"
    try:
        with DiskAccess(directory):
            if not directory.exists() and (namesakes := sorted(root.glob(f"{label}-*"))):
                advice = "if the program has moved, set node.state_dir to its earlier directory"
                log.warning(
                    "%s starts without bans in %s: %s, such as %s", program.path, directory, advice, namesakes[0]
                )
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            # A directory with records must not be replaced by memory: an error at its files fails the start instead.
            if not any(directory.iterdir()):
                tempfile.TemporaryFile(dir=directory).close()
    except OSError as error:
        raise StartError(f"{directory} is not writable: {explain_file_error(directory, error)}") from error
    return directory


def is_in_test() -> bool:
    """Return whether a test of pytest or unittest runs this process, which must not meet the records of other runs."""
    calls = traceback.walk_stack(sys._current_frames().get(threading.main_thread().ident or 0))
    return "PYTEST_CURRENT_TEST" in os.environ or any(
        frame.f_globals.get("__name__") in UNITTEST_MODULES for frame, _ in calls
    )
