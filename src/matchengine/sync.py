"""Blocking clients, for scripts and notebooks.

They have the same names, methods, arguments and errors as the asynchronous clients in :mod:`matchengine`, but each call
blocks until its result is ready.  From its first call or its ``open()`` on, each client runs an event loop on its own
thread.  Several threads may share a client, and forked workers may inherit one that has not been used.  Do not call a
client from the thread that runs the node's event loop, because the node could not respond.
"""

# ruff: noqa: SLF001 - the classes of this file share the thread of a client

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from concurrent.futures import CancelledError, Future
from contextlib import ExitStack, contextmanager, suppress
from copy import copy
from typing import Any, Concatenate, Literal, Self, cast, overload

from matchengine.replication.client import client as machine
from matchengine.replication.client.blocking import BlockingClient, iterating_rows
from matchengine.replication.client.commands.session import TIMEOUT_S, WINDOW
from matchengine.replication.client.commands.session_client import SessionClient
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity, TlsPath
from matchengine.replication.machines.machine import Machine
from matchengine.replication.machines.returns import Returns
from matchengine.store.blocking import Lease, StoreClient
from matchengine.v1 import exchange_pb2
from matchengine.v1.journal_pb2 import CandlePage, MovementPage, ReportPage, TradePage
from matchengine.venue.client import exchange, feeds
from matchengine.venue.client.feed_batches import ReportBatch
from matchengine.venue.client.journal_queries import next_after

__all__ = ["Client", "ExchangeClient", "ExchangeReader", "Lease", "MachineClient", "StoreClient"]


_blocking = BlockingClient.calling
_iterating = BlockingClient.iterating


class _BlockingSession[S: SessionClient[Any, Any], C, A](BlockingClient[S]):
    """What clients with a session share."""

    _connects_itself = True

    def apply(self, command: C) -> A:
        """Send one command and return its response.

        Raises UnknownOutcomeError if no part of the response arrives in time; the command may still take effect once.
        """
        answer: A = self.run(self._client.apply(command))
        return answer

    def submit(self, command: C) -> Future[A]:
        """Wait for room in the window, queue one command, and return a future for its response."""
        queued: asyncio.Future[A] = self.run(self._client.submit(command))

        async def answer() -> A:
            return await queued

        return self._give(answer())

    def slices(self, command: C) -> Iterator[A]:
        """Send one command and yield its response in slices as they arrive."""
        return self._iterate(cast("AsyncGenerator[A]", self._client.slices(command)))


class Client(_BlockingSession[machine.Client, bytes, bytes]):
    """The blocking version of :class:`matchengine.Client`."""

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        window: int = WINDOW,
        tls: TlsPath = "",
    ) -> None:
        super().__init__(machine.Client(addresses, name=name, timeout_s=timeout_s, window=window, tls=tls))

    def apply(self, command: bytes, *, request_id: str | None = None) -> bytes:
        """See :meth:`matchengine.Client.apply`."""
        return self.run(self._client.apply(command, request_id=request_id))

    query = _blocking(machine.Client.query)
    watch = _iterating(machine.Client.watch)


