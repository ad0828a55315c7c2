"""The commands and programs that README and docs show run, and print what the pages say.

A page that starts nodes has a cluster of its own.  All others use the tutorial's cluster.
"""

import re
from contextlib import suppress

import pytest
from page_session import FIRST
from tests.docs.page_blocks import PAGES, ROOT, Block, blocks_of
from tests.docs.test_library_page import PAGES as LIBRARY_PAGES

from command_line import run_here
from fix_client import FixClient
from waiting import until

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]

TUTORIAL = ROOT / "docs/guides/tutorial.md"
#: So that those who follow a market see something.
MARKET = "matchengine market ACME --price 200 --rate 10 --seconds 3600 &>market.txt &\n"
#: Their programs are run by tests/docs.
PROGRAMS_RUN_ELSEWHERE = {
    "README.md",
    "docs/reference/levels.md",
    *LIBRARY_PAGES,
    "docs/guides/store.md",
    "docs/guides/order-book.md",
}


def is_run_here(block: Block) -> bool:
    is_program = block.language == "python" and block.page not in PROGRAMS_RUN_ELSEWHERE
    return not block.mark and (is_program or block.language in ("bash", "sh"))


def shortened(block: Block) -> Block:
    return block.changed({"--seconds 60": "--seconds 1"}) if "--seconds 60" in block.text else block


RUN = {page: [shortened(block) for block in blocks_of(page) if is_run_here(block)] for page in PAGES}
WITH_NODES = [
    page
    for page, blocks in RUN.items()
    if re.search(r"^matchengine node .*--data-dir", "".join(block.text for block in blocks), re.MULTILINE)
]


@pytest.mark.parametrize("page", WITH_NODES, ids=lambda page: page.stem)
def test_pages_that_start_nodes(run_blocks, page):
    run_blocks(RUN[page])


def test_pages_that_use_the_cluster_of_the_tutorial(run_blocks):
    *until_the_kill, restart, _clean_up = RUN[TUTORIAL]
    start_first_node = restart.text.splitlines()[0]
    tutorial = run_blocks(until_the_kill, last=f"read -r\n{start_first_node}\n{MARKET}")
    assert re.findall(r"(\d+) @ 100.05, trade", tutorial.printed(-1)) == ["10", "5"]
    buy_through_the_fix_gateway(tutorial.fix_address)
    print(file=tutorial.shell.stdin, flush=True)
    let_the_first_node_lead(tutorial)
    for page, blocks in RUN.items():
        if blocks and page not in WITH_NODES:
            run_blocks(blocks, tutorial.addresses)


def buy_through_the_fix_gateway(address):
    """The page has killed the first node, so its gateway must know the others."""

    def log_on():
        with suppress(ConnectionRefusedError):
            return FixClient(address, "ALICE").log_on((141, "Y"))

    alice = until(log_on, "the gateway listens")
    try:
        alice.order("first", 1, 10, "100.05")
        while (report := alice.expect(1)[0]).get(11) != "first" or report.get(39) == "0":
            pass
        assert report.get(39) == "2", report.fields
    finally:
        alice.disconnect()


def let_the_first_node_lead(tutorial):
    """Other pages expect that.  The transfer fails while the node has not caught up, or if it was elected meanwhile."""
    nodes = ",".join(tutorial.addresses[f"127.0.0.1:{port}"] for port in (50051, 50052, 50053))
    first = tutorial.addresses[FIRST]

    def leads():
        run_here("raftadmin", "--leader", nodes, "leadership_transfer_to_server", "nodeA", first)
        return run_here("raftadmin", first, "verify_leader").code == 0

    until(leads, "the first node leads")
