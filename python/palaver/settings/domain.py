"""Preset of node.domain: the settings of a single public server, and the secrets that its node generates.

The preset lies below all sources of settings. It is applied after them, because some of its values depend on theirs.
"""

import secrets
import socket
from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Final

from palaver.errors import SettingsError
from palaver.settings.addresses import ANY_ADDRESS, InvalidSetting
from palaver.settings.groups import AcmeSettings, Settings
from palaver.settings.keys import MIN_SECRET_BYTES, TextFileError, decode
from palaver.settings.rules import domain_problem

HTTPS_PORT: Final = 443
KEY_ID: Final = "main"
"""Id of the generated key in auth.keys."""
SECRETS_FOLDER: Final = "secrets"
"""Folder in the state directory with one file for each generated secret, named after its setting."""
SECRET_PATHS: Final = {"auth.keys": f"auth.keys.{KEY_ID}", "http.admin_token": "http.admin_token"}
"""Path of each generated secret, by the setting that replaces it."""

SecretReader = Callable[[Path], str]
"""Function that returns the generated secret with this file. Raises SettingsError."""


def broken_domain_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield the errors that prevent the preset of node.domain."""
    if problem := domain_problem(settings.node.domain):
        has_port = settings.node.domain.partition(":")[2].isdecimal()
        hint = "; for another port than 443, set gateway.port (--port)" if has_port else ""
        yield InvalidSetting(("node.domain",), f"node.domain {problem}{hint}")
    if settings.cluster.enabled:
        message = (
            "node.domain (--domain) is for a single server, and excludes cluster.enabled (--join): use --workers for "
            "more cores, or give all nodes of a cluster the same auth.keys and certificate files (docs/production.md)"
        )
        yield InvalidSetting(("node.domain", "cluster.enabled"), message)


def preset_values(settings: Settings, given: Container[str]) -> dict[str, object]:
    """Return the values of the preset by path, except for the secrets and for the paths in `given`, which a source has set.

    The result also has node.domain itself, in the form that DNS and certificates use.
    """
    gateway, domain = settings.gateway, AcmeSettings(domain=settings.node.domain).ascii_domain
    port = gateway.port if "gateway.port" in given else HTTPS_PORT
    any_ipv4, any_address = ANY_ADDRESS
    place = domain if port == HTTPS_PORT else f"{domain}:{port}"
    values = {
        "gateway.host": any_address if socket.has_dualstack_ipv6() else any_ipv4,
        "gateway.port": port,
        "gateway.url": f"wss://{place}{gateway.path}" if port else "",
        "http.demo": True,
        "acme.domain": "" if gateway.tls_certificate or gateway.tls_key else domain,
        "turn.enabled": True,
        "turn.port": port,
    }
    return {"node.domain": domain} | {path: value for path, value in values.items() if path not in given}


def secret_paths(settings: Settings, given: Container[str]) -> list[str]:
    """Return the paths of the secrets to generate. An empty http.admin_token in `given` disables the admin API."""
    is_set = {"auth.keys": bool(settings.auth.keys), "http.admin_token": "http.admin_token" in given}
    return [path for setting, path in SECRET_PATHS.items() if not is_set[setting]]


def read_or_create_secret(file: Path) -> str:
    """Return a stored secret, and create it first if necessary. Concurrent processes get the same secret."""
    from palaver.base.storage.file_owner import explain_file_error
    from palaver.base.storage.files import create_directory
    from palaver.base.storage.private_file import lock_directory, write_private

    if (secret := _read_stored(file)) is not None:
        return secret
    try:
        create_directory(file.parent)
    except OSError as error:
        directory = file.parent.parent
        raise SettingsError(
            f"{directory}: the secrets cannot be stored here: {explain_file_error(directory, error)}; choose another "
            "directory with --state-dir"
        ) from error
    with lock_directory(file.parent):
        if (secret := _read_stored(file)) is None:
            secret = _generate_secret()
            write_private(file, f"{secret}\n".encode())
    return secret


def read_existing_secret(file: Path) -> str:
    """Return a stored secret, for a command that signs with it."""
    if (secret := _read_stored(file)) is None:
        raise SettingsError(
            f"{file}: the node creates this secret at its first start: start the node, or select its --state-dir"
        )
    return secret


def read_secret_or_placeholder(file: Path) -> str:
    """Return a stored secret, or a random one before the first start. Writes nothing, so any user can check the settings."""
    return _read_stored(file) or _generate_secret()


def _generate_secret() -> str:
    return secrets.token_hex(MIN_SECRET_BYTES)


def _read_stored(file: Path) -> str | None:
    from palaver.base.storage.private_file import read_private

    if (content := read_private(file)) is None:
        return None
    try:
        secret = decode(content).strip()
    except TextFileError as error:
        raise SettingsError(f"{file}: the file {error}, restore it, or delete it to get a new secret") from None
    if len(secret) < MIN_SECRET_BYTES:
        raise SettingsError(
            f"{file}: the file has no secret of at least {MIN_SECRET_BYTES} bytes: restore it, or delete it to get a new secret"
        )
    return secret
