"""Plain peer with GStreamer's webrtcbin, which by default uses no BUNDLE, and trickles its candidates."""

import itertools
import re
import threading

import gi
from signaling import ROLE, Signaling, fingerprint_of

gi.require_versions({"Gst": "1.0", "GstSdp": "1.0", "GstWebRTC": "1.0"})
from gi.repository import Gst, GstSdp, GstWebRTC  # noqa: E402

PIPELINE = """webrtcbin name=webrtc
    audiotestsrc is-live=true ! opusenc ! rtpopuspay pt={opus} ! webrtc.
    videotestsrc is-live=true horizontal-speed=8 ! vp8enc deadline=1 ! rtpvp8pay pt={vp8} ! webrtc."""
DECODERS = {"audio": "rtpopusdepay ! opusdec", "video": "rtpvp8depay ! vp8dec"}


class Connection:
    def __init__(self, signaling, offer="a=rtpmap:111 opus/ a=rtpmap:96 vp8/"):
        """Start a pipeline that sends with the payload types of an offer, as in GStreamer's example `webrtc_sendrecv.py`."""
        types = {codec: re.search(rf"a=rtpmap:(\d+) {codec}/", offer, re.IGNORECASE)[1] for codec in ("opus", "vp8")}
        self.fingerprint = None
        self._signaling = signaling
        self._pipeline = Gst.parse_launch(PIPELINE.format(**types))
        self._webrtc = self._pipeline.get_by_name("webrtc")
        is_ready = threading.Event()
        self._webrtc.connect("on-negotiation-needed", lambda _: is_ready.set())
        self._webrtc.connect("on-ice-candidate", self._send_candidate)
        self._webrtc.connect("pad-added", self._play)
        self._pipeline.set_state(Gst.State.PLAYING)
        is_ready.wait()

    def close(self):
        self._pipeline.set_state(Gst.State.NULL)

    def describe(self, kind, send):
        """Create an offer or answer, pass its SDP to `send`, and begin to gather candidates."""
        reply = self._run(f"create-{kind}", None)
        description = reply.get_value(kind)
        send(description.sdp.as_text())
        self._run("set-local-description", description)

    def accept(self, kind, sdp):
        self.fingerprint = fingerprint_of(sdp)
        _, message = GstSdp.SDPMessage.new_from_text(sdp)
        self._run("set-remote-description", GstWebRTC.WebRTCSessionDescription.new(kind, message))

    def add_candidates(self, candidates):
        for init in candidates:
            if init and init["candidate"]:
                self._webrtc.emit("add-ice-candidate", init["sdpMLineIndex"], init["candidate"])

    def _run(self, action, argument):
        promise = Gst.Promise.new()
        self._webrtc.emit(action, argument, promise)
        promise.wait()
        reply = promise.get_reply()
        if reply is not None and reply.has_field("error"):
            raise reply.get_value("error")
        return reply and reply.copy()

    def _send_candidate(self, webrtc, index, candidate):
        self._signaling.send("iceCandidate", candidates=[{"candidate": candidate, "sdpMLineIndex": index}])

    def _play(self, webrtc, pad):
        if pad.direction != Gst.PadDirection.SRC:
            return
        kind = pad.props.transceiver.props.kind.value_nick
        player = Gst.parse_bin_from_description(f"{DECODERS[kind]} ! fakesink name=sink signal-handoffs=true", True)
        frames = itertools.count(1)
        player.get_by_name("sink").connect("handoff", lambda *_: next(frames) == 5 and print(kind, flush=True))
        self._pipeline.add(player)
        player.sync_state_with_parent()
        pad.link(player.get_static_pad("sink"))


def main():
    Gst.init(None)
    signaling = Signaling()

    def join_and_offer(sdp):
        """Join only now, because the first offer can take longer than the 2 s after which a page offers by itself."""
        signaling.join()
        signaling.peer, signaling.generation = signaling.joined["peers"][0]["peer"], 1
        signaling.send_offer(sdp)

    connection = None
    if ROLE == "call":
        connection = Connection(signaling)
        connection.describe("offer", join_and_offer)
    else:
        signaling.join()
    while True:
        name, event = signaling.next_event()
        if name == "transportOffer":
            if connection is None or connection.fingerprint != fingerprint_of(event["sdp"]):
                if connection is not None:
                    connection.close()
                connection = Connection(signaling, event["sdp"])
            signaling.follow(event)
            connection.accept(GstWebRTC.WebRTCSDPType.OFFER, event["sdp"])
            connection.describe("answer", lambda sdp: signaling.send("sdpAnswer", sdp=sdp))
        elif name == "transportAnswer" and event["generation"] == signaling.generation:
            connection.accept(GstWebRTC.WebRTCSDPType.ANSWER, event["sdp"])
        elif name == "transportIce":
            connection.add_candidates(event["candidates"])


main()
