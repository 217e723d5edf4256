"""The Helm chart renders valid Kubernetes objects and valid Palaver settings.

What checks schemas takes seconds to import. Tests do that themselves, for every process of a run reads this file.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from harness.deployment.chart import (
    CHART,
    HELM,
    VERSION,
    Objects,
    installation_notes,
    needs_go,
    render,
    render_with_go,
    render_with_helm,
)
from harness.processes.command import clean_environ
from harness.programs.go import GO
from harness.releases.earlier_release import LAST_RELEASE, ROOT
from harness.services.proxies import SDK_CONNECT_SECONDS
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.settings import ClusterSettings, read
from palaver.settings.groups import MAX_WORKERS
from palaver.settings.workers import gossip_port

pytestmark = pytest.mark.untimed

HOST = {"host": "call.example.org", "trustedProxies": ["10.0.0.7"]}
ALL = HOST | {
    "image": {"tag": "1", "pullSecrets": ["registry"]},
    "settings": "[limits]\nrequests_per_second = 20\n",
    "ingress": {"className": "nginx", "annotations": {"a/b": "c"}, "tlsSecret": "call"},
    "service": {"type": "LoadBalancer", "annotations": {"a/b": "c"}},
    "storage": {"className": "fast"},
    "autoscaling": {"enabled": True},
    "maxUnavailable": "20%",
    "media": {"enabled": True, "nodePort": 31_883, "stunServer": "stun:stun.example.org"},
    "env": [{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}],
    "volumes": [{"name": "recordings", "persistentVolumeClaim": {"claimName": "recordings"}}],
    "volumeMounts": [{"name": "recordings", "mountPath": "/recordings"}],
    "networkPolicy": {
        "clients": [{"namespaceSelector": {"matchLabels": {"name": "ingress"}}}],
        "operators": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}],
    },
    "region": "eu",
    "zone": "eu-1",
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "calls", "operator": "Exists"}],
}
SCHEMA = json.loads((CHART / "values.schema.json").read_text())
POD_FIELDS = {
    "status.podIP": "192.0.2.1",
    "status.hostIP": "192.0.2.2",
    "metadata.labels['topology.kubernetes.io/region']": "us",
    "metadata.labels['topology.kubernetes.io/zone']": "us-2",
}


@pytest.fixture(scope="module", params=[HOST, ALL], ids=["least", "all"])
def made(request: pytest.FixtureRequest) -> Objects:
    return render(request.param)


@needs_go
def test_helm_chart_renders_objects_that_match_the_kubernetes_schemas(made: Objects) -> None:
    from kubernetes_validate import validate

    kinds = {kind for kind, _ in made}
    assert {"StatefulSet", "Service", "Ingress", "PodDisruptionBudget", "NetworkPolicy", "ConfigMap"} <= kinds
    for each in made.values():
        validate(each, VERSION, strict=True)


def environ_of(container: dict[str, Any]) -> dict[str, str]:
    return {
        each["name"]: each["value"]
        if "value" in each
        else POD_FIELDS.get(each["valueFrom"]["fieldRef"]["fieldPath"], "")
        for each in container["env"]
    }


@needs_go
def test_helm_chart_environment_variables_are_valid_settings(made: Objects) -> None:
    """Labels that a cluster does not have are empty texts."""
    (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
    without_labels = {"PALAVER_NODE__REGION": "", "PALAVER_CLUSTER__ZONE": ""}
    settings, problems = read(environ=environ_of(container) | without_labels)
    assert problems == []
    assert settings is not None
    assert settings.cluster.seeds == ("calls-nodes.talk.svc:7882",)
    assert settings.gateway.url == "wss://call.example.org/v1"
    pod = made["StatefulSet", "calls"]["spec"]["template"]["spec"]
    assert pod["terminationGracePeriodSeconds"] >= settings.gateway.drain_seconds + 10


@needs_go
def test_helm_chart_takes_region_and_zone_from_its_values_or_else_from_kubernetes_node_labels(made: Objects) -> None:
    (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
    settings, _ = read(environ=environ_of(container))
    assert settings is not None
    expected = ("eu", "eu-1") if ("HorizontalPodAutoscaler", "calls") in made else ("us", "us-2")
    assert (settings.node.region, settings.cluster.zone) == expected


@needs_go
def test_helm_release_can_join_the_cluster_nodes_of_another_region() -> None:
    other_pods = {"ipBlock": {"cidr": "198.51.100.0/24"}}
    made = render(HOST | {"seeds": ["us.example.org:7882"], "networkPolicy": {"nodes": [other_pods]}})
    (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
    settings, _ = read(environ=environ_of(container))
    assert settings is not None
    assert settings.cluster.seeds == ("calls-nodes.talk.svc:7882", "us.example.org:7882")
    rules = made["NetworkPolicy", "calls"]["spec"]["ingress"]
    ((own_pods, admitted),) = [rule["from"] for rule in rules if {"port": "links"} in rule["ports"]]
    assert ([*own_pods], admitted) == (["podSelector"], other_pods)


@needs_go
@pytest.mark.parametrize(
    ("settings", "scheme"),
    [
        ("", "HTTP"),
        ('[gateway]\ntls_certificate = "a"\n', "HTTP"),
        ('[http]\n[gateway]\ntls_certificate = "a"\n', "HTTP"),
        ('[http]\ndemo = true\n\ntls_certificate = "a"\n', "HTTPS"),
        ('http.tls_certificate = "a"\n', "HTTPS"),
    ],
)
def test_helm_chart_probes_use_the_scheme_and_port_of_the_http_health_endpoint(settings: str, scheme: str) -> None:
    """Another port among the settings changes nothing: the chart's variables go before them."""
    values = HOST | {"settings": f"{settings}[limits]\nrequests_per_second = 20\n"}
    pod = render(values)["StatefulSet", "calls"]["spec"]["template"]
    (container,) = pod["spec"]["containers"]
    ports = {each["name"]: str(each["containerPort"]) for each in container["ports"]}
    environ = {each["name"]: each.get("value") for each in container["env"]}
    assert environ["PALAVER_GATEWAY__PORT"] == ports["clients"]
    assert environ["PALAVER_HTTP__PORT"] == ports["http"]
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert container[probe]["httpGet"]["scheme"] == scheme
    assert pod["metadata"]["annotations"]["prometheus.io/scheme"] == scheme.lower()


