"""The services of a Compose file as processes of this machine, with directories for their volumes."""

import os
import shlex
import shutil
import subprocess
from contextlib import ExitStack

import yaml
from tests.integration.conftest import COMMAND, ENVIRONMENT

from matchengine.cluster.processes import free_addresses
from waiting import TIMEOUT_S, until

NODES = ("node1", "node2", "node3")
#: Names and ports of services, as other services reach them.
PLACES = (*(f"{node}:50051" for node in NODES), "0.0.0.0:8080")
METRICS = "0.0.0.0:9101"
#: Passes each call on to the test, which answers with the exit code.
DOCKER = 'docker() { local code; echo "$*"; read -r code; return "$code"; }\n'


def read_compose_file(checkout):
    return yaml.safe_load((checkout / "ops/compose.yaml").read_text())


class Services(ExitStack):
    """The file and the program are those of ``checkout``.  All processes end with the block."""

    def __init__(self, directory, checkout):
        super().__init__()
        self.directory = directory
        self.checkout = checkout
        #: The checkout from which the image was built.
        self.image = checkout
        self.running = {}
        # Sorted like the names, because the first address of the list founds the cluster.
        self._addresses = dict(zip(PLACES, sorted(free_addresses(len(PLACES))), strict=True))
        self.program = directory / "bin" / "matchengine"
        self.program.parent.mkdir()
        self.program.write_text(f'#!/bin/sh\nexec {shlex.join(COMMAND)} "$@"\n')
        self.program.chmod(0o755)
        (directory / "certs").mkdir()

    def definition(self, name):
        return read_compose_file(self.checkout)["services"][name]

    def data_of(self, name):
        """The directory of the volume that the service has at /data, which is the image's working directory."""
        mounts = (mount.split(":") for mount in self.definition(name)["volumes"])
        volume = next((source for source, target, *_ in mounts if target == "/data"), f"unnamed-{name}")
        directory = self.directory / "volumes" / volume
        directory.mkdir(parents=True, exist_ok=True)
        return directory

    def local(self, name, word):
        """A word of the service's command, with the addresses and paths of this machine."""
        if word == METRICS:
            return free_addresses(1)[0]
        if word.startswith("/data"):
            return f"{self.data_of(name)}{word.removeprefix('/data')}"
        if word.startswith("/certs"):
            return f"{self.directory}{word}"
        for place, address in self._addresses.items():
            word = word.replace(place, address)
        return word

    def log_of(self, name):
        return (self.directory / f"{name}.log").read_text()

    def run(self, name, command=None):
        """Start the service's own command, or another one with the service's volumes and variables."""
        service = self.definition(name)
        if command is None:
            command = [*service.get("entrypoint", ["matchengine"]), *service["command"]]
        variables = {key: self.local(name, value) for key, value in service.get("environment", {}).items()}
        variables["PATH"] = f"{self.program.parent}:{os.environ['PATH']}"
        variables["PYTHONPATH"] = str(self.image / "src")
        with (self.directory / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                [self.local(name, word) for word in command],
                cwd=self.local(name, service.get("working_dir", "/data")),
                env=ENVIRONMENT | variables,
                stdout=log,
                stderr=log,
            )
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start(self, *names):
        """Start the services that do not run, and replace those that run another image."""
        for name in names:
            if name in self.running and self.running[name][1] != self.image:
                self.stop(name)
            if name not in self.running:
                self.running[name] = (self.run(name), self.image)

    def stop(self, *names):
        for name in names:
            process, _ = self.running.pop(name)
            process.terminate()
            assert process.wait(TIMEOUT_S) == 0, self.log_of(name)

    def up(self):
        assert self.run("certificates").wait() == 0, self.log_of("certificates")
        self.start(*NODES, "web")
        # Docker restarts this service until it succeeds.
        until(lambda: self.run("setup").wait() == 0, "the service setup succeeds")

    def follow(self, script):
        """Run commands of the guide in a shell, and do what they ask of Docker."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        environment = os.environ | {"COMPOSE_PROJECT_NAME": ""}
        with subprocess.Popen(["bash", "-ec", DOCKER + script], env=environment, **pipes) as shell:
            try:
                for call in shell.stdout:
                    print(self._docker(call), file=shell.stdin, flush=True)
            except BaseException:
                shell.kill()
                raise
        assert shell.returncode == 0, script

    def _docker(self, call):
        """Returns the exit code."""
        match call.removeprefix("compose --file ops/compose.yaml ").split():
            case ["build"]:
                self.image = self.checkout
            case ["up", "--detach"]:
                self.up()
            case ["up", "--detach", "--no-deps", name]:
                self.start(name)
            case ["rm", "--stop", "--force", name]:
                self.stop(name)
            case ["exec", name, *command]:
                return self.run(name, command).wait()
            case ["run", "--rm", "--no-deps", "--entrypoint", program, name, *words]:
                return self.run(name, [program, *words]).wait()
            case ["volume", "rm", volume]:
                project = read_compose_file(self.checkout)["name"]
                shutil.rmtree(self.directory / "volumes" / volume.removeprefix(f"{project}_"))
            case _:
                raise AssertionError(f"the test cannot stand in for: docker {call}")
        return 0
