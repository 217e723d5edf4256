"""Class diagrams of design.md, as SVG files with a light and a dark theme (make docs)."""

import math
from pathlib import Path
from typing import Final, NamedTuple

WIDTH: Final = 960
MARGIN: Final = 20
GAP: Final = 34
"""Distance between two boxes, in pixels. Leaves room for an arrow."""
TITLE_HEIGHT: Final = 28
LINE_HEIGHT: Final = 16

HEAD: Final = """\
  <style>
    .bg { fill: #ffffff } .python { fill: #f4f6fb; stroke: #b8c2d8 } .rust { fill: #fdf1e7; stroke: #e0b189 }
    .name { font-size: 13px; font-weight: 600; fill: #1d2740 } .member { font-size: 11px; fill: #4c5a78 }
    .arrow { stroke: #4c6ef5; stroke-width: 1.6; marker-end: url(#tip) }
    @media (prefers-color-scheme: dark) {
      .bg { fill: #10141d } .python { fill: #1a2130; stroke: #3c4a66 } .rust { fill: #2b2119; stroke: #7d5a39 }
      .name { fill: #e8edf8 } .member { fill: #9aa8c4 }
    }
  </style>
  <marker id="tip" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="auto">
    <path d="M0 0L8 4L0 8z" fill="#4c6ef5"/>
  </marker>"""


class Diagram(NamedTuple):
    rows: list[dict[str, str]]
    """Classes of each row from left to right, with their members. A semicolon separates two lines."""
    uses: dict[str, str]
    """Targets of the arrows that begin at a class, separated by spaces."""
    columns: int = 4


class Box(NamedTuple):
    x: float
    y: float
    width: float
    height: float

    def edge_towards(self, other: Box) -> tuple[float, float]:
        """Return the point on this box's border at which an arrow to or from another box ends."""
        middle = self.x + self.width / 2
        if self.y == other.y:
            return self.x + self.width * (other.x > self.x), self.y + min(self.height, other.height) / 2
        shift = (other.x - self.x) / 3
        x = middle + math.copysign(min(abs(shift), self.width * 0.42), shift)
        return x, self.y + self.height * (other.y > self.y)


NATIVE: Final = {
    *("BroadcastBuffer", "FailureDetector", "FanoutStrategy", "GossipBackoff", "GossipEnvelope", "GossipMessage"),
    *("GossipStrategy", "KeyManager", "MembershipTable", "MessageCache", "Node", "NodeMetadata", "ProductionNode"),
    *("StateStore", "WriteAheadLog"),
}
"""Classes that are written in Rust."""

ROUTING: Final = Diagram(
    [
        {
            "SessionHandler": "join, leave; disconnect; heartbeat; room_info",
            "ProducerHandler": "create_producer, close_producer; pause_producer, resume_producer; replace_track; change_encoding",
            "ConsumerHandler": "create_consumer, close_consumer; pause_consumer; resume_consumer; preferred_layers",
            "TransportHandler": "sdp_offer, sdp_answer; ice_candidate; ice_restart; connect_transport",
        },
        {"SignalingRouter": "route(message)"},
        {
            "MediaControlHandler": "mute, unmute; network_quality, media_error; video_stats, audio_stats",
            "RoomAdminHandler": "lock_room, unlock_room; kick_user; set_role",
            "DiagnosticsHandler": "debug_ping; trace_event; chaos_inject",
            "AuthHandler": "auth; validate_token; refresh_token",
        },
    ],
    {
        "SignalingRouter": "SessionHandler ProducerHandler ConsumerHandler TransportHandler"
        " MediaControlHandler RoomAdminHandler DiagnosticsHandler AuthHandler"
    },
)

SESSIONS: Final = Diagram(
    [
        {
            "WebSocketConnection": "send(message); receive(); close()",
            "ClientGateway": "run(host, port); handle_message(websocket, message)",
            "SignalingMessageHandler": "handle_join(message), handle_offer(message); handle_answer(message), handle_ice(message)",
        },
        {
            "AdmissionController": "validate(message)",
            "SignalingRouter": "route(message)",
            "handlers": "as in the diagram above",
        },
        {
            "SignalingSession": "session_id, client_id, room_id; send_offer(…), send_answer(…); add_ice_candidate(…)",
            "SessionManager": "create_or_join(message); get_active_sessions()",
            "StreamRouter": "assign_node(room_info); get_transport_for_session(session_id)",
        },
    ],
    {
        "ClientGateway": "WebSocketConnection SignalingMessageHandler",
        "SignalingMessageHandler": "SignalingRouter",
        "SignalingRouter": "AdmissionController handlers",
        "handlers": "SessionManager StreamRouter",
        "StreamRouter": "SessionManager",
        "SessionManager": "SignalingSession",
    },
    columns=3,
)

