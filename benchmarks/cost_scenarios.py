"""Each kind of command for an account with many orders, in spot and in a contract.

A scenario gives the account its orders, and then yields its steps.  Each step finds what the earlier ones have left.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, count
from typing import NamedTuple

from msgspec.structs import replace

from benchmarks.flow import BATCH, CASH, FEE_ACCOUNT, PREVENT_SELF_TRADE, limit_order, listings, parts_of
from benchmarks.futures_flow import FUND_ACCOUNT, FUNDING_INTERVAL_S, MARK_DECIMALS, TERMS, pinned_mark, wallets
from matchengine.exchange import codec
from matchengine.exchange.codec import Attributes, CommandRecord, Conditions, FuturesTerms
from matchengine.exchange.full_reports import FullReport, unpack_full_reports
from matchengine.exchange.futures.contracts import pack_listing
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming, FundingRequest, pack_asset, pack_funding, pack_naming
from matchengine.exchange.types import (
    CommandType,
    ExecType,
    FuturesCommand,
    FuturesFlag,
    Limit,
    MovementKind,
    OrdType,
    PositionSide,
    Reason,
    Rule,
    Side,
    TimeInForce,
    Trail,
)

#: The account with the many orders, the one that trades with it, and one with little margin.
TRADER, OTHER, GAMBLER = 1, 2, 3
_INSTRUMENT, _OTHER_INSTRUMENT = 1, 2
_PRICE = 1_000_000
#: The many orders sell this many lots each, from this price upwards.
_LOTS, _BEST_ASK = 4, _PRICE + 1_000
#: The trader's position is so much larger than those orders together.
_SPARE_LOTS = 10
_FUNDS = 10**12
_HIGH_LIMIT = 10**9
_GATEWAY_LIMIT = Conditions(max_orders=200)
_REDUCE_ONLY = FuturesTerms(FuturesFlag.REDUCE_ONLY)
_LONG = FuturesTerms(position_side=PositionSide.LONG)
_ONE_USD = codec.amount_fields(10**codec.AMOUNT_DECIMALS)
_SWEPT_PRICES = 20
#: A contract allows an account 200 conditional orders.
_ORDERS_PER_TRAILING_STOP = 50


class Step(NamedTuple):
    """A command to count, or None if only time passes.  One of its reports must have the ``outcome``."""

    name: str
    command: CommandRecord | None
    outcome: ExecType | Reason | None = None
    kind: int = KIND_ORDERS


class Entry(NamedTuple):
    """An executed batch, with the row in which it counts, or ``""``."""

    batch: bytes
    time_ns: int
    row: str = ""


class Recording(NamedTuple):
    """A scenario from its first step on.  To place the many orders under callgrind would take most of the time."""

    column: str
    snapshot: bytes
    entries: list[Entry]


class Market:
    """An engine with two spot instruments or two contracts, in which the trader is to have this many ``orders``."""

    def __init__(self, orders: int, *, is_contract: bool) -> None:
        self.orders = orders
        self.is_contract = is_contract
        self.engine = MatchingEngine(is_recorded=True)
        self.time_ns = 1
        self.middle_price = _BEST_ASK + orders // 2
        self.entries: list[Entry] = []
        self._ids = count(1)
        self._execute([pack_asset("USD", 2), *(_contracts() if is_contract else _spot_instruments())])

    def send(self, *commands: CommandRecord) -> None:
        """Execute commands that are not counted."""
        # An order's terms take the room of a command.
        parts = parts_of((each.pack() for each in commands), BATCH // 2)
        self._execute(codec.pack_batch(b"".join(part)) for part in parts)

    def operate(self, command: CommandRecord) -> None:
        """Execute an operator's command that is not counted."""
        self._execute([codec.pack_batch(command.pack(), KIND_RULES)])

    def _execute(self, batches: Iterable[bytes]) -> None:
        for batch in batches:
            self.entries.append(Entry(batch, self.time_ns))
            answer = self.engine.execute(batch, self.time_ns)
            if codec.answer_header(answer).kind == KIND_ORDERS:
                _require_acceptance("a preparation", codec.unpack_answer(answer))

    def take(self, step: Step, row: str) -> None:
        """Execute a step; raises RuntimeError unless it does what its name says."""
        batch = codec.pack_batch(step.command.pack() if step.command else b"", step.kind)
        self.entries.append(Entry(batch, self.time_ns, row))
        self.engine.execute(batch, self.time_ns)
        reports = [each for chunk in self.engine.take_full_reports() for each in unpack_full_reports(chunk)]
        if isinstance(step.outcome, Reason):
            outcomes = {Reason(each.reason) for each in reports}
        else:
            _require_acceptance(step.name, reports)
            outcomes = {ExecType(each.exec_type) for each in reports}
        if step.outcome is not None and step.outcome not in outcomes:
            raise RuntimeError(f"{step.name}: the reports have {outcomes}, but not {step.outcome.name}")

    def buy(self, price: int, lots: int = 1, **terms: object) -> CommandRecord:
        return limit_order(Side.BUY, cl_ord_id=next(self._ids), price=price, quantity=lots, **terms)

    def sell(self, price: int, lots: int = 1, **terms: object) -> CommandRecord:
        return replace(self.buy(price, lots, **terms), side=Side.SELL)

    def stop(self, **attributes: int) -> CommandRecord:
        return self.sell(0, ord_type=OrdType.STOP, attributes=Attributes(**attributes))

    def ladder(self) -> list[CommandRecord]:
        """The many orders, each at its own price."""
        return [self.sell(_BEST_ASK + place, _LOTS) for place in range(self.orders)]

    def open(self, orders: Iterable[CommandRecord], terms: FuturesTerms | None = None) -> None:
        """Give the trader a long position and the orders.  The other account leaves a bid."""
        lots = self.orders * _LOTS + _SPARE_LOTS
        self.send(self.sell(_PRICE, lots, account=OTHER), self.buy(_PRICE, lots, futures=terms))
        self.send(self.buy(_PRICE, 100, account=OTHER), *orders)


