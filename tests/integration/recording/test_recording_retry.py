"""Any node of a cluster repeats and deletes a recording at all nodes."""

import json
from pathlib import Path

from harness.clients.operator import ask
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


def test_node_that_was_absent_at_a_deletion_deletes_its_files_when_it_returns(tmp_path: Path) -> None:
    def write_recording(id: str, *disks: str) -> None:
        parts = [RecordingPart(disk, number, disk, "complete", 1, 1) for number, disk in enumerate(disks, 1)]
        for disk in disks:
            (folder := tmp_path / f"disk-{disk}" / id).mkdir(parents=True)
            (folder / part_folder.PART_FILE).write_text(disk)
            (folder / "alice.webm").write_text("media")
            part_folder.write_status(folder, Mix(id, "r", 1, "none", Mp4Options(), "complete", 1, 2, 2, parts=parts))

    write_recording("monday", "a", "b")
    write_recording("tuesday", "b")
    write_recording("friday", "b")
    with process_cluster(tmp_path) as cluster:
        a = cluster.start("a", "--set", f"recording.folder={tmp_path}/disk-a")
        assert a.delete("/v1/recordings/monday") == {"deleted": "monday", "unreached": ["b"]}
        assert ask(a.http, "/v1/recordings/tuesday", "DELETE").status == 404
        b = cluster.start("b", "--set", f"recording.folder={tmp_path}/disk-b")
        poll_until(lambda: [folder.name for folder in tmp_path.glob("disk-?/*")] == ["friday"], "b has caught up")
        assert [mix["id"] for mix in b.get("/v1/mixes?unmixed=true&cluster=true")["mixes"]] == ["friday"]
