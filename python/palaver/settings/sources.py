"""Sources of settings (TOML file, credentials, environment, flags, files of secrets), merged with each value's origin."""

import difflib
import os
from collections.abc import Container, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct

from palaver.base.storage.disk_access import accesses_disk
from palaver.errors import SettingsError
from palaver.settings.conversion import first_invalid_part, parse_text, parts_of, strip_value
from palaver.settings.describe import ENV_PREFIX, WORKERS_PATH, Setting, all_settings
from palaver.settings.domain import (
    SECRETS_FOLDER,
    SecretReader,
    broken_domain_rules,
    preset_values,
    secret_paths,
)
from palaver.settings.groups import Settings
from palaver.settings.keys import TextFileError, normalize_secret, read_text, state_dir
from palaver.settings.toml_file import read_toml
from palaver.settings.toml_lines import KeyPath, key_lines, line_of
from palaver.settings.workers import auto_workers, is_auto

_FILE_PREFIX: Final = "file:"
"""Prefix of a secret setting's value that names the file with the secret."""
_FILE_SUFFIX: Final = "_FILE"
"""Suffix of a variable that names the file with a secret, as is usual for containers."""
_INVITATION: Final = "cluster.invitation"
"""Path of the only secret whose file is read later, because the file may be deleted once the node has used the invitation."""
REMOVED_SETTINGS: Final = {
    "webhooks.refused": "a refused webhook now steps aside and is retried; a receiver that needs later ones to wait answers 503",
}
"""Advice for each setting that an earlier release had, by its path."""
CREDENTIALS_VARIABLE: Final = "CREDENTIALS_DIRECTORY"
CREDENTIALS_PREFIX: Final = "palaver_"
"""Prefix that systemd adds to the name of each credential file with LoadCredential=palaver:/etc/palaver/secrets."""


class Override(NamedTuple):
    """Value for one setting from a flag, variable or credential file. A string is parsed to the setting's type."""

    origin: str
    """Flag, variable or file that supplied the value, such as "--port". Error messages begin with this name."""
    path: str
    """Path of the setting, such as "gateway.port", or "auth.keys.ID" for one entry of a table."""
    value: object


class Problem(Struct, frozen=True):
    """One error in the settings, with its location."""

    where: str
    """File, environment variable or flag that contains the error."""
    line: int | None
    message: str

    def __str__(self) -> str:
        return f"{self.where}:{self.line}: {self.message}" if self.line else f"{self.where}: {self.message}"


class _SecretReference(NamedTuple):
    """Secret that is given as file:PATH."""

    setting: Setting
    entry: str | None
    """Key of the secret, if the setting is a table."""
    path: str
    """Path of the setting, including the entry."""
    file: str


