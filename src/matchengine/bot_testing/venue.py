"""A venue in the test's own process.

Rules of this file.  The venue has a thread and an event loop of its own, so a test may block its thread or its loop.
That loop keeps real time, so a test may also freeze its clock.
"""

import asyncio
import logging
import os
import sys
import threading
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from datetime import datetime
from decimal import Decimal
from functools import partial
from importlib import import_module
from numbers import Integral
from pathlib import Path
from typing import Any, Final, Self

from msgspec.structs import replace

from matchengine import sync
from matchengine.bot_testing.client_addresses import redirect_binance_sdk, redirect_ccxt, redirect_python_binance
from matchengine.bot_testing.embedded.advances import PROGRESS_S, wait_with_progress
from matchengine.bot_testing.embedded.controls import ResumedPhase
from matchengine.bot_testing.embedded.records import (
    Balance,
    ConditionalOrder,
    Fill,
    FuturesFill,
    OpenOrder,
    Position,
    Wallet,
)
from matchengine.bot_testing.embedded.request_log import Refusal, SentRequest, describe
from matchengine.bot_testing.embedded.venue import EmbeddedVenue, embed_venue
from matchengine.bot_testing.waiting import Wait
from matchengine.errors import RefusedError
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.replication.transport.grpc_threads import require_node_threads
from matchengine.up.flows.events import VenueEvent
from matchengine.up.venue_file.model import MAX_CLOCK_SPEED, clock_time_ns
from matchengine.up.venue_file.reading import read_venue
from matchengine.util import interruptible, real_time
from matchengine.util.grpc_poller import ignore_poller_errors
from matchengine.util.scratch import scratch_directory
from matchengine.util.user_files import expand_home
from matchengine.venue.client.arguments import decimal_text
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

logger = logging.getLogger(__name__)

type Number = str | int | Decimal
type Levels = Sequence[tuple[Number, Number]]

_DEFAULT_FILE: Final = """
venue.strict = true
assets = { USDT.decimals = 8, BTC.decimals = 8 }
accounts.alice = { number = 1, funds = { USDT = "100000", BTC = "10" }, key = true, fix.sender_comp_id = "ALICE" }
accounts.bob = { number = 2, funds = { USDT = "100000", BTC = "10" }, key = true, fix.sender_comp_id = "BOB" }
operators.admin = {}

[instruments.BTCUSDT]
base = "BTC"
quote = "USDT"
tick = "0.01"
lot = "0.00001"
low_price = "0.01"
high_price = "1000000"
max_quantity = "9000"
min_amount = "5"
max_amount = "9000000"
strict.market_max_quantity = "100"
"""


