"""Certificates, keys and clients that work with the gateway's TLS, and the advice about those that do not."""

import asyncio
import codecs
import logging
import os
import shutil
import socket
import ssl
from collections.abc import Callable
from contextlib import AsyncExitStack, closing, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from harness.clients.entrances import frame
from harness.services.tls import certificate, probe, trusting, trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.net.platform import IS_LINUX
from palaver.cli import ticket_secrets
from palaver.gateway import ClientGateway
from palaver.gateway.tls import GatewayTls
from palaver.settings import GatewaySettings
from unit.gateway.raw_websocket import RawWebSocket, Recorder, ask, request, serving

pytestmark = pytest.mark.uvloop

ROOT = trustme.CA()
INTERMEDIATE = ROOT.create_child_ca()
PKCS8, TRADITIONAL = PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


def issue(key: Any, key_format: PrivateFormat = PKCS8) -> tuple[bytes, bytes]:
    """Return a chain for 127.0.0.1 that clients can verify only with its intermediate certificate, and the key, as PEM."""
    issuer, now = x509.load_pem_x509_certificate(INTERMEDIATE.cert_pem.bytes()), datetime.now(UTC)
    issuer_key: Any = load_pem_private_key(INTERMEDIATE.private_key_pem.bytes(), None)
    leaf = (
        x509.CertificateBuilder(
            issuer.subject, x509.Name.from_rfc4514_string("CN=node"), key.public_key(), x509.random_serial_number()
        )
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False)
        .sign(issuer_key, hashes.SHA256())
    )
    chain = leaf.public_bytes(Encoding.PEM) + INTERMEDIATE.cert_pem.bytes()
    return chain, key.private_bytes(Encoding.PEM, key_format, NoEncryption())


def files(directory: Path, chain: bytes, key: bytes | None = None) -> dict[str, str]:
    """Write a chain and its key, and return the gateway's settings. Without `key`, the chain's file contains it."""
    (directory / "chain.pem").write_bytes(chain)
    (directory / "key.pem").write_bytes(key or b"")
    return {"tls_certificate": str(directory / "chain.pem"), "tls_key": str(directory / "key.pem") if key else ""}


async def library_that_serves(settings: dict[str, str]) -> str:
    """Exchange a message by TLS 1.2 and 1.3, and return the name of the gateway's library."""
    handler = Recorder()
    async with serving(handler, **settings) as gateway:
        for version in VERSIONS:
            trust = trusting(ROOT)
            trust.maximum_version = version
            async with RawWebSocket.open(gateway, ssl=trust) as client:
                client.send(frame(b"hello"))
                assert await client.message() == b"hello"
    (library,) = {"ssl" if connection.tls is None else "rustls" for connection in handler.connections}
    return library


