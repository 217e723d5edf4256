"""Channels of a client, and their links in its peer-to-peer calls."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aiortc import RTCDataChannel

from palaver.client.channel import Channel
from palaver.client.channel_link import PROTOCOL, ChannelLink
from palaver.client.errors import ChannelError
from palaver.client.events import Event
from palaver.client.media_context import MediaContext
from palaver.client.peer_call import PeerCall

MAX_CHANNELS: Final = 256
"""Maximum number of a client's channels, and of a peer's channels whose names the program has not asked for."""
MAX_NAME_BYTES: Final = 255
"""Maximum length of a name in UTF-8, in bytes."""
CALL_DELAY_SECONDS: Final = 2.0
"""Time after a join or a hang-up in which the peer can call first, in seconds."""
CLOSE_SECONDS: Final = 1.0
"""Time that a leaving client gives its last acknowledgements, which the news of its leave could overtake, in seconds."""


class Channels:
    """Open channels by name. Calls all peers while there is a channel, and links each channel to each call."""

    def __init__(self, media: MediaContext, connect: Callable[[str], None]) -> None:
        """`connect` starts a call with a peer, unless there is one."""
        self.open: dict[str, Channel] = {}
        self._media, self._connect = media, connect
        self._links: dict[PeerCall, dict[str, ChannelLink]] = {}
        client = media.client
        self._remove_listeners = [
            client.on("peerJoined", lambda event: self._call_later(event["peer"])),
            client.on("rejoined", self._on_rejoined),
            *(client.on(name, self._on_grants) for name in ("peerRole", "youRole")),
        ]

    def create(self, name: str, *, reliable: bool, max_message_bytes: int) -> Channel:
        """Open a channel to all peers. Raise ChannelError or ValueError."""
        if not self._remove_listeners or self._media.client.state == "closed":
            raise ChannelError("closed", "the client has left")
        if self._media.client.room.call != "p2p":
            raise ChannelError("wrong_state", 'channels need a peer-to-peer room: create it with call="p2p"')
        if not 0 < len(name.encode()) <= MAX_NAME_BYTES:
            raise ValueError(f"the name of a channel is a text of 1 to {MAX_NAME_BYTES} bytes")
        if name in self.open and self.open[name].is_closing:
            self.open[name].end()
        if name in self.open:
            raise ChannelError("conflict", f"the client already has the channel {name}")
        if len(self.open) >= MAX_CHANNELS:
            raise ChannelError("limit", f"a client can have at most {MAX_CHANNELS} channels")
        self.open[name] = channel = Channel(self._media, name, reliable=reliable, max_message_bytes=max_message_bytes)
        channel.on_close = partial(self._unlink, channel)
        for call in self._links:
            self._link(channel, call)
        self._call(*self._media.client.room.peers)
        return channel

    def add_call(self, call: PeerCall) -> None:
        self._links[call] = {}
        call.on_data_channel = partial(self._on_data_channel, call)
        call.on_data_change = partial(self._on_data_change, call)
        for channel in self.open.values():
            self._link(channel, call)

    def remove_call(self, call: PeerCall, reason: str) -> None:
        """Close the links of a call that ends, and call again if its peer stays. `reason` is that of `peerLeft`, if any."""
        is_present = call.peer in self._media.client.room.peers
        cause = ChannelError(reason, "the call has ended" if is_present else "the peer has left the room")
        for link in self._links.pop(call, {}).values():
            link.hang_up(cause)
        if is_present:
            self._call_later(call.peer)

    async def drain(self) -> None:
        """Close all channels, and wait until their messages are acknowledged or given up."""
        channels = [*self.open.values()]
        for channel in channels:
            channel.close()
        for channel in channels:
            await channel.ended.wait()
        with suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_SECONDS):
                for link in [link for links in self._links.values() for link in links.values()]:
                    await link.wait_closed()

    def close(self) -> None:
        while self._remove_listeners:
            self._remove_listeners.pop()()
        for channel in [*self.open.values()]:
            channel.end()

    def _link(self, channel: Channel, call: PeerCall) -> None:
        link = self._find_link(call, channel.name)
        if link.channel is not None:  # a listener of `channelClose` has asked for the name again
            link.close(_closed_here())
        link.channel = channel
        link.update()
        call.add_data_section()

    def _unlink(self, channel: Channel) -> None:
        del self.open[channel.name]
        for links in [*self._links.values()]:
            if (link := links[channel.name]).channel is channel:
                link.close(_closed_here())
            if link.channel is channel:
                link.channel = None

    def _find_link(self, call: PeerCall, name: str) -> ChannelLink:
        links = self._links[call]
        if name not in links:
            if len(links) >= len(self.open) + MAX_CHANNELS:
                links = self._links[call] = {name: link for name, link in links.items() if not link.is_unused}
            links[name] = ChannelLink(self._media.client.room, call, name)
        return links[name]

    def _on_data_channel(self, call: PeerCall, remote: RTCDataChannel) -> None:
        if call in self._links and PROTOCOL.fullmatch(remote.protocol):
            link = self._find_link(call, remote.label)
            if link.is_unused and len(self._links[call]) > len(self.open) + MAX_CHANNELS:
                del self._links[call][remote.label]
                remote.close()
            else:
                link.accept(remote)

    def _on_data_change(self, call: PeerCall) -> None:
        for link in [*self._links.get(call, {}).values()]:
            link.update()
            link.confirm_peer()

    def _on_grants(self, event: Event) -> None:
        for call in [call for call in self._links if event.get("peer", call.peer) == call.peer]:
            for link in [*self._links[call].values()]:
                link.update()
            if self.open:
                call.add_data_section()
        self._call(*([event["peer"]] if event.name == "peerRole" else self._media.client.room.peers))

    def _on_rejoined(self, event: Event) -> None:
        # After `PeerCalls` has ended the broken calls.
        asyncio.get_running_loop().call_soon(self._call, *self._media.client.room.peers)

    def _call(self, *peers: str) -> None:
        for peer in peers:
            if self.open and not self._media.client.room.channel_obstacle(peer):
                self._connect(peer)

    def _call_later(self, peer: str) -> None:
        async def call() -> None:
            await asyncio.sleep(CALL_DELAY_SECONDS)
            self._call(peer)

        if self.open:
            self._media.spawn(call(), f"call of {peer} for the channels")


def _closed_here() -> ChannelError:
    return ChannelError("closed", "this side has closed the channel")
