"""Machines on one network, for the blocks of a page.

Each has namespaces of its own for network, mounts and processes, and its own /etc, /opt, /usr and /var over those of
this machine, where nothing of it stays.  All share one /opt/matchengine, so that a version is built once.
"""

import os
import shutil
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
BOOT = f"""
mount -t tmpfs -o mode=755 none /run
for directory in /etc /opt /usr /var; do
    mkdir -p /run/upper$directory /run/overlay$directory
    mount -t overlay -o lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/overlay$directory none $directory
done
mount --bind --mkdir ../opt /opt/matchengine
echo '#!{sys.executable} -I' | cat - {Path(__file__).with_name("page_systemctl.py")} >/run/systemctl
install /run/systemctl /usr/local/bin/
"""


class Namespaces:
    """They end, with all their processes, when the input of the first one is closed."""

    def __init__(self, directory, boot):
        self.directory = directory
        command = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-euc"]
        script = f"{boot}\nip link set lo up; echo up; read -r"
        self.first = subprocess.Popen([*command, script], cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.first.stdout.readline() == b"up\n"
        self.files = f"/proc/{self.first.pid}/ns"

    def ip(self, *commands):
        command = ["nsenter", f"--net={self.files}/net", "ip", "-batch", "-"]
        subprocess.run(command, input="\n".join(commands), text=True, check=True)

    def thread(self):
        """An executor whose sockets and processes are in this network."""

        def enter():
            with open(f"{self.files}/net") as network:
                os.setns(network, os.CLONE_NEWNET)

        return ThreadPoolExecutor(1, initializer=enter)

    def end(self):
        with self.first:
            self.first.stdin.close()


class Network(Namespaces):
    """A switch without a way out."""

    def __init__(self, directory):
        super().__init__(directory, "mkdir -m 755 opt; ip link add switch up type bridge")
        self.machines = []
        self.at_end = ExitStack()

    def end(self):
        self.at_end.close()
        super().end()


class Machine(Namespaces):
    """Its commands begin in the directory ``name``, and the logs of its services are in ``units`` there."""

    def __init__(self, network, name, host):
        self.network, self.name, self.host = network, name, host
        self.units = network.directory / name / "units"
        self.units.mkdir(parents=True)
        (self.units / "variables").touch()
        super().__init__(self.units.parent, BOOT)
        network.machines.append(self)
        network.at_end.callback(self.end)
        network.ip(f"link add name {name} up master switch type veth peer name eth0 netns {self.first.pid}")
        # A replacement comes sooner than its neighbours forget the hardware address.
        hardware = f"02:00:{socket.inet_aton(host).hex(':')}"
        self.ip(f"address add {host}/16 dev eth0", f"link set eth0 address {hardware} up")

    def run(self, script, *, exit_code=0, outside=None):
        """What a script prints.  As in one terminal, it has the variables that earlier ones have set.

        With the variables ``outside``, it has the network of this machine instead, from which pip gets packages.
        """
        enter = ["nsenter", f"--mount={self.files}/mnt", f"--pid={self.files}/pid_for_children"]
        if outside is None:
            enter.append(f"--net={self.files}/net")
            keep = "declare -p node host ${!MATCHENGINE_@} >$UNITS/variables 2>/dev/null || true"
            script = f". $UNITS/variables\n{script}\n{keep}"
        done = subprocess.run(
            [*enter, "bash", "-euc", f"cd {self.directory}; umask 022\n{script}"],
            env={"PATH": PATH, "UNITS": str(self.units)} if outside is None else os.environ | outside,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == exit_code, f"{self.name}: {script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def copy_from(self, other, *directories):
        for name in directories:
            shutil.copytree(other.directory / name, self.directory / name)

    def exits(self):
        """The exit codes of services that have ended."""
        return {path.stem: path.read_text() for path in self.units.glob("*.exit")}

    def vanish(self):
        """As in a power failure: no connection is closed."""
        self.network.ip(f"link set dev {self.name} down")
        self.end()
