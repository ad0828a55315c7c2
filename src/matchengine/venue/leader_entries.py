"""The entries that a leader writes without a client, in sessions of its own.  The simulator runs this code too."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from itertools import count
from typing import Final, Protocol

from matchengine.errors import BusyError
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.redemptions import HOLDERS_PER_ENTRY
from matchengine.replication.ingress.contracts import IngressNode
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.raft.types import Index
from matchengine.replication.sessions import SessionMachine, SessionStatus, decode_answer
from matchengine.v1.exchange_pb2 import SubmitRequest

PAYOUT_SESSION: Final = "matchengine redemptions"
_TIME_SESSION: Final = "matchengine order endings"


class WritingNode(IngressNode, Protocol):
    """The node that writes."""

    async def wait_applied(self, index: Index) -> Index:
        """Wait until this node has applied ``index`` and its machine may be read; returns the applied index."""
        ...


class LeaderEntries:
    """Writes through ``node``; ``draw_id`` gives ids for sessions.

    After a MatchEngineError, the next turn or the next leader has to try again.
    """

    def __init__(self, node: WritingNode, machine: SessionMachine, draw_id: Callable[[], int]) -> None:
        self._node = node
        self._requests = SessionRequests(node, machine)
        self._draw_id = draw_id

    async def pass_time(self, batches: Iterable[bytes]) -> None:
        """Write batches that extend calendars or let time pass."""
        async with self._session(_TIME_SESSION) as write:
            for batch in batches:
                await write(batch)

    async def pay_out(self, engine: MatchingEngine, holders_per_entry: int = HOLDERS_PER_ENTRY) -> None:
        """Finish all redemptions.  Only one payout is in flight, so other commands wait for at most one."""
        if not engine.unfinished_redemptions():
            return
        async with self._session(PAYOUT_SESSION) as write:
            # It waits until the books may be read: they may be in the middle of another entry.
            await self._node.wait_applied(0)
            while engine.unfinished_redemptions():
                for payout in engine.payouts(holders_per_entry):
                    await write(payout)
                await self._node.wait_applied(0)

    @contextlib.asynccontextmanager
    async def _session(self, name: str) -> AsyncIterator[Callable[[bytes], Awaitable[None]]]:
        """A function that logs a batch, and returns when it is executed.  After an error, the session has to expire."""
        requests = self._requests
        opened = await requests.open(name, self._draw_id)
        if opened.status is not SessionStatus.OK:
            raise BusyError(f"the leader cannot open its session {name!r}: {opened.status.name}")
        sequences = count(1)

        async def write(batch: bytes) -> None:
            sequence = next(sequences)
            numbers = SubmitRequest(session_id=opened.value, sequence=sequence, acknowledged=sequence - 1)
            status = decode_answer((await (await requests.propose(numbers, batch))).result).status
            if status is not SessionStatus.OK:
                raise BusyError(f"the leader has lost its session {name!r}: {status.name}")

        yield write
        await requests.close(opened.value)
