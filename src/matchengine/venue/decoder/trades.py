"""The columns of packed trades, and of book updates."""

# ruff: noqa: SLF001 - the functions in COLUMNS are parts of their class

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from struct import Struct
from typing import ClassVar, Final

from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.exchange.types import Side, UpdateAction
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import JournalBatch
from matchengine.venue.decoder import formats
from matchengine.venue.decoder.cells import Cells, DecimalFormat, Texts
from matchengine.venue.decoder.rows import PackedRows, fields_of, fixed_starts
from matchengine.venue.decoder.words import word_of

#: What a record gets from its batch or its page.  Stamps lie at the same offsets as their records.
_UPDATE_STAMP: Final = Struct(f"<Qq{BOOK_UPDATE.size - 16}x")
_TRADE_STAMP: Final = Struct(f"<I{TRADE.size - 4}x")
_BOTH_SIDES: Final = Side.BUY + Side.SELL


class _MarketRows(PackedRows):
    """Records of one ``layout`` in ticks and lots, whose ``STAMP_FIELDS`` are in the ``stamps`` beside them."""

    STAMP_FIELDS: ClassVar[Collection[str]]

    def __init__(self, records: bytes, stamps: bytes, layout: Struct, instruments: Mapping[int, Instrument]) -> None:
        super().__init__(records, fixed_starts(records, layout))
        self._stamps = stamps
        self._instruments = instruments

    def _source(self, name: str) -> bytes:
        return self._stamps if name in self.STAMP_FIELDS else self._records

    def _amount(self, name: str, form: Callable[[Instrument], DecimalFormat]) -> Texts:
        return self.decimals(name, "instrument", lambda number: form(self._instruments[number]))

    COLUMNS: ClassVar[Mapping[str, Callable[..., Cells]]] = {
        "time": lambda rows: rows.ids("time"),
        "log_index": lambda rows: rows.ids("index"),
        "symbol": lambda rows: rows.words("instrument", lambda number: rows._instruments[number].symbol),
        "trade_id": lambda rows: rows.ids("trade_id"),
        "price": lambda rows: rows._amount("price", formats.price),
        "quantity": lambda rows: rows._amount("quantity", formats.quantity),
    }


class TradeRows(_MarketRows):
    """Packed trades, in ``parts`` that each have their instrument, and the ids of the ``busted`` ones."""

    STAMP_FIELDS = fields_of(_TRADE_STAMP.format, "instrument")
    FIELDS = STAMP_FIELDS | fields_of(TRADE.format, "trade_id price quantity index time taker")

    def __init__(self, parts: Sequence[tuple[bytes, Instrument]], busted: Collection[int] = ()) -> None:
        stamps = (_TRADE_STAMP.pack(each.number) * (len(records) // TRADE.size) for records, each in parts)
        instruments = {each.number: each for _, each in parts}
        super().__init__(b"".join(records for records, _ in parts), b"".join(stamps), TRADE, instruments)
        self._busted = busted

    COLUMNS: ClassVar[Mapping[str, Callable[[TradeRows], Cells]]] = {
        **_MarketRows.COLUMNS,
        "taker": lambda rows: rows.words("taker", word_of(pb.Side)),
        "busted": lambda rows: rows.flags(rows.has_id("trade_id", rows._busted)),
    }


class UpdateRows(_MarketRows):
    """The book updates of some batches; ``side`` is that of the order that was in the book."""

    STAMP_FIELDS = fields_of(_UPDATE_STAMP.format, "index time")
    FIELDS = STAMP_FIELDS | fields_of(
        BOOK_UPDATE.format, "action side reserved instrument order_id price quantity trade_id"
    )

    def __init__(self, batches: Iterable[JournalBatch], instruments: Mapping[int, Instrument]) -> None:
        records = []
        stamps = []
        for batch in batches:
            records.append(updates := batch.updates)
            stamps.append(_UPDATE_STAMP.pack(batch.index, batch.exchange_time) * (len(updates) // BOOK_UPDATE.size))
        super().__init__(b"".join(records), b"".join(stamps), BOOK_UPDATE, instruments)

    def _taker(self) -> Texts:
        """The side of the order that came last; none in an auction."""
        word = word_of(pb.Side)
        return self.words("side", lambda side: word(_BOTH_SIDES - side), ~self.among("action", [UpdateAction.CROSSED]))

    COLUMNS: ClassVar[Mapping[str, Callable[[UpdateRows], Cells]]] = {
        **_MarketRows.COLUMNS,
        "action": lambda rows: rows.words("action", lambda action: UpdateAction(action).name.lower()),
        "side": lambda rows: rows.words("side", word_of(pb.Side)),
        "order_id": lambda rows: rows.ids("order_id"),
        "taker": _taker,
    }