@needs_go
@pytest.mark.parametrize("made", [ALL], indirect=True)
def test_helm_chart_load_balancer_exposes_port_443_and_preserves_client_addresses(made: Objects) -> None:
    """gateway.url names no port: 443 is meant. Each comes with an address of their own."""
    service = made["Service", "calls"]["spec"]
    ports = {each["port"]: each["targetPort"] for each in service["ports"]}
    assert ports == {7880: "clients", 443: "clients"}
    assert service["externalTrafficPolicy"] == "Local"


@needs_go
def test_frozen_node_fails_its_readiness_probe_before_livekits_sdks_give_up(made: Objects) -> None:
    (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
    probe = container["readinessProbe"]
    interval = max(probe["periodSeconds"], probe["timeoutSeconds"])
    assert probe["failureThreshold"] * interval + probe["timeoutSeconds"] < SDK_CONNECT_SECONDS
    assert probe["failureThreshold"] > 1, "one slow answer must not remove a healthy node"


@needs_go
def test_helm_chart_exposes_media_on_a_host_port_and_advertises_the_host_address() -> None:
    for values, address in (({}, "192.0.2.2"), ({"advertise": "203.0.113.7"}, "203.0.113.7")):
        made = render(HOST | {"replicas": 1, "media": {"enabled": True} | values})
        (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
        settings, problems = read(environ=environ_of(container))
        assert (settings and settings.media.advertise, problems) == ((address,), [])
        open_ports = {
            (each["hostPort"], each.get("protocol", "TCP")) for each in container["ports"] if "hostPort" in each
        }
        assert open_ports == {(settings.media.port, "UDP"), (settings.media.port, "TCP"), (settings.turn.port, "UDP")}
        rules = made["NetworkPolicy", "calls"]["spec"]["ingress"]
        assert {"ports": [{"port": "media", "protocol": "UDP"}, {"port": "media-tcp"}]} in rules


@needs_go
@pytest.mark.parametrize("settings", ["", "[http]\ndemo = true\n"])
def test_helm_chart_routes_the_whole_host_only_for_the_meeting_page(settings: str) -> None:
    (rule,) = render(HOST | {"settings": settings})["Ingress", "calls"]["spec"]["rules"]
    assert ("/" in [path["path"] for path in rule["http"]["paths"]]) == bool(settings)


def container_of(made: Objects) -> dict[str, Any]:
    (container,) = made["StatefulSet", "calls"]["spec"]["template"]["spec"]["containers"]
    return container


@needs_go
@pytest.mark.parametrize("made", [ALL], indirect=True)
def test_helm_chart_passes_stun_server_variables_and_volumes_to_the_nodes(made: Objects) -> None:
    settings, _ = read(environ=environ_of(container_of(made)))
    assert settings is not None
    assert (settings.media.stun_server, settings.media.advertise) == ("stun:stun.example.org", ("192.0.2.2",))
    assert environ_of(container_of(made))["HTTPS_PROXY"] == "http://proxy:3128"
    assert container_of(made)["volumeMounts"][-1:] == ALL["volumeMounts"]
    assert made["StatefulSet", "calls"]["spec"]["template"]["spec"]["volumes"][-1:] == ALL["volumes"]


@needs_go
@pytest.mark.parametrize("values", [{}, {"replicas": 1, "autoscaling": {"enabled": True}}])
def test_helm_chart_refuses_one_media_address_for_several_nodes(values: dict[str, Any]) -> None:
    with pytest.raises(AssertionError, match="each node needs its own"):
        render(HOST | values | {"media": {"enabled": True, "advertise": "203.0.113.7"}})


@needs_go
@pytest.mark.parametrize("name", ["PALAVER_HTTP__PORT", "PALAVER_CLUSTER__ZONE"])
def test_helm_chart_refuses_a_variable_that_it_sets_itself(name: str) -> None:
    with pytest.raises(AssertionError, match=f"env must not have {name}"):
        render(HOST | {"env": [{"name": name, "value": "1"}]})


@needs_go
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('[node]\nregion = "eu"\n[cluster]\n  zone="eu-1"\n', ("eu", "eu-1")),
        ("node.region = 'eu'\ncluster = {port = 7882, zone = 'eu-1'}\n", ("eu", "eu-1")),
        (
            '# node.region = "eu"\ncluster.zone = ""\nauth.keys.a_region = "a secret of more than thirty-two bytes"\n',
            ("us", "us-2"),
        ),
    ],
)
def test_labels_of_the_machine_do_not_replace_region_and_zone_of_the_settings(
    text: str, expected: tuple[str, str], tmp_path: Path
) -> None:
    (tmp_path / "palaver.toml").write_text(text)
    settings, problems = read(
        tmp_path / "palaver.toml", environ=environ_of(container_of(render(HOST | {"settings": text})))
    )
    assert settings is not None, problems
    assert (settings.node.region, settings.cluster.zone) == expected


