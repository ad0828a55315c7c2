"""The Helm chart: what Helm and a real API server say about it, and its pods as processes."""

import inspect
import json
import shutil
import subprocess
import sys

import pytest
import yaml
from tests.integration.kubernetes.control_plane import PATH, PROGRAMS, ROOT, ControlPlane

from matchengine.cli.node import node
from matchengine.tools.chaos.sandbox import run_inside
from postgres_server import postgres_server
from tiers import nightly

pytestmark = pytest.mark.ci

EVERYTHING = (
    "image=test,nonvoters.replicas=2,voters.storageClass=fast,voters.args={--journal-days,7},"
    "web.replicas=2,web.secret=keys,web.clientTlsSecret=https,web.service.type=LoadBalancer,"
    "fix.replicas=1,fix.secret=sessions,fix.insecure=true,postgres.target=postgresql://a/b,postgres.secret=database,"
    "kafka.target=a:1,kafka.secret=broker,prometheus.podMonitor=true,prometheus.rules=true,prometheus.labels.team=a,"
    "acceptCluster=00000000000000ab"
)
SETTINGS = ("image=test", EVERYTHING, f"{EVERYTHING},tls=false,engine=hashicorp,voters.spread=false")


@pytest.fixture(autouse=True)
def _programs():
    if absent := [name for name in PROGRAMS if not shutil.which(name, path=PATH)]:
        pytest.skip(f"not installed: {', '.join(absent)}; tests/install.sh kubernetes installs them")


def run(command, *more, environment=None, text=None):
    how = {"cwd": ROOT, "env": environment or {"PATH": PATH}, "input": text}
    return subprocess.run([*command.split(), *more], capture_output=True, text=True, check=False, **how)


def output(*command, **how):
    done = run(*command, **how)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def rendered(options):
    return output(f"helm template venue ops/helm --set {options}")


def of_kind(kind, options):
    return [each for each in yaml.safe_load_all(rendered(options)) if each and each["kind"] == kind]


@pytest.mark.parametrize("settings", SETTINGS, ids=("least", "most", "insecure"))
def test_helm_finds_no_fault(settings):
    assert "0 chart(s) failed" in output(f"helm lint --strict ops/helm --set {settings}")


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ("image=", "ops/Containerfile"),
        ("voters.replica=5", "replica"),
        ("voters.replicas=0", "replicas"),
        ("engine=etcd", "hashicorp"),
        ("acceptCluster=IDENTITY", "acceptCluster"),
        ("web.replicas=1", "web.insecure=true"),
        ("fix.replicas=1,fix.insecure=true", "sessions.toml"),
    ],
)
def test_wrong_values_are_named(settings, text):
    done = run(f"helm template venue ops/helm --set image=test,{settings}")
    assert done.returncode and text in done.stderr


def test_only_an_installation_founds():
    assert [len(of_kind("Job", f"image=test{more}")) for more in ("", " --is-upgrade", ",init=false")] == [1, 0, 0]


def test_the_rules_are_the_alerts():
    (rules,) = of_kind("PrometheusRule", EVERYTHING)
    assert rules["spec"] == yaml.safe_load((ROOT / "ops/alerts.yml").read_text())
    assert rules["metadata"]["labels"]["team"] == "a"


def test_a_node_with_its_defaults_fits_its_volume_and_memory():
    defaults = {name: each.default for name, each in inspect.signature(node).parameters.items()}
    for each in of_kind("StatefulSet", EVERYTHING):
        (claim,), (container,) = each["spec"]["volumeClaimTemplates"], each["spec"]["template"]["spec"]["containers"]
        sizes = claim["spec"]["resources"]["requests"]["storage"], container["resources"]["limits"]["memory"]
        volume_mib, memory_mib = (1024 * int(size.removesuffix("Gi")) for size in sizes)
        # A node warns unless it has 2 GB beside the journal; its snapshots take more as the books grow.
        assert volume_mib >= defaults["journal_size"] + 2048 + defaults["memory"]
        assert memory_mib >= defaults["memory"] + 1024


