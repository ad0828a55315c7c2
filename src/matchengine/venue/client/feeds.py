"""Streams from any node, which go on at another one when theirs is lost."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final, TypeAlias

import grpc

from matchengine.errors import ForbiddenError, HistoryChangedError, NoLeaderError, RefusedError
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.replication.client.cluster_check import confirm_cluster, notice_upgrade
from matchengine.replication.client.grpc_calls import is_silence
from matchengine.replication.client.known_nodes import KnownNodes
from matchengine.replication.client.leader_finder import cancellation_check, no_answer, pause, require_temporary
from matchengine.replication.client.waiting import waiting
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.journal_pb2 import BatchesResponse
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.exchange_reads import ExchangeReads, journal_status, lacks_journal, still_repairing
from matchengine.venue.client.feed_batches import ReportBatch, ReportRun, RunBatch, TradeBatch
from matchengine.venue.client.journal_queries import NoJournalError, no_longer_kept
from matchengine.venue.client.landmarks import NO_LANDMARK, Landmark, has_reports, has_trades

#: Opens a stream (a grpc.aio.UnaryStreamCall) on a stub, which begins after a sequence, or now for None.
StreamOpener: TypeAlias = Callable[[Any, int | None], Any]
#: Whether a node has what a stream has delivered so far; see :mod:`matchengine.venue.client.landmarks`.
HistoryCheck: TypeAlias = Callable[[grpc.aio.Channel], Awaitable[bool | None]]

#: Without updates, nodes send an empty response every few seconds; after this time, a node is taken for lost.
SILENCE_S: Final = 12
#: How often a silent stream that follows the leader looks whether there is another one.
_LOOK_S: Final = 0.25
#: A node that has failed so often in a row does not keep others from reporting a gap.
_GONE: Final = 2


def _no_leader() -> str:
    return ""


def _behind_gap(response: Any) -> int | None:
    """The position from which a node goes on that lacks what was asked for; None if it lacks nothing."""
    if isinstance(response, BatchesResponse):
        return response.index if response.complete_since else None
    return response.sequence if getattr(response, "gap", False) else None


class FeedNodes:
    """The nodes of a cluster, of which any can serve a feed; ``turn`` says with which one to begin."""

    def __init__(self, nodes: KnownNodes, timeout_s: float, turn: int = 1) -> None:
        self._nodes = nodes
        self._channels = nodes.channels
        self._timeout_s = timeout_s
        self._turn = turn - 1

    async def stream(
        self,
        open_stream: StreamOpener,
        after: Callable[[], int | None],
        leader: Callable[[], str] = _no_leader,
        *,
        is_journal: bool = False,
        behind_gap: Callable[[Any], int | None] = _behind_gap,
        has_history: HistoryCheck | None = None,
    ) -> AsyncGenerator[Any]:
        """All responses; whenever the stream ends, another node goes on after the sequence that ``after`` returns.

        With ``leader``, the stream moves to each new leader, and to other nodes only if that one does not serve it.
        Any other stream moves to its non-voter whenever that is current.
        A node's gap counts only if the others have one, too, or do not answer twice in a row; the stream then goes on
        at the one that keeps most, once that repairs no more.  ``behind_gap`` tells a gap in a response.
        ``is_journal`` opens it on the Journal service, at the nodes that have one.  ``has_history`` is asked before
        each connection, and HistoryChangedError is raised if it says no.
        RefusedError if the request is at fault, NoLeaderError if no node answers for ``timeout_s``, and
        WrongClusterError if the nodes are not of the client's cluster.
        """
        loop = asyncio.get_running_loop()
        silent_since = loop.time()
        #: How often nodes have failed since their last response.
        failures = Counter[str]()
        gap: _Gap | None = None
        without_journal = set[str]()
        nodes, route = self._nodes, _Route(self._nodes, leader, self._turn)
        with waiting(nodes.given, self._channels.cluster):
            while True:
                address = route.choose()
                self._turn = route.turn
                channel, call, check_cancelled = self._channels.get(address), None, cancellation_check()
                try:
                    # Before the stream is opened, because the check may need the client's last subscription.
                    await self._require_history(address, has_history)
                    call = open_stream((JournalStub if is_journal else FeedsStub)(channel), after())
                    response = await _next(call, leader, route.followed)
                    is_usable = await confirm_cluster(address, nodes.given, self._channels)
                    while is_usable and response is not grpc.aio.EOF:
                        del failures[address]
                        without_journal.clear()
                        nodes.answered(address)
                        if (start := behind_gap(response)) is not None:
                            if gap is None or gap.behind != after():
                                gap = _Gap(after(), loop.time())
                                failures.clear()  # those nodes may have come back long ago
                            gap.starts[address] = start
                            await nodes.discovered()
                            if any(node not in gap.starts and failures[node] < _GONE for node in nodes.addresses):
                                break
                            if (best := gap.best(address)) != address:
                                route.insist_on(best)
                                break
                            if await self._may_fill(address, response, gap.since):
                                gap = _Gap(gap.behind, gap.since)
                                break
                        yield response
                        silent_since = loop.time()
                        # Not while a gap is open: the stream has to stay with the node that keeps most.
                        if (gap is None or gap.behind != after()) and route.must_leave(address, response):
                            break
                        await notice_upgrade(address, nodes.given, self._channels)
                        response = await _next(call, leader, route.followed)
                except (TimeoutError, grpc.aio.AioRpcError) as error:
                    await self._require_temporary(address, error, without_journal if is_journal else None)
                    failures[address] += 1
                    nodes.failed(address)
                    # A node that hangs takes longer than the time limit, and others may still be well.
                    if loop.time() - silent_since > self._timeout_s and await self._have_all_failed(failures):
                        raise await self._unserved(address, error) from error
                finally:
                    if call is not None:
                        call.cancel()
                check_cancelled()
                await pause()

    async def has_history(self, check: HistoryCheck) -> bool:
        """The result of a check at the first node that can tell; True if none can."""
        reads = ExchangeReads(self._nodes, self._timeout_s)
        return await reads.read_remembered(check, lambda found: found is None, lambda channel: channel) is not False

    async def _have_all_failed(self, failures: Counter[str]) -> bool:
        await self._nodes.discovered()
        return all(failures[node] for node in self._nodes.addresses)

    async def _require_history(self, address: str, has_history: HistoryCheck | None) -> None:
        if has_history is None or await has_history(self._channels.get(address)) is not False:
            return
        # Nodes of older versions also answer calls that are meant for another cluster.
        if await confirm_cluster(address, self._nodes.given, self._channels):
            raise HistoryChangedError(
                f"{address} lacks events that this feed has delivered: the cluster was recovered from a lost majority, "
                "or restored; read the state again, and follow the feed from there"
            )

    async def _may_fill(self, address: str, response: Any, since: float) -> bool:
        """Whether a node may still copy what its response lacks, or has just done so; NoLeaderError after too long."""
        if not (complete_since := getattr(response, "complete_since", 0)):
            return False
        status = await journal_status(JournalStub(self._channels.get(address)))
        if status.is_repairing and asyncio.get_running_loop().time() - since > self._timeout_s:
            raise still_repairing(self._timeout_s)
        return status.is_repairing or (status.is_on_disk and status.complete_since < complete_since)

    async def _require_temporary(self, address: str, error: Exception, without_journal: set[str] | None) -> None:
        """Return if another node may serve the stream.  For one of the journal, note the nodes that have none."""
        if without_journal is not None and lacks_journal(error):
            without_journal.add(address)
            if without_journal.issuperset(self._nodes.addresses):
                raise NoJournalError("a drop copy") from error
        elif isinstance(error, grpc.aio.AioRpcError):
            await require_temporary(error, self._nodes.given, self._channels)

    async def _unserved(self, address: str, error: TimeoutError | grpc.aio.AioRpcError) -> NoLeaderError:
        if isinstance(error, TimeoutError):
            why = f"{address}: it hangs"
        elif is_silence(error):
            why = await no_answer(self._nodes.given, self._channels)
        else:
            why = f"{address}: {'it has no journal' if lacks_journal(error) else error.details()}"
        return NoLeaderError(f"no node could serve the feed within {self._timeout_s:g} s; {why}")


class _Route:
    """The way of one stream from node to node, which goes on behind the voter of ``turn``.

    Each stream has its own, because it has to ask every node before it believes in a gap.
    """

    def __init__(self, nodes: KnownNodes, leader: Callable[[], str], turn: int) -> None:
        self.turn = self._key = turn
        #: The last leader that was chosen.
        self.followed = ""
        self._nodes = nodes
        self._leader = leader
        self._untried = set[str]()
        self._surveys = nodes.surveys

    def choose(self) -> str:
        """A new leader, or else the first node that has not been tried in this round."""
        if self._leader() not in ("", self.followed):
            self.followed = self._leader()
            return self.followed
        self.turn += 1
        order = self._nodes.in_order(self.turn, self._key)
        if self._untried.isdisjoint(order):
            self._untried = set(order)
        address = next(each for each in order if each in self._untried)
        self._untried.remove(address)
        return address

    def insist_on(self, address: str) -> None:
        """Choose this node next."""
        self._untried = {address}

    def must_leave(self, address: str, response: Any) -> bool:
        """Whether the stream goes on elsewhere behind this response."""
        if leader := self._leader():
            return leader != self.followed
        # Once for each survey, and not within an update: a non-voter that is current may still lack what this stream
        # needs next, and the stream has to get on between its attempts.
        if self._surveys == self._nodes.surveys or _is_partial(response):
            return False
        self._surveys = self._nodes.surveys
        self._untried = set(self._nodes.addresses) - {address}
        return self._nodes.has_better(address, self._key)


def _is_partial(response: Any) -> bool:
    """Whether the response ends within an update, which another node would send from its beginning."""
    if isinstance(response, BatchesResponse):
        return bool(response.batches) and response.batches[-1].index > response.index
    return getattr(response, "more", False)


class _Gap:
    """What nodes lack ``behind`` a sequence, known ``since`` a time; ``starts`` has the one from which each goes on."""

    def __init__(self, behind: int | None, since: float) -> None:
        self.since = since
        self.behind = behind
        self.starts: dict[str, int] = {}
        self._is_judged = False

    def best(self, address: str) -> str:
        """The node that knows most.  The second time, that is the one at ``address``: all forget more and more."""
        if self._is_judged:
            return address
        self._is_judged = True
        return min((address, *self.starts), key=self.starts.__getitem__)


async def _next(call: Any, leader: Callable[[], str], followed: str) -> Any:
    """The next response; TimeoutError if the node is silent for long, or if there is a leader after ``followed``."""
    # In Python 3.11, wait_for ignores a cancellation that comes together with a response.
    async with asyncio.timeout(SILENCE_S) as limit:
        if leader is _no_leader:
            return await call.read()
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def look() -> None:
            nonlocal timer
            if leader() in ("", followed):
                timer = loop.call_later(_LOOK_S, look)
            elif not limit.expired():
                limit.reschedule(loop.time())

        timer = loop.call_later(_LOOK_S, look)
        try:
            return await call.read()
        finally:
            timer.cancel()


async def trade_batches(
    nodes: FeedNodes, symbol: str, after: int | None, last: Landmark = NO_LANDMARK
) -> AsyncGenerator[TradeBatch]:
    """Each trade once, with the sequences; after a gap (``gap``) come the trades that are known.

    ``last`` is the landmark of ``after``, if the caller knows it.
    """
    start, last_id = after, 0
    #: The last batch with trades.  It is translated only for a check.
    newest: TradeBatch | None = None

    def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
        return stub.Trades(pb.TradesRequest(symbol=symbol, after=sequence, packed=True))

    async def has_history(channel: grpc.aio.Channel) -> bool | None:
        known = last if newest is None else Landmark(last_id, newest.trades[-1].exchange_time)
        return await has_trades(channel, symbol, after or 0, known) if known.time or after != start else None

    async with aclosing(nodes.stream(open_stream, lambda: after, has_history=has_history)) as responses:
        async for response in responses:
            after = response.sequence
            # After an interruption within a batch, its first trades come again.
            batch = TradeBatch(response, last_id)
            last_id = batch.last_id
            if batch.gap:
                newest, last = None, NO_LANDMARK
            elif batch.count:
                newest = batch
            yield batch


async def report_batches(
    nodes: FeedNodes, account: int, after: int | None, trader: str = "", last: Landmark = NO_LANDMARK
) -> AsyncGenerator[ReportBatch]:
    """Each report of an account's orders once, in order; gaps and ``last`` as in :func:`trade_batches`.

    ForbiddenError unless the account is granted to the caller, and to the ``trader`` for whom it acts.
    """
    start = after
    newest: ReportBatch | None = None

    def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
        return stub.Reports(pb.ReportsRequest(account=account, after=sequence, packed=True, full=True, trader=trader))

    async def has_history(channel: grpc.aio.Channel) -> bool | None:
        known = last if newest is None else Landmark(newest.sequence, newest.last_time)
        return await has_reports(channel, account, trader, after or 0, known) if known.time or after != start else None

    async with aclosing(nodes.stream(open_stream, lambda: after, has_history=has_history)) as responses:
        async for response in responses:
            after, batch = response.sequence, ReportBatch(response)
            if response.reports or response.HasField("packed"):
                newest = batch
            yield batch


class SharedReports:
    """The reports of many accounts through one stream, which :meth:`run` keeps open at the leader.

    The other nodes learn up to 10 ms later that an order is committed, if no other one follows it.
    """

    def __init__(self, nodes: FeedNodes, leader: Callable[[], str]) -> None:
        self._nodes = nodes
        self._leader = leader
        self._followed: dict[int, _Followed] = {}
        self._last_number = 0
        #: What the node of the present stream has to be sent; None when that stream has ended.
        self._requests: asyncio.Queue[pb.ManyReportsRequest | None] = asyncio.Queue()

    async def run(self) -> None:
        """Receive reports until cancelled; raises the errors of :meth:`FeedNodes.stream`."""
        async with aclosing(self._nodes.stream(self._open, lambda: None, self._leader)) as responses:
            async for response in responses:
                for part in response.parts:
                    if (followed := self._followed.get(part.number)) is not None:
                        followed.take(part)
                run, end = ReportRun(response.run), 0
                for number, count in zip(response.numbers, response.counts, strict=True):
                    end += count
                    if (followed := self._followed.get(number)) is not None:
                        followed.take_from(run, end - count, end)

    def _open(self, stub: FeedsStub, _after: int | None) -> Any:
        # gRPC does not end the task that waits for the requests of a call that has failed.
        self._requests.put_nowait(None)
        self._requests = asyncio.Queue()
        for number, followed in self._followed.items():
            self._requests.put_nowait(followed.request(number))
        return stub.ManyReports(_taken_from(self._requests))

    async def batches(self, account: int, after: int, trader: str = "") -> AsyncGenerator[ReportBatch]:
        """See :func:`report_batches`."""
        self._last_number += 1
        number, followed = self._last_number, _Followed(account, after, trader)
        self._followed[number] = followed
        self._requests.put_nowait(followed.request(number))
        try:
            while not (batch := await followed.next_batch()).gap:
                after = batch.sequence
                yield batch
        finally:
            del self._followed[number]
            self._requests.put_nowait(pb.ManyReportsRequest(number=number))
        # Other nodes may know what is missing.  A stream of its own asks them all.
        async with aclosing(report_batches(self._nodes, account, after, trader)) as batches:
            async for own in batches:
                yield own


class _Followed:
    """An account whose reports up to the sequence ``after`` have been received."""

    def __init__(self, account: int, after: int, trader: str) -> None:
        self._begin = pb.ReportsRequest(account=account, after=after, packed=True, full=True, trader=trader)
        self._received: asyncio.Queue[ReportBatch | ForbiddenError] = asyncio.Queue()

    def take(self, part: pb.ManyReportsResponse.Part) -> None:
        """Keep what the node has sent about the account."""
        if part.refusal:
            self._received.put_nowait(ForbiddenError(part.refusal))
        else:
            self._begin.after = part.response.sequence
            self._received.put_nowait(ReportBatch(part.response))

    def take_from(self, run: ReportRun, start: int, end: int) -> None:
        """Keep the reports of a run that are the account's next ones."""
        self._begin.after += end - start
        self._received.put_nowait(RunBatch(run, slice(start, end), self._begin.after))

    async def next_batch(self) -> ReportBatch:
        """The oldest batch that was received; ForbiddenError if the account is not granted."""
        received = await self._received.get()
        if isinstance(received, ForbiddenError):
            raise received
        return received

    def request(self, number: int) -> pb.ManyReportsRequest:
        """What has to be asked for now."""
        return pb.ManyReportsRequest(number=number, begin=self._begin, in_run=True)


