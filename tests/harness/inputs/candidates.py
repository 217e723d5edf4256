"""ICE candidates in all formats that WebRTC libraries and applications produce."""

from typing import Any

LINES = [f"candidate:{port} 1 udp 2122194687 127.0.0.1 {port} typ host generation 0" for port in range(4001, 4007)]
FORMS: list[Any] = [
    {"candidate": LINES[0], "sdpMid": "0", "sdpMLineIndex": 0, "usernameFragment": None},
    {"candidate": LINES[1] + "\r\n", "sdpMid": 0},
    {"candidate": LINES[2], "sdpMid": None, "sdpMLineIndex": 0},
    {"candidate": LINES[3]},
    LINES[4],
    f"a={LINES[5]}\n",
]
"""Formats of a candidate in the first media section. Each contains one of LINES."""
ENDS: list[Any] = [None, "", {}, {"candidate": ""}, {"candidate": None}, {"candidate": "", "sdpMid": 0}]
"""Formats that mean end-of-candidates."""
