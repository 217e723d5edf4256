"""Data channels between calls of the browser client."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from harness import browsers
from harness.browsers.meeting_page import Meeting
from harness.processes.node import running_node
from harness.programs.npm import installed, link_client, run
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS

SCRIPTS = [(Path(browsers.__file__).parent / name).read_text("utf-8") for name in ("peer_calls.js", "channels.js")]
# Each case has its script and the expected result. A problem that a script leaves in `problems` fails its case.
Cases = dict[str, tuple[str, list[Any]]]
CASES: Cases = {
    "text and bytes of each type arrive in order, without a media section or canPublish": (
        """const [anna, ben] = await pair({ canPublish: false, canPublishData: true });
        const reused = Uint16Array.of(1, 2, 3);
        const messages = [new Blob([noise(1_500_000)]), "", "\\ufeffé😀".repeat(9000), reused.subarray(1)];
        messages.push(new ArrayBuffer(2), new Blob([]));
        const expected = await Promise.all(messages.map(digest));
        for (const message of messages) anna.chat.send(message);
        reused.fill(0);
        await Promise.all([anna.chat.flush(), ben.chat.send("back"), until(() => anna.inbox.length > 0)]);
        const received = await Promise.all(ben.inbox.map(digest));
        return [received.join() === expected.join(), anna.inbox, anna.sections(), ben.sections(), anna.events];""",
        [True, ["back"], ["application"], ["application"], ["open ben"]],
    ),
    "later peers, a late channel, a leave, a kick, a reload and a closed call give their events": (
        """const [anna, ben] = await pair();
        const expectEvents = (count) => until(() => anna.events.length >= count);
        const cleo = await chatter(await join("cleo"), "other");
        await until(() => anna.call.connections[1]?.connectionState === "connected");
        const early = await failure(anna.chat.send("", { to: [cleo.id] }));
        cleo.call.channel("chat");
        await expectEvents(2);
        await cleo.client.leave();
        await expectEvents(3);
        const late = await failure(anna.chat.send("", { to: [cleo.id] }));
        await anna.chat.send("before");
        const reloaded = await chatter(await join("ben"));
        await expectEvents(5);
        await anna.chat.send("after");
        await anna.chat.flush();
        await (await join("mo", { role: "moderator" })).call("kickUser", { identity: "ben" });
        await expectEvents(6);
        const dora = await chatter(await join("dora"));
        await until(() => dora.events.length > 0 && anna.events.length === 7);
        dora.call.close();
        await expectEvents(8);
        const events = anna.events.map((event) => event.replace(/restarted|replaced/, "reloaded"));
        return [events, early, late, reloaded.inbox, anna.chat.peers];""",
        [
            [
                *("open ben", "open cleo", "close cleo left", "close ben reloaded", "open ben", "close ben kicked"),
                *("open dora", "close dora closed"),
            ],
            *("not_open", "not_found", ["after"], []),
        ],
    ),
    "a channel opens again after its closing and after a refused message": (
        """const [anna, ben] = await pair();
        ben.chat.close();
        await until(() => anna.events.length === 2);
        const closed = await failure(ben.chat.send(""));
        ben.open("chat", { maxMessageBytes: 50_000 });
        await until(() => anna.events.length === 3);
        const refused = await anna.chat.send(noise(3_000_000), { to: [ben.id] }).catch(({ message }) => message);
        await until(() => anna.events.length === 5);
        await anna.chat.send("small");
        await anna.chat.flush();
        return [anna.events, closed, refused, anna.unsentBytes > 2_900_000, ben.events.at(-2), ben.inbox];""",
        [
            ["open ben", "close ben closed", "open ben", "close ben refused", "open ben"],
            "closed",
            "a message exceeds the receiver's maxMessageBytes (50000)",
            *(True, "close anna too_large", ["small"]),
        ],
    ),
    "both sides add media to a call of channels at once, during a transfer": (
        """const [anna, ben] = await pair();
        const finish = stream(anna, ben);
        await Promise.all([anna.call.publish({ camera: video(64) }), ben.call.publish({ screen: video(80) })]);
        return [await ben.sees("anna"), await anna.sees("ben", "screen"), await finish(), anna.events, ben.events];""",
        [64, 80, True, ["open ben"], ["open anna"]],
    ),
    "both sides add a channel to a call with media at once": (
        """const [anna, ben] = [await startCall(await join("anna"), 64), await startCall(await join("ben"), 80)];
        await Promise.all([anna.sees("ben"), ben.sees("anna")]);
        const before = anna.call.connections[0].sctp;
        for (const person of [anna, ben]) addChannel(person, "chat", { reliable: false });
        await until(() => anna.events.length + ben.events.length === 2);
        await until(() => (anna.chat.send(noise(40_000)), ben.inbox.length > 0));
        const isIntact = await digest(ben.inbox[0]) === await digest(noise(40_000));
        return [before, isIntact, await anna.sees("ben"), await ben.sees("anna")];""",
        [None, True, 80, 64],
    ),
    "a transfer continues through an ICE restart and on a new connection": (
        """const [anna, ben] = await pair();
        const finish = stream(anna, ben);
        const [first] = ben.call.connections;
        const ufrag = () => /ice-ufrag:.*/.exec(first.currentLocalDescription.sdp)[0];
        const old = ufrag();
        Object.defineProperty(anna.call, "isSilent", { value: true, configurable: true });
        await anna.call.restoreMedia();
        await until(() => ufrag() !== old && anna.call.connections[0].signalingState === "stable");
        first.setRemoteDescription = () => Promise.reject(new Error("the connection is broken"));
        await anna.call.restoreMedia();
        await until(() => first.connectionState === "closed");
        return [await finish(), anna.events, ben.events];""",
        [True, ["open ben"], ["open anna"]],
    ),
    "a peer that acknowledges nothing holds up only its own messages": (
        """const [anna, ben] = await pair();
        const client = await join("stan");
        const stan = plainPeer(client, anna.id);
        let [bytes, isTaken] = [0, false];
        stan.own = stan.pc.createDataChannel("chat", { protocol: "palaver/1 0123456789abcdef" });
        stan.pc.ondatachannel = ({ channel }) => (channel.onmessage = ({ data }) => (bytes += data.byteLength - 5));
        await stan.offer();
        await until(() => anna.events.length === 2);
        const stalled = failure(anna.chat.send(noise(3_000_000), { to: [client.you.peer] }).then(() => (isTaken = true)));
        await anna.chat.send(noise(3_000_000), { to: [ben.id] });
        await until(() => ben.inbox.length > 0 && bytes >= 1 << 20);
        await client.leave();
        return [bytes, isTaken, await stalled, anna.unsentBytes];""",
        [1 << 20, False, "left", 3_000_000],
    ),
    "channels follow the grants": (
        """const [anna, ben] = await pair();
        const [mo, vera] = [await join("mo", { role: "moderator" }), await chatter(await join("vera", { canSubscribe: false }))];
        await until(() => vera.problems.length > 0);
        const refused = [await failure(anna.chat.send("", { to: [vera.id] })), vera.problems.pop().message];
        await mo.call("setRole", { peer: ben.id, role: "observer" });
        await until(() => anna.events.length === 2 && ben.client.you.role === "observer");
        refused.push(await ben.chat.send("").catch(({ message }) => message));
        await anna.call.publish({ camera: video(64) });
        const width = await ben.sees("anna");
        await mo.call("setRole", { peer: ben.id, role: "participant" });
        await until(() => anna.events.length === 3 && ben.chat.peers.length === 1);
        await ben.chat.send("again");
        await ben.chat.flush();
        return [...refused, width, await ben.sees("anna"), anna.inbox];""",
        [
            "forbidden",
            "this participant lacks the grant canSubscribe, and so can have no channels",
            "this participant lacks the grant canPublishData, and so can have no channels",
            *(64, 64, ["again"]),
        ],
    ),
    "wrong arguments are refused with their cause": (
        """const [anna, ben] = await pair();
        const thrown = (action) => { try { action(); } catch (error) { return error; } };
        const wrong = [["chat"], [], ["x".repeat(256)], ["a", { maxMessageBytes: -1 }], ["a", { ordered: false }], ["a", false]];
        const reasons = wrong.map((args) => thrown(() => anna.call.channel(...args))?.reason);
        const options = [ben.id, [ben.id], new Set([ben.id]), null, { peer: ben.id }, { to: ben.id }, { to: [{ id: ben.id }] }];
        const sends = [anna.chat.send({}), ...options.map((option) => anna.chat.send("private", option))];
        reasons.push(...await Promise.all(sends.map(failure)));
        await anna.chat.flush();
        const { MediaNodeCall } = await import("/palaver-media.js");
        const other = new MediaNodeCall(anna.client);
        const cause = thrown(() => other.channel("chat")).message;
        other.close();
        return [...reasons, ben.inbox, cause.includes('call: "p2p"')];""",
        ["conflict", *["invalid_params"] * 13, [], True],
    ),
    "a reliable message to nobody is refused, and waitForPeer waits for a receiver or the end": (
        """const anna = await chatter(await join("anna"));
        anna.chat.close(); // before the modules have loaded
        anna.open("chat");
        const early = [anna.chat, anna.call.channel("moves", { reliable: false })].map((channel) => failure(channel.send("")));
        const [closed, left] = ["closed", "left"].map((name) => anna.call.channel(name));
        const [waiting, ends] = [anna.chat.waitForPeer(), [closed, left].map((channel) => failure(channel.waitForPeer()))];
        const ben = await chatter(await join("ben"));
        const isBen = await waiting === ben.id;
        await anna.chat.send("now");
        await anna.chat.flush();
        closed.close();
        await ends[0];
        await anna.client.leave();
        return [...await Promise.all([...early, ...ends]), isBen, ben.inbox];""",
        ["not_open", "no failure", "closed", "closed", True, ["now"]],
    ),
}
SLOW_CASES: Cases = {
    "a message and a stream of 100 MB arrive intact, and the sender holds one window and two parts of a Blob": (
        """const [file, lead] = [noise(100_000_000), watchLead()];
        const [anna, ben] = await pair();
        await anna.chat.send(new Blob([file]));
        for (let start = 0; start < file.length; start += 50_000) await anna.chat.send(file.subarray(start, start + 50_000));
        await anna.chat.flush();
        const digests = await Promise.all([file, ben.inbox.shift(), new Blob(ben.inbox)].map(digest));
        return [new Set(digests).size, lead().sent <= 1 << 20, lead().read <= 3 << 20];""",
        [1, True, True],
    ),
    "idle channels beside a bot and an observer report no problem": (
        """const [anna, ben] = await pair();
        await Promise.all([join("bot"), join("otto", { role: "observer" }).then((client) => startCall(client))]);
        let offers = 0;
        ben.client.on("transportOffer", ({ from }) => (offers += from === anna.id));
        const bot = await join("second bot");
        await new Promise((done) => bot.on("transportOffer", ({ generation }) => generation > 2 && done()));
        return [offers, anna.events];""",
        [0, ["open ben"]],
    ),
}
RUN = """async () => {
    const result = await (async () => { SCRIPT })();
    return [...result, ...people.splice(0).flatMap(({ problems }) => problems.map(({ message }) => message))];
}"""


@pytest.mark.parametrize(
    "cases",
    [pytest.param(CASES, id="quick"), pytest.param(SLOW_CASES, id="costly", marks=pytest.mark.soak)],
)
async def test_channels_deliver_each_message_or_name_the_cause(
    meeting: Meeting, subtests: pytest.Subtests, cases: Cases
) -> None:
    node, page, room = await meeting.node(), await meeting.page(), ""
    await page.expose_function("tokenFor", lambda identity, grants: node.token(identity, room, **grants))
    for script in SCRIPTS:
        await page.evaluate(script, node.url)
    for number, (name, (script, expected)) in enumerate(cases.items()):
        room = f"room-{number}"
        with subtests.test(name):
            async with asyncio.timeout(TIMEOUT_SECONDS * (1 if cases is CASES else 4)):
                assert await page.evaluate(RUN.replace("SCRIPT", script)) == expected
        await page.evaluate("cleanUp()")


PROGRAM = """
const client = new Palaver("ws://NODE/v1");
await client.join({ room: "anonymous-garden", anonymous: true });
callOf(client).channel("other"); // the next line must get the same call
const [chat, log] = [callOf(client).channel("chat"), []];
chat.on("open", () => log.push("open"));
chat.on("message", ({ data }) => log.push(data));
chat.on("close", ({ reason }) => log.push(reason));
Object.assign(globalThis, { client, chat, log });
"""
IMPORTS = {
    "node": 'import { Palaver } from "http://NODE/palaver.js"; import { callOf } from "http://NODE/palaver-media.js";',
    "bundler": 'import { Palaver, callOf } from "palaver-rtc";',
}


@pytest.mark.parametrize("source", ["node", *for_soak("bundler")])
async def test_channel_of_a_static_page_outlasts_its_node_and_opens_again_after_a_reload(
    meeting: Meeting, tmp_path: Path, source: str
) -> None:
    site = web.Application()
    site.router.add_static("/", tmp_path)
    server = await meeting.enter_context(TestServer(site))
    context = await meeting.enter_context(await meeting.browser.new_context())
    context.set_default_timeout(TIMEOUT_SECONDS * 1000)
    anna, ben = await context.new_page(), await context.new_page()
    (tmp_path / "index.html").write_text('<script type="module" src="page.js"></script>')

    async with running_node(anonymous={"origins": ("http://localhost:*",)}) as node:
        program = (IMPORTS[source] + PROGRAM).replace("NODE", "{}:{}".format(*node.node.gateway_address))
        (tmp_path / "page.js").write_text(program)
        if source == "bundler":
            link_client(tmp_path)
            options = ("--bundle", "--splitting", "--format=esm", "--outdir=.", "--allow-overwrite")
            run(installed(".bin/esbuild"), "page.js", *options, cwd=tmp_path)
            assert "palaver/1" not in (tmp_path / "page.js").read_text()
        for page in anna, ben:
            await page.goto(f"http://localhost:{server.port}/index.html")
        for page in anna, ben:
            await page.wait_for_function("globalThis.chat?.peers.length === 1")
        settings = node.settings
    await anna.wait_for_function("client.state === 'reconnecting'")
    await anna.evaluate("chat.send('without a node').then(() => chat.flush())")

    await meeting.enter_context(running_node(settings))
    for page in anna, ben:
        await page.wait_for_function("client.peers.size === 1 && !client.peers.has(chat.peers[0])")
    await anna.evaluate("chat.send('old id', { to: chat.peers })")
    await anna.evaluate("chat.send('new id', { to: [...client.peers.keys()] }).then(() => chat.flush())")
    assert await ben.evaluate("log") == ["open", "without a node", "old id", "new id"]

    await ben.reload()
    await anna.wait_for_function("log.length === 3")
    await anna.evaluate("chat.send('again').then(() => chat.flush())")
    assert await ben.evaluate("log") == ["open", "again"]
