"""The first row of the dashboard: Prometheus evaluates its queries, and each state has the right word."""

import json
import subprocess
from string import Template

import pytest
from prometheus_tools import ROOT, prometheus_tool

PANELS = json.loads((ROOT / "ops" / "grafana.json").read_text())["panels"]
JOBS = {"job": "matchengine", "gateways": "matchengine-gateway", "exporters": "matchengine-export"}


def series(name, variable="job", **values):
    """A metric by instance, in the job that a variable of the dashboard names."""
    return {f'{name}{{job="{JOBS[variable]}",instance="{instance}"}}': each for instance, each in values.items()}


LED = series("matchengine_is_leader", a="1x8", b="0x8")
LEADERLESS = series("matchengine_is_leader", a="1x4 stale", b="0x8")
ORDERS = series("matchengine_orders_total", a="0+5x8")
GATEWAYS = series("up", "gateways", a="1x8", b="1x8", c="0x8")
READINESS = series("matchengine_gateway_is_ready", "gateways", a="1x8", b="0x8")
#: A panel, what Prometheus has scraped, and the word that the panel shows for each instance.
CASES = [
    ("Nodes", series("up", a="1x8", b="1x7 0", c="1x4 stale"), {"a": "up", "b": "down", "c": "down"}),
    ("Gateways", GATEWAYS | READINESS, {"a": "ready", "b": "not ready", "c": "down"}),
    ("Exporters", series("up", "exporters", a="1x8", b="1x4 stale") | series("up", c="1x8"), {"a": "up", "b": "down"}),
    ("Leader", LED, {"a": "leads"}),
    ("Leader", LEADERLESS, {"no leader": "no leader"}),
    ("Orders are acknowledged", LED | ORDERS | series("matchengine_commit_stall_seconds", a="0x8"), {"": "yes"}),
    ("Orders are acknowledged", LED | ORDERS | series("matchengine_commit_stall_seconds", a="0x7 9"), {"": "no"}),
    ("Orders are acknowledged", LED | series("matchengine_orders_total", a="7x8"), {"": "idle"}),
    ("Orders are acknowledged", LEADERLESS | ORDERS, {"": "no"}),
    ("Orders are acknowledged", series("up", a="0x8"), {"": "no"}),
]


def query_test(title, scraped, words):
    """A case in the format of ``promtool test rules``."""
    (panel,) = (each for each in PANELS if (each["type"], each["title"]) == ("stat", title))
    (target,) = panel["targets"]
    (mapping,) = panel["fieldConfig"]["defaults"]["mappings"]
    values = {state["text"]: int(value) for value, state in mapping["options"].items()}
    query = Template(target["expr"]).substitute(JOBS)
    expected = [
        {"labels": f'{{instance="{instance}"}}' if instance else "{}", "value": values[word]}
        for instance, word in words.items()
    ]
    return {
        "interval": "15s",
        "input_series": [{"series": name, "values": each} for name, each in scraped.items()],
        "promql_expr_test": [{"expr": f"sum by (instance) ({query})", "eval_time": "2m", "exp_samples": expected}],
    }


@pytest.mark.ci
def test_the_first_row_says_what_is_up_who_leads_and_whether_orders_are_acknowledged(tmp_path):
    file = tmp_path / "test.json"
    file.write_text(json.dumps({"tests": [query_test(*case) for case in CASES]}))
    command = [prometheus_tool("promtool"), "test", "rules", file]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
