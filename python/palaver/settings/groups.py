"""All settings of a node, group by group in the order of docs/settings.md, as one validated tree.

The text in an annotation is the description of the setting in the manual.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, Final, Literal
from urllib.parse import urlsplit

from msgspec import Meta, Struct, field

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
BitRate = Annotated[int, Meta(ge=0, le=10**13)]
Share = Annotated[float, Meta(ge=0, le=1)]
AskSeconds = Annotated[float, Meta(gt=0, le=60)]
Attempts = Annotated[int, Meta(ge=1, le=5)]
Texts = tuple[str, ...]


class NodeSettings(Struct, frozen=True, forbid_unknown_fields=True):
    name: Annotated[
        str,
        "Name of this node in replies, logs and metrics. Empty: the name in its cluster invitation, else the host's name.",
    ] = ""
    region: Annotated[
        str,
        "Region of this node, as free text. Rooms and clients prefer the nodes of their own region.",
    ] = "local"
    state_dir: Annotated[
        str, "Directory for keys and durable state. Empty: $XDG_STATE_HOME/palaver, else ~/.local/state/palaver."
    ] = ""
    app: Annotated[
        str,
        "Python application that runs in the node, as module:name of a palaver.app.App. The module is installed or in the "
        "working directory. Empty: none.",
    ] = ""
    domain: Annotated[
        str,
        "Host name of a single public server (`palaver serve --domain`). Changes the defaults to a gateway at port 443 with a "
        "certificate by ACME, the meeting page, the TURN server and generated secrets. Empty: no such preset.",
    ] = ""


SILENT_PINGS: Final = 2.5
"""Number of ping intervals without any data after which a client or a node counts as disconnected."""


class GatewaySettings(Struct, frozen=True, forbid_unknown_fields=True):
    host: Annotated[str, "Address at which the WebSocket gateway listens; 0.0.0.0 or :: for all interfaces."] = (
        "127.0.0.1"
    )
    port: Annotated[Port, "Port of the gateway; 0 picks a free one and prints it."] = 7880
    path: Annotated[
        str, "URL path of the WebSocket for Palaver's clients. The doors and the health check at / have fixed paths."
    ] = "/v1"
    origins: Annotated[
        Texts,
        "Origins of pages that may connect, as scheme://host[:port]. https://*.example.org matches every name below "
        "example.org, http://localhost:* every port, '*' every page. This node's own page and requests without an Origin "
        "header (clients that are not browsers) are always accepted.",
    ] = ()
    trusted_proxies: Annotated[
        Texts,
        "Addresses or networks of proxies whose X-Forwarded-For header is trusted. List only proxies that you run, because a "
        "trusted proxy can claim any client address.",
    ] = ()
    tls_certificate: Annotated[
        str, "PEM file with the certificate chain. Empty: plain ws://, unless acme.domain is set."
    ] = ""
    tls_key: Annotated[str, "PEM file with the unencrypted private key. Required with tls_certificate."] = ""
    max_message_bytes: Annotated[
        Bytes,
        "Maximum size of a message after reassembly; a larger one closes the connection with code 1009. Must exceed "
        "limits.sdp_bytes.",
    ] = 256 * 1024
    max_message_bytes_before_auth: Annotated[
        Bytes,
        "Maximum size of a message before authentication; the first message contains the token. Must not exceed "
        "max_message_bytes.",
    ] = 4 * 1024
    max_fragments: Annotated[Count, "Maximum number of fragments of one message; more cause close code 1009."] = 1024
    handshake_seconds: Annotated[
        PositiveSeconds,
        "Time that a client has for the TLS and WebSocket handshake, and then again to send a valid token. A shorter timeout "
        "rejects slow phones, a longer one lets idle sockets accumulate.",
    ] = 5.0
    ping_ms: Annotated[
        PingMillis,
        "Interval of pings in milliseconds. A client that sends nothing for 2.5 intervals is disconnected with code 4003. A "
        "shorter interval detects lost clients sooner, but drains the batteries of phones.",
    ] = 10_000
    max_connections: Annotated[Count, "Maximum number of open sockets; further handshakes get status 503."] = 100_000
    max_half_open: Annotated[Count, "Maximum number of sockets with an unfinished handshake, over all addresses."] = (
        4096
    )
    max_half_open_per_address: Annotated[
        Count, "Maximum number of sockets from one address with an unfinished handshake. Many clients may share a NAT."
    ] = 512
    max_connections_per_address: Annotated[
        Count, "Maximum number of open sockets from one address. Many clients may share a NAT."
    ] = 20_000
    outbox_shed_bytes: Annotated[
        Bytes,
        "Bytes queued for one client above which droppable events (quality, traces) are discarded. Must be below "
        "outbox_close_bytes.",
    ] = 256 * 1024
    outbox_close_bytes: Annotated[
        Bytes,
        "Bytes queued for one client above which the client is disconnected as too slow (code 4002). A client that never reads "
        "occupies at most this much memory, plus one message larger than outbox_shed_bytes.",
    ] = 1024 * 1024
    alternatives: Annotated[
        Texts,
        "WebSocket URLs of other nodes that clients receive when this node drains (close code 4001). Each client gets the URLs "
        "that fit into a CLOSE frame (about 110 characters), starting at a different position in the list.",
    ] = ()
    drain_seconds: Annotated[
        DrainSeconds,
        "Default period over which a drain spreads the disconnects. A longer period avoids a reconnect storm, but must stay "
        "about 8 s below your process manager's stop timeout.",
    ] = 2.0
    workers: Annotated[
        Workers,
        "Number of processes that serve this port, each a node of its own (`palaver serve --workers`). auto: one for "
        "each core that affinity and CPU quota allow, and 1 on other systems than Linux.",
    ] = 1
    worker_url: Annotated[
        str,
        "URL template for clients to reach one particular worker, with the placeholders {worker} (from 1) and {port}, such as "
        "wss://example.org:{port}/v1. Only used for TLS connections that cannot move between workers, such as those of "
        "TLS 1.2. Their clients are redirected to the worker that owns the room. Empty: their messages may pass through two "
        "workers.",
    ] = ""
    control_frames_per_second: Annotated[
        Count,
        "Maximum number of pings and pongs per second from one client, which is disconnected with code 4013 above this rate.",
    ] = 50
    url: Annotated[
        str,
        "Public WebSocket URL of this node, or of the load balancer in front of it, such as wss://call.example.org/v1. Clients "
        "of other nodes reconnect to this URL if their own node fails. Empty: the node's address, if the node uses neither TLS "
        "nor a proxy.",
    ] = ""
    ipv6_prefix: Annotated[
        Annotated[int, Meta(ge=32, le=128)],
        "Length of the IPv6 prefix that counts as one address in all limits per address, in bits. One host can use all "
        "addresses of its /64, and many providers assign a /56 or /48. 128: each address counts alone.",
    ] = 64
    worker_replicas: Annotated[
        bool,
        "Whether workers keep replicas of each other's rooms while the cluster has no other node. Turning replicas off saves a "
        "third of the cost of a relay, but nothing on a join. The rooms of a worker that crashes then start again empty.",
    ] = True

    def url_at(self, place: str) -> str:
        """Return the URL at `host:port` of a gateway without ACME. `Settings.gateway_url_at` covers all gateways."""
        return f"{'wss' if self.tls_certificate else 'ws'}://{place}{self.path}"


class AcmeSettings(Struct, frozen=True, forbid_unknown_fields=True):
    domain: Annotated[
        str,
        "Host name for which the node gets and renews the gateway's certificate. Port 443 of this name must lead to the "
        "gateway. Setting a name accepts the terms of the certificate authority. Empty: no automatic certificate.",
    ] = ""
    directory: Annotated[str, "https URL of the ACME directory of the certificate authority."] = (
        "https://acme-v02.api.letsencrypt.org/directory"
    )
    email: Annotated[str, "Contact address for the account at the certificate authority. Empty: none."] = ""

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
        "Address of the side port, which serves health, metrics, admin API and meeting page. Do not expose this port publicly.",
    ] = "127.0.0.1"
    port: Annotated[Port, "Number of the side port; 0 picks a free one."] = 7881
    demo: Annotated[bool, "Serve the meeting page at / of the gateway and of the side port."] = False
    admin_token: Annotated[
        Secret,
        "Bearer token of the admin API under /v1/: at least 32 bytes, for example from `openssl rand -base64 32`. Empty: the "
        "admin API is disabled (404).",
    ] = ""
    tls_certificate: Annotated[
        str,
        "PEM file with the certificate chain of the side port. Empty: plain http://. With a certificate here and none for the "
        "gateway, the meeting page reaches the gateway through the side port.",
    ] = ""
    tls_key: Annotated[str, "PEM file with the unencrypted private key. Required with tls_certificate."] = ""
    frames: Annotated[
        Texts,
        "Origins of pages that may embed the meeting page in a frame, as https://app.example.org or https://*.example.org; '*' "
        'allows every page. The frame needs allow="camera; microphone; display-capture". Empty: no page.',
    ] = ()


class AuthSettings(Struct, frozen=True, forbid_unknown_fields=True):
    keys: Annotated[
        dict[str, str],
        SECRET,
        "Key id (the token's iss) → secret of at least 32 bytes for HS256, for example from `openssl rand -base64 32`, or "
        "a PEM public key for EdDSA, ES256 or RS256.",
    ] = field(default_factory=dict)
    jwks: Annotated[
        Texts,
        "JSON Web Key Sets (RFC 7517) of token issuers, as files or http(s) URLs. The header of a token names its key in "
        "the set (kid). Only Ed25519, P-256 and RSA keys are supported.",
    ] = ()
    jwks_seconds: Annotated[
        RefreshSeconds,
        "Interval at which the key sets are read again. A token with an unknown key also triggers a refresh. A withdrawn key "
        "stays valid until the next successful refresh.",
    ] = 300.0
    audience: Annotated[str, "Required aud claim. Empty: aud is not checked."] = ""
    leeway_seconds: Annotated[
        Leeway, "Clock skew tolerated for exp and nbf. A token remains valid this long after its exp."
    ] = 60.0
    max_ttl_seconds: Annotated[LifeTime, "Maximum lifetime of a token; longer-lived tokens are rejected."] = 86_400.0
    weak_secrets: Annotated[
        bool,
        "Accept secrets of less than 32 bytes. Only for `palaver dev`, which enables it; other commands refuse to start with it.",
    ] = False
    token_in_query: Annotated[bool, "Accept ?token=… in the URL. Disabled by default, because proxies log URLs."] = (
        False
    )
    renewal_seconds: Annotated[
        RoomSeconds,
        "How long the node keeps renewing a participant's token after the original token has expired. A longer call needs a new "
        "token from your application. 0: unlimited. Does not apply to tokens that the node itself has issued.",
    ] = 2_592_000.0
    ask: Annotated[
        str,
        "http(s) URL of your application that authorizes each join with a valid token. The application may also change the "
        "participant's grants. Empty: only the token decides.",
    ] = ""
    ask_key: Annotated[
        str,
        "Key id in auth.keys whose secret signs the requests to auth.ask. Required with ask; a public key cannot sign.",
    ] = ""
    ask_seconds: Annotated[
        AskSeconds,
        "Timeout of one request to auth.ask. Clients abandon a join after about 15 s, including all attempts.",
    ] = 3.0
    ask_attempts: Annotated[
        Attempts, "Maximum number of requests to auth.ask for one join, if the application does not answer."
    ] = 2
    ask_away: Annotated[
        Literal["refuse", "admit"],
        "What happens to a join if auth.ask does not answer: `refuse` rejects new participants, `admit` accepts them based on "
        "the token alone.",
    ] = "refuse"
    can_update_own_metadata: Annotated[
        bool,
        "Value of the grant canUpdateOwnMetadata for tokens without it. Set it to false, as at LiveKit's server, if your "
        "application trusts the names, metadata or attributes of participants.",
    ] = True


class LimitSettings(Struct, frozen=True, forbid_unknown_fields=True):
    rooms: Annotated[Count, "Maximum number of open rooms on this node."] = 50_000
    sessions: Annotated[Count, "Maximum number of sessions on this node, joined or suspended."] = 100_000
    room_participants: Annotated[
        Count,
        "Maximum number of participants in one room, not counting its unlisted audience.",
    ] = 1000
    producers_per_peer: Annotated[Count, "Maximum number of producers of one participant."] = 20
    consumers_per_peer: Annotated[Count, "Maximum number of consumers of one participant."] = 1000
    transports_per_peer: Annotated[
        Count,
        "Maximum number of peer-to-peer connections of one participant. A call needs one for each other participant.",
    ] = 256
    media_transports_per_peer: Annotated[
        Count,
        "Maximum number of transports between one participant and the media node. Palaver's clients keep one for sending, and "
        "receive up to 32 tracks on each other one: 224 tracks by default, and 64 with a value of 3.",
    ] = 8
    sdp_bytes: Annotated[
        Bytes,
        "Maximum size of an SDP, below gateway.max_message_bytes. The browser client plans for each connection 3 KB, plus "
        "1.5 KB for each audio track and 5.5 KB for each video. A LiveKit client cannot add connections, and may "
        "send eight times this limit.",
    ] = 200 * 1024
    log_events: Annotated[
        Count,
        "Number of events that a room keeps for resuming clients; a client that missed more receives a snapshot instead.",
    ] = 1024
    log_bytes: Annotated[Bytes, "Maximum size of the events that a room keeps for resuming clients, in bytes."] = (
        1024 * 1024
    )
    log_seconds: Annotated[
        PositiveSeconds,
        "Minimum time that a room keeps events for resuming clients; the maximum is twice as long. Below 2.5 × gateway.ping_ms "
        "plus rooms.grace_ms, some resuming clients receive a snapshot instead of the missed events. A longer time only costs "
        "memory.",
    ] = 60.0
    errors_per_window: Annotated[
        Count,
        "Number of malformed or forbidden requests within error_window_seconds that closes a connection with code 4505. Errors "
        "that depend on the room's state (held, not_found, …) do not count, and neither do those of an application's methods.",
    ] = 10
    error_window_seconds: Annotated[PositiveSeconds, "Time window for the limit errors_per_window."] = 10.0
    requests_per_second: Annotated[
        Count,
        "Sustained requests per second of one connection, except candidates, statistics and pings, which have their own limits.",
    ] = 200
    request_burst: Annotated[Count, "Burst size for requests_per_second."] = 1000
    told_bytes_per_second: Annotated[
        Bytes,
        "Sustained bytes per second that one identity may broadcast to a whole room: attributes, labels, reasons. The "
        "default takes 2 Mbit/s of each recipient's bandwidth; clients on slow networks cannot read more.",
    ] = 256 * 1024
    told_burst_bytes: Annotated[
        Bytes,
        "Burst size for told_bytes_per_second. One sender can queue up to twice this size for a client that reads nothing, "
        "so keep the value below half of gateway.outbox_close_bytes.",
    ] = 384 * 1024
    received_bytes_per_second: Annotated[
        Bytes,
        "Sustained bytes per second that one identity may send in messages above 4 KiB, before its connection is closed with "
        "code 4013. The event loop can read about 25 MiB/s in total. The node delays the negotiations of a LiveKit client so "
        "that its SDP takes at most half of this rate. With a lower value, new tracks in large meetings therefore arrive later.",
    ] = 1024 * 1024
    received_burst_bytes: Annotated[
        Bytes,
        "Burst size for received_bytes_per_second. Must be at least gateway.max_message_bytes.",
    ] = 4 * 1024 * 1024
    stats_per_second: Annotated[
        Count,
        "Sustained quality reports, statistics and traces per second of one connection. Bursts may be five times as large.",
    ] = 20
    stats_bytes_per_peer: Annotated[
        Bytes,
        "Memory for the statistics of one participant, for all producers and consumers together. Five minutes of statistics at "
        "one sample per second take about 160 KiB for each producer or consumer.",
    ] = 2 * 1024 * 1024
    candidates_per_second: Annotated[Count, "Sustained iceCandidate messages per second of one connection."] = 1000
    candidate_burst: Annotated[Count, "Burst size for candidates_per_second."] = 5000
    identity_factor: Annotated[
        Count,
        "Rate limit of all connections of one identity together, as a multiple of one connection's limit.",
    ] = 8
    address_factor: Annotated[
        Count,
        "Rate limit of all connections from one IP address together, as a multiple of one connection's limit. Many clients may "
        "share a NAT.",
    ] = 500
    remembered_callers: Annotated[
        Count,
        "Number of disconnected identities, and of addresses, whose rate-limit state is kept. Each entry takes about 0.5 KiB. If "
        "the number is too low, a client can reset its limits by cycling through addresses.",
    ] = 50_000
    rulings: Annotated[
        Count,
        "Maximum number of bans and revocations on this node, one per identity and room. Each entry takes about 0.5 KiB of "
        "memory and of disk. At the limit, new entries are refused until others expire or are lifted.",
    ] = 100_000
    rulings_per_room: Annotated[
        Count,
        "Maximum number of bans and revocations for one room, so that no single room exhausts limits.rulings. Must not exceed "
        "limits.rulings.",
    ] = 10_000
    requests_before_auth: Annotated[
        Count,
        "Requests that one connection may send before it is authenticated; a further request closes the connection with code "
        "4505.",
    ] = 16
    shed_lag_ms: Annotated[
        LagMillis,
        "Average lag of the event loop over one second, in milliseconds, above which statistics and traces are refused. Above "
        "twice this lag, quality reports are refused, too. Signaling is never refused because of lag. Lag above 200 ms "
        "noticeably slows call setup.",
    ] = 200
    kept_messages: Annotated[
        Count, "Messages that a room stores per topic for later participants, if the sender requests storage."
    ] = 100
    kept_bytes: Annotated[
        Bytes,
        "Maximum size of all stored messages of one room, in bytes. The oldest messages are removed first. Each new participant "
        "receives all stored messages.",
    ] = 64 * 1024
    prepared: Annotated[
        Count,
        "Maximum number of prepared rooms and invitations together. Each entry takes about 1 KiB plus its content, in memory and "
        "on disk. At the limit, new entries are refused until others expire or are withdrawn. A node keeps as many "
        "records of expired entries, ended sessions and closed rooms.",
    ] = 100_000


class RoomSettings(Struct, frozen=True, forbid_unknown_fields=True):
    grace_ms: Annotated[
        GraceMillis,
        "How long a session is kept after its connection is lost, in milliseconds. During this time, the client can resume, and "
        "the participant remains visible. While a node is too busy to accept resumes, sessions are kept up to 60 s longer.",
    ] = 10_000
    flap_ms: Annotated[
        FlapMillis,
        "Connection losses shorter than this many milliseconds are not announced to other participants. Must not exceed "
        "grace_ms.",
    ] = 2_000
    empty_seconds: Annotated[
        RoomSeconds,
        "How long a room stays open after its last participant has left, including its lock and mutes. 0: it closes at once.",
    ] = 0.0
    max_seconds: Annotated[
        RoomSeconds,
        "Maximum lifetime of a room, after which all participants are disconnected with code 4506. 0: unlimited.",
    ] = 0.0
    partition: Annotated[
        Literal["serve", "refuse"],
        "Behaviour of a node that reaches no majority of its cluster. serve: the node keeps serving its rooms, so that all "
        "its clients can join calls. refuse: the node answers `unavailable` until the partition heals, so that a room does not "
        "stay open on both sides. Use the same value on all nodes.",
    ] = "serve"
    call: Annotated[
        Literal["node", "p2p"],
        "Kind of call if neither the first participant nor their token chooses one. node: through the media node (SFU). p2p: "
        "directly between the participants, for small groups. Without a recent media node, all new calls are p2p.",
    ] = "node"
    agents: Annotated[
        Annotated[tuple[AgentName, ...], Meta(max_length=32)], "Names of the agents that join every room."
    ] = ()
    listed_peers: Annotated[
        Annotated[int, Meta(ge=0, le=10_000_000)],
        "Once a room has this many listed participants, newcomers join its unlisted audience. A room's `listedPeers` takes "
        "precedence. 0: everybody is listed.",
    ] = 0


class MediaSettings(Struct, frozen=True, forbid_unknown_fields=True):
    embedded: Annotated[bool, "Run the embedded media node. Other nodes of the cluster use this media node, too."] = (
        True
    )
    answer_seconds: Annotated[
        PositiveSeconds, "Timeout for a media node to answer an offer; then the request is refused with timeout."
    ] = 10.0
    addresses: Annotated[
        Texts,
        "Local IP addresses for media and ICE candidates. Empty: all addresses except loopback.",
    ] = ()
    ice_servers: Annotated[Texts, "URLs of STUN servers, and TURN servers without credentials, for clients."] = ()
    turn_servers: Annotated[
        Texts,
        "URLs of TURN servers for clients. Requires turn_secret for time-limited credentials (coturn: use-auth-secret), or "
        "turn_username and turn_password.",
    ] = ()
    turn_secret: Annotated[Secret, "Secret shared with the TURN servers (coturn: static-auth-secret)."] = ""
    turn_ttl_seconds: Annotated[
        PositiveSeconds,
        "Lifetime of TURN credentials. Must exceed the duration of the longest call, unless clients call refreshToken.",
    ] = 43_200.0
    engine: Annotated[
        Literal["auto", "native", "aiortc"],
        "Implementation of the media node. `native` forwards packets without transcoding and uses only media.port. "
        "`aiortc` decodes and encodes every video frame, supports only a handful of participants, and chooses its ports "
        "itself. `auto`: native if available.",
    ] = "auto"
    port: Annotated[
        Port,
        "UDP and TCP port of the native engine, the only port that clients send media to. 0 picks a free port. If the "
        "default 7883 is taken, the node also picks a free one.",
    ] = 7883
    advertise: Annotated[
        Texts,
        "IP addresses that the native engine announces to clients in place of the media.addresses of the same IP version. "
        "Behind NAT and in containers: the addresses at which media.port is reachable from outside.",
    ] = ()
    pipes: Annotated[
        bool,
        "Let the native engine exchange tracks with other media nodes, which requires UDP between their media ports. false: a "
        "room that uses this node has all its media on this node.",
    ] = True
    max_bits_per_second: Annotated[
        BitRate,
        "Outgoing bandwidth that the native engine may use. From 80 % of this rate, new calls go to other nodes of the cluster; "
        "running calls are not throttled. 0: bandwidth does not count as load.",
    ] = 0
    advertise_port: Annotated[
        Port,
        "Port that the native engine announces to clients, if a NAT or a Kubernetes NodePort forwards another port to "
        "media.port, over UDP and TCP. 0: media.port.",
    ] = 0
    turn_username: Annotated[
        str, "Fixed user name for media.turn_servers, as hosted TURN services use. Cannot be combined with turn_secret."
    ] = ""
    turn_password: Annotated[
        Secret, "Password of turn_username. Every participant receives the password, and can use it after the call."
    ] = ""
    threads: Annotated[
        MediaThreads,
        "Number of threads over which the native engine spreads its calls. 0: one for each core that the node may use, or its "
        "CPU quota rounded up if that is less.",
    ] = 0
    stun_server: Annotated[
        str,
        "STUN server, as stun:host[:port], from which the node learns its public IP addresses, at its start and every 30 s. "
        "The native engine announces these addresses ahead of media.advertise. Empty: no server is asked.",
    ] = ""


class TurnSettings(Struct, frozen=True, forbid_unknown_fields=True):
    enabled: Annotated[
        bool,
        "Run the built-in STUN and TURN server, and offer it to all clients. It listens at turn.port, and at the gateway's "
        "port if the gateway has TLS. It forwards only to media nodes of the cluster and to participants of the same room.",
    ] = False
    port: Annotated[Port, "UDP port for STUN and TURN, at media.addresses. 0 picks a free port."] = 3478
    advertise: Annotated[
        str,
        "Where clients reach turn.port, as host, host:port or :port. Empty: at media.advertise behind a proxy and in a cluster, "
        "else at the host of gateway.url, else at the host that a client has connected to.",
    ] = ""


class DoorSettings(Struct, frozen=True, forbid_unknown_fields=True):
    livekit: Annotated[
        bool,
        "Let applications with LiveKit's SDKs join and manage rooms, and provide agents. These applications need the gateway's "
        "URL without its path, and a key of auth.keys.",
    ] = False
    whip: Annotated[
        bool,
        "Let encoders such as OBS and FFmpeg publish at /whip, and players watch at /whep, on the gateway's port (RFC 9725).",
    ] = False
    check_origins: Annotated[
        bool,
        "Apply gateway.origins to LiveKit's protocol and server API, WHIP and WHEP, too. false: any page with a token may use "
        "these protocols, as at LiveKit's server.",
    ] = False


S3_BUCKET_PATTERN: Final = r"^[A-Za-z0-9._-]{0,255}\Z"
S3_REGION_PATTERN: Final = r"^[A-Za-z0-9-]{0,63}\Z"


class RecordingSettings(Struct, frozen=True, forbid_unknown_fields=True):
    folder: Annotated[
        str,
        "Directory for recordings started by moderators or the admin API, each in a directory of its own. One hour of one "
        "participant takes about 500 MB. Requires a secret in auth.keys. Empty: recording is disabled.",
    ] = ""
    mix: Annotated[
        Literal["none", "grid", "speaker", "audio"],
        "Default layout of the MP4 file that is mixed after each recording. grid: all cameras in equal tiles. speaker: the "
        "current speaker in a large tile. audio: no video. none: no MP4 file.",
    ] = "none"
    s3_bucket: Annotated[
        str,
        "Bucket in S3 or a compatible store, to which each finished recording is uploaded unless its request names a store. "
        "Requires the extra `s3`. Empty: no upload.",
    ] = ""
    s3_endpoint: Annotated[str, "URL of the store of s3_bucket. Empty: Amazon S3."] = ""
    s3_region: Annotated[str, "Region of s3_bucket. Empty: us-east-1."] = ""
    s3_access_key: Annotated[
        Secret, "Access key for s3_bucket. Empty: the credentials that Amazon's SDKs find, such as AWS_ACCESS_KEY_ID."
    ] = ""
    s3_secret: Annotated[Secret, "Secret of s3_access_key."] = ""
    s3_prefix: Annotated[str, "Start of all keys in s3_bucket, such as `calls/`."] = ""
    s3_path_style: Annotated[bool, "With s3_endpoint, put the bucket into the URL's path instead of its host name."] = (
        True
    )
    s3_allowed_endpoints: Annotated[
        Texts,
        "URLs of the stores to which requests may upload with their own credentials, besides the store of s3_bucket. `aws` "
        "stands for Amazon S3.",
    ] = ()
    upload_seconds: Annotated[
        LifeTime,
        "Time for which a running node repeats a failed upload, or lets a mix wait for disk space. Then the recording fails.",
    ] = 86_400.0
    delete_uploaded: Annotated[bool, "Delete the media files of a recording that the store has confirmed."] = False
    part_wait_seconds: Annotated[
        PositiveSeconds,
        "Time for which the final event of a recording waits for an absent node with a part. Then the part counts as lost.",
    ] = 300.0
    retention_seconds: Annotated[
        RetentionSeconds,
        "Time from the final event of a recording until its local files are removed, if a store has confirmed its result. "
        "Also applies to earlier recordings. -1: the files stay.",
    ] = -1


class EventSettings(Struct, frozen=True, forbid_unknown_fields=True):
    nats: Annotated[
        Secret,
        "NATS servers with JetStream to which all room events are published, in order and at least once: nats://host:port "
        "or tls://host:port, with user:password@ or token@ before the host, several separated by commas. Requires the "
        "extra palaver-rtc[nats].",
    ] = ""
    nats_subject: Annotated[
        str, "Prefix of the NATS subjects: SUBJECT.room_started and so on. A stream must capture SUBJECT.>"
    ] = "palaver-events"
    nats_credentials: Annotated[str, "Credentials file (.creds) for events.nats, if the servers require one."] = ""
    nats_ca: Annotated[
        str,
        "PEM file with the certificate authority of the servers in events.nats. Makes TLS mandatory. Empty: the "
        "authorities that the system trusts.",
    ] = ""
    messages: Annotated[
        Texts,
        "Topics of messages (sendMessage) that are included in the room events for webhooks, NATS and /v1/events; '*': all "
        "topics. Messages to single participants are included, lossy messages are not.",
    ] = ()
    message_bytes: Annotated[
        Bytes,
        "Maximum size of a message's content in an event, as JSON. For a larger message, the event only contains the size. "
        "No message exceeds 16 KiB.",
    ] = 4096


class WebhookSettings(Struct, frozen=True, forbid_unknown_fields=True):
    urls: Annotated[
        Texts,
        "http(s) URLs to which all room events are posted, signed and in order. Each URL receives every event at least once.",
    ] = ()
    key: Annotated[str, "Key id in auth.keys whose secret (no public key) signs webhooks. Required with urls."] = ""
    queue_events: Annotated[
        Count,
        "Number of events kept in the state directory for delivery and for /v1/events. The oldest events are removed first, even "
        "if undelivered. Each event takes about 1 KiB.",
    ] = 100_000
    timeout_seconds: Annotated[
        PositiveSeconds,
        "Timeout of one delivery attempt. Receivers should answer before they process the event.",
    ] = 10.0
    deadline_seconds: Annotated[
        LifeTime,
        "Age of an event at which the node stops retrying its delivery.",
    ] = 86_400.0
    format: Annotated[
        Literal["palaver", "livekit"],
        "Format of webhooks. livekit: only the events that LiveKit has, in the format that its SDKs read.",
    ] = "palaver"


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


DEFAULT_PORT: Final = 7882
"""Default port for gossip, also for seeds that are given without a port."""


class ClusterSettings(Struct, frozen=True, forbid_unknown_fields=True):
    enabled: Annotated[bool, "Take part in a cluster. `--join` and `palaver dev` enable this setting."] = False
    name: Annotated[
        str,
        "Name of the cluster. Packets of clusters with another name are ignored. The name has 1 to 64 characters, without "
        "spaces.",
    ] = "palaver"
    host: Annotated[
        str,
        "IP address for gossip, over UDP and TCP. Any address except loopback requires admission by keys or authorities.",
    ] = "127.0.0.1"
    port: Annotated[Port, "Port for gossip, the same for UDP and TCP; 0 picks a free one."] = DEFAULT_PORT
    advertise: Annotated[
        str,
        "IP address, optionally with port, at which other nodes reach this node. Empty: the bound address. Required if "
        "cluster.host is a wildcard address or the node is behind NAT.",
    ] = ""
    seeds: Annotated[
        Texts,
        "Nodes to contact first when joining the cluster, as host:port. A host name stands for all its addresses; file:PATH is a "
        "file with one seed per line.",
    ] = ()
    seed_seconds: Annotated[RefreshSeconds, "Interval at which names and files among the seeds are resolved again."] = (
        30.0
    )
    zone: Annotated[
        str,
        "Availability zone within node.region. The replicas of this node's rooms go to another zone, if necessary in another "
        "region. Empty: replicas stay in the region.",
    ] = ""
    admission: Annotated[
        Literal["open", "keys", "authorities"],
        "Which nodes may join. open: any node, on loopback only; keys: the nodes in cluster.keys; authorities: nodes with "
        "a ticket signed by one of cluster.authorities (`palaver cluster invite`).",
    ] = "open"
    keys: Annotated[Texts, "Public keys of the nodes that may join, 64 hex digits each (`palaver cluster id`)."] = ()
    authorities: Annotated[
        Texts,
        "Public keys of the authorities whose tickets admit nodes and whose bans are enforced, 64 hex digits each. An invitation "
        "includes these keys. While one authority replaces another, list both keys.",
    ] = ()
    invitation: Annotated[
        Secret,
        "Join token from `palaver cluster invite`, or file:PATH of a file with one. The token is only needed for the first "
        "start, and should then be deleted. Several gateway.workers need a token that was made with --workers.",
    ] = ""
    leave_seconds: Annotated[LeaveSeconds, "How long a stopping node waits until the others know of its departure."] = (
        5.0
    )
    silence_seconds: Annotated[
        SilenceSeconds,
        "Stall of the Python event loop, in seconds, after which the node announces that it accepts no new clients or rooms. "
        "Must exceed the longest normal stall.",
    ] = 5.0
    silence_leave_seconds: Annotated[
        SilenceSeconds,
        "Stall of the Python event loop, in seconds, after which the node leaves the cluster. Must exceed silence_seconds.",
    ] = 60.0
    nats: Annotated[
        Secret,
        "NATS servers through which the nodes discover and reach each other, in place of gossip: nats://host:port or "
        "tls://host:port, with user:password@ or token@ before the host, several separated by commas. Requires the extra "
        "palaver-rtc[nats].",
    ] = ""
    nats_credentials: Annotated[str, "Credentials file (.creds) for cluster.nats, if the servers require one."] = ""
    nats_ca: Annotated[
        str,
        "PEM file with the certificate authority of the servers in cluster.nats. Makes TLS mandatory. Empty: the "
        "authorities that the system trusts.",
    ] = ""
    weight: Annotated[
        Weight,
        "Relative number of rooms that this node owns: weight 2 means twice as many rooms as weight 1. 0: the node owns no rooms "
        "while another node is available, but can still forward media. If all weights above 0 are equal, a room opens at the "
        "node of its first client, provided that the client's URL names the room or the node has gateway.trusted_proxies.",
    ] = 1
    link_timeout_seconds: Annotated[
        LinkTimeoutSeconds,
        "Time without data from another node or worker after which it counts as failed, and its rooms are taken over. Raise the "
        "value on busy machines, where processes stall. Rooms then pause that long when a machine fails.",
    ] = 1.5
    app: Annotated[
        Annotated[str, Meta(min_length=1)],
        "Name of the App that this node must run to own rooms. auto: any App, once a member has run one. none: the node owns "
        "rooms without an App, and forgets that the cluster had one.",
    ] = "auto"


class LogSettings(Struct, frozen=True, forbid_unknown_fields=True):
    level: Annotated[Literal["debug", "info", "warning", "error"], "Lowest severity that is logged."] = "info"
    format: Annotated[
        Literal["auto", "console", "json"], "Format of log entries. auto: console on a terminal, JSON elsewhere."
    ] = "auto"


class DiagnosticsSettings(Struct, frozen=True, forbid_unknown_fields=True):
    chaos: Annotated[
        bool, "Allow fault injection (chaosInject) for clients whose token grants it. Not for production."
    ] = False


class TracingSettings(Struct, frozen=True, forbid_unknown_fields=True):
    endpoint: Annotated[
        str,
        "http(s) URL of an OpenTelemetry collector that receives the spans, usually http://127.0.0.1:4318/v1/traces. "
        "Requires the extra palaver-rtc[otel]. Empty: no spans.",
    ] = ""
    ratio: Annotated[
        Share,
        "Share of requests that get a span, selected by trace id. A request takes about 40 µs of the event loop's time with a "
        "span, and 8 µs without one. A request whose traceparent is not sampled gets no span.",
    ] = 1.0
    queue_spans: Annotated[
        Count,
        "Maximum number of spans queued for a slow collector; further spans are lost. Each span takes about 2 KiB.",
    ] = 4096


class AgentSettings(Struct, frozen=True, forbid_unknown_fields=True):
    silent_seconds: Annotated[
        Annotated[float, Meta(ge=1, le=600)],
        "Time without a report or an answer to a ping after which an agent counts as frozen, and is replaced.",
    ] = 1.5
    connect_seconds: Annotated[
        PositiveSeconds, "Time that an agent has to join its room after a worker has accepted the job."
    ] = 20.0
    reconnect_seconds: Annotated[
        DrainSeconds, "Time that an agent has to reconnect, as long as its worker reports that the agent is running."
    ] = 10.0
    failover_seconds: Annotated[
        DrainSeconds,
        "Time that workers have to register again after the loss of a node, before their agents are replaced.",
    ] = 2.0
    max_attempts: Annotated[Count, "Number of agents that may fail in a row before their job fails."] = 3
    backoff_seconds: Annotated[
        DrainSeconds,
        "Minimum time between the starts of the second and the third agent of a job. The delay doubles with each further "
        "failure, up to 30 s. The first takeover has no delay.",
    ] = 1.0
    healthy_seconds: Annotated[
        PositiveSeconds, "Time that an agent must run before its job's failure count is reset."
    ] = 30.0
    departure_seconds: Annotated[
        RoomSeconds,
        "How long agents stay after the last caller has left, so that a caller who returns meets the same agent. A room's "
        "`emptyS` or LiveKit's `departureTimeout` takes precedence.",
    ] = 0.0
    wait_seconds: Annotated[PositiveSeconds, "How long agents wait for the first caller of their room."] = 300.0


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
