"""Secret that all processes of one user share on a machine, so that they can recognize each other without any setting."""

import hmac
import os
import stat
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.errors import SettingsError, StartError
from palaver.settings.domain import read_or_create_secret

SECRET_FILE: Final = "key/secret"


def user_directory() -> Path:
    """Create and return this user's directory among the temporary files. Raises StartError if others can use it, or OSError."""
    directory = Path(tempfile.gettempdir(), f"palaver-{os.geteuid()}")
    directory.mkdir(mode=0o700, exist_ok=True)
    if directory.lstat().st_uid != os.geteuid() or directory.lstat().st_mode & 0o077:
        raise StartError(f"{directory} is not private to this user: remove it, or set TMPDIR to another directory")
    return directory


def user_secret(purpose: str) -> bytes:
    """Return this user's secret for one purpose. Raises StartError, SettingsError and OSError."""
    file = user_directory() / SECRET_FILE
    secret = read_or_create_secret(file)
    with suppress(OSError):
        file.chmod(0o600 | stat.S_ISVTX)  # systemd-tmpfiles does not clean up a file with the sticky bit
    return hmac.digest(secret.encode(), purpose.encode(), "sha256")


def loopback_cluster_secret() -> str:
    """Return the secret that takes the place of cluster.secret on loopback. Raises SettingsError."""
    try:
        return user_secret("cluster on loopback").hex()
    except (OSError, StartError, SettingsError) as error:
        raise SettingsError(
            f"without cluster.secret, a cluster on loopback needs a secret among the temporary files: {error}"
        ) from error
