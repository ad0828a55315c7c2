"""The bank of the guide, as three processes, and callers that import nothing of this package."""

import json
import os
import re
import shutil
import subprocess
import time
from contextlib import ExitStack

import pytest
from bank_cluster import Bank
from bank_tellers import Teller, in_go, in_node, in_python

from waiting import until

LANGUAGES = (in_go, in_node, in_python)
#: Takes the place of the teller's loop.  Each line of input allows so many more deposits; eight are in flight at once,
#: so that a fault always meets some.
MANY_TELLERS = """
import sys
from concurrent.futures import ThreadPoolExecutor

def deposit(_):
    return call(bank.Deposit, Payment(request_id=str(uuid.uuid4()), account="alice", cents=1)).cents

with grpc.insecure_channel(NODES, OPTIONS) as channel, ThreadPoolExecutor(8) as pool:
    bank = BankStub(channel)
    for line in sys.stdin:
        for balance in pool.map(deposit, range(int(line))):
            print(balance, flush=True)
    print(call(bank.GetBalance, Account(account="alice")).cents)
assert not any(name.startswith("matchengine") for name in sys.modules)
"""


@pytest.fixture(params=["matchengine", "hashicorp"])
def bank(tmp_path, request):
    if request.param == "hashicorp":
        request.getfixturevalue("go_programs")
    with ExitStack() as stack:
        yield Bank(tmp_path, request.param, stack)


@pytest.mark.ci
def test_a_thousand_deposits_are_each_executed_once_through_two_kills_and_a_transfer(bank):
    bank.start()
    bank.leader()
    teller = bank.run(*bank.teller_with(MANY_TELLERS), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    balances = []
    for count, fault in ((330, bank.kill_the_leader), (330, bank.transfer_leadership), (340, bank.kill_the_leader)):
        print(count, file=teller.stdin, flush=True)
        balances += [int(teller.stdout.readline()) for _ in range(20)]
        fault()
        balances += [int(teller.stdout.readline()) for _ in range(count - 20)]
    rest, _ = teller.communicate()
    assert (teller.returncode, rest) == (0, "1000\n")
    assert sorted(balances) == list(range(1, 1001))


def close_and_check(bank, tellers):
    """The last teller is the one in Python, which reads the balance when the others have ended."""
    (bank.directory / "closed").touch()
    for teller in tellers:
        teller.finish()
    balances = sorted(balance for teller in tellers for balance in teller.balances)
    assert balances == list(range(1, len(balances) + 1))
    assert json.loads((bank.directory / "balances").read_text()) == [len(balances)] * 2


def rates_of(tellers):
    now = time.monotonic()
    return [teller.first_stretch(now)[1] for teller in tellers]


def check_failover(bank, tellers, fault):
    rates = rates_of(tellers)
    with fault(bank.leader()):
        began = time.monotonic()
        for teller, before in zip(tellers, rates, strict=True):
            # Half the rate allows for a busy computer.
            outage_s, after = teller.first_stretch(began, min_rate=before / 2)
            print(f"{teller.name}: {before:.1f} a second before, and {after:.1f} after {outage_s:.1f} s")
            assert outage_s < 20
    # The old leader returns with the calls that it had not answered.
    rates_of(tellers)
    close_and_check(bank, tellers)


def followers_of(bank):
    return sorted(bank.addresses.keys() - {bank.leader()})


def traced_calls(bank, method):
    """The nodes' spans of the calls of a method."""
    printed = "".join(bank.output(name).read_text() for name in bank.addresses)
    spans = map(json.loads, re.findall(r"^\{\n(?: .*\n)+\}$", printed, re.MULTILINE))
    served = [span for span in spans if span["kind"] == "SpanKind.SERVER"]
    return [span for span in served if span["name"] == f"/bank.Bank/{method}"]


@pytest.mark.ci
@pytest.mark.parametrize("bank", ["matchengine"], indirect=True)
def test_the_teller_stops_calling_a_frozen_leader(bank):
    bank.start()
    teller = Teller(bank, in_python, bank.addresses)
    rates_of([teller])
    with bank.frozen(bank.leader()):
        # Without keepalive, every third call would wait for its deadline of 5 s.
        teller.first_stretch(time.monotonic())
    close_and_check(bank, [teller])


@pytest.mark.nightly
def test_stock_clients_are_soon_back_at_their_rate_when_the_leader_freezes(bank):
    bank.start()
    check_failover(bank, [Teller(bank, language, bank.addresses) for language in LANGUAGES], bank.frozen)


@pytest.mark.nightly
def test_stock_clients_are_soon_back_at_their_rate_when_the_leaders_packets_are_dropped(bank):
    if not shutil.which("nft") or os.geteuid() != 0:
        pytest.skip("dropping packets needs root and nft: tests/install.sh system installs it")
    bank.use_own_network()
    bank.start()
    check_failover(bank, [Teller(bank, language, bank.addresses) for language in LANGUAGES], bank.cut_off)


@pytest.mark.nightly
def test_guests_who_call_only_followers_are_served_and_traced_when_the_leader_freezes(bank):
    bank.use_tls()
    bank.use_opentelemetry()
    bank.start()
    followers = followers_of(bank)
    tellers = [Teller(bank, language, followers) for language in LANGUAGES]
    check_failover(bank, tellers, bank.frozen)
    deposits = sum(len(teller.balances) for teller in tellers)
    until(lambda: len(traced_calls(bank, "Deposit")) >= deposits, "each deposit has a span", pause_s=1)
    until(lambda: traced_calls(bank, "GetBalance"), "the query has a span", pause_s=1)
    until(lambda: traced_calls(bank, "WatchBalance"), "the stream has a span", pause_s=1)
