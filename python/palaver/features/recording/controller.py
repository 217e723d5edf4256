"""Start and stop of server-side recordings."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from msgspec.structs import replace

from palaver.features.recording.state import (
    SAVED_NAME,
    RecordingState,
    SavedRecording,
    make_recording_id,
    recorders_of,
    requested_id,
)
from palaver.protocol.egress_webhooks import NO_SECRET, NOT_ALLOWED, is_allowed, signing_secret
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.room_admin import (
    KickUser,
)
from palaver.protocol.mixes import (
    LONGEST_IMAGE_ENDING,
    Channels,
    EgressOptions,
    Format,
    LayoutOrNone,
    Mix,
    Mp4Options,
    default_file,
    encoding_problem,
    file_problem,
    format_of,
)
from palaver.protocol.object_store import PART_SUFFIX_BYTES, S3Store, key_problem, store_problem
from palaver.records.content_store import ContentStore
from palaver.records.write_queue import Deferred
from palaver.rooms.room import Room
from palaver.rooms.rule_values import RECORDING
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.administration import OPERATOR, ModerationService, Principal

RECORDING_RETRY_MS: Final = 5000
"""Retry delay for a recording that a node has no capacity for, in milliseconds. The node's load changes no faster."""


class RecordingBackend(NamedTuple):
    """Functions through which rooms reach a node's recorders. Those that return a reason return an empty string for none."""

    why_no_recording: Callable[[], str] = lambda: ""
    check_capacity: Callable[[], str] = lambda: ""
    """Function that returns why the node has no capacity for another recording."""
    why_no_upload: Callable[[], str] = lambda: ""
    begin: Callable[[Mix], None] = lambda mix: None
    wait_until_stored: Callable[[str], Deferred[None]] = lambda id: None
    """Function that waits until the recording with an id is on the disk. The reply to `start` must follow this wait."""


NO_BACKEND: Final = RecordingBackend()


@dataclass(eq=False, repr=False)
class RecordingController:
    """Start and stop of server-side recordings, for moderators and the admin API."""

    administration: ModerationService
    settings: LiveSettings
    wall: Callable[[], float]
    sessions: SessionManager
    content: ContentStore
    backend: RecordingBackend = NO_BACKEND

    def use(self, backend: RecordingBackend) -> None:
        """Record with the node's recorders, which need this controller first."""
        self.backend = backend

    def start(
        self,
        room: Room,
        layout: LayoutOrNone | None = None,
        mp4: Mp4Options | None = None,
        store: S3Store | None = None,
        *,
        format: Format | None = None,
        channels: Channels = "mixed",
        labels: bool = True,
        key: str = "",
        egress: EgressOptions | None = None,
        actor: Principal = OPERATOR,
    ) -> bool:
        """Start to record a room, and return False if it is recorded already.

        The other arguments describe the mix that is made afterwards. `key` names the mix in a store, in place of `mp4.file`.
        Raise ProtocolError invalid_params, conflict or unavailable.
        """
        has_options = bool(mp4 or format or channels != "mixed" or not labels)
        has_store = store is not None or bool(self.settings.recording.s3_bucket)
        mp4 = mp4 or Mp4Options()
        if key and not (has_store or mp4.file):  # the local file is the only result, so it must have the requested name
            mp4 = replace(mp4, file=key)
        format = format or format_of(mp4.file)
        layout = layout or (self.settings.recording.mix if format == "mp4" else "audio")
        if has_options:
            _check_mix_options(format, layout, mp4, channels)
        if not self.settings.recording.folder:
            raise ProtocolError(
                "unavailable", "recording is disabled on this node: recording.folder is not set", retry="never"
            )
        if store is not None and (
            problem := store_problem(store, self.settings.recording) or self.backend.why_no_upload()
        ):
            raise ProtocolError("invalid_params", problem, path="$.s3")
        _check_webhooks(egress or EgressOptions(), self.settings)
        if room.call == "p2p":
            raise ProtocolError(
                "conflict", "a peer-to-peer call cannot be recorded, because its media do not pass through the node"
            )
        if requested_id(room) or recorders_of(room):
            return False
        if reason := self.backend.why_no_recording():
            raise ProtocolError("unavailable", f"the node cannot record right now: {reason}", retry="never")
        now = self.wall()
        id = make_recording_id(room.id, now, self.sessions.new_id("")[-6:])
        if format != format_of(mp4.file):
            mp4 = replace(mp4, file=f"{id}/{default_file(format)}")
        status = Mix(id, room.id, room.log.epoch, layout, mp4, "starting", now, now, channels=channels, labels=labels)
        status.key, status.has_store, status.egress = key, has_store, egress
        if has_store:
            _check_object_keys(status, store, self.settings.recording.s3_prefix)
        else:
            _check_image_files(status)
        if reason := self.backend.check_capacity():
            raise ProtocolError("unavailable", f"{reason}: try again later", after_ms=RECORDING_RETRY_MS)
        room.part(RecordingState).request(id, status, store)
        room.decide({RECORDING: id}, actor.identity, by=None)
        self.backend.begin(status)
        return True

    def interrupted_id(self, room: str) -> str:
        """Return the id of the recording that continues if a closed room reopens, or an empty string."""
        saved = SavedRecording.find(self.content.find(room).parts)
        return "" if saved is None else saved.status.id

    def stop_interrupted(self, room: str) -> None:
        self.content.drop_part(room, SAVED_NAME)

    def stop(self, room: Room, actor: Principal) -> bool:
        """Remove all recorders from the room, which finalizes their files. Return False if nobody records the room."""
        has_changed = bool(requested_id(room) or recorders_of(room))
        if has_changed:
            room.part(RecordingState).request("")
        room.decide({RECORDING: None}, actor.identity, by=None)
        for peer in sorted(recorders_of(room)):
            self.administration.kick(room, KickUser(peer, reason="stopped"), actor)
        return has_changed


