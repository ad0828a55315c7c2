"""Recordings through real node processes, with the leader killed on the way."""

import contextlib
import itertools
import lzma
import os
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from tests.integration.conftest import COMMAND, ENVIRONMENT

from tiers import nightly
from waiting import until

pytestmark = pytest.mark.ci

NORMAL = "aca87a70eebd11caa0ff5d045535f2f8f6469f118e8bd9f192f374ec697d7854"
FLASH_CRASH = "3f4c9edb931871493c1bebbc45048acd1813c3885a2eb451522933dfab842afb"

# Says what Ctrl-C does, as a terminal or a script's background job would, and becomes the program.  A preexec_fn would
# do it in a fork of this process, and gRPC's threads do not survive a fork.
LAUNCHER = "import os, signal, sys; signal.signal(signal.SIGINT, int(sys.argv[1])); os.execv(sys.argv[2], sys.argv[2:])"


def test_one_durable_node(shared_data, matchengine_process, tmp_path):
    path = shared_data / "flash" / "normal-20000-seed1.bin.xz"
    arguments = ("--format", "flash", "--nodes", 1, "--expect-sha256", NORMAL, "--json", "--work-dir", tmp_path)
    done = matchengine_process("replay", path, *arguments)
    assert done.code == 0, done.err
    assert done.last["reports_sha256"] == NORMAL
    assert len(done.last["state_hashes"]) == 1
    assert done.last["fsync"] is True
    assert done.last["fsync_us"] > 0
    assert list(tmp_path.iterdir()) == []


def test_three_nodes_that_lose_their_leader_twice(shared_data, matchengine_process, tmp_path):
    path = shared_data / "flash" / "flash-crash-50000-seed3.bin.xz"
    arguments = ("--format", "flash", "--nodes", 3, "--kill-leader-at", "0.3,0.7", "--json", "--work-dir", tmp_path)
    done = matchengine_process("replay", path, *arguments)
    assert done.code == 0, done.err
    result = done.last
    assert result["reports_sha256"] == FLASH_CRASH
    assert len(result["failover_ms"]) == len(result["in_flight_at_kill"]) == 2
    assert min(result["in_flight_at_kill"]) >= 8
    assert min(result["failover_ms"]) > 0
    assert len(result["state_hashes"]) == 3
    assert len(set(result["state_hashes"])) == 1
    assert list(tmp_path.iterdir()) == []


ENGINES = {"hashicorp": {"hashicorp"}, "mixed": {"matchengine", "hashicorp"}}


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.nightly
def test_three_nodes_on_the_other_engine_and_on_both(shared_data, go_programs, matchengine_process, engine):
    path = shared_data / "flash" / "normal-20000-seed1.bin.xz"
    arguments = ("--format", "flash", "--nodes", 3, "--kill-leader-at", "0.3,0.7", "--batch", 500, "--json")
    done = matchengine_process("replay", path, *arguments, "--engine", engine, "--expect-sha256", NORMAL)
    assert done.code == 0, done.err
    result = done.last
    assert result["reports_sha256"] == NORMAL
    assert len(result["failover_ms"]) == 2
    assert min(result["in_flight_at_kill"]) >= 8
    assert set(result["leader_engines"]) == ENGINES[engine]
    assert len(set(result["state_hashes"])) == 1


@pytest.mark.nightly
@pytest.mark.parametrize("engine", ENGINES)
def test_a_real_morning_on_the_other_engine_and_on_both(morning, go_programs, matchengine_process, engine):
    done = matchengine_process(
        "replay", morning(3_000), "--format", "lobster", "--nodes", 3, "--engine", engine, "--json"
    )
    assert done.code == 0, done.err
    assert (done.last["trade_differences"], done.last["book_differences"]) == (0, 0)
    assert set(done.last["leader_engines"]) == ENGINES[engine]  # without a kill as well
    assert len(set(done.last["state_hashes"])) == 1


@pytest.fixture
def morning(shared_data, tmp_path):
    """The first messages of the real day, in a directory of their own."""

    def write(messages):
        directory = tmp_path / "GOOG_morning"
        directory.mkdir()
        for name in ("commands", "trades", "book"):
            packed = (shared_data / "lobster" / "GOOG_L10" / f"{name}.csv.xz").read_bytes()
            header, *rows = lzma.decompress(packed).decode().splitlines(keepends=True)
            kept = [row for row in rows if int(row.partition(",")[0]) <= messages]
            (directory / f"{name}.csv").write_text("".join([header, *kept]))
        return directory

    return write


