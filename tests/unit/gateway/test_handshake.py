"""Rules for upgrading a request to a WebSocket, tested without a socket."""

import re
from http import HTTPStatus

import pytest

from palaver.gateway.handshake import (
    MAX_HEADERS,
    AcceptedUpgrade,
    HealthProbe,
    HttpRefusal,
    answer_request,
    answer_request_slow_path,
    cannot_be_http,
)
from palaver.gateway.policy import HandshakePolicy
from palaver.native import room_hint, upgrade_request
from unit.gateway.raw_websocket import KEY, request

POLICY = HandshakePolicy("/v1", ["https://app.example"], ["10.0.0.0/8"])


def judge(
    raw: bytes, policy: HandshakePolicy = POLICY, peer: str = "192.0.2.7"
) -> AcceptedUpgrade | HealthProbe | HttpRefusal:
    assert raw.endswith(b"\r\n\r\n")
    answer = answer_request(raw[:-4], peer, policy)
    assert answer == answer_request_slow_path(raw[:-4], peer, policy)
    return answer


def status(raw: bytes, policy: HandshakePolicy = POLICY) -> int:
    answer = judge(raw, policy)
    return answer.status if isinstance(answer, HttpRefusal) else 101


def protocols(*offered: str) -> list[tuple[str, str]]:
    return [("Sec-WebSocket-Protocol", each) for each in offered]


def test_valid_websocket_handshake_is_answered_with_the_accept_value_of_rfc_6455() -> None:
    answer = judge(request())
    assert isinstance(answer, AcceptedUpgrade)
    assert b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n" in answer.response()
    assert answer.response().endswith(b"\r\n\r\n")


