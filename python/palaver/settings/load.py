"""Loading of settings from a TOML file, the environment and flags, with errors that name the line."""

import difflib
import json
import os
import re
import tomllib
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.base.storage.disk_access import accesses_disk
from palaver.errors import SettingsError
from palaver.settings.addresses import without_userinfo
from palaver.settings.cluster_host import find_host
from palaver.settings.cluster_rules import is_host_selector
from palaver.settings.describe import ENV_PREFIX, WORKERS_PATH, Setting, all_settings
from palaver.settings.domain import (
    SECRETS_FOLDER,
    SecretReader,
    broken_domain_rules,
    preset_values,
    read_secret_or_placeholder,
    secret_paths,
)
from palaver.settings.groups import Settings
from palaver.settings.keys import TextFileError, normalize_secret, read_text, state_dir, was_invited
from palaver.settings.remarks import TURN_SECRET
from palaver.settings.rules import broken_rules
from palaver.settings.workers import auto_workers, is_auto

_LIST_SEPARATOR: Final = re.compile(r"[,\n]")
"""Separators of list entries in a text value. YAML's `|` results in line breaks."""
_BRACKETED: Final = re.compile(r"\[[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*\]")
"""IPv6 address in brackets, to distinguish a list that begins with one from a JSON array."""
_SWITCH: Final = {"yes": "true", "on": "true", "no": "false", "off": "false"}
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
    reader = _SettingsReader(path, environ, overrides, base)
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
    reader = _SettingsReader(path, environ, overrides)
    return [*map(Path, (*reader.variable_files, *(reference.file for reference in reader.secret_references())))]


