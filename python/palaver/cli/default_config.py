"""Command `palaver default-config`: prints a commented palaver.toml with the default settings."""

from palaver.cli.options import Json
from palaver.cli.output import print_result


def default_config(json: Json = False) -> None:
    """Print a commented palaver.toml.

    The file contains every setting with its default value.

    Example: palaver default-config > palaver.toml
    """
    import msgspec

    from palaver.settings import Settings, describe

    print_result(msgspec.to_builtins(Settings()), describe.default_config(), json=json)
