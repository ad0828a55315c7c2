"""The units of ``ops`` under systemd, in an emulated computer that loses its power while orders flow.

A failure shows the guest's console, with the logs of the units.
"""

import json
import shutil
import subprocess
from collections import Counter
from contextlib import contextmanager

import pytest
from guest_disk import KERNEL, make_disk
from guest_trader import MAX_ORDERS, UNANSWERED, UNITS, Order

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]

QEMU = "qemu-system-x86_64"
#: For each cut, the least number of acknowledged orders since the boot.
CUTS = (100, 10, 50)
KERNEL_OPTIONS = (
    "root=/dev/nvme0n1 rootwait rw panic=-1",
    "console=ttyS0 quiet systemd.journald.forward_to_console",
    # Nobody logs in.
    "systemd.mask=getty.target",
    # On a busy machine, the emulated timer is too late for the kernel's check.
    "no_timer_check",
)


class Guest:
    """A running computer, whose second serial port has the reports of guest_trader.py."""

    def __init__(self, qemu):
        self.qemu = qemu

    def next_report(self):
        line = self.qemu.stdout.readline()
        assert line, "the guest has stopped"
        return json.loads(line)

    def cut_power(self):
        """Return the unread reports that have left the guest whole."""
        self.qemu.kill()
        return [json.loads(line) for line in self.qemu.stdout if line.endswith(b"\n")]


class Orders:
    """What the trader has reported over all boots: its responses, and by name the orders that have none."""

    def __init__(self):
        self.acknowledged = []
        self.unanswered = {}

    def note(self, report):
        if "sent" in report:
            order = Order(*report["sent"])
            self.unanswered[order.name] = order
        else:
            del self.unanswered[report["clientOrderId"]]
            self.acknowledged.append(report)


@contextmanager
def boot(disk, unanswered=()):
    options = [*KERNEL_OPTIONS, *(UNANSWERED + ",".join(order) for order in unanswered)]
    console = disk.with_name("console.txt")
    command = [
        *(QEMU, "-accel", "tcg", "-m", "1G", "-nodefaults", "-no-reboot", "-display", "none", "-nic", "none"),
        *("-kernel", KERNEL, "-append", " ".join(options)),
        *("-drive", f"id=disk,file={disk},format=raw,if=none", "-device", "nvme,drive=disk,serial=disk"),
        *("-serial", f"file:{console}", "-serial", "stdio"),
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as qemu:
        try:
            yield Guest(qemu)
        finally:
            qemu.kill()
            print(console.read_text(errors="replace"))


@pytest.fixture
def disk(tmp_path, namespaces):
    if not (KERNEL.exists() and shutil.which(QEMU)):
        pytest.skip("the guest is not installed: tests/install.sh guest installs it")
    return make_disk(tmp_path)


def identities(orders):
    return sorted((order["orderId"], order["clientOrderId"], order["side"], order["price"]) for order in orders)


def fills_of(acknowledged):
    """An order that was found by a query has no list of fills."""
    return {(order["orderId"], fill["tradeId"]) for order in acknowledged for fill in order.get("fills", ())}


def repeated(values):
    return [value for value, count in Counter(values).items() if count > 1]


def check(venue, acknowledged):
    """Each acknowledged order and fill is there once.  An order that was in flight at a cut may be there as well."""
    assert venue["units"] == {unit: {"ActiveState": "active", "NRestarts": "0"} for unit in UNITS}

    orders = venue["orders"]
    lost = set(identities(acknowledged)) - set(identities(orders))
    assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged orders are lost"
    assert repeated(order["clientOrderId"] for order in orders) == []
    assert repeated(order["orderId"] for order in orders) == []

    assert fills_of(acknowledged) <= {(fill["orderId"], fill["id"]) for fill in venue["fills"]}
    # An order is for one lot, so it has one fill or is in the book.
    filled = [fill["orderId"] for fill in venue["fills"]]
    assert repeated(filled) == []
    assert identities(venue["open_orders"]) == identities(order for order in orders if order["orderId"] not in filled)


def test_no_acknowledged_order_is_lost_or_doubled(disk):
    orders = Orders()
    for count in CUTS:
        before = len(orders.acknowledged)
        resent = set(orders.unanswered)
        with boot(disk, orders.unanswered.values()) as guest:
            check(guest.next_report(), orders.acknowledged)
            while len(orders.acknowledged) < before + count or resent & orders.unanswered.keys():
                orders.note(guest.next_report())
            for report in guest.cut_power():
                orders.note(report)
        assert len(orders.acknowledged) < before + MAX_ORDERS, "the flow has ended before the cut"
    assert fills_of(orders.acknowledged)
    with boot(disk) as guest:
        check(guest.next_report(), orders.acknowledged)
