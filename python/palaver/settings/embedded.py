"""Settings of a node inside another program: other defaults than those of `palaver serve`, and the same validation."""

import hmac
import os
import secrets
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec.structs import replace

from palaver.base.net.outgoing import is_loopback
from palaver.errors import SettingsError
from palaver.settings.addresses import LOOPBACK
from palaver.settings.describe import all_settings
from palaver.settings.dev import LOCAL_PAGES
from palaver.settings.groups import Settings
from palaver.settings.load import Source, given_values, load, secret_files
from palaver.settings.sources import Override
from palaver.settings.workers import Worker, worker_settings

if TYPE_CHECKING:
    from palaver.static_types import SettingsDict

type GivenSettings = SettingsDict | str | os.PathLike[str] | Settings | None
"""Settings as a program passes them: values by name, the path of a TOML file, or a complete tree."""

KEY_ID: Final = "embedded"
"""Id of the key of a node that was given none. The key is random, or derived from cluster.secret."""
ORIGIN: Final = "settings"
"""Place that error messages name for a value that does not come from a file."""

DEFAULTS: Final[dict[str, object]] = {"gateway.port": 0, "http.port": 0, "media.port": 0}
"""Defaults of every embedded node."""
LOCAL_DEFAULTS: Final[dict[str, object]] = {"gateway.origins": LOCAL_PAGES, "media.addresses": (LOOPBACK,)}
"""Further defaults of a node that is only for clients on this machine."""
IN_MEMORY_DEFAULTS: Final[dict[str, object]] = {"webhooks.queue_events": 10_000}
"""Further defaults of a node without a state directory, whose event journal takes the program's memory."""
PUBLIC_SETTINGS: Final = ("gateway.url", "gateway.trusted_proxies", "media.advertise", "media.stun_server")
"""Settings that only a node with clients on other machines has."""

_ONE_PROCESS: Final = "an embedded node is one process; let the web server start workers, or use `palaver serve --app`"
_OWN_LOGGING: Final = "the program configures logging; the node writes to the loggers below `palaver`"
UNUSABLE: Final = {
    "gateway.workers": _ONE_PROCESS,
    "gateway.worker_url": _ONE_PROCESS,
    "gateway.worker_replicas": _ONE_PROCESS,
    "log.level": _OWN_LOGGING,
    "log.format": _OWN_LOGGING,
    "node.app": "pass the App to `embed`",
    "node.domain": "set gateway.url, [acme] and [turn] one by one, or use `palaver serve --domain --app`",
}
"""Settings that only apply to the `palaver` command, with the reason."""


