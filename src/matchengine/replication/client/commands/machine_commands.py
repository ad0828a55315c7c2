"""The commands of concurrent callers travel together, as the ``further`` ones of ``Machine.ApplyStream``.

Rules of this file.  Each command has its own sequence, so after a failover the commands without an answer may be
divided differently, or go singly to an older node.  Commands get their sequences in the order of the calls.  A command
whose caller has given up before that is dropped.  A command with a sequence cannot be taken back, so no more commands
get one than the node's window allows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from math import inf
from sys import maxsize
from typing import Any, Final, TypeAlias

import msgspec

from matchengine.errors import StoppedError
from matchengine.replication.client.batching import Batcher, Call
from matchengine.replication.client.commands.command_queue import NumberedCommand
from matchengine.replication.client.commands.grpc_stream import GrpcStream
from matchengine.replication.client.commands.session import WINDOW, ClientSession, Ticket
from matchengine.replication.ingress.command_batches import MAX_BATCH_COMMANDS
from matchengine.replication.sessions import SESSION_OK
from matchengine.replication.transport.bundles import MAX_REQUEST_BYTES
from matchengine.v1 import machine_pb2 as pb

#: A request with so many bytes of commands still fits into a bundle.
_MAX_BATCH_BYTES: Final = MAX_REQUEST_BYTES - 1024
#: Eight full batches and the rest of the default window stay below the 1,024 answers that a session may hold.
_BATCH_ROOM: Final = 120
#: An entry holds too few commands of this size for a node to pause between them.  So they take more room, and no more
#: of them are in flight than the default window has places.
_LARGE_BYTES: Final = 768
_LARGE_ROOM: Final = _BATCH_ROOM // 8


def _room_for(command: bytes) -> int:
    return 1 if len(command) < _LARGE_BYTES else _LARGE_ROOM


class CommandCall(Call[bytes]):
    """A caller that waits for the answer to ``command``; each slice starts its ``timeout_s`` again."""

    __slots__ = ("_timeout_s", "command", "is_sent")

    def __init__(self, command: bytes, timeout_s: float) -> None:
        super().__init__(timeout_s, _room_for(command))
        self.command = command
        self.is_sent = False
        self._timeout_s = timeout_s

    def begin(self) -> Ticket[bytes]:
        """The ticket with which the command enters the session's queue now."""
        self.is_sent = True
        return Ticket(self.future, self._heard, keeps=True)

    def _heard(self, response: pb.ApplyResponse) -> None:
        if response.more:
            self.deadline_s = self.future.get_loop().time() + self._timeout_s


class _Submission(Call[None]):
    """A caller that waits only until ``command`` is queued with its ``ticket``."""

    __slots__ = ("_ticket", "command")

    def __init__(self, command: bytes, ticket: Ticket[bytes], timeout_s: float) -> None:
        super().__init__(timeout_s, _room_for(command))
        self.command = command
        self._ticket = ticket

    def begin(self) -> Ticket[bytes]:
        """See :meth:`CommandCall.begin`."""
        self.succeed(None)
        return self._ticket


_Caller: TypeAlias = CommandCall | _Submission


class BatchedCommands:
    """Passes commands to ``session`` in batches; a ``window`` below the default also limits their size."""

    def __init__(self, session: ClientSession[bytes, bytes], window: int) -> None:
        self._session = session
        max_room = window if window < WINDOW else _BATCH_ROOM
        self._batcher = Batcher[_Caller](
            self._send,
            max_room=max_room,
            max_in_flight=window,
            max_calls=lambda: session.driver.commands.window or maxsize,
        )

    @property
    def has_waiting(self) -> bool:
        """Whether a command that went straight to the session would overtake others."""
        return self._batcher.has_waiting

    def add(self, command: bytes, timeout_s: float) -> CommandCall:
        """Queue a valid command; the future of the call gets its answer."""
        call = CommandCall(command, timeout_s)
        self._batcher.add(call)
        return call

    async def submit(
        self, command: bytes, heard: Callable[[Any], None] | None, *, keeps: bool, timeout_s: float | None
    ) -> asyncio.Future[bytes]:
        """See :meth:`ClientSession.submit`; the command does not overtake those that wait for a batch."""
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        submission = _Submission(command, Ticket(answer, heard, keeps=keeps), inf if timeout_s is None else timeout_s)
        self._batcher.add(submission)
        await submission.future
        return answer

    async def close(self) -> None:
        """Fail all callers with StoppedError."""
        await self._batcher.stop(StoppedError("the client was closed"))

    async def _send(self, callers: list[_Caller]) -> Sequence[_Caller]:
        await self._session.submit_batch(
            lambda: [(caller.command, caller.begin()) for caller in callers if not caller.future.done()]
        )
        return ()


class _FurtherResponse(msgspec.Struct, gc=False):
    """What a client reads of an ``ApplyResponse``, which takes far longer to make."""

    answer: bytes
    more: bool = False


class BatchingStream(GrpcStream[bytes, bytes]):
    """Writes the commands that wait as one request, once the node has said that it takes such requests."""

    _takes_further = False

    def _request(self, numbered: NumberedCommand[bytes, Ticket[bytes]]) -> pb.ApplyRequest:
        request: pb.ApplyRequest = super()._request(numbered)
        if self._takes_further:
            room = _MAX_BATCH_BYTES - len(numbered.command)
            request.further.extend(self._session.driver.commands.further_to_write(MAX_BATCH_COMMANDS - 1, room))
        else:
            request.takes_further = True
        return request

    def _take(self, response: pb.ApplyResponse) -> None:
        self._takes_further |= response.takes_further
        self._session.driver.commands.window = response.window
        super()._take(response)
        for sequence, answer in enumerate(response.further, response.sequence + 1):
            self._session.driver.take(self, sequence, SESSION_OK, _FurtherResponse(answer))