class Venue:
    """One node and both gateways on free loopback ports, in this process.  Use it with ``with`` or ``async with``.

    ``file`` is the text of a venue file, or its path.  Paths inside a text are relative to the current directory.  The
    file's nodes, addresses, directory and TLS settings are ignored, so a file for ``matchengine up`` works unchanged.
    The default venue has an empty BTCUSDT book with Binance's filters and no fees, the operator ``admin``, and the
    accounts ``alice`` and ``bob``.  Each account has 100,000 USDT, 10 BTC, an API key, and a FIX session under its name
    in capitals.

    Each of the ``changes`` is a text that is merged into the file, such as ``'accounts.alice.funds.USDT = "50"'``.
    ``Venue('extends = "binance"')`` is the venue of the fixture ``binance``, and likewise for ``binance_futures``.

    Controls and records call a contract by its name in the file, such as BTCUSDT.  If a spot market has that name too,
    the contract is BTCUSDT-PERP, as it always is for :meth:`client` and :meth:`reader`.

    ``clock_start`` and ``clock_speed`` override the file's settings.  By default, the clock is stopped at midnight UTC.

    The data is temporary, and is not synced to the disk, unless you pass ``directory``.  A later venue in that
    directory continues with the same books, balances, keys and ports.

    Raises InputError for an invalid file.  Addresses, keys and clients raise RefusedError while the venue is not open.
    Controls such as :meth:`set_book` return once their effects are visible through every API.  They raise ValueError
    for an invalid argument, and RefusedError if the state of the market prevents the action.
    """

    _loop: asyncio.AbstractEventLoop

    def __init__(
        self,
        file: str | os.PathLike[str] = _DEFAULT_FILE,
        *changes: str,
        directory: str | os.PathLike[str] | None = None,
        clock_start: datetime | str | None = None,
        clock_speed: float | None = None,
    ) -> None:
        # No venue file has such a text.
        is_text = isinstance(file, str) and not (file.endswith(".toml") and "\n" not in file)
        self._file = read_venue("<venue>", str(file), changes) if is_text else read_venue(Path(file), None, changes)
        up = self._file.up
        if clock_start is not None:
            up = replace(up, clock_start=clock_time_ns("clock_start", clock_start))
        if clock_speed is not None:
            if not 0 <= clock_speed <= MAX_CLOCK_SPEED:
                raise ValueError(f"clock_speed: {clock_speed} is not from 0 to {MAX_CLOCK_SPEED}")
            up = replace(up, clock_speed=clock_speed)
        self._file = replace(self._file, up=up)
        self._directory = directory
        self._thread = threading.Thread(target=self._run, name="matchengine-venue", daemon=True)
        self._opened: Future[EmbeddedVenue] = interruptible.InterruptibleFuture()
        #: Cancelled to end the venue.
        self._lease: Future[None] = interruptible.InterruptibleFuture()
        self._failure: BaseException | None = None
        self._clients = ExitStack()
        #: Gets each line about the progress of a long start or advance.  By default, it is printed on stderr.
        self.on_progress: Callable[[str], None] = _print_progress

    # --- addresses and keys ----------------------------------------------------------------

    @property
    def url(self) -> str:
        """The base URL of the REST API and the web page, such as ``http://127.0.0.1:40123``."""
        return f"http://{self._venue.web}"

    @property
    def ws_url(self) -> str:
        """The base URL of the WebSockets, such as ``ws://127.0.0.1:40123``; append ``/ws`` or ``/ws-api/v3``."""
        return f"ws://{self._venue.web}"

    @property
    def fix_address(self) -> str:
        """The host:port of the FIX gateway, whose CompID is MATCHENGINE; "" if no account has a session."""
        return self._venue.fix

    @property
    def address(self) -> str:
        """The host:port of the node, for clients and for the option ``--addresses`` of commands."""
        return self._venue.address

    @property
    def directory(self) -> Path:
        """The directory that contains the node's data and the keys."""
        return self._venue.directory

    @property
    def keys(self) -> dict[str, ApiKey]:
        """The API keys by account or operator name; each has a ``key`` and a ``secret``."""
        return self._venue.keys

    # --- clients ---------------------------------------------------------------------------

    def client(self, account: str | int) -> sync.ExchangeClient:
        """Return an open blocking client for the account with this name or number.  The venue closes it.

        The client may also send operator commands.  Its orders have no window, because a test may move the clocks.
        All methods that take an account raise ValueError for an unknown name.
        """
        return self._clients.enter_context(
            sync.ExchangeClient(self.address, account=self._file.account_number(account), recv_window_s=None)
        )

    def reader(self, account: str | int) -> sync.ExchangeReader:
        """Return an open blocking reader for the markets and this account.  The venue closes it."""
        return self._clients.enter_context(
            sync.ExchangeReader(self.address, account=self._file.account_number(account))
        )

    def async_client(self, account: str | int) -> ExchangeClient:
        """Return a client for this account, to be used with ``async with``."""
        return ExchangeClient(self.address, account=self._file.account_number(account), recv_window_s=None)

    def async_reader(self, account: str | int) -> ExchangeReader:
        """Return a reader for the markets and this account, to be used with ``async with``."""
        return ExchangeReader(self.address, account=self._file.account_number(account))

    # --- clients of other libraries --------------------------------------------------------

    def ccxt(self, name: str, kind: Callable[[dict[str, Any]], Any] | None = None, **config: Any) -> Any:
        """Return a ccxt client that points at this venue and uses the API key of the account ``name``.

        ``kind`` defaults to ``ccxt.binance``, or to ``ccxt.binanceusdm`` if the venue has only contracts.  ``config``
        adds settings.  The venue closes the default client; if you pass a ``kind``, such as ``ccxt.pro.binance``, close
        the client yourself.  Raises ValueError if ``name`` has no key.
        """
        key = self._key(name)
        # ccxt's own limit would make a test sleep between its requests.
        settings = {"apiKey": key.key, "secret": key.secret, "enableRateLimit": False, **config}
        usual = "binanceusdm" if self._file.has_only_contracts else "binance"
        exchange = (kind or getattr(import_module("ccxt"), usual))(settings)
        redirect_ccxt(exchange, self.url)
        if kind is None:
            self._clients.callback(exchange.close)
        return exchange

    def python_binance(self, name: str, kind: Callable[..., Any] | None = None, **config: Any) -> Any:
        """Point python-binance at this venue, and return a client that uses the API key of the account ``name``.

        ``kind`` defaults to ``binance.Client``, and ``config`` adds arguments.  The venue closes the default client; if
        you pass a ``kind``, such as ``binance.AsyncClient``, close the client yourself.  The addresses change for the
        whole process, as :func:`redirect_python_binance` describes.  Raises ValueError if ``name`` has no key.
        """
        key = self._key(name)
        redirect_python_binance(self.url)
        client = (kind or import_module("binance").Client)(key.key, key.secret, **config)
        if kind is None:
            self._clients.callback(client.close_connection)
        return client

    def binance_sdk(self, name: str, kind: Callable[..., Any] | None = None, **config: Any) -> Any:
        """Return a client of Binance's SDK that points at this venue and uses the API key of the account ``name``.

        ``kind`` defaults to ``Spot``, or to ``DerivativesTradingUsdsFutures`` if the venue has only contracts.
        ``config`` adds arguments of ``ConfigurationRestAPI``.  Close the WebSockets that you open.  Raises ValueError
        if ``name`` has no key.
        """
        key = self._key(name)
        kind = kind or self._usual_sdk()
        sdk = import_module("binance_common.configuration")
        # The SDK's own timeout of 1 s would make a test fail on a busy machine.
        rest_api = sdk.ConfigurationRestAPI(key.key, key.secret, **{"timeout": 10_000, **config})
        websocket_api = sdk.ConfigurationWebSocketAPI(key.key, key.secret)
        return redirect_binance_sdk(kind(rest_api, websocket_api), self.url)

    def _usual_sdk(self) -> Any:
        if self._file.has_only_contracts:
            return import_module("binance_sdk_derivatives_trading_usds_futures").DerivativesTradingUsdsFutures
        return import_module("binance_sdk_spot.spot").Spot

    def _key(self, name: str) -> ApiKey:
        if name not in self.keys:
            raise ValueError(f"name: {name!r} has no key in the venue file; these do: {', '.join(self.keys) or 'none'}")
        return self.keys[name]

    # --- controls --------------------------------------------------------------------------

    def set_book(self, symbol: str, bids: Levels = (), asks: Levels = ()) -> None:
        """Replace the venue's own orders with these (price, quantity) pairs.

        Users' orders stay, and trade if the new orders cross them.  Otherwise the last price does not change.
        """
        self._call(self._venue.controls.set_book(symbol, _texts("bids", bids), _texts("asks", asks)))

    def move_price(self, symbol: str, price: Number, *, gap: bool = False) -> None:
        """Trade up or down to ``price``, and place the venue's own orders around it.

        Limit orders along the way are filled.  Stop orders fill at their stop prices, or with ``gap`` at the new price.
        The same holds for liquidations.
        """
        self._call(self._venue.controls.move_price(symbol, _texts("price", price), gap=gap))

    def fill(self, order_id: int | str, quantity: Number | None = None) -> None:
        """Move the price to a resting order and fill ``quantity`` of it, by default the whole remainder.

        ``order_id`` is the exchange's id, like ccxt's ``order["id"]``.  Orders ahead of it in the book are filled
        first.
        """
        if isinstance(order_id, str):
            if not order_id.isdecimal():
                raise ValueError(
                    f"order_id: {order_id[:40]!r} is not the number that the exchange assigned to an order"
                )
            order_id = int(order_id)
        self._call(self._venue.controls.fill(order_id, _texts("quantity", quantity)))

    def halt(self, symbol: str) -> None:
        """Halt trading.  New orders are rejected, and open ones stay and can be cancelled."""
        self._call(self._venue.controls.halt(symbol))

    def resume(self, symbol: str, phase: ResumedPhase = "continuous") -> None:
        """End a halt or a volatility auction, and begin ``phase``."""
        self._call(self._venue.controls.resume(symbol, phase))

    def set_mark(self, symbol: str, price: Number | None = None) -> None:
        """Pin a contract's mark price, while the book and the last price stay.  Without a price, end the pin."""
        self._call(self._venue.controls.set_mark(symbol, _texts("price", price)))

    def set_funding_rate(self, symbol: str, rate: Number) -> None:
        """Set the fraction of their notional that longs pay to shorts at each funding time, such as ``"0.0001"``."""
        self._call(self._venue.controls.set_funding_rate(symbol, _texts("rate", rate)))

    def now(self) -> datetime:
        """Return the market's time, in UTC."""
        return self._call(self._venue.controls.now())

    def advance(
        self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0, to: datetime | None = None
    ) -> datetime:
        """Move the market's clock forward by a duration or ``to`` a time (by default in UTC); return the new time.

        Candles close, orders expire, phases begin, funding is paid and order flows trade in chronological order.  A
        long advance tells ``on_progress`` how far it is.  Ctrl-C ends it, and the venue stays usable at the time that
        it has reached.
        """
        venue = self._venue
        work = venue.controls.advance(days=days, hours=hours, minutes=minutes, seconds=seconds, to=to)
        advancing = interruptible.run_on(self._loop, work)
        try:
            return wait_with_progress(advancing, lambda: self._call(venue.advances.progress()), self.on_progress)
        finally:
            if not advancing.done() and advancing.cancel():
                self._call(venue.advances.until_ended())

    def inject(self, fault: str, *, seconds: float | None = None, error: bool = False) -> None:
        """Start one of the drill's faults, such as ``"lost-answer"``, replacing any active fault.

        ``seconds`` is the delay of responses, the duration of a rate limit, or the offset of the clock.  With
        ``error``, a lost response becomes the code -1007 instead of a dropped connection.
        """
        self._call(self._venue.controls.inject(fault, seconds=seconds, error=error))

    def recover(self) -> None:
        """End the active fault, if any."""
        self._call(self._venue.controls.recover())

    def _call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run it in the venue's thread."""
        return interruptible.run_on(self._loop, work).result()

    # --- what the bot has done -------------------------------------------------------------

    def wait_until(self, condition: Callable[[], object], *, timeout_s: float = 10) -> Any:
        """Call ``condition`` until it returns a true value, and return that value.  In a coroutine, await the call.

        Raises TimeoutError after ``timeout_s`` of real time, with the last value, the streams and the bot's requests.
        """
        return Wait(condition, timeout_s, self._seen).run()

    def _seen(self) -> str:
        streams = ", ".join(sorted(self.streams())) or "none"
        return f"subscribed streams: {streams}\nrequests:\n{self.report() or 'none'}"

    def streams(self) -> set[str]:
        """Return the streams that have a subscriber, such as ``btcusdt@trade`` and ``alice@userData``.

        The names lack a pace such as ``@100ms``.  A subscriber gets the events of every later control.
        """
        return self._call(self._venue.streams())

    def requests(self) -> list[SentRequest]:
        """Return the last 10,000 requests by REST and the WebSocket API, oldest first, without keys and signatures."""
        has_opened = self._opened.done() and not self._opened.cancelled() and not self._opened.exception()
        return self._opened.result().requests() if has_opened else []

    def refusals(self) -> list[Refusal]:
        """Return the ``count`` of all refused requests for each ``code`` and ``reason``, the most frequent first."""
        return self._venue.refusals()

    def report(self) -> str:
        """Return the bot's last requests and their outcomes as text, which pytest shows for a failed test."""
        return describe(self.requests())

    # --- what a test asserts ---------------------------------------------------------------

    def fills(self, account: str | int) -> list[Fill]:
        """Return the account's fills, oldest first, excluding busted trades.  In a contract each is a FuturesFill."""
        return self._call(self._venue.views.fills(account))

    def open_orders(self, account: str | int) -> list[OpenOrder]:
        """Return the account's open orders, oldest first.  As at Binance, :meth:`conditional_orders` are apart."""
        return self._call(self._venue.views.open_orders(account))

    def balances(self, account: str | int) -> dict[str, Balance]:
        """Return the account's spot balance in each of the venue's assets, by symbol."""
        return self._call(self._venue.views.balances(account))

    def wallet(self, account: str | int) -> Wallet:
        """Return the account's futures wallet."""
        return self._call(self._venue.views.wallet(account))

    def positions(self, account: str | int) -> list[Position]:
        """Return the account's open positions in contracts."""
        return self._call(self._venue.views.positions(account))

    def conditional_orders(self, account: str | int) -> list[ConditionalOrder]:
        """Return the account's stops, take-profits and trailing stops that wait in contracts, oldest first."""
        return self._call(self._venue.views.conditional_orders(account))

    def liquidations(self, account: str | int) -> list[FuturesFill]:
        """Return the fills with which the account's positions were liquidated, oldest first."""
        return self._call(self._venue.views.liquidations(account))

    # --- opening and closing ---------------------------------------------------------------

    def open(self) -> None:
        """Start the venue, and wait until the file is applied, the gateways listen and the flows have filled the books.

        Raises RefusedError if the directory is in use, its data does not fit the file, or the venue was opened before.
        Raises ValueError if the directory belongs to a cluster with other nodes.
        """
        self._start()
        try:
            self._opened.result()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the blocking clients, stop the venue and remove temporary data.  A second call does nothing.

        Raises the error that stopped the node, the FIX gateway or a flow, if any.
        """
        try:
            self._clients.close()
        finally:
            self._lease.cancel()
            interruptible.join(self._thread)
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, _kind: object = None, error: BaseException | None = None, _trace: object = None) -> None:
        self._add_report(error)
        self.close()

    async def __aenter__(self) -> Self:
        self._start()
        try:
            await asyncio.to_thread(self._opened.result)
        except BaseException:
            await asyncio.to_thread(self.close)
            raise
        return self

    async def __aexit__(self, _kind: object = None, error: BaseException | None = None, _trace: object = None) -> None:
        self._add_report(error)
        # The loop goes on meanwhile, so that its clients can answer a Logout or the end of a WebSocket.
        await asyncio.to_thread(self.close)

    def _add_report(self, error: BaseException | None) -> None:
        """For a test that opens its venue itself, where the plugin finds no fixture."""
        if isinstance(error, AssertionError) and (text := self.report()):
            error.add_note(f"Requests to the venue:\n{text}")

    @property
    def _venue(self) -> EmbeddedVenue:
        if self._lease.cancelled() or not self._opened.done():
            raise RefusedError("the venue is not open; use it with `with` or `async with`, or call its open() first")
        return self._opened.result()

    def _start(self) -> None:
        if self._thread.ident is not None or self._lease.cancelled():
            raise RefusedError("the venue was opened or closed before, and a venue opens only once; make a new one")
        require_node_threads()
        self._thread.start()

    # --- the venue's thread ----------------------------------------------------------------

    def _run(self) -> None:
        try:
            with ExitStack() as stack:
                directory = self._directory or stack.enter_context(scratch_directory())
                asyncio.run(self._serve(Path(expand_home(directory)).absolute()))
        except asyncio.CancelledError:
            self._opened.cancel()
        except BaseException as error:  # noqa: BLE001 - it is raised in the test's thread
            if self._opened.done():
                self._failure = error
            else:
                self._opened.set_exception(error)

    async def _serve(self, directory: Path) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._loop = task.get_loop()
        ignore_poller_errors(self._loop)
        real_time.keep_real_time(self._loop)
        asyncio.wrap_future(self._lease).add_done_callback(lambda _: task.cancel())
        async with embed_venue(self._file, directory, partial(self._tell, real_time.monotonic())) as venue:
            self._opened.set_result(venue)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            task.uncancel()

    def _tell(self, started_s: float, event: VenueEvent) -> None:
        is_progress = event.event == "starting"
        logger.log(logging.INFO if is_progress else logging.WARNING, "%(text)s", {"text": event.text})
        if is_progress and real_time.monotonic() - started_s >= PROGRESS_S:
            self.on_progress(event.text)


def _texts(field: str, value: Any) -> Any:
    """Integers and Decimals as decimal strings, also in lists.  The controls name anything else that is no string."""
    if isinstance(value, Integral | Decimal):
        return decimal_text(field, value)
    return [_texts(field, each) for each in value] if isinstance(value, list | tuple) else value


def _print_progress(line: str) -> None:
    with suppress(OSError):  # a closed stderr must not end the advance
        print(f"matchengine: {line}", file=sys.stderr, flush=True)  # noqa: T201 - for a person who waits
