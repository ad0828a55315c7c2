"""The directory of a venue: one ``up`` at a time uses it, and it keeps the addresses from one start to the next."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from matchengine.cluster.local import engine_of
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.storage.data_dir import backend_of, is_used
from matchengine.replication.storage.files import OsFileSystem
from matchengine.tools.up.events import OnEvent, VenueEvent
from matchengine.tools.venue_file.model import UpSettings, VenueFile
from matchengine.util import system
from matchengine.util.bind_errors import reserve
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
    """Those of the venue that runs in a directory.  When none does, another venue may have its ports."""
    with suppress(FileNotFoundError), (directory / _CHILDREN_LOCK).open("rb") as children:
        if not system.try_lock(children.fileno()):
            return msgspec.json.decode((directory / _ADDRESSES).read_bytes(), type=VenueAddresses)
    return None


def settle_addresses(file: VenueFile) -> VenueAddresses:
    """The addresses of this start, where port 0 is the port of the last one, or a free one.

    ValueError if the cluster was founded with other nodes, and RefusedError if an address cannot be bound.
    """
    settings = file.up
    path = settings.directory / _ADDRESSES
    before = VenueAddresses([], "", "")
    if (settings.directory / "node1").exists() and path.exists():
        before = msgspec.json.decode(path.read_bytes(), type=VenueAddresses)
    nodes = [f"127.0.0.1:{settings.port + number}" for number in range(settings.nodes)]
    if not settings.port:
        nodes = before.nodes or free_addresses(settings.nodes)
    if before.nodes and (nodes != before.nodes or len(nodes) != settings.nodes):
        raise ValueError(
            f"venue: nodes = {settings.nodes} and port = {settings.port} do not fit the cluster in "
            f"{settings.directory}, which has {', '.join(before.nodes)}; change them back, or remove that directory"
        )
    _check_engine(settings)
    fix = _with_port(settings.fix, before.fix) if file.sessions else ""
    chosen = VenueAddresses(nodes, _with_port(settings.web, before.web), fix)
    fields = {f"venue.port (node{number})": address for number, address in enumerate(nodes, 1)}
    fields |= {"venue.web": chosen.web, "venue.fix": chosen.fix}
    try:
        # Also so that the file is never applied to another cluster that has these ports.
        reserve({field: address for field, address in fields.items() if address}).close()
    except OSError as error:
        text = str(error)
        if before.nodes and text.startswith("venue.port"):  # the members of a cluster are known by their addresses
            text += f" in a new directory: the nodes in {settings.directory} keep the ports of their first start"
        raise RefusedError(text) from None
    replace_file(path, msgspec.json.encode(chosen))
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


def _with_port(address: str, before: str) -> str:
    """Port 0 becomes the port of the last start if that is still free, because bots may have it in their settings."""
    host, _, port = address.rpartition(":")
    if port != "0":
        return address
    if before:
        same = f"{host}:{before.rpartition(':')[2]}"
        with suppress(OSError), reserve({"": same}):
            return same
    return f"{host}:{free_addresses(1)[0].rpartition(':')[2]}"
