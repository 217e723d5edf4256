"""A steady tone as the microphone of a meeting page, and the pauses that another page hears in it."""

from typing import Final

from harness.browsers.browser import Participant

# A steady tone as the microphone, and no camera.
TONE: Final = """navigator.mediaDevices.getUserMedia = async ({ audio }) => {
    if (!audio) throw new DOMException("none", "NotFoundError");
    const context = new AudioContext();
    const [tone, microphone] = [context.createOscillator(), context.createMediaStreamDestination()];
    tone.connect(microphone);
    tone.start();
    return microphone.stream;
};"""
# Listens to the audio track that the tile of a participant has at each moment. `heard` has the times of sound, in ms.
_LISTEN: Final = """(identity) => {
    const context = new AudioContext();
    const analyser = Object.assign(context.createAnalyser(), { fftSize: 256 });
    const samples = new Float32Array(analyser.fftSize);
    let playing, source;
    globalThis.heard = [];
    setInterval(() => {
        const track = document.querySelector(`.tile[data-identity=${identity}] video`)?.srcObject?.getAudioTracks()[0];
        if (track !== playing) {
            source?.disconnect();
            source = track && context.createMediaStreamSource(new MediaStream([track]));
            source?.connect(analyser);
        }
        playing = track;
        analyser.getFloatTimeDomainData(samples);
        if (track && samples.some((value) => Math.abs(value) > 0.05)) heard.push(performance.now());
    }, 10);
}"""
_LONGEST_PAUSE: Final = "Math.max(...heard.slice(1).map((at, index) => at - heard[index])) / 1000"


async def listen(listener: Participant, speaker: str) -> None:
    """Start to record when the listener hears the speaker, and wait for the first second of sound."""
    await listener.page.evaluate(_LISTEN, speaker)
    await wait_for_sound(listener)


async def wait_for_sound(listener: Participant) -> None:
    """Wait for a further second of sound."""
    count = await listener.page.evaluate("heard.length")
    await listener.page.wait_for_function(f"() => heard.length > {count + 100}", polling=100)


async def longest_pause(listener: Participant) -> float:
    """Return the longest time without sound since the previous call, in seconds."""
    return float(await listener.page.evaluate(f"[{_LONGEST_PAUSE}, heard = heard.slice(-1)][0]"))
