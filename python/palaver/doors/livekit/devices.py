"""Browsers and devices that need special treatment. LiveKit's SDKs rely on the server to recognize them."""

import re
from typing import Final

from livekit.protocol.models import ClientInfo

LAST_SAFARI_WITH_VP9: Final = (18, 3)
"""Last version of Safari that LiveKit's server lets publish VP9."""
MAX_USER_AGENT_CHARS: Final = 512
"""Number of characters of a User-Agent header that are examined. The headers of browsers are much shorter."""
START_BITRATE: Final = "x-google-start-bitrate"
"""Codec parameter in an SDP that sets libwebrtc's initial bandwidth estimate."""

_RUST_SDKS: Final = frozenset(map(ClientInfo.SDK.Value, ("RUST", "PYTHON", "NODE", "CPP", "UNITY", "UNREAL", "DOTNET")))
_DESKTOP_SAFARI: Final = re.compile(r"\(Macintosh;.* Version/([0-9.]+) Safari/")


def add_browser(client: ClientInfo, user_agent: str) -> None:
    """Record Firefox or desktop Safari from a User-Agent header, because livekit-client does not name its browser."""
    if client.browser:
        return
    user_agent = user_agent[:MAX_USER_AGENT_CHARS]
    if " Firefox/" in user_agent:  # Firefox for iOS, which uses WebKit, calls itself FxiOS
        client.browser = "Firefox"
        client.os = client.os or next((os for os in ("Android", "Linux") if os in user_agent), "")
    elif safari := _DESKTOP_SAFARI.search(user_agent):
        client.browser, client.browser_version = "Safari", safari[1]


def is_firefox(client: ClientInfo) -> bool:
    return client.browser.lower() in ("firefox", "firefox mobile")


def is_built_on_rust(client: ClientInfo) -> bool:
    """Return whether a client uses the Rust SDK, or one of the SDKs that wrap it."""
    return client.sdk in _RUST_SDKS


def needs_mid_extension(client: ClientInfo) -> bool:
    """Return whether the packets to a client keep the MID header extension, which is hidden from libwebrtc.

    Pion creates no unsignaled streams. Firefox routes an early packet without a MID by its payload type into the section of
    another track. That track is interrupted, and the new track can stay silent for good.
    """
    return client.sdk == ClientInfo.GO or is_firefox(client)


def munges_receiving_sections(client: ClientInfo) -> bool:
    """Return whether a client adds `START_BITRATE` to all video sections of its offer when it starts to publish a video.

    The Rust SDK and the SDKs that are built on it do so, and libwebrtc then recreates the stream of each received video.
    """
    return client.sdk in (ClientInfo.RUST, ClientInfo.PYTHON, ClientInfo.NODE, ClientInfo.CPP, ClientInfo.UNITY)


def broken_encoders(client: ClientInfo) -> frozenset[str]:
    """Return the codecs in which a client must not publish. The devices are those that LiveKit's server restricts."""
    os = client.os.lower()
    if client.browser.lower() == "safari":
        version = tuple(map(int, re.findall(r"[0-9]{1,9}", client.browser_version[:32])))
        return frozenset({"AV1", "VP9"} if version > (*LAST_SAFARI_WITH_VP9, 0) else {"AV1"})
    if is_firefox(client) and os in ("linux", "android"):
        return frozenset({"H264"})
    if os == "android" and client.device_model.lower() == "xiaomi 2201117ti":
        return frozenset({"H264"})
    return frozenset()
