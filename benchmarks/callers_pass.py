"""A user's machine with the defaults, and callers that share one client of it.

    python callers_pass.py node ADDRESSES NUMBER DIRECTORY BACKEND
    python callers_pass.py client ADDRESSES WARM_UP_S SECONDS

The client prints its rates as JSON.  Earlier releases run this file too, so it uses only names that they have.
"""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import msgspec

from matchengine import Machine, MachineClient, Node, NodeConfig, query
from matchengine.cli.loop import stop_at_eof

_LOADS = {"1 caller": 1, "64 callers": 64, "1,000 callers": 1000}
_KEYS = [f"key-{number}" for number in range(500)]
_VALUE = "v" * 48


class Assign(msgspec.Struct, omit_defaults=True):
    key: str
    text: str
    #: How long the command takes.  It sleeps, so that three nodes leave the cores to their clients.
    work_s: float = 0.0


class Texts(Machine[Assign, int]):
    texts: dict[str, str] = msgspec.field(default_factory=dict)

    def execute(self, command: Assign) -> int:
        if command.work_s:
            time.sleep(command.work_s)
        self.texts[command.key] = command.text
        return len(self.texts)

    @query
    def text_of(self, key: str) -> str:
        return self.texts[key]


async def _write(client: MachineClient, key: str) -> None:
    await client.apply(Assign(key, _VALUE))


async def _read(client: MachineClient, key: str) -> None:
    if (text := await client.query(Texts.text_of, key)) != _VALUE:
        raise RuntimeError(f"a read has returned {text!r}")


async def rate_of(call: Callable[[str], Awaitable[None]], callers: int, seconds: float) -> float:
    """Calls per second, from the start of the first call to the end of the last."""
    began_s = time.perf_counter()

    async def count_calls(first_key: int) -> int:
        calls = 0
        while not calls or time.perf_counter() < began_s + seconds:
            await call(_KEYS[(first_key + calls) % len(_KEYS)])
            calls += 1
        return calls

    counts = await asyncio.gather(*map(count_calls, range(callers)))
    return sum(counts) / (time.perf_counter() - began_s)


async def _run_client(addresses: str, warm_up_s: str, seconds: str) -> None:
    rates = {load: {} for load in _LOADS}
    async with MachineClient(Texts, addresses, timeout_s=60) as client:
        await asyncio.gather(*(_write(client, key) for key in _KEYS))
        for unit, call in (("writes/s", partial(_write, client)), ("reads/s", partial(_read, client))):
            await rate_of(call, 1, float(warm_up_s))
            for load, callers in _LOADS.items():
                rates[load][unit] = await rate_of(call, callers, float(seconds))
    print(json.dumps(rates))


async def _run_node(addresses: str, name: str, directory: str, backend: str) -> None:
    members = {str(number): address for number, address in enumerate(addresses.split(","))}
    config = NodeConfig(name, members[name], Path(directory, name), members=members, engine=backend)
    stop_at_eof()
    await Node(config, Texts()).run()


if __name__ == "__main__":
    role, *arguments = sys.argv[1:]
    asyncio.run({"node": _run_node, "client": _run_client}[role](*arguments))
