"""Calls that are closed, recreated or published to twice: no operation hangs and no connection leaks."""

import asyncio

import pytest

from harness.browsers.meeting_page import Meeting
from harness.suite.waiting import TIMEOUT_SECONDS

ROOM = "garden"
# `made` has every connection of the page; `during` runs in the middle of the next offer.
COUNTED = """globalThis.made = [];
    globalThis.RTCPeerConnection = class extends RTCPeerConnection {
        constructor(...given) { super(...given); made.push(this); }
        createOffer(...given) {
            const offer = super.createOffer(...given);
            globalThis.during?.();
            globalThis.during = null;
            return offer;
        }
    };"""
TWO = """async ([url, ...tokens]) => {
    const { Palaver } = await import("/palaver.js");
    Object.assign(globalThis, await import("/palaver-media.js"));
    globalThis.camera = () => {
        const canvas = document.createElement("canvas");
        canvas.getContext("2d"); // without one there is nothing to capture
        return canvas.captureStream(5).getVideoTracks()[0];
    };
    globalThis.until = async (holds) => { while (!holds()) await new Promise((later) => setTimeout(later, 20)); };
    globalThis.isOpen = () => made.filter((pc) => pc.signalingState !== "closed").length;
    [globalThis.anna, globalThis.ben] = tokens.map(() => new Palaver(url));
    await anna.join({ room: "garden", token: tokens[0] });
    await ben.join({ room: "garden", token: tokens[1] });
    globalThis.begin = () => {
        const call = new MediaNodeCall(anna);
        call.start();
        return call;
    };
}"""
# None may return false, or leave a connection open.
CASES = {
    "who closes a call in the middle of an offer is not kept waiting": """async () => {
        const call = begin();
        during = () => call.close();
        await call.publish({ camera: camera() });
    }""",
    "closing a connection while a candidate is being added ends the wait": """async () => {
        const { Transport } = await import("/palaver-call.js");
        const [transport, other] = [new Transport(anna, "one"), new RTCPeerConnection()];
        other.addTransceiver("audio");
        await transport.accept(await other.createOffer());
        const adding = transport.addCandidates(["candidate:1 1 udp 1 127.0.0.1 9 typ host", null]);
        for (const connection of [transport, other]) connection.close();
        await adding;
    }""",
    "a session that is lost in the middle of an offer is sent to again": """async () => {
        const call = begin();
        during = () => anna.emit("snapshot", { fresh: true });
        await call.publish({ camera: camera() });
        await until(() => ben.producers.size === 1);
        call.close();
        await until(() => ben.producers.size === 0);
    }""",
    "another track of a source takes the place of the one before": """async () => {
        const call = begin();
        const first = camera();
        await call.publish({ camera: first });
        await call.publish({ camera: first });
        const [id] = [...ben.producers.keys()];
        await call.publish({ camera: camera() });
        await until(() => ben.producers.size === 1 && !ben.producers.has(id));
        await until(() => call.connections[0].connectionState === "connected"); // not what the node had of the last call
        await call.unpublish("camera");
        await until(() => ben.producers.size === 0);
        call.close();
    }""",
    "a camera that is off and on, or changed and changed back, in one moment is sent": """async () => {
        const call = begin();
        const [one, other] = [camera(), camera()];
        await call.publish({ camera: one });
        const [sender] = call.connections[0].getSenders();
        void call.unpublish("camera");
        await call.publish({ camera: one });
        const isSent = sender.track === one;
        void call.replace("camera", other);
        await call.replace("camera", one);
        const isBack = sender.track === one;
        call.close();
        await until(() => ben.producers.size === 0);
        return isSent && isBack;
    }""",
    "a closed call makes no connection and sends nothing": """async () => {
        const calls = [anna, ben].map((client) => new PeerToPeerCall(client));
        for (const call of calls) call.start();
        await calls[0].publish({ camera: camera() });
        await until(() => calls.every(({ connections: [pc] }) => pc?.connectionState === "connected"));
        const later = setTimeout;
        const waiting = [];
        globalThis.setTimeout = (run, ms) => (ms === 1000 ? waiting.push(run) : later(run, ms));
        for (const { connections: [pc] } of calls) {
            Object.defineProperty(pc, "connectionState", { value: "failed" });
            pc.onconnectionstatechange();
        }
        globalThis.setTimeout = later;
        for (const call of calls) call.close();
        for (const run of waiting) await run();
        await calls[0].publish({ microphone: camera() });
        await until(() => ben.producers.size === 0);
        return waiting.length > 0;
    }""",
    "whoever calls again sees the others, however often": """async () => {
        const other = new MediaNodeCall(ben);
        await other.publish({ camera: camera() });
        for (let times = 0; times < 10; times++) {
            const call = new MediaNodeCall(anna);
            const seen = new Promise((done) => call.on("track", done));
            call.start();
            await seen;
            await until(() => call.connections.every((pc) => pc.connectionState === "connected"));
            call.close();
        }
        other.close();
        await until(() => anna.producers.size === 0);
    }""",
    "more tracks than one connection takes come over several": """async () => {
        const sources = { audio: "microphone", video: "camera" };
        for (let count = 0; count < 35; count++)
            for (const [kind, source] of Object.entries(sources))
                await ben.call("createProducer", { transport: "t", kind, source, paused: true });
        const call = new MediaNodeCall(anna);
        const seen = new Set();
        call.on("track", ({ producer }) => seen.add(producer));
        call.start();
        await until(() => seen.size === 70);
        call.close();
    }""",
    "whoever hangs up may call again, in any order": """async () => {
        const calls = new Map();
        const begin = async (client) => {
            calls.get(client)?.close();
            const ask = client.call;
            const offered = new Promise((done) => {
                client.call = (method, ...given) => {
                    const reply = ask.call(client, method, ...given);
                    if (method === "sdpOffer") reply.catch(() => {}).then(done);
                    return reply;
                };
            });
            calls.set(client, new PeerToPeerCall(client));
            calls.get(client).start();
            await offered;
            client.call = ask;
        };
        const meet = () => until(() => [...calls.values()].every(({ connections: [pc] }) => pc?.connectionState === "connected"));
        for (const [one, other] of [[anna, ben], [ben, anna]]) {
            await begin(one); // and nobody hears it
            await begin(other);
            await meet();
            await begin(one);
            await meet();
            for (const client of [one, other]) calls.get(client).close();
            for (const client of [other, one]) await begin(client);
            await meet();
            for (const client of [one, other]) calls.get(client).close();
        }
    }""",
}


async def test_closed_calls_leave_no_pending_operation_or_open_connection(
    meeting: Meeting, subtests: pytest.Subtests
) -> None:
    node = await meeting.node(limits={"producers_per_peer": 70})
    page = await meeting.page(scripts=[COUNTED])
    await page.evaluate(TWO, [node.url, *(node.token(who, room=ROOM) for who in ("anna", "ben"))])
    for name, case in CASES.items():
        with subtests.test(name):
            async with asyncio.timeout(TIMEOUT_SECONDS):
                assert await page.evaluate(case) is not False
                assert await page.evaluate("isOpen()") == 0
