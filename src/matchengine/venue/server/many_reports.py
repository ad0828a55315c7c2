"""One stream with the reports of many accounts, for a gateway and its clients."""

import asyncio
from collections import deque
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NamedTuple

import grpc

from matchengine.errors import BusyError, ForbiddenError
from matchengine.util.work_in_flight import drop_frames
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.account_reports import AccountReports
from matchengine.venue.server.packed_reports import set_packed
from matchengine.venue.server.subscribers import QUIET_S, UPDATES_PER_SLICE, Subscribers

#: The client's next requests wait until the node has carried out these.
_REQUESTS: Final = 256
#: Fewer reports of an account are typed, unless they are full ones: packing them would add their instruments.
_LEAST_PACKED: Final = 8


class _Followed(NamedTuple):
    account: AccountReports
    request: pb.ManyReportsRequest
    #: What has to be done when the client follows the account no longer.
    ending: ExitStack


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
        #: By the client's numbers.
        self._accounts: dict[int, _Followed] = {}
        #: Numbers of accounts that may have something to publish.
        self._changed: dict[int, None] = {}
        self._woken = asyncio.Event()
        #: Refusals that have not been sent yet.
        self._refusals: list[pb.ManyReportsResponse.Part] = []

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
        except asyncio.CancelledError as error:
            drop_frames(error)  # the task group's frame refers to this error again
            raise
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
        ending = ExitStack()
        try:
            account = AccountReports(self._subscribers, request.begin, _LEAST_PACKED)
            ending.enter_context(self._subscribers.counted())
        except (BusyError, ForbiddenError) as error:
            self._refuse(request, error)
            return
        ending.enter_context(self._subscribers.listening_to(account.feed, partial(self._wake, number)))
        self._accounts[number] = _Followed(account, request, ending)
        self._wake(number)

    def _end(self, number: int) -> None:
        if number in self._accounts:
            self._accounts.pop(number).ending.close()

    def _refuse(self, request: pb.ManyReportsRequest, error: BusyError | ForbiddenError) -> None:
        """End the stream, unless the client has asked to go on, or only one trader of a gateway lacks a grant."""
        is_traders_fault = bool(request.begin.trader) and isinstance(error, ForbiddenError)
        if not (request.refuse_alone or is_traders_fault):
            raise error
        number = request.number
        self._end(number)
        self._refusals.append(pb.ManyReportsResponse.Part(number=number, refusal=str(error)))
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
                accounts = [each.account for each in self._accounts.values()]
                await self._subscribers.require_current([(each.feed, each.sequence) for each in accounts])
                await self._context.write(pb.ManyReportsResponse())

    async def _send_updates(self) -> None:
        """Send the news of the accounts whose traders wait for it, and then a slice of one that is late."""
        subscribers, others, late = self._subscribers, list[int](), []
        changed, self._changed = deque(self._changed), {}
        await subscribers.readable()
        while changed or self._refusals:
            with subscribers.traders_share.working():
                response = self._take_latest(changed, others)
            if response.numbers or response.parts:
                await subscribers.send(subscribers.traders_share, self._context.write, response)
            if changed:
                await asyncio.sleep(0)
                await subscribers.readable()
        for number in others:
            if number in self._accounts and self._accounts[number].account.is_late:
                late.append(number)
            else:
                await self._send_slice(number)
        # The others come before it in the next round.
        for number in late[1:]:
            self._wake(number)
        if late:
            await self._send_slice(late[0])

    def _take_latest(self, changed: deque[int], others: list[int]) -> pb.ManyReportsResponse:
        """One message for the first accounts in ``changed``; those that need one of their own go to ``others``."""
        response, run, filled = pb.ManyReportsResponse(), [], 0.0
        while changed and filled < 1:
            number = changed.popleft()
            if number not in self._accounts:
                continue
            account, request, _ = self._accounts[number]
            filled += 1 / UPDATES_PER_SLICE
            try:
                step = account.take_latest()
            except ForbiddenError as error:
                self._refuse(request, error)
                continue
            if step is None:
                if account.unread > 0 or not account.has_begun:
                    others.append(number)
                continue
            if request.in_run:
                response.numbers.append(number)
                response.counts.append(step.sequence - step.previous)
                run.append(step.records)
            else:
                response.parts.add(number=number, response=account.response_with(step))
            filled += len(step.records) / account.max_bytes
            if account.unread > 0:
                self._wake(number)
        if run:
            set_packed(response.run, b"".join(run), self._subscribers.engine)
        response.parts.extend(self._refusals)
        self._refusals.clear()
        return response

    async def _send_slice(self, number: int) -> None:
        """Send the first response of an account, a gap, or reports that are many or on the disk."""
        if (followed := self._accounts.get(number)) is None:
            return
        account = followed.account
        try:
            responses = await account.next_responses()
        except ForbiddenError as error:
            if self._accounts.get(number) is followed:
                self._refuse(followed.request, error)
            return
        if account.unread > 0:
            self._wake(number)
        # The client may have given the number to another account during a read from the disk.
        if responses and self._accounts.get(number) is followed:
            parts = [pb.ManyReportsResponse.Part(number=number, response=each) for each in responses]
            await self._subscribers.send(account.share, self._context.write, pb.ManyReportsResponse(parts=parts))
        await asyncio.sleep(0)
        await self._subscribers.readable()