def test_websocket_upgrade_and_connection_headers_are_case_insensitive_lists() -> None:
    # Firefox sends "keep-alive, Upgrade".
    assert status(request(replace={"Connection": "keep-alive, Upgrade", "Upgrade": "h2c, WebSocket"})) == 101


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        pytest.param(request(without=["Sec-WebSocket-Key"]), 400, id="no key"),
        pytest.param(request(replace={"Sec-WebSocket-Key": "dG9vIHNob3J0"}), 400, id="short key"),
        pytest.param(request(replace={"Sec-WebSocket-Key": "!" * 24}), 400, id="key is not base64"),
        pytest.param(request(extra=[("Sec-WebSocket-Key", KEY)]), 400, id="duplicate key"),
        pytest.param(request(without=["Host"]), 400, id="no Host"),
        pytest.param(request(extra=[("Host", "other")]), 400, id="two Hosts"),
        pytest.param(request(replace={"Host": "a b"}), 400, id="Host with a space"),
        pytest.param(request("http://localhost/v1"), 400, id="absolute-form target"),
        pytest.param(request("*"), 400, id="asterisk-form target"),
        pytest.param(request("localhost:80"), 400, id="authority-form target"),
        pytest.param(request("/v1#fragment"), 400, id="target with a fragment"),
        pytest.param(request(without=["Upgrade"]), 426, id="no Upgrade"),
        pytest.param(request(replace={"Upgrade": "h2c"}), 426, id="upgrade to something else"),
        pytest.param(request(without=["Connection"]), 400, id="no Connection"),
        pytest.param(request(replace={"Connection": "keep-alive"}), 400, id="Connection without upgrade"),
        pytest.param(request(method="POST"), 405, id="POST"),
        pytest.param(request(method="HEAD"), 405, id="HEAD"),
        pytest.param(request(version="HTTP/1.0"), 505, id="HTTP/1.0"),
        pytest.param(request(version="HTTP/2.0"), 505, id="HTTP/2.0"),
        pytest.param(request(version="HTTX/1.1"), 400, id="not HTTP"),
        pytest.param(request(extra=[("Content-Length", "5")]), 400, id="a body"),
        pytest.param(request(extra=[("Content-Length", "0"), ("Content-Length", "0")]), 400, id="two lengths"),
        pytest.param(request(extra=[("Transfer-Encoding", "chunked")]), 400, id="a chunked body"),
        pytest.param(request(extra=[("X-A", "a\0b")]), 400, id="NUL in a header"),
        pytest.param(request(extra=[("X-A", "a\r\n folded")]), 400, id="folded header"),
        pytest.param(request(extra=[("X-A", "a\nX-B: b")]), 400, id="bare line feed"),
        pytest.param(request(extra=[("X-A", "a\x01"), ("X-B", "b")]), 400, id="control character"),
        pytest.param(request(extra=[("X A", "a"), ("X-B", "b")]), 400, id="space in a name"),
        pytest.param(request(extra=[("X-A", "a\rb")]), 400, id="bare carriage return"),
        pytest.param(request(extra=[("Grüße", "a")]), 400, id="non-ASCII header name"),
        pytest.param(request("/v1?ü"), 400, id="non-ASCII target"),
        pytest.param(request(extra=[("X-A ", "a")]), 400, id="space before the colon"),
        pytest.param(request(extra=[("", "a")]), 400, id="empty header name"),
        pytest.param(request(extra=[("X-A", "a")] * 3000), 431, id="3,000 headers"),
        pytest.param(request(extra=protocols("chat", "palaver.v2")), 400, id="unknown subprotocols alone"),
        pytest.param(request(extra=protocols("bearer.a", "bearer.b")), 400, id="two tokens"),
        pytest.param(request(extra=protocols("palaver.v1, a b")), 400, id="a subprotocol that is no token"),
        pytest.param(request("/v2"), 404, id="unknown path"),
        pytest.param(request("/v1/"), 404, id="path with a slash more"),
        pytest.param(request("/V1"), 404, id="path in another case"),
        pytest.param(b"GET  /v1 HTTP/1.1\r\n\r\n", 400, id="two spaces in the request line"),
        pytest.param(b"GET /v1\r\n\r\n", 400, id="HTTP/0.9"),
        pytest.param(b"\r\n\r\n", 400, id="nothing"),
    ],
)
def test_invalid_websocket_handshake_is_refused_with_the_matching_http_status(raw: bytes, expected: int) -> None:
    assert status(raw) == expected


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_websocket_handshake_accepts_non_ascii_text_in_cookie_and_proxy_headers(encoding: str) -> None:
    more = "\r\nCookie: name=José; theme=dark\r\nCF-IPCity: São Paulo\r\n\r\n".encode(encoding)
    answer = judge(request(extra=[("X-Forwarded-For", "203.0.113.9")])[:-4] + more, peer="10.0.0.1")
    assert isinstance(answer, AcceptedUpgrade)
    assert answer.address == "203.0.113.9"


@pytest.mark.parametrize("version", ["8", "12", "14", "13, 8", "", "013"])
def test_unsupported_websocket_version_gets_426_naming_version_13(version: str) -> None:
    answer = judge(request(replace={"Sec-WebSocket-Version": version}))
    assert isinstance(answer, HttpRefusal)
    assert answer.status == HTTPStatus.UPGRADE_REQUIRED
    assert b"\r\nSec-WebSocket-Version: 13\r\n" in answer.response()


def test_websocket_handshake_with_too_many_headers_gets_431() -> None:
    good = len(request().split(b"\r\n")) - 3
    assert status(request(extra=[("X-A", "a")] * (MAX_HEADERS - good))) == 101
    assert status(request(extra=[("X-A", "a")] * (MAX_HEADERS - good + 1))) == 431


def test_gateway_recognizes_a_tls_client_hello_as_not_http() -> None:
    assert cannot_be_http(bytes.fromhex("16030102"))
    assert not cannot_be_http(b"G")


# --- subprotocols and tokens ---


@pytest.mark.parametrize(
    ("offered", "echoed", "bearer"),
    [
        pytest.param("chat, palaver.v1", ["palaver.v1"], None, id="ours among others"),
        pytest.param(None, [], None, id="none"),
        pytest.param("palaver.v1, bearer.a.b.c", ["palaver.v1"], "a.b.c", id="ours and a token"),
        pytest.param("bearer.a.b.c", [], "a.b.c", id="a token alone"),
    ],
)
def test_websocket_subprotocol_is_echoed_but_the_bearer_token_entry_is_not(
    offered: str | None, echoed: list[str], bearer: str | None
) -> None:
    answer = judge(request(extra=protocols(offered) if offered else []))
    assert isinstance(answer, AcceptedUpgrade)
    assert answer.bearer == bearer
    assert re.findall("Protocol: (.*)\r", answer.response().decode()) == echoed


