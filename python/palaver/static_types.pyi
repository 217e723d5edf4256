"""Types that exist only for type checkers. Do not edit: `make docs` writes this file with docs/static_types.py."""

from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Any, ClassVar, Literal, Protocol, TypedDict

from _typeshed import SupportsKeysAndGetItem
from msgspec import Struct

class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]

class _AttrsClass(Protocol):
    __attrs_attrs__: ClassVar[Any]

class _PydanticModel(Protocol):
    def model_dump(self) -> object: ...

type MethodResult = Mapping[Any, object] | Struct | _Dataclass | _AttrsClass | _PydanticModel | None

class _AnyMapping(Protocol):
    def items(self) -> object: ...

type _Value = float | PathLike[str] | Sequence[str] | Mapping[str, str]

# mypy checks a dict display against the TypedDict. If that fails, mypy infers the display from the second type, and reports the
# entry that does not fit. A dict that the program has built elsewhere passes as the third type, from which mypy infers nothing.
type SettingsDict = _Settings | SupportsKeysAndGetItem[_SettingName, _Value] | _AnyMapping

type Reason = Literal[
    "parse_error",
    "invalid_request",
    "method_not_found",
    "invalid_params",
    "internal",
    "unauthenticated",
    "token_expired",
    "token_revoked",
    "token_invalid",
    "forbidden",
    "wrong_state",
    "not_found",
    "conflict",
    "held",
    "invitation_over",
    "room_locked",
    "room_full",
    "banned",
    "room_not_open",
    "room_over",
    "session_ended",
    "limit",
    "too_large",
    "rate_limited",
    "codec_unsupported",
    "bad_sdp",
    "stale_generation",
    "media_unavailable",
    "node_draining",
    "unavailable",
    "timeout",
]

class _Node(TypedDict, total=False):
    name: str | PathLike[str]
    region: str | PathLike[str]
    state_dir: str | PathLike[str]

class _Gateway(TypedDict, total=False):
    host: str | PathLike[str]
    port: int | str
    path: str | PathLike[str]
    origins: Sequence[str]
    trusted_proxies: Sequence[str]
    tls_certificate: str | PathLike[str]
    tls_key: str | PathLike[str]
    max_message_bytes: int | str
    max_message_bytes_before_auth: int | str
    max_fragments: int | str
    handshake_seconds: float | str
    ping_ms: int | str
    max_connections: int | str
    max_half_open: int | str
    max_half_open_per_address: int | str
    max_connections_per_address: int | str
    outbox_shed_bytes: int | str
    outbox_close_bytes: int | str
    alternatives: Sequence[str]
    drain_seconds: float | str
    control_frames_per_second: int | str
    url: str | PathLike[str]
    ipv6_prefix: int | str
    url_prefix_for: str

class _Limits(TypedDict, total=False):
    rooms: int | str
    sessions: int | str
    room_participants: int | str
    producers_per_peer: int | str
    consumers_per_peer: int | str
    transports_per_peer: int | str
    media_transports_per_peer: int | str
    sdp_bytes: int | str
    log_events: int | str
    log_bytes: int | str
    log_seconds: float | str
    errors_per_window: int | str
    error_window_seconds: float | str
    requests_per_second: int | str
    request_burst: int | str
    told_bytes_per_second: int | str
    told_burst_bytes: int | str
    received_bytes_per_second: int | str
    received_burst_bytes: int | str
    stats_per_second: int | str
    stats_bytes_per_peer: int | str
    candidates_per_second: int | str
    candidate_burst: int | str
    identity_factor: int | str
    address_factor: int | str
    remembered_callers: int | str
    rulings: int | str
    rulings_per_room: int | str
    requests_before_auth: int | str
    shed_lag_ms: int | str
    kept_messages: int | str
    kept_bytes: int | str
    prepared: int | str

class _Rooms(TypedDict, total=False):
    grace_ms: int | str
    flap_ms: int | str
    empty_seconds: float | str
    max_seconds: float | str
    partition: str
    call: str
    agents: Sequence[str]
    listed_peers: int | str
    departure_seconds: float | str
    auto_create: bool | str
    remote_unmute: bool | str

