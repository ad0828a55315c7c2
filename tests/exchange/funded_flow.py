"""Random orders of all kinds, funding and busts in two instruments with assets, for those who read full reports."""

import random
from functools import cache

from exchange_tools import batch, instrument_batch, rules_batch

from matchengine.exchange.codec import Attributes, CommandRecord
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import (
    AssetNaming,
    FundingRequest,
    pack_asset,
    pack_bust,
    pack_funding,
    pack_naming,
)
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    ExecType,
    MovementKind,
    OrderFlag,
    OrdType,
    Peg,
    Phase,
    Rule,
    TimeInForce,
    Trail,
)

USD, COIN = 1, 2
ACCOUNTS, FEE_ACCOUNT = range(1, 4), 9
#: With 18 decimals, so that amounts exceed 64 bits.
A_COIN = 10**18
SETUP = [
    instrument_batch(b"A"),
    instrument_batch(b"B"),
    pack_asset("USD", 4),
    pack_asset("COIN", 18),
    pack_naming(AssetNaming(1, COIN, USD, FEE_ACCOUNT, max_fee=3333)),
    # This fee account trades as well.
    pack_naming(AssetNaming(2, COIN, USD, 1, is_fee_received=True)),
    rules_batch((Rule.MAKER_FEE, -777), (Rule.TAKER_FEE, 2111)),
    rules_batch((Rule.MAKER_FEE, 777), (Rule.TAKER_FEE, 2111), instrument=2),
    pack_funding([FundingRequest(MovementKind.DEPOSIT, "bank", 0, each, USD, 500_000) for each in ACCOUNTS]),
    pack_funding([FundingRequest(MovementKind.DEPOSIT, "bank", 0, each, COIN, 50 * A_COIN) for each in ACCOUNTS]),
]


def _order(chance):
    pick, account, name = chance.choice, chance.choice(ACCOUNTS), chance.randint(1, 6)
    price, stop, quantity = chance.randint(96, 104), chance.randint(95, 105), chance.randint(1, 9)
    flags = pick((0, 0, 0, 1, 2, 3, 4)) * OrderFlag.SELF_TRADE
    kind = pick([CommandType.NEW] * 6 + [CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE])
    if kind != CommandType.NEW:
        given = pick((None, None, Attributes(stop_price=stop))) if kind == CommandType.REPLACE else None
        flags = pick((0, OrderFlag.KEEP_PRICE)) if kind == CommandType.REPLACE else 0
        return CommandRecord(kind, 0, 0, 0, flags, 0, account, 0, 0, name, 0 if flags else price, quantity, given)
    leg = pick((0, chance.randint(1, 6)))
    limit, market, stop_limit, stop_market = OrdType.LIMIT, OrdType.MARKET, OrdType.STOP_LIMIT, OrdType.STOP
    ord_type, given = pick(
        [(limit, None)] * 5
        + [
            (limit, Attributes(oco_leg=leg, display_quantity=2)),
            (limit, Attributes(peg=pick((Peg.PRIMARY, Peg.FLOATING_MIDPOINT)))),
            (market, pick((None, Attributes(flags=AttributeFlag.BY_AMOUNT)))),
            (stop_limit, Attributes(stop_price=stop, oco_leg=leg)),
            (stop_market, Attributes(stop_price=stop, oco_leg=leg, flags=pick((0, AttributeFlag.TAKE_PROFIT)))),
            (stop_market, Attributes(trail=Trail.PERCENT, stop_price=150, oco_leg=leg)),
            (
                stop_market,
                Attributes(trail=Trail.TICKS, stop_price=2, min_quantity=stop, flags=AttributeFlag.ACTIVATION),
            ),
        ]
    )
    time_in_force = TimeInForce.GTC
    if given and given.flags & AttributeFlag.BY_AMOUNT:
        quantity *= 100
        if name % 2:
            ord_type = limit
            time_in_force = TimeInForce.IOC
    price = 0 if ord_type in (market, stop_market) else price
    how = (pick((1, 2)), ord_type, time_in_force, flags, pick((1, 1, 2)))
    return CommandRecord(kind, *how, account, 0, name, 0, price, quantity, given)


def _funding(chance):
    kind = MovementKind(chance.randint(MovementKind.DEPOSIT, MovementKind.WITHDRAWAL_VOIDED))
    if kind > MovementKind.WITHDRAWAL_RESERVED:
        return FundingRequest(kind, "desk", chance.randint(1, 12))
    (asset, unit), (account, other) = chance.choice(((USD, 9999), (COIN, A_COIN + 1))), chance.sample(ACCOUNTS, 2)
    other = other if kind == MovementKind.TRANSFER else 0
    # More goes than comes, so that orders and busts lack funds.
    amount = chance.randint(1, 3 if kind == MovementKind.DEPOSIT else 30) * unit
    return FundingRequest(kind, "desk", 0, account, asset, amount, other)


@cache
def funded_flow(seed, count=150):
    """The batches, beginning with SETUP."""
    chance, engine = random.Random(seed), MatchingEngine(seed, level=NEWEST_LEVEL, is_recorded=True)
    commands, fills = [], []
    for number in range(count):
        kind = chance.random()
        if number < len(SETUP):
            command = SETUP[number]
        elif kind < 0.1:
            command = pack_funding([_funding(chance) for _ in range(4)])
        elif kind < 0.16 and fills:
            first = chance.randrange(0, len(fills), 2)
            command = pack_bust(fills[first : first + 2], chance.choice((None, *ACCOUNTS)))
        elif kind < 0.26:
            command = rules_batch(
                (Rule.PHASE, chance.choice((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.OPENING_AUCTION)))
            )
        else:
            command = batch(*(_order(chance).pack() for _ in range(chance.randint(1, 8))))
        fills += [report for report in executed(engine, command, number + 1) if report.exec_type == ExecType.TRADE]
        commands.append(command)
    return commands


def executed(engine, command, index):
    """The full reports of a batch in the entry ``index``, which is also its second."""
    engine.execute(command, index * 10**9, index)
    return [*unpack_full_reports(b"".join(engine.take_full_reports()))]
