"""A venue in the test's own process.

Rules of this file.  The venue has a thread and an event loop of its own, so a test may block its thread or its loop.
"""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
import threading
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, Self

from matchengine import sync
from matchengine.errors import RefusedError
from matchengine.gateways.web.signatures import ApiKey
from matchengine.tools.up.embedded import EmbeddedVenue, embed_venue
from matchengine.tools.up.events import VenueEvent
from matchengine.tools.venue_file.reading import read_venue
from matchengine.util.user_files import expand_home
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

logger = logging.getLogger(__name__)

_DEFAULT_FILE: Final = """
assets = { USDT.decimals = 8, BTC.decimals = 8 }
instruments.BTCUSDT = { base = "BTC", quote = "USDT", tick = "0.01", lot = "0.00001" }
accounts.alice = { number = 1, funds = { USDT = "100000", BTC = "10" }, key = true, fix.sender_comp_id = "ALICE" }
accounts.bob = { number = 2, funds = { USDT = "100000", BTC = "10" }, key = true, fix.sender_comp_id = "BOB" }
operators.admin = {}
"""


class Venue:
    """One node and both gateways on free loopback ports, in this process.  Use it with ``with`` or ``async with``.

    ``file`` is the text of a venue file, or its :class:`~pathlib.Path`.  Paths in a text are relative to the current
    directory.  Of the table ``[venue]`` only the ranking counts, so the file of ``matchengine up`` can be used as it
    is.  By default there are an empty book of BTCUSDT without fees, the operator ``admin``, and the accounts ``alice``
    and ``bob``.  Each account has 100,000 USDT, 10 BTC, a key, and a FIX session with its name in capitals.

    The data is temporary, unless a ``directory`` is given.  A later venue there continues with the same books,
    balances, keys and ports.

    Raises InputError for a mistake in the file.  Addresses, keys and clients raise RefusedError while the venue is not
    open.
    """

    def __init__(
        self, file: str | os.PathLike[str] = _DEFAULT_FILE, *, directory: str | os.PathLike[str] | None = None
    ) -> None:
        self._file = read_venue("<venue>", file) if isinstance(file, str) else read_venue(Path(file))
        self._directory = directory
        self._thread = threading.Thread(target=self._run, name="matchengine-venue", daemon=True)
        self._opened: Future[EmbeddedVenue] = Future()
        #: Cancelled to end the venue.
        self._lease: Future[None] = Future()
        self._failure: BaseException | None = None
        self._clients = ExitStack()

    # --- addresses and keys ----------------------------------------------------------------

    @property
    def url(self) -> str:
        """Of the REST API and the page, such as ``http://127.0.0.1:40123``."""
        return f"http://{self._venue.web}"

    @property
    def ws_url(self) -> str:
        """Of the WebSockets, such as ``ws://127.0.0.1:40123``; a client appends ``/ws`` or ``/ws-api/v3``."""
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
        """Where the node's data and the keys are."""
        return self._venue.directory

    @property
    def keys(self) -> dict[str, ApiKey]:
        """The API keys by the names of their accounts and operators; each has a ``key`` and a ``secret``."""
        return self._venue.keys

    # --- clients ---------------------------------------------------------------------------

    def client(self, account: str | int) -> sync.ExchangeClient:
        """An open blocking client for the account with this name or number, which the venue closes at its end.

        It can also do what operators do.  Raises ValueError for a name that the file lacks, as the other clients do.
        """
        return self._clients.enter_context(sync.ExchangeClient(self.address, account=self._number(account)))

    def reader(self, account: str | int) -> sync.ExchangeReader:
        """An open blocking reader of the markets and of this account, which the venue closes at its end."""
        return self._clients.enter_context(sync.ExchangeReader(self.address, account=self._number(account)))

    def async_client(self, account: str | int) -> ExchangeClient:
        """A client for this account, to be used with ``async with``."""
        return ExchangeClient(self.address, account=self._number(account))

    def async_reader(self, account: str | int) -> ExchangeReader:
        """A reader of the markets and of this account, to be used with ``async with``."""
        return ExchangeReader(self.address, account=self._number(account))

    def _number(self, account: str | int) -> int:
        if isinstance(account, int):
            return account
        numbers = {each.name: each.number for each in self._file.accounts}
        if account not in numbers:
            raise ValueError(f"account: {account!r} is not in the venue file, which has {', '.join(numbers) or 'none'}")
        return numbers[account]

    # --- opening and closing ---------------------------------------------------------------

    def open(self) -> None:
        """Return when the file is applied, the gateways listen, and the flows have filled their books.

        Raises RefusedError if the directory is in use or its data does not fit the file, and if the venue was opened
        before.  Raises ValueError for the directory of a cluster with other nodes.
        """
        self._start()
        try:
            self._opened.result()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the blocking clients, stop everything, and remove temporary data; does nothing the second time.

        Raises the error that has stopped the node, the FIX gateway or a flow, if one has.
        """
        try:
            self._clients.close()
        finally:
            self._lease.cancel()
            if self._thread.is_alive():
                self._thread.join()
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        self._start()
        try:
            await asyncio.to_thread(self._opened.result)
        except BaseException:
            await asyncio.to_thread(self.close)
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        # The loop goes on meanwhile, so that its clients can answer a Logout or the end of a WebSocket.
        await asyncio.to_thread(self.close)

    @property
    def _venue(self) -> EmbeddedVenue:
        if self._lease.cancelled() or not self._opened.done():
            raise RefusedError("the venue is not open; use it with `with` or `async with`, or call its open() first")
        return self._opened.result()

    def _start(self) -> None:
        if self._thread.ident is not None or self._lease.cancelled():
            raise RefusedError("the venue was opened or closed before, and a venue opens only once; make a new one")
        self._thread.start()

    # --- the venue's thread ----------------------------------------------------------------

    def _run(self) -> None:
        try:
            with ExitStack() as stack:
                directory = self._directory or stack.enter_context(tempfile.TemporaryDirectory(prefix="matchengine-"))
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
        asyncio.wrap_future(self._lease).add_done_callback(lambda _: task.cancel())
        async with embed_venue(self._file, directory, _log) as venue:
            self._opened.set_result(venue)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            task.uncancel()


def _log(event: VenueEvent) -> None:
    logger.log(logging.INFO if event.event == "starting" else logging.WARNING, "%(text)s", {"text": event.text})