def _check_mix_options(format: Format, layout: LayoutOrNone, mp4: Mp4Options, channels: Channels) -> None:
    """Raise ProtocolError invalid_params if the options of a recording's mix cannot take effect."""
    if layout == "none":
        raise ProtocolError("invalid_params", "mp4, format, channels and labels need a layout in mix", path="$.mix")
    if conflict := encoding_problem(format, layout, mp4, channels):
        raise ProtocolError("invalid_params", conflict[1], path=f"$.{conflict[0]}")
    if mp4.file and format_of(mp4.file) != format:
        raise ProtocolError("invalid_params", f"the file must end in .{format}", path="$.mp4.file")
    if mp4.file and (problem := file_problem(mp4.file)):
        raise ProtocolError("invalid_params", f"the file {problem}", path="$.mp4.file")


def _check_webhooks(egress: EgressOptions, settings: LiveSettings) -> None:
    """Raise ProtocolError invalid_params if this node must not send a webhook of an egress, or cannot sign it."""
    for webhook in egress.webhooks:
        if not is_allowed(webhook.url, settings.tree.webhooks.egress_allowed_urls):
            raise ProtocolError("invalid_params", NOT_ALLOWED)
        if not signing_secret(settings.auth, webhook.signing_key or settings.tree.webhooks.key):
            raise ProtocolError("invalid_params", NO_SECRET)


def _check_image_files(mix: Mix) -> None:
    """Raise ProtocolError invalid_params if the images of a recording cannot have their names on the disk."""
    for output in mix.image_outputs:
        if problem := file_problem(f"{output.file}{'x' * PART_SUFFIX_BYTES}{LONGEST_IMAGE_ENDING}.mp4"):
            raise ProtocolError("invalid_params", f"without a store, filename_prefix with its suffixes {problem}")


def _check_object_keys(mix: Mix, requested: S3Store | None, configured_prefix: str) -> None:
    """Raise ProtocolError invalid_params if a key of a recording's files would be too long for its store."""
    prefix = "" if requested else configured_prefix
    longest_participant_key = f"{mix.id}/{'x' * 255}"  # file systems allow names of 255 bytes
    image_keys = (output.key + LONGEST_IMAGE_ENDING for output in mix.image_outputs)
    for key in (mix.object_key, longest_participant_key, *image_keys):
        if problem := key_problem(prefix + key):
            raise ProtocolError("invalid_params", f"with recording.s3_prefix, {problem}" if prefix else problem)