def _require_acceptance(name: str, reports: Iterable[codec.ReportRecord | FullReport]) -> None:
    for report in reports:
        if report.exec_type in (ExecType.REJECTED, ExecType.CANCEL_REJECTED):
            raise RuntimeError(f"{name} was rejected with {Reason(report.reason).name}")


def _contracts() -> Iterator[bytes]:
    for symbol in (b"ONE-PERP", b"TWO-PERP"):
        yield pack_listing(codec.Definition(symbol, 0, 0, 1, 1), TERMS)
    for number in (_INSTRUMENT, _OTHER_INSTRUMENT):
        yield pinned_mark(number, _PRICE)
    yield from wallets((TRADER, OTHER, FUND_ACCOUNT), _FUNDS)
    yield from wallets((GAMBLER,), _PRICE // 10)


def _spot_instruments() -> Iterator[bytes]:
    share = CASH + 1
    yield pack_asset("SHARE", 0)
    yield from listings((_INSTRUMENT, _OTHER_INSTRUMENT))
    for number in (_INSTRUMENT, _OTHER_INSTRUMENT):
        yield pack_naming(AssetNaming(number, share, CASH, FEE_ACCOUNT, max_fee=0))
    for account in (TRADER, OTHER):
        deposit = FundingRequest(MovementKind.DEPOSIT, "bank", account=account, asset=CASH, amount=100 * _FUNDS)
        yield pack_funding([deposit, replace(deposit, asset=share)])


def _command(kind: int, **fields: object) -> CommandRecord:
    return replace(CommandRecord(kind, instrument=_INSTRUMENT, account=TRADER), **fields)


def _operation(name: str, kind: int, outcome: ExecType | None = None, **fields: object) -> Step:
    return Step(name, CommandRecord(kind, instrument=_INSTRUMENT, **fields), outcome, KIND_RULES)


# --- steps -----------------------------------------------------------------------------------


def _trading(market: Market, terms: FuturesTerms | None = None, price: int = 0) -> Iterator[Step]:
    """The life of an order among the many, and a trade on each side."""
    order = market.sell(price or market.middle_price, 2, futures=terms)
    named = {"orig_cl_ord_id": order.cl_ord_id}
    yield Step("order", order, ExecType.NEW)
    yield Step("amendment", _command(CommandType.REPLACE, price=order.price + 1, quantity=3, **named))
    yield Step("cancel", _command(CommandType.CANCEL, **named), ExecType.CANCELED)
    yield Step("trade as maker", market.buy(_BEST_ASK, account=OTHER), ExecType.TRADE)
    yield Step("trade as taker", market.sell(_PRICE, futures=terms), ExecType.TRADE)


def _reducing(market: Market, terms: FuturesTerms, price: int = 0) -> Iterator[Step]:
    yield from _trading(market, terms, price)
    yield Step("trade that cuts an order", market.sell(_PRICE, _SPARE_LOTS, futures=terms), Reason.NOTHING_TO_REDUCE)


def _order_types(market: Market) -> Iterator[Step]:
    expiry = Attributes(expire_time=market.time_ns + 1)
    order = market.sell(market.middle_price, 2, time_in_force=TimeInForce.GTD, attributes=expiry)
    market.send(order)
    yield Step("reduction", _command(CommandType.REDUCE, orig_cl_ord_id=order.cl_ord_id, quantity=1))
    market.time_ns = expiry.expire_time
    yield Step("expiry", None, ExecType.EXPIRED)
    at_market = market.buy(0, account=OTHER, ord_type=OrdType.MARKET, time_in_force=TimeInForce.IOC)
    yield Step("market order", at_market, ExecType.TRADE)
    yield Step("stop order", market.stop(stop_price=_PRICE), ExecType.NEW)
    yield Step("trade that triggers a stop", market.sell(_PRICE), ExecType.TRIGGERED)
    beyond_all = _BEST_ASK + market.orders
    fill_or_kill = {"account": OTHER, "time_in_force": TimeInForce.FOK, "flags": PREVENT_SELF_TRADE}
    yield Step("FOK that fills", market.buy(beyond_all, **fill_or_kill), ExecType.TRADE)
    yield Step("FOK for more than the book has", market.buy(beyond_all, market.orders * _LOTS, **fill_or_kill))


def _mass_cancels(market: Market) -> Iterator[Step]:
    """Each ends one order."""
    cancel = _command(CommandType.CANCEL_ALL)
    market.send(market.buy(_PRICE - 1), market.buy(_PRICE, instrument=_OTHER_INSTRUMENT))
    yield Step("mass cancel of another instrument", replace(cancel, instrument=_OTHER_INSTRUMENT), ExecType.CANCELED)
    yield Step("mass cancel of the other side", replace(cancel, side=Side.BUY), ExecType.CANCELED)
    market.send(market.buy(_PRICE, account=OTHER, instrument=_OTHER_INSTRUMENT))
    yield Step("mass cancel by another account", replace(cancel, account=OTHER), ExecType.CANCELED)
    a_day = Attributes(expire_time=86_400 * 10**9)
    yield Step("countdown", replace(cancel, instrument=0, attributes=a_day), ExecType.ALL_CANCELED)


def _limits(market: Market) -> Iterator[Step]:
    elsewhere = market.buy(_PRICE, instrument=_OTHER_INSTRUMENT, conditions=_GATEWAY_LIMIT)
    yield Step("order within a gateway's limit, in another instrument", elsewhere, ExecType.NEW)
    one_too_many = market.buy(_PRICE, conditions=_GATEWAY_LIMIT)
    yield Step("order beyond a gateway's limit", one_too_many, Reason.MAX_ORDERS_REACHED)
    yield _operation("rule of the instrument", CommandType.SET_RULE, side=Rule.MAX_QUANTITY, price=_HIGH_LIMIT)
    limit = _command(CommandType.SET_LIMIT, price=_HIGH_LIMIT)
    yield Step("limit of the account", replace(limit, side=Limit.MAX_ORDERS, instrument=0), kind=KIND_RULES)
    yield Step("first limit in the instrument", replace(limit, side=Limit.MAX_POSITION), kind=KIND_RULES)
    market.operate(replace(limit, side=Limit.MAX_RATE, instrument=0))
    market.operate(replace(limit, side=Limit.MAX_ORDER_QUANTITY))
    order = market.sell(market.middle_price)
    yield Step("order under account limits", order, ExecType.NEW)
    yield Step("stop order under account limits", market.stop(stop_price=_PRICE - 1), ExecType.NEW)
    if not market.is_contract:
        leg = market.stop(stop_price=_PRICE - 1, oco_leg=order.cl_ord_id)
        yield Step("OCO leg under `max_position`", leg, ExecType.NEW)


def _futures_commands(market: Market) -> Iterator[Step]:
    yield Step("leverage", _command(FuturesCommand.SET_LEVERAGE, price=10))
    yield Step("margin type, refused", _command(FuturesCommand.SET_MARGIN_TYPE, price=1), Reason.ORDERS_ARE_OPEN)
    yield Step("position mode, refused", _command(FuturesCommand.SET_POSITION_MODE, price=1), Reason.ORDERS_ARE_OPEN)
    yield Step("transfer", _command(FuturesCommand.TRANSFER, **codec.amount_fields(-(10**codec.AMOUNT_DECIMALS))))
    mark = _PRICE * 10**MARK_DECIMALS
    yield _operation("mark", FuturesCommand.SET_MARK, price=mark)
    yield _operation("funding rate", FuturesCommand.SET_FUNDING_RATE, price=10_000)
    market.time_ns += FUNDING_INTERVAL_S * 10**9
    yield Step("funding", None, ExecType.MOVEMENT)
    market.send(market.buy(_PRICE), market.sell(_PRICE, account=GAMBLER))
    yield _operation(
        "mark that liquidates another account", FuturesCommand.SET_MARK, ExecType.TRADE, price=mark * 11 // 10
    )
    yield _operation("exemption from margin", FuturesCommand.SET_EXEMPT, account=TRADER, price=1)


# --- scenarios -------------------------------------------------------------------------------


def _plain(market: Market) -> Iterator[Step]:
    market.open(market.ladder())
    yield from _trading(market)
    yield from _order_types(market)
    yield from _mass_cancels(market)
    yield from _limits(market)
    if market.is_contract:
        yield from _futures_commands(market)
    yield Step("mass cancel of all the orders", _command(CommandType.CANCEL_ALL), ExecType.CANCELED)


def _trailing_stops(market: Market) -> Iterator[Step]:
    distances = range(5_000, 5_000 + market.orders // _ORDERS_PER_TRAILING_STOP)
    *stops, last = (market.stop(trail=Trail.TICKS, stop_price=distance) for distance in distances)
    market.open([*market.ladder(), *stops])
    yield Step("another such stop", last, ExecType.NEW)
    yield Step("trade that moves them", market.buy(_BEST_ASK, _LOTS, account=OTHER), ExecType.TRADE)
    sweep = market.buy(_BEST_ASK + _SWEPT_PRICES, _SWEPT_PRICES * _LOTS, account=OTHER)
    yield Step(f"sweep of {_SWEPT_PRICES} prices", sweep, ExecType.TRADE)
    yield Step("cancel of one", _command(CommandType.CANCEL, orig_cl_ord_id=last.cl_ord_id), ExecType.CANCELED)


def _one_reduce_only(market: Market) -> Iterator[Step]:
    *plain, last = market.ladder()
    market.open([*plain, replace(last, futures=_REDUCE_ONLY)])
    yield from _reducing(market, FuturesTerms())


def _half_reduce_only(market: Market) -> Iterator[Step]:
    orders = market.ladder()
    market.open([*orders[::2], *(replace(order, futures=_REDUCE_ONLY) for order in orders[1::2])])
    yield from _reducing(market, _REDUCE_ONLY)


def _hedge_mode(market: Market) -> Iterator[Step]:
    market.send(_command(FuturesCommand.SET_POSITION_MODE, price=1), _command(FuturesCommand.SET_MARGIN_TYPE, price=1))
    market.open([market.sell(_BEST_ASK, _LOTS, futures=_LONG) for _ in range(market.orders)], _LONG)
    yield from _reducing(market, _LONG, _BEST_ASK)
    yield Step("more isolated margin", _command(FuturesCommand.MOVE_MARGIN, side=PositionSide.LONG, **_ONE_USD))


#: By the words with which the names of their rows begin.
_SPOT_SCENARIOS = {"": _plain, "with trailing stops: ": _trailing_stops}
_CONTRACT_SCENARIOS = _SPOT_SCENARIOS | {
    "the last is reduce-only: ": _one_reduce_only,
    "half are reduce-only: ": _half_reduce_only,
    "hedge mode, all at one price: ": _hedge_mode,
}


def recordings(*sizes: int) -> Iterator[Recording]:
    """Play each scenario with each of these numbers of orders."""
    for kind, scenarios in ("spot", _SPOT_SCENARIOS), ("contract", _CONTRACT_SCENARIOS):
        for prefix, scenario in scenarios.items():
            for orders in sizes:
                market = Market(orders, is_contract=kind == "contract")
                steps = scenario(market)
                # The orders are placed on the way to the first step.
                first = next(steps)
                snapshot = b"".join(market.engine.snapshot())
                market.entries.clear()
                for step in chain([first], steps):
                    market.take(step, prefix + step.name)
                yield Recording(f"{kind}, {orders:,}", snapshot, market.entries)
