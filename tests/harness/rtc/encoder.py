"""Encoder that publishes by WHIP, with the muxer of FFmpeg and the options of the command in docs/streaming.md.

The encoder is a process of its own, because the muxer blocks its whole process while it connects.
"""

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from harness.programs.manual import code_blocks

RATE = 25
TONES = (500, 1500)
"""Frequencies of the left and the right audio channel, in Hz. A whole number of periods fits into a frame."""


def write_certificate(folder: Path) -> dict[str, str]:
    """Write a certificate for DTLS and return the muxer's options for it. FFmpeg requires the curve P-256."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "encoder")])
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .sign(key, hashes.SHA256())
    )
    (folder / "certificate.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    (folder / "key.pem").write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
    )
    return {"cert_file": str(folder / "certificate.pem"), "key_file": str(folder / "key.pem")}


def trusting_command(folder: Path) -> list[str]:
    """Return the prefix of a command in which PyAV trusts the authorities in SSL_CERT_FILE.

    FFmpeg's WHIP muxer has no option for authorities, and PyAV's GnuTLS reads one file in /etc, so the command gets its own /etc.
    """
    layer = Path(tempfile.mkdtemp(prefix="etc-", dir=folder))
    (layer / "pki/tls").mkdir(parents=True)
    shutil.copy(os.environ["SSL_CERT_FILE"], layer / "pki/tls/cert.pem")
    script = 'mount -t overlay -o "lowerdir=$0:/etc" overlay /etc && exec "$@"'
    as_root = ["--map-root-user"] if os.geteuid() else []
    return ["unshare", *as_root, "--mount", "sh", "-c", script, str(layer)]


@contextlib.asynccontextmanager
async def encoder(
    url: str, token: str, folder: Path, *, keyframe_interval: int = 0
) -> AsyncIterator[subprocess.Popen[bytes]]:
    """Publish video and audio during the block. At its end, the encoder ends its session.

    `keyframe_interval` replaces the interval of the manual's command, in frames.
    """
    (shown,) = code_blocks("docs/streaming.md", "sh", "FFmpeg")
    words = shlex.split(shown.replace("\\\n", ""))
    assert words[:4] == ["ffmpeg", "-re", "-i", "talk.mp4"]
    options = dict(zip(words[4:-1:2], words[5::2], strict=True))
    if keyframe_interval:
        options["-g"] = str(keyframe_interval)
    command = [sys.executable, "-m", "harness.rtc.encoder", url, token, str(folder), json.dumps(options)]
    if url.startswith("https:"):
        command = [*trusting_command(folder), *command]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    with subprocess.Popen(command, env=environment) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)
            try:
                # In a thread, because this event loop may run the node that must answer the encoder's DELETE.
                await asyncio.to_thread(process.wait, 10)
            except subprocess.TimeoutExpired:
                process.kill()


def publish(url: str, shown: dict[str, str], options: dict[str, str]) -> None:
    """Publish until SIGTERM. `shown` are the options of FFmpeg's command line, and `options` those of the muxer."""
    stopped = False

    def stop(*_: object) -> None:
        nonlocal stopped
        stopped = True

    signal.signal(signal.SIGTERM, stop)
    with av.open(url, "w", format=shown["-f"], options=options) as output:
        encoding = {"profile": shown["-profile:v"], **{name: shown[f"-{name}"] for name in ("preset", "tune", "g")}}
        encoding["sc_threshold"] = "0"  # the changing brightness of the picture must not cause further keyframes
        video: Any = output.add_stream(shown["-c:v"], rate=RATE, options=encoding)
        video.cctx.width, video.cctx.height, video.cctx.pix_fmt = 320, 240, shown["-pix_fmt"]
        layout = {"2": "stereo"}[shown["-ac"]]
        audio: Any = output.add_stream(shown["-c:a"], rate=int(shown["-ar"]), layout=layout)
        started, size = time.monotonic(), 48000 // RATE
        tones = 8000 * np.sin(2 * np.pi * np.outer(np.arange(size) / 48000, TONES))
        samples = tones.astype(np.int16).reshape(1, 2 * size)
        number = 0
        while not stopped:
            picture = av.VideoFrame.from_ndarray(np.full((240, 320, 3), number % 256, np.uint8), format="rgb24")
            picture.pts, picture.time_base = number, Fraction(1, RATE)
            sound = av.AudioFrame.from_ndarray(samples, format="s16", layout="stereo")
            sound.pts, sound.sample_rate, sound.time_base = number * size, 48000, Fraction(1, 48000)
            for stream, frame in ((video, picture), (audio, sound)):
                for packet in stream.encode(frame):
                    output.mux(packet)
            number += 1
            time.sleep(max(0.0, started + number / RATE - time.monotonic()))


if __name__ == "__main__":
    address, token, folder, shown = sys.argv[1:]
    options = {"authorization": token} if token else {}
    publish(address, json.loads(shown), options | write_certificate(Path(folder)))
