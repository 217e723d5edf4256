"""Test that runs the parts of `make bench-media` that need no browser and no cluster, with few callers."""

import pytest

from benches.common.page import ROOT
from benches.media.compare_media import Bench, BenchSize, measure
from harness.suite.suites import for_soak

pytestmark = pytest.mark.measured_gaps

CALLERS = ROOT / "target" / "debug" / "palaver-callers"
SMALL = BenchSize(
    (1, 2),
    3,
    (2,),
    rounds=1,
    warm_up=0.1,
    burst=0.3,
    idle=0.1,
    meeting=0.5,
    narrow=1.0,
    is_strict=False,  # one video frame in flight is 7 % of such a short burst
)


@pytest.mark.parametrize("part", ["receivers", *for_soak("audience", "cores", "meeting", "narrow")])
async def test_each_media_benchmark_part_reports_its_rows(part: str) -> None:
    bench = Bench(CALLERS, SMALL, rivals={})
    rows = await measure(bench, [part])
    assert not bench.skipped
    assert [row.what.split()[0] for row in rows] == {
        "receivers": ["CPU", "CPU"],
        "audience": ["CPU", "…", "…"],
        "cores": ["packets"],
        "meeting": ["meeting", "largest"],
        "narrow": ["bandwidth", "…"],
    }[part]
    assert all(row.figure.lstrip("-")[0].isdigit() for row in rows)
    assert all(row.baseline and row.ratio for row in rows if row.what.startswith("CPU"))
