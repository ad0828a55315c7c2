"""The columns of reports with a futures part.  ``typed_futures.write_futures`` has the rules for one report."""

# ruff: noqa: SLF001 - the functions in COLUMNS are parts of their class

from array import array
from collections.abc import Callable, Mapping
from typing import ClassVar, Final

from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import ExecType, FuturesFlag
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.decoder import formats
from matchengine.venue.decoder.cells import Cells, DecimalFormat, Numbers, Texts
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.rows import EVERY_ROW, Mask, first_of
from matchengine.venue.decoder.words import position_side_name, word_of
from matchengine.venue.typed_records import Assets

#: The amount of these events is margin, which leaves the wallet as it is.
MARGIN_EVENTS: Final = (pb.FUTURES_EVENT_MARGIN_MOVED, pb.FUTURES_EVENT_MARGIN_CALL)


def futures_in(records: bytes, instruments: Mapping[int, Instrument], assets: Assets) -> FuturesRows:
    """Those of some full reports that are about contracts and futures wallets."""
    rows = FuturesRows(records, instruments, assets)
    return rows.where(rows.nonzero("has_futures"))


class FuturesRows(ReportRows):
    """Reports with a futures part.  One without a symbol, such as a transfer, has no columns of a position."""

    def _kind(self) -> Texts:
        event = self.words("ord_status", word_of(pb.FuturesEvent), self.of_type(ExecType.MOVEMENT))
        return first_of(event, self.words("exec_type", lambda code: "fill" if code == ExecType.TRADE else "order"))

    def _moves_margin(self) -> Mask:
        return self.of_type(ExecType.MOVEMENT) & self.among("ord_status", MARGIN_EVENTS)

    def _in_wallet(self, name: str, where: Mask = EVERY_ROW) -> Texts:
        return self._money(f"futures.{name}", "futures.asset", where)

    def _of_position(self, name: str, form: Callable[[Instrument], DecimalFormat], second: str = "") -> Texts:
        return self._in_instrument(f"futures.{name}", form, self._has_instrument, second)

    def _entry_price(self, cost: str) -> Texts:
        instruments = array("I", self.integers("instrument").data)
        # A contract keeps its asset.
        assets = dict(zip(instruments, array("H", self.integers("futures.asset").data), strict=True))

        def form(instrument: Instrument) -> DecimalFormat:
            return formats.entry_price(instrument, self._assets[assets[instrument.number]])

        return self._of_position(cost, form, "futures.position")

    def _flag(self, flag: FuturesFlag, where: Mask = EVERY_ROW) -> Numbers:
        return self.flags(self.has_bit("futures.flags", flag), where)

    COLUMNS: ClassVar[Mapping[str, Callable[[FuturesRows], Cells]]] = {  # type: ignore[assignment]
        **ReportRows.COLUMNS,
        "kind": _kind,
        "asset": lambda rows: rows._asset("futures.asset"),
        "amount": lambda rows: rows._in_wallet("amount", ~rows._moves_margin()),
        "margin": lambda rows: rows._in_wallet("amount", rows._moves_margin()),
        "wallet": lambda rows: rows._in_wallet("wallet"),
        "cross_wallet": lambda rows: rows._in_wallet("cross_wallet"),
        "hedge_mode": lambda rows: rows._flag(FuturesFlag.HEDGE_MODE),
        "leverage": lambda rows: rows.numbers("futures.leverage", "q", rows._has_instrument),
        "isolated": lambda rows: rows._flag(FuturesFlag.ISOLATED, rows._has_instrument),
        "position_side": lambda rows: rows.words("futures.position_side", position_side_name, rows._has_instrument),
        "position": lambda rows: rows._of_position("position", formats.quantity),
        "entry_price": lambda rows: rows._entry_price("cost"),
        "break_even_price": lambda rows: rows._entry_price("break_even_cost"),
        "mark_price": lambda rows: rows._of_position("mark", formats.mark),
        "unrealized_profit": lambda rows: rows._in_wallet("unrealized_profit", rows._has_instrument),
        "realized_profit": lambda rows: rows._in_wallet("realized_profit", rows._has_instrument),
        "isolated_wallet": lambda rows: rows._in_wallet("isolated_wallet", rows._has_instrument),
        "reduce_only": lambda rows: rows._flag(FuturesFlag.REDUCE_ONLY),
        "close_position": lambda rows: rows._flag(FuturesFlag.CLOSE_POSITION),
        "by_mark": lambda rows: rows._flag(FuturesFlag.BY_MARK),
        "ends_with_position": lambda rows: rows._flag(FuturesFlag.ENDS_WITH_POSITION),
        "conditional": lambda rows: rows._flag(FuturesFlag.CONDITIONAL),
        "liquidation": lambda rows: rows._flag(FuturesFlag.LIQUIDATION),
        "linked_order_id": lambda rows: rows.ids("futures.linked_order_id", rows._has_instrument),
    }
