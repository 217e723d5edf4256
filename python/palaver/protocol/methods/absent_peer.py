"""Params and results of AbsentPeerHandler: peers who have lost their node, but not their peer-to-peer connection."""

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Count, Name, Params, Result, Source, WideName

MAX_ABSENT_PEERS: Final = 100
"""Maximum number of peers in one `keepPeers`."""


class AbsentPeer(Params):
    peer: Name
    identity: WideName
    joined_at: Count


class KeepPeers(Params):
    peers: Annotated[
        list[AbsentPeer],
        Meta(max_length=MAX_ABSENT_PEERS, description="Suspended or lost peers to whom your connection works."),
    ]


class KeepPeersResult(Result):
    kept: Annotated[
        dict[str, list[Source]],
        Meta(description="Peers who may stay in the call, each with the sources that a moderator has muted."),
    ]
    muted: Annotated[list[Source], Meta(description="Your own muted sources. Absent peers do not hear of mutes.")] = []
