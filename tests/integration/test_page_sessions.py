"""The commands and programs that README and docs show run, and print what the pages say.

A page that starts nodes has a cluster of its own.  All others use that of the README.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.docs.page_blocks import PAGES, ROOT, Block, blocks_of

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

README = ROOT / "README.md"
PRELUDE = Path(__file__).with_name("page_session.bash")
ADDRESS = re.compile(r"\b\d+\.\d+\.\d+\.\d+:\d+\b")
FIRST = "127.0.0.1:50051"
#: So that those who follow a market see something.
MARKET = "matchengine market ACME --price 200 --rate 10 --seconds 3600 &>market.txt &\n"
#: Their programs are run by tests/docs.
PROGRAMS_RUN_ELSEWHERE = {"README.md", "docs/levels.md", "docs/library.md"}


def is_run_here(block: Block) -> bool:
    is_program = block.language == "python" and block.page not in PROGRAMS_RUN_ELSEWHERE
    return not block.mark and (is_program or block.language == "bash")


RUN = {page: [block for block in blocks_of(page) if is_run_here(block)] for page in PAGES}
WITH_NODES = [
    page
    for page, blocks in RUN.items()
    if re.search(r"^matchengine node .*--data-dir", "".join(block.text for block in blocks), re.MULTILINE)
]


class Session:
    """The blocks of a page as one script in ``folder``.  What they start runs until ``end``.

    ``addresses`` has the real ones of those that a cluster has already; others get a free port.  ``last`` is a line
    behind the blocks.
    """

    def __init__(self, page: Path, folder: Path, addresses: dict[str, str], last: str) -> None:
        self.last = last
        self.blocks = RUN[page]
        self.folder = folder
        shown = {FIRST, *ADDRESS.findall("".join(block.text for block in self.blocks))} - addresses.keys()
        self.addresses = {**addresses, **dict(zip(sorted(shown), free_addresses(len(shown)), strict=True))}
        self.fix_address, web_address = free_addresses(2)
        (folder / "ops").symlink_to(ROOT / "ops")
        program = folder / "matchengine"
        program.write_text(f'#!/bin/sh\nexec {sys.executable} -m matchengine.cli.main "$@"\n')
        program.chmod(0o755)
        self.shell = subprocess.Popen(
            ["bash", "-c", self.script()],
            cwd=folder,
            env={
                **os.environ,
                "PYTHONPATH": f"{ROOT / 'src'}:{ROOT / 'examples'}",
                "PYTHONUNBUFFERED": "1",
                "HOME": str(folder),
                "MATCHENGINE_ADDRESSES": self.addresses[FIRST],
                "program": str(program),
                "python": sys.executable,
                "command_server": str(PRELUDE.with_name("command_server.py")),
                "fix_address": self.fix_address,
                "web_address": web_address,
            },
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def script(self) -> str:
        """One script, so that blocks can use variables and jobs of those before them."""
        parts = [PRELUDE.read_text()]
        for number, block in enumerate(self.blocks):
            text = ADDRESS.sub(lambda shown: self.addresses[shown[0]], block.text)
            if block.language == "python":
                (self.folder / f"{number}.py").write_text(text)
                text = f"in_a_terminal . {sys.executable} {number}.py\n"
            parts.append(f"{{\n{text}}} </dev/null >>{number}.out 2>>{number}.err\necho {number}\n")
        return "".join([*parts, self.last, "read -r || true\n"])

    def check(self) -> None:
        """Wait for the end of each block, and compare what it has printed."""
        for number, block in enumerate(self.blocks):
            done = self.shell.stdout.readline()
            printed = (self.folder / f"{number}.out").read_text()
            errors = (self.folder / f"{number}.err").read_text()
            assert done, f"{block.page}:{block.line} has failed:\n{printed}\n{errors}"
            for shown, real in self.addresses.items():
                printed = printed.replace(real, shown)
            assert says(printed, block), f"{block.page}:{block.line} has printed:\n{printed}"

    def end(self) -> None:
        """Close the terminal."""
        with self.shell:
            self.shell.stdin.close()


def says(printed: str, block: Block) -> bool:
    """Whether a block has printed what its page says; in an example, figures may be others."""
    if block.is_example:
        return {word for word in block.output.split() if word.isalpha()} <= set(printed.split())
    return not block.output or comparable(printed) == comparable(block.output)


def comparable(text: str) -> str:
    """The text without times, and without spaces at the ends of lines, where tables have them."""
    return "\n".join(line.rstrip() for line in re.sub(r"\d\d:\d\d:\d\d\.\d+", "time", text).splitlines())


@pytest.fixture
def run(tmp_path):
    """Runs a page to its end."""
    running = []

    def start(page, addresses, last=""):
        (tmp_path / page.stem).mkdir()
        running.append(Session(page, tmp_path / page.stem, addresses, last))
        running[-1].check()
        return running[-1]

    yield start
    for session in reversed(running):
        session.end()


@pytest.mark.parametrize("page", [page for page in WITH_NODES if page != README], ids=lambda page: page.stem)
def test_pages_that_start_nodes(run, page):
    run(page, {})


def test_pages_that_use_the_cluster_of_the_readme(run):
    readme = run(README, {}, f"{MARKET}jobs -p %1 >first.pid\n")
    trade_without_the_first_node(readme)
    for page, blocks in RUN.items():
        if blocks and page not in WITH_NODES:
            run(page, readme.addresses)


def trade_without_the_first_node(readme):
    """The gateway of the README must know the other nodes."""
    alice = FixClient(readme.fix_address, "ALICE").log_on((141, "Y"))
    first = int((readme.folder / "first.pid").read_text())
    # It is not killed, because other pages use it.
    os.kill(first, signal.SIGSTOP)
    try:
        alice.order("later", 1, 1, "1.00")
        alice.cancel("never", "later", 1)
        while alice.expect(1)[0].get(11) != "never":
            pass
    finally:
        os.kill(first, signal.SIGCONT)
        alice.disconnect()
    # They expect that it leads.  The transfer fails while it has not caught up, or if it was elected meanwhile.
    nodes = ",".join(readme.addresses[f"127.0.0.1:{port}"] for port in (50051, 50052, 50053))
    raftadmin = [readme.folder / "matchengine", "raftadmin"]
    transfer = [*raftadmin, "--leader", nodes, "leadership_transfer_to_server", "nodeA", readme.addresses[FIRST]]
    state = [*raftadmin, readme.addresses[FIRST], "verify_leader"]
    for _ in range(10):
        subprocess.run(transfer, capture_output=True, check=False)
        if not subprocess.run(state, capture_output=True, check=False).returncode:
            break
