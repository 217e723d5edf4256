"""URLs, routes and settings of the built-in TURN server."""

import pytest

from harness.processes.settings import node_settings
from palaver.client.ice_servers import choose_ice_servers
from palaver.media.turn.addresses import route_to_local_engine, route_to_remote, tls_urls, udp_urls
from palaver.settings import remarks
from palaver.settings.rules import broken_rules

TLS = {"tls_certificate": "certificate.pem", "tls_key": "key.pem"}
NAMED = {"url": "wss://call.example.org/v1"}
PUBLIC = ("2001:db8::7", "203.0.113.7", "203.0.113.8")
BY_ADDRESS = "turn:203.0.113.7:3478 turn:[2001:db8::7]:3478"


@pytest.mark.parametrize(
    ("gateway", "advertise", "public", "is_one_machine", "expected"),
    [
        ({}, "", (), True, "turn:{host}:3478"),
        (TLS, "", (), True, "turn:{host}:3478 turns:{host}:7880"),
        (TLS | NAMED, "", PUBLIC, True, "turn:call.example.org:3478 turns:call.example.org:443"),
        (TLS | NAMED, "", PUBLIC, False, f"{BY_ADDRESS} turns:call.example.org:443"),
        (
            TLS | {"url": "wss://[2001:db8::1]:8443/v1"},
            "",
            (),
            True,
            "turn:[2001:db8::1]:3478 turns:[2001:db8::1]:8443",
        ),
        (NAMED, "", PUBLIC, True, BY_ADDRESS),
        (TLS | NAMED | {"trusted_proxies": ("10.0.0.1",)}, "", (), True, "turn:call.example.org:3478"),
        (NAMED, "turn.example.org", PUBLIC, False, "turn:turn.example.org:3478"),
        (NAMED, ":443", (), True, "turn:call.example.org:443"),
        (NAMED, "2001:db8::9", (), True, "turn:[2001:db8::9]:3478"),
    ],
)
def test_urls_name_a_place_that_clients_can_reach(gateway, advertise, public, is_one_machine, expected):
    settings = node_settings(gateway=gateway, turn={"enabled": True, "advertise": advertise})
    urls = (*udp_urls(settings, 3478, public, is_one_machine=is_one_machine), *tls_urls(settings, 7880))
    assert " ".join(url.partition("?")[0] for url in urls) == expected


def test_engine_behind_nat_is_reached_at_its_bound_address():
    public, six, private = ("203.0.113.7", 443), ("2001:db8::7", 443), ("10.0.0.7", 7883)
    assert route_to_remote([public, six, private], "10.0.0.7") == {public: private, six: six, private: private}
    assert route_to_remote([public, private], "")[public] == public, "over NATS, no private address is known to work"
    assert route_to_local_engine([public, ("127.0.0.1", 7883)])[public] == ("127.0.0.1", 7883)
    assert route_to_local_engine([]) == {}


@pytest.mark.parametrize(
    ("turn", "message"),
    [
        ({"advertise": "turn:example.org:3478"}, "turn.advertise must be host, host:port or :port"),
        ({"advertise": "example.org:70000"}, "turn.advertise must be host, host:port or :port"),
        ({"port": 5060}, "turn.port has port 5060, which browsers refuse"),
        ({"advertise": "[fe80::1%eth0]:3478"}, "turn.advertise must be host, host:port or :port"),
        ({"advertise": ":444"}, "turn.advertise has port 444, which browsers refuse"),
        ({"advertise": ":443", "port": 0}, "requires a fixed turn.port"),
        ({"port": 7883}, "turn.port must differ from media.port"),
    ],
)
def test_settings_that_clients_could_not_use_are_refused(turn, message):
    (error,) = broken_rules(node_settings(turn={"enabled": True} | turn, media={"port": 7883}))
    assert message in error.message


def test_public_node_with_peer_to_peer_calls_warns_until_it_has_a_stun_server():
    def warns(media=(), **groups):
        settings = node_settings(media={"embedded": False, **dict(media)}, **groups)
        return any("no STUN server" in remark for remark in remarks(settings))

    assert warns(gateway=NAMED)
    assert not warns()
    assert not warns(gateway=NAMED, turn={"enabled": True})
    assert not warns({"ice_servers": ("stun:stun.example.org",)}, gateway=NAMED)


def test_python_client_gets_a_stun_url_for_peers_and_no_url_that_aiortc_rejects():
    urls = ["turn:203.0.113.7:3478?transport=udp", "turn:[2001:db8::7]:3478?transport=udp", "turns:a.example:443"]
    offered = [{"urls": urls, "username": f"1:{'a' * 8}:{'b' * 24}:{'c' * 24}", "credential": "secret"}]
    assert choose_ice_servers(offered, "direct") == []
    assert choose_ice_servers(offered, "peer")[0].urls == [urls[0], urls[2], "stun:203.0.113.7:3478"]
    assert choose_ice_servers(offered, "relayed")[0].urls == [urls[2], urls[0]]
