"""Negotiation of a page's peer-to-peer call with pages and plain peers, also when descriptions are lost or unusable."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from harness import browsers
from harness.browsers.meeting_page import Meeting
from harness.suite.waiting import TIMEOUT_SECONDS

PARTICIPANTS = (Path(browsers.__file__).parent / "peer_calls.js").read_text("utf-8")
# In each case, `anna` is a page whose camera is 64 pixels wide. Each case has its script and the expected result.
Cases = dict[str, tuple[str, list[Any]]]
CASES: Cases = {
    "a plain peer sends a screen and then two cameras under its own transport id": (
        """const ben = plainPeer(await join("ben"), anna.id, { transport: "call" });
        for (const width of [96, 80, 112]) ben.pc.addTransceiver(video(width));
        await ben.offer((sdp) => sdp.replace("a=mid:0", "a=content:slides\\r\\n$&"));
        await until(() => anna.view("ben").cameras?.filter(({ track }) => !track.muted).length === 2);
        const cameras = anna.view("ben").cameras.map(({ track }) => track);
        const widths = [...await Promise.all(cameras.map(widthOf)), await anna.sees("ben", "screen"), await ben.sees()];
        const tracks = [...cameras, anna.view("ben").tracks.screen];
        await (await join("mo", { role: "moderator" })).call("mute", { target: { peer: anna.view("ben").peer } });
        await until(() => tracks.every(({ enabled }) => !enabled));
        return widths;""",
        [80, 112, 96, 64],
    ),
    "the cameras go on when two pages share their screens at the same moment": (
        """const client = await join("ben");
        // The side that has answered so far loses the glare.
        const [ben, isAnnaSmaller] = [await startCall(client, 80), anna.id < client.you.peer];
        await ben.sees("anna");
        if (!isAnnaSmaller) {
            anna.call.close();
            Object.assign(anna, await startCall(anna.client, 64));
        }
        await anna.sees("ben");
        await Promise.all([anna.call.publish({ screen: video(96) }), ben.call.publish({ screen: video(112) })]);
        const seen = [[ben, "anna", "screen"], [anna, "ben", "screen"], [ben, "anna"], [anna, "ben"]];
        for (const [index, [person, ...what]] of seen.entries()) seen[index] = await person.sees(...what);
        return [...seen, ...ben.problems];""",
        [96, 112, 64, 80],
    ),
    "an offer without BUNDLE is answered": (
        """const ben = plainPeer(await join("ben"), anna.id, { hasBundle: false });
        for (const track of ["audio", video(80)]) ben.pc.addTransceiver(track);
        await ben.offer();
        return [await anna.sees("ben"), await ben.sees()];""",
        [80, 64],
    ),
    "a newcomer that only answers, and without BUNDLE, is called": (
        """const ben = Object.assign(plainPeer(await join("ben"), anna.id, { hasBundle: false }), { camera: video(80) });
        return [await anna.sees("ben"), await ben.sees()];""",
        [80, 64],
    ),
    "a peer that offers only a data channel gets the camera by a further offer": (
        """const ben = plainPeer(await join("ben"), anna.id);
        ben.pc.createDataChannel("chat");
        await ben.offer();
        return [await ben.sees()];""",
        [64],
    ),
    "an offer that the node has narrowed to nothing is answered": (
        """const [vera, ben] = [await startCall(await join("vera", { canPublish: false })), await join("ben")];
        const { pc, offer } = plainPeer(ben, vera.id);
        pc.createDataChannel("chat");
        await offer();
        await until(() => pc.remoteDescription || vera.problems.length > 0);
        return [/m=application \\d+/.exec(pc.remoteDescription?.sdp)?.[0], ...vera.problems];""",
        ["m=application 0"],
    ),
    "unusable offers and a second transport id are refused with their cause, and the call goes on": (
        """const client = await join("ben");
        const [ben, second] = ["p2p", "second"].map((transport) => plainPeer(client, anna.id, { transport }));
        for (const peer of [ben, second]) peer.pc.addTransceiver(video(80));
        await ben.offer();
        await anna.sees("ben");
        const [connection] = anna.call.connections;
        await ben.offer((sdp) => sdp.replace(/a=ice-pwd:.*/, "a=ice-pwd:x"));
        await second.offer();
        await until(() => ben.rejections.length + second.rejections.length === 2);
        const isKept = anna.call.connections[0] === connection && await anna.sees("ben");
        ben.pc.addTransceiver(video(96));
        await ben.offer();
        await until(() => anna.view("ben").cameras.length === 2);
        const [{ reason, peer, message }, ...others] = anna.problems.splice(0);
        return [reason, peer === client.you.peer, message.includes(ben.rejections[0]), /ICE pwd/i.test(message), others.length,
            second.rejections[0], isKept, await anna.sees("ben")];""",
        ["sdp_rejected", True, True, True, 0, 'there is already a connection with the transport id "p2p"', 80, 96],
    ),
}
SLOW_CASES: Cases = {
    "a screen is shared while its receiver has no socket in a busy room": (
        """const ben = await startCall(await join("ben"), 80);
        const crowd = await Promise.all(["x", "y", "z"].map((name) => join(name)));
        await ben.sees("anna");
        let snapshots = 0;
        ben.client.on("snapshot", ({ fresh }) => (snapshots += !fresh));
        ben.client.isAway = true;
        ben.client.socket.close(4003);
        await anna.call.publish({ screen: video(96) });
        await Promise.all(crowd.flatMap((client) => Array.from({ length: 400 }, (_, x) => client.say(x, { topic: "cursor" }))));
        ben.client.isAway = false;
        dispatchEvent(new Event("pageshow")); // ends the pause before the next attempt
        return [await ben.sees("anna", "screen"), snapshots, ...ben.problems];""",
        [96, 1],
    ),
    "an unusable answer is refused, and the next offer connects": (
        """const ben = Object.assign(plainPeer(await join("ben"), anna.id), { camera: video(80) });
        ben.editAnswer = (sdp) => (ben.rejections.length > 0 ? sdp : sdp.replace(/a=fingerprint:.*\\r\\n/g, ""));
        const camera = await anna.sees("ben");
        return [camera, /fingerprint/.test(ben.rejections), anna.problems.splice(0).map(({ reason }) => reason)];""",
        [80, True, ["sdp_rejected"]],
    ),
    "a lost answer and a lost offer are repeated on the same connection": (
        """const client = await join("ben");
        const { emit } = client;
        const lost = new Set(["transportAnswer"]);
        client.emit = (type, params) => lost.delete(type) || emit.call(client, type, params);
        const ben = await startCall(client, 80);
        await until(() => ben.call.connections.length > 0);
        const connections = ben.call.connections;
        const camera = await ben.sees("anna");
        lost.add("transportOffer");
        await anna.call.publish({ screen: video(96) });
        const screen = await ben.sees("anna", "screen");
        return [camera, screen, lost.size, ben.call.connections[0] === connections[0], ...ben.problems];""",
        [64, 96, 0, True],
    ),
    "a refused screen leaves the cameras running, and is offered again at the next reason": (
        """const client = await join("ben");
        const ben = plainPeer(client, anna.id);
        ben.pc.addTransceiver(video(80));
        await ben.offer((sdp) => sdp.replace("a=mid:0", "a=content:main\\r\\n$&"));
        await anna.sees("ben");
        ben.refusal = "no screens yet";
        await anna.call.publish({ screen: video(96) });
        await until(() => anna.problems.length > 0);
        const result = [anna.problems.pop(), await anna.sees("ben"), await ben.sees()];
        ben.refusal = "";
        await anna.call.publish({});
        const screen = () => ben.pc.getReceivers().filter(({ track }) => !track.muted)[1]?.track;
        await until(screen);
        return [...result, await widthOf(screen()), await anna.sees("ben")];""",
        ["ben cannot use the description of this side: no screens yet", 80, 64, 96, 80],
    ),
    "a connection whose candidates were lost restarts ICE": (
        """const client = await join("ben");
        for (const side of [client, anna.client]) {
            const { emit } = side;
            const isLost = (type, { generation }) => type === "transportIce" && generation === 1;
            side.emit = (type, params) => isLost(type, params) || emit.call(side, type,
                params?.sdp ? { ...params, sdp: params.sdp.replace(/a=candidate.*\\r\\n/g, "") } : params);
        }
        const ben = await startCall(client, 80);
        return [await ben.sees("anna"), await anna.sees("ben"), anna.problems.splice(0).map(({ reason }) => reason)];""",
        [64, 80, ["media_blocked"]],
    ),
}
RUN = """async () => {
    const anna = await startCall(await join("anna"), 64);
    const result = await (async () => { SCRIPT })();
    return [...result, ...anna.problems].map((value) => (value instanceof Error ? value.message : value));
}"""


@pytest.mark.parametrize(
    "cases",
    [pytest.param(CASES, id="quick"), pytest.param(SLOW_CASES, id="costly", marks=pytest.mark.soak)],
)
async def test_page_connects_with_all_tracks_or_names_the_cause(
    meeting: Meeting, subtests: pytest.Subtests, cases: Cases
) -> None:
    node, page, room = await meeting.node(), await meeting.page(), ""
    await page.expose_function("tokenFor", lambda identity, grants: node.token(identity, room, **grants))
    await page.evaluate(PARTICIPANTS, node.url)
    for number, (name, (script, expected)) in enumerate(cases.items()):
        room = f"room-{number}"
        with subtests.test(name):
            async with asyncio.timeout(TIMEOUT_SECONDS):
                assert await page.evaluate(RUN.replace("SCRIPT", script)) == expected
        await page.evaluate("cleanUp()")
