"""The disk of a Debian with one node, its web gateway and a trader, set up by the blocks of the deployment guide.

The blocks run in a chroot, because commands are slow under emulation.  They enable the units, which the boot starts.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from page_machines import PATH
from tests.docs.page_blocks import ROOT, blocks_of

#: Where ``tests/install.sh guest`` puts Debian's files and its kernel.
DEBIAN = ROOT / "build/guest/root"
KERNEL = ROOT / "build/guest/vmlinuz"
#: Debian's Python is too old, so the guest gets a copy of this one, in the same place.
PYTHON = Path(sys.executable).resolve()
CHECKOUT = "srv/checkout"
VERSION = {"$(git describe --always)": "today"}
ONE_NODE = {"10.0.0.1:50051,10.0.0.2:50051,10.0.0.3:50051": "127.0.0.1:50051"}

#: Creates the cluster, and the units' directories for its data and for the API key.
START_NODE = """
install -d -m 700 -o matchengine -g matchengine /var/lib/matchengine{,-web}
setpriv --reuid matchengine --regid matchengine --clear-groups \
    matchengine node --config /etc/matchengine/nodeA.toml --bootstrap &
timeout 240 sh -c 'until matchengine cluster status --addresses 127.0.0.1:50051 --tls certs/root; do :; done'
"""
STOP_NODE = "kill $!; wait $!"
TRADER_UNIT = f"""
[Unit]
After=matchengine@nodeA.service matchengine-gateway@web.service nftables.service
# Without the trader, the test would wait in vain for its next report.
SuccessAction=poweroff
FailureAction=poweroff

[Service]
WorkingDirectory=/{CHECKOUT}
Environment=PYTHONPATH=tests/support
ExecStart={PYTHON} -B tests/integration/guest_trader.py
StandardOutput=file:/dev/ttyS1
StandardError=journal

[Install]
WantedBy=multi-user.target
"""


def block_with(words):
    (block,) = (block for block in blocks_of(ROOT / "docs/guides/deployment.md") if words in block.text)
    return block


def without(block, *words):
    """The lines of a block that have none of the words."""
    return "\n".join(line for line in block.text.splitlines() if not any(word in line for word in words))


def copy_checkout(root):
    """Copy the files of the work tree."""
    listed = subprocess.check_output(["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, text=True)
    (root / CHECKOUT).mkdir()
    subprocess.run(["cp", "-a", "--parents", *listed.splitlines(), root / CHECKOUT], cwd=ROOT, check=True)


def install_program(root):
    """Run ``make install`` with this machine's tools and network, into the guest's /opt.  pip writes the bytecode."""
    block = block_with("make install").changed(VERSION | {"web,postgres,kafka,data": "web"})
    prefix, make, *_ = block.text.splitlines()
    python_home = PYTHON.parents[1]
    shutil.copytree(python_home, root / python_home.relative_to("/"), symlinks=True, dirs_exist_ok=True)
    variables = {"PATH": PATH, "PYTHON": str(PYTHON), "PYTHONPATH": "", "MATCHENGINE_COMPILE": "1"}
    (root / "opt/matchengine").mkdir()
    # The overlay gives the mount a place, and hides no compiler that is in this machine's /opt.
    overlay = f"mount -t overlay -o lowerdir={root}/opt:/opt none /opt"
    mount = f"mount --bind {root}/opt/matchengine /opt/matchengine"
    command = ["unshare", "--mount", "bash", "-euc", f"{overlay}\n{mount}\n{prefix}\n{make}"]
    subprocess.run(command, cwd=root / CHECKOUT, env=os.environ | variables, umask=0o022, check=True)


def set_up_services(root):
    (root / "etc/systemd/system/trader.service").write_text(TRADER_UNIT)
    steps = [
        f"cd /{CHECKOUT}",
        without(block_with("make install").changed(VERSION), "make install"),
        block_with("useradd").text,
        without(block_with("cert ca").changed({" nodeB nodeC": ""}), "https", "export"),
        block_with("node=nodeA").changed({"10.0.0.1": "127.0.0.1"}).text,
        "systemctl enable matchengine@nodeA",
        START_NODE,
        block_with("instrument add").changed(ONE_NODE).text,
        without(block_with("/web.env").changed(ONE_NODE | {" --now": "", "10.0.1.2": "127.0.0.1"}), "https", "nginx"),
        f"({block_with('runuser -u matchengine').text}) >key.txt",
        STOP_NODE,
        "systemctl enable trader",
    ]
    isolated = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
    enter = 'ip link set lo up; mount -t proc none proc; exec chroot . bash -euxc "$0"'
    command = [*isolated, "sh", "-ec", enter, "\n".join(steps)]
    subprocess.run(command, cwd=root, env={"PATH": PATH, "SYSTEMD_OFFLINE": "1"}, umask=0o022, check=True)


def make_disk(directory):
    """Return the path of a new image of an ext4 file system."""
    root = directory / "root"
    disk = directory / "disk.img"
    subprocess.run(["cp", "-a", DEBIAN, root], check=True)
    copy_checkout(root)
    install_program(root)
    set_up_services(root)
    subprocess.run(["mkfs.ext4", "-q", "-d", root, disk, "8G"], check=True)
    return disk