class _Auth(TypedDict, total=False):
    keys: Mapping[str, str] | str
    jwks: Sequence[str]
    jwks_seconds: float | str
    audience: str | PathLike[str]
    leeway_seconds: float | str
    max_ttl_seconds: float | str
    weak_secrets: bool | str
    token_in_query: bool | str
    renewal_seconds: float | str
    ask: str | PathLike[str]
    ask_key: str | PathLike[str]
    ask_seconds: float | str
    ask_attempts: int | str
    ask_away: str
    can_update_own_metadata: bool | str

class _Media(TypedDict, total=False):
    embedded: bool | str
    answer_seconds: float | str
    addresses: Sequence[str]
    ice_servers: Sequence[str]
    turn_servers: Sequence[str]
    turn_secret: str | PathLike[str]
    turn_ttl_seconds: float | str
    engine: str
    port: int | str
    advertise: Sequence[str]
    pipes: bool | str
    max_bits_per_second: int | str
    advertise_port: int | str
    turn_username: str | PathLike[str]
    turn_password: str | PathLike[str]
    threads: int | str
    stun_server: str | PathLike[str]

class _Http(TypedDict, total=False):
    host: str | PathLike[str]
    port: int | str
    demo: bool | str
    admin_token: str | PathLike[str]
    tls_certificate: str | PathLike[str]
    tls_key: str | PathLike[str]
    frames: Sequence[str]

class _Webhooks(TypedDict, total=False):
    urls: Sequence[str]
    key: str | PathLike[str]
    queue_events: int | str
    timeout_seconds: float | str
    deadline_seconds: float | str
    format: str
    egress_allowed_urls: Sequence[str]

class _Cluster(TypedDict, total=False):
    enabled: bool | str
    name: str | PathLike[str]
    host: str | PathLike[str]
    port: int | str
    advertise: str | PathLike[str]
    seeds: Sequence[str]
    seed_seconds: float | str
    zone: str | PathLike[str]
    admission: str
    keys: Sequence[str]
    authorities: Sequence[str]
    invitation: str | PathLike[str]
    leave_seconds: float | str
    silence_seconds: float | str
    silence_leave_seconds: float | str
    nats: str | PathLike[str]
    nats_credentials: str | PathLike[str]
    nats_ca: str | PathLike[str]
    weight: int | str
    link_timeout_seconds: float | str
    app: str | PathLike[str]
    expected_machines: int | str
    secret: str | PathLike[str]
    start_before_stop: bool | str

class _Tracing(TypedDict, total=False):
    endpoint: str | PathLike[str]
    ratio: float | str
    queue_spans: int | str

class _Diagnostics(TypedDict, total=False):
    chaos: bool | str

class _Events(TypedDict, total=False):
    nats: str | PathLike[str]
    nats_subject: str | PathLike[str]
    nats_credentials: str | PathLike[str]
    nats_ca: str | PathLike[str]
    messages: Sequence[str]
    message_bytes: int | str

class _Recording(TypedDict, total=False):
    folder: str | PathLike[str]
    mix: str
    s3_bucket: str | PathLike[str]
    s3_endpoint: str | PathLike[str]
    s3_region: str | PathLike[str]
    s3_access_key: str | PathLike[str]
    s3_secret: str | PathLike[str]
    s3_prefix: str | PathLike[str]
    s3_path_style: bool | str
    s3_allowed_endpoints: Sequence[str]
    upload_seconds: float | str
    delete_uploaded: bool | str
    part_wait_seconds: float | str
    retention_seconds: int | str
    upload_sources: bool | str

class _Doors(TypedDict, total=False):
    livekit: bool | str
    whip: bool | str
    check_origins: bool | str

