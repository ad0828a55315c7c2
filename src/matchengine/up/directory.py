"""The directory of a venue: one ``up`` at a time uses it, and it keeps the addresses from one start to the next."""

import asyncio
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from matchengine.cluster.local import engine_of, node_directories
from matchengine.errors import RefusedError
from matchengine.replication.storage.data_dir import backend_of, is_used
from matchengine.replication.storage.files import OsFileSystem
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.ports import gateway_address, node_addresses, require_usable
from matchengine.up.venue_file.model import UpSettings, VenueFile
from matchengine.util import system
from matchengine.util.decoded_types import prepared
from matchengine.util.durable_files import make_directory, replace_file

_POLL_S: Final = 0.1
OWN_LOCK: Final = "up.lock"
_CHILDREN_LOCK: Final = "children.lock"
_ADDRESSES: Final = "addresses.json"


class VenueAddresses(msgspec.Struct, frozen=True):
    """Each is host:port; a gateway that does not run has ""."""

    nodes: list[str]
    web: str
    fix: str


@asynccontextmanager
async def locked(file: VenueFile, on_event: OnEvent) -> AsyncIterator[int]:
    """Lock the directory of a file; RefusedError if another ``up`` has it.  Yields a second lock, for the children.

    The children of an ``up`` that was killed need a moment to stop.  Until then they hold that second lock.
    """
    make_directory(directory := file.up.directory)
    with (directory / OWN_LOCK).open("ab") as own, (directory / _CHILDREN_LOCK).open("ab") as children:
        if not system.try_lock(own.fileno()):
            remedy = f"stop it, or edit {file.path} and run `matchengine apply {file.path}`"
            raise RefusedError(f"{directory}: another `matchengine up` runs there; {remedy}")
        if not system.try_lock(children.fileno()):
            on_event(VenueEvent("starting", "waiting for the processes of the last start to end ..."))
            while not system.try_lock(children.fileno()):  # noqa: ASYNC110 - a waiting thread could not be cancelled
                await asyncio.sleep(_POLL_S)
        yield children.fileno()


def running_addresses(directory: Path) -> VenueAddresses | None:
    """The addresses of the venue that is running in ``directory``, or None if none is running.

    The file of addresses outlasts its venue, and another venue may have taken those ports since.  So the file counts
    only while the venue's processes hold their lock.
    """
    with suppress(FileNotFoundError), (directory / _CHILDREN_LOCK).open("rb") as children:
        if not system.try_lock(children.fileno()):
            return msgspec.json.decode((directory / _ADDRESSES).read_bytes(), type=prepared(VenueAddresses))
    return None


def running_directory(nodes: Collection[str]) -> Path | None:
    """The directory of the running venue that has one of these nodes, if that is the working directory or in it."""
    for path in Path(_ADDRESSES), *Path().glob(f"*/{_ADDRESSES}"):
        with suppress(OSError):  # as for the venue of another user
            if (running := running_addresses(path.parent)) and set(running.nodes).intersection(nodes):
                return path.parent
    return None


def settle_addresses(file: VenueFile, on_event: OnEvent) -> VenueAddresses:
    """The addresses of this start, with a warning for each usual port that the venue does not have.

    ValueError if the cluster was founded with other nodes, and RefusedError if an address cannot be bound.
    """
    settings = file.up
    path = settings.directory / _ADDRESSES
    before = VenueAddresses([], "", "")
    if node_directories(settings.directory) and path.exists():
        before = msgspec.json.decode(path.read_bytes(), type=prepared(VenueAddresses))
    _check_engine(settings)
    warnings: list[str] = []
    nodes = node_addresses(file, before.nodes, warnings.append)
    web = gateway_address(file, "web", before.web, warnings.append)
    # A drill leaves out the address, and runs no FIX gateway.
    has_fix = bool(file.sessions and settings.fix)
    fix = gateway_address(file, "fix", before.fix, warnings.append) if has_fix else ""
    chosen = VenueAddresses(nodes, web, fix)
    require_usable(settings, nodes, {"web": web, "fix": fix}, is_founded=bool(before.nodes))
    replace_file(path, msgspec.json.encode(chosen))
    for text in warnings:
        on_event(VenueEvent("warning", text))
    return chosen


def _check_engine(settings: UpSettings) -> None:
    for number in range(1, settings.nodes + 1):
        if is_used(data_dir := settings.directory / f"node{number}"):
            engine = backend_of(data_dir, OsFileSystem())
            if engine != engine_of(settings.engine, number):
                raise ValueError(
                    f"venue: engine {settings.engine.value!r} does not fit {data_dir}, which belongs to {engine!r}; "
                    f"give the engine of the first start, or remove {settings.directory}"
                )
