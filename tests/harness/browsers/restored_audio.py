"""Count of the audio packets that Chromium has lost and restored from redundant copies (RFC 2198)."""

import asyncio
from typing import Final

from playwright.async_api import Page

from harness.suite.waiting import TIMEOUT_SECONDS

# Each packet holds 20 ms, so the jitter buffer emits more packets than have arrived only if it has restored some. Concealed
# samples would be no measure, because a busy machine also conceals audio that has arrived. The wait continues past `least`
# losses because packets that are still in the buffer count as not restored.
_RESTORED: Final = """async (least) => {
    const read = async () => {
        const reports = await Promise.all(kept.map((pc) => pc.getStats()));
        const all = reports.flatMap((report) => [...report.values()]);
        const audio = all.find(({ type, kind }) => type === "inbound-rtp" && kind === "audio");
        return [audio.packetsLost, audio.jitterBufferEmittedCount / 960 - audio.packetsReceived];
    };
    const before = await read();
    for (;;) {
        await new Promise((done) => setTimeout(done, 100));
        const [lost, restored] = (await read()).map((value, index) => value - before[index]);
        if (lost >= least && restored >= 0.75 * lost) return;
    }
}"""


async def wait_for_restored_audio(listener: Page, losses: int) -> None:
    """Wait until at least `losses` more audio packets are lost, and three quarters of the lost packets have been restored.

    The listener's page needs the script `KEPT`.
    """
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await listener.evaluate(_RESTORED, losses)
