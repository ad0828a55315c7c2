"""The nightly backup and the restore drill as in ``docs/guides/backups.md``, and what a backup brings back."""

import asyncio
import os
import subprocess

import pytest
from tests.docs.page_blocks import run_by
from tests.integration.conftest import COMMAND, ENVIRONMENT

from matchengine.cluster.processes import free_addresses
from matchengine.errors import WrongClusterError
from matchengine.gateways.fix.reports import exec_id
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from waiting import until

pytestmark = pytest.mark.ci


@pytest.fixture
def shell(tmp_path):
    """Runs a script of the page in which addresses are replaced; there is a command ``matchengine``."""
    program = tmp_path / "bin" / "matchengine"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\nexec {" ".join(COMMAND)} "$@"\n')
    program.chmod(0o755)

    def run(script, addresses):
        for shown, real in addresses.items():
            assert shown in script
            script = script.replace(shown, real)
        environment = {**ENVIRONMENT, "PATH": f"{program.parent}:{os.environ['PATH']}"}
        done = subprocess.run(
            ["bash", "-eu", "-c", script], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode in (0, 143), done.stderr  # 143: the drill ends with the node that it has killed
        return done.stdout

    return run


def test_the_scripts_of_the_page_back_up_and_restore(tmp_path, start_node, matchengine, shell):
    node = start_node("nodeA", "--bootstrap").leads()
    assert matchengine("instrument", "add", "ACME", "--addresses", node.address).code == 0
    nightly, without_journal, drill = (block.text for block in run_by(__file__, "docs/guides/backups.md"))
    assert "its journal is complete\n" in shell(
        nightly, {"127.0.0.1:50051,127.0.0.1:50052,127.0.0.1:50053": node.address}
    )
    assert "journal" not in shell(f"export MATCHENGINE_ADDRESSES={node.address}\n{without_journal}", {})
    (address,) = free_addresses(1)
    assert "ACME" in shell(f"export MATCHENGINE_TLS=certs/root\n{drill}", {"127.0.0.1:50099": address})
    assert not (tmp_path / "drill").exists()


async def exec_ids(place, first):
    """Those that FIX clients get for the reports of account 1 from this one on."""
    async with ExchangeReader([place]) as reader:
        reports = (await reader.executions(first=first, all_reports=True)).reports
    return {exec_id(report) for report in reports}


async def test_a_new_cluster_goes_on_from_a_backup(tmp_path, start_node, matchengine_process):
    old = [start_node("nodeA", "--bootstrap").leads(), start_node("nodeB")]
    backup, place = tmp_path / "x.backup", old[0].address
    # Without a vote, nodeB stays the follower on a busy machine, too.
    assert matchengine_process("raftadmin", place, "add_nonvoter", "nodeB", old[1].address, "0").code == 0

    def is_backed_up_from_the_follower():
        """The leader makes the backup as long as the follower is slow to answer."""
        backup.unlink(missing_ok=True)
        saved = matchengine_process("backup", backup, "--addresses", place)
        assert saved.code == 0, saved.err
        return "from nodeB" in saved.out

    async with ExchangeClient([place]) as client:
        await client.add_instrument("ACME", "0.01", "1")
        await client.new_order("ACME", BUY, "5", "1.00", cl_ord_id=1)
        await client.new_order("ACME", SELL, "2", "1.00", cl_ord_id=2)
        await asyncio.to_thread(until, is_backed_up_from_the_follower, "a backup comes from the follower")
        await client.new_order("ACME", BUY, "7", "1.00", cl_ord_id=3)
        lost = await exec_ids(place, 5)
        assert len(lost) == 1
        for node in old:
            await asyncio.to_thread(node.stop)
        new = ("--id", "nodeC", "--address", place, "--data-dir", tmp_path / "nodeC")
        made = await asyncio.to_thread(matchengine_process, "restore", backup, *new)
        assert "sessions closed: 1" in made.out, made.err
        await asyncio.to_thread(start_node("nodeC", address=place).leads)
        with pytest.raises(WrongClusterError):
            await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=4)

    async with ExchangeClient([place]) as client, ExchangeReader([place]) as reader:
        assert [level.quantity for level in (await reader.depth("ACME")).bids] == ["3"]
        accepted, trade, _ = await client.new_order("ACME", SELL, "1", "1.00", cl_ord_id=2)
        assert (accepted.order_id, trade.trade_id) == (3, 2)
        positions = [int(each.split("-")[1]) for each in await exec_ids(place, 5)]
        assert sorted(positions) == [5, 6, 7]
        assert lost.isdisjoint(await exec_ids(place, 5))
    more = start_node("nodeD")
    assert matchengine_process("member", "add", "nodeD", more.address, "--addresses", place).code == 0
    assert matchengine_process("cluster", "status", "--addresses", place).code == 0
