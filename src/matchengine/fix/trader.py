"""Trades for the account of one FIX session, as long as this gateway has it.

Rules of this file.  The messages of a client are executed in their order: those that have come while the exchange was
executing others go to it together.  With them goes the number after the last one.  The exchange stores it and executes
the messages, or refuses both because another gateway has the session now.  Orders and other changes of the numbers wait
for each other, so none is overtaken by an older one.  They do not wait for answers, which may take much longer.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import aclosing, suppress
from itertools import islice
from typing import Final, NamedTuple

from matchengine.client.exchange import ExchangeClient, ExchangeReader
from matchengine.client.feeds import SharedReports
from matchengine.errors import ForbiddenError
from matchengine.exchange.types import Reason
from matchengine.fix import reports
from matchengine.fix.client_connection import ClientConnection
from matchengine.fix.codec import Message
from matchengine.fix.execution import MessageExecutor, OutgoingMessage
from matchengine.fix.fix_session import SECOND, FixSession
from matchengine.fix.messages import QUERIES
from matchengine.fix.queries import Queries, trades_up_to
from matchengine.fix.reports import OrderReports
from matchengine.fix.session_log import SessionLog, SessionLostError
from matchengine.fix.settings import SessionSettings
from matchengine.typed_records import AnyReport
from matchengine.v1 import exchange_pb2 as pb

logger = logging.getLogger(__name__)

#: Numbers of messages that are reserved before they are needed.
_RESERVE: Final = 10_000
#: Messages that are executed together.
_MOST_TOGETHER: Final = 256
#: Reports that are read again to know the average prices of open orders.
_RECALLED: Final = 1_000
#: For so long, orders outlive the connection of a client that wants them to end with it.
OUTLIVED_S: Final = 10.0
#: How long a rejection waits for the reports before it.
_ORDERLY_S: Final = 5.0
#: Why the exchange rejects the commands of a revoked trader, and those of a gateway that has lost the session.
_NOT_GRANTED: Final = Reason.ACCOUNT_NOT_GRANTED.name


class _Progress(NamedTuple):
    """What the client has when it has read everything below the number ``read``.

    These are the answers to its messages below ``answered``, and ``reported`` reports.  ``numbering`` is that of the
    session.
    """

    read: int
    answered: int
    reported: int
    numbering: int


class FixTrader:
    """Executes the messages of ``session``, and tells it what happens to the orders of the reader's account.

    ``claimed`` has the epoch, and how many reports the client has read.  It may know more of them, up to ``told``.
    ``on_change()`` is called when there is something to send.  Methods raise SessionLostError.
    """

    def __init__(
        self,
        session: FixSession,
        exchange: ExchangeClient,
        reader: ExchangeReader,
        all_reports: SharedReports,
        log: SessionLog,
        claimed: pb.GatewaySession,
        told: int,
        on_change: Callable[[], None],
        settings: SessionSettings,
    ) -> None:
        self.session = session
        self.settings = settings
        self._exchange = exchange
        self._reader = reader
        self._all_reports = all_reports
        self._log = log
        self._on_change = on_change
        self._reports = OrderReports()
        self._execution = MessageExecutor(self._execute, reader, self._reports, self._caught_up)
        self._queries = Queries(reader, self._execution)
        self._waiting: deque[Message] = deque()
        self._has_waiting = asyncio.Event()
        self._link: ClientConnection | None = None
        #: The position of the last report in the account's feed.
        self._last_report = claimed.reported
        self._told = told
        self._has_followed = asyncio.Event()
        self._read = _Progress(0, claimed.answered, claimed.reported, session.numbering)
        #: What the client will have when it answers the last question.
        self._asked: _Progress | None = None
        #: What the exchange has stored, and for which numbering.
        self._stored, self._stored_numbering = claimed, session.numbering
        #: Numbers below this one may be used, whatever becomes of the change that is under way.
        self._reserved = 0
        #: How many of the waiting messages are taken to be executed and answered, and how many the exchange has got.
        self._taken = self._executing = 0
        self._in_order = asyncio.Lock()
        self._must_store = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether so much waits that the client should wait, too."""
        return len(self._waiting) > 4 * _MOST_TOGETHER

    @property
    def has_waiting(self) -> bool:
        """Whether any of the client's messages are not executed yet."""
        return len(self._waiting) > self._executing

    def receive(self, messages: Sequence[Message]) -> None:
        """Take messages of the client."""
        self._waiting += messages
        if self._waiting:
            self._has_waiting.set()

    # --- the numbers ---------------------------------------------------------------------------

    def may_send(self) -> bool:
        """Whether the numbers of all messages so far are reserved; if not, that is done soon."""
        session = self.session
        if session.next_out <= self._reserved and session.numbering == self._stored_numbering:
            return True
        self._must_store.set()
        return False

    def logged_on(self, link: ClientConnection) -> None:
        """The client has a new connection, on which it will not answer what it was asked before."""
        self._link, self._asked = link, None

    def tick(self, now: int) -> None:
        """Ask what the client has read, and store what is new; call this about once a second."""
        session, asked = self.session, self._asked
        if asked is not None and asked.numbering == session.numbering and session.read >= asked.read:
            self._read = asked
        if asked is None or asked is self._read or asked.numbering != session.numbering:
            self._ask(now)
        if self._is_outdated():
            self._must_store.set()

    def _ask(self, now: int) -> None:
        """Ask whether the client has read everything, unless it has said so."""
        session, self._asked = self.session, None
        if session.is_connected and session.last_kept >= session.read:
            # What waits has no answer yet, also if it is being executed or was executed before.
            # Those that come again may wait behind later ones.
            answered = min([session.unanswered, *(int(message.get(34)) for message in self._of_this_numbering(0))])
            self._asked = _Progress(session.next_out, answered, self._last_report, session.numbering)
            session.ask_whether_read(now)
            self._on_change()

    def _of_this_numbering(self, first: int) -> Iterator[Message]:
        """The waiting messages from ``first`` on that the client could repeat, as it has not begun to count again."""
        numbering = self.session.numbering
        return (message for message in islice(self._waiting, first, None) if message.numbering == numbering)

    def _is_outdated(self) -> bool:
        """Whether the exchange should have other numbers, although no order brings them there."""
        stored, session = self._stored, self.session
        if not session.is_connected:
            return stored != self._numbers()
        has_read = (self._read.answered, self._read.reported) != (stored.answered, stored.reported)
        return has_read or session.next_out + _RESERVE // 2 > stored.next_out

    def _numbers(self) -> pb.GatewaySession:
        """What the next gateway needs when the messages that are being executed have been."""
        session, read = self.session, self._read
        waiting = self._of_this_numbering(self._executing)
        new = next((message for message in waiting if not message.is_known), None)
        next_in = session.next_in if new is None else int(new.get(34))
        return pb.GatewaySession(
            name=self._stored.name,
            epoch=self._stored.epoch,
            next_in=next_in,
            next_out=session.next_out + _RESERVE * session.is_connected,
            answered=min(next_in, read.answered) if read.numbering == session.numbering else 1,
            reported=read.reported,
            began=self._stored.began,
        )

    async def keep(self) -> None:
        """Store numbers that no order brings to the exchange, until cancelled."""
        while True:
            await self._must_store.wait()
            await self.store()
            self._on_change()

    async def store(self, *, reserves: bool = False) -> None:
        """Store the numbers as they are, or with a reserve for a client that is about to log on."""
        async with self._in_order:
            self._must_store.clear()
            numbering, numbers = self.session.numbering, self._numbers()
            numbers.next_out += _RESERVE * reserves
            self._reserved = min(self._reserved, numbers.next_out)
            if not await self._log.store(numbers):
                raise SessionLostError
            self._note_stored(numbers, numbering)

    def _note_stored(self, numbers: pb.GatewaySession, numbering: int) -> None:
        self._stored, self._stored_numbering = numbers, numbering
        self._reserved = numbers.next_out

    # --- what happens to the orders ------------------------------------------------------------

    async def follow(self, link: ClientConnection) -> None:
        """Send all reports about the account's orders; for as long as the client is here."""
        account, trader = self._reader.account, self._reader.trader
        while True:
            async with aclosing(self._all_reports.batches(account, self._last_report, trader)) as batches:
                async for batch in batches:
                    if batch.gap:
                        break
                    self._tell(batch.rows())
                    if link.is_behind:
                        break
            if batch.gap:
                await self._begin_again()
            # The exchange keeps the others meanwhile: here they would fill the memory.
            await link.until_read()

    async def follow_again(self, link: ClientConnection) -> None:
        """As :meth:`follow`, from the last report on of which the client has said that it has read it.

        After a Logon, a client reads nothing before it has asked for what it has missed.  By then, the first reports of
        very many are not kept any more.
        """
        self._told = max(self._told, self._last_report)
        self._last_report = self._read.reported
        self._reports.forget()
        await self.recall()
        await self.follow(link)

    def _tell(self, news: Sequence[AnyReport]) -> None:
        """Send the next reports of the feed."""
        bodies, packed = [], self._reports.packed
        for position, report in enumerate(news, self._last_report + 1):
            if body := packed(report, position):
                if position <= self._told:
                    # PossResend: the client may have heard this from the gateway that had the session before.
                    body = f"97=Y\x01{body}"
                    self._execution.heard.add((report.exec_type, report.text_id or str(report.cl_ord_id)))
                bodies.append(body)
        self._last_report += len(news)
        if bodies:
            self.session.send_packed(reports.EXECUTION_REPORT, bodies, time.time_ns(), is_kept=True)
            self._on_change()
        self._has_followed.set()

    async def recall(self) -> None:
        """Learn from the last trades that the client has read at which prices its orders have traded."""
        # That is needed only for orders that are still open, or have ended since.
        has_unread = self._last_report < self._told
        if has_unread or any(order.cum_qty.strip("0.") for order in await self._reader.open_orders()):
            _, trades = await trades_up_to(self._reader, self._last_report, _RECALLED)
            for report in trades:
                self._reports.count(report)

    async def _begin_again(self) -> None:
        """Tell how the open orders are now, because no node remembers what has happened to them."""
        where = {"client": self.session.peer_id, "position": self._last_report}
        logger.warning("%(client)s: reports after %(position)s are no longer known", where)
        self._reports.forget()
        self._last_report = await self._reader.last_report()
        for order in await self._reader.open_orders():
            self._send(self._execution.status(order, None))

    async def _caught_up(self) -> None:
        """Return when the client has been told what was executed before this call."""
        # A trader whose account was revoked hears no more reports, but has to hear that its orders are rejected.
        with suppress(TimeoutError, ForbiddenError):
            last = await self._reader.last_report()
            async with asyncio.timeout(_ORDERLY_S):
                while self.session.is_connected and self._last_report < last:
                    self._has_followed.clear()
                    await self._has_followed.wait()

    async def renew(self) -> None:
        """Put off the end of the account's orders, until cancelled; it comes soon after that."""
        end = pb.CancelAll(after=round(OUTLIVED_S * SECOND))
        while True:
            async with self._in_order:
                await self._submit([pb.Command(account=self._reader.account, cancel_all=end)])
            await asyncio.sleep(OUTLIVED_S / 3)

    # --- what the client wants -----------------------------------------------------------------

    async def trade(self) -> None:
        """Execute the client's messages, until cancelled."""
        while True:
            await self._has_waiting.wait()
            plain = self._execution.take_together(islice(self._waiting, _MOST_TOGETHER))
            some = plain or [self._waiting[0]]
            self._taken = len(some)
            if plain:
                answers = await self._execution.execute(some)
            elif some[0].type in QUERIES:
                is_reading = self.session.is_connected and self._link is not None and not self._link.is_behind
                answers = await self._queries.answer(some[0], is_behind=not is_reading)
            else:
                answers = await self._execution.look_and_execute(some[0])
            was_busy = self.is_busy
            for _ in some:
                self._waiting.popleft()
            self._executing = 0
            for answer in answers:
                self._send(answer)
            if not self._waiting:
                self._has_waiting.clear()
            if was_busy:
                self._on_change()

    async def _execute(self, commands: Sequence[pb.Command]) -> list[pb.Report]:
        """Let the exchange execute the commands for the messages that :meth:`trade` has taken."""
        async with self._in_order:
            # Not before: a change of the numbers that is under way must not count them.
            self._executing = self._taken
            return await self._submit(commands)

    async def _submit(self, commands: Sequence[pb.Command]) -> list[pb.Report]:
        """Let the exchange execute commands, and store the numbers with them."""
        numbering, numbers = self.session.numbering, self._numbers()
        commands[0].session.CopyFrom(numbers)
        commands[0].session_commands = len(commands)
        for command in commands:
            command.trader = self._reader.trader
        self._reserved = min(self._reserved, numbers.next_out)
        answer = await self._exchange.send(commands)
        if any(report.reason == _NOT_GRANTED for report in answer) and not await self._log.store(numbers):
            raise SessionLostError
        self._note_stored(numbers, numbering)
        return answer

    def _send(self, answer: OutgoingMessage) -> None:
        self.session.send(answer.kind, answer.body, time.time_ns(), is_kept=True)
        self._on_change()
