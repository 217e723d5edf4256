from urllib.request import Request, urlopen

import gi

gi.require_versions({"Gst": "1.0", "GstSdp": "1.0", "GstWebRTC": "1.0"})
from gi.repository import GLib, Gst, GstSdp, GstWebRTC

URL = "https://call.example.org/whip/CODE"
Gst.init(None)
pipeline = Gst.parse_launch("""webrtcbin name=whip bundle-policy=max-bundle
    audiotestsrc is-live=true ! opusenc ! rtpopuspay pt=111 ! whip.
    videotestsrc is-live=true ! vp8enc deadline=1 ! rtpvp8pay pt=96 picture-id-mode=15-bit ! whip.""")
whip = pipeline.get_by_name("whip")
video = whip.emit("get-transceiver", 1)
video.set_property("do-nack", True)  # without retransmissions, each lost packet freezes the picture


def publish():
    promise = Gst.Promise.new()
    whip.emit("create-offer", None, promise)
    promise.wait()
    reply = promise.get_reply()
    offer = reply.get_value("offer")
    whip.emit("set-local-description", offer, None)
    with urlopen(Request(URL, offer.sdp.as_text().encode(), {"Content-Type": "application/sdp"})) as response:
        _, sdp = GstSdp.SDPMessage.new_from_text(response.read().decode())
    answer = GstWebRTC.WebRTCSessionDescription.new(GstWebRTC.WebRTCSDPType.ANSWER, sdp)
    whip.emit("set-remote-description", answer, None)


whip.connect("on-negotiation-needed", lambda _: GLib.idle_add(publish))
pipeline.set_state(Gst.State.PLAYING)
GLib.MainLoop().run()
