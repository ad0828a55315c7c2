"""Trades for the account of one FIX session, as long as this gateway has it.

Rules of this file.  The messages of a client are executed in their order, but for the cancels that the session lets
overtake.  Those that have come while the exchange was executing others go to it together.  With them goes the number
after the last one.  The exchange stores it and executes the messages, or refuses both because another gateway has the
session now.  Orders and other changes of the numbers wait for each other, so none is overtaken by an older one.  They
do not wait for answers, which may take much longer.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from matchengine.errors import DeadlineError
from matchengine.exchange.types import Reason
from matchengine.gateways.fix.client_connection import ClientLink
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.execution import MessageExecutor
from matchengine.gateways.fix.first_reports import FirstReports
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.floods import FloodWatch
from matchengine.gateways.fix.measurements import count_round
from matchengine.gateways.fix.messages import CANCEL, MASS_CANCEL, QUERIES
from matchengine.gateways.fix.orders import account_of
from matchengine.gateways.fix.queries import Queries
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.session_log import SessionLog, SessionLostError
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.measurements import RequestCounts
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.feeds import SharedReports
from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.windows import Window
from matchengine.venue.typed_records import ReportRow

#: Numbers of messages that are reserved before they are needed.
_RESERVE: Final = 10_000
#: Messages that are executed together.
_MAX_TOGETHER: Final = 256
#: For so long, orders outlive the connection of a client that wants them to end with it.
OUTLIVED_S: Final = 10.0
#: Why the exchange rejects the commands of a revoked trader, and those of a gateway that has lost the session.
_NOT_GRANTED: Final = Reason.ACCOUNT_NOT_GRANTED.name
_UNKNOWN_INSTRUMENT: Final = Reason.UNKNOWN_INSTRUMENT.name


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
    """Executes the messages of ``session``, and reports to it what happens to the orders of the reader's account.

    ``claimed`` has the epoch, and how many reports the client has read.  It may know more of them, up to
    ``last_known``.  ``on_change()`` is called when there is something to send.  Methods raise SessionLostError.
    """

    def __init__(
        self,
        session: FixSession,
        exchange: GatewayClient,
        reader: ExchangeReader,
        all_reports: SharedReports,
        log: SessionLog,
        claimed: pb.GatewaySession,
        last_known: int,
        on_change: Callable[[], None],
        settings: SessionSettings,
        market_ns: Callable[[], int] = time.time_ns,
        requests: RequestCounts | None = None,
    ) -> None:
        self.session = session
        self._exchange = exchange
        self._reader = reader
        self._log = log
        self._requests = requests or RequestCounts()
        self._on_change = on_change
        self.feed = ReportFeed(
            session, reader, all_reports, account_of(settings), claimed.reported, last_known, on_change, market_ns
        )
        first_reports = FirstReports(reader, claimed.reported, last_known)
        self._execution = MessageExecutor(self._submit, self._pass_over, reader, self.feed, first_reports, settings)
        self.queries = Queries(reader, self._execution, settings, market_ns)
        self._waiting: deque[Message] = deque()
        #: Cancels that come before the waiting messages when the present round has ended.
        self._overtaking: list[Message] = []
        self._has_waiting = asyncio.Event()
        self._has_answered_all = asyncio.Event()
        self._has_answered_all.set()
        self._link: ClientLink | None = None
        self.flood_watch = FloodWatch(time.monotonic_ns())
        self._read = _Progress(0, claimed.answered, claimed.reported, session.numbering)
        #: What the client will have when it answers the last question.
        self._asked: _Progress | None = None
        #: What the exchange has stored, and for which numbering.
        self._stored, self._stored_numbering = claimed, session.numbering
        #: Numbers below this one may be used, whatever becomes of the change that is in progress.
        self._reserved = 0
        #: How many of the waiting messages are taken to be executed and answered, and how many the exchange has got.
        self._taken = self._executing = 0
        #: Whether commands have gone to the exchange since the last tick.
        self._is_trading = False
        self._in_order = asyncio.Lock()
        self._must_store = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether so much waits that the client should wait, too."""
        return len(self._waiting) > 4 * _MAX_TOGETHER

    @property
    def waiting(self) -> Sequence[Message]:
        """The messages that are not answered yet, the oldest first."""
        return self._waiting

    def receive(self, message: Message) -> None:
        """Take a message of the client."""
        self._note_arrival(message)
        self._waiting.append(message)

    def _note_arrival(self, message: Message) -> None:
        message.received_monotonic = now = time.monotonic_ns()
        message.first_sent_monotonic = message.first_sent + now - time.time_ns()
        self._has_waiting.set()
        self._has_answered_all.clear()

    def work_on_gap(self) -> None:
        """Let cancels overtake a long gap in the client's numbers, and ask for its next part when nothing waits."""
        now = time.time_ns()
        for message in self.session.overtaking(self._may_overtake, now):
            self._note_arrival(message)
            self._overtaking.append(message)
        if not self._waiting and self.session.ask_for_next_part(now):
            self._on_change()

    def _may_overtake(self, message: Message) -> bool:
        """Whether a message cancels what is open now.  The order of any other cancel may be in the gap."""
        if message.type == CANCEL:
            return self.feed.orders.find(message.get(Tag.OrigClOrdID)) is not None
        return message.type == MASS_CANCEL

    async def finish(self) -> None:
        """Take no more messages on this connection, and return when all earlier ones are answered."""
        self.session.finish()
        await self._has_answered_all.wait()
        await self.feed.catch_up()
        await self.queries.until_sent()

    # --- the numbers ---------------------------------------------------------------------------

    def may_send(self) -> bool:
        """Whether the numbers of all messages so far are reserved; if not, that is done soon."""
        session = self.session
        if session.next_out <= self._reserved and session.numbering == self._stored_numbering:
            return True
        self._must_store.set()
        return False

    def logged_on(self, link: ClientLink) -> None:
        """The client has a new connection, on which it will not answer what it was asked before."""
        self._link, self._asked = link, None
        self.flood_watch = FloodWatch(time.monotonic_ns())

    def tick(self, now: int) -> None:
        """Ask what the client has read, and store what is new; call this about once a second."""
        session, asked = self.session, self._asked
        if asked is not None and asked.numbering == session.numbering and session.read >= asked.read:
            self._read = asked
        if asked is None or asked is self._read or asked.numbering != session.numbering:
            self._ask(now)
        elif session.is_question_overdue(now):
            # A gap fill may have replaced the question.  An answer to either one confirms what was asked first.
            session.ask_whether_read(now)
            self._on_change()
        if self._is_outdated():
            self._must_store.set()
        self._is_trading = False

    def _ask(self, now: int) -> None:
        """Ask whether the client has read everything, unless it has said so."""
        session, self._asked = self.session, None
        if session.is_connected and session.last_kept >= session.read:
            # What waits has no answer yet, also if it is being executed or was executed before.
            # Those that come again may wait behind later ones.
            answered = min([session.unanswered, *(message.number for message in self._of_this_numbering(0))])
            self._asked = _Progress(session.next_out, answered, self.feed.position, session.numbering)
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
        # A change of its own would hold up the next order, which takes the numbers along anyway.
        return (has_read and not self._is_trading) or session.next_out + _RESERVE // 2 > stored.next_out

    def _numbers(self) -> pb.GatewaySession:
        """What the next gateway needs when the messages that are being executed have been."""
        session, read, stored = self.session, self._read, self._stored
        next_in = session.next_in
        if len(self._waiting) > self._executing:
            new = (message.number for message in self._of_this_numbering(self._executing) if not message.is_known)
            next_in = next(new, next_in)
        return pb.GatewaySession(
            name=stored.name,
            epoch=stored.epoch,
            next_in=next_in,
            next_out=session.next_out + _RESERVE * session.is_connected,
            answered=min(next_in, read.answered) if read.numbering == session.numbering else 1,
            reported=read.reported,
            began=max(stored.began, session.since),
            cluster=stored.cluster,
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

    async def follow_again(self, link: ClientLink) -> None:
        """Follow the feed from the last report on of which the client has said that it has read it.

        After a Logon, a client reads nothing before it has asked for what it has missed.  By then, the first reports of
        very many are only in the journal.
        """
        await self.feed.go_back(self._read.reported)
        await self.feed.follow(link)

    async def renew(self) -> None:
        """Put off the end of the account's orders, until cancelled; it comes soon after that."""
        end = pb.CancelAll(after=round(OUTLIVED_S * SECOND))
        while True:
            await self._submit([pb.Command(account=self._reader.account, cancel_all=end)], is_for_messages=False)
            await asyncio.sleep(OUTLIVED_S / 3)

    # --- what the client wants -----------------------------------------------------------------

    async def trade(self) -> None:
        """Execute the client's messages, until cancelled."""
        while True:
            await self._has_waiting.wait()
            while self._overtaking:
                self._waiting.appendleft(self._overtaking.pop())
            if self._waiting[0].type in QUERIES:
                self._taken = 1
                is_reading = self.session.is_connected and self._link is not None and not self._link.is_behind
                for answer in await self.queries.answer(self._waiting[0], is_behind=not is_reading):
                    self.feed.send(answer)
            else:
                self._taken, run = await self._execution.next_round([*islice(self._waiting, _MAX_TOGETHER)])
                await run()
            duration_ns = time.monotonic_ns() - self._waiting[0].received_monotonic
            count_round(self._requests, self._taken, self.feed.take_refusals(), duration_ns)
            self._watch_backlog()
            was_busy = self.is_busy
            for _ in range(self._taken):
                self._waiting.popleft()
            self._executing = 0
            if not (self._waiting or self._overtaking):
                self._has_waiting.clear()
                self._has_answered_all.set()
                self.work_on_gap()
            if was_busy:
                self._on_change()

    def _watch_backlog(self) -> None:
        oldest = self._waiting[0]
        # Fewer messages are late for another reason, such as a slow link or a clock that was set back.
        is_backlog = len(self._waiting) > _MAX_TOGETHER
        is_backlog_late = is_backlog and self._execution.lateness()(oldest)
        self.flood_watch.note_round(oldest, time.monotonic_ns(), is_backlog_late=is_backlog_late)

    async def _pass_over(self) -> None:
        """Store numbers that count the messages that :meth:`trade` has taken, without executing those messages."""
        self._executing = self._taken
        await self.store()

    async def _submit(
        self, commands: Sequence[pb.Command], window: Window | None = None, *, is_for_messages: bool = True
    ) -> list[ReportRow]:
        """Execute commands, usually for the messages that :meth:`trade` has taken, and store the numbers with them.

        DeadlineError if neither has happened within the ``window``.
        """
        async with self._in_order:
            if is_for_messages:
                # Not before: a change of the numbers that is in progress must not count them.
                self._executing = self._taken
            numbering, numbers = self.session.numbering, self._numbers()
            commands[0].session.CopyFrom(numbers)
            commands[0].session_commands = len(commands)
            if trader := self._reader.trader:
                for command in commands:
                    command.trader = trader
            self._reserved, self._is_trading = min(self._reserved, numbers.next_out), True
            try:
                answer = await self._exchange.execute(commands, window)
            except DeadlineError:
                # Some may be sent again, and a change of the numbers before that must not count them.
                self._executing = 0
                raise
            if answer and _NOT_GRANTED in (report.reason for report in answer) and not await self._log.store(numbers):
                raise SessionLostError
            self._note_stored(numbers, numbering)
            self._name_contracts(commands, answer)
            return answer

    def _name_contracts(self, commands: Sequence[pb.Command], answer: Sequence[ReportRow]) -> None:
        """Explain the rejections of symbols that are unknown only because this gateway leaves contracts out."""
        for report in answer:
            if report.reason == _UNKNOWN_INSTRUMENT:
                command = commands[report.command]
                if (symbol := command.new_order.symbol or command.symbol) in self._exchange.omitted_contracts:
                    report.text = f"Symbol(55) {symbol} is a futures contract, and FIX offers no futures"
