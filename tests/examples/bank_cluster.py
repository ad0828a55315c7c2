"""The bank of the guide as three processes, and the faults that its leader meets."""

import re
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil
from words_cluster import ENVIRONMENT, ROOT

from command_line import run_here
from matchengine.cluster.processes import free_addresses
from protos import generate
from waiting import until

BANK = ROOT / "examples" / "bank"
SCRIPTS = Path(sys.executable).parent
#: Packets are dropped as they arrive, because a sender would learn of a drop on the way out.
DROP = """
table inet cut {{
    chain leaving {{ type filter hook output priority 0; meta skgid {port} meta mark set 1; }}
    chain arriving {{ type filter hook input priority 0; meta mark 1 drop; tcp dport {port} drop; }}
}}
"""
PRINT_SPANS = """
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export

provider = TracerProvider()
provider.add_span_processor(export.BatchSpanProcessor(export.ConsoleSpanExporter()))
trace.set_tracer_provider(provider)
"""


def replaced(text, old, new):
    assert old in text
    return text.replace(old, new)


class Bank:
    def __init__(self, directory, engine, stack):
        self.directory = directory
        self.stack = stack
        self.addresses = dict(zip("abc", free_addresses(3), strict=True))
        self.nodes = {}
        self.has_tls = False
        #: The words before each command, and before a node's command.
        self.namespace = []
        self.tracer = []
        generate(Path(shutil.copy(BANK / "bank.proto", directory)), directory)
        self.program = self.with_free_ports("bank.py")
        self.configure(f"engine={engine!r}")

    def with_free_ports(self, name):
        addresses = list(self.addresses.values())
        return re.sub(r"127\.0\.0\.1:700(\d)", lambda found: addresses[int(found[1]) - 1], (BANK / name).read_text())

    def configure(self, setting):
        self.program = replaced(self.program, "members=MEMBERS", f"members=MEMBERS, {setting}")

    def use_tls(self):
        self.has_tls = True
        self.configure("tls=f'certs/{name}'")
        self.program = replaced(self.program, "Bank(node))", "Bank(node), role='guest')")
        for words in ("ca", "node a", "node b", "node c", "client shop --role guest", "client root --role admin"):
            done = run_here("cert", *words.split(), "--dir", self.directory / "certs")
            assert done.code == 0, done.err

    def use_opentelemetry(self):
        """Each node then prints its spans."""
        self.program = PRINT_SPANS + self.program
        self.tracer = [SCRIPTS / "opentelemetry-instrument"]

    def use_own_network(self):
        script = "ip link set lo up && echo ready && exec cat"
        holder = self.run("unshare", "--net", "sh", "-c", script, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout.readline() == "ready\n"
        self.namespace = ["nsenter", "--net", f"--target={holder.pid}"]

    def start(self):
        (self.directory / "bank.py").write_text(self.program)
        for name in self.addresses:
            self.start_node(name)

    def start_node(self, name):
        # The firewall knows a node's outgoing connections by its group, whose number is the node's port.
        group = self.port(name) if self.namespace else None
        with self.output(name).open("a") as output:
            self.nodes[name] = self.run(*self.tracer, sys.executable, "bank.py", name, stdout=output, group=group)

    def port(self, name):
        return int(self.addresses[name].rpartition(":")[2])

    def output(self, name):
        return self.directory / f"{name}.out"

    def run(self, *words, **options):
        process = subprocess.Popen([*self.namespace, *words], cwd=self.directory, env=ENVIRONMENT, text=True, **options)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def teller_with(self, loop):
        """The command of the guide's teller, with ``loop`` in place of its own."""
        teller, own_loop, _ = self.with_free_ports("teller.py").partition("with grpc.insecure_channel")
        assert own_loop
        return [sys.executable, "-c", teller + loop]

    def leader(self):
        def find():
            return next((name for name in self.addresses if self.admin(name, "verify_leader")), None)

        return until(find, "a node leads")

    def admin(self, name, command):
        words = [self.addresses[name], command]
        if self.has_tls:
            words = ["--tls", self.directory / "certs" / "root", *words]
        if self.namespace:
            return self.run(SCRIPTS / "raftadmin", *words).wait() == 0
        return run_here("raftadmin", *words).code == 0

    def kill_the_leader(self):
        name = self.leader()
        self.nodes[name].kill()
        self.nodes[name].wait()
        self.start_node(name)

    def transfer_leadership(self):
        until(lambda: self.admin(self.leader(), "leadership_transfer"), "the leadership moves")

    @contextmanager
    def frozen(self, name):
        # On HashiCorp Raft, a node has a second process.
        node = psutil.Process(self.nodes[name].pid)
        with ExitStack() as thaw:
            for process in (node, *node.children()):
                process.suspend()
                thaw.callback(process.resume)
            yield

    @contextmanager
    def cut_off(self, name):
        assert self.namespace, "the firewall of this computer must not change"
        assert self.run("nft", DROP.format(port=self.port(name))).wait() == 0
        yield
        assert self.run("nft", "delete table inet cut").wait() == 0
