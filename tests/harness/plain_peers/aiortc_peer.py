"""Plain peer with aiortc, which puts all its candidates into the SDP."""

import asyncio
from contextlib import suppress

import numpy as np
from aiortc import AudioStreamTrack, RTCConfiguration, RTCPeerConnection, RTCSessionDescription, VideoStreamTrack
from aiortc.mediastreams import MediaStreamError
from aiortc.sdp import candidate_from_sdp
from signaling import ROLE, Signaling, fingerprint_of


class Tone(AudioStreamTrack):
    async def recv(self):
        frame = await super().recv()
        seconds = (frame.pts + np.arange(frame.samples)) / frame.sample_rate
        frame.planes[0].update((10_000 * np.sin(2 * np.pi * 440 * seconds)).astype(np.int16).tobytes())
        return frame


class Picture(VideoStreamTrack):
    async def recv(self):
        frame = await super().recv()
        frame.planes[0].update(bytes([frame.pts // 1000 % 256]) * frame.planes[0].buffer_size)
        return frame.reformat(320, 240)


async def play(track):
    with suppress(MediaStreamError):
        for _ in range(5):
            await track.recv()
        print(track.kind, flush=True)
        while True:
            await track.recv()


def new_connection():
    connection = RTCPeerConnection(RTCConfiguration(iceServers=[]))  # the default is a public STUN server
    connection.on("track", play)
    connection.addTrack(Tone())
    connection.addTrack(Picture())
    return connection


async def add_candidates(connection, candidates):
    for init in candidates:
        if init and init["candidate"]:
            candidate = candidate_from_sdp(init["candidate"].removeprefix("candidate:"))
            candidate.sdpMid, candidate.sdpMLineIndex = init.get("sdpMid"), init.get("sdpMLineIndex")
            await connection.addIceCandidate(candidate)


async def main():
    signaling, connection = Signaling(), new_connection()
    signaling.join()
    if ROLE == "call":
        signaling.peer, signaling.generation = signaling.joined["peers"][0]["peer"], 1
        await connection.setLocalDescription(await connection.createOffer())
        signaling.send_offer(connection.localDescription.sdp)
    while True:
        name, event = await asyncio.to_thread(signaling.next_event)
        if name == "transportOffer":
            previous = connection.remoteDescription
            is_replaced = previous and fingerprint_of(previous.sdp) != fingerprint_of(event["sdp"])
            if is_replaced or connection.signalingState != "stable":
                await connection.close()
                connection = new_connection()
            signaling.follow(event)
            await connection.setRemoteDescription(RTCSessionDescription(event["sdp"], "offer"))
            await connection.setLocalDescription(await connection.createAnswer())
            signaling.send("sdpAnswer", sdp=connection.localDescription.sdp)
        elif name == "transportAnswer" and event["generation"] == signaling.generation:
            await connection.setRemoteDescription(RTCSessionDescription(event["sdp"], "answer"))
        elif name == "transportIce":
            await add_candidates(connection, event["candidates"])


asyncio.run(main())
