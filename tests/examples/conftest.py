"""The examples: loaded as modules, and as processes of their own."""

import contextlib
import importlib.util
import itertools
import subprocess
import sys

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from words_cluster import CALL_S, ENVIRONMENT, ROOT, WordsNode, until

from command_line import run_here
from matchengine.wire.example_pb2 import GetWordsRequest
from tiers import nightly

MAX_ATTEMPTS = 5


class ExampleNode(WordsNode):
    """``examples/words.py`` itself, with the original's flags; its kind is its backend."""

    def command(self):
        self.data_dir.mkdir(exist_ok=True)
        flags = [f"--raft_id={self.id}", f"--address={self.address}", "--raft_data_dir", self.directory]
        return [sys.executable, ROOT / "examples" / "words.py", *flags, "--engine", self.kind]

    def read(self):
        """Asks again while nobody leads."""
        return until(lambda: self.example.GetWords(GetWordsRequest(), timeout=CALL_S), f"{self.id} reads")

    def serves(self, service):
        with contextlib.suppress(grpc.RpcError):
            answer = HealthStub(self.channel).Check(HealthCheckRequest(service=service), timeout=CALL_S)
            return answer.status == HealthCheckResponse.SERVING
        return False


#: Engines of the three nodes.
CLUSTERS = {
    "matchengine": ("matchengine",) * 3,
    "hashicorp": ("hashicorp",) * 3,
    "mixed": ("matchengine", "hashicorp", "hashicorp"),
}


@pytest.fixture(params=["mixed", *nightly(["matchengine", "hashicorp"])])
def words_nodes(tmp_path, request):
    """Three nodes that run; the first has founded a cluster, which the others are yet to join."""
    engines = CLUSTERS[request.param]
    if "hashicorp" in engines:
        request.getfixturevalue("go_programs")
    nodes = [ExampleNode(engine, f"node{name}", tmp_path, {}) for name, engine in zip("ABC", engines, strict=True)]
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.callback(node.close)
            node.start(bootstrap=node is nodes[0])
        until(lambda: all(node.serves("") for node in nodes) and nodes[0].serves("Example"), "the nodes are healthy")
        yield nodes


@pytest.fixture
def raftadmin():
    """Runs one ``raftadmin`` command, which must succeed; again where a busy machine has lost its leader meanwhile."""

    def run(*arguments):
        for attempt in itertools.count():
            done = run_here("raftadmin", *arguments)
            if done.code == 0:
                return
            assert attempt < MAX_ATTEMPTS, done.err
            assert "leader" in done.err, done.err

    return run


@pytest.fixture
def start_hammer():
    """Starts ``examples/hammer.py`` on a target."""
    running = []

    def hammer(target, *more):
        command = [sys.executable, ROOT / "examples" / "hammer.py", "--addresses", target, *more]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        running.append(subprocess.Popen(command, env=ENVIRONMENT, text=True, **pipes))
        return running[-1]

    yield hammer
    for process in running:
        process.kill()
        process.communicate()


@pytest.fixture(scope="session")
def words_module():
    """``examples/words.py`` as a module."""
    spec = importlib.util.spec_from_file_location("words", ROOT / "examples" / "words.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
