import pytest

from palaver.errors import SettingsError
from palaver.gateway.policy import HandshakePolicy, normal_address


def test_gateway_normalizes_ipv4_mapped_and_scoped_ipv6_client_addresses() -> None:
    assert normal_address("::ffff:192.0.2.1") == "192.0.2.1"
    assert normal_address("fe80::1%eth0") == "fe80::1"
    assert normal_address("unknown") is None


@pytest.mark.parametrize("origin", ["a.example", "https://", "https://a.example/path", "ftp//x"])
def test_invalid_gateway_origin_setting_is_refused(origin: str) -> None:
    with pytest.raises(SettingsError, match=r"gateway\.origins"):
        HandshakePolicy("/v1", [origin])


def test_invalid_gateway_trusted_proxy_setting_is_refused() -> None:
    with pytest.raises(SettingsError, match=r"gateway\.trusted_proxies"):
        HandshakePolicy("/v1", [], ["proxy.example"])
