"""Attack a node in every way, and print what a client that trades beside it notices: ``make hostile``.

python tests/hostile/run_hostile.py [ATTACK...] [--seconds 10] [--plain] [--engine hashicorp]

Each attack meets a new node.  The attacker has the certificate of an administrator.  It runs with idle priority: it
stands for another machine, so it gets only the processor time that node and client leave.  The node holds floods
back by their address, so the newcomer has another one.
"""

from __future__ import annotations

import argparse
import asyncio
import math
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from pathlib import Path

from attacks import ATTACKS, ON_LARGE_BOOK, Target, fill_book
from trading import attacker, observe

from matchengine.cluster.processes import free_addresses
from matchengine.errors import MatchEngineError
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client.exchange import BUY, ExchangeClient

COMMAND = (sys.executable, Path(__file__).with_name("skewed_node.py"), "node", "--bootstrap", "--id", "a")
IDLE_PRIORITY = ("chrt", "--idle", "0")
OTHER_HOST = "127.0.0.2"
ROLES = {"a": AccessRole.NODE, "innocent": AccessRole.ADMIN, "attacker": AccessRole.ADMIN}
LINE = "{:34} {:>6} {:>6} {:>7} {:>7} {:>6} {:>7} {:>8} {:>10}"
TITLES = ("attack (times in ms)", "orders", "p50", "p99", "before", "ratio", "worst", "newcomer", "MiB")


def certificates(directory: Path) -> dict[str, str]:
    authority = found_authority(directory, 30)
    return {name: str(authority.issue(Identity(role, name), (), 30)) for name, role in ROLES.items()}


@contextmanager
def running_node(tls: dict[str, str], engine: str) -> Iterator[Target]:
    address, order_entry = free_addresses(2)
    with tempfile.TemporaryDirectory() as directory, open(f"{directory}/log", "w") as errors:
        options = ("--address", address, "--data-dir", f"{directory}/a", "--tls", tls["a"])
        node = subprocess.Popen([*COMMAND, *options, "--order-entry", order_entry, "--engine", engine], stderr=errors)
        try:
            yield Target(address, node.pid, tls["attacker"], order_entry=order_entry)
        finally:
            node.terminate()
            if node.wait(60):
                sys.exit(f"exit code of the node: {node.returncode}\n{Path(errors.name).read_text()[-2000:]}")


@asynccontextmanager
async def from_another_host(address: str) -> AsyncIterator[str]:
    """An address that leads to ``address`` from OTHER_HOST.  A channel of gRPC cannot choose its own end."""
    host, _, port = address.rpartition(":")

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            while data := await reader.read(65536):
                writer.write(data)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, asyncio.CancelledError):
            answers, requests = await asyncio.open_connection(host, int(port), local_addr=(OTHER_HOST, 0))
            await asyncio.gather(copy(reader, requests), copy(answers, writer))

    async with await asyncio.start_server(relay, host) as server:
        yield f"{host}:{server.sockets[0].getsockname()[1]}"


async def newcomer_ms(address: str, tls: str, after_s: float) -> float:
    """How long a client that comes late takes to connect, open a session and place an order; infinite if it fails."""
    await asyncio.sleep(after_s)
    async with from_another_host(address) as relay:
        began = time.perf_counter()
        try:
            async with ExchangeClient(relay, account=2, tls=tls) as client:
                await client.new_order("ACME", BUY, "1", price="98", cl_ord_id=1)
                return 1000 * (time.perf_counter() - began)
        except MatchEngineError:
            return math.inf


async def measure(name: str, seconds: float, target: Target, tls: str) -> str:
    """The line of one attack, which is compared with the time just before it."""
    async with (
        attacker(target, [name], seconds, IDLE_PRIORITY) as attack,
        ExchangeClient(target.address, account=1, timeout_s=60, tls=tls) as client,
    ):
        await client.add_instrument("ACME", "0.01", "1")
        async for _ in fill_book(client, target.orders if name in ON_LARGE_BOOK else 0):
            pass
        before = await observe(client, target, asyncio.sleep(seconds))
        seen, newcomer = await asyncio.gather(
            observe(client, target, attack()), newcomer_ms(target.address, tls, 0.75 * seconds)
        )
    figures = (seen.p50_ms, seen.p99_ms, before.p99_ms, seen.p99_ms / before.p99_ms, seen.worst_ms, newcomer)
    memory = f"{before.memory_mib} > {seen.memory_mib}"
    return LINE.format(name, seen.orders, *(f"{figure:.1f}" for figure in figures), memory)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("attacks", nargs="*", metavar="ATTACK", help=f"any of: {', '.join(ATTACKS)}")
    parser.add_argument("--seconds", type=float, default=10.0, help="length of each attack, and of the time before it")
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
                print(asyncio.run(measure(name, arguments.seconds, target, tls["innocent"])), flush=True)


if __name__ == "__main__":
    main()
