"""Reports, trades, candles, movements and futures as columns, which are the same in frames and on the command line."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, auto
from operator import attrgetter
from typing import Any, Final, NamedTuple

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.decoder.rows import PackedRows
from matchengine.venue.decoder.words import word_of

#: Packed records, or objects such as messages.
type Rows = PackedRows | Sequence[Any]


class CellType(Enum):
    """What the values of a column are."""

    #: Nanoseconds since the epoch.
    TIME = auto()
    ID = auto()
    ACCOUNT = auto()
    COUNT = auto()
    #: Decimal strings.
    DECIMAL = auto()
    #: A code or a word of the exchange.
    WORD = auto()
    #: What a user has written.
    TEXT = auto()
    FLAG = auto()


class Column(NamedTuple):
    """The decoder's column of this name.  Of objects, it has the field of its name, or what ``read`` makes of each."""

    name: str
    kind: CellType
    read: Callable[[Any], Any] | None = None

    def values(self, rows: Rows) -> list[Any]:
        """One for each row; None where there is no value, such as the price of a market order."""
        if isinstance(rows, PackedRows):
            return rows.values(self.name)
        found = map(self.read or attrgetter(self.name), rows)
        if self.kind in (CellType.ACCOUNT, CellType.COUNT, CellType.FLAG):
            return list(found)
        return [value or None for value in found]


def _columns(kind: CellType, names: str) -> Iterable[Column]:
    return (Column(name, kind) for name in names.split())


def _words(name: str, enum: Any, field: str = "") -> Column:
    word = word_of(enum)
    read = attrgetter(field or name)
    return Column(name, CellType.WORD, lambda row: word(read(row)))


def _by_name(*columns: Column) -> Mapping[str, Column]:
    return {column.name: column for column in columns}


_TIME: Final = Column("time", CellType.TIME, attrgetter("exchange_time"))

#: What the answer to a command has.
ANSWER_COLUMNS: Final = _by_name(
    Column("account", CellType.ACCOUNT),
    _words("side", pb.Side),
    *_columns(CellType.WORD, "exec_type ord_status"),
    *_columns(CellType.TEXT, "symbol text_id"),
    Column("reason", CellType.WORD),
    *_columns(CellType.ID, "order_id cl_ord_id orig_cl_ord_id trade_id"),
    *_columns(CellType.DECIMAL, "price last_px last_qty leaves_qty cum_qty position"),
)
REPORT_COLUMNS: Final = _by_name(
    _TIME,
    Column("sequence", CellType.ID),
    *ANSWER_COLUMNS.values(),
    Column("orig_text_id", CellType.TEXT),
    Column("entry_time", CellType.TIME),
    *_columns(CellType.DECIMAL, "order_qty cum_notional avg_px fee"),
    _words("liquidity", pb.Liquidity),
    _words("ord_type", pb.OrdType),
    _words("time_in_force", pb.TimeInForce),
    Column("expire_time", CellType.TIME),
    *_columns(CellType.DECIMAL, "stop_price display_quantity min_quantity"),
    # It may be a percentage.
    Column("trail", CellType.WORD),
    _words("peg", pb.Peg),
    Column("peg_offset", CellType.DECIMAL),
    *_columns(CellType.FLAG, "floating post_only"),
    _words("self_trade", pb.SelfTrade),
    Column("partner", CellType.ID),
    Column("fee_asset", CellType.TEXT),
    *_columns(CellType.FLAG, "take_profit by_amount"),
    Column("activation_price", CellType.DECIMAL),
)
#: Of the fills and the trades in a page of the journal.  A feed has told of a trade before it is busted.
BUSTED: Final = Column("busted", CellType.FLAG)
TRADE_COLUMNS: Final = _by_name(
    _TIME,
    Column("trade_id", CellType.ID),
    *_columns(CellType.DECIMAL, "price quantity"),
    _words("taker", pb.Side, "taker_side"),
)
CANDLE_COLUMNS: Final = _by_name(
    Column("time", CellType.TIME),
    *_columns(CellType.DECIMAL, "open high low close volume"),
    Column("trades", CellType.COUNT),
    *_columns(CellType.DECIMAL, "notional taker_buy_volume taker_buy_notional"),
    *_columns(CellType.ID, "first_trade_id last_trade_id"),
)
MOVEMENT_COLUMNS: Final = _by_name(
    _TIME,
    Column("sequence", CellType.ID),
    Column("account", CellType.ACCOUNT),
    Column("asset", CellType.TEXT),
    _words("kind", pb.ChangeKind),
    *_columns(CellType.DECIMAL, "amount balance reserved"),
    Column("symbol", CellType.TEXT),
    *_columns(CellType.ID, "order_id trade_id"),
    Column("other_account", CellType.ACCOUNT, lambda row: row.other_account if row.HasField("other_account") else None),
    Column("source", CellType.TEXT),
    Column("number", CellType.ID),
)
STATEMENT_COLUMNS: Final = _by_name(
    Column("account", CellType.ACCOUNT),
    Column("asset", CellType.TEXT),
    *_columns(CellType.DECIMAL, "opening deposits withdrawals transfers trades fees busts covers closing"),
    # Last, because programs may read the other columns by their positions.
    *_columns(CellType.DECIMAL, "futures_transfers redemptions"),
)
#: Of packed reports that have a futures part.  An account's wallet is the sum of ``amount`` minus the sum of ``fee``.
FUTURES_COLUMNS: Final = _by_name(
    *(REPORT_COLUMNS[name] for name in ("time", "sequence", "account")),
    Column("kind", CellType.WORD),
    *(REPORT_COLUMNS[name] for name in ("symbol", "order_id", "trade_id", "side", "last_px", "last_qty")),
    Column("asset", CellType.TEXT),
    *_columns(CellType.DECIMAL, "amount fee margin wallet cross_wallet"),
    Column("hedge_mode", CellType.FLAG),
    Column("leverage", CellType.COUNT),
    Column("isolated", CellType.FLAG),
    Column("position_side", CellType.WORD),
    *_columns(CellType.DECIMAL, "position entry_price break_even_price mark_price"),
    *_columns(CellType.DECIMAL, "unrealized_profit realized_profit isolated_wallet"),
    *_columns(CellType.FLAG, "reduce_only close_position by_mark ends_with_position conditional liquidation"),
    Column("linked_order_id", CellType.ID),
)
