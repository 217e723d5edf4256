import json

import pytest
from prometheus_client.parser import text_string_to_metric_families

from palaver.observe import Metric, MetricsExporter, counters, gauges


def scrape(exporter: MetricsExporter) -> dict[tuple[str, tuple[tuple[str, str], ...]], float]:
    text = exporter.export().decode()
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def test_prometheus_counters_get_the_palaver_prefix_and_the_total_suffix() -> None:
    values = {"framesIn": 3, "bytesInTotal": 20}
    exporter = MetricsExporter({"gateway": lambda: counters("gateway", values)})
    assert scrape(exporter)["palaver_gateway_frames_in_total", ()] == 3
    assert scrape(exporter)["palaver_gateway_bytes_in_total", ()] == 20


def test_metrics_scrape_reads_current_values() -> None:
    values = {"rooms": 1}
    exporter = MetricsExporter({"signaling": lambda: gauges("signaling", values)})
    assert scrape(exporter)["palaver_signaling_rooms", ()] == 1
    values["rooms"] = 7
    assert scrape(exporter)["palaver_signaling_rooms", ()] == 7


def test_metrics_exporter_exports_one_sample_per_label_value() -> None:
    metric = Metric("gateway_closes", "counter", "Closes.", {("4505",): 2, ("1000",): 5}, ("code",))
    samples = scrape(MetricsExporter({"gateway": lambda: [metric]}))
    assert samples["palaver_gateway_closes_total", (("code", "4505"),)] == 2
    assert samples["palaver_gateway_closes_total", (("code", "1000"),)] == 5


def test_failing_metrics_source_loses_only_its_own_metrics() -> None:
    def broken() -> list[Metric]:
        raise RuntimeError("no numbers today")

    exporter = MetricsExporter({"media": broken, "gateway": lambda: counters("gateway", {"frames": 1})})
    samples = scrape(exporter)
    assert samples["palaver_source_up", (("source", "media"),)] == 0
    assert samples["palaver_source_up", (("source", "gateway"),)] == 1
    assert samples["palaver_gateway_frames_total", ()] == 1


def test_metric_name_that_two_sources_use_is_exported_once() -> None:
    exporter = MetricsExporter({"a": lambda: gauges("x", {"y": 1}), "b": lambda: gauges("x", {"y": 2})})
    assert exporter.export().count(b"\npalaver_x_y ") == 1


def test_metrics_source_can_be_added_later() -> None:
    exporter = MetricsExporter({})
    exporter.add("cluster", lambda: gauges("cluster", {"members": 3}))
    assert scrape(exporter)["palaver_cluster_members", ()] == 3


def test_process_metrics_use_the_standard_prometheus_names() -> None:
    assert ("process_resident_memory_bytes", ()) in scrape(MetricsExporter({}))


@pytest.mark.parametrize("label", ["room", "peer", "identity", "id"])
def test_metric_refuses_a_label_that_would_create_a_series_per_user(label: str) -> None:
    with pytest.raises(ValueError, match="label per user"):
        Metric("joins", "counter", "Joins.", {("x",): 1}, (label,))


@pytest.mark.parametrize("name", ["framesIn", "", "joins_total", "1st"])
def test_metric_refuses_an_invalid_name(name: str) -> None:
    with pytest.raises(ValueError, match=r"name"):
        Metric(name, "counter", "x", {(): 1})


def test_metric_sample_that_does_not_fit_its_labels_is_refused() -> None:
    with pytest.raises(ValueError, match="does not fit"):
        Metric("closes", "counter", "x", {(): 1}, ("code",))


def test_metrics_json_export_contains_kinds_labels_and_values() -> None:
    exporter = MetricsExporter({"a": lambda: [Metric("a_things", "counter", "Things.", {("x",): 3.0}, ("kind",))]})
    page = json.loads(exporter.export("json"))
    assert page["palaver_a_things"]["kind"] == "counter"
    assert page["palaver_a_things"]["samples"] == [
        {"name": "palaver_a_things_total", "labels": {"kind": "x"}, "value": 3.0}
    ]
    assert page["process_resident_memory_bytes"]["samples"][0]["value"] > 0


def test_metrics_exporter_refuses_an_unknown_output_format() -> None:
    with pytest.raises(ValueError, match="prometheus or json, not 'xml'"):
        MetricsExporter({}).export("xml")  # type: ignore[arg-type]
