"""JSON-RPC connection of the plain peers that are written in Python."""

import itertools
import json
import sys

from websockets.sync.client import connect

URL, ROOM, TOKEN, ROLE = sys.argv[1:5]


class Signaling:
    """Session in the room, with the address of one peer-to-peer connection."""

    def __init__(self):
        self.transport, self.peer, self.generation = "p2p", None, 0
        self._ids = itertools.count(1)

    def join(self):
        self._socket = connect(URL, proxy=None).__enter__()
        self.request("join", room=ROOM, token=TOKEN, call="p2p")
        self.joined = json.loads(self._socket.recv())["result"]
        print("joined", flush=True)

    def request(self, method, **params):
        self._socket.send(json.dumps({"jsonrpc": "2.0", "id": next(self._ids), "method": method, "params": params}))

    def send(self, method, **params):
        """Send a request about the connection's current generation."""
        self.request(method, transport=self.transport, to=self.peer, generation=self.generation, **params)

    def send_offer(self, sdp):
        self.send("sdpOffer", direction="p2p", sdp=sdp)

    def next_event(self):
        """Return the name and params of the next event. Print errors and rejections, which the tests do not expect."""
        while True:
            message = json.loads(self._socket.recv())
            if "error" in message or message.get("method") == "transportRejected":
                print(message, flush=True)
            if "method" in message:
                return message["method"], message["params"]

    def follow(self, offer):
        """Continue with the peer, transport id and generation of an offer."""
        self.transport, self.peer, self.generation = offer["transport"], offer["from"], offer["generation"]


def fingerprint_of(sdp):
    return next(line for line in sdp.splitlines() if line.startswith("a=fingerprint:"))
