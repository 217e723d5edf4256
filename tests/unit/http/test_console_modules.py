"""The console's modules without a browser: room history and event labels."""

import random
import re
from copy import deepcopy
from typing import Any, get_args

from harness.browsers.page_modules import CONSOLE, needs_node, run_in_node
from palaver.admin import event_feed
from palaver.protocol.webhooks import EventName
from palaver.webhooks import event_encoder

SOURCES = ("CAMERA", "MICROPHONE", "SCREEN_SHARE")


@needs_node
def test_admin_console_reconstructs_each_earlier_room_state_by_undoing_events() -> None:
    chance = random.Random(5)
    room: dict[str, set[str]] = {}
    states, events = [deepcopy(room)], []

    def happen(event: str, peer: str, track: str = "") -> None:
        told: dict[str, Any] = {"event": event, "participant": {"sid": peer, "identity": peer, "role": "participant"}}
        if track:
            told["track"] = {"sid": track, "source": chance.choice(SOURCES)}
        events.append(told)
        states.append(deepcopy(room))

    for number in range(400):
        match chance.choice(("join", "publish", "publish", "unpublish", "leave")):
            case "join":
                room[f"p_{number}"] = set()
                happen("participant_joined", f"p_{number}")
            case "publish" if room:
                peer = chance.choice(sorted(room))
                room[peer].add(f"track-{number}")
                happen("track_published", peer, f"track-{number}")
            case "unpublish" if any(room.values()):
                peer = chance.choice(sorted(each for each in room if room[each]))
                track = room[peer].pop()
                happen("track_unpublished", peer, track)
            case "leave" if room:
                peer = chance.choice(sorted(room))
                while room[peer]:
                    track = room[peer].pop()
                    happen("track_unpublished", peer, track)
                del room[peer]
                happen("participant_left", peer)
    now = [{"peer": peer, "producers": [{"id": each} for each in tracks]} for peer, tracks in room.items()]
    script = """async (now, events) => {
        const { peopleAfter } = await import("./console-timeline.js");
        const shown = (people) => people.map(({ peer, producers }) => [peer, producers.map(({ id }) => id).sort()]).sort();
        return [...events, 0].map((_, count) => shown(peopleAfter(now, events, count)));
    }"""
    found = run_in_node(script, now, events)
    assert found == [sorted([peer, sorted(tracks)] for peer, tracks in state.items()) for state in states]


@needs_node
def test_admin_console_has_a_label_for_every_track_source() -> None:
    script = """async (sources) => {
        const { sentence, SOURCE_LABELS } = await import("./console-sentences.js");
        const said = (source) => sentence({ event: "track_published", track: { source } })[1].split(": ")[1];
        return Object.entries(sources).filter(([name, told]) => !SOURCE_LABELS[name] || said(told) !== SOURCE_LABELS[name]);
    }"""
    assert run_in_node(script, event_encoder.SOURCES) == []


@needs_node
def test_admin_console_has_a_description_for_every_event_type() -> None:
    script = """async (events) => {
        const { sentence } = await import("./console-sentences.js");
        return events.filter((event) => sentence({ event })[1] === event);
    }"""
    assert run_in_node(script, get_args(EventName)) == []


def test_admin_console_event_stream_timeout_spans_at_least_two_heartbeats() -> None:
    (timeout_ms,) = re.findall(r"TIMEOUT_MS = ([\d_]+)", (CONSOLE / "console-event-stream.js").read_text("utf-8"))
    assert int(timeout_ms) >= 2000 * event_feed.HEARTBEAT_SECONDS
