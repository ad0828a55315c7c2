"""One stream with the reports of many accounts, for a gateway and its clients."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

import grpc

from matchengine.errors import ForbiddenError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.account_reports import AccountReports
from matchengine.venue.server.packed_reports import set_packed
from matchengine.venue.server.subscribers import QUIET_S, UPDATES_PER_SLICE, Subscribers
from matchengine.venue.server.work_share import WorkShare

#: The client's next requests wait until the node has carried out these.
_REQUESTS: Final = 256
#: Fewer reports of an account are typed, unless they are full ones: older clients pay more for their instruments.
_LEAST_PACKED: Final = 8


class ManyReportsStream:
    """One such stream.  Everything that is new goes out together, in messages of bounded size.

    Rules of this file.  A client may follow thousands of accounts, and begin or end all of them at the same time.  No
    turn of the event loop does something for each of them.
    """

    def __init__(
        self,
        subscribers: Subscribers,
        context: grpc.aio.ServicerContext[pb.ManyReportsRequest, pb.ManyReportsResponse],
    ) -> None:
        self._subscribers = subscribers
        self._context = context
        self._requests = asyncio.Queue[pb.ManyReportsRequest](_REQUESTS)
        #: By the client's numbers, with what has to be done when each ends.
        self._accounts: dict[int, AccountReports] = {}
        self._endings: dict[int, ExitStack] = {}
        #: Numbers of accounts whose reports the client takes in runs.
        self._in_run: set[int] = set()
        #: Numbers of accounts that may have something to publish.
        self._changed: dict[int, None] = {}
        self._woken = asyncio.Event()
        self._response = pb.ManyReportsResponse()
        #: How much of a message the response fills with its reports, and with the accounts that begin there.
        self._filled = 0.0

    async def run(self) -> None:
        """Serve the client until it ends the stream."""
        try:
            async with asyncio.TaskGroup() as tasks:
                serving = [tasks.create_task(self._write()), tasks.create_task(self._follow())]
                await self._read()
                for task in serving:
                    task.cancel()
        except BaseExceptionGroup as group:
            # The first error has ended the other tasks.
            raise group.exceptions[0] from None
        finally:
            for number in list(self._accounts):
                self._end(number)
                with suppress(asyncio.CancelledError):  # the others have to end as well
                    await asyncio.sleep(0)

    async def _read(self) -> None:
        while isinstance(request := await self._context.read(), pb.ManyReportsRequest):
            await self._requests.put(request)

    async def _follow(self) -> None:
        """Do what the client asks for."""
        while True:
            requests = [await self._requests.get()]
            while not self._requests.empty():
                requests.append(self._requests.get_nowait())
            await self._subscribers.node.read_index()
            for request in requests:
                self._end(request.number)
                if request.HasField("begin"):
                    await self._subscribers.readable()
                    self._begin(request)
                await asyncio.sleep(0)

    def _begin(self, request: pb.ManyReportsRequest) -> None:
        number = request.number
        try:
            account = AccountReports(self._subscribers, request.begin, _LEAST_PACKED)
        except ForbiddenError as error:
            self._refuse(number, request.begin.trader, error)
            return
        ending = ExitStack()
        ending.enter_context(self._subscribers.counted())
        ending.enter_context(self._subscribers.listening_to(account.feed, partial(self._wake, number)))
        if request.in_run:
            self._in_run.add(number)
        self._accounts[number], self._endings[number] = account, ending
        self._wake(number)

    def _end(self, number: int) -> None:
        if number in self._accounts:
            del self._accounts[number]
            self._in_run.discard(number)
            self._endings.pop(number).close()

    def _refuse(self, number: int, trader: str, error: ForbiddenError) -> None:
        """Report that an account is not granted.  That ends the stream, unless it is only one trader of a gateway."""
        if not trader:
            raise error
        self._response.parts.add(number=number, refusal=str(error))
        self._woken.set()

    def _wake(self, number: int) -> bool:
        """See :data:`FeedListener`.  Traders wait for these reports, and all of a commit share one message anyway."""
        self._changed[number] = None
        self._woken.set()
        return False

    async def _write(self) -> None:
        while True:
            self._woken.clear()
            await self._send_updates()
            try:
                async with asyncio.timeout(QUIET_S):
                    await self._woken.wait()
            except TimeoutError:
                accounts = list(self._accounts.values())
                await self._subscribers.require_current([(each.feed, each.sequence) for each in accounts])
                await self._context.write(pb.ManyReportsResponse())

    async def _send_updates(self) -> None:
        """Send the news of the accounts whose traders wait for it, and then a slice of one that is late."""
        changed, self._changed = deque(self._changed), {}
        others, late, share = list[int](), [], self._subscribers.traders_share
        await self._subscribers.readable()
        while changed:
            with share.working():
                response = self._next_run(changed, others)
            if response.numbers:
                await self._subscribers.send(share, self._context.write, response)
            elif changed:
                await asyncio.sleep(0)
                await self._subscribers.readable()
        for place, number in enumerate(others, 1):
            if (account := self._accounts.get(number)) is not None and account.is_late:
                late.append(number)
            else:
                await self._add(number)
            if place % UPDATES_PER_SLICE == 0:
                await asyncio.sleep(0)
                await self._subscribers.readable()
        await self._send(share)
        if late:
            # The others come before it in the next round.
            for number in late[1:]:
                self._wake(number)
            await self._add(late[0])
            await self._send(self._subscribers.share)

    def _next_run(self, changed: deque[int], others: list[int]) -> pb.ManyReportsResponse:
        """Take the first accounts out of ``changed``: their reports go into one run, or their numbers to ``others``."""
        numbers, counts, records, room_bytes = [], [], [], self._subscribers.read_bytes
        for _ in range(min(len(changed), UPDATES_PER_SLICE)):
            number = changed.popleft()
            step = self._accounts[number].take_latest(room_bytes) if number in self._in_run else None
            if step is None:
                others.append(number)
                continue
            numbers.append(number)
            counts.append(step.sequence - step.previous)
            records.append(step.records)
            if self._accounts[number].unread > 0:
                self._wake(number)
            if (room_bytes := room_bytes - len(step.records)) <= 0:
                break
        response = pb.ManyReportsResponse(numbers=numbers, counts=counts)
        set_packed(response.run, b"".join(records), self._subscribers.engine)
        return response

    async def _add(self, number: int) -> None:
        """Add the next slice of an account to the response, and send that if it is full."""
        account = self._accounts.get(number)
        if account is None:
            return  # the client does not follow it any more
        try:
            account.require_grant()
            if account.unread <= 0 and account.has_begun:
                return
            await account.next_responses(partial(self._new_part, number, account))
        except ForbiddenError as error:
            if self._accounts.get(number) is account:
                self._refuse(number, account.trader, error)
                self._end(number)
            return
        self._filled += account.filled
        if account.unread > 0:
            self._wake(number)
        if self._filled >= 1:
            await self._send(account.share)

    def _new_part(self, number: int, account: AccountReports) -> pb.ReportsResponse:
        # The client may have given the number to another account during a read from the disk.
        is_followed = self._accounts.get(number) is account
        return self._response.parts.add(number=number).response if is_followed else pb.ReportsResponse()

    async def _send(self, share: WorkShare) -> None:
        if self._response.parts:
            response, self._response, self._filled = self._response, pb.ManyReportsResponse(), 0.0
            await self._subscribers.send(share, self._context.write, response)
