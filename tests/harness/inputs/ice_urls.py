"""Valid and invalid URLs of STUN and TURN servers, for the settings and for browsers."""

RIGHT = (
    "stun:a.example",
    "STUN:a.example:3478",
    "stuns:a.example:5349",
    "stun:[2001:db8::7]:3478",
    "stun:192.0.2.1",
    "turn:a_b.example:3478?transport=udp",
    "turn:a.example?transport=TCP",
    "turns:a.example:5349?transport=tcp",
)

WRONG = {
    "stun://a.example:3478": "stun:a.example:3478",
    "stun:a.example?transport=udp": "stun:a.example",
    "stun:a.example/": "stun:a.example",
    "turn:user@a.example": "turn:a.example",
    "turn:a.example:3478/?transport=udp": "turn:a.example:3478?transport=udp",
    "a.example:3478": "stun:a.example:3478",
    "https://a.example": "stun:a.example",
    "stun:2001:db8::7": None,
    "stun:a.example:0": None,
    "stun:a.example:65536": None,
    "turn:a.example?transport=tls": None,
    "turn:a.example?Transport=udp": None,
    "turn:a b": None,
    "stun:": None,
}
"""Suggested correction by invalid URL, for a list of STUN servers."""