GOSSIP: Final = Diagram(
    [
        {
            "BootstrapConfig": "get_seed_nodes(); get_gossip_interval()",
            "ClusterManager": "join(node); leave(node_id); broadcast_change(…)",
            "GossipStrategy": "select_peer(node_list)",
            "FanoutStrategy": "select_targets(nodes, k)",
        },
        {
            "Node": "node_id, incarnation, status; last_heartbeat, heartbeat()",
            "Cluster": "nodes, strategy; add_node(node), gossip_round(); remove_node(node); print_all_memberships()",
            "FailureDetector": "record_heartbeat(node_id); check_suspicion(node_id)",
            "NodeMetadata": "region; zone",
        },
        {
            "BroadcastBuffer": "add_change(…); next_batch()",
            "ProductionNode": "name, node_id, incarnation, status; membership, metrics; update_status(new_status);"
            " gossip_to(other_node), heartbeat(); send_gossip(), receive_gossip(…); print_membership()",
            "MetricsTracker": "gossip_counts, heartbeat_times; failure_suspicions; record_gossip(sender_id, receiver_id);"
            " record_heartbeat(node_id); record_suspicion(node_id); get_summary()",
            "DiagnosticTool": "metrics; report_gossip_activity(); report_failures(); report_heartbeat_health()",
        },
        {
            "MembershipTable": "self_node_id, members; update(node_id, incarnation, status); merge(incoming_table); snapshot()",
            "Transport": "send(to_node_id, payload); receive(from_node_id)",
            "KeyManager": "get_private_key(); verify_signature(data, signature)",
            "MetricsExporter": "export()",
        },
        {
            "StateStore": "save_membership(); load_state()",
            "WriteAheadLog": "append(change); replay()",
            "GossipMessage": "sender_id, membership_snapshot; signature",
            "GossipEnvelope": "type, payload; signature",
        },
        {
            "MessageCache": "is_duplicate(msg_id), track(msg_id)",
            "program": "calls these two classes itself",
            "GossipBackoff": "should_send(to_node_id)",
        },
    ],
    {
        "ClusterManager": "Cluster",
        "Cluster": "ProductionNode GossipStrategy BootstrapConfig",
        "GossipStrategy": "FanoutStrategy",
        "ProductionNode": "Node FailureDetector NodeMetadata BroadcastBuffer MetricsTracker MembershipTable Transport"
        " KeyManager",
        "MembershipTable": "StateStore WriteAheadLog",
        "Transport": "GossipMessage",
        "DiagnosticTool": "MetricsTracker",
        "MetricsExporter": "MetricsTracker",
        "GossipMessage": "KeyManager",
        "GossipEnvelope": "KeyManager",
        "program": "MessageCache GossipBackoff",
    },
)

DIAGRAMS: Final = {
    Path(__file__).with_name(f"design-{name}.svg"): diagram
    for name, diagram in {"routing": ROUTING, "sessions": SESSIONS, "gossip": GOSSIP}.items()
}


def draw(diagram: Diagram) -> str:
    """Return a diagram as SVG. The boxes of a row have the same height, and a row that is not full is centered."""
    width = (WIDTH - 2 * MARGIN + GAP) // diagram.columns - GAP
    boxes: dict[str, Box] = {}
    shapes, y = [], MARGIN
    for row in diagram.rows:
        height = TITLE_HEIGHT + LINE_HEIGHT * max(members.count(";") + 1 for members in row.values()) + 10
        left = MARGIN + (diagram.columns - len(row)) * (width + GAP) // 2
        for column, (name, members) in enumerate(row.items()):
            x, language = left + column * (width + GAP), "rust" if name in NATIVE else "python"
            boxes[name] = Box(x, y, width, height)
            shapes += [
                f'<rect class="{language}" x="{x}" y="{y}" width="{width}" height="{height}" rx="8"/>',
                f'<path class="{language}" d="M{x} {y + TITLE_HEIGHT}h{width}"/>',
                f'<text class="name" x="{x + 8}" y="{y + 19}">{name}</text>',
            ]
            shapes += [
                f'<text class="member" x="{x + 8}" y="{y + TITLE_HEIGHT + LINE_HEIGHT * number}">{line}</text>'
                for number, line in enumerate(members.split("; "), 1)
            ]
        y += height + GAP
    for source, targets in diagram.uses.items():
        for target in targets.split():
            (x1, y1), (x2, y2) = boxes[source].edge_towards(boxes[target]), boxes[target].edge_towards(boxes[source])
            shapes.append(f'<path class="arrow" d="M{x1:.0f} {y1:.0f}L{x2:.0f} {y2:.0f}"/>')
    height = y - GAP + MARGIN
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img"'
            f' font-family="Helvetica, Arial, sans-serif" aria-label="Class diagram: {", ".join(boxes)}">',
            HEAD,
            f'  <rect class="bg" width="{WIDTH}" height="{height}" rx="14"/>',
            *(f"  {shape}" for shape in shapes),
            "</svg>\n",
        ]
    )
