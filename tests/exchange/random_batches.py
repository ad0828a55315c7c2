"""Random batches, executed by an engine and by the reference book, which have to agree on every byte."""

from __future__ import annotations

import random
from hashlib import sha256

from exchange_tools import batch, limits_batch, listed, rules_batch, terms, text_batch
from kernel_builds import limited_work

from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.layout import ANSWER_HEADER, COMMAND
from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.types import (
    A_DAY,
    MAX_INT64,
    CommandType,
    Limit,
    OrderFlag,
    OrdType,
    Phase,
    Rule,
    SelfTrade,
    Side,
    TimeInForce,
)

#: Few names and prices, so that orders meet, end, and are named again.
NAMES, PRICES, QUANTITIES = range(1, 17), range(96, 105), range(1, 13)
#: Types with times in force: limit, stop and stop-limit orders that can have terms.
SPECIAL = (0x12, 0x12, 0x02, 0x62, 0x32, 0x13, 0x13, 0x14, 0x14, 0x63, 0x64, 0x22, 0x72)
#: Values of rules that make a difference among these prices and quantities.
VALUES = {
    Rule.PHASE: (Phase.CONTINUOUS, Phase.CONTINUOUS, *Phase),
    Rule.LOW_PRICE: (0, 0, 97, 99),
    Rule.HIGH_PRICE: (0, 0, 102, 103),
    Rule.MIN_QUANTITY: (0, 0, 2, 3),
    Rule.MAX_QUANTITY: (0, 0, 9, 11),
    Rule.MIN_AMOUNT: (0, 0, 200, 299),
    Rule.MAX_AMOUNT: (0, 0, 900, 1001),
    Rule.COLLAR: (0, 1, 2, 3),
    Rule.BAND: (0, 1, 2, 3, 4),
    Rule.AUCTION_TIME: (0, 1, 3, 2 * A_DAY),
    Rule.CONTINUOUS_AT: (0, 1, 4, A_DAY // 2, A_DAY),
    Rule.PRE_OPEN_AT: (0, 1, 5, A_DAY // 3),
    Rule.OPENING_AUCTION_AT: (0, 2, 6, A_DAY // 2),
    Rule.CLOSING_AUCTION_AT: (0, 3, A_DAY - 1),
    Rule.CLOSED_AT: (0, 0, 0, A_DAY // 2 + 1),
    Rule.PRO_RATA: (0, 1, 1, 1),
    Rule.MIN_SHARE: (0, 2, 3),
    Rule.TOP_ORDER: (0, 1, 1),
    Rule.POSITIONS: (0, 1, 1),
    Rule.MAKER_FEE: (0, 150, 10_000),
    Rule.TAKER_FEE: (0, 1, 12_345),
    Rule.PRICE_DIGITS: (0, 0, 0, 2, 3),
    Rule.REPRICE_POST_ONLY: (0, 1, 1),
    Rule.REFRESH_SEED: (0, 1, 2**62 + 7),
    Rule.PRICE_STEP: (0, 1, 2, 3, 5, 10),
    Rule.ANONYMOUS: (0, 1, 1),
    Rule.CANCEL_BEYOND_BAND: (0, 1),
    Rule.STATIC_BAND: (0, 1, 2, 3),
    Rule.REFERENCE_PRICE: (0, 98, 100, 103),
}
#: From which prices steps hold.
STARTS = (0, 0, 90, 98, 100, 102)
#: The same for limits of accounts.
LIMITS = {
    Limit.BLOCKED: (0, 0, 0, 1),
    Limit.GROUP: (0, 7, 7, 8),
    Limit.MAX_ORDERS: (0, 0, 2, 4, 9),
    Limit.MAX_RATE: (0, 0, 3, 20),
    Limit.MAX_ORDER_QUANTITY: (0, 0, 7, 10),
    Limit.MAX_ORDER_AMOUNT: (0, 0, 800, 1001),
    Limit.MAX_POSITION: (0, 0, 5, 30),
}
AMENDS = (CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE, CommandType.REPLACE)
EDGES = (-MAX_INT64 - 1, -1, 0, 1, 100, MAX_INT64)


def random_command(chance):
    """A new order, an amendment, a mass cancel, or (one in twelve) a record of any form."""
    pick, account, kind = chance.choice, chance.randint(1, 2), chance.random()
    if kind < 0.3:
        return random_order(chance, account, pick((0x12, 0x12, 0x12, 0x12, 0x32, 0x42, 0x11)))
    if kind < 0.55:
        return random_special_order(chance, account, pick(SPECIAL))
    if kind < 0.9:
        what = pick(AMENDS)
        flags, name = (chance.randint(0, 63), pick((0, *NAMES))) if what == CommandType.REPLACE else (0, 0)
        return COMMAND.pack(what, 0, 0, flags, 0, account, 0, name, pick(NAMES), pick(PRICES), pick(QUANTITIES))
    if kind < 0.92:
        if chance.random() < 0.6:
            timer = terms(end=pick((0, 1, 3, 10, A_DAY // 3)), display=pick((0, 0, 0, 0, 1)))
            return timer + COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, account, *(5 * (0,)))
        return COMMAND.pack(
            CommandType.CANCEL_ALL, chance.randint(0, 2), 0, 0, chance.randint(0, 2), account, *(5 * (0,))
        )
    return COMMAND.pack(
        pick((*CommandType, 0)), chance.randint(0, 3), pick((0x12, 0x12, 0, 0x21, 0x13)), pick((0, 0, 1, 3, 4)),
        pick((0, 1, 2, 3, 2**32 - 1)), pick((0, 1, 2**32 - 1)), pick((0, 0, 0, 0, 11, 63, 99)),
        pick((0, 1, 2, 2**64 - 1)), pick((0, 1, 2, 2**64 - 1)), pick(EDGES), pick(EDGES),
    )  # fmt: skip


def random_order(chance, account, how):
    """A new order; ``how`` is its type and, in the upper half, its time in force."""
    pick = chance.choice
    price = pick(PRICES) if how % 16 in (OrdType.LIMIT, OrdType.STOP_LIMIT) else 0
    flags = pick((0, 0, 0, *(trade * OrderFlag.SELF_TRADE for trade in SelfTrade), OrderFlag.POST_ONLY))
    side, instrument = chance.randint(1, 2), pick((1, 1, 1, 2))
    return COMMAND.pack(68, side, how, flags, instrument, account, 0, pick(NAMES), 0, price, pick(QUANTITIES))


def random_special_order(chance, account, how):
    """A new order with terms that fit it."""
    pick = chance.choice
    is_stop, can_rest = how % 16 >= OrdType.STOP, how % 16 % 2 == 0 and how // 16 != TimeInForce.IOC
    trail = pick((0, 0, 1, 2)) if is_stop else 0
    distance = pick((PRICES, (1, 2, 3), (50, 100, 250))[trail])
    is_limit = how % 16 == OrdType.LIMIT
    given = terms(
        peg=pick((0, 0, 2, 4, 5, 10, 12, 13)) if is_limit else 0,
        offset=pick((0, 0, 0, -1, 1, 2)) if is_limit and chance.random() < 0.3 else 0,
        trail=trail,
        stop=distance if is_stop else 0,
        display=pick((0, 1, 2, 3)) if can_rest else 0,
        least=0 if is_stop else pick((0, 0, 2)),
        end=pick((5, 40, 200, 1000)) if how // 16 == TimeInForce.GTD else 0,
        partner=pick(NAMES) if chance.random() < 0.2 else 0,
    )
    return given + random_order(chance, account, how)


def random_limits(chance):
    """A batch that sets up to three limits of an account, one in twelve to any value."""
    pick, instrument = chance.choice, chance.choice((0, 0, 1, 1, 2))
    able = [limit for limit in LIMITS if (limit >= Limit.MAX_ORDER_QUANTITY) == bool(instrument)]
    chosen = [pick(able) for _ in range(chance.randint(1, 3))]
    values = [(limit, pick(LIMITS[limit] if chance.random() < 0.92 else EDGES)) for limit in chosen]
    if chance.random() < 0.05:
        values.append((pick((0, Limit.ORDERS, Limit.RATE, 11, 255)), 1))
    return limits_batch(pick((1, 2, 2, 3)), *values, instrument=instrument)


def random_rules(chance):
    """A batch that sets up to three rules, one in twelve to any value, or one of limits."""
    if chance.random() < 0.3:
        return random_limits(chance)
    chosen = [chance.choice((Rule.PHASE, Rule.PHASE, *VALUES)) for _ in range(chance.randint(1, 3))]
    values = [(rule, chance.choice(VALUES[rule] if chance.random() < 0.92 else EDGES)) for rule in chosen]
    if chance.random() < 0.05:
        values.append((chance.choice((0, Rule.AUCTION_END, Rule.DUE, 13, 19, 22, Rule.TOP_BID, 255)), 1))
    values = [(rule, value, chance.choice(STARTS) * (rule == Rule.PRICE_STEP)) for rule, value in values]
    return rules_batch(*values, instrument=chance.choice((1, 1, 1, 2, 3)))


def random_batch(chance, most=40):
    """A packed batch of up to ``most`` commands, or one of rules."""
    if chance.random() < 0.2:
        return random_rules(chance)
    commands = [random_command(chance) for _ in range(chance.randint(1, most))]
    if chance.random() < 0.1:
        texts = [(chance.randint(1, 3), chance.choice(("a", "order-7", "x" * 36, "12", "x" * 37))) for _ in range(3)]
        return text_batch(texts, *commands)
    return batch(*commands)


def compare(build, seed, batches, level=NEWEST_LEVEL, raised_after=None):
    """Execute random batches in steps of any size; AssertionError unless both engines answer and stand alike.

    Now and then the engine is replaced by one that was restored from its snapshot.  The level rises to the newest one
    after ``raised_after`` batches.
    """
    chance = random.Random(seed)
    engine, reference = listed(build(seed, level=level), 2), listed(ReferenceEngine(level), 2)
    pace = chance.choice((1, 1, A_DAY // 5))
    for time in range(0, batches * pace, pace):
        if raised_after is not None and time == raised_after * pace:
            engine.raise_level(NEWEST_LEVEL)
            reference.raise_level(NEWEST_LEVEL)
        packed = random_batch(chance)
        assert executed(engine, packed, time, chance.choice((1, 5, 30, 10_000))) == reference.execute(packed, time)
        assert b"".join(engine.take_notices())[ANSWER_HEADER.size :] == reference.take_notices()
        if chance.random() < 0.25:
            engine, restored = build(chance.getrandbits(62)), engine
            engine.restore(restored.snapshot())
        engine.check()
        assert engine.state_hash() == reference.state_hash()
        for number in (1, 2):
            assert engine.depth(number, 99) == reference.depth(number, 99)
            assert engine.day_statistics(number) == reference.day_statistics(number)
            assert all(b"".join(engine.queue(number, s)) == b"".join(reference.queue(number, s)) for s in Side)


def answers_hash(build, seed, batches):
    """The hash of what an engine answers and tells, in steps of any size, and of what it restores now and then."""
    chance, said = random.Random(seed), sha256()
    engine = listed(build(seed, is_recorded=True), 2)
    for time in range(batches):
        said.update(executed(engine, random_batch(chance), time, chance.choice((1, 5, 30, 10_000))))
        said.update(b"".join(engine.take_notices() + engine.take_full_reports() + engine.take_updates()))
        if chance.random() < 0.25:
            engine, restored = build(seed, is_recorded=True), engine
            engine.restore(restored.snapshot())
        engine.check()
        said.update(engine.state_hash())
        for number in (1, 2):
            said.update(repr((engine.depth(number, 99), engine.day_statistics(number))).encode())
            said.update(b"".join(chunk for side in Side for chunk in engine.queue(number, side)))
    return said.hexdigest()


def executed(engine, packed, time, work):
    """The answer to a batch that is executed in steps of ``work``."""
    execution = engine.begin(packed, time)
    with limited_work(type(engine), work):
        while (chunks := execution.step()) is None:
            pass
    return b"".join(chunks)


def random_unseen_batch(chance, most=12):
    """A packed batch in which orders that follow the book, or wait for the close, meet others again and again."""
    pick = chance.choice
    if chance.random() < 0.1:
        phase = pick(
            (Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.CLOSING_AUCTION, Phase.CLOSED, Phase.VOLATILITY_AUCTION)
        )
        other = pick(((Rule.BAND, pick((0, 1, 2, 3))), (Rule.PRICE_STEP, pick((0, 2)), 0), (Rule.REPRICE_POST_ONLY, 1)))
        return rules_batch(other, (Rule.PHASE, phase))
    if chance.random() < 0.05:
        limit = pick(((Limit.MAX_POSITION, pick((0, 20, 40))), (Limit.MAX_ORDERS, pick((0, 6)))))
        return limits_batch(chance.randint(1, 3), limit, instrument=int(limit[0] == Limit.MAX_POSITION))
    return batch(*(_random_unseen_command(chance) for _ in range(chance.randint(1, most))))


def random_banded_batch(chance, most=12):
    """The same with bands; for prices that are far from each other, so that best prices are outside of them."""
    pick = chance.choice
    if chance.random() < 0.2:
        band, cancels = (Rule.BAND, pick((0, 3, 12, 25))), (Rule.CANCEL_BEYOND_BAND, pick((0, 1, 1)))
        static = pick(((Rule.STATIC_BAND, pick((0, 3, 12, 25))), (Rule.REFERENCE_PRICE, pick(PRICES))))
        return rules_batch(band, static, cancels, (Rule.PHASE, Phase.CONTINUOUS))
    return batch(*(_random_unseen_command(chance) for _ in range(chance.randint(1, most))))


def random_capped_batch(chance, most=12):
    """A batch in which largest amounts hold, and many orders have no price; for prices that are far from each other."""
    pick, kind = chance.choice, chance.random()
    amount = pick((0, 400, 700, 1000))
    if kind < 0.1:
        phase = pick((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.PRE_OPEN))
        other = pick((Rule.COLLAR, Rule.BAND)), pick((0, 0, 30))
        return rules_batch((Rule.MAX_AMOUNT, amount), other, (Rule.PHASE, phase))
    if kind < 0.25:
        return limits_batch(chance.randint(1, 2), (Limit.MAX_ORDER_AMOUNT, amount), instrument=1)
    makers = (_random_unseen_command, _random_market_order, _random_stop_order, _random_quote, _random_quote)
    return batch(*(pick(makers)(chance) for _ in range(chance.randint(1, most))))


def _random_quote(chance):
    """A small order behind the middle, so that a market order reaches several prices."""
    side, middle = chance.randint(1, 2), len(PRICES) // 2
    price = chance.choice(PRICES[: middle + 1] if side == Side.BUY else PRICES[middle:])
    return COMMAND.pack(CommandType.NEW, side, 0x12, 0, 1, 3, 0, chance.randint(1, 99), 0, price, chance.randint(1, 3))


def _random_stop_order(chance):
    return random_special_order(chance, chance.randint(1, 2), chance.choice((0x13, 0x14)))


def _random_market_order(chance):
    return random_order(chance, chance.randint(1, 2), chance.choice((0x11, 0x11, 0x41)))


def _random_unseen_command(chance):
    pick, kind, account = chance.choice, chance.random(), chance.randint(1, 3)
    if kind < 0.25:
        return COMMAND.pack(CommandType.CANCEL, 0, 0, 0, 0, account, 0, 0, pick(NAMES), 0, 0)
    if kind < 0.3:
        return COMMAND.pack(CommandType.CANCEL_ALL, pick((0, 1, 2)), 0, 0, pick((0, 1, 2)), account, *(5 * (0,)))
    if kind < 0.38:
        flags = pick(
            (0, 0, OrderFlag.SELF_TRADE, 2 * OrderFlag.SELF_TRADE, OrderFlag.POST_ONLY, OrderFlag.KEEP_QUANTITY)
        )
        quantity = 0 if flags == OrderFlag.KEEP_QUANTITY else pick(QUANTITIES)
        return COMMAND.pack(CommandType.REPLACE, 0, 0, flags, 0, account, 0, 0, pick(NAMES), pick(PRICES), quantity)
    how = pick((0x12, 0x12, 0x12, 0x02, 0x32, 0x42, 0x72))
    flags = pick(
        (0, 0, 0, OrderFlag.SELF_TRADE, 2 * OrderFlag.SELF_TRADE, 4 * OrderFlag.SELF_TRADE, OrderFlag.POST_ONLY)
    )
    order = (flags, pick((1, 1, 1, 2)), account, 0, pick(NAMES), 0)
    if kind < 0.48:
        # The trade of one of them with an unseen order may bring the price back from the next one.
        stop = COMMAND.pack(CommandType.NEW, chance.randint(1, 2), 0x13, flags % 32, *order[1:], 0, pick(QUANTITIES))
        return terms(stop=pick(PRICES)) + stop
    if kind < 0.7:
        return COMMAND.pack(
            CommandType.NEW, chance.randint(1, 2), how, flags, *order[1:], pick(PRICES), pick(QUANTITIES)
        )
    peg, offset = pick((10, 10, 12, 13)), pick((0, 0, 0, -2, -1, 1, 2))
    price = pick((0, 0, *PRICES))
    new = COMMAND.pack(CommandType.NEW, chance.randint(1, 2), pick((0x12, 0x02)), *order, price, pick(QUANTITIES))
    return terms(peg=peg, offset=offset) + new
