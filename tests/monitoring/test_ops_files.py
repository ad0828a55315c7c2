"""The alerts and the dashboard: they use what a node serves, all of it, and every alert fires when it should."""

import json
import re
import subprocess

import pytest
from docs.reference_pages import metrics_by_part
from prometheus_client.parser import text_string_to_metric_families
from prometheus_tools import ROOT, prometheus_tool

from matchengine import ExchangeReader
from matchengine.export.monitor import ExportMonitor
from matchengine.gateways.measurements import GatewayFigures, RequestCounts
from matchengine.gateways.metrics import gateway_page
from matchengine.replication.server.metrics import MetricsPage

ALERTS = ROOT / "ops" / "alerts.yml"
DASHBOARD = ROOT / "ops" / "grafana.json"
NAME = re.compile(r"\b((?:matchengine|process)_[a-z_]+)\b")


def families(names):
    """The parts of a histogram count as one metric."""
    return {re.sub(r"_(?:bucket|sum|count)$", "", name) for name in names}


def expressions():
    """What the dashboard asks for."""
    panels = json.loads(DASHBOARD.read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel.get("targets", ())]


async def metrics_of_an_export(node):
    monitor = ExportMonitor()
    monitor.advance(1)
    async with ExchangeReader(node.config.address) as reader:
        await monitor._poll(reader)
    return monitor.collect()


def name_of(family):
    return family.name + ("_total" if family.type == "counter" else "")


@pytest.mark.ci
async def test_alerts_dashboard_and_reference_have_the_metrics_that_are_served(exchange):
    async with exchange() as node:
        page = (await MetricsPage(node).make()).decode()
        of_exports = await metrics_of_an_export(node)
    of_node = [*text_string_to_metric_families(page)]
    figures = GatewayFigures(RequestCounts(), 0, 0, {"tls": 1}, 0)
    of_gateway = [*text_string_to_metric_families(gateway_page(figures, is_ready=True).decode())]
    used = families(NAME.findall(ALERTS.read_text() + " ".join(expressions())))
    assert used - set(map(name_of, (*of_node, *of_gateway, *of_exports))) == set()
    assert {name for name in map(name_of, of_node + of_gateway) if name.startswith("matchengine_")} - used == set()
    parts = metrics_by_part()
    check_reference(parts.pop("Gateways"), of_gateway)
    check_reference(parts.pop("Exporters and the archive"), of_exports)
    check_reference([each for part in parts.values() for each in part], of_node)


def check_reference(declared, found):
    listed = {f"matchengine_{each.name}": each for each in declared}
    served = {name_of(family): family for family in found}
    assert set(listed) == {name for name in served if name.startswith("matchengine_")}
    for name, metric in listed.items():
        assert (metric.kind, metric.meaning) == (served[name].type, served[name].documentation), name
        assert all(set(sample.labels) - {"le"} == set(metric.labels) for sample in served[name].samples), name