class _Agents(TypedDict, total=False):
    silent_seconds: float | str
    connect_seconds: float | str
    reconnect_seconds: float | str
    failover_seconds: float | str
    max_attempts: int | str
    backoff_seconds: float | str
    healthy_seconds: float | str
    departure_seconds: float | str
    wait_seconds: float | str

class _Acme(TypedDict, total=False):
    domain: str | PathLike[str]
    directory: str | PathLike[str]
    email: str | PathLike[str]

class _Turn(TypedDict, total=False):
    enabled: bool | str
    port: int | str
    advertise: str | PathLike[str]

class _Anonymous(TypedDict, total=False):
    origins: Sequence[str]
    rooms: Sequence[str]
    rooms_per_address: int | str
    names_per_address: int | str
    messages_per_second: int | str
    message_bytes_per_second: int | str
    relayed_bytes_per_hour: int | str
    allocations_per_address: int | str

_Settings = TypedDict(
    "_Settings",
    {
        "node": _Node,
        "gateway": _Gateway,
        "limits": _Limits,
        "rooms": _Rooms,
        "auth": _Auth,
        "media": _Media,
        "http": _Http,
        "webhooks": _Webhooks,
        "cluster": _Cluster,
        "tracing": _Tracing,
        "diagnostics": _Diagnostics,
        "events": _Events,
        "recording": _Recording,
        "doors": _Doors,
        "agents": _Agents,
        "acme": _Acme,
        "turn": _Turn,
        "anonymous": _Anonymous,
        "node.name": str | PathLike[str],
        "node.region": str | PathLike[str],
        "node.state_dir": str | PathLike[str],
        "gateway.host": str | PathLike[str],
        "gateway.port": int | str,
        "gateway.path": str | PathLike[str],
        "gateway.origins": Sequence[str],
        "gateway.trusted_proxies": Sequence[str],
        "gateway.tls_certificate": str | PathLike[str],
        "gateway.tls_key": str | PathLike[str],
        "gateway.max_message_bytes": int | str,
        "gateway.max_message_bytes_before_auth": int | str,
        "gateway.max_fragments": int | str,
        "gateway.handshake_seconds": float | str,
        "gateway.ping_ms": int | str,
        "gateway.max_connections": int | str,
        "gateway.max_half_open": int | str,
        "gateway.max_half_open_per_address": int | str,
        "gateway.max_connections_per_address": int | str,
        "gateway.outbox_shed_bytes": int | str,
        "gateway.outbox_close_bytes": int | str,
        "gateway.alternatives": Sequence[str],
        "gateway.drain_seconds": float | str,
        "gateway.control_frames_per_second": int | str,
        "gateway.url": str | PathLike[str],
        "gateway.ipv6_prefix": int | str,
        "gateway.url_prefix_for": str,
        "limits.rooms": int | str,
        "limits.sessions": int | str,
        "limits.room_participants": int | str,
        "limits.producers_per_peer": int | str,
        "limits.consumers_per_peer": int | str,
        "limits.transports_per_peer": int | str,
        "limits.media_transports_per_peer": int | str,
        "limits.sdp_bytes": int | str,
        "limits.log_events": int | str,
        "limits.log_bytes": int | str,
        "limits.log_seconds": float | str,
        "limits.errors_per_window": int | str,
        "limits.error_window_seconds": float | str,
        "limits.requests_per_second": int | str,
        "limits.request_burst": int | str,
        "limits.told_bytes_per_second": int | str,
        "limits.told_burst_bytes": int | str,
        "limits.received_bytes_per_second": int | str,
        "limits.received_burst_bytes": int | str,
        "limits.stats_per_second": int | str,
        "limits.stats_bytes_per_peer": int | str,
        "limits.candidates_per_second": int | str,
        "limits.candidate_burst": int | str,
        "limits.identity_factor": int | str,
        "limits.address_factor": int | str,
        "limits.remembered_callers": int | str,
        "limits.rulings": int | str,
        "limits.rulings_per_room": int | str,
        "limits.requests_before_auth": int | str,
        "limits.shed_lag_ms": int | str,
        "limits.kept_messages": int | str,
        "limits.kept_bytes": int | str,
        "limits.prepared": int | str,
        "rooms.grace_ms": int | str,
        "rooms.flap_ms": int | str,
        "rooms.empty_seconds": float | str,
        "rooms.max_seconds": float | str,
        "rooms.partition": str,
        "rooms.call": str,
        "rooms.agents": Sequence[str],
        "rooms.listed_peers": int | str,
        "rooms.departure_seconds": float | str,
        "rooms.auto_create": bool | str,
        "rooms.remote_unmute": bool | str,
        "auth.keys": Mapping[str, str] | str,
        "auth.jwks": Sequence[str],
        "auth.jwks_seconds": float | str,
        "auth.audience": str | PathLike[str],
        "auth.leeway_seconds": float | str,
        "auth.max_ttl_seconds": float | str,
        "auth.weak_secrets": bool | str,
        "auth.token_in_query": bool | str,
        "auth.renewal_seconds": float | str,
        "auth.ask": str | PathLike[str],
        "auth.ask_key": str | PathLike[str],
        "auth.ask_seconds": float | str,
        "auth.ask_attempts": int | str,
        "auth.ask_away": str,
        "auth.can_update_own_metadata": bool | str,
        "media.embedded": bool | str,
        "media.answer_seconds": float | str,
        "media.addresses": Sequence[str],
        "media.ice_servers": Sequence[str],
        "media.turn_servers": Sequence[str],
        "media.turn_secret": str | PathLike[str],
        "media.turn_ttl_seconds": float | str,
        "media.engine": str,
        "media.port": int | str,
        "media.advertise": Sequence[str],
        "media.pipes": bool | str,
        "media.max_bits_per_second": int | str,
        "media.advertise_port": int | str,
        "media.turn_username": str | PathLike[str],
        "media.turn_password": str | PathLike[str],
        "media.threads": int | str,
        "media.stun_server": str | PathLike[str],
        "http.host": str | PathLike[str],
        "http.port": int | str,
        "http.demo": bool | str,
        "http.admin_token": str | PathLike[str],
        "http.tls_certificate": str | PathLike[str],
        "http.tls_key": str | PathLike[str],
        "http.frames": Sequence[str],
        "webhooks.urls": Sequence[str],
        "webhooks.key": str | PathLike[str],
        "webhooks.queue_events": int | str,
        "webhooks.timeout_seconds": float | str,
        "webhooks.deadline_seconds": float | str,
        "webhooks.format": str,
        "webhooks.egress_allowed_urls": Sequence[str],
        "cluster.enabled": bool | str,
        "cluster.name": str | PathLike[str],
        "cluster.host": str | PathLike[str],
        "cluster.port": int | str,
        "cluster.advertise": str | PathLike[str],
        "cluster.seeds": Sequence[str],
        "cluster.seed_seconds": float | str,
        "cluster.zone": str | PathLike[str],
        "cluster.admission": str,
        "cluster.keys": Sequence[str],
        "cluster.authorities": Sequence[str],
        "cluster.invitation": str | PathLike[str],
        "cluster.leave_seconds": float | str,
        "cluster.silence_seconds": float | str,
        "cluster.silence_leave_seconds": float | str,
        "cluster.nats": str | PathLike[str],
        "cluster.nats_credentials": str | PathLike[str],
        "cluster.nats_ca": str | PathLike[str],
        "cluster.weight": int | str,
        "cluster.link_timeout_seconds": float | str,
        "cluster.app": str | PathLike[str],
        "cluster.expected_machines": int | str,
        "cluster.secret": str | PathLike[str],
        "cluster.start_before_stop": bool | str,
        "tracing.endpoint": str | PathLike[str],
        "tracing.ratio": float | str,
        "tracing.queue_spans": int | str,
        "diagnostics.chaos": bool | str,
        "events.nats": str | PathLike[str],
        "events.nats_subject": str | PathLike[str],
        "events.nats_credentials": str | PathLike[str],
        "events.nats_ca": str | PathLike[str],
        "events.messages": Sequence[str],
        "events.message_bytes": int | str,
        "recording.folder": str | PathLike[str],
        "recording.mix": str,
        "recording.s3_bucket": str | PathLike[str],
        "recording.s3_endpoint": str | PathLike[str],
        "recording.s3_region": str | PathLike[str],
        "recording.s3_access_key": str | PathLike[str],
        "recording.s3_secret": str | PathLike[str],
        "recording.s3_prefix": str | PathLike[str],
        "recording.s3_path_style": bool | str,
        "recording.s3_allowed_endpoints": Sequence[str],
        "recording.upload_seconds": float | str,
        "recording.delete_uploaded": bool | str,
        "recording.part_wait_seconds": float | str,
        "recording.retention_seconds": int | str,
        "recording.upload_sources": bool | str,
        "doors.livekit": bool | str,
        "doors.whip": bool | str,
        "doors.check_origins": bool | str,
        "agents.silent_seconds": float | str,
        "agents.connect_seconds": float | str,
        "agents.reconnect_seconds": float | str,
        "agents.failover_seconds": float | str,
        "agents.max_attempts": int | str,
        "agents.backoff_seconds": float | str,
        "agents.healthy_seconds": float | str,
        "agents.departure_seconds": float | str,
        "agents.wait_seconds": float | str,
        "acme.domain": str | PathLike[str],
        "acme.directory": str | PathLike[str],
        "acme.email": str | PathLike[str],
        "turn.enabled": bool | str,
        "turn.port": int | str,
        "turn.advertise": str | PathLike[str],
        "anonymous.origins": Sequence[str],
        "anonymous.rooms": Sequence[str],
        "anonymous.rooms_per_address": int | str,
        "anonymous.names_per_address": int | str,
        "anonymous.messages_per_second": int | str,
        "anonymous.message_bytes_per_second": int | str,
        "anonymous.relayed_bytes_per_hour": int | str,
        "anonymous.allocations_per_address": int | str,
    },
    total=False,
)
type _SettingName = Literal[
    "node.name",
    "node.region",
    "node.state_dir",
    "gateway.host",
    "gateway.port",
    "gateway.path",
    "gateway.origins",
    "gateway.trusted_proxies",
    "gateway.tls_certificate",
    "gateway.tls_key",
    "gateway.max_message_bytes",
    "gateway.max_message_bytes_before_auth",
    "gateway.max_fragments",
    "gateway.handshake_seconds",
    "gateway.ping_ms",
    "gateway.max_connections",
    "gateway.max_half_open",
    "gateway.max_half_open_per_address",
    "gateway.max_connections_per_address",
    "gateway.outbox_shed_bytes",
    "gateway.outbox_close_bytes",
    "gateway.alternatives",
    "gateway.drain_seconds",
    "gateway.control_frames_per_second",
    "gateway.url",
    "gateway.ipv6_prefix",
    "gateway.url_prefix_for",
    "limits.rooms",
    "limits.sessions",
    "limits.room_participants",
    "limits.producers_per_peer",
    "limits.consumers_per_peer",
    "limits.transports_per_peer",
    "limits.media_transports_per_peer",
    "limits.sdp_bytes",
    "limits.log_events",
    "limits.log_bytes",
    "limits.log_seconds",
    "limits.errors_per_window",
    "limits.error_window_seconds",
    "limits.requests_per_second",
    "limits.request_burst",
    "limits.told_bytes_per_second",
    "limits.told_burst_bytes",
    "limits.received_bytes_per_second",
    "limits.received_burst_bytes",
    "limits.stats_per_second",
    "limits.stats_bytes_per_peer",
    "limits.candidates_per_second",
    "limits.candidate_burst",
    "limits.identity_factor",
    "limits.address_factor",
    "limits.remembered_callers",
    "limits.rulings",
    "limits.rulings_per_room",
    "limits.requests_before_auth",
    "limits.shed_lag_ms",
    "limits.kept_messages",
    "limits.kept_bytes",
    "limits.prepared",
    "rooms.grace_ms",
    "rooms.flap_ms",
    "rooms.empty_seconds",
    "rooms.max_seconds",
    "rooms.partition",
    "rooms.call",
    "rooms.agents",
    "rooms.listed_peers",
    "rooms.departure_seconds",
    "rooms.auto_create",
    "rooms.remote_unmute",
    "auth.keys",
    "auth.jwks",
    "auth.jwks_seconds",
    "auth.audience",
    "auth.leeway_seconds",
    "auth.max_ttl_seconds",
    "auth.weak_secrets",
    "auth.token_in_query",
    "auth.renewal_seconds",
    "auth.ask",
    "auth.ask_key",
    "auth.ask_seconds",
    "auth.ask_attempts",
    "auth.ask_away",
    "auth.can_update_own_metadata",
    "media.embedded",
    "media.answer_seconds",
    "media.addresses",
    "media.ice_servers",
    "media.turn_servers",
    "media.turn_secret",
    "media.turn_ttl_seconds",
    "media.engine",
    "media.port",
    "media.advertise",
    "media.pipes",
    "media.max_bits_per_second",
    "media.advertise_port",
    "media.turn_username",
    "media.turn_password",
    "media.threads",
    "media.stun_server",
    "http.host",
    "http.port",
    "http.demo",
    "http.admin_token",
    "http.tls_certificate",
    "http.tls_key",
    "http.frames",
    "webhooks.urls",
    "webhooks.key",
    "webhooks.queue_events",
    "webhooks.timeout_seconds",
    "webhooks.deadline_seconds",
    "webhooks.format",
    "webhooks.egress_allowed_urls",
    "cluster.enabled",
    "cluster.name",
    "cluster.host",
    "cluster.port",
    "cluster.advertise",
    "cluster.seeds",
    "cluster.seed_seconds",
    "cluster.zone",
    "cluster.admission",
    "cluster.keys",
    "cluster.authorities",
    "cluster.invitation",
    "cluster.leave_seconds",
    "cluster.silence_seconds",
    "cluster.silence_leave_seconds",
    "cluster.nats",
    "cluster.nats_credentials",
    "cluster.nats_ca",
    "cluster.weight",
    "cluster.link_timeout_seconds",
    "cluster.app",
    "cluster.expected_machines",
    "cluster.secret",
    "cluster.start_before_stop",
    "tracing.endpoint",
    "tracing.ratio",
    "tracing.queue_spans",
    "diagnostics.chaos",
    "events.nats",
    "events.nats_subject",
    "events.nats_credentials",
    "events.nats_ca",
    "events.messages",
    "events.message_bytes",
    "recording.folder",
    "recording.mix",
    "recording.s3_bucket",
    "recording.s3_endpoint",
    "recording.s3_region",
    "recording.s3_access_key",
    "recording.s3_secret",
    "recording.s3_prefix",
    "recording.s3_path_style",
    "recording.s3_allowed_endpoints",
    "recording.upload_seconds",
    "recording.delete_uploaded",
    "recording.part_wait_seconds",
    "recording.retention_seconds",
    "recording.upload_sources",
    "doors.livekit",
    "doors.whip",
    "doors.check_origins",
    "agents.silent_seconds",
    "agents.connect_seconds",
    "agents.reconnect_seconds",
    "agents.failover_seconds",
    "agents.max_attempts",
    "agents.backoff_seconds",
    "agents.healthy_seconds",
    "agents.departure_seconds",
    "agents.wait_seconds",
    "acme.domain",
    "acme.directory",
    "acme.email",
    "turn.enabled",
    "turn.port",
    "turn.advertise",
    "anonymous.origins",
    "anonymous.rooms",
    "anonymous.rooms_per_address",
    "anonymous.names_per_address",
    "anonymous.messages_per_second",
    "anonymous.message_bytes_per_second",
    "anonymous.relayed_bytes_per_hour",
    "anonymous.allocations_per_address",
]
