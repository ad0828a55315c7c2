"""Fetches a backup from a running cluster."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import BinaryIO, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.client.admin.operations import Admin
from matchengine.replication.client.admin.probing import known_members
from matchengine.replication.client.nodes.server_role import is_leader

#: How long a node may take for the next part.  Before the first one it copies the state and computes its hash.
_PART_S: Final = 60.0


async def fetch_backup(admin: Admin, addresses: Sequence[str], file: BinaryIO) -> None:
    """Write a backup of the cluster to ``file``.

    It comes from a follower if one can make it, because a node executes nothing while it copies its state.
    """
    first, others = await _begin(admin, await backup_sources(admin, addresses))
    file.write(first)
    async for part in others:
        file.write(part)


async def _begin(admin: Admin, sources: Sequence[str]) -> tuple[bytes, AsyncIterator[bytes]]:
    """The first part and an iterator over the rest, from the first source that works; raises the last one's error."""
    for source in sources[:-1]:
        parts = _parts(admin, source)
        # A follower that has lost the leader refuses, and so does a node that is making another backup.
        with suppress(MatchEngineError):
            return await anext(parts, b""), parts
    parts = _parts(admin, sources[-1])
    return await anext(parts, b""), parts


async def _parts(admin: Admin, source: str) -> AsyncIterator[bytes]:
    parts = aiter(admin.backup(source))
    try:
        while part := await asyncio.wait_for(anext(parts, b""), _PART_S):
            yield part
    except TimeoutError:
        raise MatchEngineError(f"{source} has sent nothing for {_PART_S:.0f} s") from None


async def backup_sources(admin: Admin, addresses: Sequence[str]) -> list[str]:
    """An address of each member that answers: followers first, beginning with the most up to date."""
    members = await known_members(admin, addresses)
    # The given addresses come first: through a tunnel or a published port, the announced ones lead elsewhere.
    everyone = [*dict.fromkeys((*addresses, *members))]
    found = await asyncio.gather(*map(admin.try_status, everyone))
    ranks: dict[str, tuple[bool, int, str]] = {}
    for address, status in zip(everyone, found, strict=True):
        if status is None:
            continue
        is_outsider = bool(members) and status.id not in members.values()
        if not is_outsider:
            ranks.setdefault(status.id, (is_leader(status), -status.applied_index, address))
    if not ranks:
        raise MatchEngineError(f"there is no answer from {', '.join(members or addresses)}")
    return [address for *_, address in sorted(ranks.values())]
