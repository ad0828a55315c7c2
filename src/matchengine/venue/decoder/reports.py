"""The columns of full reports.  ``typed_records.translate`` has the same rules for one report."""

# ruff: noqa: SLF001 - the functions in COLUMNS are parts of their class

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import ClassVar, Final, Self

from matchengine.exchange import full_reports as full
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import REPORT, TERMS, TERMS_FLAGS_AT
from matchengine.exchange.types import FLOATING, SHORTFALL_REASONS, AttributeFlag, ExecType, OrderFlag, Reason
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.decoder import formats
from matchengine.venue.decoder.cells import HAS_FUTURES, Cells, DecimalFormat, Integers, Numbers, Texts
from matchengine.venue.decoder.loops import loops
from matchengine.venue.decoder.rows import EVERY_ROW, Field, Mask, PackedRows, fields_of, first_of
from matchengine.venue.decoder.words import word_of
from matchengine.venue.typed_records import Assets, reason_name, wire_time_in_force

_HEAD: Final = fields_of(
    REPORT.format + full.HEAD.format[1:],
    "exec_type ord_status side reason command instrument account order_id cl_ord_id orig_cl_ord_id trade_id price "
    "last_px last_qty leaves_qty cum_qty sequence index time order_qty entry_time size parts ord_type time_in_force "
    "flags liquidity",
)
_FIELDS: Final = {
    **_HEAD,
    "has_futures": Field(full.MIN_FULL_BYTES - 1, 1, is_signed=False),
    **fields_of(f"{full.AMOUNT_BYTES}s", "cum_notional", full.HAS_NOTIONAL, unsigned={"cum_notional"}),
    **fields_of(
        f"{full.AMOUNT_BYTES}s{full.POSITION_BYTES}s", "booked_fee position", full.HAS_BOOKING, unsigned={"booked_fee"}
    ),
    **fields_of(
        TERMS.format,
        "record_type trail peg peg_offset stop_price display_quantity min_quantity expire_time partner",
        full.HAS_ATTRIBUTES,
    ),
    "attribute_flags": Field(TERMS_FLAGS_AT, 1, is_signed=False, part=full.HAS_ATTRIBUTES),
    **fields_of("BB0s", "text_size orig_text_size texts", full.HAS_TEXTS),
    **fields_of(
        full.SETTLEMENT.format, "paid received settled_fee fee_asset received_asset free locked", full.HAS_SETTLEMENT
    ),
    **fields_of(full.FEE_ROUNDING.format, "fee_rounding", full.HAS_FEE_ROUNDING),
    **fields_of(
        full.FUTURES.format, " ".join(f"futures.{name}" for name in full.FuturesPart.__struct_fields__), HAS_FUTURES
    ),
}
#: The bit that all numbers from FIRST_TEXT on have, which stand for texts.
_TEXT_BIT: Final = 2**63
_WHOLE_NUMBER: Final = formats.units(1, 0)


