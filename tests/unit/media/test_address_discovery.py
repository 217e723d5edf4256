"""Discovery of public addresses at STUN servers that fail in ways that coturn cannot be made to."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from aioice.stun import Class, Message, Method, parse_message

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.errors import StartError
from palaver.media import address_discovery
from palaver.media.address_discovery import Discovery, discover_addresses
from palaver.settings import MediaSettings

PUBLIC_4, PUBLIC_6 = "203.0.113.7", "2001:db8::7"


def response(address: str | None, transaction: bytes | None = None) -> Message:
    return Message(Method.BINDING, Class.RESPONSE, transaction, {"XOR-MAPPED-ADDRESS": (address, 1)} if address else {})


@contextmanager
def server(*script: Callable[[Message, str], list[Message | bytes]]) -> Iterator[str]:
    """Yield the URL of a server that answers one request with each function, which gets the request and its source."""

    def serve() -> None:
        for answer in script:
            request, source = udp.recvfrom(1_500)
            for message in answer(parse_message(request), source[0]):
                udp.sendto(bytes(message), source)

    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        udp.settimeout(TIMEOUT_SECONDS)
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield f"stun:127.0.0.1:{udp.getsockname()[1]}"
        finally:
            thread.join()


def test_request_is_repeated_until_its_own_response_arrives() -> None:
    with server(
        lambda request, _: [b"no STUN", request, response("198.51.100.1")],
        lambda request, _: [response(PUBLIC_4, request.transaction_id)],
    ) as url:
        assert discover_addresses(MediaSettings(stun_server=url), TIMEOUT_SECONDS) == ((PUBLIC_4,), ())


def test_request_leaves_from_the_media_address() -> None:
    with server(lambda request, source: [response(source, request.transaction_id)]) as url:
        settings = MediaSettings(stun_server=url, addresses=("127.0.0.2",))
        assert discover_addresses(settings, TIMEOUT_SECONDS).addresses == ("127.0.0.2",)


def test_silent_server_is_named_in_the_error() -> None:
    with server() as url, pytest.raises(StartError, match=rf"{url} .* over IPv4 failed \(nothing comes back\)"):
        discover_addresses(MediaSettings(stun_server=url), 0.01)


def test_server_without_the_ip_version_of_the_media_addresses_is_an_error() -> None:
    with server() as url, pytest.raises(StartError, match="no route leads from media"):
        discover_addresses(MediaSettings(stun_server=url, addresses=("::1",)))


@pytest.mark.parametrize("address", [None, "0.0.0.0", "224.0.0.1", PUBLIC_6])
def test_response_without_a_usable_address_is_an_error(address: str | None) -> None:
    with (
        server(lambda request, _: [response(address, request.transaction_id)]) as url,
        pytest.raises(StartError, match="the response has"),
    ):
        discover_addresses(MediaSettings(stun_server=url), TIMEOUT_SECONDS)


def test_name_with_several_addresses_needs_one_answer_over_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    def discover(answers: dict[str, str | None]) -> Discovery:
        def request_binding(server: tuple[str, int], *_: object) -> Message:
            if answers[server[0]] is None:
                raise TimeoutError("silence")
            return response(answers[server[0]])

        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", (host, 0)) for host in answers])
        monkeypatch.setattr(address_discovery, "request_binding", request_binding)
        return discover_addresses(MediaSettings(stun_server="stun:stun.example.org"))

    assert discover({"::1": PUBLIC_6, "127.0.0.1": None, "127.0.0.2": PUBLIC_4}) == ((PUBLIC_4, PUBLIC_6), ())
    addresses, (warning,) = discover({"::1": None, "127.0.0.1": PUBLIC_4})
    assert addresses == (PUBLIC_4,)
    assert warning.endswith("the request over IPv6 failed (silence)")
    with pytest.raises(StartError, match="over IPv4 failed"):
        discover({"::1": PUBLIC_6, "127.0.0.1": None})


@pytest.mark.parametrize(
    ("local", "records", "addresses", "cure"),
    [
        (["10.0.0.1"], [PUBLIC_4, PUBLIC_6], (PUBLIC_4,), ""),
        (["10.0.0.1", "fd00::1"], [PUBLIC_6, PUBLIC_4], (PUBLIC_4, PUBLIC_6), ""),
        (["10.0.0.1", PUBLIC_6], [PUBLIC_4], (PUBLIC_4, PUBLIC_6), ""),
        (["10.0.0.1", PUBLIC_4], ["198.51.100.1"], (), ""),
        ([PUBLIC_4, "fd00::1"], [], (), ""),
        (["10.0.0.1"], [], (), "create a DNS record"),
        (["10.0.0.1"], [PUBLIC_6], (), "no A or AAAA record for the IP version"),
        (["10.0.0.1"], ["127.0.1.1"], (), "remove the name from /etc/hosts"),
        (["10.0.0.1"], ["10.0.0.1"], ("10.0.0.1",), "is the private address 10.0.0.1"),
        (["10.0.0.1", "fd00::1"], ["fd00::1", PUBLIC_4], (PUBLIC_4, "fd00::1"), ""),
    ],
)
def test_records_of_the_domain_replace_only_private_addresses(monkeypatch, local, records, addresses, cure) -> None:
    def resolve(*_: object) -> list[tuple]:
        if not records:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, 0, 0, "", (record, 0)) for record in records]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    found = address_discovery.discover_from_records("call.example.org", MediaSettings(addresses=tuple(local)))
    assert found.addresses == addresses
    assert [cure in warning for warning in found.warnings] == ([True] if cure else [])
