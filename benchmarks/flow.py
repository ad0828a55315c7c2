"""The packed commands that the benchmarks send: a flow of orders, a venue's settings, and a large book."""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache, cached_property, partial
from itertools import chain, islice
from pathlib import Path

from msgspec.structs import replace

from matchengine.exchange import codec
from matchengine.exchange.codec import CommandRecord, CommandType, OrderFlag, OrdType, Side, TimeInForce
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import Limit, Rule
from matchengine.tools.replay.flash import load_flash

SYMBOL = "BENCH"
LISTING = codec.pack_definition(codec.Definition(SYMBOL.encode(), 0, 0, 1, 1))
BATCH = 1_000
ACCOUNTS = 1_000
INSTRUMENTS = 1_000
#: A venue's fees in millionths, and its limits: each order is checked against them, but none reaches them.
MAKER_FEE, TAKER_FEE, MAX_SIZE = 100, 300, 10**12

_order = partial(
    CommandRecord, CommandType.NEW, ord_type=OrdType.LIMIT, time_in_force=TimeInForce.GTC, instrument=1, account=1
)


@dataclass(frozen=True)
class Flow:
    """Packed commands in instrument 1."""

    name: str
    commands: bytes

    @cached_property
    def of_one_account(self) -> list[bytes]:
        return self._of_accounts(1)

    @cached_property
    def of_a_venue(self) -> list[bytes]:
        return self._of_accounts(ACCOUNTS)

    def _of_accounts(self, accounts: int) -> list[bytes]:
        """Full batches, in which an order's id decides its account.  They leave an empty book, so they can repeat."""
        count = (len(self.commands) // codec.COMMAND_BYTES + accounts) // BATCH * BATCH - accounts
        spread = (
            replace(command, account=1 + (command.orig_cl_ord_id or command.cl_ord_id) % accounts)
            for command in islice(codec.unpack_commands(self.commands), count)
        )
        cancels = (CommandRecord(CommandType.CANCEL_ALL, account=1 + number) for number in range(accounts))
        return _batches(command.pack() for command in chain(spread, cancels))


def recorded_flow(data: Path) -> Flow | None:
    """The published flow, if the test data is there."""
    path = data / "flash" / "normal.bin.xz"
    return Flow("`normal`", load_flash(path).workload.commands) if path.exists() else None


def generated_flow(orders: int) -> Flow:
    """New orders around a moving price; each is followed by the cancel or the amendment of a recent one."""
    chance = random.Random(1)
    commands, middle = [], 10_000
    for name in range(1, orders + 1):
        side = chance.choice((Side.BUY, Side.SELL))
        middle += chance.choice((-1, 0, 1))
        away = int(chance.expovariate(0.1)) + chance.randint(-1, 1)
        fields = {"price": middle - away if side is Side.BUY else middle + away, "quantity": chance.randint(1, 100)}
        time_in_force = TimeInForce.IOC if chance.random() < 0.15 else TimeInForce.GTC
        commands.append(_order(side, time_in_force=time_in_force, cl_ord_id=name, **fields))
        target = max(1, name - int(chance.expovariate(0.01)))
        if chance.random() < 0.8:
            commands.append(CommandRecord(CommandType.CANCEL, orig_cl_ord_id=target))
        else:
            flags = OrderFlag.QUANTITY_IS_LEAVES
            commands.append(CommandRecord(CommandType.REPLACE, orig_cl_ord_id=target, flags=flags, **fields))
    return Flow("generated", b"".join(command.pack() for command in commands))


def single_order(account: int, name: int) -> bytes:
    """A batch with an order for one lot at 100; a buy if its id is odd."""
    side = Side.BUY if name % 2 else Side.SELL
    return codec.pack_batch(_order(side, account=account, cl_ord_id=name, price=100, quantity=1).pack())


def venue_settings() -> list[bytes]:
    """Positions, fees and limits for an engine alone; nodes take them by calls only."""
    rules = {Rule.POSITIONS: 1, Rule.MAKER_FEE: MAKER_FEE, Rule.TAKER_FEE: TAKER_FEE}
    records = [codec.pack_setting(CommandType.SET_RULE, rule, value, 1) for rule, value in rules.items()]
    for limit in (Limit.MAX_ORDER_QUANTITY, Limit.MAX_ORDER_AMOUNT, Limit.MAX_POSITION):
        records += [codec.pack_setting(CommandType.SET_LIMIT, limit, MAX_SIZE, 1, 1 + each) for each in range(ACCOUNTS)]
    return _batches(records, KIND_RULES)


@cache
def large_book(orders: int) -> list[bytes]:
    """Orders at 100 prices in each instrument; bids are below all offers."""
    records = []
    for name in range(1, orders + 1):
        turn, instrument = divmod(name, INSTRUMENTS)
        side, price = (Side.BUY, 1 + turn % 100) if turn % 2 else (Side.SELL, 1_000 + turn % 100)
        # A prime, so that each account has orders in all instruments.
        account = 1 + name % 997
        order = _order(side, instrument=1 + instrument, account=account, cl_ord_id=name, price=price, quantity=10)
        records.append(order.pack())
    return _batches(records)


def engine_after(batches: Iterable[bytes]) -> MatchingEngine:
    """A new engine with the instrument, which has executed these batches."""
    engine = MatchingEngine()
    for batch in chain([LISTING], batches):
        engine.execute(batch, 0)
    return engine


def _batches(records: Iterable[bytes], kind: int = KIND_ORDERS) -> list[bytes]:
    remaining = iter(records)
    return [codec.pack_batch(part, kind) for part in iter(lambda: b"".join(islice(remaining, BATCH)), b"")]