class ReportRows(PackedRows):
    """Full reports, with the ``instruments`` and ``assets`` that they name, and the ids of the ``busted`` trades."""

    FIELDS = _FIELDS

    def __init__(
        self, records: bytes, instruments: Mapping[int, Instrument], assets: Assets, busted: Collection[int] = ()
    ) -> None:
        self._instruments = instruments
        self._assets = assets
        self._busted = busted
        super().__init__(records, loops.report_starts(records))

    def _select(self, starts: bytes) -> None:
        super()._select(starts)
        is_known = self.has_key("instrument", self._instruments)
        has_order = self.nonzero("order_id")
        if lacking := has_order & ~is_known:
            numbers, _ = loops.distinct(self.integers("instrument", lacking))
            raise LookupError(f"instrument {max(numbers)}")
        # A rejection has whatever number its command has named, which an instrument may get later.
        was_unknown = self.among("reason", [Reason.UNKNOWN_INSTRUMENT]) & ~has_order
        self._has_instrument = is_known & ~was_unknown
        #: Only these have amounts.
        self._of_order = self._has_instrument & ~self.of_type(ExecType.ALL_CANCELED, ExecType.MOVEMENT)

    def of_type(self, *exec_types: int) -> Mask:
        """The reports of these types."""
        return self.among("exec_type", exec_types)

    def accepted(self) -> Self:
        """The reports without rejections, which have no sequence and change nothing."""
        return self.where(self.nonzero("sequence"))

    def last_time(self) -> int:
        """The exchange time of the last report."""
        return self.take([-1]).values("time")[0] or 0

    # --- amounts ---------------------------------------------------------------------------

    def _in_instrument(
        self, integers: str | Integers, form: Callable[[Instrument], DecimalFormat], where: Mask, second: str = ""
    ) -> Texts:
        def form_of(number: int) -> DecimalFormat | None:
            instrument = self._instruments.get(number)
            return form(instrument) if instrument else None

        return self.decimals(integers, "instrument", form_of, where, second)

    def _amount(
        self, name: str, form: Callable[[Instrument], DecimalFormat], where: Mask = EVERY_ROW, second: str = ""
    ) -> Texts:
        return self._in_instrument(name, form, self._of_order & where, second)

    def _amount_if_set(self, name: str, form: Callable[[Instrument], DecimalFormat], where: Mask = EVERY_ROW) -> Texts:
        return self._amount(name, form, self.nonzero(name) & where)

    def _money(self, name: str, asset: str, where: Mask) -> Texts:
        return self.decimals(name, asset, lambda number: formats.money(self._assets[number]) if number else None, where)

    def _asset(self, name: str, where: Mask = EVERY_ROW) -> Texts:
        return self.words(name, lambda number: self._assets[number].symbol if number else "", where)

    def _symbol(self) -> Texts:
        def symbol(number: int) -> str:
            instrument = self._instruments.get(number)
            return instrument.symbol if instrument else ""

        return self.words("instrument", symbol, self._has_instrument)

    def _has_part(self, part: int) -> Mask:
        return self.has_bit("parts", part)

    def _has_shortfall(self) -> Mask:
        """These have other numbers in the fields of a trade."""
        return self.of_type(ExecType.REJECTED, ExecType.CANCEL_REJECTED) & self.among("reason", SHORTFALL_REASONS)

    def _has_fill(self) -> Mask:
        return self.nonzero("last_qty") & ~self._has_shortfall()

    def _has_notional(self) -> Mask:
        return self._has_part(full.HAS_NOTIONAL) & self.nonzero("cum_qty")

    # --- fees ------------------------------------------------------------------------------

    def _has_futures_fee(self) -> Mask:
        return self._of_order & self.nonzero("has_futures") & self.nonzero("liquidity")

    def _fee(self) -> Texts:
        is_booked = self._has_part(full.HAS_BOOKING)
        is_bust = self.of_type(ExecType.TRADE_CANCEL)
        return first_of(
            self._money("settled_fee", "fee_asset", self._of_order & self._has_part(full.HAS_SETTLEMENT)),
            self._money("futures.fee", "futures.asset", self._has_futures_fee()),
            self._amount("booked_fee", partial(formats.booked_fee, sign=1), is_booked & ~is_bust, "fee_rounding"),
            self._amount("booked_fee", partial(formats.booked_fee, sign=-1), is_booked & is_bust, "fee_rounding"),
        )

    def _fee_asset(self) -> Texts:
        return first_of(self._asset("fee_asset", self._of_order), self._asset("futures.asset", self._has_futures_fee()))

    # --- client ids ------------------------------------------------------------------------

    def _digits(self, name: str, where: Mask) -> Texts:
        return self.decimals(name, "instrument", lambda _: _WHOLE_NUMBER, self.nonzero(name) & where)

    def _renames_text(self) -> Mask:
        """The reports with two client ids of which one is a text.  They show the other one as a text too."""
        has_text = self.has_bit("cl_ord_id", _TEXT_BIT) | self.has_bit("orig_cl_ord_id", _TEXT_BIT)
        return self.nonzero("orig_cl_ord_id") & has_text

    def _as_text(self, name: str) -> Texts:
        return self._digits(name, self._renames_text() & ~self.has_bit(name, _TEXT_BIT))

    def _text_id(self) -> Texts:
        return first_of(self.strings("texts", "text_size"), self._as_text("cl_ord_id"))

    def _orig_text_id(self) -> Texts:
        text = self.strings("texts", "orig_text_size", self._renames_text(), after="text_size")
        return first_of(text, self._as_text("orig_cl_ord_id"))

    # --- attributes ------------------------------------------------------------------------

    def _has_flag(self, flag: AttributeFlag) -> Mask:
        return self._of_order & self.has_bit("attribute_flags", flag)

    def _stop_price(self) -> Texts:
        activation = self.integers("min_quantity", self._has_flag(AttributeFlag.ACTIVATION))
        return first_of(
            self._in_instrument(activation, formats.price, self._has_flag(AttributeFlag.AFTER_LOSS)),
            self._amount_if_set("stop_price", formats.price, ~self.nonzero("trail")),
        )

    def _activation_price(self) -> Texts:
        has_one = self._has_flag(AttributeFlag.ACTIVATION) & ~self._has_flag(AttributeFlag.AFTER_LOSS)
        return self._amount("min_quantity", formats.price, has_one)

    def _min_quantity(self) -> Texts:
        is_price = self._has_flag(AttributeFlag.ACTIVATION) | self._has_flag(AttributeFlag.AFTER_LOSS)
        return self._amount_if_set("min_quantity", formats.quantity, ~is_price)

    def _time_in_force(self) -> Texts:
        word = word_of(pb.TimeInForce)
        return self.words("time_in_force", lambda number: word(wire_time_in_force(number)), self.nonzero("ord_type"))

    def _self_trade(self) -> Texts:
        word = word_of(pb.SelfTrade)
        return self.words("flags", lambda flags: word((flags & full.SELF_TRADE_BITS) // OrderFlag.SELF_TRADE))

    def _is_busted(self) -> Numbers:
        # The report of the bust has the same trade id.
        return self.flags(self.of_type(ExecType.TRADE) & self.has_id("trade_id", self._busted))

    COLUMNS: ClassVar[Mapping[str, Callable[[ReportRows], Cells]]] = {
        "time": lambda rows: rows.ids("time"),
        "log_index": lambda rows: rows.ids("index"),
        "sequence": lambda rows: rows.ids("sequence"),
        "account": lambda rows: rows.numbers("account", "I"),
        "side": lambda rows: rows.words("side", word_of(pb.Side)),
        "exec_type": lambda rows: rows.words("exec_type", chr),
        "ord_status": lambda rows: rows.words("ord_status", chr, ~rows.of_type(ExecType.MOVEMENT)),
        "symbol": _symbol,
        "reason": lambda rows: rows.words("reason", reason_name),
        "order_id": lambda rows: rows.ids("order_id"),
        "cl_ord_id": lambda rows: rows.ids("cl_ord_id"),
        "orig_cl_ord_id": lambda rows: rows.ids("orig_cl_ord_id"),
        "text_id": _text_id,
        "orig_text_id": _orig_text_id,
        "client_id": lambda rows: first_of(rows._text_id(), rows._digits("cl_ord_id", EVERY_ROW)),
        "orig_client_id": lambda rows: first_of(rows._orig_text_id(), rows._digits("orig_cl_ord_id", EVERY_ROW)),
        "trade_id": lambda rows: rows.ids("trade_id", ~rows._has_shortfall()),
        "price": lambda rows: rows._amount_if_set("price", formats.price),
        "last_px": lambda rows: rows._amount("last_px", formats.price, rows._has_fill()),
        "last_qty": lambda rows: rows._amount("last_qty", formats.quantity, rows._has_fill()),
        "leaves_qty": lambda rows: rows._amount("leaves_qty", formats.quantity),
        "cum_qty": lambda rows: rows._amount("cum_qty", formats.quantity),
        "position": lambda rows: rows._amount("position", formats.quantity, rows._has_part(full.HAS_BOOKING)),
        "entry_time": lambda rows: rows.ids("entry_time"),
        "order_qty": lambda rows: rows._amount_if_set("order_qty", formats.quantity),
        "cum_notional": lambda rows: rows._amount("cum_notional", formats.notional, rows._has_notional()),
        "avg_px": lambda rows: rows._amount("cum_notional", formats.average_price, rows._has_notional(), "cum_qty"),
        "fee": _fee,
        "fee_asset": _fee_asset,
        "liquidity": lambda rows: rows.words("liquidity", word_of(pb.Liquidity), rows._of_order),
        "ord_type": lambda rows: rows.words("ord_type", word_of(pb.OrdType)),
        "time_in_force": _time_in_force,
        "post_only": lambda rows: rows.flags(rows.has_bit("flags", OrderFlag.POST_ONLY)),
        "self_trade": _self_trade,
        "expire_time": lambda rows: rows.ids("expire_time", rows._of_order),
        "stop_price": _stop_price,
        "trail": lambda rows: rows._amount("stop_price", formats.trail, rows.nonzero("trail"), "trail"),
        "activation_price": _activation_price,
        "display_quantity": lambda rows: rows._amount_if_set("display_quantity", formats.quantity),
        "min_quantity": _min_quantity,
        "peg": lambda rows: rows.words("peg", lambda peg: word_of(pb.Peg)(peg % FLOATING), rows._of_order),
        "peg_offset": lambda rows: rows._amount_if_set("peg_offset", formats.price),
        "floating": lambda rows: rows.flags(rows._of_order & ~rows.among("peg", range(FLOATING + 1))),
        "partner": lambda rows: rows.ids("partner", rows._of_order),
        "take_profit": lambda rows: rows.flags(rows._has_flag(AttributeFlag.TAKE_PROFIT)),
        "by_amount": lambda rows: rows.flags(rows._has_flag(AttributeFlag.BY_AMOUNT)),
        "busted": _is_busted,
    }
