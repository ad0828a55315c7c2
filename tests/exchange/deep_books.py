"""Books for which the kernel prefetches all that it can, and commands that it must not trust while it does so."""

import re
from itertools import count, product
from pathlib import Path
from random import Random

from exchange_tools import BUY, SELL, batch, cancel, listed, market, new, replace, terms

from matchengine.exchange.layout import COMMAND, MAX_COMMANDS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64, CommandType

_LOOKAHEAD = Path(__file__).resolve().parents[2] / "src/matchengine/exchange/kernel/lookahead.pxd"
MIN_ORDERS = int(re.search(r"MIN_ORDERS_OF_DEEP_BOOKS = (\d+)", _LOOKAHEAD.read_text("utf-8"))[1])
_MIDDLE = 1000
_MAX_UINT32 = 2**32 - 1
#: The books of the first instrument stay deep, because no command trades there.  The second has the trades.
_DEEP, _TRADED, _EMPTY, _UNLISTED = 1, 2, 3, 4
_PRICES = (_MIDDLE - 300, _MIDDLE, _MIDDLE + 300, 1, 0, -1, MAX_INT64, -MAX_INT64 - 1)


def deep_engine():
    """An engine with deep books.  Account 1 has the orders 1 to 200 in the traded instrument."""
    engine = listed(MatchingEngine(), _EMPTY)
    orders = [_resting(name, _DEEP, account=9) for name in range(1, MIN_ORDERS + 1)]
    orders += [_resting(name, _TRADED, account=1) for name in range(1, 201)]
    for start in range(0, len(orders), MAX_COMMANDS):
        engine.execute(batch(*orders[start : start + MAX_COMMANDS]), 0)
    return engine


def _resting(name, instrument, account):
    away = 1 + name % 97
    side, price = (BUY, _MIDDLE - away) if name % 2 else (SELL, _MIDDLE + away)
    return new(name, side, 5, price, instrument=instrument, account=account)


def good_and_bad_commands(seed):
    """Commands with every sort of instrument, side and price, in a random order."""
    chance = Random(seed)
    names = count(1000)
    instruments = (0, _TRADED, _EMPTY, _UNLISTED, _MAX_UINT32)
    sides = (0, BUY, SELL, 3, 255)
    commands = [
        new(next(names), side, 7, price, instrument=instrument, account=chance.choice((0, 1, 2, _MAX_UINT32)))
        for instrument, side, price in product(instruments, sides, _PRICES)
    ]
    # The orders from 201 on do not exist.
    for name, price in product(range(1, 300, 20), _PRICES):
        commands.append(replace(name, 5, price, instrument=chance.choice((0, *instruments))))
    for name, price in enumerate(_PRICES, 500):
        commands.append(terms(stop=_MIDDLE + 500) + new(name, BUY, 1, _MIDDLE, instrument=_TRADED))
        commands.append(replace(name, 1, price))
    commands += [cancel(name) for name in range(2, 300, 20)]
    commands += [market(next(names), side, 12, instrument=_TRADED, account=2) for side in sides]
    for kind in (0, CommandType.NEW, CommandType.REPLACE, CommandType.CANCEL_ALL, 255) * 10:
        commands.append(bytes([kind]) + chance.randbytes(COMMAND.size - 1))
    chance.shuffle(commands)
    return commands
