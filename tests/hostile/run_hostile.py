"""Attack a node in every way, and check that it holds: ``make hostile``.

python tests/hostile/run_hostile.py [ATTACK...] [--seconds 10] [--plain] [--engine hashicorp]

Each attack meets a new node.  The attacker has the certificate of an administrator.  It runs with idle priority: it
stands for another machine, so it gets only the processor time that node and client leave.

The node holds if a client that trades beside the attack gets all its answers, its memory stays bounded, a newcomer
trades afterwards, and it stops in order.  Latencies are shown, and have no target.
"""

import argparse
import asyncio
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from attacks import ATTACKS, ON_LARGE_BOOK, SWEEPS, WRONG_CLOCK, Target, fill_book
from trading import attacker, observe

from matchengine.cluster.processes import free_addresses
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client.exchange import BUY, ExchangeClient

COMMAND = (sys.executable, Path(__file__).with_name("skewed_node.py"), "node", "--bootstrap", "--id", "a")
IDLE_PRIORITY = ("chrt", "--idle", "0")
#: ``--memory`` of the node, which a large book fits into, and what may arrive between two polls of it.
MEMORY_MIB, OVERSHOOT_MIB = 512, 256
#: A sweep gets room for its outcome instead, which the node needs whole: for each fill two reports of 88 bytes for the
#: session, and two of 152 and a book update of 40 for the journal.  A second copy of either kind of report is too much.
FILL_BYTES = 520
ROLES = {"a": AccessRole.NODE, "innocent": AccessRole.ADMIN, "attacker": AccessRole.ADMIN}
LINE = "{:36} {:>7} {:>7} {:>11} {:>5}"
TITLES = ("attack", "answers", "p50 ms", "longest ms", "MiB")


def certificates(directory: Path) -> dict[str, str]:
    authority = found_authority(directory, 30)
    return {name: str(authority.issue(Identity(role, name), (), 30)) for name, role in ROLES.items()}


@contextmanager
def running_node(tls: dict[str, str], engine: str) -> Iterator[Target]:
    address, order_entry = free_addresses(2)
    with tempfile.TemporaryDirectory() as directory, open(f"{directory}/log", "w") as errors:
        options = ("--address", address, "--data-dir", f"{directory}/a", "--tls", tls["a"])
        options += ("--memory", str(MEMORY_MIB))
        node = subprocess.Popen([*COMMAND, *options, "--order-entry", order_entry, "--engine", engine], stderr=errors)
        try:
            yield Target(address, node.pid, tls["attacker"], order_entry=order_entry)
        finally:
            node.terminate()
            if node.wait(60):
                sys.exit(f"exit code of the node: {node.returncode}\n{Path(errors.name).read_text()[-2000:]}")


async def withstand(name: str, seconds: float, target: Target, tls: str) -> str:
    """The line of one attack; raises an error unless the node holds."""
    async with (
        attacker(target, [name], seconds, IDLE_PRIORITY) as attack,
        ExchangeClient(target.address, account=1, timeout_s=60, tls=tls) as client,
    ):
        await client.add_instrument("ACME", "0.01", "1")
        async for _ in fill_book(client, target.orders if name in ON_LARGE_BOOK else 0):
            pass
        seen = await observe(client, target, attack(), has_jumping_clock=name == WRONG_CLOCK)
    # The system may have queued thousands of dead connections, and gRPC pauses for a second whenever it runs out of
    # descriptors while it accepts them.
    async with ExchangeClient(target.address, account=2, timeout_s=60, tls=tls) as newcomer:
        (placed,) = await newcomer.new_order("ACME", BUY, "1", price="98", cl_ord_id=1)
    assert placed.exec_type == "0", f"{name}: a newcomer got {placed}"
    allowance_mib = target.orders * FILL_BYTES // 2**20 if name == SWEEPS else OVERSHOOT_MIB
    assert seen.memory_mib < MEMORY_MIB + allowance_mib, f"{name}: the node had {seen.memory_mib} MiB"
    return LINE.format(name, seen.orders, f"{seen.p50_ms:.1f}", f"{seen.worst_ms:.1f}", seen.memory_mib)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("attacks", nargs="*", metavar="ATTACK", help=f"any of: {', '.join(ATTACKS)}")
    parser.add_argument("--seconds", type=float, default=10.0, help="length of each attack")
    parser.add_argument("--plain", action="store_true", help="without certificates")
    parser.add_argument("--engine", default="matchengine", help="the engine of the node")
    arguments = parser.parse_args()
    unknown = set(arguments.attacks) - set(ATTACKS)
    if unknown:
        parser.error(f"there is no attack {unknown.pop()!r}")
    with tempfile.TemporaryDirectory() as directory:
        tls = dict.fromkeys(ROLES, "") if arguments.plain else certificates(Path(directory))
        print(LINE.format(*TITLES))
        for name in arguments.attacks or ATTACKS:
            with running_node(tls, arguments.engine) as target:
                print(asyncio.run(withstand(name, arguments.seconds, target, tls["innocent"])), flush=True)


if __name__ == "__main__":
    main()
