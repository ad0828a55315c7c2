"""Everything that the library's pages show runs, prints what they say, and has no type error.

The README's programs run here too.  ``make wheel`` runs this for an installed package as well.
"""

import asyncio
import os
import re
import runpy
import signal
import subprocess
import sys
from pathlib import Path

import grpc
import pytest
from tests.docs.page_blocks import run_by
from tests.docs.readme_programs import PROGRAMS, output_of

import matchengine
from command_line import run_here
from matchengine.cluster.processes import free_addresses
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

ROOT = Path(__file__).resolve().parents[2]
#: The interpreter for which a package was installed.  Without it, the programs use the sources here.
INSTALLED = os.environ.get("MATCHENGINE_INSTALLED")
PYTHON = INSTALLED or sys.executable
SOURCES = "" if INSTALLED else str(ROOT / "src")
TIMEOUT_S = 200
BLOCKS = re.compile(r"^```python\n# (\w+\.py)\n(.*?)^```\n(?:\n```text\n(.*?)^```)?", re.DOTALL | re.MULTILINE)
PAGES = (
    "docs/guides/library.md",
    "docs/guides/library-tests.md",
    "docs/guides/library-cluster.md",
    "docs/guides/library-upgrade.md",
    "docs/reference/machines.md",
)
TEXT = "".join((ROOT / page).read_text() for page in PAGES)
FILES = {name: (source, printed) for name, source, printed in BLOCKS.findall(TEXT)}
ADDRESSES = sorted(set(re.findall(r"[\d.]+:\d+", "".join(source for source, _ in FILES.values()))))


class Counter(matchengine.Machine[int, int]):
    """As in counter.py, whose node ends too soon for a backup."""

    total: int = 0

    def execute(self, number):
        self.total += number
        return self.total


def run_process(*words):
    command = [PYTHON, "-m", "matchengine.cli.main", *words]
    return subprocess.run(command, env={"PYTHONPATH": SOURCES}, capture_output=True, timeout=TIMEOUT_S, check=False)


@pytest.fixture
def directory(tmp_path):
    """The files of the page, with addresses of this machine."""
    here = dict(zip(ADDRESSES, free_addresses(len(ADDRESSES)), strict=True))
    for name, (source, _) in FILES.items():
        (tmp_path / name).write_text(re.sub(r"[\d.]+:\d+", lambda found: here[found[0]], source))
    return tmp_path


