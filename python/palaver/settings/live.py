"""Current settings, and the rules which settings a reload can change and which need a restart."""

from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from palaver.settings.describe import all_settings
from palaver.settings.groups import (
    AgentSettings,
    AnonymousSettings,
    AuthSettings,
    DiagnosticsSettings,
    EventSettings,
    GatewaySettings,
    LimitSettings,
    LogSettings,
    MediaSettings,
    RecordingSettings,
    RoomSettings,
    Settings,
    TurnSettings,
)

# Settings that take effect at a reload, by group; None means all of the group. Everything else needs a restart.
RELOADABLE: Final[dict[str, frozenset[str] | None]] = {
    "agents": None,
    "anonymous": None,
    "auth": None,
    "cluster": frozenset({"authorities", "keys"}),
    "diagnostics": None,
    "events": frozenset({"message_bytes", "messages"}),
    "gateway": frozenset(
        {
            "alternatives",
            "control_frames_per_second",
            "drain_seconds",
            "max_connections",
            "max_connections_per_address",
            "max_fragments",
            "max_half_open",
            "max_half_open_per_address",
            "max_message_bytes",
            "max_message_bytes_before_auth",
            "origins",
            "outbox_close_bytes",
            "outbox_shed_bytes",
            "tls_certificate",
            "tls_key",
            "trusted_proxies",
        }
    ),
    "http": frozenset({"admin_token", "tls_certificate", "tls_key"}),
    "limits": None,
    "log": None,
    "media": frozenset(
        {
            "advertise",
            "answer_seconds",
            "ice_servers",
            "max_bits_per_second",
            "turn_password",
            "turn_secret",
            "turn_servers",
            "turn_ttl_seconds",
            "turn_username",
        }
    ),
    "recording": None,
    "rooms": None,
}

PRESENCE_SETTINGS: Final = {
    "admin_token": "admin_token",
    "tls_certificate": "tls_certificate",
    "tls_key": "tls_certificate",
}
"""Settings that a reload can change but not turn on or off, each mapped to the setting that enables its feature.

For example, a reload can replace a TLS certificate, but enabling TLS needs a restart.
"""


class Reload(NamedTuple):
    """Result of `reloaded`: the settings to apply, and which changes take effect now or only after a restart."""

    settings: Settings
    """Settings to apply: new values for reloadable settings, and the old values for all others."""
    changed: tuple[str, ...]
    """Paths of the changed settings whose new values take effect without a restart."""
    needs_restart: tuple[str, ...]
    """Paths of the settings whose new values take effect after a restart."""


def reloaded(old: Settings, new: Settings) -> Reload:
    """Merge the reloadable changes of `new` into `old`, and list the changes that need a restart. Applies nothing."""
    groups: dict[str, dict[str, object]] = {}
    changed, needs_restart = [], []
    for setting in all_settings():
        value = getattr(getattr(new, setting.group), setting.name)
        if value == getattr(getattr(old, setting.group), setting.name):
            continue
        reloadable = RELOADABLE.get(setting.group, frozenset())
        switch = PRESENCE_SETTINGS.get(setting.name)
        stays_on = switch is None or all(getattr(getattr(tree, setting.group), switch) for tree in (old, new))
        if (reloadable is None or setting.name in reloadable) and stays_on:
            groups.setdefault(setting.group, {})[setting.name] = value
            changed.append(setting.path)
        elif value or setting.path != "cluster.invitation":  # a node has stored the credentials of a deleted invitation
            needs_restart.append(setting.path)
    parts = {group: replace(getattr(old, group), **fields) for group, fields in groups.items()}
    return Reload(replace(old, **parts), tuple(changed), tuple(needs_restart))


class LiveSettings:
    """Current settings, by group and as a whole (`tree`). `replace` updates all of them at once.

    Keep this object and read settings when needed: `live.limits.sdp_bytes`. A stored group becomes outdated.
    """

    agents: AgentSettings
    anonymous: AnonymousSettings
    auth: AuthSettings
    diagnostics: DiagnosticsSettings
    events: EventSettings
    gateway: GatewaySettings
    limits: LimitSettings
    log: LogSettings
    media: MediaSettings
    recording: RecordingSettings
    rooms: RoomSettings
    turn: TurnSettings

    def __init__(self, settings: Settings) -> None:
        self.replace(settings)

    def replace(self, settings: Settings) -> None:
        self.tree = settings
        for group in msgspec.structs.fields(Settings):
            setattr(self, group.name, getattr(settings, group.name))
