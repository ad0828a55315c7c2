"""The bank of the guide, as three processes, and callers that import nothing of this package."""

import re
import subprocess
import sys
from contextlib import ExitStack

import pytest
from words_cluster import ENVIRONMENT, ROOT

from command_line import run_here
from matchengine.cluster.processes import free_addresses
from protos import generate
from waiting import until

pytestmark = pytest.mark.ci

BANK = ROOT / "examples" / "bank"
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


class Bank:
    def __init__(self, directory, engine, stack):
        self.directory = directory
        self.stack = stack
        self.addresses = dict(zip("abc", free_addresses(3), strict=True))
        generate(BANK / "bank.proto", directory)
        node = self.with_free_ports("bank.py").replace("members=MEMBERS", f"members=MEMBERS, engine={engine!r}")
        (directory / "bank.py").write_text(node)
        teller, loop, _ = self.with_free_ports("teller.py").partition("with grpc.insecure_channel")
        assert loop
        (directory / "teller.py").write_text(teller + MANY_TELLERS)
        self.nodes = {name: self.run("bank.py", name) for name in self.addresses}

    def with_free_ports(self, name):
        addresses = list(self.addresses.values())
        return re.sub(r"127\.0\.0\.1:700(\d)", lambda found: addresses[int(found[1]) - 1], (BANK / name).read_text())

    def run(self, *words, **pipes):
        process = subprocess.Popen([sys.executable, *words], cwd=self.directory, env=ENVIRONMENT, text=True, **pipes)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def leader(self):
        def find():
            return next((name for name, at in self.addresses.items() if self.admin(at, "verify_leader")), None)

        return until(find, "a node leads")

    def admin(self, address, *words):
        return run_here("raftadmin", address, *words).code == 0

    def kill_the_leader(self):
        name = self.leader()
        self.nodes[name].kill()
        self.nodes[name].wait()
        self.nodes[name] = self.run("bank.py", name)

    def transfer_leadership(self):
        until(lambda: self.admin(self.addresses[self.leader()], "leadership_transfer"), "the leadership moves")


@pytest.fixture(params=["matchengine", "hashicorp"])
def bank(tmp_path, request):
    if request.param == "hashicorp":
        request.getfixturevalue("go_programs")
    with ExitStack() as stack:
        yield Bank(tmp_path, request.param, stack)


def test_a_thousand_deposits_are_each_executed_once_through_two_kills_and_a_transfer(bank):
    bank.leader()
    teller = bank.run("teller.py", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    balances = []
    for count, fault in ((330, bank.kill_the_leader), (330, bank.transfer_leadership), (340, bank.kill_the_leader)):
        print(count, file=teller.stdin, flush=True)
        balances += [int(teller.stdout.readline()) for _ in range(20)]
        fault()
        balances += [int(teller.stdout.readline()) for _ in range(count - 20)]
    rest, _ = teller.communicate()
    assert (teller.returncode, rest) == (0, "1000\n")
    assert sorted(balances) == list(range(1, 1001))
