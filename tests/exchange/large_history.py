"""A history in which every list of a snapshot has several blocks, and every kind of record fills several chunks."""

from exchange_tools import BUY, SELL, batch, instrument_batch, market, new, rules_batch, terms, text_batch
from random_histories import Batch, Look, Restore

from matchengine.exchange.client_ids import number_of
from matchengine.exchange.types import A_DAY, OrdType, Peg, Phase, Rule, TimeInForce, Trail

#: The records of a full block.
BLOCK = 4096


def _orders(count, order):
    """With the longest texts, so that their full reports are as long as any."""
    for start in range(0, count, 256):
        texts = [(1 + n % 700, f"{order.__name__}{n}".rjust(36, "-")) for n in range(start, min(start + 256, count))]
        orders = (order(n, number_of(text), account) for n, (account, text) in enumerate(texts, start))
        yield Batch(text_batch(texts, *orders), 1)


def _iceberg(n, name, account):
    return terms(display=1, end=9 + n % 50) + new(name, SELL, 2, 2000 + n // 3, tif=TimeInForce.GTD, account=account)


def _trailing_stop(n, name, account):
    return terms(stop=1 + n % 300, trail=Trail.TICKS) + new(
        name, SELL, 1, 900, kind=OrdType.STOP_LIMIT, account=account
    )


def _floating(n, name, account):
    return terms(peg=Peg.FLOATING_MARKET, offset=-1 - n % 3) + new(name, BUY, 1, 1 + n // 9, account=account)


def large_history():
    """Its events; lists end with a full block, and just behind one."""
    look = Look([1, 700], [2000])
    yield Batch(instrument_batch(), 1)
    yield Batch(rules_batch((Rule.POSITIONS, 1), (Rule.TAKER_FEE, 150)), 1)
    yield Batch(batch(new(1, BUY, 1, 1000, account=0), new(2, SELL, 1, 1000, account=0)), 1)
    yield from _orders(BLOCK + 1, _iceberg)
    yield from _orders(BLOCK, _trailing_stop)
    yield from _orders(BLOCK, _floating)
    yield from (Restore(), Batch(batch(market(3, BUY, BLOCK, account=0)), 2))
    # The auction's price is far below the last one, and triggers all stops.
    yield Batch(rules_batch((Rule.PHASE, Phase.PRE_OPEN)), 3)
    yield Batch(batch(new(4, BUY, 9, 950, account=0), new(5, SELL, 9, 950, account=0)), 3)
    yield from (Batch(rules_batch((Rule.PHASE, Phase.CONTINUOUS)), 3), Batch(batch(), A_DAY), look)
