"""The stream of a session over gRPC."""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import grpc

from matchengine.replication.client.contracts import CallFailure, SliceBounds
from matchengine.replication.client.nodes.grpc_calls import Calls, failure
from matchengine.replication.transport.bundles import BundledStream, BundleError
from matchengine.util.work_in_flight import abandon

if TYPE_CHECKING:
    from matchengine.replication.client.commands.command_queue import NumberedCommand
    from matchengine.replication.client.commands.session import ClientSession
    from matchengine.replication.client.commands.tickets import Ticket


#: What a write to a broken stream raises.  The reader gets the stream's error.
_BROKEN: Final = (grpc.aio.AioRpcError, asyncio.InvalidStateError)


class GrpcStream[C, A]:
    """See :class:`client.contracts.CommandStream`: a task that writes, and one that reads."""

    def __init__(self, session: ClientSession[C, A], calls: Calls, leader: str) -> None:
        self._session = session
        self._call = session.wire.open(calls.channels.get(leader))
        spawn_writer = partial(calls.spawn, expected=_BROKEN)
        self._stream = BundledStream(self._call, spawn_writer, is_client=True)
        self._more = asyncio.Event()
        self._tasks = (spawn_writer(self._write_all()), calls.spawn(self._read_all()))
        session.conversing(on=True)

    def write(self) -> None:
        """Write the commands that are in the queue."""
        self._more.set()

    def cancel(self) -> None:
        """End the stream."""
        self._session.conversing(on=False)
        for task in self._tasks:
            abandon(task)
        self._stream.close()
        self._call.cancel()

    async def _write_all(self) -> None:
        session, commands = self._session, self._session.driver.commands
        while True:
            while (numbered := commands.next_to_write()) is not None:
                await self._stream.write(self._request(numbered))
                if session.watch is not None:
                    session.watch()
            self._more.clear()
            await self._more.wait()

    async def _read_all(self) -> None:
        session, driver = self._session, self._session.driver
        try:
            while (response := await self._stream.read()) is not grpc.aio.EOF:
                self._take(response)
                if session.watch is not None:
                    session.watch()
            driver.failed(self, CallFailure("the stream has ended"))
        except grpc.aio.AioRpcError as error:
            driver.failed(self, failure(error))
        except BundleError as error:
            driver.failed(self, CallFailure(str(error)))

    def _request(self, numbered: NumberedCommand[C, Ticket[A]]) -> Any:
        commands = self._session.driver.commands
        return self._session.wire.request(
            commands.session_id, numbered.sequence, commands.acknowledged, numbered.command, numbered.position
        )

    def _take(self, response: Any) -> None:
        part = None
        if response.more or response.position:
            part = SliceBounds(response.position, self._session.wire.size(response), response.more)
        self._session.driver.take(self, response.sequence, response.status, response, part)
