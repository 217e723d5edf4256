"""The TURN credentials that clients are handed, shown to a real coturn with `use-auth-secret`."""

import asyncio
import re
import time
from pathlib import Path

import pytest
from aioice import stun, turn
from livekit.protocol.rtc import SignalResponse

from harness.clients.entrances import DOORS, LIVEKIT, WHEP, WHIP, exchange, raw_connection
from harness.inputs.doctor import VALID_SETTINGS, doctor
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.rtc.media import LOOPBACK
from harness.services.coturn import FIXED_USER, SECRET, coturn, fixed_user_options, needs_coturn, relay_settings
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect
from palaver.client.transport import new_connection
from palaver.protocol.types import IceServer
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.stream_router import StreamRouter

pytestmark = [needs_coturn, pytest.mark.usefixtures("programs")]


def minted(
    address: tuple[str, int], secret: str = SECRET, wall: float | None = None, identity: str = "alice"
) -> IceServer:
    """What a client is handed."""
    settings = node_settings(media=relay_settings(address, 600.0) | {"turn_secret": secret})
    sessions = SessionManager(
        settings=LiveSettings(settings),
        entropy=lambda n: bytes(n),
        owner=lambda room: ("node", 1),
        clock=time.monotonic,
    )
    router = StreamRouter(sessions, {}, LiveSettings(settings), lambda: time.time() if wall is None else wall)
    (server,) = router.ice_servers(identity)
    assert server.urls == list(settings.media.turn_servers)
    return server


async def allocate(address: tuple[str, int], server: IceServer) -> tuple[str, int]:
    """Allocates a relay address (RFC 8656 § 7), and gives it back."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        transport, _ = await turn.create_turn_endpoint(
            asyncio.DatagramProtocol, address, server.username, server.credential
        )
        relayed: tuple[str, int] = transport.get_extra_info("sockname")
        transport.close()
        return relayed


async def test_client_allocates_a_relay_with_its_turn_credentials(tmp_path: Path) -> None:
    async with coturn(tmp_path) as address:
        host, port = await allocate(address, minted(address))
        assert host == "127.0.0.1"
        assert port != address[1]


async def test_coturn_accepts_credentials_for_any_identity(tmp_path: Path) -> None:
    names = ["Anna O'Neill", 'the "boss"', "CORP\\anna", "user:42", "a%sb", "Zoë", "日本" * 64, "x" * 128]
    async with coturn(tmp_path) as address:
        for name in names:
            assert await allocate(address, minted(address, identity=name)), name


@pytest.mark.parametrize(
    ("secret", "age"), [("another secret", 0.0), (SECRET, 3600.0)], ids=["wrong secret", "expired"]
)
async def test_coturn_refuses_expired_credentials_and_those_of_another_secret(
    tmp_path: Path, secret: str, age: float
) -> None:
    async with coturn(tmp_path) as address:
        with pytest.raises(stun.TransactionFailed) as failed:
            await allocate(address, minted(address, secret, time.time() - age))
        code, _ = failed.value.response.attributes["ERROR-CODE"]
        assert code == 401


async def test_peer_connection_created_after_the_first_turn_credentials_expired_still_gets_a_relay(
    tmp_path: Path,
) -> None:
    async with (
        coturn(tmp_path) as address,
        running_node(gateway={"ping_ms": 200}, media=relay_settings(address, 2.0)) as node,
        connect(node.url, node.token("alice"), addresses=LOOPBACK) as client,
    ):
        (first,) = (await client.join("r")).ice_servers
        end = int(first["username"].partition(":")[0])
        # coturn counts whole seconds by a clock that may be a tick behind ours, so one more second has to begin.
        await wait_until(lambda: time.time() > end + 1.5, "the credentials of the join have ended")
        with pytest.raises(stun.TransactionFailed):
            await allocate(address, IceServer(**first))
        connection = new_connection(client)
        connection.addTransceiver("audio")
        await connection.setLocalDescription(await connection.createOffer())
        assert "typ relay" in connection.localDescription.sdp
        await connection.close()


async def test_clients_of_every_protocol_allocate_a_turn_relay_with_static_credentials(tmp_path: Path) -> None:
    async with coturn(tmp_path, *fixed_user_options()) as address:
        url = "turn:{}:{}?transport=udp".format(*address)
        media = {"turn_servers": (url,), "embedded": True, "engine": "native", "port": 0, "addresses": LOOPBACK}
        async with (
            running_node(doors=DOORS, media=media | FIXED_USER) as node,
            connect(node.url, node.token("ann")) as ann,
        ):
            servers = [IceServer(**server) for server in (await ann.join("r")).ice_servers]
            async with raw_connection(node.url, LIVEKIT.request(LIVEKIT.token("ben"))) as connection:
                await connection.read_response()
                (server,) = SignalResponse.FromString(await connection.receive()).join.ice_servers
                servers.append(IceServer(list(server.urls), server.username, server.credential))
            for client in (WHIP, WHEP):
                link = (await exchange(node.url, client.request(client.token(client.name)))).headers["link"]
                quoted = re.findall(r'(?:username|credential)="((?:[^"\\]|\\.)*)"', link)
                servers.append(
                    IceServer([link[1 : link.index(">")]], *(re.sub(r"\\(.)", r"\1", text) for text in quoted))
                )
        assert [server.urls for server in servers] == [[url]] * 4
        for server in servers:
            assert await allocate(address, server)


async def test_doctor_checks_static_turn_credentials_against_the_turn_server(tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    config.touch()
    async with coturn(tmp_path, *fixed_user_options()) as address:
        settings = VALID_SETTINGS | {
            "media.turn_servers": "turn:{}:{}".format(*address),
            "node.state_dir": str(tmp_path),
        }
        for user, expected in ((FIXED_USER, 0), (FIXED_USER | {"turn_password": "wrong"}, 1)):
            values = settings | {f"media.{name}": value for name, value in user.items()}
            flags = [part for name, value in values.items() for part in ("--set", f"{name}={value}")]
            errors = (await asyncio.to_thread(doctor, "--config", str(config), *flags)).errors
            assert ["correct media.turn_username and media.turn_password" in error for error in errors] == [
                True
            ] * expected
