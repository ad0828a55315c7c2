"""What a test can see of an account.  ``testing.Venue``, routes and commands are fronts of this file."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from msgspec.structs import replace

from matchengine.bot_testing.embedded.controls import public_methods
from matchengine.bot_testing.embedded.records import (
    Balance,
    ConditionalOrder,
    Fill,
    FuturesFill,
    OpenOrder,
    Position,
    Wallet,
)
from matchengine.exchange.full_reports import ReportType
from matchengine.gateways.web.market.markets import futures_name, is_perpetual
from matchengine.gateways.web.server.binance_ids import shown_order_id
from matchengine.up.venue_file.model import VenueFile
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader


class Views:
    """The views of the venue of ``file``, whose node is at ``address``.

    The methods raise ValueError for an unknown name of an account.
    """

    def __init__(self, address: str, file: VenueFile) -> None:
        self._address = address
        self._file = file

    def _reader(self, account: str | int) -> ExchangeReader:
        return ExchangeReader(self._address, account=self._file.account_number(account))

    def _with_shown_id[OfOrder: Fill | OpenOrder](self, record: OfOrder) -> OfOrder:
        """The record with the order id that the account's bot sees."""
        if not self._file.up.as_binance:
            return record
        return replace(record, order_id=shown_order_id(record.symbol, record.order_id))

    async def fills(self, account: str | int) -> list[Fill]:
        """Show an account's fills, oldest first, excluding busted trades.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            pages = reader.pages(reader.past_reports, executions=True)
            reports = [report async for page in pages for report in page.reports]
            trades = [each for each in reports if each.exec_type == ReportType.TRADE and not each.busted]
            return await _named(reader, [self._with_shown_id(_fill_in(each)) for each in trades])

    async def open_orders(self, account: str | int) -> list[OpenOrder]:
        """Show an account's open orders, oldest first, excluding the conditional orders of contracts.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            orders = [each for each in await reader.open_orders() if not each.last_report.futures.conditional]
            return await _named(reader, [self._with_shown_id(OpenOrder.from_response(each)) for each in orders])

    async def balances(self, account: str | int) -> dict[str, Balance]:
        """Show an account's spot balance in each of the venue's assets.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            balances = {asset.symbol: Balance.from_texts() for asset in await reader.assets()}
            for each in (await reader.balances()).balances:
                balances[each.asset] = Balance.from_texts(each.free, each.locked)
            return balances

    # --- futures ---------------------------------------------------------------------------

    async def wallet(self, account: str | int) -> Wallet:
        """Show an account's futures wallet.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            return Wallet.from_response(await reader.wallet())

    async def positions(self, account: str | int) -> list[Position]:
        """Show an account's open positions in contracts.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            positions = [each for each in (await reader.wallet()).positions if Decimal(each.quantity)]
            return await _named(reader, [*map(Position.from_response, positions)])

    async def conditional_orders(self, account: str | int) -> list[ConditionalOrder]:
        """Show an account's stops, take-profits and trailing stops that wait in contracts, oldest first.

        Parameters
        ----------
        account
            The account's name or number.

        """
        async with self._reader(account) as reader:
            orders = [each for each in await reader.open_orders() if each.last_report.futures.conditional]
            return await _named(reader, [*map(ConditionalOrder.from_response, orders)])

    async def liquidations(self, account: str | int) -> list[FuturesFill]:
        """Show the fills with which an account's positions were liquidated, oldest first.

        Parameters
        ----------
        account
            The account's name or number.

        """
        return [each for each in await self.fills(account) if isinstance(each, FuturesFill) and each.is_liquidation]


def _fill_in(report: pb.Report) -> Fill:
    return FuturesFill.from_report(report) if report.HasField("futures") else Fill.from_report(report)


async def _named[InMarket: Fill | OpenOrder | Position | ConditionalOrder](
    reader: ExchangeReader, records: Sequence[InMarket]
) -> list[InMarket]:
    """The records with the symbols that the controls take: a contract has Binance's, unless a spot market has it."""
    listed = {each.symbol: each for each in (await reader.instruments(listed_only=True)).instruments}
    contracts = [symbol for symbol, instrument in listed.items() if is_perpetual(instrument)]
    names = {symbol: futures_name(symbol) for symbol in contracts if futures_name(symbol) not in listed}
    return [replace(each, symbol=names.get(each.symbol, each.symbol)) for each in records]


VIEWS: Final = public_methods(Views)
