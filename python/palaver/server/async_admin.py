"""Client for the admin API on asyncio. `make docs` derives admin.py from this file, by removing `async` and `await`."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import ssl
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Unpack, cast
from urllib.parse import urlencode

from palaver.base.text.shared_secrets import normalize_secret
from palaver.base.token_issuing import encode_json, id_to_text
from palaver.server.async_transport import AsyncTransport
from palaver.server.encoding import decode_response, peer_path, room_path, to_fields, to_query, to_segment
from palaver.server.errors import AdminUnreachable, PartialListWarning
from palaver.server.transport import side_port

if TYPE_CHECKING:
    from uuid import UUID

    from palaver.server import types


class AsyncAdmin:
    """Client for the admin API of a node, which covers the whole cluster. `AsyncAdmin` is for asyncio, and `Admin` blocks.

    `url` is that of the node's HTTP port, and `token` is `http.admin_token`. `timeout` is in seconds. `trust` is an optional
    TLS context for the certificate. Operations raise AdminError, or AdminUnreachable if no node answers.

    Keywords may be in snake_case or camelCase, identities and rooms may be integers or UUIDs, durations may be timedeltas, and
    times may be datetimes with a time zone.
    """

    def __init__(self, url: str, token: str, timeout: float = 10.0, trust: ssl.SSLContext | None = None) -> None:
        self._url = side_port(url)
        self._token = normalize_secret(token)
        self._transport = AsyncTransport(timeout, trust)

    async def call(self, method: str, path: str, body: Mapping[str, Any] | None = None, **query: Any) -> dict[str, Any]:
        """Send any request of docs/admin.md and return the response. `path` can begin with `/v1/`."""
        path = f"/v1/{path.removeprefix('/').removeprefix('v1/')}"
        status, content = await self._send(method, path, to_query(query), None if body is None else encode_json(body))
        return decode_response(self._url, status, content)

    async def rooms(self) -> list[types.RoomView]:
        """Return the rooms of the cluster. Raise PartialListWarning if a silent node's part is missing."""
        return await self._get_all_pages("rooms", "rooms", {"cluster": "true"})

    async def participants(self, room: str | int | UUID) -> list[types.ParticipantView]:
        return await self._get_all_pages(f"{room_path(room)}/participants", "participants", {})

    async def kick(self, room: str | int | UUID, **options: Unpack[types.KickOptions]) -> types.KickUserResult:
        """Remove a participant by `peer` or `identity`. `ban={"scope": "room", "ttl_s": 600}` prevents a new join."""
        return cast("types.KickUserResult", await self.call("POST", f"{room_path(room)}/kick", to_fields(options)))

    async def move(
        self, room: str | int | UUID, peer: str, destination: str | int | UUID, token: str | None = None
    ) -> types.MoveResult:
        """Move a participant to another room. `token` is for the destination; by default the node signs one."""
        body = {"room": id_to_text(destination), "token": token}
        return cast("types.MoveResult", await self.call("POST", f"{peer_path(room, peer)}/move", body))

    async def assign(self, room: str | int | UUID, peer: str, **producers: Unpack[types.AssignOptions]) -> types.Empty:
        """Tell a participant's client to receive the producers in `subscribe`, and not those in `unsubscribe`."""
        path = f"{peer_path(room, peer)}/subscriptions"
        return cast("types.Empty", await self.call("POST", path, to_fields(producers)))

    async def bans(self) -> list[types.BanView]:
        """Return the bans of the cluster."""
        return await self._get_all_pages("bans", "bans", {})

    async def ban(self, identity: str | int | UUID, **options: Unpack[types.BanOptions]) -> types.BanResult:
        """Ban an identity from one `room` or from all rooms, for `ttl_s` or permanently, and end the affected sessions."""
        body = to_fields({"identity": identity, **options})
        return cast("types.BanResult", await self.call("POST", "bans", body))

    async def unban(self, identity: str | int | UUID, room: str | int | UUID = "") -> int:
        """Lift an identity's bans from `room`, or its cluster-wide bans if `room` is empty. Return the number of lifted bans."""
        wanted = (id_to_text(identity), id_to_text(room))
        bans = [ban for ban in await self.bans() if (ban["identity"], ban.get("room") or "") == wanted]
        for ban in bans:
            await self.call("DELETE", f"bans/{to_segment(ban['id'])}")
        return len(bans)

    async def mute(self, room: str | int | UUID, **target: Unpack[types.MuteOptions]) -> types.MuteResult:
        """Mute a `peer`, a `producer`, or everybody with `all_except=[]`. `source="microphone"` mutes only this source."""
        body = {"target": to_fields(target)}
        return cast("types.MuteResult", await self.call("POST", f"{room_path(room)}/mute", body))

    async def unmute(self, room: str | int | UUID, **target: Unpack[types.MuteOptions]) -> types.MuteResult:
        body = {"target": to_fields(target)}
        return cast("types.MuteResult", await self.call("POST", f"{room_path(room)}/unmute", body))

    async def lock(self, room: str | int | UUID, **options: Unpack[types.LockOptions]) -> types.RoomVersionResult:
        path = f"{room_path(room)}/lock"
        return cast("types.RoomVersionResult", await self.call("POST", path, to_fields(options)))

    async def unlock(self, room: str | int | UUID) -> types.RoomVersionResult:
        return cast("types.RoomVersionResult", await self.call("POST", f"{room_path(room)}/unlock", {}))

    async def invite(self, room: str | int | UUID, **options: Unpack[types.InviteOptions]) -> types.Invitation:
        """Create an invitation and return it with its `code` for guests. Options: `role`, `ttl_s`, `uses`, `knock`, `name`."""
        path = f"{room_path(room)}/invitations"
        return cast("types.Invitation", await self.call("POST", path, to_fields(options)))

    async def invitations(self, room: str | int | UUID) -> list[types.Invitation]:
        return await self._get_all_pages(f"{room_path(room)}/invitations", "invitations", {})

    async def revoke(self, room: str | int | UUID, invitation: str) -> types.RevokeInvitationResult:
        """Revoke the invitation with this `id`. Its guests stay, at most as participants."""
        path = f"{room_path(room)}/invitations/{to_segment(invitation)}"
        return cast("types.RevokeInvitationResult", await self.call("DELETE", path))

    async def prepare(self, room: str | int | UUID, **options: Unpack[types.PrepareOptions]) -> types.PreparedRoomView:
        """Prepare a room with the fields of `update`, and `lock`, `call`, `opens_at`, `ends_at` or `empty_s`.

        The room persists over restarts. `update` changes it, `close` ends it.
        """
        body = {"id": id_to_text(room), **to_fields(options)}
        return cast("types.PreparedRoomView", await self.call("POST", "rooms", body))

    async def update(self, room: str | int | UUID, **changes: Unpack[types.UpdateOptions]) -> types.RoomVersionResult:
        """Change a room's `attributes` and options such as `max_peers`, `listed_peers` and `chat`, or what `prepare` has set."""
        return cast("types.RoomVersionResult", await self.call("PATCH", room_path(room), to_fields(changes)))

    async def close(self, room: str | int | UUID) -> types.CloseRoomResult:
        """Close a room and disconnect all participants."""
        return cast("types.CloseRoomResult", await self.call("DELETE", room_path(room)))

    async def start_recording(
        self, room: str | int | UUID, **options: Unpack[types.RecordingOptions]
    ) -> types.StartRecordingResult:
        """Start recording a room. `mix="grid"`, `"speaker"` or `"audio"` also gives one file.

        `format` (`"mp4"`, `"ogg"` or `"mp3"`), `channels`, `labels` and `mp4` describe that file.
        """
        path = f"{room_path(room)}/recording"
        return cast("types.StartRecordingResult", await self.call("POST", path, to_fields(options)))

    async def stop_recording(self, room: str | int | UUID) -> types.ChangedFlagResult:
        return cast("types.ChangedFlagResult", await self.call("DELETE", f"{room_path(room)}/recording"))

    async def retry_recording(
        self, id: str, **options: Unpack[types.RetryRecordingOptions]
    ) -> types.RetryRecordingResult:
        """Repeat the failed mixes and uploads of a finished recording. `s3` replaces its store and the credentials."""
        path = f"recordings/{to_segment(id)}/retry"
        return cast("types.RetryRecordingResult", await self.call("POST", path, to_fields(options)))

    async def delete_recording(self, id: str) -> types.DeleteRecordingResult:
        """Delete a finished recording at all nodes, and its uploaded objects. `remaining` names any that are left."""
        return cast("types.DeleteRecordingResult", await self.call("DELETE", f"recordings/{to_segment(id)}"))

    async def mixes(self, **filters: Unpack[types.MixFilters]) -> list[types.Mix]:
        """Return the status of the recordings' mixes at all nodes, oldest first. Filters: `room`, `id`, `unmixed`.

        Raise PartialListWarning if a silent node's part is missing.
        """
        return await self._get_all_pages("mixes", "mixes", {"cluster": "true", **to_fields(filters)})

    async def relay_clients(self, **filters: Unpack[types.RelayClientFilters]) -> list[types.RelayClientView]:
        """Return the PeerJS and y-webrtc clients of all nodes. Filters: `door`, `search`.

        Raise PartialListWarning if a silent node's part is missing.
        """
        return await self._get_all_pages("relay-clients", "clients", {"cluster": "true", **to_fields(filters)})

    async def _get_all_pages(self, path: str, field: str, query: dict[str, Any]) -> list[Any]:
        items: list[Any] = []
        silent: dict[str, types.NodeRef] = {}
        while True:
            page = await self.call("GET", path, **query)
            items += page[field]
            if not page.get("takenOver"):
                silent |= {node["id"]: node for node in page.get("silent", ())}
            if not page.get("cursor"):
                break
            query = query | {"cursor": page["cursor"]}
        if silent:
            raise PartialListWarning(field, items, [*silent.values()])
        return items

    async def _send(self, method: str, path: str, query: dict[str, str], body: bytes | None) -> tuple[int, bytes]:
        """Send one request, and return the status and the body of the response. No other method does any I/O.

        `path` begins with `/v1/` and has quoted segments. `body` is JSON.
        """
        url = f"{self._url}{path}{'?' if query else ''}{urlencode(query)}"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        try:
            return await self._transport.send(method, url, headers, body)
        except OSError as error:
            raise AdminUnreachable(self._url, error) from error
