"""No order takes more instructions than the benchmarks' page says, and a command costs what it changes."""

import platform
import re
import shutil
import subprocess
import sys
import sysconfig
from collections import Counter

import pytest
from benchmarks import __main__ as bench
from benchmarks import callgrind, cost_scenarios, costs, counts
from tests.docs.page_blocks import ROOT

MAX_RISE = 0.05


def recorded_block(part="counts"):
    page = (ROOT / "benchmarks/README.md").read_text()
    return re.search(rf"<!-- make bench: {part} -->(.*?)<!-- end -->", page, re.DOTALL)[1]


def counts_in(text):
    """The figures of the first table, by load and column."""
    table = re.search(r"(^\|.*\n)+", text, re.MULTILINE)[0]
    (_, *columns), _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
    return {
        (load, column): float(cell.replace(",", ""))
        for load, *cells in rows
        for column, cell in zip(columns, cells, strict=True)
        if cell
    }


def counted_now(part):
    if not shutil.which("valgrind"):
        pytest.skip("valgrind is not installed: tests/install.sh valgrind installs it")
    command = [sys.executable, "-m", "benchmarks", part]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return counts_in(done.stdout)


def risen(recorded, counted):
    assert counted.keys() == recorded.keys()
    return {name: (recorded[name], now) for name, now in counted.items() if now > recorded[name] * (1 + MAX_RISE)}


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_no_count_has_risen():
    block = recorded_block()
    version = re.search(r"Python (\d+\.\d+)\.", block)[1]
    if version != sysconfig.get_python_version():
        pytest.skip(f"the counts were recorded with Python {version}, and this is {platform.python_version()}")
    advice = "make bench PARTS=counts BESIDE=COMMIT names the functions that cost more than in an earlier commit"
    assert risen(counts_in(block), counted_now("counts")) == {}, advice


def test_each_load_has_two_counts_and_a_rise_of_each_is_noticed():
    recorded = counts_in(recorded_block())
    assert [*Counter(load for load, _ in recorded).values()] == [2] * 7
    for name, count in recorded.items():
        assert risen(recorded, recorded | {name: count * 1.04}) == {}
        assert [*risen(recorded, recorded | {name: count * 1.06})] == [name]


def test_the_functions_that_differ_most_come_first_also_if_one_version_lacks_them():
    lines = counts.largest_differences(Counter(same=900, new=20, slower=35), Counter(same=900, gone=50, slower=30))
    assert [line.split() for line in lines[:3]] == [
        ["-50.0", "0.0", "50.0", "gone"],
        ["+20.0", "20.0", "0.0", "new"],
        ["+5.0", "35.0", "30.0", "slower"],
    ]


HELD_BACK = """
import asyncio, socket
from benchmarks.lockstep import _until_delivered

listener = socket.create_server(("127.0.0.1", 0))
client = socket.create_connection(listener.getsockname())
gateway, _ = listener.accept()
client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # for 200 ms
client.sendall(b"order")
asyncio.run(_until_delivered())
print(gateway.recv(9, socket.MSG_DONTWAIT).decode())
"""


def test_a_wave_waits_for_the_orders_that_tcp_holds_back():
    # In a process of its own, because the wait is for all sockets of a process.
    assert subprocess.check_output([sys.executable, "-c", HELD_BACK], cwd=ROOT, text=True) == "order\n"


def test_a_function_is_counted_without_its_callees():
    lines = ["events: Ir", "ob=/src/kernel.cpython-311-x86_64-linux-gnu.so"]
    lines += ["fn=__pyx_f_11matchengine_8exchange_6kernel_8commands_run", "0 70"]
    lines += ["cob=/lib/libc.so.6", "cfn=memcpy", "calls=2 0", "0 1000", "0 5"]
    lines += ["ob=/lib/libc.so.6", "fn=memcpy", "0 1000", "fn=0x0000000000012340", "0 3", "totals: 1078"]
    profile = callgrind.read_profile("\n".join(lines))
    assert profile == {"kernel:commands_run": 75, "libc:memcpy": 1000, "libc:(no name)": 3}


def test_counts_are_not_mixed_with_timed_parts(capsys):
    with pytest.raises(SystemExit, match="2"):
        bench.main(["counts", "fix"])
    assert "name it alone" in capsys.readouterr().err


# --- the cost of each command --------------------------------------------------------------

MAX_GROWTH = 1.3
#: In thousands of instructions.  A count can differ by tens between runs, which is more than most costs in spot.
NOISE = 60
#: These change every order: they cancel it, give it a new stop price, or put it under a limit, which happens once.
RESULT_GROWS = {
    "mass cancel of all the orders",
    "with trailing stops: trade that moves them",
    "first limit in the instrument",
}
#: The rows that grow in spot, with the words by which the page of limits names them.
GROWS_IN_SPOT = {
    "FOK for more than the book has": "FOK with self-trade prevention",
    "mass cancel by another account": "A mass cancel",
    "mass cancel of all the orders": "A mass cancel",
    "order within a gateway's limit, in another instrument": "a strict gateway",
    "order beyond a gateway's limit": "a strict gateway",
    "first limit in the instrument": "first limit in an instrument",
    "with trailing stops: trade that moves them": "trades that move trailing stops",
    "with trailing stops: sweep of 20 prices": "trades that move trailing stops",
}


def growing(table, kind):
    few, many = (f"{kind}, {orders:,}" for orders in costs.SIZES)
    rows = [row for row, column in table if column == many]
    return {row for row in rows if table[row, many] > max(MAX_GROWTH * table[row, few], table[row, few] + NOISE)}


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_a_cost_grows_only_with_its_result_or_as_the_limits_of_spot_say():
    table = counted_now("costs")
    assert table.keys() == counts_in(recorded_block("costs")).keys()
    assert growing(table, "spot") - GROWS_IN_SPOT.keys() == set()
    assert growing(table, "contract") - RESULT_GROWS == set()


def test_the_limits_name_each_cost_that_grows_in_spot_with_the_setting_that_bounds_it():
    assert growing(counts_in(recorded_block("costs")), "spot") == GROWS_IN_SPOT.keys()
    limits = (ROOT / "docs/reference/limits.md").read_text().splitlines()
    for row, words in GROWS_IN_SPOT.items():
        assert any(words in line and "--max-orders" in line for line in limits), row


@pytest.mark.ci
def test_each_step_of_the_scenarios_has_its_outcome_and_a_row():
    played = {entry.row for each in cost_scenarios.recordings(costs.FEW_ORDERS) for entry in each.entries if entry.row}
    assert played == {row for row, _ in counts_in(recorded_block("costs"))}