class MachineClient[C, R](BlockingClient[machine.MachineClient[C, R]]):
    """The blocking version of :class:`matchengine.MachineClient`."""

    _connects_itself = True

    def __init__(
        self,
        machine_class: type[Machine[C, R]],
        addresses: str | Sequence[str],
        *,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        window: int = WINDOW,
        tls: TlsPath = "",
    ) -> None:
        client = machine.MachineClient(machine_class, addresses, name=name, timeout_s=timeout_s, window=window, tls=tls)
        super().__init__(client)

    @property
    def timeout_s(self) -> float:
        """See :attr:`matchengine.MachineClient.timeout_s`."""
        return self._client.timeout_s

    def renew_session(self) -> None:
        """See :meth:`matchengine.MachineClient.renew_session`."""
        self.run(self._client.renew_session())

    @overload
    def apply[T](self, command: Returns[T], *, request_id: str | None = None) -> T: ...

    @overload
    def apply(self, command: C, *, request_id: str | None = None) -> R: ...

    def apply(self, command: Any, *, request_id: str | None = None) -> Any:
        """See :meth:`matchengine.MachineClient.apply`."""
        return self.run(self._client.apply(command, request_id=request_id))

    def query[**P, T](self, method: Callable[Concatenate[Any, P], T], *args: P.args, **kwargs: P.kwargs) -> T:
        """See :meth:`matchengine.MachineClient.query`."""
        return self.run(self._client.query(method, *args, **kwargs))

    def watch[**P, T](self, method: Callable[Concatenate[Any, P], T], *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        """See :meth:`matchengine.MachineClient.watch`."""
        return self._iterate(self._client.watch(method, *args, **kwargs))


class ExchangeReader(BlockingClient[exchange.ExchangeReader]):
    """The blocking version of :class:`matchengine.ExchangeReader`."""

    _connects_itself = True

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        account: int = 1,
        timeout_s: float = TIMEOUT_S,
        tls: TlsPath = "",
        max_unread_bytes: int | None = None,
        trader: str = "",
        cluster: ClusterIdentity | None = None,
        prefer_nonvoters: bool = True,
        must_keep_up: bool = False,
    ) -> None:
        reader = exchange.ExchangeReader(
            addresses,
            account=account,
            timeout_s=timeout_s,
            tls=tls,
            max_unread_bytes=max_unread_bytes,
            trader=trader,
            cluster=cluster,
            prefer_nonvoters=prefer_nonvoters,
            must_keep_up=must_keep_up,
        )
        super().__init__(reader)

    depth = _blocking(exchange.ExchangeReader.depth)
    order = _blocking(exchange.ExchangeReader.order)
    quote = _blocking(exchange.ExchangeReader.quote)
    instruments = _blocking(exchange.ExchangeReader.instruments)
    current_index = _blocking(exchange.ExchangeReader.current_index)
    open_orders = _blocking(exchange.ExchangeReader.open_orders)
    executions = _blocking(exchange.ExchangeReader.executions)
    parties = _blocking(exchange.ExchangeReader.parties)
    instrument_status = _blocking(exchange.ExchangeReader.instrument_status)
    account_status = _blocking(exchange.ExchangeReader.account_status)
    grants = _blocking(exchange.ExchangeReader.grants)
    calendars = _blocking(exchange.ExchangeReader.calendars)
    exchange_time = _blocking(exchange.ExchangeReader.exchange_time)
    gateway_sessions = _blocking(exchange.ExchangeReader.gateway_sessions)
    assets = _blocking(exchange.ExchangeReader.assets)
    balances = _blocking(exchange.ExchangeReader.balances)
    all_balances = iterating_rows(exchange.ExchangeReader.all_balances)
    funding_status = _blocking(exchange.ExchangeReader.funding_status)
    redemption = _blocking(exchange.ExchangeReader.redemption)
    contracts = _blocking(exchange.ExchangeReader.contracts)
    wallet = _blocking(exchange.ExchangeReader.wallet)
    position_pages = _iterating(exchange.ExchangeReader.position_pages)
    order_pages = _iterating(exchange.ExchangeReader.order_pages)
    follow = _iterating(exchange.ExchangeReader.follow)
    follow_by_order = _iterating(exchange.ExchangeReader.follow_by_order)
    trades = iterating_rows(exchange.ExchangeReader.trades)
    reports = iterating_rows(exchange.ExchangeReader.reports)
    movements = iterating_rows(exchange.ExchangeReader.movements)
    follow_orders = _iterating(exchange.ExchangeReader.follow_orders)
    follow_positions = _iterating(exchange.ExchangeReader.follow_positions)
    follow_status = _iterating(exchange.ExchangeReader.follow_status)
    trade_batches = _iterating(exchange.ExchangeReader.trade_batches)
    report_batches = _iterating(exchange.ExchangeReader.report_batches)
    last_report = _blocking(exchange.ExchangeReader.last_report)
    past_reports = _blocking(exchange.ExchangeReader.past_reports)
    past_orders = _blocking(exchange.ExchangeReader.past_orders)
    past_movements = _blocking(exchange.ExchangeReader.past_movements)
    statement = _blocking(exchange.ExchangeReader.statement)
    past_trades = _blocking(exchange.ExchangeReader.past_trades)
    candles = _blocking(exchange.ExchangeReader.candles)
    daily_statistics = _blocking(exchange.ExchangeReader.daily_statistics)
    journal_status = _blocking(exchange.ExchangeReader.journal_status)
    drop_copy = _iterating(exchange.ExchangeReader.drop_copy)

    @property
    def cluster(self) -> ClusterIdentity:
        """See :attr:`matchengine.ExchangeReader.cluster`."""
        return self._client.cluster

    @property
    def read_index(self) -> int:
        """See :attr:`matchengine.ExchangeReader.read_index`."""
        return self._client.read_index

    def for_account(self, account: int, trader: str = "", *, first: str = "") -> Self:
        """See :meth:`matchengine.ExchangeReader.for_account`."""
        reader = copy(self)
        reader._client, reader._loop = self._client.for_account(account, trader, first=first), None
        return reader

    def shared_reports(self, leader: Callable[[], str]) -> SharedReports:
        """See :meth:`matchengine.ExchangeReader.shared_reports`."""
        return SharedReports(self, self._client.shared_reports(leader))

    @staticmethod
    def pages[**P, AnyPage: (ReportPage, MovementPage, TradePage, CandlePage)](
        query: Callable[P, AnyPage], *args: P.args, **kwargs: P.kwargs
    ) -> Iterator[AnyPage]:
        """See :meth:`matchengine.ExchangeReader.pages`."""
        while True:
            page = query(*args, **kwargs)
            yield page
            if not page.more:
                return
            kwargs["after"] = next_after(kwargs.get("after"), page)