@needs_go
def test_upgrade_that_changes_the_media_ports_replaces_the_container() -> None:
    """Patching a container merges its ports by number, which loses TCP. Release 0.3 always named the container palaver."""
    variants = [{}, *({"enabled": True, "nodePort": port} for port in (0, 31_883, 31_884))]
    names = [container_of(render(HOST | {"media": media}))["name"] for media in variants]
    assert names[0] == "palaver"
    assert len({*names}) == len(variants)


@pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
def test_upgrade_that_would_patch_the_node_ports_of_the_media_service_is_refused() -> None:
    service = render_with_go(ALL)["Service", "calls-media"]
    assert render_with_go(ALL, {"Service/calls-media": service})["Service", "calls-media"] == service
    service["spec"]["ports"][1]["nodePort"] += 1
    with pytest.raises(AssertionError, match="kubectl delete service --namespace talk calls-media"):
        render_with_go(ALL, {"Service/calls-media": service})


@needs_go
def test_helm_chart_can_expose_media_on_a_node_port_instead_of_a_host_port() -> None:
    """The Pod Security Standards name the fields that a level restricts."""
    values = HOST | {"media": {"enabled": True, "nodePort": 31_883}}
    made = render(values)
    pod = made["StatefulSet", "calls"]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert not any("hostPort" in each for each in container["ports"])
    assert "podAntiAffinity" in pod["affinity"], "a node port leads to one node of a machine"
    settings, problems = read(environ=environ_of(container) | {"PALAVER_AUTH__KEYS__A": "b" * 32})
    assert (settings and settings.media.port, problems) == (31_883, [])
    service = made["Service", "calls-media"]["spec"]
    assert {(each["nodePort"], each.get("protocol", "TCP")) for each in service["ports"]} == {
        (31_883, "UDP"),
        (31_883, "TCP"),
    }
    names = {each["name"]: each["containerPort"] for each in container["ports"]}
    assert {names[each["targetPort"]] for each in service["ports"]} == {31_883}


