"""All settings of a node, group by group in the order of docs/settings.md, as one validated tree.

The text in an annotation is the description of the setting in the manual.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, Final, Literal
from urllib.parse import urlsplit

from msgspec import Meta, Struct, field

from palaver.base.net.host_and_port import DEFAULT_PORT as DEFAULT_PORT

SECRET: Final = Meta(extra={"secret": True})
"""Annotation for a setting whose value must never be printed."""
Secret = Annotated[str, SECRET]
Port = Annotated[int, Meta(ge=0, le=65535)]
PositiveSeconds = Annotated[float, Meta(gt=0, le=86_400)]
RefreshSeconds = Annotated[float, Meta(ge=1, le=86_400)]
DrainSeconds = Annotated[float, Meta(ge=0, le=86_400)]
LeaveSeconds = Annotated[float, Meta(gt=0, le=300)]
SilenceSeconds = Annotated[float, Meta(ge=2, le=86_400)]
LinkTimeoutSeconds = Annotated[float, Meta(ge=1.5, le=60)]
Leeway = Annotated[float, Meta(ge=0, le=600)]
LifeTime = Annotated[float, Meta(gt=0, le=31_536_000)]
RetentionSeconds = Annotated[int, Meta(ge=-1, le=10 * 31_536_000)]
PingMillis = Annotated[int, Meta(ge=100, le=600_000)]
GraceMillis = Annotated[int, Meta(ge=0, le=3_600_000)]
LagMillis = Annotated[int, Meta(ge=10, le=60_000)]
RoomSeconds = Annotated[float, Meta(ge=0, le=31_536_000)]
AgentName = Annotated[str, Meta(min_length=1, max_length=100)]
FlapMillis = Annotated[int, Meta(ge=0, le=60_000)]
Count = Annotated[int, Meta(ge=1, le=10_000_000)]
Weight = Annotated[int, Meta(ge=0, le=100)]
MAX_WORKERS: Final = 64
Workers = Annotated[int, Meta(ge=1, le=MAX_WORKERS)]
MAX_MEDIA_THREADS: Final = 64
MediaThreads = Annotated[int, Meta(ge=0, le=MAX_MEDIA_THREADS)]
Bytes = Annotated[int, Meta(ge=1, le=1 << 30)]
Volume = Annotated[int, Meta(ge=1, le=1 << 50)]
BitRate = Annotated[int, Meta(ge=0, le=10**13)]
Share = Annotated[float, Meta(ge=0, le=1)]
AskSeconds = Annotated[float, Meta(gt=0, le=60)]
Attempts = Annotated[int, Meta(ge=1, le=5)]
Texts = tuple[str, ...]


class NodeSettings(Struct, frozen=True, forbid_unknown_fields=True):
    name: Annotated[
        str, "Name in replies, logs and metrics. Empty: the name in the node invitation, else the host's."
    ] = ""
    region: Annotated[str, "Region, as free text. Rooms and clients prefer nodes of their own region."] = "local"
    state_dir: Annotated[
        str, "Directory for keys and durable state. Empty: $XDG_STATE_HOME/palaver, else ~/.local/state/palaver."
    ] = ""
    app: Annotated[
        str,
        "Application that runs in the node, as module:name of a palaver.app.App, installed or in the working directory.",
    ] = ""
    domain: Annotated[
        str,
        "Host name of a single public server. Changes the defaults to port 443, ACME, the meeting page, TURN and generated "
        "secrets.",
    ] = ""


SILENT_PINGS: Final = 2.5
"""Number of ping intervals without any data after which a client or a node counts as disconnected."""


class GatewaySettings(Struct, frozen=True, forbid_unknown_fields=True):
    host: Annotated[str, "Address of the WebSocket gateway; 0.0.0.0 or :: for all interfaces."] = "127.0.0.1"
    port: Annotated[Port, "Gateway port; 0 picks and prints one."] = 7880
    path: Annotated[str, "URL path for Palaver's clients. The doors and the health check at / have fixed paths."] = (
        "/v1"
    )
    origins: Annotated[
        Texts,
        "Origins of pages that may connect, as scheme://host[:port]. https://*.example.org matches every subdomain, "
        "http://localhost:* every port, '*' every page. The node's own page and requests without an Origin header always pass.",
    ] = ()
    trusted_proxies: Annotated[
        Texts,
        "Addresses or networks of proxies whose X-Forwarded-For is trusted. List only your own, because they can claim any "
        "client address.",
    ] = ()
    tls_certificate: Annotated[
        str, "PEM file with the certificate chain. Empty: plain ws://, unless acme.domain is set."
    ] = ""
    tls_key: Annotated[str, "PEM file with the unencrypted key that tls_certificate requires."] = ""
    max_message_bytes: Annotated[
        Bytes, "Maximum reassembled message size (close code 1009). Must exceed limits.sdp_bytes."
    ] = 256 * 1024
    max_message_bytes_before_auth: Annotated[
        Bytes, "Maximum message size before authentication, including the token. At most max_message_bytes."
    ] = 4 * 1024
    max_fragments: Annotated[Count, "Maximum fragments per message (close code 1009)."] = 1024
    handshake_seconds: Annotated[
        PositiveSeconds,
        "Time for the TLS and WebSocket handshake, and again for a valid token. Less rejects slow phones; more lets idle sockets "
        "accumulate.",
    ] = 5.0
    ping_ms: Annotated[
        PingMillis,
        "Ping interval. A client is disconnected after 2.5 silent intervals (4003). Short intervals drain phone batteries.",
    ] = 10_000
    max_connections: Annotated[Count, "Maximum open sockets; further handshakes get 503."] = 100_000
    max_half_open: Annotated[Count, "Maximum unfinished handshakes."] = 4096
    max_half_open_per_address: Annotated[Count, "Maximum unfinished handshakes per address, which may be a NAT."] = 512
    max_connections_per_address: Annotated[Count, "Maximum open sockets per address, which may be a NAT."] = 20_000
    outbox_shed_bytes: Annotated[
        Bytes, "Queue size per client above which droppable events are discarded. Must be below outbox_close_bytes."
    ] = 256 * 1024
    outbox_close_bytes: Annotated[
        Bytes,
        "Queue size per client above which it is disconnected (4002). One message larger than outbox_shed_bytes may come on top.",
    ] = 1024 * 1024
    alternatives: Annotated[
        Texts,
        "WebSocket URLs of other nodes for a drain (4001). Each client gets those that fit into about 110 characters, starting "
        "at a different one.",
    ] = ()
    drain_seconds: Annotated[
        DrainSeconds,
        "Default period over which a drain spreads the disconnects, against a reconnect storm. Keep it about 8 s below your "
        "process manager's stop timeout.",
    ] = 2.0
    workers: Annotated[
        Workers,
        "Processes that serve this port, each a node. auto: one per core that affinity and CPU quota allow on Linux, elsewhere "
        "1.",
    ] = 1
    worker_url: Annotated[
        str,
        "URL template of one worker, with {worker} (from 1) and {port}, such as wss://example.org:{port}/v1. Clients whose TLS "
        "connection cannot move (TLS 1.2, for example) are redirected to their room's worker. Empty: their messages may pass "
        "through two workers.",
    ] = ""
    control_frames_per_second: Annotated[Count, "Maximum pings and pongs per client (close code 4013)."] = 50
    url: Annotated[
        str,
        "Public WebSocket URL of this node or its load balancer, where clients of failed nodes reconnect. Empty: the node's "
        "address, if it uses neither TLS nor a proxy.",
    ] = ""
    ipv6_prefix: Annotated[
        Annotated[int, Meta(ge=32, le=128)],
        "Bits of the IPv6 prefix that counts as one address in limits. One host can use a whole /64, and many providers assign a "
        "/56 or /48.",
    ] = 64
    worker_replicas: Annotated[
        bool,
        "Replicate rooms between workers while the cluster has no other node. false makes relays cheaper, not joins, and a "
        "crashed worker's rooms restart empty.",
    ] = True
    url_prefix_for: Annotated[
        Literal["all", "websocket"],
        "What a proxy forwards below the path prefix of gateway.url. websocket: links, WHIP and WHEP get no prefix.",
    ] = "all"

    def url_at(self, place: str) -> str:
        """Return the URL at `host:port` of a gateway without ACME. `Settings.gateway_url_at` covers all gateways."""
        return f"{'wss' if self.tls_certificate else 'ws'}://{place}{self.path}"


class AcmeSettings(Struct, frozen=True, forbid_unknown_fields=True):
    domain: Annotated[
        str,
        "Host name for which the node gets and renews the gateway's TLS certificate. Its port 443 must lead to the gateway. "
        "Setting it accepts the certificate authority's terms.",
    ] = ""
    directory: Annotated[str, "https URL of the certificate authority's ACME directory."] = (
        "https://acme-v02.api.letsencrypt.org/directory"
    )
    email: Annotated[str, "Optional contact address for the certificate authority."] = ""

    @property
    def ascii_domain(self) -> str:
        """Domain as it appears in DNS and in certificates: lower case, with A-labels. Raises UnicodeError for an invalid name."""
        name = self.domain.removesuffix(".")
        if name.isascii():
            return name.lower()
        import idna  # Python's own codec implements IDNA 2003, which turns faß.de into fass.de

        return idna.encode(name, uts46=True).decode()


class HttpSettings(Struct, frozen=True, forbid_unknown_fields=True):
    host: Annotated[
        str,
        "Address of the side port, which serves health, metrics, admin API and meeting page. Do not expose it publicly.",
    ] = "127.0.0.1"
    port: Annotated[Port, "Number of the side port; 0 picks a free one."] = 7881
    demo: Annotated[bool, "Serve the meeting page at / of the gateway and of the side port."] = False
    admin_token: Annotated[
        Secret, "Bearer token of the admin API, of at least 32 bytes. Empty: the API is disabled (404)."
    ] = ""
    tls_certificate: Annotated[
        str,
        "PEM file with the side port's certificate chain. Empty: plain http://. If only this port has one, the meeting page "
        "reaches the gateway through it.",
    ] = ""
    tls_key: Annotated[str, "PEM file with the unencrypted key that tls_certificate requires."] = ""
    frames: Annotated[
        Texts,
        "Origins that may frame the meeting page, such as https://*.example.org, or '*' for all. The frame needs allow=\"camera; "
        'microphone; display-capture".',
    ] = ()


class AuthSettings(Struct, frozen=True, forbid_unknown_fields=True):
    keys: Annotated[
        dict[str, str],
        SECRET,
        "Key id (the token's iss) → HS256 secret of at least 32 bytes (`openssl rand -base64 32`), or PEM public key for EdDSA, "
        "ES256 or RS256.",
    ] = field(default_factory=dict)
    jwks: Annotated[
        Texts,
        "Files or http(s) URLs of JSON Web Key Sets (RFC 7517) with Ed25519, P-256 or RSA keys. A token's kid names its key.",
    ] = ()
    jwks_seconds: Annotated[
        RefreshSeconds,
        "Refresh interval of the key sets; an unknown key also triggers a refresh. A withdrawn key stays valid until a refresh "
        "succeeds.",
    ] = 300.0
    audience: Annotated[str, "Required aud claim. Empty: not checked."] = ""
    leeway_seconds: Annotated[Leeway, "Clock skew tolerated for exp and nbf."] = 60.0
    max_ttl_seconds: Annotated[LifeTime, "Maximum accepted token lifetime."] = 86_400.0
    weak_secrets: Annotated[
        bool, "Accept secrets below 32 bytes, as `palaver dev` does. Other commands refuse this setting."
    ] = False
    token_in_query: Annotated[bool, "Accept ?token=… in the URL, which proxies may log."] = False
    renewal_seconds: Annotated[
        RoomSeconds,
        "How long after its original expiry the node keeps renewing a token that it has not issued itself. 0: unlimited.",
    ] = 2_592_000.0
    ask: Annotated[
        str,
        "http(s) URL at which your application authorizes each join with a valid token, and may change its grants. Empty: the "
        "token decides.",
    ] = ""
    ask_key: Annotated[str, "Id of the secret in auth.keys that signs requests to auth.ask. Required with ask."] = ""
    ask_seconds: Annotated[
        AskSeconds, "Timeout per request to auth.ask. Clients abandon a join after about 15 s in all."
    ] = 3.0
    ask_attempts: Annotated[Attempts, "Maximum requests to auth.ask per join, if it does not answer."] = 2
    ask_away: Annotated[
        Literal["refuse", "admit"],
        "If auth.ask does not answer, `refuse` rejects newcomers, and `admit` relies on their token.",
    ] = "refuse"
    can_update_own_metadata: Annotated[
        bool,
        "Whether guests, and tokens without the grant canUpdateOwnMetadata, may choose a name and attributes that the "
        "application has not set. LiveKit's clients always need the grant.",
    ] = True


class AnonymousSettings(Struct, frozen=True, forbid_unknown_fields=True):
    origins: Annotated[
        Texts,
        "Origins of the pages that may connect without a token, in the syntax of gateway.origins. Any entry also admits all "
        "programs that are not browsers. Empty: every client needs a token.",
    ] = ()
    rooms: Annotated[Texts, "Patterns of the rooms that anonymous clients may enter, in which * matches any text."] = (
        "anonymous-*",
    )
    rooms_per_address: Annotated[
        Count, "Maximum rooms with anonymous clients from one address, which may be a NAT."
    ] = 100
    names_per_address: Annotated[
        Count, "Maximum anonymous participants, PeerJS ids and y-webrtc subscriptions from one address."
    ] = 1000
    messages_per_second: Annotated[
        Count, "Sustained messages from one address. A burst may have those of twenty seconds."
    ] = 500
    message_bytes_per_second: Annotated[
        Bytes, "Sustained size of the messages from one address. A burst may have that of twenty seconds."
    ] = 1024 * 1024
    relayed_bytes_per_hour: Annotated[
        Volume, "Maximum bytes that the built-in TURN server relays from and to one address."
    ] = 1 << 30
    allocations_per_address: Annotated[
        Count,
        "Maximum TURN allocations from one address. A browser needs one for each peer, URL and network interface.",
    ] = 1000


class LimitSettings(Struct, frozen=True, forbid_unknown_fields=True):
    rooms: Annotated[Count, "Maximum open rooms per node."] = 50_000
    sessions: Annotated[Count, "Maximum joined or suspended sessions per node."] = 100_000
    room_participants: Annotated[Count, "Maximum participants per room, without its audience."] = 1000
    producers_per_peer: Annotated[Count, "Maximum producers per participant."] = 20
    consumers_per_peer: Annotated[Count, "Maximum consumers per participant."] = 1000
    transports_per_peer: Annotated[Count, "Maximum peer-to-peer connections per participant, one for each peer."] = 256
    media_transports_per_peer: Annotated[
        Count,
        "Maximum media node transports per participant. Palaver's clients receive 224 tracks by default, and 64 with a value of "
        "3.",
    ] = 8
    sdp_bytes: Annotated[
        Bytes,
        "Maximum SDP size, below gateway.max_message_bytes. A LiveKit client, which cannot add connections, may send eight times "
        "as much.",
    ] = 200 * 1024
    log_events: Annotated[Count, "Events that a room keeps for resumes; a client that missed more gets a snapshot."] = (
        1024
    )
    log_bytes: Annotated[Bytes, "Maximum size of the events kept for resumes."] = 1024 * 1024
    log_seconds: Annotated[
        PositiveSeconds,
        "Minimum time that events are kept for resumes; the maximum is twice as long. Below 2.5 × gateway.ping_ms plus "
        "rooms.grace_ms, some clients get a snapshot. More only costs memory.",
    ] = 60.0
    errors_per_window: Annotated[Count, "Malformed requests and refused tokens that close a connection (4505)."] = 10
    error_window_seconds: Annotated[PositiveSeconds, "Window for errors_per_window."] = 10.0
    requests_per_second: Annotated[
        Count, "Sustained requests per connection, except candidates, statistics and pings."
    ] = 200
    request_burst: Annotated[Count, "Burst size for requests_per_second."] = 1000
    told_bytes_per_second: Annotated[
        Bytes,
        "Sustained rate at which one identity may broadcast attributes, labels and reasons. Slow recipients cannot read more "
        "than the default, 2 Mbit/s.",
    ] = 256 * 1024
    told_burst_bytes: Annotated[
        Bytes,
        "Burst size for told_bytes_per_second. Keep it below half of gateway.outbox_close_bytes, because one sender can queue "
        "twice this size.",
    ] = 384 * 1024
    received_bytes_per_second: Annotated[
        Bytes,
        "Sustained rate at which one identity may send messages above 4 KiB (close code 4013). A LiveKit client's SDP is paced "
        "to at most half of this rate, so lower values delay tracks in large meetings.",
    ] = 1024 * 1024
    received_burst_bytes: Annotated[
        Bytes, "Burst size for received_bytes_per_second. At least gateway.max_message_bytes."
    ] = 4 * 1024 * 1024
    stats_per_second: Annotated[
        Count, "Sustained quality reports, statistics and traces per connection. Bursts may be five times as large."
    ] = 20
    stats_bytes_per_peer: Annotated[
        Bytes,
        "Memory for one participant's statistics. Five minutes at one sample a second take about 40 KiB per producer or "
        "consumer.",
    ] = 2 * 1024 * 1024
    candidates_per_second: Annotated[Count, "Sustained iceCandidate messages per connection."] = 1000
    candidate_burst: Annotated[Count, "Burst size for candidates_per_second."] = 5000
    identity_factor: Annotated[Count, "Rate limit per identity, as a multiple of one connection's limit."] = 8
    address_factor: Annotated[
        Count, "Rate limit per address, which may be a NAT, as a multiple of one connection's limit."
    ] = 500
    remembered_callers: Annotated[
        Count,
        "Disconnected identities, and addresses, whose rate limits are remembered, at about 0.5 KiB each. With too few, cycling "
        "through addresses resets a client's limits.",
    ] = 50_000
    rulings: Annotated[
        Count,
        "Maximum bans and revocations per node, one per identity and room; more are refused. Each takes about 0.5 KiB of memory "
        "and disk.",
    ] = 100_000
    rulings_per_room: Annotated[Count, "Maximum bans and revocations per room. At most limits.rulings."] = 10_000
    requests_before_auth: Annotated[Count, "Maximum requests before authentication (close code 4505)."] = 16
    shed_lag_ms: Annotated[
        LagMillis,
        "Event loop lag, averaged over a second, above which statistics and traces are refused; above twice that, quality "
        "reports too, but never signaling. Lag above 200 ms slows call setup.",
    ] = 200
    kept_messages: Annotated[Count, "Messages with `keep` that a room stores per topic."] = 100
    kept_bytes: Annotated[
        Bytes, "Maximum size of a room's stored messages, which every newcomer receives. The oldest go first."
    ] = 64 * 1024
    prepared: Annotated[
        Count,
        "Maximum prepared rooms and invitations together; more are refused. Each takes about 1 KiB plus its content, in memory "
        "and on disk. A node also keeps as many ended records of each kind, such as deleted rooms or ends of sessions.",
    ] = 100_000


class RoomSettings(Struct, frozen=True, forbid_unknown_fields=True):
    grace_ms: Annotated[
        GraceMillis,
        "How long a disconnected session stays visible and can be resumed. Up to 60 s longer while a node is too busy for "
        "resumes.",
    ] = 10_000
    flap_ms: Annotated[FlapMillis, "Connection losses shorter than this are not announced. At most grace_ms."] = 2_000
    empty_seconds: Annotated[RoomSeconds, "How long an empty room stays open, with its lock and mutes."] = 0.0
    max_seconds: Annotated[RoomSeconds, "Maximum room lifetime (close code 4506). 0: unlimited."] = 0.0
    partition: Annotated[
        Literal["serve", "refuse"],
        "Whether a node without a majority keeps serving its rooms, or answers `unavailable` so that they stay open on one side "
        "only. With serve, a minority of three or more machines admits no newcomers to running calls. Must match on all nodes.",
    ] = "serve"
    call: Annotated[
        Literal["node", "p2p"],
        "Default kind of call: through the media node (SFU), or peer to peer for small groups. Without a recent media node, the "
        "default is p2p.",
    ] = "node"
    agents: Annotated[
        Annotated[tuple[AgentName, ...], Meta(max_length=32)], "Names of the agents that join every room."
    ] = ()
    listed_peers: Annotated[
        Annotated[int, Meta(ge=0, le=10_000_000)],
        "Listed participants beyond which newcomers join the audience, unless the room has `listedPeers`. 0: everybody is "
        "listed.",
    ] = 0
    departure_seconds: Annotated[
        RoomSeconds,
        "How long a room keeps its rules and messages for a page that reloads. Rooms that LiveKit's clients or API open stay "
        "open for this time, in place of an empty_seconds or agents.departure_seconds of 0. If empty_seconds is set, that is "
        "the default.",
    ] = 20.0
    auto_create: Annotated[
        bool,
        "Let any join open its room. false: in all protocols, a join gets `not_found` unless an API has opened or prepared the "
        "room, or the token has `roomCreate`. Must match on all nodes.",
    ] = True
    remote_unmute: Annotated[
        bool,
        "Let your server and moderators turn on the muted microphone or camera of a LiveKit client, without consent.",
    ] = False


class MediaSettings(Struct, frozen=True, forbid_unknown_fields=True):
    embedded: Annotated[bool, "Run the embedded media node, which other nodes use, too."] = True
    answer_seconds: Annotated[
        PositiveSeconds, "Time for a media node to answer an offer, before the request fails with `timeout`."
    ] = 10.0
    addresses: Annotated[Texts, "Local IP addresses for media and ICE candidates. Empty: all except loopback."] = ()
    ice_servers: Annotated[Texts, "URLs of STUN servers, and TURN servers without credentials, for clients."] = ()
    turn_servers: Annotated[
        Texts, "URLs of TURN servers for clients. Requires turn_secret, or turn_username and turn_password."
    ] = ()
    turn_secret: Annotated[Secret, "Secret shared with the TURN servers, for temporary credentials."] = ""
    turn_ttl_seconds: Annotated[
        PositiveSeconds, "Lifetime of TURN credentials. Must exceed the longest call, unless clients call refreshToken."
    ] = 43_200.0
    engine: Annotated[
        Literal["auto", "native", "aiortc"],
        "`native` forwards packets through media.port. `aiortc` transcodes all video, supports only a handful of participants, "
        "and chooses its own ports. `auto`: native if available.",
    ] = "auto"
    port: Annotated[
        Port,
        "UDP and TCP port of the native engine, for all media. The node picks a free port for 0, or if the default is taken.",
    ] = 7883
    advertise: Annotated[
        Texts,
        "IP addresses that the native engine announces in place of the media.addresses of the same IP version. Behind NAT and in "
        "containers, give the outside addresses.",
    ] = ()
    pipes: Annotated[
        bool,
        "Let the native engine exchange tracks with other media nodes, by UDP between their media ports. false: a room that "
        "uses this node has all its media here.",
    ] = True
    max_bits_per_second: Annotated[
        BitRate,
        "Outgoing bandwidth of the native engine. From 80 % of it, new calls go to other nodes; running calls are not throttled. "
        "0: bandwidth does not count as load.",
    ] = 0
    advertise_port: Annotated[
        Port,
        "Port that the native engine announces, if a NAT or Kubernetes NodePort forwards it to media.port over UDP and TCP. 0: "
        "media.port.",
    ] = 0
    turn_username: Annotated[str, "Fixed user for media.turn_servers, instead of turn_secret."] = ""
    turn_password: Annotated[
        Secret, "Password of turn_username. Every participant receives it, and can use it after the call."
    ] = ""
    threads: Annotated[
        MediaThreads, "The native engine's threads. 0: one per usable core, at most the CPU quota rounded up."
    ] = 0
    stun_server: Annotated[
        str,
        "STUN server, as stun:host[:port], that tells the node its public addresses at the start and every 30 s. The native "
        "engine announces them ahead of media.advertise.",
    ] = ""


class TurnSettings(Struct, frozen=True, forbid_unknown_fields=True):
    enabled: Annotated[
        bool,
        "Offer all clients the built-in STUN and TURN server, at turn.port and at a gateway port with TLS. It forwards only to "
        "the cluster's media nodes and participants of the same room.",
    ] = False
    port: Annotated[Port, "UDP port for STUN and TURN, at media.addresses. 0 picks a free port."] = 3478
    advertise: Annotated[
        str,
        "Where clients reach turn.port, as host, host:port or :port. Empty: media.advertise behind a proxy and in a cluster, "
        "else the host of gateway.url, else the host that the client used.",
    ] = ""


class DoorSettings(Struct, frozen=True, forbid_unknown_fields=True):
    livekit: Annotated[
        bool,
        "Let LiveKit's SDKs join and manage rooms, and provide agents. They need the gateway's URL without its path, and a key "
        "of auth.keys.",
    ] = False
    whip: Annotated[bool, "Let encoders publish at the gateway's /whip (RFC 9725), and players watch at /whep."] = False
    check_origins: Annotated[
        bool,
        "Apply gateway.origins to LiveKit's protocol and server API, WHIP, WHEP, PeerJS, y-webrtc and /ice-servers, too. false: "
        "any page with a token passes there, as at LiveKit's server.",
    ] = False


S3_BUCKET_PATTERN: Final = r"^[A-Za-z0-9._-]{0,255}\Z"
S3_REGION_PATTERN: Final = r"^[A-Za-z0-9-]{0,63}\Z"


class RecordingSettings(Struct, frozen=True, forbid_unknown_fields=True):
    folder: Annotated[
        str,
        "Parent of each recording's directory. A camera takes hundreds of MB an hour. Requires a secret in auth.keys. Empty: "
        "recording is disabled.",
    ] = ""
    mix: Annotated[
        Literal["none", "grid", "speaker", "audio"],
        "Default layout of the MP4 file mixed after each recording. grid: equal tiles. speaker: one large tile. audio: no video. "
        "none: no file.",
    ] = "none"
    s3_bucket: Annotated[
        str,
        "S3-compatible bucket for finished recordings whose request names no store. Requires the extra `s3`. Empty: no upload.",
    ] = ""
    s3_endpoint: Annotated[str, "URL of the store. Empty: Amazon S3."] = ""
    s3_region: Annotated[str, "Region of s3_bucket. Empty: us-east-1."] = ""
    s3_access_key: Annotated[
        Secret, "Access key for s3_bucket. Empty: what Amazon's SDKs find, such as AWS_ACCESS_KEY_ID."
    ] = ""
    s3_secret: Annotated[Secret, "Secret of s3_access_key."] = ""
    s3_prefix: Annotated[str, "Prefix of all keys, such as `calls/`."] = ""
    s3_path_style: Annotated[bool, "With s3_endpoint, put the bucket in the URL's path, not its host."] = True
    s3_allowed_endpoints: Annotated[
        Texts, "URLs of further stores to which requests may upload with their own credentials. `aws` means Amazon S3."
    ] = ()
    upload_seconds: Annotated[
        LifeTime,
        "How long a running node retries an upload, or a mix waits for disk space, before the recording fails.",
    ] = 86_400.0
    delete_uploaded: Annotated[bool, "Delete a recording's media files once the store confirms them."] = False
    part_wait_seconds: Annotated[
        PositiveSeconds,
        "How long a recording's final event waits for an absent node's part, which then counts as lost.",
    ] = 300.0
    retention_seconds: Annotated[
        RetentionSeconds,
        "How long local files stay after a recording's final event, if a store has confirmed the result. Also applies to earlier "
        "recordings. -1: forever.",
    ] = -1
    upload_sources: Annotated[
        bool, "Upload the participants' files to s3_bucket beside a mix. An egress never does."
    ] = True


class EventSettings(Struct, frozen=True, forbid_unknown_fields=True):
    nats: Annotated[
        Secret,
        "NATS servers with JetStream that get all room events, in order and at least once. Format and extra as for cluster.nats.",
    ] = ""
    nats_subject: Annotated[str, "Prefix of subjects such as SUBJECT.room_started. A stream must capture SUBJECT.>"] = (
        "palaver-events"
    )
    nats_credentials: Annotated[str, "Credentials file (.creds) for events.nats."] = ""
    nats_ca: Annotated[str, "Like cluster.nats_ca, for events.nats."] = ""
    messages: Annotated[
        Texts,
        "Topics of sendMessage that become room events for webhooks, NATS and /v1/events; '*': all. Includes direct messages, "
        "but not lossy ones.",
    ] = ()
    message_bytes: Annotated[
        Bytes, "Maximum size of a message's content in an event, as JSON. Above it, the event has only the size."
    ] = 4096


class WebhookSettings(Struct, frozen=True, forbid_unknown_fields=True):
    urls: Annotated[Texts, "http(s) URLs that each get all room events, signed, in order and at least once."] = ()
    key: Annotated[str, "Id of the secret in auth.keys that signs webhooks. Required with urls."] = ""
    queue_events: Annotated[
        Count,
        "Events kept in the state directory for delivery and /v1/events, at about 1 KiB each. The oldest go first, even if "
        "undelivered.",
    ] = 100_000
    timeout_seconds: Annotated[
        PositiveSeconds, "Timeout per attempt. Receivers should answer before processing the event."
    ] = 10.0
    deadline_seconds: Annotated[LifeTime, "Age at which an event is no longer retried."] = 86_400.0
    format: Annotated[
        Literal["palaver", "livekit"], "Webhook format. livekit: only LiveKit's events, as its SDKs read them."
    ] = "palaver"
    egress_allowed_urls: Annotated[
        Texts,
        "URLs to which a LiveKit egress may send its own webhooks. Each also allows the paths below it, and any query.",
    ] = ()


def receiver_names(urls: Iterable[str]) -> dict[str, str]:
    """Return a name for each webhook URL in logs, metrics and reports: its host, numbered if several URLs share it.

    The full URL is not used, because it can contain secrets.
    """
    hosts = {url: _host(url) for url in urls}
    host_counts = Counter(hosts.values())
    return {
        url: host if host and host_counts[host] == 1 else f"{host} #{number}".lstrip()
        for number, (url, host) in enumerate(hosts.items(), 1)
    }


def _host(url: str) -> str:
    try:
        parts = urlsplit(url)
        parts.port  # noqa: B018 - invalid if a password has an unencoded / ? or #
        return parts.hostname or ""
    except ValueError:  # invalid URL, reported by palaver.settings.remarks
        return ""


class ClusterSettings(Struct, frozen=True, forbid_unknown_fields=True):
    enabled: Annotated[bool, "Join a cluster. Set by `--join` and `palaver dev`."] = False
    name: Annotated[
        str, "Cluster name of 1 to 64 characters without spaces. Packets with another name are ignored."
    ] = "palaver"
    host: Annotated[
        str,
        "IP address for gossip. auto: this machine's address towards cluster.seeds. A network, such as 10.0.0.0/8: this "
        "machine's address in that network. Any except loopback requires cluster.secret, or admission by keys or authorities.",
    ] = "127.0.0.1"
    port: Annotated[Port, "UDP and TCP port for gossip; 0 picks a free one."] = DEFAULT_PORT
    advertise: Annotated[
        str,
        "IP address, optionally with port, at which other nodes reach this one. Required with a wildcard cluster.host or behind "
        "NAT. Empty: the bound address.",
    ] = ""
    seeds: Annotated[
        Texts,
        "Nodes to contact first, as host:port. A name stands for all its addresses; file:PATH reads one seed per line.",
    ] = ()
    seed_seconds: Annotated[
        RefreshSeconds,
        "Interval for resolving the seeds' names and files. While a seed or member is missing, it is one second.",
    ] = 30.0
    zone: Annotated[
        str,
        "Availability zone within node.region. Replicas go to another zone, if necessary in another region. Empty: replicas stay "
        "in the region.",
    ] = ""
    admission: Annotated[
        Literal["open", "keys", "authorities"],
        "Which nodes may join. open: those of the same user, on loopback only; keys: those in cluster.keys; authorities: those "
        "with a node ticket from one of cluster.authorities.",
    ] = "open"
    keys: Annotated[Texts, "Public keys of the nodes that may join, 64 hex digits each (`palaver cluster id`)."] = ()
    authorities: Annotated[
        Texts,
        "Public keys of the cluster authorities whose node tickets and bans count, 64 hex digits each. A node invitation "
        "includes them. While replacing one, list both.",
    ] = ()
    invitation: Annotated[
        Secret,
        "Node invitation from `palaver cluster invite`, made with --workers for several gateway.workers. Delete it after the "
        "first start.",
    ] = ""
    leave_seconds: Annotated[LeaveSeconds, "How long a stopping node waits for its departure to spread."] = 5.0
    silence_seconds: Annotated[
        SilenceSeconds,
        "Event loop stall after which the node announces that it accepts no new clients or rooms. Must exceed normal stalls.",
    ] = 5.0
    silence_leave_seconds: Annotated[
        SilenceSeconds, "Event loop stall after which the node leaves the cluster. Must exceed silence_seconds."
    ] = 60.0
    nats: Annotated[
        Secret,
        "NATS servers that connect the nodes in place of gossip, separated by commas: nats://host:port or tls://host:port, with "
        "user:password@ or token@ before the host. Requires the extra palaver-rtc[nats].",
    ] = ""
    nats_credentials: Annotated[str, "Credentials file (.creds) for cluster.nats."] = ""
    nats_ca: Annotated[
        str,
        "PEM file with the certificate authority for cluster.nats. Makes TLS mandatory. Empty: the system's authorities.",
    ] = ""
    weight: Annotated[
        Weight,
        "Relative share of rooms. 0: the node owns none while another is available, but still forwards media. If all positive "
        "weights are equal, a room opens at its first client's node, provided that the URL names the room or "
        "gateway.trusted_proxies is set.",
    ] = 1
    link_timeout_seconds: Annotated[
        LinkTimeoutSeconds,
        "Silence after which another node or worker counts as failed, and loses its rooms. Raise it on machines where processes "
        "stall; rooms pause that long when a machine fails.",
    ] = 1.5
    app: Annotated[
        Annotated[str, Meta(min_length=1)],
        "App that this node must run to own rooms. auto: any, once a member has run one. none: own rooms without an App, and "
        "forget that the cluster had one.",
    ] = "auto"
    expected_machines: Annotated[
        Annotated[int, Meta(ge=0, le=1_000)],
        "Number of machines that the cluster normally has at least. A new cluster serves clients only when that many have met, "
        "and a stopped machine keeps its vote. 0: a node may found a cluster alone, and only a crashed one keeps its vote.",
    ] = 0
    secret: Annotated[
        Secret,
        "Random secret of at least 32 bytes that admits every node that has it, with any number of workers. Replaces "
        "cluster.invitation, cluster.keys and cluster.authorities.",
    ] = ""
    start_before_stop: Annotated[
        bool,
        "With an empty state directory, replace a running process that has the same invitation: that process drains, and "
        "this one joins. false: stay unready until that process is stopped.",
    ] = False


class LogSettings(Struct, frozen=True, forbid_unknown_fields=True):
    level: Annotated[Literal["debug", "info", "warning", "error"], "Lowest logged severity."] = "info"
    format: Annotated[
        Literal["auto", "console", "json"], "Log format. auto: console on a terminal, JSON elsewhere."
    ] = "auto"


class DiagnosticsSettings(Struct, frozen=True, forbid_unknown_fields=True):
    chaos: Annotated[bool, "Allow chaosInject for tokens that grant it. Not for production."] = False


class TracingSettings(Struct, frozen=True, forbid_unknown_fields=True):
    endpoint: Annotated[
        str,
        "http(s) URL of an OpenTelemetry collector, usually http://127.0.0.1:4318/v1/traces. Requires the extra "
        "palaver-rtc[otel]. Empty: no spans.",
    ] = ""
    ratio: Annotated[
        Share,
        "Share of requests that get a span, selected by trace id, except those with an unsampled traceparent. A span costs more "
        "CPU than its request.",
    ] = 1.0
    queue_spans: Annotated[Count, "Maximum spans queued for a slow collector, at about 2 KiB each; more are lost."] = (
        4096
    )


class AgentSettings(Struct, frozen=True, forbid_unknown_fields=True):
    silent_seconds: Annotated[
        Annotated[float, Meta(ge=1, le=600)],
        "Time without a report or pong after which an agent is replaced as frozen.",
    ] = 1.5
    connect_seconds: Annotated[
        PositiveSeconds, "Time for an agent to join after its agent worker has accepted the job."
    ] = 20.0
    reconnect_seconds: Annotated[
        DrainSeconds, "Time for an agent to reconnect, while its agent worker reports it as running."
    ] = 10.0
    failover_seconds: Annotated[
        DrainSeconds, "Time for agent workers to register again after a node's loss, before their agents are replaced."
    ] = 2.0
    max_attempts: Annotated[Count, "Consecutive failed agents after which a job fails."] = 3
    backoff_seconds: Annotated[
        DrainSeconds,
        "Minimum time between the starts of a job's second and third agent. It doubles with each further failure, up to 30 s. "
        "The first takeover is immediate.",
    ] = 1.0
    healthy_seconds: Annotated[PositiveSeconds, "Running time after which an agent resets its job's failure count."] = (
        30.0
    )
    departure_seconds: Annotated[
        RoomSeconds,
        "How long agents wait for the last caller to return. A room's `emptyS` or LiveKit's `departureTimeout` takes precedence.",
    ] = 0.0
    wait_seconds: Annotated[PositiveSeconds, "How long agents wait for a room's first caller."] = 300.0


class Settings(Struct, frozen=True, forbid_unknown_fields=True):
    node: NodeSettings = NodeSettings()
    gateway: GatewaySettings = GatewaySettings()
    limits: LimitSettings = LimitSettings()
    rooms: RoomSettings = RoomSettings()
    auth: AuthSettings = field(default_factory=AuthSettings)
    media: MediaSettings = MediaSettings()
    http: HttpSettings = HttpSettings()
    webhooks: WebhookSettings = WebhookSettings()
    cluster: ClusterSettings = ClusterSettings()
    log: LogSettings = LogSettings()
    tracing: TracingSettings = TracingSettings()
    diagnostics: DiagnosticsSettings = DiagnosticsSettings()
    events: EventSettings = EventSettings()
    recording: RecordingSettings = RecordingSettings()
    doors: DoorSettings = DoorSettings()
    agents: AgentSettings = AgentSettings()
    acme: AcmeSettings = AcmeSettings()
    turn: TurnSettings = TurnSettings()
    anonymous: AnonymousSettings = AnonymousSettings()

    @property
    def has_gateway_tls(self) -> bool:
        """Whether the gateway serves TLS, with certificate files or with a certificate from ACME."""
        return bool(self.gateway.tls_certificate or self.acme.domain)

    @property
    def serves_turn_over_tls(self) -> bool:
        """Whether clients can reach the TURN server at the gateway's port, which needs TLS there and no HTTP proxy in front."""
        is_direct = not self.gateway.trusted_proxies and not self.gateway.url.startswith("ws://")
        return self.turn.enabled and self.has_gateway_tls and is_direct

    def gateway_url_at(self, place: str) -> str:
        """Return the URL of the gateway at `host:port`."""
        return f"{'wss' if self.has_gateway_tls else 'ws'}://{place}{self.gateway.path}"
