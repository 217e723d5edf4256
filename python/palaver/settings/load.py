"""Loading and validation of a node's settings, with errors that name the line."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.errors import SettingsError
from palaver.settings.cluster_host import find_host
from palaver.settings.cluster_rules import is_host_selector
from palaver.settings.describe import ENV_PREFIX, all_settings
from palaver.settings.domain import (
    SecretReader,
    read_secret_or_placeholder,
)
from palaver.settings.groups import Settings
from palaver.settings.keys import state_dir, was_invited
from palaver.settings.rules import broken_rules
from palaver.settings.sources import CREDENTIALS_VARIABLE, Override, Problem, SettingsReader


class Source(Struct, frozen=True):
    """Loader of a node's settings, which the node calls again for each reload."""

    read: Callable[[], Settings]
    """Function that loads the settings. Raises SettingsError."""
    files: tuple[Path, ...] = ()
    """Settings files that `read` loads. The node watches these files, and validates the settings when one changes."""
    secret_files: Callable[[], Iterable[Path]] = tuple
    """Function that returns the files that the secrets come from. The node reloads its settings when one changes."""

    def __call__(self) -> Settings:
        return self.read()


def load(
    path: str | Path | None = None,
    *,
    environ: Mapping[str, str] | None = None,
    overrides: Iterable[Override] = (),
    base: Settings | None = None,
    dev: bool = False,
    files: bool = True,
    state: str | Path | None = None,
    read_secret: SecretReader = read_secret_or_placeholder,
) -> Settings:
    """Load settings. `path` is a TOML file, `base` replaces the defaults, and `dev` allows weak secrets.

    Without `files`, certificates need not be readable, which is enough to create tokens. `state` is the value of --state-dir: if
    the directory contains cluster credentials, the authorities of this cluster decide about admission, even if the settings do
    not say so. A secret given as file:PATH is replaced by the content of that file. `read_secret` supplies the generated secrets
    of node.domain. Raises SettingsError with one line for each problem.
    """
    settings, problems = read(
        path,
        environ=environ,
        overrides=overrides,
        base=base,
        dev=dev,
        files=files,
        state=state,
        read_secret=read_secret,
    )
    if settings is None:
        raise SettingsError("\n".join(map(str, problems)))
    return settings


def read(
    path: str | Path | None = None,
    *,
    environ: Mapping[str, str] | None = None,
    overrides: Iterable[Override] = (),
    base: Settings | None = None,
    dev: bool = False,
    files: bool = True,
    state: str | Path | None = None,
    read_secret: SecretReader = read_secret_or_placeholder,
) -> tuple[Settings | None, list[Problem]]:
    """Load settings like `load`, but return the problems as data. The settings are None if there are problems."""
    environ = environ or {}
    reader = SettingsReader(path, environ, overrides, base)
    reader.read_secret_files()
    if reader.values["node"]["domain"] and not reader.problems:
        reader.apply_domain_preset(state, environ, read_secret)
    if reader.problems:
        return None, reader.problems
    given = reader.given_values()
    if "rooms.empty_seconds" in given and "rooms.departure_seconds" not in given:
        reader.values["rooms"]["departure_seconds"] = given["rooms.empty_seconds"]
    settings = msgspec.convert(reader.values, Settings)
    if files and settings.cluster.enabled and is_host_selector(settings.cluster.host):
        try:
            settings = replace(settings, cluster=replace(settings.cluster, host=find_host(settings.cluster)))
        except ValueError as error:
            reader.report_violation(("cluster.host",), str(error))
    if not dev:
        settings = _with_authority_admission(settings, state, environ)
    for broken in broken_rules(settings, dev=dev, files=files):
        hint = _other_sources_hint(broken.missing, environ) if broken.missing else ""
        reader.report_violation(broken.paths, broken.message + hint)
    return None if reader.problems else settings, reader.problems


def secret_files(path: str | Path | None, environ: Mapping[str, str], overrides: Iterable[Override]) -> list[Path]:
    """Return the files from which `load` reads secrets with these arguments. Invalid settings are skipped."""
    reader = SettingsReader(path, environ, overrides)
    return [*map(Path, (*reader.variable_files, *(reference.file for reference in reader.secret_references())))]


def has_auto_workers(path: str | Path | None, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    """Return whether gateway.workers is "auto" with these arguments. `load` returns only the resulting number."""
    return SettingsReader(path, environ, overrides).has_auto_workers


def has_host_selector(path: str | Path | None, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    """Return whether cluster.host is "auto" or a network with these arguments. `load` returns only the chosen address."""
    return is_host_selector(SettingsReader(path, environ, overrides).values["cluster"]["host"])


def given_values(
    path: str | Path | None, overrides: Iterable[Override], environ: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Return the values that a file, overrides and variables set, by the path of their setting. Invalid settings are skipped."""
    return SettingsReader(path, environ or {}, overrides).given_values()


def settings_of_node(report: Mapping[str, Mapping[str, Any]]) -> Settings:
    """Build Settings from the `settings` that a running node reports at /v1/node.

    The node can have another release: settings and values that are unknown here are left at their defaults.
    """
    known: dict[str, dict[str, Any]] = {}
    for setting in all_settings():
        reported = report.get(setting.group, {})
        if setting.name in reported:
            value = {setting.name: reported[setting.name]}
            with suppress(msgspec.ValidationError):
                msgspec.convert(value, setting.owner)
                known.setdefault(setting.group, {}).update(value)
    return msgspec.convert(known, Settings)


def _with_authority_admission(settings: Settings, state: str | Path | None, environ: Mapping[str, str]) -> Settings:
    """Change cluster.admission from "open" to "authorities" if the node has a secret, an invitation or stored credentials."""
    cluster = settings.cluster
    if not cluster.enabled or cluster.admission != "open":
        return settings
    with suppress(SettingsError):  # there is no state directory
        if cluster.secret or cluster.invitation or was_invited(state_dir(state, environ=environ, settings=settings)):
            return replace(settings, cluster=replace(cluster, admission="authorities"))
    return settings


def _other_sources_hint(path: str, environ: Mapping[str, str]) -> str:
    """Return a hint at other sources of a missing setting. Configuration checks often run without the service's environment."""
    group, name, *entry = path.split(".", 2)
    variable = "__".join((f"{ENV_PREFIX}{group.upper()}", name.upper(), *entry))
    folder = environ.get(CREDENTIALS_VARIABLE) or f"the directory of {CREDENTIALS_VARIABLE}, which is not set here"
    return f"; {path} may also come from {variable}, or from the file {path} in {folder}"
