"""The client of a gateway, which packs the requests that are ready into one batch, so that nodes spend no time on each.

Rules of this file.  The client learns instruments and level from the leader's responses.  Until it has, and with nodes
that tell none, the leader packs.  The leader does not execute a batch that was packed by an outdated listing; it is
packed and sent again, unless its caller has given up.  So answers are those that the commands themselves would get.  It
keeps its place before later calls, unless those have filled a batch meanwhile.

Below feature level 6.7 a batch has no table of requests.  Then a request with a key is a batch of its own.  So is one
whose key has been used, at every level: it only asks for the first answer.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from matchengine.errors import DeadlineError, UnknownOutcomeError
from matchengine.exchange.instruments import Instrument
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.sessions.keyed import second_name
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_FORGOTTEN, SESSION_STATUS_LATE
from matchengine.venue.client.batch_checks import check_commands
from matchengine.venue.client.complete_reports import add_log_position
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.gathering import Caller, GatheredBatch, Gathering, too_late
from matchengine.venue.client.order_wire import Batch, GatewayBatch, KeyedBatch, timed
from matchengine.venue.client.request_batches import KeyUsedError, RequestOutcomes, with_table
from matchengine.venue.typed_commands import PACKING_GATEWAYS, pack_commands
from matchengine.venue.typed_records import AnyReport

#: A gateway works for its clients meanwhile.  A second batch would halve both, and the nodes pay for each one.
_MAX_IN_FLIGHT: Final = 1
#: How long after the deadline of a keyed batch its answer still waits for the journal.
_LATE_S: Final = 1.0


class KeyForgottenError(UnknownOutcomeError):
    """A request is not executed now, but the cluster cannot tell any more whether it was executed before."""


class GatewayClient(ExchangeClient):
    """An ExchangeClient that gets full reports, and packs the commands of :meth:`send` and :meth:`execute`."""

    def __init__(self, addresses: str | Sequence[str], **options: Any) -> None:
        super().__init__(addresses, full=True, **options)
        self._listing = _Listing()
        # A row of the table is smaller than a command.
        self._gathering = Gathering(self._send_gathered, _MAX_IN_FLIGHT, extra_room=1)

    @property
    def level(self) -> int:
        """The machine level in the leader's last response; 0 before the first one, and below level 7."""
        return self._listing.known.level

    @property
    def has_deadlines(self) -> bool:
        """Whether the cluster is known to enforce deadlines."""
        return self._leader_clock.is_known

    async def open(self) -> None:
        """See :meth:`ExchangeClient.open`.  A gateway also serves a cluster that enforces no deadlines."""
        await super().open()
        await self._read_leader_clock(ATTEMPT_S)

    async def send_by(self, commands: Sequence[pb.Command], deadline_s: float) -> list[pb.Report]:
        """As :meth:`send`, but DeadlineError unless the commands are executed by the event loop's ``deadline_s``.

        The error can come while there is time to send again, if the client was wrong about the leader's clock.  Without
        :attr:`has_deadlines`, the deadline holds only until the batch is made.
        """
        now_ns = time.monotonic_ns()  # first, so that a pause between the two readings cannot lengthen the window
        left_s = deadline_s - asyncio.get_running_loop().time()
        return await self._send(commands, now_ns + round(left_s * 1e9))

    async def execute(self, batch: KeyedBatch, deadline_s: float, window_end_ns: int = 0) -> Sequence[AnyReport]:
        """The reports of the first answer to the batch's key.

        DeadlineError if there is none by the monotonic ``window_end_ns``, and KeyForgottenError if there may have been
        one.  TimeoutError if it has not come by the event loop's ``deadline_s``: the batch may still take effect, once.
        """
        check_commands(batch.commands)
        try:
            return await self._execute(batch, deadline_s, window_end_ns)
        except DeadlineError:
            if time.monotonic_ns() >= window_end_ns:
                raise
        # The client was wrong about the leader's clock, and has learned it from the response.
        return await self._execute(batch, deadline_s, window_end_ns)

    async def _execute(self, batch: KeyedBatch, deadline_s: float, window_end_ns: int) -> Sequence[AnyReport]:
        if not self._has_request_tables():
            return await self._execute_alone(batch, deadline_s, window_end_ns)
        timeout_s = deadline_s - asyncio.get_running_loop().time()
        try:
            reports = await self._gathering.add(Caller(batch.commands, 0, timeout_s, window_end_ns, batch.key))
        except KeyUsedError:
            return await self._execute_alone(batch, deadline_s, window_end_ns)
        if messages := [report for report in reports if type(report) is pb.Report]:
            await self._complete(messages, batch.commands, deadline_s + _LATE_S)
        return reports

    async def _execute_alone(self, batch: KeyedBatch, deadline_s: float, window_end_ns: int) -> Sequence[pb.Report]:
        async with asyncio.timeout_at(deadline_s):
            response = pb.SubmitResponse(outdated=True)
            while response.outdated:
                packed = self._listing.pack(batch.commands, batch.key)
                response = await (await self.session.submit(timed(packed, window_end_ns)))
                self._listing.learn(response)
        if response.status == SESSION_STATUS_LATE:
            raise too_late()
        if response.status == SESSION_STATUS_FORGOTTEN:
            raise KeyForgottenError("the request is not executed now, and the cluster has no earlier answer any more")
        add_log_position(response)
        await self._complete(response.reports, batch.commands, deadline_s + _LATE_S)
        return response.reports

    def _has_request_tables(self) -> bool:
        # They come with the same library level as deadlines.
        return self.has_deadlines and self.level >= PACKING_GATEWAYS

    async def _send_gathered(self, batch: GatheredBatch) -> None:
        packed: Batch
        take: Callable[[pb.SubmitResponse], None]
        if self._has_request_tables():
            packed = with_table(self._listing.pack(batch.commands, has_table=True), batch.callers)
            take = RequestOutcomes(batch).take
        else:
            packed = timed(self._listing.pack(batch.commands), batch.earliest_deadline_ns)
            take = partial(batch.take, is_full=True)
        self._listing.learn(await (await self.session.submit(packed, take, keeps=False)))


def second_key(key: pb.IdempotencyKey, account: int) -> pb.IdempotencyKey:
    """The key under which the cluster keeps an account's answer if another account has used ``key`` first."""
    return pb.IdempotencyKey(name=second_name(key.name, account), made_time=key.made_time)


class _Listing:
    """What the leader has told of the instruments and the level."""

    def __init__(self) -> None:
        self.known = pb.KnownListing()
        self._by_symbol: dict[str, Instrument] = {}

    def pack(
        self, commands: Sequence[pb.Command], key: pb.IdempotencyKey | None = None, *, has_table: bool = False
    ) -> GatewayBatch:
        level = self.known.level
        has_key = has_table or key is not None
        orders = pack_commands(commands, self._by_symbol.get, level, has_key=has_key) if level else commands
        return GatewayBatch(orders, key, self.known)

    def learn(self, response: pb.SubmitResponse) -> None:
        if not response.HasField("listing"):
            return
        count = self.known.instruments
        for each in response.listing.instruments:
            # The response to another batch may have told of it, and of the one that has its symbol now.
            if each.instrument == count + 1:
                self._by_symbol[each.symbol] = instrument_of(each)
                count += 1
        # A new message, because batches that wait to be sent keep the one by which they were packed.
        self.known = pb.KnownListing(level=max(self.known.level, response.listing.level), instruments=count)
