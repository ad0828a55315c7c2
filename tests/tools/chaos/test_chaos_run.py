"""Chaos on real processes: everything holds, broken rules are found out, and nothing is left behind."""

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.docs.page_blocks import run_by

from java_libraries import libraries
from kafka_broker import KAFKA
from matchengine.tools.chaos.database import find_server
from tiers import nightly
from waiting import until

ROOT = Path(__file__).resolve().parents[3]
COMMAND = [sys.executable, "-m", "matchengine.cli.main", "chaos"]
SHORT = Path(__file__).with_name("short_run.py")
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT / "src")}
TIMEOUT_S = 100
DIVERGED = "is committed here with another term"

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]


def run(command):
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=800, check=False)
    story = f"\n{done.stderr[-6000:]}\n{done.stdout[-6000:]}"
    assert done.stdout.strip(), f"the run has ended without a report:{story}"
    report = json.loads(done.stdout.splitlines()[-1])
    # Last and short, so that the end of a log has them.
    story += "\n".join(problem.splitlines()[0][:300] for problem in report["problems"])
    return done.returncode, report, story


def short_run(directory, seed, rule="", engine="matchengine", *more):
    return run([sys.executable, str(SHORT), rule, engine, str(seed), str(directory), *more])


@pytest.mark.nightly
def test_the_command_of_the_guide_holds():
    (block,) = run_by(__file__, "docs/guides/fault-tests.md")
    options = block.changed({"matchengine chaos": "", "--minutes 1": "--minutes 0.05"}).text.split()
    done = subprocess.run(
        [*COMMAND, *options], env=ENVIRONMENT, capture_output=True, text=True, timeout=800, check=False
    )
    assert done.returncode == 0, f"\n{done.stderr[-6000:]}\n{done.stdout[-6000:]}"
    assert "linearizable: yes" in done.stdout


@pytest.mark.parametrize(
    ("engine", "seed"), [("matchengine", 7), *nightly([("matchengine", None), ("hashicorp", None)])]
)
def test_everything_holds_with_both_exporters(engine, seed, go_programs, tmp_path) -> None:
    if not find_server():
        pytest.skip("PostgreSQL is not installed: apt install postgresql")
    code, report, story = short_run(tmp_path, seed or secrets.randbelow(2**31) + 1, "", engine, libraries(KAFKA))
    assert code == 0, story  # the seed is its first line
    print(story)
    assert report["linearizability"]["verdict"] == "yes"
    assert (report["balance"]["lost"], report["balance"]["doubled"]) == (0, 0)
    assert report["clients"] >= 8
    assert sum(report["faults"].values()) >= 12
    assert report["operations"]["writes"] >= 100 and report["operations"]["reads"] > 0
    assert {"n1", "n2", "n3", "n4"} <= set(report["memory"]) <= set(report["disk"]) == {"n1", "n2", "n3", "n4", "n5"}
    assert report["feeds"]["books"] >= 2 and report["feeds"]["reports"] > 50
    assert {"killed", "rolling restart", "caught up by a snapshot", "member re-added, wiped"} <= set(report["faults"])
    executions = report["executions"]
    assert executions["total"] >= executions["answered"] > 20 and all(executions["equal"].values())
    assert sum(route.startswith("query at ") for route in executions["equal"]) >= 4
    assert report["nonvoters"] == 1 and "query at n4-1" in executions["equal"]
    assert {"feed", "FIX session", "FIX trade capture", "REST", "Parquet"} <= set(executions["equal"])
    assert all(report["money"].values())
    assert report["futures"]["fills"] > 2 * report["futures"]["liquidations"] > 0
    assert report["beliefs"]["streams"] >= 5
    assert report["beliefs"]["resent_after_start"] > 0
    assert report["beliefs"]["resent_after_listing"] > 0
    assert list(tmp_path.iterdir()) == []
    assert report["engines"] == [engine]
    assert {"PostgreSQL", "Kafka"} <= set(executions["equal"]) and not executions["not_compared"]
    assert {"PostgreSQL exporter killed", "database crashed"} <= set(report["faults"])
    assert {"Kafka exporter killed", "broker killed"} <= set(report["faults"])


