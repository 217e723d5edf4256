"""Contradictions between the settings of media ports and of TURN credentials."""

import pytest

from palaver.errors import SettingsError
from palaver.settings import load, remarks

USER = {"TURN_SERVERS": "turn:turn.example", "TURN_USERNAME": "tenant", "TURN_PASSWORD": "sesame"}


@pytest.mark.parametrize(
    ("media", "message"),
    [
        ({"ADVERTISE_PORT": "443", "PORT": "0"}, "requires a fixed media.port"),
        ({"ADVERTISE_PORT": "443", "ENGINE": "aiortc"}, "requires the native engine"),
        (USER | {"TURN_SECRET": "secret"}, "exclude each other"),
        (USER | {"TURN_PASSWORD": ""}, "also requires media.turn_password"),
        (USER | {"TURN_USERNAME": ""}, "also requires media.turn_username"),
        (USER | {"TURN_PASSWORD": "sesame\r\nX: y"}, "media.turn_password must be at most 508 printable"),
    ],
)
def test_a_media_setting_that_cannot_take_effect_is_refused(media: dict[str, str], message: str) -> None:
    with pytest.raises(SettingsError, match=message) as refused:
        load(environ={f"PALAVER_MEDIA__{name}": value for name, value in media.items()})
    assert "sesame" not in str(refused.value)


def test_media_may_share_the_port_of_the_gateway_at_another_address() -> None:
    gateway = {"PALAVER_GATEWAY__HOST": "10.0.0.1", "PALAVER_GATEWAY__PORT": "443"}
    environ = gateway | {"PALAVER_MEDIA__PORT": "443", "PALAVER_MEDIA__ADVERTISE": "203.0.113.7"}
    assert load(environ=environ | {"PALAVER_MEDIA__ADDRESSES": "10.0.0.2"}).media.port == 443
    with pytest.raises(SettingsError, match="must differ"):
        load(environ=environ)


@pytest.mark.parametrize(
    ("port", "address", "is_ignored"),
    [(443, "203.0.113.7", False), (443, "10.0.0.2", True), (444, "203.0.113.7", True), (8443, "10.0.0.2", False)],
)
def test_media_port_that_chrome_ignores_gets_a_warning(port: int, address: str, is_ignored: bool) -> None:
    settings = load(environ={"PALAVER_MEDIA__ADVERTISE_PORT": str(port), "PALAVER_MEDIA__ADVERTISE": address})
    assert any("Chrome sends no media" in remark for remark in remarks(settings)) == is_ignored
