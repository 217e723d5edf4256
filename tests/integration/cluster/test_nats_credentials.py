"""Authentication of a node to a NATS server by each method, and verification of the server."""

import asyncio
import base64
import json
import os
import socket
from pathlib import Path
from typing import Any

import nkeys
import pytest
import trustme
import uvloop

from harness.networks.links import RecordingListener
from harness.services.nats import nats_server, needs_nats
from harness.services.tls import certificate, plain_authority
from harness.suite.waiting import wait_until
from palaver.cluster.links.nats.member import NatsMembership
from palaver.settings.groups import ClusterSettings

pytestmark = needs_nats


class Deaf:
    """Hears nothing of links."""

    def __getattr__(self, name: str) -> Any:
        return lambda *arguments: None


async def outcome(nats: str, **settings: str) -> str:
    """Why there is no connection; empty where there is one."""
    member = NatsMembership(ClusterSettings(nats=nats, **settings), name="a")  # type: ignore[arg-type]
    await member.start()
    connection = member.open_links().connection
    before = connection.disconnect_reason
    member.open_links().listen(Deaf())
    try:
        await wait_until(lambda: connection.disconnect_reason != before)
        return connection.disconnect_reason
    finally:
        await member.close()


async def test_node_authenticates_to_nats_with_a_password_or_a_token(tmp_path: Path) -> None:
    with nats_server(tmp_path, "--user", "ann", "--pass", "p@ss, word") as server:
        where = server.url.removeprefix("nats://")
        assert await outcome(f"nats://ann:p%40ss%2C%20word@{where}") == ""
        for wrong in ("ann:guess@", ""):
            assert "Authorization Violation" in await outcome(f"nats://{wrong}{where}")
    with nats_server(tmp_path, "--auth", "a-token") as server:
        assert await outcome(server.url.replace("://", "://a-token@")) == ""


async def test_node_fails_over_to_the_next_nats_server(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server, socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # and does not listen
        servers = f"nats://127.0.0.1:{silent.getsockname()[1]},{server.url}"
        member = NatsMembership(ClusterSettings(nats=servers), name="a")
        await member.start()
        member.open_links().listen(Deaf())
        await wait_until(lambda: member.why_alone() is None)
        await member.close()


async def test_nats_server_certificate_is_verified(tmp_path: Path) -> None:
    authority, stranger = plain_authority(), trustme.CA()
    for name, each in (("ca.pem", authority), ("stranger.pem", stranger)):
        each.cert_pem.write_to_path(tmp_path / name)
    pem = certificate(tmp_path, authority)["tls_key"]
    with nats_server(tmp_path, "--tls", "--tlscert", pem, "--tlskey", pem) as server:
        assert await outcome(server.url, nats_ca=str(tmp_path / "ca.pem")) == ""
        assert "certificate verify failed" in await outcome(server.url, nats_ca=str(tmp_path / "stranger.pem"))
        assert "certificate verify failed" in await outcome(server.url.replace("nats:", "tls:"))
    with nats_server(tmp_path) as server:  # which has none
        assert "secure connection" in await outcome(server.url.replace("nats:", "tls:"))


def test_inter_node_links_work_over_nats_with_tls_on_uvloop(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    pem = certificate(tmp_path, authority)["tls_key"]

    async def talk(url: str) -> None:
        settings = ClusterSettings(nats=url, nats_ca=str(tmp_path / "ca.pem"))
        members = [NatsMembership(settings, name=name) for name in "ab"]
        for member in members:
            await member.start()
        a, b = (RecordingListener(member.open_links()) for member in members)
        await wait_until(lambda: a.linked_with and b.linked_with)
        a.links.send(b.links.me, bytes(3_000_000))
        await wait_until(lambda: b.heard)
        assert b.heard == {a.links.me: [bytes(3_000_000)]}
        for member in members:
            await member.close()

    with (
        nats_server(tmp_path, "--tls", "--tlscert", pem, "--tlskey", pem) as server,
        asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
    ):
        runner.run(talk(server.url))


def drawn(kind: int) -> nkeys.KeyPair:
    return nkeys.from_seed(bytearray(nkeys.encode_seed(os.urandom(32), kind)))


def signed(issuer: nkeys.KeyPair, subject: nkeys.KeyPair, kind: str, **more: Any) -> str:
    """A JWT as `nsc` makes them."""
    claims = {
        "jti": "a-test",
        "iat": 1_700_000_000,
        "iss": issuer.public_key.decode(),
        "sub": subject.public_key.decode(),
        "name": kind,
        "nats": {"type": kind, "version": 2, **more},
    }
    head = {"typ": "JWT", "alg": "ed25519-nkey"}
    parts = [json.dumps(each).encode() for each in (head, claims)]
    text = b".".join(base64.urlsafe_b64encode(part).rstrip(b"=") for part in parts)
    return (text + b"." + base64.urlsafe_b64encode(issuer.sign(text)).rstrip(b"=")).decode()


async def test_node_authenticates_to_nats_with_a_credentials_file(tmp_path: Path) -> None:
    operator, account, user = (
        drawn(kind) for kind in (nkeys.PREFIX_BYTE_OPERATOR, nkeys.PREFIX_BYTE_ACCOUNT, nkeys.PREFIX_BYTE_USER)
    )
    unlimited = dict.fromkeys(("subs", "data", "payload", "imports", "exports", "conn", "leaf"), -1)
    config = tmp_path / "nats.conf"
    config.write_text(
        f"operator: {signed(operator, operator, 'operator')}\nresolver: MEMORY\nresolver_preload: {{\n"
        f"{account.public_key.decode()}: {signed(operator, account, 'account', limits=unlimited)}\n}}\n"
    )
    credentials = tmp_path / "node.creds"
    credentials.write_text(
        f"-----BEGIN NATS USER JWT-----\n{signed(account, user, 'user', subs=-1, data=-1, payload=-1)}\n"
        "------END NATS USER JWT------\n\n-----BEGIN USER NKEY SEED-----\n"
        f"{user.seed.decode()}\n------END USER NKEY SEED------\n"
    )
    with nats_server(tmp_path, "--config", str(config)) as server:
        assert await outcome(server.url, nats_credentials=str(credentials)) == ""
        credentials.write_text(credentials.read_text(), "utf-8-sig", newline="\r\n")  # as Windows does
        assert await outcome(server.url, nats_credentials=str(credentials)) == ""
        assert "Authorization Violation" in await outcome(server.url)
        credentials.write_text("half a file")
        assert "is not a credentials file of NATS" in await outcome(server.url, nats_credentials=str(credentials))


@pytest.mark.parametrize("subject", ["palaver.palaver.>", "palaver.palaver.all"])
async def test_node_reports_that_the_nats_server_denies_a_subject(tmp_path: Path, subject: str) -> None:
    config = tmp_path / "nats.conf"
    user = {"user": "a", "password": "b", "permissions": {"subscribe": {"deny": subject}}}
    config.write_text(json.dumps({"authorization": {"users": [user]}}))
    with nats_server(tmp_path, "--config", str(config)) as server:
        assert "the server refuses a subject" in await outcome(server.url.replace("://", "://a:b@"))
