"""The client of a gateway, which packs its commands itself, so that the leader spends no time on each.

Rules of this file.  The client learns instruments and level from the leader's responses.  Until it has, and with nodes
that tell none, the leader packs.  The leader does not execute a batch that was packed by an outdated listing; it is
packed and sent again, unless its caller has given up.  So answers are those that the commands themselves would get.  A
later call may overtake it: who needs an order between two calls waits for the first, as both gateways do.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import Any, Final

from matchengine.exchange.instruments import Instrument
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.sessions.keyed import second_name
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE
from matchengine.venue.client.complete_reports import add_log_position
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.gathering import TakeSlice
from matchengine.venue.client.order_wire import GatewayBatch, KeyedBatch, timed
from matchengine.venue.typed_commands import pack_commands

#: How long after the deadline of a keyed batch its answer still waits for the journal.
_LATE_S: Final = 1.0


class GatewayClient(ExchangeClient):
    """An ExchangeClient that gets full reports, and packs the commands of :meth:`send` and :meth:`execute`."""

    def __init__(self, addresses: str | Sequence[str], **options: Any) -> None:
        super().__init__(addresses, full=True, **options)
        self._listing = _Listing()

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

        Calls that share a batch share its earliest deadline, so the error can come while there is time to send again.
        Without :attr:`has_deadlines`, the deadline holds only until the batch is made.
        """
        now_ns = time.monotonic_ns()  # first, so that a pause between the two readings cannot lengthen the window
        left_s = deadline_s - asyncio.get_running_loop().time()
        return await self._send(commands, now_ns + round(left_s * 1e9))

    async def execute(self, batch: KeyedBatch, deadline_s: float, window_end_ns: int = 0) -> pb.SubmitResponse:
        """The first answer to the batch's key, or ``LATE`` if there is none by the monotonic ``window_end_ns``.

        TimeoutError if it has not come by the event loop's ``deadline_s``: the batch may still take effect, once.
        """
        self.check(batch)
        async with asyncio.timeout_at(deadline_s):
            response = await self._submit_packed(batch, window_end_ns)
            if response.status == SESSION_STATUS_LATE and time.monotonic_ns() < window_end_ns:
                # The client was wrong about the leader's clock, and has learned it from this response.
                response = await self._submit_packed(batch, window_end_ns)
        add_log_position(response)
        await self._complete(response.reports, batch.commands, deadline_s + _LATE_S)
        return response

    async def _submit_packed(self, batch: KeyedBatch, window_end_ns: int) -> pb.SubmitResponse:
        while True:
            packed = self._listing.pack(batch.commands, batch.key)
            response = await (await self.session.submit(timed(packed, window_end_ns)))
            self._listing.learn(response)
            if not response.outdated:
                return response

    async def _submit_gathered(self, commands: Sequence[pb.Command], deadline_ns: int, take: TakeSlice) -> None:
        batch = timed(self._listing.pack(commands), deadline_ns)
        self._listing.learn(await (await self.session.submit(batch, take, keeps=False)))


def second_key(key: pb.IdempotencyKey, account: int) -> pb.IdempotencyKey:
    """The key under which the cluster keeps an account's answer if another account has used ``key`` first."""
    return pb.IdempotencyKey(name=second_name(key.name, account), made_time=key.made_time)


class _Listing:
    """What the leader has told of the instruments and the level."""

    def __init__(self) -> None:
        self.known = pb.KnownListing()
        self._by_symbol: dict[str, Instrument] = {}

    def pack(self, commands: Sequence[pb.Command], key: pb.IdempotencyKey | None = None) -> GatewayBatch:
        level = self.known.level
        orders = pack_commands(commands, self._by_symbol.get, level, has_key=key is not None) if level else commands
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