class SettingsReader:
    """Merger of settings from file, credentials, environment and flags. Tracks each value's origin and collects errors."""

    def __init__(
        self,
        path: str | Path | None,
        environ: Mapping[str, str],
        overrides: Iterable[Override],
        base: Settings | None = None,
    ) -> None:
        """Merge all sources, in ascending order of priority."""
        self.values: dict[str, dict[str, Any]] = msgspec.to_builtins(base or Settings())
        self.problems: list[Problem] = []
        self.has_auto_workers = False
        self.variable_files: list[str] = []
        """Files that …_FILE variables name."""
        self._origins: dict[str, tuple[str, int | None]] = {}
        self._settings = {setting.path: setting for setting in all_settings()}
        self._literal_origins: set[str] = set()
        if path is not None:
            self.read_file(Path(path))
        if directory := environ.get(CREDENTIALS_VARIABLE):
            self.read_credentials(Path(directory))
        self.read_environment(environ)
        for override in overrides:
            self.apply_override(override)

    def read_file(self, path: Path) -> None:
        where = str(path)
        try:
            text, document = read_toml(path)
        except TextFileError as error:
            self._add_problem(where, error.line, str(error))
            return
        lines = key_lines(text)
        for group, table in document.items():
            if group not in self.values:
                suggestion = _suggestion(group, [*self.values, *self._settings])
                self._add_problem(where, line_of(lines, (group,)), f"unknown key {group}{suggestion}")
                continue
            if not isinstance(table, dict):
                self._add_problem(where, line_of(lines, (group,)), f"{group} must be a table: [{group}]")
                continue
            for name, value in table.items():
                if setting := self._settings.get(f"{group}.{name}"):
                    self._set_value(setting, value, where, lines)
                elif (path_in_file := f"{group}.{name}") in REMOVED_SETTINGS:
                    self._add_problem(where, line_of(lines, (group, name)), _removal_notice(path_in_file))
                else:
                    suggestion = _suggestion(name, self.values[group]) or _suggestion(name, self._settings)
                    self._add_problem(where, line_of(lines, (group, name)), f"unknown key {group}.{name}{suggestion}")

    def read_credentials(self, directory: Path) -> None:
        for file in credentials(directory, self.values):
            if file.error:
                self._add_problem(str(file.path), None, file.error)
            else:
                self._literal_origins.add(str(file.path))
                self.apply_override(Override(str(file.path), file.setting, file.text))

    def read_environment(self, environ: Mapping[str, str]) -> None:
        # Shorter names first: PALAVER_AUTH__KEYS replaces the table, and PALAVER_AUTH__KEYS__ID then adds an entry.
        for variable in sorted(environ, key=lambda name: (name.count("__"), name)):
            if not variable.startswith(ENV_PREFIX):
                continue
            group, found, rest = variable.removeprefix(ENV_PREFIX).partition("__")
            if not found:
                self._check_single_underscore(variable, environ[variable])
                continue
            name, _, entry = rest.partition("__")
            path = f"{group.lower()}.{name.lower()}" + (f".{entry}" if entry else "")
            setting = self._settings.get(f"{group}.{name.removesuffix(_FILE_SUFFIX)}".lower())
            if setting and setting.secret and variable.endswith(_FILE_SUFFIX):
                self._read_file_variable(variable, path[: -len(_FILE_SUFFIX)], setting, environ)
            else:
                self.apply_override(Override(variable, path, environ[variable]))

    def _read_file_variable(self, variable: str, path: str, setting: Setting, environ: Mapping[str, str]) -> None:
        """Set the secret at `path` from the file that a variable names. Errors omit the value, which may be the secret itself."""
        if not (file := normalize_secret(environ[variable])):
            return  # Docker Compose passes unset variables as empty text
        self.variable_files.append(file)
        self._literal_origins.add(variable)
        if normalize_secret(environ.get(plain := variable.removesuffix(_FILE_SUFFIX), "")):
            self._add_problem(variable, None, f"{plain} is set, too: remove one of the two variables")
        try:
            text = _FILE_PREFIX + file if path == _INVITATION else _read_secret(file, may_span_lines=setting.is_table)
            self.apply_override(Override(variable, path, text))
        except ValueError as error:
            hint = f"; a key whose id ends in {_FILE_SUFFIX} belongs into {setting.env}" if setting.is_table else ""
            self._add_problem(variable, None, f"{path}: the file that this variable names {error}{hint}")

    def _check_single_underscore(self, variable: str, text: str) -> None:
        """Report a variable with "_" in place of "__", such as PALAVER_GATEWAY_PORT, unless it is a Kubernetes service URL."""
        for setting in self._settings.values():
            known = setting.env + (_FILE_SUFFIX if setting.secret and variable.endswith(_FILE_SUFFIX) else "")
            if variable == known.replace("__", "_") and not text.startswith(("tcp://", "udp://")):
                self._add_problem(variable, None, f"is not read; did you mean {known}?")

    def apply_override(self, override: Override) -> None:
        where, path, value = override
        group, _, rest = path.partition(".")
        name, _, entry = rest.partition(".")
        setting = self._settings.get(f"{group}.{name}")
        if path in REMOVED_SETTINGS:
            self._add_problem(where, None, _removal_notice(path))
            return
        if setting is None or (entry and not setting.is_table):
            if where.startswith(ENV_PREFIX):
                suggestion = _suggestion(where, [known.env for known in self._settings.values()])
                self._add_problem(where, None, f"unknown setting{suggestion}")
            else:
                self._add_problem(where, None, f"unknown setting {path}{_suggestion(path, self._settings)}")
            return
        if entry:
            # Quotes around a PEM text are removed. Those of a secret may belong to it (palaver.base.text.shared_secrets).
            value = normalize_secret(value) if isinstance(value, str) and "-----BEGIN " in value else value
            value = {**self.values[group][name], entry: value}
        elif isinstance(value, str):
            if not setting.may_be_empty and not normalize_secret(value):
                return  # Docker Compose passes unset variables as empty text
            try:
                value = parse_text(setting, value)
            except ValueError as error:
                self._add_problem(where, None, f"{path} {error}")
                return
        self._set_value(setting, value, where, {}, entry)

    def _set_value(
        self, setting: Setting, value: object, where: str, lines: Mapping[KeyPath, int], entry: str = ""
    ) -> None:
        line = line_of(lines, (setting.group, setting.name))
        if setting.path == WORKERS_PATH:
            self.has_auto_workers = is_auto(value)
            value = auto_workers() if self.has_auto_workers else value
        elif setting.is_choice and isinstance(value, str):
            value = value.lower()
        # TOML's multi-line strings end with a line break, like files.
        elif setting.secret and isinstance(value, str):
            value = strip_value(setting, value)
        try:
            checked: Struct = msgspec.convert({setting.name: value}, setting.owner)
        except msgspec.ValidationError:
            part, shown = first_invalid_part(value)
            line = line_of(lines, (setting.group, setting.name, *part))
            instead = "" if setting.secret else f", not {shown}"
            if setting.is_table and not isinstance(value, dict):
                instead = f': write [{setting.path}], and below it lines such as some-id = "…"'
            self._add_problem(where, line, f"{setting.path} must be {setting.rule}{instead}")
            return
        self.values[setting.group][setting.name] = msgspec.to_builtins(getattr(checked, setting.name))
        if entry:
            self._origins[f"{setting.path}.{entry}"] = (where, None)
            return
        self._origins[setting.path] = (where, line)
        for key, _ in parts_of(value):
            self._origins[f"{setting.path}.{key}"] = (where, line_of(lines, (setting.group, setting.name, key)))

    def given_values(self) -> dict[str, Any]:
        """Return the merged values that a source has set, by the path of their setting."""
        given = {".".join(path.split(".")[:2]) for path in self._origins}
        return {
            path: self.values[setting.group][setting.name] for path, setting in self._settings.items() if path in given
        }

    def secret_references(self) -> Iterator[_SecretReference]:
        """Yield the merged secrets that name a file. A value of `base` or from a secret's file is always the secret itself."""
        for setting in self._settings.values():
            if not setting.secret or setting.path == _INVITATION:
                continue
            value = self.values[setting.group][setting.name]
            for entry, secret in value.items() if setting.is_table else [(None, value)]:
                path = setting.path if entry is None else f"{setting.path}.{entry}"
                origin, text = self._origins.get(path), normalize_secret(secret)
                if origin and origin[0] not in self._literal_origins and text.startswith(_FILE_PREFIX):
                    yield _SecretReference(setting, entry, path, text.removeprefix(_FILE_PREFIX))

    def read_secret_files(self) -> None:
        """Replace each secret that names a file by the file's content. Call this once."""
        for setting, entry, path, file in [*self.secret_references()]:
            try:
                text = _read_secret(file, may_span_lines=setting.is_table)
            except ValueError as error:  # a TextFileError, or a null character in the file name
                self.report_violation((path,), f"{path}: the file {file!r} {error}")
                continue
            if entry is None:
                self.values[setting.group][setting.name] = strip_value(setting, text)
            else:  # with its line end, because an application may sign tokens with the whole file (secret_variants)
                self.values[setting.group][setting.name][entry] = text

    def apply_domain_preset(
        self, state: str | Path | None, environ: Mapping[str, str], read_secret: SecretReader
    ) -> None:
        """Fill in the settings that no source has set, from the preset of node.domain. Call this after `read_secret_files`."""
        settings, given = msgspec.convert(self.values, Settings), self.given_values()
        for broken in broken_domain_rules(settings):
            self.report_violation(broken.paths, broken.message)
        if self.problems:
            return
        where, _ = self._origins.get("node.domain", ("settings", None))
        values = preset_values(settings, given)
        try:
            for path in secret_paths(settings, given):
                file = state_dir(state, environ=environ, settings=settings) / SECRETS_FOLDER / path
                values[path], self._origins[path] = read_secret(file), (str(file), None)
        except SettingsError as error:
            self._add_problem(where, None, str(error))
        for path, value in values.items():
            group, name, *entry = path.split(".")
            self.values[group][name] = {entry[0]: value} if entry else value

    def report_violation(self, paths: tuple[str, ...], message: str) -> None:
        """Record an error at the file line, variable or flag that set the first of the settings in `paths`."""
        places = (self._origins[path] for path in paths if path in self._origins)
        where, line = next(places, ("settings", None))
        self._add_problem(where, line, message)

    def _add_problem(self, where: str, line: int | None, message: str) -> None:
        self.problems.append(Problem(where, line, message))


