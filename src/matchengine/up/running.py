"""A running venue: starts its processes, applies its file, lets its orders flow, and stops it all.

Rules of this file.  Every step of the start can be repeated, so the start after an interrupted one needs no repair.
Every child stops when its standard input ends, so none outlives this process.
"""

import asyncio
import contextlib
import re
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from signal import SIGINT
from typing import Final

from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import PROGRAM, ChildProcess
from matchengine.errors import ClusterError, RefusedError
from matchengine.replication.config import NodeConfig
from matchengine.up.declared import DeclaredVenue
from matchengine.up.directory import VenueAddresses, locked, settle_addresses
from matchengine.up.flows.clock import stored_time_ns
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.venue_file.model import VenueFile
from matchengine.util import system
from matchengine.util.addresses import parse_address

#: A child that was killed stays down for up to this time.
_WATCH_S: Final = 1.0
#: For a child to stop by itself.
_STOP_S: Final = 10.0
_POLL_S: Final = 0.02
#: How a shell reports Ctrl-C.  A command has this exit code if it is stopped while it starts.
_INTERRUPTED: Final = 128 + SIGINT
#: The complaint of a command, or the last line of a traceback.
_ERROR_LINE: Final = re.compile(r"matchengine: |[\w.]+Error\b")


@contextlib.asynccontextmanager
async def open_venue(file: VenueFile, on_event: OnEvent = lambda _: None) -> AsyncIterator[RunningVenue]:
    """Run a venue while the block runs; signals are left to the caller.

    RefusedError if its directory is in use, and ClusterError if a process cannot start.
    """
    async with locked(file, on_event) as lock:
        if stored_time_ns(file.up.directory) > time.time_ns():
            raise RefusedError(
                f"{file.up.directory}: a test venue has moved the market's time there into the future; "
                "add test = true to [venue] again, or remove that directory"
            )
        venue = RunningVenue(file, settle_addresses(file, on_event), on_event)
        try:
            await venue.start(lock)
            yield venue
        finally:
            await venue.stop()


class RunningVenue(DeclaredVenue):
    """What :func:`open_venue` gives.  :meth:`wait` raises ClusterError for a child that has ended with an error."""

    def __init__(self, file: VenueFile, addresses: VenueAddresses, on_event: OnEvent) -> None:
        super().__init__(file, addresses, on_event)
        self.cluster = LocalCluster(
            len(addresses.nodes),
            self.directory,
            file.up.engine,
            addresses=addresses.nodes,
            options=file.up.node_options,
        )
        self._gateways = dict(self._new_gateways())
        self.children = [*self.cluster.nodes, *self._gateways.values()]

    # --- start -----------------------------------------------------------------------------

    def _new_gateways(self) -> Iterator[tuple[str, ChildProcess]]:
        """With their addresses."""
        up = self.file.up
        web = {"keys": up.keys, "https": up.https, "ranking": up.ranking, "ranking-asset": up.ranking_asset}
        web["max-client-weight"] = str(up.max_client_weight)
        web["max-client-connections"] = str(up.max_client_connections)
        web["mark-directory"] = self.directory
        web["strict"] = self.file.path if up.strict else None
        for name, address, own in (("web", self.web, web), ("fix", self.fix, {"config": self.file.path})):
            if address:
                options = {"listen": address, "addresses": ",".join(self.cluster.addresses), **own}
                command = [*PROGRAM, name, *(f"--{option}={value}" for option, value in options.items() if value)]
                # Without a certificate for the nodes, whichever the environment names for another cluster.
                command += ["--tls", "", "--until-eof"]
                if up.insecure:
                    command.append("--insecure")
                if name == "web" and not self._has_private_files:
                    command.append("--keys-of-any-mode")
                yield address, ChildProcess(name, command, self.directory / f"{name}.log")

    async def start(self, lock: int) -> None:
        """Return when everything answers, and the books are filled.  The children hold ``lock``."""
        for child in self.children:
            child.locks = (lock,)
        founder = self.cluster.nodes[0]
        config = NodeConfig(founder.id, founder.address, founder.data_dir, bootstrap=True, engine=founder.engine)
        if not self.cluster.has_history:
            await self._trade_the_past(config, time.time_ns)
        self._on_event(VenueEvent("starting", "starting the nodes and gateways ..."))
        await self.cluster.start()
        for node in self.cluster.nodes:
            await self.cluster.caught_up(node)
        await self._open_market(self.cluster.addresses)
        self._tasks += [asyncio.create_task(flow.run(self.cluster.addresses)) for flow in self._flows.values()]
        for gateway in self._gateways.values():
            gateway.start()
        await self.cluster.until("the gateways listen, and orders flow", self._is_open)
        self._tasks.append(asyncio.create_task(self._watch()))

    async def _is_open(self) -> bool:
        for gateway in self._gateways.values():
            if not gateway.running:
                raise _failure(gateway)
        self.check_tasks()
        has_flow = all(flow.has_begun.is_set() for flow in self._flows.values())
        return has_flow and all([await _listens(address) for address in self._gateways])

    # --- watching and stopping -------------------------------------------------------------

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(_WATCH_S)
            for child in self.children:
                if child.running:
                    continue
                if _has_failed(child):
                    raise _failure(child)
                child.kill()
                child.start()
                text = f"{child.id} was killed, and runs again as process {child.pid}"
                self._on_event(VenueEvent("restarted", text, child.id, child.pid))

    async def stop(self) -> None:
        """The gateways stop before the nodes, so that they can log their clients out."""
        try:
            await self._end_tasks()
            await _ask_to_stop([*self._gateways.values()])
            await _ask_to_stop(self.cluster.nodes)
        finally:
            for gateway in self._gateways.values():
                gateway.kill()
            await self.cluster.stop()


def _has_failed(child: ChildProcess) -> bool:
    """Whether a child has ended with an error of its own, which would come again, and not at somebody's request."""
    code = child.exit_code
    assert code is not None
    if code <= 0 or code == _INTERRUPTED:  # below 0, a signal has ended it
        return False
    # Where the exit code does not tell the two apart, the log does: a command names its error last.
    last_line = child.last_words().rpartition("\n")[2]
    return not system.may_be_killed(code) or bool(_ERROR_LINE.match(last_line))


def _failure(child: ChildProcess) -> ClusterError:
    cause = child.last_words().rpartition("\n")[2].removeprefix("matchengine: ")
    return ClusterError(f"{child.id} has ended with exit code {child.exit_code}: {cause} (its log is {child.log})")


async def _listens(address: str) -> bool:
    try:
        _, writer = await asyncio.open_connection(*parse_address(address))
    except OSError:
        return False
    writer.close()
    return True


async def _ask_to_stop(children: Sequence[ChildProcess]) -> None:
    for child in children:
        child.terminate()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_STOP_S):
            while any(child.running for child in children):  # noqa: ASYNC110 - they are no processes of asyncio
                await asyncio.sleep(_POLL_S)