def test_nodes_gateways_and_exporters_are_scraped_as_different_jobs():
    def selects(selector, labels):
        is_listed = all(labels[each["key"]] in each["values"] for each in selector.get("matchExpressions", ()))
        return is_listed and selector["matchLabels"].items() <= labels.items()

    objects = [*filter(None, yaml.safe_load_all(rendered(EVERYTHING)))]
    jobs = {
        workload["metadata"]["name"]: monitor["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["replacement"]
        for workload in objects
        for monitor in objects
        if workload["kind"] in ("Deployment", "StatefulSet") and monitor["kind"] == "PodMonitor"
        if selects(monitor["spec"]["selector"], workload["spec"]["template"]["metadata"]["labels"])
    }
    assert jobs == {
        **dict.fromkeys(("venue-voter", "venue-nonvoter"), "matchengine/default/venue"),
        **dict.fromkeys(("venue-web", "venue-fix"), "matchengine-gateway/default/venue"),
        **dict.fromkeys(("venue-export-postgres", "venue-export-kafka"), "matchengine-export/default/venue"),
    }


@pytest.mark.parametrize(
    ("kind", "right", "wrong"), [("PodMonitor", "relabelings", "relabeling"), ("PrometheusRule", "expr", "expression")]
)
def test_the_prometheus_operator_knows_each_field(go_programs, kind, right, wrong):
    check = f"{go_programs['monitoring']}/monitoring {kind}"
    texts = [json.dumps(each) for each in of_kind(kind, EVERYTHING)]
    assert texts
    for text in texts:
        output(check, text=text)
        done = run(check, text=text.replace(f'"{right}"', f'"{wrong}"'))
        assert done.returncode and f'{wrong}"' in done.stderr


def definition(kind):
    """Makes a kind of the Prometheus Operator known to the API server, with any fields."""
    group, plural = "monitoring.coreos.com", f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def test_an_api_server_accepts_the_chart_and_refuses_mistakes(tmp_path):
    dry_run = "kubectl create --dry-run=server --warnings-as-errors -f -"
    with ControlPlane(tmp_path) as api:
        api.start()
        for kind in ("PodMonitor", "PrometheusRule"):
            output("kubectl create -f -", environment=api.environment, text=json.dumps(definition(kind)))
        output("kubectl wait --for condition=established --timeout 120s crd --all", environment=api.environment)
        for settings in SETTINGS:
            assert "statefulset.apps/venue-voter" in output(
                dry_run, environment=api.environment, text=rendered(settings)
            )
        for right, wrong, named in (("volumeMounts", "mounts", "mounts"), ("[ALL]", "[]", "PodSecurity")):
            done = run(dry_run, environment=api.environment, text=rendered(EVERYTHING).replace(right, wrong))
            assert done.returncode and named in done.stderr


@pytest.mark.usefixtures("namespaces", "go_programs")
@pytest.mark.parametrize(
    ("steps", "engine"),
    [("first_steps", "matchengine"), *nightly([("whole_manual", "matchengine"), ("whole_manual", "hashicorp")])],
)
def test_the_pods_live_through_the_manual(steps, engine, tmp_path, capfd):
    script = ROOT / "tests/integration/kubernetes/scenario.py"
    with postgres_server() as server:
        place = ["env", f"--chdir={tmp_path}", f"PYTHONPATH={ROOT}:{ROOT / 'tests/support'}"]
        code = run_inside([*place, sys.executable, str(script), steps, engine, server.new_database()])
    logs = (f"\n--- {log.name}\n{log.read_text()[-1500:]}" for log in tmp_path.glob("*.log"))
    # The traceback comes first, so that it survives when a report is cut.
    assert code == 0, capfd.readouterr().err[-3000:] + "".join(logs)
