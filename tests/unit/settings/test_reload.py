import pytest
from msgspec.structs import replace

from palaver.settings import (
    GatewaySettings,
    HttpSettings,
    LimitSettings,
    LiveSettings,
    NodeSettings,
    Settings,
    reloaded,
)
from palaver.settings.describe import all_settings
from palaver.settings.live import RELOADABLE

OLD = Settings()


def secure(group: str, name: str = "own") -> Settings:
    """With TLS at the gateway, or at the side port."""
    kind = {"gateway": GatewaySettings, "http": HttpSettings}[group]
    return replace(OLD, **{group: kind(tls_certificate=f"{name}.pem", tls_key=f"{name}.key")})


def test_reload_applies_reloadable_settings_and_names_those_that_need_a_restart() -> None:
    new = Settings(
        node=NodeSettings(region="x"), gateway=GatewaySettings(port=1, origins=("*",)), limits=LimitSettings(rooms=7)
    )
    reload = reloaded(OLD, new)
    assert reload.changed == ("gateway.origins", "limits.rooms")
    assert reload.needs_restart == ("node.region", "gateway.port")
    assert reload.settings == replace(OLD, gateway=GatewaySettings(origins=("*",)), limits=LimitSettings(rooms=7))


@pytest.mark.parametrize(("invitation", "needs_restart"), [("", ()), ("file:new", ("cluster.invitation",))])
def test_new_invitation_needs_a_restart_and_a_deleted_one_does_not(invitation, needs_restart) -> None:
    old, new = (replace(OLD, cluster=replace(OLD.cluster, invitation=value)) for value in ("file:old", invitation))
    assert reloaded(old, new) == (old, (), needs_restart)


def test_reload_of_equal_settings_changes_nothing() -> None:
    assert reloaded(OLD, Settings()) == (OLD, (), ())


@pytest.mark.parametrize("group", ["gateway", "http"])
@pytest.mark.parametrize("there", [True, False])
def test_settings_reload_cannot_enable_or_disable_tls(there: bool, group: str) -> None:
    old, new = (secure(group), OLD) if there else (OLD, secure(group))
    assert reloaded(old, new) == (old, (), (f"{group}.tls_certificate", f"{group}.tls_key"))


@pytest.mark.parametrize("group", ["gateway", "http"])
def test_settings_reload_can_change_the_certificate_path(group: str) -> None:
    assert reloaded(secure(group, "a"), secure(group, "b")).settings == secure(group, "b")


def test_every_setting_listed_as_reloadable_exists() -> None:
    names = {(setting.group, setting.name) for setting in all_settings()}
    for group, fields in RELOADABLE.items():
        assert group in Settings.__struct_fields__
        assert {(group, name) for name in fields or ()} <= names


def test_live_settings_object_returns_the_new_values_after_a_reload() -> None:
    live = LiveSettings(OLD)
    kept = live.limits
    live.replace(Settings(limits=LimitSettings(rooms=7)))
    assert (live.limits.rooms, kept.rooms) == (7, OLD.limits.rooms)