class EmbeddedSettings:
    """Loader of the settings that a program has given. The environment is not read, because it belongs to the program."""

    def __init__(self, given: GivenSettings, *, is_mounted: bool = False) -> None:
        """Raise TypeError if `given` is none of the supported forms."""
        if not isinstance(given, Mapping | str | os.PathLike | Settings | None):
            raise TypeError(f"settings must be a dict or the path of a TOML file, not {type(given).__name__}")
        self.is_mounted = is_mounted
        """Whether clients arrive through a web server, so that they may be on other machines whatever the settings say."""
        self._tree = given if isinstance(given, Settings) else None
        self.file = Path(given).absolute() if isinstance(given, str | os.PathLike) else None
        self._overrides = tuple(_overrides(given)) if isinstance(given, Mapping) else ()
        self.random_secret = secrets.token_urlsafe(32)
        self.default_state_dir = ""
        """State directory of a node whose settings name none. Empty: the node keeps its state in memory."""
        self.worker: Worker | None = None
        """Worker of a web server whose settings `load` returns."""

    @property
    def source(self) -> Source:
        """Source from which the node reloads renewed certificates and secrets."""
        files = () if self.file is None else (self.file,)
        return Source(self.load, files, lambda: secret_files(self.file, {}, self._overrides))

    def needs_default_state_dir(self, *, is_in_web_server: bool) -> bool:
        """Return whether the settings name no state directory, although the node's users can return after a restart.

        They cannot if only this run of the program knows the key, and serves neither a site nor other machines.
        """
        given = self._given_values()
        has_lasting_keys = any(map(given.get, ("auth.keys", "auth.jwks", "cluster.secret")))
        has_users = self.is_mounted or is_in_web_server or has_lasting_keys or not _is_local(given)
        return has_users and not given.get("node.state_dir")

    def load(self) -> Settings:
        """Return the validated settings. Raises SettingsError with one line for each problem."""
        given = self._given_values()
        where = self.file or ORIGIN
        if unusable := [f"{where}: {path} has no effect here: {UNUSABLE[path]}" for path in given if path in UNUSABLE]:
            raise SettingsError("\n".join(unusable))
        state_dir = given.get("node.state_dir") or self.default_state_dir
        defaults = DEFAULTS | (LOCAL_DEFAULTS if _is_local(given) and not self.is_mounted else {})
        base = self._tree or load(overrides=_overrides(defaults if state_dir else defaults | IN_MEMORY_DEFAULTS))
        has_keys = given.get("auth.keys") or given.get("auth.jwks")
        if not has_keys:
            base = replace(base, auth=replace(base.auth, keys={KEY_ID: self.random_secret}))
        # Without `state`, the loader would look for cluster credentials in the state directory of `palaver serve`.
        settings = load(self.file, overrides=self._overrides, base=base, state=state_dir or os.devnull)
        settings = replace(settings, node=replace(settings.node, state_dir=settings.node.state_dir or state_dir))
        cluster = settings.cluster
        if not (settings.auth.keys or settings.auth.jwks or settings.anonymous.origins):
            raise SettingsError(f"{where}: auth.keys is empty, so no client could join: add a key, or leave it out")
        if cluster.enabled and not has_keys:
            if not cluster.secret:
                raise SettingsError(
                    f"{where}: cluster.enabled requires auth.keys, auth.jwks or cluster.secret, the same at all nodes"
                )
            key = hmac.digest(cluster.secret.encode(errors="replace"), b"palaver token key", "sha256").hex()
            settings = replace(settings, auth=replace(settings.auth, keys={KEY_ID: key}))
        if cluster.enabled and cluster.admission != "open" and not (settings.node.state_dir or cluster.secret):
            raise SettingsError(
                f"{where}: a cluster that admits nodes by {cluster.admission} requires node.state_dir, for this node's key"
            )
        return settings if self.worker is None else worker_settings(settings, self.worker)

    def _given_values(self) -> dict[str, Any]:
        """Return the values that the program has chosen, by path. Of a complete tree, those that differ from the defaults."""
        if self._tree is None:
            return given_values(self.file, self._overrides)
        values, defaults = msgspec.to_builtins(self._tree), msgspec.to_builtins(Settings())
        return {
            setting.path: value
            for setting in all_settings()
            if (value := values[setting.group][setting.name]) != defaults[setting.group][setting.name]
        }


def _is_local(given: Mapping[str, Any]) -> bool:
    """Return whether the settings are those of a node that only clients on this machine can reach."""
    hosts = (given.get(path, LOOPBACK) for path in ("gateway.host", "http.host", "cluster.host"))
    return all(map(is_loopback, hosts)) and not any(given.get(path) for path in PUBLIC_SETTINGS)


def _overrides(values: Mapping[Any, Any]) -> Iterator[Override]:
    """Yield the entries of a dict whose keys are paths such as "gateway.port", or groups with a dict as in a TOML file."""
    for key, value in values.items():
        if key in Settings.__struct_fields__ and isinstance(value, Mapping):
            yield from _overrides({f"{key}.{name}": part for name, part in value.items()})
        else:
            yield Override(ORIGIN, str(key), os.fspath(value) if isinstance(value, os.PathLike) else value)