def has_auto_workers(path: str | Path | None, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    """Return whether gateway.workers is "auto" with these arguments. `load` returns only the resulting number."""
    return _SettingsReader(path, environ, overrides).has_auto_workers


def has_host_selector(path: str | Path | None, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    """Return whether cluster.host is "auto" or a network with these arguments. `load` returns only the chosen address."""
    return is_host_selector(_SettingsReader(path, environ, overrides).values["cluster"]["host"])


def given_values(
    path: str | Path | None, overrides: Iterable[Override], environ: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Return the values that a file, overrides and variables set, by the path of their setting. Invalid settings are skipped."""
    return _SettingsReader(path, environ or {}, overrides).given_values()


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


class _SecretReference(NamedTuple):
    """Secret that is given as file:PATH."""

    setting: Setting
    entry: str | None
    """Key of the secret, if the setting is a table."""
    path: str
    """Path of the setting, including the entry."""
    file: str


class _SettingsReader:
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
            value = _strip_value(setting, value)
        try:
            checked: Struct = msgspec.convert({setting.name: value}, setting.owner)
        except msgspec.ValidationError:
            part, shown = _first_invalid_part(value)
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
        for key, _ in _parts(value):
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
                self.values[setting.group][setting.name] = _strip_value(setting, text)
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


def parse_text(setting: Setting, text: str) -> object:
    """Parse the text of an environment variable or flag as a value for this setting.

    Ignores surrounding spaces, line breaks and quotes. Lists are separated by commas or line breaks, or JSON; tables are JSON.
    Raises ValueError with the violated rule.
    """
    text = _strip_value(setting, text)
    if setting.is_text or (setting.path == WORKERS_PATH and is_auto(text)):
        return text
    if setting.is_list and (not text.startswith("[") or _BRACKETED.match(text)):
        return [part for part in map(normalize_secret, _LIST_SEPARATOR.split(text)) if part]
    if setting.is_list or setting.is_table:
        try:
            return json.loads(text)
        except ValueError, RecursionError:
            form = "separated by commas, or a JSON array" if setting.is_list else "as a JSON object"
            raise ValueError(f"must be {setting.rule} {form}") from None
    if setting.is_switch:
        text = _SWITCH.get(text.lower(), text)
    try:
        return getattr(msgspec.convert({setting.name: text}, setting.owner, strict=False), setting.name)
    except msgspec.ValidationError:
        raise ValueError(f"must be {setting.rule}, not {_format_value(text)}") from None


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


def _strip_value(setting: Setting, text: str) -> str:
    if setting.is_list and (quoted := text.strip()).startswith('"["') and quoted.endswith('"]"'):
        return quoted[1:-1]  # a JSON array has quotes of its own
    return text.strip() if setting.path == TURN_SECRET else normalize_secret(text)


def _first_invalid_part(value: object) -> tuple[KeyPath, str]:
    """Return the key and the text of the first invalid value in a list or table of strings."""
    for key, part in _parts(value):
        if not isinstance(part, str):
            return (key,), _format_value(part)
    return (), _format_value(value)


def _parts(value: object) -> Iterable[tuple[str | int, object]]:
    if isinstance(value, list):
        return enumerate(value)
    return value.items() if isinstance(value, dict) else ()


def _format_value(value: object) -> str:
    try:
        text = json.dumps(value, ensure_ascii=False, default=str)
    except ValueError, RecursionError:  # an integer with thousands of digits
        return f"this {type(value).__name__}"
    text = without_userinfo(text)
    return text if len(text) <= 60 else text[:57] + "…"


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


# --- credential files of systemd ---

CREDENTIALS_VARIABLE: Final = "CREDENTIALS_DIRECTORY"
CREDENTIALS_PREFIX: Final = "palaver_"
"""Prefix that systemd adds to the name of each credential file with LoadCredential=palaver:/etc/palaver/secrets."""


class CredentialFile(NamedTuple):
    """File in systemd's CREDENTIALS_DIRECTORY that holds the value of the setting it is named after."""

    path: Path
    setting: str
    text: str
    error: str = ""
    """Reason why the file cannot be read, or empty."""


def credentials(directory: Path, groups: Container[str]) -> Iterator[CredentialFile]:
    """Yield the credential files whose names begin with one of the settings `groups`. The directory need not exist."""
    for path in sorted(directory.iterdir()) if directory.is_dir() else ():
        setting = path.name.removeprefix(CREDENTIALS_PREFIX)
        if setting.partition(".")[0] not in groups or path.is_dir():
            continue
        try:
            yield CredentialFile(path, setting, read_text(path))
        except TextFileError as error:
            yield CredentialFile(path, setting, "", str(error))


# --- TOML files ---

_BACKSLASH: Final = "in single quotes, a backslash is an ordinary character ('C:\\…')"
_HINTS: Final = {
    "Invalid value": 'strings need straight quotes ("…"), and true and false are lower case',
    "Unescaped '\\' in a string": _BACKSLASH,
    "Invalid hex value": f"\\u and \\U begin the number of a character; {_BACKSLASH}",
    "Cannot overwrite a value": "the name already appears further up: remove one of the two lines",
    "Invalid statement": "a line is [group], name = value, or a comment after #",
    "Expected newline or end of document after a statement": (
        "nothing may follow a value in its line: a number is written as 2.5, without a unit or a leading 0"
    ),
}
"""Advice for TOML syntax errors, by the message of tomllib."""


_INVISIBLE: Final = re.compile("[\u00a0\u2000-\u200f\u2028-\u202f\u2060\u3000\ufeff]")
"""Invisible characters that get into files by copying from web pages and word processors."""


class TomlFile(NamedTuple):
    text: str
    document: dict[str, Any]


def read_toml(path: Path) -> TomlFile:
    """Read and parse a TOML file. Raises TextFileError."""
    text = re.sub(r"\r(?!\n)", "\n", read_text(path))  # TOML itself only allows LF and CRLF as line ends
    return TomlFile(text, parse_toml(text))


def parse_toml(text: str) -> dict[str, Any]:
    """Parse a TOML text. Raises TextFileError."""
    try:
        return tomllib.loads(text)
    except ValueError as error:  # TOMLDecodeError, or an integer with too many digits
        message, line = _split_position(str(error), text)
        raise TextFileError(f"is not TOML: {message}{_hint(message, text, line)}", line) from None
    except RecursionError:
        raise TextFileError("is nested too deeply") from None


def _hint(message: str, text: str, line: int) -> str:
    invisible = _INVISIBLE.search(text.split("\n")[line - 1])
    if invisible is not None:
        return f"; the line contains the invisible character U+{ord(invisible[0]):04X}: type the line again"
    if repeated := re.fullmatch(r"Cannot declare \((.+)\) twice", message):
        table = tuple(re.findall(r"'([^']*)'", repeated[1]))
        if first := key_lines(text).get(table):
            return f"; [{'.'.join(table)}] already begins in line {first}: set these values there"
    return f"; {_HINTS[message]}" if message in _HINTS else ""


def _split_position(message: str, text: str) -> tuple[str, int]:
    match = re.search(r" \(at (?:line (\d+), column \d+|end of document)\)$", message)
    if match is None:
        return message, 1
    line = int(match[1]) if match[1] else text.count("\n") + (not text.endswith("\n"))
    return message[: match.start()], max(1, line)


# --- line numbers of TOML keys ---

KeyPath = tuple[str | int, ...]
"""Path of a value such as ("gateway", "origins", 0): keys of tables, and array indexes from 0."""

# Tokens of TOML 1.0 ("Comment", "Keys", "String"), tried in this order. The last one matches any character.
_TOKEN = re.compile(
    r"""(?P<space>[ \t\r]+|\#[^\n]*)
      | (?P<newline>\n)
      | (?P<string>\"{3}(?:\\.|[^\\])*?\"{3,5} | '{3}.*?'{3,5} | "(?:\\.|[^"\\\n])*" | '[^'\n]*')
      | (?P<mark>[\[\]{},=.])
      | (?P<bare>[^\s"'\#\[\]{},=.]+)
      | (?P<other>.)""",
    re.VERBOSE | re.DOTALL,
)
_MAX_DEPTH = 64  # maximum nesting depth; settings only need two levels


def key_lines(text: str) -> dict[KeyPath, int]:
    """Return the line (from 1) of the first occurrence of each key path in a TOML document.

    The result is only reliable for text that tomllib accepts. Invalid text raises no error.
    """
    scanner = _TomlKeyScanner(text)
    with suppress(ValueError):  # invalid syntax; the lines found so far are still useful
        scanner.scan()
    return scanner.lines


def line_of(lines: Mapping[KeyPath, int], path: KeyPath) -> int | None:
    """Return the line of the path, or of its nearest parent with a known line."""
    while path:
        if path in lines:
            return lines[path]
        path = path[:-1]
    return None


class _TomlKeyScanner:
    """Minimal TOML parser that only records the line of each key, which tomllib does not report. Raises ValueError."""

    def __init__(self, text: str) -> None:
        self.lines: dict[KeyPath, int] = {}
        self._tables: dict[KeyPath, int] = {}  # number of previous [[path]] headers
        self._tokens = _tokenize(text)
        self._kind, self._text, self._line = next(self._tokens)

    def _next(self) -> None:
        self._kind, self._text, self._line = next(self._tokens, ("end", "", self._line))

    def _accept(self, mark: str) -> bool:
        """Consume the current token if it is this punctuation mark, and return whether it was."""
        if not self._is_at(mark):
            return False
        self._next()
        return True

    def _expect(self, mark: str) -> None:
        if not self._accept(mark):
            raise ValueError

    def _skip_newlines(self) -> None:
        while self._kind == "newline":
            self._next()

    def _is_at(self, mark: str) -> bool:
        return self._kind == "mark" and self._text == mark

    def scan(self) -> None:
        prefix: KeyPath = ()
        while self._kind != "end":
            if self._kind == "newline":
                self._next()
            elif self._is_at("["):
                prefix = self._scan_header()
            else:
                self._scan_pair(prefix, 0)
                if self._kind not in ("newline", "end"):
                    raise ValueError

    def _scan_header(self) -> KeyPath:
        self._expect("[")
        is_array = self._accept("[")
        line = self._line
        path: KeyPath = ()
        for part in self._scan_key():
            path = (*path, part)
            self.lines.setdefault(path, line)
            if path in self._tables:  # [a.b] after [[a]] refers to the last element of a
                path = (*path, self._tables[path])
        self._expect("]")
        if is_array:
            self._expect("]")
            bare = path[:-1] if path and isinstance(path[-1], int) else path
            self._tables[bare] = self._tables.get(bare, -1) + 1
            path = (*bare, self._tables[bare])
            self.lines.setdefault(path, line)
        return path

    def _scan_pair(self, prefix: KeyPath, depth: int) -> None:
        line = self._line
        path = prefix
        for part in self._scan_key():
            path = (*path, part)
            self.lines.setdefault(path, line)
        self._expect("=")
        self._scan_value(path, depth)

    def _scan_key(self) -> list[str]:
        parts = []
        while True:
            if self._kind == "bare":
                parts.append(self._text)
            elif self._kind == "string":
                parts.append(tomllib.loads(f"key = {self._text}")["key"])
            else:
                raise ValueError
            self._next()
            if not self._accept("."):
                return parts

    def _scan_value(self, path: KeyPath, depth: int) -> None:
        if depth > _MAX_DEPTH:
            raise ValueError
        if self._accept("{"):
            self._skip_newlines()
            while not self._accept("}"):
                self._scan_pair(path, depth + 1)
                self._scan_separator("}")
        elif self._accept("["):
            self._skip_newlines()
            index = 0
            while not self._accept("]"):
                self.lines.setdefault((*path, index), self._line)
                self._scan_value((*path, index), depth + 1)
                self._scan_separator("]")
                index += 1
        elif self._kind == "string":
            self._next()
        elif self._kind == "bare":  # a number, date or word; values such as 1.5 and 07:32:00 consist of several tokens
            while self._kind == "bare" or self._is_at("."):
                self._next()
        else:
            raise ValueError

    def _scan_separator(self, closing: str) -> None:
        self._skip_newlines()
        if not self._is_at(closing):
            self._expect(",")
            self._skip_newlines()


def _tokenize(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield kind, text and line of each token except spaces and comments, and then a token of the kind "end"."""
    line = 1
    for match in _TOKEN.finditer(text):
        kind = match.lastgroup or "other"
        if kind != "space":
            yield kind, match.group(), line
        line += match.group().count("\n")
    yield "end", "", line
