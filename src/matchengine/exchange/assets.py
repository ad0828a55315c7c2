"""Assets: the currencies and coins that accounts hold, their totals, and each instrument's base and quote asset."""

from collections.abc import Callable, Collection, Iterator, Sequence
from struct import Struct
from typing import Final

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.books import Books
from matchengine.exchange.full_reports import AMOUNT_BYTES, pack_amount, unpack_amount
from matchengine.exchange.instruments import Instrument, InstrumentTable
from matchengine.exchange.layout import MAX_ASSETS, MAX_DECIMALS
from matchengine.exchange.money_codec import ASSET, AssetNaming, MoneyOutcome, pack_name, unpack_asset
from matchengine.exchange.queries import Asset, InstrumentAssets
from matchengine.exchange.redemption_table import RedemptionTable
from matchengine.exchange.types import MAX_AMOUNT_UNITS, WHOLE_RATE, Phase, Reason, Rule

#: The highest number of a contract's asset.  The futures part of a report has only 16 bits for it.
MAX_CONTRACT_ASSET: Final = 65_535
_MAX_EARLIEST_ASSETS: Final = 4096

_COUNT: Final = Struct("<I")


def max_assets(level: int) -> int:
    """The maximum number of assets at a feature level.  Assets are never removed."""
    if level >= levels.MORE_ASSETS:
        return MAX_ASSETS
    return MAX_CONTRACT_ASSET if level >= levels.MORE_LISTINGS else _MAX_EARLIEST_ASSETS