@accesses_disk
def _read_secret(file: str, *, may_span_lines: bool) -> str:
    """Return the text of a secret's file. Raises TextFileError, whose message never contains that text."""
    # Workers and reloads read the file again, which a pipe does not allow.
    if os.path.exists(file) and not os.path.isfile(file):
        raise TextFileError("is not a regular file")
    text = read_text(Path(file))
    if not normalize_secret(text):
        raise TextFileError("is empty")
    if not may_span_lines and len(text.strip().splitlines()) > 1:
        raise TextFileError("has several lines, but must contain only the secret")
    return text


def _removal_notice(path: str) -> str:
    return f"{path} no longer exists, so delete it: {REMOVED_SETTINGS[path]}"


def _suggestion(name: str, known: Iterable[str]) -> str:
    """Return "; did you mean …?" with the known setting closest to a misspelled one, or an empty string.

    `name` is compared both with full paths ("gateway.port") and with names without their group ("port").
    """
    known = list(known)
    by_last = {path.rpartition(".")[2]: path for path in reversed(known)}
    candidates = [*known, *by_last]
    matches = difflib.get_close_matches(name.lower(), [candidate.lower() for candidate in candidates], n=1, cutoff=0.6)
    if not matches:
        return ""
    best = next(candidate for candidate in candidates if candidate.lower() == matches[0])
    return f"; did you mean {by_last.get(best, best)}?"


class CredentialFile(NamedTuple):
    """File in systemd's CREDENTIALS_DIRECTORY that holds the value of the setting it is named after."""

    path: Path
    setting: str
    text: str
    error: str = ""
    """Reason why the file cannot be read, or empty."""


def credentials(directory: Path, groups: Container[str]) -> Iterator[CredentialFile]:
    """Yield the credential files whose names begin with one of the settings `groups`. The directory need not exist.

    A directory that cannot be listed yields one entry with its error.
    """
    try:
        paths = sorted(directory.iterdir())
    except FileNotFoundError, NotADirectoryError:
        return
    except OSError as error:
        yield CredentialFile(directory, "", "", f"cannot be read: {error.strerror or error}")
        return
    for path in paths:
        setting = path.name.removeprefix(CREDENTIALS_PREFIX)
        if setting.partition(".")[0] not in groups or path.is_dir():
            continue
        try:
            yield CredentialFile(path, setting, read_text(path))
        except TextFileError as error:
            yield CredentialFile(path, setting, "", str(error))
