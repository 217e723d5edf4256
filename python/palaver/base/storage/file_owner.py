"""Messages for permission errors on files that belong to another user, as in container volumes or after `sudo palaver`."""

import os
from contextlib import suppress
from pathlib import Path


def explain_file_error(path: Path, error: Exception) -> str:
    """Return the reason of a file error. If the file belongs to another user, add how to change this."""
    reason = str(getattr(error, "strerror", None) or error)
    if isinstance(error, PermissionError):
        with suppress(OSError):
            owner, user = path.stat().st_uid, os.geteuid()
            folder = path if path.is_dir() else path.parent
            if owner != user:
                return (
                    f"{reason} (it belongs to user {owner}, and this process is user {user}: chown -R {user} {folder})"
                )
    return reason