class AssetTable:
    """All assets in the order of their numbers."""

    def __init__(self) -> None:
        self._all: list[Asset] = []
        self._by_symbol: dict[str, Asset] = {}
        self._listed: dict[int, Asset] = {}
        #: Deposits less posted withdrawals and redeemed units, by asset number.  Every asset has an entry.
        self.totals: dict[int, int] = {}
        self.redemptions = RedemptionTable()
        #: The listed instruments in which an asset is the base or the quote, if there are any.
        self._markets: dict[int, set[int]] = {}
        #: The delisted instruments in which a listed asset is the base, if there are any.  0 has those without assets.
        self._past_markets: dict[int, set[int]] = {}

    def all(self) -> Sequence[Asset]:
        """Every asset, without a copy; number n is at position n - 1."""
        return self._all

    def listed(self) -> Collection[Asset]:
        """The assets without a finished redemption, in the order of their numbers, and without a copy."""
        return self._listed.values()

    def delist(self, number: int) -> None:
        """Take an asset out of :meth:`listed`, and forget its past markets."""
        del self._listed[number]
        self._past_markets.pop(number, None)

    def get(self, number: int) -> Asset | None:
        """The asset with this number, or None."""
        return self._all[number - 1] if 0 < number <= len(self._all) else None

    def find(self, symbol: str) -> Asset | None:
        """The asset with this symbol, or None."""
        return self._by_symbol.get(symbol)

    def define(self, symbol: str, decimals: int, level: int) -> MoneyOutcome:
        """Add an asset."""
        if decimals > MAX_DECIMALS:
            return MoneyOutcome(Reason.INVALID_ASSET)
        if symbol in self._by_symbol:
            return MoneyOutcome(Reason.DUPLICATE_ASSET)
        if len(self._all) == max_assets(level):
            return MoneyOutcome(Reason.TOO_MANY_ASSETS)
        asset = self._by_symbol[symbol] = Asset(len(self._all) + 1, symbol, decimals)
        self._all.append(asset)
        self._listed[asset.number] = asset
        self.totals[asset.number] = 0
        return MoneyOutcome(Reason.NONE, asset.number)

    # --- instruments -------------------------------------------------------------------------

    def markets(self, asset: int) -> list[int]:
        """The listed instruments in which an asset is the base or the quote, in rising order."""
        return sorted(self._markets.get(asset, ()))

    def add_market(self, instrument: int, named: InstrumentAssets) -> None:
        """Note that a listed instrument has these assets."""
        for asset in named.base, named.quote:
            self._markets.setdefault(asset, set()).add(instrument)

    def remove_market(self, instrument: int, named: InstrumentAssets) -> None:
        """Take an instrument with these assets out of :meth:`markets`."""
        for asset in named.base, named.quote:
            self._markets[asset].remove(instrument)
            if not self._markets[asset]:
                del self._markets[asset]

    def past_markets(self, asset: int) -> list[int]:
        """The delisted instruments in which a listed asset is the base, in rising order."""
        return sorted(self._past_markets.get(asset, ()))

    def all_past_markets(self) -> list[int]:
        """The delisted instruments that have a listed asset as their base, or no assets; in any order."""
        return [number for numbers in self._past_markets.values() for number in numbers]

    def add_past_market(self, instrument: int, named: InstrumentAssets | None) -> None:
        """Note that a delisted instrument has these assets, or none."""
        if named is None or named.base in self._listed:
            self._past_markets.setdefault(named.base if named else 0, set()).add(instrument)

    def has_retired(self, named: InstrumentAssets | AssetNaming) -> bool:
        """Whether the base or the quote asset is retired."""
        return named.base in self.redemptions or named.quote in self.redemptions

    def fitted(self, named: InstrumentAssets, instrument: Instrument) -> InstrumentAssets | None:
        """A copy of ``named`` with the factors that convert an instrument's lots and notionals into asset units.

        Returns None if an asset is unknown, or if a factor is fractional or too large.
        """
        base, quote = self.get(named.base), self.get(named.quote)
        if base is None or quote is None:
            return None
        lot, lot_decimals = instrument.lot_size, instrument.quantity_decimals
        per_lot, rest = divmod(lot * 10**base.decimals, 10**lot_decimals)
        per_amount, other_rest = divmod(
            instrument.tick_size * lot * 10**quote.decimals, 10 ** (instrument.price_decimals + lot_decimals)
        )
        if rest or other_rest or max(per_lot, per_amount) >= MAX_AMOUNT_UNITS:
            return None
        return replace(named, base_per_lot=per_lot, quote_per_amount=per_amount)

    def resolve(self, naming: AssetNaming, instrument: Instrument) -> InstrumentAssets | Reason:
        """Validate an instrument's settlement assets; returns them with conversion factors, or a rejection reason."""
        if naming.base not in self.totals or naming.quote not in self.totals:
            return Reason.UNKNOWN_ASSET
        if naming.base == naming.quote:
            return Reason.INVALID_ASSET
        if self.has_retired(naming):
            return Reason.ASSET_RETIRED
        fees = naming.is_fee_received, naming.max_fee, naming.fee_account
        wanted = self.fitted(InstrumentAssets(naming.base, naming.quote, 0, 0, *fees), instrument)
        if wanted is None:
            return Reason.UNITS_DO_NOT_FIT
        return wanted

    def name(self, naming: AssetNaming, instruments: InstrumentTable, books: Books) -> Reason:
        """Set an instrument's assets, or change how its fees are paid; returns the reason for a refusal, or NONE."""
        instrument = instruments.get(naming.instrument)
        if instrument is None:
            return Reason.UNKNOWN_INSTRUMENT
        if books.rule(instrument.number, Rule.PHASE) == Phase.DELISTED:
            return Reason.INSTRUMENT_DELISTED
        wanted = self.resolve(naming, instrument)
        if isinstance(wanted, Reason):
            return wanted
        reason = _check_change(books, instrument.number, wanted)
        if not reason:
            books.set_assets(instrument.number, wanted)
            self.add_market(instrument.number, wanted)
        return reason

    # --- snapshots ---------------------------------------------------------------------------

    def freeze(self) -> Iterator[bytes]:
        """Copy the assets, and return them in snapshot format, in chunks that any thread may read."""
        return _pack(list(self._all), dict(self.totals))

    def load(self, level: int, take: Callable[[int], bytes]) -> None:
        """Load the output of :meth:`freeze`; ``take(n)`` reads n bytes.  Raises ValueError for invalid data."""
        for _ in range(_COUNT.unpack(take(_COUNT.size))[0]):
            defined = self.define(*unpack_asset(take(ASSET.size)), level)
            total = unpack_amount(take(AMOUNT_BYTES))
            if defined.reason or not 0 <= total < MAX_AMOUNT_UNITS:
                raise ValueError(f"snapshot: an asset is not valid, or cannot have the total {total}")
            self.totals[defined.number] = total


def _pack(assets: list[Asset], totals: dict[int, int]) -> Iterator[bytes]:
    records = (
        ASSET.pack(pack_name("symbol", each.symbol), each.decimals) + pack_amount(totals[each.number])
        for each in assets
    )
    yield _COUNT.pack(len(assets)) + b"".join(records)


def _check_change(books: Books, instrument: int, wanted: InstrumentAssets) -> Reason:
    present = books.assets(instrument)
    if present is not None and (present.base, present.quote) != (wanted.base, wanted.quote):
        return Reason.ASSETS_ARE_FIXED
    # Only the fee account may change while orders are open: the other settings determine the orders' holds.
    if books.has_orders(instrument) and present != replace(wanted, fee_account=present.fee_account if present else 0):
        return Reason.ORDERS_ARE_OPEN
    if not do_rates_fit(books, instrument, wanted):
        return Reason.INVALID_RULE
    return Reason.NONE if books.has_room_for(wanted.fee_account) else Reason.TOO_MANY_ACCOUNTS


def do_rates_fit(books: Books, instrument: int, named: InstrumentAssets) -> bool:
    """Whether an instrument's current fee rates are valid with these assets and their fee settings."""
    rates = books.rule(instrument, Rule.MAKER_FEE), books.rule(instrument, Rule.TAKER_FEE)
    return named.max_fee <= WHOLE_RATE and (min(rates) >= 0 if named.is_fee_received else max(rates) <= named.max_fee)
