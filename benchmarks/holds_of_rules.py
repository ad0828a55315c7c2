"""How long the exchange holds its thread for what orders, accounts and instruments have beside plain trading.

As :mod:`benchmarks.holds`, of which it is a part, with 1,000,000 resting orders.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from benchmarks.exchange_bench import GTC, IOC, batches, engine_with_instrument
from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.layout import (
    BATCH_HEADER,
    COMMAND,
    INSTRUMENT,
    KIND_INSTRUMENT,
    KIND_ORDERS,
    KIND_RULES,
    TERMS,
    VERSION,
)
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import (
    A_DAY,
    CommandType,
    Limit,
    Listing,
    OrderFlag,
    OrdType,
    Phase,
    Rule,
    SelfTrade,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.replication.contracts.state_machine import Execution, finish
from matchengine.replication.raft.types import Entry
from matchengine.venue.exchange_machine import RecordedExchange

ORDERS = 1_000_000
ONE_PRICE = [10_000] * ORDERS
DAY = OrdType.LIMIT | TimeInForce.DAY << 4
FOK = OrdType.LIMIT | TimeInForce.FOK << 4
#: Executes a batch at a time, and prints the longest piece under a name.
Execute = Callable[["MatchingEngine | Recorded", str, bytes, int], None]


def order(name: int, side: Side, price: int, how: int = GTC, *, account: int = 1, lots: int = 1, flags: int = 0):
    return COMMAND.pack(CommandType.NEW, side, how, flags, 1, account, 0, name, 0, price, lots)


def packed(kind: int, *records: bytes) -> bytes:
    return BATCH_HEADER.pack(VERSION, kind, 0, len(records)) + b"".join(records)


def setting(what: CommandType, name: int, value: int, *, instrument: int = 1, account: int = 1) -> bytes:
    return packed(KIND_RULES, COMMAND.pack(what, name, 0, 0, instrument, account, 0, 0, 0, value, 0))


class Recorded:
    """An exchange that others follow, with what is used here of an engine."""

    def __init__(self) -> None:
        self.exchange = RecordedExchange()
        self.exchange.reasons = Counter()
        self.entries = 0

    def begin(self, batch: bytes, time_ns: int) -> Execution:
        self.entries += 1
        return self.exchange.begin(Entry(self.entries, 1, data=batch, appended_at=time_ns, level=NEWEST_LEVEL))

    def execute(self, batch: bytes, time_ns: int) -> None:
        finish(self.begin(batch, time_ns))


def filled(
    prices: list[int],
    *rules: tuple[Rule, int],
    how: int = GTC,
    accounts: int = 1,
    engine: MatchingEngine | Recorded | None = None,
) -> MatchingEngine | Recorded:
    """An exchange with an order to sell at each price; ``engine`` is one with an instrument, if not a new one."""
    engine = engine or engine_with_instrument()
    for rule, value in rules:
        engine.execute(setting(CommandType.SET_RULE, rule, value), 0)
    orders = [order(n, Side.SELL, px, how, account=1 + n % accounts) for n, px in enumerate(prices, 1)]
    for batch in batches(orders):
        engine.execute(batch, 0)
    return engine


def measure(prices: list[int], execute: Execute) -> None:
    """``prices`` are those of the resting orders."""
    looks_at_orders(filled(prices), execute)
    changes_by_time_and_phase(prices, execute)
    sweeps(execute)
    trailing_stops(execute)


def looks_at_orders(engine: MatchingEngine, execute: Execute) -> None:
    """What reads all orders, and changes few of them."""
    unfilled, avoid = ORDERS + 1, OrderFlag.SELF_TRADE * SelfTrade.CANCEL_NEWEST
    killed = order(unfilled, Side.BUY, 2**62, FOK, account=2, lots=unfilled)
    execute(engine, "fill or kill, unfilled", packed(KIND_ORDERS, killed), 0)
    engine.execute(packed(KIND_ORDERS, order(1, Side.SELL, 2**62, account=3)), 0)
    killed = order(unfilled, Side.BUY, 2**62, FOK, account=3, lots=unfilled, flags=avoid)
    execute(engine, "the same, with an own order behind all", packed(KIND_ORDERS, killed), 0)
    execute(engine, "limit of a position", setting(CommandType.SET_LIMIT, Limit.MAX_POSITION, 2**62), 0)
    execute(
        engine, "limit of an account's orders", setting(CommandType.SET_LIMIT, Limit.MAX_ORDERS, 2**62, instrument=0), 0
    )
    execute(engine, "cancel all, one order among others", packed(KIND_ORDERS, everything_of(3)), 0)
    execute(engine, "cancel all", packed(KIND_ORDERS, everything_of(1)), 0)


def everything_of(account: int) -> bytes:
    return COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, account, 0, 0, 0, 0, 0)


def changes_by_time_and_phase(prices: list[int], execute: Execute) -> None:
    execute(filled(prices, how=DAY), "the end of day orders", packed(KIND_ORDERS, order(1, Side.BUY, 1)), 2 * A_DAY)
    engine = filled(ONE_PRICE, (Rule.PHASE, Phase.PRE_OPEN))
    engine.execute(packed(KIND_ORDERS, order(ORDERS + 1, Side.BUY, 10_000, lots=ORDERS)), 0)
    execute(engine, "auction", setting(CommandType.SET_RULE, Rule.PHASE, Phase.CONTINUOUS), 0)


def sweeps(execute: Execute) -> None:
    """Orders that meet all others at one price."""
    sweep = packed(KIND_ORDERS, order(ORDERS + 1, Side.BUY, 2**62, IOC, account=ORDERS + 1, lots=ORDERS))
    execute(filled(ONE_PRICE, (Rule.ANONYMOUS, 1)), "sweep, anonymous", sweep, 0)
    recorded = Recorded()
    recorded.execute(packed(KIND_INSTRUMENT, INSTRUMENT.pack(2, 0, 4, 0, 1, 1) + b"TEST"), 0)
    execute(filled(ONE_PRICE, engine=recorded), "sweep, recorded for followers", sweep, 0)
    engine = filled(ONE_PRICE, (Rule.PRO_RATA, 1))
    execute(engine, "a small order, pro rata", packed(KIND_ORDERS, order(ORDERS + 1, Side.BUY, 10_000, lots=2)), 0)
    engine = filled(ONE_PRICE, (Rule.POSITIONS, 1), accounts=ORDERS)
    execute(engine, "sweep of 1,000,000 accounts, booked", sweep, 0)
    last = setting(CommandType.SET_LIMIT, Limit.MAX_RATE, 9, instrument=0, account=ORDERS)
    execute(engine, "limit of the last of them", last, 0)
    finer = INSTRUMENT.pack(3, 0, 4, Listing.CHANGE, 1, 1) + b"TEST"
    execute(engine, "another tick size, as many positions", packed(KIND_INSTRUMENT, finer), 0)


def trailing_stops(execute: Execute) -> None:
    """A trade at a better price moves the stop prices of all."""
    engine = engine_with_instrument()
    stop = OrdType.STOP | TimeInForce.GTC << 4
    trail = TERMS.pack(CommandType.TERMS, Trail.TICKS, 0, 0, 100, 0, 0, 0, 0)
    engine.execute(packed(KIND_ORDERS, order(1, Side.SELL, 10_000, account=2), order(1, Side.BUY, 10_000)), 0)
    orders = (order(name, Side.SELL, 0, stop, account=3) for name in range(1, ORDERS + 1))
    for batch in batches([record for each in orders for record in (trail, each)]):
        engine.execute(batch, 0)
    trade = order(1, Side.SELL, 10_001, account=2), order(1, Side.BUY, 10_001)
    execute(engine, "a trade that moves 1,000,000 stops", packed(KIND_ORDERS, *trade), 0)