def test_gateway_reads_a_token_from_the_url_query_only_if_the_operator_allows_it() -> None:
    for allowed, bearer in ((False, None), (True, "aaa")):
        answer = judge(request("/v1?token=aaa"), HandshakePolicy("/v1", token_in_query=allowed))
        assert isinstance(answer, AcceptedUpgrade)
        assert answer.bearer == bearer


# --- origins and proxies ---


@pytest.mark.parametrize(
    ("origins", "expected"),
    [
        ([], 101),
        (["https://app.example"], 101),
        (["HTTPS://APP.example:443"], 101),
        (["https://app.example:8443"], 403),
        (["http://app.example"], 403),
        (["https://app.example.evil.example"], 403),
        (["https://evilapp.example"], 403),
        (["https://app.example@evil.example"], 403),
        (["https://app.example/"], 403),
        (["null"], 403),
        ([""], 403),
        (["https://app.example", "https://app.example"], 403),
    ],
)
def test_websocket_origin_must_match_the_allowlist_exactly(origins: list[str], expected: int) -> None:
    assert status(request(extra=[("Origin", origin) for origin in origins])) == expected


def test_wildcard_allowlist_accepts_any_websocket_origin_but_not_two_origin_headers() -> None:
    policy = HandshakePolicy("/v1", ["*"])
    assert status(request(extra=[("Origin", "http://anything")]), policy) == 101
    assert status(request(extra=[("Origin", "http://a"), ("Origin", "http://b")]), policy) == 403


@pytest.mark.parametrize(
    ("origin", "host", "more", "expected"),
    [
        pytest.param("http://localhost:7881", "127.0.0.1:7880", {}, 101, id="on this machine"),
        pytest.param("http://node.example:7881", "node.example:7880", {}, 101, id="at the side port"),
        pytest.param("https://call.example", "call.example", {}, 101, id="behind a proxy"),
        pytest.param("https://call.example:8443", "call.example:8443", {}, 101, id="on another port"),
        pytest.param(
            "https://call.example", "10.0.0.1:7880", {"X-Forwarded-Host": "call.example"}, 101, id="forwarded"
        ),
        pytest.param("http://[2001:db8::7]:7881", "[2001:db8::7]:7880", {}, 101, id="IPv6"),
        pytest.param("http://localhost:3000", "localhost:7880", {}, 403, id="another port of this machine"),
        pytest.param("http://evil.example:7881", "node.example:7880", {}, 403, id="another machine"),
        pytest.param("https://evil.example", "call.example", {}, 403, id="another site"),
        pytest.param("null", "null", {}, 403, id="null"),
        pytest.param("file://", "", {}, 400, id="no host"),
    ],
)
def test_gateway_always_allows_the_origin_of_the_nodes_own_meeting_page(
    origin: str, host: str, more: dict[str, str], expected: int
) -> None:
    policy = HandshakePolicy("/v1", ["https://app.example"], page_ports=[7881])
    raw = request(replace={"Host": host}, extra=[("Origin", origin), *more.items()])
    assert status(raw, policy) == expected


def forwarded(peer: str, *values: str) -> str:
    answer = judge(request(extra=[("X-Forwarded-For", value) for value in values]), peer=peer)
    assert isinstance(answer, AcceptedUpgrade)
    return answer.address


@pytest.mark.parametrize("answer", [answer_request, answer_request_slow_path])
@pytest.mark.parametrize(("value", "host"), [("call.example:8443, inner", "call.example"), ("no/host", "node.example")])
def test_urls_for_a_client_get_the_host_that_it_asked_the_proxy_for(answer, value: str, host: str) -> None:
    head = (
        f"GET /v1 HTTP/1.1\r\nHost: node.example\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: {KEY}\r\n"
        f"Sec-WebSocket-Version: 13\r\nX-Forwarded-For: 192.0.2.1\r\nx-forwarded-HOST: {value}"
    )
    assert answer(head.encode(), "10.0.0.1", POLICY).host == host


