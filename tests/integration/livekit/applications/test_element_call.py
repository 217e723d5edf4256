"""Calls as Element Call (b51a33c) makes them, with the tokens, API calls and webhooks of lk-jwt-service (a375b13)."""

import base64
import hashlib
import json
from datetime import timedelta

import pytest
from livekit import api

from harness.apps.webhook_receiver import webhook_receiver
from harness.browsers.browser import chromium
from harness.livekit.client import HERE, javascript_client
from harness.livekit.server_sdks import ServerRefused, python_server
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed, needs_npm
from harness.suite.waiting import wait_until

ROOM, LOCAL, FOREIGN = (
    base64.b64encode(hashlib.sha256(name).digest()).decode().rstrip("=")
    for name in (b"!call:example.org", b"@ada:example.org", b"@ben:example.net")
)
CLIENT = """
globalThis.createRoom = ({ Room, BaseKeyProvider, AudioPresets }) => {
  const keyProvider = new BaseKeyProvider({ keyringSize: 256 });
  const room = new Room({
    e2ee: { keyProvider, worker: new Worker(URL.createObjectURL(new Blob([workerSource]))) },
    publishDefaults: { red: false, dtx: true, videoCodec: "vp8", simulcast: true, audioPreset: AudioPresets.music },
  });
  globalThis.encrypt = async (identities) => {
    for (const identity of identities) {
      const secret = new TextEncoder().encode(identity);
      const key = await crypto.subtle.importKey("raw", secret, "HKDF", false, ["deriveBits", "deriveKey"]);
      keyProvider.onSetEncryptionKey(key, identity, 0);
    }
    await room.setE2EEEnabled(true);
  };
  globalThis.statusOfJoin = (url, token) => room.connect(url, token).catch(({ status }) => status);
  return room;
};
"""
"""Client with a media key for each participant."""


def token_for(identity: str) -> str:
    grants = api.VideoGrants(room_join=True, room=ROOM, can_update_own_metadata=True)
    token = api.AccessToken(KEY_ID, SECRET).with_identity(identity).with_grants(grants)
    return token.with_ttl(timedelta(hours=1)).to_jwt()


@pytest.mark.soak  # test_livekit_meet.py has an application in CI
@needs_npm
async def test_element_call_admits_foreign_users_only_to_calls_that_a_local_user_has_started() -> None:
    worker = installed("livekit-client/dist/livekit-client.e2ee.worker.js", HERE).read_text("utf-8")
    scripts = f"globalThis.workerSource = {json.dumps(worker)}", CLIENT
    async with (
        webhook_receiver() as service,
        running_node(
            doors={"livekit": True},
            rooms={"auto_create": False},
            webhooks={"urls": (service.url,), "key": KEY_ID, "format": "livekit"},
        ) as node,
        python_server(node) as call,
        chromium() as browser,
        javascript_client(browser, scripts=scripts) as local,
        javascript_client(browser, scripts=scripts) as foreign,
    ):
        url = node.url.removesuffix("/v1")
        # For this status, the page says that only authorized users may start calls.
        assert await foreign.page.evaluate("(join) => statusOfJoin(...join)", [url, token_for(FOREIGN)]) == 404
        assert await call("listRooms") == []

        await call("createRoom", {"name": ROOM, "emptyTimeout": 300, "departureTimeout": 20})
        for client, identity in (local, LOCAL), (foreign, FOREIGN):
            await client.join(url, token_for(identity), adaptiveStream=True, dynacast=True)
            await client.page.evaluate("(identities) => encrypt(identities)", [LOCAL, FOREIGN])
            await client.run("publish")
        await local.receives(FOREIGN, "video", "audio")
        await foreign.receives(LOCAL, "video", "audio")
        assert [track["encryption"] for track in (await call("getParticipant", ROOM, FOREIGN))["tracks"]] == ["GCM"] * 2

        # The service ends a membership in Matrix after the webhook, or when its lookup finds nobody.
        await foreign.run("leave")
        await wait_until(lambda: service.taken[-1]["event"] == "participant_left", "the service learns of the leave")
        room, left = service.taken[-1]["room"], service.taken[-1]["participant"]
        assert (room["name"], left["identity"], left["disconnectReason"]) == (ROOM, FOREIGN, "CLIENT_INITIATED")
        with pytest.raises(ServerRefused, match="not_found"):
            await call("getParticipant", ROOM, FOREIGN)