@pytest.fixture
def start(directory):
    """Starts a program of the page."""

    def program(name, *arguments):
        return subprocess.Popen(
            [PYTHON, name, *arguments],
            cwd=directory,
            env={"PYTHONPATH": SOURCES},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    return program


@pytest.fixture
def output(start):
    """What a program prints; it must end without an error."""

    def run(name):
        with start(name) as process:
            try:
                printed, complaints = process.communicate(timeout=TIMEOUT_S)
            finally:
                process.kill()
        assert process.returncode == 0, complaints
        return printed

    return run


@pytest.fixture
def _cluster(start):
    """The three nodes of the page, until they are asked to stop."""
    nodes = [start("node.py", name) for name in "abc"]
    try:
        yield
        for node in nodes:
            node.send_signal(signal.SIGTERM)
        for node in nodes:
            _, log = node.communicate(timeout=TIMEOUT_S)
            assert node.returncode == 0, log
    finally:
        for node in nodes:
            node.kill()


def wait_for_nodes(*addresses):
    """On a busy machine, a node's imports take longer than clients and commands wait."""
    for address in addresses:
        with grpc.insecure_channel(address, options=[("grpc.max_reconnect_backoff_ms", 200)]) as channel:
            ClusterStub(channel).Status(StatusRequest(), wait_for_ready=True, timeout=TIMEOUT_S)


def test_every_block_is_a_file_that_is_run():
    assert TEXT.count("```python\n") == len(FILES)
    assert set(FILES) == {"store.py", "node.py", "use.py", "script.py", "recover.py", "convert.py", *ALONE}


ALONE = (
    "counter.py",
    "tickets.py",
    "follow.py",
    "lamp.py",
    "grow.py",
    "store_2.py",
    "migrate.py",
    "unit.py",
    "unit_time.py",
    "simulate.py",
)


@pytest.mark.ci
@pytest.mark.parametrize("name", ALONE)
def test_a_program_prints_what_the_page_says(output, directory, name):
    # On a busy machine, 200 ms are too short for the leader's lease and for the transfer in grow.py.
    patient = 'timing=__import__("matchengine").Timing("patient", 10, 40, 2000, 60_000, 2000, 10)'
    grow = directory / "grow.py"
    source = grow.read_text().replace(".client()", f".client(timeout_s={TIMEOUT_S})")
    grow.write_text(re.sub(r'"grow-\w"', rf"\g<0>, {patient}", source))
    assert output(name) == FILES[name][1]


@pytest.mark.usefixtures("_cluster")
@pytest.mark.ci
def test_clients_of_the_three_nodes_print_what_the_page_says_and_a_node_is_replaced(output, start, directory):
    source = (directory / "node.py").read_text()
    first, second, third = re.findall(r"[\d.]+:\d+", source)
    wait_for_nodes(first, second, third)
    for name in ("use.py", "script.py"):
        assert output(name) == FILES[name][1]
    (fourth,) = free_addresses(1)
    (directory / "fourth.py").write_text(source.replace("MEMBERS[name]", repr(fourth)).replace("members=MEMBERS, ", ""))
    block, _ = run_by(__file__, "docs/guides/library-cluster.md")
    lines = block.changed({"10.0.0.1:7000": first, "10.0.0.2:7000": second, "10.0.0.4:7000": fourth}).text.splitlines()
    with start("fourth.py", "d") as node:
        try:
            wait_for_nodes(fourth)
            for line in lines:
                done = run_here(*line.split()[1:])
                assert done.code == 0, done.out + done.err
        finally:
            node.kill()
    assert re.findall(r"^(\w) +127", done.out, re.MULTILINE) == ["b", "c", "d"]


@pytest.mark.ci
async def test_the_counter_comes_back_from_a_backup(output, directory, monkeypatch):
    monkeypatch.chdir(directory)
    (address,) = free_addresses(1)
    _, block = run_by(__file__, "docs/guides/library-cluster.md")
    words = block.changed({"127.0.0.1:7001": address}).text.split()[1:]
    config = matchengine.NodeConfig("a", address, directory / "counter-data", bootstrap=True)
    async with matchengine.Node(config, Counter()) as node, node.client(timeout_s=TIMEOUT_S) as client:
        await client.apply(6)
        done = await asyncio.to_thread(run_process, *words)
        assert done.returncode == 0, done.stderr
        await client.apply(5)
    recover = directory / "recover.py"
    recover.write_text(recover.read_text().replace(".client()", f".client(timeout_s={TIMEOUT_S})"))
    for name in ("recover.py", "convert.py"):
        assert output(name) == FILES[name][1]


def test_nodes_accept_the_addresses_of_the_page(tmp_path, monkeypatch):
    """The other tests use loopback addresses instead, for which a node has fewer rules."""
    configs = []

    class FakeNode:
        def __init__(self, config, _machine):
            configs.append(config)

        async def run(self):
            pass

    for name in ("store.py", "node.py"):
        (tmp_path / name).write_text(FILES[name][0])
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "store", None)  # so that it is forgotten afterwards
    del sys.modules["store"]
    monkeypatch.setattr(matchengine, "Node", FakeNode)
    monkeypatch.setattr(sys, "argv", ["node.py", "a"])
    runpy.run_path(str(tmp_path / "node.py"), run_name="__main__")
    assert [config.address for config in configs] == ["10.0.0.1:7000"]


@pytest.mark.ci
def test_the_programs_of_the_readme_print_what_it_says(tmp_path):
    book, cluster, counter = PROGRAMS
    for program in (book, cluster, counter):
        assert output_of(program, PYTHON, tmp_path, SOURCES) == program.output
    assert output_of(counter, PYTHON, tmp_path, SOURCES) == "7 9 12\n"


def test_the_readme_and_the_example_show_the_same_counter():
    counter = FILES["counter.py"][0]
    assert f"```python\n{counter}```" in (ROOT / "README.md").read_text()
    assert (ROOT / "examples" / "counter.py").read_text().partition("\n\n")[2] == counter


@pytest.mark.nightly
def test_the_programs_have_no_type_error(directory):
    """``make wheel`` runs this too, with the installed package."""
    command = [sys.executable, "-m", "mypy", "--strict", "--python-executable", PYTHON, *FILES]
    environment = {**os.environ, "MYPYPATH": SOURCES}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    if INSTALLED:  # make wheel puts Pyright beside the package
        (directory / "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')
        subprocess.run([Path(PYTHON).with_name("pyright"), "--pythonpath", PYTHON], cwd=directory, check=True)
