"""Command `palaver env-doc`: prints the reference of all environment variables."""

from palaver.cli.options import Json
from palaver.cli.output import print_result


def env_doc(json: Json = False) -> None:
    """Print all environment variables as Markdown.

    Example: palaver env-doc --json
    """
    from palaver.settings import describe

    print_result(describe.as_json(), describe.env_doc(), json=json)