class SharedReports:
    """The reports of many accounts through one stream.  :meth:`run` needs a thread of its own."""

    def __init__(self, reader: ExchangeReader, shared: feeds.SharedReports) -> None:
        self._reader = reader
        self._shared = shared

    def run(self) -> None:
        """Receive reports until the reader is closed."""
        with suppress(CancelledError):
            self._reader.run(self._shared.run())

    def batches(self, account: int, after: int, trader: str = "", old_until: int = 0) -> Iterator[ReportBatch]:
        """Yield an account's reports after the sequence ``after``, like :meth:`ExchangeReader.report_batches`."""
        return self._reader._iterate(self._shared.batches(account, after, trader, old_until))


class ExchangeClient(_BlockingSession[exchange.ExchangeClient, exchange.Batch, exchange_pb2.SubmitResponse]):
    """The blocking version of :class:`matchengine.ExchangeClient`."""

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        account: int = 1,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        window: int = WINDOW,
        tls: TlsPath = "",
        order_entry: bool = False,
        brief: bool = False,
        full: bool = False,
        cluster: ClusterIdentity | None = None,
        recv_window_s: float | Literal["timeout"] | None = "timeout",
    ) -> None:
        client = exchange.ExchangeClient(
            addresses,
            account=account,
            name=name,
            timeout_s=timeout_s,
            window=window,
            tls=tls,
            order_entry=order_entry,
            brief=brief,
            full=full,
            cluster=cluster,
            recv_window_s=recv_window_s,
        )
        super().__init__(client)

    send = _blocking(exchange.ExchangeClient.send)
    new_order = _blocking(exchange.ExchangeClient.new_order)
    market_order = _blocking(exchange.ExchangeClient.market_order)
    cancel = _blocking(exchange.ExchangeClient.cancel)
    cancel_all = _blocking(exchange.ExchangeClient.cancel_all)
    cancel_all_after = _blocking(exchange.ExchangeClient.cancel_all_after)
    reduce = _blocking(exchange.ExchangeClient.reduce)
    replace = _blocking(exchange.ExchangeClient.replace)
    add_instrument = _blocking(exchange.ExchangeClient.add_instrument)
    change_instrument = _blocking(exchange.ExchangeClient.change_instrument)
    delist_instrument = _blocking(exchange.ExchangeClient.delist_instrument)
    set_rules = _blocking(exchange.ExchangeClient.set_rules)
    set_limits = _blocking(exchange.ExchangeClient.set_limits)
    set_fees = _blocking(exchange.ExchangeClient.set_fees)
    set_many_limits = _blocking(exchange.ExchangeClient.set_many_limits)
    set_calendar = _blocking(exchange.ExchangeClient.set_calendar)
    assign_calendar = _blocking(exchange.ExchangeClient.assign_calendar)
    remove_calendar = _blocking(exchange.ExchangeClient.remove_calendar)
    repair_time = _blocking(exchange.ExchangeClient.repair_time)
    grant = _blocking(exchange.ExchangeClient.grant)
    revoke = _blocking(exchange.ExchangeClient.revoke)
    change_gateway_sessions = _blocking(exchange.ExchangeClient.change_gateway_sessions)
    add_asset = _blocking(exchange.ExchangeClient.add_asset)
    set_assets = _blocking(exchange.ExchangeClient.set_assets)
    deposit = _blocking(exchange.ExchangeClient.deposit)
    transfer = _blocking(exchange.ExchangeClient.transfer)
    withdraw = _blocking(exchange.ExchangeClient.withdraw)
    post_withdrawal = _blocking(exchange.ExchangeClient.post_withdrawal)
    void_withdrawal = _blocking(exchange.ExchangeClient.void_withdrawal)
    fund = _blocking(exchange.ExchangeClient.fund)
    bust = _blocking(exchange.ExchangeClient.bust)
    freeze = _blocking(exchange.ExchangeClient.freeze)
    unfreeze = _blocking(exchange.ExchangeClient.unfreeze)
    redeem = _blocking(exchange.ExchangeClient.redeem)
    list_contract = _blocking(exchange.ExchangeClient.list_contract)
    set_mark = _blocking(exchange.ExchangeClient.set_mark)
    set_funding_rate = _blocking(exchange.ExchangeClient.set_funding_rate)
    set_exempt = _blocking(exchange.ExchangeClient.set_exempt)
    set_leverage = _blocking(exchange.ExchangeClient.set_leverage)
    set_margin_type = _blocking(exchange.ExchangeClient.set_margin_type)
    set_position_mode = _blocking(exchange.ExchangeClient.set_position_mode)
    move_margin = _blocking(exchange.ExchangeClient.move_margin)
    futures_transfer = _blocking(exchange.ExchangeClient.futures_transfer)

    @contextmanager
    def cancel_on_disconnect(
        self, seconds: float, *, account: int | None = None, on_lapse: Callable[[], object] | None = None
    ) -> Iterator[None]:
        """See :meth:`matchengine.ExchangeClient.cancel_on_disconnect`."""
        guard = self._client.cancel_on_disconnect(seconds, account=account, on_lapse=on_lapse)
        self.run(guard.__aenter__())
        with ExitStack() as stack:
            stack.push(lambda *error: self._clean_up(guard.__aexit__(*error)))
            yield


def reader_of(client: ExchangeClient, account: int) -> ExchangeReader:
    """A new reader for an account, with the cluster, the certificate and the timeout of a client."""
    inner = client._client
    channels = inner.channels
    return ExchangeReader(
        inner.addresses, account=account, timeout_s=inner.timeout_s, tls=channels.directory, cluster=channels.cluster
    )
