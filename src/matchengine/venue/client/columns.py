"""Reports, trades, candles, movements and futures as columns, which are the same in frames and on the command line."""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from operator import attrgetter
from typing import Any, Final, NamedTuple

from matchengine.exchange.full_reports import ReportType
from matchengine.v1 import exchange_pb2 as pb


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
    """A column whose values are the field of its name in each row, or what ``read`` makes of the row."""

    name: str
    kind: CellType
    read: Callable[[Any], Any] | None = None

    def values(self, rows: Iterable[Any]) -> list[Any]:
        """One for each row; None where there is no value, such as the price of a market order."""
        found = map(self.read or attrgetter(self.name), rows)
        if self.kind in (CellType.ACCOUNT, CellType.COUNT, CellType.FLAG):
            return list(found)
        return [value or None for value in found]


def _columns(kind: CellType, names: str) -> Iterable[Column]:
    return (Column(name, kind) for name in names.split())


def _words_by_number(enum: Any) -> dict[int, str]:
    prefix = enum.Name(0).rpartition("_")[0] + "_"
    return {number: word.removeprefix(prefix).lower() if number else "" for word, number in enum.items()}


def _words(name: str, enum: Any, field: str = "") -> Column:
    """The names of an enum of the protocol, such as ``stop_limit``; the number for one that only newer nodes know."""
    words = _words_by_number(enum)
    read = attrgetter(field or name)
    return Column(name, CellType.WORD, lambda row: words[number] if (number := read(row)) in words else str(number))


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


# --- futures -------------------------------------------------------------------------------

#: The amount of these events is margin, which leaves the wallet as it is.
_MARGIN_EVENTS: Final = (pb.FUTURES_EVENT_MARGIN_MOVED, pb.FUTURES_EVENT_MARGIN_CALL)
_EVENTS: Final = _words_by_number(pb.FuturesEvent)


def _futures_kind(report: Any) -> str:
    if event := report.futures.event:
        return _EVENTS.get(event, str(event))
    return "fill" if report.exec_type == ReportType.TRADE else "order"


def _wallet_amount(report: Any) -> str:
    return "" if report.futures.event in _MARGIN_EVENTS else report.futures.amount


def _margin_amount(report: Any) -> str:
    return report.futures.amount if report.futures.event in _MARGIN_EVENTS else ""


def position_side_name(position_side: int) -> str:
    """``both``, ``long`` or ``short``."""
    return pb.PositionSide.Name(position_side).removeprefix("POSITION_SIDE_").lower()


def _of_futures(kind: CellType, names: str) -> Iterable[Column]:
    return (Column(name, kind, attrgetter(f"futures.{name}")) for name in names.split())


def _in_contract(name: str, kind: CellType, convert: Callable[[Any], Any]) -> Column:
    """A field of the futures part that means nothing in a report without a symbol, such as a transfer."""
    return Column(name, kind, lambda report: convert(getattr(report.futures, name)) if report.symbol else None)


#: Of the reports that have a futures part.  An account's wallet is the sum of ``amount`` minus the sum of ``fee``.
FUTURES_COLUMNS: Final = _by_name(
    *(REPORT_COLUMNS[name] for name in ("time", "sequence", "account")),
    Column("kind", CellType.WORD, _futures_kind),
    *(REPORT_COLUMNS[name] for name in ("symbol", "order_id", "trade_id", "side", "last_px", "last_qty")),
    *_of_futures(CellType.TEXT, "asset"),
    Column("amount", CellType.DECIMAL, _wallet_amount),
    REPORT_COLUMNS["fee"],
    Column("margin", CellType.DECIMAL, _margin_amount),
    *_of_futures(CellType.DECIMAL, "wallet cross_wallet"),
    *_of_futures(CellType.FLAG, "hedge_mode"),
    _in_contract("leverage", CellType.COUNT, int),
    _in_contract("isolated", CellType.FLAG, bool),
    _in_contract("position_side", CellType.WORD, position_side_name),
    *_of_futures(CellType.DECIMAL, "position entry_price break_even_price mark_price"),
    *_of_futures(CellType.DECIMAL, "unrealized_profit realized_profit isolated_wallet"),
    *_of_futures(CellType.FLAG, "reduce_only close_position by_mark ends_with_position conditional liquidation"),
    *_of_futures(CellType.ID, "linked_order_id"),
)
