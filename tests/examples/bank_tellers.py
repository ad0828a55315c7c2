"""Callers of the bank with stock gRPC in Python, Go and Node.  Each makes one deposit after another."""

import shutil
import subprocess
import sys
import threading
import time
from itertools import pairwise

import pytest

from go_programs import BUILT, ROOT, build
from waiting import until

SOURCES = ROOT / "tests" / "examples" / "tellers"
NODE_MODULES = ROOT / "build" / "grpc-js" / "node_modules"
#: The rate is measured over so many deposits.
STRETCH = 30
#: The tellers' deadline for one call.
DEADLINE_S = 5
PYTHON_LOOP = """
import sys
from pathlib import Path

def connect(addresses, certificates=None):
    if certificates is None:
        return grpc.insecure_channel(f"ipv4:{addresses}", OPTIONS)
    files = [Path(certificates, name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt")]
    options = [*OPTIONS, ("grpc.ssl_target_name_override", "nodes.matchengine")]
    return grpc.secure_channel(f"ipv4:{addresses}", grpc.ssl_channel_credentials(*files), options)

with connect(*sys.argv[1:]) as channel:
    bank = BankStub(channel)
    while not Path("closed").exists():
        print(call(bank.Deposit, Payment(request_id=str(uuid.uuid4()), account="alice", cents=1)).cents, flush=True)
        time.sleep(0.05)

    def first_of_a_watch(request, **options):
        return next(bank.WatchBalance(request, **options))

    sys.stdin.read()
    balances = [call(read, Account(account="alice")).cents for read in (bank.GetBalance, first_of_a_watch)]
    Path("balances").write_text(json.dumps(balances))
"""


def in_python(bank):
    """At the end of its input, this teller also writes the results of a query and a watch into ``balances``."""
    return bank.teller_with(PYTHON_LOOP)


def in_go(bank):
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    protoc = bank.run(sys.executable, "-m", "grpc_tools.protoc", "-I.", "-obank.binpb", "bank.proto")
    assert protoc.wait() == 0
    return [build(BUILT / "teller", SOURCES / "teller.go") / "teller"]


def in_node(_bank):
    if not NODE_MODULES.exists():
        pytest.skip("grpc-js is not installed: tests/install.sh grpc-js installs it")
    return ["env", f"NODE_PATH={NODE_MODULES}", "node", SOURCES / "teller.cjs"]


class Teller:
    def __init__(self, bank, language, nodes):
        self.name = f"the teller {language.__name__}"
        arguments = [",".join(bank.addresses[name] for name in nodes)]
        if bank.has_tls:
            arguments.append("certs/shop")
        self.process = bank.run(*language(bank), *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.balances = []
        self.times = []
        self.reader = threading.Thread(target=self.read)
        self.reader.start()
        bank.stack.callback(self.reader.join)
        bank.stack.callback(self.process.kill)

    def read(self):
        for line in self.process.stdout:
            self.balances.append(int(line))
            self.times.append(time.monotonic())

    def first_stretch(self, since, min_rate=0):
        """Waits for a stretch of at least ``min_rate`` deposits a second, in which no call times out.

        Returns how long after ``since`` the stretch began, and its rate.
        """

        def find():
            assert self.process.poll() is None, f"{self.name} has given up"
            times = [each for each in self.times if each > since]
            durations = [end - start for start, end in pairwise(times)]
            for first in range(len(times) - STRETCH):
                stretch = durations[first : first + STRETCH]
                rate = STRETCH / sum(stretch)
                if rate >= min_rate and max(stretch) < DEADLINE_S:
                    return times[first] - since, rate
            return None

        return until(find, f"{self.name} deposits without timeouts, at {min_rate:.1f} a second or more")

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait() == 0
        self.reader.join()
