"""One stream with the reports of many accounts, for a gateway and its clients."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Final

import grpc

from matchengine.errors import ForbiddenError
from matchengine.exchange.codec import REPORT_BYTES
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.account_reports import AccountReports, ReportSource
from matchengine.venue.server.node_exchange import engine_of
from matchengine.venue.server.subscribers import QUIET_S, UPDATES_PER_SLICE, Subscribers
from matchengine.venue.server.work_share import WorkShare

#: The client's next requests wait until the node has carried out these.
_REQUESTS: Final = 256
#: Fewer reports of an account are typed in any case: it costs both ends more to describe their instruments.
_LEAST_PACKED: Final = 8


class ManyReportsStream:
    """One such stream.  Everything that is new goes out together, in messages of bounded size.

    Rules of this file.  A client may follow thousands of accounts, and begin or end all of them at the same time.  No
    turn of the event loop does something for each of them.
    """

    def __init__(
        self,
        source: ReportSource,
        subscribers: Subscribers,
        context: grpc.aio.ServicerContext[pb.ManyReportsRequest, pb.ManyReportsResponse],
    ) -> None:
        self._source = source
        self._subscribers = subscribers
        self._context = context
        self._requests = asyncio.Queue[pb.ManyReportsRequest](_REQUESTS)
        #: By the client's numbers, with what has to be done when each ends.
        self._accounts: dict[int, AccountReports] = {}
        self._endings: dict[int, AsyncExitStack] = {}
        #: Numbers of accounts of which the client has heard nothing yet, and of those that may have updates.
        self._new = set[int]()
        self._changed: dict[int, None] = {}
        self._woken = asyncio.Event()
        #: The grants by which all accounts were last checked.
        self._edition = engine_of(source.node).grants.edition
        self._response = pb.ManyReportsResponse()
        #: How much of a message the response fills with its reports, and with the accounts that begin there.
        self._filled = 0.0
        #: Where the work for the response counts, with the bytes of its packed reports.
        self._shares = Counter[WorkShare]()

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
                await self._end(number)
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
            await self._source.node.read_index()
            for request in requests:
                await self._end(request.number)
                if request.HasField("begin"):
                    await self._begin(request.number, request.begin)
                await asyncio.sleep(0)

    async def _begin(self, number: int, request: pb.ReportsRequest) -> None:
        ending = AsyncExitStack()
        try:
            account = await ending.enter_async_context(self._source.begin(request))
        except ForbiddenError as error:
            self._refuse(number, request.trader, error)
            return
        ending.enter_context(self._subscribers.listening_to(account.feed, partial(self._wake, number)))
        self._accounts[number], self._endings[number] = account, ending
        self._new.add(number)
        self._wake(number)

    async def _end(self, number: int) -> None:
        if number in self._accounts:
            del self._accounts[number]
            self._new.discard(number)
            await self._endings.pop(number).aclose()

    def _refuse(self, number: int, trader: str, error: ForbiddenError) -> None:
        """Report that an account is not granted.  That ends the stream, unless it is only one trader of a gateway."""
        if not trader:
            raise error
        self._response.parts.add(number=number, refusal=str(error))
        self._woken.set()

    def _wake(self, number: int) -> bool:
        """Look at an account; returns whether nothing was to be looked at before."""
        was_quiet = not self._changed
        self._changed[number] = None
        self._woken.set()
        return was_quiet

    async def _write(self) -> None:
        while True:
            self._woken.clear()
            await self._send_updates()
            try:
                async with asyncio.timeout(QUIET_S):
                    await self._woken.wait()
            except TimeoutError:
                accounts = list(self._accounts.values())
                await self._subscribers.require_current((each.feed, each.sequence) for each in accounts)
                await self._context.write(pb.ManyReportsResponse())

    async def _send_updates(self) -> None:
        changed, self._changed = self._changed, {}
        edition = engine_of(self._source.node).grants.edition
        if edition is not self._edition:
            # An account without updates may have been revoked.
            self._edition, changed = edition, dict.fromkeys(self._accounts)
        for number in changed:
            account = self._accounts.get(number)
            if account is None:
                continue  # the client does not follow it any more
            try:
                await self._add_account(number, account)
            except ForbiddenError as error:
                if self._accounts.get(number) is account:
                    self._refuse(number, account.trader, error)
                    await self._end(number)
        if self._response.parts:
            await self._send()

    async def _add_account(self, number: int, account: AccountReports) -> None:
        account.require_grant()
        if number in self._new and account.is_known:
            account.stand(self._new_part(number))
            self._filled += 1 / UPDATES_PER_SLICE
        self._new.discard(number)
        if self._filled >= 1:
            await self._send()
        while account.feed.sequence > account.sequence:
            await self._add_updates(number, account)

    async def _add_updates(self, number: int, account: AccountReports) -> None:
        is_packed = account.takes_packed and account.feed.sequence - account.sequence >= _LEAST_PACKED
        async for part in account.updates(partial(self._new_part, number), is_packed=is_packed):
            packed_bytes = sum([len(each.records) for each in part.packed.parts]) if is_packed else 0
            self._shares[account.share] += packed_bytes
            self._filled += len(part.reports) / UPDATES_PER_SLICE
            self._filled += packed_bytes / REPORT_BYTES / self._subscribers.packed_per_slice
            if self._filled >= 1:
                await self._send()

    def _new_part(self, number: int) -> pb.ReportsResponse:
        return self._response.parts.add(number=number).response

    async def _send(self) -> None:
        response, self._response, self._filled = self._response, pb.ManyReportsResponse(), 0.0
        shares, self._shares = self._shares, Counter()
        await self._context.write(response)
        for share, packed_bytes in shares.items():
            if packed_bytes:
                share.count_packed(packed_bytes)
            await share.wait()
