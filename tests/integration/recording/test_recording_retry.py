"""Any node of a cluster repeats and deletes a recording at all nodes."""

import json
from pathlib import Path

from harness.processes.cluster import process_cluster
from harness.suite.waiting import poll_until
from palaver.protocol.mixes import Mix, Mp4Options, RecordingPart
from palaver.recording import part_folder


def test_retry_and_deletion_reach_all_nodes_over_their_links(tmp_path: Path) -> None:
    folder = tmp_path / "calls" / "monday"
    part = RecordingPart(part_folder.part_id(folder), 1, "a", "failed", 1, 1, error="the disk was away")
    status = Mix("monday", "r", 1, "none", Mp4Options(), "failed", 1, 2, 2, error=part.error, stopped=2, parts=[part])
    part_folder.write_status(folder, status)
    (folder / "alice.webm").write_text("media")
    (folder / "recording.json").write_text(json.dumps({"started": "2026-03-02T09:15:00Z", "seconds": 1, "ended": "x"}))

    with process_cluster(tmp_path, "ab", "--set", f"recording.folder={folder.parent}") as cluster:
        a, b = cluster.nodes.values()

        def statuses() -> list[tuple[str, int]]:
            mixes = [mix for node in (a, b) for mix in node.get("/v1/mixes?unmixed=true")["mixes"]]
            return [(mix["state"], mix.get("retries", 0)) for mix in mixes]

        poll_until(lambda: len(statuses()) == 2, "both nodes have found the recording")
        b.post("/v1/recordings/monday/retry")
        poll_until(lambda: statuses() == [("complete", 1)] * 2, "both nodes have the result")
        assert b.delete("/v1/recordings/monday") == {"deleted": "monday", "unreached": []}
        assert (statuses(), folder.exists()) == ([], False)
        poll_until(
            lambda: any(node.running.logged("a recording is finished") for node in (a, b)), "the event is logged"
        )
