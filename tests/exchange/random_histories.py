"""Random histories of an exchange.

A history is a list of events.  It is made while an engine executes it, so that commands can name open orders, and can
then be played to any other engine.
"""

from random import Random
from typing import NamedTuple

from exchange_tools import batch, instrument_batch, text_batch
from random_batches import Market

from matchengine.exchange.client_ids import REMEMBERED
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_ORDERS, KIND_TEXT_ORDERS
from matchengine.exchange.types import A_DAY, MAX_INT64, CommandType

A_DATE = 20_000 * A_DAY


class Batch(NamedTuple):
    """``granted`` are the accounts of its sender, or None for all."""

    packed: bytes
    time: int
    granted: list[tuple[int, int]] | None = None


class Rise(NamedTuple):
    level: int


class Restore(NamedTuple):
    """The engine is replaced by one that was restored from its snapshot."""


class Look(NamedTuple):
    """All queries are asked, about these accounts and prices."""

    accounts: list[int]
    prices: list[int]


def events(seed, engine, last_level, batches=40, *, forgets_texts=False, market_type=Market):
    """The history of a seed for a new engine; the caller lets the engine execute each event before it asks for more.

    The level rises to ``last_level`` on the way.  With ``forgets_texts``, more texts come than an exchange remembers.
    """
    chance = Random(seed)
    market, pick = market_type(chance), chance.choice
    market.vary()
    if forgets_texts:
        market.use_texts()
    time = pick(
        (
            0,
            0,
            A_DATE,
            A_DATE,
            A_DATE,
            A_DATE + A_DAY - 9 * market.pace,
            MAX_INT64 - pick((20 * market.pace, 3 * A_DAY)),
        )
    )
    relistings = pick((0, 0, 0.03, 0.15))
    rises = {chance.randrange(batches * 2 // 3): chance.randint(engine.level, last_level) for _ in range(2)}
    rises = dict(zip(sorted(rises), [*sorted(rises.values())[:-1], last_level], strict=True))
    for number in range(pick((1, 1, 2, 3))):
        yield Batch(instrument_batch(b"S%d" % number, tick=pick((1, 4)), lot=pick((1, 4))), time)
    market.follow(engine, time)
    yield from (Batch(market.rules_batch(family), time) for family in market.rules)
    yield from (Batch(market.limits_batch(limit), time) for limit in market.limits)
    for number in range(batches):
        if rises.get(number, 0) > engine.level:
            yield from _rise(rises[number])
        yield from (Batch(*stamped) for stamped in market.aside(engine, time))
        if forgets_texts and number == batches // 4:
            yield from (Batch(_texts(start, 4096), time) for start in range(0, REMEMBERED, 4096))
        if forgets_texts and number > batches // 4:
            yield Batch(_texts(number * 2**20, pick((1, 5, 40))), time)
        time += market.pace * pick((0, 1, 1, 1, 1, 2, -1)) + (pick((A_DAY, 3 * A_DAY)) * (chance.random() < 0.02))
        market.follow(engine, time)
        if chance.random() < relistings:
            yield from (Batch(packed, time) for packed in market.relisting(engine))
        else:
            packed = market.batch()
            if chance.random() < market.odd_share / 4:
                packed = _malformed(packed, chance)
            first = pick(market.accounts)
            # Lower levels have no grants.
            granted = pick((None, None, None, [(first, first)], [(0, 1), (3, 2**31)], [])) if engine.level > 1 else None
            yield Batch(_of_few_parts(packed) if engine.level == 1 else packed, time, granted)
        if chance.random() < (0.03 if forgets_texts else 0.1):
            yield Restore()
        if number == batches - 1 or chance.random() < (0.03 if forgets_texts else 0.15):
            yield Look([*market.accounts[:3], 77], [pick(market.prices) for _ in range(3)])


def _rise(level):
    # At this level, the change-over to the kernel forgets as much about open orders as a restore, so it must not meet
    # any report.  The first empty batch ends what is due, and the second one changes over.
    return [Batch(batch(), 0), Rise(level), Batch(batch(), 0), Restore()] if level == 6 else [Rise(level)]


def _texts(start, count):
    return text_batch([(5, f"t{number:x}") for number in range(start, start + count)])


def _malformed(packed, chance):
    at = chance.randrange(1, BATCH_HEADER.size)
    header = packed[:at] + bytes([chance.choice((0, 1, 2, 3, 4, 5, 9))]) + packed[at + 1 :]
    return chance.choice((header, header, packed[:-1], packed + b"\0", packed[:at]))


def _of_few_parts(packed):
    """The batch with small quantities in what lasts: at level 1, an iceberg may trade in 2^63 parts."""
    if len(packed) < BATCH_HEADER.size or packed[1] not in (KIND_ORDERS, KIND_TEXT_ORDERS):
        return packed
    changed, has_attributes = bytearray(packed), False
    for at in range(BATCH_HEADER.size, len(packed) - COMMAND.size + 1, COMMAND.size):
        *fields, quantity = COMMAND.unpack_from(packed, at)
        if quantity > 400 and (fields[0] == CommandType.REPLACE or (fields[0] == CommandType.NEW and has_attributes)):
            COMMAND.pack_into(changed, at, *fields, quantity % 400 + 1)
        has_attributes = fields[0] == CommandType.TERMS
    return bytes(changed)