def test_everything_holds_on_hashicorp_raft(go_programs, tmp_path) -> None:
    code, report, story = short_run(tmp_path, 7, engine="hashicorp")
    assert code == 0, story
    assert report["engines"] == ["hashicorp"]
    assert report["linearizability"]["verdict"] == "yes"
    assert report["faults"]["killed"] >= 2
    assert report["operations"]["writes"] >= 100
    assert report["feeds"]["books"] >= 1 and report["feeds"]["reports"] > 100
    assert [*report["executions"]["equal"].values()] == [True] * 5  # the feed, and the query at each node
    assert report["money"]["redemptions"] >= 1
    assert report["money"]["futures_reports"] > report["futures"]["fills"]
    assert report["futures"]["fills"] > 2 * report["futures"]["liquidations"] > 0


def not_linearizable(report) -> bool:
    return report["linearizability"]["verdict"] == "no"


def contradicts_the_book(report) -> bool:
    """A run ends at the first check that fails, and answers and feeds are both compared with the reference book."""
    return not_linearizable(report) or "feeds of " in "".join(report["problems"])


def has_stale_read(report) -> bool:
    """A subscriber reads a node's position before it continues there, and ends the run if that position is behind."""
    return contradicts_the_book(report) or "lacks events that this feed has delivered" in "".join(report["problems"])


BUGS = {
    "reads without a read index": lambda report, _: has_stale_read(report),
    "a stream of reads is confirmed once": lambda report, _: has_stale_read(report),
    "retries are executed again": lambda report, _: contradicts_the_book(report) or report["balance"]["doubled"] > 0,
    "reports come again after a resume": lambda report, _: " the reports of " in "".join(report["problems"]),
    # Nodes whose logs have diverged may stop each other before a client has seen anything wrong.
    "one node is a majority": lambda report, story: contradicts_the_book(report) or DIVERGED in story,
    "orders outlast their time": lambda report, _: contradicts_the_book(report),
}


@pytest.mark.parametrize("rule", BUGS)
@pytest.mark.nightly
def test_a_broken_rule_is_found_out(rule, tmp_path) -> None:
    code, report, story = short_run(tmp_path, 14, rule)
    assert code == 1, story
    assert "a check has failed" in story  # while the run went on
    assert BUGS[rule](report, story), (report["problems"], story)


@pytest.mark.nightly
def test_a_shared_read_without_its_grant_is_found_out(tmp_path) -> None:
    code, report, story = short_run(tmp_path, 14, "only the first read needs a grant")
    assert code == 1, story
    assert report["problems"], story
    assert all(problem.startswith("a read was answered although account") for problem in report["problems"])


def processes_with(text: str):
    """Command lines that name ``text``, other than this process's."""
    for directory in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if int(directory.name) != os.getpid() and text.encode() in (directory / "cmdline").read_bytes():
                yield directory.name


@pytest.mark.nightly
def test_a_cluster_that_does_not_come_back_is_judged_all_the_same(tmp_path) -> None:
    code, report, story = short_run(tmp_path, 7, "nothing is committed after a restart")
    assert code == 1, story
    assert (report["balance"], report["recovery_s"], report["hashes_agree"]) == (None, None, False)
    assert report["linearizability"]["verdict"] == "yes"
    assert report["operations"]["writes"] >= report["clients"]
    (problem,) = report["problems"]
    assert problem.startswith("the final state could not be read: timed out")


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 130), (signal.SIGKILL, -9)])
@pytest.mark.nightly
def test_nothing_is_left_behind(number, code, tmp_path) -> None:
    command = [*COMMAND, "--minutes", "5", "--seed", "3", "--work-dir", str(tmp_path)]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:
        lines = iter(process.stderr.readline, "")
        story = next(line for line in lines if "faults begin" in line)
        assert list(processes_with(str(tmp_path))), story
        process.send_signal(number)
        process.stderr.read()
    assert process.returncode == code
    until(lambda: not list(processes_with(str(tmp_path))), "no process is left")
    assert str(tmp_path) not in Path("/proc/mounts").read_text()
    names = Path("/run/netns")
    assert not [each for each in names.iterdir() if each.name.startswith("mech-")] if names.is_dir() else True