@needs_go
@pytest.mark.parametrize(
    ("values", "service_type", "port", "host"),
    [
        ({"media": {"enabled": True, "nodePort": 31_883}}, "NodePort", 31_884, ""),
        ({"turn": {"host": "turn.example.org"}}, "LoadBalancer", 3478, "turn.example.org"),
    ],
)
def test_helm_chart_publishes_the_turn_port_that_clients_are_told(values, service_type, port, host) -> None:
    made = render(HOST | values)
    settings, _ = read(environ=environ_of(container_of(made)))
    assert (settings.turn.enabled, settings.turn.port, settings.turn.advertise) == (True, port, host)
    service = made["Service", "calls-turn"]["spec"]
    (published,) = service["ports"]
    assert (service["type"], published.get("nodePort", published["port"])) == (service_type, port)
    assert {"name": published["targetPort"], "containerPort": port, "protocol": "UDP"} in container_of(made)["ports"]
    assert {"ports": [{"port": "turn", "protocol": "UDP"}]} in made["NetworkPolicy", "calls"]["spec"]["ingress"]


@pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
def test_helm_install_notes_warn_if_peer_to_peer_calls_have_no_stun_server() -> None:
    assert "need a STUN server" in installation_notes(HOST)
    assert "need a STUN server" not in installation_notes(HOST | {"turn": {"host": "turn.example.org"}})


@pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
def test_helm_install_notes_name_the_pod_security_levels_that_forbid_host_ports() -> None:
    media = {"enabled": True}
    assert "baseline and restricted refuse pods with such a port" in installation_notes(HOST | {"media": media})
    assert "restricted" not in installation_notes(HOST | {"media": media | {"nodePort": 31_883}})
    assert "restricted" not in installation_notes(HOST)


@needs_go
def test_helm_chart_network_policy_admits_prometheus_of_another_namespace() -> None:
    monitoring = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}
    values = HOST | {"networkPolicy": {"prometheus": [monitoring]}}
    made = render(values)
    rules = made["NetworkPolicy", "calls"]["spec"]["ingress"]
    (admitted,) = [each["from"] for each in rules if each["ports"] == [{"port": "http"}]]
    assert admitted == [{"podSelector": {}}, monitoring]