async def _taken_from(queue: asyncio.Queue[pb.ManyReportsRequest | None]) -> AsyncGenerator[pb.ManyReportsRequest]:
    while (item := await queue.get()) is not None:
        yield item


async def trades(nodes: FeedNodes, symbol: str, after: int | None) -> AsyncGenerator[pb.Trade]:
    """Each trade once; GapError if no node knows what came next."""
    async with aclosing(trade_batches(nodes, symbol, after)) as responses:
        async for response in responses:
            _require_no_gap(response, f"trades of {symbol}", after)
            after = response.sequence
            for trade in response.trades:
                yield trade.message()


async def reports(nodes: FeedNodes, account: int, after: int | None, trader: str = "") -> AsyncGenerator[pb.Report]:
    """Each report of an account's orders once, in order; GapError if no node knows what came next."""
    async with aclosing(report_batches(nodes, account, after, trader)) as responses:
        async for response in responses:
            _require_no_gap(response, f"reports of account {account}", after)
            after = response.sequence
            for report in response.reports:
                yield report


async def statuses(nodes: FeedNodes, symbol: str, after: int | None) -> AsyncGenerator[pb.InstrumentStatusResponse]:
    """The status of an instrument, again after each change."""

    def open_stream(stub: FeedsStub, sequence: int | None) -> Any:
        return stub.InstrumentStatus(pb.InstrumentStatusRequest(symbol=symbol, after=sequence))

    async with aclosing(nodes.stream(open_stream, lambda: after)) as responses:
        async for response in responses:
            after = response.sequence or after  # older nodes publish no changes
            yield response


def _require_no_gap(response: TradeBatch | ReportBatch, what: str, after: int | None) -> None:
    if response.gap:
        raise no_longer_kept(f"{what} after sequence {after}", response.complete_since)


# --- OCO legs ------------------------------------------------------------------------------
# Orders of which one cancels the other.


def oco_leg_number(text_id: str) -> int:
    """The ``partner`` of a new order that names the order with this client id; RefusedError if it cannot be one."""
    number = number_of(text_id)
    if not number:
        rule = f"1 to {MAX_TEXT_ID} printable ASCII characters without spaces"
        raise RefusedError(f"client order id: {text_id[: MAX_TEXT_ID + 1]!r} is not {rule}")
    return number