def test_the_dashboard_is_whole():
    panels = json.loads(DASHBOARD.read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    places = [
        (x, y)
        for panel in panels
        for place in [panel["gridPos"]]
        for x in range(place["x"], place["x"] + place["w"])
        for y in range(place["y"], place["y"] + place["h"])
    ]
    assert len(set(places)) == len(places)
    assert max(x for x, _ in places) == 23


def histogram(name, slow):
    """A second's worth of 10 durations each step, of up to 1 ms or (``slow``) between 0.5 and 1 s."""
    buckets = {"0.001": "0x40" if slow else "0+10x40", "0.5": "0x40" if slow else "0+10x40"}
    buckets |= {"1.0": "0+10x40", "+Inf": "0+10x40"}
    return {f'matchengine_{name}_seconds_bucket{{instance="a",le="{le}"}}': values for le, values in buckets.items()}


def three(name, *values):
    """The metric on three nodes."""
    return {f'matchengine_{name}{{instance="{node}"}}': value for node, value in zip("abc", values, strict=False)}


def expires_in(days):
    """The time of a test begins at 0."""
    return {'matchengine_certificate_expiry_timestamp_seconds{certificate="node",instance="a"}': f"{days * 86400}x40"}


def lifetime_use(**percents):
    return {
        f'matchengine_lifetime_{name}{{instance="a",resource="{resource}"}}': f"{value}x40"
        for resource, used in percents.items()
        for name, value in (("used", used), ("limit", 100))
    }


def export(**metrics):
    """The metrics of an exporter."""
    return {f'matchengine_export_{name}{{instance="a"}}': values for name, values in metrics.items()}


def gateway(**metrics):
    return {f"matchengine_gateway_{name}{{{GATEWAY}}}": values for name, values in metrics.items()}


def requests(**outcomes):
    name = "matchengine_gateway_requests_total"
    return {f'{name}{{{GATEWAY},outcome="{outcome}"}}': values for outcome, values in outcomes.items()}


def gateway_pods(**pods):
    """The last character of a pod's name tells it from the others of its component."""
    return {f'up{{job="matchengine-gateway",component="{pod[:-1]}",instance="{pod}"}}': up for pod, up in pods.items()}


def proxy(**metrics):
    return {f'{name}{{job="matchengine-proxy",instance="a"}}': values for name, values in metrics.items()}


GATEWAY = 'job="matchengine-gateway",instance="a"'
STARTED = 'process_start_time_seconds{instance="a"}'
EXPORTER_UP = 'up{job="matchengine-export",instance="a"}'
#: By alert: what a cluster looks like when it fires, and when it does not.
CASES = {
    "NodeDown": ({'up{instance="a"}': "0x40"}, {'up{instance="a"}': "1x40"}),
    # A crash every 45 s, and an upgrade that is taken back.
    "Restarts": ({STARTED: "1x30 stale 2 2 stale 3 3 stale 4 4 stale"}, {STARTED: "1x20 2x10 3x10"}),
    "NoLeader": (three("is_leader", "0x40", "0x40"), three("is_leader", "0x40", "1x40")),
    "NoCommits": (
        three("last_index", "7x33 8+1x6") | three("commit_index", "7x40"),
        three("last_index", "9+5x40") | three("commit_index", "7+5x40"),
    ),
    "NoReserve": (
        three("is_voter", "1x40", "1x40") | three("voters", "3x40", "3x40"),
        three("is_voter", "1x40", "1x40", "1x40") | three("voters", "3x40", "3x40", "3x40"),
    ),
    "NodeAlone": (three("has_leader", "0x40"), three("has_leader", "1x40")),
    "ReplicasDiffer": (
        three("answers_minute", *["29000000x40"] * 3) | three("answers_checksum", "4294967295x40", "7x40", "7x40"),
        # The third is a minute behind.
        three("answers_minute", "29000001x40", "29000001x40", "29000000x40")
        | three("answers_checksum", "7x40", "7x40", "8x40"),
    ),
    "Elections": (three("terms_total", "1+1x40"), three("terms_total", "1x20 2x20")),
    "SlowDisk": (histogram("sync", slow=True), histogram("sync", slow=False)),
    "SlowSyncs": (three("recent_sync_seconds", "0.002x37 0.3x2"), three("recent_sync_seconds", "0.002x39 0.3")),
    "SlowCommits": (histogram("commit", slow=True), histogram("commit", slow=False)),
    "SlowExecution": (histogram("apply", slow=True), histogram("apply", slow=False)),
    "SlowKernel": (three("kernel_is_compiled", "0x40"), three("kernel_is_compiled", "1x40")),
    "FollowerBehind": (
        {'matchengine_peer_lag_entries{instance="a",peer="b"}': "20000x40"},
        {'matchengine_peer_lag_entries{instance="a",peer="b"}': "0x10 20000x5 0x25"},
    ),
    "FollowerStalled": (
        three("commit_index", "0+5x40") | three("applied_index", "0+5x40", "0+5x36 180x3"),
        # The second is far behind, but moves.
        three("commit_index", "0+5x40") | three("applied_index", "0+5x40", "0+1x40"),
    ),
    "SnapshotsInARow": (
        {'matchengine_peer_gets_snapshot{instance="a",peer="b"}': "1x40"},
        {'matchengine_peer_gets_snapshot{instance="a",peer="b"}': "0x35 1x5"},
    ),
    # The second has recovered.
    "UnstorableState": (three("state_is_unstorable", "0x40", "1x40"), three("state_is_unstorable", "1x20 0x20")),
    # The second has failed just before its node lost the leadership.
    "TimerFails": (three("timers_failing", "0x40", "1x40"), three("timers_failing", "0x39 1")),
    "LeaderJobFailed": (three("leader_jobs_failed", "0x40", "1x40"), three("leader_jobs_failed", "0x39 1")),
    "LeaderJobKeepsFailing": (
        three("leader_job_restarts_total", "0x40", "0+1x40"),
        three("leader_job_restarts_total", "0x40", "0x35 4x5"),
    ),
    "Failures": (
        {'matchengine_proposals_failed_total{error="BusyError",instance="a"}': "0+100x80"},
        {'matchengine_proposals_failed_total{error="BusyError",instance="a"}': "0+10x80"},
    ),
    "Queue": (three("proposals_pending", "2000x40"), three("proposals_pending", "2000x35 0x5")),
    "DiskFull": (three("disk_free_bytes", "1e9x40"), three("disk_free_bytes", "1e10x40")),
    "JournalOutgrowsDisk": (
        three("disk_free_bytes", "5e9x40") | three("journal_limit_bytes", "4e9x40") | three("journal_bytes", "1e6x40"),
        three("disk_free_bytes", "5e9x40") | three("journal_limit_bytes", "4e9x40") | three("journal_bytes", "3e9x40"),
    ),
    # The second is being repaired.
    "JournalIncomplete": (three("journal_missing_entries", "900x80"), three("journal_missing_entries", "900-10x80")),
    # The second has replaced a pod.
    "GatewayDown": (gateway_pods(web1="0x40", web2="1x40"), gateway_pods(web1="1x10 stale", web2="_x10 1x30")),
    # The second of each has been through a failover.
    "GatewayNotReady": (gateway(is_ready="1x32 0 0 0 1 0 0 0 1"), gateway(is_ready="1x37 0 1 1")),
    "GatewayFailures": (requests(failed="0+1x40"), requests(failed="0x36 500x4", rejected="0+99x40")),
    "GatewayLateRequests": (requests(late="0+300x40", ok="0+90000x40"), requests(late="0x36 500x4")),
    "GatewayRefusals": (requests(denied="0+90x40", ok="0+10x40"), requests(denied="0+10x40", ok="0+90x40")),
    "GatewayBacklog": (gateway(oldest_pending_seconds="0x34 4+7x5"), gateway(oldest_pending_seconds="0x39 4")),
    "ProxyDown": (proxy(probe_success="0x40", up="1x40"), proxy(probe_success="1x40", up="1x40")),
    "ProxyCertificateExpires": (
        proxy(probe_ssl_earliest_cert_expiry=f"{27 * 86400}x40"),
        proxy(probe_ssl_earliest_cert_expiry=f"{29 * 86400}x40"),
    ),
    "ExportDown": ({EXPORTER_UP: "0x40"}, {EXPORTER_UP: "0x20 1x20"}),
    "ExportStalled": (export(stalled_seconds="0+15x40"), export(stalled_seconds="0x36 0+15x4")),
    "ExportNearRetention": (
        export(lag_entries="200+10x40", retained_entries="1000x40"),
        # A new export that is catching up.
        export(lag_entries="1000-5x40", retained_entries="1000x40"),
    ),
    "SessionsFull": (
        three("sessions", "4000x40") | three("sessions_limit", "4096x40"),
        three("sessions", "40x40") | three("sessions_limit", "4096x40"),
    ),
    "LifetimeLimit": (lifetime_use(assets=80, busts=0), lifetime_use(assets=79, busts=79)),
    # The second has finished its rolling upgrade.
    "OldFeatureLevel": (
        three("feature_level_behind", "1x80", "1x80"),
        three("feature_level_behind", "0x80", "1x40 0x40"),
    ),
    "FilesFull": (
        {'process_open_fds{instance="a"}': "900x40", 'process_max_fds{instance="a"}': "1024x40"},
        {'process_open_fds{instance="a"}': "90x40", 'process_max_fds{instance="a"}': "1024x40"},
    ),
    "WrongClock": (three("clock_offset_seconds", "0x40", "-90x40"), three("clock_offset_seconds", "0x40", "0.5x40")),
    "TimeAhead": (
        three("exchange_time_ahead_seconds", "90x40", "90x40"),
        three("exchange_time_ahead_seconds", "0x40", "2x40"),
    ),
    "CertificateExpires": (expires_in(days=27), expires_in(days=29)),
    "CertificateExpiresSoon": (expires_in(days=-1), expires_in(days=4)),
}


def rule_test(alert, series, *, fires):
    """In the format of ``promtool test rules``, as JSON; ten minutes, or twenty where it needs them."""
    data = [
        {"series": name if "job=" in name else name.replace("{", '{job="matchengine",'), "values": values}
        for name, values in series.items()
    ]
    asked = f'count(ALERTS{{alertname="Matchengine{alert}",alertstate="firing"}}) > bool 0'
    expected = [{"labels": "{}", "value": 1}] if fires else []
    when = "20m" if alert in ("Failures", "JournalIncomplete", "OldFeatureLevel") else "10m"
    return {
        "interval": "15s",
        "name": f"{alert} {fires}",
        "input_series": data,
        "promql_expr_test": [{"expr": asked, "eval_time": when, "exp_samples": expected}],
    }


@pytest.mark.ci
def test_every_alert_fires_when_it_should_and_only_then(tmp_path):
    assert re.findall(r"alert: Matchengine(\w+)", ALERTS.read_text()) == list(CASES)
    promtool = prometheus_tool("promtool")
    tests = [
        rule_test(alert, series, fires=fires)
        for alert, cases in CASES.items()
        for series, fires in zip(cases, (True, False), strict=True)
    ]
    # If all nodes are down, there are no metrics of theirs.
    tests.append(rule_test("NoLeader", {f'up{{instance="{node}"}}': "0x40" for node in "abc"}, fires=True))
    # A voter that keeps crashing lets a leader appear for moments; one failover is no such case.
    for leads, fires in (("1x32 0 1 0 1 0 1 0 1", True), ("1x37 0 1 1", False)):
        tests.append(rule_test("NoLeader", three("is_leader", leads) | three("has_leader", leads), fires=fires))
    tests.append(rule_test("NoCommits", three("last_index", "7x40") | three("commit_index", "7x40"), fires=False))
    for stall, fires in (("0x38 8 23", True), ("0x39 8", False)):
        tests.append(rule_test("NoCommits", three("commit_stall_seconds", "0x40", stall), fires=fires))
    idle = three("commit_index", "7x40") | three("applied_index", "7x40", "7x40")
    tests.append(rule_test("FollowerStalled", idle, fires=False))
    others_down = gateway_pods(web1="0x40") | proxy(up="0x40")
    tests += [rule_test(alert, others_down, fires=False) for alert in ("NodeDown", "NoLeader")]
    tests.append(rule_test("GatewayDown", gateway_pods(fix1="1x10 stale", web1="1x40"), fires=True))
    expired = {f'matchengine_certificate_expiry_timestamp_seconds{{{GATEWAY},certificate="tls"}}': "0x40"}
    tests.append(rule_test("CertificateExpiresSoon", expired, fires=True))
    of_export = {'matchengine_certificate_expiry_timestamp_seconds{job="matchengine-export",certificate="tls"}': "0x40"}
    tests += [rule_test(alert, of_export, fires=True) for alert in ("CertificateExpires", "CertificateExpiresSoon")]
    # A web gateway shows its backlog by the durations.
    for quick, fires in (("0x40", True), ("0+9x40", False)):
        buckets = {"1.0": quick, "5.0": "0+10x40", "+Inf": "0+10x40"}
        series = {f'matchengine_gateway_request_seconds_bucket{{le="{le}"}}': values for le, values in buckets.items()}
        tests.append(rule_test("GatewayBacklog", series, fires=fires))
    # An exporter is not a node, and its pod may vanish from the targets.
    tests += [rule_test(alert, {EXPORTER_UP: "0x40"}, fires=False) for alert in ("NodeDown", "NoLeader")]
    tests.append(rule_test("ExportDown", {EXPORTER_UP: "1x10 stale"}, fires=True))
    tests.append(
        rule_test("ExportNearRetention", export(lag_entries="0+10x40", retained_entries="1000x40"), fires=False)
    )
    # Without a limit, only the growth tells.
    unlimited = three("journal_limit_bytes", "0x40") | three("journal_bytes", "1e9+1e7x40")
    for free, fires in (("1e11-1e7x40", True), ("1e11-1e3x40", False)):
        tests.append(rule_test("JournalOutgrowsDisk", unlimited | three("disk_free_bytes", free), fires=fires))
    file = tmp_path / "test.json"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": "15s", "tests": tests}))
    done = subprocess.run([promtool, "test", "rules", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
