import json
import time
from pathlib import Path

import pytest

from harness.processes.settings import KEY_ID, SECRET
from palaver.client.credentials import Credentials
from palaver.client.errors import ConnectionLost
from palaver.client.node_selector import MAX_URLS, NodeSelector, redirect_urls, with_room_hint
from palaver.server import make_token

HOME, B, C = "wss://a.example/v1", "wss://b.example/v1", "wss://c.example/v1"


def tries(route: NodeSelector, count: int) -> list[str]:
    return [route.next() for _ in range(count)]


@pytest.mark.parametrize(
    ("reason", "home", "found"),
    [
        (f"go to {B} {C}", HOME, [B, C]),
        ("the node shuts down", HOME, []),
        ("go to ws://plain.example/v1 " + B, HOME, [B]),
        ("go to ws://plain.example/v1 " + B, "ws://127.0.0.1/v1", ["ws://plain.example/v1", B]),
        ("go to https://b.example javascript:x //b", HOME, []),
        (" ".join([B] * 20), HOME, [B] * MAX_URLS),
    ],
)
def test_client_extracts_redirect_urls_from_a_websocket_close_reason(reason: str, home: str, found: list[str]) -> None:
    assert redirect_urls(reason, home) == found


@pytest.mark.parametrize("home", ["https://a.example/v1", "HTTPS://a.example/v1"])
def test_client_accepts_an_https_node_url_and_then_ignores_redirects_without_tls(home: str) -> None:
    route = NodeSelector(home)
    assert (route.home, route.next()) == (HOME, HOME)
    route.lost(ConnectionLost(4001, "go to ws://plain.example/v1"))
    assert tries(route, 2) == [HOME, HOME], "no address without TLS"


def test_reconnecting_client_cycles_through_redirect_targets_before_its_configured_url() -> None:
    route = NodeSelector(HOME)
    route.lost(ConnectionLost(4001, f"go to {B} {C}"))
    assert tries(route, 5) == [B, C, HOME, B, C]


def test_client_retries_its_current_node_first_after_a_disconnect_without_a_redirect() -> None:
    route = NodeSelector(HOME)
    route.lost(ConnectionLost(4001, f"go to {B}"))
    assert route.next() == B
    route.lost(ConnectionLost(1006))
    assert tries(route, 3) == [B, HOME, B]
    route.lost(ConnectionLost(4010, f"go to {C}"))
    assert C not in tries(route, 3)


def test_reconnecting_client_tries_a_draining_redirect_target_last() -> None:
    route = NodeSelector(HOME)
    route.lost(ConnectionLost(4001, f"go to {B}"))
    route.next()
    route.lost(ConnectionLost(4001, f"go to {C}"))
    assert tries(route, 4) == [C, HOME, B, C]


def test_reconnecting_client_drops_nodes_that_refuse_it_until_none_is_left() -> None:
    route = NodeSelector(HOME)
    route.lost(ConnectionLost(4001, f"go to {B} {C}"))
    assert route.next() == B
    assert route.refused()
    assert tries(route, 2) == [C, HOME]
    assert route.refused()
    assert tries(route, 2) == [C, C]
    assert not route.refused()


def test_client_redirected_before_joining_tries_the_redirect_target_first() -> None:
    route = NodeSelector(HOME)
    assert route.sent(ConnectionLost(4001, f"go to {B}"))
    assert tries(route, 3) == [B, HOME, B]


def test_client_keeps_its_current_node_after_a_close_without_a_redirect() -> None:
    route = NodeSelector(HOME)
    assert not route.sent(ConnectionLost(4001, "the node shuts down"))
    assert not route.sent(ConnectionLost(1006, f"go to {B}"))
    assert route.current == HOME


def test_reconnecting_client_tries_other_cluster_nodes_after_its_current_node() -> None:
    route = NodeSelector(HOME)
    route.set_cluster_urls([B, "ws://plain.example/v1", C])
    route.lost(ConnectionLost(1006))
    assert tries(route, 4) == [HOME, B, C, HOME]
    route.lost(ConnectionLost(4001, f"go to {C}"))
    assert tries(route, 3) == [C, HOME, B]


def test_client_takes_a_refusal_as_final_for_the_cluster() -> None:
    route = NodeSelector(HOME)
    route.set_cluster_urls([B, C])
    route.lost(ConnectionLost(1006))
    route.next()
    assert not route.refused()


def test_client_keeps_reconnecting_after_a_refusal_by_a_node_outside_the_cluster() -> None:
    stranger = "wss://other.example/v1"
    route = NodeSelector(HOME)
    route.set_cluster_urls([B])
    route.lost(ConnectionLost(4001, f"go to {stranger}"))
    assert route.next() == stranger
    assert route.refused()
    assert tries(route, 2) == [HOME, B]


@pytest.mark.parametrize(
    ("home", "node", "expected"), json.loads(Path(__file__).with_name("node-urls.json").read_text("utf-8"))
)
def test_other_nodes_get_the_login_of_the_url_unless_they_lack_its_tls(home: str, node: str, expected: str) -> None:
    route = NodeSelector(home)
    route.lost(ConnectionLost(4001, node))
    assert route.next() == expected


def test_client_keeps_the_two_latest_former_nodes_for_an_hour(monkeypatch: pytest.MonkeyPatch) -> None:
    route, urls = NodeSelector(HOME), [f"wss://{name}/v1" for name in "wxyz"]
    for url in urls:
        route.set_cluster_urls([url])
    route.lost(ConnectionLost(1006))
    assert tries(route, 5) == [HOME, urls[3], urls[2], urls[1], HOME]
    later = time.monotonic() + 3601
    monkeypatch.setattr(time, "monotonic", lambda: later)
    route.lost(ConnectionLost(1006))
    assert tries(route, 3) == [HOME, urls[3], HOME]


def test_room_hint_is_escaped_like_that_of_the_browser_client() -> None:
    """promises.test.mjs has the same name."""
    assert with_room_hint(HOME, "a&b é/!'()*~") == f"{HOME}?room=a%26b%20%C3%A9%2F!%27()*~"


def test_only_tokens_that_forbid_publishing_are_those_of_viewers() -> None:
    observer = make_token(KEY_ID, SECRET, "vera", "garden", role="observer")
    muted = make_token(KEY_ID, SECRET, "vera", "garden", can_publish=False)
    tokens = (observer, muted, make_token(KEY_ID, SECRET, "ada", "garden"), "invitation")
    assert [Credentials(token).is_viewer for token in tokens] == [True, True, False, False]
