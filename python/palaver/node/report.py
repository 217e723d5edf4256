"""Reports of a node for its operator, without secrets."""

import os
import resource
import time
from typing import TYPE_CHECKING, Any, Final

import msgspec

from palaver.admin import HealthIssueView, NodeSetupReport, NodeView
from palaver.admin.relay_clients import RelayClient
from palaver.base.net.outgoing import public_proxy_variables
from palaver.base.version import VERSION
from palaver.cluster import ClusterMember
from palaver.doors.relay.socket import RelayContext
from palaver.node.health import HealthReport
from palaver.node.page_config import gateway_url
from palaver.settings import Settings, remarks
from palaver.settings.addresses import local_host, redacted_source, redacted_url
from palaver.settings.describe import all_settings
from palaver.settings.nats import redacted_servers
from palaver.signaling.ice_servers import ice_servers

if TYPE_CHECKING:
    from palaver.node.wiring import NodeParts

OPERATOR: Final = "palaver-operator"
"""User identity of the TURN credentials that the admin API's node report contains."""


def node_report(node: NodeParts) -> NodeSetupReport:
    """Return the report of a started node for `GET /v1/node`."""
    settings, gateway, cluster = node.live.tree, node.gateway, node.cluster
    member = cluster if isinstance(cluster, ClusterMember) and cluster.is_member else None
    return NodeSetupReport(
        pid=os.getpid(),
        gateway=gateway_url(settings, gateway.address),
        gossip=member.address if member else "",
        advertised=member.advertised if member else "",
        descriptors=resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        settings=public_settings(settings),
        remarks=list(remarks(settings)),
        not_ready=node.runtime.health.why_not_ready(),
        refused=gateway.table.refusal_log.recent_warnings(),
        ice_servers=ice_servers(settings.media, OPERATOR, time.time()),
        turn_servers=node.clients.turn.own_ice_servers(local_host(gateway.address[0]), OPERATOR),
        away=_failing_services(node),
        attention=_health_issues(node.runtime.health),
        proxies=public_proxy_variables(),
        discovered_addresses=[] if node.media.engine is None else [*node.media.engine.discovered_addresses],
    )


def _health_issues(health: HealthReport) -> list[HealthIssueView]:
    return [
        HealthIssueView(issue.kind, issue.message, since, issue.may_wait) for issue, since in health.current_issues()
    ]


def _failing_services(node: NodeParts) -> dict[str, str]:
    """Return the reasons why external services fail, by the setting that names the service."""
    reasons = {
        "events.nats": node.events.webhooks and node.events.webhooks.nats_waiting_reason,
        "auth.ask": node.live.auth.ask and node.signaling.join_authorizer.failure,
        "webhooks.urls": node.events.webhooks and node.events.webhooks.failures,
        "tracing.endpoint": f"the collector does not accept spans{node.signaling.spans.failure_note}"
        if node.signaling.spans and node.signaling.spans.is_failing
        else "",
    }
    return {setting: reason for setting, reason in reasons.items() if reason}


def node_view(node: NodeParts) -> NodeView:
    """Return this node's row in the list of all nodes."""
    vitals, sessions = node.signaling.vitals(), node.plane.sessions
    settings_remarks = [HealthIssueView("remark", remark) for remark in remarks(node.live.tree)]
    return NodeView(
        id=node.runtime.name if node.cluster is None else node.cluster.node_id,
        name=node.runtime.name,
        version=VERSION,
        time=time.time(),
        rooms=len(sessions.rooms),
        sessions=vitals.sessions,
        connections=len(node.gateway.table.sockets),
        load=vitals.load,
        lag_ms=round(node.runtime.lag.seconds * 1000, 1),
        draining=vitals.draining,
        attention=_health_issues(node.runtime.health) + settings_remarks,
        region=node.live.tree.node.region,
        zone=node.live.tree.cluster.zone,
        scarcest_resource=node.runtime.load.current.resource,
        full=node.runtime.load.current.is_full,
        pipes=0 if node.media.engine is None else node.media.engine.stats().get("pipes", 0),
        anonymous=len(sessions.index.anonymous),
        data_links=sessions.count_peer_connections()[1],
        relay_clients=len(node.doors.relay.context.sockets),
    )


def describe_relay_client(context: RelayContext, id: int) -> RelayClient:
    socket = context.sockets[id]
    caller, age = socket.caller, context.table.clock() - socket.opened_at
    identity = "" if caller.claims is None else caller.claims.identity
    return RelayClient(socket.door, caller.application, socket.names, caller.address, identity, int(time.time() - age))


def public_settings(settings: Settings) -> dict[str, dict[str, Any]]:
    """Return all settings that are not secret, by group. Secrets in URLs are removed."""
    public: dict[str, dict[str, Any]] = msgspec.to_builtins(settings)
    for setting in all_settings():
        if setting.secret:
            del public[setting.group][setting.name]
    public["webhooks"]["egress_allowed_urls"] = [*map(redacted_url, settings.webhooks.egress_allowed_urls)]
    public["webhooks"]["urls"] = [redacted_url(url) for url in settings.webhooks.urls]
    public["auth"]["ask"] = redacted_url(settings.auth.ask)
    public["auth"]["jwks"] = [redacted_source(source) for source in settings.auth.jwks]
    public["tracing"]["endpoint"] = redacted_url(settings.tracing.endpoint)
    for group, servers in (("cluster", settings.cluster.nats), ("events", settings.events.nats)):
        public[group]["nats"] = redacted_servers(servers)
    return public