def can_openssl_serve(settings: dict[str, str]) -> bool:
    """Return whether Python's `ssl` answers its own ClientHello with a key, without any code of the gateway."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(settings["tls_certificate"], settings["tls_key"])
    hello = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        trusting_anybody().wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    with pytest.raises(ssl.SSLError) as end:
        server.wrap_bio(hello, ssl.MemoryBIO(), server_side=True).do_handshake()
    return end.type is ssl.SSLWantReadError


KEYS: dict[str, tuple[Callable[[], Any], PrivateFormat, str]] = {
    "RSA, PKCS#1": (lambda: rsa.generate_private_key(65537, 2048), TRADITIONAL, "rustls"),
    "RSA, PKCS#8": (lambda: rsa.generate_private_key(65537, 2048), PKCS8, "rustls"),
    "P-256, SEC1": (lambda: ec.generate_private_key(ec.SECP256R1()), TRADITIONAL, "rustls"),
    "P-384, PKCS#8": (lambda: ec.generate_private_key(ec.SECP384R1()), PKCS8, "rustls"),
    "P-521, SEC1": (lambda: ec.generate_private_key(ec.SECP521R1()), TRADITIONAL, "rustls"),
    "Ed25519": (ed25519.Ed25519PrivateKey.generate, PKCS8, "rustls"),
    "Ed448": (ed448.Ed448PrivateKey.generate, PKCS8, "ssl"),
}


@pytest.mark.parametrize("kind", KEYS)
async def test_gateway_serves_every_kind_of_key_and_says_if_rustls_cannot(
    kind: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    generate, key_format, library = KEYS[kind]
    settings = files(tmp_path, *issue(generate(), key_format))
    GatewayTls.load(GatewaySettings(**settings))
    assert ("uses Python's TLS" in caplog.text) == (library == "ssl")
    if kind == "Ed448" and not can_openssl_serve(settings):
        pytest.skip("the system's configuration of OpenSSL does not allow Ed448")
    assert await library_that_serves(settings) == library


def with_old_label(chain: bytes) -> bytes:
    intermediate = INTERMEDIATE.cert_pem.bytes()
    return chain.replace(intermediate, intermediate.replace(b" CERTIFICATE", b" X509 CERTIFICATE"))


EC_PARAMETERS = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
LAYOUTS: dict[str, tuple[Callable[[bytes, bytes], tuple[bytes, ...]], str]] = {
    "key first": (lambda chain, key: (key + chain,), "rustls"),
    "key last": (lambda chain, key: (chain + key,), "rustls"),
    "comments and CRLF": (
        lambda chain, key: ((b"# node\n" + chain + b"key:\n" + key).replace(b"\n", b"\r\n"),),
        "rustls",
    ),
    "byte order marks": (lambda chain, key: (codecs.BOM_UTF8 + chain, codecs.BOM_UTF8 + key), "rustls"),
    "EC parameters": (lambda chain, key: (chain, EC_PARAMETERS + key), "rustls"),
    "old label": (lambda chain, key: (with_old_label(chain), key), "ssl"),
}


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_gateway_sends_the_whole_chain_from_every_layout_of_pem_files(layout: str, tmp_path: Path) -> None:
    arrange, library = LAYOUTS[layout]
    contents = arrange(*issue(ec.generate_private_key(ec.SECP256R1()), TRADITIONAL))
    assert await library_that_serves(files(tmp_path, *contents)) == library


async def test_reload_between_the_two_libraries_keeps_all_connections(tmp_path: Path) -> None:
    chain, key = issue(ec.generate_private_key(ec.SECP256R1()))
    contents = [(chain, key), (with_old_label(chain), key), issue(ed25519.Ed25519PrivateKey.generate())]
    handler = Recorder()
    async with serving(handler, **files(tmp_path, chain, key)) as gateway, AsyncExitStack() as stack:
        clients = []
        for content in contents:
            files(tmp_path, *content)
            gateway.prepare(gateway.settings)()
            clients.append(await stack.enter_async_context(RawWebSocket.open(gateway, ssl=trusting(ROOT))))
        for client in clients:
            client.send(frame(b"hello"))
            assert await client.message() == b"hello"
        assert [connection.tls is None for connection in handler.connections] == [False, True, False]


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("version", VERSIONS, ids=["1.2", "1.3"])
async def test_client_resumes_its_tls_session_and_may_offer_http_2(
    version: ssl.TLSVersion, workers: int, tmp_path: Path
) -> None:
    trust = trusting(ROOT)
    trust.maximum_version = version
    trust.set_alpn_protocols(["h2", "http/1.1"])
    async with serving(Recorder(), workers=workers, **certificate(tmp_path, ROOT)) as gateway:
        session, *first = await asyncio.to_thread(probe, gateway.address, trust)
        _, *second = await asyncio.to_thread(probe, gateway.address, trust, session)
    assert (first, second) == ([False, None], [True, None])
    assert gateway.counters.tls_handshakes == {"full": 1, "resumed": 1}


@pytest.mark.skipif(not IS_LINUX, reason="workers need Linux")
async def test_shared_ticket_ends_with_the_second_rotation_or_another_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trust, files = trusting(ROOT), certificate(tmp_path, ROOT)
    async with AsyncExitStack() as stack:
        secrets = stack.enter_context(closing(ticket_secrets.TicketSecrets()))
        gateway = ClientGateway(GatewaySettings(**files), Recorder(), ticket_secrets=secrets.descriptor)
        await gateway.start("127.0.0.1", 0)
        stack.push_async_callback(gateway.close)

        async def resumes_after(*steps: Callable[[], object]) -> bool:
            session, *_ = await asyncio.to_thread(probe, gateway.address, trust)
            for step in steps:
                step()
            return (await asyncio.to_thread(probe, gateway.address, trust, session))[1]

        load = partial(gateway.use_certificate, files["tls_certificate"])
        assert await resumes_after(secrets.rotate, load)
        assert not await resumes_after(secrets.rotate, secrets.rotate)
        assert not await resumes_after(partial(certificate, tmp_path, ROOT), load)

        monkeypatch.setattr(ticket_secrets, "ROTATION_SECONDS", 0.001)
        secrets.start_rotation()
        secret = os.pread(secrets.descriptor, ticket_secrets.SECRET_BYTES, 0)
        await wait_until(lambda: secret not in os.pread(secrets.descriptor, 4096, 0))


async def start(*command: str) -> asyncio.subprocess.Process:
    if shutil.which(command[0]) is None:
        pytest.skip(f"needs {command[0]}")
    pipe = asyncio.subprocess.PIPE
    return await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)


async def test_curl_gets_the_health_of_a_gateway_with_tls(tmp_path: Path) -> None:
    ROOT.cert_pem.write_to_path(authority := tmp_path / "root.pem")
    async with serving(Recorder(), **certificate(tmp_path, ROOT)) as gateway:
        url = "https://{}:{}/".format(*gateway.address)
        curl = await start("curl", "--silent", "--show-error", "--noproxy", "*", "--cacert", str(authority), url)
        assert await asyncio.wait_for(curl.communicate(), TIMEOUT_SECONDS) == (b"ok\n", b"")


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("suite", ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"])
async def test_openssl_client_keeps_its_websocket_after_key_updates_before_and_after_a_move(
    suite: str, workers: int, tmp_path: Path
) -> None:
    settings = certificate(tmp_path, ROOT)
    async with serving(Recorder(), workers=workers, **settings) as gateway, asyncio.timeout(TIMEOUT_SECONDS):
        options = ("-brief", "-ciphersuites", f"TLS_{suite}", "-record_padding", "256")
        openssl = await start("openssl", "s_client", *options, "-connect", "{}:{}".format(*gateway.address))
        assert openssl.stdin and openssl.stdout and openssl.stderr
        openssl.stdin.write(b"K\n")  # the command that updates the keys of both sides
        await openssl.stderr.readuntil(b"KEYUPDATE")
        openssl.stdin.write(request("/v1?room=r"))
        assert (await openssl.stdout.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101")
        openssl.stdin.write(b"K\n")
        await openssl.stderr.readuntil(b"KEYUPDATE")
        for message in (b"first", b"second"):
            openssl.stdin.write(frame(message))
            assert await openssl.stdout.readexactly(2 + len(message)) == bytes([0x82, len(message)]) + message
        await openssl.communicate(b"")


def distrusting() -> ssl.SSLContext:
    return trusting(trustme.CA())


def with_rsa_ciphers_only() -> ssl.SSLContext:
    context = trusting_anybody()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-RSA-AES128-GCM-SHA256")
    return context


def with_tls_1_1() -> ssl.SSLContext:
    context = trusting_anybody()
    context.set_ciphers("ALL:@SECLEVEL=0")
    with pytest.warns(DeprecationWarning, match="TLSv1_1"):
        context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_1
    return context


def handshake(gateway: ClientGateway, trust: ssl.SSLContext) -> None:
    with socket.create_connection(gateway.address, TIMEOUT_SECONDS) as tcp, pytest.raises(OSError):  # noqa: PT011
        trust.wrap_socket(tcp, server_hostname="127.0.0.1")


@pytest.mark.parametrize("library", ["rustls", "rustls at a worker", "ssl"])
@pytest.mark.parametrize(
    ("client", "advice"),
    [
        (distrusting, "does not trust the certificate: gateway.tls_certificate must contain the whole chain"),
        (distrusting, "(TLSV1_ALERT_UNKNOWN_CA)"),
        (with_rsa_ciphers_only, "a TLS handshake failed (NO_SHARED_CIPHER)"),
        (with_tls_1_1, "a TLS handshake failed (UNSUPPORTED_PROTOCOL)"),
        (b"POST /whip HTTP/1.1\r\n\r\n", "a client uses ws://, but this port requires TLS"),
        (b"SSH-2.0-OpenSSH\r\n", "a TLS handshake failed (WRONG_VERSION_NUMBER)"),
    ],
)
async def test_both_tls_libraries_give_the_same_advice_about_a_failed_handshake(
    library: str,
    client: bytes | Callable[[], ssl.SSLContext],
    advice: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    if library == "ssl":
        monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "keys.log"))
    workers = 2 if library == "rustls at a worker" else 1
    async with serving(Recorder(), workers=workers, **certificate(tmp_path, ROOT)) as gateway:
        if isinstance(client, bytes):
            await ask(gateway, client)
        else:
            await asyncio.to_thread(handshake, gateway, client())
        await wait_until(lambda: gateway.counters.refused == {0: 1} and gateway.counters.half_open == 0)
    (warning,) = [record.message for record in caplog.records if record.levelno > logging.INFO]
    assert advice in warning
