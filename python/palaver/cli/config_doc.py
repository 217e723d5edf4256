"""Command `palaver config-doc`: prints the reference of all settings."""

from palaver.cli.options import Json
from palaver.cli.output import print_result


def config_doc(json: Json = False) -> None:
    """Print all settings as Markdown.

    Example: palaver config-doc > settings.md
    """
    from palaver.settings import describe

    print_result(describe.as_json(), describe.config_doc(), json=json)