@needs_go
@pytest.mark.parametrize("made", [HOST], indirect=True)
def test_helm_chart_init_container_admits_its_pod_to_the_cluster(made: Objects, tmp_path: Path) -> None:
    pod = made["StatefulSet", "calls"]["spec"]["template"]["spec"]
    (admission,) = pod["initContainers"]
    program = tmp_path / "palaver"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -m palaver.cli "$@"\n')
    program.chmod(0o755)
    there = clean_environ(
        PATH=f"{tmp_path}:{os.environ['PATH']}",
        HOSTNAME="calls-0",
        PALAVER_STATE_DIR=str(tmp_path / "state"),
    )
    subprocess.run([program, "cluster", "init", "--authority", tmp_path / "authority"], env=there, check=True)
    (tmp_path / "scratch").mkdir()
    command = [re.sub(r"/(?=authority/|scratch\b)", f"{tmp_path}/", each) for each in admission["command"]]
    subprocess.run(command, env=there, check=True)
    cluster = ClusterSettings(enabled=True, invitation=f"file:{tmp_path}/state/invitation")
    assert NodeCredentialManager(cluster, tmp_path / "state/cluster").kind == "authorities"


@pytest.mark.skipif(GO is None, reason="go is not installed (Debian: golang)")
def test_enabling_autoscaling_in_the_helm_chart_keeps_the_current_replica_count() -> None:
    """Kubernetes takes a number that leaves the object for 1, and would end all others at once."""
    there = {"StatefulSet/calls": {"spec": {"replicas": 7}}}
    nodes = render_with_go(HOST | {"autoscaling": {"enabled": True}}, there)["StatefulSet", "calls"]
    assert nodes["spec"]["replicas"] == 7


@pytest.mark.skipif(HELM is None, reason="helm is not installed")
def test_chart_passes_helm_lint() -> None:
    assert HELM is not None
    run = subprocess.run([HELM, "lint", "--strict", str(CHART)], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


@pytest.mark.skipif(HELM is None or GO is None, reason="helm and go are not both installed")
@pytest.mark.parametrize("values", [HOST, ALL], ids=["least", "all"])
def test_helm_and_the_test_renderer_produce_the_same_objects(values: dict[str, Any]) -> None:
    assert render_with_helm(values) == render_with_go(values)


@needs_go
def test_helm_chart_trusts_private_networks_only_if_a_policy_keeps_other_pods_out() -> None:
    (peers,) = re.findall(r"networkPolicy\.clients=(.+)'", (ROOT / "docs/kubernetes.md").read_text())
    values = {"host": "call.example.org", "networkPolicy": {"clients": json.loads(peers)}}
    rules = render(values)["NetworkPolicy", "calls"]["spec"]["ingress"]
    assert [rule["from"] for rule in rules if rule["ports"] == [{"port": "clients"}]] == [json.loads(peers)]
    for policy in ({}, values["networkPolicy"] | {"enabled": False}):
        with pytest.raises(AssertionError, match="every pod could forge"):
            render(values | {"networkPolicy": policy})


@needs_go
def test_helm_chart_fails_to_render_without_a_public_host_name() -> None:
    with pytest.raises(AssertionError, match="host is needed: the name that clients connect to"):
        render({})


def test_every_helm_chart_value_has_a_comment_and_a_schema_entry() -> None:
    """A comment stands before each line of values.yaml that begins a value, and the schema has the same names."""
    import jsonschema

    lines = (CHART / "values.yaml").read_text().splitlines()
    for before, line in zip(["", *lines], lines, strict=False):
        assert not re.match(r" *[a-zA-Z]+:", line) or before.strip().startswith("# "), line
    values = yaml.safe_load("\n".join(lines))
    names = SCHEMA["properties"].keys() - {"global"}
    assert values.keys() == names
    for name in names:
        if "properties" in SCHEMA["properties"][name]:
            assert values[name].keys() == SCHEMA["properties"][name]["properties"].keys()
    jsonschema.validate(values | HOST, SCHEMA)


@pytest.mark.parametrize(
    "wrong",
    [
        {"host": "https://call.example.org"},
        {"hots": "x"},
        {"replicas": 0},
        {"expectedMachines": "three"},
        {"media": {"stunServer": "stun.example.org"}},
        {"env": {"HTTPS_PROXY": "http://proxy"}},
        {"drainSeconds": "30s"},
        {"trustedProxies": ["proxy"]},
        {"maxUnavailable": "1"},
    ],
)
def test_helm_chart_schema_refuses_invalid_values(wrong: dict[str, Any]) -> None:
    import jsonschema

    values = yaml.safe_load((CHART / "values.yaml").read_text())
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate(values | HOST | wrong, SCHEMA)


@needs_go
@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, "3"),
        ({"replicas": 1}, "1"),
        ({"autoscaling": {"enabled": True, "minReplicas": 2}}, "2"),
        ({"expectedMachines": 0}, "0"),
        ({"expectedMachines": 5, "seeds": ["us.example.org:7882"]}, "5"),
    ],
)
def test_expected_machines_follow_the_replicas_unless_set(values: dict[str, Any], expected: str) -> None:
    assert environ_of(container_of(render(HOST | values)))["PALAVER_CLUSTER__EXPECTED_MACHINES"] == expected