def test_x_forwarded_for_of_an_untrusted_peer_is_ignored() -> None:
    assert forwarded("192.0.2.7", "1.2.3.4") == "192.0.2.7"


def test_x_forwarded_for_entries_supplied_by_the_client_are_ignored() -> None:
    assert forwarded("10.0.0.1", "1.2.3.4, 203.0.113.9", "10.0.0.2") == "203.0.113.9"


@pytest.mark.parametrize(
    ("written", "address"),
    [
        ("203.0.113.7", "203.0.113.7"),
        ("203.0.113.7:51234", "203.0.113.7"),
        ("2001:db8::1", "2001:db8::1"),
        ("[2001:db8::1]", "2001:db8::1"),
        ("[2001:db8::1]:443", "2001:db8::1"),
        ("[2001:DB8:0::1]:443", "2001:db8::1"),
        ("[::ffff:203.0.113.7]:443", "203.0.113.7"),
        ("203.0.113.7:51234, 10.0.0.2:80", "203.0.113.7"),
        ("203.0.113.7:port", "10.0.0.1"),
        ("203.0.113.7, unknown", "10.0.0.1"),
        ("[2001:db8::1", "10.0.0.1"),
        ("[]:443", "10.0.0.1"),
    ],
)
def test_x_forwarded_for_address_may_have_a_port_or_brackets(written: str, address: str) -> None:
    raw = request(extra=[("X-Forwarded-For", written)])
    assert upgrade_request(raw[:-4]) is not None, "the native core reads it, and `judge` has it read here as well"
    assert forwarded("10.0.0.1", written) == address


def test_gateway_treats_a_plain_http_request_for_the_root_path_as_a_health_probe() -> None:
    """With one header or none, as HTTP/1.0, or for the head alone. The root as gateway.path is for clients."""
    assert judge(b"GET / HTTP/1.1\r\nHost: 10.0.0.1:7880\r\nUser-Agent: GoogleHC/1.0\r\n\r\n") == HealthProbe(True)
    assert judge(b"GET / HTTP/1.0\r\n\r\n") == HealthProbe(True)
    assert judge(b"HEAD / HTTP/1.1\r\nHost: node\r\n\r\n") == HealthProbe(False)
    assert status(b"GET / HTTP/1.1\r\nHost: node\r\n\r\n", HandshakePolicy("/")) == 426


@pytest.mark.parametrize("without", [[], ["Upgrade"], ["Upgrade", "Connection"]])
def test_websocket_request_for_the_root_instead_of_the_gateway_path_gets_404(without: list[str]) -> None:
    assert status(request("/", without=without)) == 404
    assert status(request("/"), HandshakePolicy("/")) == 101


@pytest.mark.parametrize(
    ("start", "room"),
    [
        (b"GET /v1?room=a HTTP/1.1", "a"),
        (b"GET /v1?token=t&room=a%26b+%C3%A9&x=1 HTTP/1.1", "a&b é"),
        (b"GET /v1?room=%ff HTTP/1.1", "\ufffd"),
        (b"GET /v1?room=%zz%4 HTTP/1.1", "%zz%4"),
        (b"GET /v1?a=b HTTP/1.1&room=a ", None),
        (b"GET /v1?room=incomple", None),
        (b"GET /v1?room= HTTP/1.1", None),
        (b"GET /v1?classroom=a HTTP/1.1", None),
        (b"GET /rtc?room=a HTTP/1.1", None),
        (b"GET /v1 HTTP/1.1\r\nReferer: /?room=a \r\n", None),
        (b"", None),
    ],
)
def test_gateway_reads_the_room_routing_hint_only_from_a_complete_query_parameter_at_its_path(
    start: bytes, room: str | None
) -> None:
    assert room_hint(start, "/v1") == room