@pytest.mark.nightly
def test_a_real_morning_on_three_nodes_with_a_kill(morning, matchengine_process):
    arguments = ("--format", "lobster", "--nodes", 3, "--kill-leader-at", "0.5", "--json")
    done = matchengine_process("replay", morning(8_000), *arguments)
    assert done.code == 0, done.err
    result = done.last
    assert (result["trade_differences"], result["book_differences"]) == (0, 0)
    assert result["trades"] > 100
    assert result["in_flight_at_kill"][0] >= 8
    assert len(set(result["state_hashes"])) == 1


def test_a_wrong_fill_is_seen_through_the_nodes(morning, matchengine_process):
    directory = morning(3_000)
    trades = (directory / "trades.csv").read_text().splitlines(keepends=True)
    (directory / "trades.csv").write_text("".join(trades[:-1]))
    done = matchengine_process("replay", directory, "--format", "lobster", "--nodes", 1, "--json")
    assert done.code == 1
    assert (done.last["trade_differences"], done.last["book_differences"]) == (1, 0)


@pytest.mark.parametrize("engine", ["mixed", *nightly(["matchengine", "hashicorp"])])
def test_the_demonstration(matchengine_process, request, engine):
    if engine != "matchengine":
        request.getfixturevalue("go_programs")
    done = matchengine_process("demo", "--seconds", 4, "--rate", 1000, "--seed", 5, "--engine", engine)
    assert done.code == 0, done.out + done.err
    assert done.out.splitlines()[-1] == ("sent 4,000, acknowledged 4,000, lost 0, doubled 0, state hashes agree: yes")
    assert "made or lost 0.00 USD and 0 DEMO\n" in done.out
    assert "was killed" in done.out
    assert "watch it at http://127.0.0.1:" in done.out


@pytest.mark.parametrize(
    ("number", "ctrl_c"),
    [(signal.SIGINT, signal.SIG_DFL), (signal.SIGTERM, signal.SIG_DFL), (signal.SIGTERM, signal.SIG_IGN)],
    ids=["Ctrl-C", "SIGTERM", "SIGTERM in the background"],
)
def test_an_interrupted_demonstration_leaves_no_process_behind(tmp_path, number, ctrl_c):
    launcher = [sys.executable, "-c", LAUNCHER, str(int(ctrl_c))]
    arguments = ["demo", "--seconds", "60", "--work-dir", str(tmp_path)]
    process = subprocess.Popen([*launcher, *COMMAND, *arguments], env=ENVIRONMENT, stdout=subprocess.PIPE, text=True)
    *_, invitation = itertools.takewhile(lambda line: "acknowledged" not in line, process.stdout)
    with urllib.request.urlopen(invitation.split()[-1], timeout=200) as page:
        assert b"<title>matchengine</title>" in page.read()
    assert processes_that_name(tmp_path)
    process.send_signal(number)
    process.communicate(timeout=200)
    assert process.returncode == 130
    assert processes_that_name(tmp_path) == []
    assert list(tmp_path.iterdir()) == []


def test_a_demonstration_that_is_killed_takes_its_nodes_along(tmp_path):
    arguments = ["demo", "--seconds", "60", "--work-dir", str(tmp_path)]
    process = subprocess.Popen([*COMMAND, *arguments], env=ENVIRONMENT, stdout=subprocess.PIPE, text=True)
    for line in process.stdout:
        if "acknowledged" in line:
            break
    assert processes_that_name(tmp_path)
    process.kill()
    process.communicate(timeout=200)
    until(lambda: not processes_that_name(tmp_path), "the nodes have ended")


def processes_that_name(directory):
    """Ids of the node processes whose command line names ``directory``."""
    found = []
    for entry in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if entry.name.isdigit() and f"{directory}/matchengine-" in (entry / "cmdline").read_text():
                found.append(entry.name)
    return found


def test_a_node_that_dies_by_itself_ends_the_replay(shared_data, tmp_path):
    path = shared_data / "flash" / "flash-crash-50000-seed3.bin.xz"
    arguments = ["replay", str(path), "--format", "flash", "--nodes", "1", "--batch", "1", "--work-dir", str(tmp_path)]
    process = subprocess.Popen([*COMMAND, *arguments], env=ENVIRONMENT, stderr=subprocess.PIPE, text=True)
    first = process.stderr.readline()
    assert first.startswith("replay:")
    for number in processes_that_name(tmp_path):
        os.kill(int(number), signal.SIGKILL)
    _, rest = process.communicate(timeout=200)
    assert process.returncode == 3
    assert "node1 has ended by itself" in rest
    assert list(tmp_path.iterdir()) == []