@needs_go
@pytest.mark.parametrize("values", [{"expectedMachines": 5}, {"settings": "[cluster]\nexpected_machines = 3"}])
def test_expected_machines_that_cannot_take_effect_are_refused(values: dict[str, Any]) -> None:
    with pytest.raises(AssertionError, match="expectedMachines"):
        render(HOST | values)


@needs_go
def test_scaling_above_three_restarts_no_pod() -> None:
    three, nine = (render(HOST | {"replicas": count})["StatefulSet", "calls"]["spec"] for count in (3, 9))
    assert three["template"] == nine["template"]


@needs_go
def test_unready_pods_start_in_parallel_and_reach_all_workers_of_the_others(made: Objects) -> None:
    assert made["StatefulSet", "calls"]["spec"]["podManagementPolicy"] == "Parallel"
    assert made["Service", "calls-nodes"]["spec"]["publishNotReadyAddresses"]
    ports = {port["port"] for port in made["NetworkPolicy", "calls"]["spec"]["ingress"][-1]["ports"]}
    assert ports == {
        "gossip",
        "links",
        *(gossip_port(ClusterSettings(), number) for number in range(2, MAX_WORKERS + 1)),
    }


@pytest.mark.skipif(HELM is None, reason="helm is not installed")
def test_upgrade_from_the_last_chart_with_its_values_changes_no_immutable_field(tmp_path: Path) -> None:
    archive = subprocess.run(["git", "archive", f"{LAST_RELEASE}:deploy/helm"], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip("needs the git history")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=tmp_path, check=True)
    before = render_with_helm(HOST, tmp_path / "palaver")
    # With --reuse-values, the new chart's defaults do not apply.
    shutil.copytree(CHART, tmp_path / "palaver", ignore=shutil.ignore_patterns("values.yaml"), dirs_exist_ok=True)
    after = render_with_helm(HOST, tmp_path / "palaver")
    assert after == render_with_helm(HOST)
    for key in (("StatefulSet", "calls"), ("Service", "calls"), ("Service", "calls-nodes")):
        assert before[key]["spec"] | {"template": None} == after[key]["spec"] | {"template": None}


@needs_go
def test_nodes_that_meet_over_nats_get_no_seeds() -> None:
    environ = environ_of(container_of(render(HOST | {"nats": True})))
    assert read(environ=environ | {"PALAVER_CLUSTER__NATS": "nats://nats.example.org:4222"})[1] == []
    with pytest.raises(AssertionError, match="seeds are for gossip"):
        render(HOST | {"nats": True, "seeds": ["us.example.org:7882"]})
