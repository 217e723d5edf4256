"""Join links and hints that `palaver dev` prints."""

import sys
import time
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from msgspec.structs import replace

from palaver.auth.token_verifier import TokenVerifier
from palaver.cli.dev import add_short_links, anonymous_options, information_text, node_information, own_command
from palaver.http.side_port import ShortLinks
from palaver.settings import AuthSettings, HttpSettings, NodeSettings, Settings

SETTINGS = Settings(node=NodeSettings(state_dir="/state"), auth=AuthSettings(keys={"devkey": "s" * 32}))


def test_dev_server_join_links_carry_a_room_token_in_the_url_fragment() -> None:
    welcome = node_information(SETTINGS, "a b&c", ("127.0.0.1", 1), ("127.0.0.1", 2))
    verifier = TokenVerifier(SETTINGS.auth, time.time)
    for one, expected in zip(welcome["participants"], [("alice", "owner"), ("bob", "participant")], strict=True):
        link = urlsplit(one["link"])
        assert (link.scheme, link.netloc, link.path, link.query) == ("http", "127.0.0.1:2", "/", "")
        fragment = parse_qs(link.fragment)
        assert fragment["room"] == ["a b&c"]
        claims = verifier.verify(fragment["token"][0])
        assert (claims.identity, claims.role) == expected
        assert claims.grants.admits("a b&c")


def test_dev_server_join_tokens_have_the_configured_jwt_audience() -> None:
    settings = replace(SETTINGS, auth=replace(SETTINGS.auth, audience="calls"))
    verifier = TokenVerifier(settings.auth, time.time)
    for one in node_information(settings, "demo", ("127.0.0.1", 1), ("127.0.0.1", 2))["participants"]:
        assert verifier.verify(one["token"]).identity == one["identity"]


def test_dev_server_banner_turns_wildcard_and_ipv6_hosts_into_usable_urls() -> None:
    welcome = node_information(SETTINGS, "demo", ("0.0.0.0", 1), ("::1", 2))
    assert welcome["gateway"] == "ws://127.0.0.1:1/v1"
    assert welcome["http"] == "http://[::1]:2"


@pytest.mark.parametrize(("host", "is_told"), [("127.0.0.1", False), ("::1", False), ("192.0.2.7", True)])
def test_dev_server_banner_advises_the_lan_flag_if_the_meeting_page_is_on_an_insecure_origin(
    host: str, is_told: bool
) -> None:
    told = information_text(node_information(SETTINGS, "demo", (host, 1), (host, 2)))
    assert (f"block the camera on a page from {host} without HTTPS: add --lan" in told) == is_told


def test_dev_server_banner_prints_each_join_link_at_the_end_of_a_line() -> None:
    welcome = node_information(SETTINGS, "demo", ("127.0.0.1", 1), ("127.0.0.1", 2))
    lines = information_text(welcome).splitlines()
    assert all(any(line.endswith(one["link"]) for line in lines) for one in welcome["participants"])


@pytest.mark.parametrize(
    ("run", "on_the_path", "shown"),
    [
        (".venv/bin/palaver", False, ".venv/bin/palaver"),
        ("/opt/ada/.venv/bin/palaver", True, "palaver"),
        ("/opt/ada/palaver/cli/__main__.py", False, "palaver"),
    ],
)
def test_dev_server_banner_suggests_a_command_that_depends_on_whether_palaver_is_on_the_path(
    run: str, on_the_path: bool, shown: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    if on_the_path:
        (tmp_path / "palaver").touch(mode=0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "argv", [run])
    assert own_command() == shown
    welcome = node_information(SETTINGS, "lab", ("127.0.0.1", 1), ("127.0.0.1", 2)) | {"gossip": "127.0.0.1:3"}
    assert f"to join    {shown} dev --join 127.0.0.1:3" in information_text(welcome, own_command())


def test_dev_server_in_lan_mode_prints_short_links_and_a_certificate_hint() -> None:
    secure = replace(SETTINGS, http=HttpSettings(tls_certificate="own.pem", tls_key="own.pem"))
    welcome = node_information(secure, "demo", ("127.0.0.1", 1), ("192.0.2.7", 2)) | {"gossip": "127.0.0.1:3"}
    assert (welcome["http"], welcome["gateway"]) == ("https://192.0.2.7:2", "wss://192.0.2.7:2/v1")
    add_short_links(welcome, ShortLinks())
    shown = information_text(welcome)
    assert welcome["participants"][1]["short"].startswith("https://192.0.2.7:2/join/")
    assert "the certificate is this machine's own: go on" in shown
    assert "palaver dev --lan --join 127.0.0.1:3" in shown


def test_dev_server_banner_prints_the_options_of_each_peer_to_peer_library() -> None:
    welcome = node_information(SETTINGS, "demo", ("::1", 1), ("::1", 2))
    assert "PeerJS" not in information_text(welcome)
    shown = information_text(welcome | {"anonymous": anonymous_options(SETTINGS, "demo", ("::1", 1))})
    assert 'new Peer({"host": "[::1]", "port": 1, "secure": false})' in shown
    assert 'new WebrtcProvider(name, doc, {"signaling": ["ws://[::1]:1/y-webrtc"]})' in shown
    assert 'new Palaver("ws://[::1]:1/v1").join({"room": "anonymous-demo", "anonymous": true})' in shown
