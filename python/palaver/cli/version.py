"""Command `palaver version`: prints the installed version."""

import platform

from palaver.base.version import VERSION
from palaver.cli.options import Json
from palaver.cli.output import print_result


def version(json: Json = False) -> None:
    """Print the version.

    Example: palaver version --json
    """
    versions = {"palaver": VERSION, "python": platform.python_version()}
    print_result(versions, f"palaver {VERSION}", json=json)
