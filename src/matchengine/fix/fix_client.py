"""A client of the gateway: its session, its orders and, while it is here, its connection.

Rules of this file.  An error in what runs for a client ends the session of this client only: no message may end the
gateway, whatever it contains.  The gateway ends when the cluster does not serve it any more.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.fix.dictionary import WHOLE
from matchengine.fix.fix_session import FixSession
from matchengine.fix.market_data import MarketData
from matchengine.fix.messages import DICTIONARY, MARKET_DATA
from matchengine.fix.session_log import SessionLog, SessionLostError
from matchengine.fix.trader import FixTrader

if TYPE_CHECKING:
    from matchengine.client.exchange import ExchangeClient, ExchangeReader
    from matchengine.client.feeds import SharedReports
    from matchengine.fix.client_connection import ClientConnection
    from matchengine.fix.codec import Message
    from matchengine.fix.settings import SessionSettings

logger = logging.getLogger(__name__)


class FixClient:
    """The client ``comp_id`` of the exchange ``own_id``.

    ``on_change()`` is called when there is something to send.  What runs for the client belongs to ``tasks``.
    """

    def __init__(
        self,
        own_id: str,
        comp_id: str,
        settings: SessionSettings,
        exchange: ExchangeClient,
        reader: ExchangeReader,
        all_reports: SharedReports,
        log: SessionLog,
        tasks: asyncio.TaskGroup,
        on_change: Callable[[FixClient], None],
    ) -> None:
        self.comp_id = comp_id
        self.settings = settings
        self._own_id = own_id
        self._exchange = exchange
        self._reader = reader
        self._all_reports = all_reports
        self._log = log
        self._tasks = tasks
        self._on_change: Callable[[], None] = partial(on_change, self)
        #: There is one from the first Logon until another gateway has the session.
        self._trader: FixTrader | None = None
        self._running: list[asyncio.Task[None]] = []
        self._seat: Seat | None = None
        #: Whether the client wants its orders to be cancelled when it has lost its connection.
        self._cancels = False
        self._is_preparing = asyncio.Lock()
        #: Set while the client has no connection.
        self._is_away = asyncio.Event()
        self._is_away.set()

    # --- the session -----------------------------------------------------------------------------

    async def prepare(self, logon: Message) -> FixSession:
        """The session for a client that logs on, which is this gateway's from then on.

        Raises RefusedError if the exchange has no room for it, or another gateway claims it at the same time.
        """
        async with self._is_preparing:
            trader = self._trader
            if trader is not None:
                try:
                    # Also for a client that seems to be here: it may have been at another gateway since.
                    await trader.store(reserves=True)
                    has_unread = trader.session.forgotten >= trader.session.read
                    if not trader.session.is_connected and (has_unread or logon.get(141) == "Y"):
                        # Something that the client has not read cannot be sent again with its number.  It is told as
                        # another gateway would, when everything that the client has sent is in the log.
                        while self._trader is trader and trader.has_waiting:
                            await trader.store(reserves=True)
                        self._end()
                except SessionLostError:
                    self._lose()
            if self._trader is None:
                self._trader = await self._take_over(logon)
                self._running = [self.start(run) for run in (self._trader.trade(), self._trader.keep())]
            self._cancels = logon.get(8013) == "Y"
            return self._trader.session

    async def _take_over(self, logon: Message) -> FixTrader:
        """Go on where another gateway, or an earlier process, has left the session."""
        claimed = await self._log.claim(f"{self._own_id}/{self.comp_id}")
        if not claimed.epoch:
            raise RefusedError("the exchange has no room for another session; see `matchengine fix-session`")
        told = await self._reader.last_report()
        if not claimed.next_in:
            # What the client has sent before may have been executed, so it is not asked for that.
            claimed.next_in = claimed.answered = _number_of(logon)
            claimed.next_out, claimed.reported = 1, told
        # It is higher if the client had another account.
        claimed.reported = min(claimed.reported, told)
        numbers = {"next_in": claimed.next_in, "next_out": claimed.next_out, "answered": claimed.answered}
        session = FixSession(self._own_id, self.comp_id, DICTIONARY, **numbers)
        trader = FixTrader(
            session,
            self._exchange,
            self._reader,
            self._all_reports,
            self._log,
            claimed,
            told,
            self._on_change,
            self.settings,
        )
        try:
            await trader.store(reserves=True)
        except SessionLostError:
            raise RefusedError("another gateway has claimed the session") from None
        await trader.recall()
        return trader

    def start(self, run: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Make a task of what runs for the client."""
        return self._tasks.create_task(self._run(run))

    async def _run(self, run: Coroutine[None, None, None]) -> None:
        with self.alone():
            await run

    @contextmanager
    def alone(self) -> Iterator[None]:
        """Let an error end the session of this client, and nothing else."""
        try:
            yield
        except SessionLostError:
            self._lose()
        except Exception as error:
            if isinstance(error, MatchEngineError) and not isinstance(error, RefusedError):
                raise  # the cluster does not serve the gateway any more
            logger.exception("%(client)s: an unexpected error ends the session", {"client": self.comp_id})
            self._end()

    def _lose(self) -> None:
        """Another gateway has the session."""
        logger.info("%(client)s: another gateway has the session", {"client": self.comp_id})
        self._end()

    def _end(self) -> None:
        """Forget the session, which goes on from what is in the log."""
        self._leave()
        for task in self._running:
            task.cancel()
        self._trader, self._running = None, []

    def tick(self, now: int) -> None:
        """See :meth:`FixTrader.tick`."""
        if self._trader is not None:
            with self.alone():
                self._trader.tick(now)

    async def log_out(self, text: str) -> None:
        """End the connection, and store the numbers that the session has then."""
        trader = self._trader
        if trader is None:
            return
        trader.session.log_out(text, time.time_ns())
        self._on_change()
        await self._is_away.wait()
        with suppress(SessionLostError):
            await trader.store()

    # --- the connection --------------------------------------------------------------------------

    def log_on(self, link: ClientConnection) -> None:
        """Use a new connection, on which the client hears of its orders."""
        assert self._trader is not None
        self._leave()
        self._trader.logged_on(link)
        following = self.start(self._trader.follow(link))
        renewing = self.start(self._trader.renew()) if self._cancels else None
        market_data = MarketData(self._trader.session, self._reader, self.start, link.until_read, self._on_change)
        self._seat = Seat(link, following, renewing, market_data)
        self._is_away.clear()
        logger.info("%(client)s: logged on", {"client": self.comp_id})

    def log_off(self, link: ClientConnection, reason: str) -> None:
        """A connection has ended; the client may have a newer one already."""
        if self._seat is not None and self._seat.link is link and self._trader is not None:
            session = self._trader.session
            session.disconnected(reason)
            self._leave()
            logger.info("%(client)s: %(reason)s", {"client": self.comp_id, "reason": session.reason})

    def _leave(self) -> None:
        if self._seat is not None:
            self._seat.link.abort()
            self._seat.following.cancel()
            if self._seat.renewing is not None:
                self._seat.renewing.cancel()
            self._seat.market_data.close()
            self._seat = None
        self._is_away.set()

    @property
    def is_busy(self) -> bool:
        """Whether the client should wait."""
        return self._trader is not None and self._trader.is_busy

    def receive(self, messages: Sequence[Message]) -> None:
        """Take messages of the client."""
        if self._seat is None or self._trader is None:
            return
        for message in messages:
            if message.type in MARKET_DATA:
                self._seat.market_data.receive(message)
        self._trader.receive([message for message in messages if message.type not in MARKET_DATA])
        if self._trader.session.lacks_some:
            self._trader.session.lacks_some = False
            self._seat.following.cancel()
            self._seat = self._seat._replace(following=self.start(self._trader.follow_again(self._seat.link)))

    def flush(self) -> None:
        """Send what there is, as soon as its numbers are reserved."""
        with self.alone():
            self._flush()

    def _flush(self) -> None:
        if self._seat is None or self._trader is None:
            return
        session, link = self._trader.session, self._seat.link
        if session.output:
            if not self._trader.may_send():
                return
            link.write(bytes(session.output))
            session.output.clear()
        if not session.is_connected:
            # The connection may last longer, if the client does not read.
            if self._seat.renewing is not None:
                self._seat.renewing.cancel()
            link.close()
        elif not self._trader.is_busy:
            link.read_on()


def _number_of(logon: Message) -> int:
    """The number of a Logon; 1 if it is not valid, which the session finds out."""
    return max(1, int(logon.get(34))) if WHOLE.check(logon.get(34)) is None else 1


class Seat(NamedTuple):
    """A connection, and the tasks that run for it."""

    link: ClientConnection
    following: asyncio.Task[None]
    renewing: asyncio.Task[None] | None
    market_data: MarketData
