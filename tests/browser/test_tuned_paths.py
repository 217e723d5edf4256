"""With workers and TLS, the meeting page and the Python client take the cheap paths, as the node's counters show."""

from pathlib import Path

import trustme

from harness.browsers.browser import BrowserClient, join_link
from harness.browsers.meeting_page import ROOM, Meeting, wait_for_mutual_video
from harness.clients.barrier import catch_up
from harness.processes.counters import Above, assert_metrics
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import certificate, trusting
from palaver.client import connect
from palaver.server import make_token

STEERED, MOVED_LATE = "palaver_gateway_steered_sockets_total", "palaver_gateway_late_moved_sockets_total"
FULL, RESUMED = (f'palaver_gateway_tls_handshakes_total{{kind="{kind}"}}' for kind in ("full", "resumed"))
FETCH_TICKETS = """(url) => new Promise((resolve, reject) => {
    const socket = new WebSocket(url, "palaver.v1");
    Object.assign(socket, { onopen: () => socket.close(), onclose: resolve, onerror: reject });
})"""


def room_token(identity: str) -> str:
    return make_token(KEY_ID, SECRET, identity=identity, room="chat")


def requests(method: str, path: str) -> str:
    return f'palaver_signaling_path_requests_total{{method="{method}",path="{path}"}}'


async def test_own_clients_are_steered_resume_tls_and_take_the_fast_path(meeting: Meeting, tmp_path: Path) -> None:
    authority = trustme.CA()
    flags = [f"--set=gateway.{name}={path}" for name, path in certificate(tmp_path, authority).items()]
    with serving_process(tmp_path, "[http]\ndemo = true\n", "--workers=2", *flags) as node:
        # Of two clients at the workers' own ports, exactly one has to move.
        urls, side_ports = [worker["ownGateway"] for worker in node.where["workers"]], node.side_ports
        tokens = [room_token(name) for name in ("ada", "ben")]
        async with (
            connect(urls[0], tokens[0], tls=trusting(authority)) as ada,
            connect(urls[1], tokens[1], tls=trusting(authority)) as ben,
        ):
            for client in ada, ben:
                await client.join("chat")
            for client in [ada, ben] * 5:
                await client.say("hello")
            await catch_up(ada, ben)
        messages = {requests("sendMessage", "fast"): 10, requests("sendMessage", "slow"): 0}
        await assert_metrics(side_ports, {STEERED: 1, MOVED_LATE: 0, FULL: 2, RESUMED: 0, **messages})

        people = []
        for name, url in zip(("cleo", "dan"), urls, strict=True):
            site = url.replace("wss:", "https:").removesuffix("/v1")
            link = join_link(site, node.token(name), ROOM, "p2p")
            people.append(await meeting.open(link, name, ignore_https_errors=True))
        await wait_for_mutual_video(*people)
        signals = {requests("iceCandidate", "fast"): Above(1), requests("iceCandidate", "slow"): 0}
        await assert_metrics(side_ports, {STEERED: 2, MOVED_LATE: 0, **signals})

        # A page loads its files over several connections at once, of which an unknown number resume.
        clients = [await BrowserClient.load(person.page, url) for person, url in zip(people, urls, strict=True)]
        # A spare connection, which Chromium never reads, may use up a TLS ticket without getting a new one.
        for person, url in zip(people, urls, strict=True):
            await person.page.evaluate(FETCH_TICKETS, url)
        before = await assert_metrics(side_ports, {})
        for name, client in zip(("eve", "finn"), clients, strict=True):
            assert await client.call_method("join", {"room": "chat", "token": room_token(name)}) is None
        await assert_metrics(side_ports, {STEERED: 3, MOVED_LATE: 0, FULL: before[FULL], RESUMED: before[RESUMED] + 2})
